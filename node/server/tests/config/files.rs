//! Tests the configuration: its keys, the text of each error, and that secrets are never shown.

use std::fs;
use std::path::PathBuf;

use campanile_server::config::{Config, ConfigErrors, LoadedConfig, ServeArgs, load_from};
use campanile_server::egress::EgressRules;
use tempfile::TempDir;

struct TestDir {
    dir: TempDir,
}

impl TestDir {
    fn new() -> Self {
        Self { dir: TempDir::new().unwrap() }
    }

    fn file(&self, text: &str) -> PathBuf {
        self.named("node.toml", text)
    }

    fn named(&self, name: &str, text: &str) -> PathBuf {
        let path = self.dir.path().join(name);
        fs::write(&path, text).unwrap();
        path
    }

    /// Returns the errors for a file, without the path of its directory.
    fn errors(&self, text: &str, environment: &[(&str, &str)]) -> Vec<String> {
        let environment =
            environment.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let ConfigErrors(errors) = load_from(environment, &serve(self.file(text))).map(|_| ()).unwrap_err();
        let dir = format!("{}/", self.dir.path().display());
        errors.into_iter().map(|error| error.replace(&dir, "")).collect()
    }

    fn load(&self, text: &str) -> Config {
        self.loaded(text).config
    }

    fn loaded(&self, text: &str) -> LoadedConfig {
        load_from(Vec::new(), &serve(self.file(text))).unwrap()
    }
}

fn serve(file: PathBuf) -> ServeArgs {
    ServeArgs { config: Some(file), ..ServeArgs::default() }
}

/// Returns a valid file with one more line.
fn with(line: &str) -> String {
    format!("data_dir = \"d\"\n{line}\n")
}

#[test]
fn every_error_is_one_line_with_its_position_and_a_fix() {
    let dir = TestDir::new();
    for (text, expected) in [
        ("", "data_dir is missing; write data_dir = \"/var/lib/campanile\""),
        ("data_dir = d", "node.toml:1: invalid TOML: "),
        (&with("dat_dir = \"x\""), "node.toml:2: unknown key dat_dir; did you mean \"data_dir\"?"),
        (
            &with("listen = \"127.0.0.1:1\""),
            "node.toml:2: unknown key listen; did you mean \"listen\" in [api]?",
        ),
        (&with("[apii]\nlisten = \"127.0.0.1:1\""), "node.toml:2: unknown key apii; did you mean \"api\"?"),
        (
            &with("[api]\nbind_to = \"127.0.0.1:1\""),
            "node.toml:3: unknown key api.bind_to; use one of: advertise, cert_file, client_ca_file, key_file, listen, \
             public_url, rate_limit, token_file",
        ),
        (
            &with("[api]\nlisen = \"127.0.0.1:1\""),
            "node.toml:3: unknown key api.lisen; did you mean \"listen\"?",
        ),
        (
            &with("[raft]\nper_host = 3"),
            "node.toml:3: unknown key raft.per_host; did you mean \"per_host\" in [dispatch]?",
        ),
        (&with("[api]\nlisten = 7700"), "node.toml:3: api.listen must be a string in quotes"),
        (
            &with("[api]\nlisten = \"7700\""),
            "node.toml:3: api.listen \"7700\" is not an address; write host:port, such as \"127.0.0.1:7700\" or \"[::1]:7700\"",
        ),
        (
            &with("[api]\nlisten = \"127.0.0.1:70000\""),
            "node.toml:3: api.listen \"127.0.0.1:70000\" is not an address",
        ),
        (
            &with("[api]\nadvertise = \"node1:7700\""),
            "node.toml:3: api.advertise \"node1:7700\" is not the URL of a node; write it like \"http://node1.example:7700\"",
        ),
        (
            &with("[api]\nlisten = \"0.0.0.0:7700\"\nadvertise = \"http://n:7700\""),
            "node.toml:3: api.listen 0.0.0.0:7700 would be open to everyone; set api.token_file, or listen on 127.0.0.1",
        ),
        (
            &with("[peer]\nlisten = \"10.0.0.1:7701\""),
            "node.toml:3: peer.listen 10.0.0.1:7701 would accept every machine as a node; set cert_file, key_file and \
             ca_file in [tls], or listen on 127.0.0.1",
        ),
        (
            &with("[peer]\nlisten = \"127.0.0.1:7700\""),
            "node.toml:3: peer.listen 127.0.0.1:7700 is already used by api.listen; choose another port",
        ),
        (
            &with("[api]\ntoken_file = \"/nowhere/token\""),
            "node.toml:3: api.token_file /nowhere/token cannot be read (No such file or directory (os error 2)); make it readable for this user",
        ),
        (
            &with("[cluster]\npeers = [\"a:1\", \"b:1\"]"),
            "node.toml:3: cluster.peers does not contain this node's peer.advertise 127.0.0.1:7701 (it contains a:1, b:1); add it",
        ),
        (
            &with("[cluster]\npeers = [\"127.0.0.1:7701\", \"127.0.0.1:7701\"]"),
            "node.toml:3: cluster.peers contains a node twice; list each node once",
        ),
        (
            &with("[cluster]\nname = \"a b\""),
            "node.toml:3: cluster.name may contain up to 64 characters: letters, digits, '.', '_' and '-'",
        ),
        (
            &with("[cluster]\nfailover_grace = 30"),
            "node.toml:3: cluster.failover_grace 30 is not a duration; write it like \"50ms\", \"30s\" or \"1m30s\"",
        ),
        (
            &with("[cluster]\nmax_clock_ahead = \"10ms\""),
            "node.toml:3: cluster.max_clock_ahead must be between 100ms and 5m; schedules can run early by this much",
        ),
        (&with("[cluster]\nmax_clock_jump = \"1h\""), "node.toml:3: cluster.max_clock_jump would stop a "),
        (
            &with("[raft]\nheartbeat = \"100ms\""),
            "raft.election_min 150ms lets one late heartbeat start an election; write at least twice raft.heartbeat (200ms)",
        ),
        (
            &with("[raft]\nelection_max = \"150ms\""),
            "node.toml:3: raft.election_max 150ms would let all nodes start elections at the same time; write more than raft.election_min (150ms)",
        ),
        (
            &with("[raft]\nsnapshot_bytes = \"64MB\""),
            "node.toml:3: raft.snapshot_bytes \"64MB\" is not a size; write it like \"64MiB\" (B, KiB, MiB, GiB)",
        ),
        (
            &with("[raft]\nsnapshot_entries = \"many\""),
            "node.toml:3: raft.snapshot_entries must be a whole number, 0 or more",
        ),
        (
            &with("[watchdog]\ndisk_step_down = \"500ms\""),
            "node.toml:3: watchdog.disk_step_down 500ms is too short for a busy disk; write at least \"1s\", or \"0s\" to disable it",
        ),
        (
            &with("[watchdog]\ndisk_step_down = \"30s\""),
            "watchdog.disk_stop 30s leaves no time to transfer the leadership; write more than watchdog.disk_step_down (30s), or \"0s\" to disable it",
        ),
        (
            &with("[watchdog]\nquorum_leases = 5"),
            "node.toml:3: watchdog.quorum_leases 5 is shorter than an election; write at least 6, or 0 to disable it",
        ),
        (&with("[ledger]\nretention = \"1h\""), "node.toml:3: ledger.retention must be between 8h and 3653d"),
        (
            &with("[ledger]\nmax_bytes = \"64MiB\""),
            "node.toml:3: ledger.max_bytes is too small, because whole files of the ledger are deleted; write at least \"256MiB\"",
        ),
        (&with("[output]\nmax_size = \"1MiB\""), "node.toml:3: output.max_size is too small for the "),
        (&with("[output]\nmax_age = \"1m\""), "node.toml:3: output.max_age must be between 1h and 3653d"),
        (
            &with("[dispatch]\nmax_in_flight = 0"),
            "node.toml:3: dispatch.max_in_flight must be between 1 and 4096",
        ),
        (
            &with("[egress]\nallow = [\"jobs.internal\", \"10.1.2.3/8\"]"),
            "node.toml:3: egress.allow \"10.1.2.3/8\" has bits beyond its mask; write \"10.0.0.0/8\"",
        ),
        (&with("[egress]\ndeny = 10"), "node.toml:3: egress.deny must be a list of strings in quotes"),
        (
            &with("[egress]\nallow = [\"10.0.0.0/8\"]\ndeny = [\"10.0.0.0/8\"]"),
            "node.toml:3: egress.allow contains \"10.0.0.0/8\", which is also in egress.deny; deny wins, so remove one of them",
        ),
        (
            &with("[log]\nlevel = \"loud\""),
            "node.toml:3: log.level \"loud\" is not a filter (\"loud\" is not a level); write error, warn, info, debug or trace",
        ),
        (
            &with("[api]\ntoken_file = \"\""),
            "node.toml:3: api.token_file is empty; write a value, or leave the key out",
        ),
        (
            &with("[log]\nformat = \"xml\""),
            "node.toml:3: log.format cannot be `xml`, expected `text` or `json`",
        ),
    ] {
        let errors = dir.errors(text, &[]);
        let is_found = errors.iter().any(|found| found.starts_with(expected));
        assert!(is_found, "{text}\nexpected: {expected}\nfound: {errors:#?}");
        assert!(errors.iter().all(|found| !found.contains('\n')), "{errors:#?}");
    }
}

#[test]
fn all_errors_are_reported_at_once() {
    let errors = TestDir::new()
        .errors("[api]\nlisen = \"x\"\n[log]\nlevel = \"loud\"\n[dispatch]\nper_host = -1\n", &[]);
    assert_eq!(errors.len(), 4, "a typo, a level, a number and the missing directory: {errors:#?}");
}

#[test]
fn an_environment_variable_for_an_unknown_key_is_an_error() {
    let errors = TestDir::new().errors(&with(""), &[("CAMPANILE_API__LISEN", "127.0.0.1:1")]);
    assert_eq!(errors, ["CAMPANILE_API__LISEN: unknown key api.lisen; did you mean \"listen\"?"]);
    let errors = TestDir::new().errors(&with(""), &[("CAMPANILE_RAFT__HEARTBEAT", "fast")]);
    assert!(
        errors[0].starts_with("CAMPANILE_RAFT__HEARTBEAT: raft.heartbeat \"fast\" is not a duration"),
        "{errors:#?}"
    );
}

#[test]
fn flags_override_the_environment_and_the_environment_overrides_the_file() {
    let dir = TestDir::new();
    let file = dir.file("data_dir = \"file\"\n[api]\nlisten = \"127.0.0.1:1\"\n[log]\nlevel = \"warn\"\n");
    let environment = vec![
        ("CAMPANILE_API__LISTEN".to_owned(), "127.0.0.1:2".to_owned()),
        ("CAMPANILE_LOG__LEVEL".to_owned(), "debug".to_owned()),
        ("CAMPANILE_CLUSTER__PEERS".to_owned(), "127.0.0.1:7701, b:1, c:1".to_owned()),
    ];
    let args = ServeArgs { listen: Some("127.0.0.1:3".into()), ..serve(file) };
    let config = load_from(environment, &args).unwrap().config;
    assert_eq!(config.api.listen.to_string(), "127.0.0.1:3");
    assert_eq!(config.api.advertise, "http://127.0.0.1:3");
    assert_eq!(config.log.level, "debug");
    assert_eq!(config.data_dir, PathBuf::from("file"));
    assert_eq!(config.cluster.peers, ["127.0.0.1:7701", "b:1", "c:1"]);
}

#[test]
fn the_dev_option_needs_no_configuration_file() {
    let data = tempfile::tempdir().unwrap();
    let args = ServeArgs { dev: true, data_dir: Some(data.path().into()), ..ServeArgs::default() };
    let config = load_from(Vec::new(), &args).unwrap().config;
    assert_eq!(config.api.listen.to_string(), "127.0.0.1:7700");
    assert_eq!(config.cluster.peers, std::slice::from_ref(&config.peer.advertise));
    assert!(config.api.token.is_some() && config.peer.listen.is_none());
    assert_eq!(config.egress, EgressRules::allow_private(), "receivers on the same machine are allowed");
}

#[test]
fn a_development_node_logs_only_warnings_unless_a_level_or_json_is_chosen() {
    for (variable, level) in [
        (None, "warn"),
        (Some(("CAMPANILE_LOG__LEVEL", "info")), "info"),
        (Some(("CAMPANILE_LOG__FORMAT", "json")), "info"),
    ] {
        let environment =
            variable.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let data = tempfile::tempdir().unwrap();
        let args = ServeArgs { dev: true, data_dir: Some(data.path().into()), ..ServeArgs::default() };
        assert_eq!(load_from(environment, &args).unwrap().config.log.level, level, "{variable:?}");
    }
}

#[test]
fn webhooks_can_call_private_addresses_only_if_they_are_listed() {
    let dir = TestDir::new();
    assert_eq!(dir.load(&with("")).egress, EgressRules::default());
    let text = with("[egress]\nallow = [\"10.0.0.0/8\", \"Jobs.Internal\"]\ndeny = [\"*.corp.example\"]");
    let config = dir.load(&text);
    assert!(
        config
            .to_toml()
            .contains("[egress]\nallow = [\"10.0.0.0/8\", \"jobs.internal\"]\ndeny = [\"*.corp.example\"]\n"),
        "{}",
        config.to_toml()
    );
    let none = vec![("CAMPANILE_EGRESS__ALLOW".to_owned(), String::new())];
    let config = load_from(none, &serve(dir.file(&text))).unwrap().config;
    assert_eq!(config.egress.allow, []);
    let everything = with("[egress]\nallow = [\"0.0.0.0/0\"]");
    let warnings = dir.loaded(&everything).warnings;
    assert!(
        warnings[0].starts_with("egress.allow \"0.0.0.0/0\" lets schedules call every machine"),
        "{warnings:?}"
    );
}

#[test]
fn each_watchdog_is_disabled_by_zero() {
    let dir = TestDir::new();
    for (lines, shown) in [
        ("", "[watchdog]\ndisk_step_down = \"5s\"\ndisk_stop = \"30s\"\nquorum_leases = 10\n"),
        ("disk_step_down = \"0s\"", "disk_step_down = \"0s\"\ndisk_stop = \"30s\"\n"),
        ("disk_stop = \"0s\"", "disk_step_down = \"5s\"\ndisk_stop = \"0s\"\n"),
        ("quorum_leases = 0", "quorum_leases = 0\n"),
    ] {
        let text = dir.load(&with(&format!("[watchdog]\n{lines}"))).to_toml();
        assert!(text.contains(shown), "{shown} is not in\n{text}");
    }
}

#[test]
fn the_printed_configuration_can_be_loaded_again_and_has_no_secret() {
    let dir = TestDir::new();
    let secret = "correct-horse-battery-staple";
    let token = dir.named("token", &format!("{secret}\n"));
    let config = dir.load(&format!(
        "data_dir = \"a b\"\n[api]\nlisten = \"[::1]:7700\"\ntoken_file = {token:?}\n[raft]\nsnapshot_bytes = 3000000\n"
    ));
    assert_eq!(config.api.token.as_ref().unwrap().expose(), secret);
    let shown = config.to_toml();
    assert!(!shown.contains(secret) && !format!("{config:?}").contains(secret), "{shown}\n{config:?}");
    assert_eq!(dir.load(&shown).to_toml(), shown);
}

#[test]
fn a_secret_is_long_enough_and_one_word() {
    let dir = TestDir::new();
    for (text, why) in [
        ("tiny-one\n", "is shorter than 16 characters"),
        ("sixteen letters and more", "contains white space"),
    ] {
        let token = dir.named("token", text);
        let errors = dir.errors(&with(&format!("[peer]\nsecret_file = {token:?}")), &[]);
        assert!(errors[0].contains(why), "{errors:#?}");
        assert!(!errors[0].contains(text.trim()), "the error contains the secret: {errors:#?}");
    }
}

#[test]
fn a_data_directory_that_all_users_can_read_causes_a_warning() {
    use std::os::unix::fs::PermissionsExt;
    let data = tempfile::tempdir().unwrap();
    let (dir, text) = (TestDir::new(), format!("data_dir = {:?}\n", data.path()));
    let warnings = |mode| {
        fs::set_permissions(data.path(), fs::Permissions::from_mode(mode)).unwrap();
        dir.loaded(&text).warnings
    };
    let shown = data.path().display();
    let open = format!("{shown} can be read by every user of this machine; run: chmod o-rwx {shown}");
    assert_eq!((warnings(0o755), warnings(0o750)), (vec![open], vec![]));
}

#[test]
fn a_readable_secret_file_and_an_even_number_of_nodes_cause_warnings() {
    use std::os::unix::fs::PermissionsExt;
    let dir = TestDir::new();
    let token = dir.named("token", "0123456789abcdef");
    fs::set_permissions(&token, fs::Permissions::from_mode(0o644)).unwrap();
    let text = format!(
        "data_dir = \"d\"\n[api]\ntoken_file = {token:?}\n[cluster]\npeers = [\"127.0.0.1:7701\", \"b:1\"]\n"
    );
    let warnings = dir.loaded(&text).warnings;
    assert!(
        warnings[0].contains("can be read by every user of this machine; run: chmod 600"),
        "{warnings:?}"
    );
    assert_eq!(warnings[1], "2 nodes tolerate no more failures than 1 do; use an odd number");
    fs::set_permissions(&token, fs::Permissions::from_mode(0o600)).unwrap();
    let warnings = dir.loaded(&text).warnings;
    assert_eq!(warnings.len(), 1, "{warnings:?}");
}

#[test]
fn shared_settings_count_by_their_meaning_and_not_by_their_form() {
    let dir = TestDir::new();
    let shared = |text: &str| dir.load(&with(text)).shared_settings();
    let slack = |name, path| {
        let file = dir.named(name, &format!("https://hooks.example.com/{path}"));
        format!("notify = [{{slack_url_file = {file:?}}}]")
    };
    for (one, other, is_same) in [
        ("egress.allow = ['a.example', 'b.example']", "egress.allow = ['b.example', 'a.example']", true),
        ("egress.allow = ['a.example']", "egress.deny = ['a.example']", false),
        ("ledger.retention = '24h'", "ledger.retention = '1d'", true),
        ("ledger.retention = '2d'", "ledger.retention = '1d'", false),
        ("output.max_age = '2d'", "dispatch.per_host = 7", true),
        (&slack("a", "one"), &slack("b", "one"), true),
        (&slack("a", "one"), "notify = [{slack = 'https://hooks.example.com/one'}]", true),
        (&slack("a", "one"), &slack("c", "other"), false),
    ] {
        assert_eq!(shared(one) == shared(other), is_same, "{one} and {other}");
    }
}
