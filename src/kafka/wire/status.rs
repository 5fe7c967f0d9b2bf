//! A broker's running settings and health as text, in a tagged field of DescribeCluster that
//! Kafka's brokers skip.

use std::collections::BTreeMap;

use kafka_protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};

use super::reader::Reader;
use super::writer::Writer;

/// The tag of the status field. It is empty in the request. In the response it holds an array of
/// keys and values, both compact strings.
const STATUS: i32 = 10_020;
/// The smallest encoded size of a status entry, in bytes: two empty strings.
const ENTRY_BYTES_MIN: usize = 2;

pub(crate) fn request() -> DescribeClusterRequest {
    DescribeClusterRequest::default().with_unknown_tagged_field(STATUS, Default::default())
}

pub(crate) fn is_requested(request: &DescribeClusterRequest) -> bool {
    request.unknown_tagged_fields.contains_key(&STATUS)
}

pub(crate) fn attach(
    response: DescribeClusterResponse,
    status: &[(&str, String)],
) -> DescribeClusterResponse {
    let mut writer = Writer::new(true, 512, 0);
    writer.count(status.len());
    for (key, value) in status {
        writer.string(key);
        writer.string(value);
    }
    response.with_unknown_tagged_field(STATUS, writer.into_bytes())
}

/// Decodes the status in a response. Returns `None` if the field is absent or malformed.
pub(crate) fn read(response: &DescribeClusterResponse) -> Option<BTreeMap<String, String>> {
    let mut reader = Reader::new(response.unknown_tagged_fields.get(&STATUS)?);
    reader.set_flexible(true);
    let entries = reader.array_of(ENTRY_BYTES_MIN, |reader| {
        Ok((reader.string()?.to_string(), reader.string()?.to_string()))
    });
    Some(entries.ok()?.into_iter().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_round_trips_and_a_truncated_one_is_absent() {
        let response = attach(Default::default(), &[("engine", "uring".to_owned())]);
        assert_eq!(read(&response).unwrap()["engine"], "uring");
        let whole = &response.unknown_tagged_fields[&STATUS];
        for length in 0..whole.len() {
            let cut = response.clone().with_unknown_tagged_field(STATUS, whole.slice(..length));
            assert_eq!(read(&cut), None, "{length} bytes");
        }
        assert!(is_requested(&request()) && !is_requested(&Default::default()));
    }
}
