//! The parts of commands and events. No field has its default value.

use std::collections::BTreeMap;
use std::sync::Arc;

use campanile_core::machine::command::*;
use campanile_core::model::attempt::{AttemptReport, AttemptResult, Holder, Lease};
use campanile_core::model::backfill::BackfillPlan;
use campanile_core::model::definition::*;
use campanile_core::model::event::{LedgerDigest, SkipReason};
use campanile_core::model::firing::{FiringId, FiringKind};
use campanile_core::model::queue::{QueueSettings, Rate};
use campanile_core::model::token::{Access, Scope};
use campanile_core::primitives::format::Since;
use campanile_core::primitives::id::*;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::calendar::Calendar;
use campanile_core::recurrence::cron::{DayMatch, DstGap, DstOverlap};
use campanile_core::recurrence::spec::{CronSpec, Exclusion, RRuleSpec, Spec, Window};

const T: i64 = 1_798_761_600_000;

pub(super) fn at(seconds: i64) -> Timestamp {
    Timestamp::from_millis(T + seconds * 1000)
}

pub(super) fn name() -> ScheduleName {
    ScheduleName::parse("a/b").unwrap()
}

/// The uid of the schedule that [`super::machine`] creates.
pub(super) const UID: u64 = 5;

pub(super) fn firing() -> FiringId {
    FiringId { uid: ScheduleUid(UID), scheduled_at: at(60), run: RerunNumber(0) }
}

pub(super) fn seen() -> Option<ScheduleVersion> {
    Some(ScheduleVersion { uid: ScheduleUid(UID), updated_index: LogIndex(UID) })
}

pub(super) fn request() -> RequestMeta {
    let key = IdempotencyKey { text: "c:k".into(), fingerprint: [7; 16], keep: Span::from_secs(60) };
    let origin = RequestOrigin { address: "192.0.2.7".into(), node: NodeId(2) };
    RequestMeta { by: "ann".into(), origin: Some(origin), key: Some(key) }
}

pub(super) fn plain() -> RequestMeta {
    RequestMeta { origin: None, by: "ann".into(), key: None }
}

fn cron(text: &str) -> CronSpec {
    CronSpec {
        text: text.into(),
        time_zone: "Europe/Berlin".into(),
        day_match: DayMatch::All,
        dst_gap: DstGap::Skip,
        dst_overlap: DstOverlap::Both,
    }
}

pub(super) fn calendar() -> Arc<Calendar> {
    Arc::new(Calendar {
        description: "days off".into(),
        time_zone: Some("Europe/Berlin".into()),
        dates: vec![20_812],
        spans: vec![(at(0), at(30))],
        fallback_zone: Default::default(),
    })
}

/// Returns a selection of workers with a label.
pub(super) fn selection() -> Arc<WorkerSelection> {
    let labels = WorkerLabels::from([("gpu".into(), "yes".into())]);
    Arc::new(WorkerSelection { labels, deliver: DeliverTo::OneWorker, handler: Since::default() })
}

/// Returns a definition in which no field has its default value.
pub(super) fn definition() -> Arc<Definition> {
    Arc::new(Definition {
        specs: [
            Spec::Cron(Box::new(cron("30 2 * * *"))),
            Spec::Every { every: Span::from_secs(60), anchor: at(0) },
            Spec::At(at(90)),
            Spec::RRule(Box::new(RRuleSpec {
                rule: "FREQ=DAILY".into(),
                start: "2027-01-01T09:00:00".into(),
                time_zone: "UTC".into(),
                dst_gap: DstGap::RunAfter,
                dst_overlap: DstOverlap::Second,
            })),
        ]
        .into(),
        exclude: [
            Exclusion::Cron(Box::new(cron("* * 25 12 *"))),
            Exclusion::Dates { dates: [20_812].into(), time_zone: Some("UTC".into()) },
            Exclusion::Calendar { name: "off".into(), time_zone: None },
        ]
        .into(),
        target: Target::Webhook(Box::new(Webhook {
            url: "https://jobs.example/run".into(),
            method: "PUT".into(),
            headers: BTreeMap::from([("x-env".into(), "prod".into())]),
            timeout: Span::from_secs(5),
            secret: Some("hook".into()),
            cloud_events: true,
            ..Webhook::new("")
        })),
        payload: "{\"a\":1}".into(),
        about: Arc::new(Metadata {
            display_name: "B".into(),
            description: "b".into(),
            labels: [("team".into(), "x".into())].into_iter().collect(),
        }),
        window: Window { start_at: Some(at(0)), end_at: Some(at(1_000)), if_excluded: Since::default() }
            .into(),
        max_firings: Some(9),
        concurrency_key: Some("db".into()),
        policy: Arc::new(Policy {
            overlap: Overlap::QueueAll,
            queue_limit: Some(7),
            jitter: Jitter::Fixed(Span::from_secs(2)),
            after_completion: AfterCompletion::Delete,
            catch_up: CatchUp::new(CatchUpMode::Latest, None),
            delivery: Delivery::AtMostOnce,
            retry: RetryPolicy {
                lacks_jitter: Since(false),
                is_auto: Since(false),
                max_attempts: 3,
                initial: Span::from_secs(2),
                max: Span::from_secs(8),
                factor: 3,
                until_next: true,
            },
            pause_after_failures: Some(2),
            deadline: Deadline::After(Span::from_secs(900)),
            retry_on: RetryOn::Any,
            notify: Some(Arc::new(NotifySettings {
                on: [NoticeKind::Late].into(),
                email: ["ops@example.com".into()].into(),
                slack: Some("https://slack.example/hook".into()),
                pagerduty: Some("key".into()),
                webhook: Some("https://people.example".into()),
                after_failures: Since::default(),
                inherit: Since::default(),
                webhook_secret: Since::default(),
                webhook_headers: Since::default(),
                weekly_report: Since::default(),
                secrets: Since::default(),
            })),
            expect_success_within: Some(Span::from_secs(7_200)),
            after: Since::default(),
            expect_duration: Since::default(),
        }),
        on_failure: Some(Box::new(Action::Notify(Target::Queue(Arc::new(QueueTarget {
            queue: "told".into(),
            priority: -3,
            workers: Some(selection()),
        }))))),
        on_success: Some(Box::new(Action::Trigger(ScheduleName::parse("a/next").unwrap()))),
        paused: false,
        has_limited_author: Since::default(),
    })
}

pub(super) fn decision() -> Decision {
    Decision {
        uid: ScheduleUid(UID),
        revision: Revision(1),
        after: at(1),
        rules_at: LogIndex(3),
        skips: vec![Skip { reason: SkipReason::TooLate, from: at(10), to: at(20), count: 2 }],
        fire: vec![Fire { scheduled_at: at(60), kind: FiringKind::CatchUp, delay: Span::from_millis(7) }],
        mark: at(60),
        next_at: Some(at(90)),
        error: None,
    }
}

pub(super) fn plan() -> BackfillPlan {
    BackfillPlan {
        after: at(0),
        until: at(60),
        refire: true,
        overlap: Overlap::Skip,
        pace: Span::from_secs(1),
        max_in_flight: 3,
    }
}

pub(super) fn report() -> AttemptReport {
    AttemptReport {
        result: AttemptResult::Retry { not_before: Some(at(70)) },
        sent_at: at(61),
        status: Some(503),
        error: "busy".into(),
        output: "out".into(),
        duration: Since::default(),
        never_arrived: Default::default(),
        ended_at: Default::default(),
    }
}

pub(super) fn lease() -> Lease {
    Lease {
        attempt: AttemptNumber(1),
        holder: Holder::Node(NodeId(2)),
        started_at: at(60),
        until: at(100),
        fencing_token: FencingToken::of(LogIndex(7), 1),
        last_success: Default::default(),
        revision: Default::default(),
    }
}

pub(super) fn settings() -> QueueSettings {
    let rate = Some(Rate { count: 5, per: Span::from_secs(60) });
    QueueSettings { max_in_flight: Some(9), max_in_flight_per_key: 2, rate, ..QueueSettings::default() }
}

pub(super) fn access() -> Access {
    let scopes = vec![Scope::Operate, Scope::Worker(Some("told".into()))];
    Access { scopes, namespaces: vec!["a".into()] }
}

/// Returns a ledger digest.
pub(crate) fn end() -> LedgerDigest {
    LedgerDigest { index: LogIndex(6), n: 2, hash: *b"0123456789abcdef" }
}
