//! Finds repeated strings for the zstd encoder.
//!
//! Like the reference encoder at its default level, it looks up a long and a short prefix in two hash
//! tables. Every candidate is verified, so the tables are not cleared between batches.

use ruzstd::encoding::{CompressionLevel, Matcher, Sequence};

/// The format's largest block. No match reaches into an earlier one.
const BLOCK_BYTES: usize = 128 << 10;
const TABLE_BITS: u32 = 15;
const LONG_BYTES: usize = 8;
const SHORT_BYTES: usize = 5;
const MATCH_BYTES_MAX: usize = 32 << 10;

pub(super) struct HashMatcher {
    block: Vec<u8>,
    /// The latest position of each hash of a long and of a short prefix.
    tables: [Vec<u32>; 2],
}

impl Default for HashMatcher {
    fn default() -> HashMatcher {
        HashMatcher { block: Vec::new(), tables: std::array::from_fn(|_| vec![0; 1 << TABLE_BITS]) }
    }
}

impl HashMatcher {
    /// Enters position `at` in both tables, and returns the positions that it replaces.
    fn enter(&mut self, at: usize) -> [usize; 2] {
        let Some(prefix) = self.block[at..].first_chunk::<LONG_BYTES>() else { return [at; 2] };
        let long = u64::from_le_bytes(*prefix);
        [(0, long), (1, long << (8 * (LONG_BYTES - SHORT_BYTES)))].map(|(table, word)| {
            let hash = word.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (64 - TABLE_BITS);
            std::mem::replace(&mut self.tables[table][hash as usize], at as u32) as usize
        })
    }

    /// The length and the distance of the best match for position `at`.
    fn best(&mut self, at: usize) -> (usize, usize) {
        let mut best = (0, 0);
        for from in self.enter(at) {
            if from < at && at - from != best.1 {
                let pairs = self.block[from..].iter().zip(&self.block[at..]).take(MATCH_BYTES_MAX);
                best = best.max((pairs.take_while(|(a, b)| a == b).count(), at - from));
            }
        }
        best
    }
}

impl Matcher for HashMatcher {
    fn get_next_space(&mut self) -> Vec<u8> {
        vec![0; BLOCK_BYTES]
    }

    fn get_last_space(&mut self) -> &[u8] {
        &self.block
    }

    fn commit_space(&mut self, space: Vec<u8>) {
        self.block = space;
    }

    fn skip_matching(&mut self) {}

    fn start_matching(&mut self, mut emit: impl for<'a> FnMut(Sequence<'a>)) {
        let (mut emitted, mut at) = (0, 0);
        while at < self.block.len() {
            let (mut length, mut offset) = self.best(at);
            if length < SHORT_BYTES {
                at += 1;
                continue;
            }
            let later = self.best(at + 1);
            if later.0 > length {
                (at, (length, offset)) = (at + 1, later);
            }
            let end = at + length;
            for inside in [at + 2, end - 2, end - 1] {
                self.enter(inside);
            }
            while at > emitted.max(offset) && self.block[at - 1] == self.block[at - 1 - offset] {
                at -= 1;
            }
            emit(Sequence::Triple {
                literals: &self.block[emitted..at],
                offset,
                match_len: end - at,
            });
            (emitted, at) = (end, end);
        }
        emit(Sequence::Literals { literals: &self.block[emitted..] });
    }

    fn reset(&mut self, _: CompressionLevel) {}

    fn window_size(&self) -> u64 {
        BLOCK_BYTES as u64
    }
}
