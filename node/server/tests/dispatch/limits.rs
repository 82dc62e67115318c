//! Tests the limits for requests in flight, in total and per host, and that a slow host does not delay others.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::http::StatusCode;
use axum::response::IntoResponse;
use campanile_core::machine::command::{Operation, PauseQueue, Precondition, PutQueue, ResumeQueue};
use campanile_core::model::attempt::Lease;
use campanile_core::model::definition::{Definition, QueueTarget, Target, Webhook};
use campanile_core::model::event::Event;
use campanile_core::model::firing::FiringId;
use campanile_core::model::queue::{QueueOrder, QueueSettings, Rate};
use campanile_core::primitives::format::{FormatVersion, Since};
use campanile_core::primitives::time::Span;
use campanile_server::dispatch::DispatchLimits;
use campanile_testkit::stopwatch::Stopwatch;
use tokio::time::Instant;

use super::receiver::{Receiver, ok};
use super::test_cluster::{TestCluster, in_time, on_demand, request, with_webhook};

#[tokio::test(start_paused = true)]
async fn the_limit_for_requests_in_flight_is_reached_but_not_exceeded() {
    let (cluster, receiver) =
        (TestCluster::with_limits(DispatchLimits { in_flight: 5, per_host: 64 }), Receiver::held(ok).await);
    cluster.put("a/b", &on_demand(&receiver.url)).await;
    for _ in 0..20 {
        cluster.trigger("a/b").await;
    }
    receiver.wait_for(5).await;
    receiver.release(1_000);
    cluster.settled(20).await;
    let requests = receiver.requests();
    assert_eq!(requests.len(), 20);
    let peak = requests.iter().map(|request| request.in_flight).max().unwrap();
    assert_eq!(peak, 5, "the limit is reached, but not exceeded");
    cluster.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_host_at_its_limit_does_not_delay_other_hosts() {
    let cluster = TestCluster::with_limits(DispatchLimits { in_flight: 64, per_host: 4 });
    let (slow, quick) = (Receiver::held(ok).await, Receiver::start(ok).await);
    cluster.put("slow/s", &on_demand(&slow.url)).await;
    cluster.put("quick/q", &on_demand(&quick.url)).await;
    for _ in 0..50 {
        cluster.trigger("slow/s").await;
    }
    slow.wait_for(2).await;
    for _ in 0..10 {
        cluster.trigger("quick/q").await;
    }
    quick.wait_for(10).await;
    assert_eq!(slow.requests().len(), 2, "a schedule gets half of the limit of its host");
    slow.release(1_000);
    cluster.settled(60).await;
    assert_eq!(slow.requests().len(), 50);
    cluster.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_burst_starts_in_batches_and_each_firing_once() {
    let (cluster, receiver) = (
        TestCluster::with_limits(DispatchLimits { in_flight: 1_024, per_host: 1_024 }),
        Receiver::start(ok).await,
    );
    cluster.put("a/b", &on_demand(&receiver.url)).await;
    let mut fired = Vec::new();
    for _ in 0..200 {
        fired.push(cluster.trigger("a/b").await);
    }
    let events = cluster.settled(200).await;
    in_time(cluster.limiter().wait_idle()).await;
    let mut started: Vec<_> = events
        .iter()
        .filter_map(|event| match event {
            Event::AttemptStarted { firing, .. } => Some(*firing),
            _ => None,
        })
        .collect();
    started.sort_unstable();
    fired.sort_unstable();
    assert_eq!(started, fired);
    assert_eq!(receiver.requests().len(), 200);
    assert_eq!(cluster.limiter().in_flight(), 0);
    cluster.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_slow_schedule_does_not_block_another_one_on_the_same_host() {
    let cluster = TestCluster::with_limits(DispatchLimits { in_flight: 64, per_host: 4 });
    let receiver = Receiver::holding("/slow", ok).await;
    cluster.put("a/slow", &on_demand(&format!("{}/slow", receiver.url))).await;
    cluster.put("a/quick", &on_demand(&format!("{}/quick", receiver.url))).await;
    for _ in 0..10 {
        cluster.trigger("a/slow").await;
    }
    receiver.wait_for(2).await;
    for _ in 0..10 {
        cluster.trigger("a/quick").await;
    }
    let requests = receiver.wait_for(12).await;
    let count = |path| requests.iter().filter(|request| request.path == path).count();
    assert_eq!((count("/slow"), count("/quick")), (2, 10));
    receiver.release(1_000);
    cluster.settled(20).await;
    cluster.close().await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_backlog_of_ten_thousand_firings_for_one_host_does_not_delay_another() {
    let cluster = TestCluster::with_limits(DispatchLimits { in_flight: 64, per_host: 4 });
    let (full, other) = (Receiver::held(ok).await, Receiver::start(ok).await);
    // No request may time out while the backlog is built, because the next one would take its slot.
    let hanging = with_webhook(on_demand(&full.url), |webhook| webhook.timeout = Span::from_secs(600));
    for n in 0..100 {
        cluster.put(&format!("full/f{n}"), &hanging).await;
    }
    for n in 0..10_000 {
        cluster.trigger(&format!("full/f{}", n % 100)).await;
    }
    full.wait_for(4).await;
    cluster.put("other/o", &on_demand(&other.url)).await;
    let mut slowest = Duration::ZERO;
    for n in 1..=20 {
        let start = Instant::now();
        let work = Stopwatch::start();
        cluster.trigger("other/o").await;
        other.wait_for(n).await;
        slowest = slowest.max(start.elapsed() + work.elapsed());
    }
    // Waiting and CPU time add up to a few milliseconds. Scanning the whole backlog would take longer.
    assert!(slowest < Duration::from_secs(1), "{slowest:?}");
    assert_eq!((full.requests().len(), cluster.log.view().live_count() >= 10_000), (4, true));
    cluster.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_slow_request_does_not_keep_an_old_state_in_memory() {
    let (cluster, receiver) = (TestCluster::one_node(), Receiver::held(ok).await);
    // Longer than the test waits, because a request that times out releases the state too.
    let slow = with_webhook(on_demand(&receiver.url), |webhook| webhook.timeout = Span::from_secs(600));
    cluster.put("a/b", &slow).await;
    cluster.trigger("a/b").await;
    receiver.wait_for(1).await;
    let old = cluster.log.view();
    cluster.put("a/c", &on_demand(&receiver.url)).await;
    // One reference is `old`, and the log of the test keeps the other.
    in_time(async {
        while Arc::strong_count(&old) > 2 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    })
    .await;
    receiver.release(1);
    cluster.settled(1).await;
    cluster.close().await;
}

/// Gives the namespace `b` two schedules with 40 firings each for a path that hangs.
async fn hang(cluster: &TestCluster, receiver: &Receiver) {
    for name in ["b/one", "b/two"] {
        cluster.put(name, &on_demand(&format!("{}/slow", receiver.url))).await;
        for _ in 0..40 {
            cluster.trigger(name).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_namespace_whose_requests_hang_leaves_places_of_the_host_and_of_the_node() {
    // Under the limit of the node, one schedule takes the whole quota, and the other one may start its first request.
    for (in_flight, per_host, hanging) in [(256, 18, 16), (18, 256, 17)] {
        let cluster = TestCluster::with_limits(DispatchLimits { in_flight, per_host });
        let receiver = Receiver::holding("/slow", ok).await;
        hang(&cluster, &receiver).await;
        receiver.wait_for(hanging).await;
        cluster.put("a/quick", &on_demand(&format!("{}/quick", receiver.url))).await;
        for _ in 0..10 {
            cluster.trigger("a/quick").await;
        }
        let requests = receiver.wait_for(hanging + 10).await;
        assert_eq!(requests.iter().filter(|request| request.path == "/quick").count(), 10);
        receiver.release(1_000);
        cluster.settled(90).await;
        cluster.close().await;
    }
}

#[tokio::test(start_paused = true)]
async fn fifty_namespaces_that_hang_on_one_host_cost_another_no_webhook() {
    for (in_flight, per_host) in [(256, 18), (8, 256)] {
        let cluster = TestCluster::with_limits(DispatchLimits { in_flight, per_host });
        let receiver = Receiver::holding("/slow", ok).await;
        for team in 0..50 {
            let name = format!("team-{team}/hangs");
            cluster.put(&name, &on_demand(&format!("{}/slow", receiver.url))).await;
            cluster.trigger(&name).await;
        }
        receiver.wait_for(50).await;
        cluster.put("a/quick", &on_demand(&format!("{}/quick", receiver.url))).await;
        for _ in 0..10 {
            cluster.trigger("a/quick").await;
        }
        cluster.settled(10).await;
        let requests = receiver.wait_for(60).await;
        assert_eq!(requests.iter().filter(|request| request.path == "/quick").count(), 10);
        receiver.release(1_000);
        cluster.settled(60).await;
        cluster.close().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_queue_limits_the_webhooks_of_all_nodes_and_delays_no_others() {
    let cluster = TestCluster::with_nodes(3, DispatchLimits { in_flight: 64, per_host: 64 });
    let receiver = Receiver::holding("/limited", ok).await;
    let settings = QueueSettings { max_in_flight: Some(2), ..QueueSettings::default() };
    let put =
        PutQueue { name: "partner".into(), settings, condition: Precondition::None, request: request() };
    cluster.propose(|_, _| Some(Operation::SetFormatVersion(FormatVersion::NEWEST))).await;
    cluster.propose(|_, _| Some(Operation::PutQueue(put))).await;
    let limited = on_demand(&format!("{}/limited", receiver.url));
    let limited = with_webhook(limited, |webhook| webhook.queue = Since(Some("partner".into())));
    for name in ["a/one", "a/two", "a/three", "b/four"] {
        cluster.put(name, &limited).await;
        for _ in 0..5 {
            cluster.trigger(name).await;
        }
    }
    receiver.wait_for(2).await;
    cluster.put("a/free", &on_demand(&format!("{}/free", receiver.url))).await;
    cluster.trigger("a/free").await;
    cluster.settled(1).await;
    assert_eq!(receiver.requests().len(), 3, "two wait for a response, and the free one has passed them");
    receiver.release(1_000);
    cluster.settled(21).await;
    assert_eq!(receiver.requests().len(), 21);
    cluster.close().await;
}

#[tokio::test(start_paused = true)]
async fn the_namespaces_of_a_queue_are_served_round_robin() {
    let cluster = TestCluster::one_node();
    let receiver = Receiver::held(ok).await;
    let settings = QueueSettings { max_in_flight: Some(1), ..QueueSettings::default() };
    let put =
        PutQueue { name: "partner".into(), settings, condition: Precondition::None, request: request() };
    cluster.propose(|_, _| Some(Operation::SetFormatVersion(FormatVersion::NEWEST))).await;
    cluster.propose(|_, _| Some(Operation::PutQueue(put))).await;
    for (name, count) in [("flood/x", 20), ("quiet/x", 1)] {
        let definition = on_demand(&format!("{}/{name}", receiver.url));
        cluster
            .put(name, &with_webhook(definition, |webhook| webhook.queue = Since(Some("partner".into()))))
            .await;
        for _ in 0..count {
            cluster.trigger(name).await;
        }
    }
    receiver.release(1_000);
    cluster.settled(21).await;
    let place = receiver.requests().iter().position(|request| request.path == "/quiet/x");
    assert!(place.is_some_and(|place| place <= 2), "it has waited for the flood: {place:?}");
    cluster.close().await;
}

/// Returns three nodes with a paused queue `partner`, in which `count` webhooks of one schedule wait.
async fn with_backlog(settings: QueueSettings, url: &str, count: usize) -> TestCluster {
    let cluster = TestCluster::with_nodes(3, DispatchLimits { in_flight: 64, per_host: 64 });
    let put =
        PutQueue { name: "partner".into(), settings, condition: Precondition::None, request: request() };
    let pause = PauseQueue { name: "partner".into(), note: "".into(), request: request() };
    for operation in [
        Operation::SetFormatVersion(FormatVersion::NEWEST),
        Operation::PutQueue(put),
        Operation::PauseQueue(pause),
    ] {
        cluster.propose(|_, _| Some(operation)).await;
    }
    cluster
        .put("a/bulk", &with_webhook(on_demand(url), |webhook| webhook.queue = Since(Some("partner".into()))))
        .await;
    for _ in 0..count {
        cluster.trigger("a/bulk").await;
    }
    cluster
}

/// Resumes the queue, and returns its attempts when `count` have ended.
async fn attempts(cluster: TestCluster, count: usize) -> Vec<(FiringId, Lease)> {
    let resume = ResumeQueue { name: "partner".into(), request: request() };
    cluster.propose(|_, _| Some(Operation::ResumeQueue(resume))).await;
    let started = cluster.settled(count).await.into_iter().filter_map(|event| match event {
        Event::AttemptStarted { firing, lease } => Some((firing, lease)),
        _ => None,
    });
    let started = started.collect();
    cluster.close().await;
    started
}

#[tokio::test(start_paused = true)]
async fn all_nodes_keep_the_order_and_the_spacing_of_a_queue() {
    let receiver = Receiver::start(ok).await;
    let settings = QueueSettings {
        rate: Some(Rate { count: 5, per: Span::from_secs(1) }),
        burst: Since(Some(1)),
        order: Since(Some(QueueOrder::Fair)),
        ..QueueSettings::default()
    };
    let cluster = with_backlog(settings, &receiver.url, 20).await;
    let mut late = Vec::new();
    for (name, priority) in [("a/single", 0), ("b/urgent", 1)] {
        let in_queue = |webhook: &mut Webhook| {
            (webhook.queue.0, webhook.priority.0) = (Some("partner".into()), priority)
        };
        cluster.put(name, &with_webhook(on_demand(&receiver.url), in_queue)).await;
        late.push(cluster.trigger(name).await);
    }
    let started = attempts(cluster, 22).await;
    assert_eq!(started[0].0, late[1]);
    assert!(started[1..4].iter().any(|(firing, _)| *firing == late[0]), "{started:?}");
    for pair in started.windows(2) {
        let gap = pair[1].1.started_at.since(pair[0].1.started_at).as_millis();
        assert!((200..250).contains(&gap), "{gap} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn a_job_with_a_higher_priority_gets_a_head_start_for_the_last_slot_but_blocks_no_webhook() {
    let receiver = Receiver::start(ok).await;
    for (priority, waits) in [(1, true), (0, false)] {
        let settings = QueueSettings { max_in_flight: Some(1), ..QueueSettings::default() };
        let cluster = with_backlog(settings, &receiver.url, 5).await;
        let target = Target::Queue(Arc::new(QueueTarget::new("partner", priority)));
        cluster.put("a/job", &Definition { target, ..on_demand(&receiver.url) }).await;
        cluster.trigger("a/job").await;
        let resumed_at = cluster.now();
        let started = attempts(cluster, 5).await;
        let delays =
            Vec::from_iter(started.iter().map(|(_, lease)| lease.started_at.since(resumed_at).as_millis()));
        assert_eq!(delays[0] >= 500, waits, "{delays:?}");
        assert!(delays[4] < 1_000, "a job without a worker is waited for only once: {delays:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn hundreds_of_queues_for_a_host_that_hangs_do_not_hide_another_queue() {
    let (hanging, healthy) = (Receiver::held(ok).await, Receiver::start(ok).await);
    let cluster = TestCluster::with_limits(DispatchLimits { in_flight: 64, per_host: 2 });
    cluster.propose(|_, _| Some(Operation::SetFormatVersion(FormatVersion::NEWEST))).await;
    for (number, url) in (100..).zip(std::iter::repeat_n(&hanging.url, 300).chain([&healthy.url])) {
        let (name, queue) = (format!("a/job{number}"), format!("q{number}"));
        cluster
            .put(&name, &with_webhook(on_demand(url), |webhook| webhook.queue.0 = Some(queue.into())))
            .await;
        cluster.trigger(&name).await;
    }
    healthy.wait_for(1).await;
    assert_eq!(hanging.wait_for(2).await.len(), 2);
    hanging.release(1_000);
    cluster.settled(301).await;
    cluster.close().await;
}

#[tokio::test(start_paused = true)]
async fn no_node_sends_while_the_receiver_has_asked_the_queue_to_wait() {
    static HAS_REFUSED: AtomicBool = AtomicBool::new(false);
    let receiver = Receiver::start(|attempt| match HAS_REFUSED.swap(true, Ordering::Relaxed) {
        false => (StatusCode::TOO_MANY_REQUESTS, [("retry-after", "20")]).into_response(),
        true => ok(attempt),
    })
    .await;
    let settings = QueueSettings { max_in_flight: Some(1), ..QueueSettings::default() };
    let started = attempts(with_backlog(settings, &receiver.url, 10).await, 11).await;
    assert_eq!(started.len(), 11);
    let waited = started[1].1.started_at.since(started[0].1.started_at).as_millis();
    assert!((20_000..21_000).contains(&waited), "{waited} ms");
}

#[tokio::test(start_paused = true)]
async fn a_schedule_whose_requests_hang_delays_no_other_in_its_queue() {
    let receiver = Receiver::holding("/hangs", ok).await;
    let cluster = with_backlog(QueueSettings::default(), &format!("{}/hangs", receiver.url), 400).await;
    let in_queue = |webhook: &mut Webhook| webhook.queue = Since(Some("partner".into()));
    cluster.put("a/other", &with_webhook(on_demand(&receiver.url), in_queue)).await;
    let other = cluster.trigger("a/other").await;
    let resume = ResumeQueue { name: "partner".into(), request: request() };
    cluster.propose(|_, _| Some(Operation::ResumeQueue(resume))).await;
    let ended = cluster.settled(1).await.into_iter().find_map(|event| match event {
        Event::AttemptEnded { firing, .. } => Some(firing),
        _ => None,
    });
    assert_eq!(ended, Some(other));
    receiver.release(1_000);
    cluster.close().await;
}
