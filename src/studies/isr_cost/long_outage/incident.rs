//! The kinds of incident that the long outage can be, and their names.

use serde::{Deserialize, Serialize};

/// What happens to the brokers during the long outage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Incident {
    /// Enough followers get SIGSTOP for the ISR to fall below min ISR. One broker leads all
    /// partitions
    #[default]
    Freeze,
    /// One broker is shut down cleanly, and started again
    Restart,
    /// One broker gets SIGKILL, and is started again
    Crash,
    /// One broker writes a fifth as fast as the load, even into the page cache
    SlowDisk,
}

impl Incident {
    pub(crate) const ALL: [Incident; 4] =
        [Incident::Freeze, Incident::Restart, Incident::Crash, Incident::SlowDisk];
    /// The incidents that are measured unless the user names some.
    pub(crate) const DEFAULT: [Incident; 2] = [Incident::Freeze, Incident::Restart];

    /// Returns the name that `--incident` takes.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Incident::Freeze => "freeze",
            Incident::Restart => "restart",
            Incident::Crash => "crash",
            Incident::SlowDisk => "slow-disk",
        }
    }

    /// Returns the noun for this incident in a sentence.
    pub(crate) fn noun(self) -> &'static str {
        if self == Incident::SlowDisk { "slow disk" } else { self.name() }
    }

    /// Returns what `count` brokers do in this incident, such as `freeze`.
    pub(super) fn verb(self, count: u32) -> &'static str {
        match self {
            Incident::Freeze if count == 1 => "freezes",
            Incident::Freeze => "freeze",
            Incident::Restart => "restarts",
            Incident::Crash => "crashes",
            Incident::SlowDisk => "has a slow disk",
        }
    }

    /// Returns who is affected if the incident hits `count` brokers, such as `two followers`.
    pub(super) fn subject(self, count: u32) -> String {
        match (self, count) {
            (Incident::Freeze, 1) => "one follower".to_owned(),
            (Incident::Freeze, 2) => "two followers".to_owned(),
            (Incident::Freeze, _) => format!("{count} followers"),
            _ => "one broker".to_owned(),
        }
    }

    /// Returns a clause such as `two followers freeze`.
    pub(crate) fn clause(self, count: u32) -> String {
        format!("{} {}", self.subject(count), self.verb(count))
    }
}
