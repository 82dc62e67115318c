//! The fork server: a process with a single thread, which forks a supervisor for each socket that the worker sends it.
//!
//! A process that executes the binary relocates its data and loads the trusted certificates, which takes most of a
//! supervisor's memory and start time. A forked process shares both with its parent. Only Linux uses this, because the
//! system libraries of macOS do not support `fork` without `exec`.
//!
//! Nothing may start a thread or a tokio runtime before the fork. Even a runtime that was dropped leaves a global pipe for
//! signals, which all supervisors would then share.

use std::ffi::c_int;
use std::io::{self, IoSlice, IoSliceMut, Write};
use std::mem::MaybeUninit;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::time::Duration;

use rustix::io::Errno;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage,
    SendFlags, recvmsg, sendmsg,
};
use rustix::process::setsid;
use rustix::stdio::dup2_stdin;
use tokio::io::Interest;

use super::messages::{Channel, Event, line, socket_to_worker};
use super::tree::Reaper;
use super::{os_limits, platform};

/// How often the fork server reaps the supervisors that have ended, while it has any.
const REAP_INTERVAL: Duration = Duration::from_millis(500);
/// The size of a control message with one file descriptor.
const CONTROL_SIZE: usize = rustix::cmsg_space!(ScmRights(1));

/// The process in which [`serve`] has returned.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// The fork server, which the worker no longer needs.
    ForkServer,
    /// A new supervisor. Its standard input is its own socket to the worker.
    Supervisor,
}

/// Asks a fork server for a supervisor that communicates through `socket`. Fails if the fork server has ended.
pub(super) async fn request(server: &Channel, socket: &UnixStream) -> io::Result<()> {
    let server = server.socket();
    server.async_io(Interest::WRITABLE, || send_socket(server, socket)).await
}

/// Forks supervisors until the worker closes its socket. Like `fork`, it also returns in each new process.
pub(super) fn serve() -> io::Result<Role> {
    let worker = socket_to_worker()?;
    // Ctrl-C must reach only the worker, which still starts the commands that it has leased.
    setsid()?;
    platform::set_process_name(c"fork-server");
    loop {
        let has_children = Reaper::reap(|_, _| {});
        worker.set_read_timeout(has_children.then_some(REAP_INTERVAL))?;
        let mut socket = match receive_socket(&worker) {
            Ok(Some(socket)) => socket,
            Ok(None) | Err(Errno::CONNRESET) => return Ok(Role::ForkServer),
            Err(Errno::AGAIN | Errno::INTR) => continue,
            Err(error) => return Err(error.into()),
        };
        match fork_process() {
            Ok(Role::ForkServer) => {}
            Ok(Role::Supervisor) => {
                // If a supervisor kept the socket of the fork server open, the worker would not notice the server's end.
                dup2_stdin(&socket)?;
                return Ok(Role::Supervisor);
            }
            Err(error) => {
                let _ = socket.write_all(&line(&Event::Unusable(os_limits::explain(&error))));
            }
        }
    }
}

#[expect(unsafe_code, reason = "the standard library cannot fork without executing a program")]
fn fork_process() -> io::Result<Role> {
    unsafe extern "C" {
        fn fork() -> c_int;
    }
    // SAFETY: This process has only one thread, so the child inherits no lock that another thread holds, and no data that
    // another thread is changing. Since the start of `main`, it has only created clients that have not connected yet.
    match unsafe { fork() } {
        -1 => Err(io::Error::last_os_error()),
        0 => Ok(Role::Supervisor),
        _ => Ok(Role::ForkServer),
    }
}

fn send_socket(server: impl AsFd, socket: &UnixStream) -> io::Result<()> {
    let descriptors = [socket.as_fd()];
    let mut space = [MaybeUninit::uninit(); CONTROL_SIZE];
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(&descriptors));
    // A stream carries a file descriptor only together with data.
    sendmsg(server, &[IoSlice::new(&[0])], &mut control, SendFlags::empty())?;
    Ok(())
}

/// Returns `None` at the end of the stream.
fn receive_socket(worker: &UnixStream) -> Result<Option<UnixStream>, Errno> {
    let mut space = [MaybeUninit::uninit(); CONTROL_SIZE];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    recvmsg(worker, &mut [IoSliceMut::new(&mut [0])], &mut control, RecvFlags::empty())?;
    let descriptor = control.drain().find_map(|message| match message {
        RecvAncillaryMessage::ScmRights(mut descriptors) => descriptors.next(),
        _ => None,
    });
    Ok(descriptor.map(UnixStream::from))
}
