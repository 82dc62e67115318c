//! Says which runs are lost if the pause of a worker lasts.

use std::sync::Arc;

use campanile_api::problem::Problem;
use campanile_api::time::Rfc3339;
use campanile_api::worker::{PauseImpact, RunAtRisk};
use campanile_core::machine::Machine;
use campanile_core::model::definition::{Deadline, Overlap};
use campanile_core::model::schedule::Schedule;
use campanile_core::primitives::time::Timestamp;
use campanile_core::query::worker::{Job, Obstacle};
use campanile_core::state::roster::{WorkerKey, all_of_host};

use super::Service;
use crate::history::NamespaceFilter;

/// The maximum number of schedules that a response names.
const MAX_NAMED: usize = 20;
/// The maximum number of schedules whose times are computed, those with the earliest next time first.
const MAX_EVALUATED: usize = 10_000;

impl Service {
    /// Returns the schedules that only paused workers can run, among them this one.
    pub async fn pause_impact(
        self: &Arc<Self>,
        (queue, name): WorkerKey,
        visible: NamespaceFilter,
    ) -> Result<PauseImpact, Problem> {
        self.workers.of_queue(&queue).await;
        self.run_short_read(move |service| {
            let (machine, now) = (service.cluster.state(), service.now());
            let fleet = service.workers.known(&machine, &queue);
            let (meant, others): (Vec<_>, Vec<_>) = fleet
                .workers
                .iter()
                .partition(|it| it.name == name || all_of_host(&it.name).as_ref() == Some(&name));
            let has_lost_its_worker = |schedule: &&Arc<Schedule>| {
                let job = Job::of_schedule(schedule);
                meant.iter().any(|worker| worker.can_run(&machine, job, now) == Err(Obstacle::Paused))
                    && !others
                        .iter()
                        .any(|worker| worker.is_present && worker.can_run(&machine, job, now).is_ok())
            };
            let own = machine.schedules_in(&queue).filter(|it| it.is_active() && visible.includes(&it.name));
            let mut unserved: Vec<_> = own.filter(has_lost_its_worker).collect();
            unserved.sort_by_key(|schedule| schedule.next_at.unwrap_or(Timestamp::NEVER));
            let evaluated = unserved.into_iter().take(MAX_EVALUATED);
            let mut at_risk: Vec<_> = evaluated.filter_map(|it| service.first_loss(&machine, it)).collect();
            at_risk.sort_by_key(|run| run.lost_at.0);
            let more = at_risk.split_off(at_risk.len().min(MAX_NAMED)).len() as u64;
            Ok(PauseImpact { at_risk, more })
        })
        .await
    }

    /// Returns when a schedule first loses a run if no worker takes its firings.
    fn first_loss(&self, machine: &Machine, schedule: &Schedule) -> Option<RunAtRisk> {
        let (definition, policy) = (&schedule.definition, &schedule.definition.policy);
        let series = self.planners.with(|planner| planner.series_of(machine, schedule)).ok()?;
        let mut times =
            super::schedule_view::next_times(machine, schedule, Some(&series)).into_iter().map(|at| at.0);
        let (first, second) = (times.next()?, times.next());
        let deadline = if let Deadline::After(limit) = policy.deadline { Some(first + limit) } else { None };
        let keeps_one = matches!(policy.overlap, Overlap::Skip | Overlap::Replace | Overlap::Terminate);
        let losses = [
            (Some(first).filter(|_| definition.target.is_for_every_worker()), "deliver"),
            (policy.catch_up.window_in_queue(machine.queue_grace()).map(|window| first + window), "catch_up"),
            (second.filter(|_| definition.catch_up().replaces_waiting()), "catch_up"),
            (deadline, "deadline"),
            (second.filter(|_| keeps_one), "overlap"),
            (times.next().filter(|_| policy.overlap == Overlap::QueueOne), "overlap"),
        ];
        let (at, cause) = losses.into_iter().filter_map(|(at, cause)| Some((at?, cause))).min()?;
        Some(RunAtRisk { schedule: schedule.name.to_string(), lost_at: Rfc3339(at), cause: cause.into() })
    }
}
