//! One node cannot reach a receiver that the others reach.

use campanile_cluster_tests::receiver::{Receiver, now};
use campanile_cluster_tests::schedule_fixtures::schedule;
use campanile_cluster_tests::wait::wait_for;
use campanile_core::primitives::time::Span;
use campanile_core::recurrence::cron::timestamp_text;
use serde_json::json;

use crate::lab::{Lab, WITHIN};

/// Nine jobs fire once, each to its own port, so that no circuit opens.
pub(crate) async fn rare_jobs() -> String {
    let mut lab = Lab::idle().await;
    let leader = lab.cluster.leader().await;
    let (address, mut receivers) = (lab.network.address_unreachable_from(leader), Vec::new());
    let spec = json!({"at": timestamp_text(now() + Span::from_secs(3))});
    for number in 0..9 {
        let receiver = Receiver::start_at(address).await;
        schedule(&format!("rare/r{number}"), &spec, &receiver.url("/"))
            .create(&lab.cluster.api(1))
            .await
            .unwrap();
        receivers.push(receiver);
    }
    wait_for("nine calls", WITHIN, async || receivers.iter().all(|it| it.count() > 0).then_some(())).await;
    let attempts: Vec<u32> = receivers.iter().map(|it| it.calls()[0].attempt).collect();
    assert!(attempts.iter().all(|attempt| *attempt <= 2), "{attempts:?}");
    format!("delivered=9 in attempts {attempts:?}")
}
