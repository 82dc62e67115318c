//! Suggests the schedule that a user meant, such as `ops/backup` for `backup`.

use campanile_api::problem::Code;
use campanile_client::{ApiRequest, Error};
use campanile_core::definition::ScheduleName;
use clap::{ArgMatches, FromArgMatches};

use super::connect;
use super::response::{Summary, has_code, typed};
use crate::input::args::Connect;
use crate::terminal::error::{CliError, ExitStatus};

/// Maximum number of schedules that are read.
const MAX_READ: u64 = 1_000;
/// Maximum number of schedules that are suggested.
const MAX_SUGGESTED: usize = 3;

/// Adds a hint to the error that a schedule does not exist, if others have its name or contain it. It never acts on
/// one of them, because a later schedule could then change what a script deletes.
pub(crate) async fn add_to(failure: CliError, matches: &ArgMatches) -> CliError {
    let CliError::Api(error) = &failure else { return failure };
    let Some(missing) = missing_schedule(error, matches) else { return failure };
    match similar(&missing, matches).await.filter(|names| !names.is_empty()) {
        Some(names) => CliError::Input {
            exit: ExitStatus::NotFound,
            detail: error.to_string(),
            hint: format!("did you mean {}?", names.join(" or ")),
        },
        None => failure,
    }
}

/// Returns the schedule that the error names. The error of a write names none, so it is that of the arguments.
fn missing_schedule(error: &Error, matches: &ArgMatches) -> Option<ScheduleName> {
    let detail = has_code(error, Code::NotFound).then(|| error.to_string())?;
    if detail == "there is no such schedule" {
        return matches.ids().find_map(|id| matches.try_get_one::<ScheduleName>(id.as_str()).ok()?.cloned());
    }
    let name = detail.strip_prefix("there is no schedule ")?.split([',', ';', ' ']).next()?;
    ScheduleName::parse(name).ok()
}

async fn similar(missing: &ScheduleName, matches: &ArgMatches) -> Option<Vec<String>> {
    matches.try_contains_id("endpoints").ok().filter(|is_remote| *is_remote)?;
    let client = connect(&Connect::from_arg_matches(matches).ok()?).ok()?;
    let search = ApiRequest::get("/v1/schedules").query("q", missing.name());
    let found = client.pages(search, Some(MAX_READ)).next().await.ok()??;
    let mut names: Vec<String> =
        typed::<Vec<Summary>>(found.into()).ok()?.iter().map(Summary::full_name).collect();
    let same = format!("/{}", missing.name());
    names.retain(|name| name.contains(missing.name()) && name != missing.as_str());
    if names.iter().any(|name| name.ends_with(&same)) {
        names.retain(|name| name.ends_with(&same));
    }
    names.truncate(MAX_SUGGESTED);
    Some(names)
}
