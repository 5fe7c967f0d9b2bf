//! The reason that accompanies a metric's verdict or the regression gate's decision on it.

use std::fmt;

use serde::{Serialize, Serializer};

/// Why a metric has no verdict, or why its verdict should be doubted. JSON holds only its text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The metric is a rate whose confidence interval lacks the error of the saturation search.
    OneSearch,
    /// An explanation on which no decision depends.
    Note(String),
}

impl Reason {
    /// Returns the text that is shown to the user.
    pub fn text(&self) -> &str {
        match self {
            Reason::OneSearch => {
                "the rate is a percentage of the saturation rate, which each run measures only once"
            }
            Reason::Note(text) => text,
        }
    }

    pub(crate) fn note(text: impl Into<String>) -> Reason {
        Reason::Note(text.into())
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.text())
    }
}

impl Serialize for Reason {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.text())
    }
}
