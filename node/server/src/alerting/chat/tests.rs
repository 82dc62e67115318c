//! Sends messages to a strict receiver for each service. The receivers follow the services' documentation, and must not
//! use the encoders. Each panics at what its service would refuse, or would show as markup, a mention or a foreign link.
#![allow(clippy::unwrap_used, clippy::print_stderr)]

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::process::Command;

use campanile_api::notify::NotifyMessage;
use campanile_testkit::ports::free_address;
use campanile_testkit::process::Process;
use campanile_testkit::seed::{Rng, Seed};
use campanile_testkit::wait::blocking;
use regex::Regex;
use serde_json::Value;
use url::Url;

use super::{Request, Service, check, request, retry_after};
use crate::alerting::message::tests::sample;

const TEAMS: &str = "https://a.b.environment.api.powerplatform.com/powerautomate/automations/direct/workflows/1/triggers/manual/paths/invoke?sp=%2Ftriggers&sig=s";
const DISCORD: &str = "https://discord.com/api/webhooks/1/token?wait=false&thread_id=2";
const TELEGRAM: &str = "https://api.telegram.org/bot1:token/sendMessage?chat_id=-100&message_thread_id=7";
const GOOGLE_CHAT: &str = "https://chat.googleapis.com/v1/spaces/A/messages?key=k&token=t%3D";
const NTFY: &str = "https://ntfy.sh/alerts?auth=a";

/// Checks a request, and returns the text that a reader sees.
type Receiver = fn(&Request) -> String;

const RECEIVERS: [(&str, Receiver); 5] =
    [(TEAMS, teams), (DISCORD, discord), (TELEGRAM, telegram), (GOOGLE_CHAT, google_chat), (NTFY, ntfy)];

/// What jobs print, separated by commas.
const HOSTILE: &str = "@everyone,@someone,<@1>,<users/all>,<at>Ann</at>,https://evil.example/a,[a](https://evil.example),\
    <https://evil.example|a>,<a href=\"tg://user?id=1\">,</code>,</pre>,&,&lt;,`,``,```,*,**,_, _a_ ,~~,||,\\,\",# ,> ,\
    {{DATE(2026-01-01T00:00:00Z)}},{{{,=?UTF-8?B?aGk=?=,\n,\n\n,\t,\r,\0,\u{1b}[31m,é,😀,漢, ,word";

fn teams(request: &Request) -> String {
    assert_eq!(request.url, TEAMS);
    let body = &request.body;
    assert!(2 * utf16(&body.to_string()) <= 28_000);
    has_only(body, &["type", "attachments"]);
    assert_eq!((text(&body["type"]), list(&body["attachments"]).len()), ("message", 1));
    assert_eq!(body["attachments"][0]["contentType"], "application/vnd.microsoft.card.adaptive");
    let card = &body["attachments"][0]["content"];
    has_only(card, &["$schema", "type", "version", "body", "msteams"]);
    // A mention would be in `entities`.
    has_only(&card["msteams"], &["width"]);
    assert_eq!((text(&card["type"]), text(&card["version"])), ("AdaptiveCard", "1.2"));
    let mut shown = String::new();
    for block in list(&card["body"]) {
        // A `TextBlock` would have Markdown.
        assert_eq!(block["type"], "RichTextBlock");
        has_only(block, &["type", "inlines", "spacing"]);
        for run in list(&block["inlines"]) {
            has_only(run, &["type", "text", "weight", "fontType", "color", "selectAction"]);
            assert!(run["type"] == "TextRun" && !text(&run["text"]).is_empty(), "{run}");
            if let Some(action) = run.get("selectAction") {
                assert_eq!(action["type"], "Action.OpenUrl");
                assert!(text(&action["url"]).starts_with("https://jobs.example"));
            }
            shown += text(&run["text"]);
        }
        shown.push('\n');
    }
    lacks(&shown, &["<at>", "{{DATE(", "{{TIME(", "https://"]);
    shown
}

fn discord(request: &Request) -> String {
    assert_eq!(request.url, "https://discord.com/api/webhooks/1/token?thread_id=2&wait=true");
    let body = &request.body;
    has_only(body, &["embeds", "allowed_mentions"]);
    has_only(&body["allowed_mentions"], &["parse"]);
    assert_eq!((list(&body["allowed_mentions"]["parse"]).len(), list(&body["embeds"]).len()), (0, 1));
    has_only(&body["embeds"][0], &["description"]);
    let description = text(&body["embeds"][0]["description"]);
    assert!((1..=4_096).contains(&description.chars().count()));
    let markup = r"\\[[:punct:]]|```\n[^`]*\n```|`[^`\n]+`|\[[\w ]+\]\(https://jobs\.example[^)]*\)";
    let plain = replaced(&replaced(description, markup, "x"), r"\A\*\*(.+)\*\*", "x$1");
    lacks(&plain, &["`", "*", "_", "~", "|", "[", "<", "\\", "://", "@every", "\n#", "\n>", "\n-"]);
    description.to_owned()
}

fn telegram(request: &Request) -> String {
    assert_eq!(request.url, "https://api.telegram.org/bot1:token/sendMessage");
    let body = &request.body;
    has_only(body, &["chat_id", "message_thread_id", "text", "parse_mode", "link_preview_options"]);
    assert!(body["chat_id"] == "-100" && body["message_thread_id"] == 7 && body["parse_mode"] == "HTML");
    assert_eq!(body["link_preview_options"]["is_disabled"], true);
    let html = text(&body["text"]);
    assert!(html.matches("</").count() <= 100);
    // Telegram finds links and mentions everywhere but in code.
    let without_code = replaced(html, "<code>[^<>]*</code>|<pre>[^<>]*</pre>", "");
    let plain =
        replaced(&without_code, r#"<b>([^<>]*)</b>|<a href="https://jobs\.example[^"]*">[^<>]*</a>"#, "$1");
    lacks(&plain, &["<", ">", "://", "@every", "@some"]);
    lacks(&replaced(html, "&(lt|gt|amp|quot);", ""), &["&"]);
    let shown = replaced(html, "<[^>]*>", "").replace("&lt;", "<").replace("&gt;", ">").replace("&amp;", "&");
    assert!((1..=4_096).contains(&utf16(&shown)));
    shown
}

fn google_chat(request: &Request) -> String {
    assert_eq!(request.url, GOOGLE_CHAT);
    has_only(&request.body, &["text"]);
    assert!(request.body.to_string().len() <= 32_000);
    let shown = replaced(text(&request.body["text"]), r"<https://jobs\.example[^|]*\|([\w ]+)>", "$1");
    lacks(&shown, &["<users/", "<http", "://"]);
    let plain = replaced(&replaced(&shown, r"```\n[^`]*\n```|`[^`\n]+`", "x"), r"\A\*(.+)\*", "$1");
    lacks(&plain, &["`", "*", "~", " _", "\n_"]);
    shown
}

fn ntfy(request: &Request) -> String {
    assert_eq!(request.url, "https://ntfy.sh/?auth=a");
    let body = &request.body;
    // Without the field `markdown`, the message is plain text.
    has_only(body, &["topic", "title", "message", "click"]);
    assert_eq!(body["topic"], "alerts");
    let title = text(&body["title"]);
    let message = text(&body["message"]);
    assert!(title.len() <= 1_024 && (1..4_096).contains(&message.len()) && body.to_string().len() < 8_192);
    lacks(title, &["=?", "\n"]);
    let shown = format!("{title}\n{message}");
    lacks(&shown.replace("https://jobs.example", ""), &["://"]);
    shown
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

fn list(value: &Value) -> &[Value] {
    value.as_array().unwrap()
}

fn utf16(text: &str) -> usize {
    text.encode_utf16().count()
}

fn replaced(text: &str, pattern: &str, by: &str) -> String {
    Regex::new(pattern).unwrap().replace_all(text, by).into_owned()
}

#[track_caller]
fn has_only(object: &Value, fields: &[&str]) {
    assert!(object.as_object().unwrap().keys().all(|key| fields.contains(&key.as_str())), "{object}");
}

#[track_caller]
fn lacks(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(!text.contains(*part), "{part:?} is in {text}");
    }
}

fn hostile_text(rng: &mut Rng) -> String {
    let parts: Vec<&str> = HOSTILE.split(',').collect();
    let count = rng.pick(&[0, 1, 3, 10, 40, 600]);
    if rng.one_in(4) {
        rng.pick(&parts).repeat(count)
    } else {
        (0..count).map(|_| rng.pick(&parts)).collect()
    }
}

fn hostile_message(rng: &mut Rng) -> NotifyMessage {
    let count = rng.pick(&[0, 1, 2, 12, 100]);
    let mut message = sample((0..count).map(|n: u32| (format!("a/job{n}x"), "failed", 1)));
    message.subject = format!("failed: {}", hostile_text(rng));
    message.notes = (0..rng.pick(&[0, 0, 1, 40])).map(|_| hostile_text(rng)).collect();
    message.url = message.url.take().filter(|_| rng.percent(80));
    let incidents = rng.pick(&[1, 3, 1_000]);
    for event in &mut message.events {
        event.incident = Some(rng.below(incidents).to_string());
        event.error = Some(hostile_text(rng));
        event.description = Some(hostile_text(rng));
        event.command = Some(hostile_text(rng));
        event.output = Some(hostile_text(rng));
    }
    message
}

#[test]
fn each_service_accepts_hostile_messages_and_shows_them_as_text() {
    let mut rng = Seed::from_environment().rng("messages");
    for _ in 0..40 {
        let message = hostile_message(&mut rng);
        for (url, receive) in RECEIVERS {
            assert!(receive(&request(url, &message).unwrap()).contains("Campanile cluster c"));
        }
    }
}

#[test]
fn each_service_shows_the_error_the_end_of_the_output_and_the_command() {
    let mut message = sample([("a/x", "failed", 1)]);
    message.events[0].error = Some("exit code 1".into());
    message.events[0].output = Some("<td>é</td>\n".repeat(2_000) + "the end");
    message.events[0].next = vec!["campanile schedule get a/b_c.d".into()];
    for (url, receive) in RECEIVERS {
        let shown = receive(&request(url, &message).unwrap());
        for part in ["a/x failed", "exit code 1", "the end", "campanile schedule get a/b_c.d"] {
            assert!(shown.contains(part), "{part} is not in {shown}");
        }
    }
}

#[test]
fn a_large_reminder_keeps_its_subject_and_first_note_and_counts_what_it_leaves_out() {
    let mut message = sample((0..100).map(|n| (format!("a/job{n}{}", "x".repeat(150)), "failed", 1)));
    message.subject = "Still open".into();
    message.notes = (0..40).map(|n| format!("note{n} {}", "y".repeat(200))).collect();
    message.more = 5;
    for (url, receive) in RECEIVERS {
        let shown = receive(&request(url, &message).unwrap());
        let events = (0..100).filter(|n| shown.contains(&format!("a/job{n}x"))).count();
        let notes = (0..40).filter(|n| shown.contains(&format!("note{n} "))).count();
        assert!(events > 0 && notes > 0 && shown.contains("Still open"), "{shown}");
        assert!(shown.contains(&format!("and {} more · ", 105 - events)), "{shown}");
        assert!(shown.contains(&format!("and {} more lines", 40 - notes)), "{shown}");
    }
}

#[test]
fn the_fragment_or_the_host_selects_the_service() {
    for (url, service) in [
        ("https://prod-1.westus.logic.azure.com:443/workflows/1", Service::Teams),
        ("https://canary.discord.com/api/webhooks/1/t", Service::Discord),
        ("https://discord.com/api/webhooks/1/t/slack?wait=true", Service::Slack),
        ("https://notdiscord.com/api/webhooks/1/t", Service::Slack),
        ("https://ntfy.example.com/a", Service::Ntfy),
        ("https://ntfy.example.com/a#slack", Service::Slack),
        ("https://proxy.example/a#teams", Service::Teams),
        ("https://proxy.example/a#discord", Service::Discord),
        ("https://proxy.example/sendMessage?chat_id=1#telegram", Service::Telegram),
        ("https://proxy.example/a#google-chat", Service::GoogleChat),
        ("https://proxy.example/a#ntfy", Service::Ntfy),
        ("https://proxy.example/a#other", Service::Slack),
    ] {
        assert_eq!(Service::of(&Url::parse(url).unwrap()), service, "{url}");
        lacks(&request(url, &sample([("a/x", "failed", 1)])).unwrap().url, &["#"]);
    }
}

#[test]
fn an_incomplete_url_is_refused_without_being_repeated() {
    for (url, remedy) in [
        ("https://api.telegram.org/botsecret/sendMessage", "chat_id"),
        ("https://api.telegram.org/botsecret?chat_id=1", "/sendMessage"),
        ("https://api.telegram.org/botsecret/sendMessage?chat_id=1&message_thread_id=x", "number"),
        ("https://ntfy.sh/?auth=secret", "topic"),
        ("https://ntfy.sh/secret.topic", "topic"),
    ] {
        let error = check(url).unwrap_err();
        assert!(error.contains(remedy) && !error.contains("secret"), "{error}");
    }
}

#[test]
fn a_wait_in_a_response_is_rounded_up_to_seconds() {
    assert_eq!(retry_after(r#"{"retry_after": 0.3, "global": false}"#).as_deref(), Some("1"));
    assert_eq!(retry_after(r#"{"ok":false,"parameters":{"retry_after":14}}"#).as_deref(), Some("14"));
    for body in ["", "rate_limited", "[]", r#"{"retry_after":"soon"}"#] {
        assert_eq!(retry_after(body), None);
    }
}

#[test]
fn a_real_ntfy_server_publishes_hostile_messages_unchanged() {
    if !Command::new("ntfy").args(["serve", "--help"]).output().is_ok_and(|it| it.status.success()) {
        return eprintln!("NOT TESTED: needs the server ntfy");
    }
    let address = free_address();
    let listen = format!("--listen-http={address}");
    let _server =
        Process::silent(Command::new("ntfy").args(["serve", "--config=/dev/null", listen.as_str()]));
    blocking::until(|| TcpStream::connect(address).is_ok());
    let mut rng = Seed::from_environment().rng("messages");
    // The server allows a burst of 60 requests.
    for _ in 0..30 {
        let sent = request(&format!("http://{address}/alerts#ntfy"), &hostile_message(&mut rng)).unwrap();
        assert_eq!(sent.url, format!("http://{address}/"));
        let published = post(address, &sent.body.to_string());
        for field in ["topic", "title", "message", "click"] {
            assert_eq!(published[field], sent.body[field], "{published}");
        }
    }
}

/// Posts JSON to the root of a server, and returns the body of the response.
fn post(address: SocketAddr, body: &str) -> Value {
    let mut stream = TcpStream::connect(address).unwrap();
    let head = format!("POST / HTTP/1.0\r\nContent-Type: application/json\r\nContent-Length: {}", body.len());
    stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap()
}
