//! Describes a user's producers and brokers, as given by the flags and properties files of a
//! verdict: a run that judges whether the requirement in `--need` is met.
//!
//! This setup is part of the requirement that a verdict checks. The workloads, the evaluation, the
//! summary and the dry run derive from it.

pub(crate) mod brokers;
pub(crate) mod keys;
pub(crate) mod producers;
pub(crate) mod unmodelled;

use serde::{Deserialize, Serialize};

use self::brokers::Flushing;
use self::producers::Producers;
use self::unmodelled::ProducerLimit;
use super::difference::Differences;

/// The message that follows the name of a `--producer-config` file if none of the file's keys is
/// one that ackmark applies to its producers (see [`Setup::uses_defaults`]).
pub(crate) const USES_DEFAULTS: &str = "sets nothing that a verdict applies, so the producers' defaults \
    are used wherever no flag or --command-config gives a value";

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub(crate) struct Setup {
    /// The settings of the user's producers.
    pub(crate) producers: Producers,
    /// The brokers' flush thresholds, if they sync periodically but not after every record.
    pub(crate) flushing: Option<Flushing>,
    /// The properties that were not applied, other than those in `differences`.
    pub(crate) unapplied: Vec<String>,
    /// The properties that can change the verdict but cannot be applied, and the user's waivers.
    #[serde(skip_serializing_if = "Differences::is_empty")]
    pub(crate) differences: Differences,
    /// The producers' timeouts and queue limits. A run that reaches one is inconclusive.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) limits: Vec<ProducerLimit>,
    /// Whether `--producer-config` named a file without a key that a verdict applies, such as an empty one.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) uses_defaults: bool,
}
