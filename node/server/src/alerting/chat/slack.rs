//! Messages for Slack incoming webhooks. Mattermost and Rocket.Chat show only their `text`.

use campanile_api::notify::NotifyMessage;
use campanile_core::model::attempt::tail;
use serde_json::{Value, json};
use url::Url;

use super::{Content, Encoder, Line, Request, Span, encoded, json_len};

/// Maximum length of a text block. Slack rejects messages with longer ones.
const MAX_BLOCK: usize = 3_000;
/// Maximum length of the output in a block, in bytes after escaping.
const MAX_OUTPUT: usize = 1_500;
/// The bytes of JSON around the text of a block.
const BLOCK_BYTES: usize = 70;

/// Measures in bytes of JSON.
struct Slack;

impl Encoder for Slack {
    /// Slack refuses a message of about 13,000, which leaves enough for the footer.
    const MAX_SIZE: usize = 11_500;
    const MAX_DETAILED: usize = 7_000;
    const MAX_PART: usize = 4_000;
    const OVERHEAD: usize = BLOCK_BYTES * (Self::MAX_SIZE / MAX_BLOCK + 2);
    /// Slack and Mattermost decode a code span differently.
    const ALTERED: &'static [&'static str] = &["`", "&", "<", ">", "@", "]("];

    fn line_size(line: &[Span]) -> usize {
        json_len(&encoded(line, encode))
    }

    fn paragraph_size(lines: &[Line]) -> usize {
        blocks(lines).iter().map(|text| BLOCK_BYTES + json_len(shortened(text))).sum()
    }

    fn room(_footer: &[Span]) -> usize {
        Self::MAX_SIZE
    }
}

pub(super) fn request(url: Url, message: &NotifyMessage) -> Request {
    let content = Content::new::<Slack>(message);
    let texts: Vec<String> = content.paragraphs.iter().flat_map(|lines| blocks(lines)).collect();
    let footer = encoded(&content.footer, encode);
    let section = |text: &String| json!({ "type": "section", "text": markup(shortened(text)) });
    let context = json!({ "type": "context", "elements": [markup(&footer)] });
    let blocks: Vec<Value> = texts.iter().map(section).chain([context]).collect();
    let text = match url.host_str() {
        // Slack shows `text` only in notifications.
        Some("hooks.slack.com" | "hooks.slack-gov.com") => escape(&message.subject),
        _ => format!("{}\n{footer}", texts.join("\n")),
    };
    Request {
        url: url.into(),
        body: json!({ "text": text, "blocks": blocks }),
        permanent: &[400, 403, 404, 410],
    }
}

/// Returns a text in which Slack looks for no mentions and links by itself.
fn markup(text: &str) -> Value {
    json!({ "type": "mrkdwn", "text": text, "verbatim": true })
}

/// Joins lines to texts that fit into a block.
fn blocks(lines: &[Line]) -> Vec<String> {
    let mut blocks: Vec<String> = Vec::new();
    for line in lines.iter().map(|line| encoded(line, encode)) {
        match blocks.last_mut().filter(|block| block.len() + line.len() < MAX_BLOCK) {
            Some(block) => *block += &format!("\n{line}"),
            None => blocks.push(line),
        }
    }
    blocks
}

fn encode(span: &Span) -> String {
    match span {
        Span::Heading(text) => format!("*{}*", escape(text)),
        Span::Text(text) => escape(text),
        Span::Quote(text) | Span::Command(text) => format!("`{}`", escape(&text.replace('`', "'"))),
        // Three backticks would end the block.
        Span::Output(text) => format!("```\n{}\n```", tail(&escape(&text.replace("```", "'''")), MAX_OUTPUT)),
        Span::Link { label, url } => format!("<{url}|{label}>"),
    }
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

    fn body(url: &str, message: &NotifyMessage) -> Value {
        request(Url::parse(url).expect("a URL"), message).body
    }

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
            text: String::new(),
            events: Vec::new(),
            more: 0,
            notes: vec!["é".repeat(2_000)],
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
