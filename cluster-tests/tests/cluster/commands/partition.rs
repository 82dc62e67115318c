//! One worker is cut off from a healthy cluster for longer than a lease.

use super::proxy::{Link, Proxy};
use super::site::{Rule, Site};

#[tokio::test(flavor = "multi_thread")]
async fn each_rule_holds_while_another_worker_can_take_over() {
    let site = Site::start(1).await;
    let proxy = Proxy::start(&site.cluster.url(1)).await;
    let _cut_off = site.worker_at(&proxy.url, "a", &[]);
    let once = site.run("once", Rule::AtMostOnce).await;
    let once_ends = site.run("once-ends", Rule::AtMostOnce).await;
    let overlapping = site.run("allow", Rule::Overlapping).await;
    let exclusive = site.run("skip", Rule::Exclusive).await;
    proxy.set(Link::Stalling);
    let _other = site.worker("b", &[]);

    exclusive.noted("start 2").await;
    assert_eq!(exclusive.journal(), ["start 1", "term 1", "start 2"]);
    overlapping.noted("start 2").await;
    assert_eq!(overlapping.journal(), ["start 1", "beside 2", "start 2"]);
    for job in [&once, &once_ends] {
        assert_eq!(site.attempts(job, "unknown").await, ["a lease_ended"]);
    }
    once_ends.release();
    once_ends.noted("end 1").await;

    proxy.set(Link::Up);
    overlapping.noted("term 1").await;
    for job in [&overlapping, &exclusive] {
        job.release();
        assert_eq!(site.attempts(job, "succeeded").await, ["a lease_ended", "b succeeded"]);
    }
    site.assert_ran_once(&once_ends, "a").await;
    site.assert_ran_once(&once, "a").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_worker_reports_before_it_takes_the_next_attempts() {
    let site = Site::start(1).await;
    let proxy = Proxy::start(&site.cluster.url(1)).await;
    let _cut_off = site.worker_at(&proxy.url, "a", &[]);
    let continuing = site.run("allow", Rule::Overlapping).await;
    let ending =
        [site.run("allow-ends", Rule::Overlapping).await, site.run("skip-ends", Rule::Exclusive).await];
    let exclusive = site.run("skip", Rule::Exclusive).await;
    proxy.set(Link::Dropping);
    ending.iter().for_each(|job| job.release());
    for job in ending.iter().chain([&continuing, &exclusive]) {
        site.firing(&job.firing, "the end of its lease", |firing| firing["state"] != "running").await;
    }

    proxy.set(Link::Up);
    exclusive.noted("start 2").await;
    assert_eq!(exclusive.journal(), ["start 1", "term 1", "start 2"]);
    for job in ending.iter().chain([&continuing]) {
        site.assert_ran_once(job, "a").await;
    }
}
