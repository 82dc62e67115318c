//! `campanile import dkron`: its flags, and the next step after an import.

use clap::Args;

use super::ImportFrom;
use super::worker_options::WorkerOptions;
use crate::args;
use crate::importers::Import;
use campanile_api::command::DEFAULT_QUEUE;

pub(super) const HELP: &str = "\
Reads one job, a list of jobs, or {\"jobs\": […]}: `curl -s $DKRON/v1/jobs | campanile import dkron -`.

A worker (`campanile worker`) runs the jobs of the shell executor. A job of the http executor becomes a
schedule that sends the same request. A job with a `parent_job` becomes the follow-up of that schedule.

With --url, all jobs but HTTP requests call a webhook instead, and the receiver must run them. It gets
{\"command\": …}, or {\"executor\": …, \"config\": …} for other executors.";

/// Arguments of `campanile import dkron`.
#[derive(Debug, Args)]
pub(crate) struct ImportDkronArgs {
    /// Shared arguments.
    #[command(flatten)]
    pub(super) from: ImportFrom,
    /// Queue of the workers that run the commands
    #[arg(long, value_name = "QUEUE", default_value = DEFAULT_QUEUE, value_parser = args::segment)]
    pub(super) queue: String,
    /// Call this webhook for all jobs that are not HTTP requests; no worker is needed
    #[arg(long, value_name = "URL", conflicts_with = "queue")]
    pub(super) url: Option<String>,
}

/// Returns how to run the imported commands. `None` if no worker is needed.
pub(super) fn next_step(import: &Import, is_applied: bool) -> Option<String> {
    Some(WorkerOptions::of(&import.schedules)?.start(is_applied, "as the user of the Dkron agent"))
}
