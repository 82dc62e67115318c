//! Sends the ordinary logging of a job to its output.

use std::io;

use super::Job;

/// Writes to the output of [`Job::current`]. Outside of a job, it discards everything.
///
/// Give it to a logger. With `tracing-subscriber`, it can be one layer beside the others:
///
/// ```
/// use campanile_client::app::{Definition, testing::TestApp};
/// use campanile_client::worker::LogWriter;
/// use tracing_subscriber::prelude::*;
///
/// # #[tokio::main]
/// # async fn main() -> Result<(), campanile_client::Error> {
/// tracing_subscriber::registry()
///     .with(tracing_subscriber::fmt::layer().with_ansi(false).with_writer(LogWriter::new))
///     .init();
///
/// let mut test = TestApp::new("shop", std::time::UNIX_EPOCH);
/// let greet = test.app().task("greet", Definition::new(), async |_job, name: String| {
///     tracing::info!("hello, {name}");
///     Ok(())
/// })?;
/// assert!(test.run(&greet, &"Ada".to_owned()).await?.output.contains("hello, Ada"));
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct LogWriter;

impl LogWriter {
    /// Returns the writer.
    #[must_use]
    pub const fn new() -> Self {
        Self
    }
}

impl io::Write for LogWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if let Some(job) = Job::current() {
            job.output().write(bytes);
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
