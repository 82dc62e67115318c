//! What a launcher tells its supervisor, on the pipe that is its standard error at first. No command inherits that pipe.
//!
//! The dynamic linker can write warnings to it too, so each message begins with a control character.

use std::fs::File;
use std::io::{self, PipeReader, Read, Write};

use tokio::net::unix::pipe;

/// Begins a line with the credentials in the files of variables, as JSON.
const CREDENTIALS: char = '\u{1}';
/// Says that nothing has started. The reason can follow, and nothing else.
const REFUSAL: char = '\0';

/// The end of the launcher.
#[derive(Debug)]
pub(super) struct Sender(pub(super) File);

impl Sender {
    /// Names values that the output must not show. Call it before a program gets them.
    pub(super) fn send_credentials(&self, values: &[&str]) -> io::Result<()> {
        (&self.0).write_all(format!("{CREDENTIALS}{}\n", serde_json::to_string(values)?).as_bytes())
    }

    pub(super) fn send_refusal(&self, why: &str) -> io::Result<()> {
        write!(&self.0, "{REFUSAL}{why}")
    }
}

/// The end of the supervisor. The default is that of a command without a launcher.
#[derive(Debug, Default)]
pub(in crate::worker) struct Receiver {
    /// The pipe, and a copy that the runtime watches. `None` after its end.
    pipe: Option<(PipeReader, pipe::Receiver)>,
    received: Vec<u8>,
}

impl Receiver {
    pub(in crate::worker) fn new(pipe: PipeReader) -> io::Result<Self> {
        // This makes both of them non-blocking.
        let watched = pipe::Receiver::from_owned_fd(pipe.try_clone()?.into())?;
        Ok(Self { pipe: Some((pipe, watched)), received: Vec::new() })
    }

    /// Waits until there can be something to [receive](Self::receive). A launcher blocks if its pipe is full.
    pub(in crate::worker) async fn readable(&self) {
        let Some((_, watched)) = &self.pipe else { return std::future::pending().await };
        let _ = watched.readable().await;
        // Clears the readiness, because the caller reads to the end.
        let _ = watched.try_io(|| Err::<(), _>(io::ErrorKind::WouldBlock.into()));
    }

    /// Reads all that was sent, and returns true if there was anything. It asks the kernel, because the runtime may learn of
    /// a command's output before it learns of an earlier message.
    pub(in crate::worker) fn receive(&mut self) -> bool {
        let Some((pipe, _)) = &mut self.pipe else { return false };
        let before = self.received.len();
        let read = pipe.read_to_end(&mut self.received);
        if !read.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock) {
            self.pipe = None;
        }
        self.received.len() > before
    }

    pub(in crate::worker) fn credentials(&self) -> Vec<String> {
        let text = String::from_utf8_lossy(&self.received);
        let messages = text.lines().filter_map(|line| Some(line.split_once(CREDENTIALS)?.1));
        messages.filter_map(|json| serde_json::from_str::<Vec<String>>(json).ok()).flatten().collect()
    }

    /// Returns the reason if the launcher has started nothing. It can be empty.
    pub(in crate::worker) fn refusal(&self) -> Option<String> {
        Some(String::from_utf8_lossy(&self.received).split_once(REFUSAL)?.1.to_owned())
    }
}
