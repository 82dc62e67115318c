//! API tokens: what each one allows. The state contains hashes only, never the text of a token.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::definition::check_segment;
use crate::primitives::format::Needs;
use crate::primitives::time::{Span, Timestamp};

/// The maximum number of tokens in a cluster. Each request compares its token with all of them.
pub const MAX_TOKENS: usize = 1_000;
/// The maximum number of scopes, and of namespaces, of one token.
pub const MAX_TOKEN_ENTRIES: usize = 32;
/// The longest time for which a replaced text of a token is still accepted.
pub const MAX_KEEP_REPLACED: Span = Span::from_secs(30 * 86_400);

/// The SHA-256 hash of the text of a token. The text has 256 random bits, so a fast hash is enough.
pub type TokenHash = [u8; 32];

/// A group of operations that a token allows.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Scope {
    /// Reads everything except the text of secrets.
    Read,
    /// [`Scope::Read`], and the operations on existing schedules and firings: pause, resume, trigger, re-run, cancel.
    Operate,
    /// [`Scope::Operate`], and changes to schedules, calendars, queues and secrets.
    Write,
    /// Leases firings from this queue, or from all queues, and reports their results.
    Worker(Option<Arc<str>>),
    /// Reads the metrics.
    Metrics,
    /// Everything, including tokens, nodes and backups.
    Admin,
    /// Downloads backups.
    Backup(Needs<5>),
}

impl Scope {
    /// Returns true if this scope includes `needed`.
    pub fn includes(&self, needed: &Self) -> bool {
        match (self, needed) {
            (Self::Admin, _) | (Self::Worker(None), Self::Worker(_)) => true,
            (Self::Write, Self::Write | Self::Operate | Self::Read | Self::Metrics)
            | (Self::Operate, Self::Operate | Self::Read | Self::Metrics)
            | (Self::Read, Self::Read | Self::Metrics) => true,
            _ => self == needed,
        }
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Read => out.write_str("read"),
            Self::Operate => out.write_str("operate"),
            Self::Write => out.write_str("write"),
            Self::Worker(None) => out.write_str("worker"),
            Self::Worker(Some(queue)) => write!(out, "worker:{queue}"),
            Self::Metrics => out.write_str("metrics"),
            Self::Admin => out.write_str("admin"),
            Self::Backup(_) => out.write_str("backup"),
        }
    }
}

impl FromStr for Scope {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Ok(match text {
            "read" => Self::Read,
            "operate" => Self::Operate,
            "write" => Self::Write,
            "worker" => Self::Worker(None),
            "metrics" => Self::Metrics,
            "admin" => Self::Admin,
            "backup" => Self::Backup(Needs),
            _ => match text.strip_prefix("worker:") {
                Some(queue) => {
                    check_segment(queue).map_err(|why| format!("the queue of the scope {text:?} {why}"))?;
                    Self::Worker(Some(queue.into()))
                }
                None => {
                    return Err(format!(
                        "{text:?} is not a scope; use read, operate, write, worker, worker:QUEUE, metrics, backup or admin"
                    ));
                }
            },
        })
    }
}

/// The scopes and namespaces of a user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Access {
    /// The allowed operations.
    pub scopes: Vec<Scope>,
    /// The namespaces that the user can see and change. Empty means all namespaces.
    pub namespaces: Vec<Box<str>>,
}

impl Access {
    /// Returns the access to everything.
    pub fn admin() -> Self {
        Self { scopes: vec![Scope::Admin], namespaces: Vec::new() }
    }

    /// Returns true if there is a scope, and neither list has more than [`MAX_TOKEN_ENTRIES`].
    pub fn is_within_limits(&self) -> bool {
        (1..=MAX_TOKEN_ENTRIES).contains(&self.scopes.len()) && self.namespaces.len() <= MAX_TOKEN_ENTRIES
    }

    /// Returns true if one of the scopes includes `needed`.
    pub fn allows(&self, needed: &Scope) -> bool {
        self.scopes.iter().any(|scope| scope.includes(needed))
    }

    /// Returns true if the user can see this namespace.
    pub fn covers(&self, namespace: &str) -> bool {
        self.covers_all() || self.namespaces.iter().any(|own| **own == *namespace)
    }

    /// Returns true if the user can see all namespaces.
    pub fn covers_all(&self) -> bool {
        self.namespaces.is_empty()
    }
}

/// A token in the replicated state. Its name is the user name of its requests.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    /// The hash of its text.
    pub hash: TokenHash,
    /// The hash of the replaced text, and the time until which that is still accepted.
    pub previous: Option<(TokenHash, Timestamp)>,
    pub access: Access,
    pub created_at: Timestamp,
    pub rotated_at: Timestamp,
    /// From when on it is not accepted; `None` if it does not expire.
    pub expires_at: Option<Timestamp>,
    pub created_by: Box<str>,
    /// Identifies the request that set the current text; see `CreateToken`.
    pub request_id: u128,
}

impl Token {
    pub fn has_expired(&self, now: Timestamp) -> bool {
        self.expires_at.is_some_and(|at| at <= now)
    }

    /// Returns the hashes of all texts that are accepted at `now`. Empty if the token has expired.
    pub fn hashes(&self, now: Timestamp) -> impl Iterator<Item = &TokenHash> {
        let previous = self.previous.as_ref().filter(|(_, until)| now < *until).map(|(hash, _)| hash);
        std::iter::once(&self.hash).chain(previous).filter(move |_| !self.has_expired(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scope_reads_back_from_its_text() {
        let texts = ["read", "operate", "write", "worker", "worker:batch", "metrics", "admin"];
        for text in texts {
            assert_eq!(text.parse::<Scope>().map(|scope| scope.to_string()).as_deref(), Ok(text));
        }
        for wrong in ["", "Read", "worker:", "worker:a b", "all"] {
            assert!(wrong.parse::<Scope>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn each_scope_includes_exactly_the_scopes_below_it() {
        let batch = Scope::Worker(Some("batch".into()));
        let all = [
            Scope::Read,
            Scope::Operate,
            Scope::Write,
            Scope::Metrics,
            batch.clone(),
            Scope::Worker(None),
            Scope::Admin,
        ];
        let included = |scope: &Scope| all.iter().filter(|needed| scope.includes(needed)).count();
        assert_eq!(all.each_ref().map(included), [2, 3, 4, 1, 1, 2, 7]);
        assert!(!batch.includes(&Scope::Worker(Some("other".into()))));
    }
}
