//! Warnings for definitions that are valid, but probably not what the user wants.

use std::collections::BTreeMap;

use campanile_core::model::definition::{After, Definition, Delivery, Jitter, Overlap, ScheduleName, Target};
use campanile_core::model::follow_up::MAX_FOLLOW_UP_DEPTH;
use campanile_core::model::schedule::{Schedule, ScheduleState};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::cron::{CronWarning, timestamp_text};
use campanile_core::recurrence::occurrences::{Occurrences, ParseCache, SearchBudget};
use campanile_core::recurrence::period::Period;
use campanile_core::recurrence::spec::{Exclusion, Spec};
use campanile_core::state::MachineState;

use super::times::{MAX_SEARCH_UNITS, without_exclusions};
use crate::command::looks_unexpanded;
use crate::schedule::Warning;

/// How far ahead exclusions are checked: 365 days.
const HORIZON: Span = Span::from_secs(365 * 86_400);
/// Number of occurrences between which the shortest interval is searched.
const JITTER_SAMPLES: usize = 24;

/// The number of periods in which the upstream schedules are compared, counting only those with a scheduled time. With
/// days, that is more than a month.
const COMPARED_PERIODS: usize = 40;

/// Builds a warning about the field at the JSON pointer `pointer`.
pub fn warning(code: &str, pointer: &str, message: String) -> Warning {
    Warning { code: code.to_owned(), pointer: pointer.to_owned(), message }
}

/// Returns the warnings for a definition that replaces `current`. `series` has its occurrences. Slow.
pub fn check_definition(
    (state, set): (&MachineState, &DefinitionSet<'_>),
    current: Option<&Schedule>,
    (definition, series): (&Definition, &Occurrences),
    cache: &mut ParseCache,
    now: Timestamp,
) -> Vec<Warning> {
    let bare = (!definition.exclude.is_empty()).then(|| without_exclusions(state, definition)).flatten();
    let mut found = check_specs(&definition.specs, cache, now);
    found.extend(check_after(state, set, definition, cache, now));
    found.extend(check_occurrences(definition, current, series, bare.as_ref(), now));
    found.extend(check_ping_phase(definition));
    found.extend(check_remote_retry(definition));
    found.extend(check_variables(definition));
    found.extend(check_webhook_key(definition));
    found
}

/// Returns the warnings for each cron expression and recurrence rule.
pub fn check_specs(specs: &[Spec], cache: &mut ParseCache, now: Timestamp) -> Vec<Warning> {
    let mut warnings = Vec::new();
    for (index, spec) in specs.iter().enumerate() {
        let (field, found) = match spec {
            Spec::Cron(cron) => ("cron", cache.cron(cron).map(|cron| cron.warnings(now))),
            Spec::RRule(rule) => ("rrule", cache.rule(rule).map(|rule| rule.warnings(now))),
            Spec::Every { .. } | Spec::At(_) | Spec::FixedDelay(..) => continue,
        };
        let warning =
            |found: CronWarning| warning(found.code, &format!("/specs/{index}/{field}"), found.message);
        warnings.extend(found.unwrap_or_default().into_iter().map(warning));
    }
    warnings
}

/// Returns the warnings for a whole definition. `bare` has the occurrences without exclusions. Slow.
fn check_occurrences(
    definition: &Definition,
    current: Option<&Schedule>,
    series: &Occurrences,
    bare: Option<&Occurrences>,
    now: Timestamp,
) -> Vec<Warning> {
    // All of them are about scheduled times.
    if definition.specs.is_empty() {
        return Vec::new();
    }
    if definition.fixed_delay().is_some() {
        return used_up(definition, current).into_iter().collect();
    }
    [
        nothing_to_come(series, current, now).filter(|_| !runs_now(definition, current, now)),
        bare.and_then(|bare| all_excluded(bare, series, now)),
        cut_jitter(definition.policy.jitter, series, now),
        used_up(definition, current),
    ]
    .into_iter()
    .flatten()
    .collect()
}

/// Warns about a ping schedule with an unanchored interval. The external job runs at its own phase, which need not
/// match the scheduled times.
fn check_ping_phase(definition: &Definition) -> Option<Warning> {
    let grace = definition.target.ping()?.grace;
    let index = definition.specs.iter().position(
        |spec| matches!(spec, Spec::Every { every, anchor } if *every > grace && *anchor == Timestamp::EPOCH),
    )?;
    let message = format!(
        "a ping must come within {grace} after each of these times; for a job at any phase, leave out specs and set \
         expect_success_within"
    );
    Some(warning("ping_phase", &format!("/specs/{index}/every"), message))
}

/// Warns about a variable that only a shell would expand, such as `PATH=$PATH:/opt/bin`. The message leaves out the value,
/// because it can be a credential.
fn check_variables(definition: &Definition) -> Option<Warning> {
    let (name, _) = definition.target.command()?.env.iter().find(|(_, value)| looks_unexpanded(value))?;
    let message =
        format!("`$` and `~` in the value of {name} are not expanded; write out what they stand for");
    Some(warning("not_expanded", &format!("/target/command/env/{name}"), message))
}

/// Warns if a timeout would stop only the client of a job that runs elsewhere, and a retry would then start a second
/// copy. The worker cannot see such a job, because it is not among the processes of the command.
fn check_remote_retry(definition: &Definition) -> Option<Warning> {
    let command = definition.target.command()?;
    let policy = &definition.policy;
    if command.timeout.is_none() || policy.delivery == Delivery::AtMostOnce || policy.retry.max_attempts == 1
    {
        return None;
    }
    let client = command.run.split([';', '&', '|', '\n']).find_map(remote_client)?;
    let option = match client.split(' ').next_back() {
        Some("ssh") => "use `ssh -tt`, ",
        Some("run") => "add `--init`, ",
        _ => "",
    };
    let message = format!(
        "a timeout stops only `{client}`, not the job that it has started, so a retry can run beside that job; \
         {option}run the job under a shorter `timeout` on the other side, or set retry.max_attempts to 1 (--retry 1)"
    );
    Some(warning("remote_retry", "/target/command/timeout", message))
}

/// Returns the program with which a simple command starts a job on another machine or in a container, unless the command
/// already makes that job stop.
fn remote_client(command: &str) -> Option<String> {
    let words: Vec<&str> = command
        .split([' ', '\t', '\'', '"', '(', '`', '='])
        .filter(|word| !word.is_empty())
        .map(|word| word.rsplit_once("bin/").map_or(word, |(_, program)| program))
        .collect();
    // The other side of `rsync -e ssh` ends with its connection.
    let mut programs = words.iter().copied().take_while(|word| *word != "rsync").enumerate();
    programs.find_map(|(index, program)| {
        let arguments = &words[index + 1..];
        match program {
            _ if arguments.is_empty() || arguments.contains(&"timeout") => None,
            "ssh" if !arguments.contains(&"-tt") => Some(program.to_owned()),
            "docker" | "docker-compose" | "podman" | "kubectl" if arguments.contains(&"exec") => {
                Some(format!("{program} exec"))
            }
            // The client passes SIGTERM on, but process 1 of a container ignores it unless it has a handler.
            "docker" | "podman" if arguments[0] == "run" && !arguments.contains(&"--init") => {
                Some(format!("{program} run"))
            }
            _ => None,
        }
    })
}

/// Warns if the schedule stays paused after the change.
pub fn check_stays_paused(current: Option<&Schedule>, definition: &Definition) -> Option<Warning> {
    let current = current.filter(|current| !definition.paused && current.is_paused_after(definition))?;
    match &current.state {
        ScheduleState::Paused { until: None, .. } => Some(warning(
            "stays_paused",
            "",
            "the schedule stays paused: nothing runs until it is resumed".into(),
        )),
        ScheduleState::Paused { until: Some(until), .. } => Some(warning(
            "stays_paused",
            "",
            format!("the schedule stays paused until {}", timestamp_text(*until)),
        )),
        ScheduleState::Active | ScheduleState::Errored { .. } | ScheduleState::Finished => None,
    }
}

/// Warns if a follow-up or upstream schedule does not exist. It may be created later, or its name may be misspelt.
pub fn check_references<'a>(
    state: &'a MachineState,
    definition: &'a Definition,
    is_declared: impl Fn(&ScheduleName) -> bool + 'a,
) -> impl Iterator<Item = Warning> + 'a {
    let actions = definition.actions_with_pointers();
    let triggered = actions.filter_map(|(pointer, action)| {
        Some((format!("{pointer}/schedule"), action.schedule()?, "no follow-up runs"))
    });
    let triggered = triggered.filter(|(_, name, _)| state.follower_named(name).is_none());
    let upstream = definition.upstream().iter().filter(|name| state.named(name).is_none());
    triggered
        .chain(upstream.map(|name| ("/after".to_owned(), name, "this one does not run")))
        .filter(move |(_, name, _)| !is_declared(name))
        .map(|(pointer, name, effect)| {
            warning(
                "no_such_schedule",
                &pointer,
                format!("there is no schedule {name}: {effect} until it exists"),
            )
        })
}

/// Warns if a webhook names a queue without limits. They may be set later, or its name may be misspelt.
pub fn check_webhook_queues(state: &MachineState, definition: &Definition) -> Vec<Warning> {
    let unlimited = definition.targets_with_pointers().filter_map(|(pointer, target)| {
        let (_, name) = target.queued_webhook().filter(|(_, name)| state.queue(name).is_none())?;
        let message = format!(
            "queue {name} has no limits: check the name, or run `campanile queue put {name} --rate 10/1s`"
        );
        Some(warning("no_effect", &format!("{pointer}/webhook/queue"), message))
    });
    unlimited.collect()
}

/// Warns if a webhook has a concurrency key that does not keep its runs apart. A queue would, and so would another `overlap`.
fn check_webhook_key(definition: &Definition) -> Option<Warning> {
    let Target::Webhook(webhook) = &definition.target else { return None };
    let key = definition.concurrency_key.as_ref()?;
    if webhook.queue.0.is_some() || definition.policy.overlap != Overlap::Allow {
        return None;
    }
    let message = format!(
        "without a queue, the requests with the key {key:?} can overlap; give the webhook a queue (--queue), or set \
         `overlap` to `auto`"
    );
    Some(warning("no_effect", "/concurrency_key", message))
}

/// Warns about calendars whose dates and spans are all in the past.
pub fn check_calendars(state: &MachineState, definition: &Definition, now: Timestamp) -> Vec<Warning> {
    let expired = |(index, exclusion): (usize, &Exclusion)| {
        let name = exclusion.calendar()?;
        let calendar = &state.calendar(name)?.calendar;
        let has_entries = !calendar.dates.is_empty() || !calendar.spans.is_empty();
        (has_entries && matches!(calendar.remaining(now), ([], []))).then(|| {
            let message =
                format!("all of the calendar {name} is in the past, so it excludes nothing; put a newer one");
            warning("calendar_expired", &format!("/exclude/{index}/calendar"), message)
        })
    };
    definition.exclude.iter().enumerate().filter_map(expired).collect()
}

/// Warns that a list of scheduled times is incomplete.
pub fn cut_short(shown: usize) -> Warning {
    let message =
        format!("the search for scheduled times took too long: {shown} are shown, and there may be more");
    warning("cut_short", "", message)
}

fn nothing_to_come(series: &Occurrences, current: Option<&Schedule>, now: Timestamp) -> Option<Warning> {
    // A finished schedule never has future times. Its state already says so.
    let is_news = current.is_none_or(|current| current.state != ScheduleState::Finished);
    (is_news && series.next(now).is_none()).then(|| {
        warning(
            "nothing_to_come",
            "/specs",
            "there are no future scheduled times: the schedule finishes at once".into(),
        )
    })
}

/// Returns true for a one-off whose time has come, and that fires immediately.
fn runs_now(definition: &Definition, current: Option<&Schedule>, now: Timestamp) -> bool {
    let [Spec::At(at)] = &*definition.specs else { return false };
    match current {
        Some(current) => current.next_at == Some(*at),
        None => definition.policy.catch_up.reach().is_none_or(|reach| *at + reach >= now),
    }
}

/// Warns if the exclusions remove every scheduled time within a year, and there would be some without them.
pub fn all_excluded(without: &Occurrences, series: &Occurrences, now: Timestamp) -> Option<Warning> {
    let within = |series: &Occurrences| series.next(now).is_some_and(|next| next.at <= now + HORIZON);
    (within(without) && !within(series)).then(|| {
        let message = match series.next(now) {
            Some(next) => {
                format!(
                    "the exclusions leave out everything for a year; the next run is {}",
                    timestamp_text(next.at)
                )
            }
            None => "the exclusions leave out everything".into(),
        };
        warning("all_excluded", "/exclude", message)
    })
}

fn cut_jitter(jitter: Jitter, series: &Occurrences, now: Timestamp) -> Option<Warning> {
    let Jitter::Fixed(max_jitter) = jitter else { return None };
    if max_jitter == Span::ZERO {
        return None;
    }
    // A long search means that occurrences are years apart. Jitter is never that long.
    let budget = SearchBudget::up_to(MAX_SEARCH_UNITS / 10);
    let next = |after: Timestamp| {
        let (_, found) = (!budget.is_exhausted()).then(|| series.next_of(after, &budget))??;
        Some(found.at)
    };
    let instants: Vec<Timestamp> =
        std::iter::successors(next(now), |last| next(*last)).take(JITTER_SAMPLES).collect();
    let shortest = instants.windows(2).map(|pair| pair[1].since(pair[0])).min()?;
    (max_jitter >= shortest).then(|| {
        let message = format!(
            "a jitter of {max_jitter} is shortened where the next scheduled time is closer, down to {shortest}"
        );
        warning("jitter_cut", "/jitter", message)
    })
}

fn used_up(definition: &Definition, current: Option<&Schedule>) -> Option<Warning> {
    let (max, fired) = (definition.max_firings?, current?.fired);
    (fired >= max).then(|| {
        let message =
            format!("the schedule has run {fired} times, so max_firings = {max} allows no more runs");
        warning("max_firings_used", "/max_firings", message)
    })
}

/// The definitions that are applied together with the checked one. They take precedence over those in the state.
pub type DefinitionSet<'a> = BTreeMap<&'a ScheduleName, &'a Definition>;

/// Returns the warnings for a definition with `after`.
fn check_after(
    state: &MachineState,
    set: &DefinitionSet<'_>,
    definition: &Definition,
    cache: &mut ParseCache,
    now: Timestamp,
) -> Vec<Warning> {
    if definition.upstream().is_empty() {
        return Vec::new();
    }
    let fields = [
        ("exclude", !definition.exclude.is_empty()),
        ("start_at", definition.window.start_at.is_some()),
        ("end_at", definition.window.end_at.is_some()),
        ("max_firings", definition.max_firings.is_some()),
        ("jitter", definition.policy.jitter != Jitter::default()),
    ];
    let ignored = fields.into_iter().filter(|(_, is_set)| *is_set).map(|(field, _)| {
        let message =
            format!("{field} applies to scheduled times, and has no effect with after; set it upstream");
        warning("no_effect", &format!("/{field}"), message)
    });
    ignored.chain(different_rhythms(state, set, definition, cache, now)).collect()
}

/// Warns of the first period in which one upstream schedule has a time, and another has none.
fn different_rhythms(
    state: &MachineState,
    set: &DefinitionSet<'_>,
    definition: &Definition,
    cache: &mut ParseCache,
    now: Timestamp,
) -> Option<Warning> {
    let named =
        |name: &ScheduleName| set.get(name).copied().or_else(|| Some(&*state.named(name)?.definition));
    let first_upstream = |own: &&Definition| named(own.upstream().first()?);
    // The depth is limited because a set can contain a cycle, which is only refused later.
    let spec = After::period_spec(
        std::iter::successors(Some(definition), first_upstream).take(MAX_FOLLOW_UP_DEPTH),
    )?;
    let timed = definition
        .upstream()
        .iter()
        .filter_map(|name| Some((name, named(name).filter(|it| !it.specs.is_empty())?)));
    let all: Vec<_> = timed
        .filter_map(|(name, it)| Some((name, Occurrences::from_definition(it, state, cache).ok()?)))
        .collect();
    let (budget, mut period) = (SearchBudget::up_to(MAX_SEARCH_UNITS / 10), Period::of(&spec, now, cache)?);
    for _ in (0..COMPARED_PERIODS).filter(|_| all.len() > 1) {
        let next = |series: &Occurrences| series.next_of(period.until - Span::from_millis(1), &budget);
        let searched = all.iter().take_while(|_| !budget.is_exhausted());
        let times: Vec<_> = searched
            .map(|(name, series)| (next(series).map_or(Timestamp::NEVER, |it| it.1.at), name))
            .collect();
        let ((first, runs), (last, idle)) =
            (times.iter().min().filter(|it| it.0 != Timestamp::NEVER)?, times.iter().max()?);
        period = Period::of(&spec, *first, cache)?;
        if !period.covers(*last) {
            let from = timestamp_text(period.from);
            let message = format!(
                "{runs} runs in the period from {from}, and {idle} does not, so this one fails; set a longer period"
            );
            return Some(warning("rhythms_differ", "/after", message));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_is_found_unless_its_job_stops_too() {
        for (command, expected) in [
            ("ssh db dump", Some("ssh")),
            ("timeout 9 /usr/bin/ssh db dump", Some("ssh")),
            ("ExecStart=/usr/bin/docker compose exec db dump", Some("docker exec")),
            ("ssh -tt host 'docker exec db dump'", Some("docker exec")),
            ("ssh -tt db dump", None),
            ("docker exec db timeout 50m dump", None),
            ("docker run --rm reports", Some("docker run")),
            ("docker run --rm --init reports", None),
            ("docker image prune", None),
            ("rsync -e ssh /a db:/a", None),
            ("cp -r /etc/ssh /backup", None),
            ("systemctl restart ssh", None),
        ] {
            assert_eq!(remote_client(command).as_deref(), expected, "{command}");
        }
    }
}
