//! Emulates slow syncs and a hung disk by delaying write completions.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use crate::cluster::storage::DiskFaults;
use crate::kafka::types::MonotonicTime;
use crate::runtime::engine::OperationId;

/// The result of a write, not yet delivered to its log.
pub(super) struct Completion {
    pub(super) operation: OperationId,
    pub(super) result: io::Result<()>,
    pub(super) completed: MonotonicTime,
}

/// A shard's queue of delayed completions.
pub(super) struct SlowDisk {
    faults: Arc<DiskFaults>,
    held: VecDeque<Completion>,
}

impl SlowDisk {
    pub(super) fn new(faults: Arc<DiskFaults>) -> SlowDisk {
        SlowDisk { faults, held: VecDeque::new() }
    }

    /// Queues a completion, or returns it if it needs no delay. Completions keep their order.
    pub(super) fn hold(&mut self, completion: Completion) -> Option<Completion> {
        match self.faults.sync_delay() {
            None if self.held.is_empty() && !self.faults.is_hung() => Some(completion),
            delay => {
                let at = completion.completed.plus(delay.unwrap_or_default());
                let at = self.held.back().map_or(at, |last| at.max(last.completed));
                self.held.push_back(Completion { completed: at, ..completion });
                None
            }
        }
    }

    /// When the next completion is due.
    pub(super) fn deadline(&self) -> Option<MonotonicTime> {
        self.held.front().map(|completion| completion.completed)
    }

    /// Removes the next completion if it is due.
    pub(super) fn due(&mut self, now: MonotonicTime) -> Option<Completion> {
        let next = self.held.front_mut().filter(|completion| completion.completed <= now)?;
        if self.faults.is_hung() {
            next.completed = now.plus(DiskFaults::HUNG_POLL);
            return None;
        }
        self.held.pop_front()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn completion(number: u64, at: u64) -> Completion {
        let operation = OperationId(number);
        Completion { operation, result: Ok(()), completed: MonotonicTime(at) }
    }

    fn due(slow: &mut SlowDisk, now: u64) -> Option<(u64, u64)> {
        let completion = slow.due(MonotonicTime(now))?;
        Some((completion.operation.0, completion.completed.0))
    }

    #[test]
    fn completions_are_late_by_the_delay_and_keep_their_order() {
        let faults = Arc::new(DiskFaults::default());
        let mut slow = SlowDisk::new(faults.clone());
        assert!(slow.hold(completion(1, 10)).is_some(), "nothing is slow");
        faults.slow_down(Duration::from_micros(5));
        assert!(slow.hold(completion(2, 10)).is_none());
        faults.slow_down(Duration::ZERO);
        assert!(slow.hold(completion(3, 11)).is_none(), "behind a late one");
        assert_eq!(slow.deadline(), Some(MonotonicTime(5_010)));
        assert_eq!(due(&mut slow, 5_009), None);
        assert_eq!(due(&mut slow, 5_010), Some((2, 5_010)));
        assert_eq!(due(&mut slow, 5_010), Some((3, 5_010)));
        assert_eq!(due(&mut slow, 9_999), None);
        assert!(slow.hold(completion(4, 20)).is_some());
    }
}
