//! Idempotent producers: new, duplicate and out-of-order batches, and their responses.

use super::*;

const EPOCH: ProducerEpoch = ProducerEpoch(3);

/// Returns a producer in epoch 3 that has written `count` batches of five records, starting at
/// offset 0 and sequence 0.
fn after(count: i32) -> KnownProducer {
    let mut last = LastBatches::after(None);
    for index in 0..count {
        last.push(SequencedBatch {
            base_offset: Offset(i64::from(index) * 5),
            base_sequence: index * 5,
            record_count: 5,
            epoch: EPOCH,
        });
    }
    KnownProducer::Known(last)
}

/// Produces an idempotent batch of five records with this producer epoch and base sequence.
/// `producer` is what the log knows of the producer's earlier batches.
fn produce(
    machine: &mut Machine,
    acks: Acks,
    producer: KnownProducer,
    (epoch, base_sequence): (i16, i32),
) -> (RequestId, Vec<Output>) {
    let request = machine.request();
    let deadline = at_ms(machine.now_ms + PRODUCE_TIMEOUT_MS);
    let epoch = ProducerEpoch(epoch);
    let sequence = Some(Sequence { epoch, base_sequence, producer });
    let input = Input::Produce { request, acks, record_count: 5, sequence, deadline };
    (request, machine.step(input))
}

#[test]
fn what_becomes_of_a_batch() {
    use ErrorCode::{InvalidProducerEpoch, OutOfOrderSequenceNumber};
    let mut cut = LastBatches::after(Some(EPOCH));
    assert!(cut.truncate(Offset(0)), "older batches are there");
    let cut = KnownProducer::Known(cut);
    // Producer state, the batch's epoch and sequence, and its resulting offset.
    let rows = [
        (KnownProducer::New, (0, 0), Ok(10)),
        (KnownProducer::New, (0, 5), Err(OutOfOrderSequenceNumber)),
        (KnownProducer::Forgotten, (0, 5), Ok(10)),
        (after(2), (3, 10), Ok(10)),
        (after(2), (3, 5), Ok(5)),
        (after(2), (3, 0), Ok(0)),
        (after(2), (3, 15), Err(OutOfOrderSequenceNumber)),
        (after(2), (3, 4), Err(OutOfOrderSequenceNumber)),
        (after(2), (2, 10), Err(InvalidProducerEpoch)),
        (after(2), (2, 0), Err(InvalidProducerEpoch)),
        (after(2), (4, 0), Ok(10)),
        (after(2), (4, 10), Err(OutOfOrderSequenceNumber)),
        (after(7), (3, 5), Ok(5)),
        (after(7), (3, 0), Err(OutOfOrderSequenceNumber)),
        (cut, (3, 0), Err(OutOfOrderSequenceNumber)),
        (cut, (4, 0), Ok(10)),
    ];
    for (producer, place, expected) in rows {
        let mut machine = Machine::leader_in_sync(settings(1), &[1], &[1]);
        let (request, out) = produce(&mut machine, Acks::None, producer, place);
        let answer = produce_answer(&out, request);
        assert_eq!(answer, Some(expected.map(Offset)), "{place:?} after {producer:?}");
        let appended = out.iter().any(|output| matches!(output, Output::Append { .. }));
        assert_eq!(appended, expected == Ok(10), "{place:?} after {producer:?}");
    }
}

#[test]
fn sequence_numbers_start_over_after_the_largest() {
    let batch = |base_sequence| SequencedBatch {
        base_offset: Offset(0),
        base_sequence,
        record_count: 5,
        epoch: EPOCH,
    };
    assert_eq!(batch(i32::MAX - 5).next_sequence(), i32::MAX);
    assert_eq!(batch(i32::MAX - 4).next_sequence(), 0);
    assert_eq!(batch(i32::MAX - 2).next_sequence(), 2);
}

#[test]
fn a_duplicate_waits_for_what_its_first_time_waits_for() {
    let mut machine = Machine::leader_in_sync(settings(2), &[1, 2], &[1, 2]);
    let (first, _) = produce(&mut machine, Acks::All, after(2), (3, 10));
    let (later, _) = produce(&mut machine, Acks::All, after(3), (3, 15));
    let (again, out) = produce(&mut machine, Acks::All, after(4), (3, 10));
    assert_eq!(produce_answer(&out, again), None, "it is not committed");
    let (known, out) = produce(&mut machine, Acks::All, after(4), (3, 5));
    assert_eq!(produce_answer(&out, known), Some(Ok(Offset(5))), "it is committed");
    machine.durable(20);
    let (_, out) = machine.fetch(2, 15);
    for request in [first, again] {
        assert_eq!(produce_answer(&out, request), Some(Ok(Offset(10))));
    }
    assert_eq!(produce_answer(&out, later), None);
}
