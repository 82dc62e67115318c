//! `campanile notify`: sets who gets messages about failed runs, and tests them.

use std::path::PathBuf;

use campanile_api::notify::{Notify, NotifyTestResponse, NotifyTestResult, Recipients};
use campanile_api::resource::{Kind, settable_fields};
use campanile_client::{ApiRequest, Client};
use campanile_core::model::definition::ScheduleName;
use clap::{ArgGroup, Args, Subcommand};
use serde_json::{Value, json};

use super::changes;
use super::update::{etag_of, retry_on_conflict, unchanged};
use crate::connection::response::{list_in, read_as};
use crate::connection::{connect, print_list, without_nulls};
use crate::input::args::{self, NONE, RemoteArgs};
use crate::input::manifest::read_object;
use crate::terminal::error::{CliError, ExitStatus};
use crate::terminal::format::{NOTHING, joined, optional, shown};
use crate::terminal::io::Io;
use crate::terminal::print::{Format, print_one, print_typed};
use crate::terminal::table::{Column, TableSpec};

/// Subcommands of `campanile notify`.
#[derive(Debug, Subcommand)]
pub(super) enum NotifyCommand {
    /// Send a test alert to the notification channels of a schedule, a namespace or the cluster
    Test(NotifyTestArgs),
    /// List the notification channels of the namespaces and the cluster
    #[command(visible_alias = "list")]
    Ls,
    /// Set notification channels of a namespace or the cluster; those that you leave out stay, and `none` removes one
    Put(Box<NotifyPutArgs>),
    /// Remove the notification channels that `put` has set
    #[command(visible_alias = "delete")]
    Rm {
        /// Namespace whose channels to change [default: the channels of the whole cluster]
        #[arg(short, long, value_parser = args::segment)]
        namespace: Option<String>,
    },
}

/// Arguments of `campanile notify put`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("to").required(true).multiple(true).args(["email", "slack_secret", "pagerduty_secret", "webhook_secret", "webhook", "webhook_signing_secret", "webhook_secret_header", "on", "after_failures", "weekly_report", "file"]))]
pub(super) struct NotifyPutArgs {
    /// Namespace whose channels to change [default: the channels of the whole cluster]
    #[arg(short, long, value_parser = args::segment)]
    namespace: Option<String>,
    /// Email address to add (repeatable); `none` removes the present ones
    #[arg(long, value_name = "ADDRESS")]
    email: Vec<String>,
    /// Secret with the URL of a chat: Slack, Mattermost, Microsoft Teams, Discord, Telegram, Google Chat or ntfy
    #[arg(long, value_name = "SECRET", value_parser = args::segment)]
    slack_secret: Option<String>,
    /// Secret with the routing key of a PagerDuty service
    #[arg(long, value_name = "SECRET", value_parser = args::segment)]
    pagerduty_secret: Option<String>,
    /// URL that receives each alert as JSON, in place of the present one
    #[arg(long, value_name = "URL")]
    webhook: Option<String>,
    /// Secret with a URL that receives each alert as JSON
    #[arg(long, value_name = "SECRET", value_parser = args::segment, conflicts_with = "webhook")]
    webhook_secret: Option<String>,
    /// Secret with which the requests to the webhook are signed
    #[arg(long, value_name = "SECRET", value_parser = args::segment)]
    webhook_signing_secret: Option<String>,
    /// Header of those requests that gets the value of a secret (repeatable); the secret `none` removes it
    #[arg(long, value_name = "NAME=SECRET", value_parser = args::pair)]
    webhook_secret_header: Vec<(String, String)>,
    /// Events to alert on; at first these are failed,recovered,missing
    #[arg(long, value_name = "EVENTS", value_delimiter = ',')]
    on: Option<Vec<String>>,
    /// Alert only after this many consecutive failures
    #[arg(long, value_name = "N")]
    after_failures: Option<u32>,
    /// Send a report of the last week each Monday; `--weekly-report=false` ends that
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    weekly_report: Option<bool>,
    /// Keep the present addresses, and the channels and settings that no other flag names (the default)
    #[arg(long, conflicts_with_all = ["file", "replace"])]
    add: bool,
    /// Remove them instead
    #[arg(long)]
    replace: bool,
    /// YAML or JSON file with the fields of `notify`, which replace all channels; `-` reads standard input
    #[arg(short, long, value_name = "FILE")]
    #[arg(conflicts_with_all = ["email", "slack_secret", "pagerduty_secret", "webhook_secret", "webhook", "webhook_signing_secret", "webhook_secret_header", "on", "after_failures", "weekly_report"])]
    file: Option<PathBuf>,
}

/// Arguments of `campanile notify test`.
#[derive(Debug, Args)]
pub(super) struct NotifyTestArgs {
    /// Schedule whose channels to test [default: the channels of the cluster]
    #[arg(value_name = "NAME", value_parser = args::name)]
    name: Option<ScheduleName>,
    /// Test the channels of this namespace
    #[arg(short, long, value_name = "NAMESPACE", value_parser = args::segment, conflicts_with = "name")]
    namespace: Option<String>,
}

static RECIPIENTS: TableSpec<Recipients> = TableSpec {
    plural: "notification channels",
    columns: &[
        Column::new("NAMESPACE", |it: &Recipients| whose(it.namespace.as_deref())),
        Column::new("SOURCE", |it: &Recipients| shown(&it.source)).minor(1),
        Column::new("ON", |it: &Recipients| joined(it.notify.on.as_deref().unwrap_or_default(), NOTHING))
            .minor(3),
        Column::new("AFTER FAILURES", |it: &Recipients| optional(it.notify.after_failures)).minor(2),
        Column::new("TO", channels).prose(),
    ],
    name: |it| whose(it.namespace.as_deref()),
};

static RESULTS: TableSpec<NotifyTestResult> = TableSpec {
    plural: "notification channels",
    columns: &[
        Column::new("CHANNEL", |result: &NotifyTestResult| shown(&result.channel)),
        Column::new("RECIPIENT", |result: &NotifyTestResult| shown(&result.recipient)),
        Column::new("RESULT", |result: &NotifyTestResult| {
            result.error.as_ref().map_or("accepted".into(), shown)
        })
        .prose(),
    ],
    name: |result| shown(&result.recipient),
};

pub(super) async fn run(args: RemoteArgs<NotifyCommand>, io: &mut Io<'_>) -> Result<(), CliError> {
    let client = connect(&args.connect)?;
    let format = args.output.format;
    match args.command {
        NotifyCommand::Test(test_args) => test(&client, &test_args, format, io).await,
        NotifyCommand::Ls => {
            print_list(&client, ApiRequest::get(path_of(None)), None, &RECIPIENTS, format, io).await
        }
        NotifyCommand::Put(put_args) => put(&client, &put_args, format, io).await,
        NotifyCommand::Rm { namespace } => {
            client.send(&ApiRequest::delete(path_of(namespace.as_deref()))).await?;
            let done = json!({ "namespace": namespace, "deleted": true });
            let name = whose(namespace.as_deref());
            print_one(io, format, &done, &name, |io, _| {
                Ok(writeln!(io.out, "removed the notification channels of {name}")?)
            })
        }
    }
}

fn path_of(namespace: Option<&str>) -> String {
    format!("/v1/recipients{}", namespace.map(|name| format!("/{name}")).unwrap_or_default())
}

async fn put(client: &Client, args: &NotifyPutArgs, format: Format, io: &mut Io<'_>) -> Result<(), CliError> {
    let namespace = args.namespace.as_deref();
    let file = args.file.as_ref().map(|file| read_object(io, file)).transpose()?;
    let is_replaced = |item: &Value| item["source"] == "api" && item["namespace"].as_str() == namespace;
    let (before, after) = retry_on_conflict(async || {
        let before = changes::find_current(client, &path_of(None), is_replaced).await?;
        let kept =
            (!args.replace && !before.is_null()).then(|| read_as::<Recipients>(&before)).transpose()?;
        let body = file.clone().unwrap_or_else(|| added(args, kept.map(|it| it.notify).unwrap_or_default()));
        let request = ApiRequest::put(path_of(namespace), body).precondition(unchanged(etag_of(&before)));
        Ok((before, client.send(&request).await?.body))
    })
    .await?;
    let name = whose(namespace);
    changes::print_replaced(io, &name, &before, &after, settable_fields(Kind::Notify));
    print_typed(io, format, &after, &name, |io, now| {
        Ok(writeln!(io.out, "notification channels of {name}: {}", channels(&now))?)
    })
}

/// Returns the present channels and settings with those of the flags. Only `email` has several values.
fn added(args: &NotifyPutArgs, mut notify: Notify) -> Value {
    let given = |flag: &Option<String>| flag.clone().filter(|value| value != NONE);
    for address in &args.email {
        if address == NONE {
            notify.email.clear();
        } else if !notify.email.contains(address) {
            notify.email.push(address.clone());
        }
    }
    let (old_url, old_secret) = (notify.webhook.clone(), notify.secrets.get("webhook").cloned());
    for (channel, address, new_address, new_secret) in [
        ("slack", &mut notify.slack, &None, &args.slack_secret),
        ("pagerduty", &mut notify.pagerduty, &None, &args.pagerduty_secret),
        ("webhook", &mut notify.webhook, &args.webhook, &args.webhook_secret),
    ] {
        if new_address.is_some() || new_secret.is_some() {
            *address = given(new_address);
            notify.secrets.remove(channel);
            notify.secrets.extend(given(new_secret).map(|secret| (channel.to_owned(), secret)));
        }
    }
    // The credentials of one receiver must not go to the next.
    if (&notify.webhook, notify.secrets.get("webhook")) != (&old_url, old_secret.as_ref()) {
        (notify.webhook_secret_ref, notify.webhook_secret_headers) = Default::default();
    }
    if args.webhook_signing_secret.is_some() {
        notify.webhook_secret_ref = given(&args.webhook_signing_secret);
    }
    for (header, secret) in &args.webhook_secret_header {
        notify.webhook_secret_headers.insert(header.to_ascii_lowercase(), secret.clone());
    }
    notify.webhook_secret_headers.retain(|_, secret| secret != NONE);
    notify.on = args.on.clone().or(notify.on);
    notify.after_failures = args.after_failures.or(notify.after_failures);
    notify.weekly_report = args.weekly_report.unwrap_or(notify.weekly_report);
    json!(notify)
}

fn whose(namespace: Option<&str>) -> String {
    shown(&namespace.unwrap_or("(cluster)"))
}

/// Lists the addresses and channels, without URLs and keys.
fn channels(Recipients { notify, .. }: &Recipients) -> String {
    let channels = [("slack", &notify.slack), ("pagerduty", &notify.pagerduty), ("webhook", &notify.webhook)];
    let channels = channels.into_iter().filter_map(|(channel, address)| match notify.secrets.get(channel) {
        Some(secret) => Some(format!("{channel} (secret {})", shown(secret))),
        None => address.as_ref().map(|_| channel.to_owned()),
    });
    let email = (!notify.email.is_empty()).then(|| joined(&notify.email, ""));
    let all: Vec<String> = email.into_iter().chain(channels).collect();
    match (all.join(", "), notify.weekly_report) {
        (all, false) if all.is_empty() => "nobody".to_owned(),
        (all, true) if all.is_empty() => "a weekly report to the channels of the configuration".to_owned(),
        (all, true) => format!("{all}, with a weekly report"),
        (all, false) => all,
    }
}

async fn test(
    client: &Client,
    args: &NotifyTestArgs,
    format: Format,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let body = without_nulls(
        json!({ "schedule": args.name.as_ref().map(ScheduleName::as_str), "namespace": args.namespace }),
    );
    let response = client.send(&ApiRequest::post("/v1/notify/test", body)).await?.body;
    let results = read_as::<NotifyTestResponse>(&response)?.items;
    if matches!(format, Format::Json | Format::Yaml) {
        print_one(io, format, &response, "", |_, _| Ok(()))?;
    } else if !results.is_empty() {
        RESULTS.print(io, format, list_in(&response, "items"))?;
    }
    if results.is_empty() {
        let hint = "set notify in the schedule, or run `campanile notify put`";
        return Err(CliError::failed("there are no notification channels", hint));
    }
    match results.iter().all(|result| result.error.is_none()) {
        true => Ok(()),
        false => Err(CliError::AlreadyReported(ExitStatus::Failed)),
    }
}
