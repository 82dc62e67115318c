//! A chain of three jobs through a bad week.

use campanile_core::model::event::{AfterAttempt, Event};
use campanile_core::model::firing::{FiringId, FiringResult};

use crate::transcripts::transcript::verbs::firing_words;
use crate::transcripts::transcript::{Runner, shown};

const JOBS: [&str; 3] = ["etl/extract", "etl/load", "etl/report"];

/// The cluster, and the jobs that have succeeded, each with the day that it ran for.
#[derive(Default)]
struct Week {
    runner: Runner,
    done: Vec<(String, String)>,
}

impl Week {
    fn run(&mut self, lines: &str) {
        lines.lines().for_each(|line| drop(self.runner.run(line)));
    }

    /// Does all work that can start. The job `broken` fails.
    fn work(&mut self, time: &str, broken: &str) {
        self.run(&format!("clock 2026-01-0{time}:00Z"));
        for _ in 0..10 {
            self.run("tick\ntake q max=9");
            for firing in self.runner.machine.clone().live_firings().filter(|it| it.lease().is_some()) {
                let which = firing_words(&self.runner.machine, firing.id);
                let job = which.split(' ').next().unwrap();
                let day = firing.period().map_or(firing.id.scheduled_at, |period| period.from);
                self.done.extend((job != broken).then(|| (shown(day)[..10].to_owned(), job.to_owned())));
                self.run(&format!("settle {which} {}", if job == broken { "refused" } else { "ok" }));
            }
        }
    }

    /// Asks to run each dead letter again, the last job first.
    fn run_all_again(&mut self) {
        let mut letters: Vec<FiringId> =
            self.runner.machine.dead_letters().iter().map(|it| it.firing).collect();
        letters.sort();
        for firing in letters.into_iter().rev() {
            self.run(&format!("repair {}", firing_words(&self.runner.machine, firing)));
        }
    }
}

#[test]
fn each_period_of_a_chain_runs_once_and_in_order() {
    let mut week = Week::default();
    week.run(
        "clock 2026-01-02T00:00:00Z\nleader\n\
         put etl/extract queue=q cron=\"0 2 * * *\" window=24h overlap=skip\n\
         put etl/load queue=q after=etl/extract overlap=skip\n\
         put etl/report queue=q after=etl/load overlap=skip",
    );
    week.work("2T02:00", "");
    // The first job fails, and is repaired only on the next day, before that day's own run.
    week.work("3T02:00", JOBS[0]);
    week.work("4T01:00", "");
    week.run_all_again();
    week.work("4T01:01", "");
    week.work("4T02:00", "");
    // The second job fails on two days. Both are repaired at once, and the user clicks twice.
    week.work("5T02:00", JOBS[1]);
    week.work("6T02:00", JOBS[1]);
    week.run_all_again();
    week.run_all_again();
    week.work("6T09:00", "");
    week.run_all_again();
    week.work("6T09:01", "");
    // A freeze lasts over the night, and the leader dies in it.
    week.run("freeze upgrade from=2026-01-07T01:00:00Z until=2026-01-07T05:00:00Z catch-up");
    week.work("7T02:00", "");
    week.run("restart\nleader node=2");
    week.work("7T05:00", "");
    // The leader dies between two jobs.
    week.run("clock 2026-01-08T02:00:00Z\ntick\nrestart\nleader node=3");
    week.work("8T02:01", "");
    week.work("9T01:00", "");

    for day in 2..=8 {
        let day = format!("2026-01-0{day}");
        let jobs: Vec<&str> = week.done.iter().filter(|(of, _)| *of == day).map(|(_, job)| &**job).collect();
        assert_eq!(jobs, JOBS, "{day}");
    }
    let is_success = |event: &Event| {
        matches!(
            event,
            Event::AttemptEnded { outcome: AfterAttempt::End { state: FiringResult::Succeeded, .. }, .. }
        )
    };
    assert_eq!(week.runner.rows.iter().filter(|(_, row)| is_success(&row.event)).count(), 21);
    assert_eq!(week.runner.machine.dead_letters().iter().count(), 0);
    week.runner.verify();
}
