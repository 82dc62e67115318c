//! Closes connections whose client stops reading. A write that is blocked for 60 seconds fails with `TimedOut`.
//!
//! Without this limit, a response to such a client would wait forever. The time counts only while data is waiting, so
//! idle connections are not affected.

use std::io::{Error, ErrorKind, IoSlice, Result};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::serve::Listener;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep};

/// The maximum time that a write can be blocked. Working networks do not stall for that long.
pub(super) const WRITE_TIMEOUT: Duration = Duration::from_secs(60);

/// A listener whose connections have a write timeout.
pub(super) struct WriteTimeoutListener<L>(pub(super) L);

/// A connection whose writes fail if the client reads nothing for `timeout`.
pub(super) struct WriteTimeoutStream<C> {
    inner: C,
    timeout: Duration,
    deadline: Pin<Box<Sleep>>,
    is_blocked: bool,
}

impl<L: Listener> Listener for WriteTimeoutListener<L> {
    type Io = WriteTimeoutStream<L::Io>;
    type Addr = L::Addr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        let (connection, address) = self.0.accept().await;
        (WriteTimeoutStream::new(connection, WRITE_TIMEOUT), address)
    }

    fn local_addr(&self) -> Result<Self::Addr> {
        self.0.local_addr()
    }
}

impl<C> WriteTimeoutStream<C> {
    pub(super) fn get_ref(&self) -> &C {
        &self.inner
    }

    fn new(inner: C, timeout: Duration) -> Self {
        Self { inner, timeout, deadline: Box::pin(tokio::time::sleep(timeout)), is_blocked: false }
    }

    /// Returns the result of a write, or `TimedOut` if the write has been blocked for too long.
    fn poll_timeout<T>(&mut self, context: &mut Context<'_>, written: Poll<Result<T>>) -> Poll<Result<T>> {
        if written.is_ready() {
            self.is_blocked = false;
            return written;
        }
        if !self.is_blocked {
            self.is_blocked = true;
            let deadline = Instant::now() + self.timeout;
            self.deadline.as_mut().reset(deadline);
        }
        ready!(self.deadline.as_mut().poll(context));
        Poll::Ready(Err(Error::new(ErrorKind::TimedOut, "the client does not read")))
    }
}

impl<C: AsyncRead + Unpin> AsyncRead for WriteTimeoutStream<C> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<Result<()>> {
        Pin::new(&mut self.inner).poll_read(context, buffer)
    }
}

impl<C: AsyncWrite + Unpin> AsyncWrite for WriteTimeoutStream<C> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<Result<usize>> {
        let written = Pin::new(&mut self.inner).poll_write(context, bytes);
        self.poll_timeout(context, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<Result<usize>> {
        let written = Pin::new(&mut self.inner).poll_write_vectored(context, slices);
        self.poll_timeout(context, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        let flushed = Pin::new(&mut self.inner).poll_flush(context);
        self.poll_timeout(context, flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        let shut = Pin::new(&mut self.inner).poll_shutdown(context);
        self.poll_timeout(context, shut)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::task::Waker;

    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    #[tokio::test]
    async fn a_blocked_write_times_out_and_other_writes_succeed() {
        let (near, mut far) = duplex(16);
        // Without any timeout, each write that has to wait fails.
        let mut near = WriteTimeoutStream::new(near, Duration::ZERO);
        for _ in 0..3 {
            near.write_all(&[7; 16]).await.unwrap();
            near.flush().await.unwrap();
            far.read_exact(&mut [0; 16]).await.unwrap();
        }
        near.write_all(&[7; 16]).await.unwrap();
        let error = near.write_all(&[7; 1]).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::TimedOut);
    }

    #[tokio::test]
    async fn the_write_deadline_restarts_when_the_client_reads() {
        let (near, mut far) = duplex(16);
        let mut near = WriteTimeoutStream::new(near, WRITE_TIMEOUT);
        let mut context = Context::from_waker(Waker::noop());
        let mut write = |near: &mut WriteTimeoutStream<_>| Pin::new(near).poll_write(&mut context, &[7; 16]);
        assert!(matches!(write(&mut near), Poll::Ready(Ok(16))));
        let initial = near.deadline.deadline();
        assert!(write(&mut near).is_pending() && near.is_blocked);
        let blocked = near.deadline.deadline();
        assert!(blocked > initial && write(&mut near).is_pending());
        assert_eq!(
            near.deadline.deadline(),
            blocked,
            "the deadline does not move while the client reads nothing"
        );
        far.read_exact(&mut [0; 8]).await.unwrap();
        assert!(matches!(write(&mut near), Poll::Ready(Ok(8))) && !near.is_blocked);
        assert!(write(&mut near).is_pending() && near.deadline.deadline() > blocked);
    }
}
