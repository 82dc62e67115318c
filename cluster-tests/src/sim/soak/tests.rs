//! Short runs. `make soak` does the long one.

use super::ledger_checker::{MISSING, UNEXPECTED};
use super::schedule_model::Rhythm;
use super::*;

fn config(days: u64) -> SoakConfig {
    // Suitable for a debug build. The run starts a day before daylight saving time begins in New York.
    SoakConfig { seed: 1, begins: 7, days, schedules: 30, heartbeat: Duration::from_secs(60) }
}

#[test]
fn long_two_days_with_a_clock_change_have_no_violation() {
    let report = run(&config(2), |_| ());
    assert!(report.found.is_clean(), "{report}");
    assert_eq!(report.changes, ["America/New_York"]);
    assert!(report.counted[0].fired > 500, "{report}");
    assert_eq!(report.counted[0].fired, report.sent);
}

#[test]
fn a_wrong_schedule_model_finds_missing_and_unexpected_firings() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    let report = runtime.expect("a runtime").block_on(async {
        let mut soak = Soak::begin(&config(1));
        // Change a schedule in the cluster, but not in the checker.
        let model = soak.models.iter_mut().find(|model| model.rhythm == Rhythm::Each(15));
        model.expect("a schedule that fires every 15 minutes").rhythm = Rhythm::Hourly(7);
        soak.run(|_| ()).await
    });
    let mut names: Vec<&str> = report.found.details.iter().map(|(name, _)| *name).collect();
    names.sort_unstable();
    names.dedup();
    assert_eq!(names, [MISSING, UNEXPECTED], "{report}");
}
