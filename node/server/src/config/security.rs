//! The sections `[tls]`, `[secrets]` and `[oidc]`, and the rules for ports that other machines can reach. A `--dev`
//! node generates its own token, and so does a node that cannot tell its user from others.

use std::fmt;
use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use campanile_api::ledger::hex;
use campanile_core::model::definition::check_segment;
use campanile_core::model::token::Scope;
use campanile_raft::runtime;
use campanile_raft::tls::{CertificateFiles, CertificateStore};
use serde::{Deserialize, Serialize};
use url::{Host, Url};

use super::source::Settings;
use super::value::optional;
use super::{Config, Secret, secret};
use crate::local_user;

/// The size of a key that encrypts secrets, in bytes.
const KEY_BYTES: usize = 32;

/// The parameters of a sign-in that the node sets, or whose default it needs.
const OWN_PARAMS: [&str; 10] = [
    "client_id",
    "client_secret",
    "code_challenge",
    "code_challenge_method",
    "nonce",
    "redirect_uri",
    "response_mode",
    "response_type",
    "scope",
    "state",
];

/// The file with the generated token, in the data directory.
const TOKEN_FILE: &str = "admin.token";

/// The certificate of this node.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Tls {
    /// File with the certificate and its chain.
    #[serde(deserialize_with = "optional")]
    pub cert_file: Option<PathBuf>,
    /// File with the key of the certificate.
    #[serde(deserialize_with = "optional")]
    pub key_file: Option<PathBuf>,
    /// File with the CA certificates. A peer must have a certificate of one of them.
    #[serde(deserialize_with = "optional")]
    pub ca_file: Option<PathBuf>,
    /// Also accepts connections without TLS.
    pub allow_plain: bool,
}

/// The encryption of the secrets in the replicated state.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Secrets {
    /// File with the keys, one in each line, as configured.
    #[serde(deserialize_with = "optional")]
    pub key_file: Option<PathBuf>,
    /// The keys. The first one encrypts, and all of them decrypt.
    #[serde(skip)]
    pub keys: Vec<EncryptionKey>,
}

/// A key that encrypts secrets. `Debug` does not show it.
#[derive(Clone)]
pub struct EncryptionKey(pub(crate) [u8; KEY_BYTES]);

impl From<[u8; KEY_BYTES]> for EncryptionKey {
    fn from(bytes: [u8; KEY_BYTES]) -> Self {
        Self(bytes)
    }
}

impl fmt::Debug for EncryptionKey {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("EncryptionKey(…)")
    }
}

/// Sign-in with tokens of an OpenID Connect issuer.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Oidc {
    /// URL of the issuer. Without it, only tokens of this cluster are accepted.
    #[serde(deserialize_with = "optional")]
    pub issuer: Option<String>,
    /// The audience that a token must have. The default is the client id.
    #[serde(deserialize_with = "optional")]
    pub audience: Option<String>,
    /// The id of the client at the issuer. Without it, users must bring a token.
    #[serde(deserialize_with = "optional")]
    pub client_id: Option<String>,
    /// File with the secret of the client, as configured.
    #[serde(deserialize_with = "optional")]
    pub client_secret_file: Option<PathBuf>,
    /// The secret of the client.
    #[serde(skip)]
    pub client_secret: Option<Secret>,
    /// The id of the client for the device flow, if that has its own.
    #[serde(deserialize_with = "optional")]
    pub device_client_id: Option<String>,
    /// File with the secret of that client, as configured.
    #[serde(deserialize_with = "optional")]
    pub device_client_secret_file: Option<PathBuf>,
    /// The secret of that client.
    #[serde(skip)]
    pub device_client_secret: Option<Secret>,
    /// The scopes that a sign-in asks the issuer for.
    pub scopes: Vec<String>,
    /// True if the scopes are set. A sign-in then also asks for those that the issuer does not list.
    #[serde(skip)]
    pub has_fixed_scopes: bool,
    /// Further parameters for the sign-in of a browser, each as `name=value`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub browser_params: Vec<String>,
    /// Further parameters for the start of the device flow, each as `name=value`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub device_params: Vec<String>,
    /// The claim with the name of the user.
    pub user_claim: String,
    /// What users with certain claims can do.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub roles: Vec<OidcRole>,
}

/// The access of all users whose token has a claim with a certain value.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct OidcRole {
    /// The name of the claim, such as `groups`.
    pub claim: String,
    /// The value of the claim, or one of its values if it is a list.
    pub value: String,
    /// The scopes of these users.
    pub scopes: Vec<String>,
    /// The namespaces of these users. Empty means all.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub namespaces: Vec<String>,
}

impl Config {
    /// Returns true if each peer must show a certificate or the secret of the cluster.
    pub fn authenticates_peers(&self) -> bool {
        self.peer.secret_file.is_some() || self.tls.cert_file.is_some() && !self.tls.allow_plain
    }

    /// Returns the files of the certificate for the other nodes. `None` if `[tls]` is not set, or if the node has no
    /// peer port.
    pub fn peer_certificate(&self) -> Option<CertificateFiles> {
        self.peer.listen.as_ref()?;
        let Tls { cert_file, key_file, ca_file, .. } = &self.tls;
        Some(CertificateFiles { cert: cert_file.clone()?, key: key_file.clone()?, ca: ca_file.clone() })
    }

    /// Returns the files of the certificate of the API. `None` if the API does not use TLS.
    pub fn api_certificate(&self) -> Option<CertificateFiles> {
        let cert = self.api.cert_file.as_ref().or(self.tls.cert_file.as_ref())?.clone();
        let key = self.api.key_file.as_ref().or(self.tls.key_file.as_ref())?.clone();
        Some(CertificateFiles { cert, key, ca: self.api.client_ca_file.clone() })
    }
}

impl Oidc {
    /// Reads the secrets of the clients, and notes whether the scopes are set.
    fn complete(&mut self, settings: &mut Settings) {
        self.has_fixed_scopes = settings.is_set("oidc.scopes");
        let mut read = |key: &str, file: Option<&Path>| {
            secret::password_from_file(file?).map_err(|why| settings.error(key, &why)).ok()
        };
        self.client_secret = read("oidc.client_secret_file", self.client_secret_file.as_deref());
        self.device_client_secret =
            read("oidc.device_client_secret_file", self.device_client_secret_file.as_deref());
    }
}

/// Reads the secrets of the OIDC clients, and the keys that encrypt secrets.
pub(super) fn read_keys(config: &mut Config, settings: &mut Settings) {
    config.oidc.complete(settings);
    let Some(file) = &config.secrets.key_file else { return };
    match keys(file) {
        Ok(keys) => config.secrets.keys = keys,
        Err(why) => settings.error("secrets.key_file", &why),
    }
}

fn keys(file: &Path) -> Result<Vec<EncryptionKey>, String> {
    let text = secret::read(file)?;
    let lines = text.lines().enumerate().filter(|(_, line)| !line.trim().is_empty());
    let keys = lines.map(|(number, line)| {
        let key = STANDARD.decode(line.trim()).ok().and_then(|key| key.try_into().ok());
        key.map(EncryptionKey).ok_or_else(|| {
            format!(
                "{} has no key in line {}; make one with: head -c {KEY_BYTES} /dev/urandom | base64",
                file.display(),
                number + 1
            )
        })
    });
    let keys: Vec<EncryptionKey> = keys.collect::<Result<_, _>>()?;
    if keys.is_empty() {
        return Err(format!(
            "{} is empty; make a key with: head -c {KEY_BYTES} /dev/urandom | base64",
            file.display()
        ));
    }
    Ok(keys)
}

/// Adds an error for each invalid value of the sections, and for each port that needs more protection.
pub(super) fn validate(config: &Config, settings: &mut Settings) {
    certificates(config, settings);
    api_port(config, settings);
    peer_port(config, settings);
    oidc(config, settings);
    oidc_client(config, settings);
}

fn certificates(config: &Config, settings: &mut Settings) {
    let Config { api, tls, peer, .. } = config;
    let pairs = [
        ("tls.cert_file", &tls.cert_file, "tls.key_file", &tls.key_file),
        ("api.cert_file", &api.cert_file, "api.key_file", &api.key_file),
    ];
    for (cert, cert_file, key, key_file) in pairs {
        match (cert_file, key_file) {
            (Some(_), None) => settings.error(cert, &format!("needs a key; set {key} too")),
            (None, Some(_)) => settings.error(key, &format!("needs a certificate; set {cert} too")),
            _ => {}
        }
    }
    match (&tls.cert_file, &tls.ca_file) {
        (Some(_), None) if peer.listen.is_some() && tls.key_file.is_some() => {
            let why = "needs the CA certificates that the other nodes are checked with; set tls.ca_file, or set \
                       api.cert_file and api.key_file if only the API should use TLS";
            settings.error("tls.cert_file", why);
        }
        (None, Some(_)) => {
            settings.error("tls.ca_file", "has no effect alone; set tls.cert_file and tls.key_file too");
        }
        _ => {}
    }
    if api.client_ca_file.is_some() && config.api_certificate().is_none() {
        let why = "needs TLS; set tls.cert_file and tls.key_file, or api.cert_file and api.key_file";
        settings.error("api.client_ca_file", why);
    }
    if !settings.errors.is_empty() {
        return;
    }
    let own = match api.cert_file {
        Some(_) => "api.cert_file",
        // The certificate is the same, and the first check has found its errors.
        None if config.peer_certificate().is_some() => "api.client_ca_file",
        None => "tls.cert_file",
    };
    for (key, files) in [("tls.cert_file", config.peer_certificate()), (own, config.api_certificate())] {
        if let Some(Err(why)) = files.map(CertificateStore::load) {
            return settings.error(key, &format!("cannot be used: {why}"));
        }
    }
}

/// Requires a token and TLS if other machines can reach the API.
fn api_port(config: &Config, settings: &mut Settings) {
    let (api, has_tls) = (&config.api, config.api_certificate().is_some());
    if !api.listen.is_loopback() {
        let listen = &api.listen;
        if api.token_file.is_none() {
            let why =
                format!("{listen} would be open to everyone; set api.token_file, or listen on 127.0.0.1");
            settings.error("api.listen", &why);
        }
        if !has_tls && !config.insecure {
            let why = format!(
                "{listen} would receive tokens unencrypted; set cert_file, key_file and ca_file in [tls], or write \
                 insecure = true above the first section"
            );
            settings.error("api.listen", &why);
        }
    }
    if has_tls && !config.tls.allow_plain && api.advertise.starts_with("http://") {
        let why = format!("{} does not work, because the API uses TLS; write https://", api.advertise);
        settings.error("api.advertise", &why);
    }
}

/// Requires TLS, or a secret and `insecure`, if other machines can reach the peer port.
fn peer_port(config: &Config, settings: &mut Settings) {
    let Config { api, peer, tls, .. } = config;
    let Some(listen) = &peer.listen else { return };
    let (has_tls, has_secret) = (tls.cert_file.is_some(), peer.secret_file.is_some());
    if !listen.is_loopback() {
        match (has_tls, has_secret) {
            (false, false) => {
                let why = format!(
                    "{listen} would accept every machine as a node; set cert_file, key_file and ca_file in [tls], or \
                     listen on 127.0.0.1"
                );
                settings.error("peer.listen", &why);
            }
            (false, true) if !config.insecure => {
                let why = format!(
                    "{listen} would receive all data unencrypted; set cert_file, key_file and ca_file in [tls], or \
                     write insecure = true above the first section"
                );
                settings.error("peer.listen", &why);
            }
            (true, false) if tls.allow_plain => {
                let why = "would accept every machine without a certificate as a node; set peer.secret_file until all \
                           nodes use TLS";
                settings.error("tls.allow_plain", why);
            }
            _ => {}
        }
    }
    if listen.is_loopback() && !config.authenticates_peers() && !local_user::can_identify() {
        let why = "would accept every user of this machine as a node, because this system does not tell who connects; set \
                   peer.secret_file";
        settings.error("peer.listen", why);
    }
    if api.listen == *listen && listen.port() != 0 {
        let why = format!("{listen} is already used by api.listen; choose another port");
        settings.error("peer.listen", &why);
    }
}

fn oidc(config: &Config, settings: &mut Settings) {
    let Oidc { issuer, audience, client_id, roles, .. } = &config.oidc;
    let Some(issuer) = issuer else {
        if audience.is_some() || client_id.is_some() || !roles.is_empty() {
            settings.error("oidc.issuer", "is missing; write the URL of the issuer, or remove [oidc]");
        }
        return;
    };
    if !is_issuer(issuer) {
        let why =
            format!("{issuer:?} is not the URL of an issuer; write it like \"https://login.example.com\"");
        settings.error("oidc.issuer", &why);
    }
    if audience.is_none() && client_id.is_none() {
        let why =
            "is missing; write the client id of Campanile, or tokens for other services would be accepted";
        settings.error("oidc.audience", why);
    }
    // Invalid roles are already reported.
    if roles.is_empty() && !settings.is_set("oidc.roles") {
        let why = "is missing, so no user could do anything; write a table such as {claim = \"groups\", value = \
                   \"platform\", scopes = [\"admin\"]}";
        settings.error("oidc.roles", why);
    }
    for role in roles {
        if let Err(why) = check_role(role) {
            settings.error("oidc.roles", &format!("for {} {:?}: {why}", role.claim, role.value));
        }
    }
}

fn oidc_client(config: &Config, settings: &mut Settings) {
    let Oidc { client_id, device_client_id, scopes, browser_params, device_params, .. } = &config.oidc;
    if device_client_id.is_none() && config.oidc.device_client_secret_file.is_some() {
        settings
            .error("oidc.device_client_secret_file", "has no effect alone; set oidc.device_client_id too");
    }
    if client_id.is_none() {
        for key in
            ["oidc.client_secret_file", "oidc.device_client_id", "oidc.browser_params", "oidc.device_params"]
        {
            if settings.is_set(key) {
                settings.error(key, "has no effect alone; set oidc.client_id too");
            }
        }
        return;
    }
    for (key, params) in [("oidc.browser_params", browser_params), ("oidc.device_params", device_params)] {
        if let Err(why) = params.iter().try_for_each(|param| check_param(param)) {
            settings.error(key, &why);
        }
    }
    if config.api.token_file.is_none() {
        settings.error("oidc.client_id", "needs the admin token, which signs sessions; set api.token_file");
    }
    let is_word = |scope: &&String| !scope.is_empty() && scope.bytes().all(|byte| byte.is_ascii_graphic());
    if let Some(scope) = scopes.iter().find(|scope| !is_word(scope)) {
        settings.error("oidc.scopes", &format!("has {scope:?}; write one word in each item of the list"));
    } else if !scopes.iter().any(|scope| scope == "openid") {
        settings.error("oidc.scopes", "lacks \"openid\", so the issuer would send no ID token; add it");
    }
}

fn check_param(param: &str) -> Result<(), String> {
    match param.split_once('=') {
        Some((name, _)) if OWN_PARAMS.contains(&name) => {
            Err(format!("has {name}, which the node sets itself; remove it"))
        }
        Some((name, _)) if !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_graphic()) => Ok(()),
        _ => Err(format!("has {param:?}; write each item like \"prompt=consent\"")),
    }
}

/// Returns true for `https` URLs, and for `http` URLs of this machine.
fn is_issuer(text: &str) -> bool {
    let Ok(url) = Url::parse(text) else { return false };
    let is_local = match url.host() {
        Some(Host::Domain(name)) => name == "localhost",
        Some(Host::Ipv4(ip)) => ip.is_loopback(),
        Some(Host::Ipv6(ip)) => ip.is_loopback(),
        None => return false,
    };
    url.scheme() == "https" || (url.scheme() == "http" && is_local)
}

fn check_role(role: &OidcRole) -> Result<(), String> {
    if role.claim.is_empty() || role.value.is_empty() {
        return Err("claim and value are needed; write both".into());
    }
    if role.scopes.is_empty() {
        return Err("scopes is missing; write a list such as [\"read\"]".into());
    }
    for scope in &role.scopes {
        if matches!(scope.parse::<Scope>()?, Scope::Worker(_)) && !role.namespaces.is_empty() {
            return Err(format!(
                "{scope} cannot be combined with namespaces, because a queue has jobs of all namespaces; use two roles"
            ));
        }
    }
    role.namespaces.iter().try_for_each(|name| check_segment(name).map_err(|why| format!("namespace {why}")))
}

/// Returns warnings about connections without encryption, and about a client secret that others can read.
pub(super) fn warnings(config: &Config) -> Vec<String> {
    let insecure = if config.api.has_generated_token {
        "the trial mode uses plain HTTP: publish its port only on 127.0.0.1, and do not use it in production"
    } else {
        "insecure is set: tokens and data can be sent unencrypted; set up [tls], then remove it"
    };
    let plain = "tls.allow_plain is set: connections without encryption are accepted; remove it when all nodes and \
                 clients use TLS";
    [(config.insecure, insecure), (config.tls.allow_plain, plain)]
        .into_iter()
        .filter(|(is_set, _)| *is_set)
        .map(|(_, warning)| warning.to_owned())
        .chain(config.oidc.client_secret_file.as_deref().and_then(secret::permission_warning))
        .chain(config.oidc.device_client_secret_file.as_deref().and_then(secret::permission_warning))
        .collect()
}

/// Generates an admin token for a node that has none and needs one: for `--dev`, and on
/// loopback if the system does not tell who connects. The token is kept in the data directory, so it survives a restart.
pub(super) fn generate_token(config: &mut Config, settings: &mut Settings, is_dev: bool) {
    let is_local = config.api.listen.is_loopback();
    // A missing data directory is reported later.
    let can_have_one = config.api.token_file.is_none() && !config.data_dir.as_os_str().is_empty();
    let needs_one = is_dev || is_local && !local_user::can_identify();
    if !can_have_one || !needs_one {
        return;
    }
    let file = config.data_dir.join(TOKEN_FILE);
    let created = DirBuilder::new().recursive(true).mode(0o700).create(&config.data_dir);
    if let Err(error) = created.and_then(|()| create_token(&file)) {
        let why = format!("cannot keep {} ({error}); make it writable for this user", file.display());
        return settings.error("data_dir", &why);
    }
    let has_tls = config.api_certificate().is_some();
    // `insecure` would also open the peer port.
    config.insecure |= !is_local && !has_tls && config.peer.listen.is_none();
    let api = &mut config.api;
    (api.token_file, api.has_generated_token) = (Some(file), true);
    if api.advertise.is_empty() && api.listen.is_wildcard() {
        api.advertise =
            format!("{}://localhost:{}", if has_tls { "https" } else { "http" }, api.listen.port());
    }
}

/// Writes a random token into a file that only this user can read, unless it has one.
pub fn create_token(file: &Path) -> io::Result<()> {
    create_secret(file, |random| hex(&random[..24]))
}

/// Like [`create_token`], for a key that encrypts secrets.
pub fn create_key(file: &Path) -> io::Result<()> {
    create_secret(file, |random| STANDARD.encode(random))
}

fn create_secret(file: &Path, encode: impl Fn(&[u8]) -> String) -> io::Result<()> {
    if fs::metadata(file).is_ok_and(|file| file.len() > 0) {
        return Ok(());
    }
    let mut random = [0; KEY_BYTES];
    runtime::fill(&mut random);
    let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(file)?;
    file.write_all(format!("{}\n", encode(&random)).as_bytes())
}
