//! The leader's side of replication through an object store. The rules are in
//! `protocol::remote_wal`.
//!
//! Replicas post a [`StoreEvent`] for each append, and for each follower fetch that objects may
//! serve. In reading order: `replies` (routes the store's responses), `storing` (uploads, and their
//! locations for followers), `object_events` (the topic that announces objects), `republishing`
//! (what a new leader uploads again), `copying` (copies from the log, also to the slow tier),
//! `outage`.

mod copying;
pub(super) mod object_events;
mod outage;
mod replies;
mod republishing;
mod storing;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use self::copying::{Copying, Tiering};
use self::object_events::ObjectEvents;
use self::outage::Outage;
pub(super) use self::replies::{Reply, Routed, route};
use self::republishing::Probes;
use super::env::{Log, ShardEnv};
use super::message::{Message, ShardId};
use super::replicas::{Located, Replicas};
use super::slots::Slot;
use super::state::{Context, Shard};
use crate::config::node::BrokerConfig;
use crate::kafka::protocol::partition::{FetchAnswer, RequestId};
use crate::kafka::protocol::remote_wal::event::{Event, METADATA_TOPIC};
use crate::kafka::protocol::remote_wal::{
    Batch, Location, ObjectLimits, Role, Settings, Uploads, Waste,
};
use crate::kafka::types::{MonotonicTime, Replication, TopicPartition};

/// The most uploads to the object store that one shard has in flight.
const IN_FLIGHT_MAX: usize = 8;
/// The most bytes of batches that may wait on one shard to be uploaded to the object store.
const UNSENT_BYTES_MAX: usize = 64 << 20;
/// The number of consecutive successful uploads after which a failed object store counts as healthy
/// again.
const RECOVER_SUCCESSES: u32 = 5;
/// The number of upload intervals that a follower waits for its records to reach the object store
/// before the leader sends them directly. The wait is at least `DIRECT_AFTER_MIN`.
const DIRECT_AFTER_INTERVALS: u32 = 4;
const DIRECT_AFTER_MIN: Duration = Duration::from_millis(100);

/// An input of the remote WAL, the component that uploads a leader's appends to an object store for
/// followers to read.
#[derive(Debug)]
pub enum StoreEvent {
    /// This broker has registered.
    Registered,
    /// The leader or the settings of this partition may have changed. Sent only if objects are
    /// announced through the metadata topic.
    RoleChanged(TopicPartition),
    /// The leader of this partition appended a batch.
    Appended(TopicPartition, Batch<Bytes>),
    /// A follower's fetch is ready to return these records, and the follower accepts their
    /// locations in the store instead.
    Locate(TopicPartition, RequestId, FetchAnswer),
    /// A request to the object store has completed, or an append to the topic that announces
    /// uploaded objects has.
    Replied(Reply),
    /// Other brokers' announcements of the objects that they have stored or released, read from the
    /// announcement topic.
    Heard(Arc<Vec<Event>>),
    /// To shard 0: the store has recovered for this shard (`Ok`), or has failed for the given
    /// reason.
    Health(ShardId, Result<(), String>),
    /// A deadline may have passed.
    Tick,
    /// The event loop has handled all events of its current iteration.
    Idle,
}

/// One shard's remote WAL: it uploads the batches that the shard's leaders append to an object
/// store, and tells followers where to read them.
pub(super) struct RemoteWal<L: Log> {
    uploads: Uploads<Bytes, Location>,
    /// The test reads in flight that check whether other zones' buckets are readable.
    probes: Probes,
    object_events: ObjectEvents,
    tiering: Tiering,
    copying: Option<Copying<L>>,
    /// The time up to which the current period of republishing (uploading earlier leaders' records
    /// again) has been added to the metrics, or `None` if nothing is being republished.
    republishing_since: Option<MonotonicTime>,
    /// The store's health across all shards. Used only on shard 0.
    outage: Outage,
    /// Where each partition's batches lie in the objects whose uploads are in flight, by the
    /// object's sequence number.
    laid_out: BTreeMap<u64, Vec<Location>>,
    /// Fetches that wait for an upload, with their deadlines.
    waiting: BTreeMap<RequestId, (Slot, MonotonicTime)>,
    direct_after: Duration,
    /// Whether another writer has used one of this shard's object keys. A fenced shard accepts no
    /// further batches for upload and deletes no objects.
    is_fenced: bool,
}

impl<L: Log> RemoteWal<L> {
    /// Creates the remote WAL, or returns `None` if followers fetch all records from the leader.
    pub(super) fn new(config: &BrokerConfig) -> Option<RemoteWal<L>> {
        let interval = config.upload_interval;
        config.replication.has_store().then(|| RemoteWal {
            uploads: Uploads::new(Settings {
                limits: ObjectLimits {
                    interval,
                    bytes_max: config.upload_bytes_max,
                    eager: config.upload_eager,
                },
                in_flight_max: IN_FLIGHT_MAX,
                unsent_bytes_max: UNSENT_BYTES_MAX,
                recover_successes: RECOVER_SUCCESSES,
                zone: config.rack.clone(),
                is_told_first: config.replication == Replication::RemoteWalTopic,
            }),
            probes: Probes::default(),
            object_events: ObjectEvents::default(),
            tiering: Tiering::default(),
            copying: None,
            republishing_since: None,
            outage: Outage::default(),
            laid_out: BTreeMap::new(),
            waiting: BTreeMap::new(),
            direct_after: (DIRECT_AFTER_INTERVALS * interval).max(DIRECT_AFTER_MIN),
            is_fenced: false,
        })
    }

    pub(super) fn deadline(&self) -> Option<MonotonicTime> {
        let given_up = self.waiting.values().map(|(_, until)| *until).min();
        [self.uploads.deadline(), self.object_events.deadline(), given_up]
            .into_iter()
            .flatten()
            .min()
    }

    /// Handles an event, and starts the requests that it makes possible.
    pub(super) fn on_event<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
        replicas: &mut Replicas<L>,
        event: StoreEvent,
    ) {
        let now = cx.io.now();
        let affects_fetches =
            matches!(&event, StoreEvent::Replied(reply) if reply.concerns_fetches());
        let is_idle = matches!(event, StoreEvent::Idle);
        let was_healthy = self.uploads.is_well();
        let mut failure = None;
        match event {
            StoreEvent::Appended(id, batch) => return self.appended(cx, id, batch),
            StoreEvent::RoleChanged(id) => return self.role_changed(cx, id),
            StoreEvent::Locate(id, request, answer) => {
                return self.serve(cx, replicas, id, request, answer);
            }
            // On behalf of all shards, shard 0 schedules the deletion of the objects that this
            // broker uploaded under earlier broker epochs.
            StoreEvent::Registered if cx.shard.is_first() => {
                self.uploads.catalogue.collector.discard(now, Waste::EarlierLives);
            }
            StoreEvent::Registered => {}
            StoreEvent::Replied(reply) => failure = self.replied(cx, reply),
            StoreEvent::Tick => self.tick(now, cx.shard, replicas),
            StoreEvent::Health(shard, health) => {
                if let Some(line) = self.outage.update(shard, health) {
                    cx.env.log(format_args!("{line}"));
                }
            }
            StoreEvent::Heard(events) => {
                // Ignore objects from a broker's earlier epoch, because the restarted broker is
                // about to delete them.
                let is_outdated = |event: &Event| {
                    let Event::Add(added) = event else { return false };
                    let broker = cx.shard.metadata.broker(added.broker);
                    broker.is_some_and(|broker| broker.epoch > added.broker_epoch)
                };
                for event in events.iter().filter(|event| !is_outdated(event)) {
                    storing::apply_announcement(&mut self.uploads, now, event, |id| {
                        replicas.slot(id).is_some()
                    });
                }
            }
            StoreEvent::Idle => self.uploads.idle(),
        }
        let health = match (was_healthy, self.uploads.is_well()) {
            (false, true) => Some(Ok(())),
            (true, false) => failure.map(Err),
            _ => None,
        };
        if let Some(health) = health {
            let health = StoreEvent::Health(cx.shard.id, health);
            cx.shard.post(ShardId::FIRST, Message::Objects(health));
        }
        self.start_requests(cx);
        // Retry the waiting fetches: their objects may be stored, or the leader may have changed.
        self.waiting.retain(|&request, &mut (slot, until)| {
            let is_concerned = affects_fetches || until <= now;
            !is_concerned || replicas.repeat_fetch(cx, slot, request)
        });
        if !is_idle {
            self.copy_next(cx, replicas);
            self.count_republishing(now);
        }
    }

    fn serve<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
        replicas: &mut Replicas<L>,
        id: TopicPartition,
        request: RequestId,
        answer: FetchAnswer,
    ) {
        let Some(slot) = replicas.slot(id) else {
            return replicas.finish_fetch(cx, request.into());
        };
        let operation = replicas.next_read();
        let located = replicas.get(slot).map_or(Located::Records, |replica| {
            self.locate(cx, (slot, replica), (request, operation), &answer)
        });
        replicas.serve(cx, slot, request, answer, located);
    }

    /// Handles a reply from the store. Returns the reason to log in case this reply has made the
    /// store unhealthy.
    fn replied<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>, reply: Reply) -> Option<String> {
        let now = cx.io.now();
        match reply {
            Reply::Uploaded { sequence, result } => {
                self.ended(now, sequence, &result);
                return result.err().map(|error| error.to_string());
            }
            Reply::Announced { is_committed } => {
                self.object_events.on_append(cx, is_committed, &mut self.uploads);
                return Some(format!("an append to {METADATA_TOPIC} failed"));
            }
            Reply::Tiered(result) => self.tiered(cx, &result),
            Reply::Probed { number, is_readable } => self.probed(now, number, is_readable),
            Reply::Deleted(waste, Err(_)) => self.uploads.catalogue.collector.discard(now, waste),
            Reply::Deleted(_, Ok(())) => {}
        }
        None
    }

    fn tick(&mut self, now: MonotonicTime, shard: &Shard, replicas: &Replicas<L>) {
        self.uploads.tick(now);
        let announces = shard.config.replication == Replication::RemoteWalTopic;
        let role = |id| {
            let Some(replica) = replicas.find(id) else { return Role::Nothing };
            let (machine, contents) = (&replica.machine, replica.log.contents());
            match machine.replicated_offset().zip(machine.leader_epoch()) {
                Some((held, epoch)) => {
                    Role::Leads(epoch, held..contents.log_end_offset, &contents.epochs)
                }
                None if announces => Role::Follows(&contents.epochs),
                None => Role::Nothing,
            }
        };
        let is_over =
            |id, epoch| shard.metadata.broker(id).is_some_and(|broker| broker.epoch > epoch);
        let notices = self.uploads.catalogue.look(now, role, is_over);
        if announces {
            self.object_events.add(notices);
        }
    }
}
