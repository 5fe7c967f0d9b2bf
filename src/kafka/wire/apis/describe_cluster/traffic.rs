//! A broker's traffic counters, requested in a tagged field that Kafka's brokers skip.

use kafka_protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};

use crate::kafka::types::{BrokerEpoch, Exchange, Purpose, ToldTraffic, Volume};
use crate::kafka::wire::error::Problem;
use crate::kafka::wire::reader::Reader;
use crate::kafka::wire::writer::Writer;

/// The tag of the traffic field, which is empty in the request.
///
/// In the response it holds the broker epoch (int64, or -1) and an array with one entry per peer
/// zone and purpose. Each has a zone (nullable string), an index into [`Purpose::ALL`] (int8), and
/// the messages and bytes received and then sent (int64 each).
const TRAFFIC: i32 = 10_007;
/// The smallest encoded size, in bytes, of the traffic entry for one zone and purpose: a null zone,
/// the purpose and four counters.
const EXCHANGE_BYTES_MIN: usize = 34;

/// Returns `request` with a tagged field that asks for the traffic counters.
pub fn ask_traffic(request: DescribeClusterRequest) -> DescribeClusterRequest {
    request.with_unknown_tagged_field(TRAFFIC, Default::default())
}

/// Returns whether `request` asks for the traffic counters.
pub fn asks_traffic(request: &DescribeClusterRequest) -> bool {
    request.unknown_tagged_fields.contains_key(&TRAFFIC)
}

/// Adds the traffic counters to `response`.
pub fn tell_traffic(
    response: DescribeClusterResponse,
    traffic: &ToldTraffic,
) -> DescribeClusterResponse {
    let mut writer = Writer::new(true, 256, 0);
    writer.i64(traffic.broker_epoch.map_or(-1, |epoch| epoch.0));
    writer.count(traffic.exchanges.len());
    for exchange in &traffic.exchanges {
        writer.nullable_string(exchange.zone.as_deref());
        writer.i8(exchange.purpose as i8);
        for volume in [exchange.received, exchange.sent] {
            writer.u64(volume.messages);
            writer.u64(volume.bytes);
        }
    }
    response.with_unknown_tagged_field(TRAFFIC, writer.into_bytes())
}

/// Returns the traffic counters; `None` if the field is absent or malformed.
pub fn told_traffic(response: &DescribeClusterResponse) -> Option<ToldTraffic> {
    let mut reader = Reader::new(response.unknown_tagged_fields.get(&TRAFFIC)?);
    reader.set_flexible(true);
    read(&mut reader).ok()
}

fn read(reader: &mut Reader<'_>) -> Result<ToldTraffic, Problem> {
    let epoch = reader.i64()?;
    let exchanges = reader.array_of(EXCHANGE_BYTES_MIN, |reader| {
        let zone = reader.nullable_string()?.map(|zone| zone.to_string());
        let purpose = usize::try_from(reader.i8()?).ok();
        // A newer broker may report purposes that this release does not know. They count as
        // `Other`.
        let purpose = purpose.and_then(|place| Purpose::ALL.get(place).copied());
        Ok(Exchange {
            zone,
            purpose: purpose.unwrap_or(Purpose::Other),
            received: read_volume(reader)?,
            sent: read_volume(reader)?,
        })
    })?;
    reader.finish()?;
    Ok(ToldTraffic { broker_epoch: (epoch >= 0).then_some(BrokerEpoch(epoch)), exchanges })
}

fn read_volume(reader: &mut Reader<'_>) -> Result<Volume, Problem> {
    Ok(Volume { messages: reader.u64()?, bytes: reader.u64()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_told_is_read_and_damage_is_nothing() {
        let exchange = |zone: Option<&str>, purpose, bytes| Exchange {
            zone: zone.map(str::to_owned),
            purpose,
            received: Volume { messages: 1, bytes },
            sent: Volume::default(),
        };
        let exchanges = vec![
            exchange(Some("a"), Purpose::Replication, u64::MAX),
            exchange(None, Purpose::Other, 0),
        ];
        let traffic = ToldTraffic { broker_epoch: Some(BrokerEpoch(7)), exchanges };
        let response = tell_traffic(DescribeClusterResponse::default(), &traffic);
        assert_eq!(told_traffic(&response), Some(traffic));
        assert_eq!(told_traffic(&DescribeClusterResponse::default()), None);
        let whole = response.unknown_tagged_fields[&TRAFFIC].clone();
        for length in 0..whole.len() {
            let cut = DescribeClusterResponse::default()
                .with_unknown_tagged_field(TRAFFIC, whole.slice(..length));
            assert_eq!(told_traffic(&cut), None, "{length} bytes");
        }
        assert!(asks_traffic(&ask_traffic(DescribeClusterRequest::default())));
        assert!(!asks_traffic(&DescribeClusterRequest::default()));
    }
}
