//! Runs a cell whose followers are paused once for many seconds, under
//! [`Method::follows_long_outage`](super::slices::Method::follows_long_outage).
//!
//! Beside the load and its faults, [`light_clients`] write and read with `acks=all`, and a thread
//! samples the leader and the readers. [`course`] decides from those samples when the load ends.

mod course;
mod light_clients;

use std::net::SocketAddr;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, ScopedJoinHandle};
use std::time::{Duration, Instant};

use self::course::{Course, Ending, Sample};
use self::light_clients::LightClient;
use crate::config::workload::Workload;
use crate::harness::runner::inject::LoadOutcome;
use crate::harness::runner::run::RunError;
use crate::kafka::types::BrokerId;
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
const MIN_ISR_KEY: &str = "min.insync.replicas";

/// The cell, and the reasons for which its load may have to stop early.
pub(super) struct LongOutage<'a> {
    pub(super) workload: &'a Workload,
    pub(super) spec: &'a CellSpec,
    pub(super) controls: &'a Controls,
    /// The address of the broker that leads every partition.
    pub(super) leader: SocketAddr,
    pub(super) stop: &'a AtomicBool,
    /// Returns whether the disks have written all that the run may write.
    pub(super) is_capped: &'a (dyn Fn() -> bool + Sync),
}

/// Lets broker 1 lead every partition. The clients ask that broker for metadata, so it must not be
/// one of the paused followers.
pub(super) fn lead_from_one_broker(spec: &mut CellSpec) {
    spec.assignment.retain(|replicas| replicas.first() == Some(&BrokerId(1)));
    spec.brokers = 1;
}

impl LongOutage<'_> {
    /// Calls `drive`, which must run the load with its faults until the flag that it gets is set.
    pub(super) fn beside(
        &self,
        drive: impl FnOnce(&AtomicBool) -> Result<LoadOutcome, RunError>,
    ) -> Result<LoadOutcome, RunError> {
        let [gated, other, separate] = &self.create_light_topics()?;
        let (halt, is_over) = (&AtomicBool::new(false), &AtomicBool::new(false));
        let request_timeout = self.spec.request_timeout;
        let client = LightClient { leader: self.leader, request_timeout, is_over };
        thread::scope(|scope| {
            let _ending = SetOnDrop(is_over);
            let shared = move || client.produce([gated, other]);
            let shared = threads::start_in(scope, "light producer", shared);
            let alone = move || client.produce([separate]);
            let alone = threads::start_in(scope, "light producer", alone);
            let reader = threads::start_in(scope, "light consumer", move || client.consume(gated));
            let watch = threads::start_in(scope, "outage watch", || self.watch(halt, is_over));
            let (shared, alone) =
                (shared.map_err(RunError::Thread)?, alone.map_err(RunError::Thread)?);
            let (reader, watch) =
                (reader.map_err(RunError::Thread)?, watch.map_err(RunError::Thread)?);

            let mut driven = drive(halt)?;
            is_over.store(true, Ordering::Relaxed);
            let ([writes, other_writes], [separate_writes]) = (join(shared), join(alone));
            driven.load.long_outage = Some(LongOutageEvidence {
                writes,
                reads: join(reader),
                other_writes,
                separate_writes,
                ..join(watch)
            });
            Ok(driven)
        })
    }

    /// Creates the light clients' topics on the replicas of the load, and returns their names. The
    /// first has the load's min ISR, and the other two have min ISR 1.
    fn create_light_topics(&self) -> Result<[String; 3], RunError> {
        let spec = self.spec;
        let names = ["gated", "other", "separate"].map(|role| format!("{}-{role}", spec.topic));
        let topic = |(index, name): (usize, &String)| {
            let mut settings = spec.topic_configs.clone();
            if index > 0 {
                settings.retain(|(key, _)| key != MIN_ISR_KEY);
                settings.push((MIN_ISR_KEY.to_owned(), "1".to_owned()));
            }
            let topic = creatable(name, (1, spec.replication_factor), &settings);
            assigned(topic, &self.spec.assignment)
        };
        let mut client = Client::connect(&self.leader.to_string(), spec.setup_timeout)?;
        client.create_topics(names.iter().enumerate().map(topic).collect())?;
        Ok(names)
    }

    /// Samples the leader and the readers until the load is over, and sets `halt` to end it.
    fn watch(&self, halt: &AtomicBool, is_over: &AtomicBool) -> LongOutageEvidence {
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
        Course::new(pause, on_time, cluster.replication_factor, faults.len())
    }

    fn sample(&self, tap: &Tap) -> Sample {
        let described = describe(self.leader, Some(&self.spec.topic), DESCRIBE_TIMEOUT);
        let partitions = described.map(|cluster| cluster.partitions).unwrap_or_default();
        let sizes = partitions.iter().map(|partition| partition.isr.len());
        Sample {
            at: clock::now().since(tap.measured_from()),
            read_wait: tap.take_longest_read(),
            isr_sizes: sizes.clone().min().zip(sizes.max()),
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
