//! Records whose value is generated directly in the batch's buffer.

use bytes::BufMut;

use super::BatchBuilder;
use crate::kafka::record::{HEADER_BYTES, varint};

/// The number of bytes that are always zero in a record built by `push_in_place`: one each for the
/// attributes, the timestamp delta and the header count.
const FIXED_BYTES: usize = 3;

impl BatchBuilder {
    /// Appends a record like [`BatchBuilder::push`] at the base timestamp, with a value of
    /// `value_bytes` bytes that `write` fills in.
    pub(crate) fn push_in_place(
        &mut self,
        key: Option<&[u8]>,
        value_bytes: usize,
        write: impl FnOnce(&mut [u8]),
    ) {
        assert!(self.buffer.len() >= HEADER_BYTES, "push before start");
        let offset_delta = i64::from(self.record_count);
        let key_length = key.map_or(-1, |key| key.len() as i64);
        let key = key.unwrap_or_default();
        let varints = [offset_delta, key_length, value_bytes as i64].map(varint::size_of_i64);
        let body_bytes = FIXED_BYTES + varints.iter().sum::<usize>() + key.len() + value_bytes;
        let start = self.buffer.len();
        // Fill the record with zeros first, which sets its attributes, timestamp delta and header
        // count.
        self.buffer.put_bytes(0, varint::size_of_i64(body_bytes as i64) + body_bytes);
        let mut rest = &mut varint::put_i64(&mut self.buffer[start..], body_bytes as i64)[2..];
        rest = varint::put_i64(rest, offset_delta);
        rest = varint::put_i64(rest, key_length);
        if !key.is_empty() {
            rest.put_slice(key);
        }
        write(&mut varint::put_i64(rest, value_bytes as i64)[..value_bytes]);
        self.record_count += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_written_in_place_is_encoded_like_a_copied_one() {
        let (mut copied, mut in_place) = (BatchBuilder::default(), BatchBuilder::default());
        copied.start(7);
        in_place.start(7);
        for length in (0..200).chain([8_192]) {
            let value: Vec<u8> = (0..length).map(|index| index as u8).collect();
            let key = (length % 2 == 1).then_some(&b"key"[..]);
            copied.push(0, key, &value);
            in_place.push_in_place(key, length, |space| space.copy_from_slice(&value));
        }
        assert_eq!(in_place.finish(), copied.finish());
    }
}
