//! The kinds of warning that a survey treats apart. Results store warnings as sentences, and only this
//! module reads them.

use crate::analysis::results::steady::{NOT_LEVEL, STILL_COMPILING};
use crate::harness::runner::hung_disks;

/// Begins the note on the error that ended a survey.
pub(super) const ENDED_EARLY: &str = "ended early";

/// The kinds that are about the machine come first, the most important one at the top.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Warning {
    Oversubscribed,
    VirtualMachine,
    /// The build, or how the CPUs are limited or managed.
    SlowCpus,
    EndedEarly,
    Epoll,
    HungDisk,
    Overheated,
    ColdKafka,
    /// An error that a fault is meant to cause.
    Refusal,
    LittleMemory,
    /// A step that decides no verdict had too little time or room.
    LeftOut,
    FewerRounds,
    Other,
}

const PHRASES: [(Warning, &[&str]); 12] = [
    (Warning::EndedEarly, &[ENDED_EARLY]),
    (Warning::Oversubscribed, &["oversubscribed"]),
    (Warning::VirtualMachine, &["virtual machine"]),
    (
        Warning::SlowCpus,
        &[
            "debug build",
            "a control group",
            "isolated CPUs",
            "efficiency cores",
            "CPU frequency governor",
            "idle states",
        ],
    ),
    (Warning::Epoll, &["engine epoll"]),
    (Warning::HungDisk, &[hung_disks::CONSEQUENCE]),
    (Warning::Overheated, &["overheated"]),
    (Warning::ColdKafka, &[NOT_LEVEL, STILL_COMPILING]),
    (Warning::Refusal, &["NOT_ENOUGH_REPLICAS", "NOT_LEADER", "DISCONNECTED"]),
    (Warning::LittleMemory, &["MiB of memory and"]),
    (Warning::LeftOut, &["no room for", "was left out", "GB of space, which"]),
    (Warning::FewerRounds, &["left some figures fewer rounds"]),
];

impl Warning {
    pub(super) fn of(text: &str) -> Warning {
        // The later kinds begin with a name or a count.
        let has = |kind, phrase: &str| {
            text.find(phrase).is_some_and(|at| at == 0 || kind > Warning::Epoll)
        };
        let found = PHRASES.iter().find(|(kind, all)| all.iter().any(|phrase| has(*kind, phrase)));
        found.map_or(Warning::Other, |(kind, _)| *kind)
    }

    pub(super) fn is_of_machine(self) -> bool {
        self <= Warning::SlowCpus
    }

    /// Shortens a warning of this kind for the screen.
    pub(super) fn brief(self, text: &str) -> &str {
        let clause = match self {
            Warning::VirtualMachine => Some("a virtual disk may ignore flushes"),
            Warning::Oversubscribed => text.split([',', ':']).nth(1),
            Warning::SlowCpus => text.split([',', ':']).next(),
            Warning::HungDisk => {
                Some("a broker declared its disk hung, and stopped its heartbeats")
            }
            Warning::Epoll => text.split(':').next(),
            // The last words of a node follow the first line.
            _ => text.lines().next(),
        };
        clause.unwrap_or(text).trim_matches([' ', ':'])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::harness::machine::Warning as Fact;
    use crate::harness::machine::cpu::examples::{isolated, laptop};

    #[test]
    fn the_warning_of_a_hung_disk_is_recognised() {
        for brokers in [vec![1], vec![1, 2]] {
            let text = format!("fsync, epoll: {}", hung_disks::warning(brokers).unwrap());
            assert_eq!(Warning::of(&text), Warning::HungDisk);
        }
    }

    #[test]
    fn the_machines_warnings_are_recognised_as_they_are_worded_today() {
        let crowded = Fact::Oversubscribed { cpu_count: 2, process_count: 5 };
        for (text, brief) in [
            (crowded.to_string(), "5 processes share 2 CPUs"),
            (Fact::VirtualMachine.to_string(), "a virtual disk may ignore flushes"),
            (
                Fact::CpuQuota { cpus: "2".into() }.to_string(),
                "a control group's quota allows 2 CPUs",
            ),
            (isolated("0-1").warnings(false).remove(0), "isolated CPUs are not used"),
            (laptop(2).warnings(false).remove(0), "efficiency cores are in use"),
        ] {
            let kind = Warning::of(&text);
            assert_eq!((kind.is_of_machine(), kind.brief(&text)), (true, brief));
        }
        assert_eq!(Warning::of("ended early: the virtual machine overheated"), Warning::EndedEarly);
        assert_eq!(
            Warning::of(&Fact::NotNvme { device: "sda".into() }.to_string()),
            Warning::Other
        );
    }
}
