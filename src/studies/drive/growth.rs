//! Reads the end offsets of an existing topic while this process runs its part of a shared load
//! (`--share`). [`topic_clock`] compares the processes' start times by them.

use std::io;
use std::time::Duration;

use crossbeam::channel::{Receiver, unbounded};

use crate::kafka::types::MonotonicTime;
use crate::load::client::access::Access;
use crate::load::client::blocking::Client;
use crate::load::client::endpoint::{Endpoint, LogEdge};
use crate::load::client::existing_topic::TopicFacts;
use crate::load::client::inspection::{LiveBroker, in_parallel};
use crate::runtime::measure::clock;
use crate::runtime::measure::threads::Periodic;
use crate::studies::drive::shares::topic_clock::{self, EndReading};

const POLL: Duration = Duration::from_millis(20);
const TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct GrowthWatch {
    thread: Periodic,
    readings: Receiver<EndReading>,
}

/// A broker that leads partitions of the topic. If its connection fails, it is not reopened.
struct Leader {
    endpoint: Endpoint,
    partitions: Vec<i32>,
    client: Option<Client>,
}

impl GrowthWatch {
    /// Starts the thread that reads the end offsets. `start` is `--start-at` on this machine's
    /// monotonic clock.
    pub(super) fn start(
        access: &Access,
        brokers: &[LiveBroker],
        topic: &TopicFacts,
        start: MonotonicTime,
    ) -> io::Result<GrowthWatch> {
        let mut leaders: Vec<Leader> =
            brokers.iter().filter_map(|broker| Leader::of(&broker.endpoint, topic)).collect();
        let (name, mut unused_access) = (topic.name.clone(), Some(access.clone()));
        let elapsed_ms = move || clock::now().since(start).as_millis() as i64;
        let (sender, readings) = unbounded();
        let (mut thread, mut due_ms) = (Periodic::default(), 0);
        thread.add("topic-growth", POLL, move |is_last| {
            if let Some(access) = unused_access.take().filter(|_| !is_last) {
                // A failed connection only means that there are no readings, and the report then
                // says what was not checked.
                let _ = in_parallel(leaders.iter_mut().collect(), |leader: &mut Leader| {
                    leader.client = leader.endpoint.connect(&access, TIMEOUT).ok();
                });
            }
            let sent_ms = elapsed_ms();
            if is_last || clock::now() < start || sent_ms < due_ms {
                return;
            }
            due_ms = topic_clock::next_reading_ms(sent_ms);
            let sums =
                in_parallel(leaders.iter_mut().collect(), |leader: &mut Leader| leader.read(&name));
            if let Some(records) = sums.ok().and_then(|sums| sums.into_iter().sum::<Option<i64>>())
            {
                // Sending cannot fail, because the receiver outlives this thread.
                let _ = sender.send(EndReading { sent_ms, answered_ms: elapsed_ms() + 1, records });
            }
        })?;
        Ok(GrowthWatch { thread, readings })
    }

    pub(super) fn finish(self) -> Vec<EndReading> {
        drop(self.thread);
        self.readings.try_iter().collect()
    }
}

impl Leader {
    /// Returns `None` if `broker` leads no partition of `topic`.
    fn of(broker: &Endpoint, topic: &TopicFacts) -> Option<Leader> {
        let led = (0..).zip(&topic.partitions).filter(|(_, facts)| facts.leader == broker.id);
        let partitions: Vec<i32> = led.map(|(index, _)| index).collect();
        (!partitions.is_empty()).then(|| Leader {
            endpoint: broker.clone(),
            partitions,
            client: None,
        })
    }

    /// Returns the sum of the high watermarks of this leader's partitions, or `None` if any is
    /// missing.
    fn read(&mut self, topic: &str) -> Option<i64> {
        let mut client = self.client.take()?;
        let ends = client.offsets(topic, self.partitions.iter().copied(), LogEdge::Latest).ok()?;
        self.client = Some(client);
        self.partitions.iter().map(|index| ends.get(index)?.ok()).sum()
    }
}
