//! The health of a schedule that has more unfinished firings than one evaluation reads.

use crate::transcripts::transcript::Runner;

const BACKLOG: usize = 120;

/// Repeats a script within one second. Each trigger needs a millisecond of its own.
fn burst(second: &str, script: &str) -> String {
    (0..BACKLOG).map(|millis| format!("clock {second}.{millis:03}\n{script}\n")).collect()
}

/// Creates a backlog of a job with this `definition` by repeating `older`, and runs `then`. A firing that no worker takes must still be reported after
/// a minute, even with as many newer firings behind it.
fn assert_waiting_is_reported(definition: &str, older: &str, then: &str) {
    let mut runner = Runner::default();
    let mut run = |script: &str| script.lines().flat_map(|line| runner.execute(line)).collect::<Vec<_>>();
    run(&format!("clock 12:00:00\nleader\nput job {definition} overlap=allow"));
    run(&burst("12:00:01", older));
    run(then);
    run("clock 12:01:00\ntrigger job");
    run(&burst("12:01:30", "trigger job"));

    assert_eq!(run("clock 12:01:59\nhealth"), ["default/job healthy"]);
    assert_eq!(
        run("clock 12:02:00\nhealth"),
        ["default/job unhealthy waiting since 12:01:00 firing=2@12:01:00"]
    );
    assert_eq!(runner.machine.live_count(), 2 * BACKLOG + 1);
}

#[test]
#[ignore = "slow"]
fn a_backlog_in_a_paused_queue_does_not_hide_a_firing_that_waits_in_another() {
    // Retries stay in their queue if an edit changes the kind of target.
    assert_waiting_is_reported(
        "url=http://one via=q",
        "trigger job\nbegin lease=1s",
        "pause-queue q\nput job queue=other overlap=allow\nclock 12:00:30\ntick",
    );
}

#[test]
fn running_firings_do_not_hide_one_that_waits() {
    assert_waiting_is_reported("queue=q", "trigger job\ntake q ttl=5m", "");
}
