//! DeleteRecords, and fetchers at or below a log start offset.

use super::*;

fn follower_from(id: i32, start: i64) -> Fetcher {
    let (epoch, log_start_offset) = (Some(broker_epoch(id)), Offset(start));
    Fetcher::Follower { id: BrokerId(id), epoch, log_start_offset }
}

/// Gives a follower with `log` a fetch response from a leader whose log starts at 7.
fn respond(
    log: LogState,
    batches: Vec<BatchSpan>,
    diverging: Option<(LeaderEpoch, Offset)>,
) -> (Partition, Vec<Output>) {
    let request_offset = log.log_end_offset;
    let mut machine = Machine::new(settings(1), log);
    machine.step(Input::Metadata(metadata(2, &[1, 2], &[2])));
    let out = machine.step(Input::FetchedFromLeader {
        request_offset,
        request_leader_epoch: LEADER_EPOCH,
        batches,
        high_watermark: Offset(20),
        log_start_offset: Offset(7),
        diverging,
    });
    (machine.partition, out)
}

#[test]
fn only_committed_records_are_deleted_and_the_start_never_goes_back() {
    let mut machine = Machine::leader_in_sync(settings(1), &[1, 2], &[1, 2]);
    machine.produce(Acks::Leader, 5);
    let refused = Err(ErrorCode::OffsetOutOfRange);
    for (before, result, start) in
        [(11, refused, 0), (-2, refused, 0), (4, Ok(4), 4), (2, Ok(2), 4), (-1, Ok(10), 10)]
    {
        assert_eq!(machine.partition.delete_records(Offset(before)), result.map(Offset));
        assert_eq!(machine.partition.log_start_offset(), Offset(start));
    }
    let (request, out) = machine.consume(9);
    let answer = fetch_answer(&out, request).unwrap();
    assert_eq!((answer.error, answer.log_start_offset), (ErrorCode::OffsetOutOfRange, Offset(10)));
}

#[test]
fn the_low_watermark_waits_for_every_live_replica() {
    let mut machine = Machine::leader_in_sync(settings(1), &[1, 2, 3], &[1, 2]);
    machine.partition.delete_records(Offset(7)).unwrap();
    machine.fetch_as(follower_from(2, 7), 10, None, None);
    assert_eq!(machine.partition.low_watermark(), Ok(Offset::ZERO));
    machine.step(Input::Peers(peers(&[3])));
    assert_eq!(machine.partition.low_watermark(), Ok(Offset(7)));
}

#[test]
fn an_empty_follower_takes_the_batch_that_its_leaders_log_starts_in() {
    let batch =
        BatchSpan { base_offset: Offset(5), end_offset: Offset(9), leader_epoch: LEADER_EPOCH };
    let (mut follower, out) = respond(log(&[], 7, 7, 7), vec![batch], None);
    assert_eq!(out[0], Output::Restart { at: Offset(5) });
    assert_eq!((follower.log_start_offset(), follower.log_end_offset()), (Offset(7), Offset(9)));
    assert_eq!(follower.delete_records(Offset(8)), Err(ErrorCode::NotLeaderOrFollower));
}

#[test]
fn records_of_an_epoch_that_the_leader_has_forgotten_are_dropped() {
    for end in [7, 9] {
        let mut leader = Machine::leader_in_sync(settings(1), &[1, 2], &[1]);
        leader.partition.raise_log_start(Offset(7));
        let (request, out) = leader.fetch_as(follower_from(2, 0), end, None, Some(LeaderEpoch(3)));
        let diverging = fetch_answer(&out, request).unwrap().diverging;
        let (_, out) = respond(log(&[(3, 0)], 0, end, 0), Vec::new(), diverging);
        assert_eq!(out[0], Output::Restart { at: Offset(7) }, "from {end}");
    }
}

fn stored(machine: &mut Machine, start: i64, has_pending_cut: bool) -> Vec<Output> {
    let mut out = Vec::new();
    machine.partition.step_stored(Offset(start), has_pending_cut, &mut out);
    out
}

/// Returns a follower whose log files are updated in the background.
fn follower_with_files(fetch_pipeline: FetchPipeline, log: LogState) -> Machine {
    let start = log.log_start_offset.0;
    let mut machine = Machine::new(Settings { fetch_pipeline, ..settings(1) }, log);
    stored(&mut machine, start, false);
    assert!(next_fetch(&machine.step(Input::Metadata(metadata(2, &[1, 2], &[2])))).is_some());
    machine
}

/// Answers the follower's fetch as a leader whose log starts at 7.
fn fetched(machine: &mut Machine, batches: Vec<BatchSpan>) -> Vec<Output> {
    machine.step(Input::FetchedFromLeader {
        request_offset: machine.partition.log_end_offset(),
        request_leader_epoch: LEADER_EPOCH,
        batches,
        high_watermark: Offset(20),
        log_start_offset: Offset(7),
        diverging: None,
    })
}

/// Fails the follower's fetch with OFFSET_OUT_OF_RANGE, then reports the leader's log as
/// `start..end`.
fn out_of_range(machine: &mut Machine, start: i64, end: i64) -> Vec<Output> {
    let error = ErrorCode::OffsetOutOfRange;
    machine.step(Input::FetchFailed { request_leader_epoch: LEADER_EPOCH, error });
    let (log_start_offset, log_end_offset) = (Offset(start), Offset(end));
    machine.step(Input::LeaderOffsets { log_start_offset, log_end_offset })
}

/// Returns the highest offset that `out` acknowledges.
fn acknowledged(out: &[Output]) -> i64 {
    let offsets = out.iter().map(|output| match output {
        Output::FetchFromLeader(fetch) | Output::Acknowledge(fetch) => {
            fetch.durable_offset.unwrap_or(fetch.offset).0
        }
        _ => 0,
    });
    offsets.max().unwrap_or(0)
}

#[test]
fn a_follower_acknowledges_only_once_its_restart_or_truncation_is_stored() {
    for pipeline in [FetchPipeline::Classic, FetchPipeline::Pipelined] {
        for (start, end) in [(20, 20), (0, 5)] {
            let mut machine = follower_with_files(pipeline, log(&[(4, 0)], 0, 10, 0));
            let out = out_of_range(&mut machine, start, end);
            assert_eq!((acknowledged(&out), next_fetch(&out).is_some()), (0, start > 0));
            assert_eq!(stored(&mut machine, 0, true), []);
            assert_eq!(acknowledged(&stored(&mut machine, start, false)), end);
        }
    }
}

#[test]
fn a_restarted_follower_keeps_ahead_of_a_moving_log_start() {
    let mut machine = follower_with_files(FetchPipeline::Classic, log(&[(4, 0)], 0, 2, 0));
    out_of_range(&mut machine, 5, 9);
    let span = |base, end| BatchSpan {
        base_offset: Offset(base),
        end_offset: Offset(end),
        leader_epoch: LEADER_EPOCH,
    };
    let out = fetched(&mut machine, vec![span(5, 9)]);
    assert_eq!((next_fetch(&out).unwrap().offset, acknowledged(&out)), (Offset(9), 0));
    stored(&mut machine, 5, false);
    assert_eq!(acknowledged(&machine.durable(9)), 9, "the start of 7 is not awaited");
    assert_eq!(next_fetch(&fetched(&mut machine, vec![span(9, 10)])), None, "it is classic again");
}

#[test]
fn a_second_restart_waits_for_the_first() {
    let mut machine = follower_with_files(FetchPipeline::Classic, log(&[(4, 0)], 0, 2, 0));
    out_of_range(&mut machine, 5, 9);
    assert!(!out_of_range(&mut machine, 6, 9).contains(&Output::Restart { at: Offset(6) }));
    assert!(next_fetch(&stored(&mut machine, 5, false)).is_some());
    assert!(out_of_range(&mut machine, 6, 9).contains(&Output::Restart { at: Offset(6) }));
}

#[test]
fn a_new_replica_stores_a_start_inside_its_first_batch_before_it_acknowledges() {
    let mut machine = follower_with_files(FetchPipeline::Classic, log(&[], 7, 7, 7));
    let batch =
        BatchSpan { base_offset: Offset(5), end_offset: Offset(9), leader_epoch: LEADER_EPOCH };
    assert_eq!(acknowledged(&fetched(&mut machine, vec![batch])), 0);
    assert_eq!(acknowledged(&stored(&mut machine, 5, false)), 0);
    assert_eq!(acknowledged(&machine.durable(9)), 0);
    assert_eq!(acknowledged(&stored(&mut machine, 7, false)), 9);
}

#[test]
fn a_follower_goes_on_fetching_and_reports_a_new_start_once_it_is_stored() {
    let mut machine = follower_with_files(FetchPipeline::Classic, log(&[(4, 0)], 0, 10, 10));
    let fetch = next_fetch(&fetched(&mut machine, Vec::new())).unwrap();
    assert_eq!(fetch.log_start_offset, Offset::ZERO);
    let out = stored(&mut machine, 7, false);
    assert!(matches!(out[..], [Output::Acknowledge(it)] if it.log_start_offset == Offset(7)));
}

#[test]
fn the_low_watermark_waits_for_the_leaders_files_and_ignores_a_repeated_fetch() {
    let mut machine = Machine::leader_in_sync(settings(1), &[1, 2], &[1, 2]);
    stored(&mut machine, 0, false);
    machine.partition.delete_records(Offset(7)).unwrap();
    machine.fetch_as(follower_from(2, 7), 10, None, None);
    assert_eq!(machine.partition.low_watermark(), Ok(Offset::ZERO));
    machine.fetch_as(follower_from(2, 0), 10, None, None);
    stored(&mut machine, 7, false);
    assert_eq!(machine.partition.low_watermark(), Ok(Offset(7)));
}
