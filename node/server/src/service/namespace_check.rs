//! Rejects definitions that act in namespaces that the user cannot see.
//!
//! A schedule can act on others in these ways. It uses their queue, calendar or secret, it triggers or follows their
//! schedule, and `overlap` treats all schedules with the same concurrency key like one schedule.
//!
//! A resource belongs to a namespace through the prefix of its name: the secret `shop.db` belongs to `shop`.

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::ops::Bound;

use campanile_api::problem::{Code, FieldError, Problem};
use campanile_api::queue_access::{added_queues, closed_queues};
use campanile_core::machine::Machine;
use campanile_core::model::definition::{Action, Channel, Definition, NotifySettings, ScheduleName, Target};
use campanile_core::model::schedule::Schedule;
use campanile_core::model::task::OWNER;
use campanile_core::primitives::format::Since;
use campanile_core::recurrence::spec::Exclusion;

use crate::history::NamespaceFilter;

/// Checks definitions of a user.
pub(super) struct NamespaceCheck<'a> {
    machine: &'a Machine,
    /// The namespaces of the user.
    namespaces: &'a NamespaceFilter,
    /// The concurrency keys in other namespaces. Collecting them scans all schedules, so the result is cached.
    foreign_keys: OnceCell<BTreeSet<&'a str>>,
}

impl<'a> NamespaceCheck<'a> {
    pub(super) fn new(machine: &'a Machine, namespaces: &'a NamespaceFilter) -> Self {
        Self { machine, namespaces, foreign_keys: OnceCell::new() }
    }

    /// Checks a definition that replaces `current`.
    ///
    /// Fails with `invalid_schedule`, which lists the parts that act in other namespaces.
    pub(super) fn check(
        &self,
        name: &ScheduleName,
        current: Option<&Schedule>,
        definition: &Definition,
    ) -> Result<(), Problem> {
        match self.errors(name, current, definition) {
            none if none.is_empty() => Ok(()),
            errors => Err(Problem::validation(Code::InvalidSchedule, errors)),
        }
    }

    /// Returns the parts that act in other namespaces. Unchanged parts are allowed, because a user with access to both
    /// namespaces has set them.
    pub(super) fn errors(
        &self,
        name: &ScheduleName,
        current: Option<&Schedule>,
        definition: &Definition,
    ) -> Vec<FieldError> {
        let old = current.map(|current| &*current.definition);
        let mut errors = closed_queues(self.machine, name.namespace(), old, definition);
        let is_new_target = old.is_none_or(|old| old.target != definition.target);
        if self.namespaces.lacks_admin && is_new_target && matches!(definition.target, Target::Backup(..)) {
            let detail = "a backup has the data of all namespaces, so this target needs the scope admin";
            errors.push(error("/target/backup", detail.into(), "ask an admin to create the schedule".into()));
        }
        if self.namespaces.is_all() {
            return errors;
        }
        self.check_schedules(old, definition, &mut errors);
        self.check_prefixes(old, definition, &mut errors);
        errors.extend(self.unadmitted_webhooks(old, definition));
        errors.extend(self.foreign_application(old, definition));
        let old_key = old.and_then(|old| old.concurrency_key.as_deref());
        let key = definition.concurrency_key.as_deref().filter(|key| Some(*key) != old_key);
        let is_taken = |key| {
            self.namespaces.foreign_owner(self.machine, key).is_some() || self.foreign_keys().contains(key)
        };
        if key.is_some_and(|key| !self.namespaces.owns(self.machine, key) && is_taken(key)) {
            let detail =
                "this key belongs to another namespace, so the overlap policy would apply to its schedules";
            errors.push(error("/concurrency_key", detail.into(), self.use_own("key")));
        }
        // Whoever can change where a secret goes, or what runs with it, can read it.
        let is_changed = old.is_none_or(|old| executed_parts(old) != executed_parts(definition));
        for (pointer, target) in definition.targets_with_pointers().filter(|_| is_changed) {
            errors.extend(target.secrets().filter_map(|secret| self.foreign_secret(&pointer, secret)));
        }
        let old_notify = old.and_then(|old| old.policy.notify.as_deref());
        let notify = definition.policy.notify.as_deref();
        errors.extend(
            notify.into_iter().flat_map(|notify| self.foreign_recipients("/notify", old_notify, notify)),
        );
        errors
    }

    /// Adds an error for each new follow-up or upstream schedule in another namespace.
    fn check_schedules(
        &self,
        old: Option<&Definition>,
        definition: &Definition,
        errors: &mut Vec<FieldError>,
    ) {
        let hint = || format!("use a schedule in {}", self.namespaces.names().join(" or "));
        let known: Vec<(String, &Action)> =
            old.into_iter().flat_map(Definition::actions_with_pointers).collect();
        for (pointer, action) in definition.actions_with_pointers().filter(|action| !known.contains(action)) {
            if let Some(name) = action.schedule().filter(|name| !self.namespaces.includes(name)) {
                let detail =
                    format!("you cannot trigger {name}, because you have no access to its namespace");
                errors.push(error(&format!("{pointer}/schedule"), detail, hint()));
            }
        }
        let new =
            definition.upstream().iter().filter(|name| old.is_none_or(|old| !old.upstream().contains(name)));
        for name in new.filter(|name| !self.namespaces.includes(name)) {
            errors.push(error(
                "/after",
                format!("you cannot follow {name}, because you have no access to its namespace"),
                hint(),
            ));
        }
    }

    /// Adds an error for each new calendar or queue with the prefix of another namespace, unless the queue's
    /// `namespaces` list one of the user's.
    fn check_prefixes(
        &self,
        old: Option<&Definition>,
        definition: &Definition,
        errors: &mut Vec<FieldError>,
    ) {
        let mut check = |pointer: &str, kind: &str, name: &str| {
            if let Some(owner) = self.namespaces.foreign_owner(self.machine, name) {
                errors.push(error(
                    pointer,
                    format!("the {kind} {name} belongs to the namespace {owner}"),
                    self.use_own(kind),
                ));
            }
        };
        for name in definition.exclude.iter().filter_map(Exclusion::calendar) {
            if old.is_none_or(|old| old.exclude.iter().all(|known| known.calendar() != Some(name))) {
                check("/exclude", "calendar", name);
            }
        }
        for (pointer, name) in added_queues(old, definition) {
            if !self.namespaces.owns_queue(self.machine, name) {
                check(&pointer, "queue", name);
            }
        }
    }

    /// Returns an error for each webhook that would newly share the limits of a queue that does not name a namespace of the
    /// user. Any other job waits for a worker that admits it, but a webhook has no worker.
    fn unadmitted_webhooks(&self, old: Option<&Definition>, definition: &Definition) -> Vec<FieldError> {
        let queue_of = |target: &Target| target.queued_webhook().and(target.limiting_queue()).cloned();
        let known: Vec<_> = old.into_iter().flat_map(Definition::targets).filter_map(queue_of).collect();
        let mut errors = Vec::new();
        for (pointer, target) in definition.targets_with_pointers() {
            let Some(queue) = queue_of(target).filter(|queue| !known.contains(queue)) else { continue };
            // The queue of another namespace has its own error.
            if !self.namespaces.owns_queue(self.machine, &queue)
                && self.namespaces.foreign_owner(self.machine, &queue).is_none()
            {
                let detail = format!("the queue {queue} is shared, and does not admit your namespace");
                let hint =
                    format!("{}, or ask an admin to list your namespace in this one", self.use_own("queue"));
                errors.push(error(&format!("{pointer}/webhook/queue"), detail, hint));
            }
        }
        errors
    }

    /// Returns an error if a definition would newly call the task of an application in another namespace.
    fn foreign_application(&self, old: Option<&Definition>, definition: &Definition) -> Option<FieldError> {
        let old = old.filter(|old| old.handler() == definition.handler());
        let known = old.and_then(|old| old.about.labels.get(OWNER)).map_or("", |owners| owners);
        let is_allowed = |owner: &&str| {
            known.split(',').any(|it| it == *owner)
                || self.namespaces.names().iter().any(|it| **it == **owner)
        };
        let owner = definition.about.labels.get(OWNER)?.split(',').find(|owner| !is_allowed(owner))?;
        let detail = format!(
            "you cannot give the schedule to the namespace {owner}, because you have no access to it"
        );
        Some(error(
            "/labels",
            detail,
            format!("use a token that also has {owner}, or remove the label {OWNER}"),
        ))
    }

    /// Returns an error for each new secret of recipients that the user does not own.
    pub(super) fn foreign_recipients(
        &self,
        pointer: &str,
        old: Option<&NotifySettings>,
        new: &NotifySettings,
    ) -> Vec<FieldError> {
        // Whoever can change where a secret goes can read it.
        fn sent_parts(it: &NotifySettings) -> impl PartialEq {
            (&it.webhook, it.secrets.0.get(&Channel::Webhook), &it.webhook_secret, &it.webhook_headers)
        }
        let of_webhook =
            new.webhook_secrets().filter(|_| old.is_none_or(|old| sent_parts(old) != sent_parts(new)));
        let of_webhook = of_webhook.map(|name| (&Channel::Webhook, name));
        let new = new
            .secrets
            .0
            .iter()
            .filter(|(channel, name)| old.is_none_or(|old| old.secrets.0.get(channel) != Some(name)));
        new.chain(of_webhook)
            .filter_map(|(channel, name)| {
                self.foreign_secret(&format!("{pointer}/{}", channel.as_str()), name)
            })
            .collect()
    }

    fn foreign_secret(&self, pointer: &str, secret: &str) -> Option<FieldError> {
        let detail =
            format!("you cannot use the secret {secret}, because it does not belong to your namespace");
        (!self.namespaces.owns(self.machine, secret)).then(|| error(pointer, detail, self.use_own("secret")))
    }

    fn use_own(&self, kind: &str) -> String {
        format!("use a {kind} whose name begins with \"{}.\"", self.namespaces.names().join(".\" or \""))
    }

    fn foreign_keys(&self) -> &BTreeSet<&'a str> {
        self.foreign_keys.get_or_init(|| {
            let all = self.machine.by_name(Bound::Unbounded);
            let foreign = all.filter(|schedule| !self.namespaces.includes(&schedule.name));
            foreign.filter_map(|schedule| schedule.definition.concurrency_key.as_deref()).collect()
        })
    }
}

/// Returns true if a user who is restricted to some namespaces writes what this definition runs, or did so in an earlier revision.
/// The mark stays through later edits, because their authors do not review the command.
pub(super) fn has_limited_author(
    machine: &Machine,
    user: &NamespaceFilter,
    name: &ScheduleName,
    definition: &Definition,
) -> Since<5, bool> {
    let current = machine.named(name);
    let is_limited_change = !user.is_all()
        && current.is_none_or(|current| executed_parts(&current.definition) != executed_parts(definition));
    let is_marked = current.is_some_and(|current| current.definition.has_limited_author.0);
    Since(is_marked || is_limited_change)
}

fn error(pointer: &str, detail: String, hint: String) -> FieldError {
    FieldError { pointer: pointer.into(), detail, hint, column: None }
}

/// Returns the parts of a definition that say what runs. They get its secrets, and its signatures cover them.
fn executed_parts(definition: &Definition) -> (&Target, &str, Option<&Action>, Option<&Action>) {
    let Definition { target, payload, on_failure, on_success, .. } = definition;
    (target, payload, on_failure.as_deref(), on_success.as_deref())
}
