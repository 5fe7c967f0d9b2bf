//! Names the rare scenarios that a batch of runs must reach, each of which is a counter in the
//! statistics. Counters are used instead of pinned seeds, because a pinned seed silently stops
//! reaching its scenario when the order of events changes.
//!
//! Some seeds are steered towards scenarios that random draws reach only once in thousands of runs.

use std::time::Duration;

use super::faults::Fault;
use super::options::{Options, Profile};
use super::retention::Limits;
use crate::kafka::protocol::controller::{Compat, Quirks};
use crate::kafka::types::{DurabilityMode, FetchPipeline, HwmGate, UncleanRecovery};

/// The number of consecutive seeds within which every scenario of a profile must be reached.
pub const SEEDS_NEEDED: u64 = 300;

/// Counts leaders that stayed leader across a leader epoch that they never saw. Such a leader must
/// discard its followers' progress from the earlier epoch.
pub(super) const SKIPPED_EPOCH: &str = "leaders that skipped a leader epoch";
pub(super) const LONG_HEALING: &str = "healings that needed more time for copying";
pub(super) const DESIGNATED_AFTER_REASSIGNMENT: &str = "designated elections after reassignments";
pub(super) const COMMIT_WHILE_STOPPING: &str = "commits in the last step of a leader";
pub(super) const EXPIRED_RETRY_REFUSED: &str = "refused retries of expired batches";
pub(super) const LOG_RESTARTED: &str = "logs restarted behind expired records";
pub(super) const UNCLEAN_ELECTION: &str = "unclean elections";
pub(super) const TOPIC_RECREATED: &str = "topics recreated";
pub(super) const DISK_REPLACED: &str = "disks replaced";

pub(super) const CRASH_WITH_JOURNAL: &str = "crashes with a journal";
pub(super) const CRASH_WITH_SEGMENTS: &str = "crashes without a journal";
pub(super) const CRASH_AFTER_RECYCLING: &str = "crashes after recycling";
pub(super) const POWER_LOSS_IN_TASK: &str = "power failures inside a background task";
pub(super) const EMPTY_REPLICA_STOPPED: &str = "clean stops of logs restarted and still empty";
pub(super) const DELETED_IN_FLIGHT: &str = "logs deleted with I/O in flight";
pub(super) const REFUSED_BY_FULL_DISK: &str = "calls refused by a full disk";
pub(super) const START_ON_FULL_DISK: &str = "starts on a full disk";
pub(super) const OPENED_AFTER_FULL_DISK: &str = "logs opened once a full disk had space";
pub(super) const FORGED_PAYLOAD: &str = "payloads that look like batches";
pub(super) const SNAPSHOT_SERVED: &str = "metadata snapshots served";
pub(super) const FETCH_BEHIND_SNAPSHOT: &str = "metadata fetches behind a snapshot";
pub(super) const KILLED_BEFORE_CUT: &str = "kills before a truncation or restart was stored";
pub(super) const KILLED_BEFORE_START: &str = "kills before a log start was stored";
pub(super) const MOVED_TO_ONE_REPLICA: &str = "reassignments to a single replica";
pub(super) const MOVE_CANCELLED: &str = "reassignments cancelled";
pub(super) const LASTING_FULL_DISK: &str = "partitions live beside a full disk";
pub(super) const LASTING_SLOW_SYNCS: &str = "partitions live beside slow syncs";
pub(super) const LASTING_DELETIONS: &str = "partitions live under constant deletions";
pub(super) const FULL_BESIDE_FULL: &str = "full leaders of full followers";
pub(super) const FULL_BESIDE_SILENT: &str = "full leaders of silent followers";
pub(super) const CONTROLLERS_RESTORED: &str = "controllers restored from a backup";
pub(super) const REBUILD_MISSED: &str =
    "brokers that return with logs from before a metadata rebuild";
pub(super) const SUPERSEDED_LOG_ELECTED: &str = "superseded logs that were elected";
pub(super) const YIELDED_AFTER_ELECTION: &str = "superseded logs that waited for another leader";
pub(super) const FENCED_ON_STOPPED_DEVICE: &str = "leaders fenced on a stopped device";
pub(super) const FENCED_ON_BUSY_DEVICE: &str = "leaders fenced on a busy device";

const OF_STORAGE: [&str; 30] = [
    FENCED_ON_STOPPED_DEVICE,
    FENCED_ON_BUSY_DEVICE,
    SUPERSEDED_LOG_ELECTED,
    YIELDED_AFTER_ELECTION,
    REBUILD_MISSED,
    FULL_BESIDE_FULL,
    FULL_BESIDE_SILENT,
    LASTING_FULL_DISK,
    LASTING_SLOW_SYNCS,
    LASTING_DELETIONS,
    CONTROLLERS_RESTORED,
    KILLED_BEFORE_CUT,
    KILLED_BEFORE_START,
    MOVED_TO_ONE_REPLICA,
    MOVE_CANCELLED,
    CRASH_WITH_JOURNAL,
    CRASH_WITH_SEGMENTS,
    CRASH_AFTER_RECYCLING,
    POWER_LOSS_IN_TASK,
    EMPTY_REPLICA_STOPPED,
    DELETED_IN_FLIGHT,
    REFUSED_BY_FULL_DISK,
    START_ON_FULL_DISK,
    OPENED_AFTER_FULL_DISK,
    FORGED_PAYLOAD,
    SNAPSHOT_SERVED,
    FETCH_BEHIND_SNAPSHOT,
    LOG_RESTARTED,
    TOPIC_RECREATED,
    DISK_REPLACED,
];

pub(super) const STREAMED: &str = "streamed fetch responses";
pub(super) const SPLICED: &str = "spliced batches sent";
pub(super) const RUN_SPLICED: &str = "fetched runs spliced";

const OF_FAST: [&str; 7] = [
    STREAMED,
    SPLICED,
    RUN_SPLICED,
    LOG_RESTARTED,
    CRASH_WITH_JOURNAL,
    CRASH_AFTER_RECYCLING,
    DISK_REPLACED,
];

pub(super) fn of(profile: Profile) -> &'static [&'static str] {
    match profile {
        Profile::Kip966 | Profile::Anything => &[
            SKIPPED_EPOCH,
            LONG_HEALING,
            DESIGNATED_AFTER_REASSIGNMENT,
            LOG_RESTARTED,
            UNCLEAN_ELECTION,
            TOPIC_RECREATED,
            DISK_REPLACED,
        ],
        Profile::Storage => &OF_STORAGE,
        Profile::Fast => &OF_FAST,
        _ => &[],
    }
}

const MS: fn(u64) -> Duration = Duration::from_millis;

/// Adjusts `options` to favour a rare scenario, for eight seeds in every hundred. A profile whose
/// runs need not reach any rare scenario is left alone.
pub(super) fn steer(seed: u64, profile: Profile, options: &mut Options) {
    if of(profile).is_empty() {
        return;
    }
    match seed % 100 {
        // About a third of these seeds reach a leader that skips a leader epoch.
        27 | 37 | 47 | 87 | 97 => towards_skipped_epoch(options),
        58 => towards_long_healing(options),
        11 | 61 => towards_designated_election(options),
        _ => return,
    }
    options.derive_promises();
}

/// Restricts a run to `faults`, under the rules of KIP-966.
fn restrict(options: &mut Options, faults: &[Fault]) {
    options.faults.weights.clear();
    options.faults.weigh(faults, 1);
    options.faults.level_min = 1;
    options.hwm_gate = options.hwm_gate.or(Some(HwmGate::Kip966));
    options.controller.quirks = Quirks::of(Compat::Kip);
}

/// Makes leaders change faster than brokers read the metadata log.
fn towards_skipped_epoch(options: &mut Options) {
    restrict(options, &[Fault::Reassignment, Fault::PreferredElection]);
    options.partition_count = 3;
    options.faults.pause_max = MS(60);
    options.network.slow_per_mille = 20;
    options.network.slow_delay_max = MS(300);
}

/// Makes followers fetch one batch at a time, so that they fall thousands of batches behind.
fn towards_long_healing(options: &mut Options) {
    restrict(options, &[]);
    (options.broker_count, options.partition_count) = (3, 1);
    options.broker.log.durability = DurabilityMode::Fsync;
    options.broker.log.memory_bytes = 1;
    options.broker.replica_fetch_bytes_max = 1;
    options.broker.replica_fetch_response_bytes_max = 10;
    options.broker.replica_fetch_pipeline = FetchPipeline::Classic;
    (options.network.slow_per_mille, options.network.break_per_mille) = (0, 0);
    options.clients.produce_pause_max = MS(3);
    options.clients.acks_all_per_mille = 0;
    options.clients.retention = Limits::default();
    options.duration = MS(2_000);
}

/// Sets options under which every replica in the ISR and ELR may crash, so that the operator must
/// name a leader.
fn towards_designated_election(options: &mut Options) {
    restrict(options, &[Fault::Reassignment, Fault::Kill]);
    options.controller.elr_level = 2;
    options.controller.unclean_recovery_manager = true;
    options.unclean_recovery = Some(UncleanRecovery::Manual);
    options.faults.unclean_limit = options.broker_count;
    options.faults.pause_max = MS(150);
    options.faults.outage_max = MS(300);
    options.faults.designates = true;
}

#[cfg(test)]
mod tests;
