//! Checks a cell that ran under faults for lost records. Waits until every replica is in sync,
//! reads them all, and compares them with what the clients saw.
//!
//! Replicas are read directly from their files, so the check does not trust the brokers.

pub mod replica_log;

use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use crate::config::cells::Cell;
use crate::config::workload::{Fault, FaultKind, Workload};
use crate::harness::deployment::embedded::Cluster;
use crate::harness::faults::plan::{self, Act};
use crate::kafka::types::{Acks, HwmGate, IsrWait, Offset, PartitionId, UncleanRecovery};
use crate::kafka::wire::{self, Request};
use crate::load::checker::divergence::{Batch, first_divergence};
use crate::load::checker::expiry;
use crate::load::checker::history::History;
use crate::load::checker::replica::Replica;
use crate::load::checker::verdict::{self, Promise, Replicas, Verdict};
use crate::load::client::blocking::Client;
use crate::load::client::cluster_view::{PartitionDescription, latest_offset};
use crate::load::driver::inspect::Inspector;
use crate::load::driver::spec::CellSpec;

use self::replica_log::{Logs, ReadError};
use super::inject::injector::replacements::recreated_topic;

/// How long to wait for all replicas to rejoin the ISR after the faults.
const SYNC_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the replicas' files are reread until they are consistent. They can lag, because
/// retention may be deleting segments or a journal's files.
const FILES_TIMEOUT: Duration = Duration::from_secs(10);
/// The topic settings under which records may expire.
const RETENTION_KEYS: [&str; 2] = ["retention.bytes", "retention.ms"];
const LIST_OFFSETS_VERSION: i16 = 7;
/// The special timestamp with which ListOffsets asks for the log start offset.
const EARLIEST: i64 = -2;

/// Why a cell could not be checked.
#[derive(Debug, thiserror::Error)]
pub enum AuditError {
    /// A replica did not rejoin the ISR in time.
    #[error(
        "partition {partition} of {topic}: not all replicas are in sync {} s after the last fault",
        SYNC_TIMEOUT.as_secs()
    )]
    OutOfSync {
        /// The topic.
        topic: String,
        /// The first partition with an incomplete ISR.
        partition: PartitionId,
    },
    /// A replica cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
}

/// Returns the guarantees that must hold in `cell`, given the workload's faults.
pub(crate) fn promise(workload: &Workload, cell: &Cell) -> Promise {
    // Records are guaranteed only if the leader waits for the controller to confirm an ISR change.
    // Otherwise it can commit records that the next elected leader lacks.
    let waits = cell.isr_wait == IsrWait::Controller;
    let withstood = tolerated_lossy_crashes(workload, cell);
    let keeps = waits
        && (cell.durability.is_synced() || lossy_crashes(workload) <= withstood)
        && !elects_uncleanly(workload);
    Promise {
        acknowledged: cell.acks == Acks::All && keeps,
        visible: keeps,
        order: cell.connections == 1,
    }
}

/// Returns a warning if the workload plans more crashes that lose unsynced data than its settings
/// tolerate.
pub(crate) fn beyond_guarantee(workload: &Workload, cell: &Cell) -> Option<String> {
    let (crashes, withstood) = (lossy_crashes(workload), tolerated_lossy_crashes(workload, cell));
    if cell.durability.is_synced() || crashes <= withstood {
        return None;
    }
    Some(match lowest_elr_level(workload) {
        0 => format!(
            "unclean shutdowns that lose data: {crashes}; without eligible leader replicas \
             (elr_level 0), none is guaranteed to be tolerated"
        ),
        _ => format!(
            "unclean shutdowns that lose data: {crashes}; min ISR {} tolerates {withstood}, so a \
             loss here is beyond the guarantee",
            lowest_min_isr(workload)
        ),
    })
}

/// The number of planned unclean shutdowns that lose data.
fn lossy_crashes(workload: &Workload) -> usize {
    // Count disk replacements as lossy crashes only if the workload also loses a page cache. A disk
    // is replaced only while all replicas are in sync, which by itself loses no record.
    if !workload.faults.iter().any(Fault::is_page_cache_loss) {
        return 0;
    }
    let is_lossy =
        |fault: &&Fault| fault.is_page_cache_loss() || fault.kind == FaultKind::ReplaceDisk;
    let losses = workload.faults.iter().filter(is_lossy);
    let losses: Vec<Fault> = losses.cloned().collect();
    let steps = plan::steps(&losses, workload.load.duration);
    steps.iter().filter(|step| step.act == Act::Inject).count()
}

/// Returns how many crashes that lose unsynced data the cell tolerates. That is min ISR - 1 if the
/// cell has both eligible leader replicas (ELR) and KIP-966's rule that the high watermark stops
/// below min ISR, and otherwise none. If faults change min ISR or the ELR feature level, their
/// lowest values apply (spec/kip966.md 5.1).
fn tolerated_lossy_crashes(workload: &Workload, cell: &Cell) -> usize {
    let has_elr = lowest_elr_level(workload) > 0 && cell.hwm_gate == HwmGate::Kip966;
    if has_elr { lowest_min_isr(workload) - 1 } else { 0 }
}

fn lowest_min_isr(workload: &Workload) -> usize {
    let lowered = workload.faults.iter().filter_map(|fault| fault.kind.min_isr());
    let lowered = lowered.map(|to| usize::try_from(to).unwrap_or(usize::MAX));
    lowered.fold(workload.cluster.min_isr, usize::min)
}

fn lowest_elr_level(workload: &Workload) -> i16 {
    let changed = workload.faults.iter().filter_map(|fault| fault.kind.elr_level());
    changed.fold(workload.cluster.election.elr_level, i16::min)
}

/// Whether a replica that lacks committed records may be elected while another may still hold them.
fn elects_uncleanly(workload: &Workload) -> bool {
    workload.cluster.unclean_recovery == UncleanRecovery::Proactive
}

/// Checks every replica of the cell's topic against `history`. Returns the verdict and the number
/// of acknowledged records that retention has deleted.
///
/// # Errors
/// [`AuditError`] if replicas do not get in sync or cannot be read.
pub(crate) fn audit(
    logs: Logs<'_>,
    spec: &CellSpec,
    history: &History,
    promise: Promise,
) -> Result<(Verdict, u64), AuditError> {
    let settled = await_in_sync(logs.cluster, spec)?;
    let topic = recreated_topic(&spec.topic);
    if logs.cluster.ask(Some(&topic)).is_some_and(|seen| !seen.partitions.is_empty()) {
        await_in_sync(logs.cluster, &CellSpec { topic, partitions: 1, ..spec.clone() })?;
    }
    let is_limit =
        |(key, value): &(String, String)| RETENTION_KEYS.contains(&&**key) && value != "-1";
    let has_retention = spec.topic_configs.iter().any(is_limit);
    let deadline = Instant::now() + FILES_TIMEOUT;
    let (mut replicas, mut expired) = (Vec::new(), 0);
    for (index, (described, high_watermark)) in settled.iter().enumerate() {
        let partition = PartitionId(index as i32);
        let sent_end = history.partitions.get(index).map_or(0, |history| history.sent_end);
        let inspector = Inspector::new(spec, partition, sent_end);
        let name = format!("{}-{partition}", spec.topic);
        let log_start = || {
            let leader = logs.cluster.broker(described.leader.filter(|_| has_retention)?)?;
            earliest_offset(leader.address()?, &spec.topic, partition)
        };
        let (mut found, start) = loop {
            let start = log_start();
            let found = read(logs, &name, &inspector, (described, *high_watermark), start);
            let has_full_isr = |(_, replica): &(_, Replica)| {
                replica.end.max(start.unwrap_or(Offset::ZERO)) >= *high_watermark
            };
            let is_settled = found.as_ref().is_ok_and(|replicas| {
                replicas.divergence.is_none() && replicas.held.iter().all(has_full_isr)
            }) && start.is_some() == has_retention
                && start == log_start();
            if is_settled || Instant::now() > deadline {
                break (found?, start);
            }
            thread::sleep(POLL_INTERVAL);
        };
        if let (Some(start), Some((_, leader)), Some(seen)) =
            (start, found.held.first_mut(), history.partitions.get(index))
        {
            expired += expiry::restore(leader, seen, start);
        }
        replicas.push(found);
    }
    Ok((verdict::judge(history, &replicas, promise), expired))
}

/// Asks a partition's `leader` for its log start offset.
fn earliest_offset(leader: SocketAddr, topic: &str, partition: PartitionId) -> Option<Offset> {
    let Request::ListOffsets(mut request) = wire::latest_offset_request(topic, partition) else {
        return None;
    };
    request.topics.first_mut()?.partitions.first_mut()?.timestamp = EARLIEST;
    let mut client = Client::connect(&leader.to_string(), REQUEST_TIMEOUT).ok()?;
    let response = client.request_in(LIST_OFFSETS_VERSION, request).ok()?;
    let found = response.topics.first()?.partitions.first()?;
    (found.error_code == 0).then_some(Offset(found.offset))
}

/// Waits until all brokers report full ISRs and the high watermarks stop moving. Returns each
/// partition with its high watermark.
fn await_in_sync(
    cluster: &Cluster,
    spec: &CellSpec,
) -> Result<Vec<(PartitionDescription, Offset)>, AuditError> {
    let deadline = Instant::now() + SYNC_TIMEOUT;
    let mut before = Vec::new();
    loop {
        let settled = settled(cluster, spec);
        let missing = settled.iter().position(Option::is_none);
        if missing.is_none() && settled == before {
            return Ok(settled.into_iter().flatten().collect());
        }
        if Instant::now() > deadline {
            let partition = PartitionId(missing.unwrap_or(0) as i32);
            return Err(AuditError::OutOfSync { topic: spec.topic.clone(), partition });
        }
        before = settled;
        thread::sleep(POLL_INTERVAL);
    }
}

/// Returns each partition with its high watermark, with `None` for a partition whose ISR is
/// incomplete. All brokers are queried, because one that was cut off may have stale metadata.
fn settled(cluster: &Cluster, spec: &CellSpec) -> Vec<Option<(PartitionDescription, Offset)>> {
    let partitions = cluster.ask_all(&spec.topic).unwrap_or_default().partitions;
    let settle = |index: usize| {
        let described = partitions.get(index)?;
        let leader = described.leader?;
        let has_full_isr = described.isr.len() == described.replicas.len();
        let address = cluster.broker(leader)?.address().filter(|_| has_full_isr)?;
        let partition = PartitionId(index as i32);
        let latest = latest_offset(address, &spec.topic, partition, REQUEST_TIMEOUT)?;
        Some((described.clone(), latest))
    };
    (0..spec.partitions as usize).map(settle).collect()
}

/// Reads and compares all replicas of the partition whose log directory is `name`. Under retention,
/// `log_start` is the leader's log start offset, and the comparison begins at the highest start
/// offset of any replica.
fn read(
    logs: Logs<'_>,
    name: &str,
    inspector: &Inspector,
    (described, high_watermark): (&PartitionDescription, Offset),
    log_start: Option<Offset>,
) -> Result<Replicas, ReadError> {
    let mut brokers = described.replicas.clone();
    // Put the leader first, because the other replicas are compared with the first one.
    brokers.sort_by_key(|broker| Some(*broker) != described.leader);
    let (mut held, mut batches) = (Vec::new(), Vec::new());
    for broker in &brokers {
        let (replica, stored) = logs.read(*broker, name, inspector)?;
        held.push((*broker, replica));
        batches.push(stored);
    }
    let firsts = held.iter().filter_map(|(_, replica)| Some(replica.found.iter().next()?.offset));
    let start = log_start.map_or(Offset::ZERO, |start| firsts.fold(start, Offset::max));
    let is_below =
        |batch: &Result<Batch, _>| batch.as_ref().is_ok_and(|batch| batch.end_offset <= start);
    let mut batches: Vec<_> = batches.into_iter().map(|all| all.skip_while(is_below)).collect();
    let found = first_divergence(&mut batches, start, high_watermark)?;
    let divergence = found.map(|found| (found.offset, brokers[found.replica]));
    Ok(Replicas { high_watermark, held, divergence })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    /// Returns whether acknowledged records are guaranteed, and whether the result has a warning.
    fn judged(cluster: &str, level: u8, durability: &str, faults: usize) -> (bool, bool) {
        let fault = "[[fault]]\nkind = \"page-cache-loss\"\ntarget = \"leader\"\nat = \"1s\"\n";
        judged_with(cluster, level, durability, &fault.repeat(faults))
    }

    fn judged_with(cluster: &str, level: u8, durability: &str, faults: &str) -> (bool, bool) {
        let text = format!(
            "name = \"t\"\n[cluster]\n{cluster}\n[election]\nelr_level = {level}\n\
             [matrix]\ndurability = [\"{durability}\"]\n{faults}"
        );
        let workload = Workload::from_text(Path::new("t.toml"), &text).expect("a good workload");
        let cell = workload.cells()[0];
        let warned = beyond_guarantee(&workload, &cell).is_some();
        (promise(&workload, &cell).acknowledged, warned)
    }

    #[test]
    fn eligible_leader_replicas_withstand_one_lossy_crash_less_than_min_isr() {
        assert_eq!(judged("", 2, "page-cache", 1), (true, false));
        assert_eq!(judged("", 1, "page-cache", 1), (true, false));
        assert_eq!(judged("", 0, "page-cache", 1), (false, true));
        assert_eq!(judged("", 2, "page-cache", 2), (false, true));
        assert_eq!(judged("min_isr = 3", 2, "page-cache", 2), (true, false));
        assert_eq!(judged("", 0, "fsync", 2), (true, false), "nothing is lost there");
        let eager = "unclean_recovery = \"Proactive\"";
        assert_eq!(judged(eager, 2, "fsync", 0), (false, false));
    }

    #[test]
    fn the_promise_is_that_of_the_lowest_level_and_min_isr_that_faults_visit() {
        let crash = "[[fault]]\nkind = \"page-cache-loss\"\ntarget = \"leader\"\nat = \"1s\"\n";
        let change = |kind, to| {
            let fault = format!("[[fault]]\nkind = \"{kind}\"\ntarget = \"leader\"\nat = \"2s\"\n");
            format!("{fault}to = {to}\n")
        };
        let judged = |level, durability, change: String| {
            judged_with("", level, durability, &format!("{crash}{change}"))
        };
        assert_eq!(judged(2, "page-cache", change("elr-level", 1)), (true, false));
        assert_eq!(judged(2, "page-cache", change("elr-level", 0)), (false, true));
        assert_eq!(judged(0, "page-cache", change("elr-level", 2)), (false, true));
        assert_eq!(judged(2, "page-cache", change("min-isr", 1)), (false, true));
        assert_eq!(judged(2, "page-cache", change("min-isr", 3)), (true, false));
        assert_eq!(judged(2, "fsync", change("elr-level", 0)), (true, false), "nothing is lost");
    }
}
