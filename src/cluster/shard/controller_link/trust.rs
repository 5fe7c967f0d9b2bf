//! Decides whether a broker may use a controller. To find out, each request connection begins with
//! a probe: a metadata fetch that does not wait.
//!
//! Another cluster's controller would attribute the broker's requests to one of its own brokers. A
//! controller that was restored from a backup would elect replicas that lack records, and make the
//! others truncate. The broker treats both as unreachable, and keeps trying.
//!
//! Controllers that were rebuilt from a broker's copy are different, because an accepted rebuild
//! becomes the cluster's history. A broker that missed the rebuild registers as it would after a
//! crash, and sets each of its logs aside once another replica leads that partition.

use bytes::Bytes;

use super::ControllerLink;
use super::metadata_feed::{self, FetchOutcome};
use crate::cluster::shard::env::ShardEnv;
use crate::cluster::shard::metadata_copy;
use crate::cluster::shard::roles::{RESTORE_MANUAL, halt};
use crate::cluster::shard::state::{Context, Shard};
use crate::kafka::protocol::broker::{EarlierRun, Lifecycle};
use crate::kafka::protocol::controller::Registration;
use crate::kafka::protocol::metadata::Lineage;
use crate::runtime::engine::ConnectionId;

impl ControllerLink {
    /// Returns this link with `earlier_run`, which is what the data directory records about the
    /// previous process.
    pub(crate) fn after(self, earlier_run: EarlierRun) -> ControllerLink {
        ControllerLink { earlier_run, ..self }
    }

    /// Returns the lineage (the end offset, and the history of active controllers) of the latest
    /// metadata that this process or an earlier one has acted on. Once the broker has registered
    /// with rebuilt controllers, only this process counts.
    pub(super) fn acted_on(&self, shard: &Shard) -> Lineage {
        match &self.earlier_run {
            _ if shard.yields_logs && shard.epoch.is_some() => shard.metadata.lineage(),
            EarlierRun::ActedOn(stored) if stored.end > shard.metadata.end_offset() => {
                stored.clone()
            }
            _ => shard.metadata.lineage(),
        }
    }

    /// Handles the response to the probe fetch that checks a new connection's controller against
    /// this broker's cluster id and metadata. Returns whether the connection may be used.
    pub(super) fn probed<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        connection: ConnectionId,
        frame: Bytes,
    ) -> bool {
        let end = self.probed_end;
        match metadata_feed::parse_response(frame, end) {
            Ok(FetchOutcome::Records(_) | FetchOutcome::Purged) => {
                if cx.shard.epoch.is_none() {
                    cx.shard.yields_logs = false;
                }
                if std::mem::take(&mut self.has_diverged) {
                    cx.env.log(format_args!(
                        "controllers: their metadata log continues this broker's again"
                    ));
                }
                self.open_requests(cx, connection);
            }
            // An unregistered broker goes on to register. The controller will refuse it, which
            // stops a misconfigured broker.
            Ok(FetchOutcome::Foreign) if cx.shard.epoch.is_none() => {
                self.open_requests(cx, connection)
            }
            Ok(FetchOutcome::Superseded) if cx.shard.epoch.is_none() => {
                self.accept_rebuild(cx);
                self.open_requests(cx, connection);
            }
            Ok(FetchOutcome::Superseded) => self.ask_for_restart(cx),
            Ok(FetchOutcome::Foreign) => self.report_foreign(cx),
            Ok(FetchOutcome::Diverged) => self.report_diverged(cx),
            Ok(FetchOutcome::NotActive | FetchOutcome::Invalid) => {}
            Err(error) => cx.shard.fail(error),
        }
        self.requests.up().is_some()
    }

    /// Accepts that the controllers were rebuilt from metadata that lacks this broker's last
    /// changes. The broker then registers anew, as after a crash, because its earlier clean
    /// shutdown no longer shows that its logs match the metadata.
    fn accept_rebuild<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>) {
        if std::mem::replace(&mut cx.shard.yields_logs, true) {
            return;
        }
        cx.env.log(format_args!(
            "controllers: they were rebuilt without this broker's last changes of the metadata, so \
             it moves each log to stray/ once another replica leads, and copies it again; \
             {RESTORE_MANUAL}"
        ));
        self.has_diverged = false;
        self.to_resend = None;
        self.registration.previous_epoch = Registration::SUPERSEDED;
        let registration = self.registration.clone();
        self.lifecycle = Some(Lifecycle::new(registration, self.heartbeat_interval, cx.io.now()));
    }

    /// Logs, once, that the broker must be restarted because the controllers were rebuilt from
    /// metadata that lacks its last changes. Its logs must then be moved aside, which a running
    /// broker cannot do while it has them open.
    pub(super) fn ask_for_restart<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>) {
        if !std::mem::replace(&mut self.has_asked_for_restart, true) {
            cx.env.log(format_args!(
                "controllers: they were rebuilt without this broker's last changes of the metadata. \
                 Restart this broker on the same data directory; {RESTORE_MANUAL}"
));
        }
    }

    /// Logs, once per address, that the current controller belongs to another cluster.
    pub(super) fn report_foreign<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>) {
        let address = self.address();
        if self.foreign.insert(address) {
            cx.env.log(format_args!(
                "controllers: {address} belongs to another cluster than cluster_id = {:?} and is not used",
                cx.shard.config.cluster_id
            ));
        }
    }

    /// Logs, once, that the controllers' metadata log has diverged from this broker's, and how to
    /// repair it. A broker that has not registered yet also halts, which disconnects its waiting
    /// clients.
    pub(super) fn report_diverged<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>) {
        if std::mem::replace(&mut self.has_diverged, true) {
            return;
        }
        cx.env.log(format_args!(
            "controllers: the metadata log of {} does not continue the one that this broker has \
             acted on up to offset {}: they were restored from a backup, lost their data, or were \
             rebuilt without this broker. The \
             broker ignores them and keeps its logs. Start each controller on a data directory that \
             holds only a broker's file {}; they name the right broker if that one is wrong; \
             {RESTORE_MANUAL}",
            self.address(),
            self.acted_on(cx.shard).end,
            metadata_copy::FILE,
        ));
        if cx.shard.epoch.is_none() {
            halt(cx.shard);
        }
    }

    /// Permanently stops using the controllers, and marks the stored metadata as outdated. The
    /// controller fences the broker when its session expires.
    pub(in crate::cluster::shard) fn abandon<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>) {
        if self.lifecycle.take().is_some() {
            cx.env.set_metadata_outdated();
            let open = [self.requests.id(), self.feed.id()];
            open.into_iter().flatten().for_each(|connection| cx.io.close(connection));
        }
    }
}
