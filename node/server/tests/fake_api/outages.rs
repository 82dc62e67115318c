//! A cluster that has had outages.

use campanile_core::primitives::time::Span;
use serde_json::json;

use super::{Api, minutely, schedule, unmerged};

/// Creates two outages: one of 30 seconds with late runs, and one of an hour in which most runs were skipped.
pub(crate) async fn two_outages(api: &Api) {
    api.put("/v1/schedules/a/minutely", &unmerged(minutely())).await;
    api.put("/v1/schedules/a/tens", &unmerged(schedule(&json!([{"every": "10s"}])))).await;
    api.put("/v1/schedules/a/yearly", &schedule(&json!([{"cron": "@yearly"}]))).await;
    api.advance(Span::from_secs(45));
    api.change_leader(2, Span::from_secs(20));
    api.log.tick();
    api.advance(Span::from_secs(25));
    api.change_leader(3, Span::from_secs(3600));
    api.log.tick();
}
