//! The keys of `[cluster]` that were added after the fields of [`Cluster`] were released.
//!
//! Programs may build or destructure a `Cluster` in full, so it cannot gain a field, not even a
//! private one. These keys are therefore stored in its one opaque member, [`Zones`], and read
//! through [`Cluster::later_settings`]. A new key is one row below. The parser, the schema, the
//! reference and results derive from that row, and a key at its default does not start a new series
//! in a history.

#![allow(dead_code, reason = "`keys!` also declares what only node files need")]

use std::sync::LazyLock;
use std::time::Duration;

use serde_json::Value;

use super::cluster::Cluster;
use super::later_load::LaterLoad;
use super::preset::{PRESET, Preset};
use super::zones::Zones;
use crate::config::keys::table::{Row, Table, key, keys};
use crate::config::keys::units::{Scalar, show_duration};
use crate::config::keys::values::{Values, choice, count, time, words};
use crate::kafka::types::{Engine, EngineKind, GroupCommit, WriteBack};

const ROUND_TRIP_MAX: Duration = Duration::from_secs(1);

keys! {
    /// The keys of `[cluster]` that are not fields of [`Cluster`].
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct LaterSettings in "cluster" {
        /// A set of defaults for other keys. With default, brokers replicate as Kafka does, except
        /// that waiting appends share a sync, segments are smaller and metadata_append_linger is 0.
        /// With fast, they use faster settings that keep each durability mode's guarantees and help
        /// the synced modes most. Keys that the workload sets override the preset.
        preset: Preset = key(Preset::Default, choice(&Preset::ALL));
        /// The round-trip time that is added to every connection between zones. Without zones, each
        /// broker is its own zone.
        zone_rtt: Duration = key(Duration::ZERO, RoundTrip);
        /// The most by which each emulated round trip is randomly shorter or longer; at most the
        /// shortest of zone_rtt and controller_rtt that is not 0.
        zone_jitter: Duration = key(Duration::ZERO, RoundTrip);
        /// The zone of the load generator under zone_rtt; own means a zone without brokers. It
        /// defaults to the first of zones, or to own if there are none.
        driver_zone: String = key(String::new(), words("one of zones (without them `broker-1`, …), or `own`"));
        /// The round-trip time that is added between brokers and controllers. With 0, zone_rtt
        /// applies.
        controller_rtt: Duration = key(Duration::ZERO, RoundTrip);
        /// The local.retention.ms of the cells' topics, which matters only under the remote WAL
        /// with republish = "comprehensive". A new leader that uploads its log again because a
        /// bucket is lost then skips segments older than this. No segment is deleted.
        local_retention: Option<Duration> = key(None, super::storage::TimeLimit);
        /// Above 1, a leader streams records to a follower without waiting for its next fetch. The
        /// bytes in flight are then limited to this number times replica_fetch_bytes_max. It needs
        /// fetch_pipeline = "pipelined", and does not apply to the remote WAL.
        fetch_depth: usize = key(1, count(1..=1_024));
        /// How much a commit group (the appends that share a sync) may hold. With bounded, it is
        /// one write of at most about 1 MiB. With whole, it takes all of a partition's waiting
        /// appends to one segment, in up to 16 writes.
        group_commit: GroupCommit = key(GroupCommit::Bounded, choice(&GroupCommit::ALL));
        /// When the segments of the page-cache mode are written to the disk. With at-roll, they are
        /// synced when they roll, as in Kafka. With paced, write-back also follows the appends
        /// closely, so that this sync has little left to do.
        write_back: WriteBack = key(WriteBack::AtRoll, choice(&WriteBack::ALL));
    }
    besides {
        /// The engines that `cluster.engine` or `matrix.engine` names; empty if neither is set.
        engines: Vec<Engine> = Vec::new();
        /// The presets that `matrix.preset` lists, if there is more than one.
        presets: Vec<Preset> = Vec::new();
        /// The presets' keys that the workload sets itself.
        preset_overrides: Vec<&'static str> = Vec::new();
        /// The keys of `[load]` that are not fields of `Load`.
        load: LaterLoad = LaterLoad::plain();
    }
}

/// The keys of `[matrix]` that are not fields of [`Matrix`](super::matrix::Matrix).
pub(crate) struct LaterMatrix;

impl Table for LaterMatrix {
    const NAME: &'static str = "matrix";
    const KEYS: &'static [&'static str] = &[PRESET];

    fn rows() -> Vec<Row> {
        vec![Row::several(PRESET, "Values of cluster.preset to compare.", &LaterSettings::preset())]
    }
}

static DEFAULTS: LazyLock<LaterSettings> = LazyLock::new(LaterSettings::plain);

/// The storage of a [`LaterSettings`]. It is empty while every key has its default, so that a
/// constant can be built without repeating the defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Holder(Option<Box<LaterSettings>>);

impl Holder {
    pub(super) const EMPTY: Holder = Holder(None);

    pub(super) fn get(&self) -> &LaterSettings {
        self.0.as_deref().unwrap_or(&DEFAULTS)
    }
}

impl Cluster {
    /// Returns the keys of `[cluster]` that are not fields of this struct. `matrix.zone_rtt` may
    /// give a cell another `zone_rtt` than the one returned here.
    pub(crate) fn later_settings(&self) -> &LaterSettings {
        self.zones.later.get()
    }

    pub(crate) fn set_later_settings(&mut self, settings: LaterSettings) {
        self.zones.later = Holder((settings != *DEFAULTS).then(|| Box::new(settings)));
    }

    pub(crate) fn set_engines(&mut self, engines: &[Engine]) {
        let engines = engines.to_vec();
        self.set_later_settings(LaterSettings { engines, ..self.later_settings().clone() });
    }

    /// Returns the exact I/O engine for entry `position` of `Matrix::engines`. `kind` is that
    /// entry, which does not tell `uring` from `epoll`.
    pub(crate) fn engine_at(&self, position: usize, kind: EngineKind) -> Engine {
        Engine::of(kind, self.later_settings().engines.get(position).copied())
    }

    /// Replaces the zones, but keeps the [`LaterSettings`] that are stored inside them. An
    /// assignment to the field would reset those.
    pub(crate) fn set_zones(&mut self, zones: Zones) {
        let replaced = std::mem::replace(&mut self.zones, zones);
        self.zones.later = replaced.later;
    }
}

struct RoundTrip;

impl Values for RoundTrip {
    type Value = Duration;

    fn read(&self, written: &Scalar) -> Result<Duration, String> {
        match time().read(written)? {
            duration if duration <= ROUND_TRIP_MAX => Ok(duration),
            _ => Err(format!("must be {}", self.allowed())),
        }
    }

    fn write(&self, value: &Duration) -> Scalar {
        time().write(value)
    }

    fn schema(&self) -> Value {
        time().schema()
    }

    fn allowed(&self) -> String {
        format!("0 to {}", show_duration(ROUND_TRIP_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_settings_outlive_a_change_of_zones_and_their_defaults_leave_no_trace() {
        let mut cluster = Cluster::plain();
        cluster.set_later_settings(LaterSettings::plain());
        assert_eq!(cluster.zones, Zones::NONE);
        let local_retention = Some(Duration::from_secs(3));
        cluster.set_later_settings(LaterSettings { local_retention, ..LaterSettings::plain() });
        cluster.set_zones(Zones::of_hosts(vec!["a".to_owned()], "b".to_owned()));
        assert_eq!(cluster.zones.home(), Some("b"));
        assert_eq!(cluster.later_settings().local_retention, local_retention);
    }
}
