//! A benchmark of three brokers with any number of shards under a fixed load, on simulated I/O.
//! `scripts/bench_shards.py` runs it.
//!
//! The cluster runs in rounds. In each round, every shard that has events runs one iteration of its
//! event loop, as if it had a core of its own. What a shard sends over the network arrives in the
//! next round. The counts therefore depend neither on the machine's CPUs nor on valgrind's speed.

mod producer;
mod shard_thread;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Instant;

use rand::SeedableRng;
use rand::seq::SliceRandom;
use rand_chacha::ChaCha8Rng;
use serde::Serialize;

use self::producer::{Producer, Requests};
use self::shard_thread::{ShardCounts, ShardThread};
use super::{BROKERS, Failure, INTERVAL, TIMEOUT, address_of};
use crate::config::node::{BrokerConfig, LogConfig};
use crate::kafka::types::striping::Stripe;
use crate::kafka::types::{BrokerId, MonotonicTime};
use crate::runtime::engine::ConnectionId;
use crate::runtime::engine::stepped::{Arrival, Step};

/// The number of partitions that each broker leads: one for each shard, at the largest shard count
/// that is benchmarked.
const LED_PARTITIONS: usize = 16;
const PARTITIONS: usize = LED_PARTITIONS * BROKERS.len();
/// The number of requests in flight to each broker: Kafka's default of five per connection, times
/// sixteen connections.
const IN_FLIGHT: usize = 80;
/// The number of batches that each log keeps in memory, enough that no follower's fetch needs a
/// read from disk.
const KEPT_BATCHES: usize = 8;
/// The smallest `memory_bytes` that a broker accepts.
const LOG_MEMORY_BYTES_MIN: usize = 1 << 20;

/// One case of the benchmark.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Case {
    pub(crate) shards: usize,
    /// Producer connections to each broker.
    pub(crate) connections: usize,
    pub(crate) batch_kib: usize,
    /// The average number of measured batches per partition. The same number is sent beforehand as
    /// a warm-up.
    pub(crate) partition_batches: usize,
    /// Whether the brokers replicate as under `preset=fast`.
    pub(crate) is_fast: bool,
}

/// The work that the brokers did for the measured batches.
#[derive(Debug, Serialize)]
pub(crate) struct Counts {
    brokers: usize,
    partitions: usize,
    in_flight: usize,
    /// The batches that were acknowledged.
    batches: usize,
    batch_bytes: usize,
    /// Each shard's counts, ordered by broker and then by shard.
    shards: Vec<ShardCounts>,
}

/// One end of a connection, as an index into [`Cluster::producers`] or [`Cluster::shards`].
#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    Producer(usize),
    Shard(usize),
}

struct Cluster {
    now: MonotonicTime,
    shards: Vec<ShardThread>,
    /// What each shard receives in the next round.
    arrivals: Vec<Vec<Arrival>>,
    producers: Vec<Producer>,
    /// The end that opened each connection, and the shard that accepted it.
    connections: BTreeMap<ConnectionId, (End, usize)>,
    /// The number of connections that each broker has accepted.
    accepted: [usize; BROKERS.len()],
    random: ChaCha8Rng,
}

/// Replicates the case's batches with `acks=all`. The logs' files are created in `directory` and
/// stay empty.
pub(crate) fn run(directory: &Path, case: Case) -> Result<Counts, Failure> {
    let mut shards = Vec::new();
    for id in BROKERS {
        shards.extend(shard_thread::start_broker(case.config(id, directory))?);
    }
    let mut cluster = Cluster {
        now: MonotonicTime(1_000_000_000),
        arrivals: shards.iter().map(|_| Vec::new()).collect(),
        shards,
        producers: Vec::new(),
        connections: BTreeMap::new(),
        accepted: Default::default(),
        random: ChaCha8Rng::seed_from_u64(1),
    };
    // Let the followers connect to their leaders before the producers do.
    cluster.run_until_idle(false)?;
    let requests = Requests::new(case.batch_kib);
    for broker in 0..BROKERS.len() {
        for index in 0..case.connections {
            let stripe = Stripe { index, count: case.connections };
            let number = cluster.producers.len();
            cluster.producers.push(Producer::new(requests.to_leader(broker), stripe));
            cluster.accept(ConnectionId(number as u64), End::Producer(number), broker);
        }
    }
    cluster.produce(case.partition_batches, false)?;
    let batches = cluster.produce(case.partition_batches, true)?;
    Ok(Counts {
        brokers: BROKERS.len(),
        partitions: PARTITIONS,
        in_flight: IN_FLIGHT,
        batches,
        batch_bytes: requests.batch_bytes,
        shards: cluster.shards.iter().map(ShardThread::counts).collect(),
    })
}

impl Case {
    fn config(&self, node_id: BrokerId, directory: &Path) -> BrokerConfig {
        let mut config = if self.is_fast { BrokerConfig::fast() } else { BrokerConfig::plain() };
        // Nothing is written, so no segment needs space.
        config.storage.preparation = None;
        let memory_bytes = ((KEPT_BATCHES * self.batch_kib) << 10).max(LOG_MEMORY_BYTES_MIN);
        BrokerConfig {
            node_id,
            data_dir: directory.join(format!("broker-{node_id}")),
            shards: self.shards,
            log: LogConfig { memory_bytes, ..config.log },
            // The limit is per shard, so it is divided to keep a broker's total independent of the
            // shard count. The factor of 2 leaves half of the memory for frames in flight.
            memory_bytes_max: 2 * PARTITIONS * memory_bytes / self.shards,
            ..config
        }
    }
}

impl Cluster {
    /// Sends an average of `partition_batches` batches to each partition. Returns the number that
    /// were acknowledged.
    fn produce(&mut self, partition_batches: usize, is_counted: bool) -> Result<usize, Failure> {
        for producer in &mut self.producers {
            producer.begin(partition_batches * LED_PARTITIONS);
        }
        self.run_until_idle(is_counted)?;
        Ok(self.producers.iter().map(Producer::acknowledged).sum())
    }

    /// Runs rounds until every request has its response and no shard has events.
    fn run_until_idle(&mut self, is_counted: bool) -> Result<(), Failure> {
        let acknowledged =
            |producers: &[Producer]| producers.iter().map(Producer::acknowledged).sum::<usize>();
        let mut last_progress = Instant::now();
        loop {
            let before = acknowledged(&self.producers);
            let was_busy = self.run_round(is_counted)?;
            if !was_busy && self.producers.iter().all(Producer::is_done) {
                return Ok(());
            }
            if acknowledged(&self.producers) > before {
                last_progress = Instant::now();
            } else if last_progress.elapsed() > TIMEOUT {
                return Err(format!("no request was acknowledged within {TIMEOUT:?}").into());
            }
            if !was_busy {
                // The logs' background thread is creating files.
                std::thread::sleep(INTERVAL);
            }
        }
    }

    /// Runs one round of the cluster. Returns whether any shard had events.
    fn run_round(&mut self, is_counted: bool) -> Result<bool, Failure> {
        self.now = self.now.plus(INTERVAL);
        for (&connection, &(opener, shard)) in &self.connections {
            if let End::Producer(number) = opener {
                while let Some(request) = self.producers[number].next_request() {
                    self.arrivals[shard].push(Arrival::Bytes(connection, request));
                }
            }
        }
        let (mut connects, mut sent, mut was_busy) = (Vec::new(), Vec::new(), false);
        for (index, shard) in self.shards.iter_mut().enumerate() {
            let arrivals = std::mem::take(&mut self.arrivals[index]);
            if let Some(departures) = shard.step(Step { now: self.now, arrivals, is_counted })? {
                was_busy = true;
                connects.extend(departures.connects.into_iter().map(|connect| (index, connect)));
                sent.extend(departures.sent.into_iter().map(|bytes| (index, bytes)));
            }
        }
        // Real shards race to connect, so the order is shuffled. In index order, each follower
        // would happen to be accepted by the shard that leads its partitions.
        connects.shuffle(&mut self.random);
        for (from, (connection, address)) in connects {
            self.accept(connection, End::Shard(from), broker_at(address)?);
            self.arrivals[from].push(Arrival::Connected(connection));
        }
        for (from, (connection, bytes)) in sent {
            let (opener, acceptor) = self.connections[&connection];
            let receiver = if opener == End::Shard(from) { End::Shard(acceptor) } else { opener };
            match receiver {
                End::Producer(number) => self.producers[number].on_responses(&bytes)?,
                End::Shard(to) => self.arrivals[to].push(Arrival::Bytes(connection, bytes)),
            }
        }
        Ok(was_busy)
    }

    /// Gives a connection to the broker's next shard, as the engines' listeners do.
    fn accept(&mut self, connection: ConnectionId, opener: End, broker: usize) {
        let shards = self.shards.len() / BROKERS.len();
        let shard = broker * shards + self.accepted[broker] % shards;
        self.accepted[broker] += 1;
        self.connections.insert(connection, (opener, shard));
        self.arrivals[shard].push(Arrival::Accepted(connection));
    }
}

fn broker_at(address: SocketAddr) -> Result<usize, Failure> {
    let broker = BROKERS.iter().position(|id| address_of(*id) == address);
    broker.ok_or_else(|| format!("no broker listens on {address}").into())
}
