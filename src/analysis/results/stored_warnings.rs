//! Converts between a list of warnings and its stored form, which is a list of all texts and a
//! second list with their severities.
//!
//! This is the only code that interprets the wording of a run's or a survey's warnings, and it runs
//! when a file is loaded. Releases up to 2afb42f6 stored only the texts, so their severities are
//! recognised by the phrases that these releases wrote.

use super::steady::{NOT_LEVEL, STILL_COMPILING};
use crate::runtime::measure::environment::Cluster;
use crate::runtime::measure::warning::{Severity, Warning};

/// How a warning of an earlier release is shortened for the summary.
#[derive(Clone, Copy)]
enum Brief {
    Whole,
    FirstClause,
    Fixed(&'static str),
}

const HUNG_DISK: Brief =
    Brief::Fixed("a broker declared its disk hung, and stopped its heartbeats");
const COLD_KAFKA: Brief =
    Brief::Fixed("Kafka's warm-up ended before it had settled: it may get faster");

/// The phrases by which the warnings of earlier releases are rated. The first phrase that a warning
/// contains decides its severity.
const STORED_PHRASES: [(&str, Severity, Brief); 22] = [
    ("ended early", Severity::Failure, Brief::Whole),
    ("heartbeats, so the results may include failovers", Severity::Failure, HUNG_DISK),
    ("is set to `write through`", Severity::LessDurable, Brief::Whole),
    ("preloaded libraries", Severity::LessDurable, Brief::FirstClause),
    ("engine epoll", Severity::Distortion, Brief::FirstClause),
    ("INJECTED SLOWDOWN", Severity::Distortion, Brief::Whole),
    (NOT_LEVEL, Severity::Distortion, COLD_KAFKA),
    (STILL_COMPILING, Severity::Distortion, COLD_KAFKA),
    ("MiB of memory and", Severity::Distortion, Brief::Whole),
    ("no room for", Severity::Omission, Brief::Whole),
    ("was left out", Severity::Omission, Brief::Whole),
    ("GB of space, which", Severity::Omission, Brief::Whole),
    ("debug build", Severity::SlowCpus, Brief::FirstClause),
    ("a control group's quota", Severity::SlowCpus, Brief::FirstClause),
    ("isolated CPUs", Severity::SlowCpus, Brief::FirstClause),
    ("efficiency cores", Severity::SlowCpus, Brief::FirstClause),
    ("CPU frequency governor", Severity::SlowCpus, Brief::FirstClause),
    ("idle states", Severity::SlowCpus, Brief::FirstClause),
    ("oversubscribed", Severity::Caveat, Brief::Whole),
    ("virtual machine", Severity::Caveat, Brief::Whole),
    ("hosts share their kernel", Severity::Caveat, Brief::Whole),
    ("left some figures fewer rounds", Severity::Caveat, Brief::Whole),
];

/// Returns a warning for each of the stored `texts`, which is its entry in `typed`. If there is
/// none, the severity comes from `STORED_PHRASES`, or else is `otherwise`.
pub(crate) fn read(texts: &[String], typed: &[Warning], otherwise: Severity) -> Vec<Warning> {
    let read_one = |text: &String| {
        let stored = typed.iter().find(|warning| warning.text == *text).cloned();
        let mut warning = stored.unwrap_or_else(|| rate(text, otherwise));
        warning.is_cold_kafka = text.contains(NOT_LEVEL) || text.contains(STILL_COMPILING);
        warning
    };
    texts.iter().map(read_one).collect()
}

fn rate(text: &str, otherwise: Severity) -> Warning {
    let found = STORED_PHRASES.into_iter().find(|(phrase, ..)| text.contains(phrase));
    let (_, severity, brief) = found.unwrap_or(("", otherwise, Brief::Whole));
    let mut warning = Warning::new(severity, text);
    warning.is_severity_inferred = true;
    match brief {
        Brief::Whole => warning,
        Brief::FirstClause => warning.with_brief(text.split([',', ':']).next().unwrap_or(text)),
        Brief::Fixed(words) => warning.with_brief(words),
    }
}

/// Returns the stored list of all texts.
pub(crate) fn texts(warnings: &[Warning]) -> Vec<String> {
    warnings.iter().map(|warning| warning.text.clone()).collect()
}

/// Returns the stored list with severities. A warning that was loaded without one stays without.
pub(crate) fn typed(warnings: &[Warning]) -> Vec<Warning> {
    warnings.iter().filter(|warning| !warning.is_severity_inferred).cloned().collect()
}

/// Reads an external cluster's bootstrap address and use of TLS from the `texts` of a result's
/// warnings, the only place where earlier releases recorded them.
pub(super) fn cluster(texts: &[String]) -> Option<Cluster> {
    let bootstrap = texts.iter().find_map(|text| {
        let rest = text.strip_prefix("the cluster at ")?;
        Some(rest.split_once(" was started elsewhere")?.0.to_owned())
    })?;
    let tls = texts.iter().any(|text| text.contains(" are encrypted (TLS)"));
    Some(Cluster { bootstrap: Some(bootstrap), tls, ..Cluster::default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_one(text: &str, typed: &[Warning]) -> Warning {
        read(&[text.to_owned()], typed, Severity::Background).remove(0)
    }

    #[test]
    fn a_stored_severity_outranks_any_phrase() {
        let text = "--budget left no room for a debug build";
        assert_eq!(read_one(text, &[]).severity, Severity::Omission);
        let typed = [Warning::new(Severity::LessDurable, text)];
        assert_eq!(read_one(text, &typed), typed[0]);
    }

    #[test]
    fn the_texts_of_earlier_releases_are_rated_by_their_phrases() {
        for (text, severity, brief) in [
            ("debug build: figures are not valid", Severity::SlowCpus, "debug build"),
            (
                "ended early: the virtual machine:\nstopped",
                Severity::Failure,
                "ended early: the virtual machine",
            ),
            ("sda is not an NVMe device", Severity::Background, "sda is not an NVMe device"),
        ] {
            let warning = read_one(text, &[]);
            assert_eq!((warning.severity, warning.brief()), (severity, brief));
        }
    }
}
