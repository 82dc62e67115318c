//! Raises the limit of open files, and divides it between clients, webhooks and the node itself.
//!
//! A node that cannot open a file cannot sync its log, and stops. Clients and webhooks therefore get a quarter of the
//! limit each. The other half is for the log, the ledger (two files per 64 MiB) and the peers.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Maximum number of client connections, however high the limit is. An idle one takes about 10 KiB of memory.
const MAX_CONNECTIONS: usize = 4_096;
/// A limit below this causes a warning. Many shells and containers have 1,024.
const LOW: usize = 4_096;

/// The number of files that this process may open.
#[derive(Debug, Clone, Copy)]
pub(super) struct OpenFiles(usize);

impl OpenFiles {
    /// Raises the soft limit to the hard limit. Logs a warning if it is low.
    pub(super) fn raise_limit() -> Self {
        let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
        // Without a hard limit, macOS refuses a soft one above this.
        let hard = maximum.unwrap_or(10_240);
        let raised = || setrlimit(Resource::Nofile, Rlimit { current: Some(hard), maximum });
        let limit = match current {
            Some(soft) if soft < hard && raised().is_ok() => hard,
            Some(soft) => soft,
            None => u64::MAX,
        };
        let files = Self(usize::try_from(limit).unwrap_or(usize::MAX));
        if files.0 < LOW {
            tracing::warn!(
                limit = files.0,
                connections = files.connections(),
                webhooks = files.webhooks(usize::MAX),
                "few files may be open, which limits connections and webhooks: raise the hard limit to 65536 \
                 (systemd: LimitNOFILE, Docker: --ulimit nofile, shell: ulimit -Hn)"
            );
        }
        files
    }

    pub(super) fn limit(self) -> usize {
        self.0
    }

    /// Returns the maximum number of client connections.
    pub(super) fn connections(self) -> usize {
        (self.0 / 4).min(MAX_CONNECTIONS)
    }

    /// Returns the maximum number of webhook requests in flight, which is `configured` or less.
    pub(super) fn webhooks(self, configured: usize) -> usize {
        configured.min(self.0 / 4).max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_and_webhooks_use_at_most_half_of_the_open_files() {
        for limit in [64, 1_024, 65_536, usize::MAX] {
            let files = OpenFiles(limit);
            assert!(files.connections() + files.webhooks(usize::MAX) <= limit / 2, "{limit}");
        }
        assert_eq!((OpenFiles(1_024).connections(), OpenFiles(65_536).connections()), (256, MAX_CONNECTIONS));
        assert_eq!(OpenFiles(65_536).webhooks(256), 256);
    }
}
