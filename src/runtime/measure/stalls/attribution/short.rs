//! Names the causes of latency stalls that end before a sample can show what the brokers' threads
//! wait for.
//!
//! A record's stage timestamps are exact, and say whether it waited for a sync. That alone does not
//! show that the disk is at fault, since a sync needs CPU time too. But a lack of CPU time delays
//! every stage, so the run's other stalls of similar length serve as a control. In addition, a
//! kernel counter (such as the time throttled) is blamed only if its increase between the samples
//! before and after the wait accounts for the stalls between those samples.

use super::drives::{DISCARD_BYTES_MIN, LIMIT_REACHED_FRACTION, WELL_SAMPLED_NS, WORK_BYTES_MIN};
use super::{Evidence, Suspect};
use crate::kafka::types::BrokerId;
use crate::runtime::measure::stage::Stage;
use crate::runtime::measure::stalls::cause::Cause;
use crate::runtime::measure::stalls::finder::{Episode, Episodes, SAMPLED_MIN_NS};
use crate::runtime::measure::stalls::sample::{Drives, Sample};
use crate::runtime::measure::stalls::spans::Spans;

/// The factor by which the stalls spent in a disk sync must outnumber the stalls in all other
/// stages of a request, for the syncs themselves to be suspected. The value is a convention.
const SYNC_STALLS_RATIO_MIN: usize = 3;
/// The number that is added to the count of stalls outside syncs before the stalls in syncs are
/// compared with it, to guard against chance. At least six stalls in syncs are then needed, which
/// at even odds happens once in 64 times.
const CHANCE_STALLS: usize = 2;

/// Returns whether a stall is too short for the samples of the brokers' threads to decide its
/// cause. That is so if it is under twice `SAMPLED_MIN_NS`, or if it is under `WELL_SAMPLED_NS` and
/// the cause that the samples gave, `sampled`, is unknown.
pub(super) fn is_short(episode: &Episode, sampled: Cause) -> bool {
    episode.latency_ns()
        < if sampled == Cause::Unknown { WELL_SAMPLED_NS } else { 2 * SAMPLED_MIN_NS }
}

/// Returns whether a sync took most of the wait, while the load generator ran on time.
fn is_in_sync(episode: &Episode) -> bool {
    let half_ns = episode.latency_ns() / 2;
    episode.hold.is_sync() && episode.hold.length_ns >= half_ns && episode.driver_ns < half_ns / 2
}

/// The times and lengths of the stalls in one repeat of a benchmark, with which a short stall is
/// compared. Stalls that overlapped a pause of the whole machine are left out.
pub(super) struct Pattern {
    waits: Spans,
    /// The sorted lengths of the stalls: first of those that were spent mostly in a disk sync, then
    /// of all others.
    lengths_ns: [Vec<u64>; 2],
}

impl Pattern {
    pub(super) fn new(episodes: &Episodes, evidence: &Evidence) -> Pattern {
        let unpaused = episodes.kept.iter().chain(&episodes.lesser).filter(|episode| {
            evidence.pauses.iter().all(|pauses| pauses.touching(&episode.worst_ns).is_empty())
        });
        let lengths_ns = [true, false].map(|side| {
            let own = unpaused.clone().filter(|episode| is_in_sync(episode) == side);
            let mut lengths_ns: Vec<_> = own.map(Episode::latency_ns).collect();
            lengths_ns.sort_unstable();
            lengths_ns
        });
        Pattern { waits: unpaused.map(|episode| episode.worst_ns.clone()).collect(), lengths_ns }
    }

    fn is_specific_to_syncs(&self, length_ns: u64) -> bool {
        let [in_sync, others] = self.lengths_ns.each_ref().map(|sorted| {
            let below = |ns: u64| sorted.partition_point(|other| *other < ns);
            below(2 * length_ns) - below(length_ns / 3 * 2)
        });
        in_sync >= SYNC_STALLS_RATIO_MIN * (others + CHANCE_STALLS)
    }
}

impl Suspect<'_> {
    /// Returns the cause of a stall that was too short to be sampled, as far as this process
    /// explains it. The broker is returned too if the leader's own sync was the cause. A follower
    /// is never named, since the timestamps do not say which follower was slow.
    pub(super) fn short(&self, episode: &Episode, delay_ns: u64) -> (Cause, Option<BrokerId>) {
        let is_leader = self.broker == episode.hold.leader;
        let is_own_sync =
            is_in_sync(episode) && is_leader == (episode.hold.stage == Some(Stage::LeaderSync));
        let is_crowded = self.rules.evidence.crowded.covered_ns(&self.window.wait) >= delay_ns / 2;
        let throttled_ns = self.growth(&|sample| sample.processes[self.index].throttled_ns);
        let of_sync = if is_own_sync && !is_crowded { self.short_sync() } else { None };
        let cause = Cause::first(&[
            (Cause::CpuQuota, self.accounts_for_stalls(throttled_ns)),
            (of_sync.unwrap_or(Cause::Unknown), true),
            (Cause::CpuContention, is_crowded),
        ]);
        (cause, if is_leader && of_sync == Some(cause) { self.broker } else { None })
    }

    fn short_sync(&self) -> Option<Cause> {
        let window = self.window;
        let after = window.last_before(window.after?.at_ns + 1);
        let work = self.work(window.last_before(window.wait.start), after)?;
        let growth = |of: fn(Drives) -> u64| {
            self.growth(&|sample| sample.processes[self.index].drives.map(of))
        };
        let is_specific = self.rules.pattern.is_specific_to_syncs(window.length_ns);
        let is_in_drive =
            self.accounts_for_stalls(growth(|drives| drives.write_ns.max(drives.flush_ns)));
        let whole =
            &window.all[after..].iter().find(|sample| !sample.is_baseline)?.processes[self.index];
        let is_limited = whole.write_limit.is_some_and(|limit| {
            is_specific && !is_in_drive
                || 1e9 * work.per_ns(work.own_bytes)
                    >= LIMIT_REACHED_FRACTION * limit.bytes_per_s as f64
        });
        let has_discarded = growth(|drives| drives.discarded_bytes) >= DISCARD_BYTES_MIN
            && self.accounts_for_stalls(growth(|drives| drives.discard_ns));
        let is_alone = whole.drives?.charged_bytes.is_some()
            && work.other_bytes + work.read_bytes + work.stray_bytes
                < WORK_BYTES_MIN.max(work.own_bytes / 2);
        Some(Cause::first(&[
            (Cause::DiskLimit, is_limited),
            (Cause::Discard, has_discarded),
            (self.owner(&work), is_in_drive),
            (Cause::RollFlush, is_in_drive && self.own_flush_began().is_some()),
            (Cause::Device, is_in_drive && is_specific && is_alone),
        ]))
    }

    /// The increase of a counter from the sample before the wait to the one after it.
    fn growth(&self, counter: &dyn Fn(&Sample) -> Option<u64>) -> u64 {
        let both = self.window.before.and_then(counter).zip(self.window.after.and_then(counter));
        both.map_or(0, |(then, now)| now.saturating_sub(then))
    }

    /// Returns whether `time_ns` exceeds half of the time for which records stalled between the
    /// samples before and after the wait.
    fn accounts_for_stalls(&self, time_ns: u64) -> bool {
        self.window.before.zip(self.window.after).is_some_and(|(before, after)| {
            let stalled_ns = self.rules.pattern.waits.covered_ns(&(before.at_ns..after.at_ns));
            time_ns > stalled_ns.max(self.window.length_ns) / 2
        })
    }
}
