//! Estimates how long a run takes, before it starts.

use std::fmt;
use std::time::Duration;

use crate::config::workload::{Fault, Pacing, Workload};
use crate::harness::runner::observe::floors::RunFloors;
use crate::kafka::types::SystemKind;

/// The overhead of one repeat of a cell, for starting its cluster and creating its topic. This
/// value, `RECOVERY` and `PROBES` were fitted to the durations of the published runs.
const SETUP: Duration = Duration::from_millis(300);
/// The additional time that a repeat with node faults takes for recovery and the audit. Network
/// faults add none, since a link recovers at once.
const RECOVERY: Duration = Duration::from_millis(1_200);
/// The usual number of trial loads in the search for the highest sustained rate.
const PROBES: u32 = 6;
/// A duration of at least this many seconds is given in minutes.
const IN_MINUTES_FROM_S: u64 = 100;
/// A duration of at least this many minutes is given in hours and minutes.
const IN_HOURS_FROM_MIN: u64 = 120;

/// The expected duration of one or more workloads, which is displayed as a phrase.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct ExpectedDuration {
    time: Duration,
    /// Whether the estimate is only an upper bound, because cells end early once they reach a
    /// steady state.
    is_upper_bound: bool,
    starts_kafka: bool,
    preconditions: bool,
}

impl ExpectedDuration {
    /// Estimates the time to run all `workloads` in turn.
    pub(crate) fn of<'a>(
        workloads: impl IntoIterator<Item = &'a Workload>,
        measures_floors: bool,
    ) -> ExpectedDuration {
        let mut expected = ExpectedDuration::default();
        for workload in workloads {
            expected.time += cells(workload) + saturation_searches(workload);
            if measures_floors {
                // The floors are measured before the first cell and after the last.
                expected.time += 2 * RunFloors::expected_duration(workload);
            }
            expected.is_upper_bound |= workload.load.until_steady;
            expected.starts_kafka |= workload.matrix.systems.contains(&SystemKind::Kafka);
            expected.preconditions |= workload.cluster.precondition_bytes.is_some();
        }
        expected
    }

    pub(crate) fn time(&self) -> Duration {
        self.time
    }

    /// Formats the time in seconds, minutes or hours, without the words such as "about" that
    /// `Display` adds.
    pub(crate) fn rounded(&self) -> String {
        let seconds = self.time.as_secs_f64().ceil() as u64;
        let minutes = (seconds + 30) / 60;
        if seconds < IN_MINUTES_FROM_S {
            format!("{seconds} s")
        } else if minutes < IN_HOURS_FROM_MIN {
            format!("{minutes} min")
        } else {
            format!("{} h {} min", minutes / 60, minutes % 60)
        }
    }

    /// Whether the estimate omits a step of unknown length: starting and warming up Kafka, or
    /// preconditioning the disks.
    pub(crate) fn is_incomplete(&self) -> bool {
        self.starts_kafka || self.preconditions
    }
}

impl fmt::Display for ExpectedDuration {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bound = if self.is_upper_bound { "up to" } else { "about" };
        write!(formatter, "{bound} {}", self.rounded())?;
        if self.starts_kafka {
            formatter.write_str(", plus Kafka's start and warm-up, which can take minutes")?;
        }
        if self.preconditions {
            formatter.write_str(", plus the preconditioning of the disks")?;
        }
        Ok(())
    }
}

fn cells(workload: &Workload) -> Duration {
    let load = &workload.load;
    let spares_nodes = workload.faults.iter().all(Fault::is_of_network);
    let recovery = if spares_nodes { Duration::ZERO } else { RECOVERY };
    (SETUP + load.warmup + load.duration + recovery)
        * (workload.cells().len() * load.repeats) as u32
}

/// Estimates the time of the saturation searches. Cells that differ only in their percentage of the
/// saturation rate share one search.
fn saturation_searches(workload: &Workload) -> Duration {
    let is_percentage = |pacing: &&Pacing| matches!(pacing, Pacing::Share { .. });
    let Some(first) = workload.matrix.pacings.iter().find(is_percentage) else {
        return Duration::ZERO;
    };
    let searches = workload.cells().iter().filter(|cell| cell.pacing == *first).count();
    let probe = workload.load.saturation_probe;
    (SETUP + workload.load.warmup.min(probe) + probe) * PROBES * searches as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    fn workload(load: &str, rest: &str) -> Workload {
        let text = format!(
            "name = 't'\nload = {{ warmup = '700ms', {load} }}\n\
             [matrix]\nacks = [1, 'all']\ndurability = 'page-cache'\n{rest}"
        );
        Workload::from_text("t.toml".as_ref(), &text).unwrap()
    }

    fn phrase(load: &str, rest: &str) -> String {
        ExpectedDuration::of([&workload(load, rest)], false).to_string()
    }

    #[test]
    fn every_repeat_of_every_cell_counts() {
        assert_eq!(phrase("duration = '4s', repeats = 3", ""), "about 30 s");
        assert_eq!(phrase("duration = '59s', repeats = 3", ""), "about 6 min");
        assert_eq!(phrase("duration = '1h', repeats = 2", ""), "about 4 h 0 min");
        let one = workload("duration = '4s', repeats = 3", "");
        assert_eq!(ExpectedDuration::of([&one, &one], false).to_string(), "about 60 s");
    }

    #[test]
    fn floors_faults_and_searches_add_time() {
        let time = |rest: &str, measures_floors| {
            ExpectedDuration::of([&workload("duration = '4s'", rest)], measures_floors).time
        };
        let fault = "[[fault]]\nkind = 'kill'\ntarget = 'leader'\nat = '1s'";
        for longer in [time("", true), time(fault, false), time("rate = '50%'", false)] {
            assert!(longer > time("", false));
        }
        let cut = "[[fault]]\nkind = 'cut'\ntarget = 'follower -> leader'\nat = '1s'\nfor = '1s'";
        assert_eq!(time(cut, false), time("", false));
    }

    #[test]
    fn a_length_that_is_not_known_is_named() {
        assert!(phrase("duration = 'steady'", "").starts_with("up to "));
        assert!(phrase("duration = '4s'", "system = 'kafka'").contains("plus Kafka's start"));
    }
}
