//! Tests a node with `secrets.key_file`: its backup does not contain a secret, but the secret signs webhooks. Uses the real
//! binary.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use campanile_api::sign::{SignatureHeaders, SigningKey, verify};
use campanile_testkit::ports::free_port;
use campanile_testkit::receiver::Receiver;
use campanile_testkit::wait::{TIMEOUT, blocking::wait_for};
use serde_json::json;
use tempfile::TempDir;

use crate::serve_support::{Running, config, send};

const KEY: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";
const SECRET: &str = "whsec_HxAeHRwbGhkYFxYVFBMSERAPDg0MCwoJCAcGBQQDAgE=";

#[test]
fn a_backup_has_the_secret_only_in_encrypted_form_and_webhooks_are_signed_with_it() {
    let dir = TempDir::new().unwrap();
    let api = free_port();
    let path = config(dir.path(), &dir.path().join("data"), api, free_port());
    let keys = dir.path().join("secrets.key");
    fs::write(&keys, KEY).unwrap();
    let sections = format!("[secrets]\nkey_file = {keys:?}\n[egress]\nallow = [\"127.0.0.0/8\"]\n");
    fs::write(&path, fs::read_to_string(&path).unwrap() + &sections).unwrap();
    let _node = Running::start(&path, api);

    let put = send(api, "PUT", "/v1/secrets/hook", &json!({"secret": SECRET}).to_string());
    assert!(put.contains("\"created_at\""), "{put}");
    let again = send(api, "PUT", "/v1/secrets/hook", &json!({"secret": SECRET}).to_string());
    assert_eq!(put, again, "the same text changes nothing");

    let receiver = Receiver::start(|_| ());
    let url = format!("{}/run", receiver.url());
    let schedule = json!({
        "specs": [{"cron": "0 0 1 1 *"}],
        "target": {"webhook": {"url": url, "secret_ref": "hook"}},
    });
    let created = send(api, "PUT", "/v1/schedules/a/b", &schedule.to_string());
    assert!(created.contains("\"revision\""), "{created}");
    send(api, "POST", "/v1/schedules/a/b/trigger", "{}");
    let request = wait_for("the webhook", TIMEOUT, || receiver.requests().into_iter().next());
    let signed = SignatureHeaders {
        id: request.header_text("webhook-id"),
        timestamp: request.header_text("webhook-timestamp"),
        signature: request.header_text("webhook-signature"),
    };
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs().cast_signed();
    let key = SigningKey::parse(SECRET).unwrap();
    assert_eq!(verify([&key], signed, request.text.as_bytes(), now, Duration::from_secs(300)), Ok(()));

    let mut stream = TcpStream::connect(("127.0.0.1", api)).unwrap();
    stream.write_all(b"GET /v1/backup HTTP/1.0\r\nhost: localhost\r\n\r\n").unwrap();
    let mut backup = Vec::new();
    stream.read_to_end(&mut backup).unwrap();
    let contains = |text: &str| backup.windows(text.len()).any(|window| window == text.as_bytes());
    assert!(contains("enc1:") && !contains(SECRET.trim_start_matches("whsec_")));
}
