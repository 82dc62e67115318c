//! Checks that the data and the programs of each release still work. Its folder in `compat/` has a README.
//!
//! If one of these tests fails, the product has broken a promise. Change the product, never a frozen file.

#![allow(clippy::print_stdout, clippy::print_stderr)]

mod command_line;
mod configuration;
mod coverage;
mod frozen;
mod metrics;
mod openapi;
mod programs;
mod public_paths;
mod stored_data;
