//! Tests that every valid definition is read back from its own JSON.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;
use std::sync::Arc;

use campanile_core::model::definition::{
    Action, AfterCompletion, CatchUp, CatchUpMode, Command, Deadline, DeliverTo, Delivery, Jitter, Overlap,
    Policy, QueueTarget, RetryOn, RetryPolicy, Target, Webhook, WorkerSelection,
};
use campanile_core::primitives::format::Since;
use campanile_core::primitives::time::Span;
use campanile_core::recurrence::cron::{DayMatch, DstGap, DstOverlap};
use campanile_core::recurrence::spec::{CronSpec, Exclusion, RRuleSpec, Window};
use proptest::option::of;
use proptest::prelude::*;
use proptest::sample::select;
use serde_json::{Value, json};
use utoipa::PartialSchema;

use super::*;
use crate::schedules::definition::ScheduleDefinition as DefinitionJson;

fn name() -> ScheduleName {
    ScheduleName::new("a", "b").unwrap()
}

/// Returns times from 1970 to 2100, in milliseconds.
fn instant() -> impl Strategy<Value = Timestamp> {
    (0..4_102_444_800_000_i64).prop_map(Timestamp::from_millis)
}

fn span(millis: std::ops::Range<u64>) -> impl Strategy<Value = Span> {
    millis.prop_map(Span::from_millis)
}

fn spec() -> impl Strategy<Value = Spec> {
    let cron = (
        select(vec!["30 2 * * *", "@daily", "*/5 * * * * *", "0 0 13 * +5", "0 0 L * *"]),
        select(vec!["UTC", "Europe/Berlin", "America/New_York"]),
        select(vec![DayMatch::Any, DayMatch::All]),
        select(vec![DstGap::RunAfter, DstGap::Skip]),
        select(vec![DstOverlap::First, DstOverlap::Second, DstOverlap::Both]),
    );
    prop_oneof![
        cron.prop_map(|(text, time_zone, day_match, dst_gap, dst_overlap)| {
            let (text, time_zone) = (text.into(), time_zone.into());
            Spec::Cron(Box::new(CronSpec { text, time_zone, day_match, dst_gap, dst_overlap }))
        }),
        (span(1_000..10_000_000_000), instant()).prop_map(|(every, anchor)| Spec::Every { every, anchor }),
        instant().prop_map(Spec::At),
        select(vec!["FREQ=MONTHLY;BYDAY=-1FR", "RRULE:FREQ=DAILY;COUNT=3"]).prop_map(|rule| {
            Spec::RRule(Box::new(RRuleSpec {
                rule: rule.into(),
                start: "2026-01-30T09:00:00".into(),
                time_zone: "Europe/Berlin".into(),
                dst_gap: DstGap::Skip,
                dst_overlap: DstOverlap::First,
            }))
        }),
    ]
}

fn exclusion() -> impl Strategy<Value = Exclusion> {
    let zone = || of(select(vec!["UTC", "Europe/Berlin"])).prop_map(|zone| zone.map(Box::from));
    prop_oneof![
        select(vec![DayMatch::Any, DayMatch::All]).prop_map(|day_match| {
            Exclusion::Cron(Box::new(CronSpec {
                text: "* * 25 12 *".into(),
                time_zone: "Europe/Berlin".into(),
                day_match,
                dst_gap: DstGap::default(),
                dst_overlap: DstOverlap::default(),
            }))
        }),
        (prop::collection::btree_set(0..2_932_896_i32, 1..9), zone()).prop_map(|(dates, time_zone)| {
            Exclusion::Dates { dates: dates.into_iter().collect(), time_zone }
        }),
        zone().prop_map(|time_zone| Exclusion::Calendar { name: "holidays-de".into(), time_zone }),
    ]
}

fn jitter() -> impl Strategy<Value = Jitter> {
    prop_oneof![Just(Jitter::Auto), span(0..86_400_001).prop_map(Jitter::Fixed)]
}

const OVERLAPS: [Overlap; 6] = [
    Overlap::Allow,
    Overlap::Skip,
    Overlap::QueueOne,
    Overlap::QueueAll,
    Overlap::Replace,
    Overlap::Terminate,
];

fn policy() -> impl Strategy<Value = Policy> {
    let catch_up =
        (select(vec![CatchUpMode::All, CatchUpMode::Latest, CatchUpMode::None]), of(span(0..10_000_000)));
    let retry = (1..=1000_u32, span(0..100_000), span(100_000..10_000_000), 1..=100_u32, any::<bool>());
    (
        (select(OVERLAPS.to_vec()), of(1..=10_000_u32), jitter()),
        select(vec![AfterCompletion::Keep, AfterCompletion::Delete]),
        catch_up.prop_map(|(mode, window)| CatchUp::new(mode, window)),
        select(vec![Delivery::AtLeastOnce, Delivery::AtMostOnce]),
        retry.prop_map(|(max_attempts, initial, max, factor, until_next)| RetryPolicy {
            lacks_jitter: Since(factor % 2 == 0),
            is_auto: Since(factor % 3 == 0),
            max_attempts,
            initial,
            max,
            factor,
            until_next,
        }),
        (of(1..u32::MAX), deadline()),
    )
        .prop_map(|(overlap, after_completion, catch_up, delivery, retry, limits)| Policy {
            overlap: overlap.0,
            queue_limit: overlap.1,
            jitter: overlap.2,
            after_completion,
            catch_up,
            delivery,
            retry,
            pause_after_failures: limits.0,
            deadline: limits.1,
            retry_on: RetryOn::default(),
            notify: None,
            expect_success_within: None,
            after: Since::default(),
            expect_duration: Since::default(),
        })
}

fn deadline() -> impl Strategy<Value = Deadline> {
    let after = span(1_000..2_592_000_001).prop_map(Deadline::After);
    prop_oneof![Just(Deadline::Unset), Just(Deadline::Unlimited), after]
}

fn webhook() -> impl Strategy<Value = Target> {
    let headers = prop::collection::btree_map("x-[a-z0-9]{1,12}", "[!-~]{0,20}", 0..4);
    let method = select(vec!["POST", "PUT", "PATCH", "GET", "DELETE"]);
    let secret = (of("[a-z0-9-]{1,20}"), any::<bool>());
    (method, headers, span(100..3_600_001), secret).prop_map(|(method, headers, timeout, signed)| {
        let boxed = |(key, value): (String, String)| (key.into(), value.into());
        Target::Webhook(Box::new(Webhook {
            url: "https://jobs.internal/run?a=b#c".into(),
            secret_url: Since(None),
            method: method.into(),
            headers: headers.into_iter().map(boxed).collect(),
            timeout,
            secret: signed.0.map(Arc::from),
            cloud_events: signed.1,
            content_type: Since(signed.1.then(|| "text/plain".into())),
            secret_headers: Since::default(),
            queue: Since(None),
            priority: Since(0),
        }))
    })
}

fn target() -> impl Strategy<Value = Target> {
    let labels = prop::collection::btree_map("[a-z]{1,9}", "[a-z0-9 ]{0,9}", 0..3);
    let queue = ("[a-z0-9.-]{1,20}", -100..=100_i8, labels);
    let queue = queue.prop_map(|(queue, priority, labels)| {
        let labels = labels.into_iter().map(|(key, value)| (key.into(), value.into())).collect();
        let workers = WorkerSelection::of(labels, DeliverTo::OneWorker, None);
        QueueTarget { queue: queue.into(), priority, workers }
    });
    let texts = ("[a-z][ -~]{0,30}", "[ -~\n]{0,30}", of("[a-z]{1,9}"), of("/[a-z]{0,9}"));
    let env = prop::collection::btree_map("[A-Z_]{1,9}", "[ -~]{0,9}", 0..3);
    let systemd = (prop::collection::vec("-?/[a-z*]{1,9}", 0..3), any::<bool>());
    let command = (texts, env, of(span(1_000..9_999_000)), queue.clone(), systemd);
    let command = command.prop_map(|((run, stdin, user, working_dir), env, timeout, queue, systemd)| {
        let (env_files, is_service) = systemd;
        Target::Command(Box::new(Command {
            run: if is_service { "ExecStart=/opt/backup".into() } else { run.into() },
            shell: true,
            stdin: stdin.into(),
            env: env.into_iter().map(|(name, value)| (name.into(), value.into())).collect(),
            user: user.map(Into::into),
            working_dir: working_dir.map(Into::into),
            timeout,
            queue,
            max_memory: Since::default(),
            max_cpu_time: Since::default(),
            success_codes: Since::default(),
            secret_env: Since::default(),
            env_files: Since(env_files.into_iter().map(Into::into).collect()),
            is_service: Since(is_service),
        }))
    });
    prop_oneof![webhook(), queue.prop_map(|queue| Target::Queue(Arc::new(queue))), command]
}

fn retry_on() -> impl Strategy<Value = RetryOn> {
    let codes = prop::collection::vec(1..=u8::MAX, 0..4).prop_map(|codes| RetryOn::Codes(codes.into()));
    prop_oneof![Just(RetryOn::Any), codes]
}

fn action() -> impl Strategy<Value = Option<Box<Action>>> {
    let schedule = select(vec!["a/c", "other/b"]).prop_map(|name| ScheduleName::parse(name).unwrap());
    of(prop_oneof![target().prop_map(Action::Notify), schedule.prop_map(Action::Trigger)].prop_map(Box::new))
}

prop_compose! {
    fn definition()(
        specs in prop::collection::vec(spec(), 0..5),
        exclude in prop::collection::vec(exclusion(), 0..4),
        concurrency_key in of("[ -~]{1,40}"),
        target in target(),
        payload in select(vec!["", "1", "{\"z\":1.50,\"a\":[null,\" \"]}", "12345678901234567890123"]),
        texts in ("[ -~]{0,40}", "[ -~\n]{0,80}"),
        labels in prop::collection::btree_map("[a-z._/-]{1,20}", "\\PC{0,20}", 0..4),
        window in (of(instant()), 0..1_000_000_000_i64, any::<bool>()),
        max_firings in of(1..i64::MAX as u64),
        policy in policy(),
        retry_on in retry_on(),
        actions in (action(), action()),
        paused in any::<bool>(),
    ) -> Definition {
        let end_at = window.2.then(|| {
            Timestamp::from_millis(window.0.map_or(0, Timestamp::as_millis) + window.1)
        });
        // Webhooks ignore it.
        let retry_on = if target.queue().is_some() { retry_on } else { RetryOn::default() };
        Definition {
            specs: specs.into(),
            exclude: exclude.into(),
            concurrency_key: concurrency_key.map(Arc::from),
            target,
            payload: payload.into(),
            about: Arc::new(Metadata {
                display_name: texts.0.into(),
                description: texts.1.into(),
                labels: labels.into_iter().map(|(key, value)| (key.into(), value.into())).collect(),
            }),
            window: Window { start_at: window.0, end_at, if_excluded: Since::default(),}.into(),
            max_firings,
            policy: Arc::new(Policy { retry_on, ..policy }),
            on_failure: actions.0,
            on_success: actions.1,
            paused, has_limited_author: Since::default() }
    }
}

proptest! {
    #[test]
    fn a_definition_is_read_back_from_its_own_json(definition in definition()) {
        prop_assume!(definition.check().is_ok());
        let text = serde_json::to_string_pretty(&DefinitionJson::from(&definition)).unwrap();
        prop_assert_eq!(read(&JsonBody::parse(text.as_bytes()).unwrap(), &name()), Ok(definition));
    }

    #[test]
    fn response_types_read_their_own_json(definition in definition()) {
        let written = DefinitionJson::from(&definition);
        let mut read: DefinitionJson = serde_json::from_str(&serde_json::to_string(&written).unwrap()).unwrap();
        // A typed reader parses the payload. This keeps its values, but not every digit.
        let tree = |payload: &str| serde_json::from_str::<Value>(payload).ok();
        prop_assert_eq!(tree(&read.payload.0), tree(&written.payload.0));
        read.payload = written.payload.clone();
        prop_assert_eq!(read, written);
    }
}

#[test]
fn the_schema_lists_the_fields_that_are_read() {
    let schema = serde_json::to_value(DefinitionJson::schema()).unwrap();
    let listed: BTreeSet<&str> =
        schema["properties"].as_object().unwrap().keys().map(String::as_str).collect();

    let (nothing, errors) = (JsonBody::from_value(json!({})), ValidationErrors::default());
    let mut fields = Json::new(&nothing, "", &errors).fields().unwrap();
    read_fields(&mut fields, &name());
    let unlisted = ["automatic_backfill"].into_iter().chain(READ_ONLY).collect();
    let known: BTreeSet<&str> = fields.known().iter().copied().collect();
    assert_eq!(known.difference(&unlisted).copied().collect::<BTreeSet<_>>(), listed);
    assert_eq!(schema["required"], serde_json::json!(["specs", "target"]));
}

#[test]
fn automatic_backfill_means_catch_up_all_without_a_window() {
    let text = br#"{"specs": [{"every": "1m"}], "target": {"webhook": {"url": "http://a"}}, "automatic_backfill": true}"#;
    let definition = read(&JsonBody::parse(text).unwrap(), &name()).unwrap();
    assert_eq!(definition.policy.catch_up, CatchUp::new(CatchUpMode::All, None));
}

/// Reads a schedule that runs every minute, with additional fields.
fn read_with(more: &Value) -> Result<Definition, Problem> {
    let mut body = json!({"specs": [{"every": "1m"}], "target": {"webhook": {"url": "http://a"}}});
    more.as_object().unwrap().iter().for_each(|(field, value)| body[field] = value.clone());
    read(&JsonBody::from_value(body), &name())
}

#[test]
fn the_key_of_a_queue_target_can_be_inside_or_beside_the_target() {
    let queue = |key: Value| json!({"queue": {"name": "batch", "concurrency_key": key}});
    for more in [
        json!({"target": queue(json!("k"))}),
        json!({"target": queue(Value::Null), "concurrency_key": "k"}),
        json!({"target": queue(json!("k")), "concurrency_key": "k"}),
    ] {
        let definition = read_with(&more).unwrap();
        assert_eq!(definition.concurrency_key.as_deref(), Some("k"));
        let written = serde_json::to_value(DefinitionJson::from(&definition)).unwrap();
        assert_eq!(
            written["target"],
            json!({"queue": {"name": "batch", "priority": 0, "concurrency_key": "k"}})
        );
        assert_eq!(written["concurrency_key"], Value::Null);
    }
}

#[test]
fn a_follow_up_schedule_is_in_the_same_namespace_by_default() {
    for (given_name, meant) in [("c", "a/c"), ("other/c", "other/c")] {
        let definition = read_with(&json!({"on_success": {"schedule": given_name}})).unwrap();
        let meant = Action::Trigger(ScheduleName::parse(meant).unwrap());
        assert_eq!(definition.on_success.as_deref(), Some(&meant));
        assert_eq!(definition.on_failure, None);
    }
}

#[test]
fn errors_in_targets_and_actions_are_reported_with_their_pointer() {
    let long = "k".repeat(201);
    for (more, pointer) in [
        (json!({"target": {"webhook": {"url": "http://a"}, "queue": {"name": "b"}}}), "/target"),
        (json!({"target": {"webhook": null}}), "/target"),
        (json!({"target": {"queue": {}}}), "/target/queue/name"),
        (json!({"target": {"queue": {"name": "a b"}}}), "/target/queue/name"),
        (json!({"target": {"queue": {"name": "b", "priority": 101}}}), "/target/queue/priority"),
        (json!({"target": {"queue": {"name": "b", "priority": 1.5}}}), "/target/queue/priority"),
        (json!({"target": {"queue": {"name": "b", "prio": 1}}}), "/target/queue/prio"),
        (json!({"target": {"queue": {"name": "b", "deliver": "all"}}}), "/target/queue/deliver"),
        (
            json!({"target": {"queue": {"name": "b", "worker_labels": {"a b": ""}}}}),
            "/target/queue/worker_labels",
        ),
        (json!({"on_failure": {"queue": {"name": "b", "deliver": "every_worker"}}}), "/on_failure"),
        (
            json!({"target": {"queue": {"name": "b", "concurrency_key": "x"}}, "concurrency_key": "y"}),
            "/concurrency_key",
        ),
        (
            json!({"target": {"queue": {"name": "b", "concurrency_key": long}}}),
            "/target/queue/concurrency_key",
        ),
        (json!({"target": {"queue": {"name": "b"}}, "concurrency_key": long}), "/concurrency_key"),
        (
            json!({"target": {"webhook": {"url": "http://a", "secret_ref": "a/b"}}}),
            "/target/webhook/secret_ref",
        ),
        (
            json!({"target": {"webhook": {"url": "http://a", "cloud_events": "yes"}}}),
            "/target/webhook/cloud_events",
        ),
        (json!({"deadline": "31d"}), "/deadline"),
        (json!({"deadline": "10ms"}), "/deadline"),
        (json!({"deadline": 15}), "/deadline"),
        (json!({"on_failure": "a/b"}), "/on_failure"),
        (json!({"on_failure": {}}), "/on_failure"),
        (json!({"on_failure": {"shedule": "a/b"}}), "/on_failure/shedule"),
        (json!({"on_failure": {"schedule": "a/b/c"}}), "/on_failure/schedule"),
        (json!({"on_failure": {"schedule": "a/b", "queue": {"name": "b"}}}), "/on_failure"),
        (json!({"on_success": {"webhook": {"url": "ftp://a"}}}), "/on_success/webhook/url"),
        (
            json!({"on_success": {"webhook": {"url": "http://a", "timeout": "2h"}}}),
            "/on_success/webhook/timeout",
        ),
        (json!({"on_success": {"queue": {"name": ".."}}}), "/on_success/queue/name"),
        (
            json!({"on_success": {"queue": {"name": "b", "concurrency_key": "x"}}}),
            "/on_success/queue/concurrency_key",
        ),
    ] {
        let problem = read_with(&more).unwrap_err();
        let pointers: Vec<&str> = problem.errors.iter().map(|error| error.pointer.as_str()).collect();
        assert!(pointers.contains(&pointer), "{more}: {pointers:?}");
        assert!(problem.errors.iter().all(|error| !error.hint.is_empty()), "{more}");
    }
}
