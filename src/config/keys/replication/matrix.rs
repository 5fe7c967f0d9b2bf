//! The `[matrix]` table: the keys that a workload varies, and the combinations of their values
//! (cells), each of which is measured separately.

use std::time::Duration;

use serde_json::{Value, json};

use super::cluster::Cluster;
use super::load::{Arrival, FlushTable, Load, Pacing};
use super::preset::Preset;
use crate::config::keys::rebalance::group::Group;
use crate::config::keys::table::{Described, Key, ReadLists, Row, Table, key, name_of};
use crate::config::keys::units::{self, Scalar};
use crate::config::keys::values::{Values, bytes, choice, count, listed, one_of};
use crate::kafka::types::{
    Acks, DurabilityMode, Engine, FetchPipeline, Flush, HwmGate, Idle, IsrExpand, IsrWait,
    LogLayout, Replication, Republish, ServeFollowers, StoreProfile, SystemKind,
};

/// The smallest record value, in bytes. Each value begins with 32 bytes by which a consumer can
/// check its integrity and its place in the sequence.
pub const RECORD_BYTES_MIN: u64 = 32;

/// Declares the keys of the matrix in the order in which cells nest, the last varying fastest.
/// `block` has the preset, the system, the engine and the durability mode, `cluster` the other
/// settings that a cluster is started with, and `cell` those that may differ on one cluster.
macro_rules! matrix {
    (
        block { $($block:tt)* }
        cluster { $($cluster:tt)* }
        cell { $($cell:tt)* }
    ) => {
        matrix!(@cells block { $($block)* } cluster { $($cluster)* } cell { $($cell)* });
        matrix!(@lists $($block)* $($cluster)* $($cell)*);
        matrix!(@started $($block)* $($cluster)*);
    };
    (
        @cells
        block { $( $(#[doc = $bd:literal])+ $block:ident in $bs:ident: $B:ty = $bk:expr; )* }
        cluster { $( $(#[doc = $cd:literal])+ $cluster:ident in $cs:ident: $C:ty = $ck:expr; )* }
        cell {
            $(
                $(#[doc = $doc:literal])+
                $cell:ident $(as $name:literal)? in $list:ident: $T:ty = $key:expr;
            )*
        }
    ) => {
        /// The node settings that a matrix varies, besides preset, engine and durability mode.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub struct ClusterVariant {
            $( $(#[doc = $cd])+ pub $cluster: $C, )*
        }

        /// One combination of the matrix's values, which is measured as a unit.
        #[derive(Clone, Copy, Debug, PartialEq)]
        pub struct Cell {
            /// The cell's position in the matrix, from 0, which identifies it in results.
            pub index: usize,
            $( $(#[doc = $bd])+ pub $block: $B, )*
            /// The cell's cluster settings apart from its preset, system, engine and durability.
            pub cluster: ClusterVariant,
            $( $(#[doc = $doc])+ pub $cell: $T, )*
            /// The consumer group that reads the topic, in an experiment that has one.
            pub group: Option<Group>,
        }

        impl Matrix {
            /// Returns the cell at `index`, which is below [`Matrix::cell_count`].
            pub fn cell(&self, index: usize) -> Cell {
                let mut step = self.cell_count();
                let mut digit = |values: usize| {
                    step /= values;
                    index / step % values
                };
                Cell {
                    index,
                    $( $block: self.$bs[digit(self.$bs.len())], )*
                    cluster: ClusterVariant {
                        $( $cluster: self.$cs[digit(self.$cs.len())], )*
                    },
                    $( $cell: self.$list[digit(self.$list.len())], )*
                    group: None,
                }
            }
        }
    };
    (
        @lists
        $(
            $(#[doc = $doc:literal])+
            $field:ident $(as $name:literal)? in $list:ident: $T:ty = $key:expr;
        )*
    ) => {
        /// The values of each varied key. Every list holds at least one value and none twice.
        #[derive(Clone, Debug, PartialEq)]
        pub struct Matrix {
            $( $(#[doc = $doc])+ pub $list: Vec<$T>, )*
            /// The thresholds of `page-cache-flush`.
            pub flush: Flush,
        }

        impl Matrix {
            $(
                #[doc = concat!("The key of `", stringify!($list), "`.")]
                pub fn $field() -> Key<impl Values<Value = $T>> {
                    $key
                }
            )*

            /// Returns the number of cells, one per combination.
            pub fn cell_count(&self) -> usize {
                1 $( * self.$list.len() )*
            }

            /// Returns whether the matrix lists more than one value for the key `name`.
            pub fn varies(&self, name: &str) -> bool {
                let counts = [$( (name_of!($field $($name)?), self.$list.len()) ),*];
                counts.iter().any(|&(key, count)| key == name && count > 1)
            }

            /// Reads the matrix from `reader`, except for the flush thresholds.
            ///
            /// # Errors
            /// The first value that is not allowed.
            pub fn read<R: ReadLists>(reader: &R) -> Result<Matrix, R::Error> {
                Ok(Matrix {
                    $( $list: reader.several(name_of!($field $($name)?), &Matrix::$field())?, )*
                    flush: FlushTable::plain().flush(),
                })
            }

            /// Returns every key with its value, as stored in a result.
            pub fn described(&self) -> Described {
                let mut described = Described::new();
                $(
                    let known = Matrix::$field().values;
                    let values = self.$list.iter().map(|value| known.described(value));
                    let name = name_of!($field $($name)?);
                    described.insert(name.to_owned(), values.collect::<Vec<_>>().into());
                )*
                described
            }
        }

        impl Table for Matrix {
            const NAME: &'static str = "matrix";
            const KEYS: &'static [&'static str] = &[$( name_of!($field $($name)?) ),*];

            fn rows() -> Vec<Row> {
                vec![$(
                    Row::several(name_of!($field $($name)?), concat!($($doc),+), &Matrix::$field())
                ),*]
            }
        }
    };
    (
        @started
        $(
            $(#[doc = $doc:literal])+
            $field:ident in $list:ident: $T:ty = $key:expr;
        )*
    ) => {
        impl Matrix {
        }
    };
}

matrix! {
    block {
        /// Values of cluster.preset to compare.
        preset in presets: Preset = Cluster::preset();
        /// The system under test: ackmark, or Apache Kafka, which `ackmark fetch-kafka` downloads.
        system in systems: SystemKind = key(SystemKind::Ackmark, choice(&SystemKind::ALL));
        /// The I/O engines of the brokers' event loops.
        engine in engines: Engine = Cluster::engine();
        /// How a replica stores a record before acknowledging it.
        durability in durabilities: DurabilityMode = key(DurabilityMode::PageCache, Modes);
    }
    cluster {
        /// Values of cluster.fetch_pipeline to compare.
        fetch_pipeline in fetch_pipelines: FetchPipeline = Cluster::fetch_pipeline();
        /// Values of cluster.serve_followers to compare.
        serve_followers in serve_followers: ServeFollowers = Cluster::serve_followers();
        /// Values of cluster.commit_pipeline_depth to compare.
        commit_pipeline_depth in commit_pipeline_depths: usize = Cluster::commit_pipeline_depth();
        /// Values of cluster.commit_delay to compare.
        commit_delay in commit_delays: Duration = Cluster::commit_delay();
        /// Values of cluster.replication to compare.
        replication in replications: Replication = Cluster::replication();
        /// Values of cluster.upload_interval to compare.
        upload_interval in upload_intervals: Duration = Cluster::upload_interval();
        /// Values of cluster.store_profile to compare.
        store_profile in store_profiles: StoreProfile = Cluster::store_profile();
        /// Values of cluster.shards to compare.
        shards in shards: usize = Cluster::shards();
        /// Values of cluster.idle to compare.
        idle in idles: Idle = Cluster::idle();
        /// Values of cluster.idle_partitions to compare.
        idle_partitions in idle_partitions: u32 = Cluster::idle_partitions();
        /// Values of cluster.log_layout to compare.
        log_layout in log_layouts: LogLayout = Cluster::log_layout();
        /// Values of cluster.zone_rtt to compare.
        zone_rtt in zone_rtts: Duration = Cluster::zone_rtt();
    }
    cell {
        /// The min-ISR gate: whether the high watermark advances only while the ISR has min ISR
        /// members, as KIP-966 requires, and which ISR is counted.
        hwm_gate in hwm_gates: HwmGate = key(HwmGate::Kip966, choice(&HwmGate::ALL));
        /// Whether a leader waits for the controller to commit an ISR change.
        isr_wait in isr_waits: IsrWait = key(IsrWait::Controller, choice(&IsrWait::ALL));
        /// The rule by which a follower may rejoin the ISR. The default depends on election.compat
        /// and election.elr_level.
        isr_expand in isr_expands: IsrExpand = key(IsrExpand::CaughtUp, choice(&IsrExpand::ALL));
        /// Values of cluster.republish to compare.
        republish in republishes: Republish = Cluster::republish();
        /// The number of partitions of the cell's topic.
        partitions in partitions: u32 = key(1, count(1..=10_000));
        /// Values of load.connections to compare.
        connections in connections: usize = Load::connections();
        /// Values of load.idempotent to compare.
        idempotent in idempotents: bool = Load::idempotent();
        /// The size of each record's value. A record must fit into cluster.message_bytes_max.
        record_bytes in record_bytes: usize = key(1_024, bytes(RECORD_BYTES_MIN..=64 << 20));
        /// The records per second over all partitions, such as "2k/s", or a percentage of the
        /// highest sustained rate, such as "80%". A rate in bytes, such as "10MB/s", is divided by
        /// record_bytes, which must then have one value. It applies only with load.mode = "open".
        pacing as "rate" in pacings: Pacing = key(RATE, Rates);
        /// The acknowledgement that the producer waits for (acks): none, the leader's, or that of
        /// all in-sync replicas.
        acks in acks: Acks = key(Acks::All, AcksChoice);
    }
}

/// The default rate.
const RATE: Pacing = Pacing::Open { rate_per_s: 1_000, arrival: Arrival::Uniform };

/// Parses open-loop rates. Another key sets the arrival process.
struct Rates;

impl Values for Rates {
    type Value = Pacing;

    fn read(&self, written: &Scalar) -> Result<Pacing, String> {
        let arrival = Arrival::Uniform;
        match units::share(written) {
            Some(percent) => {
                percent.map(|percent| Pacing::Share { percent, saturation_per_s: None, arrival })
            }
            None => {
                units::workload_rate(written).map(|rate_per_s| Pacing::Open { rate_per_s, arrival })
            }
        }
    }

    fn write(&self, value: &Pacing) -> Scalar {
        Scalar::Text(match *value {
            Pacing::Open { rate_per_s, .. } => format!("{rate_per_s}/s"),
            Pacing::Share { percent, .. } => format!("{percent}%"),
            Pacing::Closed | Pacing::Max => String::new(),
        })
    }

    fn schema(&self) -> Value {
        let pattern = "^([0.]*[1-9][0-9_.]* ?([kKMG]?(/s)?|([kKMG]i?)?(B|bit)/s)\
                       |0*([1-9][0-9]?|1[0-9][0-9]|200)%)$";
        let most = units::RATE_MAX;
        json!({ "type": ["string", "integer"], "pattern": pattern, "minimum": 1, "maximum": most })
    }

    fn allowed(&self) -> String {
        "`1/s` to `1G/s`, `1%` to `200%`".to_owned()
    }
}

/// Parses `acks` as Kafka accepts it: in quotes or as a number, with -1 for `all`.
struct AcksChoice;

impl Values for AcksChoice {
    type Value = Acks;

    fn read(&self, written: &Scalar) -> Result<Acks, String> {
        let names = [("0", Acks::None), ("1", Acks::Leader), ("all", Acks::All)];
        units::choice(&[("-1", Acks::All)])(written).or_else(|_| units::choice(&names)(written))
    }

    fn write(&self, value: &Acks) -> Scalar {
        Scalar::Text(value.to_string())
    }

    fn schema(&self) -> Value {
        json!({ "enum": [0, 1, -1, "0", "1", "-1", "all"] })
    }

    fn allowed(&self) -> String {
        listed(["0", "1", "all"].into_iter())
    }
}

/// Parses durability modes. Other keys set the thresholds of `page-cache-flush`.
pub struct Modes;

impl Modes {
    fn all() -> [DurabilityMode; 6] {
        [
            DurabilityMode::PageCache,
            DurabilityMode::PageCacheFlush(FlushTable::plain().flush()),
            DurabilityMode::Fsync,
            DurabilityMode::Direct,
            DurabilityMode::DirectFsync,
            DurabilityMode::DirectDsync,
        ]
    }
}

impl Values for Modes {
    type Value = DurabilityMode;

    fn read(&self, written: &Scalar) -> Result<DurabilityMode, String> {
        units::choice(&Modes::all().map(|mode| (mode.name(), mode)))(written)
    }

    fn write(&self, value: &DurabilityMode) -> Scalar {
        Scalar::Text(value.name().to_owned())
    }

    fn schema(&self) -> Value {
        one_of(Modes::all().map(DurabilityMode::name).into_iter())
    }

    fn allowed(&self) -> String {
        listed(Modes::all().map(DurabilityMode::name).into_iter())
    }
}
