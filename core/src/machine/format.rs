//! Raises the format version. It is never lowered, because later leaders must be able to read what was
//! written under it.
//!
//! This module does not check whether this program knows the version. The reader of the log stops the node
//! before that.

use super::context::ApplyContext;
use super::problem;
use crate::event::Event;
use crate::format::FormatVersion;
use crate::reply::Reply;

/// Sets the format version. Has no effect if the version is not higher than the current one, for example
/// because another leader was faster.
pub(super) fn set_level(cx: &mut ApplyContext<'_>, level: &FormatVersion) -> Reply {
    let level = *level;
    let from = cx.state.format_level;
    if level <= from {
        return Reply::Changed(false);
    }
    if from == FormatVersion::OLDEST {
        cx.state.version_4_until = cx.commit.index;
    }
    if from.0 == 5 {
        cx.state.recount_blocked();
    }
    if from.0 < 6 && level.0 >= 6 {
        problem::adopt_reported(cx);
    }
    cx.state.format_level = level;
    cx.emit(Event::FormatVersionSet { from, level });
    Reply::Changed(true)
}
