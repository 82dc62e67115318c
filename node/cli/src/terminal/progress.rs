//! A progress bar in the last line of a terminal. It goes to standard error, never into the data.

use std::pin::pin;
use std::time::{Duration, Instant};

use super::io::Io;

/// Width of the bar in characters.
const WIDTH: usize = 30;

/// Seconds after which a read says that it waits.
const SLOW_READ: u64 = 3;

/// Waits for a response. Each second, it draws what `text` returns for the seconds that have passed.
pub(crate) async fn with_status_line<T>(
    response: impl Future<Output = T>,
    io: &mut Io<'_>,
    text: impl Fn(u64) -> Option<String>,
) -> T {
    let (mut progress, started) = (Progress::default(), Instant::now());
    let mut response = pin!(response);
    loop {
        if let Ok(response) = tokio::time::timeout(Duration::from_secs(1), response.as_mut()).await {
            progress.clear(io);
            return response;
        }
        if let Some(text) = text(started.elapsed().as_secs()) {
            progress.draw_text(io, &text);
        }
    }
}

/// The status line of a slow read. Without a quorum, the client retries for a long time before it fails. Most lists
/// have no `--stale`, so the line names a command that has it.
pub(crate) fn slow_read(seconds: u64) -> Option<String> {
    (seconds >= SLOW_READ)
        .then(|| format!("no response for {seconds} s; without a quorum, use `schedule ls --stale`"))
}

/// A progress bar that redraws itself in place.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    drawn: bool,
}

impl Progress {
    /// Draws the bar with `done` between 0 and 1, followed by a short text.
    pub(crate) fn draw(&mut self, io: &mut Io<'_>, done: f64, text: &str) {
        let done = done.clamp(0.0, 1.0);
        let full = (done * WIDTH as f64) as usize;
        let bar: String = (0..WIDTH).map(|index| if index < full { '#' } else { '.' }).collect();
        self.draw_text(io, &format!("[{bar}] {:3.0} %  {text}", done * 100.0));
    }

    /// Draws only a text, for work of unknown length.
    fn draw_text(&mut self, io: &mut Io<'_>, text: &str) {
        // Standard output may be a file. The line is still drawn if standard error is a terminal.
        if !(io.terminal || io.color) {
            return;
        }
        let line = format!("\r\x1b[2K{text}");
        // A failed write of a message is not an error.
        let _ = io.err.write_all(line.as_bytes()).and_then(|()| io.err.flush());
        self.drawn = true;
    }

    /// Erases the bar.
    pub(crate) fn clear(self, io: &mut Io<'_>) {
        if self.drawn {
            let _ = io.err.write_all(b"\r\x1b[2K").and_then(|()| io.err.flush());
        }
    }
}
