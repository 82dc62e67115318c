//! Adaptive Cards for the Workflows webhooks of Microsoft Teams. All text is in `TextRun`s, which have no Markdown.

use campanile_api::notify::NotifyMessage;
use serde_json::{Value, json};
use url::Url;

use super::{Content, Encoder, Request, Span, inert};
use crate::history::text::printable;

/// Measures in bytes of JSON.
struct Teams;

impl Encoder for Teams {
    /// Teams takes 28 KB. This fits even as UTF-16, because a workflow accepts a request before it posts the card, so
    /// a card that is too large would be lost without an error.
    const MAX_SIZE: usize = 13_000;
    const ALTERED: &'static [&'static str] = &["{{", "<"];

    fn line_size(line: &[Span]) -> usize {
        Value::from(blocks(line)).to_string().len()
    }
}

pub(super) fn request(url: Url, message: &NotifyMessage) -> Request {
    let Content { paragraphs, footer } = Content::new::<Teams>(message);
    let mut elements = Vec::new();
    for lines in paragraphs.into_iter().chain([vec![footer]]) {
        let first = elements.len();
        elements.extend(lines.iter().flat_map(|line| blocks(line)));
        elements[first]["spacing"] = "Medium".into();
    }
    let card =
        json!({ "type": "AdaptiveCard", "version": "1.2", "msteams": { "width": "Full" }, "body": elements });
    let attachment = json!({ "contentType": "application/vnd.microsoft.card.adaptive", "content": card });
    let body = json!({ "type": "message", "attachments": [attachment] });
    Request { url: url.into(), body, permanent: &[400, 401, 403, 404, 410, 413] }
}

/// Returns at least one block. Each line of an output gets its own, because a run has no reliable line break.
fn blocks(line: &[Span]) -> Vec<Value> {
    let block = |runs: Vec<Value>| json!({ "type": "RichTextBlock", "spacing": "None", "inlines": runs });
    match line {
        [Span::Output(text)] => {
            text.split('\n').map(|it| block(vec![run(&Span::Quote(it.into()))])).collect()
        }
        _ => vec![block(line.iter().map(run).collect())],
    }
}

fn run(span: &Span) -> Value {
    match span {
        Span::Heading(text) => json!({ "type": "TextRun", "text": escape(text), "weight": "Bolder" }),
        Span::Text(text) => json!({ "type": "TextRun", "text": escape(text) }),
        Span::Quote(text) | Span::Output(text) => {
            json!({ "type": "TextRun", "text": escape(&printable(text)), "fontType": "Monospace" })
        }
        Span::Command(text) => json!({ "type": "TextRun", "text": text, "fontType": "Monospace" }),
        Span::Link { label, url } => {
            let action = json!({ "type": "Action.OpenUrl", "url": url });
            json!({ "type": "TextRun", "text": label, "color": "Accent", "selectAction": action })
        }
    }
}

/// Splits `<at>`, which is a mention, and `{{DATE()}}`, which Teams evaluates. A run must have a text.
fn escape(text: &str) -> String {
    if text.is_empty() {
        return "\u{a0}".into();
    }
    inert(text).replace('<', "<\u{200b}").replace("{{", "{\u{200b}{\u{200b}")
}
