//! Compresses the records of a batch in the formats and block sizes of Kafka's Java producer.
//!
//! Each codec keeps its tables and its output buffer from batch to batch.

use std::io::{self, Write as _};

use flate2::write::DeflateEncoder;
use lz4_flex::frame::{BlockSize, FrameEncoder, FrameInfo};

use super::Compression;
use super::compressed::XERIAL_MAGIC;

/// A gzip header for deflate, with no file name, no modification time and an unknown operating
/// system.
const GZIP_HEADER: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff];
const XERIAL_VERSIONS: [u8; 8] = [0, 0, 0, 1, 0, 0, 0, 1];
const XERIAL_BLOCK_BYTES: usize = 32 << 10;

enum Encoder {
    None,
    Gzip(DeflateEncoder<Vec<u8>>),
    Snappy(Box<snap::raw::Encoder>),
    Lz4(Box<FrameEncoder<Vec<u8>>>),
    Zstd(zstd::bulk::Compressor<'static>),
}

pub(crate) struct Compressor {
    compression: Compression,
    encoder: Encoder,
    packed: Vec<u8>,
}

impl Compressor {
    /// Creates a compressor for the codec. If `are_random` says that the records are
    /// incompressible, gzip stores them as they are, which skips a search for matches that would
    /// find none.
    pub(crate) fn new(compression: Compression, are_random: bool) -> Compressor {
        let gzip_level =
            if are_random { flate2::Compression::none() } else { flate2::Compression::default() };
        let encoder = match compression {
            Compression::None => Encoder::None,
            Compression::Gzip => Encoder::Gzip(DeflateEncoder::new(Vec::new(), gzip_level)),
            Compression::Snappy => Encoder::Snappy(Box::new(snap::raw::Encoder::new())),
            Compression::Lz4 => {
                let frame = FrameInfo::new().block_size(BlockSize::Max64KB);
                Encoder::Lz4(Box::new(FrameEncoder::with_frame_info(frame, Vec::new())))
            }
            Compression::Zstd => Encoder::Zstd(zstd::bulk::Compressor::default()),
        };
        Compressor { compression, encoder, packed: Vec::new() }
    }

    /// Returns the codec's bits in a batch header.
    pub(super) fn attributes(&self) -> i16 {
        self.compression as i16
    }

    /// Returns the compressed bytes, or `None` if the codec is `Compression::None`.
    pub(super) fn compress(&mut self, plain: &[u8]) -> Option<&[u8]> {
        if self.compression == Compression::None {
            return None;
        }
        self.encode(plain).expect("the encoders write to memory");
        Some(&self.packed)
    }

    fn encode(&mut self, plain: &[u8]) -> io::Result<()> {
        let packed = &mut self.packed;
        packed.clear();
        match &mut self.encoder {
            Encoder::None => {}
            Encoder::Gzip(encoder) => {
                encoder.get_mut().extend(GZIP_HEADER);
                encoder.write_all(plain)?;
                *packed = encoder.reset(std::mem::take(packed))?;
                let mut crc = flate2::Crc::new();
                crc.update(plain);
                packed.extend(crc.sum().to_le_bytes());
                packed.extend((plain.len() as u32).to_le_bytes());
            }
            Encoder::Snappy(encoder) => {
                packed.extend(XERIAL_MAGIC.iter().chain(&XERIAL_VERSIONS));
                for block in plain.chunks(XERIAL_BLOCK_BYTES) {
                    let (prefix, start) = (packed.len(), packed.len() + size_of::<u32>());
                    packed.resize(start + snap::raw::max_compress_len(block.len()), 0);
                    let length = encoder.compress(block, &mut packed[start..])?;
                    packed[prefix..start].copy_from_slice(&(length as u32).to_be_bytes());
                    packed.truncate(start + length);
                }
            }
            Encoder::Lz4(encoder) => {
                encoder.write_all(plain)?;
                encoder.try_finish()?;
                std::mem::swap(packed, encoder.get_mut());
            }
            Encoder::Zstd(encoder) => {
                packed.reserve(zstd::zstd_safe::compress_bound(plain.len()));
                encoder.compress_to_buffer(plain, packed)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::record::compressed::decompress;

    #[test]
    fn one_compressor_makes_batch_after_batch_that_decompress() {
        let line =
            |id: u32| format!(r#"{{"id":{},"state":"shipped"}}"#, id.wrapping_mul(2_654_435_761));
        let text = (0..5_000).map(line).collect::<String>().into_bytes();
        let zeros = [&text[..50], &vec![0; 140_000]].concat();
        for codec in [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd] {
            for are_random in [false, true] {
                let mut compressor = Compressor::new(codec, are_random);
                for plain in
                    [&text[..7], &text, &text[..90], &zeros, &text[..1 << 17], &text[9..9_000]]
                {
                    let packed = compressor.compress(plain).unwrap();
                    assert!(
                        decompress(packed, codec).unwrap() == plain,
                        "{codec:?} {}",
                        plain.len()
                    );
                    assert!(are_random || packed.len() < 100 + plain.len() / 2, "{codec:?}");
                }
            }
        }
    }
}
