//! Records what users must be told, and what they have been told. The leader does the sending.
//!
//! | module | records |
//! |---|---|
//! | [`missed_work`] | the work that a schedule has missed since its last success |
//! | [`notice`] | alerts that still have to be sent |
//! | [`problem`] | the open alerts of schedules and of the cluster |
//! | [`incident`] | which problems have one cause, and their pages |
//! | [`dismiss`] | that a user has closed a problem or an incident |

pub(super) mod dismiss;
pub(super) mod incident;
pub(super) mod missed_work;
pub(super) mod notice;
pub(super) mod problem;
