//! The integration tests of this crate. They are one binary, because each binary links the whole crate again.

#![allow(clippy::unwrap_used)]

mod machine;
mod model;
mod queue_speed;
mod scheduled_times;
mod search_speed;
mod transcripts;
mod verify;

// Shared by the suites.
mod seed;
mod world;
