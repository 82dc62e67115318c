//! Variable-length integers: seven bits per byte, lowest first. The top bit is set if more bytes follow.
//!
//! Each number has only one valid encoding. Otherwise a changed byte could go unnoticed.

/// The maximum size of a number, in bytes.
const MAX_LEN: usize = 10;

pub(crate) fn put(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// Returns the number of bytes that `put` writes.
pub(crate) const fn len(number: u64) -> usize {
    let bits = 64 - (number | 1).leading_zeros() as usize;
    bits.div_ceil(7)
}

/// Removes a number from the front of `bytes`. Returns `None` if there is none, or if its encoding is longer
/// than necessary.
pub(crate) fn take(bytes: &mut &[u8]) -> Option<u64> {
    // Most numbers are small.
    if let Some((&number @ ..0x80, rest)) = bytes.split_first() {
        *bytes = rest;
        return Some(number.into());
    }
    let mut number = 0_u64;
    for at in 0..MAX_LEN.min(bytes.len()) {
        let byte = bytes[at];
        let part = u64::from(byte & 0x7f);
        if at == MAX_LEN - 1 && part > 1 {
            return None;
        }
        number |= part << (7 * at);
        if byte & 0x80 == 0 {
            *bytes = &bytes[at + 1..];
            return (byte != 0).then_some(number);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoded_numbers_have_the_computed_length_and_decode() {
        for number in (0..64).flat_map(|bit| [(1_u64 << bit) - 1, 1 << bit, u64::MAX >> bit]) {
            let mut bytes = Vec::new();
            put(&mut bytes, number);
            assert_eq!(bytes.len(), len(number), "{number}");
            for cut in 0..bytes.len() {
                assert_eq!(take(&mut &bytes[..cut]), None, "{number} cut to {cut}");
            }
            bytes.push(7);
            let mut rest = &bytes[..];
            assert_eq!((take(&mut rest), rest), (Some(number), &[7][..]));
        }
    }

    #[test]
    fn non_minimal_encodings_and_numbers_above_64_bits_are_rejected() {
        assert_eq!(take(&mut &[0x80, 0][..]), None);
        assert_eq!(take(&mut &[0xff; 11][..]), None);
        let beyond = [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 2];
        assert_eq!(take(&mut &beyond[..]), None);
    }
}
