//! Replaces random choices of other schedulers with a hash, so that the same file always gives the same schedules.

/// Returns the FNV-1a hash of a text. It is the same on every machine.
pub(crate) fn fnv1a(text: &str) -> u32 {
    text.bytes().fold(0x811c_9dc5, |sum, byte| (sum ^ u32::from(byte)).wrapping_mul(0x0100_0193))
}
