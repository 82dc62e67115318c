//! Tests the help, its examples, and the commands that hints name.

use std::path::Path;

use crate::cli_support::{cli, cli_at_terminal, shell_words};

/// Returns the words of each command, starting with none for the first help.
fn commands() -> Vec<Vec<String>> {
    let (mut all, mut open) = (Vec::new(), vec![(Vec::new(), campanile_cli::command())]);
    while let Some((words, command)) = open.pop() {
        let children = command.get_subcommands();
        open.extend(
            children
                .map(|child| ([words.clone(), vec![child.get_name().to_owned()]].concat(), child.clone())),
        );
        all.push(words);
    }
    all
}

fn with_flag<'a>(words: &'a [String], flag: &'a str) -> Vec<&'a str> {
    words.iter().map(String::as_str).chain([flag]).collect()
}

#[test]
#[ignore = "slow"]
fn each_help_fits_80_columns_and_loses_no_word() {
    let words_of =
        |text: &str| text.split_whitespace().filter(|word| *word != "\\").collect::<Vec<_>>().join(" ");
    for command in commands() {
        let args = with_flag(&command, "--help");
        let shown = cli_at_terminal(&args, 80, "").out;
        let wide: Vec<&str> = shown.lines().filter(|line| line.chars().count() > 80).collect();
        assert!(wide.is_empty(), "{command:?}: {wide:#?}");
        assert_eq!(words_of(&shown), words_of(&cli(&args).out));
    }
}

#[test]
fn the_first_help_has_a_dozen_commands_and_says_how_to_list_the_others() {
    let help = cli(&["--help"]).out;
    let (commands, _) = help.split_once("`campanile --help-all`").unwrap();
    assert_eq!(commands.lines().filter(|line| line.starts_with("  ")).count(), 12, "{help}");
    assert!(help.contains("Examples:") && help.contains("manual"), "{help}");
    assert_eq!((cli(&[]).err, cli(&["help"]).out), (help.clone(), help));
}

#[test]
fn the_help_of_each_command_names_its_section_of_the_manual() {
    for command in campanile_cli::command().get_subcommands().filter(|it| !it.is_hide_set()) {
        let help = cli(&[command.get_name(), "--help"]).out;
        assert!(help.contains("on any node: /docs/"), "{help}");
    }
}

#[test]
fn the_full_help_has_each_command_in_one_short_group_and_one_line() {
    let help = cli(&["--help-all"]).out;
    let groups: Vec<&str> =
        help.split("\n\n").skip(2).take_while(|group| !group.starts_with("Global")).collect();
    assert!(groups.iter().all(|group| group.lines().count() <= 10), "{help}");
    let lines: Vec<&str> = groups.iter().flat_map(|group| group.lines().skip(1)).collect();
    assert!(lines.iter().all(|line| line.len() <= 80), "{help}");
    let mut listed: Vec<&str> = lines.iter().filter_map(|line| line.split_whitespace().next()).collect();
    let root = campanile_cli::command();
    let mut all: Vec<&str> =
        root.get_subcommands().filter(|it| !it.is_hide_set()).map(|it| it.get_name()).collect();
    listed.sort_unstable();
    all.sort_unstable();
    assert_eq!(listed, all);
}

#[test]
fn global_options_stand_only_in_the_first_help() {
    let (first, freeze) = (cli(&["--help"]).out, cli(&["freeze", "put", "--help"]).out);
    for option in ["--endpoint", "--token-file", "--timeout", "--output", "--utc"] {
        assert!(first.contains(option) && !freeze.contains(option), "{option}");
    }
    assert!(
        freeze.contains("campanile freeze put upgrade") && freeze.contains("`campanile --help`"),
        "{freeze}"
    );
}

#[test]
fn each_example_is_a_valid_command() {
    let helps: Vec<String> =
        commands().iter().map(|command| cli(&with_flag(command, "--help")).out).collect();
    let blocks = helps.iter().filter_map(|help| help.split_once("Examples:\n")?.1.split("\n\n").next());
    let examples = blocks.flat_map(str::lines).flat_map(|line| line.split(" | "));
    let examples: Vec<&str> = examples.map(str::trim).filter(|line| line.starts_with("campanile ")).collect();
    assert!(examples.len() > 50, "{examples:?}");
    for example in examples {
        let words = shell_words(example.split(" > ").next().unwrap());
        if let Err(error) = campanile_cli::command().try_get_matches_from(words) {
            panic!("{example}: {error}");
        }
    }
}

fn sources(directory: &Path, texts: &mut Vec<String>) {
    for path in std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            sources(&path, texts);
        } else if path.extension().is_some_and(|ending| ending == "rs") {
            texts.push(std::fs::read_to_string(path).unwrap());
        }
    }
}

#[test]
fn each_command_in_a_hint_exists_with_its_flags() {
    let (mut texts, mut root) = (Vec::new(), campanile_cli::command());
    for part in ["cli", "server", "api", "archive", "process"] {
        sources(&Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name(part).join("src"), &mut texts);
    }
    root.build();
    let hints = texts.iter().flat_map(|text| text.split("`campanile ").skip(1));
    let is_wrong = |hint: &&str| {
        let mut command = &root;
        hint.split_whitespace().take_while(|word| !["|", "--"].contains(word)).any(|word| {
            if let Some(flag) = word.strip_prefix("--") {
                return command.get_arguments().all(|known| known.get_long() != flag.split('=').next());
            }
            let is_name = word.starts_with(|first: char| first.is_ascii_lowercase());
            let inner = command.find_subcommand(word);
            let is_unknown = is_name && inner.is_none() && command.is_subcommand_required_set();
            command = inner.unwrap_or(command);
            is_unknown
        })
    };
    // A placeholder can stand for a subcommand.
    let hints = hints
        .filter_map(|rest| rest.split(['`', '"']).next())
        .filter(|hint| !hint.starts_with('{') && !hint.contains('…'));
    assert_eq!(hints.filter(is_wrong).collect::<Vec<_>>(), [""; 0]);
}

#[test]
fn the_short_help_of_create_and_edit_has_ten_flags_and_names_the_long_one() {
    let flags = |help: &str| help.lines().filter(|line| line.starts_with("      --")).count();
    for command in ["create", "edit"] {
        let [short, long] = ["-h", "--help"].map(|flag| cli(&["schedule", command, flag]).out);
        assert!(flags(&short) == 10 && short.contains(&format!("schedule {command} --help`")), "{short}");
        assert!(flags(&long) > 45 && long.contains("--exclude-weekends"), "{long}");
    }
}

#[test]
fn rare_commands_are_hidden_but_have_their_help() {
    for words in [["schedule", "put"].as_slice(), &["schedule", "watermark"]] {
        let (name, parent) = words.split_last().unwrap();
        assert!(!cli(&[parent, &["--help"]].concat()).out.contains(&format!("\n  {name} ")), "{name}");
        assert!(cli(&[words, &["--help"]].concat()).out.contains(&format!("campanile {}", words.join(" "))));
    }
}

#[test]
fn freezes_and_silences_each_have_their_own_help() {
    assert!(cli(&["freeze", "ls", "--help"]).out.starts_with("List freezes"));
    let silence = cli(&["silence", "put", "--help"]).out;
    assert!(silence.starts_with("Create or update a silence") && !silence.contains("freeze"), "{silence}");
}

#[test]
fn the_help_of_the_worker_has_each_variable_of_a_command() {
    let help = cli(&["worker", "--help"]).out;
    for variable in campanile_cli::ENV_VARIABLES {
        assert!(help.contains(&format!("\n  {} ", variable.name)), "{help}");
    }
}
