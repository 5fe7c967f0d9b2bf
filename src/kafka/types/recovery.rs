//! The unclean recovery settings that the configuration and the controller share. Source:
//! spec/kip966.md 2.9.

use std::fmt;

/// Which behaviour to follow where released Kafka departs from KIP-966 (`compat`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Compat {
    /// `kip`: the KIP's text.
    Kip,
    /// `kafka-4.2`: what Kafka 4.2.0 does.
    Kafka42,
}

impl Compat {
    /// Every variant with its name.
    pub const ALL: [(&str, Compat); 2] = [("kip", Compat::Kip), ("kafka-4.2", Compat::Kafka42)];

    /// Returns the name used in configuration files.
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
    /// Prefer availability: compare the logs as soon as there is no leader, and elect the best one
    /// found within a few seconds. `unclean.leader.election.enable = true` maps to this.
    Proactive,
    /// Prefer durability: elect only if the ISR and the ELR are empty, and only once every member
    /// of the last known ELR has reported its log. `unclean.leader.election.enable = false` maps to
    /// this.
    Balanced,
    /// Never elect automatically; an operator decides.
    Manual,
}

impl UncleanRecovery {
    /// Every variant with its name.
    pub const ALL: [(&str, UncleanRecovery); 3] = [
        ("Proactive", UncleanRecovery::Proactive),
        ("Balanced", UncleanRecovery::Balanced),
        ("Manual", UncleanRecovery::Manual),
    ];

    /// The names that configuration accepts: `Aggressive` is KIP-966's later name for `Proactive`.
    pub(crate) const ACCEPTED: [(&str, UncleanRecovery); 4] =
        [Self::ALL[0], ("Aggressive", UncleanRecovery::Proactive), Self::ALL[1], Self::ALL[2]];

    /// Returns the name used in configuration files.
    pub fn name(self) -> &'static str {
        match self {
            UncleanRecovery::Proactive => "Proactive",
            UncleanRecovery::Balanced => "Balanced",
            UncleanRecovery::Manual => "Manual",
        }
    }

    /// Returns a warning that says why this strategy has no effect and what the controller does
    /// instead, or `None` if the controller follows the strategy.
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

    /// Returns the strategy that stands for a value of `unclean.leader.election.enable`.
    pub fn of_unclean_election(enabled: bool) -> UncleanRecovery {
        if enabled { UncleanRecovery::Proactive } else { UncleanRecovery::Balanced }
    }
}

impl fmt::Display for UncleanRecovery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
