//! Before the load: the topic, the connections, and the common start of all threads.

use std::sync::atomic::Ordering;

use super::{CellRun, POLL, Times};
use crate::driver::batcher::Batcher;
use crate::driver::error::DriverError;
use crate::driver::fetcher::Fetchers;
use crate::driver::metadata::MetadataClient;
use crate::driver::payload::Payload;
use crate::driver::progress::Phase;
use crate::engine::Io;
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
            self.metadata = Some(connect(io, self.bootstrap, self.spec));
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

    fn setup_failure(&self) -> DriverError {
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
