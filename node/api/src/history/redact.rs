//! Hides the credentials in a response from a user who cannot write them: the values of all headers and variables, the
//! [credentials](crate::credential) in a URL or a command line, and the URL or key of a notification channel.

use crate::action::Action;
use crate::as_of::ScheduleAsOf;
use crate::audit::AuditEntry;
use crate::command::Command;
use crate::credential;
use crate::definition::ScheduleDefinition;
use crate::ledger::{LedgerEvent, LedgerRow};
use crate::notify::{Notify, Recipients};
use crate::page::Page;
use crate::revision::Revision;
use crate::schedule::Schedule;
use crate::secret::REDACTED;
use crate::webhook::Webhook;

/// A response that can contain credentials.
pub trait Redact {
    /// Replaces each credential with [`REDACTED`].
    fn redact(&mut self);
}

/// Implements [`Redact`] for types that have their credentials in some of their fields.
macro_rules! redact_fields {
    ($($type:ty: $($($field:ident).+),+;)*) => {$(
        impl Redact for $type {
            fn redact(&mut self) {
                $(self.$($field).+.redact();)+
            }
        }
    )*};
}

redact_fields! {
    ScheduleDefinition: target.webhook, target.command, on_failure, on_success, notify;
    Action: webhook, command, all;
    Schedule: definition;
    ScheduleAsOf: definition;
    Revision: definition;
    Recipients: notify;
    AuditEntry: changes;
}

impl Redact for Webhook {
    fn redact(&mut self) {
        self.headers.values_mut().for_each(|value| *value = REDACTED.into());
        self.url = credential::redact(&self.url);
    }
}

impl Redact for Command {
    fn redact(&mut self) {
        self.env.values_mut().for_each(|value| *value = REDACTED.into());
        self.run = credential::redact(&self.run);
    }
}

impl Redact for Notify {
    fn redact(&mut self) {
        for address in [&mut self.slack, &mut self.pagerduty, &mut self.webhook].into_iter().flatten() {
            *address = REDACTED.into();
        }
    }
}

impl Redact for LedgerRow {
    fn redact(&mut self) {
        if let LedgerEvent::Defined { definition, .. } | LedgerEvent::ScheduleCheckpoint { definition, .. } =
            &mut self.event
        {
            definition.redact();
        }
    }
}

impl<T: Redact> Redact for Option<T> {
    fn redact(&mut self) {
        self.iter_mut().for_each(T::redact);
    }
}

impl<T: Redact> Redact for Vec<T> {
    fn redact(&mut self) {
        self.iter_mut().for_each(T::redact);
    }
}

impl<T: Redact> Redact for Page<T> {
    fn redact(&mut self) {
        self.items.redact();
    }
}
