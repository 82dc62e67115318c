//! The source of imported jobs, which a label records: a name that the user states, or a hash of where the file is.
//!
//! A hash proves less than a name. People reuse the path `crontab.txt`, and import one file from several checkouts.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, absolute};

use serde_json::Value;

use crate::importers::fnv1a;

/// A line that is in several crontabs has all their sources, separated by commas.
pub(super) const LABEL: &str = "campanile.source";
/// No stated name can begin with this.
const HASH_PREFIX: &str = "file:";

pub(super) struct ImportSource {
    stated: Option<String>,
    hash: String,
}

/// The sources of stored jobs that stand for the imported file.
pub(super) struct OwnSources<'a> {
    name: &'a str,
    all: BTreeSet<&'a str>,
    /// The times of creation of unlabelled jobs whose lines are unchanged. The jobs of one import share that time.
    earlier_imports: BTreeSet<&'a str>,
    /// True if more than its path shows that the file is the one that was imported before.
    is_confirmed: bool,
}

impl ImportSource {
    pub(super) fn new(stated: Option<&str>, file: &Path, user: Option<&str>) -> Self {
        let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
        let path = absolute(file).unwrap_or_else(|_| file.to_owned());
        let hash = fnv1a(&format!("{host}\n{}\n{}", path.display(), user.unwrap_or_default()));
        Self { stated: stated.map(str::to_owned), hash: format!("{HASH_PREFIX}{hash:08x}") }
    }

    /// Returns true if a stored job has this source.
    pub(super) fn is_in(&self, job: &Value) -> bool {
        sources_of(job).any(|source| source == self.stated.as_deref().unwrap_or(&self.hash))
    }

    /// Returns true if the user has stated that a stored job is from elsewhere.
    pub(super) fn excludes(&self, job: &Value) -> bool {
        self.stated.as_deref().is_some_and(|stated| is_stated_otherwise(stated, label_of(job)))
    }

    /// Decides which sources are this file. `jobs` has each stored job, and whether a line has its name or its command.
    /// `unchanged` are those whose line is unchanged.
    pub(super) fn resolve<'a>(
        &'a self,
        jobs: impl Iterator<Item = (&'a Value, bool)>,
        unchanged: impl Iterator<Item = &'a Value>,
    ) -> OwnSources<'a> {
        let mut has_all_lines = BTreeMap::<&str, bool>::new();
        for (job, has_line) in jobs {
            sources_of(job).for_each(|source| *has_all_lines.entry(source).or_insert(true) &= has_line);
        }
        let mut name = self.stated.as_deref().unwrap_or(&self.hash);
        let mut all = BTreeSet::from([name]);
        if !has_all_lines.contains_key(name) {
            // A new source that has all jobs of an unnamed one is that file, in another place.
            let moved = has_all_lines
                .iter()
                .filter(|(source, is_whole)| **is_whole && source.starts_with(HASH_PREFIX));
            all.extend(moved.map(|(source, _)| *source));
            if self.stated.is_none() {
                name = all.iter().copied().find(|source| *source != name).unwrap_or(name);
            }
        }
        let mut own =
            OwnSources { name, all, earlier_imports: BTreeSet::new(), is_confirmed: self.stated.is_some() };
        for job in unchanged {
            own.earlier_imports.extend(job["created_at"].as_str().filter(|_| label_of(job).is_none()));
            own.is_confirmed |= own.has(job);
        }
        own
    }
}

impl OwnSources<'_> {
    /// Returns true if a stored job was imported from this file.
    pub(super) fn has(&self, job: &Value) -> bool {
        match label_of(job) {
            Some(_) => sources_of(job).any(|source| self.all.contains(source)),
            None => job["created_at"].as_str().is_some_and(|at| self.earlier_imports.contains(at)),
        }
    }

    /// Returns true if a stored job was imported from another file, alone or also.
    pub(super) fn is_shared(&self, job: &Value) -> bool {
        sources_of(job).any(|source| !self.all.contains(source))
    }

    /// Returns true if a line with another command can be the line of a stored job.
    pub(super) fn may_edit(&self, job: &Value) -> bool {
        self.is_confirmed && self.has(job) && !self.is_shared(job)
    }

    /// Returns the label of a line that replaces this job, or of a new one.
    pub(super) fn label_for(&self, job: Option<&Value>) -> String {
        let others = job.into_iter().flat_map(sources_of).filter(|source| !self.all.contains(source));
        others.chain([self.name]).collect::<BTreeSet<_>>().into_iter().collect::<Vec<_>>().join(",")
    }
}

/// Returns true if a label has only stated sources, and not this one.
pub(super) fn is_stated_otherwise(stated: &str, label: Option<&str>) -> bool {
    label.is_some_and(|all| all.split(',').all(|source| source != stated && !source.starts_with(HASH_PREFIX)))
}

fn label_of(job: &Value) -> Option<&str> {
    job["labels"][LABEL].as_str()
}

fn sources_of(job: &Value) -> impl Iterator<Item = &str> {
    label_of(job).into_iter().flat_map(|all| all.split(','))
}
