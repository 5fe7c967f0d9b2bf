//! Checks that the load ran as requested: what was sent, what arrived, and what limited the rate.

use super::{Context, Observation, Verdict};
use crate::analysis::results::warnings::ACHIEVED_FRACTION_MIN;

/// The fraction of a CPU from which a load generator thread counts as saturated.
const DRIVER_CPUS_MAX: f64 = 0.9;
/// The fraction of a CPU that an always-runnable thread must use to count as starved of CPU time. A
/// thread that uses less is nearly always runnable only because it is woken often.
const STARVED_CPUS_MIN: f64 = 0.3;
/// The median schedule lag, in nanoseconds, up to which the lag is attributed to timer and wake-up
/// latency.
const LAG_NOTED_NS: u64 = 1_000_000;
/// The fraction of the acknowledged rate at which the high watermarks must advance for the
/// followers to count as keeping up.
const COMMITTED_FRACTION_MIN: f64 = 0.95;

const NO_CONSUMER: &str = "the cell has no measuring consumer";
const NOT_READ: &str = "no record was read back";

pub(super) fn acks(context: &Context<'_>) -> Observation {
    let (counts, consumer) = (&context.measured.counts, &context.evidence.load.consumer);
    let sent = counts.sent_records;
    if context.asked != "0" {
        let detail = format!("{} of {sent} records acknowledged", counts.acknowledged_records);
        return match counts.acknowledged_records {
            0 if counts.due_records > 0 && context.measured.achieved_per_s == 0.0 => {
                nothing_delivered(context, "no acknowledgement", detail)
            }
            0 => context.found(Verdict::Differs, "no acknowledgement", detail),
            _ => context.compared(context.asked, detail),
        };
    }
    let producer = &context.evidence.load.producer;
    let cause = match (producer.disconnects, producer.lacks_write_permission) {
        (0, _) => String::new(),
        (_, true) => "; TOPIC_AUTHORIZATION_FAILED: the user lacks the Write permission".to_owned(),
        (count, false) => format!(
            "; brokers closed {count} connections, which is how they report errors under acks=0: \
             run with acks=1 to see the error"
        ),
    };
    let is_undelivered = match consumer.committed_per_s {
        Some(_) => consumer.committed_records == 0,
        // A broker's restart closes each connection once, whereas a broker that rejects `acks=0`
        // requests closes it after every reconnection.
        None => producer.disconnects > 2 * producer.sockets as u64,
    };
    if is_undelivered && counts.due_records > 0 {
        let detail = format!("the {sent} records sent were not delivered{cause}");
        return nothing_delivered(context, "no delivery", detail);
    }
    if !consumer.is_present {
        let detail = format!("without a measuring consumer, the rate counts records sent{cause}");
        return context.unobserved(detail);
    }
    match sent.saturating_sub(counts.consumed_records) {
        0 => context.compared("0", format!("all {sent} records were delivered")),
        missing => {
            let detail = format!(
                "{missing} of {sent} records sent were not delivered to the consumer{cause}"
            );
            context.found(Verdict::Differs, "missing records", detail)
        }
    }
}

/// Returns the observation that no record was delivered. The verdict is `Invalid`, or only
/// `Differs` if an injected fault may be the cause.
fn nothing_delivered(context: &Context<'_>, observed: &str, detail: String) -> Observation {
    let verdict = if context.has_faults() { Verdict::Differs } else { Verdict::Invalid };
    context.found(verdict, observed, detail)
}

pub(super) fn connections(context: &Context<'_>) -> Observation {
    let producer = &context.evidence.load.producer;
    let used = &producer.used_per_leader;
    let fewest = used.iter().copied().min().unwrap_or(0);
    let detail = format!(
        "{} producer sockets opened, {} used",
        producer.sockets,
        used.iter().sum::<usize>()
    );
    let cause = if Some(fewest) == context.cell.factors.connections {
        ""
    } else if context.cell.factors.idempotent || context.has_faults() {
        "; to keep its order, a partition changes connection only with nothing in flight"
    } else {
        "; there were too few requests to use them all"
    };
    context.compared(fewest, format!("{detail}{cause}"))
}

pub(super) fn threads(context: &Context<'_>) -> Observation {
    let used = context.evidence.load.threads.producers;
    let detail = match context.workload.load.producers {
        0 => "at most one per partition, and in a closed loop one per connection",
        _ => "at most one per producer",
    };
    context.compared(used, detail)
}

pub(super) fn reused_bodies(context: &Context<'_>) -> Observation {
    let reuse = context.evidence.load.producer.reuse;
    let percent = 100.0 * reuse.reused_batches as f64 / reuse.batches.max(1) as f64;
    let observed = format!("reused in {percent:.1} % of the batches");
    context.judged(true, observed, "a real producer would add its compression time")
}

pub(super) fn idempotent(context: &Context<'_>) -> Observation {
    match context.evidence.load.consumer.has_producer_id {
        Some(has_id) => context.compared(has_id, "the producer id of the first batch read back"),
        None => context.unobserved(NOT_READ),
    }
}

pub(super) fn record_bytes(context: &Context<'_>) -> Observation {
    if context.workload.load.samples.is_some() {
        return context.unobserved("the mean of the sample records");
    }
    match context.evidence.load.consumer.value_bytes {
        Some(bytes) => context.compared(bytes, "the first record read back"),
        None => context.unobserved(NOT_READ),
    }
}

pub(super) fn mode(context: &Context<'_>) -> Observation {
    let producer = &context.evidence.load.producer;
    let detail = format!(
        "{} requests, up to {} batches in flight, the window was full {} times",
        producer.requests, producer.in_flight_batches_max, producer.window_full
    );
    match context.asked == "open" && 2 * producer.window_full > producer.requests {
        true => context.found(Verdict::Differs, "sends paced by responses", detail),
        false => context.compared(context.asked, detail),
    }
}

pub(super) fn linger(context: &Context<'_>) -> Observation {
    let counts = &context.measured.counts;
    if context.cell.factors.load_mode != "open" && !context.workload.load.linger.is_zero() {
        return context.unobserved("does not apply: only an open loop lingers");
    }
    let records = counts.sent_records as f64 / counts.sent_batches.max(1) as f64;
    context.judged(true, format!("{records:.1} records per batch"), "counted by the load generator")
}

/// Returns whether `records` is below the fraction `share` of `expected`, by more than the batches
/// that linger across the ends of the measured period can explain.
fn falls_short(context: &Context<'_>, records: f64, expected: f64, share: f64) -> bool {
    let linger_s = context.workload.load.linger.as_secs_f64();
    let lingering = (linger_s / context.measured.measured_s).min(0.5);
    records + 1.0 < (share - lingering) * expected
}

pub(super) fn rate(context: &Context<'_>) -> Observation {
    let measured = context.measured;
    let achieved = format!("{:.0}/s", measured.achieved_per_s);
    // Compares with the records that were due, because Poisson arrivals only approximate the rate.
    let (records, due) =
        (measured.achieved_per_s * measured.measured_s, measured.counts.due_records);
    let is_paced = context.cell.factors.rate_per_s.is_some();
    if !is_paced || !falls_short(context, records, due as f64, ACHIEVED_FRACTION_MIN) {
        return context.judged(true, achieved, "counted by the load generator");
    }
    let cause = if context.evidence.load.producer.throttle.responses > 0 {
        "throttled by a quota"
    } else if driver(context).is_marked() {
        "the load generator was the limit"
    } else if measured.counts.failed_records > 0 {
        "records failed"
    } else if context.evidence.load.producer.disconnects > 0 {
        "brokers closed connections"
    } else {
        "the cluster did not keep up"
    };
    context.judged(false, achieved, format!("{cause} in repeat {}", measured.repeat + 1))
}

pub(super) fn quota(context: &Context<'_>) -> Observation {
    let load = &context.evidence.load;
    let sides = [("produce", load.producer.throttle), ("fetch", load.consumer.throttle)];
    let throttled =
        sides.iter().filter(|(_, throttle)| throttle.responses > 0).map(|(api, throttle)| {
            format!(
                "{} {api} responses were throttled, by up to {} ms",
                throttle.responses, throttle.longest_ms
            )
        });
    match throttled.collect::<Vec<_>>().join("; ") {
        none if none.is_empty() => context.compared(context.asked, "throttle_time_ms was always 0"),
        detail => context.judged(false, "throttling", detail),
    }
}

pub(super) fn consumer(context: &Context<'_>) -> Observation {
    let (counts, consumer) = (&context.measured.counts, &context.evidence.load.consumer);
    if !consumer.is_present {
        return context.unobserved(NO_CONSUMER);
    }
    let expected = match context.cell.factors.acks.as_str() {
        "0" => counts.sent_records,
        _ => counts.acknowledged_records.saturating_sub(consumer.records_for_other_readers),
    };
    let observed = format!("{} of {expected}", counts.consumed_records);
    if counts.consumed_records >= expected {
        return context.judged(true, observed, "counted by the load generator");
    }
    let lost = context.measured.check.as_ref().map_or(0, |check| check.lost);
    let cause = if counts.consumed_records + lost >= expected {
        format!("the cluster lost {lost} acknowledged records")
    } else if !consumer.problems.is_empty() {
        consumer.problems.iter().cloned().collect::<Vec<_>>().join("; ")
    } else if consumer.throttle.responses > 0 {
        "fetches were throttled by a quota".to_owned()
    } else if consumer.committed_per_s.is_none() {
        "no fetch was answered".to_owned()
    } else if consumer.fetched_records < consumer.committed_records {
        "the consumer had not caught up when the cell ended".to_owned()
    } else if consumer.fetched_records > 0 && !consumer.has_own_records {
        "the fetched records are not those that were sent".to_owned()
    } else {
        "the high watermark was not seen to pass the remaining records".to_owned()
    };
    context.judged(false, observed, cause)
}

pub(super) fn followers(context: &Context<'_>) -> Observation {
    let (measured, consumer) = (context.measured, &context.evidence.load.consumer);
    if context.workload.cluster.replication_factor == 1 {
        return context.unobserved("there are no followers");
    }
    let is_current = consumer.throttle.responses == 0;
    let Some(committed_per_s) = consumer.committed_per_s.filter(|_| is_current) else {
        return context.unobserved("no consumer followed the high watermark");
    };
    // Under `--share`, a load generator sees the high watermarks of only the partitions that it
    // reads.
    let acknowledged_records = measured.counts.acknowledged_records.max(1) as f64;
    let read_fraction = 1.0 - consumer.records_for_other_readers as f64 / acknowledged_records;
    if read_fraction <= 0.0 {
        return context.unobserved("other shares read all of these records");
    }
    let committed_per_s = committed_per_s / read_fraction;
    let observed = format!("{committed_per_s:.0}/s committed");
    let [committed, acknowledged] =
        [committed_per_s, measured.achieved_per_s].map(|rate| rate * measured.measured_s);
    if context.cell.factors.acks == "1"
        && falls_short(context, committed, acknowledged, COMMITTED_FRACTION_MIN)
    {
        let rate = measured.achieved_per_s;
        let detail = format!("they fell behind, so the {rate:.0}/s acknowledged are not sustained");
        return context.judged(false, observed, detail);
    }
    context.judged(true, observed, "the advance of the high watermarks")
}

pub(super) fn driver(context: &Context<'_>) -> Observation {
    let (measured, producer) = (context.measured, &context.evidence.load.producer);
    let Some(lag_ns) = measured.schedule_lag.value_at_quantile(0.5) else {
        return context.unobserved("nothing was sent");
    };
    let threads = context.evidence.load.threads;
    let cpus = threads.busy.or(context.evidence.driver_cpus);
    let busy = cpus.map(|cpus| format!(" at {:.0} % of a CPU", 100.0 * cpus)).unwrap_or_default();
    let layout = match (threads.producers, threads.consumers) {
        (0 | 1, 0) => String::new(),
        (both, 0) => format!(" (busiest of {both} threads)"),
        (producers, consumers) => {
            format!(" (busiest of {producers} producer and {consumers} consumer threads)")
        }
    };
    let observed = format!("a median schedule lag of {:.2} ms{busy}{layout}", lag_ns as f64 / 1e6);
    // If the in-flight window was full or a leader was lost, the cluster caused the lag.
    let was_free = producer.requests > 0
        && producer.window_full == 0
        && producer.disconnects == 0
        && measured.errors.is_empty()
        && !context.has_faults();
    let service_ns = measured.acknowledged_service.value_at_quantile(0.5).unwrap_or(0);
    // If the run started the nodes itself, a shortage of CPUs is the whole machine's limit and not
    // the load generator's.
    let is_starved = context.evidence.placement.is_none()
        && threads.runnable >= Some(DRIVER_CPUS_MAX)
        && cpus >= Some(STARVED_CPUS_MIN);
    let is_late = lag_ns > LAG_NOTED_NS.max(service_ns);
    if cpus.is_some_and(|cpus| cpus >= DRIVER_CPUS_MAX) {
        context.judged(
            false,
            observed,
            "the load generator is the limit: a thread was saturated (see load.threads)",
        )
    } else if is_starved && is_late {
        context.judged(
            false,
            observed,
            "the load generator is the limit: a thread was always busy or waiting for a CPU",
        )
    } else if was_free && is_late {
        context.judged(
            false,
            observed,
            "the load generator is the limit: it sent late although its window had room",
        )
    } else {
        context.judged(true, observed, "measured by the load generator")
    }
}
