//! Why a firing that was asked for is not created.

use crate::event::{DropReason, SkipReason};
use crate::format::Needs;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Refusal {
    Overlap,
    NoWorker,
    NamespaceLimit,
}

impl From<Refusal> for SkipReason {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Overlap => Self::Overlap,
            Refusal::NoWorker => Self::NoWorker,
            Refusal::NamespaceLimit => Self::NamespaceLimit(Needs),
        }
    }
}

impl From<Refusal> for DropReason {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Overlap => Self::Overlap,
            Refusal::NoWorker => Self::NoWorker,
            Refusal::NamespaceLimit => Self::NamespaceLimit(Needs),
        }
    }
}
