//! The help: commands in groups by task, examples, global options in one place, and lines that fit the terminal.

use std::ffi::OsString;

use clap::builder::StyledStr;
use clap::builder::styling::Style;
use clap::{Arg, Args, Command};

use crate::input::args::{Connect, Output};
use crate::terminal::wrap::{indentation, width, wrap, wrap_command};

/// All commands, by task.
const GROUPS: [(&str, &[&str]); 7] = [
    ("Get started", &["demo", "serve", "worker", "import"]),
    ("Define jobs", &["schedule", "timer", "calendar", "secret", "notify"]),
    ("Monitor jobs", &["status", "report", "incident", "agenda", "firing", "logs", "explain", "outage"]),
    ("Pause and rerun jobs", &["freeze", "silence", "queue", "dead-letter", "backfill"]),
    ("Access and teams", &["login", "logout", "whoami", "context", "token", "namespace", "audit"]),
    (
        "Operate a cluster",
        &["init", "config", "cert", "cluster", "health", "backup", "restore", "verify", "ledger"],
    ),
    ("Other", &["completions"]),
];

/// The commands of the first week. `campanile --help` shows only these.
const COMMON: [&str; 12] = [
    "demo", "serve", "worker", "import", "schedule", "secret", "notify", "status", "firing", "logs",
    "explain", "init",
];

/// The sections of the manual, and the commands that each explains.
const SECTIONS: &[(&str, &[&str])] = &[
    ("/docs/getting-started.html", &["demo", "serve"]),
    ("/docs/guides/workers.html", &["worker"]),
    ("/docs/guides/migrate.html", &["import"]),
    ("/docs/guides/manage-schedules.html", &["schedule"]),
    ("/docs/reference/timers.html", &["timer"]),
    ("/docs/reference/schedules.html#share-a-holiday-calendar", &["calendar"]),
    ("/docs/guides/workers.html#where-to-put-a-password-or-an-api-key", &["secret"]),
    ("/docs/guides/health.html#set-up-alerts", &["notify"]),
    ("/docs/guides/health.html#check-the-health-of-your-jobs", &["status"]),
    ("/docs/guides/health.html#see-how-last-week-went", &["report"]),
    ("/docs/reference/alerts.html#incidents", &["incident"]),
    ("/docs/guides/manage-schedules.html#see-what-runs-when", &["agenda"]),
    ("/docs/guides/investigate-a-run.html", &["firing", "explain", "outage"]),
    ("/docs/guides/investigate-a-run.html#read-the-logs-of-a-run", &["logs"]),
    ("/docs/guides/manage-schedules.html#turn-off-all-jobs-for-a-maintenance-window", &["freeze"]),
    ("/docs/guides/manage-schedules.html#mute-alerts-with-a-silence", &["silence"]),
    ("/docs/guides/workers.html#limit-a-queue", &["queue"]),
    ("/docs/reference/delivery.html#dead-letters", &["dead-letter"]),
    ("/docs/guides/investigate-a-run.html#run-a-range-of-past-times", &["backfill"]),
    ("/docs/operations/sign-in.html", &["login", "logout", "whoami", "context"]),
    ("/docs/operations/security.html#give-each-user-a-token", &["token"]),
    ("/docs/reference/quotas.html", &["namespace"]),
    ("/docs/guides/investigate-a-run.html#see-who-changed-something", &["audit"]),
    ("/docs/operations/install.html", &["init"]),
    ("/docs/reference/configuration.html", &["config"]),
    ("/docs/operations/security.html#encrypt-the-traffic", &["cert"]),
    ("/docs/operations/troubleshooting.html#replace-add-or-remove-a-node", &["cluster"]),
    ("/docs/operations/monitoring.html#health-checks", &["health"]),
    ("/docs/operations/backup.html", &["backup", "restore"]),
    ("/docs/guides/investigate-a-run.html#verify-that-no-run-is-missing", &["verify"]),
    ("/docs/guides/investigate-a-run.html#export-the-history", &["ledger"]),
    ("/docs/reference/cli.html#campanile-completions", &["completions"]),
];

const EXIT_CODES: &str = "0 success, 1 failed, 2 usage, 3 not found, 4 conflict, 5 not allowed, 6 no node reachable or \
    no quorum, 7 timed out, 8 a run failed (with --wait), 9 something needs attention (status)";

/// The commands whose `-h` has only [`USUAL_FLAGS`].
const SHORTENED: [&str; 2] = ["schedule create ", "schedule edit "];
/// The flags that most schedules need.
const USUAL_FLAGS: [&str; 10] =
    ["cron", "every", "at", "tz", "command", "url", "queue", "attempt-timeout", "retry", "overlap"];

const HEADING: Style = Style::new().bold().underline();
const LITERAL: Style = Style::new().bold();

/// Maximum number of examples in the help of a command that only has subcommands.
const MAX_GROUP_EXAMPLES: usize = 4;
/// Indentation of a description that moves below its flag, because the terminal is too narrow for both.
const DESCRIPTION_INDENT: usize = 10;

/// Returns the command line with the help that `args` ask for. Only for printing help: it hides the global options, and with
/// `-h` also rare flags.
pub(super) fn add_to(root: Command, args: &[OsString]) -> Command {
    let is_short = args.iter().any(|arg| arg == "-h");
    let first = main_help(&root, args.iter().any(|arg| arg == "--help-all"));
    root.override_help(first)
        .mut_args(hide_global)
        .mut_subcommands(|command| with_examples(command, "", is_short))
}

fn main_help(root: &Command, shows_all: bool) -> StyledStr {
    let about = |command: &Command| command.get_about().map(ToString::to_string).unwrap_or_default();
    let mut text = format!("{}\n\n{HEADING}Usage:{HEADING:#} campanile <COMMAND> [OPTIONS]\n", about(root));
    for (task, names) in GROUPS {
        let shown: Vec<_> = names.iter().filter(|name| shows_all || COMMON.contains(name)).collect();
        if !shown.is_empty() {
            text += &format!("\n{HEADING}{task}:{HEADING:#}\n");
        }
        for command in shown.into_iter().filter_map(|name| root.find_subcommand(name)) {
            // Details follow a semicolon. The help of the command has them.
            let (name, about) = (command.get_name(), about(command));
            let summary = about.split("; ").next().unwrap_or_default();
            text += &format!("  {LITERAL}{name:<11}{LITERAL:#}  {summary}\n");
        }
    }
    if !shows_all {
        text += "\n`campanile --help-all` also lists the commands for timers, pauses, tokens, backups and more.\n";
    }
    text += &format!("\n{}\n", global_options(root).ansi().to_string().trim_end());
    text += &format!("\n{}\n", listed(MAIN_EXAMPLES));
    text += &format!("\n{HEADING}Exit codes:{HEADING:#}\n  {EXIT_CODES}\n");
    text += &format!(
        "\n{HEADING}Learn more:{HEADING:#}\n  `campanile help COMMAND` has the flags and examples of a command.\n  \
         `campanile --version` prints the version.\n  Every node serves the manual, as at http://localhost:7700/docs/.\n"
    );
    text.into()
}

fn global_options(root: &Command) -> StyledStr {
    let options = Output::augment_args(Connect::augment_args(Command::new("campanile")));
    let options = options.args(root.get_arguments().filter(|it| it.is_global_set()).cloned());
    let options = options.disable_help_flag(true);
    let heading = "Global options, after a command that calls a cluster";
    let options = options.mut_args(|option| option.hide_env_values(true).help_heading(heading));
    options.help_template("{all-args}").render_help()
}

fn hide_global(option: Arg) -> Arg {
    if option.is_global_set() { option.hide(true) } else { option }
}

fn hide_rare(option: Arg) -> Arg {
    if option.get_long().is_some_and(|long| !USUAL_FLAGS.contains(&long)) {
        option.hide(true)
    } else {
        option
    }
}

/// Adds the examples to a command and its subcommands. `parent` has the words before its name, each with a space.
fn with_examples(command: Command, parent: &str, is_short: bool) -> Command {
    let path = format!("{parent}{} ", command.get_name());
    let mut examples: Vec<&str> =
        EXAMPLES.iter().copied().filter(|example| format!("{example} ").starts_with(&path)).collect();
    if command.has_subcommands() {
        examples.dedup_by_key(|example| example[path.len()..].split(' ').next().map(str::to_owned));
        examples.truncate(MAX_GROUP_EXAMPLES);
    }
    let is_shortened = is_short && SHORTENED.contains(&path.as_str());
    let command = if is_shortened { command.mut_args(hide_rare) } else { command };
    let top_level = path.split(' ').next().unwrap_or_default();
    let section = SECTIONS.iter().find(|(_, commands)| commands.contains(&top_level));
    let parts = [
        (!examples.is_empty()).then(|| listed(&examples)),
        command.get_after_help().map(ToString::to_string),
        is_shortened.then(|| format!("All flags: `campanile {path}--help`")),
        section.map(|(section, _)| format!("Manual, on any node: {section}")),
        Some("Global options and exit codes: `campanile --help`".to_owned()),
    ];
    let after = parts.into_iter().flatten().collect::<Vec<_>>().join("\n\n");
    command
        .after_help(after)
        .mut_args(hide_global)
        .mut_subcommands(|child| with_examples(child, &path, is_short))
}

fn listed(examples: &[&str]) -> String {
    let lines = examples.iter().map(|example| format!("\n  campanile {example}"));
    format!("{HEADING}Examples:{HEADING:#}{}", lines.collect::<String>())
}

/// Wraps a help or a usage error to `columns`.
pub(super) fn fit(text: &str, columns: usize) -> String {
    let mut lines: Vec<String> = Vec::new();
    for line in text.lines() {
        // The lines of a paragraph are joined before they are wrapped again.
        match lines.last_mut().filter(|last| width(last) > columns && is_prose(last) && is_prose(line)) {
            Some(last) => *last += &format!(" {line}"),
            None => lines.push(line.to_owned()),
        }
    }
    lines.iter().map(|line| fit_line(line, columns) + "\n").collect()
}

fn is_prose(line: &str) -> bool {
    !line.is_empty() && indentation(line) == 0
}

fn fit_line(line: &str, columns: usize) -> String {
    let start = indentation(line);
    if width(line) <= columns {
        return line.to_owned();
    }
    if start > 0 && ["campanile ", "echo "].iter().any(|program| line[start..].starts_with(program)) {
        return wrap_command(line, columns);
    }
    // Two spaces separate a flag or a command from its description.
    let Some(gap) = line[start..].rfind("  ").map(|gap| start + gap + 2) else {
        return wrap(line, columns, if line.contains("Usage:") { "Usage: ".len() } else { start });
    };
    let (term, description) = line.split_at(gap);
    if width(term) <= columns / 2 {
        return wrap(line, columns, width(term));
    }
    format!(
        "{}\n{}",
        term.trim_end(),
        wrap(&format!("{:DESCRIPTION_INDENT$}{description}", ""), columns, DESCRIPTION_INDENT)
    )
}

/// The examples in `campanile --help`.
const MAIN_EXAMPLES: &[&str] = &[
    "serve --dev --worker",
    "schedule create hello --every 10s --command 'echo hello'",
    "logs hello --follow",
    "status",
];

/// The examples, without `campanile`. Each appears in the help of the command that it starts with.
const EXAMPLES: &[&str] = &[
    "status",
    "status --namespace shop",
    "incident ls",
    "incident dismiss 3f9c01d27ab4",
    "schedule ls",
    "schedule ls --status unhealthy -o wide",
    "schedule create backup --cron '0 3 * * *' --tz Europe/Berlin --command /opt/backup.sh",
    "schedule create sync --every 15m --retry 3 -- /opt/sync --full",
    "schedule create report --cron '0 8 * * 1-5' --tz Europe/Berlin --url https://example.com/report",
    "schedule trigger shop/report --wait",
    "schedule apply -f schedules/",
    "schedule apply -f schedules/ --prune --label source=git",
    "schedule diff -f schedules/",
    "schedule get shop/report",
    "schedule get shop/report --as-of -1h -o yaml | campanile schedule apply -f -",
    "schedule edit shop/report --cron '0 9 * * 1-5'",
    "schedule edit shop/report",
    "schedule rm shop/report",
    "schedule rm --state finished --dry-run",
    "schedule pause shop/report --until tomorrow --note 'database upgrade'",
    "schedule resume shop/report --catch-up",
    "schedule backfill shop/report --from -7d --dry-run",
    "schedule next shop/report --count 3",
    "schedule put -f report.yaml",
    "schedule last-success shop/report --set 2027-01-01",
    "timer set shop/remind order-777 --in 20m --payload '{\"order\": 777}'",
    "timer ls shop/remind --prefix order-",
    "timer get shop/remind order-777",
    "timer get order-777",
    "timer cancel shop/remind order-777",
    "report",
    "report --from -30d --namespace shop",
    "agenda",
    "agenda --from 22:00 --until 06:00 --namespace shop",
    "agenda -f schedules/",
    "calendar put holidays -f holidays.ics",
    "firing ls --state failed --from -1d",
    "firing ls --schedule shop/report -o wide",
    "firing get shop/report",
    "firing rerun shop/report --wait",
    "firing cancel --schedule shop/report --dry-run",
    "logs shop/report --tail 20",
    "logs shop/report --follow",
    "explain shop/report --at 02:30",
    "explain '0 8 * * 1-5' --tz Europe/Berlin",
    "dead-letter ls --namespace shop",
    "dead-letter rerun --schedule shop/report --from -1d",
    "dead-letter discard --schedule shop/report",
    "freeze put upgrade --namespace shop --from 22:00 --for 4h",
    "freeze rm upgrade",
    "silence put repair --namespace shop --for 2h",
    "queue ls",
    "queue pause default --note 'disk is full'",
    "queue resume default",
    "worker --queue batch --concurrency 4",
    "worker ls --queue batch",
    "import crontab /etc/crontab --system > schedules.yaml",
    "secret put shop.password --from-file password.txt",
    "token create ci --scope write --namespace shop --expires 90d > ci.token",
    "audit ls --from -1d",
    "login --context production --endpoint https://cron.example.com",
    "context use production",
    "init node1.example node2.example node3.example --dir prod",
    "serve --dev --worker",
    "serve --config node.toml",
    "cluster status",
    "backup cluster.campanile",
    "restore cluster.campanile --verify-only",
    "restore cluster.campanile --data /var/lib/campanile/data --hold",
];
