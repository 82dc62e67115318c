//! What the server itself does with its disk: it watches the free space, stores the output of jobs and takes backups.

pub mod backup;
pub mod guard;
pub mod output_store;
