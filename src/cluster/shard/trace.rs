//! Records when each batch in flight passes each stage of replication, for produce responses, and
//! when the high watermark advances, for consumers. A batch is traced only if its request asks for
//! timestamps.

use std::collections::VecDeque;

use crate::kafka::protocol::partition::RequestId;
use crate::kafka::types::{
    BrokerId, BrokerStamps, ClockId, FollowerStamps, HighWatermarkStep, MonotonicTime, Offset,
};

/// The most advances of the high watermark that are remembered per partition. A consumer that lags
/// further gets no timestamps for the older ones.
const STEPS_MAX: usize = 4096;

struct Batch {
    request: RequestId,
    end_offset: Offset,
    stamps: BrokerStamps,
}

/// The most unacknowledged fetch responses that are remembered per follower. The limit is high
/// because a leader that streams to a follower sends one response per event loop iteration, and
/// each stays in flight for a round trip and a sync.
const SERVED_MAX: usize = 16_384;

struct Follower {
    id: BrokerId,
    /// The end offset (exclusive) and the send time of each response that is not yet acknowledged.
    /// Both increase along the queue.
    served: VecDeque<(Offset, MonotonicTime)>,
    /// The offset below which the follower has acknowledged all records.
    acknowledged: Offset,
    /// The time from the leader's send to the follower's receipt, in nanoseconds, as of the last
    /// acknowledgement. It includes any offset between the two hosts' clocks.
    transfer_ns: Option<i128>,
}

/// A follower's timestamps for what it has appended, until they are sent to its leader.
#[derive(Default)]
pub(super) struct FollowerTrace {
    /// The timestamps of each appended response that is not yet durable, with the log end offset
    /// after it.
    appended: VecDeque<(Offset, FollowerStamps)>,
    /// The timestamps of the oldest response that has become durable since the last
    /// acknowledgement.
    durable: Option<FollowerStamps>,
}

impl FollowerTrace {
    /// Records the timestamps of a fetch response whose batches, up to `end`, are now in the log's
    /// memory.
    pub(super) fn appended(&mut self, end: Offset, stamps: FollowerStamps) {
        if self.appended.len() == SERVED_MAX {
            self.appended.pop_front();
        }
        self.appended.push_back((end, stamps));
    }

    /// Records that the log became durable up to `offset` at the time `at`.
    pub(super) fn durable(&mut self, offset: Offset, at: MonotonicTime) {
        while self.appended.front().is_some_and(|&(end, _)| end <= offset) {
            let next = self.appended.pop_front().map(|(_, stamps)| stamps);
            self.durable =
                self.durable.or(next).map(|stamps| FollowerStamps { durable: at, ..stamps });
        }
    }

    /// Removes and returns the timestamps to send with the next acknowledgement.
    pub(super) fn take(&mut self) -> Option<FollowerStamps> {
        self.durable.take()
    }

    /// Forgets all timestamps. Called when the log is truncated or the replica's role changes.
    pub(super) fn clear(&mut self) {
        *self = FollowerTrace::default();
    }
}

/// A leader's timestamps for one partition.
pub(super) struct Trace {
    clock: ClockId,
    /// The traced batches in offset order, so the batches that have reached any given stage form a
    /// prefix.
    batches: VecDeque<Batch>,
    followers: Vec<Follower>,
    steps: VecDeque<HighWatermarkStep>,
}

impl Trace {
    pub(super) fn new(clock: ClockId) -> Trace {
        Trace { clock, batches: VecDeque::new(), followers: Vec::new(), steps: VecDeque::new() }
    }

    /// Starts tracing a batch that has just been appended to the log's memory.
    pub(super) fn appended(
        &mut self,
        request: RequestId,
        end_offset: Offset,
        received: MonotonicTime,
        append_started: MonotonicTime,
        appended: MonotonicTime,
    ) {
        let stamps = BrokerStamps {
            clock: self.clock,
            received,
            append_started,
            appended,
            durable: MonotonicTime::ZERO,
            follower_served: MonotonicTime::ZERO,
            follower_clock: self.clock,
            follower_received: MonotonicTime::ZERO,
            follower_appended: MonotonicTime::ZERO,
            follower_durable: MonotonicTime::ZERO,
            follower_acknowledged: MonotonicTime::ZERO,
            committed: MonotonicTime::ZERO,
            answered: MonotonicTime::ZERO,
        };
        self.batches.push_back(Batch { request, end_offset, stamps });
    }

    /// Records that the leader's log became durable up to `offset` at the time `at`.
    pub(super) fn durable(&mut self, offset: Offset, at: MonotonicTime) {
        self.stamp_up_to(offset, at, |stamps| &mut stamps.durable);
    }

    /// Records that the records up to `until` were handed to the socket of follower `id` at the
    /// time `at`.
    pub(super) fn served(&mut self, id: BrokerId, until: Offset, at: MonotonicTime) {
        let known = self.followers.iter().position(|follower| follower.id == id);
        let index = known.unwrap_or_else(|| {
            self.followers.push(Follower {
                id,
                served: VecDeque::new(),
                acknowledged: Offset::ZERO,
                transfer_ns: None,
            });
            self.followers.len() - 1
        });
        let served = &mut self.followers[index].served;
        // Records that are served again after a truncation replace their earlier entries, so they
        // are timed from now.
        while served.back().is_some_and(|&(end, _)| end >= until) {
            served.pop_back();
        }
        if served.len() == SERVED_MAX {
            served.pop_front();
        }
        served.push_back((until, at));
    }

    /// Records that follower `id` has acknowledged everything below `offset`. A batch's timestamps
    /// end up describing the last follower that acknowledged it before it was committed.
    ///
    /// `theirs` holds the follower's timestamps for the oldest of the acknowledged responses. The
    /// arrival of each later response is estimated as its send time plus the shorter of the last
    /// two transfer times, but no earlier than the oldest one's arrival. This fits both cases: a
    /// paused follower receives all responses at the same moment, whereas a slow sync delays no
    /// arrival.
    pub(super) fn acknowledged(
        &mut self,
        id: BrokerId,
        offset: Offset,
        theirs: FollowerStamps,
        received: MonotonicTime,
    ) {
        let Some(follower) = self.followers.iter_mut().find(|follower| follower.id == id) else {
            return;
        };
        let arrival_ns = i128::from(theirs.received.0);
        let reported_ns = follower.served.front().map(|(_, at)| arrival_ns - i128::from(at.0));
        let previous_ns = std::mem::replace(&mut follower.transfer_ns, reported_ns);
        let transfer_ns = reported_ns.into_iter().chain(previous_ns).min().unwrap_or(0);
        let sync_ns = i128::from(theirs.durable.0.saturating_sub(theirs.appended.0));
        let first = self.batches.partition_point(|batch| batch.end_offset <= follower.acknowledged);
        let newly = self.batches.range_mut(first..).take_while(|batch| batch.end_offset <= offset);
        for Batch { end_offset, stamps, .. } in newly {
            let response = follower.served.partition_point(|&(until, _)| until < *end_offset);
            if let Some(&(_, served)) = follower.served.get(response)
                && stamps.committed == MonotonicTime::ZERO
                && served >= stamps.appended
            {
                let later_ns = (i128::from(served.0) + transfer_ns - arrival_ns).clamp(0, sync_ns);
                let later = |at: MonotonicTime| MonotonicTime(at.0.saturating_add(later_ns as u64));
                stamps.follower_served = served;
                stamps.follower_clock = theirs.clock;
                stamps.follower_received = later(theirs.received);
                stamps.follower_appended = later(theirs.appended);
                stamps.follower_durable = theirs.durable;
                stamps.follower_acknowledged = received;
            }
        }
        follower.acknowledged = offset;
        while follower.served.front().is_some_and(|&(until, _)| until <= offset) {
            follower.served.pop_front();
        }
    }

    /// Records that the high watermark advanced to `high_watermark` at the time `at`.
    pub(super) fn committed(&mut self, high_watermark: Offset, at: MonotonicTime) {
        if self.steps.len() == STEPS_MAX {
            self.steps.pop_front();
        }
        self.steps.push_back(HighWatermarkStep { high_watermark, at });
        self.stamp_up_to(high_watermark, at, |stamps| &mut stamps.committed);
    }

    /// Removes and returns the timestamps of a completed request. `base_offset` is `None` if it
    /// failed.
    pub(super) fn take(
        &mut self,
        request: RequestId,
        base_offset: Option<Offset>,
    ) -> Option<BrokerStamps> {
        let index = match base_offset {
            _ if self.batches.front()?.request == request => 0,
            Some(base) => self.batches.partition_point(|batch| batch.end_offset <= base),
            None => self.batches.iter().position(|batch| batch.request == request)?,
        };
        self.batches.get(index).filter(|batch| batch.request == request)?;
        self.batches.remove(index).map(|batch| batch.stamps)
    }

    /// Returns the remembered advances of the high watermark to an offset in `(after, until]`.
    /// Returns none if some of them may be forgotten, since a consumer would take the oldest
    /// remembered advance for that of all earlier records, and so understate their wait.
    pub(super) fn steps(
        &self,
        after: Offset,
        until: Offset,
    ) -> impl Iterator<Item = HighWatermarkStep> {
        // Search from the newest step, because most consumers read at the end of the log.
        let newer = self.steps.iter().rev().take_while(|step| step.high_watermark > after).count();
        let newer = if newer == STEPS_MAX { 0 } else { newer };
        let newer = self.steps.range(self.steps.len() - newer..).copied();
        newer.take_while(move |step| step.high_watermark <= until)
    }

    /// Forgets all state when leadership ends, so the batches in flight get no timestamps.
    pub(super) fn clear(&mut self) {
        self.batches.clear();
        self.followers.clear();
        self.steps.clear();
    }

    /// Sets the timestamp that `stage` selects to `at`, in each traced batch that ends at or below
    /// `offset` and does not have that timestamp yet.
    fn stamp_up_to(
        &mut self,
        offset: Offset,
        at: MonotonicTime,
        stage: impl Fn(&mut BrokerStamps) -> &mut MonotonicTime,
    ) {
        let end = self.batches.partition_point(|batch| batch.end_offset <= offset);
        let stamps = self.batches.range_mut(..end).rev().map(|batch| stage(&mut batch.stamps));
        stamps.take_while(|stamp| **stamp == MonotonicTime::ZERO).for_each(|stamp| *stamp = at);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLOCK: ClockId = ClockId(7);
    const FOLLOWER: BrokerId = BrokerId(2);

    fn theirs(received: u64) -> FollowerStamps {
        let [received, appended, durable] = [received, received + 1, 0].map(MonotonicTime);
        FollowerStamps { clock: CLOCK, received, appended, durable }
    }

    /// Returns the leader's two timestamps for `request`: when it served the follower, and when the
    /// follower acknowledged.
    fn leaders(trace: &mut Trace, request: u64) -> (u64, u64) {
        let stamps = trace.take(RequestId(request), None).expect("it was appended");
        (stamps.follower_served.0, stamps.follower_acknowledged.0)
    }

    /// Each response is sent before the previous one is acknowledged.
    #[test]
    fn a_batch_is_traced_to_the_response_that_carried_it() {
        let mut trace = Trace::new(CLOCK);
        for (request, end, at) in [(1, 5, 10), (2, 9, 20), (3, 12, 30)] {
            let at = MonotonicTime(at);
            trace.appended(RequestId(request), Offset(end), at, at, at);
        }
        trace.served(FOLLOWER, Offset(5), MonotonicTime(11));
        trace.served(FOLLOWER, Offset(12), MonotonicTime(31));
        trace.acknowledged(FOLLOWER, Offset(5), theirs(12), MonotonicTime(40));
        trace.acknowledged(FOLLOWER, Offset(9), theirs(32), MonotonicTime(50));
        assert_eq!(leaders(&mut trace, 1), (11, 40));
        assert_eq!(leaders(&mut trace, 2), (31, 50));
        assert_eq!(leaders(&mut trace, 3), (0, 0));
    }

    #[test]
    fn responses_that_share_an_acknowledgement_keep_their_own_arrival() {
        // Four fetch responses arrive at these times, and the last three share one acknowledgement.
        // In the first case they wait for a slow sync, and in the second for a follower that is
        // paused until time 500.
        for arrivals in [[105, 205, 305, 405], [105, 500, 500, 500]] {
            let (mut leader, mut follower) = (Trace::new(CLOCK), FollowerTrace::default());
            for (number, arrival) in (1..).zip(arrivals) {
                let (end, at) = (Offset(number as i64), MonotonicTime(100 * number));
                leader.appended(RequestId(number), end, at, at, at);
                leader.served(FOLLOWER, end, at);
                follower.appended(end, theirs(arrival));
            }
            for (end, at) in [(Offset(1), MonotonicTime(510)), (Offset(4), MonotonicTime(600))] {
                follower.durable(end, at);
                leader.acknowledged(FOLLOWER, end, follower.take().unwrap(), at);
            }
            let stamps = [1, 2, 3, 4].map(|number| leader.take(RequestId(number), None).unwrap());
            assert_eq!(stamps.map(|batch| batch.follower_received.0), arrivals);
        }
    }

    #[test]
    fn a_stage_is_stamped_once_and_batches_are_taken_in_any_order() {
        let mut trace = Trace::new(CLOCK);
        for request in 1..=3 {
            let at = MonotonicTime(1);
            trace.appended(RequestId(request), Offset(10 * request as i64), at, at, at);
        }
        trace.durable(Offset(10), MonotonicTime(5));
        trace.durable(Offset(25), MonotonicTime(6));
        let mut durable = |request, base| {
            trace.take(RequestId(request), Some(Offset(base))).map(|stamps| stamps.durable.0)
        };
        assert_eq!(durable(9, 10), None, "a duplicate of the second batch");
        assert_eq!([durable(2, 10), durable(3, 20), durable(1, 0)], [6, 0, 5].map(Some));
    }

    #[test]
    fn records_whose_commit_is_forgotten_get_no_later_time() {
        let mut trace = Trace::new(CLOCK);
        let end = STEPS_MAX as i64 + 10;
        (1..=end).for_each(|offset| trace.committed(Offset(offset), MonotonicTime(offset as u64)));
        let first = |after| trace.steps(Offset(after), Offset(end)).next().map(|step| step.at.0);
        assert_eq!([first(3), first(11)], [None, Some(12)]);
    }

    #[test]
    fn a_follower_reports_what_is_durable_once() {
        let mut trace = FollowerTrace::default();
        trace.appended(Offset(5), theirs(1));
        trace.appended(Offset(9), theirs(2));
        trace.durable(Offset(4), MonotonicTime(30));
        assert_eq!(trace.take(), None, "not the whole append");
        trace.durable(Offset(8), MonotonicTime(40));
        let reported = |received, durable| FollowerStamps { durable, ..theirs(received) };
        assert_eq!(trace.take(), Some(reported(1, MonotonicTime(40))));
        assert_eq!(trace.take(), None);
        trace.durable(Offset(9), MonotonicTime(50));
        assert_eq!(trace.take(), Some(reported(2, MonotonicTime(50))));
    }
}
