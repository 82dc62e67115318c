//! The gauge of the health of schedules.

use std::collections::BTreeMap;

use campanile_core::health::{self, Judge, Reason, State};
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// Maximum number of unhealthy schedules with their own series. The same limit applies to held ones.
const MAX_HEALTH_SERIES: usize = 2_000;

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByHealth {
    namespace: String,
    schedule: String,
    state: &'static str,
    reason: &'static str,
}

/// Registers the number of schedules by health. Reads each schedule once.
pub fn register_health(judge: Judge<'_>, to: &mut Registry) {
    let gauges = Family::<ByHealth, Gauge>::default();
    let label = |namespace: &str, schedule: &str, state: State, reason: Option<Reason>| ByHealth {
        namespace: namespace.to_owned(),
        schedule: schedule.to_owned(),
        state: state.as_str(),
        reason: reason.map_or("", Reason::as_str),
    };
    let mut listed = BTreeMap::<State, usize>::new();
    let mut unlisted = BTreeMap::from([((State::Healthy, None), 0)]);
    for schedule in judge.state.schedules_after(None) {
        let trouble = health::of(judge, schedule);
        let (state, reason) = (State::of(trouble.as_ref()), trouble.map(|trouble| trouble.reason));
        match listed.entry(state).or_default() {
            count if state != State::Healthy && *count < MAX_HEALTH_SERIES => {
                *count += 1;
                gauges
                    .get_or_create(&label(schedule.name.namespace(), schedule.name.name(), state, reason))
                    .set(1);
            }
            _ => *unlisted.entry((state, reason)).or_default() += 1,
        }
    }
    for ((state, reason), count) in unlisted {
        gauges.get_or_create(&label("", "", state, reason)).set(count);
    }
    let help = "Schedules by health; the first 2000 that are unhealthy, and those that are held, have their own series";
    to.register("schedule_health", help, gauges);
}
