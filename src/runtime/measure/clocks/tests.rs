use super::*;
use crate::kafka::types::Acks;
use crate::runtime::measure::stage::{self, Stage, Trace};

const OWN: ClockId = ClockId(1);
const LEADERS: ClockId = ClockId(2);
const FOLLOWERS: ClockId = ClockId(3);
const LEADER_AHEAD_NS: i64 = 1_000_000_000;
const FOLLOWER_AHEAD_NS: i64 = -3_000_000;

fn sighting(clock: ClockId, ahead_ns: i64, round_trip_ns: u64) -> Sighting {
    Sighting { clock, ahead_ns, round_trip_ns }
}

/// Returns the offsets of the leader's and the follower's clocks, wrong by the given numbers of
/// nanoseconds.
fn clocks(leader_error_ns: i64, follower_error_ns: i64) -> Clocks {
    Clocks::new([
        sighting(LEADERS, 7_000, 90),
        sighting(LEADERS, LEADER_AHEAD_NS + leader_error_ns, 10),
        sighting(FOLLOWERS, FOLLOWER_AHEAD_NS + follower_error_ns, 10),
    ])
}

/// The local time of step `n` of a batch; every step takes 10 us.
fn step(n: u64) -> MonotonicTime {
    MonotonicTime(5_000_000 + 10_000 * n)
}

/// Returns the timestamps of a batch that was sent at step 0 and acknowledged at step 12.
fn stamps() -> BrokerStamps {
    let leaders = |n| set_back(step(n), -LEADER_AHEAD_NS);
    let followers = |n| set_back(step(n), -FOLLOWER_AHEAD_NS);
    BrokerStamps {
        clock: LEADERS,
        received: leaders(1),
        append_started: leaders(2),
        appended: leaders(3),
        durable: leaders(4),
        follower_served: leaders(5),
        follower_clock: FOLLOWERS,
        follower_received: followers(6),
        follower_appended: followers(7),
        follower_durable: followers(8),
        follower_acknowledged: leaders(9),
        committed: leaders(10),
        answered: leaders(11),
    }
}

fn path(clocks: &Clocks, stamps: BrokerStamps) -> Result<Vec<(Stage, u64)>, stage::NoGaps> {
    let (sent, acked) = (step(0), step(12));
    let broker = clocks.aligned(OWN, stamps, (sent, acked));
    let trace = Trace { clock: OWN, intended: sent, sent, broker, acked };
    Ok(stage::gaps(&trace, Acks::All)?.path().to_vec())
}

#[test]
fn an_offset_is_as_certain_as_half_the_round_trip() {
    let shown =
        |at| Sighting::new(LEADERS, MonotonicTime(at), (MonotonicTime(100), MonotonicTime(141)));
    assert_eq!((shown(520).ahead_ns, shown(520).uncertainty_ns()), (400, 21));
    assert_eq!(shown(20).ahead_ns, -100, "it may be behind");
}

#[test]
fn timestamps_of_three_clocks_are_moved_to_one() {
    let told = clocks(0, 0).told(OWN, stamps());
    let all = [
        told.received,
        told.append_started,
        told.appended,
        told.durable,
        told.follower_served,
        told.follower_received,
        told.follower_appended,
        told.follower_durable,
        told.follower_acknowledged,
        told.committed,
        told.answered,
    ];
    assert_eq!(Vec::from(all), (1..=11).map(step).collect::<Vec<_>>());
    let early = clocks(0, 0).told(OWN, BrokerStamps { committed: MonotonicTime::ZERO, ..stamps() });
    assert_eq!((early.clock, early.committed), (OWN, MonotonicTime::ZERO));
}

#[test]
fn no_error_of_an_offset_changes_a_stage_on_one_clock() {
    let exact = path(&clocks(0, 0), stamps()).unwrap();
    let errors = [-9_000_000, -10_001, -4_000, 0, 4_000, 10_001, 9_000_000];
    for (leader, follower) in
        errors.into_iter().flat_map(|error| errors.map(|other| (error, other)))
    {
        let path = path(&clocks(leader, follower), stamps()).unwrap();
        assert_eq!(path.len(), exact.len(), "{leader} {follower}");
        assert_eq!(path.iter().map(|(_, ns)| ns).sum::<u64>(), 120_000);
        for (got, expected) in path.iter().zip(&exact).filter(|(gap, _)| gap.0.clocks_set() == 0) {
            assert_eq!(got, expected, "{leader} {follower}");
        }
    }
}

#[test]
fn a_fast_clock_is_tolerated_but_an_impossible_span_is_not() {
    let longer = |at: MonotonicTime, ns| at.plus(Duration::from_nanos(ns));
    let leader = |ns| BrokerStamps { answered: longer(stamps().answered, ns), ..stamps() };
    assert!(path(&clocks(0, 0), leader(20_050)).is_ok());
    assert!(path(&clocks(0, 0), leader(30_000)).is_err());
    let follower_durable = longer(stamps().follower_durable, 30_000);
    let path = path(&clocks(0, 0), BrokerStamps { follower_durable, ..stamps() }).unwrap();
    assert!(path.contains(&(Stage::FollowerRound, 40_000)), "{path:?}");
}

#[test]
fn timestamps_of_an_unknown_clock_are_not_converted() {
    assert_eq!(Clocks::default().told(OWN, stamps()), stamps());
    let told = Clocks::new([sighting(LEADERS, LEADER_AHEAD_NS, 10)]).told(OWN, stamps());
    assert_eq!((told.follower_served, told.follower_received), (step(5), MonotonicTime::ZERO));
}

#[test]
fn a_renewed_offset_reaches_every_clone() {
    let clocks = clocks(0, 0);
    let clone = clocks.clone();
    clocks.update(&sighting(LEADERS, 30, 10));
    assert_eq!(clone.here(LEADERS, MonotonicTime(100)), Some(MonotonicTime(70)));
}

#[test]
fn a_slow_reading_replaces_only_an_old_or_contradicted_one() {
    let held = sighting(LEADERS, 0, 40_000);
    let replaces = |ahead_ns, round_trip_ns, age_ms| {
        let next = sighting(LEADERS, ahead_ns, round_trip_ns);
        held.is_superseded_by(&next, Duration::from_millis(age_ms))
    };
    assert!(replaces(5_000, 50_000, 200));
    assert!(!replaces(400_000, 1_000_000, 200));
    assert!(replaces(400_000, 1_000_000, 5_000));
    assert!(replaces(600_000, 1_000_000, 200));
}

#[test]
fn the_history_gives_the_offset_of_each_time() {
    let history = ClockHistory::default();
    for (now, ahead_ns) in [(100, 1_000), (200, 1_010), (300, 1_020)] {
        history.add(MonotonicTime(now), sighting(LEADERS, ahead_ns, 0));
    }
    let ahead = |at| history.ahead_ns(LEADERS, MonotonicTime(at));
    assert_eq!([5, 1_209, 1_210, 9_000].map(ahead), [1_000, 1_000, 1_010, 1_020].map(Some));
    assert_eq!(history.during(LEADERS, MonotonicTime(1_150), Duration::from_nanos(100)).len(), 2);
    assert_eq!(
        [OWN, FOLLOWERS].map(|clock| history.ahead_ns(clock, MonotonicTime(1_200))),
        [None; 2]
    );
}
