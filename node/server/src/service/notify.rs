//! Manages notification channels (recipients), sends test alerts, and warns about alerts that no channel would receive.

use std::sync::Arc;

use campanile_api::notify::{NotifyTestRequest, NotifyTestResponse, Recipients};
use campanile_api::page::{Page, decode_name_token, etag};
use campanile_api::problem::{Code, FieldError, Problem};
use campanile_api::schedule::Warning;
use campanile_core::machine::Machine;
use campanile_core::machine::command::{Operation, Precondition, SetRecipients};
use campanile_core::model::definition::{Channel, Definition, NoticeKind, NotifySettings};
use campanile_core::model::namespace;
use campanile_core::model::schedule::Schedule;
use campanile_core::primitives::format::Needs;
use url::Url;

use super::Service;
use super::named_resource::WrittenResource;
use super::namespace_check::NamespaceCheck;
use super::validate::unknown_secret;
use super::write::{Caller, WriteError};
use crate::alerting::check_chat_url;
use crate::egress::EgressDenied;
use crate::history::NamespaceFilter;
use crate::reports::schedule_lookup::schedule_not_found;
use campanile_api::lint::warning;

impl Service {
    /// Sends a test alert to the recipients of a schedule, a namespace or the cluster.
    ///
    /// Fails with `not_found` if the schedule does not exist, or `not_ready` if this node sends no alerts.
    pub async fn test_notification(
        &self,
        request: &NotifyTestRequest,
    ) -> Result<NotifyTestResponse, Problem> {
        let Some(notifier) = &self.notifier else {
            return Err(Problem::new(Code::NotReady, "this node sends no notifications"));
        };
        let machine = self.cluster_handle().state();
        let (subject, namespace, own) = match (&request.schedule, &request.namespace) {
            (Some(name), _) => {
                let schedule = machine.named(name).ok_or_else(|| schedule_not_found(name))?;
                let own = schedule.definition.policy.notify.as_deref();
                (format!("schedule {name}"), Some(name.namespace()), own)
            }
            (None, Some(namespace)) => (format!("namespace {namespace}"), Some(namespace.as_str()), None),
            (None, None) => ("the whole cluster".to_owned(), None, None),
        };
        let given = request.notify.as_ref().map(|given| ("request", vec![given.clone()]));
        let settings = given.or_else(|| notifier.settings(&machine, namespace, own));
        let (response, commands) = notifier.test(&machine, settings, &subject, self.now()).await;
        for body in commands {
            // If this fails, the next alert that the channel accepts ends its refusal.
            let _ = self.cluster_handle().propose(self.now(), Box::new(|_, _| Some(body))).await;
        }
        Ok(response)
    }

    /// Returns a page of the recipients of the namespaces that a user can see, and those of the cluster if the user can
    /// see all namespaces.
    pub(crate) fn recipients(
        &self,
        machine: &Machine,
        visible: &NamespaceFilter,
        limit: usize,
        page_token: Option<&str>,
    ) -> Result<Page<Recipients>, Problem> {
        let after = decode_name_token(page_token)?;
        let configured = self.notifier.iter().flat_map(|notifier| notifier.configured());
        let stored =
            machine.recipients().iter().map(|(namespace, stored)| shown(namespace.as_deref(), stored));
        let mut all: Vec<(String, Recipients)> = configured
            .chain(stored)
            .filter(|one| one.namespace.as_deref().map_or(visible.is_all(), |name| visible.has(name)))
            .map(|one| (format!("{} {}", one.namespace.as_deref().unwrap_or_default(), one.source), one))
            .filter(|(key, _)| Some(key) > after.as_ref())
            .collect();
        all.sort_by(|(one, _), (other, _)| one.cmp(other));
        let Page { items, next_page_token } = Page::by_name(limit, all.into_iter(), |(key, _)| key);
        Ok(Page { items: items.into_iter().map(|(_, one)| one).collect(), next_page_token })
    }

    /// Sets or removes the recipients of a namespace, or of the cluster.
    pub(crate) async fn set_recipients(
        self: &Arc<Self>,
        caller: &Caller,
        namespace: Option<&str>,
        condition: Precondition,
        settings: Option<NotifySettings>,
        user: &NamespaceFilter,
    ) -> Result<WrittenResource<Recipients>, WriteError> {
        let (machine, key) = (self.cluster_handle().state(), namespace.map(Arc::from));
        if let Some(settings) = &settings {
            let old = machine.recipients().get(&key).map(|old| &*old.settings);
            self.check_channels(namespace, old, settings, user)?;
        }
        let (settings, request) = (settings.map(Arc::new), caller.request());
        let command = SetRecipients { namespace: key.clone(), settings, condition, request, needs: Needs };
        let show = |machine: &Machine| {
            machine.recipients().get(&key).map(|now| (shown(namespace, now), now.updated_index))
        };
        let subject = ("the list of recipients of", namespace.unwrap_or("the cluster"));
        self.write_named(caller, subject, Operation::SetRecipients(command), show).await
    }

    /// Fails if a user cannot replace the recipients `old` by `new`, which are at the pointer `at` of a request.
    pub(crate) fn check_recipients(
        &self,
        at: &str,
        old: Option<&NotifySettings>,
        new: &NotifySettings,
        user: &NamespaceFilter,
    ) -> Result<(), Problem> {
        let machine = self.cluster_handle().state();
        let mut errors = NamespaceCheck::new(&machine, user).foreign_recipients(at, old, new);
        if errors.is_empty() {
            errors = self.validate_recipients(&machine, at, new);
        }
        if errors.is_empty() { Ok(()) } else { Err(Problem::validation(Code::InvalidSchedule, errors)) }
    }

    /// Like [`Service::check_recipients`] for those of a namespace or the cluster. Also fails if nothing could be sent.
    pub(super) fn check_channels(
        &self,
        namespace: Option<&str>,
        old: Option<&NotifySettings>,
        new: &NotifySettings,
        user: &NamespaceFilter,
    ) -> Result<(), Problem> {
        self.check_recipients("", old, new, user)?;
        let error =
            self.undeliverable_address(old, new).or_else(|| self.undeliverable_report(namespace, new));
        error.map_or(Ok(()), |error| Err(Problem::validation(Code::InvalidSchedule, vec![error])))
    }

    /// Refuses a new e-mail address if there is no mail server. One that is stored already must not block other changes.
    fn undeliverable_address(
        &self,
        old: Option<&NotifySettings>,
        new: &NotifySettings,
    ) -> Option<FieldError> {
        if self.notifier.as_ref()?.has_mail_server() {
            return None;
        }
        let address = new.email.iter().find(|address| old.is_none_or(|old| !old.email.contains(address)))?;
        Some(FieldError {
            pointer: "/email".into(),
            detail: format!("{address} would get no alerts, because no mail server is configured"),
            hint: "set host and from in [smtp] on each node and restart it, or use a chat or a webhook"
                .into(),
            column: None,
        })
    }

    /// Refuses a weekly report without a channel. Such settings would also turn off the alerts that a namespace inherits.
    fn undeliverable_report(&self, namespace: Option<&str>, new: &NotifySettings) -> Option<FieldError> {
        let mut configured = self.notifier.iter().flat_map(|notifier| notifier.configured());
        let has_channel = !new.is_silent() || configured.any(|it| it.namespace.as_deref() == namespace);
        (new.weekly_report.0 && !has_channel).then(|| FieldError {
            pointer: "/weekly_report".into(),
            detail: "no channel would get the report".into(),
            hint: "name an address, a chat or a webhook too".into(),
            column: None,
        })
    }

    /// Checks that the secrets of recipients exist, and their URLs against the egress policy.
    pub(super) fn validate_recipients(
        &self,
        machine: &Machine,
        at: &str,
        notify: &NotifySettings,
    ) -> Vec<FieldError> {
        let pointer = |channel: Channel| format!("{at}/{}", channel.as_str());
        let denied = [Channel::Slack, Channel::Webhook].into_iter().filter_map(|channel| {
            let url = Url::parse(notify.address(channel)?).ok()?;
            let EgressDenied { detail, hint } = self.egress.as_ref()?.check_url(&url).err()?;
            Some(FieldError { pointer: pointer(channel), detail, hint, column: None })
        });
        let unknown = notify
            .secrets
            .0
            .iter()
            .filter_map(|(channel, name)| unknown_secret(machine, pointer(*channel), name));
        let of_webhook = notify
            .webhook_secrets()
            .filter_map(|name| unknown_secret(machine, pointer(Channel::Webhook), name));
        let signing = notify.webhook_secret.0.as_deref();
        let cannot_sign =
            signing.and_then(|name| self.cannot_sign(machine, format!("{at}/webhook_secret_ref"), name));
        let unusable = notify.slack.as_deref().and_then(|url| check_chat_url(url).err()).map(|detail| {
            let hint = "use the whole URL that the service gives you".into();
            FieldError { pointer: pointer(Channel::Slack), detail, hint, column: None }
        });
        denied.chain(unusable).chain(unknown).chain(of_webhook).chain(cannot_sign).collect()
    }

    /// Warns if e-mail cannot be sent, or if a missing success is not reported.
    pub(super) fn notify_warning(
        &self,
        current: Option<&Schedule>,
        definition: &Definition,
    ) -> Option<Warning> {
        let notifier = self.notifier.as_deref()?;
        let own = definition.policy.notify.as_deref();
        if own.is_some_and(|own| !own.email.is_empty()) && !notifier.has_mail_server() {
            let message =
                "no e-mail is sent, because the configuration of the nodes has no mail server ([smtp])";
            return Some(warning("no_mail_server", "/notify/email", message.into()));
        }
        let machine = self.cluster_handle().state();
        let settings = notifier.settings(&machine, Some(current?.name.namespace()), own);
        let is_reported = settings
            .is_some_and(|(_, all)| all.iter().any(|settings| settings.includes(NoticeKind::Missing)));
        (definition.policy.expect_success_within.is_some() && !is_reported).then(|| {
            let message = "no message is sent if successes are missing: set recipients in notify";
            warning("missing_not_reported", "/expect_success_within", message.into())
        })
    }
}

fn shown(namespace: Option<&str>, stored: &namespace::Recipients) -> Recipients {
    Recipients {
        namespace: namespace.map(str::to_owned),
        source: "api".into(),
        notify: (&*stored.settings).into(),
        updated_by: Some(stored.updated_by.to_string()),
        etag: Some(etag(stored.updated_index.0)),
    }
}
