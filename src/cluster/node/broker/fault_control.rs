//! Injects disk and bucket faults on command, if `fault_control` is set. The harness writes a
//! command to standard input, and the broker echoes it to standard output once it has applied it.
//!
//! The commands are `disk none`, `disk full`, `disk write-error`, `disk sync-error`, `disk hung`,
//! `disk hung-device` (which lets writes into the page cache through), `disk slow-sync MICROS`,
//! `disk slow-write MICROS_PER_MB`, `bucket none`, `bucket down`, `bucket errors` and
//! `bucket slow MICROS`. A bucket command ends with the bucket's zone, if it has one.

use std::io::{self, Write as _};
use std::sync::Arc;
use std::time::Duration;

use crate::cluster::object_storage::faults::{BucketFault, BucketFaults};
use crate::cluster::storage::{DiskFault, DiskFaults};

/// The fault switches of the disk and the object store.
#[derive(Clone, Debug, Default)]
pub(super) struct Switches {
    pub(super) disk: Arc<DiskFaults>,
    /// The object store's faults, or `None` if the broker has no object store.
    pub(super) buckets: Option<Arc<BucketFaults>>,
}

/// Applies a command and writes the reply.
pub(super) fn handle_command(line: String, switches: &Switches) {
    let answer = match apply_command(&line, switches) {
        Some(()) => line,
        None => format!("refused {line}"),
    };
    let mut out = io::stdout().lock();
    // A write error means that the harness has exited.
    let _ = writeln!(out, "{answer}").and_then(|()| out.flush());
}

/// Applies the command in `line`. Returns `None` if the command is unknown, or is a bucket command
/// and the broker has no object store.
fn apply_command(line: &str, switches: &Switches) -> Option<()> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let micros = |text: &str| text.parse().ok().map(Duration::from_micros);
    let disk = &switches.disk;
    match words.as_slice() {
        ["disk", "none"] => {
            disk.set(DiskFault::None);
            disk.slow_down(Duration::ZERO);
            disk.throttle(Duration::ZERO);
            disk.set_hung(false);
        }
        ["disk", "hung"] => disk.set_hung(true),
        ["disk", "hung-device"] => disk.hang_device(),
        ["disk", "full"] => disk.set(DiskFault::Full),
        ["disk", "write-error"] => disk.set(DiskFault::WriteError),
        ["disk", "sync-error"] => disk.set(DiskFault::SyncError),
        ["disk", "slow-sync", by] => disk.slow_down(micros(by)?),
        ["disk", "slow-write", per_mb] => disk.throttle(micros(per_mb)?),
        ["bucket", how @ ..] => {
            let (fault, zone) = match how {
                ["none", zone @ ..] => (None, zone),
                ["down", zone @ ..] => (Some(BucketFault::Down), zone),
                ["errors", zone @ ..] => (Some(BucketFault::Errors), zone),
                ["slow", by, zone @ ..] => (Some(BucketFault::Slow(micros(by)?)), zone),
                _ => return None,
            };
            switches.buckets.as_ref()?.set(zone.first().copied(), fault);
        }
        _ => return None,
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_words_are_obeyed() {
        let switches = Switches::default();
        let obeys = |line| apply_command(line, &switches).is_some();
        assert!(obeys("disk slow-sync 1500"));
        assert_eq!(switches.disk.sync_delay(), Some(Duration::from_micros(1500)));
        assert!(obeys("disk none"));
        assert_eq!(switches.disk.sync_delay(), None);
        for line in ["", "disk", "disk explode", "disk slow-sync x", "full", "bucket down"] {
            assert!(!obeys(line), "{line}");
        }
    }

    #[test]
    fn buckets_fail_each_by_itself() {
        let buckets: Arc<BucketFaults> = Arc::default();
        let switches = Switches { buckets: Some(buckets.clone()), ..Switches::default() };
        let obeys = |line| apply_command(line, &switches).is_some();
        assert!(obeys("bucket down a") && obeys("bucket slow 1500") && obeys("bucket errors b"));
        let slow = BucketFault::Slow(Duration::from_micros(1500));
        let expected = [Some(BucketFault::Down), Some(BucketFault::Errors), Some(slow)];
        assert_eq!([Some("a"), Some("b"), None].map(|zone| buckets.of(zone)), expected);
        assert!(obeys("bucket none a"));
        assert_eq!([Some("a"), None].map(|zone| buckets.of(zone)), [None, Some(slow)]);
        assert!(!obeys("bucket") && !obeys("bucket slow a"));
    }
}
