//! The integration tests of this crate. They are one binary, because each binary links the whole crate again.

#![allow(clippy::unwrap_used)]

mod ledger;
mod ledger_figures;
mod log;
mod log_faults;
mod random;
