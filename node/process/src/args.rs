//! The arguments of the commands that read a configuration: `campanile serve` and `campanile config check`.

use std::path::PathBuf;

use clap::{ArgGroup, Args};

/// The arguments of `campanile serve`. Flags override the environment (`CAMPANILE_API__LISTEN=…`), which overrides the
/// file.
#[derive(Debug, Clone, Default, Args)]
#[command(group = ArgGroup::new("source").required(true).multiple(true).args(["config", "dev"]))]
pub struct ServeArgs {
    /// Configuration file (TOML)
    #[arg(long, value_name = "FILE", env = "CAMPANILE_CONFIG")]
    pub config: Option<PathBuf>,
    /// Run a single development node, with its data in ./campanile-data, on loopback. It creates an admin token, which your
    /// own commands on this machine do not need, and prints a link that signs you in
    #[arg(long)]
    pub dev: bool,
    /// With --dev, also run a worker for the queue `default` in this process. Production nodes never run commands:
    /// start `campanile worker` on the machines that should run them
    #[arg(long, requires = "dev")]
    pub worker: bool,
    /// Data directory (data_dir)
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// Listen address of the API and the dashboard, as host:port (api.listen)
    #[arg(long, value_name = "ADDRESS")]
    pub listen: Option<String>,
    /// Listen address for traffic between nodes, as host:port (peer.listen) [default with --dev: none]
    #[arg(long, value_name = "ADDRESS")]
    pub peer_listen: Option<String>,
    /// Log level: error, warn, info, debug, trace, or a filter such as info,campanile=debug (log.level)
    /// [default: info, or warn with --dev]
    #[arg(long, value_name = "FILTER")]
    pub log: Option<String>,
    /// Log format (log.format)
    #[arg(long, value_name = "FORMAT", value_parser = ["text", "json"])]
    pub log_format: Option<String>,
}

/// The arguments of `campanile config check`.
#[derive(Debug, Clone, Args)]
pub struct ConfigCheckArgs {
    /// Configuration file (TOML)
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
}
