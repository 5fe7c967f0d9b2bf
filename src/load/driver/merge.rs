//! Combines the measurements of the load generator's threads into the outcome of one cell (one run
//! of the load).

use crate::kafka::types::Acks;
use crate::load::checker::history::History;
use crate::load::driver::outcome::{CellOutcome, Counts};
use crate::load::driver::role::Role;
use crate::load::driver::spec::CellSpec;
use crate::runtime::measure::evidence::{ConsumerEvidence, LoadEvidence};

/// The measurements of one thread, or the sum of several.
pub(super) struct Part {
    pub(super) outcome: CellOutcome,
    pub(super) evidence: LoadEvidence,
}

/// Merges the threads' measurements in `parts`, which has one entry for each thread in `roles`. The
/// per-second latencies are not merged here.
pub(super) fn all(spec: &CellSpec, roles: &[Role], parts: Vec<Part>) -> Option<Part> {
    assert_eq!(parts.len(), roles.len(), "every thread contributes its measurements");
    let mut parts = roles.iter().zip(parts);
    let (_, mut whole) = parts.next()?;
    for (role, part) in parts {
        add_outcome(&mut whole.outcome, part.outcome, role);
        whole.evidence.merge(part.evidence);
    }
    limit_to_delivered(spec, &mut whole.outcome, &whole.evidence.consumer);
    Some(whole)
}

/// Under `acks=0`, caps the achieved rate at the rate at which the high watermarks advanced, since
/// nothing else shows how many records arrived.
pub(super) fn limit_to_delivered(
    spec: &CellSpec,
    outcome: &mut CellOutcome,
    consumer: &ConsumerEvidence,
) {
    if let Some(rate) = consumer.committed_per_s.filter(|_| spec.acks == Acks::None) {
        outcome.achieved_records_per_s = outcome.achieved_records_per_s.min(rate);
    }
}

fn add_outcome(whole: &mut CellOutcome, part: CellOutcome, role: &Role) {
    whole.achieved_records_per_s += part.achieved_records_per_s;
    for (own, other) in [
        (&mut whole.acknowledged_latency, &part.acknowledged_latency),
        (&mut whole.committed_latency, &part.committed_latency),
        (&mut whole.consumed_latency, &part.consumed_latency),
    ] {
        own.response.merge(&other.response);
        own.service.merge(&other.service);
    }
    whole.is_commit_a_consumers |= part.is_commit_a_consumers;
    whole.schedule_lag.merge(&part.schedule_lag);
    whole.stages.merge(part.stages);
    part.failures.into_iter().for_each(|count| whole.count_failures(count));
    whole.failed_latency.merge(&part.failed_latency);
    whole.counts = sum(&whole.counts, &part.counts);
    whole.warmup_failures += part.warmup_failures;
    whole.fetch_errors += part.fetch_errors;
    whole.wall = whole.wall.max(part.wall);
    whole.interrupted |= part.interrupted;
    if let Some((own, other)) = whole.history.as_mut().zip(part.history) {
        add_history(own, other, role);
    }
    whole.spans.acknowledged.extend(part.spans.acknowledged);
    whole.spans.committed.extend(part.spans.committed);
    // Of the times at which leader changes were noticed, merge only `advanced`, which a consumer
    // records. `learned` and `answered` come from the first partition's producer, which runs on the
    // first thread.
    whole.leaders.advanced.extend(part.leaders.advanced);
}

fn add_history(whole: &mut History, part: History, role: &Role) {
    let pairs = whole.partitions.iter_mut().zip(part.partitions).enumerate();
    for (_, (own, other)) in pairs.filter(|(partition, _)| role.owns(*partition)) {
        if role.produces {
            own.sent_end = other.sent_end;
            own.resent = other.resent;
            own.acknowledged = other.acknowledged;
        }
        if role.consumes {
            own.seen = other.seen;
            own.high_watermark = other.high_watermark;
        }
    }
}

fn sum(a: &Counts, b: &Counts) -> Counts {
    Counts {
        records_due: a.records_due + b.records_due,
        records_sent: a.records_sent + b.records_sent,
        batches_sent: a.batches_sent + b.batches_sent,
        batch_bytes_sent: a.batch_bytes_sent + b.batch_bytes_sent,
        records_acknowledged: a.records_acknowledged + b.records_acknowledged,
        batches_acknowledged: a.batches_acknowledged + b.batches_acknowledged,
        value_bytes_acknowledged: a.value_bytes_acknowledged + b.value_bytes_acknowledged,
        records_failed: a.records_failed + b.records_failed,
        records_unanswered: a.records_unanswered + b.records_unanswered,
        records_unsent: a.records_unsent + b.records_unsent,
        batches_resent: a.batches_resent + b.batches_resent,
        records_consumed: a.records_consumed + b.records_consumed,
    }
}
