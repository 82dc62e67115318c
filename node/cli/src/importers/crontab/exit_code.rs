//! Adapts the exit code of a command line. Cron ignores exit codes, so many lines exit with 1 when they have nothing to
//! do. Those runs must not count as failures, while real failures of the job stay visible.

use super::shell::{self, Command, Operator};

/// Programs that answer a question with their exit code, of which only 1 means no.
const TESTS: [&str; 13] = [
    "test",
    "[",
    "[[",
    "which",
    "pgrep",
    "pkill",
    "pidof",
    "on_ac_power",
    "grep",
    "egrep",
    "zgrep",
    "diff",
    "cmp",
];

/// Opens the group around a test.
const GROUP: &str = "{ ";
/// Each closes the group around a condition, and ends the line unless that is true. Only the codes that mean no become
/// a success, so that a broken condition fails.
const OR_EXIT: &str = " || exit $(($? == 1 ? 0 : $?)); }";
/// mountpoint says no with 32 since util-linux 2.37, and with 1 before.
const OR_EXIT_UNMOUNTED: &str = " || exit $(($? == 1 || $? == 32 ? 0 : $?)); }";
/// `systemctl is-active` says no with 3, or with 4 for a unit that is not installed. Its 1 is an error.
const OR_EXIT_INACTIVE: &str = " || exit $(($? == 3 || $? == 4 ? 0 : $?)); }";
/// `command -v` has no errors, and its code for no depends on the shell.
const OR_EXIT_MISSING: &str = " || exit 0; }";
/// Closes the group around the last test of a line, and accepts only its exit code 1.
const OR_NO: &str = " || [ $? -eq 1 ]; }";
/// Makes flock succeed if its lock is taken.
const CONFLICT_CODE: &str = " -E 0";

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
    if all.last().is_some_and(|last| last.operator == Operator::Background) {
        let detail = "the line ends with `&`, so its run succeeds even if the background job fails";
        adapted.notes.push((detail.into(), "remove the `&` if a failure should alert you"));
    }
    // The pipelines whose failure ends the line: the last one, and those that `&&` puts before it.
    let pipelines: Vec<&[Command]> =
        all.split_inclusive(|command| command.operator != Operator::Pipe).collect();
    let Some((last, before)) = pipelines.split_last().filter(|(last, _)| end(last).operator == Operator::End)
    else {
        return adapted;
    };
    let chain =
        &before[before.iter().rposition(|it| end(it).operator != Operator::And).map_or(0, |at| at + 1)..];
    if closer_of_test(line, last).is_some() {
        let program = name(words(line, end(last))[0]);
        let detail = format!("exit code 1 of `{program}` counts as a success: it only means no");
        // `success_codes` apply to the whole line, and would also excuse an earlier command, such as a failed `cd`.
        if before.is_empty() {
            adapted.success_codes = vec![1];
            adapted.notes.push((detail, "see success_codes"));
        } else {
            enclose(&mut adapted.run, last, OR_NO);
            adapted.notes.push((detail, "remove `|| [ $? -eq 1 ]` if that should alert you"));
        }
    } else if let Some(at) = lock_without_wait(line, end(last)) {
        adapted.run.insert_str(at, CONFLICT_CODE);
        let detail = "flock gets -E 0, so that a lock that is taken gives exit code 0";
        adapted
            .notes
            .push((detail.into(), "remove that if a lock that another program holds should alert you"));
    }
    if chain.iter().any(|it| lock_without_wait(line, end(it)).is_some()) {
        let detail =
            "if another program holds the lock of flock, the line ends with exit code 1, which is a failure";
        adapted.notes.push((detail.into(), ""));
    }
    let guards: Vec<_> = chain.iter().filter_map(|it| Some((*it, closer_of_test(line, it)?))).collect();
    // From the right, so that the positions stay valid.
    for (guard, closer) in guards.iter().rev() {
        enclose(&mut adapted.run, guard, closer);
    }
    if !guards.is_empty() {
        let detail = "its condition gets `|| exit …`, so that the run succeeds if it is false, and fails if it is broken";
        adapted.notes.push((detail.into(), "remove that if a false condition should alert you"));
    }
    adapted
}

/// Returns true if a line has a test that bash knows, and a plain POSIX shell such as dash does not.
pub(super) fn has_test_of_bash(line: &str) -> bool {
    shell::commands(line).unwrap_or_default().iter().any(|command| match words(line, command)[..] {
        ["[" | "test", ref arguments @ ..] => arguments.contains(&"=="),
        [first, ..] => first == "[[" || first.starts_with("(("),
        [] => false,
    })
}

/// Returns a text that is equal for a line and for each form in which a release has adapted it. It cannot be run.
pub(crate) fn without_adaptations(line: &str) -> String {
    [GROUP, OR_EXIT, OR_EXIT_UNMOUNTED, OR_EXIT_INACTIVE, OR_EXIT_MISSING, OR_NO, CONFLICT_CODE]
        .into_iter()
        .fold(line.to_owned(), |line, added| line.replace(added, ""))
}

/// Returns the overlap policy for a line with a flock that gives up, also within quotes or a pipeline. Without it, the
/// runs behind a hung one would do nothing and succeed, and the schedule would stay healthy.
pub(super) fn overlap_for_lock(line: &str) -> Option<&'static str> {
    let separators = [' ', '\t', '\'', '"', '(', ';', '&', '|'];
    let words: Vec<&str> = line.split(separators).filter(|word| !word.is_empty()).collect();
    let arguments = &words[words.iter().position(|word| name(word) == "flock")? + 1..];
    if is_nonblocking(arguments) { Some("skip") } else { has_timeout(arguments).then_some("queue_one") }
}

fn enclose(line: &mut String, pipeline: &[Command], closer: &str) {
    let words = &end(pipeline).words;
    line.insert_str(words[words.len() - 1].end, closer);
    line.insert_str(pipeline[0].words[0].start, GROUP);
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

/// If a pipeline is a test, returns the text that follows it as a condition.
fn closer_of_test(line: &str, pipeline: &[Command]) -> Option<&'static str> {
    let words = words(line, end(pipeline));
    match (name(words[0]), &words[1..]) {
        _ if &line[pipeline[0].words[0].clone()] == "!" || words[0].starts_with("((") => Some(OR_EXIT),
        ("command", ["-v", ..]) => Some(OR_EXIT_MISSING),
        ("mountpoint", _) => Some(OR_EXIT_UNMOUNTED),
        ("systemctl", arguments) if arguments.contains(&"is-active") => Some(OR_EXIT_INACTIVE),
        ("systemctl", arguments) => arguments.contains(&"is-enabled").then_some(OR_EXIT),
        (program, _) => TESTS.contains(&program).then_some(OR_EXIT),
    }
}

/// Returns the position after the word `flock`, if that gives up on a lock and has no exit code for it.
fn lock_without_wait(line: &str, command: &Command) -> Option<usize> {
    let words = words(line, command);
    // In a compound command, something else can depend on its result.
    let is_simple = !shell::OPENERS.contains(&words[0]);
    let at = words.iter().position(|word| name(word) == "flock").filter(|_| is_simple)?;
    let arguments = &words[at + 1..];
    let gives_up = is_nonblocking(arguments) || has_timeout(arguments);
    (gives_up && !has_option(arguments, &["conflict-exit-code"], 'E')).then(|| command.words[at].end)
}

fn is_nonblocking(arguments: &[&str]) -> bool {
    has_option(arguments, &["nonblock", "nb"], 'n') || matches!(arguments, ["-w", "0", ..] | ["-w0", ..])
}

fn has_timeout(arguments: &[&str]) -> bool {
    has_option(arguments, &["wait", "timeout"], 'w')
}

/// Returns true if the arguments of flock have this option before the lock file.
fn has_option(arguments: &[&str], long: &[&str], short: char) -> bool {
    let is_option = |word: &&&str| word.starts_with('-') || word.parse::<f32>().is_ok();
    arguments.iter().take_while(is_option).any(|word| match word.strip_prefix("--") {
        Some(option) => long.iter().any(|it| option.starts_with(it)),
        None => word.contains(short),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_false_condition_and_a_taken_lock_succeed() {
        for (line, expected) in [
            (
                "test ! -d /run/systemd/system && renew",
                "{ test ! -d /run/systemd/system || exit $(($? == 1 ? 0 : $?)); } && renew",
            ),
            (
                "cd /a && [ -f b ] && c > d 2>&1",
                "cd /a && { [ -f b ] || exit $(($? == 1 ? 0 : $?)); } && c > d 2>&1",
            ),
            ("ps ax | grep -q a && b | c", "{ ps ax | grep -q a || exit $(($? == 1 ? 0 : $?)); } && b | c"),
            (
                "[ -x a ] && if [ -d b ]; then c; fi",
                "{ [ -x a ] || exit $(($? == 1 ? 0 : $?)); } && if [ -d b ]; then c; fi",
            ),
            ("a && grep WARN log # why", "a && { grep WARN log || [ $? -eq 1 ]; } # why"),
            ("nice /usr/bin/flock -xn /l job -E", "nice /usr/bin/flock -E 0 -xn /l job -E"),
            (
                "test -x a && flock -w 5 /l -c 'a; b'",
                "{ test -x a || exit $(($? == 1 ? 0 : $?)); } && flock -E 0 -w 5 /l -c 'a; b'",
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

    /// Returns what a line prints, whether it has an error message, and whether it succeeds.
    fn run(line: &str) -> (String, bool, bool) {
        let output = std::process::Command::new("/bin/sh").arg("-c").arg(line).output().expect("a shell");
        (
            String::from_utf8_lossy(&output.stdout).into_owned(),
            !output.stderr.is_empty(),
            output.status.success(),
        )
    }

    /// Cron reports a problem by mailing what a line prints to standard error. So the adapted line must do the same work
    /// as the original, and fail exactly if that has such a message.
    #[test]
    fn an_adapted_line_does_the_same_work_and_no_error_is_a_success() {
        let conditions = [
            "test -d /",
            "[ -d /dev/null/a ]",
            "[ 1 -eq one ]",
            "[ a == a ]",
            "[[ -d / && -d /dev ]]",
            "! test -d /",
            "echo a | grep -q a",
            "grep -q a /dev/null",
            "grep -q a /dev/null/a",
            "command -v sh >/dev/null",
            "command -v no-such-program >/dev/null",
            "/dev/null/pgrep a",
            "/dev/null/mountpoint -q /",
            "/dev/null/systemctl is-active a",
            "cd /dev/null/a",
        ];
        for first in conditions {
            for second in conditions {
                for job in ["echo work", "echo work && ls /dev/null/a"] {
                    let line = format!("{first} && {second} && {job}");
                    let ((work, has_error, _), adapted) = (run(&line), adapt(&line).run);
                    assert_eq!(run(&adapted), (work, has_error, !has_error), "{adapted}");
                    assert_eq!(without_adaptations(&adapted), line);
                }
            }
        }
    }

    #[test]
    fn the_tests_of_bash_are_recognized() {
        let lines = ["a && [[ -d b ]] && c", "(( 1 / 2 )) && a", "[ a == b ] && c", "[ a = b ] && echo =="];
        assert_eq!(lines.map(has_test_of_bash), [true, true, true, false]);
        assert_eq!(adapt(lines[1]).run, "{ (( 1 / 2 )) || exit $(($? == 1 ? 0 : $?)); } && a");
    }

    #[test]
    fn a_search_may_find_nothing() {
        for line in ["df -h | grep 100%", "diff a b"] {
            let adapted = adapt(line);
            assert_eq!((adapted.run.as_str(), adapted.success_codes), (line, vec![1]));
        }
    }

    #[test]
    fn a_search_excuses_no_other_failure() {
        for (line, succeeds) in [
            ("cd / && grep x /dev/null", true),
            ("cd /dev/null/a && grep x /dev/null", false),
            ("cd /dev/null/a || exit 1; grep x /dev/null", false),
            ("cd / && grep x /dev/null/a", false),
        ] {
            let Adapted { run, success_codes, .. } = adapt(line);
            let output = std::process::Command::new("/bin/sh").arg("-c").arg(&run).output().expect("a shell");
            assert_eq!(output.status.success(), succeeds, "{run}");
            assert!(success_codes.is_empty(), "{run}");
            assert_eq!(without_adaptations(&run), line);
        }
    }

    #[test]
    fn a_line_stays_as_it_is_if_something_else_follows_a_false_condition() {
        for line in [
            "test -x a || b",
            "test -x a && b || c",
            "test -x a && b; c",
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
        let background = adapt("test -x a && b &");
        assert_eq!(
            (&*background.run, background.success_codes.len(), background.notes.len()),
            ("test -x a && b &", 0, 1)
        );
        assert_eq!(adapt("flock -n /l a && b").run, "flock -n /l a && b");
    }
}
