//! Passes the chunks of a snapshot between a file and a socket.
//!
//! Files are read and written on blocking threads, which wait for capacity and for the next chunk. A
//! simulated process has no threads. There, all chunks wait in the channel until the snapshot is complete.

use std::io::{self, Read, Write};

use bytes::Bytes;
use tokio::sync::{Semaphore, mpsc};

use crate::runtime::SimProcess;

pub(super) const CHUNK_SIZE: usize = 256 << 10;
/// The maximum number of chunks that wait between disk and socket.
const IN_FLIGHT: usize = 4;

/// A chunk, or the error that ends the stream.
pub(super) type Chunk = Result<Bytes, io::Error>;

/// Returns the maximum number of waiting chunks. Unlimited in a simulated process, which has no concurrent
/// reader.
pub(super) fn in_flight() -> usize {
    if SimProcess::is_simulated() { Semaphore::MAX_PERMITS } else { IN_FLIGHT }
}

/// Sends a chunk. Blocks until there is capacity, except in a simulated process.
pub(super) fn send_chunk(chunks: &mpsc::Sender<Chunk>, chunk: Chunk) -> io::Result<()> {
    let closed = || io::Error::from(io::ErrorKind::BrokenPipe);
    match SimProcess::is_simulated() {
        true => chunks.try_send(chunk).map_err(|_| closed()),
        false => chunks.blocking_send(chunk).map_err(|_| closed()),
    }
}

/// Writes chunks to a channel. Only for blocking threads.
pub(super) struct ChannelWriter(pub(super) mpsc::Sender<Chunk>);

impl Write for ChannelWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let chunk = Bytes::copy_from_slice(&bytes[..bytes.len().min(CHUNK_SIZE)]);
        let length = chunk.len();
        send_chunk(&self.0, Ok(chunk))?;
        Ok(length)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Reads chunks from a channel. Only for blocking threads.
pub(super) struct ChannelReader {
    chunks: mpsc::Receiver<Chunk>,
    chunk: Bytes,
}

impl ChannelReader {
    pub(super) const fn new(chunks: mpsc::Receiver<Chunk>) -> Self {
        Self { chunks, chunk: Bytes::new() }
    }
}

impl Read for ChannelReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() {
            let chunk = match SimProcess::is_simulated() {
                true => self.chunks.try_recv().ok(),
                false => self.chunks.blocking_recv(),
            };
            match chunk {
                Some(chunk) => self.chunk = chunk?,
                None => return Ok(0),
            }
        }
        let length = buffer.len().min(self.chunk.len());
        buffer[..length].copy_from_slice(&self.chunk.split_to(length));
        Ok(length)
    }
}
