//! Killing the leader loses and duplicates no firing.
//!
//! Three real processes run 200 schedules that are imported from a crontab, 20 that fire every second and 5 that fire
//! every two seconds. The leader is killed at random times and started again. Then the ledgers and the recorded calls
//! are checked. Set `SEED`, `FAILOVER_SECONDS` and `FAILOVER_KILLS` for another run.

use std::path::Path;
use std::time::Duration;

use campanile_cluster_tests::binary::run_to_end;
use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::collect_history::check_after_delivery;
use campanile_cluster_tests::history_checker::CheckResult;
use campanile_cluster_tests::nemesis::{plan_leader_kills, run_leader_kills};
use campanile_cluster_tests::receiver::{Behavior, Receiver, now};
use campanile_cluster_tests::schedule_fixtures::{self, Schedule};
use campanile_testkit::seed::{Seed, env_number};
use serde_json::json;

const IMPORTED: usize = 200;
const EVERY_SECOND: usize = 20;
const EVERY_TWO: usize = 5;
/// Schedules with special options: an excluded half minute, a dispatch spread, and no overlap with a queue.
const PARTICULAR: usize = 3;

struct Plan {
    seed: Seed,
    seconds: u64,
    kills: u32,
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_kills_lose_and_duplicate_nothing() {
    let seed = Seed::from_environment();
    let plan = Plan {
        seed,
        seconds: env_number("FAILOVER_SECONDS", 30),
        kills: env_number("FAILOVER_KILLS", 3) as u32,
    };
    let result = failover(&plan).await;
    eprintln!("{result}");
    result.assert_clean();
    let counts = result.counts;
    assert_eq!(counts.ledgers, 3);
    assert_eq!(counts.schedules, IMPORTED + EVERY_SECOND + EVERY_TWO + PARTICULAR);
    assert!(counts.leader_epochs > plan.kills as usize, "each kill makes a new leader: {result}");
    // The firings of the frequent schedules alone. Without firings the test would prove nothing.
    let least = plan.seconds as usize * (EVERY_SECOND + EVERY_TWO / 2);
    assert!(counts.fired >= least, "at least {least} instants should have fired: {result}");
}

async fn failover(plan: &Plan) -> CheckResult {
    let receiver = Receiver::start().await;
    receiver.set_behavior("/flaky", Behavior::FailFirst(1));
    receiver.set_behavior("/slow", Behavior::After(Duration::from_millis(300), 204));
    let mut cluster = Cluster::start(Options::as_shipped(plan.seed)).await;
    import(&cluster, &receiver.url("/crontab"));
    schedule_fixtures::create_all(&cluster.api(1), &fine_schedules(&receiver)).await.unwrap();

    let span = Duration::from_secs(plan.seconds);
    let kills = plan_leader_kills(plan.seed, span, plan.kills);
    kills.iter().for_each(|kill| eprintln!("planned: {kill}"));
    let killed = run_leader_kills(&mut cluster, &kills, span).await;
    assert_eq!(killed.len(), plan.kills as usize);

    check_after_delivery(&cluster, &receiver, now()).await.unwrap()
}

/// Imported lines give up at their next time. For those with seconds, that is before the lease of a killed node ends.
/// Here every firing must arrive, so they keep trying.
fn import(cluster: &Cluster, url: &str) {
    let run = |arguments: &[&str], file: &Path| {
        let output = run_to_end(cluster.command(&[arguments, &[file.to_str().unwrap()]].concat()));
        assert_eq!(output.code, Some(0), "{output}");
        output.stdout
    };
    let imported = run(&["import", "crontab", "--strict", "--url", url], &schedule_fixtures::crontab());
    let file = cluster.token_file().with_file_name("imported.yaml");
    std::fs::write(&file, imported).unwrap();
    run(&["schedule", "apply", "-f"], &file);
}

/// Most receivers respond immediately. Some need a second attempt or are slow, so that attempts are in progress when
/// the leader is killed.
fn fine_schedules(receiver: &Receiver) -> Vec<Schedule> {
    let url = |n: usize| {
        receiver.url(match n {
            0 | 1 => "/flaky",
            2 | 3 => "/slow",
            _ => "/fine",
        })
    };
    let seconds = (0..EVERY_SECOND)
        .map(|n| schedule_fixtures::cron(&format!("fine/second-{n}"), "* * * * * *", &url(n)));
    let twos = (0..EVERY_TWO).map(|n| schedule_fixtures::every(&format!("fine/two-{n}"), "2s", &url(n)));
    seconds.chain(twos).chain(particular(receiver)).collect()
}

fn particular(receiver: &Receiver) -> [Schedule; PARTICULAR] {
    let second = |name: &str, path: &str, field: &str, value: serde_json::Value| {
        let mut schedule = schedule_fixtures::cron(name, "* * * * * *", &receiver.url(path));
        schedule.body[field] = value;
        schedule
    };
    [
        second("fine/excluded", "/fine", "exclude", json!([{ "cron": "0-29 * * * * *" }])),
        second("fine/spread", "/fine", "jitter", json!("800ms")),
        second("fine/queued", "/slow", "overlap", json!("queue_all")),
    ]
}
