//! Watches brokers that restart on an empty disk until they are in every ISR again.

use std::net::SocketAddr;
use std::time::Duration;

use kafka_protocol::messages::DescribeLogDirsRequest;

use crate::analysis::results::readers::{ReadersMeasured, Rebuild};
use crate::harness::deployment::embedded::Cluster;
use crate::harness::deployment::member::Member;
use crate::kafka::types::{BrokerId, MonotonicTime};
use crate::load::client::blocking::Client;
use crate::load::driver::outcome::CellOutcome;
use crate::runtime::measure::catch_up::{Impact, NEVER, Window};
use crate::runtime::measure::clock;

const TIMEOUT: Duration = Duration::from_millis(500);
const DESCRIBE_LOG_DIRS_VERSION: i16 = 2;

#[derive(Default)]
pub(crate) struct Rebuilds(Vec<Watched>);

struct Watched {
    broker: BrokerId,
    window: Window,
    listening: Option<MonotonicTime>,
    bytes: Option<u64>,
}

impl Rebuilds {
    pub(crate) fn begin(
        &mut self,
        broker: BrokerId,
        killed: MonotonicTime,
        started: MonotonicTime,
    ) {
        let window = Window { prepared_from: killed, from: started, until: NEVER };
        self.0.push(Watched { broker, window, listening: None, bytes: None });
    }

    /// Checks whether each rebuilding broker has rejoined all ISRs of `topic`. Sends no request
    /// unless a rebuild is in progress.
    pub(crate) fn poll(&mut self, cluster: &Cluster, topic: &str) {
        for watched in self.0.iter_mut().filter(|watched| watched.window.until == NEVER) {
            let id = watched.broker;
            let Some(address) = cluster.broker(id).and_then(Member::address) else { continue };
            watched.listening.get_or_insert_with(clock::now);
            let is_in_sync = || {
                let partitions = cluster.ask_all(topic).unwrap_or_default().partitions;
                !partitions.is_empty()
                    && partitions.iter().all(|partition| {
                        partition.isr.contains(&id) == partition.replicas.contains(&id)
                    })
            };
            // The ISRs still list the killed process until the broker is fenced or registers again.
            // Wait until the broker holds records, which proves that it has registered.
            let holds_records = || stored_bytes(address, topic).is_some_and(|bytes| bytes > 0);
            if holds_records() && is_in_sync() {
                watched.window.until = clock::now();
                watched.bytes = stored_bytes(address, topic);
            }
        }
    }

    pub(crate) fn measured(&self, outcome: &CellOutcome) -> ReadersMeasured {
        let windows: Vec<Window> = self.0.iter().map(|watched| watched.window).collect();
        let rebuild_impact = (!windows.is_empty()).then(|| {
            let mut impact = Impact::default();
            for span in &outcome.spans.acknowledged {
                impact.record(&windows, &span.dues, span.until);
            }
            impact
        });
        let rebuild = |&Watched { broker, window, listening, bytes }: &Watched| Rebuild {
            repeat: 0,
            broker: broker.0,
            at_s: window.from.since(outcome.measured_from).as_secs_f64(),
            startup_s: listening.map(|at| at.since(window.from).as_secs_f64()),
            took_s: (window.until != NEVER).then(|| window.until.since(window.from).as_secs_f64()),
            copied_bytes: bytes,
        };
        let rebuilds = self.0.iter().map(rebuild).collect();
        ReadersMeasured { rebuilds, rebuild_impact, ..ReadersMeasured::default() }
    }
}

/// Returns the total size of a broker's replicas of `topic`, in bytes.
fn stored_bytes(broker: SocketAddr, topic: &str) -> Option<u64> {
    let request = DescribeLogDirsRequest::default().with_topics(None);
    let mut client = Client::connect(&broker.to_string(), TIMEOUT).ok()?;
    let response = client.request_in(DESCRIBE_LOG_DIRS_VERSION, request).ok()?;
    let topics = response.results.iter().flat_map(|directory| &directory.topics);
    let partitions =
        topics.filter(|logs| logs.name.0.as_str() == topic).flat_map(|logs| &logs.partitions);
    partitions.map(|partition| u64::try_from(partition.partition_size).ok()).sum()
}
