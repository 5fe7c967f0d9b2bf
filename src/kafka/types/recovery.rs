//! The unclean recovery settings that the configuration and the controller share. Source:
//! spec/kip966.md 2.9.

use std::fmt;

/// Whose behaviour the controller has where shipped Kafka departs from KIP-966 (`compat`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Compat {
    /// `kip`: the KIP's text.
    Kip,
    /// `kafka-4.2`: what Kafka 4.2.0 does.
    Kafka42,
}

impl Compat {
    /// Both, by name.
    pub const ALL: [(&str, Compat); 2] = [("kip", Compat::Kip), ("kafka-4.2", Compat::Kafka42)];

    /// As written in configuration.
    pub fn name(self) -> &'static str {
        match self {
            Compat::Kip => "kip",
            Compat::Kafka42 => "kafka-4.2",
        }
    }
}

/// `unclean.recovery.strategy`: what to prefer once no remaining replica is known to hold every
/// acknowledged record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum UncleanRecovery {
    /// Availability: logs are inspected as soon as there is no leader, and the best one of those
    /// found within a few seconds leads. What `unclean.leader.election.enable = true` maps to.
    Proactive,
    /// Data: only with ISR and ELR empty, and only once every last known ELR member's log was seen.
    /// What `unclean.leader.election.enable = false` maps to.
    Balanced,
    /// An operator decides.
    Manual,
}

impl UncleanRecovery {
    /// All of them, by name.
    pub const ALL: [(&str, UncleanRecovery); 3] = [
        ("Proactive", UncleanRecovery::Proactive),
        ("Balanced", UncleanRecovery::Balanced),
        ("Manual", UncleanRecovery::Manual),
    ];

    /// The names that configuration accepts: `Aggressive` is KIP-966's later name for `Proactive`.
    pub(crate) const ACCEPTED: [(&str, UncleanRecovery); 4] =
        [Self::ALL[0], ("Aggressive", UncleanRecovery::Proactive), Self::ALL[1], Self::ALL[2]];

    /// As written in configuration.
    pub fn name(self) -> &'static str {
        match self {
            UncleanRecovery::Proactive => "Proactive",
            UncleanRecovery::Balanced => "Balanced",
            UncleanRecovery::Manual => "Manual",
        }
    }

    /// Says why the controller does not follow this strategy, and what it does instead; `None` if
    /// it follows it.
    pub(crate) fn warning(
        self,
        elr_level: i16,
        compat: Compat,
        has_manager: bool,
    ) -> Option<String> {
        let (level, reason) = match compat {
            Compat::Kafka42 => (elr_level.min(1), "under compat kafka-4.2".to_owned()),
            Compat::Kip if elr_level < 2 => {
                (elr_level, format!("at ELR level {elr_level} (it needs 2)"))
            }
            Compat::Kip if has_manager => return None,
            Compat::Kip => (elr_level, "without the unclean recovery manager".to_owned()),
        };
        let instead = match level {
            0 => "the last ISR member is elected without an operator, even if it lost records",
            1 => "the last known leader is elected without an operator, even if it lost records",
            _ => "a partition without ISR and ELR waits for an operator",
        };
        Some(format!(
            "the unclean recovery strategy {self} has no effect {reason}: {instead}; with \
             unclean.leader.election.enable any live replica is elected"
        ))
    }

    /// The strategy that stands for a value of `unclean.leader.election.enable`.
    pub fn of_unclean_election(enabled: bool) -> UncleanRecovery {
        if enabled { UncleanRecovery::Proactive } else { UncleanRecovery::Balanced }
    }
}

impl fmt::Display for UncleanRecovery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
