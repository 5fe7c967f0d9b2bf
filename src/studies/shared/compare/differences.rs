//! Finds what differs between the conditions of two surveys.

use std::path::Path;

use crate::config::units::show_size;
use crate::harness::machine::scratch;
use crate::studies::shared::questions::{counted, drive};
use crate::studies::shared::stored::Survey;
use crate::studies::shared::system::System;

/// Lists one kind of fact about a survey.
type Facts = fn(&Survey) -> Vec<String>;

/// Returns the names of two surveys in a legend: the first kind of fact in which they differ.
pub(super) fn labels(surveys: [&Survey; 2]) -> [String; 2] {
    let kinds: [Facts; 6] = [
        |own| own.record.settings.iter().map(|(key, value)| format!("{key}={value}")).collect(),
        load_facts,
        |own| known([drive::environment(own).filesystem.kind.known()]),
        |own| {
            let device = &drive::environment(own).device;
            known([device.name.known(), device.model.known()])
        },
        |own| {
            let cpu = &drive::environment(own).cpu;
            let count = cpu.allowed_count.copied().map(|count| counted(count as usize, "CPU"));
            known([cpu.model.known(), count.as_deref()])
        },
        |own| measured_directory(own).into_iter().collect(),
    ];
    let are_staircases = surveys.iter().all(|survey| survey.record.experiment.is_some());
    let found = kinds.into_iter().find_map(|facts| of(surveys.map(facts)));
    found.filter(|_| are_staircases).unwrap_or_else(|| ["base", "new"].map(str::to_owned))
}

fn known<const N: usize>(facts: [Option<&str>; N]) -> Vec<String> {
    facts.into_iter().flatten().map(str::to_owned).collect()
}

/// Words the facts that only one of two lists has, or returns `None` if both have the same.
pub(super) fn of([base, new]: [Vec<String>; 2]) -> Option<[String; 2]> {
    let only = |own: &[String], other: &[String]| {
        let facts: Vec<_> = own.iter().filter(|fact| !other.contains(fact)).cloned().collect();
        if facts.is_empty() { "default".to_owned() } else { facts.join(", ") }
    };
    (base != new).then(|| [only(&base, &new), only(&new, &base)])
}

/// Describes the load of a staircase, apart from its rates and its number of producers.
pub(super) fn load_facts(survey: &Survey) -> Vec<String> {
    let record = &survey.record;
    let mut facts = vec![
        counted(record.partitions() as usize, "partition"),
        format!("records of {}", show_size(record.record_bytes().into())),
    ];
    for key in ["partitioner", "batch_bytes", "in_flight_max", "linger", "compression"] {
        let value = survey.results.first().and_then(|result| result.workload.load.get(key));
        facts.extend(value.map(|value| format!("{key}={}", value.to_string().trim_matches('"'))));
    }
    facts
}

/// Returns the first directory that `survey` was given.
pub(super) fn measured_directory(survey: &Survey) -> Option<String> {
    if survey.record.cluster.is_some() {
        return None;
    }
    let path = Path::new(drive::environment(survey).filesystem.directory.text()?);
    // A survey that ran no load recorded only the temporary folder of its disk probes, so use that
    // folder's parent.
    let is_scratch = path
        .file_name()
        .is_some_and(|name| name.to_string_lossy().starts_with(scratch::NAME_PREFIX));
    Some(if is_scratch { path.parent()? } else { path }.display().to_string())
}

pub(super) fn engines(survey: &Survey) -> Option<String> {
    if survey.record.system() != System::Ackmark {
        return None;
    }
    let result = survey.results.first()?;
    let driver = if result.has_epoll_driver() { "epoll" } else { "uring" };
    Some(format!(
        "brokers on {} and the load generator on {driver}",
        result.cells.first()?.factors.engine
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_has_only_the_facts_that_differ() {
        let labels = |base: &[&str], new: &[&str]| {
            of([base, new].map(|facts| facts.iter().map(|fact| (*fact).to_owned()).collect()))
        };
        assert_eq!(labels(&["vda", "ext4"], &["vda", "xfs"]).unwrap(), ["ext4", "xfs"]);
        assert_eq!(labels(&[], &["pin=true"]).unwrap(), ["default", "pin=true"]);
        assert_eq!(labels(&["xfs"], &["xfs"]), None);
    }
}
