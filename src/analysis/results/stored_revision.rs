//! Finds the [`Revision`] of a result or a history line of releases up to 27354fc8, which stored
//! none.
//!
//! A revision is recognised by a *sign* that its release began to store: a workload key, a cell's
//! observation, or the start of one of the marks in the `method` of a history's cell.

use super::revision::{Method, Revision};
use super::schema::{Cell, Workload};

/// The key by which release be93aa37 is recognised, whose producers began to linger per broker.
pub(crate) const LINGER_SCOPE: &str = "load.linger_scope";
const BROKER_LINGER: &[&str] = &[LINGER_SCOPE, "linger per broker"];
const PRODUCERS: &[&str] = &["load.buffer_bytes", "independent producers"];
const SIZED_LINGER: &[&str] = &["sized_linger", "linger of "];
/// Each observation is followed by its mark.
const CLIENT_RULES: &[&str] = &[
    "record_window",
    "window in records",
    "producer_settings",
    "the application's settings",
    "compressed_bodies",
    "compressed bodies reused",
    "sized_threads",
    "threads sized to the load",
    "share_partitions",
    "shares on all partitions",
];
const LAST_RELEASE: &[&str] = &["load.write_bytes_max", "Java's defaults", "Kafka's fetch limits"];

/// Returns the signs of each revision of `method`, from revision 2 on.
fn signs_by_revision(method: Method) -> &'static [&'static [&'static str]] {
    match method {
        Method::Run => &[BROKER_LINGER],
        Method::Survey => &[BROKER_LINGER, SIZED_LINGER, LAST_RELEASE],
        Method::Verdict | Method::Drive => &[BROKER_LINGER, PRODUCERS, CLIENT_RULES, LAST_RELEASE],
        Method::IsrCost => &[LAST_RELEASE],
    }
}

/// Returns the revision of a run of the workload called `name` that stored the `signs`.
/// `is_external` says that ackmark did not start its cluster.
pub(crate) fn of(name: &str, is_external: bool, signs: &[&str]) -> Revision {
    let method = match name {
        _ if is_external || name == "survey-cluster" => Method::Drive,
        "survey-need" | "survey-kafka" => Method::Verdict,
        _ if name.starts_with("survey-") => Method::Survey,
        _ if name.starts_with("isr-cost") => Method::IsrCost,
        _ => Method::Run,
    };
    let is_shown = |known: &&[&str]| {
        known.iter().any(|known| signs.iter().any(|sign| sign.starts_with(known)))
    };
    let latest = signs_by_revision(method).iter().rposition(is_shown);
    Revision { method, number: latest.map_or(1, |index| index as u32 + 2) }
}

/// Returns the revision of a result with this `workload` and these `cells`.
pub(super) fn of_result(workload: &Workload, cells: &[Cell], is_external: bool) -> Revision {
    let keys: Vec<String> = workload.load.keys().map(|key| format!("load.{key}")).collect();
    let observed = cells.iter().flat_map(|cell| &cell.observed).map(|seen| &seen.factor);
    let signs: Vec<&str> = keys.iter().chain(observed).map(String::as_str).collect();
    of(&workload.name, is_external, &signs)
}
