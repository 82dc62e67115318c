//! Reads outages, the times in which no job could start, from the ledger.

use campanile_core::machine::Machine;
use campanile_core::primitives::time::Timestamp;
use campanile_storage::history::Window;

use super::Reports;
use crate::history::{NamespaceFilter, parse_position};
use campanile_api::outage::Outage;
use campanile_api::page::Page;
use campanile_api::problem::Problem;

/// Time range and page of a list of outages.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OutageFilter {
    /// Only the effects on schedules in these namespaces.
    pub namespaces: NamespaceFilter,
    /// Only outages that ended after this time.
    pub after: Option<Timestamp>,
    /// Only outages that ended before this time.
    pub before: Option<Timestamp>,
    /// Maximum number of items.
    pub limit: usize,
    /// The token of the previous page.
    pub page_token: Option<String>,
}

impl Reports<'_> {
    /// Returns a page of outages, newest first. Slow.
    ///
    /// Fails with `bad_request` if the page token does not belong to this list.
    pub fn outages(&self, machine: &Machine, filter: &OutageFilter) -> Result<Page<Outage>, Problem> {
        let window = Window {
            after: filter.after.map(Timestamp::as_millis),
            before: filter.before.map(Timestamp::as_millis),
        };
        self.history.outages(machine, &filter.namespaces, window, filter.limit, filter.page_token.as_deref())
    }

    /// Returns an outage with the affected schedules in these namespaces. Slow.
    ///
    /// Fails with `not_found` if it does not exist.
    pub fn outage(
        &self,
        machine: &Machine,
        namespaces: &NamespaceFilter,
        id: &str,
    ) -> Result<Outage, Problem> {
        let position = parse_position(id).filter(|_| id.contains('.'));
        let found = match position {
            Some(position) => self.history.outage(machine, namespaces, position)?,
            None => None,
        };
        found.ok_or_else(|| {
            Problem::not_found(format!(
                "there is no outage {id:?}, or it is older than the ledger's retention"
            ))
        })
    }
}
