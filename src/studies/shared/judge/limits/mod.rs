//! The table of limits: the bottlenecks that can be named for a verdict, a capacity or a run at
//! maximum throughput.
//!
//! A row applies if the records may have waited at its place, its evidence is present, and nothing
//! rules it out. Of those rows, the ones with the strongest grade of evidence are named. The order
//! of the table decides only which is named first. `docs/reference/limits.md` is generated from the
//! table.

mod clients;
mod cluster;
mod cpus;
mod drive;
mod replication;
mod stalls;
#[cfg(test)]
mod tests;

pub(crate) use self::cluster::{BROKER, FETCH_QUOTA};
pub(crate) use self::drive::{FOR_IGNORED_SYNCS, more_bandwidth};
use super::DRIVE_CONGESTED;
use super::shortfall::{Place, Shortfall};
use super::wait::Wait;
use crate::harness::machine::other_work;
use crate::studies::shared::summary::number;

const TABLE: [&[Limit]; 6] =
    [cluster::ROWS, clients::ROWS, drive::ROWS, cpus::ROWS, replication::ROWS, stalls::ROWS];
const NAMED_MAX: usize = 2;
pub(crate) const UNKNOWN_NAME: &str = "unknown";

type Test = fn(&Shortfall<'_>) -> bool;
type Words = fn(&Shortfall<'_>) -> String;

/// An observation about a run, with its wording for the manual and the test that detects it.
#[derive(Clone, Copy, Debug)]
struct Fact {
    #[cfg_attr(not(test), expect(dead_code, reason = "a test writes it into the manual"))]
    words: &'static str,
    test: Test,
}

const fn fact(words: &'static str, test: Test) -> Fact {
    Fact { words, test }
}

impl Fact {
    fn holds(&self, run: &Shortfall<'_>) -> bool {
        (self.test)(run)
    }
}

/// The strength of the evidence for a bottleneck (a row of the table), from strongest to weakest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Grade {
    /// The kernel or the brokers reported the limit.
    Reported,
    /// The load did not reach the brokers as planned, so it cannot have hit their limit.
    Client,
    /// A resource was measured at its limit, or the records were seen to wait for it.
    Measured,
    /// The wait would be too long even on an idle machine.
    Inherent,
    /// The records spent their time waiting for this resource, although it was not measured as
    /// saturated.
    Likely,
}

/// Whether a failure at this bottleneck would recur, so that a capacity search need not repeat the
/// run.
#[derive(Clone, Copy, Debug)]
pub(super) enum Recurs {
    Always,
    Perhaps,
    /// The failure recurs after a full-length run that was late throughout, or after any run that
    /// had no pause and passes this test.
    If(Test),
}

/// One bottleneck that can be named, as a row of `TABLE`. Several rows may have the same name.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limit {
    /// The limit's name in `survey.json`.
    pub(crate) name: &'static str,
    /// The coarser class under which the rounds at maximum throughput are counted.
    pub(super) label: fn(&Shortfall<'_>) -> &'static str,
    grade: Grade,
    place: Place,
    shown_by: Fact,
    ruled_out_by: &'static [Fact],
    /// If this bottleneck can be the underlying cause of another, the test of whether it explains a
    /// given other row of the table. This row is then named in place of that row, and never by
    /// itself.
    explains: Option<fn(&Shortfall<'_>, &Limit) -> bool>,
    /// Formats the summary's *Limit* line: the name from `in_words`, a full stop, and the evidence.
    pub(super) sentence: Words,
    /// Formats the advice. The text is empty if nothing is known to help.
    remedy: Words,
    pub(super) symptom: Words,
    /// Formats the reason why the failure may not be the cluster's fault, which makes the verdict
    /// INCONCLUSIVE.
    pub(super) excuse: fn(&Shortfall<'_>) -> Option<String>,
    pub(super) recurs: Recurs,
    /// Whether the preset `fast` helps against this bottleneck. The preset saves syncs, fetch
    /// cycles, block allocation and bursts of write-back, but writes no fewer bytes.
    pub(super) is_eased_by_fast: bool,
    /// Tests whether a lighter load would hit this bottleneck just the same.
    pub(super) ignores_load: Test,
    #[cfg(test)]
    example: fn() -> super::evidence::Evidence,
}

/// The row that is named if no other applies. The other rows also take their default fields from
/// it.
const UNKNOWN: Limit = Limit {
    name: UNKNOWN_NAME,
    label: |_| "unclear",
    grade: Grade::Likely,
    place: Place::Anywhere,
    shown_by: fact("no other row applies", |_| true),
    ruled_out_by: &[],
    explains: None,
    sentence: ruled_out,
    remedy: |run| match run.seen.wait {
        Some(Wait::Window) => "send fewer requests, with a larger --batch-size and --linger".into(),
        _ if run.shows_machine() => String::new(),
        _ => "repeat while you watch the brokers' CPUs, disks and network".into(),
    },
    symptom: |run| run.symptom(),
    excuse: |_| None,
    recurs: Recurs::Perhaps,
    is_eased_by_fast: true,
    ignores_load: |run| run.loss().is_some() || run.has_failed_over(),
    #[cfg(test)]
    example: || tests::behind(|_| {}),
};

const MEASURED: Limit = Limit {
    grade: Grade::Measured,
    recurs: Recurs::If(|_| false),
    is_eased_by_fast: false,
    ..UNKNOWN
};

/// The fields that the rows about other processes have in common.
const NEIGHBOUR: Limit = Limit {
    name: "other_processes",
    label: |_| "other processes",
    excuse: |_| Some("the load failed while other processes used the machine".into()),
    ..MEASURED
};

impl Limit {
    fn applies(&self, run: &Shortfall<'_>) -> bool {
        run.waited_at(self.place)
            && self.shown_by.holds(run)
            && !self.ruled_out_by.iter().any(|fact| fact.holds(run))
    }

    /// Returns the remedy for `run`. A disk that was busy with other work has not shown what it can
    /// do, so a faster one is not advised.
    pub(super) fn advice(&self, run: &Shortfall<'_>) -> String {
        match run.seen.other_work.is_some() && drive::SPEED_LIMITS.contains(&self.name) {
            true => other_work::ADVICE.to_owned(),
            false => (self.remedy)(run),
        }
    }

    /// Returns whether this limit means that the load generator could not send the load, for a
    /// reason that is not temporary.
    pub(super) fn bounds_generator(&self) -> bool {
        self.grade == Grade::Client && !matches!(self.recurs, Recurs::Perhaps)
    }

    pub(crate) fn is_of_producers(&self) -> bool {
        self.name == clients::PRODUCERS.name
    }
}

/// Converts a limit's JSON `name` to words for people. Unknown names work too, since a search may
/// have been stored by a later release.
pub(crate) fn in_words(name: &str) -> String {
    match name {
        UNKNOWN_NAME => "unclear".to_owned(),
        "disk_limit" => "cgroup I/O limit".to_owned(),
        "device" => "drive pauses".to_owned(),
        _ => name
            .replace('_', " ")
            .replace("cpu", "CPU")
            .replace("iops", "IOPS")
            .replace("isr", "ISR"),
    }
}

fn rows() -> impl Iterator<Item = &'static Limit> {
    TABLE.into_iter().flatten()
}

/// Returns the one or two bottlenecks (rows of `TABLE`) that explain `run`.
pub(super) fn of(run: &Shortfall<'_>) -> Vec<&'static Limit> {
    let (mut found, explaining): (Vec<&Limit>, Vec<&Limit>) =
        rows().filter(|row| row.applies(run)).partition(|row| row.explains.is_none());
    match found.iter().map(|row| row.grade).min() {
        Some(strongest) => found.retain(|row| row.grade == strongest),
        None => found.push(&UNKNOWN),
    }
    let mut named: Vec<&'static Limit> = Vec::new();
    for row in found {
        let is_behind_it = |other: &&Limit| other.explains.is_some_and(|test| test(run, row));
        let causes: Vec<_> = explaining.iter().copied().filter(is_behind_it).collect();
        for row in if causes.is_empty() { vec![row] } else { causes } {
            if named.len() < NAMED_MAX && named.iter().all(|known| known.name != row.name) {
                named.push(row);
            }
        }
    }
    // Put a limit that makes the verdict inconclusive first, because the user must deal with it
    // first.
    named.sort_by_key(|row| (row.excuse)(run).is_none());
    named
}

fn ruled_out(run: &Shortfall<'_>) -> String {
    let seen = run.seen;
    if !run.shows_machine() {
        let times = seen.response_ms.zip(seen.view.fastest_response_ms).map(|(mean, least)| {
            format!(
                ". Responses took {} ms on average, and {} ms at best",
                number(mean),
                number(least)
            )
        });
        let lead = "unclear. The cause is not visible to a client. No quota throttled the load, and no \
             single broker stood out";
        return lead.to_owned() + &times.unwrap_or_default();
    }
    let has_cpus = seen.usage.busy.is_some() && !seen.usage.are_cpus_saturated();
    let has_bandwidth = seen.drive_share.is_some_and(|share| share < DRIVE_CONGESTED);
    let spare = match (has_cpus, has_bandwidth) {
        (true, true) => ". Neither the CPUs nor the drive's bandwidth was used up",
        (true, false) => ". The CPUs were not used up",
        (false, true) => ". The drive's bandwidth was not used up",
        (false, false) => "",
    };
    format!("unclear{spare}")
}
