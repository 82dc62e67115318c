//! Public bug reports about other schedulers. Each test is named after its report id and plays a transcript in
//! `testscripts/reports/`.
//!
//! Each transcript begins with the bug and the expected behaviour. Reports about cron patterns are in
//! `data/reports.tsv`.

use std::fs;
use std::path::{Path, PathBuf};

use crate::transcripts::transcript::script;
use campanile_core::recurrence::cron::{Cron, CronSpec};

/// Creates a test for each name. The name begins with the id of its report, which is also the name of the transcript.
macro_rules! reports {
    ($($name:ident)*) => {
        $(
            #[test]
            fn $name() {
                play(stringify!($name));
            }
        )*

        const PLAYED: &[&str] = &[$(stringify!($name)),*];
    };
}

reports! {
    b046_a_new_leader_does_not_repeat_a_firing
    b047_an_interval_is_elapsed_time_in_every_time_zone
    b068_a_leap_second_gives_one_firing_that_is_not_early
    b070_repeated_ticks_decide_a_time_once
    b071_an_edit_does_not_fire_immediately
    b073_a_clock_that_was_set_back_repeats_nothing
    b074_a_clock_a_day_ahead_and_back_repeats_nothing
    b076_firings_decided_too_early_are_visible_and_can_be_cancelled
    b077_a_clock_step_back_fires_nothing_early
    b079_a_decided_time_is_not_repeated_after_a_clock_step_back
    b080_missed_times_follow_the_catch_up_policy_after_a_sleep
    b082_an_overloaded_host_runs_late_and_once_each_day
    b083_no_minute_is_missing_after_a_failover
    b085_two_leaders_that_propose_one_time_create_one_firing
    b086_an_invalid_schedule_does_not_stop_the_others
    b088_proposals_of_a_former_leader_are_rejected
    b091_two_schedulers_with_one_due_list_create_one_firing
    b094_a_restart_does_not_reset_an_interval
    b097_a_job_missed_within_its_window_runs_once_and_late
    b098_a_new_leader_with_a_slower_clock_continues_from_the_watermark
    b100_missed_minutes_follow_the_policy
    b101_a_schedule_continues_after_a_hundred_missed_minutes
    b103_a_quarter_million_missed_times_are_one_ledger_row
    b104_catch_up_none_fires_no_missed_times
    b106_missed_times_before_the_catch_up_window_are_recorded_as_skipped
    b107_a_second_late_is_not_missed
    b109_a_run_that_never_starts_ends_by_the_log_time
    b110_the_run_of_a_dead_worker_ends_or_can_be_cancelled
    b115_firings_beyond_the_tick_limit_are_late_but_not_lost
    b151_retry_delays_grow_and_retries_end
    b152_retry_after_is_honoured_up_to_an_hour
    b154_a_second_run_is_attempt_2_of_the_same_firing
    b155_a_worker_with_a_lost_lease_cannot_settle
    b169_every_scheduled_time_has_a_record
    b170_firings_decided_before_an_edit_are_still_delivered
}

#[test]
fn b061_a_date_that_never_comes_is_refused() {
    assert_refused(&["0 0 31 2 *", "* * 31 11 *"]);
}

#[test]
fn b062_months_without_that_day_are_refused() {
    assert_refused(&["0 0 0 31 4,6 *"]);
}

fn assert_refused(texts: &[&str]) {
    for text in texts {
        assert!(Cron::parse(&CronSpec::new(text, "UTC")).is_err(), "{text}");
    }
}

fn play(name: &str) {
    let difference = script::difference(&folder().join(format!("{}.txt", id_of(name))));
    let updated = std::env::var_os("UPDATE").is_some();
    assert!(difference.is_none() || updated, "{}", difference.unwrap_or_default());
}

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("testscripts/reports")
}

fn id_of(name: &str) -> String {
    name[..4].to_uppercase()
}

#[test]
fn every_report_script_has_a_test() {
    let mut files: Vec<String> = fs::read_dir(folder())
        .unwrap()
        .map(|entry| entry.unwrap().path().file_stem().unwrap().to_string_lossy().into_owned())
        .collect();
    files.sort();
    assert_eq!(files, PLAYED.iter().map(|name| id_of(name)).collect::<Vec<_>>());
}
