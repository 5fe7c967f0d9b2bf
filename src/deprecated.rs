//! Public paths of release 1722c1f that have since moved or been replaced.
//!
//! This module is outside the import table: an old path may lead to a module that its old parent
//! must not use. Nothing in the crate calls it. `docs/upgrading.md` lists the successors.

use crate::analysis::results::schema::Latency;
use crate::cluster::sim::Options;
use crate::config::workload::{Arrival, CommitRouteChoice, Retry};
use crate::kafka::protocol::controller::Quirks;
use crate::kafka::protocol::metadata::{BrokerRegistration, Endpoint};
use crate::kafka::types::UncleanRecovery;
use crate::kafka::wire::ApiKey;

pub use crate::load::client::workbench::{Workbench, WorkbenchError};

/// Re-exported by [`crate::cluster::node`].
pub(crate) mod node {
    /// The blocking client.
    #[deprecated(note = "use `client::blocking`")]
    pub mod client {
        pub use crate::load::client::blocking::{Client, ClientError};
    }

    /// Metrics over HTTP.
    #[deprecated(note = "use `measure::exporter` and `measure::threads`")]
    pub mod exporter {
        pub use crate::runtime::measure::exporter::spawn;
        pub use crate::runtime::measure::threads::stand_back;
    }

    /// Leader changes from the metadata log.
    #[deprecated(note = "use `client::leadership`")]
    pub mod leadership {
        use std::net::SocketAddr;
        use std::sync::atomic::AtomicBool;

        use crate::load::client::leadership::{self, Heard};
        use crate::runtime::measure::failover::Decision;

        /// Reports every decision about the first partition of `topic` until `stop` is set. If the
        /// metadata log is unreadable, prints the reason to standard error and returns.
        pub fn watch(
            controllers: &[SocketAddr],
            topic: &str,
            stop: &AtomicBool,
            report: &mut dyn FnMut(Decision, Option<SocketAddr>),
        ) {
            let mut decisions = |heard| {
                if let Heard::Decision(decision, leader) = heard {
                    report(decision, leader);
                }
            };
            if let Err(error) = leadership::watch(controllers, topic, stop, &mut decisions) {
                eprintln!("stopped watching the leaders of {topic}: {error}");
            }
        }
    }
}

fn name_in<T: PartialEq>(names: &[(&'static str, T)], value: &T) -> &'static str {
    names.iter().find(|(_, named)| named == value).map_or("", |(name, _)| name)
}

impl Arrival {
    /// As written in a workload.
    #[deprecated(note = "use `Arrival::ALL`")]
    pub fn name(self) -> &'static str {
        name_in(&Arrival::ALL, &self)
    }
}

impl Retry {
    /// As written in a workload.
    #[deprecated(note = "use `Retry::ALL`")]
    pub fn name(self) -> &'static str {
        name_in(&Retry::ALL, &self)
    }
}

impl CommitRouteChoice {
    /// As written in a workload.
    #[deprecated(note = "use `CommitRoute::name`")]
    pub fn name(self) -> &'static str {
        match self {
            CommitRouteChoice::ByMode => "by-mode",
            CommitRouteChoice::Fixed(route) => route.name(),
        }
    }
}

impl BrokerRegistration {
    /// The endpoint of this listener, or else the first one.
    #[deprecated(note = "use the field `endpoints`")]
    pub fn endpoint(&self, listener: &str) -> Option<&Endpoint> {
        self.endpoints.iter().find(|endpoint| endpoint.name == listener).or(self.endpoints.first())
    }
}

impl Latency {
    /// How many samples the percentile `name` needs; `None` if it is present.
    #[deprecated(note = "use `events_needed`")]
    pub fn samples_needed(&self, name: &str) -> Option<u64> {
        self.events_needed(name)
    }
}

impl ApiKey {
    /// The first version with compact lengths and tagged fields.
    #[deprecated(note = "use `is_flexible`")]
    pub fn flexible_from(self) -> i16 {
        (0..i16::MAX).find(|version| self.is_flexible(*version)).unwrap_or(i16::MAX)
    }
}

impl Options {
    /// The topic's effective unclean recovery strategy.
    #[deprecated(note = "use the fields `unclean_recovery` and `unclean_election`")]
    pub fn strategy(&self) -> UncleanRecovery {
        self.unclean_recovery.unwrap_or(UncleanRecovery::of_unclean_election(self.unclean_election))
    }

    /// Where the controller follows Kafka rather than the KIP.
    #[deprecated(note = "use `controller.quirks`")]
    pub fn quirks(&self) -> Quirks {
        self.controller.quirks
    }
}
