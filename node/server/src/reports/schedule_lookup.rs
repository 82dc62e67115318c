//! Selects schedules for a request, in the current state or an earlier one: the filter of a list, and the problem for
//! an unknown name.

use campanile_core::model::definition::{Definition, ScheduleName, Target};
use campanile_core::model::schedule::ScheduleState;
use campanile_core::recurrence::spec::Spec;
use regex::{Regex, RegexBuilder};

use crate::history::NamespaceFilter;
use campanile_api::overview::Condition;
use campanile_api::problem::Problem;
use campanile_api::schedule::state_name;

/// Maximum length of a search text, in characters.
const MAX_SEARCH: usize = 256;

/// The kinds of targets, by their API names.
pub const TARGETS: [&str; 5] = ["webhook", "queue", "command", "ping", "backup"];

const fn target_name(target: &Target) -> &'static str {
    match target {
        Target::Webhook(_) => "webhook",
        Target::Queue(_) => "queue",
        Target::Command(_) => "command",
        Target::Ping(..) => "ping",
        Target::Backup(..) => "backup",
    }
}

/// Returns true if a definition has all of these labels. Without a value, any value matches.
pub(crate) fn has_labels(definition: &Definition, labels: &[(String, Option<String>)]) -> bool {
    labels.iter().all(|(key, value)| {
        let found = definition.about.labels.get(key.as_str());
        found.is_some_and(|found| value.as_deref().is_none_or(|wanted| **found == *wanted))
    })
}

/// Filter, order and page of a list of schedules.
#[derive(Debug, Clone)]
pub struct ScheduleFilter {
    /// Only these namespaces.
    pub namespaces: NamespaceFilter,
    /// Only schedules with all of these labels. Without a value, any value matches.
    pub labels: Vec<(String, Option<String>)>,
    /// Only this state, by its API name.
    pub state: Option<String>,
    /// Only schedules with this condition. Ignored for an earlier time.
    pub status: Option<Condition>,
    /// Only schedules with this kind of target, one of [`TARGETS`].
    pub target: Option<&'static str>,
    /// Only schedules with this text in the name, display name, description, labels or time zone.
    pub q: Option<TextSearch>,
    pub sort: ScheduleOrder,
    /// Maximum number of items.
    pub limit: usize,
    /// The token of the previous page.
    pub page_token: Option<String>,
}

/// A case-insensitive text search. Copies nothing, because a page may search 80 MB of descriptions.
#[derive(Debug, Clone)]
pub struct TextSearch(Regex);

impl TextSearch {
    /// Creates a search for a text.
    ///
    /// Fails with `bad_request` if the text has more than 256 characters.
    pub fn new(text: &str) -> Result<Self, Problem> {
        let too_long = || Problem::bad_request(format!("\"q\" has at most {MAX_SEARCH} characters"));
        if text.chars().count() > MAX_SEARCH {
            return Err(too_long());
        }
        let regex = RegexBuilder::new(&regex::escape(text)).case_insensitive(true).build();
        regex.map(Self).map_err(|_| too_long())
    }

    fn is_in(&self, text: &str) -> bool {
        self.0.is_match(text)
    }
}

/// The order of a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ScheduleOrder {
    /// By namespace and name.
    #[default]
    Name,
    /// By next scheduled time. Schedules without one are left out.
    Next,
}

impl ScheduleFilter {
    /// Returns true if a schedule with this name, definition and state is selected.
    pub(crate) fn selects(
        &self,
        name: &ScheduleName,
        definition: &Definition,
        state: &ScheduleState,
    ) -> bool {
        self.namespaces.includes(name) && self.matches_in_namespace(name, definition, state)
    }

    /// Like [`Self::selects`], but ignores the namespaces.
    pub(crate) fn matches_in_namespace(
        &self,
        name: &ScheduleName,
        definition: &Definition,
        state: &ScheduleState,
    ) -> bool {
        let about = &definition.about;
        self.state.as_deref().is_none_or(|wanted| state_name(state) == wanted)
            && self.target.is_none_or(|wanted| target_name(&definition.target) == wanted)
            && has_labels(definition, &self.labels)
            && self.q.as_ref().is_none_or(|wanted| {
                let labels = about.labels.iter().flat_map(|(key, value)| [&**key, &**value]);
                let zones = definition.specs.iter().map(Spec::time_zone);
                let texts = [name.as_str(), &about.display_name, &about.description];
                texts.into_iter().chain(labels).chain(zones).any(|text| wanted.is_in(text))
            })
    }
}

/// Returns the problem that a schedule does not exist.
pub fn schedule_not_found(name: &ScheduleName) -> Problem {
    Problem::not_found(format!("there is no schedule {name}"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_search_ignores_case_and_matches_text_literally() {
        for (wanted, text, found) in [
            ("ÄRGER", "kein ärger hier", true),
            ("στιγμή", "ΜΙΑ ΣΤΙΓΜΉ", true),
            ("a.c", "abc", false),
            ("A.C", "x a.c", true),
            ("", "", true),
        ] {
            assert_eq!(TextSearch::new(wanted).unwrap().is_in(text), found, "{wanted} in {text}");
        }
        assert!(TextSearch::new(&"ä".repeat(MAX_SEARCH)).is_ok());
        assert!(TextSearch::new(&"ä".repeat(MAX_SEARCH + 1)).is_err());
    }
}
