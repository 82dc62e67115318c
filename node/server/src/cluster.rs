//! The rest of the cluster as a node sees it: the replicated state, the other nodes and the workers.

pub mod handle;
pub mod leadership;
pub mod peer;
pub(crate) mod presence;
pub mod worker_directory;
pub(crate) mod worker_registry;
