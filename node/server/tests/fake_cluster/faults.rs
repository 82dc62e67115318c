//! Makes requests fail: all proposals to the log, or the requests of one node.

use std::collections::VecDeque;
use std::sync::Mutex;

use campanile_raft::ProposeError;

/// A fault that affects one request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The request is not sent.
    NotSent,
    /// It is executed, but the reply is lost.
    ReplyLost,
    /// It is lost, but the caller cannot know that.
    ProposalLost,
    /// Too many proposals are in flight.
    Busy,
}

/// The faults of the next requests, each with the number of requests that it still affects.
#[derive(Default)]
pub(crate) struct Faults(Mutex<VecDeque<(Fault, usize)>>);

impl Faults {
    /// Applies a fault to `times` requests, after the faults that were injected before.
    pub(crate) fn inject(&self, fault: Fault, times: usize) {
        self.0.lock().unwrap().push_back((fault, times));
    }

    /// Returns true if every injected fault has happened.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.lock().unwrap().is_empty()
    }

    /// Removes the faults that are left, and returns how many requests they would have affected.
    pub(crate) fn clear(&self) -> usize {
        self.0.lock().unwrap().drain(..).map(|(_, times)| times).sum()
    }

    /// Fails if the next fault stops a request before it is executed.
    pub(super) fn on_request(&self) -> Result<(), ProposeError> {
        self.fail_if(|fault| fault != Fault::ReplyLost)
    }

    /// Fails if the next fault is a lost reply.
    pub(super) fn on_reply(&self) -> Result<(), ProposeError> {
        self.fail_if(|fault| fault == Fault::ReplyLost)
    }

    fn fail_if(&self, applies: impl Fn(Fault) -> bool) -> Result<(), ProposeError> {
        let mut faults = self.0.lock().unwrap();
        let Some((fault, times)) = faults.pop_front_if(|(fault, _)| applies(*fault)) else { return Ok(()) };
        if times > 1 {
            faults.push_front((fault, times - 1));
        }
        Err(match fault {
            Fault::NotSent => ProposeError::NotLeader,
            Fault::ReplyLost | Fault::ProposalLost => ProposeError::Unknown("the reply was lost".into()),
            Fault::Busy => ProposeError::Busy,
        })
    }
}
