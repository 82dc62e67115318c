//! Tests the sections `[smtp]` and `[[notify]]` of the configuration.

use campanile_core::model::definition::NoticeKind;
use tempfile::TempDir;

use super::load_config;

const SMTP: &str = "[smtp]\nhost = \"mail.example.com\"\nfrom = \"campanile@example.com\"\n";

#[test]
fn recipients_can_come_from_files_and_are_not_printed() {
    let dir = TempDir::new().unwrap();
    let (url, password) = ("https://hooks.slack.com/services/T0/B0/secret", "a b");
    let (url_file, password_file) = (dir.path().join("slack"), dir.path().join("password"));
    std::fs::write(&url_file, format!("{url}\n")).unwrap();
    std::fs::write(&password_file, format!("{password}\n")).unwrap();
    let text = format!(
        "{SMTP}user = \"campanile\"\npassword_file = {password_file:?}\n\
         [[notify]]\nemail = [\"ops@example.com\"]\n\
         [[notify]]\nnamespace = \"billing\"\non = [\"late\"]\nslack_url_file = {url_file:?}\n"
    );
    let config = load_config(dir.path(), &text).unwrap().config;
    assert_eq!(config.smtp.password.as_ref().map(|password| password.expose()), Some(password));
    let billing = config.notify[1].settings().unwrap();
    assert_eq!((billing.slack.as_deref(), &*billing.on), (Some(url), [NoticeKind::Late].as_slice()));
    let printed = config.to_toml();
    assert!(!printed.contains(url) && !format!("{config:?}").contains(url), "{printed}");
    let printed = printed.replacen("data_dir = \"d\"\n", "", 1);
    assert_eq!(load_config(dir.path(), &printed).unwrap().config.notify[1].settings(), Ok(billing));
}

#[test]
fn invalid_recipients_are_reported_with_their_table() {
    let dir = TempDir::new().unwrap();
    for (text, expected) in [
        ("[smtp]\nhost = \"a\"\n", "smtp.from must be the address of the sender"),
        ("[smtp]\ntls = \"ssl\"\n", "node.toml:3: smtp.tls cannot be `ssl`"),
        (
            "[[notify]]\nemail = [\"root\"]\n",
            "notify for the cluster: email \"root\" is not an e-mail address",
        ),
        ("[[notify]]\non = [\"faild\"]\n", "notify for the cluster: on/0 \"faild\" is not a valid value"),
        ("[[notify]]\nemial = []\n", "notify unknown field `emial`"),
        ("[[notify]]\n[[notify]]\n", "notify has two tables for the cluster"),
    ] {
        let errors = load_config(dir.path(), text).unwrap_err();
        assert!(errors.iter().any(|error| error.contains(expected)), "{expected}: {errors:#?}");
    }
}

#[test]
fn files_with_recipients_that_all_users_can_read_cause_warnings() {
    use std::os::unix::fs::PermissionsExt;
    let dir = TempDir::new().unwrap();
    let (mut text, mut expected) = ("[[notify]]\n".to_owned(), Vec::new());
    for (key, secret) in [
        ("slack_url_file", "https://hooks.slack.com/services/T0/B0/secret"),
        ("pagerduty_key_file", "0123456789abcdef0123456789abcdef"),
    ] {
        let file = dir.path().join(key);
        std::fs::write(&file, secret).unwrap();
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o644)).unwrap();
        text += &format!("{key} = {file:?}\n");
        let shown = file.display();
        expected.push(format!("{shown} can be read by every user of this machine; run: chmod 600 {shown}"));
    }
    assert_eq!(load_config(dir.path(), &text).unwrap().warnings, expected);
}

#[test]
fn addresses_without_a_mail_server_cause_a_warning() {
    let dir = TempDir::new().unwrap();
    let recipients = "[[notify]]\nemail = [\"ops@example.com\"]\n";
    let is_warned = |text: &str| {
        let warnings = load_config(dir.path(), text).unwrap().warnings;
        warnings.iter().any(|warning| warning.contains("no e-mail is sent"))
    };
    assert!(is_warned(recipients) && !is_warned(&format!("{SMTP}{recipients}")));
}
