//! A user's producers and brokers, as a verdict's flags and properties files describe them.
//!
//! It is part of the verdict's need. The workloads, the judge, the screen and the dry run derive from it.

pub(crate) mod brokers;
pub(crate) mod keys;
pub(crate) mod producers;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::brokers::Flushing;
use self::producers::Producers;

/// What is said of a `--producer-config` under [`Setup::uses_defaults`], after its name.
pub(crate) const USES_DEFAULTS: &str = "sets nothing that a verdict applies, so the producers' defaults \
    are used wherever no flag or --command-config gives a value";

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct Setup {
    pub(crate) producers: Producers,
    /// Set if the brokers sync now and then, but not every record.
    pub(crate) flushing: Option<Flushing>,
    /// The properties that would change the verdict, but could not be applied as they stand.
    pub(crate) unapplied: Vec<String>,
    /// Whether `--producer-config` named a file without a key that a verdict applies, such as an empty one.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) uses_defaults: bool,
}
