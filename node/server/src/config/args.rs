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
    /// Run a single test node in ./campanile-data, on loopback and without tokens. With another --listen, it creates a
    /// token and prints a link that signs you in
    #[arg(long)]
    pub dev: bool,
    /// With --dev: also run the commands of schedules on this machine, for the queue "default". Other nodes run no
    /// commands; there, start `campanile worker` on the machines that should
    #[arg(long, requires = "dev")]
    pub worker: bool,
    /// Data directory (data_dir)
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// Address of the API, as host:port (api.listen)
    #[arg(long, value_name = "ADDRESS")]
    pub listen: Option<String>,
    /// Address for the other nodes, as host:port (peer.listen) [default with --dev: none]
    #[arg(long, value_name = "ADDRESS")]
    pub peer_listen: Option<String>,
    /// Log level: error, warn, info, debug, trace, or a filter such as info,campanile=debug (log.level)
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
