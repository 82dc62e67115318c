//! Streams, terminal properties and clock of a command. Tests replace them.

use std::io::{self, BufWriter, IsTerminal, Read, Write};
use std::time::{SystemTime, UNIX_EPOCH};

use campanile_core::primitives::time::Timestamp;

use super::local_time::terminal_zone;
use super::wrap::{indentation, wrap};

/// Input and output of a command, and its start time.
pub struct Io<'a> {
    /// Standard output, for data.
    pub out: &'a mut dyn Write,
    /// Standard error, for messages.
    pub err: &'a mut dyn Write,
    /// Standard input, which `-` reads.
    pub input: &'a mut dyn Read,
    /// True if `out` is a terminal.
    pub terminal: bool,
    /// The width that help, tables and messages must fit. `None` for a pipe, and with `-o wide`.
    pub columns: Option<usize>,
    /// True with `-o wide`, which adds internal details such as uids and log indexes.
    pub wide: bool,
    /// True if `err` supports colours and `NO_COLOR` is not set.
    pub color: bool,
    /// The wall clock at the start of the command.
    pub now: Timestamp,
    /// Reads the wall clock for relative times in the output, because a response can take seconds.
    pub clock: fn() -> Timestamp,
    /// The time zone in which times are read and printed, such as `Europe/Berlin`.
    pub zone: String,
}

impl Io<'_> {
    /// Calls `act` with the streams of this process.
    pub fn with_process<T>(act: impl FnOnce(&mut Io<'_>) -> T) -> T {
        let stdout = io::stdout();
        let terminal = stdout.is_terminal();
        let color =
            io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
        let mut out = BufWriter::with_capacity(64 * 1024, stdout.lock());
        let done = act(&mut Io {
            out: &mut out,
            err: &mut io::stderr().lock(),
            input: &mut io::stdin().lock(),
            terminal,
            columns: terminal.then(terminal_columns).flatten(),
            wide: false,
            color,
            now: wall_clock(),
            clock: wall_clock,
            zone: terminal_zone(),
        });
        // The command has already flushed and reported errors. Dropping the writer would flush again after
        // a broken pipe.
        let (_, _) = out.into_parts();
        done
    }

    /// Prints a message with local times to standard error, after the pending data. Ignores write errors: if
    /// data cannot be written, the next write or the final flush reports it.
    pub(crate) fn message(&mut self, text: &str) {
        let _ = self.out.flush();
        let text = self.wrapped(&self.local_times(text));
        let _ = writeln!(self.err, "{text}");
    }

    /// Returns a text whose lines fit the terminal.
    pub(crate) fn wrapped(&self, text: &str) -> String {
        let Some(columns) = self.columns else { return text.to_owned() };
        text.split('\n').map(|line| wrap(line, columns, indentation(line))).collect::<Vec<_>>().join("\n")
    }

    /// Prints a message that begins with `warning:`.
    pub(crate) fn warn(&mut self, text: &str) {
        self.message(&format!("{} {text}", self.paint("33", "warning:")));
    }

    /// Returns `word` in colour if colours are supported. `code` is an SGR parameter such as `31`.
    pub(crate) fn paint(&self, code: &str, word: &str) -> String {
        if self.color { format!("\x1b[{code}m{word}\x1b[0m") } else { word.to_owned() }
    }
}

pub(crate) fn wall_clock() -> Timestamp {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Timestamp::from_millis(i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX))
}

/// Returns the width of the terminal of standard output. The variable `COLUMNS` overrides it.
fn terminal_columns() -> Option<usize> {
    let chosen = std::env::var("COLUMNS").ok().and_then(|columns| columns.parse().ok());
    let measured = || rustix::termios::tcgetwinsize(io::stdout()).ok().map(|size| usize::from(size.ws_col));
    chosen.or_else(measured).filter(|columns| *columns > 0)
}
