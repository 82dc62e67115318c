//! Lists the settings that must be the same on all nodes: those of the leader apply, or those of any node that sends.

use serde_json::{Value, json};

use super::{Config, NotifyRule, Secret};
use crate::egress::EgressRule;
use crate::fitness::SharedSettings;

impl Config {
    /// Returns the hashes of these settings. A file counts by its content, and the order of a list does not count.
    pub fn shared_settings(&self) -> SharedSettings {
        let Self { api, cluster, egress, ledger, smtp, timers, .. } = self;
        let rules = |rules: &[EgressRule]| sorted(rules.iter().map(ToString::to_string));
        SharedSettings::of([
            ("api.token_file", json!(api.token.as_ref().map(Secret::expose))),
            ("cluster.failover_grace", json!(cluster.failover_grace.as_millis())),
            ("cluster.max_clock_ahead", json!(cluster.max_clock_ahead.as_millis())),
            ("cluster.max_clock_jump", json!(cluster.max_clock_jump.as_millis())),
            ("egress.allow", rules(&egress.allow)),
            ("egress.deny", rules(&egress.deny)),
            ("egress.no_proxy", rules(&egress.no_proxy)),
            ("egress.proxy", json!(egress.proxy)),
            ("ledger.max_bytes", json!(ledger.max_bytes)),
            ("ledger.retention", json!(ledger.retention.as_millis())),
            ("notify", sorted(self.notify.iter().map(recipients))),
            ("pagerduty.url", json!(self.pagerduty.url)),
            ("smtp.from", json!(smtp.from)),
            ("smtp.host", json!(smtp.host)),
            ("smtp.password_file", json!(smtp.password.as_ref().map(Secret::expose))),
            ("smtp.port", json!(smtp.port)),
            ("smtp.tls", json!(smtp.tls)),
            ("smtp.user", json!(smtp.user)),
            ("timers.max_namespace_size", json!(timers.max_namespace_size)),
            ("timers.max_size", json!(timers.max_size)),
        ])
    }
}

fn recipients(rule: &NotifyRule) -> String {
    let slack = rule.slack_secret.as_ref().map(Secret::expose).or(rule.slack.as_deref());
    let pagerduty = rule.pagerduty_secret.as_ref().map(Secret::expose).or(rule.pagerduty.as_deref());
    let (on, email) = (rule.on.clone().map(sorted), sorted(rule.email.clone()));
    json!([rule.namespace, on, rule.after_failures, email, slack, pagerduty, rule.webhook]).to_string()
}

fn sorted(texts: impl IntoIterator<Item = String>) -> Value {
    json!(texts.into_iter().collect::<std::collections::BTreeSet<_>>())
}
