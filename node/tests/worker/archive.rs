//! Tests `--output-archive`, with a directory and with a server that has the API of S3.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::{Value, json};

use super::fake::{Queue, command};
use super::node::Node;
use super::process::{Process, lines, worker};
use crate::cli_support::{Node as Service, ScriptedResponse};

/// The name of the first attempt of the simulated queue.
const FIRST: &str = "ns/name/2026-12-01T01-30-00Z-frg_1-attempt2.log";
/// Writes more than the cluster keeps, without a newline at the end.
const LONG: &str = "head -c 200000 /dev/zero | tr '\\0' x";

fn archive(directory: &Path) -> [&str; 2] {
    ["--output-archive", directory.to_str().unwrap()]
}

#[test]
fn a_directory_has_the_output_while_the_command_runs() {
    let folder = tempfile::tempdir().unwrap();
    let (kept, go_on) = (folder.path().join("kept"), folder.path().join("go-on"));
    let queue = Queue::default();
    let wait = format!("while [ ! -e {} ]; do sleep 0.01; done", go_on.display());
    queue.push_fields(command(&format!("echo first >&2; {wait}; echo second; {LONG}")));
    queue.push_fields(command("true"));
    let node = Node::start(&queue);
    let process = Process::start(worker(&[&node], &archive(&kept), &[]));
    let file = kept.join(FIRST);
    assert_eq!(lines(&file, 1), ["first"]);
    std::fs::write(&go_on, "").unwrap();
    let leases = queue.settled(2);
    let ended = process.stopped();
    assert_eq!(ended.code, Some(0), "{}", ended.err);
    let text = std::fs::read_to_string(&file).unwrap();
    assert_eq!(text, format!("first\nsecond\n{}", "x".repeat(200_000)));
    let location = format!("\n[whole output: {}]\n", file.display());
    assert!(leases[0].output().ends_with(&location), "{}", leases[0].output());
    let mode = std::fs::metadata(&file).unwrap().permissions().mode();
    assert_eq!(mode & 0o777 & !0o640, 0, "{mode:o}");
    // The second command has no output.
    assert_eq!(std::fs::read_dir(file.parent().unwrap()).unwrap().count(), 1);
}

#[test]
fn an_archive_that_cannot_be_written_does_not_change_the_result() {
    let folder = tempfile::tempdir().unwrap();
    // A file with the name of the namespace.
    std::fs::write(folder.path().join("ns"), "").unwrap();
    let queue = Queue::default();
    queue.push_fields(command(&format!("{LONG}; echo; echo end")));
    let node = Node::start(&queue);
    let process = Process::start(worker(&[&node], &archive(folder.path()), &[]));
    let lease = queue.settled(1).remove(0);
    let ended = process.stopped();
    assert_eq!(lease.result().0, "succeeded");
    assert!(lease.output().ends_with("\nend\n"), "{}", lease.output());
    assert_eq!(ended.err.matches("the whole output is not archived").count(), 1, "{}", ended.err);
}

#[test]
fn a_bucket_without_credentials_is_an_error_before_work_is_leased() {
    let queue = Queue::with([Value::Null]);
    let node = Node::start(&queue);
    let mut line = worker(&[&node], &["--output-archive", "s3://logs"], &[]);
    line.env_clear();
    let ended = Process::start(line).ended();
    assert!(ended.code == Some(2) && ended.err.contains("AWS_ACCESS_KEY_ID"), "{ended:?}");
    assert!(queue.change(|state| state.polls.is_empty()));
}

/// Starts a bucket that answers its first upload with a timeout, and the services for temporary credentials. `deploy/tests`
/// has a real bucket.
fn amazon() -> Service {
    const END: &str = "2100-01-01T00:00:00Z";
    let is_first = AtomicBool::new(true);
    Service::start(move |request| {
        let has = |name: &str, value: &str| request.header(name).as_deref() == Some(value);
        let keys = |key: &str| {
            json!({"AccessKeyId": key, "SecretAccessKey": "s", "Token": "t", "Expiration": END, "Code": "Success"}).to_string()
        };
        let (status, body) = match request.path.as_str() {
            "/sts/" if request.text.contains("&WebIdentityToken=from-file&") => (
                200,
                format!(
                    "<Response><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>web</AccessKeyId>\
                 <SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken><Expiration>{END}</Expiration>\
                 </Credentials></AssumeRoleWithWebIdentityResult></Response>"
                ),
            ),
            "/pod" if has("authorization", "from-file") => (200, keys("pod")),
            "/latest/api/token" => (200, "session".into()),
            "/latest/meta-data/iam/security-credentials/" => (200, "role".into()),
            "/latest/meta-data/iam/security-credentials/role"
                if has("x-aws-ec2-metadata-token", "session") =>
            {
                (200, keys("ec2"))
            }
            _ if is_first.swap(false, Ordering::Relaxed) => {
                (400, "<Error><Code>RequestTimeout</Code></Error>".into())
            }
            _ => (200, String::new()),
        };
        ScriptedResponse { status, headers: Vec::new(), body }
    })
}

#[test]
fn a_bucket_gets_the_output_with_each_kind_of_credentials_also_after_a_failed_upload() {
    let token = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&token, "from-file\n").unwrap();
    for (key, variables) in [
        (
            "own",
            "CAMPANILE_ARCHIVE_ACCESS_KEY_ID=own CAMPANILE_ARCHIVE_SECRET_ACCESS_KEY=s AWS_ACCESS_KEY_ID=job AWS_SECRET_ACCESS_KEY=s",
        ),
        ("web", "AWS_ROLE_ARN=role AWS_WEB_IDENTITY_TOKEN_FILE={token} AWS_ENDPOINT_URL_STS={url}/sts"),
        (
            "pod",
            "AWS_CONTAINER_CREDENTIALS_FULL_URI={url}/pod AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE={token}",
        ),
        ("ec2", "CAMPANILE_ARCHIVE_INSTANCE_ROLE=true AWS_EC2_METADATA_SERVICE_ENDPOINT={url}"),
    ] {
        let (amazon, queue) = (amazon(), Queue::default());
        queue.push_fields(command("echo \"[$CAMPANILE_ARCHIVE_ENDPOINT_URL]\""));
        let node = Node::start(&queue);
        let mut line = worker(&[&node], &["--output-archive", "s3://logs/jobs/"], &[]);
        let variables = format!(
            "{variables} CAMPANILE_ARCHIVE_ENDPOINT_URL={{url}}/v1/s3 AWS_DEFAULT_REGION=here PATH=/usr/bin:/bin"
        );
        let variables =
            variables.replace("{url}", &amazon.url()).replace("{token}", token.path().to_str().unwrap());
        line.env_clear().envs(variables.split(' ').filter_map(|variable| variable.split_once('=')));
        let process = Process::start(line);
        let lease = queue.settled(1).remove(0);
        let ended = process.stopped();
        assert_eq!(lease.output(), "[]\n", "{key}: {}", ended.err);
        let uploads: Vec<_> =
            amazon.requests().into_iter().filter(|request| request.path.contains("logs")).collect();
        assert_eq!(uploads.len(), 2);
        for upload in uploads {
            assert_eq!((&upload.path, upload.text.as_str()), (&format!("/v1/s3/logs/jobs/{FIRST}"), "[]\n"));
            assert_eq!(upload.header("content-md5").as_deref(), Some("WOBJTFHTDrNJT3yRmJhruQ=="));
            assert!(
                upload.query.contains(&format!("Credential={key}%2F")) && upload.query.contains("%2Fhere%2F"),
                "{}",
                upload.query
            );
        }
    }
}

#[test]
fn the_endpoint_of_a_service_wins_over_the_general_one() {
    let token = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&token, "from-file").unwrap();
    for endpoints in [
        "AWS_ENDPOINT_URL={url}/sts AWS_ENDPOINT_URL_S3={url}/s3",
        "AWS_ENDPOINT_URL_STS={url}/sts AWS_ENDPOINT_URL_S3={url}/s3",
        "AWS_ENDPOINT_URL_STS={url}/sts AWS_ENDPOINT_URL_S3={url}/of-jobs CAMPANILE_ARCHIVE_ENDPOINT_URL={url}/s3",
    ] {
        let (amazon, queue) = (amazon(), Queue::default());
        queue.push_fields(command("echo done"));
        let node = Node::start(&queue);
        let mut line = worker(&[&node], &["--output-archive", "s3://logs/"], &[]);
        // With the proxy, a request to the default endpoint stays on this machine.
        let variables = format!("{endpoints} HTTPS_PROXY={{url}} AWS_ROLE_ARN=role PATH=/usr/bin:/bin");
        let variables = variables.replace("{url}", &amazon.url());
        line.env_clear().envs(variables.split(' ').filter_map(|variable| variable.split_once('=')));
        line.env("AWS_WEB_IDENTITY_TOKEN_FILE", token.path());
        let process = Process::start(line);
        queue.settled(1);
        process.stopped();
        let mut paths: Vec<_> = amazon.requests().into_iter().map(|request| request.path).collect();
        paths.sort();
        paths.dedup();
        assert_eq!(paths, [format!("/s3/logs/{FIRST}"), "/sts/".to_owned()], "{endpoints}");
    }
}
