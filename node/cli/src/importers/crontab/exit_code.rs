//! Adapts the exit code of a command line. Cron ignores exit codes, so many lines exit with 1 when they have nothing to
//! do. Those runs must not count as failures, while real failures of the job stay visible.

use super::shell::{self, Command, Operator};

/// Programs that answer a question with their exit code. 1 means no.
const TESTS: [&str; 14] = [
    "test",
    "[",
    "[[",
    "which",
    "pgrep",
    "pkill",
    "pidof",
    "mountpoint",
    "on_ac_power",
    "grep",
    "egrep",
    "zgrep",
    "diff",
    "cmp",
];

/// A command line whose exit code says whether its job has failed.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Adapted {
    pub(super) run: String,
    pub(super) success_codes: Vec<u8>,
    /// What was done, each with a hint.
    pub(super) notes: Vec<(String, &'static str)>,
}

/// Returns a line that does the same, and succeeds if its condition is false or its lock is taken.
pub(super) fn adapt(line: &str) -> Adapted {
    let mut adapted = Adapted { run: line.to_owned(), ..Adapted::default() };
    let all = shell::commands(line).unwrap_or_default();
    // The pipelines whose failure ends the line: the last one, and those that `&&` puts before it.
    let pipelines: Vec<&[Command]> =
        all.split_inclusive(|command| command.operator != Operator::Pipe).collect();
    let Some((last, before)) = pipelines.split_last().filter(|(last, _)| end(last).operator == Operator::End)
    else {
        return adapted;
    };
    let chain =
        &before[before.iter().rposition(|it| end(it).operator != Operator::And).map_or(0, |at| at + 1)..];
    let only_prepares =
        |pipeline: &&[Command]| is_test(line, pipeline) || words(line, end(pipeline))[0] == "cd";
    let mut guards: Vec<&[Command]> = chain.iter().copied().filter(|it| is_test(line, it)).collect();
    match (is_test(line, last), lock_without_wait(line, end(last))) {
        (true, _) if chain.iter().all(only_prepares) => {
            adapted.success_codes = vec![1];
            let program = name(words(line, end(last))[0]);
            adapted.notes.push((
                format!("exit code 1 of `{program}` counts as a success: it only means no"),
                "see success_codes",
            ));
        }
        (true, _) => guards.push(last),
        (false, Some(at)) => {
            adapted.run.insert_str(at, " -E 0");
            let hint = "with `overlap: skip` instead of flock, a run that hangs is reported";
            adapted
                .notes
                .push(("flock gets -E 0, so that a lock that is taken gives exit code 0".into(), hint));
        }
        (false, None) => {}
    }
    if chain.iter().any(|it| lock_without_wait(line, end(it)).is_some()) {
        let detail = "if the lock of flock is taken, the line ends with exit code 1, which is a failure";
        adapted.notes.push((detail.into(), "replace flock by `overlap: skip`"));
    }
    // From the right, so that the positions stay valid.
    for guard in guards.iter().rev() {
        let last_word = &end(guard).words[end(guard).words.len() - 1];
        adapted.run.insert_str(last_word.end, " || exit 0; }");
        adapted.run.insert_str(guard[0].words[0].start, "{ ");
    }
    if !guards.is_empty() {
        let detail = "its condition gets `|| exit 0`, so that the run succeeds if the condition is false";
        adapted.notes.push((detail.into(), "remove that if a false condition should alert you"));
    }
    adapted
}

fn end(pipeline: &[Command]) -> &Command {
    &pipeline[pipeline.len() - 1]
}

fn words<'a>(line: &'a str, command: &Command) -> Vec<&'a str> {
    command.words.iter().map(|word| &line[word.clone()]).collect()
}

fn name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

fn is_test(line: &str, pipeline: &[Command]) -> bool {
    let words = words(line, end(pipeline));
    match (name(words[0]), &words[1..]) {
        _ if &line[pipeline[0].words[0].clone()] == "!" => true,
        ("command", ["-v", ..]) => true,
        ("systemctl", arguments) => arguments.iter().any(|word| ["is-active", "is-enabled"].contains(word)),
        (program, _) => TESTS.contains(&program),
    }
}

/// Returns the position after the word `flock`, if that gives up on a lock and has no exit code for it.
fn lock_without_wait(line: &str, command: &Command) -> Option<usize> {
    let words = words(line, command);
    // In a compound command, something else can depend on its result.
    let is_simple = !shell::OPENERS.contains(&words[0]);
    let at = words.iter().position(|word| name(word) == "flock").filter(|_| is_simple)?;
    let is_option = |word: &&&str| word.starts_with('-') || word.parse::<f32>().is_ok();
    let has = |long: &[&str], short: &[char]| {
        words[at + 1..].iter().take_while(is_option).any(|word| match word.strip_prefix("--") {
            Some(option) => long.iter().any(|it| option.starts_with(it)),
            None => word.contains(short),
        })
    };
    let is_nonblocking = has(&["nonblock", "nb", "wait", "timeout"], &['n', 'w']);
    (is_nonblocking && !has(&["conflict-exit-code"], &['E'])).then(|| command.words[at].end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_false_condition_and_a_taken_lock_succeed() {
        for (line, expected) in [
            (
                "test ! -d /run/systemd/system && renew",
                "{ test ! -d /run/systemd/system || exit 0; } && renew",
            ),
            ("cd /a && [ -f b ] && c > d 2>&1", "cd /a && { [ -f b ] || exit 0; } && c > d 2>&1"),
            ("ps ax | grep -q a && b | c", "{ ps ax | grep -q a || exit 0; } && b | c"),
            ("[ -x a ] && if [ -d b ]; then c; fi", "{ [ -x a ] || exit 0; } && if [ -d b ]; then c; fi"),
            ("a && grep WARN log # why", "a && { grep WARN log || exit 0; } # why"),
            ("nice /usr/bin/flock -xn /l job -E", "nice /usr/bin/flock -E 0 -xn /l job -E"),
            (
                "test -x a && flock -w 5 /l -c 'a; b'",
                "{ test -x a || exit 0; } && flock -E 0 -w 5 /l -c 'a; b'",
            ),
        ] {
            let adapted = adapt(line);
            assert_eq!((adapted.run.as_str(), adapted.success_codes), (expected, Vec::new()));
            assert!(
                adapted.notes.iter().all(|(note, _)| note.contains("exit")) && !adapted.notes.is_empty(),
                "{line}"
            );
        }
    }

    #[test]
    fn a_search_may_find_nothing() {
        for line in ["df -h | grep 100%", "cd /var/log && grep ERROR app.log"] {
            let adapted = adapt(line);
            assert_eq!((adapted.run.as_str(), adapted.success_codes), (line, vec![1]));
        }
    }

    #[test]
    fn a_line_stays_as_it_is_if_something_else_follows_a_false_condition() {
        for line in [
            "test -x a || b",
            "test -x a && b || c",
            "test -x a && b; c",
            "test -x a && b &",
            "grep a b | mail c",
            "flock /l job",
            "flock -n -E 9 /l job",
            "flock -n /l a || b",
            "if flock -n /l a; then b; fi",
            "echo 'test a && b'",
            "test -x a && b '",
        ] {
            assert_eq!(adapt(line), Adapted { run: line.to_owned(), ..Adapted::default() });
        }
        assert_eq!(adapt("flock -n /l a && b").run, "flock -n /l a && b");
    }
}
