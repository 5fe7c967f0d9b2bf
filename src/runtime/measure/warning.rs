//! A warning about a measurement. The code that raises it chooses its severity, which alone decides
//! whether the summary of `ackmark survey` shows it.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

/// What a warning means for the results. The most important severity comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub(crate) enum Severity {
    /// An error ended the measurement, or a broker stopped working during it.
    Failure,
    /// A mode that syncs may be less durable than its name promises.
    LessDurable,
    /// The writes did not take the path that the mode's name describes.
    OtherMode,
    /// The results are not those of the measurement that was asked for.
    Distortion,
    /// A step that does not affect any verdict was left out for lack of time or space.
    Omission,
    /// The build, or how the CPUs are limited or managed, slows the brokers.
    SlowCpus,
    /// The warning qualifies the results, but changes no decision beyond what the summary says.
    Caveat,
    /// The warning names the kind of disk or of fault injection, and puts no value in doubt.
    Setup,
    /// The warning is left out of a survey's summary. A severity of a later release is read as this
    /// one.
    #[serde(other)]
    Background,
}

/// A property of the machine, which every run on it warns about. The end of a run names these in
/// this order, and omits their explanations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub(crate) enum MachineFact {
    Oversubscribed,
    VirtualMachine,
    CpuQuota,
    SharedDevice,
    SharedKernel,
    Governor,
    EfficiencyCores,
    IdleStates,
    UnusedIsolatedCpus,
    UnpinnedThreads,
    UnknownDevice,
    VirtualDisk,
    NotNvme,
    VolatileWriteCache,
    NoJournal,
    WriteBackSettings,
    FreePageReporting,
    /// A fact of a later release is read as this one.
    #[serde(other)]
    Other,
}

impl MachineFact {
    /// Returns the few words that stand for the warning.
    pub(crate) fn label(self) -> &'static str {
        match self {
            MachineFact::Oversubscribed => "oversubscribed CPUs",
            MachineFact::VirtualMachine => "virtual machine",
            MachineFact::CpuQuota => "CPU quota",
            MachineFact::SharedDevice => "replicas share a device",
            MachineFact::SharedKernel => "hosts share a kernel",
            MachineFact::Governor => "CPU frequency scaling",
            MachineFact::EfficiencyCores => "efficiency cores",
            MachineFact::IdleStates => "deep idle states",
            MachineFact::UnusedIsolatedCpus => "unused isolated CPUs",
            MachineFact::UnpinnedThreads => "unpinned threads",
            MachineFact::UnknownDevice => "unknown block device",
            MachineFact::VirtualDisk => "virtual disk",
            MachineFact::NotNvme => "not NVMe",
            MachineFact::VolatileWriteCache => "volatile write cache",
            MachineFact::NoJournal => "no file system journal",
            MachineFact::WriteBackSettings => "unusual write-back settings",
            MachineFact::FreePageReporting => "hypervisor reclaims memory",
            MachineFact::Other => "other properties",
        }
    }
}

/// A warning's text with its severity.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Warning {
    /// What the warning means for the results.
    pub(crate) severity: Severity,
    /// The whole warning.
    pub(crate) text: String,
    /// Set if the warning only describes the machine. Earlier releases did not store this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) machine_fact: Option<MachineFact>,
    /// A shorter text for a summary, where the first line of `text` is too long.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    brief: Option<String>,
    /// Whether the warning was loaded without a severity, so that its text decided the severity.
    #[serde(skip)]
    pub(crate) is_severity_inferred: bool,
    /// Whether the warning says that Kafka's warm-up ended before its latency had settled.
    #[serde(skip)]
    pub(crate) is_cold_kafka: bool,
}

impl Warning {
    pub(crate) fn new(severity: Severity, text: impl Into<String>) -> Warning {
        Warning {
            severity,
            text: text.into(),
            machine_fact: None,
            brief: None,
            is_severity_inferred: false,
            is_cold_kafka: false,
        }
    }

    /// Creates a warning that a report lists, but that a summary leaves out.
    pub fn background(text: impl Into<String>) -> Warning {
        Warning::new(Severity::Background, text)
    }

    pub(crate) fn with_brief(self, brief: impl Into<String>) -> Warning {
        Warning { brief: Some(brief.into()), ..self }
    }

    /// Marks the warning as one that only describes the machine.
    pub(crate) fn describing(self, fact: MachineFact) -> Warning {
        Warning { machine_fact: Some(fact), ..self }
    }

    /// Prefixes the warning's text with `subject`: the benchmark cell (one combination of workload
    /// settings) or the cluster that it concerns.
    pub(crate) fn about(self, subject: &str) -> Warning {
        Warning { text: format!("{subject}: {}", self.text), ..self }
    }

    /// Appends `place`, the machine or directory that the warning concerns, to both the full and
    /// the brief text.
    pub(crate) fn on(self, place: &str) -> Warning {
        let located = |text: String| format!("{text} (on {place})");
        Warning { text: located(self.text), brief: self.brief.map(located), ..self }
    }

    /// Returns the text for a summary: the brief text if there is one, or else the first line of
    /// `text`. Any further lines quote the end of a node's log.
    pub(crate) fn brief(&self) -> &str {
        let first_line = self.text.lines().next().unwrap_or_default();
        self.brief.as_deref().unwrap_or(first_line.trim_end_matches([' ', ':']))
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.text)
    }
}

/// Returns the first of `warnings` that has each text, in the order of the texts.
pub(crate) fn distinct<'a>(warnings: impl Iterator<Item = &'a Warning>) -> Vec<Warning> {
    let mut by_text = BTreeMap::new();
    for warning in warnings {
        by_text.entry(&warning.text).or_insert(warning);
    }
    by_text.into_values().cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_severity_of_a_later_release_is_read_as_background() {
        let read = serde_json::from_str::<Warning>(r#"{"severity": "new", "text": "words"}"#);
        assert_eq!(read.unwrap(), Warning::background("words"));
    }

    #[test]
    fn a_machine_fact_of_a_later_release_keeps_the_severity() {
        let stored = r#"{"severity": "caveat", "text": "words", "machine_fact": "new"}"#;
        let expected = Warning::new(Severity::Caveat, "words").describing(MachineFact::Other);
        assert_eq!(serde_json::from_str::<Warning>(stored).unwrap(), expected);
    }
}
