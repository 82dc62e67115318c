//! Reads Kubernetes manifests. Each `CronJob` becomes a schedule, other objects are reported.
//!
//! ```text
//! YAML stream ──▶ objects, also from lists ──▶ job: times, overlap, catch-up, retry ──▶ schedule
//!                                               ├─ command: starts a Job from the CronJob
//!                                               └─ webhook ── pod: containers ──▶ payload
//! ```
//!
//! The payload of a webhook has no values of environment variables, because everybody who can read a schedule
//! can see its payload.

mod command;

mod failure_policy;

mod job;

mod pod;

mod webhook;

use super::names::UniqueNames;
use super::spanned::{Kind, ObjectReader, SpannedValue};
use super::{Import, ImportOptions, Severity, Unreadable};
pub use command::cronjob_of;

/// Supported API versions.
const VERSIONS: [&str; 3] = ["batch/v1", "batch/v1beta1", "batch/v2alpha1"];
const EACH_ATTEMPT: &str =
    "activeDeadlineSeconds limits each attempt; in Kubernetes it limits all attempts together";
const HINT_RUNNER: &str = "set it where the containers run";

/// Converts a stream of manifests.
///
/// # Errors
/// Fails if the text is not valid YAML. Problems of a single object become diagnostics.
pub fn read(text: &[u8], settings: &ImportOptions) -> Result<Import, Unreadable> {
    let text = &campanile_core::text::decode(text)?;
    let mut reader = Reader { settings, names: UniqueNames::default(), import: Import::default() };
    for document in SpannedValue::all_from_yaml(text)? {
        reader.object(&document, None);
    }
    Ok(reader.import.in_order())
}

struct Reader<'a> {
    settings: &'a ImportOptions,
    names: UniqueNames,
    import: Import,
}

impl Reader<'_> {
    /// Converts an object or a list of objects. `kind` is the default for objects without a `kind`.
    fn object(&mut self, node: &SpannedValue, kind: Option<&str>) {
        if !matches!(node.kind, Kind::Map(_)) {
            self.import.report(
                node.place,
                Severity::Error,
                "is not a Kubernetes object: it has no fields",
                "",
            );
            return;
        }
        let mut fields = ObjectReader::of(node, "");
        let version = fields.text("apiVersion", &mut self.import).map(|(version, _)| version);
        let kind = fields.text("kind", &mut self.import).map(|(kind, _)| kind).or(kind);
        match kind {
            Some("CronJob") if version.is_none_or(|version| VERSIONS.contains(&version)) => {
                job::convert(fields, self.settings, &mut self.names, &mut self.import);
            }
            Some("CronJob") => {
                let detail = format!("CronJob version {} is not supported", version.unwrap_or_default());
                self.import.report(
                    node.place,
                    Severity::Error,
                    detail,
                    format!("supported versions: {}", VERSIONS.join(", ")),
                );
            }
            Some("List") => self.items(&mut fields, None),
            Some("CronJobList") => self.items(&mut fields, Some("CronJob")),
            Some(kind) => {
                let name = fields.inner("metadata", &mut self.import).text("name", &mut self.import);
                let name = name.map(|(name, _)| format!(" {name:?}")).unwrap_or_default();
                let detail = format!("the {kind}{name} is not a CronJob, so it is skipped");
                self.import.report(node.place, Severity::Warning, detail, "");
            }
            None => self.import.report(
                node.place,
                Severity::Error,
                "is not a Kubernetes object: it has no kind",
                "",
            ),
        }
    }

    fn items(&mut self, fields: &mut ObjectReader<'_>, kind: Option<&str>) {
        for item in fields.list("items", &mut self.import) {
            // Lists can be nested. The parser limits their depth.
            self.object(item, kind);
        }
    }
}
