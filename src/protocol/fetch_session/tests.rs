use std::time::Duration;

use super::*;
use crate::types::{ErrorCode, MonotonicTime, PartitionId, TopicId, TopicPartition};

type Session = FetchSession<char, &'static str>;

fn id(partition: i32) -> TopicPartition {
    TopicPartition { topic: TopicId([1; 16]), partition: PartitionId(partition) }
}

fn marks(high_watermark: i64) -> Marks {
    Marks { high_watermark: Offset(high_watermark), log_start_offset: Offset::ZERO }
}

fn at(seconds: u64) -> MonotonicTime {
    MonotonicTime::ZERO.plus(Duration::from_secs(seconds))
}

#[test]
fn session_id_and_epoch_classify_a_request() {
    let mut cache: Cache<u8, ()> = Cache::new(1);
    let (session, evicted) = cache.open(1, false, at(0), (), |()| 0);
    assert!(session > 0 && evicted.is_none());
    let unknown = Err(ErrorCode::FetchSessionIdNotFound);
    let other_epoch = Err(ErrorCode::InvalidFetchSessionEpoch);
    for (connection, id, epoch, expected) in [
        (1, session, 1, Ok(Claim::Next)),
        (1, session, 1, other_epoch),
        (1, session, 3, other_epoch),
        (1, session, 2, Ok(Claim::Next)),
        (1, session + 1, 3, unknown),
        // A session cannot be continued on another connection.
        (2, session, 3, unknown),
        // A sessionless acknowledgement alongside the session's fetch.
        (1, NO_SESSION, SESSIONLESS, Ok(Claim::Whole { opens: false })),
        (1, session, 3, Ok(Claim::Next)),
        (1, session, 0, Ok(Claim::Whole { opens: true })),
        (1, session, -1, Ok(Claim::Whole { opens: false })),
    ] {
        assert_eq!(cache.claim(connection, (id, epoch), at(0)), expected, "{connection} {epoch}");
    }
    cache.end(1);
    assert_eq!(cache.claim(1, (session, 4), at(0)), unknown);
    assert_eq!((next(1), next(i32::MAX)), (2, 1), "no epoch means something else");
}

#[test]
fn consumer_gets_a_free_slot_or_evicts_a_session() {
    // Two slots, taken at second 0 by sessions of these sizes, the second used last.
    for (when, used, size, evicted) in
        [(120, 119, 9, None), (121, 1, 1, Some(5)), (121, 120, 1, Some(5)), (121, 0, 1, Some(5))]
    {
        let mut cache: Cache<u8, usize> = Cache::new(2);
        cache.open(1, false, at(0), 5, |size| *size);
        let (second, _) = cache.open(2, false, at(0), 3, |size| *size);
        cache.claim(2, (second, 1), at(used)).expect("its session");
        let (session, lost) = cache.open(3, false, at(when), size, |size| *size);
        assert_eq!((session != NO_SESSION, lost), (evicted.is_some(), evicted), "{when} {used}");
    }
    // Both are in use: the smaller is evicted only for a larger one.
    for (size, evicted) in [(2, None), (3, None), (4, Some(3))] {
        let mut cache: Cache<u8, usize> = Cache::new(2);
        for (connection, size) in [(1, 5), (2, 3)] {
            let (session, _) = cache.open(connection, false, at(0), size, |size| *size);
            cache.claim(connection, (session, 1), at(130)).expect("its session");
        }
        let (session, lost) = cache.open(3, false, at(130), size, |size| *size);
        assert_eq!((session != NO_SESSION, lost), (evicted.is_some(), evicted), "{size}");
    }
}

#[test]
fn followers_take_no_slot_and_lose_none() {
    let mut cache: Cache<u8, ()> = Cache::new(1);
    for (connection, is_follower, is_open) in
        [(1, true, true), (2, false, true), (3, true, true), (4, false, false)]
    {
        let (session, evicted) = cache.open(connection, is_follower, at(0), (), |()| 0);
        assert_eq!((session != NO_SESSION, evicted), (is_open, None), "{connection}");
    }
}

/// Starts the due reads, numbered from `first`, and returns them.
fn ask(session: &mut Session, first: u64) -> Vec<(i32, char, bool, Option<Marks>)> {
    let mut asked = Vec::new();
    session.ask(|Question { partition, asked: what, is_repeated, told }| {
        asked.push((partition.partition.0, *what, is_repeated, told));
        first + asked.len() as u64 - 1
    });
    asked
}

fn told(partition: i32, high_watermark: i64, news: Option<&'static str>) -> Told<&'static str> {
    Told { partition: id(partition), marks: marks(high_watermark), news }
}

#[test]
fn only_new_or_completed_partitions_are_read() {
    for (is_follower, again) in [(false, vec![(0, 'a', true, Some(marks(4)))]), (true, Vec::new())]
    {
        let mut session = Session::new(is_follower);
        assert_eq!([0, 1, 2].map(|partition| session.change(id(partition), 'a')), [None; 3]);
        let all = [0, 1, 2].map(|partition| (partition, 'a', false, None));
        assert_eq!(ask(&mut session, 10), all);
        assert!(ask(&mut session, 20).is_empty(), "all questions are out");
        session.found(id(0), 10, marks(4), Found::News("records"));
        assert!(session.has_news());
        assert_eq!(session.answer(), [told(0, 4, Some("records"))]);
        assert!(!session.has_news() && session.answer().is_empty(), "told once");
        // A follower must list the partition again first.
        assert_eq!(ask(&mut session, 20), again);
        assert_eq!(session.change(id(0), 'b'), (!is_follower).then_some(20));
        assert_eq!(session.change(id(1), 'b'), Some(11), "the old question is void");
        assert_eq!(session.forget(id(2)), Some(12));
        let known = (!is_follower).then_some(marks(4));
        let new = [(0, 'b', false, known), (1, 'b', false, None)];
        assert_eq!(ask(&mut session, 30), new);
        session.found(id(1), 11, marks(9), Found::News("late"));
        assert!(!session.has_news(), "an answer to a void question");
        assert_eq!(session.questions().collect::<Vec<_>>(), [(id(0), 30), (id(1), 31)]);
    }
}

/// Partitions that timed out or did not fit into the response are read first.
#[test]
fn partitions_with_records_move_to_the_back() {
    let mut session = Session::new(false);
    for partition in 0..3 {
        assert_eq!(session.change(id(partition), 'a'), None);
    }
    ask(&mut session, 0);
    session.found(id(0), 0, marks(4), Found::News("records"));
    session.found(id(2), 2, marks(0), Found::Nothing);
    session.found(id(1), 1, marks(0), Found::Nothing);
    session.answer();
    let order: Vec<i32> = ask(&mut session, 10).into_iter().map(|(it, ..)| it).collect();
    assert_eq!(order, [2, 1, 0]);
}

/// Changed offsets complete no fetch (KAFKA-9952); they go into the next response.
#[test]
fn changed_offsets_are_sent_once() {
    let mut session = Session::new(true);
    (0..2).for_each(|partition| session.opened(id(partition), 'a', Some(marks(3)), false));
    assert_eq!(ask(&mut session, 0).len(), 2);
    session.moved(id(1), 1, marks(5));
    session.moved(id(1), 7, marks(6));
    assert!(!session.has_news());
    assert_eq!(session.answer(), [told(1, 5, None)]);
    assert!(session.answer().is_empty());
    session.moved(id(1), 1, marks(7));
    session.moved(id(1), 1, marks(5));
    assert!(session.answer().is_empty(), "where the follower knows them to be");
    assert!(ask(&mut session, 10).is_empty(), "the questions still stand");
}

#[test]
fn errors_are_always_sent_and_offsets_resent_after_them() {
    let mut session = Session::new(false);
    session.opened(id(0), 'a', None, true);
    for first in [0, 1] {
        assert_eq!(ask(&mut session, first), [(0, 'a', true, None)]);
        session.found(id(0), first, marks(-1), Found::Failed("error"));
        assert_eq!(session.answer(), [told(0, -1, Some("error"))]);
    }
    // A follower lists the partition again if this is still its leader.
    let mut session = Session::new(true);
    session.opened(id(0), 'a', None, true);
    assert!(session.is_empty());
}

fn fetches(fetches: &[(i32, char)]) -> Vec<(TopicPartition, char)> {
    fetches.iter().map(|&(partition, fetch)| (id(partition), fetch)).collect()
}

fn next_ask(epoch: i32, fetches: &[(TopicPartition, char)]) -> Option<Ask<'_, char>> {
    Some(Ask { session: (9, epoch), is_first: false, fetches })
}

#[test]
fn follower_lists_only_changed_partitions() {
    let mut asking = FetchSessionHandler::default();
    let both = fetches(&[(0, 'a'), (1, 'a')]);
    let first = Ask { session: (0, 0), is_first: true, fetches: &both };
    assert_eq!(asking.ask(fetches(&[(0, 'a'), (1, 'a')])), Some(first));
    assert!(!asking.may_ask(), "there is no session yet");
    asking.answered(9);
    assert_eq!([0, 1].map(|partition| asking.take(id(partition), false)), [Some('a'); 2]);
    assert_eq!(asking.ask(Vec::new()), next_ask(1, &[]), "it waits for news");
    assert_eq!(asking.ask(Vec::new()), None, "one that waits is enough");
    assert_eq!(asking.ask(fetches(&[(1, 'b')])), next_ask(2, &fetches(&[(1, 'b')])));
    assert!(!asking.may_ask());
    asking.answered(9);
    assert_eq!(asking.take(id(1), true), Some('a'), "the answer to the request before");
    assert!(asking.may_ask());
    asking.answered(9);
    assert_eq!([0, 1].map(|it| asking.take(id(it), true)), [Some('a'), Some('b')]);
    assert_eq!(asking.ask(Vec::new()), None, "the leader has no fetch: nothing can come");
    assert_eq!(asking.ask(fetches(&[(0, 'c')])), next_ask(3, &fetches(&[(0, 'c')])));
    assert_eq!(asking.end().into_iter().collect::<Vec<_>>(), fetches(&[(0, 'c')]));
    assert!(asking.ask(fetches(&[(0, 'd')])).is_some_and(|ask| ask.is_first));
}

#[test]
fn follower_without_a_session_sends_full_fetches() {
    let mut asking = FetchSessionHandler::default();
    asking.ask(fetches(&[(0, 'a'), (1, 'a')]));
    asking.answered(NO_SESSION);
    assert_eq!(asking.take(id(1), true), Some('a'));
    let whole = fetches(&[(0, 'a'), (1, 'b')]);
    let whole = Ask { session: (0, 0), is_first: false, fetches: &whole };
    assert_eq!(asking.ask(fetches(&[(1, 'b')])), Some(whole));
    assert!(!asking.may_ask());
}

#[test]
fn reset_sends_a_full_fetch_that_closes_the_old_session() {
    let mut asking = FetchSessionHandler::default();
    asking.ask(vec![(id(0), 'a'), (id(1), 'a')]);
    asking.answered(9);
    asking.begin_anew();
    let ask = asking.ask(vec![(id(0), 'b')]).expect("a request");
    assert_eq!((ask.session, ask.fetches), ((9, 0), &[(id(0), 'b')][..]));
    asking.answered(10);
    let ask = asking.ask(vec![]).expect("it waits for news");
    assert_eq!((ask.session, ask.fetches), ((10, 1), &[][..]));
}
