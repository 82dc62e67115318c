//! Cancels one firing on a user's request.

use serde::{Deserialize, Serialize};

use super::context::ApplyContext;
use super::dropped::Canceller;
use super::{finish, lifecycle};
use crate::firing::FiringId;
use crate::idempotency::RequestMeta;
use crate::reply::{Rejection, Reply};

/// Cancels a firing at once. Later reports of its holder are rejected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CancelFiring {
    /// The firing.
    pub firing: FiringId,
    /// The request.
    pub request: RequestMeta,
}

pub(super) fn cancel(cx: &mut ApplyContext<'_>, command: &CancelFiring) -> Result<Reply, Rejection> {
    let firing = cx.state.firing(command.firing).cloned().ok_or(Rejection::NotFound)?;
    finish::cancel(cx, &firing, Canceller::User(&command.request.by));
    lifecycle::remove_if_done(cx, firing.id.uid);
    Ok(Reply::FiringCancelled((&*firing).into()))
}
