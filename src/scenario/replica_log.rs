//! A replica's log, read where it lies: from files here, or on another host by this program there.

use std::io::{self, Read, Write};
use std::path::Path;

use bytes::Bytes;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

use crate::checker::divergence::Batch;
use crate::checker::replica::{Replica, Tally};
use crate::driver::inspect::Inspector;
use crate::storage::{StorageError, StoredBatch, StoredBatches};
use crate::system::embedded::Cluster;
use crate::system::hosts::{HostError, Hosts};
use crate::types::{BrokerId, Offset};

/// Why a replica could not be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// Its files.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// Its host.
    #[error(transparent)]
    Host(#[from] HostError),
    /// What this program said there.
    #[error("what was read on another host cannot be understood")]
    Answer(#[from] postcard::Error),
    /// The question or the answer did not get through.
    #[error("standard input or output")]
    Io(#[from] io::Error),
}

/// The replicas of a cluster.
#[derive(Clone, Copy)]
pub(super) struct Logs<'a> {
    pub(super) cluster: &'a Cluster,
    /// Where they are, if not here.
    pub(super) hosts: Option<&'a Hosts>,
}

/// Batches in order; of a log on another host their digests stand for their bytes, as in all replicas of
/// its cluster.
pub(super) type Batches = Box<dyn Iterator<Item = Result<Batch, ReadError>>>;

impl Logs<'_> {
    /// What the log `name` of `broker` holds, as `inspector` sees it, and its batches.
    pub(super) fn read(
        &self,
        broker: BrokerId,
        name: &str,
        inspector: &Inspector,
    ) -> Result<(Replica, Batches), ReadError> {
        let Some(hosts) = self.hosts else {
            let directory = self.cluster.data_dir(broker).join(name);
            let replica = inspected(&directory, inspector, |_| {})?;
            let batches = StoredBatches::open(&directory)?;
            let batches = batches.map(|batch| Ok(plain(batch?, |bytes| bytes)));
            return Ok((replica, Box::new(batches)));
        };
        let question = postcard::to_stdvec(&(name, inspector))?;
        let told = hosts.read_log((self.cluster.folder(), broker), &question)?;
        let Told { replica, batches } = postcard::from_bytes(&told)?;
        let batches = batches.into_iter().map(|(base, end, digest)| {
            let bytes = Bytes::copy_from_slice(&digest);
            Ok(Batch { base_offset: Offset(base), end_offset: Offset(end), bytes })
        });
        Ok((replica.into(), Box::new(batches)))
    }
}

/// Answers a question of `Logs::read` on standard input about a log in `data_dir`.
///
/// # Errors
/// [`ReadError`]
pub fn answer(data_dir: &Path) -> Result<(), ReadError> {
    let mut question = Vec::new();
    io::stdin().lock().read_to_end(&mut question)?;
    let (name, inspector): (String, Inspector) = postcard::from_bytes(&question)?;
    let mut batches = Vec::new();
    let replica = inspected(&data_dir.join(name), &inspector, |batch| {
        let digested = |bytes: Bytes| Bytes::copy_from_slice(digest(&SHA256, &bytes).as_ref());
        let Batch { base_offset, end_offset, bytes } = plain(batch, digested);
        batches.push((base_offset.0, end_offset.0, bytes.to_vec()));
    })?;
    let told = postcard::to_stdvec(&Told { replica: replica.into(), batches })?;
    let mut out = io::stdout().lock();
    Ok(out.write_all(&told).and_then(|()| out.flush())?)
}

fn inspected(
    directory: &Path,
    inspector: &Inspector,
    mut see: impl FnMut(StoredBatch),
) -> Result<Replica, StorageError> {
    let mut replica = Replica::default();
    for batch in StoredBatches::open(directory)? {
        let batch = batch?;
        inspector.enter(&mut replica, &batch.header, &batch.bytes);
        see(batch);
    }
    Ok(replica)
}

fn plain(batch: StoredBatch, shown: impl Fn(Bytes) -> Bytes) -> Batch {
    let StoredBatch { header, bytes } = batch;
    Batch { base_offset: header.base_offset, end_offset: header.end_offset(), bytes: shown(bytes) }
}

/// The answer.
#[derive(Serialize, Deserialize)]
struct Told {
    replica: ToldReplica,
    /// Base and end offset, digest.
    batches: Vec<(i64, i64, Vec<u8>)>,
}

/// A [`Replica`] in plain numbers.
#[derive(Serialize, Deserialize)]
struct ToldReplica {
    /// Offset, number and count of each run.
    found: Vec<(i64, u64, u64)>,
    damaged: (u64, Option<i64>),
    phantom: (u64, Option<i64>),
    end: i64,
}

impl From<Replica> for ToldReplica {
    fn from(replica: Replica) -> ToldReplica {
        let tally = |tally: Tally| (tally.records, tally.first.map(|offset| offset.0));
        let found = replica.found.iter().map(|run| (run.offset.0, run.number, run.records));
        ToldReplica {
            found: found.collect(),
            damaged: tally(replica.damaged),
            phantom: tally(replica.phantom),
            end: replica.end.0,
        }
    }
}

impl From<ToldReplica> for Replica {
    fn from(told: ToldReplica) -> Replica {
        let tally =
            |(records, first): (u64, Option<i64>)| Tally { records, first: first.map(Offset) };
        let mut replica = Replica {
            damaged: tally(told.damaged),
            phantom: tally(told.phantom),
            end: Offset(told.end),
            ..Replica::default()
        };
        for (offset, number, records) in told.found {
            replica.found.push(Offset(offset), number, records);
        }
        replica
    }
}
