//! Converts the tags of a job, which select the nodes that run it.
//!
//! Dkron runs a job on every node that has its tags, unless a tag ends with a count: `"role": "web:1"`.

use campanile_api::target::Target;
use campanile_core::definition::DeliverTo;

use super::text_of;
use crate::importers::spanned::ObjectReader;
use crate::importers::{Import, Severity};

/// Selects the workers of a command. Reports the difference for a webhook.
pub(super) fn select(job: &mut ObjectReader<'_>, target: &mut Target, import: &mut Import) {
    let tags = job.get("tags");
    let place = tags.map_or(job.place(), |tags| tags.place);
    let (mut labels, mut counts) = (Vec::new(), Vec::new());
    for tag in tags.map(|tags| tags.value.entries()).unwrap_or_default() {
        let text = text_of(tag);
        let counted =
            text.split_once(':').and_then(|(value, count)| Some((value, count.parse::<u32>().ok()?)));
        labels.push((tag.key.clone(), counted.map_or(text.as_str(), |(value, _)| value).to_owned()));
        counts.extend(counted.map(|(_, count)| count));
    }
    let count = counts.into_iter().min();
    let Some(command) = &mut target.command else {
        job.warn_unsupported(
            "tags",
            "tags select the agent; with a webhook, the receiver decides where the job runs",
            import,
        );
        if count != Some(1) {
            let detail = "Dkron runs this job on each node that has its tags; the schedule sends one request";
            import.report(place, Severity::Info, detail, "");
        }
        return;
    };
    let flags: String = labels.iter().map(|(key, value)| format!(" --label {key}={value}")).collect();
    let hint = format!("on each of these machines, start a worker: campanile worker{flags}");
    command.worker_labels = labels.into_iter().collect();
    match count {
        None => {
            command.deliver = DeliverTo::EveryWorker;
            let detail =
                "without a count in a tag, Dkron runs the job on every matching node; so does the schedule";
            import.report(place, Severity::Info, detail, hint);
        }
        Some(1) => import.report(place, Severity::Info, "the tags select one worker by its labels", hint),
        Some(count) => {
            let detail = format!("the count {count} of a tag is not carried over: one worker runs the job");
            import.report(
                place,
                Severity::Warning,
                detail,
                "for all workers with the labels, set deliver: every_worker",
            );
        }
    }
}
