//! Watches leader elections during a cell, and times each failover from the metadata log, the
//! injected faults and the load generator's observations.

use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;
use std::thread;
use std::time::{Duration, Instant};

use crate::kafka::types::{BrokerId, MonotonicTime};
use crate::load::client::cluster_view::describe;
use crate::load::client::leadership::{self, Heard};
use crate::runtime::measure::clock;
use crate::runtime::measure::failover::{Decision, Failover, Marks, Ruling};

/// How long to wait for a new leader to learn of its election.
const KNOWN_TIMEOUT: Duration = Duration::from_millis(200);
const POLL_INTERVAL: Duration = Duration::from_micros(500);

/// The controller's decisions on leaders and fencing, as read from the metadata log.
#[derive(Debug, Default)]
pub(crate) struct Watched {
    pub(crate) decisions: Vec<Decision>,
    /// Warnings about records that could not be read.
    pub(crate) notes: Vec<String>,
}

/// Follows the metadata log until `stop` is set, and returns the controller's decisions that
/// concern the first partition of `topic`.
pub(crate) fn watch(controllers: &[SocketAddr], topic: &str, stop: &AtomicBool) -> Watched {
    // Note when the watch began. A newly elected leader is polled until it knows of its election,
    // but only for elections after this time, since earlier ones are already complete.
    let begun = clock::now();
    let mut watched = Watched::default();
    let ended = leadership::watch(controllers, topic, stop, &mut |heard| match heard {
        Heard::Note(words) => watched.notes.push(words),
        Heard::Decision(mut decision, address) => {
            if let (Ruling::Leader { broker, known, .. }, Some(address)) =
                (&mut decision.what, address)
                && decision.decided > begun
            {
                *known = await_known(address, topic, *broker);
            }
            watched.decisions.push(decision);
        }
    });
    watched.notes.extend(
        ended.err().map(|error| format!("cannot read elections from the metadata log: {error}")),
    );
    watched
}

/// Polls the broker at `address` until it reports itself as leader. Returns `None` on timeout.
fn await_known(address: SocketAddr, topic: &str, broker: BrokerId) -> Option<MonotonicTime> {
    let deadline = Instant::now() + KNOWN_TIMEOUT;
    while Instant::now() < deadline {
        let seen = describe(address, Some(topic), KNOWN_TIMEOUT);
        let leader = seen.and_then(|seen| seen.partitions.first()?.leader);
        if leader == Some(broker) {
            return Some(clock::now());
        }
        thread::sleep(POLL_INTERVAL);
    }
    None
}

/// Returns a failover for each of the `losses` in which the lost broker was the leader at that
/// time. A loss is the time at which a node was killed, stopped or paused, with the node's id.
pub(crate) fn failovers(
    losses: &[(MonotonicTime, BrokerId)],
    decisions: &[Decision],
    marks: &Marks,
) -> Vec<Failover> {
    let leader_at = |at: MonotonicTime| {
        if decisions.is_empty() {
            // If no decisions were read from the metadata log, take the leader that the producer
            // had last learned of by the time `at`.
            let before = marks.learned.iter().take_while(|mark| mark.at <= at);
            return before.last().map(|mark| mark.leader);
        }
        let before = decisions.iter().take_while(|one| one.seen <= at);
        before.fold(None, |leader, one| match one.what {
            Ruling::Leader { broker, .. } => Some(broker),
            Ruling::NoLeader => None,
            Ruling::Fenced(_) | Ruling::Unfenced(_) | Ruling::Relieved(_) => leader,
        })
    };
    let of_leaders: Vec<_> =
        losses.iter().filter(|(at, broker)| leader_at(*at) == Some(*broker)).collect();
    let never = MonotonicTime(u64::MAX);
    let ends = of_leaders.iter().skip(1).map(|(at, _)| *at).chain([never]);
    let trace = |(&&(at, lost), until)| Failover::trace(lost, at, until, decisions, marks);
    of_leaders.iter().zip(ends).map(trace).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::measure::failover::{Mark, Successor};

    #[test]
    fn only_losses_of_the_leader_of_that_moment_count() {
        let at = |ms: u64| MonotonicTime(ms * 1_000_000);
        let leads = |ms, broker| Decision {
            decided: at(ms),
            seen: at(ms),
            what: Ruling::Leader { broker: BrokerId(broker), from: Successor::Isr, known: None },
        };
        let decisions = [leads(1, 1), leads(20, 2), leads(40, 1)];
        let losses = [(at(10), BrokerId(1)), (at(15), BrokerId(3)), (at(30), BrokerId(2))];
        let found = failovers(&losses, &decisions, &Marks::default());
        let plain: Vec<_> = found.iter().map(|one| (one.lost.0, one.elected)).collect();
        assert_eq!(plain, [(1, Some(at(20))), (2, Some(at(40)))]);

        let learned = vec![Mark { at: at(1), leader: BrokerId(1) }];
        let told = failovers(&losses, &[], &Marks { learned, ..Marks::default() });
        assert_eq!(
            told.iter().map(|one| one.lost.0).collect::<Vec<_>>(),
            [1],
            "as a client saw it"
        );
    }
}
