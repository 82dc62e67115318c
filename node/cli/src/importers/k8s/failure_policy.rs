//! Converts the `podFailurePolicy` of a Job, which says after which exit codes it is not tried again.

use campanile_api::policy::RetryOnCodes;

use crate::importers::spanned::ObjectReader;
use crate::importers::{Import, Severity};

/// The exit code of the runner if it cannot start the Job.
const NOT_STARTED: u8 = 75;

/// Returns the exit codes after which Kubernetes tries again. `None` if it does after all of them.
pub(super) fn retry_on(job: &mut ObjectReader<'_>, import: &mut Import) -> Option<RetryOnCodes> {
    // The first rule that matches a code decides whether it ends the Job.
    let mut ends_job = [None; 256];
    for rule in job.inner("podFailurePolicy", import).list("rules", import) {
        let (fields, place) = (rule.to_value(), rule.place);
        let (action, codes) = (&fields["action"], &fields["onExitCodes"]);
        let Some(values) = codes["values"].as_array() else {
            import.report(
                place,
                Severity::Warning,
                "a rule of podFailurePolicy without exit codes is not carried over",
                "",
            );
            continue;
        };
        if action == "Ignore" || !codes["containerName"].is_null() {
            let detail =
                "a rule of podFailurePolicy applies to all containers, and each failure counts as an attempt";
            import.report(place, Severity::Warning, detail, "");
        }
        for (code, ends_job) in ends_job.iter_mut().enumerate() {
            if values.iter().any(|value| *value == code) != (codes["operator"] == "NotIn") {
                ends_job.get_or_insert(action == "FailJob");
            }
        }
    }
    let is_retried = |code: &u8| *code == NOT_STARTED || ends_job[usize::from(*code)] != Some(true);
    let codes: Vec<u8> = (1..=u8::MAX).filter(is_retried).collect();
    (codes.len() < usize::from(u8::MAX)).then_some(RetryOnCodes::Codes(codes))
}
