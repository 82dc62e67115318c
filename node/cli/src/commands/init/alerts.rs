//! The flags of `campanile init` that set up alerts, and the settings that they become.

use std::path::{Path, PathBuf};

use campanile_api::notify::is_address;
use clap::Args;
use toml::{Table, Value};

use super::read;
use crate::terminal::error::CliError;

const SMTP_PASSWORD: &str = "smtp-password";
const SLACK_URL: &str = "slack-url";
/// The files with credentials, which each node gets if they exist.
pub(super) const FILES: [&str; 2] = [SMTP_PASSWORD, SLACK_URL];

/// The mail server and the first notification channel.
#[derive(Debug, Args)]
#[group(conflicts_with = "add")]
pub(super) struct AlertArgs {
    /// Email address that gets the alerts of the cluster (repeatable)
    #[arg(long, value_name = "ADDRESS", value_parser = address, requires = "smtp_host")]
    email: Vec<String>,
    /// File with the URL of a chat that gets them: Slack, Mattermost, Microsoft Teams, Discord, Telegram, Google Chat or ntfy
    #[arg(long, value_name = "FILE")]
    slack_url_file: Option<PathBuf>,
    /// Host name of the mail server
    #[arg(long, value_name = "HOST", value_parser = super::cert::host, requires = "smtp_from")]
    smtp_host: Option<String>,
    /// Port of the mail server [default: the usual one for --smtp-tls]
    #[arg(long, value_name = "PORT", requires = "smtp_host")]
    smtp_port: Option<u16>,
    /// Encryption of the connection to the mail server [default: starttls]
    #[arg(long, value_name = "MODE", value_parser = ["starttls", "tls", "none"], requires = "smtp_host")]
    smtp_tls: Option<String>,
    /// Email address from which alerts are sent
    #[arg(long, value_name = "ADDRESS", value_parser = address, requires = "smtp_host")]
    smtp_from: Option<String>,
    /// User name at the mail server
    #[arg(long, value_name = "NAME", requires_all = ["smtp_host", "smtp_password_file"])]
    smtp_user: Option<String>,
    /// File with the password of that user
    #[arg(long, value_name = "FILE", requires = "smtp_user")]
    smtp_password_file: Option<PathBuf>,
}

impl AlertArgs {
    /// Returns the name and the content of each file that the settings refer to.
    pub(super) fn read_files(&self) -> Result<Vec<(&'static str, String)>, CliError> {
        let given = [(SMTP_PASSWORD, &self.smtp_password_file), (SLACK_URL, &self.slack_url_file)];
        given
            .into_iter()
            .filter_map(|(name, path)| Some(read(path.as_ref()?).map(|text| (name, text))))
            .collect()
    }

    /// Returns `[smtp]` and `[[notify]]`, for files that are installed in a directory.
    pub(super) fn settings(&self, install_dir: &Path) -> Table {
        let installed = |name: &str| Value::from(install_dir.join(name).display().to_string());
        let smtp = table([
            ("host", self.smtp_host.clone().map(Value::from)),
            ("port", self.smtp_port.map(i64::from).map(Value::from)),
            ("tls", self.smtp_tls.clone().map(Value::from)),
            ("from", self.smtp_from.clone().map(Value::from)),
            ("user", self.smtp_user.clone().map(Value::from)),
            ("password_file", self.smtp_password_file.as_ref().map(|_| installed(SMTP_PASSWORD))),
        ]);
        let channel = table([
            ("email", (!self.email.is_empty()).then(|| self.email.clone().into())),
            ("slack_url_file", self.slack_url_file.as_ref().map(|_| installed(SLACK_URL))),
        ]);
        table([("smtp", smtp.map(Value::from)), ("notify", channel.map(|it| vec![it].into()))])
            .unwrap_or_default()
    }
}

/// Returns the settings for alerts in the configuration of a node.
pub(super) fn settings_in(config: &Table) -> Table {
    table(["smtp", "notify"].map(|key| (key, config.get(key).cloned()))).unwrap_or_default()
}

/// Returns a table with the values that exist, if there are any.
fn table<const N: usize>(values: [(&str, Option<Value>); N]) -> Option<Table> {
    let table: Table = values.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect();
    (!table.is_empty()).then_some(table)
}

fn address(text: &str) -> Result<String, String> {
    if is_address(text) {
        Ok(text.to_owned())
    } else {
        Err("write an address such as ops@example.com".to_owned())
    }
}
