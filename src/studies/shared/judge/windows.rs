//! Tells why the producers' in-flight windows were full: because there were too few producers, or
//! because the load slowed the brokers down.

use super::MARGIN;
use super::queues::Run;
use super::wait::windows_were_full;
use crate::analysis::results::culprit::culprit;
use crate::analysis::results::observed::RECORD_WINDOW;
use crate::config::workload::PRODUCERS_MAX;
use crate::kafka::types::SystemKind;
use crate::studies::shared::producers::round_trips_s;

/// The most that the mean response time of brokers with spare capacity exceeds their fastest, as a
/// factor. A commit may wait for the fetch in flight, which doubles it, and half of that again is
/// allowed for noise.
const SLOWDOWN_MAX: f64 = 3.0;

/// The finding that too few producers held the load back, while the brokers responded about as fast
/// as when idle.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct FewProducers {
    pub(super) are_the_users: bool,
    /// A number of producers that should be enough.
    pub(super) enough: u32,
    /// A linger that is long enough for the previous response to arrive, if that would help and
    /// fits the latency limit. This is preferred to more producers, whose smaller batches cost the
    /// brokers more.
    pub(super) linger_ms: Option<f64>,
}

impl FewProducers {
    /// `sync_ms` is the duration of one sync on the idle disk, or 0 if the brokers do not sync.
    pub(super) fn of(run: Run<'_>, sync_ms: f64, is_in_transit: bool) -> Option<FewProducers> {
        let Run { need, record, result, cell, repeat, .. } = run;
        let service = &cell.latency.acknowledged_service;
        let setting = |key: &str| result.workload.load.get(key)?.as_f64();
        let fastest_ms = fastest_healthy_ms(run, sync_ms)?;
        let trip_ms = fastest_ms.min(1e3 * round_trips_s(record).0);
        // Kafka serves the requests of a connection one at a time, so each also waits for those before it.
        let is_serial = cell.factors.system == SystemKind::Kafka.name() && !is_in_transit;
        let mut queued = if is_serial { setting("in_flight_max")? } else { 1.0 };
        if cell.observation(RECORD_WINDOW).is_some() {
            // An idempotent librdkafka producer has only about one batch per partition in flight.
            queued = queued.min(record.partitions().div_ceil(record.brokers().max(1)).into());
        }
        let alone_ms = |ns: f64| trip_ms + (ns / 1e6 - trip_ms) / queued;
        if !(windows_were_full(cell) && need.allows(fastest_ms))
            || alone_ms(service.mean_ns?) > SLOWDOWN_MAX * fastest_ms
        {
            return None;
        }
        let count = setting("producers")?;
        let rate = need.records_per_s() as f64;
        // With `ample` producers, each would have a response before its next record is due, if the
        // brokers always responded at their fastest.
        let ample = rate * fastest_ms / 1e3;
        if count >= ample {
            return None;
        }
        let mut linger_ms = None;
        let are_the_users = need.setup.producers.named_count().is_some();
        let p99_ns = service.percentiles_ns.get("p99").copied();
        let least = if run.producers().has_grown() {
            // If even a single request misses the limit, no number of producers would meet it.
            if !are_the_users && !need.allows(alone_ms(p99_ns.unwrap_or(0) as f64)) {
                return None;
            }
            count * rate / repeat.achieved_per_s
        } else {
            let worst_ns = p99_ns.or(service.max_ns)?;
            let worst_ms = alone_ms(worst_ns as f64);
            let fits = |linger_ms: f64| {
                let read_ms = worst_ms + linger_ms + trip_ms;
                need.allows(worst_ms + linger_ms)
                    && need.end_to_end_p99_ms.is_none_or(|limit| read_ms <= limit)
            };
            let asked_ms = 1e3 * need.linger().as_secs_f64();
            if !fits(asked_ms) {
                return None;
            }
            linger_ms = Some(worst_ms.ceil()).filter(|ms| *ms > asked_ms && fits(*ms));
            ample
        };
        let enough = ((MARGIN * least).ceil() as u32).min(PRODUCERS_MAX);
        Some(FewProducers { are_the_users, enough, linger_ms })
    }
}

/// Returns the response time of the idle brokers in milliseconds. Returns `None` if it is unknown,
/// or if a fault may have filled the producers' windows.
fn fastest_healthy_ms(run: Run<'_>, sync_ms: f64) -> Option<f64> {
    let Run { need, record, result, cell, repeat, .. } = run;
    if let Some(view) = cell.client_view() {
        let is_healthy = view.throttled_responses == 0
            && view.refusals.is_empty()
            && view.leader_changes.is_empty()
            && view.isr_shrinks.is_empty()
            && culprit(view).is_none();
        return view.fastest_response_ms.filter(|_| is_healthy);
    }
    // The result of ackmark's brokers has only the responses under load, which are all slow in an
    // overload. The sync and the round trips that every write needs are a lower bound.
    let (client_trip_s, replica_trip_s) = round_trips_s(record);
    let trips_s = client_trip_s + if need.acks == "all" { replica_trip_s } else { 0.0 };
    let measured_ms = cell.latency.acknowledged_service.min_ns? as f64 / 1e6;
    let has_producers = result.workload.load.get("producers")?.as_u64()? > 0;
    let is_healthy = run.followers().lag().is_none() && repeat.counts.failed_records == 0;
    (has_producers && is_healthy).then_some(measured_ms.min(sync_ms + 1e3 * trips_s))
}
