//! Validates a definition, and the payloads that definitions and firings carry.

use super::CatchUp;
use super::name::check_segment;
use super::{
    Backup, Command, Deadline, Definition, Jitter, MAX_ACTIONS, MAX_ADDRESSES, MAX_DEADLINE, MAX_DEFINITION,
    MAX_EXPECTED, MAX_JITTER, MAX_LABELS, MAX_NAME, MAX_PRIORITY, MAX_QUEUE, MAX_UPSTREAM, MAX_WORKER_LABELS,
    MIN_MEMORY, Overlap, QueueTarget, Target, Webhook,
};
use crate::primitives::time::Span;
use crate::recurrence::spec::{
    Exclusion, IfExcluded, MAX_EXCLUDED_DATES, MAX_EXCLUSIONS, MAX_SPECS, MIN_EVERY, Spec, Window,
};

/// The largest payload, in bytes of its JSON text. It must fit into one log entry (100 KiB) with the rest of a
/// definition.
pub const MAX_PAYLOAD: usize = 64 * 1024;
/// The deepest nesting of arrays and objects. Many JSON parsers stop at 100 or 128, and API responses add a few levels.
pub const MAX_PAYLOAD_DEPTH: usize = 64;

/// An error in a definition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ValidationError {
    /// The field, as a JSON pointer into the schedule of the API.
    pub pointer: String,
    /// What is wrong.
    pub detail: String,
    /// What to write instead.
    pub hint: String,
}

impl Definition {
    /// Checks the limits that apply to every definition. [`crate::recurrence::cron`] checks cron patterns.
    /// Returns all errors, in the order of the fields.
    pub fn check(&self) -> Result<(), Vec<ValidationError>> {
        let mut errors = Vec::new();
        let mut report = |pointer: &str, detail: String, hint: &str| {
            errors.push(ValidationError { pointer: pointer.to_owned(), detail, hint: hint.to_owned() });
        };
        check_times(&self.specs, &self.exclude, *self.window, &mut report);
        if let Err((detail, hint)) = check_payload(&self.payload) {
            report("/payload", detail, hint);
        }
        if self.encoded_size() > MAX_DEFINITION {
            report(
                "/",
                format!("the definition is larger than {MAX_DEFINITION} bytes"),
                "shorten texts, headers or payload",
            );
        }
        if self.about.labels.len() > MAX_LABELS {
            report("/labels", format!("more than {MAX_LABELS} labels"), "keep those that you select by");
        }
        if self.concurrency_key.as_deref().is_some_and(|key| !(1..=MAX_NAME).contains(&key.len())) {
            report("/concurrency_key", "wrong length".into(), "between 1 and 200 bytes, or null");
        }
        if self.max_firings == Some(0) {
            report("/max_firings", "0 would never fire".into(), "leave it out, or pause the schedule");
        }
        self.check_policy(&mut report);
        self.check_actions(&mut report);
        self.check_after(&mut report);
        self.check_fixed_delay(&mut report);
        if errors.is_empty() { Ok(()) } else { Err(errors) }
    }

    fn check_policy(&self, report: &mut impl FnMut(&str, String, &str)) {
        let policy = &self.policy;
        if let Some(limit) = policy.queue_limit
            && !(1..=MAX_QUEUE).contains(&limit)
        {
            report("/queue_limit", format!("{limit} waiting firings"), "between 1 and 10000");
        }
        if let Jitter::Fixed(jitter) = policy.jitter
            && jitter > MAX_JITTER
        {
            report("/jitter", format!("{jitter} is too long"), "at most 1d, or \"auto\"");
        }
        let retry = &self.policy.retry;
        if !(1..=1000).contains(&retry.max_attempts) {
            report("/retry/max_attempts", format!("{} attempts", retry.max_attempts), "between 1 and 1000");
        }
        if !(1..=100).contains(&retry.factor) {
            report("/retry/factor", format!("factor {}", retry.factor), "between 1 and 100");
        }
        if retry.max < retry.initial {
            report("/retry/max", "shorter than the first wait".into(), "at least retry.initial");
        }
        if self.policy.pause_after_failures == Some(0) {
            report("/pause_after_failures", "0 failures".into(), "at least 1, or null");
        }
        if let Deadline::After(after) = policy.deadline
            && !(Span::from_secs(1)..=MAX_DEADLINE).contains(&after)
        {
            report("/deadline", "wrong length".into(), "between 1s and 30d, or \"unlimited\"");
        }
        if let Some(within) = policy.expect_success_within
            && !(Span::from_secs(1)..=MAX_EXPECTED).contains(&within)
        {
            report("/expect_success_within", "wrong length".into(), "between 1s and 400d, or null");
        }
        if policy.expect_duration.0.is_some_and(|max| !(Span::from_secs(1)..=MAX_DEADLINE).contains(&max)) {
            report("/expect_duration", "wrong length".into(), "between 1s and 30d, or null");
        }
        if self.target.ping().is_some()
            && (policy.overlap != Overlap::Allow || self.concurrency_key.is_some())
        {
            let detail = "a job that runs elsewhere cannot wait for another firing".into();
            report("/overlap", detail, "leave out overlap and concurrency_key");
        }
        if policy.notify.as_ref().is_some_and(|notify| notify.email.len() > MAX_ADDRESSES) {
            report("/notify/email", format!("more than {MAX_ADDRESSES} addresses"), "use a mailing list");
        }
        check_target(&self.target, "/target", report);
    }

    fn check_actions(&self, report: &mut impl FnMut(&str, String, &str)) {
        for (action, pointer) in [(&self.on_failure, "/on_failure"), (&self.on_success, "/on_success")] {
            if action.as_ref().is_some_and(|action| action.items().len() > MAX_ACTIONS) {
                report(
                    pointer,
                    format!("more than {MAX_ACTIONS} follow-ups"),
                    "give the others `after` instead",
                );
            }
        }
        for (pointer, action) in self.actions_with_pointers() {
            let Some(target) = action.target() else { continue };
            check_target(target, &pointer, report);
            if target.is_for_every_worker() {
                report(&pointer, "a notification goes to one worker".into(), "leave out \"deliver\"");
            }
        }
    }

    fn check_fixed_delay(&self, report: &mut impl FnMut(&str, String, &str)) {
        let policy = &self.policy;
        let rules = [
            (
                policy.catch_up != CatchUp::default(),
                "/catch_up",
                "a late run starts once, however late it is",
                "leave it out",
            ),
            (
                policy.retry.until_next,
                "/retry/until_next",
                "the next time is known only after the retries",
                "leave it out",
            ),
            (
                self.target.ping().is_some(),
                "/target/ping",
                "a job that runs elsewhere has its own times",
                "leave out specs, and set expect_success_within",
            ),
            (
                self.target.is_for_every_worker(),
                "/target",
                "a run on every worker has no single end",
                "use every, or one schedule for each machine",
            ),
        ];
        for (_, pointer, why, hint) in
            rules.into_iter().filter(|(applies, ..)| *applies && self.fixed_delay().is_some())
        {
            report(pointer, format!("does not go with a fixed delay: {why}"), hint);
        }
    }

    fn check_after(&self, report: &mut impl FnMut(&str, String, &str)) {
        let Some(after) = &self.policy.after.0 else { return };
        if !(1..=MAX_UPSTREAM).contains(&after.schedules.len()) {
            report("/after", format!("{} schedules", after.schedules.len()), "between 1 and 16");
        }
        if !self.specs.is_empty() {
            let detail = "a schedule that runs after others has no times of its own".into();
            report("/specs", detail, "leave out specs; to change how often it can run, set period");
        }
        match &after.period {
            Some(Spec::At(_)) => report("/period", "one time is no period".into(), "use cron or every"),
            Some(Spec::FixedDelay(..)) => {
                report("/period", "a fixed delay is no period".into(), "use cron or every")
            }
            Some(Spec::Every { every, .. })
                if *every < MIN_EVERY || !every.as_millis().is_multiple_of(1_000) =>
            {
                report("/period/every", format!("{every}"), "whole seconds, at least 1s");
            }
            _ => {}
        }
    }
}

fn check_target(target: &Target, at: &str, report: &mut impl FnMut(&str, String, &str)) {
    match target {
        Target::Webhook(webhook) => check_webhook(webhook, &format!("{at}/webhook"), report),
        Target::Queue(target) => check_queue(target, &format!("{at}/queue"), "name", report),
        Target::Command(command) => check_command(command, &format!("{at}/command"), report),
        Target::Ping(ping, _) if !(Span::from_secs(1)..=MAX_DEADLINE).contains(&ping.grace) => {
            report(&format!("{at}/ping/grace"), format!("{}", ping.grace), "between 1s and 30d");
        }
        Target::Ping(..) => {}
        Target::Backup(backup, _) => check_backup(backup, &format!("{at}/backup"), report),
    }
}

fn check_backup(backup: &Backup, at: &str, report: &mut impl FnMut(&str, String, &str)) {
    if !(1..=1000).contains(&backup.keep) {
        report(&format!("{at}/keep"), format!("{} backups", backup.keep), "between 1 and 1000");
    }
    if !(Span::from_secs(1)..=Span::from_secs(86_400)).contains(&backup.timeout) {
        report(&format!("{at}/timeout"), format!("{}", backup.timeout), "between 1s and 1d");
    }
}

/// Checks a queue. `name` is the field at `at` with its name.
fn check_queue(target: &QueueTarget, at: &str, name: &str, report: &mut impl FnMut(&str, String, &str)) {
    check_queue_name(&target.queue, &format!("{at}/{name}"), report);
    if let Some(Err(why)) = target.handler().map(check_segment) {
        report(&format!("{at}/handler"), format!("the name of a handler {why}"), "such as \"send_report\"");
    }
    check_priority(target.priority, at, report);
    if target.workers.as_ref().is_some_and(|selection| selection.labels.len() > MAX_WORKER_LABELS) {
        let detail = format!("more than {MAX_WORKER_LABELS} labels");
        report(&format!("{at}/worker_labels"), detail, "keep those that distinguish the workers");
    }
}

fn check_priority(priority: i8, at: &str, report: &mut impl FnMut(&str, String, &str)) {
    if !(-MAX_PRIORITY..=MAX_PRIORITY).contains(&priority) {
        report(&format!("{at}/priority"), format!("{priority}"), "between -100 and 100");
    }
}

fn check_queue_name(name: &str, at: &str, report: &mut impl FnMut(&str, String, &str)) {
    if let Err(why) = check_segment(name) {
        report(at, format!("the name of a queue {why}"), "such as \"batch\"");
    }
}

fn check_command(command: &Command, at: &str, report: &mut impl FnMut(&str, String, &str)) {
    check_queue(&command.queue, at, "queue", report);
    if command.run.trim().is_empty() {
        report(
            &format!("{at}/run"),
            "the command is empty".into(),
            "such as \"pg_dump mydb > /backup/mydb.sql\"",
        );
    }
    if command.env.len() + command.secret_env.0.len() > MAX_LABELS {
        report(&format!("{at}/env"), format!("more than {MAX_LABELS} variables"), "set the rest in a script");
    }
    if let Some(timeout) = command.timeout
        && !(Span::from_secs(1)..=MAX_DEADLINE).contains(&timeout)
    {
        report(&format!("{at}/timeout"), format!("{timeout}"), "between 1s and 30d, or leave it out");
    }
    if let Some(bytes) = command.max_memory.0.filter(|bytes| *bytes < MIN_MEMORY) {
        report(&format!("{at}/max_memory"), format!("{bytes} bytes"), "at least 1MiB, or leave it out");
    }
    if let Some(time) = command.max_cpu_time.0.filter(|time| *time < Span::from_secs(1)) {
        report(&format!("{at}/max_cpu_time"), format!("{time}"), "at least 1s, or leave it out");
    }
}

fn check_webhook(webhook: &Webhook, at: &str, report: &mut impl FnMut(&str, String, &str)) {
    if let Some(queue) = &webhook.queue.0 {
        check_queue_name(queue, &format!("{at}/queue"), report);
        check_priority(webhook.priority.0, at, report);
    } else if webhook.priority.0 != 0 {
        report(
            &format!("{at}/priority"),
            "only a webhook in a queue has a priority".into(),
            "set `queue` too",
        );
    }
    if webhook.timeout < Span::from_millis(100) || webhook.timeout > Span::from_secs(3600) {
        report(&format!("{at}/timeout"), format!("{}", webhook.timeout), "between 100ms and 1h");
    }
    if webhook.headers.len() + webhook.secret_headers.0.len() > MAX_LABELS {
        let hint = "send the rest in the payload";
        report(&format!("{at}/headers"), format!("more than {MAX_LABELS} headers"), hint);
    }
}

/// Checks the limits of specs, exclusions and window, for definitions and previews. Calls `report` with the
/// pointer, detail and hint of each error.
pub fn check_times(
    specs: &[Spec],
    exclude: &[Exclusion],
    window: Window,
    report: &mut impl FnMut(&str, String, &str),
) {
    if specs.len() > MAX_SPECS {
        report(
            "/specs",
            format!("{} specs; at most {MAX_SPECS}", specs.len()),
            "split it into several schedules",
        );
    }
    for (index, spec) in specs.iter().enumerate() {
        if let Spec::FixedDelay(delay, _) = spec {
            let pointer = format!("/specs/{index}/fixed_delay");
            if specs.len() > 1 {
                report(
                    &pointer,
                    "a fixed delay must be the only spec".into(),
                    "give the other times a schedule of their own",
                );
            } else if !(MIN_EVERY..=MAX_EXPECTED).contains(delay) {
                report(&pointer, format!("{delay} has the wrong length"), "between 1s and 400d");
            }
            if !exclude.is_empty() || window.if_excluded.0 != IfExcluded::Drop {
                report(
                    "/exclude",
                    "a fixed delay has no times to exclude".into(),
                    "use a freeze, or cron with overlap: skip",
                );
            }
        }
        let Spec::Every { every, .. } = spec else { continue };
        let pointer = format!("/specs/{index}/every");
        if *every < MIN_EVERY {
            report(&pointer, format!("{every} is too short"), "at least 1s");
        } else if !every.as_millis().is_multiple_of(1_000) {
            report(&pointer, format!("{every} is not a whole number of seconds"), "such as 90s");
        }
    }
    if exclude.len() > MAX_EXCLUSIONS {
        report(
            "/exclude",
            format!("{} exclusions; at most {MAX_EXCLUSIONS}", exclude.len()),
            "put dates into one calendar",
        );
    }
    for (index, exclusion) in exclude.iter().enumerate() {
        if let Exclusion::Dates { dates, .. } = exclusion
            && !(1..=MAX_EXCLUDED_DATES).contains(&dates.len())
        {
            report(
                &format!("/exclude/{index}/dates"),
                format!("{} dates", dates.len()),
                "between 1 and 366; a calendar holds more",
            );
        }
    }
    if window.if_excluded.0 != IfExcluded::Drop && exclude.is_empty() {
        report("/if_excluded", "nothing is excluded".into(), "add exclude, or leave out if_excluded");
    }
    if let (Some(start), Some(end)) = (window.start_at, window.end_at)
        && end < start
    {
        report("/end_at", "the window ends before it starts".into(), "put end_at after start_at");
    }
}

/// Checks the payload of a definition or a firing.
/// Fails if it is larger or nested more deeply than allowed. Returns the error and a hint.
pub fn check_payload(text: &str) -> Result<(), (String, &'static str)> {
    if text.len() > MAX_PAYLOAD {
        return Err((format!("{} bytes; at most {MAX_PAYLOAD}", text.len()), "send a reference to it"));
    }
    match json_depth(text) {
        depth if depth > MAX_PAYLOAD_DEPTH => Err((
            format!("{depth} levels of arrays and objects; at most {MAX_PAYLOAD_DEPTH}"),
            "send it as a text",
        )),
        _ => Ok(()),
    }
}

/// Returns the deepest nesting of arrays and objects in a JSON text.
pub fn json_depth(text: &str) -> usize {
    let (mut depth, mut deepest) = (0_usize, 0);
    let (mut in_string, mut is_escaped) = (false, false);
    for byte in text.bytes() {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' if in_string => is_escaped = true,
            b'"' => in_string = !in_string,
            b'[' | b'{' if !in_string => {
                depth += 1;
                deepest = deepest.max(depth);
            }
            b']' | b'}' if !in_string => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    deepest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brackets_inside_strings_do_not_count_as_levels() {
        for (text, depth) in
            [("", 0), ("1", 0), (r#"{"a":[1,{}],"b":[]}"#, 3), (r#"["[[[\"[[","\\"]"#, 1), ("]]][", 1)]
        {
            assert_eq!(json_depth(text), depth, "{text}");
        }
    }

    #[test]
    fn a_payload_above_the_size_or_depth_limit_is_rejected() {
        let nested = |levels: usize| "[".repeat(levels) + &"]".repeat(levels);
        assert!(check_payload(&nested(MAX_PAYLOAD_DEPTH)).is_ok());
        assert!(check_payload(&nested(MAX_PAYLOAD_DEPTH + 1)).is_err());
        assert!(check_payload(&"1".repeat(MAX_PAYLOAD + 1)).is_err());
    }
}
