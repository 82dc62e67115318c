//! The command lines that alerts and incidents advise. Each touches only the incident that it is advised for.

pub(super) use campanile_api::advice::{pause_worker, resume_worker};
use campanile_api::notify::NotifyEvent;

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

pub(super) fn pause_failing_worker(event: &NotifyEvent) -> Option<String> {
    Some(pause_worker(event.failing_worker.as_ref()?, event.worker_queue.as_deref()))
}

pub(super) fn logs(id: impl std::fmt::Display) -> String {
    format!("campanile logs {id}")
}

pub(super) fn rerun_firing(id: &str) -> String {
    format!("campanile firing rerun {id}")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::process::Command;

    use campanile_testkit::seed::Seed;

    use super::*;
    use crate::alerting::message::tests::sample;
    use crate::alerting::{ClusterInfo, chat, layout, pagerduty};

    /// Returns a command as each channel shows it, unless the channel leaves it out.
    fn as_shown(command: &str) -> Vec<String> {
        let mut message = sample([("a/x", "failed", 1)]);
        message.events[0].next = vec![command.to_owned()];
        let page = pagerduty::payload(&ClusterInfo { name: "c".into(), url: None }, &message.events, false);
        let chat = chat::request("https://chat.example.com", &message).unwrap().body;
        let mut shown = vec![page["custom_details"]["commands"][0].as_str().unwrap().to_owned()];
        let mail = layout::text(&message);
        shown.extend(mail.lines().filter(|line| line.starts_with("campanile worker")).map(str::to_owned));
        assert_eq!(shown.len(), 2, "{mail}");
        for text in [&chat["text"], &chat["blocks"][0]["text"]["text"]].map(|text| text.as_str().unwrap()) {
            // A code span ends at the next backtick, and a browser collapses its spaces.
            let span = text.split('`').find(|span| span.starts_with("campanile worker"));
            assert!(span.is_some() || text.contains("cannot be shown here"), "{text}");
            shown.extend(span.map(|span| span.split_whitespace().collect::<Vec<_>>().join(" ")));
        }
        shown
    }

    #[test]
    fn a_shell_gets_exactly_the_advised_arguments_from_every_channel() {
        let parts = [
            "w",
            "-",
            "/",
            "*",
            "?",
            " ",
            "  ",
            "'",
            "\"",
            "`",
            "\\",
            "$HOME",
            "$(echo x)",
            ";",
            "&",
            "|",
            "<",
            ">",
            "@",
            "](",
            "~",
            "#",
            "!",
            "{a,b}",
            "&amp;",
            "é",
            "\u{a0}",
            "\u{200b}",
            "^",
            "=",
        ];
        let seed = Seed::from_environment();
        let mut rng = seed.rng("names");
        let mut script = String::from("campanile() { printf '[%s]' \"$@\"; echo; }\n");
        let mut expected = Vec::new();
        for _ in 0..300 {
            let name: String = (0..=rng.below(5)).map(|_| rng.pick(&parts)).collect();
            let flags_end = if name.starts_with('-') { "[--]" } else { "" };
            for (verb, command) in
                [("pause", pause_worker(&name, Some("q"))), ("resume", resume_worker(&name, Some("q")))]
            {
                for line in as_shown(&command) {
                    script += &format!("{line}\n");
                    expected.push(format!("[worker][{verb}][--queue=q]{flags_end}[{name}]"));
                }
            }
        }
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("script"), script).unwrap();
        let output = Command::new("sh").arg("script").current_dir(&folder).output().unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stdout).lines().collect::<Vec<_>>(), expected, "{seed}");
        assert!(expected.len() > 1_500, "chat shows most commands: {seed}");
    }

    #[test]
    fn a_rerun_is_limited_to_the_namespace_that_all_schedules_share() {
        assert_eq!(rerun("1f", ["a/x", "a/y"]), "campanile dead-letter rerun --incident 1f --namespace a");
        assert_eq!(rerun("1f", ["a/x", "b/y"]), "campanile dead-letter rerun --incident 1f");
    }
}
