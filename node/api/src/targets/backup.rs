//! Backup targets as JSON.

use std::path::Path;

use campanile_core::model::definition::Backup as CoreBackup;
use campanile_core::primitives::time::Span;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::wire::object_reader::from_json;
use crate::wire::suggest::check_printable;
use crate::wire::time::DurationText;

const DEFAULT_KEEP: u32 = 7;
const DEFAULT_TIMEOUT: Span = Span::from_secs(900);

/// A backup of the whole cluster. Setting it needs the scope `admin`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Backup {
    /// A directory that each node has, or `s3://bucket/prefix`.
    #[schema(examples("/mnt/backups", "s3://backups/campanile"))]
    pub to: String,
    /// How many backups of this schedule stay there. Older ones are deleted.
    #[schema(default = 7, minimum = 1, maximum = 1000)]
    pub keep: Option<u32>,
    /// The time limit of one attempt. The default is `15m`.
    #[schema(nullable = false)]
    pub timeout: Option<DurationText>,
}

/// Where backups are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Destination<'a> {
    /// A directory on the node.
    Directory(&'a Path),
    /// A bucket.
    Bucket {
        /// Its name.
        name: &'a str,
        /// The start of the keys, without slashes at its ends. Can be empty.
        prefix: &'a str,
    },
}

impl<'a> Destination<'a> {
    /// Reads the field `to`.
    ///
    /// # Errors
    /// Returns what is wrong with it.
    pub fn parse(to: &'a str) -> Result<Self, String> {
        check_printable(to, 1024, false)?;
        let Some(rest) = to.strip_prefix("s3://") else {
            let directory = to.starts_with('/').then(|| Self::Directory(Path::new(to)));
            return directory.ok_or_else(|| format!("{to:?} is neither an absolute path nor a bucket"));
        };
        let (name, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-/".contains(&byte);
        if name.is_empty()
            || !rest.bytes().all(is_plain)
            || rest.split('/').any(|part| matches!(part, "." | ".."))
        {
            return Err("a bucket and its prefix have only letters, digits, '.', '_', '-' and '/'".into());
        }
        Ok(Self::Bucket { name, prefix: prefix.trim_matches('/') })
    }
}

impl From<&CoreBackup> for Backup {
    fn from(backup: &CoreBackup) -> Self {
        Self {
            to: backup.to.to_string(),
            keep: Some(backup.keep),
            timeout: Some(DurationText(backup.timeout)),
        }
    }
}

from_json!(CoreBackup {
    to: "such as \"/mnt/backups\" or \"s3://bucket/prefix\"",
    keep = DEFAULT_KEEP,
    timeout = DEFAULT_TIMEOUT,
} => |backup, fields| {
    if let Err(why) = Destination::parse(&backup.to) {
        fields.add_error("to", why, "such as \"/mnt/backups\" or \"s3://bucket/prefix\"");
    }
});
