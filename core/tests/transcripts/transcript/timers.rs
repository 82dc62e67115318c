//! Script commands for timers and deployments, and their output.

use std::sync::Arc;

use campanile_core::machine::Machine;
use campanile_core::machine::command::{
    ChangeTimers, ClaimDeployment, LeaseOps, Operation, SetTimer, StageSchedules, TimerChange, When,
};
use campanile_core::model::firing::FiringId;
use campanile_core::model::reply::TimersChanged;
use campanile_core::model::timer::TimerLimits;
use campanile_core::primitives::format::{Needs, Since};
use campanile_core::primitives::id::{LogIndex, RerunNumber};
use campanile_core::primitives::time::Timestamp;
use campanile_core::state::deployment::DeploymentId;
use campanile_core::state::staged_sets::StagedPart;

use super::verbs::{request, span};
use super::{Words, instant, shown};

/// Plans the operation of a line. Returns nothing if the verb is not one of this file.
pub fn plan(words: &Words) -> Option<Operation> {
    Some(match words.verb() {
        // `timer NAME CHANGES [staged=INDEX] [limit=BYTES] [namespace-limit=BYTES]`
        "timer" => {
            let limit = |key| words.number(key).unwrap_or(u64::MAX);
            let change = ChangeTimers {
                name: words.name(1),
                staged: words.number("staged").map(LogIndex),
                changes: changes(words).into(),
                limits: TimerLimits { cluster: limit("limit"), namespace: limit("namespace-limit") },
                request: request(words),
            };
            Operation::LeaseOps(LeaseOps { timers: Since(vec![change]), ..LeaseOps::default() })
        }
        // `stage-timers CHANGES`
        "stage-timers" => {
            let timers = Since(changes(words));
            let part = StagedPart { rules_at: LogIndex(0), puts: Vec::new(), prunes: Vec::new(), timers };
            Operation::StageSchedules(StageSchedules { set: None, part: Arc::new(part) })
        }
        // `claim APPLICATION ID [force] [process=N [stopped] [ttl=20s]]`
        "claim" => Operation::ClaimDeployment(ClaimDeployment {
            deployment: DeploymentId { application: words.name(1), id: words.word(2).into() },
            force: words.flag("force"),
            process: Since(words.number("process")),
            has_stopped: Since(words.flag("stopped")),
            ttl: Since(words.value("ttl").map(span)),
            request: request(words),
            needs: Needs,
        }),
        _ => return None,
    })
}

/// `[set=A,B at=TIME|delay=SPAN [payload=P] [if-absent] [trace=N]] [cancel=C,D]`.
fn changes(words: &Words) -> Vec<TimerChange> {
    let keys = |list| words.value(list).into_iter().flat_map(|keys| keys.split(','));
    let set = || SetTimer {
        when: words
            .value("at")
            .map_or_else(|| When::After(span(words.value("delay").unwrap())), |at| When::At(instant(at))),
        payload: words.value("payload").unwrap_or("").into(),
        if_absent: words.flag("if-absent"),
        trace: Since(super::attempt_input::trace(words)),
    };
    let sets = keys("set").map(|key| TimerChange { key: key.into(), set: Some(set()) });
    sets.chain(keys("cancel").map(|key| TimerChange { key: key.into(), set: None })).collect()
}

/// Shows the indexes of the changes whose keys had a timer.
pub fn result(changed: &TimersChanged) -> String {
    format!("timers existed={:?}", (0..100).filter(|index| changed.existed(*index)).collect::<Vec<_>>())
}

/// `timers NAME`: the timers that wait, and the size of all timers.
pub fn all(machine: &Machine, words: &Words) -> Vec<String> {
    let set = machine.named(&words.name(1)).and_then(|schedule| machine.timers_of(schedule.uid));
    let timers = set.into_iter().flat_map(|set| set.by_time(Timestamp::EPOCH, ""));
    let usage = machine.timer_usage();
    let lines = timers.map(|timer| format!("{} {} {:?}", timer.key, shown(timer.at), timer.payload));
    lines.chain([format!("{} in all, {} bytes", usage.count, usage.bytes)]).collect()
}

/// Returns the ordinal of a timer among those of its millisecond, if the firing is of one.
pub fn ordinal(firing: FiringId) -> Option<u32> {
    let [first, second] = [0, 1].map(|ordinal| RerunNumber::of_timer(ordinal).0);
    firing.run.has_place().then(|| (firing.run.0 - first) / (second - first))
}
