//! Every command and flag of the previous release still exists, with its aliases, short form, variable, values and default.

use std::collections::BTreeSet;

use crate::compat::frozen::{self, List};

#[test]
fn no_command_or_flag_was_removed_and_none_became_required() {
    frozen::assert_still_offered(&breaks(&frozen::PREVIOUS.list("command-line.txt"), &current()));
}

fn breaks(released: &List, current: &List) -> Vec<String> {
    let mut breaks = frozen::removed(released, current);
    for (name, properties) in current.iter().filter(|(name, _)| !released.contains_key(*name)) {
        let is_of_old_command =
            name.rsplit_once(' ').is_some_and(|(command, _)| released.contains_key(command));
        if is_of_old_command && properties.contains("argument") && !properties.contains("optional") {
            breaks.push(format!("`{name}` is new and required"));
        }
    }
    breaks
}

/// Lists the commands and their arguments, including hidden ones. A positional argument is named by its position.
fn current() -> List {
    let mut root = campanile_cli::command();
    root.build();
    let mut list = List::new();
    let mut open = vec![("campanile".to_owned(), &root)];
    while let Some((name, command)) = open.pop() {
        for argument in command.get_arguments().filter(|argument| argument.get_id() != "help") {
            let values = argument.get_num_args().unwrap();
            let repeats = values.max_values() > 1 || format!("{:?}", argument.get_action()) == "Append";
            let mut properties = words([
                ("argument", true),
                ("optional", !argument.is_required_set()),
                ("with-value", values.takes_values()),
                ("without-value", values.min_values() == 0),
                ("repeats", repeats),
            ]);
            properties.extend(argument.get_short().map(|short| format!("-{short}")));
            properties.extend(argument.get_env().map(|variable| format!("env={}", variable.display())));
            properties
                .extend(argument.get_value_delimiter().map(|delimiter| format!("delimiter={delimiter}")));
            if values.takes_values() {
                let names = argument.get_possible_values();
                let names = names.iter().flat_map(|value| value.get_name_and_aliases());
                properties.extend(names.map(|value| format!("value={value}")));
                let defaults = argument.get_default_values().iter();
                properties
                    .extend(defaults.map(|value| format!("default={}", value.display()).replace(' ', "%20")));
            }
            let longs = argument.get_long().into_iter().chain(argument.get_all_aliases().unwrap_or_default());
            let position = argument.get_index().map(|index| format!("<{index}>"));
            for label in longs.map(|long| format!("--{long}")).chain(position) {
                list.insert(format!("{name} {label}"), properties.clone());
            }
        }
        let children = command.get_subcommands().filter(|child| child.get_name() != "help");
        open.extend(children.map(|child| (format!("{name} {}", child.get_name()), child)));
        let mut properties = words([("runs", !command.is_subcommand_required_set())]);
        properties.extend(command.get_all_aliases().map(|alias| format!("alias={alias}")));
        list.insert(name, properties);
    }
    list
}

fn words<const N: usize>(candidates: [(&str, bool); N]) -> BTreeSet<String> {
    candidates.into_iter().filter(|(_, holds)| *holds).map(|(word, _)| word.to_owned()).collect()
}
