//! Adds hints that depend on the arguments to an error: the schedule that a user meant, such as `ops/backup` for
//! `backup`, or where the endpoints come from that cannot be reached.

use campanile_api::problem::Code;
use campanile_client::{ApiRequest, Error};
use campanile_core::model::definition::ScheduleName;
use clap::parser::ValueSource;
use clap::{ArgMatches, FromArgMatches};

use super::connect;
use super::context::Selected;
use super::response::{Summary, has_code, read_as};
use crate::input::args::Connect;
use crate::terminal::error::{CliError, ExitStatus, HINT_ENDPOINT};

/// Maximum number of schedules that are read.
const MAX_READ: u64 = 1_000;
/// Maximum number of schedules that are suggested.
const MAX_SUGGESTED: usize = 3;
/// The arguments that are a schedule or something else, such as a firing.
const CAN_BE_SCHEDULES: [&str; 3] = ["source", "id", "cron"];

pub(crate) async fn add_to(failure: CliError, matches: &ArgMatches) -> CliError {
    match failure {
        CliError::Api(error @ Error::Unreachable { .. }) => match source_of_endpoints(matches) {
            Some(hint) => CliError::Unreachable { error, hint },
            None => error.into(),
        },
        other => add_similar(other, matches).await,
    }
}

/// Returns the connection flags, if the command has them.
pub(super) fn connection_flags(matches: &ArgMatches) -> Option<Connect> {
    matches.try_contains_id("endpoints").ok().filter(|is_remote| *is_remote)?;
    Connect::from_arg_matches(matches).ok()
}

/// Says where the endpoints come from, because a variable or a context is easy to forget.
fn source_of_endpoints(matches: &ArgMatches) -> Option<String> {
    let args = connection_flags(matches)?;
    Some(match matches.value_source("endpoints")? {
        ValueSource::CommandLine => "check that --endpoint has the API address of a running node".to_owned(),
        ValueSource::EnvVariable => {
            "the endpoints come from the variable CAMPANILE_ENDPOINT; --endpoint overrides it".to_owned()
        }
        _ => match Selected::from_flags(&args).ok()? {
            Some(Selected { name, .. }) => {
                format!(
                    "the endpoints come from the context {name}; `campanile context ls` lists all contexts"
                )
            }
            None => format!("this is the default endpoint; {HINT_ENDPOINT}"),
        },
    })
}

/// Adds a hint to the error that a schedule does not exist, if others have its name or contain it. It never acts on
/// one of them, because a later schedule could then change what a script deletes.
async fn add_similar(failure: CliError, matches: &ArgMatches) -> CliError {
    let CliError::Api(error) = &failure else { return failure };
    let Some(missing) = named_schedule(matches).filter(|_| has_code(error, Code::NotFound)) else {
        return failure;
    };
    match similar(&missing, matches).await.filter(|names| !names.is_empty()) {
        Some(names) => CliError::Input {
            exit: ExitStatus::NotFound,
            detail: error.to_string(),
            hint: format!("did you mean {}?", names.join(" or ")),
        },
        None => failure,
    }
}

/// Returns the schedule in the arguments.
pub(super) fn named_schedule(matches: &ArgMatches) -> Option<ScheduleName> {
    let name = |id: &str| match matches.try_get_one::<ScheduleName>(id) {
        Ok(name) => name.cloned(),
        Err(_) if CAN_BE_SCHEDULES.contains(&id) => {
            ScheduleName::parse(matches.get_raw(id)?.next()?.to_str()?).ok()
        }
        Err(_) => None,
    };
    matches.ids().find_map(|id| name(id.as_str()))
}

async fn similar(missing: &ScheduleName, matches: &ArgMatches) -> Option<Vec<String>> {
    let client = connect(&connection_flags(matches)?).ok()?;
    let search = ApiRequest::get("/v1/schedules").query("q", missing.name());
    let found = client.pages(search, Some(MAX_READ)).next().await.ok()??;
    let mut names: Vec<String> =
        read_as::<Vec<Summary>>(&found.into()).ok()?.iter().map(Summary::full_name).collect();
    let same = format!("/{}", missing.name());
    // If the schedule exists, the error is about something else.
    if names.iter().any(|name| name == missing.as_str()) {
        return None;
    }
    names.retain(|name| name.contains(missing.name()));
    if names.iter().any(|name| name.ends_with(&same)) {
        names.retain(|name| name.ends_with(&same));
    }
    names.truncate(MAX_SUGGESTED);
    Some(names)
}
