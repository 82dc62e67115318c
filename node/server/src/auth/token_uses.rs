//! When each token was last used. A write to the log for each request would cost too much, so nodes keep the times in
//! memory, and pass them on in their reports. They are lost only if all nodes stop together.

use std::collections::BTreeMap;

use campanile_api::time::Rfc3339;
use campanile_api::token::Token;
use campanile_core::machine::Machine;
use campanile_core::primitives::time::Timestamp;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// Which text of a token a request has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TokenValue {
    Current,
    /// The one that a rotation has replaced.
    Previous,
}

/// The last uses of a token.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LastUse {
    any: Option<Rfc3339>,
    previous: Option<Rfc3339>,
}

/// The last uses of all tokens, by name.
#[derive(Debug, Default)]
pub(crate) struct TokenUses(Mutex<BTreeMap<String, LastUse>>);

impl LastUse {
    fn merge(&mut self, other: Self) {
        let later =
            |one: Option<Rfc3339>, other: Option<Rfc3339>| one.into_iter().chain(other).max_by_key(|at| at.0);
        *self = Self { any: later(self.any, other.any), previous: later(self.previous, other.previous) };
    }
}

impl TokenUses {
    pub(crate) fn record(&self, name: &str, value: TokenValue, now: Timestamp) {
        let any = Some(Rfc3339(now));
        let used = LastUse { any, previous: any.filter(|_| value == TokenValue::Previous) };
        self.0.lock().entry(name.to_owned()).or_default().merge(used);
    }

    pub(crate) fn all(&self) -> BTreeMap<String, LastUse> {
        self.0.lock().clone()
    }

    /// Adds what other nodes know, and forgets the tokens that were deleted.
    pub(crate) fn merge(&self, others: impl IntoIterator<Item = (String, LastUse)>, machine: &Machine) {
        let mut known = self.0.lock();
        others.into_iter().for_each(|(name, used)| known.entry(name).or_default().merge(used));
        known.retain(|name, _| machine.token(name).is_some());
    }

    /// Returns a token with its uses. Those of an older token of that name, or before its last rotation, do not count.
    pub(crate) fn add_to(&self, token: Token) -> Token {
        let LastUse { any, previous } = self.0.lock().get(&token.name).copied().unwrap_or_default();
        Token {
            last_used_at: any.filter(|at| at.0 >= token.created_at.0),
            previous_used_at: previous.filter(|at| at.0 >= token.rotated_at.0),
            ..token
        }
    }
}
