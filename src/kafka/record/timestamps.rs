//! Finds the largest timestamp in a record batch, and limits how far ahead it may be.

use super::compressed::decompress;
use super::records::Records;
use super::{BatchHeader, HEADER_BYTES};

/// How far a produced timestamp may be ahead of the broker's clock: Kafka's default for
/// `message.timestamp.after.max.ms`. Retention by age waits for the largest timestamp.
pub(crate) const TIMESTAMP_AHEAD_MS_MAX: i64 = 3_600_000;

/// Returns the largest timestamp in `batch`. Some producers leave that field of the header unset,
/// because Kafka fills it in; only then are the records read.
pub(crate) fn largest_timestamp_ms(batch: &[u8], header: &BatchHeader) -> i64 {
    let BatchHeader { base_timestamp_ms, max_timestamp_ms, .. } = *header;
    if max_timestamp_ms >= base_timestamp_ms {
        return max_timestamp_ms;
    }
    let body = batch.get(HEADER_BYTES..header.size_bytes).zip(header.compression().ok());
    let plain = body.and_then(|(body, compression)| decompress(body, compression));
    let count = usize::try_from(header.record_count).unwrap_or(0);
    let records = Records::new(plain.as_deref().unwrap_or_default(), count).map_while(Result::ok);
    let delta_ms = records.map(|record| record.timestamp_delta_ms).max();
    base_timestamp_ms.saturating_add(delta_ms.unwrap_or(0))
}
