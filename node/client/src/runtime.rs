//! The clock, the random numbers and the network of a client, which the simulation replaces to run the real worker
//! from a seed. This module is public for the simulation, and is not part of the SDK.

use std::cell::RefCell;
use std::fmt::Debug;
use std::io;
use std::sync::Arc;
use std::time::Instant;

use futures_util::future::BoxFuture;

use crate::{Client, Error};

thread_local! {
    static SEEDED: RefCell<Option<Box<dyn FnMut() -> u8>>> = const { RefCell::new(None) };
}

/// The machine of a client in a simulation.
pub trait SimulatedHost: Debug + Send + Sync {
    /// Sends a request. Fails with [`io::ErrorKind::ConnectionRefused`] if it has certainly not been sent. The client
    /// drops the future when it stops waiting.
    fn send(&self, request: http::Request<Vec<u8>>) -> BoxFuture<'_, io::Result<http::Response<Vec<u8>>>>;

    /// Returns the id of the process, which a real one chooses at random.
    fn process_id(&self) -> String;
}

impl Client {
    /// Returns a client that sends its requests through `host` instead of sockets.
    #[doc(hidden)]
    #[must_use]
    pub fn on_simulated_host(self, host: Arc<dyn SimulatedHost>) -> Self {
        Self { simulated_host: Some(host), ..self }
    }
}

/// Makes all clients on this thread take their random bytes from `source`.
pub fn set_random_source(source: impl FnMut() -> u8 + 'static) {
    SEEDED.set(Some(Box::new(source)));
}

pub(crate) fn random_bytes<const N: usize>() -> Result<[u8; N], Error> {
    SEEDED.with_borrow_mut(|source| {
        if let Some(source) = source {
            return Ok(std::array::from_fn(|_| source()));
        }
        let mut bytes = [0; N];
        getrandom::fill(&mut bytes)
            .map_err(|error| Error::InvalidConfig(format!("cannot create a random key: {error}")))?;
        Ok(bytes)
    })
}

/// Reads the monotonic clock of tokio, which tests and the simulation can pause.
pub(crate) fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}
