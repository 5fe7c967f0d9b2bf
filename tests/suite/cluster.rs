//! A real cluster for tests: controllers (one, or three voters) and three brokers as processes of
//! the built binary, on loopback, in a temporary directory. Killed, by pid, when dropped.

use std::io::{BufRead, BufReader, Write as _};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use ackmark::internals::checker::history::PartitionHistory;
use ackmark::internals::checker::replica::Replica;
use ackmark::internals::checker::verdict::{self, Promise, Replicas};
use ackmark::internals::client::access::Access;
use ackmark::internals::client::quorum;
use ackmark::internals::config::node::{BrokerConfig, ControllerConfig, LogConfig};
use ackmark::internals::config::workload::{LingerScope, Partitioner};
use ackmark::internals::driver::controls::Controls;
use ackmark::internals::driver::inspect::Inspector;
use ackmark::internals::driver::load::LoadMode;
use ackmark::internals::driver::outcome::CellOutcome;
use ackmark::internals::driver::producer_settings::ProducerSettings;
use ackmark::internals::driver::run::run_cell;
use ackmark::internals::driver::schedule::{Arrivals, Rate};
use ackmark::internals::driver::spec::{CellSpec, Retry};
use ackmark::internals::measure::clocks::Clocks;
use ackmark::internals::measure::isr::IsrEvent;
use ackmark::internals::record;
use ackmark::internals::storage::default_route;
use ackmark::internals::types::{
    Acks, BrokerId, CommitRoute, DurabilityMode, Engine, LogLayout, Offset, PartitionId,
    Replication, StorePlace,
};
use ackmark::internals::wire::{Request, Response};
use kafka_protocol::messages::MetadataRequest;

use crate::client;
use crate::metrics::Metrics;
use crate::ports::HeldPorts;

const BROKERS: i32 = 3;
const CONTROLLER_ID: i32 = 100;

/// How a test's cluster differs from the plain one.
#[derive(Clone, Copy)]
pub struct Shape {
    pub engine: Engine,
    pub durability: DurabilityMode,
    /// The commit route and the layout, if not the defaults.
    pub write_path: Option<(CommitRoute, LogLayout)>,
    pub shards: usize,
    pub session_timeout: Duration,
    /// 1 or 3.
    pub controllers: usize,
    pub election_timeout: Duration,
    /// Entries of the metadata log between snapshots, if not the default.
    pub snapshot_interval: Option<u64>,
    pub replica_lag_time_max: Duration,
    /// Whether all nodes serve metrics.
    pub metrics: bool,
    pub replication: Replication,
    /// Whether followers wait for a late object instead of getting its records from the leader.
    pub waits_for_store: bool,
    /// Whether brokers take orders to fail.
    pub fault_control: bool,
    /// Members that a group may have.
    pub group_size_max: usize,
    /// How long brokers wait for the rest of a request.
    pub half_frame_idle_max: Duration,
    /// Where others are told to connect to, if not to where the brokers listen.
    pub advertised: Option<[SocketAddr; BROKERS as usize]>,
}

impl Shape {
    pub fn plain(durability: DurabilityMode) -> Shape {
        Shape {
            engine: Engine::Uring,
            durability,
            write_path: None,
            shards: 1,
            // Long enough for a loaded machine's hiccups, short enough to wait for in a test.
            session_timeout: Duration::from_secs(2),
            controllers: 1,
            election_timeout: Duration::from_secs(1),
            snapshot_interval: None,
            replica_lag_time_max: Duration::from_secs(30),
            metrics: false,
            replication: Replication::Direct,
            waits_for_store: false,
            fault_control: false,
            group_size_max: 1_000,
            half_frame_idle_max: Duration::from_secs(30),
            advertised: None,
        }
    }

    /// No broker is taken for dead, however busy the machine: for what has to go without a failure.
    pub fn steady(durability: DurabilityMode) -> Shape {
        Shape { session_timeout: Duration::from_secs(30), ..Shape::plain(durability) }
    }
}

struct Process {
    child: Child,
    said: BufReader<ChildStdout>,
    address: SocketAddr,
    metrics: Option<SocketAddr>,
}

impl Process {
    fn start(role: &str, config: &Path) -> Process {
        let log = std::fs::File::create(config.with_extension("log")).unwrap();
        let mut child = Command::new(env!("CARGO_BIN_EXE_ackmark"))
            .args([role, "--config"])
            .arg(config)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(log)
            .spawn()
            .unwrap();
        let mut line = String::new();
        let mut said = BufReader::new(child.stdout.take().unwrap());
        said.read_line(&mut line).unwrap();
        let listening: serde_json::Value = serde_json::from_str(&line).unwrap_or_else(|_| {
            let said = std::fs::read_to_string(config.with_extension("log")).unwrap_or_default();
            panic!("{role} did not come up: {line}{said}")
        });
        let address = listening["listening"].as_str().unwrap().parse().unwrap();
        let metrics = listening["metrics"].as_str().map(|address| address.parse().unwrap());
        Process { child, said, address, metrics }
    }

    /// `STOP` or `CONT`.
    fn signal(&self, name: &str) {
        let pid = self.child.id().to_string();
        let status = Command::new("kill").args(["-s", name, &pid]).status().unwrap();
        assert!(status.success(), "kill -s {name} {pid}");
    }

    fn is_stopped(&self) -> bool {
        let threads = std::fs::read_dir(format!("/proc/{}/task", self.child.id())).unwrap();
        // A thread that has exited meanwhile has no status.
        threads
            .filter_map(|thread| std::fs::read_to_string(thread.ok()?.path().join("status")).ok())
            .all(|status| status.contains("State:\tT"))
    }

    fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A running cluster.
pub struct Cluster {
    directory: tempfile::TempDir,
    shape: Shape,
    metrics: SocketAddr,
    _ports: HeldPorts,
    controllers: Vec<Process>,
    brokers: Vec<Process>,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for process in self.brokers.iter_mut().chain(&mut self.controllers) {
            process.kill();
        }
    }
}

impl Cluster {
    pub fn start(shape: Shape) -> Cluster {
        // Not in /tmp: that may be a tmpfs, which has no disk for the direct modes.
        let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        // Voters must know each other's ports before any listens.
        let ports = HeldPorts::new(Ipv4Addr::new(127, 0, 0, 100), shape.controllers + 1);
        let mut addresses = ports.addresses();
        let metrics = addresses.remove(0);
        let controllers = (0..shape.controllers).map(|index| {
            let config = directory.path().join(format!("controller-{index}.toml"));
            let mut controller = controller_config(&config, index, &addresses, shape);
            controller.metrics_listen = (index == 0).then_some(metrics);
            std::fs::write(&config, controller.to_toml().unwrap()).unwrap();
            Process::start("controller", &config)
        });
        let controllers = controllers.collect();
        let mut cluster =
            Cluster { directory, shape, metrics, _ports: ports, controllers, brokers: Vec::new() };
        (0..BROKERS).for_each(|_| cluster.start_broker());
        cluster.wait_until_complete();
        cluster
    }

    fn start_broker(&mut self) {
        let id = self.brokers.len() as i32 + 1;
        let config = self.broker_file(id);
        std::fs::write(&config, broker_config(self, id).to_toml().unwrap()).unwrap();
        self.brokers.push(Process::start("broker", &config));
    }

    /// Another one joins; gives its id.
    pub fn add_broker(&mut self) -> i32 {
        self.start_broker();
        self.wait_until_complete();
        self.brokers.len() as i32
    }

    /// Waits until broker 1 knows all brokers as unfenced.
    fn wait_until_complete(&self) {
        let deadline = Instant::now() + Duration::from_secs(60);
        while live_brokers(self.address(1)) < self.brokers.len() {
            assert!(Instant::now() < deadline, "the brokers were not all unfenced");
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    fn broker_file(&self, id: i32) -> PathBuf {
        self.directory.path().join(format!("broker-{id}.toml"))
    }

    /// Broker `id`'s address; brokers count from 1.
    pub fn address(&self, id: i32) -> SocketAddr {
        self.brokers[id as usize - 1].address
    }

    /// SIGKILL to whichever controller is active; gives its index.
    pub fn kill_active_controller(&mut self) -> usize {
        let active = self.active_controller();
        self.controllers[active].kill();
        active
    }

    /// SIGKILL to a controller, which is then started with an empty data directory.
    pub fn replace_controller_disk(&mut self, index: usize) {
        self.controllers[index].kill();
        std::fs::remove_dir_all(self.directory.path().join(format!("controller-{index}"))).unwrap();
        self.restart_controller(index);
    }

    /// Starts a controller that was killed, on its old data.
    pub fn restart_controller(&mut self, index: usize) {
        let config = self.directory.path().join(format!("controller-{index}.toml"));
        self.controllers[index] = Process::start("controller", &config);
    }

    /// The leader of the metadata log's voters, as it says itself; waits for one.
    pub fn active_controller(&self) -> usize {
        let deadline = Instant::now() + Duration::from_secs(60);
        loop {
            for (index, controller) in self.controllers.iter().enumerate() {
                if quorum::led_by(controller.address, Duration::from_secs(5)).is_ok() {
                    return index;
                }
            }
            assert!(Instant::now() < deadline, "no controller is active");
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    /// SIGKILL to all controllers; gives their data directories.
    pub fn kill_controllers(&mut self) -> Vec<PathBuf> {
        // All before the first is waited for: two that are left would go on.
        for controller in &mut self.controllers {
            let _ = controller.child.kill();
        }
        self.controllers.iter_mut().for_each(Process::kill);
        let folder = |index| self.directory.path().join(format!("controller-{index}"));
        (0..self.controllers.len()).map(folder).collect()
    }

    /// Whether every voter has all there is, and all of it is committed.
    pub fn is_settled(&self) -> bool {
        let active = self.controllers[self.active_controller()].address;
        quorum::led_by(active, Duration::from_secs(5)).is_ok_and(|quorum| {
            let has_all =
                |voter: &quorum::Member| voter.log_end_offset == Some(quorum.log_end_offset);
            quorum.high_watermark == quorum.log_end_offset && quorum.voters.iter().all(has_all)
        })
    }

    /// Suspends a broker with SIGSTOP, or resumes it. `kill` returns before the threads have
    /// stopped, and until then a follower still fetches.
    pub fn pause_broker(&self, id: i32, paused: bool) {
        let broker = &self.brokers[id as usize - 1];
        broker.signal(if paused { "STOP" } else { "CONT" });
        if paused {
            wait("every thread of the broker to stop", || broker.is_stopped());
        }
    }

    /// Runs the program with these arguments against a broker; gives its JSON.
    pub fn ask(&self, id: i32, arguments: &[&str]) -> serde_json::Value {
        self.ask_at(self.address(id), arguments)
    }

    /// As [`Cluster::ask`], against a controller.
    pub fn ask_controller(&self, index: usize, arguments: &[&str]) -> serde_json::Value {
        self.ask_at(self.controllers[index].address, arguments)
    }

    fn ask_at(&self, address: SocketAddr, arguments: &[&str]) -> serde_json::Value {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ackmark"));
        command.args(arguments).args(["--json", "--bootstrap", &address.to_string()]);
        let output = command.output().unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{arguments:?}: {said}");
        serde_json::from_slice(&output.stdout).unwrap()
    }

    /// Every partition of a topic as a broker knows it.
    pub fn partitions(&self, id: i32, topic: &str) -> Vec<serde_json::Value> {
        let answer = self.ask(id, &["topics", "--describe", "--topic", topic]);
        answer["topics"][0]["partitions"].as_array().unwrap().clone()
    }

    /// A broker's metrics.
    pub fn broker_metrics(&self, id: i32) -> Metrics {
        Metrics::scrape(self.brokers[id as usize - 1].metrics.unwrap())
    }

    /// A controller's metrics.
    pub fn controller_metrics(&self, index: usize) -> Metrics {
        Metrics::scrape(self.controllers[index].metrics.unwrap())
    }

    /// What broker `id` told of its ISRs until now, in whole lines.
    pub fn events(&self, id: i32) -> Vec<IsrEvent> {
        let file = self.directory.path().join(events_file(id));
        let text = std::fs::read_to_string(file).unwrap();
        text.lines().map_while(|line| serde_json::from_str(line).ok()).collect()
    }

    /// SIGKILL.
    pub fn kill_broker(&mut self, id: i32) {
        self.brokers[id as usize - 1].kill();
    }

    /// SIGTERM, and the end it leads to: leaderships are handed over, the clean mark is left.
    pub fn stop_broker(&mut self, id: i32) {
        let process = &mut self.brokers[id as usize - 1];
        let pid = process.child.id().to_string();
        assert!(Command::new("kill").args(["-TERM", &pid]).status().unwrap().success());
        let status = client::wait_for("the broker's exit", || process.child.try_wait().unwrap());
        assert!(status.success(), "broker {id}: {status}");
    }

    /// SIGTERM to a broker whose disk fails every sync from now on; gives whether it says that it
    /// stopped well. It was restarted with [`Cluster::allow_disk_faults`] before.
    pub fn stop_broker_on_a_failing_disk(&mut self, id: i32) -> bool {
        self.order_broker(id, "disk sync-error");
        let process = &mut self.brokers[id as usize - 1];
        process.signal("TERM");
        process.child.wait().unwrap().success()
    }

    /// Has a broker that takes orders behave as `line` says.
    pub fn order_broker(&mut self, id: i32, line: &str) {
        let process = &mut self.brokers[id as usize - 1];
        let mut answer = String::new();
        writeln!(process.child.stdin.as_mut().unwrap(), "{line}").unwrap();
        process.said.read_line(&mut answer).unwrap();
        assert_eq!(answer.trim_end(), line);
    }

    /// What a broker has written to standard error since it started.
    pub fn said_by_broker(&self, id: i32) -> String {
        std::fs::read_to_string(self.broker_file(id).with_extension("log")).unwrap()
    }

    /// What the first controller has logged since it started.
    pub fn controller_log(&self) -> String {
        std::fs::read_to_string(self.directory.path().join("controller-0.log")).unwrap()
    }

    /// From its next start on the broker's disk can be made to fail.
    pub fn allow_disk_faults(&self, id: i32) {
        let file = self.broker_file(id);
        let text = std::fs::read_to_string(&file).unwrap();
        std::fs::write(&file, format!("fault_control = true\n{text}")).unwrap();
    }

    /// Changes a broker's file for its next start.
    pub fn configure_broker(&self, id: i32, change: impl FnOnce(&mut BrokerConfig)) {
        let mut config = broker_config(self, id);
        change(&mut config);
        std::fs::write(self.broker_file(id), config.to_toml().unwrap()).unwrap();
    }

    /// A broker's log directory.
    pub fn data_dir(&self, id: i32) -> PathBuf {
        self.directory.path().join(format!("broker-{id}"))
    }

    /// Holds the object store's buckets.
    pub fn buckets(&self) -> PathBuf {
        self.directory.path().join("buckets")
    }

    /// Where the first controller listens.
    pub fn controller_address(&self) -> SocketAddr {
        self.controllers[0].address
    }

    /// Where the first controller serves its metrics.
    pub fn metrics_address(&self) -> SocketAddr {
        self.metrics
    }

    /// Starts a broker that was killed, on its old data.
    pub fn restart_broker(&mut self, id: i32) {
        self.brokers[id as usize - 1] = Process::start("broker", &self.broker_file(id));
    }

    /// Whether a broker's process is still there.
    pub fn is_running(&mut self, id: i32) -> bool {
        self.brokers[id as usize - 1].child.try_wait().unwrap().is_none()
    }

    /// Resident memory of a broker now, in bytes.
    pub fn resident_bytes(&self, id: i32) -> u64 {
        let pid = self.brokers[id as usize - 1].child.id();
        let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
        let line = status.lines().find(|line| line.starts_with("VmRSS:")).unwrap();
        line.split_whitespace().nth(1).unwrap().parse::<u64>().unwrap() * 1024
    }

    /// Runs a cell against broker 1.
    pub fn run(&self, spec: &CellSpec) -> CellOutcome {
        run_at(self.address(1), spec)
    }

    /// Reads a cell's topic back and fails the test unless every acknowledged record is there,
    /// once, byte for byte; of an idempotent producer also in the order they were sent in.
    pub fn assert_nothing_lost(&self, bootstrap: i32, spec: &CellSpec, outcome: &CellOutcome) {
        let history = outcome.history.as_ref().expect("kept by small_cell");
        let partitions = (0..).map(PartitionId).zip(&history.partitions);
        let read = partitions.map(|(index, seen)| self.read_back(bootstrap, spec, index, seen));
        let replicas: Vec<Replicas> = read.collect();
        let promise = Promise { acknowledged: true, visible: true, order: spec.idempotent };
        let verdict = verdict::judge(history, &replicas, promise);
        assert!(verdict.is_sound(), "{verdict:?}");
        assert!(verdict.acknowledged > 0, "nothing was acknowledged at all");
    }

    /// A partition as its leader serves it to consumers, at least to the end of what was
    /// acknowledged: a cluster that was restarted may still be catching up.
    fn read_back(
        &self,
        bootstrap: i32,
        spec: &CellSpec,
        partition: PartitionId,
        seen: &PartitionHistory,
    ) -> Replicas {
        let ends = seen.acknowledged.iter().map(|told| told.offset.plus(told.records as i64));
        let told_end = ends.max().unwrap_or(Offset::ZERO);
        let inspector = Inspector::new(spec, partition, seen.sent_end);
        let mut replica = Replica::default();
        client::wait_for("every acknowledged record", || {
            let partitions = self.partitions(bootstrap, &spec.topic);
            let leader = partitions[partition.0 as usize]["leader"].as_i64()?;
            let address = self.address(leader as i32);
            let answer = client::fetch(address, &spec.topic, partition, replica.end)?;
            for chunk in &answer.records {
                for batch in record::batches(chunk) {
                    let (header, range) = batch.unwrap();
                    inspector.enter(&mut replica, &header, &chunk[range]);
                }
            }
            let high_watermark = answer.high_watermark?;
            let held = vec![(BrokerId(leader as i32), replica.clone())];
            let is_read = replica.end >= high_watermark.max(told_end);
            is_read.then_some(Replicas { high_watermark, held, divergence: None })
        })
    }
}

/// Runs a cell against whoever listens there.
pub fn run_at(bootstrap: SocketAddr, spec: &CellSpec) -> CellOutcome {
    let stop = AtomicBool::new(false);
    run_cell(bootstrap, spec, &Controls::default(), &stop, &mut |_| {})
        .unwrap_or_else(|error| panic!("{error}"))
        .0
}

/// Asks a broker how many brokers it would tell a client of.
fn live_brokers(address: SocketAddr) -> usize {
    const VERSION: i16 = 4;
    let request = Request::Metadata(MetadataRequest::default().with_topics(Some(Vec::new())));
    match client::ask(address, VERSION, &request).expect("the broker answers") {
        Response::Metadata(metadata) => metadata.brokers.len(),
        other => panic!("{other:?}"),
    }
}

fn any_port() -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], 0))
}

fn controller_config(
    file: &Path,
    index: usize,
    addresses: &[SocketAddr],
    shape: Shape,
) -> ControllerConfig {
    let id = |index: usize| BrokerId(CONTROLLER_ID + index as i32);
    let text = format!(
        "node_id = {}\ncluster_id = \"test\"\nlisten = \"{}\"\ndata_dir = \"controller-{index}\"\n",
        id(index),
        addresses[index],
    );
    let mut config = ControllerConfig::from_text(file, &text).unwrap();
    config.session_timeout = shape.session_timeout;
    config.election_timeout = shape.election_timeout;
    if let Some(entries) = shape.snapshot_interval {
        config.snapshot_interval_entries = entries;
    }
    config.metrics_listen = shape.metrics.then(any_port);
    if addresses.len() > 1 {
        config.voters = (0..).map(id).zip(addresses.iter().copied()).collect();
    }
    config
}

/// Where broker `id` is.
pub fn zone(id: i32) -> String {
    format!("zone-{id}")
}

fn broker_config(cluster: &Cluster, id: i32) -> BrokerConfig {
    let addresses: Vec<String> =
        cluster.controllers.iter().map(|controller| controller.address.to_string()).collect();
    let text = format!(
        "node_id = {id}\ncluster_id = \"test\"\nlisten = \"127.0.0.1:0\"\ndata_dir = \"broker-{id}\"\n\
         controllers = \"{}\"\nlog.durability = \"page-cache\"\n",
        addresses.join(",")
    );
    let mut config = BrokerConfig::from_text(&cluster.broker_file(id), &text).unwrap();
    let shape = cluster.shape;
    config.node_id = BrokerId(id);
    config.rack = Some(zone(id));
    config.events_file = Some(events_file(id));
    // The default engine is not named, so that a host that denies io_uring can use epoll.
    config.engine = Some(shape.engine).filter(|engine| *engine != Engine::Uring);
    config.shards = shape.shards;
    config.heartbeat_interval = (shape.session_timeout / 8).min(Duration::from_millis(250));
    config.replica_lag_time_max = shape.replica_lag_time_max;
    config.metrics_listen = shape.metrics.then(any_port);
    config.replication = shape.replication;
    if shape.waits_for_store {
        // Followers wait for four intervals; eager uploads do not wait for the interval.
        config.upload_interval = Duration::from_secs(15);
        config.upload_eager = true;
    }
    config.fault_control = shape.fault_control;
    config.group.size_max = shape.group_size_max;
    config.half_frame_idle_max = shape.half_frame_idle_max;
    config.advertised = shape.advertised.map(|addresses| addresses[id as usize - 1]);
    config.buckets = Some(StorePlace::Folder("buckets".into()));
    config.log = LogConfig {
        durability: shape.durability,
        commit_route: default_route(shape.durability),
        segment_bytes: 2 << 20,
        memory_bytes: 1 << 20,
        ..config.log
    };
    if let Some((route, layout)) = shape.write_path {
        (config.log.commit_route, config.storage.layout) = (route, layout);
        // Many such clusters run side by side.
        config.memory_bytes_max = 4 << 20;
    }
    config
}

/// Relative to the broker's own file.
fn events_file(id: i32) -> PathBuf {
    PathBuf::from(format!("broker-{id}.events.jsonl"))
}

/// A small open-loop cell that keeps its books.
pub fn small_cell(topic: &str, acks: Acks) -> CellSpec {
    CellSpec {
        topic: topic.to_owned(),
        partitions: 1,
        replication_factor: 3,
        topic_configs: vec![("min.insync.replicas".into(), "2".into())],
        acks,
        load: LoadMode::OpenLoop {
            rate: Rate::per_second(500.0).unwrap(),
            arrivals: Arrivals::Uniform,
        },
        record_bytes: 512,
        batch_bytes: 16_384,
        linger: Duration::ZERO,
        in_flight_max: 64,
        connections: 1,
        compressible: 0.0,
        seed: 11,
        warmup: Duration::from_millis(100),
        duration: Duration::from_millis(900),
        drain_timeout: Duration::from_secs(60),
        consume: true,
        keep_history: true,
        retry: Retry::Never,
        idempotent: false,
        request_timeout: Duration::from_secs(10),
        setup_timeout: Duration::from_secs(60),
        access: Access::default(),
        clocks: Clocks::default(),
        injected_slowdown: 0.0,
        threads: 1,
        separate_consumers: false,
        pin: false,
        brokers: 1,
        producers: ProducerSettings::default(),
        partitioner: Partitioner::RoundRobin,
        linger_scope: LingerScope::Broker,
        other_brokers: Vec::new(),
        assignment: Vec::new(),
        key_count: 1,
        key_seed: None,
        default_retention_bytes: None,
        late_limit: None,
        backs_off: false,
        fetch_connections: 1,
        subscriber_connections: 1,
        may_reuse_bodies: false,
        preparation_max: Duration::ZERO,
        start_at: None,
        measured_records_max: None,
    }
}

/// Waits for a condition; `what` says for which if it does not come.
pub fn wait(what: &str, mut is_there: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !is_there() {
        assert!(Instant::now() < deadline, "waited too long for {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}
