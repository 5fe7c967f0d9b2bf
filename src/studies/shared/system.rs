//! Lists the kinds of broker that a verdict can be about, and what can be observed of each.

use serde::{Deserialize, Serialize};

use super::plan::DEFAULT_SEGMENT_MIB;
use super::segments::MIB;

/// The default of Kafka's `log.segment.bytes`.
pub(crate) const KAFKA_SEGMENT_BYTES: u64 = 1 << 30;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub(crate) enum System {
    #[default]
    Ackmark,
    Kafka,
    /// A cluster that was started elsewhere.
    #[value(skip)]
    Existing,
}

/// What a survey can observe of a system, and what it may configure there.
#[derive(Debug)]
pub(crate) struct Profile {
    /// The name of the workload that decides the verdict. Histories keep the systems apart by this
    /// name.
    pub(crate) workload_name: &'static str,
    pub(crate) segment_bytes: u64,
    /// Whether the brokers are ackmark's own. Those report their latency stages and segment rolls,
    /// support every durability mode and preset, and are also run at other loads. All other brokers
    /// get producers that behave like Kafka's Java client.
    pub(crate) has_own_brokers: bool,
    /// Whether the survey can monitor the brokers' disks and CPUs.
    pub(crate) shows_machine: bool,
    /// Whether the same load also runs on ackmark's brokers, as a control.
    pub(crate) has_control: bool,
    pub(crate) page_title: &'static str,
    /// The advice, besides more threads, for a load generator that falls behind its schedule.
    pub(crate) for_late_driver: &'static str,
}

const ACKMARK: Profile = Profile {
    workload_name: "survey-need",
    segment_bytes: DEFAULT_SEGMENT_MIB as u64 * MIB,
    has_own_brokers: true,
    shows_machine: true,
    has_control: false,
    page_title: "What replicated writes cost on this machine",
    for_late_driver: "brokers on other --hosts",
};
const KAFKA: Profile = Profile {
    workload_name: "survey-kafka",
    segment_bytes: KAFKA_SEGMENT_BYTES,
    has_own_brokers: false,
    shows_machine: true,
    has_control: true,
    page_title: "Does Apache Kafka sustain this load on this machine?",
    for_late_driver: "`ackmark drive` from an idle machine",
};
const EXISTING: Profile = Profile {
    workload_name: "survey-cluster",
    shows_machine: false,
    has_control: false,
    page_title: "Does this cluster sustain the load?",
    ..KAFKA
};

impl System {
    pub(crate) const ALL: [System; 3] = [System::Ackmark, System::Kafka, System::Existing];

    pub(crate) fn profile(self) -> &'static Profile {
        match self {
            System::Ackmark => &ACKMARK,
            System::Kafka => &KAFKA,
            System::Existing => &EXISTING,
        }
    }
}
