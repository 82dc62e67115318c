//! Chooses the next requests of a client from the operations of the API, by weight and by what the client knows.

use std::collections::{BTreeMap, VecDeque};

use campanile_core::primitives::time::Timestamp;
use campanile_testkit::seed::Rng;
use serde_json::{Value, json};

use super::generators::{self, later};
use super::names::{self, job};
use super::{administration, pings};
use crate::history::{CallResult, Condition};
use crate::retrying_client::Request;

/// A step of a client.
#[derive(Debug)]
pub(super) enum Operation {
    /// Sends a request.
    Send(Request),
    /// Cancels the latest firing that the client knows.
    CancelLatest,
    /// Dismisses one of the incidents that the client has listed last.
    DismissIncident,
}

/// What a client has learned from responses.
#[derive(Debug, Default)]
pub(super) struct Known {
    tags: BTreeMap<String, String>,
    firings: VecDeque<String>,
    backfills: VecDeque<String>,
    incidents: VecDeque<String>,
    /// The secret paths for pings.
    pings: VecDeque<String>,
}

/// Leaves out the sentinels, whose alerts must stay open.
const INCIDENTS: &str = "/v1/incidents?namespace=sim";
/// Maximum number of ids that a client remembers.
const REMEMBERED: usize = 24;
/// How far backfills and rewinds go back, in milliseconds. This limits the number of firings.
const MAX_LOOKBACK: u64 = 60_000;

impl Known {
    /// Learns from the response to a request for `path`.
    pub(super) fn learn(&mut self, path: &str, outcome: &CallResult, tag: Option<String>) {
        let CallResult::Ok(_, response) = outcome else { return };
        if let Some(tag) = tag {
            self.tags.insert(path.to_owned(), tag);
        }
        if let Some(secret) = response["path"].as_str().filter(|_| path.ends_with("/ping_url")) {
            self.pings.push_front(secret.to_owned());
            self.pings.truncate(names::WATCHED.len());
        }
        if path == INCIDENTS {
            let items = response["items"].as_array().into_iter().flatten();
            self.incidents = items.filter_map(|it| it["id"].as_str()).map(str::to_owned).collect();
        }
        for one in std::iter::once(response).chain(response["items"].as_array().into_iter().flatten()) {
            self.remember(&one["id"]);
            self.remember(&one["backfill"]["id"]);
        }
    }

    fn remember(&mut self, id: &Value) {
        let Some(id) = id.as_str() else { return };
        let ids = if id.starts_with("frg_") { &mut self.firings } else { &mut self.backfills };
        if !(id.starts_with("frg_") || id.starts_with("bkf_")) {
            return;
        }
        ids.retain(|known| known != id);
        if ids.len() == REMEMBERED {
            ids.pop_front();
        }
        ids.push_back(id.to_owned());
    }

    /// Returns a known firing, or one that does not exist.
    fn firing(&self, rng: &mut Rng) -> String {
        pick(&self.firings, rng).unwrap_or_else(|| "frg_00000000000000000000000000000000".into())
    }

    /// Returns a request that cancels the latest known firing.
    pub(super) fn cancel_latest(&self) -> Option<Request> {
        let path = format!("/v1/firings/{}/cancel", self.firings.back()?);
        Some(Request::with("POST", path, json!({})))
    }

    /// Returns a request that dismisses a known incident, or one that does not exist.
    pub(super) fn dismiss_incident(&self, rng: &mut Rng) -> Request {
        let id = pick(&self.incidents, rng).unwrap_or_else(|| "000000000000".into());
        Request::bare("POST", format!("/v1/incidents/{id}/dismiss?namespace=sim"))
    }

    /// Returns the secret path of a watched job, which may have been deleted since.
    pub(super) fn ping_path(&self, rng: &mut Rng) -> Option<String> {
        pick(&self.pings, rng)
    }

    fn backfill(&self, rng: &mut Rng) -> String {
        pick(&self.backfills, rng).unwrap_or_else(|| "bkf_1".into())
    }

    fn condition(&self, path: &str, rng: &mut Rng) -> Option<Condition> {
        match rng.below(10) {
            0 => Some(Condition::Absent),
            1..4 => self.tags.get(path).cloned().map(Condition::Unchanged),
            _ => None,
        }
    }
}

fn pick(among: &VecDeque<String>, rng: &mut Rng) -> Option<String> {
    let position = rng.below(among.len().max(1) as u64) as usize;
    among.get(position).cloned()
}

/// Returns the next steps, mostly one request.
pub(super) fn draw(rng: &mut Rng, known: &Known, now: Timestamp) -> Vec<Operation> {
    if rng.percent(4) {
        return cancel(rng);
    }
    if rng.percent(1) {
        return vec![Operation::Send(Request::bare("GET", INCIDENTS.into())), Operation::DismissIncident];
    }
    if rng.percent(12) {
        return vec![Operation::Send(timers(rng, now))];
    }
    if rng.percent(4) {
        return vec![Operation::Send(dependent(rng))];
    }
    let requests = match rng.below(100) {
        0..9 => vec![administration::draw(rng, now)],
        9..18 => pings::draw(rng, known),
        _ => requests(rng, known, now),
    };
    requests.into_iter().map(Operation::Send).collect()
}

/// Creates, pauses, resumes or deletes a schedule that runs after two jobs. Its jobs and its period follow from its
/// name.
fn dependent(rng: &mut Rng) -> Request {
    let number = rng.below(6);
    let path = format!("/v1/schedules/sim/after-{number}");
    match rng.below(12) {
        0 => Request::bare("DELETE", path),
        1 => Request::with("POST", format!("{path}/pause"), json!({})),
        2 => Request::with("POST", format!("{path}/resume"), json!({})),
        _ => {
            let mut body = generators::manual(rng);
            body["after"] = json!([format!("job-{number}"), format!("job-{}", number + 1)]);
            body["period"] = json!({ "every": generators::seconds(10 + 4 * number) });
            body["wait_for"] = if number == 5 { "last" } else { "first" }.into();
            Request::with("PUT", path, body)
        }
    }
}

/// Finds a firing that has not ended, and cancels it.
fn cancel(rng: &mut Rng) -> Vec<Operation> {
    let state = rng.pick(&["queued", "waiting", "waiting", "running"]);
    let list = Request::bare("GET", format!("/v1/firings?state={state}&limit=1"));
    vec![Operation::Send(list), Operation::CancelLatest]
}

/// Sets, moves or cancels timers. Only a few schedules and keys are used, so that requests conflict.
fn timers(rng: &mut Rng, now: Timestamp) -> Request {
    let path = format!("/v1/schedules/sim/job-{}/timers", rng.below(6));
    let key = rng.below(6);
    let mut timer = match rng.below(3) {
        0 => json!({ "at": earlier(now, rng) }),
        _ => {
            json!({ "delay": rng.pick(&["0s", "300ms", "5s", "30s"]), "payload": { "n": rng.below(1_000) } })
        }
    };
    match rng.below(20) {
        0..9 => Request::with("PUT", format!("{path}/{key}"), timer)
            .with_condition(rng.percent(20).then_some(Condition::Absent)),
        9..13 => Request::bare("DELETE", format!("{path}/{key}")),
        draw => {
            // Three of these do not fit into one log entry.
            if draw == 19 {
                timer["payload"] = json!("x".repeat(32_000));
            }
            let with_key = |key: u64| {
                timer["key"] = json!((key % 6).to_string());
                timer.clone()
            };
            let set: Vec<Value> = (key + 1..key + 4).map(with_key).collect();
            Request::with("POST", path, json!({ "set": set, "cancel": [key.to_string()] }))
        }
    }
}

fn requests(rng: &mut Rng, known: &Known, now: Timestamp) -> Vec<Request> {
    let name = job(rng);
    let path = format!("/v1/schedules/{name}");
    let post = |what: &str, body: Value| vec![Request::with("POST", format!("{path}/{what}"), body)];
    match rng.below(100) {
        0..24 => vec![put(&name, rng, known, now)],
        24..30 => {
            let condition = known.condition(&path, rng).filter(|condition| *condition != Condition::Absent);
            let body = generators::patch(rng, now);
            vec![Request::with("PATCH", path, body).with_condition(condition)]
        }
        30..34 => {
            let condition = known.condition(&path, rng).filter(|condition| *condition != Condition::Absent);
            vec![Request::bare("DELETE", path).with_condition(condition)]
        }
        34..38 => {
            let again = generators::for_job(&name, rng, now);
            vec![Request::bare("DELETE", path.clone()), Request::with("PUT", path, again)]
        }
        38..48 => post("trigger", trigger(rng, now)),
        48..52 => post("pause", pause(rng, now)),
        52..57 => post("resume", resume(rng)),
        57 => post("dismiss", json!({})),
        58 => {
            let at = rng.percent(70).then_some("2020-01-01T00:00:00Z");
            vec![Request::with("PUT", format!("{path}/last_success"), json!({ "at": at }))]
        }
        59..62 => post("watermark", mark(rng, now)),
        62..65 => vec![Request::with("POST", "/v1/backfills".into(), backfill(rng, now))],
        65..67 => vec![Request::bare("DELETE", format!("/v1/backfills/{}", known.backfill(rng)))],
        67..69 => firing(&known.firing(rng), "cancel", json!({})),
        69..75 => firing(&known.firing(rng), "rerun", overrides(rng)),
        75..80 => vec![queue(rng)],
        80..83 => vec![calendar(rng, now)],
        83 => vec![named_secret(rng)],
        84..86 => vec![apply(rng, now)],
        86 => vec![dead_letters(rng)],
        _ => vec![read(rng, known)],
    }
}

fn put(name: &str, rng: &mut Rng, known: &Known, now: Timestamp) -> Request {
    let path = format!("/v1/schedules/{name}");
    let condition = known.condition(&path, rng);
    let body = generators::for_job(name, rng, now);
    let query = if rng.percent(4) { "?dry_run=true" } else { "" };
    Request::with("PUT", format!("{path}{query}"), body).with_condition(condition)
}

fn trigger(rng: &mut Rng, now: Timestamp) -> Value {
    let mut body = overrides(rng);
    if rng.percent(60) {
        body["payload"] = names::mark(rng).into();
    }
    if rng.percent(20) {
        body["scheduled_at"] = earlier(now, rng);
    }
    body
}

/// Generates the overrides of a manual firing.
fn overrides(rng: &mut Rng) -> Value {
    match rng.below(4) {
        0 => json!({ "overlap": generators::overlap(rng) }),
        1 => json!({ "payload": { "asked": rng.below(100) } }),
        _ => json!({}),
    }
}

fn pause(rng: &mut Rng, now: Timestamp) -> Value {
    match rng.below(5) {
        0 => json!({}),
        1 => json!({ "note": "for a look" }),
        4 => {
            json!({ "waiting": rng.pick(&["run", "hold", "cancel"]), "until": later(now, 1_000 + rng.below(20_000)) })
        }
        2 => json!({ "replace": true, "until": later(now, 1_000 + rng.below(20_000)) }),
        _ => json!({ "note": "for a while", "until": later(now, 1_000 + rng.below(20_000)) }),
    }
}

fn resume(rng: &mut Rng) -> Value {
    if rng.percent(50) { json!({}) } else { json!({ "catch_up": rng.percent(60) }) }
}

fn mark(rng: &mut Rng, now: Timestamp) -> Value {
    let to = if rng.percent(60) { earlier(now, rng) } else { later(now, rng.below(15_000)) };
    json!({ "to": to, "dry_run": rng.percent(15) })
}

fn backfill(rng: &mut Rng, now: Timestamp) -> Value {
    let mut body = json!({
        "schedule": job(rng),
        "after": earlier(now, rng),
        "max_in_flight": 1 + rng.below(8),
        "pace": rng.pick(&["0s", "200ms", "1s"]),
        "refire": rng.percent(50),
        "dry_run": rng.percent(10),
    });
    if rng.percent(30) {
        body["overlap"] = generators::overlap(rng);
    }
    if rng.percent(30) {
        body["until"] = earlier(now, rng);
    }
    body
}

fn firing(id: &str, what: &str, body: Value) -> Vec<Request> {
    vec![Request::with("POST", format!("/v1/firings/{id}/{what}"), body)]
}

fn queue(rng: &mut Rng) -> Request {
    let path = format!("/v1/queues/{}", rng.pick(&names::QUEUES));
    match rng.below(6) {
        0 => Request::with("PUT", path, generators::limits(rng)),
        1 => Request::bare("DELETE", path),
        2 => Request::with("POST", format!("{path}/pause"), json!({ "note": "for a look" })),
        _ => Request::with("POST", format!("{path}/resume"), json!({})),
    }
}

fn calendar(rng: &mut Rng, now: Timestamp) -> Request {
    let path = format!("/v1/calendars/{}", rng.pick(&names::CALENDARS));
    match rng.below(5) {
        0 => Request::bare("DELETE", path),
        _ => Request::with("PUT", path, generators::calendar(rng, now)),
    }
}

fn named_secret(rng: &mut Rng) -> Request {
    let unused = format!("/v1/secrets/{}", names::UNUSED_SECRET);
    match rng.below(6) {
        0 => Request::bare("DELETE", unused),
        1 => Request::with("PUT", unused, secret(rng)),
        _ => Request::with("PUT", format!("/v1/secrets/{}", rng.pick(&names::SECRETS)), secret(rng)),
    }
}

/// Generates a signing secret: `whsec_` and the base64 of 24 bytes.
pub(super) fn secret(rng: &mut Rng) -> Value {
    const LETTERS: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let text: String = (0..32).map(|_| char::from(rng.pick(LETTERS))).collect();
    json!({ "secret": format!("whsec_{text}"), "keep_previous": rng.pick(&["0s", "10s", "1d"]) })
}

/// Applies a set of schedules. Schedules with the same label that are not in the set are deleted.
fn apply(rng: &mut Rng, now: Timestamp) -> Request {
    let chosen: Vec<u64> = (0..names::SETS).filter(|_| rng.percent(50)).collect();
    let mut schedules: Vec<Value> = chosen.into_iter().map(|number| member(number, rng, now)).collect();
    if rng.percent(10) {
        // Three of these do not fit into one log entry.
        schedules.iter_mut().for_each(|schedule| schedule["payload"] = json!("x".repeat(36_000)));
    }
    let mut body = json!({ "schedules": schedules, "dry_run": rng.percent(10) });
    if rng.percent(60) {
        body["prune_label"] = json!("set=one");
        // No other operation changes these, so only the set can prune them.
        let resources = [
            json!({ "kind": "calendar", "name": "sets.off", "dates": ["2099-01-01"] }),
            json!({ "kind": "queue", "name": "sets.spare", "max_in_flight": 1 + rng.below(3) }),
        ];
        body["resources"] = resources.into_iter().filter(|_| rng.percent(40)).collect();
    }
    let query = match rng.percent(30) {
        true => format!("?deployment=sets/shop/{}", rng.pick(&names::DEPLOYMENTS)),
        false => String::new(),
    };
    Request::with("POST", format!("/v1/apply{query}"), body)
}

fn member(number: u64, rng: &mut Rng, now: Timestamp) -> Value {
    let mut body = generators::draw(rng, now);
    body["namespace"] = json!("sets");
    body["name"] = json!(format!("set-{number}"));
    body["labels"] = json!({ "set": "one" });
    body
}

fn dead_letters(rng: &mut Rng) -> Request {
    let body = json!({ "namespace": rng.pick(&["sim", "other"]) });
    if rng.percent(50) {
        return Request::with("POST", "/v1/dead_letters/discard".into(), body);
    }
    let body = json!({ "namespace": body["namespace"], "max": 1 + rng.below(5) });
    Request::with("POST", "/v1/dead_letters/rerun".into(), body)
}

/// Changes the body of a request, where it has a field for that, so that its idempotency key is reused for another
/// request.
pub(super) fn with_other_body(mut request: Request) -> Request {
    let field = match (request.method, request.path.rsplit('/').next()) {
        ("POST", Some("pause")) => "note",
        ("POST", Some("trigger" | "rerun")) => "payload",
        ("PUT", _) if request.path.starts_with("/v1/schedules") => "description",
        _ => return request,
    };
    if let Some(body) = &mut request.body {
        body[field] = json!("another request");
    }
    request
}

/// Returns a random read request.
pub(super) fn read(rng: &mut Rng, known: &Known) -> Request {
    let name = job(rng);
    let schedule = format!("/v1/schedules/{name}");
    let mut path = match rng.below(26) {
        0..7 => schedule,
        7 => "/v1/schedules".into(),
        8 => "/v1/schedules?sort=next&limit=5".into(),
        9..12 => format!("{schedule}/firings?limit=20"),
        12..14 => "/v1/firings?state=running&limit=20".into(),
        14 => "/v1/firings?limit=20".into(),
        15 => format!("/v1/firings/{}", known.firing(rng)),
        16 => "/v1/cluster".into(),
        17 => format!("/v1/queues/{}", rng.pick(&names::QUEUES)),
        18 => "/v1/backfills?limit=20".into(),
        19 => format!("{schedule}/next?count=5"),
        20 => format!("{schedule}/revisions"),
        21 => "/v1/dead_letters?limit=20".into(),
        22 => "/v1/calendars".into(),
        23 => "/v1/overview".into(),
        24 => rng.pick(&["/v1/freezes", "/v1/silences", "/v1/namespaces"]).into(),
        _ => "/v1/ledger?limit=50".into(),
    };
    let asks_as_it_likes = !path.starts_with("/v1/cluster") && !path.starts_with("/v1/ledger");
    if asks_as_it_likes && rng.percent(25) {
        path.push(if path.contains('?') { '&' } else { '?' });
        path.push_str("consistency=stale");
    }
    Request::bare("GET", path)
}

fn earlier(now: Timestamp, rng: &mut Rng) -> Value {
    later(Timestamp::from_millis(now.as_millis() - MAX_LOOKBACK as i64), rng.below(MAX_LOOKBACK))
}
