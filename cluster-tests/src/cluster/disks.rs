//! Copies the data directories of nodes, and puts copies in their place.

use std::path::Path;

use tempfile::TempDir;

use super::Cluster;
use crate::files::copy_directory;

impl Cluster {
    /// Kills a node, and returns a copy of its data directory.
    ///
    /// # Panics
    /// If the directory cannot be copied.
    pub fn kill_and_copy(&mut self, node: usize) -> TempDir {
        self.kill(node);
        let copy = tempfile::tempdir_in(self.folder.path()).expect("a directory for the copy");
        copy_directory(self.data(node), copy.path());
        copy
    }

    /// Kills a node, and replaces its data directory by a copy.
    pub fn replace_data(&mut self, node: usize, copy: &Path) {
        self.wipe(node);
        copy_directory(copy, self.data(node));
    }

    /// Returns true if a node has ever moved its data directory aside.
    #[must_use]
    pub fn has_set_aside(&self, node: usize) -> bool {
        self.data(node).with_extension("data.damaged-1").exists()
    }
}
