//! Tells where a release, and not the user, has changed the load. A gate must not fail for that.
//!
//! Each such change has left a mark in the [`method`] of the cells that it affects. A further one needs a
//! mark of its own, and a rule in [`moved`].

use std::collections::BTreeMap;

use super::method::{
    self, APPLICATION, BODIES, BROKER_LINGER, CLIENT, LINGER, PRODUCERS, RECORDS,
    SHARED_PARTITIONS, THREADS,
};
use crate::analysis::results::method::PAYLOAD_DIGEST;
use crate::analysis::results::schema::{Cell, RunResult};

pub(crate) const LOAD_CHANGED: &str = "this release of ackmark generates the load differently";
pub(super) const NEW_BASELINE: &str =
    "this release of ackmark generates the load differently; record a new baseline";

/// The settings that a producer's file decides, some only since the releases that know `load.client`.
const OF_FILE: [&str; 16] = [
    "batch_bytes",
    "batch_records_max",
    "buffer_bytes",
    "client",
    "compression",
    "idempotent",
    "in_flight_max",
    "linger",
    "partitioner",
    "pin",
    "request_bytes_max",
    "retention_bytes",
    "retry",
    "send_buffer_bytes",
    "sticky_ms",
    "--linger",
];
/// The settings that follow from how a payload file is read.
const OF_PAYLOAD: [&str; 1] = ["payload_file"];

/// The figures that a change of the load can move. A later variant includes the earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Moved {
    /// The rate is the one that was asked for.
    Latencies,
    All,
}

/// What may have moved between two runs of a cell with these methods. `knew_linger_scope` is about the
/// earlier run's release; if it did, another scope is the user's choice.
pub(crate) fn moved(before: &str, after: &str, knew_linger_scope: bool) -> Option<Moved> {
    let has_gained = |mark: &str| !before.contains(mark) && after.contains(mark);
    // A change of layout is the user's, and is judged even together with an upgrade.
    if before.starts_with("journal") != after.starts_with("journal") {
        None
    } else if has_gained(RECORDS) || has_gained(SHARED_PARTITIONS) {
        // With a smaller window or with smaller batches, the cluster may no longer sustain the rate.
        Some(Moved::All)
    } else if [PRODUCERS, CLIENT, LINGER].into_iter().any(has_gained) {
        // These loads have a fixed rate, which the scope of the linger does not move either.
        Some(Moved::Latencies)
    } else if has_gained(BROKER_LINGER) && !knew_linger_scope {
        Some(Moved::All)
    } else {
        [BODIES, THREADS].into_iter().any(has_gained).then_some(Moved::Latencies)
    }
}

/// The same for a cell of `base` and its twin.
pub(crate) fn moved_since(base: &RunResult, before: &Cell, after: &Cell) -> Option<Moved> {
    let [before, after] = [before, after].map(|cell| method::of(cell).unwrap_or_default());
    let moved = moved(&before, &after, base.workload.load.contains_key("linger_scope"));
    moved.max(reads_application_anew([Some(before), Some(after)]).then_some(Moved::All))
}

/// The part of `method` that names the client, which is all that a capacity's loads have in common.
pub(crate) fn client_mark(method: &str) -> Option<String> {
    Some(format!("search{}", &method[method.find(CLIENT).or(method.find(APPLICATION))?..]))
}

/// The settings of `result` that an earlier release may have derived differently from the same files.
/// `None` if it is of such a release itself.
pub(crate) fn reread_settings(result: &RunResult) -> Option<Vec<String>> {
    let load = &result.workload.load;
    let of_file = OF_FILE.iter().filter(|_| result.has_producer_file());
    let of_payload = OF_PAYLOAD.iter().filter(|_| load.contains_key(PAYLOAD_DIGEST));
    load.contains_key("client")
        .then(|| of_file.chain(of_payload).map(|key| (*key).to_owned()).collect())
}

/// Whether only the later of two methods reads a framework's file by the rules of that framework.
pub(crate) fn reads_application_anew([before, after]: [Option<String>; 2]) -> bool {
    let has_mark = |method: Option<String>| method.is_some_and(|it| it.contains(APPLICATION));
    !has_mark(before) && has_mark(after)
}

/// Whether two runs agree in all the settings that both have, except those that were `reread`.
pub(crate) fn agree_beside(
    reread: &[String],
    before: &BTreeMap<String, String>,
    after: &BTreeMap<String, String>,
) -> bool {
    let is_reread = |key: &str| reread.iter().any(|name| key.rsplit('.').next() == Some(name));
    !reread.is_empty()
        && !before.is_empty()
        && before
            .iter()
            .all(|(key, value)| is_reread(key) || after.get(key).is_none_or(|other| other == value))
}

/// The settings in which `base` may differ from `new` for its earlier release alone.
pub(crate) fn excused_settings(base: &RunResult, new: &RunResult) -> Vec<String> {
    let methods = [base, new].map(|result| method::of(result.cells.first()?));
    let is_reread = reread_settings(base).is_none() || reads_application_anew(methods);
    reread_settings(new).filter(|_| is_reread).unwrap_or_default()
}

/// `base` with those settings taken from `new`, so that their cells are matched.
pub(crate) fn aligned(base: &RunResult, new: &RunResult) -> RunResult {
    let mut aligned = base.clone();
    let settings = new.series_workload();
    for key in excused_settings(base, new) {
        for (own, other) in [
            (&mut aligned.workload.load, &settings.load),
            (&mut aligned.workload.cluster, &settings.cluster),
        ] {
            own.extend(other.get(&key).map(|value| (key.clone(), value.clone())));
        }
        if key == "idempotent" {
            for (own, other) in aligned.cells.iter_mut().zip(&new.cells) {
                own.factors.idempotent = other.factors.idempotent;
            }
        }
    }
    // A file that gave the same load before excuses nothing.
    let methods = [base, new].map(|result| method::of(result.cells.first()?));
    if reads_application_anew(methods) && aligned.workload.load == base.workload.load {
        aligned.mark_application_settings();
    }
    aligned
}
