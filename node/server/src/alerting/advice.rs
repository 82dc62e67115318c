//! The command lines that alerts and incidents advise. Each touches only the incident that it is advised for.

use campanile_api::firing::Firing;

/// Returns the command that runs each of these schedules once more. It names their namespace if they have only one,
/// because an operator's token also covers the part of the incident that belongs to other teams.
pub(super) fn rerun<'a>(incident: &str, schedules: impl IntoIterator<Item = &'a str>) -> String {
    let mut namespaces =
        schedules.into_iter().map(|name| name.split_once('/').map_or(name, |(first, _)| first));
    let command = format!("campanile dead-letter rerun --incident {incident}");
    match namespaces.next() {
        Some(first) if namespaces.all(|other| other == first) => format!("{command} --namespace {first}"),
        _ => command,
    }
}

/// Returns true if a firing that was reported as failed has run after all, or may have. No re-run is advised for it.
pub(super) fn may_have_run(firing: &Firing) -> bool {
    firing.state == "succeeded" || firing.is_unreported()
}

pub(super) fn rerun_firing(id: impl std::fmt::Display) -> String {
    format!("campanile firing rerun {id}")
}

/// Returns the command that keeps further jobs away from a worker.
pub(super) fn pause_worker(name: &str) -> String {
    let end_of_flags = if name.starts_with('-') { "-- " } else { "" };
    format!("campanile worker pause {end_of_flags}{}", shlex::try_quote(name).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rerun_is_limited_to_the_namespace_that_all_schedules_share() {
        assert_eq!(rerun("1f", ["a/x", "a/y"]), "campanile dead-letter rerun --incident 1f --namespace a");
        assert_eq!(rerun("1f", ["a/x", "b/y"]), "campanile dead-letter rerun --incident 1f");
    }

    #[test]
    fn the_name_of_a_worker_stays_one_argument() {
        assert_eq!(pause_worker("web-1/42"), "campanile worker pause web-1/42");
        assert_eq!(pause_worker("-a; reboot"), "campanile worker pause -- '-a; reboot'");
    }
}
