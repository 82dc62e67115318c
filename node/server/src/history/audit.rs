//! The audit log: requests of users, newest first, each with the rows that it caused.
//!
//! A `UserRequest` row is the last one of its log entry, and the rows before it say what changed. The index contains
//! these rows under their own uid, so a page reads only what it shows.

use std::collections::{BTreeMap, BTreeSet};

use campanile_core::machine::Machine;
use campanile_core::model::definition::ScheduleName;
use campanile_core::model::event::{DISMISS_FAILURE, Event};
use campanile_core::primitives::id::Revision;
use campanile_core::primitives::time::Timestamp;
use campanile_storage::history::{Entry, Order, Window};
use campanile_storage::ledger::{Position, Row};

use super::index_keys::{REQUESTS, user_hash};
use super::{
    HistoryReader, HistoryStore, MAX_SCANNED_ROWS, NamespaceFilter, PAGE_BYTES, ShownRow, cursor_token,
    read_cursor, read_row,
};
use campanile_api::audit::AuditEntry;
use campanile_api::diff;
use campanile_api::ledger::LedgerEvent;
use campanile_api::page::Page;
use campanile_api::problem::Problem;
use campanile_api::time::Rfc3339;

/// The maximum number of ledger rows in an entry.
const SHOWN_ROWS: usize = 20;
/// The operation of all actions that are not operations of the log. Their row has the name of the action.
const RECORD_ACTION: &str = "record_action";

/// Selects entries of the audit log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AuditFilter {
    /// Only requests of this user.
    pub user: Option<String>,
    /// Only requests that changed something in these namespaces.
    pub namespaces: NamespaceFilter,
    /// Only requests that changed a schedule with this name.
    pub schedule: Option<ScheduleName>,
    /// Only requests with this operation.
    pub operation: Option<&'static str>,
    /// Only requests at this time or later.
    pub since: Option<Timestamp>,
    /// Only requests before this time.
    pub until: Option<Timestamp>,
    /// The namespaces of the reader. Changes of anything else are hidden.
    pub visible: NamespaceFilter,
    /// The maximum number of items.
    pub limit: usize,
    /// Continues after the item that this token names.
    pub page_token: Option<String>,
}

/// The changes of a request that the reader can see.
#[derive(Default)]
struct Changes {
    /// The first ones.
    rows: Vec<ShownRow>,
    hidden: u64,
    /// The names of their schedules, by uid.
    schedules: BTreeMap<String, String>,
    /// The fields of those schedules that have changed, by uid.
    fields: BTreeMap<String, BTreeSet<String>>,
}

/// What one page may still read.
struct ScanBudget {
    rows: usize,
    bytes: usize,
}

impl ScanBudget {
    fn spend(&mut self, rows: &[Row]) {
        self.rows = self.rows.saturating_sub(rows.len());
        self.bytes = self.bytes.saturating_sub(rows.iter().map(|row| row.body.len()).sum());
    }

    fn is_spent(&self) -> bool {
        self.rows == 0 || self.bytes == 0
    }
}

impl HistoryStore {
    /// Returns a page of the audit log, newest first. Call this on a blocking thread.
    ///
    /// Fails with `bad_request` for a token of another list.
    pub(crate) fn audit(&self, machine: &Machine, filter: &AuditFilter) -> Result<Page<AuditEntry>, Problem> {
        let behind = filter.page_token.as_deref().map(|given| read_cursor(REQUESTS, given)).transpose()?;
        let window = self.request_window(filter)?;
        let mut reader = HistoryReader::new(self, machine);
        let mut budget = ScanBudget { rows: MAX_SCANNED_ROWS.min(self.scan_limit), bytes: PAGE_BYTES };
        let (mut items, mut last) = (Vec::new(), None);
        for entry in self.entries(REQUESTS, behind, window, Order::Descending) {
            let entry = entry?;
            if items.len() == filter.limit || budget.is_spent() {
                return Ok(Page { items, next_page_token: last.map(cursor_token) });
            }
            last = Some(entry.key);
            budget.rows = budget.rows.saturating_sub(1);
            if filter.user.as_ref().is_none_or(|user| entry.key.run == user_hash(user)) {
                items.extend(reader.audit_entry(&entry, filter, &mut budget)?);
            }
        }
        Ok(Page { items, next_page_token: None })
    }

    /// Returns the log indexes of the requests in the selected time. Both ends are exclusive.
    fn request_window(&self, filter: &AuditFilter) -> Result<Window, Problem> {
        let index_at = |at: Option<Timestamp>| {
            let index = at.map(|at| self.first_index_at(at)).transpose()?;
            Ok::<_, Problem>(index.map(|index| i64::try_from(index).unwrap_or(i64::MAX)))
        };
        let (since, until) = (index_at(filter.since)?, index_at(filter.until)?);
        Ok(Window { after: since.map(|index| index - 1), before: until })
    }
}

impl HistoryReader<'_> {
    /// Returns a request with its changes; `None` if the filter does not select it.
    fn audit_entry(
        &mut self,
        entry: &Entry,
        filter: &AuditFilter,
        budget: &mut ScanBudget,
    ) -> Result<Option<AuditEntry>, Problem> {
        let Some(row) = self.store.row_of(entry)? else { return Ok(None) };
        let Event::UserRequest { by, origin, operation } = row.event else { return Ok(None) };
        let is_wanted = |operation: &str| filter.operation.is_none_or(|wanted| wanted == operation);
        if filter.user.as_ref().is_some_and(|user| **user != *by)
            || !is_wanted(&operation) && *operation != *RECORD_ACTION
        {
            return Ok(None);
        }
        let position = entry.key.position;
        let Some(Changes { rows: changes, hidden, schedules, fields }) =
            self.changes_before(position, filter, budget)?
        else {
            return Ok(None);
        };
        let action = changes.iter().find_map(|change| match &change.event {
            LedgerEvent::ActionRecorded { action, .. } => Some(action.clone()),
            _ => None,
        });
        let operation =
            action.filter(|_| *operation == *RECORD_ACTION).unwrap_or_else(|| operation.to_string());
        Ok(is_wanted(&operation).then(|| AuditEntry {
            position: position.to_string(),
            at: Rfc3339(row.at),
            user: by.to_string(),
            address: origin.address.to_string(),
            node: origin.node.0,
            operation,
            more_changes: u64::from(position.n).saturating_sub(changes.len() as u64 + hidden),
            changes,
            schedules,
            fields,
        }))
    }

    /// Returns what a request changed: the rows before it in its log entry. Returns `None` if the filter hides the
    /// request, or if retention has dropped them.
    fn changes_before(
        &mut self,
        request: Position,
        filter: &AuditFilter,
        budget: &mut ScanBudget,
    ) -> Result<Option<Changes>, Problem> {
        // Any of the changes can be the one that a filter selects.
        let needs_all = !filter.namespaces.is_all() || !filter.visible.is_all() || filter.schedule.is_some();
        let count = request.n as usize;
        let mut left = if needs_all { count } else { count.min(SHOWN_ROWS) };
        let mut after = request.index.checked_sub(1).map(Position::end_of);
        let mut changes = Changes::default();
        let mut is_selected = !needs_all;
        while left > 0 {
            let rows = self.store.rows_after(after, left)?;
            let last = rows.last().map(|row| row.position).filter(|last| last.index == request.index);
            let Some(last) = last else { return Ok(None) };
            budget.spend(&rows);
            for row in &rows {
                let change = read_row(row)?;
                let uid = self.schedule_of(&change.event)?;
                let name = match &change.event {
                    Event::ActionRecorded { action, target, .. } if &**action == DISMISS_FAILURE => {
                        ScheduleName::parse(target).ok()
                    }
                    _ => uid.map(|uid| self.name_of(uid)).transpose()?.flatten(),
                };
                let is_in = |namespaces: &NamespaceFilter| match &name {
                    Some(name) => namespaces.includes(name),
                    None => namespaces.is_all() || namespaces.owns_setting(self.machine, &change.event),
                };
                if !is_in(&filter.visible) {
                    changes.hidden += 1;
                    continue;
                }
                is_selected |=
                    is_in(&filter.namespaces) && (filter.schedule.is_none() || filter.schedule == name);
                if changes.rows.len() == SHOWN_ROWS {
                    continue;
                }
                changes
                    .schedules
                    .extend(uid.zip(name).map(|(uid, name)| (uid.to_string(), name.to_string())));
                changes.fields.extend(self.changed_fields(&change.event, request.index)?);
                changes.rows.push(ShownRow::of(row.position.to_string(), &change, &row.hash));
            }
            (after, left) = (Some(last), left.saturating_sub(rows.len()));
        }
        Ok(is_selected.then_some(changes))
    }

    /// Returns the uid and the top-level fields that a new revision has changed, if the ledger still has the one before it.
    fn changed_fields(
        &self,
        event: &Event,
        index: u64,
    ) -> Result<Option<(String, BTreeSet<String>)>, Problem> {
        let Event::Defined { uid, name, definition, revision: Revision(2..), .. } = event else {
            return Ok(None);
        };
        let Some(before) = self.store.schedule_at(*uid, index - 1)?.defined else { return Ok(None) };
        let changes = diff::fields(Some(&before.definition), definition, diff::Credentials::Shown);
        let fields = changes.iter().filter_map(|change| change.pointer.split('/').nth(1));
        let fields = fields.chain((before.name != *name).then_some("name"));
        Ok(Some((uid.to_string(), fields.map(str::to_owned).collect())))
    }
}
