use std::time::Duration;

use super::*;
use crate::kafka::types::{ErrorCode, MonotonicTime, PartitionId, TopicId, TopicPartition};

type Session = FetchSession<char, &'static str>;

fn id(partition: i32) -> TopicPartition {
    TopicPartition { topic: TopicId([1; 16]), partition: PartitionId(partition) }
}

fn marks(high_watermark: i64) -> LogOffsets {
    LogOffsets { high_watermark: Offset(high_watermark), log_start_offset: Offset::ZERO }
}

fn response(session: &mut Session) -> Vec<PartitionResult<&'static str>> {
    let mut response = Vec::new();
    session.take_response(|result| response.push(result));
    response
}

fn at(seconds: u64) -> MonotonicTime {
    MonotonicTime::ZERO.plus(Duration::from_secs(seconds))
}

#[test]
fn session_id_and_epoch_classify_a_request() {
    let mut cache: FetchSessionCache<u8, ()> = FetchSessionCache::new(1);
    let (session, evicted) = cache.open(1, false, at(0), (), |()| 0);
    assert!(session > 0 && evicted.is_none());
    let unknown = Err(ErrorCode::FetchSessionIdNotFound);
    let other_epoch = Err(ErrorCode::InvalidFetchSessionEpoch);
    for (connection, id, epoch, expected) in [
        (1, session, 1, Ok(FetchKind::Next)),
        (1, session, 1, other_epoch),
        (1, session, 3, other_epoch),
        (1, session, 2, Ok(FetchKind::Next)),
        (1, session + 1, 3, unknown),
        // A session cannot be continued on another connection.
        (2, session, 3, unknown),
        // A fetch without a session, such as a follower's acknowledgement, leaves the connection's
        // session intact.
        (1, NO_SESSION, SESSIONLESS, Ok(FetchKind::Whole { opens: false })),
        (1, session, 3, Ok(FetchKind::Next)),
        (1, session, 0, Ok(FetchKind::Whole { opens: true })),
        (1, session, -1, Ok(FetchKind::Whole { opens: false })),
    ] {
        assert_eq!(
            cache.classify(connection, (id, epoch), at(0)),
            expected,
            "{connection} {epoch}"
        );
    }
    cache.end(1);
    assert_eq!(cache.classify(1, (session, 4), at(0)), unknown);
    assert_eq!((next(1), next(i32::MAX)), (2, 1), "no epoch means something else");
}

#[test]
fn consumer_gets_a_free_slot_or_evicts_a_session() {
    // The cache has two slots, filled at second 0. The second session is the more recently used
    // one.
    for (when, used, size, evicted) in
        [(120, 119, 9, None), (121, 1, 1, Some(5)), (121, 120, 1, Some(5)), (121, 0, 1, Some(5))]
    {
        let mut cache: FetchSessionCache<u8, usize> = FetchSessionCache::new(2);
        cache.open(1, false, at(0), 5, |size| *size);
        let (second, _) = cache.open(2, false, at(0), 3, |size| *size);
        cache.classify(2, (second, 1), at(used)).expect("its session");
        let (session, lost) = cache.open(3, false, at(when), size, |size| *size);
        assert_eq!((session != NO_SESSION, lost), (evicted.is_some(), evicted), "{when} {used}");
    }
    // Both sessions are in use, so the smaller is evicted only for a larger new one.
    for (size, evicted) in [(2, None), (3, None), (4, Some(3))] {
        let mut cache: FetchSessionCache<u8, usize> = FetchSessionCache::new(2);
        for (connection, size) in [(1, 5), (2, 3)] {
            let (session, _) = cache.open(connection, false, at(0), size, |size| *size);
            cache.classify(connection, (session, 1), at(130)).expect("its session");
        }
        let (session, lost) = cache.open(3, false, at(130), size, |size| *size);
        assert_eq!((session != NO_SESSION, lost), (evicted.is_some(), evicted), "{size}");
    }
}

#[test]
fn followers_take_no_slot_and_lose_none() {
    let mut cache: FetchSessionCache<u8, ()> = FetchSessionCache::new(1);
    for (connection, is_follower, is_open) in
        [(1, true, true), (2, false, true), (3, true, true), (4, false, false)]
    {
        let (session, evicted) = cache.open(connection, is_follower, at(0), (), |()| 0);
        assert_eq!((session != NO_SESSION, evicted), (is_open, None), "{connection}");
    }
}

/// Starts the due reads, numbered from `first`, and returns them.
fn start_reads(session: &mut Session, first: u64) -> Vec<(i32, char, bool, Option<LogOffsets>)> {
    let mut asked = Vec::new();
    session.start_reads(|PartitionRead { partition, asked: what, is_repeated, told }| {
        asked.push((partition.partition.0, *what, is_repeated, told));
        first + asked.len() as u64 - 1
    });
    asked
}

fn told(
    partition: i32,
    high_watermark: i64,
    news: Option<&'static str>,
) -> PartitionResult<&'static str> {
    PartitionResult { partition: id(partition), marks: marks(high_watermark), news }
}

#[test]
fn only_new_or_completed_partitions_are_read() {
    for (is_follower, again) in [(false, vec![(0, 'a', true, Some(marks(4)))]), (true, Vec::new())]
    {
        let mut session = Session::new(is_follower);
        assert_eq!([0, 1, 2].map(|partition| session.update(id(partition), 'a')), [None; 3]);
        let all = [0, 1, 2].map(|partition| (partition, 'a', false, None));
        assert_eq!(start_reads(&mut session, 10), all);
        assert!(start_reads(&mut session, 20).is_empty(), "all reads are pending");
        session.complete_read(id(0), 10, marks(4), ReadOutcome::News("records"));
        assert!(session.has_results());
        assert_eq!(response(&mut session), [told(0, 4, Some("records"))]);
        assert!(!session.has_results() && response(&mut session).is_empty(), "sent once");
        // After a response with records, a consumer's partition is read again at once. A follower's
        // is read only once a request lists it again.
        assert_eq!(start_reads(&mut session, 20), again);
        assert_eq!(session.update(id(0), 'b'), (!is_follower).then_some(20));
        assert_eq!(session.update(id(1), 'b'), Some(11), "the old read is cancelled");
        assert_eq!(session.forget(id(2)), Some(12));
        let known = (!is_follower).then_some(marks(4));
        let new = [(0, 'b', false, known), (1, 'b', false, None)];
        assert_eq!(start_reads(&mut session, 30), new);
        session.complete_read(id(1), 11, marks(9), ReadOutcome::News("late"));
        assert!(!session.has_results(), "the result of a cancelled read");
        assert_eq!(session.pending_reads().collect::<Vec<_>>(), [(id(0), 30), (id(1), 31)]);
    }
}

/// Partitions that timed out or did not fit into the response are read first.
#[test]
fn partitions_with_records_move_to_the_back() {
    let mut session = Session::new(false);
    for partition in 0..3 {
        assert_eq!(session.update(id(partition), 'a'), None);
    }
    start_reads(&mut session, 0);
    session.complete_read(id(0), 0, marks(4), ReadOutcome::News("records"));
    session.complete_read(id(2), 2, marks(0), ReadOutcome::Nothing);
    session.complete_read(id(1), 1, marks(0), ReadOutcome::Nothing);
    response(&mut session);
    let order: Vec<i32> =
        start_reads(&mut session, 10).into_iter().map(|(index, ..)| index).collect();
    assert_eq!(order, [2, 1, 0]);
}

/// Changed offsets complete no fetch (KAFKA-9952); they go into the next response.
#[test]
fn changed_offsets_are_sent_once() {
    let mut session = Session::new(true);
    (0..2).for_each(|partition| session.add_initial(id(partition), 'a', Some(marks(3)), false));
    assert_eq!(start_reads(&mut session, 0).len(), 2);
    session.update_offsets(id(1), 1, marks(5));
    session.update_offsets(id(1), 7, marks(6));
    assert!(!session.has_results());
    assert_eq!(response(&mut session), [told(1, 5, None)]);
    assert!(response(&mut session).is_empty());
    session.update_offsets(id(1), 1, marks(7));
    session.update_offsets(id(1), 1, marks(5));
    assert!(response(&mut session).is_empty(), "where the follower knows them to be");
    assert!(start_reads(&mut session, 10).is_empty(), "the reads are still pending");
}

#[test]
fn errors_are_always_sent_and_offsets_resent_after_them() {
    let mut session = Session::new(false);
    session.add_initial(id(0), 'a', None, true);
    for first in [0, 1] {
        assert_eq!(start_reads(&mut session, first), [(0, 'a', true, None)]);
        session.complete_read(id(0), first, marks(-1), ReadOutcome::Failed("error"));
        assert_eq!(response(&mut session), [told(0, -1, Some("error"))]);
    }
    // A partition with an error leaves a follower's session. The follower lists it again if this
    // broker is still its leader.
    let mut session = Session::new(true);
    session.add_initial(id(0), 'a', None, true);
    assert!(session.is_empty());
}

fn fetches(fetches: &[(i32, char)]) -> Vec<(TopicPartition, char)> {
    fetches.iter().map(|&(partition, fetch)| (id(partition), fetch)).collect()
}

fn incremental(epoch: i32, fetches: &[(TopicPartition, char)]) -> Option<SessionRequest<'_, char>> {
    Some(SessionRequest { session: (9, epoch), is_first: false, fetches })
}

#[test]
fn follower_lists_only_changed_partitions() {
    let mut handler = FetchSessionHandler::default();
    let both = fetches(&[(0, 'a'), (1, 'a')]);
    let first = SessionRequest { session: (0, 0), is_first: true, fetches: &both };
    assert_eq!(handler.next_request(fetches(&[(0, 'a'), (1, 'a')])), Some(first));
    assert!(!handler.may_send(), "there is no session yet");
    handler.handle_response(9);
    assert_eq!([0, 1].map(|partition| handler.take(id(partition), false)), [Some('a'); 2]);
    assert_eq!(handler.next_request(Vec::new()), incremental(1, &[]), "it waits for records");
    assert_eq!(handler.next_request(Vec::new()), None, "one that waits is enough");
    assert_eq!(handler.next_request(fetches(&[(1, 'b')])), incremental(2, &fetches(&[(1, 'b')])));
    assert!(!handler.may_send());
    handler.handle_response(9);
    assert_eq!(handler.take(id(1), true), Some('a'), "the response to the earlier request");
    assert!(handler.may_send());
    handler.handle_response(9);
    assert_eq!([0, 1].map(|index| handler.take(id(index), true)), [Some('a'), Some('b')]);
    assert_eq!(handler.next_request(Vec::new()), None, "the leader has no fetch: nothing can come");
    assert_eq!(handler.next_request(fetches(&[(0, 'c')])), incremental(3, &fetches(&[(0, 'c')])));
    assert_eq!(handler.end().into_iter().collect::<Vec<_>>(), fetches(&[(0, 'c')]));
    assert!(handler.next_request(fetches(&[(0, 'd')])).is_some_and(|ask| ask.is_first));
}

#[test]
fn follower_without_a_session_sends_full_fetches() {
    let mut handler = FetchSessionHandler::default();
    handler.next_request(fetches(&[(0, 'a'), (1, 'a')]));
    handler.handle_response(NO_SESSION);
    assert_eq!(handler.take(id(1), true), Some('a'));
    let whole = fetches(&[(0, 'a'), (1, 'b')]);
    let whole = SessionRequest { session: (0, 0), is_first: false, fetches: &whole };
    assert_eq!(handler.next_request(fetches(&[(1, 'b')])), Some(whole));
    assert!(!handler.may_send());
}

#[test]
fn reset_sends_a_full_fetch_that_closes_the_old_session() {
    let mut handler = FetchSessionHandler::default();
    handler.next_request(vec![(id(0), 'a'), (id(1), 'a')]);
    handler.handle_response(9);
    handler.reset();
    let ask = handler.next_request(vec![(id(0), 'b')]).expect("a request");
    assert_eq!((ask.session, ask.fetches), ((9, 0), &[(id(0), 'b')][..]));
    handler.handle_response(10);
    let ask = handler.next_request(vec![]).expect("it waits for records");
    assert_eq!((ask.session, ask.fetches), ((10, 1), &[][..]));
}
