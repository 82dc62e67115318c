//! Arguments of `campanile schedule`.

use std::path::PathBuf;

use campanile_api::overview::CONDITIONS;
use campanile_core::definition::ScheduleName;
use campanile_core::time::Timestamp;
use clap::{Subcommand, ValueEnum};

use super::remove::RemoveArgs;
use crate::apply::ApplyArgs;
use crate::args::{Stale, as_of, name, pair, segment, timestamp};
use crate::backfill::CreateBackfillArgs;
use crate::create::CreateArgs;
use crate::edit::EditArgs;
use crate::revisions::RevisionsArgs;
use crate::trigger::TriggerArgs;
use crate::watermark::SetWatermarkArgs;

/// Subcommands of `campanile schedule`. A name is `namespace/name`; the default namespace is
/// `default`.
#[derive(Debug, Subcommand)]
pub(crate) enum ScheduleCommand {
    /// List schedules with their state and next firing
    #[command(visible_alias = "list")]
    Ls {
        /// Only schedules of this namespace
        #[arg(short, long, value_parser = segment)]
        namespace: Option<String>,
        /// Only schedules with this label; repeat it to require several
        #[arg(short, long, value_name = "KEY=VALUE", value_parser = pair)]
        label: Vec<(String, String)>,
        /// Only schedules in this state
        #[arg(long, value_enum)]
        state: Option<ScheduleState>,
        /// Only schedules with this condition. `unhealthy`: its work does not get done. `waiting`: no worker takes its firings, or one of its workers is away
        #[arg(long, value_name = "CONDITION", value_parser = CONDITIONS.map(|(name, _)| name), conflicts_with = "as_of")]
        status: Option<String>,
        /// Only schedules whose name contains this text
        #[arg(short, long, value_name = "TEXT")]
        query: Option<String>,
        /// Sort order
        #[arg(long, value_enum, default_value_t)]
        sort: Sort,
        /// Maximum number of results [default: all]
        #[arg(long, value_name = "N")]
        limit: Option<u64>,
        /// Show the list as it was at a past time (such as -1h) or log index, in order of creation
        #[arg(long, value_name = "TIME|INDEX", value_parser = as_of, conflicts_with = "sort")]
        #[arg(allow_hyphen_values = true)]
        as_of: Option<String>,
        /// Consistency flag.
        #[command(flatten)]
        stale: Stale,
    },
    /// Show schedules; `apply` and `put` accept the output of `-o yaml`, also with --as-of
    Get {
        /// Names of the schedules
        #[arg(required = true, value_name = "NAME", value_parser = name)]
        names: Vec<ScheduleName>,
        /// Show them as they were at a past time (such as -1h) or log index, including schedules deleted
        /// since
        #[arg(long, value_name = "TIME|INDEX", value_parser = as_of, allow_hyphen_values = true)]
        as_of: Option<String>,
        /// Consistency flag.
        #[command(flatten)]
        stale: Stale,
    },
    /// Create or replace schedules from YAML or JSON files, one request per document
    Put {
        /// File or directory; `-` reads standard input
        #[arg(short, long = "file", value_name = "FILE", required = true)]
        files: Vec<PathBuf>,
        /// Replace only this revision (the ETag of a response); for a single document
        #[arg(long, value_name = "ETAG")]
        if_match: Option<String>,
        /// Show changed fields and scheduled times, and change nothing
        #[arg(long)]
        dry_run: bool,
    },
    /// Create or replace schedules from files and directories, all or nothing
    Apply {
        /// The schedules to apply.
        #[command(flatten)]
        set: ApplyArgs,
        /// Show changed fields and scheduled times, and change nothing
        #[arg(long)]
        dry_run: bool,
        /// Do not ask before --prune deletes more than 10 % of the schedules with the label
        #[arg(short, long, requires = "prune")]
        yes: bool,
    },
    /// Show what `apply` would change; exit code 1 if there are changes
    Diff {
        /// The schedules to compare.
        #[command(flatten)]
        set: ApplyArgs,
    },
    /// Create a schedule from flags; fails if it exists
    Create(Box<CreateArgs>),
    /// Change a schedule in an editor (VISUAL or EDITOR), and show the changes before they are stored
    Edit(EditArgs),
    /// Delete schedules with their timers, by name or by filter. A filter keeps schedules with timers, finished ones
    /// whose last firing has not ended, and those that change meanwhile (exit code 4)
    #[command(visible_alias = "delete")]
    Rm(RemoveArgs),
    /// Pause a schedule
    Pause {
        /// Name of the schedule
        #[arg(value_name = "NAME", value_parser = name)]
        name: ScheduleName,
        /// Reason for the pause, shown with the schedule
        #[arg(long, value_name = "TEXT")]
        note: Option<String>,
        /// Resume automatically at this time, such as tomorrow or +2h. 08:07 is the next one
        #[arg(long, value_name = "TIME", value_parser = timestamp)]
        until: Option<Timestamp>,
        /// Replace a pause that is open or ends later; without this, that pause stays
        #[arg(long, requires = "until")]
        replace: bool,
        /// What happens to firings that wait: they run, are held until the resume, or are cancelled [default: run]
        #[arg(long, value_name = "CHOICE", value_parser = ["run", "hold", "cancel"])]
        waiting: Option<String>,
    },
    /// Resume a paused schedule
    Resume {
        /// Name of the schedule
        #[arg(value_name = "NAME", value_parser = name)]
        name: ScheduleName,
        /// Run what was missed during the pause, following the catch-up policy [default: only with
        /// automatic_backfill]
        #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
        catch_up: Option<bool>,
    },
    /// Dismiss the failure of schedules whose work was done in another way; their next failure alerts again
    Dismiss {
        /// Names of the schedules
        #[arg(required = true, value_name = "NAME", value_parser = name)]
        names: Vec<ScheduleName>,
    },
    /// Run a schedule once, now or for a past scheduled time
    #[command(visible_alias = "run")]
    Trigger(TriggerArgs),
    /// Run a past time range: only what has not run, or everything with --refire
    Backfill(CreateBackfillArgs),
    /// Move the watermark of a schedule to run past times again or to skip ahead
    Watermark(SetWatermarkArgs),
    /// List the revisions of a schedule's definition, newest first
    Revisions(RevisionsArgs),
    /// Show the next scheduled times, with local time and daylight-saving changes
    Next {
        /// Name of the schedule
        #[arg(value_name = "NAME", value_parser = name)]
        name: ScheduleName,
        /// Number of times to show
        #[arg(short, long, default_value_t = 10, value_parser = clap::value_parser!(u16).range(1..=1000))]
        count: u16,
        /// Start after this time. 08:07 is the next one [default: now]
        #[arg(long, value_name = "TIME", value_parser = timestamp, allow_hyphen_values = true)]
        after: Option<Timestamp>,
    },
    /// Print the secret URL that the job of a schedule with the target `ping` requests
    PingUrl {
        /// Name of the schedule
        #[arg(value_name = "NAME", value_parser = name)]
        name: ScheduleName,
    },
}

/// Schedule states to filter by.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum ScheduleState {
    /// Runs at its scheduled times
    Active,
    /// Stopped by a user or a rule
    Paused,
    /// Cannot be evaluated
    Errored,
    /// Has no more scheduled times
    Finished,
}

/// Sort orders of `schedule ls`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub(crate) enum Sort {
    /// By name
    #[default]
    Name,
    /// By next run
    Next,
}
