//! Small sets of small numbers. Bit n of a word is set if the set contains n.

pub(super) const fn has(set: u64, value: u32) -> bool {
    set >> value & 1 == 1
}

/// Returns the number of values in `set`.
pub(super) const fn size(set: u64) -> u64 {
    set.count_ones() as u64
}

/// Returns the set of all values below `value`.
pub(super) const fn lower(value: u32) -> u64 {
    (1 << value) - 1
}

/// Returns the lowest value. The set must not be empty.
pub(super) const fn lowest(set: u64) -> u32 {
    set.trailing_zeros()
}

/// Returns the highest value. The set must not be empty.
pub(super) const fn highest(set: u64) -> u32 {
    63 - set.leading_zeros()
}

/// Returns the lowest value at or above `value`.
pub(super) const fn at_or_above(set: u64, value: u32) -> Option<u32> {
    match set & !lower(value) {
        0 => None,
        rest => Some(lowest(rest)),
    }
}

/// Returns the highest value below `value`.
pub(super) const fn below(set: u64, value: u32) -> Option<u32> {
    match set & lower(value) {
        0 => None,
        rest => Some(highest(rest)),
    }
}
