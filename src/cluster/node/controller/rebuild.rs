//! Rebuilds a lost metadata log from a broker's copy of the metadata, which the operator has put
//! into the controller's data directory.
//!
//! Unless the copy is marked as outdated, nothing is written or served before it has passed its
//! [`CopyCheck`], a comparison with the metadata that the brokers have acted on. Until then the
//! controller reads the first request of each connection and closes it, so that brokers try every
//! voter.

use std::path::PathBuf;
use std::time::Duration;
use std::{fs, io};

use bytes::{Bytes, BytesMut};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::ACCEPT_BACKOFF;
use super::connection::read_frame;
use super::metadata_log::{DIRECTORY, MetadataLogError, at, sync_directory};
use super::raft::{is_raft_frame, seed_snapshot};
use crate::cluster::node::logging;
use crate::cluster::shard::metadata_copy::{FILE, OUTDATED_FILE, decode, lineage_words};
use crate::config::node::ControllerConfig;
use crate::kafka::protocol::controller::{CopyCheck, CopyVerdict};
use crate::kafka::protocol::metadata::{ClusterMetadata, Lineage, MetadataMark};
use crate::kafka::types::BrokerId;
use crate::kafka::wire::{self, Listener, Request};
use crate::runtime::engine::peers;
use crate::runtime::measure::clock;

const MANUAL: &str = "see docs/reference/operations.md, Restoring the controllers";
/// How often the comparison of the metadata copy with the brokers' reports is re-evaluated while no
/// request arrives.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct Rebuild<'a> {
    config: &'a ControllerConfig,
    path: PathBuf,
    metadata: ClusterMetadata,
}

impl<'a> Rebuild<'a> {
    /// Loads the copy of the metadata in the data directory. Returns `None` if there is no copy.
    pub(super) fn find(config: &'a ControllerConfig) -> Result<Option<Self>, MetadataLogError> {
        let mut paths = [FILE, OUTDATED_FILE].into_iter().map(|name| config.data_dir.join(name));
        let Some(path) = paths.find(|path| path.exists()) else { return Ok(None) };
        if config.data_dir.join(DIRECTORY).exists() {
            let advice =
                format!("there is one already; move {DIRECTORY} away, or remove this file");
            return at(&path, "rebuild the metadata log", Err(io::Error::other(advice)));
        }
        let Some(metadata) = decode(&at(&path, "read", fs::read(&path))?) else {
            return Err(MetadataLogError::Foreign { path, what: "the copy of the metadata" });
        };
        Ok(Some(Rebuild { config, path, metadata }))
    }

    /// Writes the broker's copy of the metadata as this controller's snapshot, and then deletes the
    /// copy. Unless the copy is marked as outdated, it is first checked against what the brokers
    /// report. Every voter derives the same snapshot from the same copy.
    pub(super) async fn run(mut self, listener: &TcpListener) -> Result<(), MetadataLogError> {
        if self.path.ends_with(OUTDATED_FILE) {
            self.metadata.distrust();
        } else {
            at(&self.path, "rebuild the metadata log", self.check(listener).await)?;
            self.metadata.mark_rebuilt();
        }
        let Rebuild { config, path, metadata } = self;
        let voters = config.voters.iter().map(|(id, _)| *id).chain([config.node_id]);
        seed_snapshot(&config.data_dir, &voters.into_iter().collect::<Vec<_>>(), &metadata)?;
        at(&path, "remove", fs::remove_file(&path))?;
        logging::info(format_args!(
            "metadata log: rebuilt from {} up to offset {}",
            path.display(),
            metadata.end_offset()
        ));
        sync_directory(&config.data_dir)
    }

    async fn check(&self, listener: &TcpListener) -> io::Result<()> {
        logging::info(format_args!("metadata log: comparing {FILE} with those of the brokers"));
        let mut check = CopyCheck::new(&self.metadata, self.config.session_timeout, clock::now());
        let (mut reads, mut awaited) = (JoinSet::new(), Vec::new());
        loop {
            if let Some(frame) = self.next_frame(listener, &mut reads).await {
                if !is_raft_frame(&frame) {
                    if let Some((broker, mark, words)) = self.report(frame) {
                        check.hear(clock::now(), broker, mark, &words);
                    }
                } else if self.config.voters.len() > 1 && check.better().is_none() {
                    // A Raft message shows that another voter has accepted the metadata copy and
                    // started, so accept it here too. Brokers stay with the active controller, so
                    // they may never report to this voter.
                    return Ok(());
                }
            }
            match check.verdict(clock::now()) {
                CopyVerdict::Accepted => break,
                CopyVerdict::Refused(broker) => {
                    return Err(io::Error::other(format!(
                        "this copy lacks changes that the cluster has acted on; give every \
                         controller the {FILE} of broker {broker} instead; {MANUAL}"
                    )));
                }
                CopyVerdict::TooFew if awaited != check.missing() => {
                    awaited = check.missing();
                    warn_of(&awaited, "not rebuilt until more of these brokers run");
                }
                CopyVerdict::TooFew | CopyVerdict::Pending => {}
            }
        }
        warn_of(&check.missing(), "rebuilding without having heard from these brokers");
        warn_of(
            &check.diverged(),
            "these brokers followed other controllers, and will yield their logs to other leaders. Keep \
             their data directories, and restart those that ask for it",
        );
        Ok(())
    }

    /// Waits briefly for the first frame of any connection.
    async fn next_frame(
        &self,
        listener: &TcpListener,
        reads: &mut JoinSet<Option<Bytes>>,
    ) -> Option<Bytes> {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            Some(read) = reads.join_next() => return read.ok()?,
            () = tokio::time::sleep(CHECK_INTERVAL) => return None,
        };
        let Ok((mut stream, peer)) = accepted else {
            tokio::time::sleep(ACCEPT_BACKOFF).await;
            return None;
        };
        if !peers::is_allowed(|| Ok(peer)) {
            return None;
        }
        let bytes_max = self.config.request_bytes_max;
        reads.spawn_local(async move {
            read_frame(&mut stream, &mut BytesMut::new(), bytes_max).await.ok()?
        });
        None
    }

    /// Extracts from a request the broker's id and the position in the metadata log that the broker
    /// has acted on. A broker without a copy of the metadata registers at once, so a registration
    /// counts as an empty position. Returns `None` for other requests and other clusters.
    fn report(&self, frame: Bytes) -> Option<(BrokerId, MetadataMark, Vec<i32>)> {
        let cluster_id = self.config.cluster_id.as_str();
        match wire::parse_request(Listener::Controller, frame).ok()?.1 {
            Request::BrokerRegistration(request) if request.cluster_id.as_str() == cluster_id => {
                Some((BrokerId(request.broker_id.0), Lineage::EMPTY.mark(), Vec::new()))
            }
            // Only a fetch that does not wait (a probe) is used. A broker's long poll describes
            // only the latest part of its metadata history, and may name an earlier offset.
            Request::Fetch(probe)
                if probe.max_wait_ms == 0 && probe.cluster_id.as_ref()?.as_str() == cluster_id =>
            {
                let asked = probe.topics.first()?.partitions.first()?;
                let mark = MetadataMark::of_fetch(asked.last_fetched_epoch, asked.fetch_offset)?;
                Some((probe.replica?.id, mark, lineage_words(&probe)))
            }
            _ => None,
        }
    }
}

fn warn_of(brokers: &[BrokerId], what: &str) {
    if !brokers.is_empty() {
        let ids = brokers.iter().map(BrokerId::to_string).collect::<Vec<_>>().join(", ");
        logging::warn(format_args!("metadata log: {what}: {ids}; {MANUAL}"));
    }
}
