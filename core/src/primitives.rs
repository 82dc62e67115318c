//! The values that every other layer uses: time, ids, format versions, and deterministic hashing and text decoding.
//!
//! [`mutant`] is here too, because deliberate bugs are planted in all layers above.

pub mod format;
pub mod hash;
pub mod id;
pub mod mutant;
pub mod text;
pub mod time;
