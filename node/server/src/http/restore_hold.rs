//! Limits what users can do while the cluster is held after a restore.
//!
//! A backup does not know which of its tokens were revoked afterwards. So until the operator has reviewed them and released the
//! cluster, they can only keep applications and workers going.

use campanile_api::problem::{Code, Problem};
use campanile_api::token::{ADMIN, ANONYMOUS};

use super::App;
use crate::auth::Principal;

/// Fails if the cluster is held, unless the user has the admin token of the configuration or needs none.
pub(super) fn check_release(app: &App, user: &Principal) -> Result<(), Problem> {
    let is_held = app.service.cluster_handle().state().held_gap_at(app.service.now()).is_some();
    if !is_held || [ADMIN, ANONYMOUS].contains(&&*user.name) {
        return Ok(());
    }
    let detail = "only the admin token can release a restored cluster: use the file that api.token_file names on the nodes";
    Err(Problem::new(Code::Forbidden, detail))
}

/// Fails with `code` if the cluster is held, and the user has a token from the backup.
pub(super) fn check_change(app: &App, user: &Principal, code: Code) -> Result<(), Problem> {
    let machine = app.service.cluster_handle().state();
    let Some(gap) = machine.held_gap_at(app.service.now()) else { return Ok(()) };
    if machine.token(&user.name).is_none_or(|token| token.created_at > gap.until) {
        return Ok(());
    }
    let detail = format!(
        "the cluster is held after a restore, and the restored token {} can only read, report results, set timers and trigger jobs: wait \
         for `campanile cluster release`, or use the admin token",
        user.name
    );
    Err(Problem::new(code, detail))
}
