//! A cluster to measure, with the leader's metrics at two points in time and the number of leader changes.

use std::time::Duration;

use anyhow::Result;
use campanile_cluster_tests::api::Api;
use campanile_cluster_tests::cluster::{Cluster, Options};

use crate::Plan;
use crate::metrics::Scrape;
use crate::report::Report;

pub(crate) struct ClusterFixture {
    pub(crate) cluster: Cluster,
    changes_before: f64,
}

/// The leader's metrics at the start and the end of a measurement.
pub(crate) struct Window {
    pub(crate) before: Scrape,
    pub(crate) after: Scrape,
    pub(crate) took: Duration,
}

impl ClusterFixture {
    /// Starts three nodes with the default settings and `extra`.
    pub(crate) async fn set(plan: &Plan, extra: toml::Table) -> Result<Self> {
        Self::start(Options { extra, ..Options::as_shipped(plan.seed) }).await
    }

    pub(crate) async fn start(options: Options) -> Result<Self> {
        let cluster = Cluster::start(options).await;
        let mut fixture = Self { cluster, changes_before: 0.0 };
        // The first election does not count as a change.
        fixture.cluster.leader().await;
        fixture.changes_before = fixture.leader_changes().await?;
        Ok(fixture)
    }

    pub(crate) async fn leader_api(&mut self) -> Api {
        let leader = self.cluster.leader().await;
        self.cluster.api(leader)
    }

    /// Waits for `span` and returns the leader's metrics before and after it.
    pub(crate) async fn window(&mut self, span: Duration) -> Result<Window> {
        let api = self.leader_api().await;
        // A node reads its counters last, after gauges that can take seconds with a large backlog. The window therefore
        // runs from the first response to the second.
        let (before, started) = (Scrape::fetch(&api).await?, std::time::Instant::now());
        tokio::time::sleep(span).await;
        let (after, took) = (Scrape::fetch(&api).await?, started.elapsed());
        Ok(Window { before, after, took })
    }

    /// Ends a phase without faults. Shuts the nodes down, because an instrumented build writes its profile when it
    /// exits.
    pub(crate) async fn end_undisturbed(mut self, report: &mut Report) -> Result<()> {
        self.report_leader_changes(report).await?;
        self.cluster.shut_down().await;
        Ok(())
    }

    /// Reports the leader changes since the start. There were no faults up to here.
    pub(crate) async fn report_leader_changes(&self, report: &mut Report) -> Result<()> {
        let changes = self.leader_changes().await? - self.changes_before;
        report.add_changes(changes);
        if changes > 0.0 {
            println!("   the leader changed {changes} times under this load");
        }
        Ok(())
    }

    async fn leader_changes(&self) -> Result<f64> {
        let mut changes = 0.0;
        for node in self.cluster.node_numbers() {
            changes += Scrape::fetch(&self.cluster.api(node)).await?.sum("campanile_leader_changes_total");
        }
        Ok(changes)
    }
}

impl Window {
    /// Returns the increase of a counter per second.
    pub(crate) fn rate(&self, counter: &str) -> f64 {
        (self.after.sum(counter) - self.before.sum(counter)) / self.took.as_secs_f64()
    }
}
