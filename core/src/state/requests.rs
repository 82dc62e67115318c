//! The cached replies to requests, in the rooms that the format version has.

use super::MachineState;
use crate::idempotency::{IdempotencyCache, RequestMeta, Rooms};
use crate::mutant::{self, Mutant};
use crate::reply::{Rejection, Reply};

impl MachineState {
    /// Returns the cached replies.
    pub fn requests(&self) -> &IdempotencyCache {
        &self.requests
    }

    /// Returns the reply if the request was applied before, and `None` if it is to be applied now.
    pub(crate) fn earlier_reply(&self, request: &RequestMeta) -> Result<Option<Reply>, Rejection> {
        self.requests.admit(request, self.rooms())
    }

    pub(crate) fn remember_reply(&mut self, request: &RequestMeta, reply: &Reply) {
        self.requests.store(self.clock, request, reply, self.rooms());
    }

    pub(crate) fn expire_replies(&mut self) {
        self.requests.expire(self.clock, self.rooms());
    }

    fn rooms(&self) -> Rooms {
        match self.format_level.0 < 6 || mutant::is_on(Mutant::OwnKeysEvicted) {
            true => Rooms::One(self.capacities.replies),
            false => Rooms::Two { short: self.capacities.short_replies, long: self.capacities.replies },
        }
    }
}
