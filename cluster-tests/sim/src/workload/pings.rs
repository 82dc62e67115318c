//! Pings of jobs that run elsewhere, sometimes after manual firings that the pings must then be matched to.

use campanile_testkit::seed::Rng;
use serde_json::json;

use super::operations::Known;
use super::{generators, names};
use crate::retrying_client::Request;

/// Returns the requests about one run of a watched job.
pub(super) fn draw(rng: &mut Rng, known: &Known) -> Vec<Request> {
    let path = format!("/v1/schedules/{}", rng.pick(&names::WATCHED));
    let mut requests = Vec::new();
    if rng.percent(25) {
        let trigger = json!({ "overlap": generators::overlap(rng) });
        let trigger = Request::with("POST", format!("{path}/trigger"), trigger);
        requests.extend(std::iter::repeat_n(trigger, 1 + rng.below(2) as usize));
    }
    let run = rng.pick(&["", "", "&rid=a", "&rid=b"]);
    if rng.percent(30) {
        requests.push(Request::with("POST", format!("{path}/ping?signal=start{run}"), json!("")));
    }
    requests.push(match (rng.below(10), known.ping_path(rng)) {
        (0, _) => Request::bare("POST", format!("{path}/ping_url")),
        (1..4, Some(secret)) => {
            Request::with("POST", format!("{secret}/{}", signal(rng)), names::mark(rng).into())
        }
        _ => {
            Request::with("POST", format!("{path}/ping?signal={}{run}", signal(rng)), names::mark(rng).into())
        }
    });
    requests
}

/// Returns a ping with a result for the schedule at `path`. Its output is a mark.
pub(super) fn end(path: &str, rng: &mut Rng) -> Request {
    Request::with("POST", format!("{path}/ping?signal={}", signal(rng)), names::mark(rng).into())
}

fn signal(rng: &mut Rng) -> &'static str {
    rng.pick(&["0", "0", "0", "3", "fail"])
}
