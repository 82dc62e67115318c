//! Selects schedules by namespace.

use std::sync::Arc;

use campanile_core::machine::Machine;
use campanile_core::model::definition::ScheduleName;
use campanile_core::model::event::{DISMISS_INCIDENT, Event};
use campanile_core::model::maintenance::Maintenance;
use campanile_core::model::queue::Namespaces;
use campanile_core::model::schedule::Schedule;
use campanile_core::model::token::{Access, Scope, Token};
use campanile_core::state::roster::{WorkerKey, all_of_host};

/// The namespaces that a request reads and changes: those of its user, or the one that it asks for. The default is all.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NamespaceFilter {
    names: Vec<Box<str>>,
    /// True if the user is no admin, and so must not copy the whole cluster.
    pub(crate) lacks_admin: bool,
    /// True if the user has all namespaces, and has asked for one.
    pub(crate) is_voluntary: bool,
}

impl NamespaceFilter {
    /// Selects one namespace.
    pub fn only(namespace: &str) -> Self {
        Self { names: vec![namespace.into()], lacks_admin: true, is_voluntary: false }
    }

    /// Returns true if all namespaces are selected.
    pub fn is_all(&self) -> bool {
        self.names.is_empty()
    }

    /// Returns true if the namespace is selected.
    pub fn has(&self, namespace: &str) -> bool {
        self.is_all() || self.names.iter().any(|own| **own == *namespace)
    }

    /// Returns true if the namespace of the schedule is selected.
    pub fn includes(&self, name: &ScheduleName) -> bool {
        self.has(name.namespace())
    }

    /// Returns true if all namespaces are selected, or if a name such as `shop.db` has the prefix of a selected one.
    pub fn owns(&self, machine: &Machine, name: &str) -> bool {
        self.is_all() || self.owner(machine, name).is_some_and(|owner| self.has(owner))
    }

    /// Returns the namespace that owns a name by its prefix, if that namespace is not selected. Names without such a
    /// prefix are shared by all.
    pub fn foreign_owner<'a>(&self, machine: &Machine, name: &'a str) -> Option<&'a str> {
        if self.is_all() { None } else { self.owner(machine, name).filter(|owner| !self.has(owner)) }
    }

    /// Returns the longest prefix of a name that is a namespace: one that is named here, or one with a schedule, a token or
    /// limits.
    pub(crate) fn owner<'a>(&self, machine: &Machine, name: &'a str) -> Option<&'a str> {
        let is_named =
            |token: &Token, prefix: &str| token.access.namespaces.iter().any(|own| **own == *prefix);
        name.rmatch_indices('.').map(|(end, _)| &name[..end]).find(|prefix| {
            self.names.iter().any(|own| **own == **prefix)
                || machine.in_namespace(prefix).next().is_some()
                || machine.quotas().contains_key(*prefix)
                || machine.tokens().values().any(|token| is_named(token, prefix))
        })
    }

    /// Returns true if an event is about a setting or an incident of a selected namespace, such as its freeze.
    pub fn owns_setting(&self, machine: &Machine, event: &Event) -> bool {
        match event {
            Event::MaintenancePut { window, .. } | Event::MaintenanceDeleted { window, .. } => {
                window.selector.namespace.as_deref().is_some_and(|namespace| self.has(namespace))
            }
            Event::LimitsSet { namespace, .. } | Event::RecipientsSet { namespace: Some(namespace), .. } => {
                self.has(namespace)
            }
            Event::ActionRecorded { action, target, .. } if &**action == DISMISS_INCIDENT => {
                target.split_once('/').is_some_and(|(namespace, _)| self.has(namespace))
            }
            Event::ActionRecorded { action, target, namespaces, .. } if action.ends_with("_worker") => {
                let queue = target.split_once('/').map_or("", |(queue, _)| queue);
                self.is_named_in(&namespaces.0)
                    || namespaces.0.is_all() && self.has_queue_alone(machine, queue)
            }
            Event::CalendarPut { name, .. } | Event::CalendarDeleted { name, .. } => self.owns(machine, name),
            Event::SecretPut { name, .. }
            | Event::SecretDeleted { name, .. }
            | Event::QueuePut { name, .. }
            | Event::QueueDeleted { name, .. }
            | Event::QueuePaused { name, .. }
            | Event::QueueResumed { name, .. } => self.owns(machine, name),
            _ => false,
        }
    }

    /// Returns true if all namespaces are selected, or if `served` names a selected one.
    pub fn is_named_in(&self, served: &Namespaces) -> bool {
        self.is_all() || served.0.iter().any(|name| self.names.contains(name))
    }

    /// Returns true if all namespaces are selected, or if a queue has the prefix of a selected one or names one.
    pub fn owns_queue(&self, machine: &Machine, queue: &str) -> bool {
        self.owns(machine, queue)
            || machine.queue(queue).is_some_and(|queue| self.is_named_in(&queue.settings.namespaces.0))
    }

    /// Returns true if its user can pause, resume and forget a worker that serves these namespaces.
    pub(crate) fn may_manage_worker(
        &self,
        machine: &Machine,
        (queue, name): &WorkerKey,
        served: &Namespaces,
    ) -> bool {
        // The pause of a host can reach further than this process.
        let pause = machine.roster().pause_for(queue, name, served);
        let of_host =
            pause.filter(|(name, _)| all_of_host(name).is_some_and(|host| name.starts_with(&*host)));
        let affected = of_host.map_or(served, |(_, pause)| &pause.scope.0);
        self.is_voluntary
            || self.has_queue_alone(machine, queue)
            || Namespaces(self.names.clone()).covers(affected)
    }

    /// Returns true if its user can read the settings and the state of a queue.
    pub(crate) fn sees_queue(&self, machine: &Machine, queue: &str) -> bool {
        self.owns_queue(machine, queue) || self.used_queues(machine).any(|used| **used == *queue)
    }

    /// Returns true if its user can read a calendar: it belongs to no other namespace, or a selected schedule uses it.
    pub(crate) fn sees_calendar(&self, machine: &Machine, name: &str) -> bool {
        let uses =
            |schedule: &Schedule| schedule.definition.exclude.iter().any(|it| it.calendar() == Some(name));
        self.foreign_owner(machine, name).is_none() || self.schedules(machine).any(uses)
    }

    /// Returns true if its user can read a freeze or a silence: it is for a selected namespace or for the whole cluster, or
    /// its labels select one of their schedules.
    pub(crate) fn sees_window(&self, machine: &Machine, Maintenance { selector, .. }: &Maintenance) -> bool {
        match &selector.namespace {
            Some(namespace) => self.has(namespace),
            None if self.is_all() || selector.labels.is_empty() => true,
            None => self.schedules(machine).any(|schedule| selector.selects(schedule)),
        }
    }

    /// Returns the schedules of the selected namespaces. Empty if all are selected.
    fn schedules<'a>(&'a self, machine: &'a Machine) -> impl Iterator<Item = &'a Schedule> {
        self.names.iter().flat_map(|namespace| machine.in_namespace(namespace)).map(|schedule| &**schedule)
    }

    /// Returns the queues that the schedules of the selected namespaces use, and are allowed to. Empty if all are selected.
    pub(crate) fn used_queues<'a>(&'a self, machine: &'a Machine) -> impl Iterator<Item = &'a Arc<str>> {
        let queues =
            self.schedules(machine).filter_map(|schedule| schedule.definition.target.limiting_queue());
        queues
            .filter(|name| machine.queue(name).is_none_or(|queue| queue.settings.namespaces.0.is_all()))
            .filter(|name| self.foreign_owner(machine, name).is_none())
    }

    /// Returns true if no other than the selected namespaces can use a queue.
    pub fn has_queue_alone(&self, machine: &Machine, queue: &str) -> bool {
        match machine.queue(queue).map(|queue| &queue.settings.namespaces.0).filter(|it| !it.is_all()) {
            Some(listed) => listed.0.iter().all(|namespace| self.has(namespace)),
            None => self.owns(machine, queue),
        }
    }

    /// Returns the selected namespaces. Empty for all.
    pub fn names(&self) -> &[Box<str>] {
        &self.names
    }
}

impl From<&Access> for NamespaceFilter {
    fn from(access: &Access) -> Self {
        Self {
            names: access.namespaces.clone(),
            lacks_admin: !(access.covers_all() && access.allows(&Scope::Admin)),
            is_voluntary: false,
        }
    }
}
