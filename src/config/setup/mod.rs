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

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct Setup {
    pub(crate) producers: Producers,
    /// Set if the brokers sync now and then, but not every record.
    pub(crate) flushing: Option<Flushing>,
    /// The properties that would change the verdict, but could not be applied as they stand.
    pub(crate) unapplied: Vec<String>,
}
