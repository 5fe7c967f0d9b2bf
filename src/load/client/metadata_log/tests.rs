//! Tests reading a metadata log that has records of unknown types, both when the reader fails on
//! them and when it skips them.

use super::*;
use crate::kafka::record::BatchBuilder;
use crate::kafka::wire::encode_metadata_record;

/// The header of a record of an unknown type: frame version 1, type 99, version 3.
const STRANGE_TYPE: &[u8] = &[1, 99, 3];
/// The header of a topic record of an unknown version: frame version 1, type 2, version 1.
const NEWER_TOPIC: &[u8] = &[1, 2, 1];

fn feature(level: i16) -> Record {
    Record::FeatureLevel { name: "f".to_owned(), level }
}

/// Returns a batch of `values` with the base offset `base`.
fn batch(base: i64, values: &[&[u8]]) -> Bytes {
    let mut builder = BatchBuilder::with_capacity(1024);
    builder.start(7_000);
    values.iter().for_each(|value| builder.push(0, None, value));
    let mut bytes = builder.finish().to_vec();
    record::stamp(&mut bytes, Offset(base), crate::kafka::types::LeaderEpoch(1));
    bytes.into()
}

fn known(base: i64, levels: &[i16]) -> Bytes {
    let values: Vec<Bytes> =
        levels.iter().map(|&level| encode_metadata_record(&feature(level))).collect();
    batch(base, &values.iter().map(|value| &value[..]).collect::<Vec<_>>())
}

/// The offsets of decoded records, and the notes about skipped ones.
#[derive(Debug, Default, PartialEq)]
struct Taken {
    offsets: Vec<i64>,
    told: Vec<String>,
}

fn read(
    reader: &mut MetadataLogReader,
    chunks: &[Bytes],
    high_watermark: i64,
) -> (Taken, Result<(), ReadError>) {
    let mut taken = Taken::default();
    let ended = reader.read(chunks, Offset(high_watermark), &mut |read| match read {
        Read::Record { offset, written_ms, .. } => {
            assert_eq!(written_ms, 7_000);
            taken.offsets.push(offset.0);
        }
        Read::PassedOver(words) => taken.told.push(words),
    });
    (taken, ended)
}

#[test]
fn records_are_told_once_up_to_the_high_watermark() {
    let mut reader = MetadataLogReader::new();
    let chunks = [known(0, &[1, 2]), known(2, &[3]), known(3, &[4])];
    let (taken, ended) = read(&mut reader, &chunks, 3);
    assert_eq!((taken.offsets, ended), (vec![0, 1, 2], Ok(())));
    assert_eq!(reader.next_offset(), Offset(3));
    let (taken, _) = read(&mut reader, &chunks, 4);
    assert_eq!(taken.offsets, [3], "the others are known");
    let asked = reader.request(None, Duration::from_millis(9));
    assert_eq!((asked.topics[0].partitions[0].fetch_offset, asked.max_wait_ms), (Offset(4), 9));
}

#[test]
fn who_watches_passes_over_unknown_types_and_says_so_once() {
    let value = encode_metadata_record(&feature(1));
    let mut reader = MetadataLogReader::new();
    let chunks = [batch(0, &[STRANGE_TYPE, &value]), batch(2, &[STRANGE_TYPE, &value])];
    let (taken, ended) = read(&mut reader, &chunks, 4);
    assert_eq!((taken.offsets, ended), (vec![1, 3], Ok(())));
    let [told] = &taken.told[..] else { panic!("{:?}", taken.told) };
    assert!(told.contains("offset 0:") && told.contains("type 99, version 3"), "{told}");
}

#[test]
fn who_watches_stops_at_a_newer_version_of_what_it_knows() {
    let mut reader = MetadataLogReader::new();
    let (_, ended) = read(&mut reader, &[batch(0, &[NEWER_TOPIC])], 1);
    let said = ended.expect_err("it may concern what is watched").to_string();
    assert!(said.contains("offset 0:") && said.contains("type 2, version 1"), "{said}");
}

#[test]
fn damaged_bytes_end_the_reading() {
    let mut bytes = known(1, &[1]).to_vec();
    *bytes.last_mut().expect("a batch") ^= 1;
    let mut reader = MetadataLogReader::new();
    let (taken, ended) = read(&mut reader, &[known(0, &[1]), bytes.into()], 2);
    assert_eq!(taken.offsets, [0]);
    assert!(matches!(ended, Err(ReadError::Batch { next: Offset(1), .. })), "{ended:?}");
}

#[test]
fn what_kafka_wants_to_be_told_is_learned_from_its_refusals_and_batches() {
    let mut reader = MetadataLogReader::new();
    let asked = |reader: &MetadataLogReader| {
        let request = reader.request(None, Duration::ZERO);
        let partition = request.topics[0].partitions[0];
        (partition.current_leader_epoch, partition.last_fetched_epoch)
    };
    assert_eq!(asked(&reader), (None, Some(LeaderEpoch(0))));
    let leads_in = |epoch| Some(CurrentLeader { id: None, epoch: LeaderEpoch(epoch) });
    assert!(reader.refused(leads_in(3)), "the next question may be answered");
    assert!(!reader.refused(leads_in(3)) && !reader.refused(None), "nothing new: ask another");
    read(&mut reader, &[known(0, &[1])], 1).1.expect("a good batch");
    assert_eq!(asked(&reader), (Some(LeaderEpoch(3)), Some(LeaderEpoch(1))));
}
