//! Text messages for the incoming webhooks of Google Chat, whose markup has no escape character.

use campanile_api::notify::NotifyMessage;
use serde_json::json;
use url::Url;

use super::{
    Content, Encoder, Request, Span, code_block, code_span, encoded, inert, json_len, without_links,
};

/// Measures in bytes of JSON.
struct GoogleChat;

impl Encoder for GoogleChat {
    /// Google Chat takes 32,000 bytes, but that would fill many screens.
    const MAX_SIZE: usize = 12_000;
    const ALTERED: &'static [&'static str] = &["`", "<"];

    fn line_size(line: &[Span]) -> usize {
        json_len(&encoded(line, encode))
    }
}

pub(super) fn request(url: Url, message: &NotifyMessage) -> Request {
    let body = json!({ "text": Content::new::<GoogleChat>(message).text(encode) });
    Request { url: url.into(), body, permanent: &[400, 401, 403, 404] }
}

fn encode(span: &Span) -> String {
    let text = match span {
        Span::Heading(text) => format!("*{}*", without_markup(&without_links(text))),
        Span::Text(text) => without_markup(&inert(text)),
        Span::Quote(text) => without_links(&code_span(text)),
        Span::Output(text) => without_links(&code_block(text)),
        Span::Command(text) => format!("`{text}`"),
        Span::Link { label, url } => return format!("<{url}|{label}>"),
    };
    // `<users/all>` is a mention, and `<url|text>` a link.
    text.replace('<', "<\u{200b}")
}

/// Replaces the characters that start markup by similar ones. An underscore inside a name starts none.
fn without_markup(text: &str) -> String {
    let mut plain = String::new();
    for letter in text.chars() {
        let is_in_word = plain.ends_with(char::is_alphanumeric);
        plain.push(match letter {
            '*' => '∗',
            '~' => '∼',
            '`' => '\'',
            '_' if !is_in_word => '＿',
            other => other,
        });
    }
    plain
}
