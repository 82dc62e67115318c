//! Tests the command line: as the real binary, or against a real node. node/cli/tests has the rest.

mod contexts;
mod edit;
mod import;
mod import_machine;
mod process;
pub(crate) mod real_node;
mod secrets;
mod short_output;
mod teams;
mod terminal;
mod tls;
