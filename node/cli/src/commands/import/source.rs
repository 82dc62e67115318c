//! The source of imported jobs, which a label records: a name that the user states, or a hash of where the file is.
//!
//! A hash proves less than a name. People reuse the path `crontab.txt`, and import one file from several checkouts. So a file in
//! a new place is recognized by its commands, as Git detects a renamed file.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, absolute};

use serde_json::Value;

use crate::importers::{SOURCE_LABEL, fnv1a};
use crate::worker::host_name;

/// No stated name can begin with this.
const HASH_PREFIX: &str = "file:";

pub(super) struct ImportSource {
    name: String,
    /// Standard input has no place, so its name is a hash of its content.
    pub(super) is_piped: bool,
    /// With `--replace`, a similar file counts as the same.
    is_forced: bool,
}

/// The stored sources that stand for the imported file.
pub(super) struct OwnSources<'a> {
    name: &'a str,
    same: BTreeSet<&'a str>,
    /// Those that may be it with several lines replaced, or another crontab.
    similar: BTreeSet<&'a str>,
}

impl ImportSource {
    pub(super) fn new(
        stated: Option<&str>,
        (file, text): (&Path, &[u8]),
        user: Option<&str>,
        is_forced: bool,
    ) -> Self {
        let (host, is_piped) = (host_name(), file == Path::new("-"));
        let path = absolute(file).unwrap_or_else(|_| file.to_owned());
        let place = if is_piped { String::from_utf8_lossy(text) } else { path.to_string_lossy() };
        let hash = fnv1a(&format!("{host}\n{place}\n{}", user.unwrap_or_default()));
        let name = stated.map_or_else(|| format!("{HASH_PREFIX}{hash:08x}"), str::to_owned);
        Self { name, is_piped: is_piped && stated.is_none(), is_forced }
    }

    pub(super) fn is_stated(&self) -> bool {
        !self.name.starts_with(HASH_PREFIX)
    }

    /// Returns true if a stored job has this very source.
    pub(super) fn is_in(&self, job: &Value) -> bool {
        !self.is_piped && sources_of(job).any(|source| source == self.name)
    }

    /// Returns true if the user has stated that a stored job is from elsewhere.
    pub(super) fn excludes(&self, job: &Value) -> bool {
        self.is_stated() && is_stated_otherwise(&self.name, job["labels"][SOURCE_LABEL].as_str())
    }

    /// Decides which sources are this file, which has `lines` lines. `jobs` has each stored job, and whether a line has its
    /// name or its command.
    pub(super) fn resolve<'a>(&'a self, jobs: &[(&'a Value, bool)], lines: usize) -> OwnSources<'a> {
        let mut own = OwnSources { name: &self.name, same: [&*self.name].into(), similar: BTreeSet::new() };
        if !self.is_forced && jobs.iter().any(|(job, _)| self.is_in(job)) {
            return own;
        }
        let mut counts = BTreeMap::<&str, (usize, usize)>::new();
        for (job, has_line) in jobs {
            for source in sources_of(job).filter(|source| source.starts_with(HASH_PREFIX)) {
                let (common, gone) = counts.entry(source).or_default();
                *if *has_line { common } else { gone } += 1;
            }
        }
        // Removed lines leave their jobs, so the shorter of the two files counts.
        for (source, (common, gone)) in counts {
            let replaced = gone.min(lines.saturating_sub(common));
            if common > replaced || self.is_piped && common > 0 {
                // It is the same file if at most one line in five was replaced. Lines that were only added or removed
                // do not count.
                if self.is_forced || common >= 4 * replaced { &mut own.same } else { &mut own.similar }
                    .insert(source);
            }
        }
        if !self.is_stated() && !jobs.iter().any(|(job, _)| self.is_in(job)) {
            own.name = own.same.iter().copied().find(|source| *source != self.name).unwrap_or(own.name);
        }
        own
    }
}

impl OwnSources<'_> {
    /// Returns true if a stored job was imported from this file.
    pub(super) fn has(&self, job: &Value) -> bool {
        sources_of(job).any(|source| self.same.contains(source))
    }

    /// Returns true if a stored job was imported from another file, alone or also.
    pub(super) fn is_shared(&self, job: &Value) -> bool {
        sources_of(job).any(|source| !self.same.contains(source))
    }

    /// Returns true if every source of a stored job may be this file.
    pub(super) fn may_have(&self, job: &Value) -> bool {
        let is_like = |source| self.same.contains(source) || self.similar.contains(source);
        sources_of(job).next().is_some() && sources_of(job).all(is_like)
    }

    /// Returns the label of a line that replaces this job, or of a new one.
    pub(super) fn label_for(&self, job: Option<&Value>) -> String {
        let others = job.into_iter().flat_map(sources_of).filter(|source| !self.same.contains(source));
        others.chain([self.name]).collect::<BTreeSet<_>>().into_iter().collect::<Vec<_>>().join(",")
    }
}

/// Returns true if a label has only stated sources, and not this one.
pub(super) fn is_stated_otherwise(stated: &str, label: Option<&str>) -> bool {
    label.is_some_and(|all| all.split(',').all(|source| source != stated && !source.starts_with(HASH_PREFIX)))
}

pub(super) fn sources_of(job: &Value) -> impl Iterator<Item = &str> {
    job["labels"][SOURCE_LABEL].as_str().into_iter().flat_map(|all| all.split(','))
}
