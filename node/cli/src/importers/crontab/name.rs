//! Derives a name from a command. The same crontab always gives the same names.

use campanile_api::command::split_words;

/// Maximum length of a derived name.
const MAX_LENGTH: usize = 60;

/// Maximum number of arguments in a name, and their maximum length.
const MAX_ARGUMENTS: usize = 3;
const MAX_ARGUMENT_LENGTH: usize = 30;

/// Commands that only prepare for the next one, or decide whether it runs.
const PREPARATIONS: [&str; 16] = [
    "cd",
    "test",
    "[",
    "[[",
    "export",
    "source",
    ".",
    "set",
    "umask",
    "ulimit",
    "sleep",
    "which",
    "pgrep",
    "pidof",
    "mountpoint",
    "on_ac_power",
];
/// Options without a value. After any other one, a word can be a password.
const SWITCHES: [&str; 5] = ["-q", "--quiet", "--silent", "-v", "--verbose"];
/// File extensions that are removed from the name.
const EXTENSIONS: [&str; 8] = [".sh", ".bash", ".py", ".pl", ".php", ".rb", ".js", ".jar"];

/// A program that runs another program, whose name is more useful.
struct Wrapper {
    names: &'static [&'static str],
    /// Options whose value is the next word.
    valued: &'static [&'static str],
    /// Number of arguments before the program, such as the lock file of `flock`.
    arguments: usize,
    /// Whether `-c` is followed by a command line in one word.
    runs_lines: bool,
}

const fn wrapper(
    names: &'static [&'static str],
    valued: &'static [&'static str],
    arguments: usize,
) -> Wrapper {
    Wrapper { names, valued, arguments, runs_lines: false }
}

const WRAPPERS: &[Wrapper] = &[
    wrapper(&["if", "then", "else", "do", "while", "until", "exec", "command", "nohup", "setsid"], &[], 0),
    wrapper(&["time", "chronic", "cronic", "run-one"], &["-f", "-o"], 0),
    wrapper(&["sudo", "doas"], &["-u", "--user", "-g", "--group", "-h", "-p", "-C", "-D", "-R", "-T"], 0),
    wrapper(&["env"], &["-u", "--unset", "-C", "--chdir"], 0),
    wrapper(&["nice"], &["-n", "--adjustment"], 0),
    wrapper(&["ionice"], &["-c", "--class", "-n", "--classdata"], 0),
    wrapper(&["stdbuf"], &["-i", "-o", "-e"], 0),
    wrapper(&["systemd-cat"], &["-t", "-p"], 0),
    wrapper(&["run-parts"], &["-a", "-u"], 0),
    wrapper(&["chrt", "taskset"], &[], 1),
    wrapper(&["timeout"], &["-s", "--signal", "-k", "--kill-after"], 1),
    Wrapper {
        runs_lines: true,
        ..wrapper(&["flock"], &["-w", "--wait", "--timeout", "-E", "--conflict-exit-code"], 1)
    },
    Wrapper { runs_lines: true, ..wrapper(&["sh", "bash", "dash", "ksh", "zsh"], &["-o", "-O"], 0) },
    Wrapper { runs_lines: true, ..wrapper(&["su"], &["-s", "--shell", "-g", "--group"], 1) },
    Wrapper { runs_lines: true, ..wrapper(&["runuser"], &["-u", "--user", "-s", "-g", "-l", "-"], 0) },
    // Interpreters: the name of the script is more useful.
    wrapper(&["php", "java"], &["-d", "-c", "-cp", "-classpath"], 0),
    wrapper(&["python", "python2", "python3", "perl", "ruby", "node"], &[], 0),
];

/// Returns the name of the program without path and extension, and that name with its subcommands: `artisan` and
/// `artisan-queue-prune` for `nice php /srv/artisan queue:prune --all`. Returns `None` if no valid character is left.
pub(super) fn from_command(command: &str) -> Option<(String, String)> {
    let plain =
        |letter: char| if letter.is_ascii_alphanumeric() || ".-_".contains(letter) { letter } else { '-' };
    let name = |text: &str| {
        let name: String = text.to_lowercase().chars().map(plain).take(MAX_LENGTH).collect();
        Some(name.trim_matches(['-', '.']).to_owned()).filter(|name| !name.is_empty())
    };
    let words = main_program(command)?;
    name(&words[0]).zip(name(&words.join("-")))
}

/// Returns the first program of a command line that does not only prepare for another one, with its subcommands.
fn main_program(line: &str) -> Option<Vec<String>> {
    let programs: Vec<Vec<String>> =
        simple_commands(line).iter().filter_map(|command| program(command)).collect();
    // The script of `perl -e 'sleep 9'` has spaces.
    let main =
        programs.iter().find(|words| !PREPARATIONS.contains(&words[0].split(' ').next().unwrap_or_default()));
    main.or(programs.first()).cloned()
}

/// Returns the arguments that say what a program does: its first plain words, or the host of its URL.
fn subcommands<'a>(program: &str, arguments: impl Iterator<Item = &'a str>) -> Vec<String> {
    let mut arguments = arguments.filter(|word| !SWITCHES.contains(word));
    if matches!(program, "curl" | "wget") {
        let url =
            arguments.find_map(|word| word.strip_prefix("https://").or_else(|| word.strip_prefix("http://")));
        let host = url.and_then(|url| url.split(['/', '?']).next()?.rsplit('@').next()?.split(':').next());
        return host.map(str::to_owned).into_iter().collect();
    }
    // Words with digits or capitals could be tokens or passwords, which must not end up in a name.
    let is_plain = |word: &&str| {
        word.len() <= MAX_ARGUMENT_LENGTH
            && word.starts_with(|letter: char| letter.is_ascii_lowercase())
            && word.bytes().all(|byte| byte.is_ascii_lowercase() || b":._-".contains(&byte))
    };
    arguments.take_while(is_plain).take(MAX_ARGUMENTS).map(|word| base_name(word).to_owned()).collect()
}

/// Splits a command line at `&`, `|`, `;` and line breaks outside of quotes.
fn simple_commands(line: &str) -> Vec<String> {
    let mut commands = vec![String::new()];
    let (mut quote, mut is_escaped) = (None, false);
    for letter in line.chars() {
        let command = commands.last_mut().expect("commands is never empty");
        // `2>&1` is a redirection.
        let ends = "&|;\n".contains(letter) && !command.ends_with('>');
        if ends && quote.is_none() && !is_escaped {
            commands.push(String::new());
            continue;
        }
        command.push(letter);
        match quote {
            _ if is_escaped => {}
            None if matches!(letter, '"' | '\'') => quote = Some(letter),
            Some(open) if open == letter => quote = None,
            _ => {}
        }
        is_escaped = letter == '\\' && !is_escaped && quote != Some('\'');
    }
    commands
}

/// Returns the program of a command, without the programs that only run it, and its subcommands.
fn program(command: &str) -> Option<Vec<String>> {
    let words =
        split_words(command).unwrap_or_else(|_| command.split_whitespace().map(str::to_owned).collect());
    let mut words = words.iter().map(String::as_str).peekable();
    let mut last = None;
    while let Some(word) = words.next() {
        let name = base_name(word);
        if name.is_empty() || is_assignment(word) {
            continue;
        }
        let Some(wrapper) = WRAPPERS.iter().find(|wrapper| wrapper.names.contains(&name)) else {
            return Some([vec![name.to_owned()], subcommands(name, words)].concat());
        };
        last = Some(vec![name.to_owned()]);
        let mut arguments = wrapper.arguments;
        while let Some(word) = words.next_if(|word| word.starts_with('-') || arguments > 0) {
            if wrapper.runs_lines && is_line_option(word) {
                return words.next().and_then(main_program).or(last);
            }
            if wrapper.valued.contains(&word) {
                words.next();
            } else if !word.starts_with('-') {
                arguments -= 1;
            }
        }
    }
    last
}

/// Returns true for `-c`, also together with other letters as in `bash -lc`.
fn is_line_option(word: &str) -> bool {
    word == "--command" || (!word.starts_with("--") && word.ends_with('c'))
}

fn is_assignment(word: &str) -> bool {
    word.split_once('=').is_some_and(|(name, _)| !name.is_empty() && !name.contains('/'))
}

/// Returns the last segment of a path, without parentheses, quotes that are not closed, and extension.
fn base_name(word: &str) -> &str {
    let word = word.trim_matches(['"', '\'', '(', ')', '{', '}', '`', '!']);
    let base = word.trim_end_matches('/').rsplit('/').next().unwrap_or_default();
    EXTENSIONS.iter().find_map(|ending| base.strip_suffix(ending)).unwrap_or(base)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_schedule_is_named_after_the_meaningful_words_of_its_command() {
        for (command, name) in [
            ("/usr/local/bin/backup.sh --full", Some("backup")),
            ("cd /srv/app && ./bin/rotate >> log 2>&1", Some("rotate")),
            ("cd /srv/app 2>&1; rotate", Some("rotate")),
            (
                "test -x /usr/sbin/anacron || ( cd / && run-parts --report /etc/cron.daily )",
                Some("cron.daily"),
            ),
            ("if [ -x /opt/y ]; then /opt/y; fi", Some("y")),
            ("[ \"$(date +%d)\" = 01 ] && (close-month)", Some("close-month")),
            ("/usr/bin/php -d memory_limit=1G /var/www/artisan queue:prune -n", Some("artisan-queue-prune")),
            ("test -x a && perl -e 'sleep int(rand(9))' && certbot -q renew", Some("certbot-renew")),
            ("python3 manage.py clearsessions > /dev/null", Some("manage-clearsessions")),
            ("curl -fsS https://ann:pw@shop.example:8443/hook/abc?key=x", Some("curl-shop.example")),
            ("redis-cli -a hunter save", Some("redis-cli")),
            ("notify s3cr3t now", Some("notify")),
            ("LANG=C TZ=UTC report", Some("report")),
            ("cd /srv", Some("cd")),
            ("python3", Some("python3")),
            ("größe", Some("gr--e")),
            ("echo \"not closed", Some("echo")),
            ("'' ;", None),
        ] {
            assert_eq!(from_command(command).map(|it| it.1).as_deref(), name, "{command}");
        }
    }

    #[test]
    fn programs_that_only_run_another_one_are_skipped() {
        for command in [
            "sudo -u app /opt/y",
            "sudo -n --user app -g www /opt/y.sh",
            "su - app -c '/opt/y now'",
            "su app -c /opt/y",
            "runuser -u app -- /opt/y",
            "env -i A=b /opt/y",
            "nice -n 19 ionice -c idle /opt/Y.py",
            "nice -19 ionice -c2 -n7 y",
            "flock -n /tmp/job timeout -k 5 300s y a b",
            "flock /tmp/job -c 'y; z'",
            "timeout -s KILL 5m chronic y",
            "cronic y",
            "/bin/sh -c 'y old'",
            "bash -lc \"cd /srv && exec ./y\"",
            "sudo sh -c \"su app -c 'y z'\"",
            "bash -x -o pipefail /opt/y.sh",
            "python3 -m y",
        ] {
            assert_eq!(from_command(command).map(|it| it.0).as_deref(), Some("y"), "{command}");
        }
    }
}
