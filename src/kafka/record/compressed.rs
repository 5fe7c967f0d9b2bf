//! Decompresses records under any of Kafka's codecs. The measuring consumer identifies a batch by
//! its first record, so `first_value` decompresses no more than it needs for that.

use std::borrow::Cow;
use std::io::{self, Read};

use super::records::first_record;
use super::{BatchError, Compression, HEADER_BYTES, parse_batch, varint};

/// The limit on decompressed bytes, which is above the largest record that a workload may produce.
const PLAIN_BYTES_MAX: usize = 65 << 20;
/// The most bytes that the varint with a record's length can take. Every record is longer than
/// that, so this many bytes can always be read at the start of one.
const LENGTH_BYTES_MAX: usize = 5;
/// The stream format of snappy-java: this magic, two version numbers, length-prefixed blocks.
pub(super) const XERIAL_MAGIC: &[u8] = b"\x82SNAPPY\0";
const XERIAL_HEADER_BYTES: usize = 16;

/// Returns the value of the first record; `None` for a tombstone or an empty batch. Allocates only
/// for a compressed batch.
pub(crate) fn first_value(batch: &[u8]) -> Result<Option<Cow<'_, [u8]>>, BatchError> {
    let header = parse_batch(batch)?;
    if header.record_count <= 0 {
        return Ok(None);
    }
    let (compression, body) = (header.compression()?, &batch[HEADER_BYTES..header.size_bytes]);
    let plain = match compression {
        Compression::None => return Ok(first_record(body)?.value.map(Cow::Borrowed)),
        _ => decode(body, compression, read_record),
    };
    let plain = plain.ok_or(BatchError::NotCompressed { compression })?;
    Ok(first_record(&plain)?.value.map(|value| Cow::Owned(value.to_vec())))
}

/// Returns the decompressed records in `body`, cut off at [`PLAIN_BYTES_MAX`], or `None` if they
/// cannot be decompressed.
pub(super) fn decompress(body: &[u8], compression: Compression) -> Option<Vec<u8>> {
    decode(body, compression, |decoder| {
        let mut plain = Vec::new();
        decoder.take(PLAIN_BYTES_MAX as u64).read_to_end(&mut plain).ok().map(|_| plain)
    })
}

/// Returns `batch` without its compression.
#[cfg(test)]
pub(crate) fn decompressed(batch: &[u8]) -> bytes::Bytes {
    let header = parse_batch(batch).unwrap();
    let plain = decompress(&batch[HEADER_BYTES..], header.compression().unwrap()).unwrap();
    let mut builder = super::BatchBuilder::default();
    builder.start(header.base_timestamp_ms);
    let compressor = super::Compressor::new(Compression::None, false);
    builder.finish_with_body(&plain, header.record_count, &compressor, None)
}

/// Passes a decoder of `body` to `read` and returns its result. An unframed snappy block is instead
/// decompressed and returned whole.
fn decode(
    mut body: &[u8],
    compression: Compression,
    read: fn(&mut dyn Read) -> Option<Vec<u8>>,
) -> Option<Vec<u8>> {
    match compression {
        Compression::None => read(&mut body),
        Compression::Gzip => read(&mut flate2::bufread::MultiGzDecoder::new(body)),
        Compression::Lz4 => read(&mut lz4_flex::frame::FrameDecoder::new(body)),
        Compression::Zstd => read(&mut zstd::Decoder::with_buffer(body).ok()?),
        Compression::Snappy if body.starts_with(XERIAL_MAGIC) => {
            let rest = body.get(XERIAL_HEADER_BYTES..).unwrap_or_default();
            read(&mut Xerial { rest, block: io::Cursor::default() })
        }
        Compression::Snappy => snappy_block(body).ok(),
    }
}

fn read_record(decoder: &mut dyn Read) -> Option<Vec<u8>> {
    let mut plain = vec![0; LENGTH_BYTES_MAX];
    decoder.read_exact(&mut plain).ok()?;
    let (length, used) = varint::read_i32(&plain).ok()?;
    let length = usize::try_from(length).ok().filter(|length| *length <= PLAIN_BYTES_MAX)?;
    let missing = (used + length).checked_sub(LENGTH_BYTES_MAX)?;
    decoder.take(missing as u64).read_to_end(&mut plain).ok()?;
    Some(plain)
}

fn snappy_block(block: &[u8]) -> io::Result<Vec<u8>> {
    if snap::raw::decompress_len(block)? > PLAIN_BYTES_MAX {
        return Err(io::ErrorKind::InvalidData.into());
    }
    Ok(snap::raw::Decoder::new().decompress_vec(block)?)
}

struct Xerial<'a> {
    rest: &'a [u8],
    block: io::Cursor<Vec<u8>>,
}

impl Read for Xerial<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.block.position() == self.block.get_ref().len() as u64
            && let Some((length, rest)) = self.rest.split_first_chunk()
        {
            let split = rest.split_at_checked(u32::from_be_bytes(*length) as usize);
            let (block, rest) = split.ok_or(io::ErrorKind::UnexpectedEof)?;
            (self.block, self.rest) = (io::Cursor::new(snappy_block(block)?), rest);
        }
        self.block.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;
    use crate::kafka::record::BatchBuilder;
    use crate::kafka::record::batch::{ATTRIBUTES_AT, BATCH_LENGTH_AT, LENGTH_PREFIX_BYTES};

    fn encodings(plain: &[u8]) -> [(u8, Vec<u8>); 6] {
        let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        gzip.write_all(plain).unwrap();
        let mut lz4 = lz4_flex::frame::FrameEncoder::new(Vec::new());
        lz4.write_all(plain).unwrap();
        let snappy = |bytes: &[u8]| snap::raw::Encoder::new().compress_vec(bytes).unwrap();
        let mut xerial = [XERIAL_MAGIC, &[0, 0, 0, 1, 0, 0, 0, 1]].concat();
        for block in plain.chunks(64).map(snappy) {
            xerial.extend((block.len() as u32).to_be_bytes());
            xerial.extend(block);
        }
        [
            (0, plain.to_vec()),
            (1, gzip.finish().unwrap()),
            (2, snappy(plain)),
            (2, xerial),
            (3, lz4.finish().unwrap()),
            (4, zstd::bulk::compress(plain, 1).unwrap()),
        ]
    }

    #[test]
    fn an_unset_largest_timestamp_is_read_from_the_records_under_every_codec() {
        let mut builder = BatchBuilder::default();
        builder.start(1_000);
        [0, 70, 30].into_iter().for_each(|delta_ms| builder.push(delta_ms, None, b"value"));
        let plain = builder.finish();
        for (codec, body) in encodings(&plain[HEADER_BYTES..]) {
            let batch = [&plain[..HEADER_BYTES], &body[..]].concat();
            let mut header = parse_batch(&plain).unwrap();
            (header.size_bytes, header.attributes) = (batch.len(), codec.into());
            header.max_timestamp_ms = -1;
            assert_eq!(
                crate::kafka::record::largest_timestamp_ms(&batch, &header),
                1_070,
                "{codec}"
            );
        }
    }

    #[test]
    fn every_codec_yields_the_first_value_and_truncation_is_an_error() {
        let value: Vec<u8> = (0..=255).collect();
        let mut builder = BatchBuilder::with_capacity(1024);
        builder.start(0);
        builder.push(0, None, &value);
        builder.push(0, None, b"second");
        let plain = builder.finish().to_vec();
        let batch = |codec: u8, body: &[u8]| {
            let mut batch = [&plain[..HEADER_BYTES], body].concat();
            let length = (batch.len() - LENGTH_PREFIX_BYTES) as u32;
            batch[BATCH_LENGTH_AT..LENGTH_PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
            batch[ATTRIBUTES_AT + 1] = codec;
            batch
        };
        for (codec, body) in encodings(&plain[HEADER_BYTES..]) {
            assert_eq!(first_value(&batch(codec, &body)).unwrap().unwrap(), value, "{codec}");
            for length in 0..body.len() / 2 {
                assert!(first_value(&batch(codec, &body[..length])).is_err(), "{codec} {length}");
            }
        }
        let four_gigabytes = batch(2, &[0xff, 0xff, 0xff, 0xff, 0x0f]);
        assert!(first_value(&four_gigabytes).is_err());
    }
}
