//! CRC-32C (Castagnoli), the checksum of record batches and of all stored formats.

use crc_fast::{CrcAlgorithm, Digest};

/// The polynomial without its leading term. Bit 31 is the coefficient of x^0.
const POLYNOMIAL: u32 = 0x82f6_3b78;
const ONE: u32 = 1 << 31;

/// `SHIFTS[place][digit]` is x^(8 * digit * 256^place), the factor by which appending `digit *
/// 256^place` bytes multiplies a checksum.
static SHIFTS: [[u32; 256]; 4] = {
    let mut shifts = [[ONE; 256]; 4];
    let (mut place, mut step) = (0, ONE >> 8);
    while place < shifts.len() {
        let mut digit = 1;
        while digit < 256 {
            shifts[place][digit] = multiply(shifts[place][digit - 1], step);
            digit += 1;
        }
        step = multiply(shifts[place][255], step);
        place += 1;
    }
    shifts
};

/// Returns the product of two polynomials modulo [`POLYNOMIAL`].
const fn multiply(mut left: u32, mut right: u32) -> u32 {
    let mut product = 0;
    while left != 0 {
        product ^= right & (left >> 31).wrapping_neg();
        right = (right >> 1) ^ (POLYNOMIAL & (right & 1).wrapping_neg());
        left <<= 1;
    }
    product
}

/// Returns the checksum of `bytes`.
#[inline]
pub(crate) fn crc32c(bytes: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(bytes)
}

/// Extends the checksum `crc` of earlier bytes to cover `bytes` as well.
pub(crate) fn append(crc: u32, bytes: &[u8]) -> u32 {
    let mut digest = Digest::new_with_init_state(CrcAlgorithm::Crc32Iscsi, u64::from(!crc));
    digest.update(bytes);
    digest.finalize() as u32
}

/// Extends `crc` like [`append`], in constant time, given only the checksum `next` and the `length`
/// of the appended bytes.
pub(crate) fn combine(crc: u32, next: u32, length: u32) -> u32 {
    let digits = length.to_le_bytes().into_iter().zip(&SHIFTS).filter(|(digit, _)| *digit != 0);
    digits.fold(crc, |crc, (digit, shifts)| multiply(shifts[usize::from(digit)], crc)) ^ next
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_check_value_is_the_published_one() {
        assert_eq!((crc32c(b""), crc32c(b"123456789")), (0, 0xe306_9283));
    }

    #[test]
    fn appending_and_combining_equal_one_pass() {
        let bytes: Vec<u8> = (0..=250).cycle().take(1 << 12).collect::<Vec<u8>>().repeat(4200);
        for first in [0, 1, 49, 300] {
            for second in [0, 1, 255, 256, 257, 4096, 65_535, 65_536, 1_000_003, (1 << 24) + 5] {
                let (head, tail) = bytes[..first + second].split_at(first);
                let whole = crc32c(&bytes[..first + second]);
                assert_eq!(append(crc32c(head), tail), whole, "{first} + {second}");
                let combined = combine(crc32c(head), crc32c(tail), second as u32);
                assert_eq!(combined, whole, "{first} + {second}");
            }
        }
    }
}
