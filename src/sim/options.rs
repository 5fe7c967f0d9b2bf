//! Which rules, rates and sizes a run has. Every option is drawn from the seed ("swarm"): runs in
//! which a fault never happens find what a constant mixture of all faults hides.

use std::collections::BTreeMap;
use std::time::Duration;

use super::clients::Payloads;
use super::faults::{CHANGES, CUTS, Fault};
use super::invariants::Promises;
use super::io::Address;
use super::random::Random;
use super::retention::Limits;
use crate::config::node::{BrokerConfig, LogConfig};
use crate::protocol::controller::{Compat, Quirks, Settings as ControllerSettings};
use crate::types::{
    DurabilityMode, FetchPipeline, HwmGate, IsrExpand, IsrWait, Replication, Republish,
    ServeFollowers, UncleanRecovery,
};

/// The cluster all brokers belong to.
const CLUSTER: &str = "simulated";
/// Voters of the metadata log.
pub const VOTERS: u8 = 2;

/// Which part of all settings a run is drawn from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Profile {
    /// Settings under which KIP-966 promises that records survive.
    Kip966,
    /// All settings; what holds in every mode is checked.
    Anything,
    /// `hwm.gate = legacy` with ELR on, and the KIP's promises claimed nevertheless.
    LegacyGate,
    /// ELR off as before the KIP, and its promises claimed nevertheless.
    ElrOff,
    /// `isr.wait = none`, and the KIP's promises claimed nevertheless.
    NoIsrWait,
    /// Settings change under `compat = kafka-4.2`, and the KIP's promises claimed nevertheless.
    ShippedSettings,
    /// As `Kip966`, with followers that read what their leader stored.
    RemoteWal,
    /// A consumer group in a world of its own, which draws what it needs.
    Groups,
    /// Deprecated: brokers take roles before their own registration is applied.
    EarlyRoles,
}

impl Profile {
    /// All profiles by name.
    pub const ALL: [(&'static str, Profile); 8] = [
        ("kip966", Profile::Kip966),
        ("anything", Profile::Anything),
        ("legacy-gate", Profile::LegacyGate),
        ("elr-off", Profile::ElrOff),
        ("no-isr-wait", Profile::NoIsrWait),
        ("shipped-settings", Profile::ShippedSettings),
        ("remote-wal", Profile::RemoteWal),
        ("groups", Profile::Groups),
    ];

    /// [`Profile::ALL`] and the deprecated ones.
    pub(crate) fn accepted() -> impl Iterator<Item = (&'static str, Profile)> {
        Profile::ALL.into_iter().chain([("early-roles", Profile::EarlyRoles)])
    }

    /// As written on a command line.
    pub fn name(self) -> &'static str {
        Profile::accepted().find(|(_, profile)| *profile == self).map_or("", |(name, _)| name)
    }
}

/// The cluster and its rules.
#[derive(Clone, Debug)]
pub struct Options {
    /// Brokers, each a replica of every partition.
    pub broker_count: usize,
    /// Partitions of the one topic.
    pub partition_count: usize,
    /// `min.insync.replicas` at first.
    pub min_isr: usize,
    /// Rules of the topic; `None` is what follows from compat and level.
    pub hwm_gate: Option<HwmGate>,
    /// Rules of the topic.
    pub isr_wait: IsrWait,
    /// Rules of the topic.
    pub isr_expand: IsrExpand,
    /// What a new leader stores again, where followers read objects.
    pub republish: Republish,
    /// `unclean.leader.election.enable`.
    pub unclean_election: bool,
    /// `unclean.recovery.strategy`, unless it follows from `unclean_election`.
    pub unclean_recovery: Option<UncleanRecovery>,
    /// What the controllers are started with.
    pub controller: ControllerSettings,
    /// The same for all brokers, each of which adds who it is. Where the configuration counts bytes of a
    /// log, its simulated log counts batches.
    pub broker: BrokerConfig,
    /// A controller that is silent for so long is given up.
    pub controller_silence_max: Duration,
    /// Time until an unanswered call counts as lost.
    pub call_timeout: Duration,
    /// Network rates.
    pub network: NetworkOptions,
    /// Fault rates.
    pub faults: FaultOptions,
    /// Client rates.
    pub clients: ClientOptions,
    /// What the settings promise.
    pub promises: Promises,
    /// Faults and load end after this long.
    pub duration: Duration,
}

/// Network rates, in frames of a thousand.
#[derive(Clone, Copy, Debug, Default)]
pub struct NetworkOptions {
    /// Usual delay.
    pub delay_max: Duration,
    /// Delay of a slow frame, and of those behind it.
    pub slow_delay_max: Duration,
    /// Slow frames.
    pub slow_per_mille: usize,
    /// Frames with which their connection breaks.
    pub break_per_mille: usize,
    /// Requests to the object store that are not answered well, though a PUT may be carried out.
    pub store_fails_per_mille: usize,
}

/// Fault rates.
#[derive(Clone, Debug)]
pub struct FaultOptions {
    /// How often each happens, against the others.
    pub weights: BTreeMap<Fault, usize>,
    /// Longest pause between two faults.
    pub pause_max: Duration,
    /// Feature levels are changed to this at the lowest.
    pub level_min: i16,
    /// Longest time until a process starts again, or a cut heals.
    pub outage_max: Duration,
    /// No more brokers at once than this are without what they had before an unclean shutdown.
    pub unclean_limit: usize,
    /// Brokers take roles before their own registration is applied.
    pub early_roles: bool,
    /// An operator who has to elect leaders names them.
    pub designates: bool,
}

impl FaultOptions {
    /// Whether a fault happens in this run.
    pub fn has(&self, fault: Fault) -> bool {
        self.weights.get(&fault).is_some_and(|&weight| weight > 0)
    }

    pub(super) fn weigh(&mut self, faults: &[Fault], weight: usize) {
        self.weights.extend(faults.iter().map(|&fault| (fault, weight)));
    }
}

/// Client rates.
#[derive(Clone, Copy, Debug)]
pub struct ClientOptions {
    /// Longest pause between two produces.
    pub produce_pause_max: Duration,
    /// Produces with `acks=all`, of a thousand; the others have `acks=1`.
    pub acks_all_per_mille: usize,
    /// Produces and fetches that go to any broker, of a thousand.
    pub misdirected_per_mille: usize,
    /// Longest pause between two fetches of a consumer.
    pub consume_pause_max: Duration,
    /// Idempotent producers, which retry whatever happens.
    pub idempotent_producers: usize,
    /// Longest pause between two batches of theirs.
    pub retry_pause_max: Duration,
    /// How much of what they write is kept.
    pub retention: Limits,
    /// Without them a record is only its number.
    pub payloads: Option<Payloads>,
}

const MS: fn(u64) -> Duration = Duration::from_millis;

impl Options {
    /// Draws the options of a run.
    pub fn draw(random: &mut Random, profile: Profile) -> Options {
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
        options.bend(random, profile);
        options.derive_promises();
        // Last, so that what is drawn before stays as it was.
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

    /// Sets the promises that follow from the other options.
    pub(super) fn derive_promises(&mut self) {
        self.promises.elr_outlives_min_isr = self.has_quirks_of(Compat::Kafka42);
        // A leader elected uncleanly holds whatever anybody eligible held: it is the last leader
        // (level 1), or has the best of their logs.
        self.promises.lossless = self.broker.log.durability.is_synced()
            && (self.controller.elr_level == 1 || self.inspects_logs())
            && self.promises.kip966
            && !CHANGES.iter().any(|&change| self.faults.has(change));
    }

    /// Disks, topics, damaged logs and connections are replaced, each in some of the runs.
    fn add_replacements(&mut self, random: &mut Random) {
        self.faults.weigh(&[Fault::TopicRecreation], random.pick(&[0, 0, 0, 1]));
        self.faults.weigh(&[Fault::ReadError], random.pick(&[0, 0, 2]));
        self.faults.weigh(&[Fault::LateAlterPartition], random.pick(&[0, 0, 3]));
        // As with unclean ends: level 0 does not promise to survive one.
        if self.faults.level_min > 0 {
            self.faults.weigh(&[Fault::DiskReplacement], random.pick(&[0, 0, 1, 2]));
        }
    }

    /// Departs from what KIP-966 asks for, as the profile says.
    fn bend(&mut self, random: &mut Random, profile: Profile) {
        match profile {
            Profile::Kip966 if self.has_quirks_of(Compat::Kip) && random.chance(500) => {
                self.change_settings(random);
            }
            Profile::Kip966 | Profile::Groups => {}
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

    /// Settings change under load. The promises stay, but those of level 0, which survives no unclean
    /// end: where it is among the levels there is none.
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

    /// Whether the unclean recovery manager is at work.
    pub fn inspects_logs(&self) -> bool {
        self.controller.elr_level == 2 && self.controller.unclean_recovery_manager
    }

    /// At feature level 0 somebody stays in the ISR, at level 1 the last leader comes back, at level
    /// 2 the logs decide: by themselves, whatever happened.
    pub fn promises_recovery(&self) -> bool {
        let mapped = UncleanRecovery::of_unclean_election(self.unclean_election);
        let logs_decide = self.controller.unclean_recovery_manager
            && self.unclean_recovery.unwrap_or(mapped) != UncleanRecovery::Manual;
        match self.controller.elr_level {
            // What one level remembers of who led or was lost means nothing to another.
            _ if self.faults.has(Fault::LevelChange) => false,
            _ if logs_decide => true,
            // The last leader may have come back empty.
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
    BrokerConfig {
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
    }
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
