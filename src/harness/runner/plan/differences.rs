//! Finds the differences between a workload and its run, which arise mostly on a cluster that was
//! started elsewhere.

use std::path::Path;
use std::time::Duration;

use super::cell::{self, HWM_GATE, ISR_EXPAND, ISR_WAIT};
use crate::analysis::results::described;
use crate::analysis::results::observed::{Observation, Verdict};
use crate::analysis::results::schema::{Event, RunResult};
use crate::config::difference::Difference;
use crate::config::workload::{Fault, Workload};
use crate::harness::deployment::external::External;
use crate::harness::deployment::kafka::FLUSH_KEY;
use crate::harness::faults::plan::{self, Act};
use crate::kafka::types::DurabilityMode::{Fsync, PageCache};
use crate::kafka::types::SystemKind;
use crate::load::client::traffic::statuses;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const DURABILITY: &str = "durability";
/// The kind of the event that stands for a fault that could not be injected.
const SKIPPED: &str = "skipped";
const MIN_ISR: &str = "min_isr";
const MIN_ISR_KEY: &str = "min.insync.replicas";

/// The workload keys of the replication rules, each with the topic setting that selects the rule.
pub(super) const RULES: [(&str, &str); 3] =
    [("hwm_gate", HWM_GATE), ("isr_wait", ISR_WAIT), ("isr_expand", ISR_EXPAND)];

/// Returns the differences that follow from the topic settings that `external` does not accept, and
/// from a missing permission to read the topics.
pub(in crate::harness::runner) fn of_topics(
    workload: &Workload,
    external: &External,
) -> Vec<Difference> {
    let mut found = Vec::new();
    let is_kafka = !external.knows(HWM_GATE);
    for mode in workload.matrix.durabilities.iter().filter(|_| is_kafka) {
        let asked = format!("durability {}", mode.name());
        if mode.is_direct() {
            let cause = format!("{asked}: Kafka has no O_DIRECT");
            found.push(Difference::new(DURABILITY, cause, "use page-cache or fsync"));
        } else if let Some(key) = [FLUSH_KEY, "flush.ms"].iter().find(|key| !external.knows(key)) {
            let cause = format!("{asked}: the cluster does not accept the topic setting {key}");
            let remedy = "let its topic policy accept that setting, or use page-cache";
            found.push(Difference::new(DURABILITY, cause, remedy));
        }
    }
    let load = &workload.load;
    let readers =
        [("subscriptions", load.subscriptions > 1), ("backlog_bytes", load.backlog_bytes > 0)];
    for (key, _) in readers.into_iter().filter(|(_, reads)| *reads && external.load.skips_reads) {
        let cause = format!("load.{key}: this user lacks the Read permission, so nothing is read");
        found.push(Difference::new(key, cause, "grant Read on the topics"));
    }
    let plain = plain_workload();
    let usual = cell::topic_configs(&plain, &plain.cells()[0]);
    for rejected @ (setting, value) in external.left_out() {
        if let Some((key, _)) = RULES.iter().find(|(_, own)| own == setting)
            && !usual.contains(rejected)
        {
            let cause =
                format!("{key} = {value}: the cluster does not know the topic setting {setting}");
            found.push(Difference::new(*key, cause, "use `ackmark run`"));
        }
    }
    found
}

/// Returns a difference if ackmark's brokers at `external` were started with another durability
/// mode than that of `workload`.
pub(in crate::harness::runner) fn of_brokers(
    workload: &Workload,
    external: &External,
) -> Option<Difference> {
    let asked = workload.matrix.durabilities.first().filter(|_| external.knows(HWM_GATE))?.name();
    let brokers = statuses(external.access(), external.bootstrap(), REQUEST_TIMEOUT);
    let mut modes = brokers.values().filter_map(|status| status.get(DURABILITY));
    modes.find(|mode| *mode != asked).map(|mode| other_setting(DURABILITY, asked, mode))
}

/// Returns the differences that only the run of `result` has shown.
///
/// A verdict (`is_verdict`) is about the cluster as it is, so only the settings that the verdict
/// gives its topic count. A workload's broker settings count if they are not the defaults.
pub(in crate::harness::runner) fn of_result(
    result: &RunResult,
    external: &External,
    is_verdict: bool,
) -> Vec<Difference> {
    let plain = described::workload(&plain_workload());
    let is_chosen = |key: &str| {
        result.workload.matrix.get(key) != plain.matrix.get(key)
            || result.workload.cluster.get(key) != plain.cluster.get(key)
    };
    let mut found = Vec::new();
    for cell in &result.cells {
        let is_kafka = cell.factors.system == SystemKind::Kafka.name();
        for (key, observed) in cell.other_settings() {
            let asked = cell.observation(key).map_or("", |seen| seen.asked.as_str());
            let counts = match key {
                // Kafka's periodic flushes do not change what an acknowledgement waits for.
                DURABILITY if asked == PageCache.name() => {
                    !is_verdict && (!is_kafka || observed == Fsync.name())
                }
                DURABILITY => true,
                MIN_ISR => external.given_topic().is_none(),
                _ => !is_verdict && is_chosen(key),
            };
            found.extend(counts.then(|| other_setting(key, asked, observed)));
        }
        found.extend(cell.observation(MIN_ISR).and_then(|seen| unknown_min_isr(seen, external)));
    }
    found
}

/// Returns a difference if `workload` asks for the steady state, and a cell of `result` ended before
/// reaching it.
pub(in crate::harness::runner) fn of_steady_state(
    workload: &Workload,
    result: &RunResult,
) -> Option<Difference> {
    let mut states = result.cells.iter().filter_map(|cell| cell.steady_state.as_ref());
    (workload.load.until_steady && states.any(|state| !state.reasons.is_empty())).then(|| {
        let cause = "the steady state was asked for, but a cell ended before reaching it";
        Difference::new("steady", cause, "raise load.duration_max or the rate")
    })
}

/// Returns a difference for each kind of fault of which a cell of `result` lacks, in every repeat, as
/// many injections as one whole fault of `workload` has.
///
/// A cell without an object store is exempt from bucket faults, since it is the control of the cells
/// that have one.
pub(in crate::harness::runner) fn of_faults(
    workload: &Workload,
    result: &RunResult,
) -> Vec<Difference> {
    let mut found = Vec::new();
    for cell in &result.cells {
        let mut replications = workload.matrix.replications.iter();
        let has_store =
            replications.any(|way| way.name() == cell.factors.replication && way.has_store());
        let repeats: Vec<&[Event]> = cell.repeats.iter().map(|repeat| &repeat.events[..]).collect();
        let faults =
            workload.faults.iter().filter(|fault| has_store || !fault.kind.is_of_buckets());
        found.extend(faults.filter_map(|fault| missed_fault(workload, fault, &repeats)));
    }
    found
}

/// Returns a difference if each of the `repeats`, given by its events, skipped as many faults of the
/// kind of `fault` as that fault has injections.
fn missed_fault(workload: &Workload, fault: &Fault, repeats: &[&[Event]]) -> Option<Difference> {
    let injections = |fault: &Fault| {
        let steps = plan::steps(std::slice::from_ref(fault), workload.load.duration);
        steps.iter().filter(|step| step.act == Act::Inject).count()
    };
    let kind = fault.kind.name();
    let of_kind = workload.faults.iter().filter(|other| other.kind.name() == kind);
    let (own, due) = (injections(fault), of_kind.map(injections).sum::<usize>());
    let count = |events: &[Event], kind| events.iter().filter(|event| event.kind == kind).count();
    let injected = repeats.iter().map(|events| count(events, kind)).max()?;
    let skipped = repeats.iter().map(|events| count(events, SKIPPED)).min()?;
    (own > 0 && skipped >= own && injected + own <= due).then(|| {
        let cause = format!("{} of {due} `{kind}` faults were skipped", due - injected);
        let remedy =
            "see the events in `ackmark report` for why, and change the fault's target or time";
        Difference::new("skipped-fault", cause, remedy)
    })
}

/// Returns a difference if the cluster neither accepted the topic's min ISR nor revealed its own.
fn unknown_min_isr(seen: &Observation, external: &External) -> Option<Difference> {
    (seen.verdict == Verdict::Unobserved && !external.knows(MIN_ISR_KEY)).then(|| {
        let cause = format!(
            "{MIN_ISR} {}: the cluster neither accepts nor reveals the topic's {MIN_ISR_KEY}",
            seen.asked
        );
        Difference::new(MIN_ISR, cause, "grant DescribeConfigs on the topic")
    })
}

fn other_setting(key: &str, asked: &str, actual: &str) -> Difference {
    let cause = format!("{key} {asked} was asked for, but the cluster has {actual}");
    Difference::new(key, cause, format!("ask for {key} {actual}"))
}

/// Returns the workload that has only the default settings.
fn plain_workload() -> Workload {
    Workload::from_text(Path::new("plain"), "name = 'plain'").expect("the defaults are valid")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_is_missed_only_if_every_repeat_skipped_all_its_injections() {
        let pause = "[[fault]]\nkind = 'pause'\ntarget = 'follower'\nat = '0s'\nevery = '1s'\n\
                     for = '1ms'\n";
        let text = format!("name = 'n'\nload.duration = '2s'\n{pause}{pause}");
        let workload = Workload::from_text(Path::new("n"), &text).unwrap();
        // Each repeat has four attempts, of which the given number succeed.
        let is_missed = |injected: [usize; 2]| {
            let events = injected.map(|count| {
                let event = |attempt| {
                    let kind = if attempt < count { "pause" } else { SKIPPED };
                    serde_json::from_value(
                        serde_json::json!({"at_us": 0, "kind": kind, "what": ""}),
                    )
                };
                (0..4).map(event).collect::<Result<Vec<Event>, _>>().unwrap()
            });
            missed_fault(&workload, &workload.faults[1], &[&events[0][..], &events[1]]).is_some()
        };
        assert_eq!([[0, 0], [2, 2], [2, 1]].map(is_missed), [true; 3]);
        assert_eq!([[4, 4], [3, 3], [0, 4]].map(is_missed), [false; 3]);
    }
}
