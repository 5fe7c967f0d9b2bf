//! Extracts what a run showed into plain values. The judge's later steps read only these, never the
//! stored result.

use std::time::Duration;

use super::account::Account;
use super::drive_use::Sustained;
use super::fetch_cycle::FetchCycle;
use super::lateness::{Lateness, ReadWait};
use super::queues::{Queue, Run};
use super::standstill::{Standstill, write_back_pause_s};
use super::usage::Usage;
use super::wait::{Wait, round_trip_ns, windows_were_full};
use super::windows::FewProducers;
use super::{BACKLOG_S_MIN, DRIVE_FULL, LATE_FRACTION_MAX, SATURATED, differences};
use crate::analysis::results::client_view::ClientView;
use crate::analysis::results::observed::NOTHING_DELIVERED;
use crate::analysis::results::schema::{Status, StatusReason};
use crate::analysis::results::stalls::{Cause, PauseCost, Shares};
use crate::config::difference::{Differences, Unwaived};
use crate::kafka::types::DurabilityMode::PageCache;
use crate::load::client::quotas::{PRODUCE_BYTES, REQUEST_TIME};
use crate::runtime::measure::environment::OtherWork;
use crate::runtime::measure::stage::Stage;
use crate::studies::drive::connections::ConnectionLimit;
use crate::studies::drive::harm::Sign;
use crate::studies::shared::budget::VERDICT_S_MIN;
use crate::studies::shared::need::{Need, asked_mode};
use crate::studies::shared::pool::Pool;
use crate::studies::shared::rolls::Rolls;
use crate::studies::shared::slices::{LATE_TIMER, Slice};
use crate::studies::shared::stored::Survey;
use crate::studies::shared::system::System;
use crate::studies::shared::tail::{Tail, records_by_second};

/// The seconds without progress after which a disk counts as hung. The load generator waits equally
/// long for its last responses.
const HANG_S: f64 = 5.0;
/// A control run (the same writes and syncs without brokers) shows the disk to be fast enough only
/// if it would have had this many late seconds, had it fared like the brokers. By the Poisson
/// distribution, nine such runs in ten have at least one.
const LATE_SECONDS_EXPECTED: f64 = 2.3;
/// The most syncs and round trips for which one record can wait: for each of the three replicas,
/// those in progress and then the next.
const WAITS_PER_RECORD_MAX: f64 = 6.0;
/// The number of final seconds of an overloaded run over which its throughput is averaged. A load
/// is abandoned only after it has been behind for longer than this.
const LAST_SECONDS: usize = 4;
/// The thread wake-ups that an `acks=all` record needs: two on the leader, two on a follower and
/// one in the load generator.
const WAKE_UPS_PER_WRITE: f64 = 5.0;

#[derive(Clone, Debug, Default)]
pub(crate) struct Evidence {
    pub(super) system: System,
    pub(super) planned_s: f64,
    pub(super) measured_s: f64,
    /// The shortest run, in seconds, that sends enough batches for a p99.
    pub(super) run_s_min: f64,
    /// The size of the producers' socket send buffers, if they are too small to hold one round
    /// trip's worth of the load.
    pub(crate) full_send_buffer_bytes: Option<u64>,
    /// Whether the run was stopped for a reason that may be temporary, and had kept up until then.
    pub(super) is_only_disturbed: bool,
    pub(super) quota: QuotaKind,
    pub(crate) flaw: Option<Flaw>,
    pub(crate) differences: Differences,
    pub(crate) account: Account,
    /// Whether records went undelivered, rated as a backlog is: `Queue::Level` if none did,
    /// `Queue::Grew` if the system under test is at fault, and `Queue::Unclear` if ackmark may be.
    pub(crate) balance: Queue,
    pub(crate) standstill: Option<Standstill>,
    /// The longest time, in seconds, for which a disk wrote nothing during the write-back after the
    /// load.
    pub(crate) write_back_pause_s: f64,
    pub(crate) producers: Queue,
    pub(crate) followers: Queue,
    pub(crate) drive: Queue,
    pub(crate) consumers: Queue,
    /// Whether this is one of several processes (`--share`) that timed too few reads to judge the
    /// end-to-end limit, which is then judged on their merged results.
    pub(crate) leaves_reads_to_whole: bool,
    /// The records that exceeded the latency limit. `None` if the user set no limit.
    pub(crate) lateness: Option<Lateness>,
    /// A cautious estimate of the load that the whole system sustained at the end of the run, in
    /// bytes per second. Advice is based on this.
    pub(super) carried_bytes_per_s: f64,
    /// The throughput at the end of the run. Unlike `carried_bytes_per_s`, this is not capped by
    /// the disk probes or by the run's mean.
    pub(crate) final_bytes_per_s: f64,
    /// The bytes per second that the load adds to the logs of one replica.
    pub(crate) stored_bytes_per_s: f64,
    /// The disk's sustained rates, if a disk was observed at its limit.
    pub(crate) sustained: Option<Sustained>,
    /// Whether the replicas need all, or nearly all, of their disk's bandwidth.
    pub(super) fills_drive: bool,
    /// The fraction of the disk's bandwidth that the load used.
    pub(super) drive_share: Option<f64>,
    /// Whether the disk's bandwidth is set by a control group's limit.
    pub(super) is_drive_throttled: bool,
    /// Whether the disk's bandwidth is set by an IOPS limit.
    pub(crate) is_capped_by_requests: bool,
    /// Whether the load reached the disk's IOPS limit.
    pub(super) is_at_request_cap: bool,
    /// The write cap (`--max-write`) in bytes, if it is known.
    pub(super) write_bytes_max: Option<f64>,
    /// The run's segment rolls. `None` on an existing cluster, whose disks and segments are not
    /// visible.
    pub(crate) rolls: Option<Rolls>,
    /// The causes of the stalls that made records late, each with its fraction. Empty if most late
    /// records were not in a stall.
    pub(crate) shares: Shares,
    /// The cause of the stalls that were long enough to drop a follower from the ISR.
    pub(super) long_stalls: Option<Cause>,
    pub(crate) pauses: Option<PauseCost>,
    /// The wait in which the records near the p99 spent the most time.
    pub(crate) wait: Option<Wait>,
    /// What the client observed of the brokers of Kafka or of a running cluster. Empty for
    /// ackmark's own brokers.
    pub(crate) view: ClientView,
    pub(super) outside: Outside,
    /// The mean time, in milliseconds, from sending a request to its response.
    pub(super) response_ms: Option<f64>,
    pub(super) few_producers: Option<FewProducers>,
    pub(crate) usage: Usage,
    /// The heaviest work that a disk did for others before the load.
    pub(super) other_work: Option<OtherWork>,
    /// The duration of one sync on the idle disk, in milliseconds. Zero in `page-cache` mode, which
    /// does not sync.
    pub(crate) sync_ms: f64,
    /// The longest round trip between the nodes, or from the client to a running cluster, in
    /// milliseconds.
    pub(crate) round_trip_ms: f64,
    pub(super) cycle: FetchCycle,
    /// Whether the records near the p99 spent the most time in transfer to the followers.
    pub(super) waits_for_fetches: bool,
    pub(crate) control: Option<Control>,
}

/// The result of the control run, which makes the same writes and syncs without brokers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Control {
    pub(crate) p99_ms: f64,
    /// The fraction of the records that exceeded the latency limit in the run without brokers.
    pub(crate) late_share: f64,
    pub(crate) seconds: f64,
    /// The number of seconds of the run without brokers that would have missed the p99 limit if it
    /// had fared like the brokers.
    pub(super) expected_late_seconds: f64,
}

/// A way in which a run differed from the one that the user asked for.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Flaw {
    EndedEarly(StatusReason),
    /// The load was stopped to protect the cluster's other clients.
    Stopped(Sign),
    /// The run was too short to decide. The value is its planned length in seconds.
    Brief(f64),
    /// The run differed from the load or the topic that the user described.
    Differs(Unwaived),
    /// A run of an earlier release, which stored no differences, did not have this durability mode.
    NotInMode(String),
    /// The user set a limit on end-to-end latency, but no record was consumed.
    Unread,
    /// The user set a limit on end-to-end latency, but each process (`--share`) wrote only to
    /// partitions that the others read, and a process times only its own records.
    Untimed,
}

/// The evidence on whether something other than the cluster delayed the load.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Outside {
    /// Whether even the fastest record exceeded the limit, not counting any backlog in the load
    /// generator.
    pub(super) is_always_late: bool,
    pub(super) is_driver_the_limit: bool,
    /// Whether the producers had to wait for responses before they could send.
    pub(super) had_full_windows: bool,
    /// Whether requests spent most of their time in transit to an existing cluster.
    pub(super) is_in_transit: bool,
    pub(super) is_on_hosts: bool,
    /// Whether the wait for the disk was too long to be explained by threads that woke up late.
    pub(super) is_disk_bound: bool,
    /// The connection limit for which the producers were reduced, if the remaining ones then filled
    /// their in-flight windows.
    pub(super) producers_cut_by: Option<ConnectionLimit>,
    /// Set if the consumers had too few connections for their round-trip time.
    pub(super) few_consumers: Option<FewConsumers>,
}

/// What kept the consumers from having more connections.
#[derive(Clone, Copy, Debug)]
pub(super) enum FewConsumers {
    /// Each partition is read over a single connection, so the topic would need this number of
    /// partitions.
    Partitions(u32),
    Limit(ConnectionLimit),
}

/// The kind of quota that throttles the producers. Kafka's responses do not say which kind it is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum QuotaKind {
    Bytes,
    RequestTime,
    #[default]
    Either,
}

impl Evidence {
    pub(crate) fn of(survey: &Survey, run: Run<'_>, tail: &Tail<'_>) -> Evidence {
        let Run { need, record, result, cell, repeat, planned_s } = run;
        let rolls = Rolls::of(record, result, cell);
        let wait = match cell.client_view() {
            Some(_) => Wait::seen_by_client(record, need, cell),
            None => Wait::of(survey, cell, &Slice::of_repeat(cell, repeat)),
        };
        let producers = run.producers();
        let after_load = run.write_back().map(|write_back| write_back.sustained);
        let under_load = match after_load {
            None => Sustained::under_load(record, cell, producers.has_grown()),
            Some(_) => None,
        };
        let sustained = after_load.or(under_load);
        // While a backlog grows, leaders write ahead of their followers and use more than their
        // part of a disk. The acknowledged rate then understates what the disk can sustain.
        let stored = under_load.and_then(|limit| limit.value_bytes_per_s(cell)).unwrap_or(0.0);
        let counted = sustained.and_then(Sustained::bandwidth);
        let mut usage = Usage::of(record, result, cell, repeat);
        // If the load wrote far faster than the probes, they hit a limit that does not apply to the
        // load. Ignore them, unless burst credit explains the difference.
        let has_outrun_probes = usage.has_exceeded_drive_speed()
            && counted.is_none()
            && record.drive.slowdown().is_none();
        let probed = record.lasting_disk_speed().filter(|_| !has_outrun_probes);
        let speed = counted.or(probed).unwrap_or(f64::INFINITY);
        let drive_bytes_per_s = cell.compression_ratio() * speed / run.writes_per_byte();
        let delivered = delivered_bytes_per_s(run);
        let mean = repeat.achieved_per_s * f64::from(need.record_bytes);
        let limit = need.limit_ms().and_then(|ms| Duration::try_from_secs_f64(ms / 1e3).ok());
        // Saturated CPUs also flatten the disk's counters under load, so they would not show the
        // disk's own limit.
        let may_be_the_cpus = under_load.is_some() && usage.are_cpus_saturated();
        if let (Some(limit), Some(_), false) = (sustained, counted, may_be_the_cpus) {
            usage.drive_bytes_per_s_max = Some(limit.bytes_per_s);
            usage.is_speed_unsynced = false;
        }
        let is_synced = asked_mode(&cell.factors.durability) != PageCache.name();
        let sync_ms = if is_synced { record.drive.sync_ms().unwrap_or(0.0) } else { 0.0 };
        let to_cluster_ms = record.cluster.as_ref().and_then(|cluster| cluster.round_trip_ms);
        let round_trip_ms = to_cluster_ms.unwrap_or_else(|| round_trip_ns(survey) as f64 / 1e6);
        let copies = record.copies() as f64 * record.drive.amplification();
        let counters = usage.drive_bytes_per_s.zip(usage.drive_writes_per_s);
        let is_at_request_cap = counters.is_some_and(|(bytes, writes)| {
            // The counters include other processes' requests, so require that most of the bytes are
            // the logs' own.
            let is_own = usage.log_bytes_per_s >= Some(SATURATED * bytes);
            let stored = (bytes / copies).min(counted.unwrap_or(f64::INFINITY));
            is_own && record.drive.is_at_request_cap(stored, writes / copies)
        });
        let account = Account::of(run);
        let leaves_reads_to_whole = run.leaves_reads_to_whole();
        let end_to_end_p99_ms = need.end_to_end_p99_ms.filter(|_| !leaves_reads_to_whole);
        let judged_need = Need { end_to_end_p99_ms, ..need.clone() };
        // With `--share` on a common topic, a process times the reads of only some of its batches,
        // and so needs a longer run for a p99.
        let timed_fraction = match need.end_to_end_p99_ms {
            Some(_) if run.read_fraction() > 0.0 => run.read_fraction(),
            _ => 1.0,
        };
        Evidence {
            balance: account.balance(run),
            account,
            standstill: Standstill::longest(run),
            write_back_pause_s: write_back_pause_s(cell),
            is_capped_by_requests: record.drive.is_capped_by_requests(if under_load.is_some() {
                speed / record.drive.amplification()
            } else {
                speed
            }),
            is_at_request_cap,
            write_bytes_max: record.write_cap.map(|cap| cap.bytes),
            drive_share: usage.drive_share().filter(|_| !has_outrun_probes),
            is_drive_throttled: record.drive.is_throttled() && !usage.has_exceeded_write_limit(),
            usage,
            other_work: record.drive.heaviest_other_work().cloned(),
            sync_ms,
            round_trip_ms,
            cycle: FetchCycle::of(result, cell, mean),
            waits_for_fetches: Slice::of_repeat(cell, repeat).slowest_stage.as_deref()
                == Some(Stage::FetchTransfer.name()),
            control: control(run),
            system: need.system,
            planned_s,
            measured_s: repeat.measured_s,
            run_s_min: need.run_s_min() / timed_fraction,
            full_send_buffer_bytes: full_send_buffer_bytes(run),
            is_only_disturbed: run.is_only_disturbed(),
            quota: quota_kind(run),
            flaw: flaw(run),
            differences: differences::of(run),
            producers,
            followers: run.followers(),
            drive: run.drive(),
            consumers: run.consumers(),
            leaves_reads_to_whole,
            lateness: Lateness::worst(&judged_need, cell, tail, rolls.as_ref()),
            carried_bytes_per_s: delivered.min(mean).min(drive_bytes_per_s),
            stored_bytes_per_s: run.stored_bytes_per_s(),
            final_bytes_per_s: if counted.is_some() {
                delivered.max(stored).min(drive_bytes_per_s)
            } else {
                delivered
            },
            sustained,
            fills_drive: need.bytes_per_s >= DRIVE_FULL * drive_bytes_per_s,
            rolls,
            shares: limit.and_then(|limit| cell.shares_of_late(limit)).unwrap_or_default(),
            long_stalls: cell.cause_of_late(Duration::from_secs_f64(BACKLOG_S_MIN)),
            pauses: cell.pause_cost(),
            wait,
            view: cell.client_view().cloned().unwrap_or_default(),
            response_ms: cell.latency.acknowledged_service.mean_ns.map(|ns| ns / 1e6),
            few_producers: FewProducers::of(run, sync_ms, is_mostly_in_transit(run)),
            outside: Outside {
                is_always_late: is_always_late(run),
                is_driver_the_limit: cell.differs_in("driver"),
                had_full_windows: windows_were_full(cell),
                is_in_transit: is_mostly_in_transit(run),
                is_on_hosts: survey.is_on_hosts(),
                producers_cut_by: match &record.cluster {
                    Some(cluster) if cluster.producers_max.is_some() && windows_were_full(cell) => {
                        cluster.connection_limit
                    }
                    _ => None,
                },
                few_consumers: few_consumers(run),
                is_disk_bound: wait == Some(Wait::Disk) && exceeds_wake_ups(run, tail),
            },
        }
    }

    pub(crate) fn queues(&self) -> [Queue; 5] {
        [self.balance, self.producers, self.followers, self.drive, self.consumers]
    }

    /// Returns whether syncs and round trips can exceed the latency limit even without load, and
    /// round trips are the larger part.
    pub(crate) fn is_distant(&self) -> bool {
        self.is_slow_when_idle() && self.round_trip_ms > self.sync_ms
    }

    /// Returns whether the disk made no progress for so long that its mean rate says nothing about
    /// its bandwidth.
    pub(crate) fn has_drive_hung(&self) -> bool {
        self.write_back_pause_s >= HANG_S
            || self.standstill.is_some_and(|standstill| {
                standstill.is_the_drives
                    && (standstill.seconds as f64 >= HANG_S || !self.fills_drive)
            })
    }

    /// Returns whether the followers may have lagged without that being visible. Under `acks=1`,
    /// only ackmark's brokers show whether consumers wait for the followers.
    pub(crate) fn may_followers_lag(&self) -> bool {
        self.followers.lag().is_some() && !self.system.profile().has_own_brokers
    }

    /// Returns what the late records waited for after their acknowledgement, if they were
    /// acknowledged in time but consumed late.
    pub(crate) fn read_wait(&self) -> Option<ReadWait> {
        self.lateness.as_ref()?.read_wait
    }

    /// Returns the longest time, in milliseconds, for which syncs and round trips can delay a
    /// record on an idle system.
    pub(super) fn idle_ms_max(&self) -> f64 {
        WAITS_PER_RECORD_MAX * (self.sync_ms + self.round_trip_ms)
    }

    pub(crate) fn is_slow_when_idle(&self) -> bool {
        self.lateness.as_ref().is_some_and(|lateness| self.idle_ms_max() > lateness.limit_ms)
    }

    /// Returns whether the control run without brokers missed the limit too, with at least half the
    /// brokers' fraction of late records.
    ///
    /// The control's p99 alone is not enough, because a single stall can decide it in a short run.
    pub(crate) fn is_drive_at_fault(&self) -> bool {
        self.control.zip(self.lateness.as_ref()).is_some_and(|(control, lateness)| {
            control.late_share > LATE_FRACTION_MAX.max(lateness.late.share() / 2.0)
        })
    }

    /// Returns whether the control run, which makes the same writes and syncs without brokers,
    /// shows that the disk is fast enough.
    ///
    /// Twice its p99 must be within the limit, to allow for a follower's sync after the leader's.
    /// The control must also have run long enough to encounter whatever delayed the brokers.
    pub(crate) fn is_drive_cleared(&self) -> bool {
        self.control.zip(self.lateness.as_ref()).is_some_and(|(control, lateness)| {
            2.0 * control.p99_ms <= lateness.limit_ms
                && control.expected_late_seconds >= LATE_SECONDS_EXPECTED
        })
    }
}

fn flaw(run: Run<'_>) -> Option<Flaw> {
    let Run { need, record, cell, repeat, planned_s, .. } = run;
    let (mode, differences) = (&cell.factors.durability, differences::of(run));
    let was_refused = repeat.counts.failed_records > 0
        && repeat.status_reason.as_deref() == Some(NOTHING_DELIVERED);
    // A deleted topic explains whatever else went wrong, so it takes precedence.
    let was_deleted = record.stop() == Some(&Sign::TopicDeleted);
    if repeat.status != Status::Complete && !was_refused && !was_deleted {
        let unknown = || StatusReason::Other("no reason given".to_owned());
        Some(Flaw::EndedEarly(repeat.status_reason.clone().unwrap_or_else(unknown)))
    } else if let Some(sign) = record.stop() {
        Some(Flaw::Stopped(sign.clone()))
    } else if let Some(open) = differences.rule().unwaived() {
        Some(Flaw::Differs(open))
    } else if mode != PageCache.name()
        && cell.differs_in("durability")
        && !differences.is_waived("durability")
    {
        Some(Flaw::NotInMode(mode.clone()))
    } else if need.end_to_end_p99_ms.is_some()
        && repeat.counts.consumed_records == 0
        && !run.leaves_reads_to_whole()
    {
        Some(if run.read_fraction() == 0.0 { Flaw::Untimed } else { Flaw::Unread })
    } else {
        (planned_s < VERDICT_S_MIN).then_some(Flaw::Brief(planned_s))
    }
}

fn control(Run { need, record, cell, repeat, .. }: Run<'_>) -> Option<Control> {
    let writes = record.control_writes.as_ref()?;
    if writes.slice.durability != cell.factors.durability || record.need.as_ref() != Some(need) {
        return None;
    }
    let p99s_ms = repeat.intervals.iter().filter_map(|second| Some(second.p99_ns? as f64 / 1e6));
    let late_seconds = p99s_ms.filter(|ms| !need.allows(*ms)).count();
    let records = Pool::of([&writes.slice]);
    Some(Control {
        p99_ms: records.quantile_ms(1.0 - LATE_FRACTION_MAX)?,
        late_share: records.share_above(need.limit_ms()?),
        seconds: writes.seconds,
        expected_late_seconds: late_seconds as f64 * writes.seconds / repeat.measured_s,
    })
}

fn full_send_buffer_bytes(run: Run<'_>) -> Option<u64> {
    let setting =
        |key: &str| run.result.workload.load.get(key)?.as_u64().filter(|value| *value > 0);
    let cluster = run.record.cluster.as_ref()?;
    let sockets =
        setting("producers")? as f64 * f64::from(cluster.brokers.min(run.record.partitions()));
    let in_transit = run.stored_bytes_per_s() * cluster.round_trip_ms? / 1e3;
    let window = setting("in_flight_max")? * setting("batch_bytes")?;
    setting("send_buffer_bytes")
        .filter(|bytes| window > *bytes && in_transit > sockets * *bytes as f64)
}

fn few_consumers(Run { record, .. }: Run<'_>) -> Option<FewConsumers> {
    let cluster = record.cluster.as_ref()?;
    let partitions = cluster.fetch_connections_wanted * cluster.brokers;
    let lack =
        cluster.connection_limit.map_or(FewConsumers::Partitions(partitions), FewConsumers::Limit);
    (cluster.fetch_connections < cluster.fetch_connections_wanted).then_some(lack)
}

fn quota_kind(run: Run<'_>) -> QuotaKind {
    let Some(cluster) = &run.record.cluster else { return QuotaKind::Either };
    let quota = |key: &str| cluster.quotas.as_ref()?.get(key).copied();
    let per_broker =
        run.stored_bytes_per_s() / f64::from(cluster.brokers.min(run.record.partitions()));
    match (quota(PRODUCE_BYTES), quota(REQUEST_TIME)) {
        (Some(_), None) => QuotaKind::Bytes,
        (Some(most), Some(_)) if per_broker > most => QuotaKind::Bytes,
        (None, Some(_)) => QuotaKind::RequestTime,
        _ => QuotaKind::Either,
    }
}

/// Returns the load that reached the end of the pipeline, in bytes per second.
///
/// An overloaded run is measured over its last seconds, because burst credit inflates its mean and
/// the warm-up's backlog lowers it.
fn delivered_bytes_per_s(run: Run<'_>) -> f64 {
    let seconds: Vec<_> = records_by_second(run.repeat).collect();
    let last = &seconds[seconds.len().saturating_sub(LAST_SECONDS).max(seconds.len() / 2)..];
    let mut per_s = run.repeat.achieved_per_s;
    if run.producers().has_grown() && !last.is_empty() && !last.contains(&0.0) {
        per_s = last.iter().sum::<f64>() / last.len() as f64;
    }
    // If the consumers fell behind, their rate caps the result. Take it from the second-to-last
    // period of ten seconds, because the last also counts reads after the load had ended. Ignore a
    // period without reads, which was spent on the warm-up's records.
    if let (true, [.., period, _] | [period]) = (run.consumers().has_grown(), &run.cell.periods[..])
        && period.consumed.count > 0
    {
        per_s = per_s.min(period.consumed.count as f64 / period.length_s / run.read_fraction());
    }
    per_s * f64::from(run.need.record_bytes)
}

fn is_always_late(Run { need, cell, repeat, .. }: Run<'_>) -> bool {
    let from_send = cell.latency.acknowledged_service.min_ns;
    let fastest_ns = if cell.differs_in("driver") { from_send } else { repeat.acknowledged.min_ns };
    fastest_ns.is_some_and(|ns| !need.allows(ns as f64 / 1e6))
}

/// Returns whether requests spent at least half of their response time on the way to the broker. By
/// Little's law, that time is the bytes in transit divided by their rate.
fn is_mostly_in_transit(Run { need, cell, repeat, .. }: Run<'_>) -> bool {
    let bytes = cell.client_view().and_then(|view| view.transit_bytes);
    let bytes_per_s =
        repeat.achieved_per_s * f64::from(need.record_bytes) / cell.compression_ratio();
    let both = bytes.zip(cell.latency.acknowledged_service.mean_ns);
    !need.system.profile().shows_machine
        && windows_were_full(cell)
        && both.is_some_and(|(bytes, request_ns)| bytes / bytes_per_s >= request_ns / 1e9 / 2.0)
}

/// Returns whether the latency is too high to be explained by threads that woke up late.
///
/// That is so if the idle disk's syncs alone exceed the limit, or if the records were late by more
/// than the watchdog timer's worst delay accounts for.
fn exceeds_wake_ups(Run { need, record, repeat, .. }: Run<'_>, tail: &Tail<'_>) -> bool {
    let delay_ms = WAKE_UPS_PER_WRITE * LATE_TIMER.amount(&repeat.contamination) / 1e3;
    // A record waits for the sync in progress, and then for its own.
    record.drive.sync_ms().is_some_and(|ms| !need.allows(2.0 * ms))
        || need
            .limit_ms()
            .is_some_and(|ms| tail.records.share_above(ms + delay_ms) > LATE_FRACTION_MAX)
}
