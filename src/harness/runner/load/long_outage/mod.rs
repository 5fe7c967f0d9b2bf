//! Runs a cell in which brokers fail once for many seconds, under
//! [`Method::follows_long_outage`](super::slices::Method::follows_long_outage).
//!
//! Beside the load and its faults, [`light_clients`] write to the loaded partitions with `acks=all`,
//! and a thread samples the ISRs and the readers. [`course`] decides from those samples when the
//! load ends.

mod course;
mod light_clients;

use std::net::SocketAddr;
use std::ops::Range;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, ScopedJoinHandle};
use std::time::{Duration, Instant};

use self::course::{Course, Ending, Sample};
use self::light_clients::{LightClient, read_waits};
use crate::config::workload::{Fault, FaultKind, Role, Target, Workload};
use crate::harness::runner::inject::LoadOutcome;
use crate::harness::runner::run::RunError;
use crate::kafka::types::{BrokerId, PartitionId};
use crate::load::client::blocking::Client;
use crate::load::client::cluster_view::describe;
use crate::load::client::topics::{assigned, creatable};
use crate::load::driver::controls::Controls;
use crate::load::driver::spec::CellSpec;
use crate::load::driver::tap::Tap;
use crate::runtime::measure::evidence::LongOutageEvidence;
use crate::runtime::measure::{clock, threads};

/// The shortest time between two samples, which is the precision of the detection time.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The time between two samples is at least this multiple of the time that one takes, so that the
/// metadata of thousands of partitions does not burden the leader.
const POLL_SPACING: u32 = 10;
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(1);
/// The interval at which the disks' writes are compared with their limit.
const WRITE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The latency, beyond the linger and the emulated round trips, up to which a read shows that the
/// cluster keeps up with the load.
const ON_TIME: Duration = Duration::from_millis(500);
/// The time before the load's planned end at which it is stopped in any case. A load that reached
/// its end would go on to wait for its readers.
const STOP_LEAD: Duration = Duration::from_millis(300);
/// The number of producers that write without a pause while a broker shuts down. A request holds
/// its connection only if it is unreplicated at the instant when the ISR shrinks. That is usual for
/// a busy producer, whereas a light one would wait for the whole outage or not at all, by chance.
const BUSY_PRODUCERS: usize = 8;
/// The time for which the busy producers write before the signal, and after the ISRs have shrunk.
const BUSY_MARGIN: Duration = Duration::from_millis(100);
/// The time after the signal at which they stop even if the ISRs have not shrunk.
const BUSY_MAX: Duration = Duration::from_secs(3);
const MIN_ISR_KEY: &str = "min.insync.replicas";

/// The cell, and the reasons for which its load may have to stop early.
pub(super) struct LongOutage<'a> {
    pub(super) workload: &'a Workload,
    pub(super) spec: &'a CellSpec,
    pub(super) controls: &'a Controls,
    /// The address of broker 1, which the clients ask for metadata, and which no fault affects.
    pub(super) bootstrap: SocketAddr,
    pub(super) stop: &'a AtomicBool,
    /// Returns whether the disks have written all that the run may write.
    pub(super) is_capped: &'a (dyn Fn() -> bool + Sync),
}

/// Returns the broker that `faults` name, or `None` if they affect followers.
fn faulty_broker(faults: &[Fault]) -> Option<BrokerId> {
    faults.iter().find_map(|fault| match fault.target {
        Target::Node(Role::Broker(id)) => Some(id),
        _ => None,
    })
}

/// Spreads the leaders over all brokers if `faults` name a broker. If they affect followers, broker
/// 1 leads every partition.
pub(super) fn place_leaders(spec: &mut CellSpec, faults: &[Fault]) {
    if let Some(faulty) = faulty_broker(faults) {
        order_around(faulty, &mut spec.assignment, spec.partitions);
    } else {
        spec.assignment.retain(|replicas| replicas.first() == Some(&BrokerId(1)));
        spec.brokers = 1;
    }
}

/// Orders the replica `lists` so that `faulty` leads the first partition, whose elections are timed.
/// If there is only one partition, `faulty` is its follower instead. The min-ISR gate holds a
/// producer's connection, and a slow broker leaves the ISR, only in a partition whose leader stays.
fn order_around(faulty: BrokerId, lists: &mut [Vec<BrokerId>], partitions: u32) {
    lists.sort_by_key(|replicas| {
        let position = replicas.iter().position(|id| *id == faulty);
        if partitions == 1 { position.unwrap_or(0) == 0 } else { position != Some(0) }
    });
}

/// Returns the period in which the busy producers write, for a broker that is told to stop at
/// `signal_at`.
fn busy_period(signal_at: Duration, shrunk_at: Option<Duration>) -> Range<Duration> {
    let end = shrunk_at.map_or(Duration::MAX, |at| at + BUSY_MARGIN).min(signal_at + BUSY_MAX);
    signal_at.saturating_sub(BUSY_MARGIN)..end
}

impl LongOutage<'_> {
    /// Calls `drive`, which must run the load with its faults until the flag that it gets is set.
    pub(super) fn beside(
        &self,
        drive: impl FnOnce(&AtomicBool) -> Result<LoadOutcome, RunError>,
    ) -> Result<LoadOutcome, RunError> {
        let [other, separate] = &self.create_idle_topics()?;
        let (loaded, tap) = (&self.spec.topic, &*self.controls.tap);
        let (halt, is_over) = (&AtomicBool::new(false), &AtomicBool::new(false));
        let shrunk_at = &OnceLock::new();
        let (bootstrap, request_timeout) = (self.bootstrap, self.spec.request_timeout);
        thread::scope(|scope| {
            let _ending = SetOnDrop(is_over);
            let start_clients = |partition: PartitionId| {
                let client = LightClient { bootstrap, partition, request_timeout, tap, is_over };
                let shared = move || client.produce([loaded, other]);
                let alone = move || client.produce([separate]);
                Ok((
                    threads::start_in(scope, "light producer", shared)?,
                    threads::start_in(scope, "light producer", alone)?,
                ))
            };
            let clients = (0..self.light_partitions()).map(PartitionId).map(start_clients);
            let clients: Vec<_> = clients.collect::<Result<_, _>>().map_err(RunError::Thread)?;
            let start_busy = |signal_at: Duration| {
                // The broker that stops never leads the last of these partitions.
                let partition = PartitionId(self.light_partitions() - 1);
                let client = LightClient { bootstrap, partition, request_timeout, tap, is_over };
                let is_busy = move || {
                    let at = clock::now().since(tap.measured_from());
                    busy_period(signal_at, shrunk_at.get().copied()).contains(&at)
                };
                let produce = move || client.produce_busily([loaded, other], is_busy);
                threads::start_in(scope, "busy producer", produce)
            };
            let stops = self.workload.faults.iter().filter(|fault| fault.kind == FaultKind::Stop);
            let busy = stops.flat_map(|stop| [stop.at; BUSY_PRODUCERS]).map(start_busy);
            let busy: Vec<_> = busy.collect::<Result<_, _>>().map_err(RunError::Thread)?;
            let watch = || self.watch(halt, is_over, shrunk_at);
            let watch = threads::start_in(scope, "outage watch", watch);
            let watch = watch.map_err(RunError::Thread)?;

            let mut driven = drive(halt)?;
            is_over.store(true, Ordering::Relaxed);
            let mut evidence = join(watch);
            for (shared, alone) in clients {
                let ([writes, other_writes], [separate_writes]) = (join(shared), join(alone));
                evidence.writes.extend(writes);
                evidence.other_writes.extend(other_writes);
                evidence.separate_writes.extend(separate_writes);
            }
            evidence.reads = read_waits(&tap.take_light_reads());
            evidence.other_writes.extend(busy.into_iter().filter_map(join));
            driven.load.long_outage = Some(evidence);
            Ok(driven)
        })
    }

    /// Returns the number of partitions that have light clients, which is one for each leader.
    fn light_partitions(&self) -> i32 {
        self.spec.brokers.min(self.spec.partitions as usize) as i32
    }

    /// Creates two topics with min ISR 1 on the replicas of the load's first partitions, and returns
    /// their names.
    fn create_idle_topics(&self) -> Result<[String; 2], RunError> {
        let spec = self.spec;
        let names = ["other", "separate"].map(|role| format!("{}-{role}", spec.topic));
        let mut settings = spec.topic_configs.clone();
        settings.retain(|(key, _)| key != MIN_ISR_KEY);
        settings.push((MIN_ISR_KEY.to_owned(), "1".to_owned()));
        let shape = (self.light_partitions(), spec.replication_factor);
        let topic = |name: &String| assigned(creatable(name, shape, &settings), &spec.assignment);
        let mut client = Client::connect(&self.bootstrap.to_string(), spec.setup_timeout)?;
        client.create_topics(names.iter().map(topic).collect())?;
        Ok(names)
    }

    /// Samples the ISRs and the readers until the load is over, and sets `halt` to end it.
    fn watch(
        &self,
        halt: &AtomicBool,
        is_over: &AtomicBool,
        shrunk_at: &OnceLock<Duration>,
    ) -> LongOutageEvidence {
        let tap = &*self.controls.tap;
        let (mut course, mut ending) = (self.course(), None);
        let (mut interval, mut checked) = (POLL_INTERVAL, Instant::now());
        while !is_over.load(Ordering::Relaxed) && !halt.load(Ordering::Relaxed) {
            thread::sleep(interval);
            let began = Instant::now();
            let mut must_stop = self.stop.load(Ordering::Relaxed);
            if tap.measured_from() <= clock::now() {
                let sample = self.sample(tap);
                interval = POLL_INTERVAL.max(POLL_SPACING * began.elapsed()).min(DESCRIBE_TIMEOUT);
                ending = course.observe(sample);
                if let Some(at) = course.shrunk_at {
                    shrunk_at.get_or_init(|| at);
                }
                must_stop |= ending.is_some() || sample.at + STOP_LEAD >= self.spec.duration;
            }
            if checked.elapsed() >= WRITE_CHECK_INTERVAL {
                must_stop |= (self.is_capped)();
                checked = Instant::now();
            }
            halt.store(must_stop, Ordering::Relaxed);
        }
        let instant_ns = |at: Duration| tap.measured_from().plus(at).0;
        LongOutageEvidence {
            shrunk_ns: course.shrunk_at.map(instant_ns),
            smallest_isr: course.smallest_isr,
            incomplete_ns: course.incomplete_at.map(instant_ns),
            has_recovered: ending == Some(Ending::Recovered),
            ..LongOutageEvidence::default()
        }
    }

    fn course(&self) -> Course {
        let Workload { cluster, load, faults, .. } = self.workload;
        let pause: Range<Duration> = faults.first().map_or_else(Range::default, |fault| {
            fault.at..fault.at + fault.lasts.unwrap_or(load.duration)
        });
        let round_trip = self.workload.cells()[0].cluster.zone_rtt;
        let on_time = ON_TIME + load.linger + 2 * round_trip;
        // The followers need one pass over the partitions to rejoin, and one to acknowledge records.
        let round_bytes =
            2.0 * f64::from(self.spec.partitions) * cluster.replica_fetch_bytes_max as f64;
        let bytes_per_s = cluster.fetching.and_then(|fetching| {
            Some(f64::from(fetching.fetchers) * fetching.connection_bytes_per_s(round_trip)?)
        });
        let round = Duration::from_secs_f64(bytes_per_s.map_or(0.0, |rate| round_bytes / rate));
        Course::new(pause, on_time, round, cluster.replication_factor, faults.len())
    }

    fn sample(&self, tap: &Tap) -> Sample {
        let described = describe(self.bootstrap, Some(&self.spec.topic), DESCRIBE_TIMEOUT);
        let partitions = described.map(|cluster| cluster.partitions).unwrap_or_default();
        let faulty = faulty_broker(&self.workload.faults);
        // A broker with a slow disk stays the leader of its own partitions.
        let followed = partitions.iter().filter(|one| faulty.is_none() || one.leader != faulty);
        Sample {
            at: clock::now().since(tap.measured_from()),
            read_wait: tap.take_longest_read(),
            smallest_isr: partitions.iter().map(|partition| partition.isr.len()).min(),
            largest_isr: followed.map(|partition| partition.isr.len()).max(),
        }
    }
}

/// Sets a flag when it is dropped, so that the threads that wait for the flag also end after an
/// error.
struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

fn join<T>(thread: ScopedJoinHandle<'_, T>) -> T {
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_faulty_broker_leads_the_first_of_several_partitions_and_follows_a_single_one() {
        let first = |partitions: u32| {
            let mut lists = [[2, 3], [3, 1], [1, 2]].map(|ids| ids.map(BrokerId).to_vec());
            order_around(BrokerId(2), &mut lists, partitions);
            [lists[0][0].0, lists[0][1].0]
        };
        assert_eq!([1, 2, 24].map(first), [[1, 2], [2, 3], [2, 3]]);
    }

    #[test]
    fn the_busy_producers_write_from_before_the_signal_until_after_the_isrs_have_shrunk() {
        let ms = Duration::from_millis;
        assert_eq!(busy_period(ms(5_000), Some(ms(5_060))), ms(4_900)..ms(5_160));
        assert_eq!(busy_period(ms(5_000), None), ms(4_900)..ms(8_000));
        assert_eq!(busy_period(ms(5_000), Some(ms(9_000))), ms(4_900)..ms(8_000));
    }
}
