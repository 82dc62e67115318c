//! Tests contexts and sign-ins with the real process, against scripted nodes. The tests of the dashboard have a real issuer.

use std::fs;
use std::process::{Command, Stdio};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cli_support::{Node, ScriptedResponse, complete, dead_url, json_response, problem};

/// The home directory of a user.
struct Home(TempDir);

impl Home {
    fn new() -> Self {
        let home = TempDir::new().unwrap();
        for name in ["a", "b"] {
            fs::write(home.path().join(name), format!("token-{name}")).unwrap();
        }
        Self(home)
    }

    /// Runs a line such as `VARIABLE=value command --flag`. Returns the exit code and all output.
    fn run(&self, line: &str) -> (i32, String) {
        let (variables, args): (Vec<_>, Vec<_>) = line.split(' ').partition(|word| word.contains('='));
        let mut command = Command::new(env!("CARGO_BIN_EXE_campanile"));
        command.env_clear().env("HOME", self.0.path()).current_dir(self.0.path()).stdin(Stdio::null());
        let output = command
            .envs(variables.iter().filter_map(|pair| pair.split_once('=')))
            .args(args)
            .output()
            .unwrap();
        (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
    }

    #[track_caller]
    fn expect(&self, line: &str, code: i32, text: &str) {
        let (found, output) = self.run(line);
        assert!(found == code && output.contains(text), "{line}: exit code {found}: {output}");
    }

    fn file(&self, name: &str) -> std::path::PathBuf {
        self.0.path().join(".config/campanile").join(name)
    }
}

/// Returns a node whose users are named after it and their token. It accepts each sign-in, and responds to a refresh
/// with `refresh`.
fn node(name: &'static str, refresh: fn() -> ScriptedResponse) -> Node {
    Node::start(move |request| match request.path.as_str() {
        "/v1/session/device" => json_response(
            200,
            json!({"device_code": "d", "user_code": "ABCD", "verification_uri": "https://login.example.com/device",
                "expires_in": 60, "interval": 1}),
        ),
        "/v1/session/device/token" => {
            json_response(200, json!({"credentials": credentials("first"), "slow_down": false}))
        }
        "/v1/session/refresh" => refresh(),
        "/v1/session/revoke" => json_response(200, json!({})),
        "/v1/whoami" => {
            let token = request.header("authorization").unwrap_or("Bearer none".into());
            json_response(200, complete("Whoami", json!({"principal": format!("{name}:{}", &token[7..])})))
        }
        _ => problem(401, "unauthenticated", "it has expired"),
    })
}

fn credentials(token: &str) -> Value {
    let user = json!({"principal": "oidc:ada", "scopes": [], "namespaces": [], "node": 1});
    json!({"token": token, "expires_in": 600, "refresh_token": format!("after-{token}"), "user": user})
}

fn ended() -> ScriptedResponse {
    problem(401, "unauthenticated", "the OIDC issuer has refused")
}

#[test]
fn flags_and_variables_win_over_a_context_whose_token_goes_only_to_its_nodes() {
    let (home, one, two) = (Home::new(), node("one", ended), node("two", ended));
    let (first, second) = (one.url(), two.url());
    home.expect(&format!("context put one --endpoint {},{first} --token-file a", dead_url()), 0, "created");
    home.expect(&format!("context put two --endpoint {second}"), 0, "created");
    home.expect("context current", 3, "no context is current");
    home.expect("context use one", 0, "one");
    for (line, user) in [
        ("whoami".to_owned(), "one:token-a"),
        ("CAMPANILE_CONTEXT= whoami".into(), "one:token-a"),
        ("whoami --context two".into(), "two:none"),
        ("CAMPANILE_CONTEXT=two whoami".into(), "two:none"),
        ("CAMPANILE_CONTEXT=two whoami --context one".into(), "one:token-a"),
        ("whoami --token-file b".into(), "one:token-b"),
        ("CAMPANILE_TOKEN_FILE=b whoami".into(), "one:token-b"),
        (format!("whoami --endpoint {}", one.address), "one:token-a"),
        (format!("whoami --endpoint {second}"), "two:none"),
        (format!("whoami --endpoint {second},{first}"), "two:none"),
        (format!("CAMPANILE_ENDPOINT={second} CAMPANILE_CONTEXT=one whoami"), "two:none"),
    ] {
        assert_eq!(home.run(&format!("{line} -o name")), (0, format!("{user}\n")), "{line}");
    }
    // The flags of a command with subcommands can stand on both levels.
    for line in [
        "schedule --context two ls",
        "schedule ls --context two",
        &format!("schedule ls --endpoint {second}"),
    ] {
        let before = two.requests().len();
        home.expect(line, 5, "campanile login");
        assert_eq!(two.requests().len(), before + 1, "{line}");
    }
    home.expect(
        &format!("CAMPANILE_ENDPOINT={second} whoami --context one"),
        2,
        "not an endpoint of the context one",
    );

    // A worker takes nothing from the current context.
    home.expect(&format!("worker --endpoint {first} --spool spool -- true"), 5, "it has expired");
    assert_eq!(one.requests().last().unwrap().header("authorization"), None);
    home.expect("worker --context one --spool spool -- true", 5, "it has expired");
    assert_eq!(one.requests().last().unwrap().header("authorization").unwrap(), "Bearer token-a");

    home.expect("context rm one", 0, "deleted");
    home.expect("context current", 3, "no context is current");
    assert_eq!(home.run("context ls -o name"), (0, "two\n".into()));
}

#[test]
fn the_source_of_unreachable_endpoints_is_named() {
    let (home, dead) = (Home::new(), dead_url());
    home.expect(&format!("context put old --endpoint {dead}"), 0, "created");
    home.expect("context use old", 0, "old");
    home.expect("schedule ls", 6, "come from the context old");
    home.expect(&format!("CAMPANILE_ENDPOINT={dead} status"), 6, "come from the variable CAMPANILE_ENDPOINT");
    home.expect(&format!("schedule --endpoint {dead} ls"), 6, "check that --endpoint has");
}

#[test]
fn invalid_input_changes_nothing() {
    let (home, dead) = (Home::new(), dead_url());
    let plain = Node::start(|_| problem(409, "conflict", "has no sign-in"));
    home.expect(&format!("context put one --endpoint {dead} --token-file a"), 0, "created");
    let before = fs::read_to_string(home.file("contexts.toml")).unwrap();
    for (line, code, text) in [
        ("context put one --endpoint ftp://x".to_owned(), 2, "neither http nor https"),
        (format!("context put ../x --endpoint {dead}"), 2, "the name"),
        (format!("context put one --endpoint {dead} --token-file missing"), 2, "cannot read the token file"),
        (format!("context put one --endpoint {dead} --ca-file a"), 2, "no certificate"),
        ("context use other".into(), 3, "there is no context other"),
        ("context rm other".into(), 3, "there is no context other"),
        ("whoami --context other".into(), 3, "there is no context other"),
        ("logout".into(), 2, "no context is selected"),
        ("login --context one".into(), 2, "uses a token file"),
        (format!("login --context one --endpoint {}", plain.url()), 2, "not an endpoint of the context one"),
        (format!("login --context new --endpoint {dead}"), 6, "no node could be reached"),
        (format!("login --endpoint {}", plain.url()), 4, "has no sign-in"),
    ] {
        home.expect(&line, code, text);
        assert_eq!(fs::read_to_string(home.file("contexts.toml")).unwrap(), before, "{line}");
    }
    assert!(!home.file("sign-ins").exists());

    fs::write(home.file("contexts.toml"), "\ncurent = \"one\"").unwrap();
    home.expect("context unset", 2, "contexts.toml: line 2: unknown field `curent`");
    home.expect("whoami", 2, "contexts.toml: line 2");
    let one = node("one", ended);
    home.expect(&format!("whoami --endpoint {}", one.url()), 0, "one:none");
}

#[test]
fn a_renewal_goes_on_at_the_next_node_and_a_new_endpoint_ends_the_sign_in() {
    let down = node("one", || problem(503, "not_ready", "the issuer does not respond"));
    let (home, up, other) =
        (Home::new(), node("two", || json_response(200, credentials("second"))), node("x", ended));
    home.expect(
        &format!("login --context prod --endpoint {},{}", down.url(), up.url()),
        0,
        "signed in to prod as oidc:ada",
    );
    home.expect(&format!("schedule ls --endpoint {}", down.url()), 6, "the issuer does not respond");
    home.expect("whoami", 0, "one:first");
    home.expect("schedule ls", 5, "it has expired");
    home.expect("whoami", 0, "one:second");

    home.expect(&format!("context put prod --endpoint {}", up.url()), 0, "replaced");
    home.expect("whoami", 0, "two:second");
    home.expect(&format!("context put prod --endpoint {}", other.url()), 0, "signed out of prod");
    assert_eq!(down.requests().last().unwrap().body, json!({"refresh_token": "after-second"}));
    home.expect("whoami", 0, "x:none");
    assert!(!home.file("sign-ins/prod.json").exists());
}
