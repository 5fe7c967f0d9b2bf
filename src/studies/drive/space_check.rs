//! Stops a run once a broker's volume has lost half of the free space that it had at the start,
//! whoever wrote to it, or once a workload has written all of `--max-write`.
//!
//! Each reading of a volume's free space sets an allowance: the bytes that the producers may still
//! send. The producers count their own bytes against it, so neither a fast load nor a broker that
//! stops responding can overfill a volume between readings.

use std::io;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use super::blind::{BlindSpot, BlindSpots};
use super::space::{Volume, size};
use super::target::Plan;
use crate::load::client::access::Access;
use crate::load::client::blocking::{Client, ClientError};
use crate::load::client::endpoint::LogDir;
use crate::load::client::inspection::LiveBroker;
use crate::load::client::write_limit::WriteLimit;
use crate::runtime::measure::threads::Periodic;

const INTERVAL: Duration = Duration::from_millis(500);
const TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct SpaceGuard {
    _threads: Periodic,
    allowances: Arc<Allowances>,
}

struct Allowances {
    limit: Arc<WriteLimit>,
    /// The number of load generator processes (`--share`) among which each allowance is divided.
    shares: u64,
    cap: Option<Cap>,
    /// Each volume, with a limit on the total bytes that the producers send. At that total, the
    /// volume may have only its reserved free space left.
    volumes: Mutex<Vec<(Volume, u64)>>,
}

/// The `--max-write` of a run that is stopped when it reaches that limit.
#[derive(Clone, Copy)]
struct Cap {
    /// The bytes that all replicas together may write.
    bytes: u64,
    replicas: u64,
}

impl Allowances {
    fn new(volumes: &[Volume], shares: u64, cap: Option<Cap>, stop: Arc<AtomicBool>) -> Allowances {
        let volumes: Vec<_> = volumes
            .iter()
            .map(|volume| (volume.clone(), room(volume, volume.free_bytes) / shares))
            .collect();
        let limit = Arc::new(WriteLimit::new(stop));
        limit.set(least(&volumes, cap));
        Allowances { limit, shares, cap, volumes: Mutex::new(volumes) }
    }

    /// Updates the bytes that the producers may still send to a volume, from a `reading` of its
    /// free space that was requested when they had sent `sent_bytes`.
    fn update(&self, broker: i32, reading: LogDir, sent_bytes: u64) {
        let mut volumes = self.volumes.lock().unwrap_or_else(PoisonError::into_inner);
        let directory = (broker, reading.path);
        if !self.limit.is_reached()
            && let Some((volume, allowed)) =
                volumes.iter_mut().find(|(volume, _)| volume.directories.contains(&directory))
        {
            *allowed = sent_bytes.saturating_add(room(volume, reading.free_bytes) / self.shares);
            self.limit.set(least(&volumes, self.cap));
        }
    }

    fn reason(&self) -> Option<String> {
        let volumes = self.volumes.lock().unwrap_or_else(PoisonError::into_inner);
        if !self.limit.is_reached() {
            return None;
        }
        let allowed = least(&volumes, self.cap);
        Some(match volumes.iter().find(|(_, own)| *own == allowed) {
            Some((volume, _)) => {
                let free = size(volume.free_bytes as f64);
                format!("stopped to keep half of the {free} of free space on {}", volume.name())
            }
            None => format!(
                "stopped after the {} that --max-write allows",
                size(self.cap?.bytes as f64)
            ),
        })
    }
}

/// Returns the bytes that the producers may still send while `volume` has `free_bytes` free.
fn room(volume: &Volume, free_bytes: u64) -> u64 {
    free_bytes.saturating_sub(volume.reserved_bytes()) / volume.copies_max
}

/// Returns the total bytes that the producers may send.
fn least(volumes: &[(Volume, u64)], cap: Option<Cap>) -> u64 {
    let capped = cap.map(|cap| cap.bytes / cap.replicas);
    volumes.iter().map(|(_, allowed)| *allowed).chain(capped).min().unwrap_or(u64::MAX)
}

impl SpaceGuard {
    pub(super) fn start(
        access: &Access,
        brokers: &[LiveBroker],
        plan: &Plan,
        shares: u32,
        stop: Arc<AtomicBool>,
        blind: &BlindSpots,
    ) -> io::Result<SpaceGuard> {
        let mut threads = Periodic::default();
        let replicas = plan.workload.cluster.replication_factor as u64;
        let cap = plan.write_bytes_max.map(|bytes| Cap { bytes, replicas });
        let allowances = Arc::new(Allowances::new(&plan.volumes, shares.into(), cap, stop));
        for broker in brokers.iter().filter(|broker| broker.log_dirs.is_ok()) {
            let access = access.clone();
            let endpoint = broker.endpoint.clone();
            let allowances = Arc::clone(&allowances);
            let mut kept = None::<Client>;
            let mut is_denied = false;
            let mut sight = blind.readings_of(BlindSpot::FreeSpace { broker: endpoint.id });
            threads.add("free-space", INTERVAL, move |is_last| {
                if is_last || is_denied {
                    return sight.count(!is_denied);
                }
                let client = kept.take().map_or_else(|| endpoint.connect(&access, TIMEOUT), Ok);
                let sent_bytes = allowances.limit.sent_bytes();
                let read = client.and_then(|mut client| Ok((client.log_dirs()?, client)));
                sight.count(read.as_ref().is_ok_and(|(readings, _)| !readings.is_empty()));
                match read {
                    Ok((readings, client)) => {
                        kept = Some(client);
                        for reading in readings {
                            allowances.update(endpoint.id, reading, sent_bytes);
                        }
                    }
                    // After a failed reading, the last limit on the bytes sent stays in force. A
                    // refused login is not repeated, because that can lock the account.
                    Err(error) => is_denied = matches!(error, ClientError::Login { .. }),
                }
            })?;
        }
        Ok(SpaceGuard { _threads: threads, allowances })
    }

    pub(super) fn limit(&self) -> Arc<WriteLimit> {
        Arc::clone(&self.allowances.limit)
    }

    /// Returns the message that explains the stop, if this check stopped the run.
    pub(super) fn reason(&self) -> Option<String> {
        self.allowances.reason()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering::Relaxed;

    use super::*;

    #[test]
    fn max_write_counts_all_replicas_and_needs_no_reading() {
        let stop = Arc::new(AtomicBool::new(false));
        let cap = Cap { bytes: 3_000_000, replicas: 3 };
        let allowances = Allowances::new(&[], 1, Some(cap), stop.clone());
        allowances.limit.count(999_999);
        assert_eq!((stop.load(Relaxed), allowances.reason()), (false, None));
        allowances.limit.count(1);
        assert!(stop.load(Relaxed) && allowances.reason().unwrap().contains("--max-write"));
    }

    #[test]
    fn a_run_stops_at_half_of_the_free_space_with_or_without_readings() {
        // Each step sends some bytes and may then read the free space. Only the last step stops the
        // run.
        let silent: &[(u64, Option<u64>)] = &[(249, None), (1, None)];
        let with_retention = &[(200, Some(900)), (199, Some(900)), (199, None), (1, Some(900))];
        let with_neighbour = &[(1, Some(600)), (1, Some(500))];
        let as_one_of_five = &[(49, Some(700)), (19, None), (1, None)];
        for (steps, shares) in
            [(silent, 1), (with_retention, 1), (with_neighbour, 1), (as_one_of_five, 5)]
        {
            let volume = |id, free_bytes| Volume {
                directories: vec![(id, "/d".to_owned())],
                free_bytes,
                planned_bytes: 0.0,
                copies_max: 2,
            };
            let stop = Arc::new(AtomicBool::new(false));
            let allowances =
                Allowances::new(&[volume(1, 9_000), volume(2, 1_000)], shares, None, stop.clone());
            for &(bytes, free) in steps {
                assert_eq!((stop.load(Relaxed), allowances.reason()), (false, None), "{steps:?}");
                allowances.limit.count(bytes);
                if let Some(free_bytes) = free {
                    let reading = LogDir { path: "/d".to_owned(), total_bytes: None, free_bytes };
                    allowances.update(2, reading, allowances.limit.sent_bytes());
                }
            }
            assert!(stop.load(Relaxed) && allowances.reason().unwrap().contains("broker 2"));
        }
    }
}
