//! Creates, lists, rotates and deletes tokens. The text of a token leaves this module once, in the response to the
//! request that generated it. The log gets its hash.

use std::ops::Bound;
use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use campanile_api::page::{Page, decode_name_token};
use campanile_api::problem::{Code, FieldError, Problem};
use campanile_api::time::{DurationText, Rfc3339};
use campanile_api::token::{CreateTokenRequest, RotateTokenRequest, Token};
use campanile_core::machine::Machine;
use campanile_core::machine::command::{CreateToken, DeleteToken, Operation, RotateToken};
use campanile_core::model::reply::{Rejection, Reply};
use campanile_core::model::secret::SecretText;
use campanile_core::model::token::{Access, TokenHash};
use campanile_raft::runtime;

use super::Service;
use super::schedules::unexpected;
use super::write::{Caller, PlanOutcome, PlanWrite, WriteError, rejection_error};
use crate::auth::{Principal, token_hash};
use crate::cluster::peer::node_report;

/// The start of each token of the cluster. Scanners for secrets in source code can recognize it.
const PREFIX: &str = "cmp_";

impl Service {
    pub(crate) fn record_token_use(&self, user: &Principal) {
        if let Some(value) = user.token_value {
            self.token_uses.record(&user.name, value, self.now().max(self.cluster.state().clock()));
        }
    }

    /// Asks the other nodes for their reports, and keeps the uses of tokens that they know.
    pub(crate) async fn collect_reports(&self) {
        let reports = node_report::collect(&*self.cluster).await.into_iter().filter_map(|(_, report)| report);
        self.token_uses.merge(reports.flat_map(|report| report.token_uses), &self.cluster.state());
    }

    /// Returns a page of tokens, without their texts.
    pub fn tokens(
        &self,
        machine: &Machine,
        limit: usize,
        page_token: Option<&str>,
    ) -> Result<Page<Token>, Problem> {
        let after = decode_name_token(page_token)?;
        let remaining: (Bound<&str>, Bound<&str>) =
            (after.as_deref().map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let now = self.now().max(machine.clock());
        let tokens = machine.tokens().range::<_, str>(remaining);
        let tokens = tokens.map(|(name, token)| self.token_uses.add_to(Token::of(name, token, now)));
        Ok(Page::by_name(limit, tokens, |token| &token.name))
    }

    /// Returns a token without its text.
    pub fn token(&self, machine: &Machine, name: &str) -> Option<Token> {
        let now = self.now().max(machine.clock());
        machine.token(name).map(|token| self.token_uses.add_to(Token::of(name, token, now)))
    }

    /// Creates a token, and returns it with its text.
    ///
    /// Fails with `already_exists` if the name is taken.
    pub async fn create_token(
        self: &Arc<Self>,
        caller: &Caller,
        request: CreateTokenRequest,
    ) -> Result<Token, WriteError> {
        let CreateTokenRequest { name, scopes, namespaces, expires_in, expires_at } = request;
        let now = self.now().max(self.cluster_handle().state().clock());
        let expires_at = expires_in.map(|DurationText(span)| Rfc3339(now + span)).or(expires_at);
        if expires_at.is_some_and(|Rfc3339(at)| at <= now) {
            let error = FieldError {
                pointer: "/expires_at".into(),
                detail: "is not in the future".into(),
                hint: "write a later time, or use expires_in".into(),
                column: None,
            };
            return Err(Problem::validation(Code::InvalidSchedule, vec![error]).into());
        }
        let (text, hash) = new_token();
        let operation = Operation::CreateToken(CreateToken {
            name: name.as_str().into(),
            hash,
            access: Access { scopes, namespaces: namespaces.into_iter().map(Into::into).collect() },
            expires_at: expires_at.map(|Rfc3339(at)| at),
            request_id: caller.request_id(),
            request: caller.request_without_key(),
        });
        self.write_token(caller, &name, operation, text).await
    }

    /// Replaces the text of a token, and returns the token with the new text.
    pub async fn rotate_token(
        self: &Arc<Self>,
        caller: &Caller,
        name: &str,
        request: &RotateTokenRequest,
    ) -> Result<Token, WriteError> {
        let (text, hash) = new_token();
        let operation = Operation::RotateToken(RotateToken {
            name: name.into(),
            hash,
            keep_previous: request.keep_previous.0,
            request_id: caller.request_id(),
            request: caller.request_without_key(),
        });
        self.write_token(caller, name, operation, text).await
    }

    /// Deletes a token. Succeeds if it does not exist.
    pub async fn delete_token(self: &Arc<Self>, caller: &Caller, name: &str) -> Result<(), WriteError> {
        let operation = Operation::DeleteToken(DeleteToken { name: name.into(), request: caller.request() });
        match self.propose_token(caller, name, operation).await? {
            Reply::Deleted(_) => Ok(()),
            other => Err(unexpected(&other)),
        }
    }

    async fn write_token(
        self: &Arc<Self>,
        caller: &Caller,
        name: &str,
        operation: Operation,
        text: SecretText,
    ) -> Result<Token, WriteError> {
        let reply = self.propose_token(caller, name, operation).await?;
        let Reply::Token(..) = reply else { return Err(unexpected(&reply)) };
        let token = self.token(&self.cluster_handle().state(), name).ok_or_else(|| no_such_token(name))?;
        Ok(Token { token: Some(text), ..token })
    }

    async fn propose_token(
        self: &Arc<Self>,
        caller: &Caller,
        name: &str,
        operation: Operation,
    ) -> Result<Reply, WriteError> {
        let plan: PlanWrite = Arc::new(move |_, _, _| PlanOutcome::Propose(Box::new(operation.clone())));
        self.write_or(caller, plan, |rejection| refused(name, rejection)).await
    }
}

fn refused(name: &str, rejection: Rejection) -> WriteError {
    match rejection {
        Rejection::NotFound => no_such_token(name).into(),
        Rejection::AlreadyExists => {
            let detail = format!("the token {name} exists already: use another name, or replace its text");
            Problem::new(Code::AlreadyExists, detail).into()
        }
        other => rejection_error(other),
    }
}

pub fn no_such_token(name: &str) -> Problem {
    Problem::not_found(format!("there is no token {name}"))
}

/// Generates the text of a token from 256 random bits, and its hash for the log.
fn new_token() -> (SecretText, TokenHash) {
    let mut bits = [0; 32];
    runtime::fill(&mut bits);
    let text = format!("{PREFIX}{}", BASE64_URL_SAFE_NO_PAD.encode(bits));
    (SecretText::new(&text), token_hash(&text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_token_has_a_prefix_and_256_random_bits() {
        let (text, hash_of_text) = new_token();
        assert_eq!((text.expose().len(), hash_of_text), (PREFIX.len() + 43, token_hash(text.expose())));
        assert!(text.expose().starts_with(PREFIX) && text != new_token().0);
    }
}
