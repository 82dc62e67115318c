//! Plain text notifications for ntfy, which takes JSON only at its root URL, with the topic in the body.

use campanile_api::notify::NotifyMessage;
use serde_json::json;
use url::Url;

use super::{Content, Encoder, Request, Span, encoded, inert, json_len, without_links};
use crate::history::text::{printable, shortened};

/// Maximum length of a title, in characters. ntfy takes 1 KB.
const MAX_TITLE: usize = 250;
/// Maximum length of a topic.
const MAX_TOPIC: usize = 64;

/// Measures in bytes of JSON, because ntfy also limits the whole request, to 8 KiB.
struct Ntfy;

impl Encoder for Ntfy {
    /// From 4,096 bytes on, ntfy turns a message into an attachment, or refuses it.
    const MAX_SIZE: usize = 4_095;

    fn line_size(line: &[Span]) -> usize {
        json_len(&encoded(line, encode))
    }
}

pub(super) fn request(mut url: Url, message: &NotifyMessage) -> Result<Request, String> {
    let (root, topic) = topic(&url)?;
    url.set_path(&root);
    // ntfy decodes a title like the header of an e-mail, in which `=?` starts encoded text.
    let title = without_links(&printable(&message.subject)).replace("=?", "=\u{200b}?");
    let text = Content::new::<Ntfy>(message).text(encode);
    let mut body = json!({ "topic": topic, "title": shortened(&title, MAX_TITLE), "message": text });
    if let Some(dashboard) = &message.url {
        body["click"] = dashboard.as_str().into();
    }
    Ok(Request { url: url.into(), body, permanent: &[400, 401, 403, 404, 413] })
}

/// Splits the path of a URL into the root of the server and the topic.
pub(super) fn topic(url: &Url) -> Result<(String, String), String> {
    let (root, topic) = url.path().trim_end_matches('/').rsplit_once('/').unwrap_or_default();
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '-' | '_');
    if topic.is_empty() || topic.len() > MAX_TOPIC || !topic.chars().all(is_allowed) {
        return Err(format!(
            "an ntfy URL needs a topic: end its path with up to {MAX_TOPIC} letters, digits, - and _"
        ));
    }
    Ok((format!("{root}/"), topic.to_owned()))
}

fn encode(span: &Span) -> String {
    match span {
        // The title has it.
        Span::Heading(_) => String::new(),
        Span::Text(text) => inert(text),
        Span::Quote(text) => without_links(&printable(text)),
        Span::Output(text) => format!("> {}", without_links(text).replace('\n', "\n> ")),
        Span::Command(text) => text.clone(),
        Span::Link { label, url } => format!("{label}: {url}"),
    }
}
