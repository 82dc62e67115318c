//! Script commands for API tokens and recorded actions, and their output. The hash of a token is one repeated byte.

use campanile_core::machine::Machine;
use campanile_core::machine::command::{CreateToken, DeleteToken, Operation, RecordAction, RotateToken};
use campanile_core::model::token::{Access, Token, TokenHash};
use campanile_core::primitives::time::{Span, Timestamp};

use super::verbs::{request, span};
use super::{Words, instant};

/// Returns the operation of a line, or nothing if the verb is not one of this file.
pub fn plan(words: &Words) -> Option<Operation> {
    let request = request(words);
    let request_id = || u128::from(words.number("id").expect("id="));
    Some(match words.verb() {
        "create-token" => Operation::CreateToken(CreateToken {
            name: words.word(1).into(),
            hash: hash(words),
            access: access(words),
            expires_at: words.value("expires").map(instant),
            request_id: request_id(),
            request,
        }),
        "rotate-token" => Operation::RotateToken(RotateToken {
            name: words.word(1).into(),
            hash: hash(words),
            keep_previous: words.value("keep").map_or(Span::ZERO, span),
            request_id: request_id(),
            request,
        }),
        "delete-token" => Operation::DeleteToken(DeleteToken { name: words.word(1).into(), request }),
        "record" => Operation::RecordAction(RecordAction {
            action: words.word(1).into(),
            target: words.value("target").unwrap_or("").into(),
            request,
        }),
        _ => return None,
    })
}

fn hash(words: &Words) -> TokenHash {
    [words.number("hash").expect("hash=") as u8; 32]
}

/// `[scope=read,worker:Q] [namespace=A,B]`.
fn access(words: &Words) -> Access {
    let list = |key: &str| words.value(key).into_iter().flat_map(|text| text.split(','));
    Access {
        scopes: list("scope").map(|scope| scope.parse().expect("a scope")).collect(),
        namespaces: list("namespace").map(Into::into).collect(),
    }
}

pub fn access_text(access: &Access) -> String {
    let scopes: Vec<String> = access.scopes.iter().map(ToString::to_string).collect();
    let namespaces = if access.covers_all() { "all".into() } else { access.namespaces.join(",") };
    format!("scopes={} namespaces={namespaces}", scopes.join(","))
}

/// `tokens`: the hashes that each token accepts now.
pub fn all(machine: &Machine, now: Timestamp) -> Vec<String> {
    let accepted = |token: &Token| {
        let hashes: Vec<String> = token.hashes(now).map(|hash| hash[0].to_string()).collect();
        if hashes.is_empty() { "nothing".into() } else { hashes.join(" and ") }
    };
    let tokens = machine.tokens().iter();
    let output: Vec<String> =
        tokens.map(|(name, token)| format!("token {name} accepts {}", accepted(token))).collect();
    if output.is_empty() { vec!["no tokens".into()] } else { output }
}
