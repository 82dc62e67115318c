//! Records which sets declare a resource, and deletes the resources that a set prunes.
//!
//! A schedule carries the label of its set, but a resource has no labels, and several sets can share it. So the state has a
//! table of declarations. A set declares a resource before it stores it, so that it also owns what an interrupted apply has
//! left behind.

use serde::{Deserialize, Serialize};

use super::ApplyContext;
use super::calendar::{self, DeleteCalendar};
use super::namespace::{self, SetLimits, SetRecipients};
use super::queue::{self, DeleteQueue, PutQueue};
use crate::model::idempotency::{Precondition, RequestMeta};
use crate::model::namespace::Limits;
use crate::model::queue::QueueSettings;
use crate::model::reply::{Rejection, Reply};
use crate::model::resource::{ResourceId, ResourceKind, SetLabel};
use crate::primitives::format::{Needs, Since};

/// The maximum number of sets that declare one resource. A further one replaces the oldest.
const MAX_SETS: usize = 64;
/// With this many declared resources, those that do not exist are forgotten. The others are limited by their own tables.
const MAX_DECLARED: usize = 100_000;

/// Changes which resources a set declares. It neither stores nor deletes one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeclareResources {
    pub set: SetLabel,
    pub added: Vec<ResourceId>,
    pub removed: Vec<ResourceId>,
    pub needs: Needs<12>,
}

pub(super) fn declare(cx: &mut ApplyContext<'_>, command: &DeclareResources) -> Reply {
    if cx.state.declarations.len() >= MAX_DECLARED {
        let all = cx.state.declarations.clone().into_iter();
        cx.state.declarations = all.filter(|(id, _)| cx.state.has_resource(id)).collect();
    }
    let declarations = &mut cx.state.declarations;
    for id in &command.removed {
        let Some(mut sets) = declarations.remove(id) else { continue };
        sets.retain(|set| *set != command.set);
        if !sets.is_empty() {
            declarations.insert(id.clone(), sets);
        }
    }
    for id in &command.added {
        let sets = declarations.entry(id.clone()).or_default();
        sets.retain(|set| *set != command.set);
        sets.push(command.set.clone());
        sets.drain(..sets.len().saturating_sub(MAX_SETS));
    }
    Reply::Changed(true)
}

/// Deletes a resource as its own command does. Rejected for a calendar that a schedule uses.
pub(super) fn prune(cx: &mut ApplyContext<'_>, id: &ResourceId, by: &str) -> Result<(), Rejection> {
    let name = id.name.clone().unwrap_or_default();
    let request = RequestMeta { origin: None, by: by.into(), key: None };
    let condition = Precondition::None;
    let is_paused = cx.state.queue(&name).is_some_and(|queue| queue.paused.is_some());
    match id.kind {
        ResourceKind::Calendar => {
            calendar::delete(cx, &DeleteCalendar { name: (*name).into(), condition, request })
        }
        // A deletion would also end the pause, which no file has declared.
        ResourceKind::Queue if is_paused => {
            queue::put(cx, &PutQueue { name, settings: QueueSettings::default(), condition, request })
        }
        ResourceKind::Queue => queue::delete(cx, &DeleteQueue { name, condition, request }),
        ResourceKind::Quota => {
            let limits = Limits::default();
            namespace::set_limits(
                cx,
                &SetLimits { namespace: name, limits, seen: Since(None), request, needs: Needs },
            )
        }
        ResourceKind::Notify => {
            let namespace = id.name.clone();
            namespace::set_recipients(
                cx,
                &SetRecipients { namespace, settings: None, condition, request, needs: Needs },
            )
        }
    }?;
    cx.state.declarations.remove(id);
    Ok(())
}
