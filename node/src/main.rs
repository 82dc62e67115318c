//! The `campanile` binary: server, command line, worker and demo.

mod allocator;
mod demo;
mod dev_worker;
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod name_lookup;

use std::process::ExitCode;

use campanile_cli::{self as cli, ServerCommand};
use campanile_server::{config, http, run};

fn main() -> ExitCode {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    if cfg!(target_feature = "crt-static") {
        name_lookup::use_built_in_sources();
    }
    if let Some(exit) = cli::supervise_if_asked() {
        return exit;
    }
    cli::main(|local| match local {
        ServerCommand::Serve(args) => {
            allocator::return_freed_memory();
            if args.worker { dev_worker::serve(&args) } else { run::serve(&args) }
        }
        ServerCommand::ConfigCheck(args) => config::check(&args),
        ServerCommand::Demo(args) => demo::run(&args),
        ServerCommand::Schema => cli::print_schema(&http::openapi_document()),
        ServerCommand::Worker(args) => cli::worker(&args),
    })
}
