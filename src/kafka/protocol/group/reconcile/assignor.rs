//! Server-side assignors. Members are numbered in order of their ids.

use crate::kafka::protocol::group::policy::sticky_balance;

/// Kafka's `group.remote.assignor`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Assignor {
    /// Even loads, with as few moves as possible.
    Uniform,
    /// A contiguous block of each topic, so that topics of equal size are co-partitioned.
    Range,
}

/// A topic with at least one subscriber.
pub(super) struct Topic {
    /// The numbers of the members that subscribe to the topic, ascending.
    pub(super) subscribers: Vec<usize>,
    /// For each partition, the number of the member that got it in the previous target assignment,
    /// or `None` if there is none or that member no longer subscribes to the topic.
    pub(super) kept: Vec<Option<usize>>,
}

impl Assignor {
    pub(crate) fn named(name: &str) -> Option<Assignor> {
        [Assignor::Uniform, Assignor::Range].into_iter().find(|known| known.name() == name)
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Assignor::Uniform => "uniform",
            Assignor::Range => "range",
        }
    }

    /// Returns the target member of each partition, topic after topic.
    pub(super) fn assign(self, topics: &[Topic], member_count: usize) -> Vec<usize> {
        match self {
            Assignor::Range => topics.iter().flat_map(range).collect(),
            Assignor::Uniform => uniform(topics, member_count),
        }
    }
}

fn range(topic: &Topic) -> impl Iterator<Item = usize> {
    let (partitions, members) = (topic.kept.len(), topic.subscribers.len());
    (0..partitions).map(move |index| topic.subscribers[index * members / partitions])
}

fn uniform(topics: &[Topic], member_count: usize) -> Vec<usize> {
    let mut targets: Vec<_> = topics.iter().flat_map(|topic| &topic.kept).copied().collect();
    if member_count > 0 && topics.iter().all(|topic| topic.subscribers.len() == member_count) {
        return sticky_balance(&targets, member_count);
    }
    let mut loads = vec![0_usize; member_count];
    targets.iter().flatten().for_each(|&member| loads[member] += 1);
    // The first pass only assigns partitions that have no target. Each later move lowers the sum of
    // squared loads, so the loop ends.
    let mut may_move = false;
    loop {
        let mut has_moved = false;
        let of_partitions =
            topics.iter().flat_map(|topic| std::iter::repeat_n(topic, topic.kept.len()));
        for (topic, target) in of_partitions.zip(&mut targets) {
            let Some(&least) = topic.subscribers.iter().min_by_key(|&&member| loads[member]) else {
                continue;
            };
            match *target {
                Some(member) if may_move && loads[member] > loads[least] + 1 => loads[member] -= 1,
                Some(_) => continue,
                None => {}
            }
            loads[least] += 1;
            (*target, has_moved) = (Some(least), true);
        }
        if may_move && !has_moved {
            return targets.into_iter().flatten().collect();
        }
        may_move = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic(subscribers: &[usize], partitions: usize, kept: Option<usize>) -> Topic {
        Topic { subscribers: subscribers.to_vec(), kept: vec![kept; partitions] }
    }

    #[test]
    fn uniform_evens_loads_within_subscriptions() {
        let topics = [topic(&[0, 1], 4, Some(0)), topic(&[0], 2, None), topic(&[2], 1, None)];
        assert_eq!(Assignor::Uniform.assign(&topics, 4), [1, 1, 1, 0, 0, 0, 2]);
    }

    #[test]
    fn range_co_partitions() {
        let topics = [topic(&[0, 2], 3, Some(2)), topic(&[0, 2], 3, None)];
        assert_eq!(Assignor::Range.assign(&topics, 3), [0, 0, 2, 0, 0, 2]);
    }
}
