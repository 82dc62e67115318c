//! Records actions of users that are not operations of the log, such as a backup. The audit log then lists them too.
//!
//! ```text
//! request:  [0x41] [frame with a JSON head: the operation]
//! response: [frame with a JSON head: null, or why it was not recorded]
//! ```
//! A node that does not lead sends the action to the leader. See `peer::request` for the frames.

use bytes::Bytes;
use campanile_core::machine::Machine;
use campanile_core::machine::command::{Operation, RecordAction};
use campanile_core::model::reply::Reply;
use campanile_core::primitives::id::LogIndex;
use campanile_core::primitives::time::Timestamp;
use tokio::time::{Instant, timeout_at};

use super::Service;
use super::write::{Caller, WriteError, rejection_error};
use crate::cluster::handle::NotCommitted;
use crate::cluster::peer::{self, FrameType, forward_frame};

pub(crate) const ACTIONS: [&str; 5] = [REMOVE_NODE, TRANSFER_LEADERSHIP, ACCEPT_CLOCK, TAKE_BACKUP, RESTORE];
pub(crate) const REMOVE_NODE: &str = "remove_node";
pub(crate) const TRANSFER_LEADERSHIP: &str = "transfer_leadership";
pub(crate) const ACCEPT_CLOCK: &str = "accept_clock";
pub(crate) const TAKE_BACKUP: &str = "take_backup";
pub(crate) const RESTORE: &str = "restore";

impl Service {
    /// Records an action before it happens. `target` is its object, such as a node; it can be empty.
    ///
    /// Fails if the action was not recorded, such as without a majority.
    pub(crate) async fn record_action(
        &self,
        caller: &Caller,
        action: &str,
        target: &str,
    ) -> Result<(), WriteError> {
        // The action itself has the key of the request.
        let request = caller.for_step(action).request();
        let command = RecordAction { action: action.into(), target: target.into(), request };
        if self.cluster.is_leader() {
            return self.propose_action(command, caller.deadline).await;
        }
        let within = caller.deadline.saturating_duration_since(Instant::now());
        let response = self.cluster.forward(peer::request::encode(FrameType::Action, &command), within);
        let response = timeout_at(caller.deadline, response).await.map_err(|_| timed_out())?;
        match forward_frame::decode::<Option<String>>(&response.map_err(WriteError::NotCommitted)?) {
            Ok((None, _)) => Ok(()),
            Ok((Some(why), _)) => Err(WriteError::NotCommitted(NotCommitted::NotSent(why))),
            Err(bad) => Err(WriteError::NotCommitted(NotCommitted::Unknown(bad.to_string()))),
        }
    }

    /// Returns the log entry in which an earlier try of this request recorded the action.
    pub(super) fn recorded_entry(&self, caller: &Caller, action: &str) -> Option<LogIndex> {
        match self.cluster.state().requests().lookup(&caller.for_step(action).request()) {
            Ok(Some(Reply::Recorded(entry))) => Some(entry),
            _ => None,
        }
    }

    /// Proposes the record without a plan. While the clock of the leader is too far ahead, other writes are refused,
    /// but the command that accepts the clock must be recorded.
    async fn propose_action(&self, command: RecordAction, deadline: Instant) -> Result<(), WriteError> {
        let propose = Box::new(move |_: Timestamp, _: &Machine| Some(Operation::RecordAction(command)));
        let reply = timeout_at(deadline, self.cluster.propose(self.now(), propose)).await;
        match reply.map_err(|_| timed_out())?.map_err(WriteError::NotCommitted)? {
            Some(Reply::Rejected(why)) => Err(rejection_error(why)),
            _ => Ok(()),
        }
    }
}

/// Handles an action from another node. Returns `None` for other frames.
pub(crate) async fn handle_frame(service: &Service, frame: &Bytes) -> Option<Bytes> {
    let command: RecordAction = peer::request::decode(FrameType::Action, frame)?;
    let recorded = service.propose_action(command, service.replica.write_deadline()).await;
    let why = recorded.err().map(|error| match error {
        WriteError::Problem(problem) => problem.detail,
        WriteError::NotCommitted(error) => error.to_string(),
    });
    Some(forward_frame::encode(&why, &Bytes::new()))
}

fn timed_out() -> WriteError {
    WriteError::NotCommitted(NotCommitted::Unknown("no majority answered in time".into()))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use campanile_core::machine::command::{IdempotencyKey, RequestMeta, RequestOrigin};
    use campanile_core::primitives::id::NodeId;
    use campanile_core::primitives::time::Span;

    use super::*;

    #[test]
    fn the_encoding_of_an_action_is_stable() {
        let key = IdempotencyKey { text: "k".into(), fingerprint: [1; 16], keep: Span::from_secs(30) };
        let origin = RequestOrigin { address: "192.0.2.1".into(), node: NodeId(2) };
        let request = RequestMeta { by: "ann".into(), origin: Some(origin), key: Some(key) };
        let command = RecordAction { action: TAKE_BACKUP.into(), target: "node 2".into(), request };
        let frame = peer::request::encode(FrameType::Action, &command);
        let head = r#"{"action":"take_backup","target":"node 2","request":{"by":"ann","origin":{"address":"192.0.2.1","node":2},"key":{"text":"k","fingerprint":[1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1],"keep":30000}}}"#;
        assert_eq!(std::str::from_utf8(&frame[6..]).unwrap(), head);
        assert_eq!(peer::request::decode(FrameType::Action, &frame), Some(command));
    }
}
