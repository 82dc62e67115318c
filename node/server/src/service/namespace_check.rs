//! Rejects definitions that act in namespaces that the user cannot see.
//!
//! A schedule can act on others in four ways. It uses their queue, it triggers a follow-up schedule, `overlap` treats all
//! schedules with the same concurrency key like one schedule, and a request with a valid signature can be sent again to
//! another receiver with the same secret.

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use campanile_core::definition::{Action, Definition, ScheduleName, Target};
use campanile_core::format::Since;
use campanile_core::machine::Machine;
use campanile_core::queue::MAX_QUEUES;
use campanile_core::schedule::Schedule;
use campanile_core::time::Timestamp;
use campanile_core::token::{Scope, Token};

use crate::history::NamespaceFilter;
use campanile_api::problem::{Code, FieldError, Problem};

/// Checks definitions of a user.
pub(super) struct NamespaceCheck<'a> {
    machine: &'a Machine,
    /// The namespaces of the user.
    namespaces: &'a NamespaceFilter,
    /// The concurrency keys in other namespaces. Collecting them scans all schedules, so a set does it only once.
    foreign_keys: OnceCell<BTreeSet<&'a str>>,
}

impl<'a> NamespaceCheck<'a> {
    pub(super) fn new(machine: &'a Machine, namespaces: &'a NamespaceFilter) -> Self {
        Self { machine, namespaces, foreign_keys: OnceCell::new() }
    }

    /// Checks a definition that replaces `current`.
    ///
    /// # Errors
    /// `invalid_schedule` with the parts that act in other namespaces.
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
        let mut errors = self.closed_queues(name.namespace(), old, definition);
        if self.namespaces.is_all() {
            return errors;
        }
        let actions = [
            ("/on_failure/schedule", &definition.on_failure, old.map(|old| &old.on_failure)),
            ("/on_success/schedule", &definition.on_success, old.map(|old| &old.on_success)),
        ];
        let changed = actions.into_iter().filter(|(_, new, old)| Some(*new) != *old);
        errors.extend(changed.filter_map(|(pointer, action, _)| {
            let name = action.as_deref().and_then(Action::schedule)?;
            (!self.namespaces.includes(name)).then(|| FieldError {
                pointer: pointer.into(),
                detail: format!("you cannot trigger {name}, because you have no access to its namespace"),
                hint: format!("use a schedule in {}", self.namespaces.names().join(" or ")),
                column: None,
            })
        }));
        let old_key = old.and_then(|old| old.concurrency_key.as_deref());
        let key = definition.concurrency_key.as_deref().filter(|key| Some(*key) != old_key);
        if key.is_some_and(|key| self.foreign_keys().contains(key)) {
            errors.push(FieldError {
                pointer: "/concurrency_key".into(),
                detail:
                    "schedules of another namespace use this key, so the overlap policy would apply to them"
                        .into(),
                hint: "use another key, such as one that starts with the name of your namespace".into(),
                column: None,
            });
        }
        if old.is_none_or(|old| signed_parts(old) != signed_parts(definition)) {
            let foreign = definition.secrets().filter(|secret| !self.is_own_secret(secret));
            errors.extend(foreign.map(|secret| FieldError {
                pointer: "/target".into(),
                detail: format!(
                    "you cannot sign requests with the secret {secret}, because it is for all namespaces"
                ),
                hint: format!(
                    "use a secret whose name begins with \"{}.\"",
                    self.namespaces.names().join(".\" or \"")
                ),
                column: None,
            }));
        }
        errors
    }

    /// Returns the new uses of queues that are for other namespaces. This limit applies to all users.
    fn closed_queues(
        &self,
        namespace: &str,
        old: Option<&Definition>,
        definition: &Definition,
    ) -> Vec<FieldError> {
        let targets = [
            ("/target", Some(&definition.target)),
            ("/on_failure", definition.on_failure.as_deref().and_then(Action::target)),
            ("/on_success", definition.on_success.as_deref().and_then(Action::target)),
        ];
        let closed = targets.into_iter().filter_map(|(pointer, target)| {
            let name = target?.queue()?;
            let is_open = self.machine.queue(name)?.settings.namespaces.0.includes(namespace);
            let is_new = old.is_none_or(|old| old.queues().all(|used| used != name));
            (is_new && !is_open).then(|| FieldError {
                pointer: pointer.into(),
                detail: format!("queue {name} is for other namespaces than {namespace}"),
                hint: format!(
                    "use a queue of your own (`campanile queue ls`), or ask an admin to add {namespace} with \
                     `campanile queue put {name} --namespace …`"
                ),
                column: None,
            })
        });
        closed.collect()
    }

    /// Returns true for a secret such as `shop.hook`, if the user has access to the namespace `shop`.
    fn is_own_secret(&self, secret: &str) -> bool {
        let mut own = self.namespaces.names().iter();
        own.any(|namespace| secret.strip_prefix(&**namespace).is_some_and(|rest| rest.starts_with('.')))
    }

    fn foreign_keys(&self) -> &BTreeSet<&'a str> {
        self.foreign_keys.get_or_init(|| {
            let all = self.machine.by_name(Bound::Unbounded);
            let foreign = all.filter(|schedule| !self.namespaces.includes(&schedule.name));
            foreign.filter_map(|schedule| schedule.definition.concurrency_key.as_deref()).collect()
        })
    }
}

/// Returns true if a definition must be stored with [`Definition::has_limited_author`]. The mark stays through later
/// edits, because their authors do not review the command.
pub(super) fn has_limited_author(
    machine: &Machine,
    user: &NamespaceFilter,
    name: &ScheduleName,
    definition: &Definition,
) -> Since<5, bool> {
    let current = machine.named(name);
    let is_limited_change =
        !user.is_all() && current.is_none_or(|current| !current.is_as_defined_by(definition));
    let is_marked = current.is_some_and(|current| current.definition.has_limited_author.0);
    Since(is_marked || (is_limited_change && machine.format_level().0 >= 5))
}

/// Warns about queues that a token of some namespaces can use, although they do not name them.
pub(super) fn open_queues(machine: &Machine, now: Timestamp) -> Option<String> {
    let is_limited_writer = |token: &Token| {
        !token.access.covers_all() && token.access.allows(&Scope::Write) && !token.has_expired(now)
    };
    let (token, _) = machine.tokens().iter().find(|(_, token)| is_limited_writer(token))?;
    let mut queues: BTreeSet<Arc<str>> = machine.queue_names_after(None, MAX_QUEUES).into_iter().collect();
    queues.extend(machine.roster().workers().keys().map(|(queue, _)| queue.clone()));
    queues.retain(|name| machine.queue(name).is_none_or(|queue| queue.settings.namespaces.0.is_all()));
    let first = queues.first()?;
    let others = match queues.len() {
        1 => String::new(),
        count => format!(" and {} more", count - 1),
    };
    Some(format!(
        "the token {token} is for some namespaces, but can send work to queue {first}{others}: name the namespaces of each \
         queue with `campanile queue put {first} --namespace NAME`"
    ))
}

/// Returns the parts of a definition that its signatures cover.
fn signed_parts(definition: &Definition) -> (&Target, &str, Option<&Action>, Option<&Action>) {
    let Definition { target, payload, on_failure, on_success, .. } = definition;
    (target, payload, on_failure.as_deref(), on_success.as_deref())
}
