//! What all requests and responses share: times, sizes, payloads, pages, errors, and the reader of JSON objects.

pub(crate) mod label;
pub mod merge_patch;
pub mod object_reader;
pub mod page;
pub mod payload;
pub mod problem;
#[doc(hidden)]
mod rejection;
pub mod released_texts;
pub mod size;
pub mod suggest;
pub mod text_file;
pub mod time;
