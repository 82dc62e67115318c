//! Selects schedules by namespace.

use campanile_core::definition::ScheduleName;
use campanile_core::machine::Machine;
use campanile_core::queue::Namespaces;
use campanile_core::token::Access;

/// The namespaces that a request reads and changes: those of its user, or the one that it asks for. The default is all.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NamespaceFilter(Vec<Box<str>>);

impl NamespaceFilter {
    /// Selects one namespace.
    #[must_use]
    pub fn only(namespace: &str) -> Self {
        Self(vec![namespace.into()])
    }

    /// Returns true if all namespaces are selected.
    #[must_use]
    pub fn is_all(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns true if the namespace of the schedule is selected.
    #[must_use]
    pub fn includes(&self, name: &ScheduleName) -> bool {
        self.is_all() || self.0.iter().any(|own| **own == *name.namespace())
    }

    /// Returns true if all namespaces are selected, or if `served` names a selected one.
    #[must_use]
    pub fn is_named_in(&self, served: &Namespaces) -> bool {
        self.is_all() || served.0.iter().any(|name| self.0.contains(name))
    }

    /// Returns true if all namespaces are selected, or if a queue names a selected one.
    #[must_use]
    pub fn owns_queue(&self, machine: &Machine, queue: &str) -> bool {
        self.is_all()
            || machine.queue(queue).is_some_and(|queue| self.is_named_in(&queue.settings.namespaces.0))
    }

    /// Returns the selected namespaces. Empty for all.
    #[must_use]
    pub fn names(&self) -> &[Box<str>] {
        &self.0
    }
}

impl From<&Access> for NamespaceFilter {
    fn from(access: &Access) -> Self {
        Self(access.namespaces.clone())
    }
}
