//! Emulates slow syncs, slow writes and a hung disk by delaying write completions.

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
    /// Each completion, with the time at which a throttled disk will have written it.
    held: VecDeque<(Completion, Option<MonotonicTime>)>,
}

impl SlowDisk {
    pub(super) fn new(faults: Arc<DiskFaults>) -> SlowDisk {
        SlowDisk { faults, held: VecDeque::new() }
    }

    /// Queues a completion, or returns it if it needs no delay. Completions keep their order.
    pub(super) fn hold(&mut self, completion: Completion) -> Option<Completion> {
        let written_at = self.faults.written_at();
        let is_healthy = written_at.is_none() && !self.faults.is_hung();
        match self.faults.sync_delay() {
            None if self.held.is_empty() && is_healthy => Some(completion),
            delay => {
                let at = completion.completed.plus(delay.unwrap_or_default());
                let at = self.held.back().map_or(at, |(last, _)| at.max(last.completed));
                self.held.push_back((Completion { completed: at, ..completion }, written_at));
                None
            }
        }
    }

    /// When the next completion is due.
    pub(super) fn deadline(&self) -> Option<MonotonicTime> {
        self.held.front().map(|(completion, _)| completion.completed)
    }

    /// Removes the next completion if it is due.
    pub(super) fn due(&mut self, now: MonotonicTime) -> Option<Completion> {
        let (next, written_at) = self.held.front_mut().filter(|(next, _)| next.completed <= now)?;
        let hang = self.faults.is_hung().then_some(DiskFaults::HUNG_POLL);
        if let Some(wait) = hang.or_else(|| self.faults.write_wait(*written_at, now)) {
            next.completed = now.plus(wait);
            return None;
        }
        self.held.pop_front().map(|(completion, _)| completion)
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
    fn throttled_writes_complete_one_after_another_and_at_once_when_the_throttling_ends() {
        let faults = Arc::new(DiskFaults::default());
        let mut slow = SlowDisk::new(faults.clone());
        faults.throttle(Duration::from_millis(1));
        for (number, bytes) in [(1, 3_000), (2, 2_000), (3, 1 << 30)] {
            faults.queue_write(bytes, MonotonicTime(10));
            assert!(slow.hold(completion(number, 10)).is_none());
        }
        let done = [3_009, 3_010, 5_009, 5_010, 6_000].map(|now| due(&mut slow, now));
        assert_eq!(done, [None, Some((1, 3_010)), None, Some((2, 5_010)), None]);
        faults.throttle(Duration::ZERO);
        let poll = MonotonicTime(6_000).plus(DiskFaults::HUNG_POLL);
        assert_eq!(due(&mut slow, poll.0), Some((3, poll.0)));
        assert!(slow.hold(completion(4, poll.0)).is_some());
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
