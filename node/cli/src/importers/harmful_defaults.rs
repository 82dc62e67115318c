//! Gives an imported job the behaviour of its source where our defaults would harm it.

use campanile_api::definition::ScheduleDefinition;
use campanile_api::policy::CatchUpFields;

/// Programs, and commands of `systemctl`, that take the machine out of service.
const SHUTDOWNS: [&str; 7] = ["reboot", "shutdown", "poweroff", "halt", "kexec", "suspend", "hibernate"];
/// The commands with which frameworks start what is due in the present minute.
const DISPATCHERS: [&str; 7] =
    ["schedule:run", "schedule/run", "scheduler:run", "tasks:run", "cron:run", "jobby.php", "scheduler.php"];
/// Programs with which a job ends its previous run.
const KILLERS: [&str; 2] = ["pkill", "killall"];

/// Keeps a job from starting late.
pub(super) fn skip_missed_runs(definition: &mut ScheduleDefinition) {
    definition.catch_up =
        Some(CatchUpFields { mode: "none".into(), window: "unlimited".into(), in_queue: true });
}

/// Keeps a command that stops its machine from starting late. Returns the note about that.
pub(super) fn adapt_shutdown(command: &str, definition: &mut ScheduleDefinition) -> Option<String> {
    let word = find(command, &SHUTDOWNS)?;
    skip_missed_runs(definition);
    Some(format!("the schedule gets `catch_up: {{mode: none}}`, so that `{word}` is skipped after an outage"))
}

/// Lets a command that relies on cron never waiting run beside itself. Returns the note about that.
pub(super) fn adapt_to_cron(command: &str, definition: &mut ScheduleDefinition) -> Option<String> {
    let dispatcher = find(command, &DISPATCHERS);
    let note = match dispatcher {
        Some(word) => format!(
            "`overlap: allow` and `catch_up: {{mode: none}}`, because `{word}` starts what is due in each minute"
        ),
        None => format!(
            "`overlap: allow`, because `{}` may be meant to end its previous run",
            find(command, &KILLERS)?
        ),
    };
    if dispatcher.is_some() {
        skip_missed_runs(definition);
    }
    definition.overlap = Some("allow".into());
    Some(format!("the schedule gets {note}"))
}

/// Returns the first of these words that a command has, with or without a path, also within quotes.
fn find(command: &str, wanted: &[&'static str]) -> Option<&'static str> {
    let mut words = command.split(|letter: char| letter.is_whitespace() || "'\"();&|=`".contains(letter));
    words.find_map(|word| {
        let is_it =
            |name: &&str| word.strip_suffix(name).is_some_and(|path| path.is_empty() || path.ends_with('/'));
        wanted.iter().copied().find(is_it)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_word_changes_the_defaults() {
        for (command, can_overlap, skips) in [
            ("/sbin/shutdown -r now", false, true),
            ("sh -c 'sync; reboot'", false, true),
            ("cd /app && php artisan schedule:run >> /dev/null 2>&1", true, true),
            ("pkill -f stream; /opt/stream", true, false),
            ("/opt/check-reboot-required --no-shutdown", false, false),
        ] {
            let mut definition = ScheduleDefinition::default();
            let notes = [adapt_to_cron(command, &mut definition), adapt_shutdown(command, &mut definition)];
            assert_eq!(
                (definition.overlap.is_some(), definition.catch_up.is_some()),
                (can_overlap, skips),
                "{command}"
            );
            assert_eq!(notes.iter().flatten().count(), usize::from(can_overlap || skips), "{command}");
        }
    }
}
