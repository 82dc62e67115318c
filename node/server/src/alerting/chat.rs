//! Writes alerts for chat services, which share the channel `slack` and are told apart by their URLs.
//!
//! This module decides what a message shows, as lines of [`Span`]s that fit into the service's size limit. Each
//! submodule has the markup, the limits and the JSON of one service.

mod discord;
mod google_chat;
mod ntfy;
mod slack;
mod teams;
mod telegram;
#[cfg(test)]
mod tests;

use campanile_api::notify::NotifyMessage;
use campanile_core::model::attempt::tail;
use serde_json::Value;
use url::Url;

use super::incident_url;
use super::layout::{self, DETAILED, Section};
use crate::history::text::{printable, shortened};

/// Maximum number of sections with output.
const WITH_OUTPUT: usize = 3;

/// A POST request with a JSON body.
pub(super) struct Request {
    pub(super) url: String,
    pub(super) body: Value,
    /// The statuses that a retry cannot fix.
    pub(super) permanent: &'static [u16],
}

/// Returns the request that delivers a message to the service at `url`. Fails like [`check`], or if `url` is no URL.
pub(super) fn request(url: &str, message: &NotifyMessage) -> Result<Request, String> {
    check(url)?;
    let mut url = Url::parse(url).map_err(|error| error.to_string())?;
    let service = Service::of(&url);
    url.set_fragment(None);
    match service {
        Service::Slack => Ok(slack::request(url, message)),
        Service::Teams => Ok(teams::request(url, message)),
        Service::Discord => Ok(discord::request(url, message)),
        Service::GoogleChat => Ok(google_chat::request(url, message)),
        Service::Telegram => telegram::request(url, message),
        Service::Ntfy => ntfy::request(url, message),
    }
}

/// Fails if a URL belongs to a known service, but lacks a part. The error leaves out the URL, which is a credential.
pub(crate) fn check(url: &str) -> Result<(), String> {
    let Ok(url) = Url::parse(url) else { return Ok(()) };
    match Service::of(&url) {
        Service::Telegram => telegram::chat(&url).map(drop),
        Service::Ntfy => ntfy::topic(&url).map(drop),
        Service::Slack | Service::Teams | Service::Discord | Service::GoogleChat => Ok(()),
    }
}

/// Returns the wait that Discord or Telegram asks for in the body of a response, in whole seconds.
pub(super) fn retry_after(response_body: &str) -> Option<String> {
    let body: Value = serde_json::from_str(response_body).ok()?;
    let seconds = body["retry_after"].as_f64().or(body["parameters"]["retry_after"].as_f64())?;
    Some((seconds.ceil() as u32).to_string())
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Service {
    Slack,
    Teams,
    Discord,
    Telegram,
    GoogleChat,
    Ntfy,
}

impl Service {
    /// Returns the service that the fragment of a URL names, or else its host.
    fn of(url: &Url) -> Self {
        let host = format!(".{}", url.host_str().unwrap_or_default());
        let service = match url.fragment() {
            Some("slack") => Self::Slack,
            Some("teams") => Self::Teams,
            Some("discord") => Self::Discord,
            Some("telegram") => Self::Telegram,
            Some("google-chat") => Self::GoogleChat,
            Some("ntfy") => Self::Ntfy,
            _ if host.ends_with(".api.powerplatform.com") || host.ends_with(".logic.azure.com") => {
                Self::Teams
            }
            _ if host.ends_with(".discord.com") || host.ends_with(".discordapp.com") => Self::Discord,
            _ if host == ".api.telegram.org" => Self::Telegram,
            _ if host == ".chat.googleapis.com" => Self::GoogleChat,
            _ if host.starts_with(".ntfy.") => Self::Ntfy,
            _ => Self::Slack,
        };
        let imitates_slack = service == Self::Discord && url.path().trim_end_matches('/').ends_with("/slack");
        if imitates_slack { Self::Slack } else { service }
    }
}

/// A part of a line, not yet escaped.
#[derive(Clone)]
enum Span {
    /// The subject, which can quote an error.
    Heading(String),
    /// Our own words, with the names that users have chosen.
    Text(String),
    /// Any text of a job, such as its error or its description.
    Quote(String),
    /// The lines that a job has printed. They are alone in their [`Line`].
    Output(String),
    /// A command line without any of [`Encoder::ALTERED`]. A reader must be able to copy it.
    Command(String),
    Link {
        label: String,
        url: String,
    },
}

type Line = Vec<Span>;

/// What the layout needs to know about a service. All sizes are in the unit of `line_size`.
trait Encoder {
    const MAX_SIZE: usize;
    /// Further sections have only their headline once a message has this size.
    const MAX_DETAILED: usize = Self::MAX_SIZE * 3 / 5;
    /// Maximum size of one line, of one output, and of the schedules of one section.
    const MAX_PART: usize = Self::MAX_SIZE / 3;
    /// Maximum size that a paragraph adds to that of its lines.
    const OVERHEAD: usize = 2;
    /// What the service cannot show unchanged in a command.
    const ALTERED: &'static [&'static str] = &[];

    /// Returns the size of an encoded line, with its line break.
    fn line_size(line: &[Span]) -> usize;

    fn paragraph_size(lines: &[Line]) -> usize {
        Self::OVERHEAD + lines.iter().map(|line| Self::line_size(line)).sum::<usize>()
    }

    /// Returns the size that is left for the paragraphs before this footer.
    fn room(footer: &[Span]) -> usize {
        Self::MAX_SIZE.saturating_sub(Self::line_size(footer))
    }
}

/// What a message shows. No paragraph is empty.
struct Content {
    paragraphs: Vec<Vec<Line>>,
    footer: Line,
}

impl Content {
    /// Returns as much of a message as fits: details for the first sections, headlines for the next, and the notes.
    fn new<E: Encoder>(message: &NotifyMessage) -> Self {
        let sections = layout::sections(message);
        let room = E::room(&footer(message, u64::MAX));
        let size = |all: &[Vec<Line>]| all.iter().map(|lines| E::paragraph_size(lines)).sum::<usize>();
        let mut paragraphs = Vec::new();
        if sections.len() != 1 || !message.notes.is_empty() {
            let subject = printable(&message.subject);
            paragraphs.push(vec![fitted::<E>(|max| vec![Span::Heading(shortened(&subject, max))])]);
        }

        // The events leave some room, because the first note can say what kind of message this is.
        let first_notes = notes::<E>(message, E::MAX_PART);
        let reserved = if first_notes.is_empty() { 0 } else { E::OVERHEAD + E::paragraph_size(&first_notes) };
        let for_events = room.saturating_sub(reserved);
        let mut detailed = 0;
        while detailed < DETAILED.min(sections.len()) && size(&paragraphs) < E::MAX_DETAILED {
            // A message of the event `output` has no next steps, and exists only for its output.
            let with_output = detailed < WITH_OUTPUT || sections[detailed].next.is_empty();
            let added = details::<E>(&sections[detailed], with_output, message.url.as_deref());
            if size(&paragraphs) + E::paragraph_size(&added) > for_events {
                break;
            }
            paragraphs.push(added);
            detailed += 1;
        }
        let for_headlines = for_events.saturating_sub(size(&paragraphs) + E::OVERHEAD);
        let headlines = within::<E>(sections[detailed..].iter().map(headline), for_headlines);
        let omitted: usize = sections[detailed + headlines.len()..].iter().map(|it| it.events).sum();
        paragraphs.extend((!headlines.is_empty()).then_some(headlines));

        let last = notes::<E>(message, room.saturating_sub(size(&paragraphs) + E::OVERHEAD));
        paragraphs.extend((!last.is_empty()).then_some(last));
        Self { paragraphs, footer: footer(message, message.more + omitted as u64) }
    }

    /// Returns one text, with an empty line after each paragraph.
    fn text(&self, encode: fn(&Span) -> String) -> String {
        let paragraph =
            |lines: &Vec<Line>| lines.iter().map(|line| encoded(line, encode)).collect::<Vec<_>>().join("\n");
        let all: Vec<String> = self.paragraphs.iter().map(paragraph).collect();
        format!("{}\n\n{}", all.join("\n\n"), encoded(&self.footer, encode)).trim_start().to_owned()
    }
}

fn headline(section: &Section) -> Line {
    let whole = layout::headline(section, |cause| cause);
    match whole.strip_prefix(&format!("{}: ", section.title)) {
        Some(cause) => vec![Span::Text(format!("{}: ", section.title)), Span::Quote(cause.to_owned())],
        None => vec![Span::Text(section.title.clone())],
    }
}

fn details<E: Encoder>(section: &Section, with_output: bool, dashboard: Option<&str>) -> Vec<Line> {
    let mut lines = vec![headline(section)];
    lines.extend(section.facts.iter().map(|(label, value)| {
        fitted::<E>(|max| vec![Span::Text(format!("{label}: ")), Span::Quote(shortened(value, max))])
    }));
    let member = |name: &String| vec![Span::Text("• ".into()), Span::Quote(name.clone())];
    let members = within::<E>(section.members.iter().map(member), E::MAX_PART);
    let omitted = section.members.len() - members.len();
    lines.extend(members);
    lines.extend((omitted > 0).then(|| vec![Span::Text(format!("and {omitted} more"))]));
    lines.extend(section.incident.iter().map(|id| match dashboard {
        Some(url) => vec![Span::Link { label: format!("Open incident {id}"), url: incident_url(url, id) }],
        None => vec![Span::Command(format!("campanile incident get {id}"))],
    }));
    if with_output && let Some(output) = &section.output {
        lines.push(fitted::<E>(|max| vec![Span::Output(tail(output, max).to_owned())]));
    }
    lines.extend(section.next.iter().map(|command| advised::<E>(command, section.incident.is_some())));
    lines
}

/// Returns an advised command. If the service would change it, says where it is instead, because a change can end its
/// quoting.
fn advised<E: Encoder>(command: &str, has_incident: bool) -> Line {
    let has_plain_spaces = command.split_whitespace().eq(command.split(' '));
    if has_plain_spaces && !E::ALTERED.iter().any(|part| command.contains(*part)) {
        return vec![Span::Command(command.to_owned())];
    }
    let place = if has_incident {
        Span::Text("the incident".into())
    } else {
        Span::Command("campanile status".into())
    };
    vec![Span::Text("A command cannot be shown here; see ".into()), place, Span::Text(".".into())]
}

/// Returns the first notes that fit into `room`, and a line that counts the others.
fn notes<E: Encoder>(message: &NotifyMessage, room: usize) -> Vec<Line> {
    let notes: Vec<String> =
        message.notes.iter().map(|it| printable(it)).filter(|it| !it.is_empty()).collect();
    let more = |count: usize| {
        vec![Span::Text(format!("and {count} more line{}", if count == 1 { "" } else { "s" }))]
    };
    let all = notes.iter().map(|note| fitted::<E>(|max| vec![Span::Text(shortened(note, max))]));
    let mut lines = within::<E>(all.clone(), room);
    if lines.len() < notes.len() {
        lines = within::<E>(all, room.saturating_sub(E::line_size(&more(notes.len()))));
        lines.push(more(notes.len() - lines.len()));
    }
    lines
}

/// Returns the last line, which counts the events that are left out.
fn footer(message: &NotifyMessage, more: u64) -> Line {
    let more = if more > 0 { format!("and {more} more · ") } else { String::new() };
    let mut line = vec![Span::Text(format!("{more}Campanile cluster {}", message.cluster))];
    if let Some(url) = &message.url {
        line.extend([Span::Text(" · ".into()), Span::Link { label: "open".into(), url: url.clone() }]);
    }
    line
}

/// Returns the first lines that fit into `room`.
fn within<E: Encoder>(lines: impl Iterator<Item = Line>, room: usize) -> Vec<Line> {
    let mut fitting = Vec::new();
    let mut size = 0;
    for line in lines {
        size += E::line_size(&line);
        if size > room {
            break;
        }
        fitting.push(line);
    }
    fitting
}

/// Returns a line that fits into a part after escaping. `cut` returns the line with a text of at most the given length.
fn fitted<E: Encoder>(cut: impl Fn(usize) -> Line) -> Line {
    let mut max = E::MAX_PART;
    loop {
        let line = cut(max);
        if max == 0 || E::line_size(&line) <= E::MAX_PART {
            return line;
        }
        max = max * 9 / 10;
    }
}

fn encoded(line: &[Span], encode: fn(&Span) -> String) -> String {
    line.iter().map(encode).collect()
}

fn json_len(text: &str) -> usize {
    Value::from(text).to_string().len()
}

/// Splits mentions and URLs with an invisible character, because services look for them in plain text too.
fn inert(text: &str) -> String {
    text.replace('@', "@\u{200b}").replace("://", ":\u{200b}//")
}

/// Like [`inert`], and also splits bare domains. This is not for names, which readers copy and which can have dots.
fn without_links(text: &str) -> String {
    let mut split = String::new();
    for letter in inert(text).chars() {
        if letter.is_alphabetic() && split.ends_with('.') {
            split.push('\u{200b}');
        }
        split.push(letter);
    }
    split
}

/// Returns a code span in one line. It is never empty, because two backticks would start a longer span.
fn code_span(text: &str) -> String {
    let text = printable(text).replace('`', "'");
    format!("`{}`", if text.is_empty() { " " } else { text.as_str() })
}

fn code_block(text: &str) -> String {
    format!("```\n{}\n```", text.replace('`', "'"))
}

/// Replaces the parameters with these names in the query of a URL by `added`.
fn replace_parameters(url: &mut Url, names: &[&str], added: Option<&str>) {
    let is_kept =
        |pair: &&str| !pair.is_empty() && !names.contains(&pair.split('=').next().unwrap_or_default());
    let pairs: Vec<&str> = url.query().unwrap_or_default().split('&').filter(is_kept).chain(added).collect();
    let query = pairs.join("&");
    url.set_query((!query.is_empty()).then_some(query.as_str()));
}
