//! A reading of the broker's clock, requested in a tagged field that Kafka's brokers skip.

use kafka_protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};

use crate::kafka::types::{ClockId, MonotonicTime};
use crate::kafka::wire::reader::Reader;
use crate::kafka::wire::writer::Writer;

/// The tag of the clock field, which is empty in the request. In the response it holds the clock's
/// id and its time when the request had been read, each a uint64.
const CLOCK: i32 = 10_009;

/// Returns `request` with a tagged field that asks for the clock reading.
pub fn ask_clock(request: DescribeClusterRequest) -> DescribeClusterRequest {
    request.with_unknown_tagged_field(CLOCK, Default::default())
}

/// Adds the clock reading to `response` if `request` asks for it.
pub fn tell_clock(
    response: DescribeClusterResponse,
    request: &DescribeClusterRequest,
    (clock, shown): (ClockId, MonotonicTime),
) -> DescribeClusterResponse {
    if !request.unknown_tagged_fields.contains_key(&CLOCK) {
        return response;
    }
    let mut writer = Writer::new(true, 16, 0);
    writer.u64(clock.0);
    writer.u64(shown.0);
    response.with_unknown_tagged_field(CLOCK, writer.into_bytes())
}

/// Returns the clock reading; `None` if the field is absent or malformed.
pub fn told_clock(response: &DescribeClusterResponse) -> Option<(ClockId, MonotonicTime)> {
    let mut reader = Reader::new(response.unknown_tagged_fields.get(&CLOCK)?);
    let told = (ClockId(reader.u64().ok()?), MonotonicTime(reader.u64().ok()?));
    reader.finish().ok()?;
    Some(told)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_is_told_to_whoever_asks_and_damage_is_nothing() {
        let clock = (ClockId(u64::MAX), MonotonicTime(7));
        let plain = DescribeClusterRequest::default();
        let tell = |request| tell_clock(DescribeClusterResponse::default(), request, clock);
        assert_eq!(told_clock(&tell(&plain)), None);
        let response = tell(&ask_clock(plain.clone()));
        assert_eq!(told_clock(&response), Some(clock));
        let whole = response.unknown_tagged_fields[&CLOCK].clone();
        for length in 0..whole.len() {
            let cut = DescribeClusterResponse::default()
                .with_unknown_tagged_field(CLOCK, whole.slice(..length));
            assert_eq!(told_clock(&cut), None, "{length} bytes");
        }
    }
}
