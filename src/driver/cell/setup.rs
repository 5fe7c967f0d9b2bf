//! Before the load: the topic, the connections, and the common start of all threads.

use std::io::ErrorKind;
use std::sync::atomic::Ordering;

use super::{CellRun, POLL, Times};
use crate::driver::batcher::Batcher;
use crate::driver::error::DriverError;
use crate::driver::fetcher::Fetchers;
use crate::driver::metadata::MetadataClient;
use crate::driver::payload::Payload;
use crate::driver::progress::Phase;
use crate::engine::{CloseReason, ConnectionId, Io};
use crate::types::MonotonicTime;

impl CellRun<'_> {
    /// A thread that waits for another has no timeout: the other's error says more.
    pub(super) fn set_up(&mut self, io: &mut dyn Io, now: MonotonicTime) {
        if self.setup_until.is_some_and(|until| now >= until) {
            let error = self.setup_failure();
            return self.fail(error);
        }
        let shared = &*self.role.shared;
        if self.metadata.is_none()
            && (self.role.creates_topic() || shared.has_topic.load(Ordering::Acquire))
        {
            self.setup_until = Some(now.plus(self.spec.setup_timeout));
            let connect = match (self.role.creates_topic(), self.role.produces) {
                (true, _) => MetadataClient::create_topic,
                (false, true) => MetadataClient::produce_to_topic,
                (false, false) => MetadataClient::describe_topic,
            };
            self.metadata =
                Some(connect(io, self.bootstrap, self.spec).with_brokers(&shared.other_brokers));
        }
        if self.phase == Phase::Connecting {
            shared.has_topic.store(true, Ordering::Release);
            self.producers.reopen(io, now);
            if let Some(fetchers) = &mut self.fetchers {
                fetchers.reopen(io, now);
            }
            let fetchers_are_up = self.fetchers.as_ref().is_none_or(Fetchers::are_up);
            if self.producers.are_up() && fetchers_are_up && self.setup_until.take().is_some() {
                shared.connected(now);
            }
        }
        self.poll_at = self.setup_until.is_none().then(|| now.plus(POLL));
        if let Some(&at) = shared.began.get() {
            self.begin(at);
        }
    }

    /// A failed TLS handshake or login ends the cell at once. Other failures are retried with new
    /// metadata, since the broker may be restarting, and reported if set-up times out.
    pub(super) fn on_closed_in_setup(
        &mut self,
        connection: ConnectionId,
        reason: CloseReason,
        now: MonotonicTime,
    ) {
        let Some(metadata) = &mut self.metadata else { return };
        let leader = self.producers.peer_of(connection);
        let peer = match leader.or_else(|| self.fetchers.as_ref()?.peer_of(connection)) {
            Some((broker, address)) => format!("broker {broker} at {address}"),
            None if metadata.owns(connection) => format!("the broker at {}", metadata.address()),
            None => return,
        };
        metadata.refresh(now);
        let error = |why: &str| DriverError::Address(format!("cannot connect to {peer}: {why}"));
        match reason {
            CloseReason::Tls(why) => self.fail(why.into()),
            CloseReason::Error(why) if why.kind() == ErrorKind::PermissionDenied => {
                self.fail(error(&why.to_string()));
            }
            CloseReason::Error(why) => self.connect_error = Some(error(&why.to_string())),
            _ => self.connect_error = Some(error("the connection was closed")),
        }
    }

    fn setup_failure(&mut self) -> DriverError {
        let refusal = self.metadata.as_mut().and_then(MetadataClient::take_last_error);
        if let Some(error) = refusal.or_else(|| self.connect_error.take()) {
            return error;
        }
        let (topic, waited) = (self.spec.topic.clone(), self.spec.setup_timeout);
        if self.phase == Phase::Connecting {
            return DriverError::Unreachable { topic, waited };
        }
        let unready = self.unready.as_ref().and_then(|view| view.not_ready.first());
        match (unready, &self.metadata) {
            (Some(partition), _) => DriverError::NotReady { topic, partition: *partition, waited },
            (None, Some(metadata)) => DriverError::Bootstrap {
                address: self.bootstrap,
                waiting_for: metadata.waiting_for(),
                waited,
            },
            (None, None) => DriverError::Stopped,
        }
    }

    fn begin(&mut self, at: MonotonicTime) {
        let Times { measured_from, load_until, .. } =
            *self.times.insert(Times::new(at, self.spec.warmup, self.spec));
        let payload = Payload::new(self.spec.seed, self.spec.record_bytes, self.spec.compressible);
        self.batcher = Some(Batcher::new(payload, self.spec.batch_bytes, at));
        self.producers.begin(at);
        self.recorder.begin(measured_from);
        self.fetched.begin(measured_from..load_until);
        // Told at once: whoever acts along with the load takes its zero from there.
        self.tick_at = at;
        self.poll_at = None;
        self.phase = Phase::WarmUp;
    }
}
