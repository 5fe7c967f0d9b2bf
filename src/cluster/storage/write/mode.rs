//! Maps each durability mode and commit route to the I/O of a commit group, and validates a log's
//! configuration.

use crate::config::defaults;
use crate::config::node::LogConfig;
use crate::kafka::types::{CommitRoute, DurabilityMode, Sync};
use crate::runtime::engine::Route;

use crate::cluster::storage::StorageError;

/// The largest segment, in bytes. Kafka's `segment.bytes` is a 32-bit number, and so are the
/// positions in the index.
pub(in crate::cluster::storage) const SEGMENT_BYTES_MAX: u64 = i32::MAX as u64;

/// The block size in bytes that validation assumes. A segment must still hold the largest batch
/// after its size is rounded down to a block.
const BLOCK_BYTES_ASSUMED: u64 = 4096;

/// How a log's commit groups (appends that are made durable together) are written and synced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cluster::storage) struct Plan {
    pub(crate) mode: DurabilityMode,
    /// The kind of sync for a group that is to be synced.
    pub(in crate::cluster::storage) sync: Sync,
    /// How the writes and syncs reach the kernel, according to `commit_route`. Buffered writes that
    /// the event loop makes itself do not use it.
    pub(in crate::cluster::storage) route: Route,
}

impl Plan {
    /// Returns whether the kernel may report one commit group's write-back error to the sync of
    /// another. That cannot happen with direct writes, nor in `fsync` mode on a helper thread,
    /// which syncs each group before it writes the next.
    pub(in crate::cluster::storage) fn shares_errors(&self) -> bool {
        let is_serial = self.mode == DurabilityMode::Fsync && self.route == Route::Helper;
        self.sync != Sync::None && !self.mode.is_direct() && !is_serial
    }

    pub(in crate::cluster::storage) fn new(config: &LogConfig) -> Plan {
        Plan {
            mode: config.durability,
            sync: sync_of(config.durability),
            route: route_of(config.commit_route),
        }
    }
}

fn sync_of(mode: DurabilityMode) -> Sync {
    match mode {
        DurabilityMode::PageCache | DurabilityMode::Direct => Sync::None,
        DurabilityMode::PageCacheFlush(_) | DurabilityMode::Fsync | DurabilityMode::DirectFsync => {
            Sync::Fdatasync
        }
        DurabilityMode::DirectDsync => Sync::Dsync,
    }
}

fn route_of(route: CommitRoute) -> Route {
    match route {
        CommitRoute::Async | CommitRoute::AsyncDsync | CommitRoute::LinkedFsync => Route::Async,
        CommitRoute::BlockingHelper => Route::Helper,
        CommitRoute::Inline => Route::Inline,
    }
}

/// Returns the default commit route of `mode`.
pub fn default_route(mode: DurabilityMode) -> CommitRoute {
    defaults::commit_route(mode)
}

/// Checks that a log's configuration is consistent.
///
/// # Errors
/// [`StorageError::Config`], with a message that names the key, the value and what is allowed.
pub fn validate(config: &LogConfig) -> Result<(), StorageError> {
    let problem =
        route_problem(config).or_else(|| flush_problem(config)).or_else(|| size_problem(config));
    problem.map_or(Ok(()), |problem| Err(StorageError::Config(problem)))
}

fn route_problem(config: &LogConfig) -> Option<String> {
    let allowed = defaults::commit_routes(config.durability);
    if allowed.contains(&config.commit_route) {
        return None;
    }
    let names: Vec<_> = allowed.iter().map(|route| route.name()).collect();
    let (route, mode) = (config.commit_route.name(), config.durability);
    Some(format!("commit_route = {route}: durability mode {mode} takes {}", names.join(", ")))
}

fn flush_problem(config: &LogConfig) -> Option<String> {
    let DurabilityMode::PageCacheFlush(flush) = config.durability else { return None };
    if flush.messages == 0 {
        return Some("flush.messages = 0: must be at least 1".to_owned());
    }
    flush.interval.is_zero().then(|| "flush.ms = 0: must be at least 1".to_owned())
}

fn size_problem(config: &LogConfig) -> Option<String> {
    let LogConfig { commit_pipeline_depth, segment_bytes, message_bytes_max, .. } = *config;
    if commit_pipeline_depth == 0 {
        return Some("commit.pipeline.depth = 0: must be at least 1".to_owned());
    }
    if segment_bytes > SEGMENT_BYTES_MAX {
        return Some(format!("segment.bytes = {segment_bytes}: at most {SEGMENT_BYTES_MAX}"));
    }
    let needed = (message_bytes_max as u64).next_multiple_of(BLOCK_BYTES_ASSUMED);
    (segment_bytes < needed).then(|| {
        format!(
            "segment.bytes = {segment_bytes}: must be at least {needed} to hold a batch of \
             max.message.bytes = {message_bytes_max}"
        )
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::kafka::types::Flush;

    const FLUSH: Flush = Flush { messages: 3, interval: Duration::from_millis(10) };

    fn config(durability: DurabilityMode, commit_route: CommitRoute) -> LogConfig {
        LogConfig {
            durability,
            commit_route,
            commit_pipeline_depth: 1,
            segment_bytes: 1 << 20,
            memory_bytes: 1 << 20,
            message_bytes_max: 1 << 20,
        }
    }

    #[test]
    fn every_mode_takes_its_default_route_and_refuses_what_it_cannot_do() {
        let modes = [
            DurabilityMode::PageCache,
            DurabilityMode::PageCacheFlush(FLUSH),
            DurabilityMode::Fsync,
            DurabilityMode::Direct,
            DurabilityMode::DirectFsync,
            DurabilityMode::DirectDsync,
        ];
        for mode in modes {
            validate(&config(mode, default_route(mode))).expect("the default");
        }
        let error = validate(&config(DurabilityMode::DirectFsync, CommitRoute::AsyncDsync))
            .expect_err("a dsync write is not this mode");
        assert_eq!(
            error.to_string(),
            "commit_route = async-dsync: durability mode direct-fsync takes linked-fsync, \
             blocking-helper, inline"
        );
    }

    #[test]
    fn sizes_and_counts_are_checked_with_the_value_in_the_message() {
        let good = config(DurabilityMode::Fsync, CommitRoute::Inline);
        let bad: [(LogConfig, &str); 4] = [
            (LogConfig { commit_pipeline_depth: 0, ..good }, "commit.pipeline.depth = 0"),
            (LogConfig { segment_bytes: 1000, ..good }, "segment.bytes = 1000"),
            (LogConfig { segment_bytes: 1 << 40, ..good }, "at most 2147483647"),
            (
                LogConfig {
                    durability: DurabilityMode::PageCacheFlush(Flush { messages: 0, ..FLUSH }),
                    ..good
                },
                "flush.messages = 0",
            ),
        ];
        for (config, part) in bad {
            let message = validate(&config).expect_err(part).to_string();
            assert!(message.contains(part), "{message}");
        }
    }
}
