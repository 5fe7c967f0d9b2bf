//! Measures elections by following the metadata log, as a broker does. Reports leader changes of a
//! topic's first partition and the fencing of brokers. Calls block.
//!
//! Each decision has two times: when the controller wrote its batch, and when the committed batch
//! was read here.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use super::blocking::{Client, ClientError};
use super::metadata_log::{FETCH_VERSION, MetadataLogReader, Read, ReadError};
use super::wall_clock::WallClock;
use crate::kafka::protocol::metadata::{Endpoint, PartitionChange, Record};
use crate::kafka::types::{BrokerId, ErrorCode, Offset, PartitionId, TopicId, TopicPartition};
use crate::runtime::measure::clock;
use crate::runtime::measure::failover::{Decision, Ruling, Successor};

/// The maximum wait of a fetch of the metadata log, which bounds how long a stop request goes
/// unnoticed.
const FETCH_WAIT: Duration = Duration::from_millis(100);
/// The timeout of a request to a controller. It must exceed [`FETCH_WAIT`].
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause between attempts to find the active controller.
const RETRY_BACKOFF: Duration = Duration::from_millis(20);

/// An event from the metadata log.
#[derive(Clone, Debug, PartialEq)]
pub enum Heard {
    /// A decision of the controller, with the new leader's address if the decision elects one.
    Decision(Decision, Option<SocketAddr>),
    /// A note that a record of an unknown type was skipped.
    Note(String),
}

/// Reads the log from its start until `stop` is set. Calls `hear` for each decision about a broker
/// or the first partition of `topic`.
///
/// # Errors
/// [`ReadError`] if a record cannot be decoded, which ends the watch.
pub fn watch(
    controllers: &[SocketAddr],
    topic: &str,
    stop: &AtomicBool,
    hear: &mut dyn FnMut(Heard),
) -> Result<(), ReadError> {
    let mut observed = Observed::default();
    topic.clone_into(&mut observed.partition.topic);
    let mut log = MetadataLogReader::new();
    for controller in controllers.iter().cycle() {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        match follow(*controller, &mut observed, &mut log, stop, hear) {
            Err(Ended::Log(error)) => return Err(error),
            // This controller is down or inactive; try the next one.
            Ok(()) | Err(Ended::Client(_)) => {}
        }
        thread::sleep(RETRY_BACKOFF);
    }
    Ok(())
}

/// The reason why reading the log from one controller ended.
#[derive(Debug, thiserror::Error)]
enum Ended {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Log(#[from] ReadError),
}

/// Follows one controller's log until it returns an error or `stop` is set.
fn follow(
    controller: SocketAddr,
    observed: &mut Observed,
    log: &mut MetadataLogReader,
    stop: &AtomicBool,
    hear: &mut dyn FnMut(Heard),
) -> Result<(), Ended> {
    let mut client = Client::connect(&controller.to_string(), RESPONSE_TIMEOUT)?;
    let mut wall_clock = WallClock::of(controller);
    while !stop.load(Ordering::Relaxed) {
        let (asked, from) = (clock::now(), log.next_offset());
        let request = log.request(None, FETCH_WAIT);
        let response = client.request_in(FETCH_VERSION, request)?;
        let seen = clock::now();
        let answered = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
        let Some(answered) = answered else { return Ok(()) };
        if answered.error != ErrorCode::None {
            match log.refused(answered.current_leader) {
                true => continue,
                false => return Ok(()),
            }
        }
        wall_clock.update(&mut client, answered.records.is_empty())?;
        let high_watermark = answered.high_watermark.unwrap_or(Offset::ZERO);
        log.read(&answered.records, high_watermark, &mut |read| match read {
            Read::PassedOver(words) => hear(Heard::Note(words)),
            Read::Record { written_ms, record, .. } => {
                let decided = wall_clock.to_monotonic(written_ms).min(seen);
                let Observed { partition, leaders } = &mut *observed;
                for what in partition.apply(&record).into_iter().chain(leaders.apply(&record)) {
                    let address = partition.address_of(what);
                    hear(Heard::Decision(Decision { decided, seen, what }, address));
                }
            }
        })?;
        // Kafka's controller returns uncommitted records immediately, so avoid a busy loop.
        if log.next_offset() == from && seen.since(asked) < FETCH_WAIT {
            thread::sleep(RETRY_BACKOFF);
        }
    }
    Ok(())
}

/// The watched partition's state and the leaders of all partitions, built from the metadata records
/// read so far.
#[derive(Default)]
struct Observed {
    partition: Partition,
    leaders: Leaders,
}

/// The leader of every partition, and how many partitions each broker leads.
#[derive(Default)]
struct Leaders {
    by_partition: BTreeMap<TopicPartition, BrokerId>,
    counts: BTreeMap<BrokerId, usize>,
    fenced: BTreeSet<BrokerId>,
}

impl Leaders {
    fn apply(&mut self, record: &Record) -> Option<Ruling> {
        match record {
            Record::Partition(id, created) => self.moved(*id, created.leader),
            Record::PartitionChange(PartitionChange { id, leader: Some(leader), .. }) => {
                self.moved(*id, *leader)
            }
            Record::BrokerRegistrationChange(change) => match change.fenced? {
                true => self.fenced(change.broker),
                false => {
                    self.fenced.remove(&change.broker).then_some(Ruling::Unfenced(change.broker))
                }
            },
            Record::RemoveTopic { id } => {
                let of_it = |partition: &&TopicPartition| partition.topic == *id;
                let gone: Vec<_> = self.by_partition.keys().filter(of_it).copied().collect();
                gone.into_iter().filter_map(|partition| self.moved(partition, None)).last()
            }
            // A newly registered broker starts out fenced.
            Record::RegisterBroker(broker) => self.fenced(broker.broker),
            _ => None,
        }
    }

    fn fenced(&mut self, broker: BrokerId) -> Option<Ruling> {
        self.fenced.insert(broker);
        let leads = self.counts.get(&broker).is_some_and(|&count| count > 0);
        (!leads).then_some(Ruling::Relieved(broker))
    }

    fn moved(&mut self, partition: TopicPartition, to: Option<BrokerId>) -> Option<Ruling> {
        let from = match to {
            Some(leader) => {
                *self.counts.entry(leader).or_default() += 1;
                self.by_partition.insert(partition, leader)
            }
            None => self.by_partition.remove(&partition),
        };
        let from = from?;
        let left = self.counts.get_mut(&from)?;
        *left -= 1;
        (*left == 0 && self.fenced.contains(&from)).then_some(Ruling::Relieved(from))
    }
}

/// The state of the watched partition.
#[derive(Default)]
struct Partition {
    topic: String,
    id: Option<TopicId>,
    isr: Vec<BrokerId>,
    elr: Vec<BrokerId>,
    brokers: BTreeMap<BrokerId, SocketAddr>,
}

impl Partition {
    /// Returns the address of the leader that `ruling` elects, if it elects one.
    fn address_of(&self, ruling: Ruling) -> Option<SocketAddr> {
        match ruling {
            Ruling::Leader { broker, .. } => self.brokers.get(&broker).copied(),
            _ => None,
        }
    }

    fn apply(&mut self, record: &Record) -> Option<Ruling> {
        match record {
            Record::RegisterBroker(broker) => {
                let address = broker.endpoints.first().and_then(address_of);
                address.and_then(|address| self.brokers.insert(broker.broker, address));
            }
            Record::Topic { name, id } if *name == self.topic => self.id = Some(*id),
            Record::Partition(id, created) if self.is_watched(*id) => {
                self.isr.clone_from(&created.isr);
                self.elr.clone_from(&created.elr);
                return created.leader.map(|broker| {
                    let from = Successor::Isr;
                    Ruling::Leader { broker, from, known: None }
                });
            }
            Record::PartitionChange(change) if self.is_watched(change.id) => {
                return self.changed(change);
            }
            Record::BrokerRegistrationChange(change) if change.fenced == Some(true) => {
                return Some(Ruling::Fenced(change.broker));
            }
            _ => {}
        }
        None
    }

    fn is_watched(&self, id: TopicPartition) -> bool {
        Some(id.topic) == self.id && id.partition == PartitionId(0)
    }

    fn changed(&mut self, change: &PartitionChange) -> Option<Ruling> {
        let ruling = change.leader.map(|leader| match leader {
            None => Ruling::NoLeader,
            Some(broker) => {
                let from = match change.recovering {
                    Some(true) => Successor::Unclean,
                    _ if self.isr.contains(&broker) => Successor::Isr,
                    _ if self.elr.contains(&broker) => Successor::Elr,
                    _ => Successor::Unclean,
                };
                Ruling::Leader { broker, from, known: None }
            }
        });
        if let Some(isr) = &change.isr {
            self.isr.clone_from(isr);
        }
        if let Some(elr) = &change.elr {
            self.elr.clone_from(elr);
        }
        ruling
    }
}

fn address_of(endpoint: &Endpoint) -> Option<SocketAddr> {
    Some(SocketAddr::new(endpoint.host.parse().ok()?, endpoint.port))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::protocol::metadata::{BrokerRegistrationChange, PartitionRegistration};
    use crate::kafka::types::BrokerEpoch;

    const ID: TopicId = TopicId([7; 16]);
    const FIRST: TopicPartition = TopicPartition { topic: ID, partition: PartitionId(0) };

    fn ids(ids: &[i32]) -> Vec<BrokerId> {
        ids.iter().copied().map(BrokerId).collect()
    }

    fn created() -> Partition {
        let mut partition = Partition { topic: "t".to_owned(), ..Partition::default() };
        assert_eq!(partition.apply(&Record::Topic { name: "t".to_owned(), id: ID }), None);
        let record = PartitionRegistration::created(&ids(&[1, 2, 3]));
        let ruling = partition.apply(&Record::Partition(FIRST, record));
        assert!(matches!(ruling, Some(Ruling::Leader { broker: BrokerId(1), .. })), "{ruling:?}");
        partition
    }

    fn change(set: impl FnOnce(&mut PartitionChange)) -> Record {
        let mut change = PartitionChange::none(FIRST);
        set(&mut change);
        Record::PartitionChange(change)
    }

    fn elects(partition: &mut Partition, leader: i32, isr: &[i32]) -> Option<Ruling> {
        partition.apply(&change(|change| {
            change.leader = Some(Some(BrokerId(leader)));
            change.isr = Some(ids(isr));
        }))
    }

    #[test]
    fn a_successor_is_told_by_where_it_stood_before() {
        let mut partition = created();
        let by =
            |from, leader| Some(Ruling::Leader { broker: BrokerId(leader), from, known: None });
        assert_eq!(elects(&mut partition, 2, &[2, 3]), by(Successor::Isr, 2));
        let shrunk = change(|change| {
            change.isr = Some(ids(&[2]));
            change.elr = Some(ids(&[3]));
        });
        assert_eq!(partition.apply(&shrunk), None, "nobody else leads");
        assert_eq!(elects(&mut partition, 3, &[3]), by(Successor::Elr, 3));
        assert_eq!(elects(&mut partition, 1, &[1]), by(Successor::Unclean, 1));
        let gone = change(|change| change.leader = Some(None));
        assert_eq!(partition.apply(&gone), Some(Ruling::NoLeader));
        let back = change(|change| {
            change.leader = Some(Some(BrokerId(1)));
            change.recovering = Some(true);
        });
        assert_eq!(partition.apply(&back), by(Successor::Unclean, 1));
    }

    #[test]
    fn only_fencing_and_the_topic_s_first_partition_are_told() {
        let mut partition = created();
        let registration = |fenced| {
            Record::BrokerRegistrationChange(BrokerRegistrationChange {
                broker: BrokerId(2),
                epoch: BrokerEpoch(1),
                fenced,
                in_controlled_shutdown: false,
                log_dirs: None,
            })
        };
        let fenced = partition.apply(&registration(Some(true)));
        assert_eq!(fenced, Some(Ruling::Fenced(BrokerId(2))));
        assert_eq!(partition.apply(&registration(Some(false))), None);
        let elsewhere = TopicPartition { partition: PartitionId(1), ..FIRST };
        let mut other = PartitionChange::none(elsewhere);
        other.leader = Some(None);
        assert_eq!(partition.apply(&Record::PartitionChange(other)), None);
    }

    #[test]
    fn a_lost_broker_is_relieved_with_its_last_partition() {
        let mut leaders = Leaders::default();
        let fences = |fenced| {
            Record::BrokerRegistrationChange(BrokerRegistrationChange {
                broker: BrokerId(1),
                epoch: BrokerEpoch(1),
                fenced: Some(fenced),
                in_controlled_shutdown: false,
                log_dirs: None,
            })
        };
        let leads = |partition, leader: Option<i32>| {
            let id = TopicPartition { partition: PartitionId(partition), ..FIRST };
            let leader = Some(leader.map(BrokerId));
            Record::PartitionChange(PartitionChange { leader, ..PartitionChange::none(id) })
        };
        let relieved = Some(Ruling::Relieved(BrokerId(1)));
        for (record, told) in [
            (leads(0, Some(1)), None),
            (leads(1, Some(1)), None),
            (fences(true), None),
            (leads(0, Some(2)), None),
            (leads(1, None), relieved),
            (fences(false), Some(Ruling::Unfenced(BrokerId(1)))),
            (fences(false), None),
            (leads(1, Some(1)), None),
            (leads(1, Some(2)), None),
            (fences(true), relieved),
        ] {
            assert_eq!(leaders.apply(&record), told, "{record:?}");
        }
    }
}
