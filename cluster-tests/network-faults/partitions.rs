//! Links that are cut or lose packets, and a leader that hangs.

use crate::lab::{Lab, wait, wait_until_millisecond};

/// The packets that are dropped.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cut {
    Leader,
    FromLeader,
    ToLeader,
    /// Those between the leader and one follower.
    OneFollower,
    ToFollower,
}

pub(crate) async fn cut(cut: Cut) -> String {
    let mut lab = Lab::loaded().await;
    let [leader, a, b] = lab.roles().await;
    wait_until_millisecond(900).await;
    match cut {
        Cut::Leader => lab.network.cut(&[leader], &[a, b]),
        Cut::FromLeader => lab.network.cut_one_way(&[leader], &[a, b]),
        Cut::ToLeader => lab.network.cut_one_way(&[a, b], &[leader]),
        Cut::OneFollower => lab.network.cut(&[leader], &[a]),
        Cut::ToFollower => lab.network.cut_one_way(&[leader, b], &[a]),
    }
    wait(12.0).await;
    // A follower that reaches only the other one learns from it that jobs run.
    let status = lab.run_on(if cut == Cut::OneFollower { a } else { b }, &["cluster", "status"]);
    assert!(status.stdout.starts_with("Firings are being committed. 2 of 3 nodes are up"), "{status}");
    assert_eq!(status.code, Some(0));
    assert!(lab.latest() < 3.0, "{}", lab.latest());
    lab.check().await
}

/// The current leader is cut off twelve times, for 0.2 to 2 seconds.
pub(crate) async fn flap() -> String {
    let mut lab = Lab::loaded().await;
    for seconds in [0.2, 0.5, 1.0, 2.0].repeat(3) {
        let [leader, a, b] = lab.roles().await;
        lab.network.cut(&[leader], &[a, b]);
        wait(seconds).await;
        lab.network.heal();
        wait(1.3).await;
    }
    lab.check().await
}

pub(crate) async fn loss(percent: u64) -> String {
    let lab = Lab::loaded().await;
    lab.network.rules().loss = percent;
    wait(30.0).await;
    lab.network.heal();
    lab.check().await
}

/// A firewall forgets the open connections twice. New ones work.
pub(crate) async fn forget_connections() -> String {
    let lab = Lab::loaded().await;
    for _ in 0..2 {
        let open = lab.network.rules().connections.clone();
        lab.network.rules().forgotten = open;
        wait(8.0).await;
    }
    assert!(lab.latest() < 5.0, "{}", lab.latest());
    lab.check().await
}

/// The leader hangs three times, just when the other nodes ask it for leases.
pub(crate) async fn stop_leader() -> String {
    let mut lab = Lab::loaded().await;
    for millis in [2, 4, 8] {
        let leader = lab.cluster.leader().await;
        wait_until_millisecond(millis).await;
        lab.cluster.pause(leader);
        let paused = lab.receiver.count();
        wait(1.7).await;
        assert!(lab.receiver.count() > paused + 8, "the leases wait for the old leader");
        lab.cluster.resume(leader);
        wait(3.0).await;
    }
    lab.check().await
}
