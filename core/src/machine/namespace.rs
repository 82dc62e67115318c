//! Sets the limits and the recipients of namespaces.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::ApplyContext;
use crate::model::definition::NotifySettings;
use crate::model::event::Event;
use crate::model::idempotency::{Precondition, RequestMeta};
use crate::model::namespace::{Limits, Recipients};
use crate::model::reply::{Change, Rejection, Reply};
use crate::primitives::format::{Gate, Needs, Since};

/// Sets the limits of a namespace. Existing objects above the new limits are kept.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetLimits {
    pub namespace: Arc<str>,
    pub limits: Limits,
    /// The limits that the proposer has checked a condition against. If they differ, the command is stale.
    pub seen: Since<11, Option<Limits>>,
    pub request: RequestMeta,
    pub needs: Needs<5>,
}

/// Sets or removes the recipients of a namespace or the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetRecipients {
    /// The namespace. `None` is the cluster.
    pub namespace: Option<Arc<str>>,
    /// The new recipients. `None` removes them.
    pub settings: Option<Arc<NotifySettings>>,
    pub condition: Precondition,
    pub request: RequestMeta,
    pub needs: Needs<5>,
}

pub(super) fn set_limits(cx: &mut ApplyContext<'_>, command: &SetLimits) -> Result<Reply, Rejection> {
    let SetLimits { namespace, limits, request, .. } = command;
    let old = cx.state.quotas.get(namespace).map(|quota| quota.limits);
    if command.seen.0.is_some_and(|seen| seen != old.unwrap_or_default()) {
        return Err(Rejection::StalePlan);
    }
    if old.unwrap_or_default() == *limits {
        return Ok(Reply::Setting(Change::Unchanged, cx.commit.index, Needs));
    }
    if old.is_none() && cx.state.quotas.len() >= cx.capacities().namespaces {
        return Err(Rejection::Limit(
            format!("more than {} namespaces with limits", cx.capacities().namespaces).into(),
        ));
    }
    cx.state.set_limits(namespace, *limits);
    cx.emit(Event::LimitsSet {
        namespace: namespace.clone(),
        limits: *limits,
        by: request.by.clone(),
        needs: Needs,
    });
    Ok(Reply::Setting(Change::Changed, cx.commit.index, Needs))
}

pub(super) fn set_recipients(cx: &mut ApplyContext<'_>, command: &SetRecipients) -> Result<Reply, Rejection> {
    let SetRecipients { namespace, settings, request: RequestMeta { by, .. }, .. } = command;
    let old = cx.state.recipients.get(namespace);
    let old_index = old.map(|old| old.updated_index);
    command.condition.check(old_index)?;
    if old.map(|old| &old.settings) == settings.as_ref() {
        return Ok(Reply::Setting(Change::Unchanged, old_index.unwrap_or_default(), Needs));
    }
    let mut secrets = settings.iter().flat_map(|settings| settings.secret_names());
    if let Some(unknown) = secrets.find(|name| cx.state.secret(name).is_none()) {
        return Err(Rejection::NoSecret((**unknown).into()));
    }
    if old.is_none() && cx.state.recipients.len() >= cx.capacities().namespaces {
        return Err(Rejection::Limit(
            format!("more than {} namespaces with recipients", cx.capacities().namespaces).into(),
        ));
    }
    let updated_index = cx.commit.index;
    let new = settings.clone().map(|settings| Recipients { settings, updated_index, updated_by: by.clone() });
    cx.state.set_recipients(namespace.clone(), new);
    let (namespace, is_removed) = (namespace.clone(), settings.is_none());
    let recorded = settings.as_deref().filter(|_| cx.has(Gate::ChannelsInLedger));
    let destinations = Since(recorded.map(NotifySettings::destinations).unwrap_or_default());
    cx.emit(Event::RecipientsSet { namespace, is_removed, destinations, by: by.clone(), needs: Needs });
    Ok(Reply::Setting(
        if old_index.is_some() { Change::Changed } else { Change::Created },
        updated_index,
        Needs,
    ))
}

/// Returns the rejection for a limit that a namespace has reached.
pub(super) fn limit_reached(namespace: &str, what: &str) -> Rejection {
    let remedy = format!("an admin can raise it with `campanile namespace limit {namespace}`");
    Rejection::Limit(format!("the namespace {namespace} has reached its limit of {what}; {remedy}").into())
}
