//! Checks that the data of each release still opens, and that the interfaces of the previous release still work. The
//! folder of each release in `compat/` has a README.
//!
//! If one of these tests fails, the product has broken a promise. Change the product, never the frozen data. An entry of a
//! list of interfaces may go if the changelog has its step under "When you upgrade".

#![allow(clippy::print_stdout, clippy::print_stderr)]

mod command_line;
mod configuration;
mod coverage;
mod frozen;
mod metrics;
mod openapi;
mod programs;
mod stored_data;
