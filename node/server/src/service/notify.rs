//! Test messages to people, and warnings about messages that nothing can receive.

use campanile_api::notify::{NotifyTestRequest, NotifyTestResponse};
use campanile_api::problem::{Code, FieldError, Problem};
use campanile_api::schedule::Warning;
use campanile_core::definition::{Definition, NoticeKind};
use campanile_core::schedule::Schedule;
use url::Url;

use super::Service;
use super::lint::warning;
use crate::egress::EgressDenied;
use crate::schedule_lookup::schedule_not_found;

impl Service {
    /// Sends a test message to the recipients of a schedule, a namespace or the cluster.
    ///
    /// # Errors
    /// `not_found` if the schedule does not exist; `not_ready` if this node sends no messages.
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
        Ok(notifier.test(notifier.settings(namespace, own), &subject, self.now()).await)
    }

    /// Checks new URLs for messages against the egress policy, as for webhook targets.
    pub(super) fn validate_notify(
        &self,
        current: Option<&Schedule>,
        definition: &Definition,
    ) -> Vec<FieldError> {
        let before = current.and_then(|current| current.definition.policy.notify.as_deref());
        let notify = definition.policy.notify.as_deref().filter(|notify| Some(*notify) != before);
        let (Some(egress), Some(notify)) = (&self.egress, notify) else { return Vec::new() };
        let urls = [("/notify/slack", &notify.slack), ("/notify/webhook", &notify.webhook)];
        let denied = urls.into_iter().filter_map(|(pointer, url)| {
            let url = Url::parse(url.as_deref()?).ok()?;
            let EgressDenied { detail, hint } = egress.check_url(&url).err()?;
            Some(FieldError { pointer: pointer.into(), detail, hint, column: None })
        });
        denied.collect()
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
        let settings = notifier.settings(Some(current?.name.namespace()), own);
        let is_reported = settings.is_some_and(|(_, settings)| settings.includes(NoticeKind::Missing));
        (definition.policy.expect_success_within.is_some() && !is_reported).then(|| {
            let message = "no message is sent if successes are missing: set recipients in notify";
            warning("missing_not_reported", "/expect_success_within", message.into())
        })
    }
}
