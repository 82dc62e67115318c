//! Messages for Discord webhooks. The text is in an embed, which holds twice as much as a plain message.

use campanile_api::notify::NotifyMessage;
use serde_json::json;
use url::Url;

use super::{
    Content, Encoder, Request, Span, code_block, code_span, encoded, inert, replace_parameters, without_links,
};

/// Measures in UTF-16 code units, which are never fewer than the characters that Discord counts.
struct Discord;

impl Encoder for Discord {
    const MAX_SIZE: usize = 4_096;
    const ALTERED: &'static [&'static str] = &["`"];

    fn line_size(line: &[Span]) -> usize {
        encoded(line, encode).encode_utf16().count() + 1
    }
}

pub(super) fn request(mut url: Url, message: &NotifyMessage) -> Request {
    // Otherwise Discord also reports a success for a message that it has not saved.
    replace_parameters(&mut url, &["wait"], Some("wait=true"));
    let text = Content::new::<Discord>(message).text(encode);
    let body = json!({ "embeds": [{ "description": text }], "allowed_mentions": { "parse": [] } });
    Request { url: url.into(), body, permanent: &[400, 401, 403, 404] }
}

fn encode(span: &Span) -> String {
    match span {
        Span::Heading(text) => format!("**{}**", escape(&without_links(text))),
        Span::Text(text) => escape(&inert(text)),
        Span::Quote(text) => code_span(text),
        Span::Output(text) => code_block(text),
        Span::Command(text) => format!("`{text}`"),
        Span::Link { label, url } => format!("[{label}]({})", url.replace(')', "%29")),
    }
}

fn escape(text: &str) -> String {
    let mut escaped = String::new();
    // At the start of a line, these begin a heading, a quotation or a list.
    if text.trim_start().starts_with(['#', '>', '-']) {
        escaped.push('\u{200b}');
    }
    for letter in text.chars() {
        if "\\*_~|`[]<".contains(letter) {
            escaped.push('\\');
        }
        escaped.push(letter);
    }
    escaped
}
