//! Messages in the format of Slack incoming webhooks. Mattermost and Rocket.Chat show only their `text`.

use campanile_api::notify::NotifyMessage;
use serde_json::{Value, json};

use super::incident_url;
use super::layout::{self, DETAILED, Section};

/// Maximum length of a text block. Slack rejects messages with longer ones.
const MAX_BLOCK: usize = 3_000;
/// Maximum length of the output in a block, in bytes after escaping.
const MAX_OUTPUT: usize = 1_500;
/// Maximum number of sections with output.
const WITH_OUTPUT: usize = 3;
/// Further sections have only their headline once a message has this many bytes.
const DETAILED_BYTES: usize = 7_000;
/// Maximum size of the blocks before the footer, in bytes of JSON. Slack refuses a message of about 13,000.
const MAX_BYTES: usize = 11_500;
/// The bytes of JSON around the text of a block.
const BLOCK_BYTES: usize = 70;
/// The bytes of JSON that the schedules of one section can take.
const MEMBER_BYTES: usize = 4_000;

/// Returns the body of a request to `url`. Slack shows `text` only in notifications.
pub(super) fn body(url: &str, message: &NotifyMessage) -> Value {
    let (parts, mut sections) = (layout::sections(message), Vec::new());
    if parts.len() != 1 {
        sections.push(format!("*{}*", escape(&message.subject)));
    }
    if message.events.is_empty() {
        // A test message. Its footer is added below.
        sections.push(escape(message.text.trim_end_matches(&layout::footer(message)).trim_end()));
    }
    let mut detailed = 0;
    while detailed < DETAILED.min(parts.len()) && size(&sections) < DETAILED_BYTES {
        // A message of the event `output` has no next steps, and exists only for its output.
        let with_output = detailed < WITH_OUTPUT || parts[detailed].next.is_empty();
        let added = blocks(details(&parts[detailed], with_output, message.url.as_deref()));
        if size(&sections) + size(&added) > MAX_BYTES {
            break;
        }
        sections.extend(added);
        detailed += 1;
    }
    let room = MAX_BYTES.saturating_sub(size(&sections) + BLOCK_BYTES * (MAX_BYTES / MAX_BLOCK + 2));
    let headlines = within(parts[detailed..].iter().map(headline), room);
    let omitted: usize = parts[detailed + headlines.len()..].iter().map(|section| section.events).sum();
    sections.extend(blocks(headlines));
    let mut footer = format!("Campanile cluster {}", escape(&message.cluster));
    let more = message.more + omitted as u64;
    if more > 0 {
        footer = format!("and {more} more · {footer}");
    }
    if let Some(url) = &message.url {
        footer += &format!(" · <{url}|open>");
    }
    let section = |text: &String| json!({ "type": "section", "text": markup(shortened(text)) });
    let blocks =
        sections.iter().map(section).chain([json!({ "type": "context", "elements": [markup(&footer)] })]);
    let text = match url.starts_with("https://hooks.slack.com/")
        || url.starts_with("https://hooks.slack-gov.com/")
    {
        true => escape(&message.subject),
        false => format!("{}\n{footer}", sections.join("\n")),
    };
    json!({ "text": text, "blocks": blocks.collect::<Vec<_>>() })
}

/// Returns the bytes of JSON that these texts take as blocks.
fn size(blocks: &[String]) -> usize {
    blocks.iter().map(|text| BLOCK_BYTES + json_len(shortened(text))).sum()
}

fn json_len(text: &str) -> usize {
    Value::from(text).to_string().len()
}

/// Returns the first lines that fit into this many bytes of JSON.
fn within(lines: impl Iterator<Item = String>, max_bytes: usize) -> Vec<String> {
    let mut fitting = Vec::new();
    let mut bytes = 0;
    for line in lines {
        bytes += json_len(&line);
        if bytes > max_bytes {
            break;
        }
        fitting.push(line);
    }
    fitting
}

/// Returns a text in which Slack looks for no mentions and links by itself.
fn markup(text: &str) -> Value {
    json!({ "type": "mrkdwn", "text": text, "verbatim": true })
}

/// Joins lines to texts that fit into a block.
fn blocks(lines: impl IntoIterator<Item = String>) -> Vec<String> {
    let mut blocks: Vec<String> = Vec::new();
    for line in lines {
        match blocks.last_mut().filter(|block| block.len() + line.len() < MAX_BLOCK) {
            Some(block) => *block += &format!("\n{line}"),
            None => blocks.push(line),
        }
    }
    blocks
}

fn headline(section: &Section) -> String {
    escape(&layout::headline(section, |cause| code(&cause)))
}

fn details(section: &Section, with_output: bool, dashboard: Option<&str>) -> Vec<String> {
    let mut lines = vec![headline(section)];
    lines.extend(section.facts.iter().map(|(label, value)| escape(&format!("{label}: {}", code(value)))));
    let members =
        within(section.members.iter().map(|member| escape(&format!("• {}", code(member)))), MEMBER_BYTES);
    let omitted = section.members.len() - members.len();
    lines.extend(members);
    lines.extend((omitted > 0).then(|| format!("and {omitted} more")));
    lines.extend(section.incident.iter().map(|id| match dashboard {
        Some(url) => format!("<{}|Open incident {id}>", incident_url(url, id)),
        None => code(&format!("campanile incident get {id}")),
    }));
    if with_output && let Some(output) = &section.output {
        // Three backticks would end the block.
        let output = escape(&output.replace("```", "'''"));
        lines.push(format!("```\n{}\n```", campanile_core::model::attempt::tail(&output, MAX_OUTPUT)));
    }
    lines.extend(section.next.iter().map(|command| advised(command, section.incident.is_some())));
    lines
}

/// Returns an advised command as a code span. If that would change it, says where it is instead: a change can end its
/// quoting, and Slack and Mattermost decode a code span differently.
fn advised(command: &str, has_incident: bool) -> String {
    let span = format!("`{command}`");
    let has_plain_spaces = command.split_whitespace().eq(command.split(' '));
    if escape(&code(command)) == span && has_plain_spaces {
        return span;
    }
    let place = if has_incident { "the incident" } else { "`campanile status`" };
    format!("A command cannot be shown here; see {place}.")
}

/// Returns a code span, in which Markdown has no effect.
fn code(text: &str) -> String {
    format!("`{}`", text.replace('`', "'"))
}

/// Escapes the characters that start links and mentions. Mattermost finds `@channel` and `[text](url)` in any text,
/// unless an invisible character splits them.
fn escape(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
        .replace('@', "@\u{200b}")
        .replace("](", "]\u{200b}(")
}

fn shortened(text: &str) -> &str {
    let end = text.char_indices().map(|(at, _)| at).take_while(|at| *at < MAX_BLOCK).last().unwrap_or(0);
    if text.len() <= MAX_BLOCK { text } else { &text[..end] }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::alerting::ClusterInfo;
    use crate::alerting::message::test_message;
    use crate::alerting::message::tests::sample;

    #[test]
    fn a_test_message_has_one_footer() {
        let cluster = ClusterInfo { name: "c".into(), url: None };
        let message = test_message(&cluster, "a/b", campanile_core::primitives::time::Timestamp::EPOCH);
        let expected = "*Test message for a/b*\nFailed runs are reported here.\nCampanile cluster c";
        assert_eq!(body("https://chat.example.com", &message)["text"], expected);
    }

    #[test]
    fn a_schedule_name_cannot_mention_people_or_exceed_a_block() {
        let message = NotifyMessage {
            id: "1".into(),
            cluster: "c".into(),
            url: None,
            subject: "<!channel> & @here".into(),
            text: "é".repeat(2_000),
            events: Vec::new(),
            more: 0,
        };
        let body = body("https://hooks.slack.com/services/x", &message);
        assert_eq!(body["text"], "&lt;!channel&gt; &amp; @\u{200b}here");
        assert_eq!(body["blocks"][0]["text"]["verbatim"], true);
        let text = body["blocks"][1]["text"]["text"].as_str().unwrap_or_default();
        assert!((2_990..=3_000).contains(&text.len()), "{}", text.len());
    }

    #[test]
    fn output_that_grows_by_escaping_keeps_its_end_and_the_message_stays_short() {
        let mut message = sample((0..12).map(|n| (format!("a/{n}"), "failed", 1)));
        for event in &mut message.events {
            event.output = Some("<td></td>\n".repeat(200) + "the end");
        }
        let blocks = body("https://hooks.slack.com/services/x", &message)["blocks"].to_string();
        assert_eq!((blocks.matches("the end\\n```").count(), blocks.matches("```").count()), (3, 6));
        assert!(blocks.len() < 13_000, "{}", blocks.len());
    }

    #[test]
    fn a_large_message_stays_within_the_limit_and_counts_what_it_leaves_out() {
        let name = |n: usize| format!("namespace/{}-{n}.", "x".repeat(150));
        for incident in [None, Some("1f".to_owned())] {
            let mut message = sample((0..100).map(|n| (name(n), "failed", 1)));
            for event in &mut message.events {
                event.incident = incident.clone();
                event.error = Some("\"<é>\" ".repeat(30));
            }
            let blocks = body("https://hooks.slack.com/services/x", &message)["blocks"].to_string();
            let shown = (0..100).filter(|n| blocks.contains(&name(*n))).count();
            assert!(blocks.len() <= 12_000 && shown > 5, "{} bytes for {shown}", blocks.len());
            assert!(blocks.contains(&format!("and {} more", 100 - shown)), "{shown}: {blocks}");
        }
    }

    #[test]
    fn the_error_of_a_job_is_not_markdown() {
        let mut message = sample([("a/x", "failed", 1)]);
        message.events[0].reason = Some("[reset](https://example.invalid) `*now*`".into());
        let text = body("https://chat.example.com/hooks/x", &message)["text"].clone();
        let expected = ": `[reset]\u{200b}(https://example.invalid) '*now*'`\n";
        assert!(text.as_str().is_some_and(|text| text.contains(expected)), "{text}");
    }

    #[test]
    fn each_listed_event_is_in_a_block_and_in_the_text_for_mattermost() {
        let name = |n: usize| format!("namespace/a-schedule-with-a-long-name-{n}");
        let message = sample((0..100).map(|n| (name(n), "failed", 1)));
        let body = body("https://chat.example.com/hooks/x", &message);
        for shown in [body["blocks"].to_string(), body["text"].to_string()] {
            assert!((0..100).all(|n| shown.contains(&format!("{} failed", name(n)))), "{shown}");
        }
    }
}
