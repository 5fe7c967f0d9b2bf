//! The settings of a run, all drawn from its seed (swarm testing). Runs that omit some faults find
//! bugs that a constant mix of all faults would hide.

use std::collections::BTreeMap;
use std::time::Duration;

use super::clients::Payloads;
use super::faults::{CHANGES, CUTS, Fault};
use super::invariants::Promises;
use super::io::Address;
use super::random::Random;
use super::retention::Limits;
use crate::config::node::{BrokerConfig, LogConfig};
use crate::kafka::protocol::controller::{Compat, Quirks, Settings as ControllerSettings};
use crate::kafka::types::{
    DurabilityMode, FetchPipeline, HwmGate, IsrExpand, IsrWait, Replication, Republish,
    ServeFollowers, UncleanRecovery,
};

/// The cluster id of all simulated brokers.
const CLUSTER: &str = "simulated";
/// The number of controllers.
pub const VOTERS: u8 = 2;

/// The family of settings from which a run is drawn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Profile {
    /// Settings under which KIP-966 promises that committed records survive.
    Kip966,
    /// Any settings. Only the invariants that hold in every mode are checked.
    Anything,
    /// `hwm.gate = legacy` with ELR on. KIP-966's guarantees are still checked, to show how they
    /// break.
    LegacyGate,
    /// ELR off, as before KIP-966. The KIP's guarantees are still checked, to show how they break.
    ElrOff,
    /// `isr.wait = none`. KIP-966's guarantees are still checked, to show how they break.
    NoIsrWait,
    /// Settings change under load with `compat = kafka-4.2`. KIP-966's guarantees are still
    /// checked, to show how they break.
    ShippedSettings,
    /// As `Kip966`, but records are replicated through object storage (the remote WAL).
    RemoteWal,
    /// A separate simulation of a consumer group, with its own options.
    Groups,
    /// Brokers take roles before their own registration is applied. KIP-966's guarantees are still
    /// checked, to show how they break.
    EarlyRoles,
    /// As `Kip966`, but with the real storage code on simulated disks instead of model logs.
    Storage,
    /// The settings of `preset = "fast"`, applied to `Storage` for even seeds and to `Kip966` for
    /// odd ones.
    Fast,
}

impl Profile {
    /// All profiles by name.
    pub const ALL: [(&'static str, Profile); 11] = [
        ("kip966", Profile::Kip966),
        ("anything", Profile::Anything),
        ("legacy-gate", Profile::LegacyGate),
        ("elr-off", Profile::ElrOff),
        ("no-isr-wait", Profile::NoIsrWait),
        ("shipped-settings", Profile::ShippedSettings),
        ("remote-wal", Profile::RemoteWal),
        ("groups", Profile::Groups),
        ("early-roles", Profile::EarlyRoles),
        ("storage", Profile::Storage),
        ("fast", Profile::Fast),
    ];

    /// Returns the profile's name on the command line.
    pub fn name(self) -> &'static str {
        Profile::ALL[self as usize].0
    }

    /// Returns the profile from which the replication settings, faults and clients are drawn.
    pub(super) fn base(self) -> Profile {
        match self {
            Profile::Storage | Profile::Fast => Profile::Kip966,
            other => other,
        }
    }

    /// Returns whether the run of `seed` uses the real storage code instead of model logs.
    pub(super) fn has_storage(self, seed: u64) -> bool {
        self == Profile::Storage || self == Profile::Fast && seed.is_multiple_of(2)
    }
}

/// The settings of one simulated run: its cluster, replication rules, network, faults and clients.
#[derive(Clone, Debug)]
pub struct Options {
    /// The number of brokers. Initially, each has a replica of every partition.
    pub broker_count: usize,
    /// The number of partitions.
    pub partition_count: usize,
    /// The initial `min.insync.replicas`.
    pub min_isr: usize,
    /// The min-ISR gate, which decides when the high watermark may advance; `None` derives it from
    /// the compatibility mode and the ELR feature level.
    pub hwm_gate: Option<HwmGate>,
    /// Whether a leader waits for the controller to commit an addition to the ISR before it counts
    /// the addition as committed (`isr.wait`).
    pub isr_wait: IsrWait,
    /// The rule by which followers rejoin the ISR.
    pub isr_expand: IsrExpand,
    /// Which records a new leader uploads to object storage again under the remote WAL.
    pub republish: Republish,
    /// `unclean.leader.election.enable`.
    pub unclean_election: bool,
    /// `unclean.recovery.strategy`, unless it follows from `unclean_election`.
    pub unclean_recovery: Option<UncleanRecovery>,
    /// The controllers' settings.
    pub controller: ControllerSettings,
    /// The configuration of every broker, apart from its identity. Model logs interpret byte limits
    /// as batch counts.
    pub broker: BrokerConfig,
    /// The timeout after which a broker tries another controller.
    pub controller_silence_max: Duration,
    /// The time after which an unanswered request counts as lost.
    pub call_timeout: Duration,
    /// The network's delays and failure rates.
    pub network: NetworkOptions,
    /// The kinds and rates of faults.
    pub faults: FaultOptions,
    /// The clients' rates and settings.
    pub clients: ClientOptions,
    /// The guarantees that must hold under these settings.
    pub promises: Promises,
    /// The virtual time for which faults and load continue.
    pub duration: Duration,
}

/// Network delays and failure rates.
#[derive(Clone, Copy, Debug, Default)]
pub struct NetworkOptions {
    /// The longest delay of a normal frame.
    pub delay_max: Duration,
    /// The longest delay of a slow frame, which also delays the frames behind it.
    pub slow_delay_max: Duration,
    /// The fraction of frames that are slow, per mille.
    pub slow_per_mille: usize,
    /// The fraction of frames that break their connection, per mille.
    pub break_per_mille: usize,
    /// The fraction of object store requests that fail, per mille. A failed PUT may still take
    /// effect.
    pub store_fails_per_mille: usize,
}

/// The kinds and rates of a run's faults.
#[derive(Clone, Debug)]
pub struct FaultOptions {
    /// The relative frequency of each fault.
    pub weights: BTreeMap<Fault, usize>,
    /// The longest pause between two faults.
    pub pause_max: Duration,
    /// The lowest ELR feature level that the operator sets.
    pub level_min: i16,
    /// The longest time until a stopped process starts again, or a cut link is restored.
    pub outage_max: Duration,
    /// The most brokers that may be recovering from an unclean shutdown at once.
    pub unclean_limit: usize,
    /// Whether brokers take leader and follower roles before they have applied their own
    /// registration.
    pub early_roles: bool,
    /// Whether the elections that the operator requests always name the new leader (designated
    /// elections).
    pub designates: bool,
}

impl FaultOptions {
    /// Returns whether `fault` can occur in this run.
    pub fn has(&self, fault: Fault) -> bool {
        self.weights.get(&fault).is_some_and(|&weight| weight > 0)
    }

    pub(super) fn weigh(&mut self, faults: &[Fault], weight: usize) {
        self.weights.extend(faults.iter().map(|&fault| (fault, weight)));
    }
}

/// The rates and settings of a run's clients.
#[derive(Clone, Copy, Debug)]
pub struct ClientOptions {
    /// The longest pause between two produce requests.
    pub produce_pause_max: Duration,
    /// The fraction of produce requests with `acks=all`, per mille. The others use `acks=1`.
    pub acks_all_per_mille: usize,
    /// The fraction of requests that go to a random broker instead of the leader, per mille.
    pub misdirected_per_mille: usize,
    /// The longest pause between two fetches of a consumer.
    pub consume_pause_max: Duration,
    /// The number of idempotent producers.
    pub idempotent_producers: usize,
    /// The longest pause between two sends of an idempotent producer.
    pub retry_pause_max: Duration,
    /// The topic's retention limits.
    pub retention: Limits,
    /// The record payloads; with `None` a record holds only its number.
    pub payloads: Option<Payloads>,
}

const MS: fn(u64) -> Duration = Duration::from_millis;

impl Options {
    /// Draws the options of a run.
    pub fn draw(random: &mut Random, profile: Profile) -> Options {
        let profile = profile.base();
        let broker_count = random.pick(&[3, 3, 3, 3, 4, 5]);
        let anything = profile == Profile::Anything;
        let drawn_min_isr = random.pick(&[2, 2, 2, 2, 3, 1]);
        let min_isr = if anything { drawn_min_isr } else { drawn_min_isr.max(2) };
        let is_lucky = random.chance(500);
        let mut options = Options {
            broker_count,
            partition_count: random.pick(&[1, 1, 2, 3]),
            min_isr,
            hwm_gate: Some(HwmGate::Kip966),
            isr_wait: IsrWait::Controller,
            isr_expand: random.pick(&[IsrExpand::Kafka, IsrExpand::CaughtUp]),
            republish: Republish::Minimal,
            unclean_election: false,
            unclean_recovery: random.pick(&[
                None,
                Some(UncleanRecovery::Balanced),
                Some(UncleanRecovery::Manual),
            ]),
            controller: ControllerSettings {
                elr_level: random.pick(&[1, 2, 2]),
                unclean_recovery_manager: random.chance(850),
                quirks: Quirks::of(random.pick(&[Compat::Kip, Compat::Kip, Compat::Kafka42])),
                unclean_election_interval: MS(1_000),
                ..ControllerSettings::new(CLUSTER.to_owned(), MS(500))
            },
            broker: broker_config(random),
            controller_silence_max: random.between(MS(600), MS(1_000)),
            call_timeout: random.between(MS(120), MS(250)),
            network: network_options(random),
            faults: fault_options(random, if is_lucky { min_isr - 1 } else { broker_count }),
            clients: client_options(random),
            promises: Promises { kip966: true, lossless: false, elr_outlives_min_isr: false },
            duration: random.between(MS(3_000), MS(8_000)),
        };
        options.apply_profile(random, profile);
        options.derive_promises();
        // These are drawn last, so that they do not change the earlier draws of a seed.
        options.clients.idempotent_producers = random.pick(&[0, 1, 3]);
        options.clients.retry_pause_max = random.between(MS(5), MS(40));
        if profile == Profile::RemoteWal {
            let [plain, drawn] = [Republish::Minimal, random.pick(&Republish::ALL).1];
            options.republish = random.pick(&[plain, drawn, drawn]);
            if options.republish.needs_topic() {
                options.broker.replication = Replication::RemoteWalTopic;
            }
        }
        if matches!(profile, Profile::Kip966 | Profile::Anything) {
            options.add_replacements(random);
        }
        if matches!(profile, Profile::Kip966 | Profile::Anything | Profile::RemoteWal) {
            options.clients.retention = Limits::draw(random);
        }
        options
    }

    /// Sets the guarantees to be checked (`promises`) that follow from the other options.
    pub(super) fn derive_promises(&mut self) {
        self.promises.elr_outlives_min_isr = self.has_quirks_of(Compat::Kafka42);
        // With synced logs, even an unclean election loses nothing: it picks the last leader (ELR
        // level 1) or the best log of the eligible replicas.
        self.promises.lossless = self.broker.log.durability.is_synced()
            && (self.controller.elr_level == 1 || self.inspects_logs())
            && self.promises.kip966
            && !CHANGES.iter().any(|&change| self.faults.has(change));
    }

    /// Enables disk replacement, topic recreation, read errors and late requests, each in some
    /// runs.
    fn add_replacements(&mut self, random: &mut Random) {
        self.faults.weigh(&[Fault::TopicRecreation], random.pick(&[0, 0, 0, 1]));
        self.faults.weigh(&[Fault::ReadError], random.pick(&[0, 0, 2]));
        self.faults.weigh(&[Fault::LateAlterPartition], random.pick(&[0, 0, 3]));
        // ELR feature level 0 does not tolerate a lost disk, just as it tolerates no unclean
        // shutdown.
        if self.faults.level_min > 0 {
            self.faults.weigh(&[Fault::DiskReplacement], random.pick(&[0, 0, 1, 2]));
        }
    }

    /// Applies the profile's deviations from KIP-966.
    fn apply_profile(&mut self, random: &mut Random, profile: Profile) {
        match profile {
            Profile::Kip966 if self.has_quirks_of(Compat::Kip) && random.chance(500) => {
                self.change_settings(random);
            }
            Profile::Kip966 | Profile::Groups | Profile::Storage | Profile::Fast => {}
            Profile::RemoteWal => {
                let ways = [Replication::RemoteWal, Replication::RemoteWalTopic];
                self.broker.replication = random.pick(&ways);
                self.broker.upload_interval = random.between(MS(1), MS(30));
                self.broker.upload_eager = random.chance(300);
                self.network.store_fails_per_mille = random.pick(&[0, 20, 300]);
            }
            Profile::ShippedSettings => {
                self.controller.quirks = Quirks::of(Compat::Kafka42);
                self.change_settings(random);
            }
            Profile::LegacyGate => {
                self.hwm_gate = Some(HwmGate::Legacy);
                self.faults.weigh(&[Fault::CleanStop], 1);
                self.faults.weigh(&CUTS, 2);
                self.faults.pause_max = MS(200);
                self.network.slow_per_mille = 60;
            }
            Profile::EarlyRoles => self.faults.early_roles = true,
            Profile::ElrOff => self.controller.elr_level = 0,
            Profile::NoIsrWait => self.isr_wait = IsrWait::None,
            Profile::Anything => {
                self.hwm_gate = Some(random.pick(&[HwmGate::Kip966, HwmGate::Legacy]));
                self.isr_wait = random.pick(&[IsrWait::Controller, IsrWait::None]);
                self.unclean_election = random.chance(300);
                self.unclean_recovery = random.pick(&[
                    None,
                    Some(UncleanRecovery::Proactive),
                    Some(UncleanRecovery::Balanced),
                    Some(UncleanRecovery::Manual),
                ]);
                self.controller.elr_level = random.pick(&[0, 1, 2, 2]);
                self.faults.weigh(&[Fault::MinIsrChange], random.pick(&[0, 1, 2]));
                self.promises.kip966 = false;
            }
        }
    }

    /// Lets the operator change min ISR, the ELR feature level and the replica assignment under
    /// load. Runs that may reach level 0 get no unclean shutdowns, since that level tolerates none.
    fn change_settings(&mut self, random: &mut Random) {
        CHANGES.iter().for_each(|&change| self.faults.weigh(&[change], random.pick(&[0, 1, 2])));
        self.faults.pause_max = self.faults.pause_max.min(MS(400));
        if random.chance(500) {
            self.hwm_gate = None;
            self.faults.level_min = 0;
            self.faults.weigh(&[Fault::PowerFailure, Fault::Kill], 0);
        }
    }

    fn has_quirks_of(&self, compat: Compat) -> bool {
        self.controller.quirks == Quirks::of(compat)
    }

    /// Returns whether the controller's unclean recovery manager is active, which compares the
    /// replicas' logs.
    pub fn inspects_logs(&self) -> bool {
        self.controller.elr_level == 2 && self.controller.unclean_recovery_manager
    }

    /// Returns whether partitions always regain a leader without an operator under these options.
    /// ELR feature level 0 keeps a replica in the ISR, level 1 re-elects the last leader, and level
    /// 2 compares the logs; some faults and strategies void this.
    pub fn promises_recovery(&self) -> bool {
        let mapped = UncleanRecovery::of_unclean_election(self.unclean_election);
        let logs_decide = self.controller.unclean_recovery_manager
            && self.unclean_recovery.unwrap_or(mapped) != UncleanRecovery::Manual;
        match self.controller.elr_level {
            // What the controller records for recovery at one ELR feature level is meaningless at
            // another.
            _ if self.faults.has(Fault::LevelChange) => false,
            _ if logs_decide => true,
            // Without a comparison of the logs, recovery relies on the last leader, which may have
            // come back with an empty disk.
            _ if self.faults.has(Fault::DiskReplacement) => false,
            0 => true,
            1 => !self.faults.has(Fault::MinIsrChange),
            _ => false,
        }
    }
}

fn broker_config(random: &mut Random) -> BrokerConfig {
    use DurabilityMode::{Fsync, PageCache};
    let durability = random.pick(&[PageCache, PageCache, Fsync]);
    let shards = random.pick(&[1, 1, 2]);
    let memory_bytes = random.pick(&[1, 4, usize::MAX]);
    let config = BrokerConfig {
        cluster_id: CLUSTER.to_owned(),
        controllers: (0..VOTERS).map(|voter| Address::Controller(voter).socket()).collect(),
        shards,
        log: LogConfig { durability, memory_bytes, ..LogConfig::plain() },
        heartbeat_interval: MS(100),
        replica_lag_time_max: random.between(MS(100), MS(600)),
        replica_fetch_backoff: MS(20),
        replica_fetch_wait_max: random.between(MS(20), MS(80)),
        replica_fetch_bytes_max: random.pick(&[300, 1 << 20]),
        replica_fetch_pipeline: random.pick(&[FetchPipeline::Classic, FetchPipeline::Pipelined]),
        replica_serve_followers: random.pick(&[
            ServeFollowers::BeforeSync,
            ServeFollowers::BeforeSync,
            ServeFollowers::AfterSync,
        ]),
        upload_bytes_max: 1 << 10,
        ..BrokerConfig::plain()
    };
    BrokerConfig { replica_fetch_response_bytes_max: 10 * config.replica_fetch_bytes_max, ..config }
}

fn network_options(random: &mut Random) -> NetworkOptions {
    NetworkOptions {
        delay_max: random.between(MS(1), MS(8)),
        slow_delay_max: random.between(MS(50), MS(800)),
        slow_per_mille: random.pick(&[0, 5, 20, 60]),
        break_per_mille: random.pick(&[0, 0, 2, 10]),
        store_fails_per_mille: 0,
    }
}

fn fault_options(random: &mut Random, unclean_limit: usize) -> FaultOptions {
    use Fault::{CleanStop, ControllerRestart, Kill, PowerFailure};
    let kinds: [&[Fault]; 7] = [
        &[PowerFailure],
        &[Kill],
        &[CleanStop],
        &CUTS,
        &[ControllerRestart],
        &[Fault::PreferredElection],
        &[Fault::LongestLogElection],
    ];
    let mut weights = BTreeMap::new();
    for kind in kinds {
        let weight = random.pick(&[0, 1, 1, 3]);
        weights.extend(kind.iter().map(|&fault| (fault, weight)));
    }
    let pause_max = random.between(MS(100), MS(900));
    let outage_max = random.between(MS(100), MS(2_000));
    FaultOptions {
        weights,
        pause_max,
        level_min: 1,
        outage_max,
        unclean_limit,
        early_roles: false,
        designates: false,
    }
}

fn client_options(random: &mut Random) -> ClientOptions {
    ClientOptions {
        produce_pause_max: random.between(MS(5), MS(60)),
        acks_all_per_mille: random.pick(&[1000, 800, 500]),
        misdirected_per_mille: random.pick(&[0, 50]),
        consume_pause_max: random.between(MS(5), MS(60)),
        idempotent_producers: 0,
        retry_pause_max: Duration::ZERO,
        retention: Limits::default(),
        payloads: None,
    }
}
