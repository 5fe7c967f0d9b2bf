//! Reads a replica's log from local files, or through `ackmark read-log` on a remote host.

use std::io::{self, Read, Write};
use std::path::Path;

use bytes::Bytes;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

use crate::cluster::storage::{StorageError, StoredBatch, StoredBatches};
use crate::harness::deployment::embedded::Cluster;
use crate::harness::deployment::hosts::{HostError, Hosts};
use crate::kafka::types::{BrokerId, Offset};
use crate::load::checker::divergence::Batch;
use crate::load::checker::replica::{Replica, Tally};
use crate::load::driver::inspect::Inspector;

/// Why a replica could not be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The log files could not be read.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The command failed on the remote host.
    #[error(transparent)]
    Host(#[from] HostError),
    /// The remote host's response could not be decoded.
    #[error("cannot decode the replica that a remote host read")]
    Answer(#[from] postcard::Error),
    /// Reading the request or writing the response failed.
    #[error("cannot read standard input or write standard output")]
    Io(#[from] io::Error),
}

/// Access to the log files of a cluster's replicas.
#[derive(Clone, Copy)]
pub(crate) struct Logs<'a> {
    pub(crate) cluster: &'a Cluster,
    /// The remote hosts that hold the replicas, or `None` if they are on this machine.
    pub(crate) hosts: Option<&'a Hosts>,
}

/// A log's batches in offset order. Remote logs carry a digest in place of each batch's bytes; a
/// cluster's replicas are either all remote or all local.
pub(crate) type Batches = Box<dyn Iterator<Item = Result<Batch, ReadError>>>;

impl Logs<'_> {
    /// Reads the log `name` of `broker`. Returns the records that `inspector` found, and the
    /// batches.
    pub(crate) fn read(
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
        let request = postcard::to_stdvec(&(name, inspector))?;
        let decoded = hosts.read_log((self.cluster.folder(), broker), &request)?;
        let ReadResponse { replica, batches } = postcard::from_bytes(&decoded)?;
        let batches = batches.into_iter().map(|(base, end, digest)| {
            let bytes = Bytes::copy_from_slice(&digest);
            Ok(Batch { base_offset: Offset(base), end_offset: Offset(end), bytes })
        });
        Ok((replica.into(), Box::new(batches)))
    }
}

/// Serves one request of `Logs::read` for a log in `data_dir`, over standard input and output.
///
/// # Errors
/// [`ReadError`]
pub fn answer(data_dir: &Path) -> Result<(), ReadError> {
    let mut request = Vec::new();
    io::stdin().lock().read_to_end(&mut request)?;
    let (name, inspector): (String, Inspector) = postcard::from_bytes(&request)?;
    let mut batches = Vec::new();
    let replica = inspected(&data_dir.join(name), &inspector, |batch| {
        let digested = |bytes: Bytes| Bytes::copy_from_slice(digest(&SHA256, &bytes).as_ref());
        let Batch { base_offset, end_offset, bytes } = plain(batch, digested);
        batches.push((base_offset.0, end_offset.0, bytes.to_vec()));
    })?;
    let decoded = postcard::to_stdvec(&ReadResponse { replica: replica.into(), batches })?;
    let mut out = io::stdout().lock();
    Ok(out.write_all(&decoded).and_then(|()| out.flush())?)
}

fn inspected(
    directory: &Path,
    inspector: &Inspector,
    mut on_batch: impl FnMut(StoredBatch),
) -> Result<Replica, StorageError> {
    let mut replica = Replica::default();
    for batch in StoredBatches::open(directory)? {
        let batch = batch?;
        inspector.enter(&mut replica, &batch.header, &batch.bytes);
        on_batch(batch);
    }
    Ok(replica)
}

fn plain(batch: StoredBatch, shown: impl Fn(Bytes) -> Bytes) -> Batch {
    let StoredBatch { header, bytes } = batch;
    Batch { base_offset: header.base_offset, end_offset: header.end_offset(), bytes: shown(bytes) }
}

#[derive(Serialize, Deserialize)]
struct ReadResponse {
    replica: WireReplica,
    /// The base offset, the end offset and the SHA-256 digest of each batch.
    batches: Vec<(i64, i64, Vec<u8>)>,
}

/// A [`Replica`] in serializable form.
#[derive(Serialize, Deserialize)]
struct WireReplica {
    /// The first offset, first record number and length of each run of consecutive records.
    found: Vec<(i64, u64, u64)>,
    damaged: (u64, Option<i64>),
    phantom: (u64, Option<i64>),
    end: i64,
}

impl From<Replica> for WireReplica {
    fn from(replica: Replica) -> WireReplica {
        let tally = |tally: Tally| (tally.records, tally.first.map(|offset| offset.0));
        let found = replica.found.iter().map(|run| (run.offset.0, run.number, run.records));
        WireReplica {
            found: found.collect(),
            damaged: tally(replica.damaged),
            phantom: tally(replica.phantom),
            end: replica.end.0,
        }
    }
}

impl From<WireReplica> for Replica {
    fn from(decoded: WireReplica) -> Replica {
        let tally =
            |(records, first): (u64, Option<i64>)| Tally { records, first: first.map(Offset) };
        let mut replica = Replica {
            damaged: tally(decoded.damaged),
            phantom: tally(decoded.phantom),
            end: Offset(decoded.end),
            ..Replica::default()
        };
        for (offset, number, records) in decoded.found {
            replica.found.push(Offset(offset), number, records);
        }
        replica
    }
}
