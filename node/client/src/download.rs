//! Downloads a file in chunks.

use std::io;

use super::{ApiRequest, Client, Download, Error};

impl Client {
    /// Downloads `path` and passes each chunk to `take`. Returns the number of bytes. Tries other nodes
    /// only before the first byte.
    ///
    /// # Errors
    /// See [`Client::download`]. Returns [`Error::Interrupted`] if the download ends early or `take` fails;
    /// the data so far is then useless.
    pub async fn download_into(
        &self,
        path: &str,
        take: impl FnMut(&[u8]) -> io::Result<()>,
    ) -> Result<u64, Error> {
        self.download(&ApiRequest::get(path)).await?.copy_into(take).await
    }
}

impl Download {
    /// Passes each remaining chunk to `take`. Returns the number of bytes.
    ///
    /// # Errors
    /// [`Error::Interrupted`] if the download ends early or `take` fails; the data so far is then useless.
    pub async fn copy_into(mut self, mut take: impl FnMut(&[u8]) -> io::Result<()>) -> Result<u64, Error> {
        let mut bytes = 0;
        loop {
            let chunk = match self.chunk().await {
                Ok(chunk) => chunk,
                Err(error) => return Err(Error::Interrupted { bytes, why: error.to_string() }),
            };
            let Some(chunk) = chunk else { return Ok(bytes) };
            take(&chunk)
                .map_err(|error| Error::Interrupted { bytes, why: format!("cannot write it: {error}") })?;
            bytes += chunk.len() as u64;
        }
    }
}
