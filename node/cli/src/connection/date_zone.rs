//! Finds the time zone of the dates among the arguments of a command: that of the schedule which it names.

use campanile_client::{ApiRequest, Error};
use campanile_core::model::definition::ScheduleName;
use clap::ArgMatches;

use super::response::list_in;
use super::suggest::{connection_flags, named_schedule};
use super::{connect, path_of};
use crate::terminal::error::CliError;
use crate::terminal::local_time::UTC;

/// Returns `None` if the command names no schedule, or one without a time zone.
pub(crate) async fn find(matches: &ArgMatches) -> Result<Option<String>, CliError> {
    if let Ok(Some(zone)) = matches.try_get_one::<String>("tz") {
        return Ok(Some(zone.clone()));
    }
    let stored = match named_schedule(matches) {
        Some(name) if !matches.try_get_one::<bool>("print").is_ok_and(|print| print == Some(&true)) => {
            of_stored(&name, matches).await?
        }
        _ => None,
    };
    let has_cron = matches.try_contains_id("cron").unwrap_or(false);
    Ok(stored.or_else(|| has_cron.then(|| UTC.to_owned())))
}

async fn of_stored(name: &ScheduleName, matches: &ArgMatches) -> Result<Option<String>, CliError> {
    let Some(flags) = connection_flags(matches) else { return Ok(None) };
    let schedule = match connect(&flags)?.send(&ApiRequest::get(path_of(name))).await {
        Ok(response) => response.body,
        // The command creates the schedule, reads its history, or reports the same problem.
        Err(Error::Problem(problem)) if matches!(problem.status, 403 | 404) => return Ok(None),
        Err(error) => return Err(error.into()),
    };
    Ok(zone_of(&schedule).map(str::to_owned))
}

/// Returns the time zone that the runs of a definition get, as `Definition::time_zone` does, or `None` if it names no zone.
pub(crate) fn zone_of(definition: &serde_json::Value) -> Option<&str> {
    let specs = list_in(definition, "specs").iter().chain([&definition["period"]]);
    specs.filter_map(|spec| spec["time_zone"].as_str()).min_by_key(|zone| *zone == UTC)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::zone_of;

    #[test]
    fn a_spec_in_utc_does_not_hide_the_zone_of_a_later_one() {
        let specs = ["UTC", "Asia/Tokyo", "Europe/Berlin"].map(|zone| json!({ "time_zone": zone }));
        assert_eq!(zone_of(&json!({ "specs": specs })), Some("Asia/Tokyo"));
        assert_eq!(zone_of(&json!({ "specs": specs[..1] })), Some("UTC"));
        assert_eq!(zone_of(&json!({ "specs": [{ "every": "1h" }] })), None);
    }
}
