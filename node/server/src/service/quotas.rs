//! Lists namespaces, and sets their limits.

use std::collections::BTreeSet;
use std::sync::Arc;

use campanile_api::namespace::Namespace;
use campanile_api::page::{Page, decode_name_token};
use campanile_api::problem::Problem;
use campanile_core::machine::Machine;
use campanile_core::machine::command::{Operation, SetLimits};
use campanile_core::model::namespace::Limits;
use campanile_core::primitives::format::Needs;

use super::Service;
use super::write::{Caller, WriteError};
use crate::history::NamespaceFilter;

/// Returns a page of namespaces. Slow: reads the schedules of those without limits.
pub(crate) fn namespaces(
    machine: &Machine,
    visible: &NamespaceFilter,
    limit: usize,
    page_token: Option<&str>,
) -> Result<Page<Namespace>, Problem> {
    let after = decode_name_token(page_token)?;
    let all = machine.namespaces().chain(machine.quotas().keys().map(|name| &**name));
    let names: BTreeSet<&str> =
        all.filter(|name| visible.has(name) && Some(*name) > after.as_deref()).collect();
    let shown = names.into_iter().map(|name| match machine.quotas().get(name) {
        Some(quota) => Namespace::of(name, quota.usage, &quota.limits),
        None => Namespace::of(name, machine.count_usage(name), &Limits::default()),
    });
    Ok(Page::by_name(limit, shown, |namespace| &namespace.name))
}

impl Service {
    pub(crate) async fn set_limits(
        self: &Arc<Self>,
        caller: &Caller,
        name: &str,
        limits: Limits,
    ) -> Result<(), WriteError> {
        let command = SetLimits { namespace: name.into(), limits, request: caller.request(), needs: Needs };
        self.propose_named(caller, ("namespace", name), Operation::SetLimits(command)).await.map(drop)
    }
}
