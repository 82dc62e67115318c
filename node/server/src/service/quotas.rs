//! Lists namespaces, and sets their limits.

use std::collections::BTreeSet;
use std::sync::Arc;

use campanile_api::namespace::{Namespace, version_of};
use campanile_api::page::{Page, decode_name_token};
use campanile_api::problem::{Code, Problem};
use campanile_core::machine::Machine;
use campanile_core::machine::command::{Operation, Precondition, SetLimits};
use campanile_core::model::namespace::Limits;
use campanile_core::primitives::format::Needs;
use campanile_core::primitives::format::Since;

use super::Service;
use super::write::{Caller, WriteError};
use super::write::{PlanOutcome, PlanWrite};
use crate::history::NamespaceFilter;

/// Returns a page of namespaces. Slow: reads the schedules of those without limits.
pub(crate) fn namespaces(
    machine: &Machine,
    visible: &NamespaceFilter,
    limit: usize,
    page_token: Option<&str>,
) -> Result<Page<Namespace>, Problem> {
    let after = decode_name_token(page_token)?;
    let is_wanted = |name: &&str| visible.has(name) && Some(*name) > after.as_deref();
    // One more than a page shows whether another page follows.
    let following = machine.namespaces_from(after.as_deref().unwrap_or_default());
    let read: Vec<&str> = following.filter(is_wanted).take(limit + 1).collect();
    // Of the namespaces that were not read, only a prefix of the last one can belong before it.
    let last = read.last().copied().unwrap_or_default();
    let prefixes = (1..last.len()).filter_map(|end| last.get(..end));
    let prefixes = prefixes.filter(|name| machine.in_namespace(name).next().is_some());
    let with_limits = machine.quotas().keys().map(|name| &**name).filter(is_wanted).take(limit + 1);
    let names: BTreeSet<&str> =
        read.into_iter().chain(prefixes.filter(is_wanted)).chain(with_limits).collect();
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
        condition: Precondition,
        limits: Limits,
    ) -> Result<(), WriteError> {
        let (namespace, request) = (Arc::<str>::from(name), caller.request());
        let plan: PlanWrite = Arc::new(move |_, _, machine| {
            let current = machine.quotas().get(&namespace).map(|quota| quota.limits).unwrap_or_default();
            let is_repeated = matches!(machine.requests().lookup(&request), Ok(Some(_)));
            let holds = match condition {
                Precondition::None => true,
                Precondition::Absent => current == Limits::default(),
                Precondition::Unchanged(version) => version.0 == version_of(&current),
            };
            if !holds && !is_repeated {
                let detail =
                    format!("the limits of {namespace} were changed; read them and repeat the change");
                return PlanOutcome::Refuse(Problem::new(Code::VersionConflict, detail));
            }
            let seen = Since((condition != Precondition::None).then_some(current));
            let command = SetLimits {
                namespace: namespace.clone(),
                limits,
                seen,
                request: request.clone(),
                needs: Needs,
            };
            PlanOutcome::Propose(Box::new(Operation::SetLimits(command)))
        });
        self.write(caller, plan).await.map(drop)
    }
}
