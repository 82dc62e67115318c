//! Reads Dkron jobs in the format of its API. Each becomes a schedule or a diagnostic.
//!
//! ```text
//! JSON ──▶ one job, a list, or {"jobs": …} ──▶ job: times, overlap, retry ──▶ schedule ── follow_up
//!                                               └─ executor: http  ──▶ the same request as a webhook
//!                                                            shell ──▶ command for a worker
//!                                                            other ──▶ payload for `--url`
//! ```

mod command;

mod executor;

mod follow_up;

mod job;

mod hashed_field;

mod nodes;

use super::names::UniqueNames;
use super::spanned::{Entry, Kind, ObjectReader, SpannedValue};
use super::{Import, ImportOptions, Severity, Unreadable};

const HINT_MACHINE: &str = "set it where the commands run";

/// Converts the response of `GET /v1/jobs`, a single job, or `{"jobs": […]}`.
///
/// # Errors
/// Fails if the text is not valid JSON. Problems of a single job become diagnostics.
pub fn read(text: &[u8], settings: &ImportOptions) -> Result<Import, Unreadable> {
    let text = &campanile_core::text::decode(text)?;
    let root = SpannedValue::from_json(text)?;
    let mut import = Import::default();
    let mut names = UniqueNames::default();
    let mut converted = Vec::new();
    for node in jobs(&root, &mut import) {
        if matches!(node.kind, Kind::Map(_)) {
            converted.extend(job::convert(ObjectReader::of(node, ""), settings, &mut names, &mut import));
        } else {
            import.report(node.place, Severity::Error, "is not a job: it has no fields", "");
        }
    }
    follow_up::link(&converted, &mut import);
    Ok(import.in_order())
}

fn jobs<'a>(root: &'a SpannedValue, import: &mut Import) -> Vec<&'a SpannedValue> {
    match &root.kind {
        Kind::List(items) => items.iter().collect(),
        Kind::Map(entries) if entries.iter().any(|entry| entry.key == "jobs") => {
            let mut fields = ObjectReader::of(root, "");
            let jobs = fields.list("jobs", import).iter().collect();
            fields.warn_unread("", import);
            jobs
        }
        _ => vec![root],
    }
}

/// Returns a setting as text. Dkron stores all settings as text, but users also write numbers and booleans.
fn text_of(entry: &Entry) -> String {
    match &entry.value.kind {
        Kind::Text(text) => text.clone(),
        _ => entry.value.to_value().to_string(),
    }
}
