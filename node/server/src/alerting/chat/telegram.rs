//! Messages for the method `sendMessage` of the Telegram Bot API, in its subset of HTML.

use campanile_api::notify::NotifyMessage;
use serde_json::json;
use url::Url;

use super::{Content, Encoder, Request, Span, encoded, inert, replace_parameters, without_links};

/// Telegram ignores the formatting after this many tags, and would then find links and mentions in a job's text.
const MAX_ENTITIES: usize = 100;

/// Measures in UTF-16 code units. This includes the tags, although Telegram does not count them.
struct Telegram;

impl Encoder for Telegram {
    const MAX_SIZE: usize = 4_096;

    fn line_size(line: &[Span]) -> usize {
        let entities = line.iter().filter(|span| !matches!(span, Span::Text(_))).count();
        let length = encoded(line, encode).encode_utf16().count() + 1;
        length.max(entities * Self::MAX_SIZE.div_ceil(MAX_ENTITIES))
    }
}

pub(super) fn request(mut url: Url, message: &NotifyMessage) -> Result<Request, String> {
    let (chat, thread) = chat(&url)?;
    replace_parameters(&mut url, &["chat_id", "message_thread_id", "text", "parse_mode"], None);
    let mut body = json!({
        "chat_id": chat,
        "text": Content::new::<Telegram>(message).text(encode),
        "parse_mode": "HTML",
        "link_preview_options": { "is_disabled": true },
    });
    if let Some(thread) = thread {
        body["message_thread_id"] = thread.into();
    }
    Ok(Request { url: url.into(), body, permanent: &[400, 401, 403, 404] })
}

/// Returns the chat that a URL names, and the topic in it.
pub(super) fn chat(url: &Url) -> Result<(String, Option<i64>), String> {
    let parameter =
        |name: &str| url.query_pairs().find(|(key, _)| key == name).map(|(_, it)| it.into_owned());
    let has_method = url.path().to_ascii_lowercase().ends_with("/sendmessage");
    let (true, Some(chat)) = (has_method, parameter("chat_id").filter(|id| !id.is_empty())) else {
        return Err("a Telegram URL needs a method and a chat: end it with /sendMessage?chat_id=ID".into());
    };
    match parameter("message_thread_id").map(|id| id.parse::<i64>()).transpose() {
        Ok(thread) => Ok((chat, thread)),
        Err(_) => Err("message_thread_id in a Telegram URL must be the number of a topic".into()),
    }
}

fn encode(span: &Span) -> String {
    match span {
        Span::Heading(text) => format!("<b>{}</b>", escape(&without_links(text))),
        Span::Text(text) => escape(&inert(text)),
        Span::Quote(text) | Span::Command(text) => format!("<code>{}</code>", escape(text)),
        Span::Output(text) => format!("<pre>{}</pre>", escape(text)),
        Span::Link { label, url } => {
            format!("<a href=\"{}\">{label}</a>", escape(url).replace('"', "&quot;"))
        }
    }
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}
