//! A hash map for small ids on the request path, where a B-tree is too slow.

use std::hash::{BuildHasherDefault, Hasher};

/// A hash map without a random seed, so that simulations are reproducible. Sort its entries
/// wherever their order could affect behaviour.
#[allow(clippy::disallowed_types, reason = "the hasher is deterministic")]
pub(crate) type IdMap<K, V> = std::collections::HashMap<K, V, BuildHasherDefault<IdHasher>>;

/// A fast, deterministic hasher that does one folded multiplication per 64-bit word.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct IdHasher(u64);

impl Hasher for IdHasher {
    #[inline]
    fn finish(&self) -> u64 {
        self.0
    }

    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            self.write_u64(u64::from_le_bytes(word));
        }
    }

    #[inline]
    fn write_u64(&mut self, word: u64) {
        let product = u128::from(self.0 ^ word) * 0x9e37_79b9_7f4a_7c15;
        self.0 = product as u64 ^ (product >> 64) as u64;
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::hash::BuildHasher;

    use super::*;

    /// The hash table picks a bucket by the low bits, but an id's counter may be in any of its
    /// bits.
    #[test]
    fn counters_in_any_bits_spread_over_the_buckets() {
        let hasher = BuildHasherDefault::<IdHasher>::default();
        for shift in [0, 18, 20, 32] {
            let buckets = (0..1024_u64).map(|id| hasher.hash_one(id << shift) % 1024);
            let used = buckets.collect::<BTreeSet<_>>().len();
            assert!(used > 400, "{used} buckets at shift {shift}");
        }
    }
}
