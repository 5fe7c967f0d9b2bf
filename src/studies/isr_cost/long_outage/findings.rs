//! Computes the findings of an incident from the results of its runs.

use std::time::Duration;

use super::incident::Incident;
use super::plan::LongPlan;
use super::socket_buffer::Connections;
use super::stored::{Extremes, GateCost, LongClient, LongOutage};
use crate::analysis::results::clocks::Link;
use crate::analysis::results::outages::long::LongOutageDetails;
use crate::analysis::results::outages::{HoldUp, Outage, TIMELINE_STEPS};
use crate::analysis::results::schema::{Repeat, RunResult, StatusReason};
use crate::analysis::statistics::median::lower_median;
use crate::config::workload::Workload;
use crate::runtime::measure::storage_facts::free_page_reporting;
use crate::runtime::measure::warning::{Severity, Warning};
use crate::studies::shared::need::RECORDS_PER_S_MIN;
use crate::studies::shared::plan::two_digits;
use crate::studies::shared::system::System;

/// The seconds at the start of the load that do not count towards its healthy latency, because the
/// first appends create the logs.
const STARTING_S: u64 = 2;

/// The shortest time that catching up can be seen to take, because the ISRs are polled.
const CATCH_UP_NS_MIN: u64 = 50_000_000;

/// The commits for which the catching up after a freeze must last to show the copying rate. The
/// readers first wait for up to two, so the copying then takes most of the time.
const FREEZE_COMMITS: u32 = 8;

/// The fraction of the socket buffers' limit from which a load that was not sustained counts as too
/// much for them. A real connection can carry a little less than the limit.
const OVERLOAD_FRACTION: f64 = 0.85;

/// Why a run of the long outage gave no values.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Unusable {
    /// The machine paused for a time that is long compared with the cost. Another run may succeed.
    MachinePaused,
    /// The readers were behind before the incident.
    NotSustained {
        read_bytes_per_s: f64,
        reason: String,
    },
    Other(String),
}

impl Unusable {
    pub(crate) fn reason(&self) -> &str {
        match self {
            Unusable::MachinePaused => {
                "the machine paused for over a tenth of the time below min ISR"
            }
            Unusable::NotSustained { reason, .. } | Unusable::Other(reason) => reason,
        }
    }
}

/// The outage of one run.
#[derive(Clone, Copy)]
pub(crate) struct Event<'a> {
    pub(super) outage: &'a Outage,
    pub(super) details: &'a LongOutageDetails,
    repeat: &'a Repeat,
    links: &'a [Link],
}

impl<'a> Event<'a> {
    /// Returns the outage in `result`, if its load lasted until the followers had returned.
    pub(super) fn find(result: &'a RunResult) -> Option<Event<'a>> {
        let cell = result.cells.first()?;
        let outage = cell.steady_state.as_ref()?.windows.first()?.outages.first()?;
        let (details, repeat) = (outage.long.as_deref()?, cell.repeats.first()?);
        Some(Event { outage, details, repeat, links: &cell.links })
    }

    /// Returns the outage in `result`, or says why it cannot be used.
    pub(crate) fn usable(plan: &LongPlan, result: &'a RunResult) -> Result<Event<'a>, Unusable> {
        let other = |reason: &str| Unusable::Other(reason.to_owned());
        let repeat = result.cells.first().and_then(|cell| cell.repeats.first());
        let repeat = repeat.ok_or_else(|| other("the load did not start"))?;
        match &repeat.status_reason {
            Some(StatusReason::WriteCap) => {
                return Err(other("the disks had written all of --max-write"));
            }
            Some(StatusReason::Other(reason)) => return Err(other(reason.as_str())),
            None => {}
        }
        let event = Event::find(result).ok_or_else(|| not_sustained(plan, repeat))?;
        if event.outage.machine_paused {
            return Err(Unusable::MachinePaused);
        }
        if event.details.detection_ns.is_none() && plan.incident != Incident::SlowDisk {
            let subject = plan.incident.subject(plan.faulty_brokers());
            return Err(other(&format!("{subject} failed, but never left the ISR")));
        }
        Ok(event)
    }

    /// Returns whether the min-ISR gate of `plan` closed in this run.
    pub(crate) fn fell_below_min_isr(self, plan: &LongPlan) -> bool {
        self.details.smallest_isr.is_some_and(|size| size < plan.cluster.min_isr as usize)
    }

    /// Returns the nanoseconds from the start of the outage until the brokers' return.
    pub(super) fn away_ns(self) -> u64 {
        self.details.away_ns(self.outage.fault_ns)
    }

    /// Returns the nanoseconds from the return until the followers had caught up. After a freeze, the
    /// readers wait for the followers and so show that time. Otherwise they may not wait at all.
    fn catch_up_ns(self, incident: Incident) -> u64 {
        let LongOutageDetails { late_after_return_ns, incomplete_after_return_ns, .. } =
            *self.details;
        match incident {
            Incident::Freeze => late_after_return_ns,
            _ => late_after_return_ns.max(incomplete_after_return_ns).max(CATCH_UP_NS_MIN),
        }
    }

    pub(crate) fn has_recovered(self) -> bool {
        self.outage.recovered
    }

    pub(super) fn hold_up(self, client: LongClient) -> Option<&'a HoldUp> {
        match client {
            LongClient::Acks1Writes => self.outage.writes.as_ref(),
            LongClient::Acks1Reads => self.outage.reads.as_ref(),
            LongClient::AcksAllWrites => self.details.writes.as_ref(),
            LongClient::AcksAllReads => self.details.reads.as_ref(),
            LongClient::OtherPartitions => self.details.other_writes.as_ref(),
        }
    }

    /// Returns the worst latency of the `acks=all` writes that stalled after the end of the fault.
    /// Twice the threshold for late records tells a stall from the pauses of a busy machine.
    fn return_stall_ms(self) -> Option<f64> {
        let writes = self.details.writes.as_ref()?;
        let ages_ns = writes.timeline_us.iter().map(|us| us * 1_000);
        // A wait that began during the fault has another cause.
        let later = ages_ns.skip(TIMELINE_STEPS as usize - 1);
        let worst_ns = later.skip_while(|ns| *ns > writes.threshold_ns).max()?;
        (worst_ns > 2 * writes.threshold_ns).then(|| ms(worst_ns))
    }

    /// Returns the nanoseconds of the catching up that grow with the backlog. The commits with which
    /// a follower rejoins do not. After a freeze they come first, while the followers are copying.
    fn copying_ns(self, incident: Incident) -> u64 {
        let rejoining = self.details.rejoin_waits_ns.filter(|_| incident != Incident::Freeze);
        let commits_ns = rejoining.map_or(0, |(_, longest)| longest);
        self.catch_up_ns(incident).saturating_sub(commits_ns).max(CATCH_UP_NS_MIN)
    }

    /// Returns the rate at which records reached the readers after the followers' return, as a
    /// multiple of the load. Under the min-ISR gate, a record is read once a follower has copied it.
    fn copy_speed(self, incident: Incident, records_per_s: f64) -> f64 {
        let seconds = |ns: u64| ns as f64 / 1e9;
        let (start_s, fault_s) = (self.outage.at_us as f64 / 1e6, seconds(self.away_ns()));
        // Each pair is the seconds of load that were read, and the seconds that this took.
        let (read_s, took_s) = match &self.outage.reads {
            Some(reads) if self.outage.recovered => {
                let took_s = seconds(self.copying_ns(incident));
                (fault_s + took_s - seconds(reads.threshold_ns), took_s)
            }
            _ => (
                self.repeat.counts.consumed_records as f64 / records_per_s - start_s,
                self.repeat.measured_s - start_s - fault_s,
            ),
        };
        read_s.max(0.0) / took_s.max(1e-3)
    }

    /// Returns the median over the seconds before the outage of the load's p50.
    fn healthy_acks_1_ms(self) -> Option<f64> {
        let seconds = STARTING_S..self.outage.at_us / 1_000_000;
        let before = self.repeat.intervals.iter().filter(|one| seconds.contains(&one.second));
        lower_median(before.filter_map(|one| Some(ms(one.p50_ns?))))
    }
}

fn ms(ns: u64) -> f64 {
    (ns / 1_000) as f64 / 1e3
}

/// Warns if `result` has a buffered long outage on a machine whose hypervisor takes free memory
/// back. Faulting that memory in can halve the copying rate, and how much of it a run gets is a
/// matter of chance.
pub(in crate::studies::isr_cost) fn copying_doubt(result: &RunResult) -> Option<Warning> {
    Event::find(result)?;
    let factors = &result.cells.first()?.factors;
    let is_buffered = !factors.durability.starts_with("direct");
    let cause = free_page_reporting(&result.environment).filter(|_| is_buffered)?;
    Some(Warning::new(Severity::Distortion, format!("{cause}, so the copying rate varies")))
}

/// Says that the load was not sustained before the outage, and names a rate that leaves the
/// followers as much again for catching up.
fn not_sustained(plan: &LongPlan, repeat: &Repeat) -> Unusable {
    let wanted = plan.load.bytes_per_s;
    let read_bytes = repeat.counts.consumed_records as f64 * f64::from(plan.load.record_bytes);
    let sustained = (read_bytes / repeat.measured_s.max(1e-3)).min(wanted);
    let advised = if sustained > 0.0 { sustained / 2.0 } else { wanted / 10.0 };
    let cold_start = match plan.load.system {
        System::Kafka => ", while Kafka's JVMs had only just started",
        _ => "",
    };
    let threads = match plan.load.system {
        System::Kafka => "",
        _ => ", and each broker has as many threads as --fetchers",
    };
    let reason = format!(
        "only {} MB/s of {} MB/s reached the readers before the outage{cold_start}{threads}{}",
        megabytes(sustained),
        wanted / 1e6,
        rate_advice(plan, advised)
    );
    Unusable::NotSustained { read_bytes_per_s: sustained, reason }
}

/// Advises a rate of about `bytes_per_s`, in a clause that follows a reason. The text is empty if
/// `--rate` would refuse so low a rate.
pub(crate) fn rate_advice(plan: &LongPlan, bytes_per_s: f64) -> String {
    let rate = megabytes(bytes_per_s);
    match 1e6 * rate >= RECORDS_PER_S_MIN * f64::from(plan.load.record_bytes) && bytes_per_s >= 1e3
    {
        true => format!("; try --rate {rate}MB/s"),
        false => String::new(),
    }
}

/// Returns `bytes` in MB, rounded down to two significant digits.
pub(super) fn megabytes(bytes: f64) -> f64 {
    f64::from(two_digits(bytes / 1e3)) / 1e3
}

/// Returns the followers' connections in a run of `plan` that measured `links` between its hosts.
fn connections(plan: &LongPlan, links: &[Link]) -> Connections {
    let between_brokers = links.iter().filter(|link| link.from_broker.is_some());
    let real = between_brokers.map(|link| Duration::from_nanos(link.round_trip_ns)).max();
    let emulated = plan.connections();
    Connections { round_trip: real.unwrap_or(emulated.round_trip), ..emulated }
}

/// Returns the settings of a run of `plan` with `workload` and `links`, without any measurement.
fn unmeasured(plan: &LongPlan, workload: &Workload, links: &[Link]) -> LongOutage {
    let (load, round_trip) = (plan.load, connections(plan, links).round_trip);
    let whole_ms = |time: Duration| time.as_millis() as u64;
    LongOutage {
        incident: plan.incident,
        outage_ms: whole_ms(load.outage),
        followers: plan.faulty_brokers(),
        led_nothing: plan.incident != Incident::Freeze && load.partitions == 1,
        rate_bytes_per_s: load.bytes_per_s,
        lowered: load.lowered,
        partitions: load.partitions,
        record_bytes: load.record_bytes,
        durability: plan.mode.name().to_owned(),
        system: load.system,
        fetching: Some(load.fetching),
        round_trip_ms: (!round_trip.is_zero()).then(|| ms(round_trip.as_nanos() as u64)),
        session_timeout_ms: whole_ms(workload.cluster.session_timeout),
        lag_limit_ms: whole_ms(workload.cluster.replica_lag_time_max),
        request_timeout_ms: whole_ms(workload.load.request_timeout),
        controller_linger_ms: Some(whole_ms(workload.cluster.metadata_append_linger)),
        below_min_isr: false,
        overloaded: false,
        downtime_ms: None,
        detection_ms: None,
        catch_up_ms: None,
        copy_bytes_per_s: None,
        return_stall_ms: None,
        controller_wait_ms: None,
        gate_costs: Vec::new(),
        recovered_without: false,
        separate_producer_ms: None,
        healthy_acks_1_ms: None,
        healthy_acks_all_ms: None,
    }
}

/// Returns the findings of a `result` in which only `read_bytes_per_s` of the load reached the
/// readers before the incident, if the followers' socket buffers explain that.
pub(crate) fn of_overload(
    plan: &LongPlan,
    workload: &Workload,
    result: &RunResult,
    read_bytes_per_s: f64,
) -> Option<LongOutage> {
    let links = &result.cells.first()?.links;
    let limit = connections(plan, links).healthy_limit()?;
    (plan.load.bytes_per_s >= OVERLOAD_FRACTION * limit).then(|| LongOutage {
        overloaded: true,
        copy_bytes_per_s: Some(read_bytes_per_s.round()),
        ..unmeasured(plan, workload, links)
    })
}

/// Returns the findings from the outages `with` and `without` the min-ISR gate. `without` is
/// `None` if the gate never closed. `workload` is that of either run.
pub(crate) fn of(
    plan: &LongPlan,
    workload: &Workload,
    with: Event<'_>,
    without: Option<Event<'_>>,
) -> LongOutage {
    let (load, incident, below_min_isr) = (plan.load, plan.incident, without.is_some());
    assert_eq!(below_min_isr, with.fell_below_min_isr(plan), "a closed gate needs a second run");
    let without = without.unwrap_or(with);
    let cost = |client: LongClient| {
        let (with, without) = (with.hold_up(client)?, without.hold_up(client)?);
        Some(GateCost {
            client,
            with_ms: ms(with.worst_ns),
            without_ms: ms(without.worst_ns),
            added_ms: ((ms(with.worst_ns) - ms(without.worst_ns)) * 1e3).round() / 1e3,
            late_with_ms: ms(with.late_ns()),
            late_without_ms: ms(without.late_ns()),
            controller_ms: with.controller_ns.map(ms),
        })
    };
    let is_measured = |client: &LongClient| {
        load.system != System::Kafka || !below_min_isr || client.accepts_stand_in()
    };
    let extremes = |(shortest, longest)| Extremes { shortest: ms(shortest), longest: ms(longest) };
    let copy_speed = with.copy_speed(incident, load.bytes_per_s / f64::from(load.record_bytes));
    // A slow disk has written an unknown part of its backlog by the end of the outage.
    let shows_copying = incident != Incident::SlowDisk && (below_min_isr || with.has_recovered());
    // Followers also copy during a commit, so a long commit hides how long they needed.
    let delay = workload.cells()[0].cluster.commit_delay + workload.cluster.controller_rtt;
    let hidden = if incident == Incident::Freeze { FREEZE_COMMITS * delay } else { delay };
    let shows_copying = shows_copying && hidden <= Duration::from_nanos(with.copying_ns(incident));
    let has_restarted = matches!(incident, Incident::Restart | Incident::Crash);
    LongOutage {
        below_min_isr,
        downtime_ms: with.details.downtime_ns.map(ms),
        detection_ms: without.details.detection_ns.map(ms),
        catch_up_ms: with.has_recovered().then(|| ms(with.catch_up_ns(incident))),
        copy_bytes_per_s: shows_copying.then(|| (copy_speed * load.bytes_per_s).round()),
        return_stall_ms: with.return_stall_ms().filter(|_| has_restarted && !below_min_isr),
        controller_wait_ms: with.details.rejoin_waits_ns.map(extremes),
        gate_costs: LongClient::ALL.into_iter().filter(is_measured).filter_map(cost).collect(),
        recovered_without: without.has_recovered(),
        separate_producer_ms: with.details.separate_writes.as_ref().map(|held| ms(held.worst_ns)),
        healthy_acks_1_ms: with.healthy_acks_1_ms(),
        healthy_acks_all_ms: with.details.healthy_writes_ns.map(ms),
        ..unmeasured(plan, workload, with.links)
    }
}
