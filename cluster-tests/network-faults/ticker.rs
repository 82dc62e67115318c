//! One worker with one command that is due every second. Unlike [`crate::jobs`], it needs no SDK.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use campanile_cluster_tests::process::Process;
use campanile_cluster_tests::receiver::now;
use campanile_cluster_tests::schedule_fixtures::every;
use campanile_cluster_tests::wait::wait_for;
use campanile_core::model::firing::FiringId;
use campanile_core::primitives::time::{Span, Timestamp};
use serde_json::json;

use crate::jobs::shell;
use crate::lab::{Lab, WITHIN, wait_until_millisecond};

/// For how long the runs are measured after a fault has begun.
const MEASURED: Span = Span::from_secs(8);

pub(crate) struct Ticker {
    log: PathBuf,
    _worker: Process,
}

impl Ticker {
    /// Starts the worker, and waits until the command has run.
    pub(crate) async fn start(lab: &Lab, endpoints: &str, folder: &Path) -> Self {
        let worker = shell(Command::new("sh"), lab, endpoints, folder, r#"exec "$BINARY" worker"#);
        let worker = Process::start(worker, &folder.join("worker.log")).unwrap();
        let log = folder.join("starts.log");
        let mut schedule = every("t/command", "1s", "");
        let run = format!("echo $CAMPANILE_FIRING $(date +%s%3N) >> {}", log.display());
        schedule.body["target"] = json!({"command": {"run": run}});
        schedule.create(&lab.cluster.api(1)).await.unwrap();
        let ticker = Self { log, _worker: worker };
        wait_for("the first run", WITHIN, async || ticker.starts().pop()).await;
        ticker
    }

    /// Waits for the moment at which a fault delays a run most, and returns it.
    pub(crate) async fn just_before_a_run() -> Timestamp {
        wait_until_millisecond(980).await;
        now()
    }

    /// Returns the seconds by which the latest run after a fault was late. A run that was merged counts until the next start.
    pub(crate) async fn longest_delay(&self, fault: Timestamp) -> f64 {
        let has_ended = |starts: &Vec<(Timestamp, _)>| starts.iter().any(|(due, _)| *due >= fault + MEASURED);
        let starts = wait_for("the last run", WITHIN, async || Some(self.starts()).filter(has_ended)).await;
        let delays = (1..=MEASURED.as_millis().cast_signed() / 1_000).map(|second| {
            let due = Timestamp::from_millis((fault.as_millis() / 1_000 + second) * 1_000);
            let started = starts.iter().filter(|(other, _)| *other >= due).map(|(_, at)| *at).min().unwrap();
            started.since(due).as_millis()
        });
        delays.max().unwrap() as f64 / 1e3
    }

    /// Returns the scheduled time and the start of each run.
    fn starts(&self) -> Vec<(Timestamp, Timestamp)> {
        let read = |line: &str| {
            let (firing, at) = line.strip_suffix('\n')?.split_once(' ')?;
            Some((firing.parse::<FiringId>().ok()?.scheduled_at, Timestamp::from_millis(at.parse().ok()?)))
        };
        fs::read_to_string(&self.log).unwrap_or_default().split_inclusive('\n').filter_map(read).collect()
    }
}
