//! The supported topic configuration keys: their syntax and meaning. Unknown keys are rejected, so
//! that no measurement runs with a setting that is silently ignored.

use super::log_policy::{self, LogPolicy};
use crate::kafka::types::{
    Compat, HwmGate, IsrExpand, IsrWait, ProduceUnderMinIsr, Republish, UncleanRecovery,
};

/// Key of the min ISR.
pub const MIN_ISR: &str = "min.insync.replicas";
/// Key of the switch that allows a leader from outside ISR and ELR.
pub const UNCLEAN_ELECTION: &str = "unclean.leader.election.enable";
/// Key of the recovery strategy for a partition without a live ISR or ELR member.
pub const UNCLEAN_RECOVERY: &str = "unclean.recovery.strategy";
/// The key that selects the min-ISR gate: the condition under which the high watermark may advance.
pub const HWM_GATE: &str = "ackmark.hwm.gate";
/// The key that says whether a leader waits for the controller to commit an ISR change before it
/// acts on it.
pub const ISR_WAIT: &str = "ackmark.isr.wait";
/// Key of the rule by which followers rejoin the ISR.
pub const ISR_EXPAND: &str = "ackmark.isr.expand";
/// The key that chooses between KIP-966 as written and released Kafka, where the two differ.
pub const COMPAT: &str = "ackmark.compat";

/// The key that says which records a new leader uploads again to the remote WAL, the object store
/// through which followers replicate.
pub const REPUBLISH: &str = "ackmark.remote.wal.republish";
const REPUBLISHES: &str = "minimal, none, comprehensive or optimized";

const KEYS: [&str; 8] = [
    MIN_ISR,
    UNCLEAN_ELECTION,
    UNCLEAN_RECOVERY,
    COMPAT,
    HWM_GATE,
    ISR_WAIT,
    ISR_EXPAND,
    REPUBLISH,
];

/// Every known setting of one topic, with the cluster's values and the defaults filled in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicConfig {
    /// `min.insync.replicas` as configured, at least 1; cap it by the replica count before use.
    pub min_isr: usize,
    /// Whether a replica outside the ISR and the ELR may be elected
    /// (`unclean.leader.election.enable`).
    pub unclean_election: bool,
    /// How a partition without a live ISR or ELR member gets a leader: `unclean.recovery.strategy`,
    /// or the strategy that `unclean.leader.election.enable` implies.
    ///
    /// A topic's value overrides the cluster's. If both keys are set on the topic, or both on the
    /// cluster, `unclean.recovery.strategy` wins.
    pub unclean_recovery: UncleanRecovery,
    /// The rule for whether the high watermark may advance while the ISR is under min ISR
    /// (`ackmark.hwm.gate`).
    pub hwm_gate: HwmGate,
    /// Whether the leader waits for the controller to commit an ISR change (`ackmark.isr.wait`).
    pub isr_wait: IsrWait,
    /// The rule by which followers rejoin the ISR (`ackmark.isr.expand`).
    pub isr_expand: IsrExpand,
    /// What happens to waiting produce requests when the ISR falls below min ISR. This has no key
    /// of its own: it follows from `compat` and the ELR feature level.
    pub produce_under_min_isr: ProduceUnderMinIsr,
    /// Which records a new leader uploads to the remote WAL again (`ackmark.remote.wal.republish`).
    pub republish: Republish,
    /// The topic's or else the cluster's `ackmark.compat`. If neither is set, this is `None`, and
    /// `kip` or the mode that the controller was started with applies.
    pub compat: Option<Compat>,
}

/// Why a key or value is refused (`INVALID_CONFIG`).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// The key is not supported.
    #[error("{key}: unknown configuration key: allowed are {}", all_keys().join(", "))]
    UnknownKey {
        /// The rejected key.
        key: String,
    },
    /// The key is known, but the value is not allowed for it.
    #[error("{key} = {value}: must be {allowed}")]
    Value {
        /// The key.
        key: &'static str,
        /// The rejected value.
        value: String,
        /// A description of the allowed values.
        allowed: &'static str,
    },
    /// The cluster-wide value of the key cannot be deleted.
    #[error("{key}: the cluster's value cannot be removed while eligible leader replicas are on")]
    Required {
        /// The key.
        key: &'static str,
    },
    /// Values are kept per topic and per cluster only.
    #[error("broker {broker}: values are set per topic or for the cluster, not for one broker")]
    PerBroker {
        /// The broker named.
        broker: crate::kafka::types::BrokerId,
    },
}

impl TopicConfig {
    /// Returns the default settings for `compat`, with `eligible.leader.replicas.version` at
    /// `elr_level`.
    ///
    /// KIP-966 has three rules for a partition under min ISR: the high watermark stops, a follower
    /// must be caught up to join the ISR, and waiting produce requests fail. With `kip`, all three
    /// apply from level 1 on, and none at level 0. With `kafka-4.2`, only the first applies, at
    /// every level (spec/kip966.md, departures 1, 7 and 8).
    pub fn unset(compat: Option<Compat>, elr_level: i16) -> TopicConfig {
        let (gate, expand, produce) = match (compat, elr_level) {
            (Some(Compat::Kafka42), _) => {
                (HwmGate::Kip966, IsrExpand::Kafka, ProduceUnderMinIsr::Wait)
            }
            (Some(Compat::Kip) | None, ..=0) => {
                (HwmGate::Legacy, IsrExpand::Kafka, ProduceUnderMinIsr::Wait)
            }
            (Some(Compat::Kip) | None, 1..) => {
                (HwmGate::Kip966, IsrExpand::CaughtUp, ProduceUnderMinIsr::Fail)
            }
        };
        TopicConfig {
            min_isr: 1,
            unclean_election: false,
            unclean_recovery: UncleanRecovery::Balanced,
            hwm_gate: gate,
            isr_wait: IsrWait::Controller,
            isr_expand: expand,
            produce_under_min_isr: produce,
            republish: Republish::Minimal,
            compat,
        }
    }

    /// Returns every configuration key with its value as text.
    pub fn values(&self) -> [(&'static str, String); KEYS.len()] {
        [
            (MIN_ISR, self.min_isr.to_string()),
            (UNCLEAN_ELECTION, self.unclean_election.to_string()),
            (UNCLEAN_RECOVERY, self.unclean_recovery.name().to_owned()),
            (COMPAT, self.compat.unwrap_or(Compat::Kip).name().to_owned()),
            (HWM_GATE, self.hwm_gate.name().to_owned()),
            (ISR_WAIT, self.isr_wait.name().to_owned()),
            (ISR_EXPAND, self.isr_expand.name().to_owned()),
            (REPUBLISH, self.republish.name().to_owned()),
        ]
    }

    /// Returns this configuration with `key` set to `value`.
    ///
    /// The keys of one resource are applied in sorted order, so that `unclean.recovery.strategy`
    /// overrides the strategy that `unclean.leader.election.enable` implies.
    ///
    /// # Errors
    /// [`ConfigError::UnknownKey`] and [`ConfigError::Value`].
    pub fn with(mut self, key: &str, value: &str) -> Result<TopicConfig, ConfigError> {
        match key {
            MIN_ISR => self.min_isr = min_isr(value)?,
            UNCLEAN_ELECTION => {
                self.unclean_election = one_of(
                    UNCLEAN_ELECTION,
                    value,
                    "true or false",
                    &[("true", true), ("false", false)],
                )?;
                self.unclean_recovery = UncleanRecovery::of_unclean_election(self.unclean_election);
            }
            UNCLEAN_RECOVERY => {
                let known = |(name, _): &&(&str, UncleanRecovery)| name.eq_ignore_ascii_case(value);
                let found = UncleanRecovery::ACCEPTED.iter().find(known);
                let (_, strategy) = found.ok_or_else(|| ConfigError::Value {
                    key: UNCLEAN_RECOVERY,
                    value: value.to_owned(),
                    allowed: "Proactive (or Aggressive), Balanced or Manual",
                })?;
                self.unclean_recovery = *strategy;
            }
            COMPAT => {
                self.compat = Some(one_of(COMPAT, value, "kip or kafka-4.2", &Compat::ALL)?);
            }
            HWM_GATE => {
                self.hwm_gate =
                    one_of(HWM_GATE, value, "kip966, legacy, maximal-isr or soft", &HwmGate::ALL)?;
            }
            ISR_WAIT => {
                self.isr_wait = one_of(ISR_WAIT, value, "controller or none", &IsrWait::ALL)?;
            }
            ISR_EXPAND => {
                self.isr_expand = one_of(ISR_EXPAND, value, "kafka or caught-up", &IsrExpand::ALL)?;
            }
            REPUBLISH => {
                self.republish = one_of(REPUBLISH, value, REPUBLISHES, &Republish::ALL)?;
            }
            _ => _ = LogPolicy::default().with(key, value)?,
        }
        Ok(self)
    }
}

/// Checks that `key` may be set to `value`.
///
/// # Errors
/// As [`TopicConfig::with`].
pub fn validate(key: &str, value: &str) -> Result<(), ConfigError> {
    TopicConfig::unset(None, 0).with(key, value).map(|_| ())
}

/// Parses a value of [`COMPAT`]; `None` for one that this version does not understand.
pub fn compat(value: &str) -> Option<Compat> {
    Compat::ALL.iter().find(|(name, _)| *name == value).map(|&(_, compat)| compat)
}

/// Checks that `key` is supported.
///
/// # Errors
/// [`ConfigError::UnknownKey`].
pub fn validate_key(key: &str) -> Result<(), ConfigError> {
    if all_keys().contains(&key) {
        return Ok(());
    }
    Err(ConfigError::UnknownKey { key: key.to_owned() })
}

fn all_keys() -> Vec<&'static str> {
    KEYS.into_iter().chain(log_policy::KEYS.map(|(key, _)| key)).collect()
}

fn min_isr(value: &str) -> Result<usize, ConfigError> {
    match value.parse::<i32>() {
        Ok(count) if count >= 1 => Ok(usize::try_from(count).unwrap_or(usize::MAX)),
        _ => Err(ConfigError::Value {
            key: MIN_ISR,
            value: value.to_owned(),
            allowed: "a whole number from 1 to 2147483647",
        }),
    }
}

fn one_of<T: Copy>(
    key: &'static str,
    value: &str,
    allowed: &'static str,
    choices: &[(&str, T)],
) -> Result<T, ConfigError> {
    choices
        .iter()
        .find(|(name, _)| *name == value)
        .map(|&(_, meaning)| meaning)
        .ok_or_else(|| ConfigError::Value { key, value: value.to_owned(), allowed })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn aggressive_is_another_name_for_proactive() {
        for name in ["Aggressive", "aggressive"] {
            let config = TopicConfig::unset(None, 2).with(UNCLEAN_RECOVERY, name).unwrap();
            assert_eq!(config.unclean_recovery, UncleanRecovery::Proactive);
        }
    }

    #[test]
    fn a_refused_value_names_key_value_and_what_is_allowed() {
        let message = |key, value| validate(key, value).unwrap_err().to_string();
        for (key, value, allowed) in [
            (HWM_GATE, "off", "kip966, legacy, maximal-isr or soft"),
            (MIN_ISR, "0", "a whole number from 1 to 2147483647"),
            (UNCLEAN_RECOVERY, "None", "Proactive (or Aggressive), Balanced or Manual"),
            (UNCLEAN_ELECTION, "yes", "true or false"),
            (COMPAT, "kafka", "kip or kafka-4.2"),
            (ISR_WAIT, "maybe", "controller or none"),
            (ISR_EXPAND, "never", "kafka or caught-up"),
            (REPUBLISH, "all", REPUBLISHES),
        ] {
            assert_eq!(message(key, value), format!("{key} = {value}: must be {allowed}"));
        }
        assert_eq!(
            message("preallocate", "1"),
            "preallocate: unknown configuration key: allowed are min.insync.replicas, \
             unclean.leader.election.enable, unclean.recovery.strategy, ackmark.compat, \
             ackmark.hwm.gate, ackmark.isr.wait, ackmark.isr.expand, ackmark.remote.wal.republish, \
             retention.ms, retention.bytes, local.retention.ms, segment.bytes, segment.ms, \
             max.message.bytes, flush.messages, flush.ms, cleanup.policy, compression.type, \
             message.timestamp.type"
        );
        let unknown = ConfigError::UnknownKey { key: "preallocate".to_owned() };
        assert_eq!(validate_key("preallocate"), Err(unknown));
    }

    #[test]
    fn every_key_has_a_meaning() {
        let set = [
            (MIN_ISR, "2"),
            (UNCLEAN_ELECTION, "true"),
            (UNCLEAN_RECOVERY, "manual"),
            (HWM_GATE, "legacy"),
            (ISR_WAIT, "none"),
            (ISR_EXPAND, "caught-up"),
            (REPUBLISH, "none"),
            (COMPAT, "kafka-4.2"),
        ]
        .iter()
        .fold(TopicConfig::unset(None, 0), |config, (key, value)| config.with(key, value).unwrap());
        assert_eq!(
            set,
            TopicConfig {
                min_isr: 2,
                unclean_election: true,
                unclean_recovery: UncleanRecovery::Manual,
                hwm_gate: HwmGate::Legacy,
                isr_wait: IsrWait::None,
                isr_expand: IsrExpand::CaughtUp,
                produce_under_min_isr: ProduceUnderMinIsr::Wait,
                republish: Republish::None,
                compat: Some(Compat::Kafka42),
            }
        );
    }

    #[test]
    fn what_is_not_set_follows_from_compat_and_level() {
        use {HwmGate::*, IsrExpand::*, ProduceUnderMinIsr::*};
        let cases = [
            (None, 0, (Legacy, Kafka, Wait)),
            (None, 1, (Kip966, CaughtUp, Fail)),
            (Some(Compat::Kip), 2, (Kip966, CaughtUp, Fail)),
            (Some(Compat::Kafka42), 0, (Kip966, Kafka, Wait)),
            (Some(Compat::Kafka42), 1, (Kip966, Kafka, Wait)),
        ];
        for (compat, level, expected) in cases {
            let unset = TopicConfig::unset(compat, level);
            let found = (unset.hwm_gate, unset.isr_expand, unset.produce_under_min_isr);
            assert_eq!(found, expected, "{compat:?} at level {level}");
        }
    }
}
