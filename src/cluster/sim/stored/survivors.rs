//! Checks what survives the end of a broker's process, by recovering a copy of its disk and
//! comparing the logs with the batches that were appended.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::machine::{self, End, Reported, Shared};
use super::place::{self, LoopFiles};
use crate::cluster::shard::shard_of;
use crate::cluster::sim::clients::{TOPIC, TOPIC_NAME};
use crate::cluster::sim::disk::Disk;
use crate::cluster::sim::invariants::{Violation, broken, expect};
use crate::cluster::sim::io::{Action, SimIo};
use crate::cluster::sim::scenarios;
use crate::cluster::storage::simulated::{Completion, Drive};
use crate::cluster::storage::{PartitionLog, Read, StorageError};
use crate::config::node::BrokerConfig;
use crate::kafka::types::{MonotonicTime, Offset, PartitionId, TopicId, TopicPartition};
use crate::runtime::engine::OperationId;

/// A log as recovery finds it.
struct Recovered {
    /// The log's topic id; `None` if its directory has none.
    topic: Option<TopicId>,
    start: Offset,
    end: Offset,
    batches: Vec<u8>,
}

impl Recovered {
    const NOTHING: Recovered =
        Recovered { topic: None, start: Offset::ZERO, end: Offset::ZERO, batches: Vec::new() };

    fn is_part_of(&self, disk: &Disk) -> bool {
        let mut rest = &self.batches[..];
        let mut given = disk.batches(self.start, self.end);
        self.start <= disk.log_start
            && disk.digest_at(self.end).is_some()
            && given
                .all(|batch| rest.strip_prefix(&batch.bytes[..]).map(|tail| rest = tail).is_some())
            && rest.is_empty()
    }
}

/// Replaces each of `disks`, the batches that were appended to each log, by what has survived the
/// end of the process. Returns the number of batches lost.
pub(super) fn reconcile(
    shared: &Shared,
    config: &BrokerConfig,
    end: End,
    disks: &mut BTreeMap<TopicPartition, Disk>,
) -> Result<usize, Violation> {
    let recovered = match recover(&shared.drive.copy(), config, end) {
        Ok(recovered) => recovered,
        Err(error) => return broken("storage_opens", format!("after {end:?}: {error:?}")),
    };
    let mut found = BTreeMap::new();
    for (partition, log) in &recovered {
        if let Some(topic) = log.topic.or_else(|| owner(shared, disks, *partition, log)) {
            found.insert(TopicPartition { topic, partition: *partition }, log);
        }
    }
    let keeps_durable = end != End::PowerLoss || config.log.durability.is_synced();
    let (nothing, mut lost_count) = (Recovered::NOTHING, 0);
    let reported = shared.reported.take();
    let ids: BTreeSet<TopicPartition> = disks.keys().chain(found.keys()).copied().collect();
    for id in ids {
        let before = disks.remove(&id).unwrap_or_default();
        let log = found.get(&id).copied().unwrap_or(&nothing);
        let mut after = survivor(shared, id, &before, log, end, keeps_durable)?;
        if let Some(&reported) = reported.get(&id).filter(|_| keeps_durable) {
            check_reported(id, reported, &before, log)?;
        }
        // Modes without syncs do not sync the file with the producer state of expired batches, so a
        // power failure may lose that state.
        if !keeps_durable {
            after.restarted_at = after.restarted_at.max(log.start);
        }
        lost_count += before.batches_from(after.end());
        if end != End::Clean {
            shared.supersede(id, before);
        }
        if found.contains_key(&id) {
            disks.insert(id, after);
        }
    }
    Ok(lost_count)
}

/// Checks that the recovered `log` has the start and end offsets that the replica reported to other
/// nodes, and that truncated batches did not return.
fn check_reported(
    id: TopicPartition,
    reported: Reported,
    before: &Disk,
    log: &Recovered,
) -> Result<(), Violation> {
    let has_end = reported.end.is_none_or(|end| log.end >= end && log.is_part_of(before));
    expect(has_end && log.start >= reported.start, "reported_offsets_survive", || {
        let (partition, start, end) = (id.partition, log.start, log.end);
        format!("partition {partition} is recovered as {start}..{end} after {reported:?}")
    })
}

/// Infers the topic of a directory without a topic id from its batches.
fn owner(
    shared: &Shared,
    disks: &BTreeMap<TopicPartition, Disk>,
    partition: PartitionId,
    log: &Recovered,
) -> Option<TopicId> {
    if log.end == Offset::ZERO {
        return None;
    }
    let superseded = shared.superseded.borrow();
    let earlier = superseded.iter().flat_map(|(id, all)| all.iter().map(move |disk| (id, disk)));
    let mut known = disks.iter().chain(earlier).filter(|(id, _)| id.partition == partition);
    Some(known.find(|(_, disk)| log.is_part_of(disk)).map_or(TOPIC, |(id, _)| id.topic))
}

fn survivor(
    shared: &Shared,
    id: TopicPartition,
    before: &Disk,
    log: &Recovered,
    end: End,
    keeps_durable: bool,
) -> Result<Disk, Violation> {
    let describe = || {
        format!(
            "partition {} is recovered as {}..{} after {end:?}; it was {}..{}, durable to {}",
            id.partition,
            log.start,
            log.end,
            before.log_start,
            before.end(),
            before.flushed_end(),
        )
    };
    if end == End::Clean {
        let is_only_restarted = before.end() > Offset::ZERO && before.end() == before.restarted_at;
        shared.count(scenarios::EMPTY_REPLICA_STOPPED, is_only_restarted);
        let is_kept = log.end == before.end() && log.is_part_of(before);
        expect(is_kept, "clean_stop_keeps_log", describe)?;
    }
    // A log restart (emptying it to begin at another offset) reaches the files in the background,
    // but before any later batch is durable.
    let durable = Some(before.flushed_end()).filter(|durable| *durable > before.restarted_at);
    let durable = durable.filter(|_| keeps_durable);
    let has_durable = |disk: &&Disk| {
        durable.is_none_or(|at| log.end >= at && disk.digest_at(at) == before.digest_at(at))
    };
    let (superseded, empty) = (shared.superseded.borrow(), Disk::default());
    let earlier = superseded.get(&id).into_iter().flatten().rev();
    let versions = [before].into_iter().chain(earlier).chain([&empty]);
    let mut matching = versions.filter(|disk| log.is_part_of(disk)).peekable();
    expect(matching.peek().is_some(), "recovery_invents_nothing", describe)?;
    let Some(mut after) = matching.find(has_durable).cloned() else {
        return broken("durable_survives", describe());
    };
    after.truncate(log.end);
    after.restarted_at = after.restarted_at.min(log.end);
    // After a kill, the batches beyond the durable offset may still be only in the page cache.
    after.set_flushed_end(match end {
        End::Killed => durable.unwrap_or(Offset::ZERO),
        End::Clean | End::PowerLoss => log.end,
    });
    Ok(after)
}

fn recover(
    drive: &Drive,
    config: &BrokerConfig,
    end: End,
) -> Result<BTreeMap<PartitionId, Recovered>, StorageError> {
    let (mut jobs, mut storages) = machine::open(drive, config, end == End::Clean)?;
    let _mounted = drive.mount();
    let (files, mut connections) = (LoopFiles::new(drive), 0);
    let mut io = SimIo::new(MonotonicTime::ZERO, &mut connections);
    io.files = Some(files.clone());
    let mut recovered = BTreeMap::new();
    for (partition, topic) in place::log_directories(drive.path()) {
        let id = TopicPartition { topic: topic.unwrap_or(TOPIC), partition };
        let directory = place::directory(drive.path(), partition);
        let storage = &mut storages[usize::from(shard_of(TOPIC_NAME, partition, config).0)];
        let (log, _) = storage.open_log(id, &directory, &config.log, &mut io)?;
        let (start, end) = (log.log_start_offset(), log.log_end_offset());
        let batches = read_all(&log, &mut io, &files, || {
            jobs.take_new().for_each(|number| jobs.run(number));
            storage.take_read().map(|(operation, result)| Completion::Read(operation, result))
        })?;
        recovered.insert(partition, Recovered { topic, start, end, batches });
    }
    Ok(recovered)
}

fn read_all(
    log: &PartitionLog,
    io: &mut SimIo<'_>,
    files: &LoopFiles,
    mut finish_in_background: impl FnMut() -> Option<Completion>,
) -> Result<Vec<u8>, StorageError> {
    let (mut from, end) = (log.log_start_offset(), log.log_end_offset());
    let mut out: Vec<Bytes> = Vec::new();
    while from < end {
        let next = match log.read(from, end, 1 << 20, &mut out)? {
            Read::Memory { end_offset } => end_offset,
            Read::Disk(read) => {
                log.submit_read(io, OperationId(0), &read);
                let completion = match io.actions.pop() {
                    Some(Action::Transfer(transfer)) => files.files.borrow_mut().complete(transfer),
                    _ => finish_in_background(),
                };
                let Some(Completion::Read(_, Ok(bytes))) = completion else { break };
                log.complete_disk_read(&read, bytes.freeze(), &mut out)?
            }
        };
        assert!(next > from, "a recovered log that ends at {end} has no batch at {from}");
        from = next;
    }
    Ok(out.concat())
}
