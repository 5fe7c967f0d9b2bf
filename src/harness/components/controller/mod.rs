//! Compares a controller's AlterPartition latency with its lower bound on this machine: a write and
//! sync of the same bytes, and a loopback round trip of the same frames.
//!
//! Controllers are child processes with real sockets and files. A single voter and a quorum of
//! three run at the same time on one disk. The four measurements are interleaved in rounds, so that
//! drift affects them alike, and a ratio is the median over the rounds.

mod parts;
mod render;
#[cfg(test)]
mod tests;

use std::fs;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::rounds::{Ratios, interleaved};
use crate::analysis::statistics::median::median_of_rounds;
use crate::cluster::node::controller::{SeedError, seed};
use crate::config::ConfigError;
use crate::config::node::ControllerConfig;
use crate::harness::deployment::child::{Child, ChildError, Launch, reserve_addresses};
use crate::harness::deployment::node_files::CONTROLLER_ADDRESS;
use crate::harness::machine::scratch::{Scratch, ScratchError};
use crate::kafka::types::{BrokerId, ErrorCode};
use crate::load::client::workbench::{Workbench, WorkbenchError};

use self::parts::{Loopback, SyncedFile, cold_read, timed};

pub(crate) use render::render;

/// The highest acceptable AlterPartition latency with one voter, as a multiple of the time for one
/// write, one sync and one loopback round trip.
pub const ONE_VOTER_RATIO_MAX: f64 = 1.6;
/// The highest acceptable AlterPartition latency with three voters, as a multiple of the time for
/// one write, one sync and one loopback round trip.
pub const THREE_VOTERS_RATIO_MAX: f64 = 2.2;
/// The lowest acceptable throughput of batched AlterPartition requests with one voter, in partition
/// changes per second.
pub const CHANGES_PER_S_MIN: f64 = 5_000.0;
/// The highest acceptable startup time of a controller, as a multiple of the time to read its
/// snapshot.
pub const START_RATIO_MAX: f64 = 5.0;

const CLUSTER_ID: &str = "bench-controller";
/// The number of operations that are timed in one round for each of the four measurements: synced
/// write, loopback round trip, one voter and three voters.
const OPERATIONS_PER_ROUND: usize = 100;
/// Unmeasured rounds before the first measured one.
const WARM_UP_ROUNDS: usize = 1;
/// Partitions per AlterPartition request in the throughput test.
const BATCH_PARTITIONS: usize = 500;
const THROUGHPUT_DURATION: Duration = Duration::from_secs(3);
/// Partitions in the snapshot with which startup is timed.
pub const SNAPSHOT_PARTITIONS: usize = 100_000;
/// How many startups and snapshot reads are timed, alternately.
const STARTUP_ROUNDS: usize = 15;
/// The bytes that an AlterPartition request for one partition appends to the metadata log. This
/// size and the request and response sizes below were read from system call traces, taking the
/// larger of an ISR shrink and an ISR expansion.
const APPENDED_BYTES: usize = 107;
const REQUEST_BYTES: usize = 114;
const ANSWER_BYTES: usize = 68;
/// How long a node may take to listen, and a quorum to find its leader.
const TIMEOUT: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(20);

/// The results of the controller benchmark. Each latency is the median, over the rounds, of the
/// median within a round.
#[derive(Clone, Debug, PartialEq)]
pub struct BenchController {
    /// The number of measured rounds.
    pub rounds: usize,
    /// The time to write and sync as many bytes as one AlterPartition request appends, in
    /// microseconds.
    pub write_sync_us: f64,
    /// The time of a loopback round trip with frames as large as AlterPartition's, in microseconds.
    pub loopback_us: f64,
    /// The latency of an AlterPartition request for one partition with one voter, in microseconds.
    pub one_voter_us: f64,
    /// The latency of an AlterPartition request for one partition with three voters, in
    /// microseconds.
    pub three_voters_us: f64,
    /// The latency with one voter, divided by the same round's write, sync and loopback round trip.
    pub one_voter_ratio: Ratios,
    /// The latency with three voters, divided by the same round's write, sync and loopback round
    /// trip.
    pub three_voters_ratio: Ratios,
    /// The partition changes per second that batched requests reach with one voter.
    pub changes_per_s: f64,
    /// The partition changes per second that batched requests reach with three voters.
    pub three_voters_changes_per_s: f64,
    /// The size of the metadata snapshot with which startup is timed, in bytes.
    pub snapshot_bytes: u64,
    /// The time to read the snapshot when it is not in the page cache, in milliseconds.
    pub read_ms: f64,
    /// The time from the controller's start to its first line of output, in milliseconds, with the
    /// snapshot not in the page cache.
    pub start_ms: f64,
    /// The startup time divided by the snapshot's read time in each round.
    pub start_ratio: Ratios,
}

/// An error that ended the controller benchmark.
#[derive(Debug, thiserror::Error)]
pub enum BenchControllerError {
    /// Zero rounds were requested.
    #[error("rounds = 0: must be at least 1")]
    NoRounds,
    /// The scratch folder could not be created.
    #[error(transparent)]
    Scratch(#[from] ScratchError),
    /// An operation on one of the benchmark's own files or sockets failed.
    #[error("{what}: {source}")]
    Floor {
        /// The operation that failed.
        what: &'static str,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// A node's configuration could not be serialised.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// A node failed.
    #[error(transparent)]
    Child(#[from] ChildError),
    /// A request to a controller failed or got an unexpected response.
    #[error(transparent)]
    Workbench(#[from] WorkbenchError),
    /// The data directory with the snapshot for the startup measurement could not be created.
    #[error(transparent)]
    Seed(#[from] SeedError),
    /// Three voters did not agree on a leader.
    #[error("no active controller among three voters within {} s", TIMEOUT.as_secs())]
    NoLeader,
}

type Result<T> = std::result::Result<T, BenchControllerError>;

impl BenchController {
    /// Describes each missed target.
    pub fn shortfalls(&self) -> Vec<String> {
        let above = |what: &str, ratio: f64, max: f64| {
            (ratio > max).then(|| format!("{what} {ratio:.2} above {max}"))
        };
        let throughput = self.changes_per_s < CHANGES_PER_S_MIN;
        let throughput = throughput
            .then(|| format!("{:.0} changes/s below {CHANGES_PER_S_MIN}", self.changes_per_s));
        [
            above("one voter", self.one_voter_ratio.median(), ONE_VOTER_RATIO_MAX),
            above("three voters", self.three_voters_ratio.median(), THREE_VOTERS_RATIO_MAX),
            throughput,
            above("start", self.start_ratio.median(), START_RATIO_MAX),
        ]
        .into_iter()
        .flatten()
        .collect()
    }
}

/// Runs the controller benchmark, which takes about half a minute, and returns its results.
///
/// The controllers are processes of `executable` (this program). All files are in one folder below
/// `directory`, which is removed afterwards.
///
/// # Errors
/// [`BenchControllerError`].
pub(crate) fn run(executable: &Path, directory: &Path, rounds: usize) -> Result<BenchController> {
    if rounds == 0 {
        return Err(BenchControllerError::NoRounds);
    }
    let scratch = Scratch::create(directory)?;
    let nodes = Nodes { executable, folder: scratch.path() };
    let mut found = latencies(&nodes, rounds)?;
    starts(&nodes, &mut found)?;
    Ok(found)
}

struct Nodes<'a> {
    executable: &'a Path,
    folder: &'a Path,
}

fn latencies(nodes: &Nodes<'_>, rounds: usize) -> Result<BenchController> {
    let mut alone = nodes.start("alone", 100, Vec::new())?;
    let address = alone.listening(TIMEOUT)?;
    let mut one = Workbench::prepare(address, CLUSTER_ID, BATCH_PARTITIONS)?;
    let (mut voters, addresses) = nodes.start_three()?;
    let mut three = prepare_any(&mut voters, &addresses)?;
    let mut file = SyncedFile::create(nodes.folder, APPENDED_BYTES)?;
    let mut loopback = Loopback::open(REQUEST_BYTES, ANSWER_BYTES)?;

    let mut sides: [Vec<f64>; 4] = Default::default();
    for round in 0..WARM_UP_ROUNDS + rounds {
        let turns: [&mut dyn FnMut() -> Result<()>; 4] = [
            &mut || file.append(),
            &mut || loopback.exchange(),
            &mut || Ok(one.alter(1)?),
            &mut || Ok(three.alter(1)?),
        ];
        for side in interleaved(round, turns.len()) {
            let took_us = timed(OPERATIONS_PER_ROUND, &mut *turns[side])?;
            if round >= WARM_UP_ROUNDS {
                sides[side].push(took_us);
            }
        }
    }
    let changes_per_s = throughput(&mut one)?;
    let three_voters_changes_per_s = throughput(&mut three)?;
    let [write_sync, round_trip, one, three] = sides;
    let floor: Vec<f64> = write_sync.iter().zip(&round_trip).map(|(a, b)| a + b).collect();
    Ok(BenchController {
        rounds,
        one_voter_ratio: Ratios::of(&one, &floor),
        three_voters_ratio: Ratios::of(&three, &floor),
        write_sync_us: median_of_rounds(write_sync),
        loopback_us: median_of_rounds(round_trip),
        one_voter_us: median_of_rounds(one),
        three_voters_us: median_of_rounds(three),
        changes_per_s,
        three_voters_changes_per_s,
        snapshot_bytes: 0,
        read_ms: 0.0,
        start_ms: 0.0,
        start_ratio: Ratios::default(),
    })
}

/// Waits until one of `voters` is the active controller, and returns a `Workbench` that is ready to
/// send it the benchmark's requests.
fn prepare_any(voters: &mut [Child], addresses: &[SocketAddr]) -> Result<Workbench> {
    let deadline = Instant::now() + TIMEOUT;
    while Instant::now() < deadline {
        for (voter, &address) in voters.iter_mut().zip(addresses) {
            voter.check_running()?;
            match Workbench::prepare(address, CLUSTER_ID, BATCH_PARTITIONS) {
                Err(WorkbenchError::Refused { error: ErrorCode::NotController, .. }) => {}
                prepared => return Ok(prepared?),
            }
        }
        std::thread::sleep(POLL);
    }
    Err(BenchControllerError::NoLeader)
}

fn throughput(bench: &mut Workbench) -> Result<f64> {
    let started = Instant::now();
    let mut changes = 0;
    while started.elapsed() < THROUGHPUT_DURATION {
        bench.alter(BATCH_PARTITIONS)?;
        changes += BATCH_PARTITIONS;
    }
    Ok(changes as f64 / started.elapsed().as_secs_f64())
}

fn starts(nodes: &Nodes<'_>, found: &mut BenchController) -> Result<()> {
    let data_dir = nodes.folder.join("seeded");
    fs::create_dir(&data_dir).map_err(floor("create a folder"))?;
    let snapshot = seed(&data_dir, CLUSTER_ID, BrokerId(100), SNAPSHOT_PARTITIONS)?;
    found.snapshot_bytes =
        fs::metadata(&snapshot).map_err(floor("read the snapshot's size"))?.len();
    let (mut reads, mut starts) = (Vec::new(), Vec::new());
    for side in (0..STARTUP_ROUNDS).flat_map(|round| interleaved(round, 2)) {
        if side == 0 {
            reads.push(cold_read(&snapshot)?.as_secs_f64() * 1e3);
            continue;
        }
        parts::drop_pages(&snapshot)?;
        let started = Instant::now();
        let mut controller = nodes.start("seeded", 100, Vec::new())?;
        controller.listening(TIMEOUT)?;
        starts.push(started.elapsed().as_secs_f64() * 1e3);
        controller.ask_to_stop();
        controller.stopped(Instant::now() + TIMEOUT);
    }
    found.start_ratio = Ratios::of(&starts, &reads);
    found.read_ms = median_of_rounds(reads);
    found.start_ms = median_of_rounds(starts);
    Ok(())
}

impl Nodes<'_> {
    fn start(&self, name: &str, id: i32, voters: Vec<(BrokerId, SocketAddr)>) -> Result<Child> {
        let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let own = voters.iter().find(|(voter, _)| voter.0 == id).map(|&(_, address)| address);
        let config = ControllerConfig {
            node_id: BrokerId(id),
            cluster_id: CLUSTER_ID.to_owned(),
            listen: own.unwrap_or(any),
            data_dir: PathBuf::from(name),
            // The benchmark sends no heartbeats, so sessions must not expire.
            session_timeout: Duration::from_secs(3600),
            voters,
            ..ControllerConfig::plain()
        };
        let data_dir = self.folder.join(name);
        fs::create_dir_all(&data_dir).map_err(floor("create a folder"))?;
        let file = self.folder.join(format!("{name}.toml"));
        fs::write(&file, config.to_toml()?).map_err(floor("write a configuration"))?;
        Ok(Child::start(Launch::node(self.executable, "controller", name, &file))?)
    }

    fn start_three(&self) -> Result<(Vec<Child>, Vec<SocketAddr>)> {
        let addresses =
            reserve_addresses(CONTROLLER_ADDRESS, 3).map_err(floor("find a free port"))?;
        let voters: Vec<_> = (101..).map(BrokerId).zip(addresses.iter().copied()).collect();
        let start = |&(id, _): &(BrokerId, SocketAddr)| {
            self.start(&format!("voter-{id}"), id.0, voters.clone())
        };
        let mut children = voters.iter().map(start).collect::<Result<Vec<_>>>()?;
        children.iter_mut().try_for_each(|child| child.listening(TIMEOUT).map(drop))?;
        Ok((children, addresses))
    }
}

fn floor(what: &'static str) -> impl Fn(io::Error) -> BenchControllerError {
    move |source| BenchControllerError::Floor { what, source }
}
