//! Makes a follower with a backlog fetch as Kafka's does: one request at a time, each sent once the
//! previous response has been appended.
//!
//! Otherwise a follower keeps two requests in flight, so that no partition waits for a parked one. A
//! full response shows that the next request will not be parked.

use crate::kafka::types::TopicPartition;

#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// Whether the latest response reached its size limit.
    is_full: bool,
    /// The partitions of the full responses that may still be writing their records.
    appending: Vec<TopicPartition>,
}

impl Backlog {
    /// Records a response that had records for `partitions`.
    pub(super) fn on_response(
        &mut self,
        is_full: bool,
        partitions: impl Iterator<Item = TopicPartition>,
    ) {
        self.is_full = is_full;
        if is_full {
            self.appending.extend(partitions);
        } else {
            self.appending.clear();
        }
    }

    /// Returns whether the next request must wait, while `in_flight` others have no response.
    pub(super) fn holds_back(
        &mut self,
        in_flight: usize,
        is_appending: impl Fn(TopicPartition) -> bool,
    ) -> bool {
        self.appending.retain(|&partition| is_appending(partition));
        self.is_full && (in_flight > 0 || !self.appending.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::types::{PartitionId, TopicId};

    #[test]
    fn only_a_full_response_makes_the_next_request_wait_for_its_appends_and_for_other_requests() {
        let partitions = || [TopicPartition { topic: TopicId([1; 16]), partition: PartitionId(0) }];
        let mut backlog = Backlog::default();
        backlog.on_response(true, partitions().into_iter());
        assert!(backlog.holds_back(0, |_| true));
        assert!(backlog.holds_back(1, |_| false));
        // A later write, as after an election, is not one of this response.
        assert!(!backlog.holds_back(0, |_| true));

        backlog.on_response(false, partitions().into_iter());
        assert!(!backlog.holds_back(1, |_| true));
    }
}
