//! The file format of a broker's copy of the cluster metadata. The copy tells a restarted broker
//! which metadata it had acted on, and the controllers can be rebuilt from it.
//!
//! The first two lines hold the format version and the end offset of a snapshot. The snapshot
//! follows as record batches, and then the records that the broker has fetched since. A torn write
//! at the end is ignored.

use bytes::Bytes;

use crate::kafka::protocol::metadata::{ClusterMetadata, Record};
use crate::kafka::record::{self, BatchBuilder};
use crate::kafka::types::{LeaderEpoch, Offset};
use crate::kafka::wire;

pub(crate) use crate::cluster::storage::{
    METADATA_COPY_FILE as FILE, OUTDATED_METADATA_FILE as OUTDATED_FILE,
};

const VERSION_LINE: &str = "0\n";

/// Returns the encoded history of a broker's copy of the metadata: which active controller wrote
/// which part of it. The broker's probe (a metadata fetch that does not wait) carries these numbers
/// in its list of forgotten partitions.
pub(crate) fn lineage_words(probe: &wire::FetchRequest) -> Vec<i32> {
    probe.forgotten.iter().flat_map(|topic| &topic.partitions).map(|word| word.0).collect()
}

/// Encodes the beginning of a file: the two header lines and a snapshot of `metadata`.
pub(crate) fn encode_snapshot(metadata: &ClusterMetadata) -> Vec<u8> {
    let header = format!("{VERSION_LINE}{}\n", metadata.end_offset());
    [header.into_bytes(), encode(&metadata.to_records())].concat()
}

/// Encodes `records` as batches. Records with consecutive offsets share a batch, so that a crash
/// cannot split one decision of the controller.
pub(crate) fn encode(records: &[(Offset, Record)]) -> Vec<u8> {
    let (mut bytes, mut builder) = (Vec::new(), BatchBuilder::default());
    for run in records.chunk_by(|(offset, _), (next, _)| offset.plus(1) == *next) {
        builder.start(0);
        run.iter()
            .for_each(|(_, record)| builder.push(0, None, &wire::encode_metadata_record(record)));
        let at = bytes.len();
        bytes.extend_from_slice(&builder.finish());
        record::stamp(&mut bytes[at..], run[0].0, LeaderEpoch(0));
    }
    bytes
}

/// Decodes a file. Returns `None` unless it has this format version and a complete snapshot.
pub(crate) fn decode(file: &[u8]) -> Option<ClusterMetadata> {
    let mut parts = file.strip_prefix(VERSION_LINE.as_bytes())?.splitn(2, |byte| *byte == b'\n');
    let snapshot_end = Offset(str::from_utf8(parts.next()?).ok()?.parse().ok()?);
    let (batches, mut metadata) =
        (Bytes::copy_from_slice(parts.next()?), ClusterMetadata::default());
    for (header, range) in record::batches(&batches).map_while(Result::ok) {
        // A batch's checksum does not cover its base offset, so check that each batch after the
        // snapshot begins where the previous one ended.
        let end = metadata.end_offset();
        let is_in_place = end < snapshot_end || header.base_offset == end;
        let batch = batches.get(range)?;
        if !is_in_place || record::check_crc(batch, &header).is_err() {
            break;
        }
        for entry in record::records(batch).ok()? {
            let entry = entry.ok()?;
            let record = wire::decode_metadata_record(&batches.slice_ref(entry.value?)).ok()?;
            metadata.take(header.base_offset.plus(entry.offset_delta.into()), record).ok()?;
        }
    }
    (metadata.end_offset() >= snapshot_end).then_some(metadata)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::types::TopicId;

    #[test]
    fn a_cut_file_gives_whole_fetches_after_a_whole_snapshot_or_nothing() {
        let topic = |number: u8| {
            let record = Record::Topic { name: format!("t{number}"), id: TopicId([number; 16]) };
            (Offset(number.into()), record)
        };
        let mut before = ClusterMetadata::default();
        before.take_all([topic(1), topic(5)]).unwrap();
        let (snapshot, fetched) = (encode_snapshot(&before), [topic(6), topic(7)]);
        let file = [&snapshot[..], &encode(&fetched)].concat();
        for length in 0..file.len() {
            assert_eq!(
                decode(&file[..length]).as_ref(),
                (length >= snapshot.len()).then_some(&before)
            );
        }
        before.take_all(fetched).unwrap();
        assert_eq!(decode(&file), Some(before));
    }
}
