//! Removes the series from a metrics page that a user cannot see.

use campanile_core::model::token::Access;

/// Labels whose values are the same on every cluster, or belong to a node. A series with another label is removed,
/// unless it has a namespace of the user. So a new label is hidden until it is added here.
const COMMON_LABELS: [&str; 14] = [
    "certificate",
    "duty",
    "kind",
    "le",
    "member",
    "method",
    "outcome",
    "reason",
    "route",
    "state",
    "statistic",
    "status",
    "step",
    "version",
];

/// Removes the series of namespaces that the user cannot see, and those with names that other namespaces may have
/// chosen, such as queues and hosts. Keeps the help texts.
pub fn visible_to(text: String, access: &Access) -> String {
    if access.covers_all() {
        return text;
    }
    text.split_inclusive('\n').filter(|line| line.starts_with('#') || is_visible(line, access)).collect()
}

fn is_visible(sample: &str, access: &Access) -> bool {
    let Some((_, rest)) = sample.split_once('{') else { return true };
    let Some(labels) = read_labels(rest) else { return false };
    match labels.iter().find(|(name, _)| *name == "namespace") {
        Some((_, namespace)) => access.covers(namespace),
        None => labels.iter().all(|(name, _)| COMMON_LABELS.contains(name)),
    }
}

/// Returns the names and the escaped values of the labels after the opening brace. Returns `None` if the text has no
/// end of the labels.
fn read_labels(mut rest: &str) -> Option<Vec<(&str, &str)>> {
    let mut labels = Vec::new();
    while !rest.starts_with('}') {
        let (name, quoted) = rest.split_once("=\"")?;
        let mut is_escaped = false;
        let end = quoted.find(|character: char| {
            let is_end = character == '"' && !is_escaped;
            is_escaped = character == '\\' && !is_escaped;
            is_end
        })?;
        labels.push((name.trim_start_matches(','), &quoted[..end]));
        rest = &quoted[end + 1..];
    }
    Some(labels)
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: &str = "\
# HELP campanile_firings_ended_total Firings that ended, by namespace and final state.
campanile_firings_ended_total{namespace=\"payments\",state=\"failed\"} 1
campanile_firings_ended_total{namespace=\"billing\",state=\"failed\"} 2
campanile_firings_ended_total{state=\"failed\",namespace=\"billing\"} 2
campanile_schedule_consecutive_failures{namespace=\"payments\",schedule=\"a\\\"}\"} 3
campanile_queue_depth{queue=\"billing\"} 4
campanile_new{label=\"x\"} 5
campanile_lateness_commit_seconds_bucket{le=\"+Inf\"} 6
campanile_term 7
# EOF
";

    fn access(namespaces: &[&str]) -> Access {
        Access { scopes: Vec::new(), namespaces: namespaces.iter().map(|name| (*name).into()).collect() }
    }

    #[test]
    fn a_user_sees_only_series_of_own_namespaces_and_of_the_node() {
        let page = visible_to(PAGE.to_owned(), &access(&["payments"]));
        let hidden = ["billing\"", "campanile_new"];
        let expected =
            PAGE.split_inclusive('\n').filter(|line| !hidden.iter().any(|text| line.contains(text)));
        assert_eq!(page, expected.collect::<String>());
        assert_eq!(page.lines().count(), 6);
    }

    #[test]
    fn a_user_of_all_namespaces_sees_the_whole_page() {
        assert_eq!(visible_to(PAGE.to_owned(), &access(&[])), PAGE);
    }

    #[test]
    fn a_line_that_cannot_be_read_is_hidden() {
        let access = access(&["payments"]);
        for line in ["a{b} 1", "a{b=\"c} 1", "a{namespace=\"payments\" 1"] {
            assert_eq!(visible_to(line.to_owned(), &access), "", "{line}");
        }
    }
}
