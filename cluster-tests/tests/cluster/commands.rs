//! What happens to a running command if nodes, its worker or the network between them fail.

mod control;
mod node_faults;
mod partition;
mod site;
mod worker_faults;
