//! The client's side of DescribeClientQuotas (48), version 0. It is not in the table of APIs,
//! because no ackmark node serves it and the released `ApiKey` enum cannot gain a variant.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::error::Problem;
use super::reader::Reader;
use super::writer::Writer;

pub(crate) const API_KEY: i16 = 48;

/// The quotas of one entity.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct QuotaEntry {
    /// The parts of the quota's entity, as a map from entity type (such as `user`) to name. A name
    /// of `None` means the default entity of that type.
    pub(crate) entity: BTreeMap<String, Option<String>>,
    pub(crate) values: BTreeMap<String, f64>,
}

/// Encodes a request without a filter, including its header.
pub(crate) fn request(correlation_id: i32, client_id: &str) -> Bytes {
    let mut writer = Writer::new(false, 64, 0);
    writer.i16(API_KEY);
    writer.i16(0);
    writer.i32(correlation_id);
    writer.string(client_id);
    writer.count(0);
    writer.bool(false);
    writer.into_bytes()
}

/// Decodes the quotas in a response frame. Returns `None` if the response is an error or malformed.
pub(crate) fn entries(frame: &Bytes) -> Option<Vec<QuotaEntry>> {
    let mut reader = Reader::new(frame);
    // Skip the correlation id and the throttle time.
    reader.skip(8).ok()?;
    if reader.i16().ok()? != 0 {
        return None;
    }
    reader.skip_string().ok()?;
    reader.nullable_array_of(8, entry).ok()?
}

fn entry(reader: &mut Reader<'_>) -> Result<QuotaEntry, Problem> {
    let entity = reader.array_of(4, |reader| {
        Ok((reader.string()?.to_string(), reader.nullable_string()?.map(|name| name.to_string())))
    })?;
    let values = reader
        .array_of(10, |reader| Ok((reader.string()?.to_string(), f64::from_bits(reader.u64()?))))?;
    Ok(QuotaEntry { entity: entity.into_iter().collect(), values: values.into_iter().collect() })
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use kafka_protocol::messages::DescribeClientQuotasResponse;
    use kafka_protocol::messages::describe_client_quotas_response::{
        EntityData, EntryData, ValueData,
    };
    use kafka_protocol::protocol::Encodable;

    use super::*;

    #[test]
    fn a_response_of_the_schema_crate_is_read_whole_or_not_at_all() {
        let user = EntityData::default().with_entity_type("user".into()).with_entity_name(None);
        let rate = ValueData::default().with_key("producer_byte_rate".into()).with_value(1e5);
        let entry = EntryData::default().with_entity(vec![user]).with_values(vec![rate]);
        let mut frame = BytesMut::zeroed(4);
        DescribeClientQuotasResponse::default()
            .with_entries(Some(vec![entry]))
            .encode(&mut frame, 0)
            .unwrap();
        let frame = frame.freeze();
        let expected = QuotaEntry {
            entity: [("user".into(), None)].into(),
            values: [("producer_byte_rate".into(), 1e5)].into(),
        };
        assert_eq!(entries(&frame), Some(vec![expected]));
        assert!((0..frame.len()).all(|end| entries(&frame.slice(..end)).is_none()));
    }
}
