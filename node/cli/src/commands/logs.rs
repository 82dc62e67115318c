//! `campanile logs`: prints the output of a job, and follows it while the job runs.

use std::time::Duration;

use campanile_api::firing::Firing;
use campanile_api::output::gap_line;
use campanile_client::{ApiRequest, Client, Error, OutputRange};
use campanile_core::model::definition::ScheduleName;
use campanile_core::model::firing::FiringId;
use campanile_core::primitives::time::Timestamp;
use clap::Args;
use tokio::time::sleep;

use super::firing;
use crate::connection::response::read_as;
use crate::connection::{connect, path_of};
use crate::input::args::{self, Connect};
use crate::terminal::error::{CliError, ExitStatus};
use crate::terminal::format::{optional, shown};
use crate::terminal::io::Io;

/// How long a node waits for new output before it responds.
const MAX_WAIT: Duration = Duration::from_secs(10);
/// Time between two checks for the next attempt or run, and between two tries while no node responds.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of runs that are searched for one with output.
const MAX_RUNS: u64 = 100;

/// Arguments of `campanile logs`.
#[derive(Debug, Args)]
pub(super) struct LogsArgs {
    #[command(flatten)]
    connect: Connect,
    /// Name of a schedule, to select its latest run, or ID of a firing (frg_…)
    #[arg(value_name = "NAME|FIRING", value_parser = source)]
    source: Source,
    /// Attempt to start with [default: the last attempt]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    attempt: Option<u32>,
    /// Stream the output while the job runs, then that of its retries and, for a schedule name, of later runs until
    /// Ctrl-C
    #[arg(short, long)]
    follow: bool,
    /// Print only this many of the last lines, instead of the whole output
    #[arg(long, value_name = "LINES")]
    tail: Option<usize>,
}

/// The job whose output is printed.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Source {
    /// The latest run of a schedule.
    Schedule(ScheduleName),
    Firing(String),
}

/// Parses the name of a schedule or the id of a firing.
fn source(text: &str) -> Result<Source, String> {
    match text.parse::<FiringId>() {
        Ok(id) => Ok(Source::Firing(id.to_string())),
        Err(_) => args::name(text).map(Source::Schedule),
    }
}

pub(super) async fn run(args: LogsArgs, io: &mut Io<'_>) -> Result<(), CliError> {
    let client = connect(&args.connect)?;
    let mut printer = LogPrinter { client: &client, tail: args.tail, is_at_line_start: true };
    match (&args.source, args.follow) {
        (Source::Firing(id), false) => printer.print(id, args.attempt, io).await,
        (Source::Firing(id), true) => printer.follow(id, args.attempt, io).await,
        (Source::Schedule(name), true) => printer.follow_schedule(name, args.attempt, io).await,
        (Source::Schedule(name), false) => match printer.started_runs(name, true).await?.pop() {
            Some((_, id)) => printer.print(&id, args.attempt, io).await,
            None => {
                let detail = format!("{name} has no output yet: none of its latest runs has started");
                let hint = format!("see `campanile firing ls --schedule {name}`, or wait with --follow");
                Err(CliError::Input { exit: ExitStatus::NotFound, detail, hint })
            }
        },
    }
}

/// The start of the first attempt of a run, and the id of its firing. Orders the runs of a schedule.
type RunStart = (Timestamp, String);

/// Prints output as it was written to standard output, and everything else to standard error.
struct LogPrinter<'a> {
    client: &'a Client,
    /// The number of lines to start with.
    tail: Option<usize>,
    is_at_line_start: bool,
}

impl LogPrinter<'_> {
    /// Prints what is there of an attempt.
    async fn print(&mut self, id: &str, attempt: Option<u32>, io: &mut Io<'_>) -> Result<(), CliError> {
        let firing = self.firing(id).await?;
        let output = self.client.read_output(id, OutputRange { attempt, ..OutputRange::default() }).await?;
        io.message(&describe(&firing, output.attempt));
        match (&output.note, output.bytes.is_empty()) {
            (Some(note), _) => io.message(note),
            (None, true) if output.is_complete => io.message("it wrote no output"),
            (None, true) => io.message("there is no output yet; wait for it with --follow"),
            (None, false) => {}
        }
        self.write_start(&output.bytes, io)
    }

    /// Prints the next runs of a schedule, starting with the latest one.
    async fn follow_schedule(
        &mut self,
        name: &ScheduleName,
        mut attempt: Option<u32>,
        io: &mut Io<'_>,
    ) -> Result<(), CliError> {
        if self.started_runs(name, false).await?.is_empty() {
            io.message(&format!("{name} has not run yet; waiting for its first run"));
        }
        let mut last: Option<RunStart> = None;
        loop {
            let mut runs = retry_until_response(io, async || self.started_runs(name, false).await).await?;
            let printed = match &last {
                None => runs.len().saturating_sub(1),
                Some(last) => runs.partition_point(|run| run <= last),
            };
            if printed == runs.len() {
                sleep(POLL_INTERVAL).await;
            } else if printed == 0 && last.is_some() {
                io.message("some runs may be left out here; `campanile firing ls` lists all");
            }
            for run in runs.drain(printed..) {
                self.follow(&run.1, attempt.take(), io).await?;
                last = Some(run);
            }
        }
    }

    /// Prints the output of a firing until the firing has ended.
    async fn follow(&mut self, id: &str, mut attempt: Option<u32>, io: &mut Io<'_>) -> Result<(), CliError> {
        let mut is_end_printed = false;
        loop {
            let firing = retry_until_response(io, async || self.firing(id).await).await?;
            let started = firing.attempts.len() as u32;
            let number = attempt.unwrap_or(started.max(1));
            if number <= started {
                io.message(&describe(&firing, number));
                is_end_printed = number == started && firing::has_ended(&firing);
                self.follow_attempt(id, number, io).await?;
                attempt = Some(number + 1);
            } else if firing::has_ended(&firing) {
                if !is_end_printed {
                    io.message(&firing::describe_failure(&firing));
                }
                return Ok(());
            } else {
                sleep(POLL_INTERVAL).await;
            }
        }
    }

    /// Prints the output of an attempt until it has ended. Continues on another node at the same offset.
    async fn follow_attempt(&mut self, id: &str, number: u32, io: &mut Io<'_>) -> Result<(), CliError> {
        let mut range = OutputRange { attempt: Some(number), ..OutputRange::default() };
        let first = retry_until_response(io, async || self.client.read_output(id, range).await).await;
        let mut output = match first {
            // The output was deleted, or its node is down. Later attempts can still have some.
            Err(CliError::Api(Error::Problem(problem))) if problem.status == 404 => {
                io.message(&problem.to_string());
                return Ok(());
            }
            first => first?,
        };
        if let Some(note) = &output.note {
            io.message(note);
        }
        self.write_start(&output.bytes, io)?;
        range.wait = MAX_WAIT.min(self.client.timeout() / 3);
        while !output.is_complete {
            let next = output.next;
            range.from = Some(next);
            output = retry_until_response(io, async || self.client.read_output(id, range).await).await?;
            if output.offset > next {
                let line_end = if self.is_at_line_start { "" } else { "\n" };
                let gap = format!("{line_end}{}\n", gap_line(output.offset - next));
                self.write(gap.as_bytes(), io)?;
            }
            self.write(&output.bytes, io)?;
        }
        Ok(())
    }

    /// Prints the start of an output: all of it, or the number of lines that the user wants.
    fn write_start(&mut self, text: &[u8], io: &mut Io<'_>) -> Result<(), CliError> {
        let text = self.tail.take().map_or(text, |lines| last_lines(text, lines));
        self.write(text, io)
    }

    fn write(&mut self, bytes: &[u8], io: &mut Io<'_>) -> Result<(), CliError> {
        if let Some(last) = bytes.last() {
            self.is_at_line_start = *last == b'\n';
            io.out.write_all(bytes)?;
            io.out.flush()?;
        }
        Ok(())
    }

    async fn firing(&self, id: &str) -> Result<Firing, CliError> {
        read_as(&self.client.send(&ApiRequest::get(format!("/v1/firings/{id}"))).await?.body)
    }

    /// Returns the latest runs of a schedule that have started, in the order of their start.
    async fn started_runs(
        &self,
        name: &ScheduleName,
        may_be_deleted: bool,
    ) -> Result<Vec<RunStart>, CliError> {
        let call = ApiRequest::get(format!("{}/firings", path_of(name))).query("limit", &MAX_RUNS);
        let firings: Vec<Firing> = read_as(&match self.client.send(&call).await {
            Ok(mut page) => page.body["items"].take(),
            Err(error) if may_be_deleted => {
                firing::find_after_deletion(self.client, name, error).await?.into()
            }
            Err(error) => return Err(error.into()),
        })?;
        let start = |firing: &Firing| Some((firing.attempts.first()?.started_at.0, shown(&firing.id)));
        let mut runs: Vec<_> = firings.iter().filter_map(start).collect();
        runs.sort_unstable();
        Ok(runs)
    }
}

/// Repeats a request until a node responds. Prints the first failure.
async fn retry_until_response<T, E: Into<CliError>>(
    io: &mut Io<'_>,
    request: impl AsyncFn() -> Result<T, E>,
) -> Result<T, CliError> {
    let mut is_reported = false;
    loop {
        match request().await.map_err(Into::into) {
            Err(CliError::Api(error)) if error.is_retryable() => {
                if !is_reported {
                    io.message(&format!("{error}; retrying"));
                }
                is_reported = true;
                sleep(POLL_INTERVAL).await;
            }
            response => return response,
        }
    }
}

/// Returns which attempt follows, and how it ended.
fn describe(firing: &Firing, number: u32) -> String {
    let attempt = firing.attempts.iter().rev().find(|attempt| attempt.number == number);
    format!(
        "{}, scheduled {}, {}, attempt {number}: {}",
        optional(firing.schedule.as_ref()),
        firing.scheduled_at,
        shown(&firing.id),
        attempt.map_or_else(|| "running".to_owned(), firing::attempt_result)
    )
}

/// Returns the last lines of a text.
fn last_lines(text: &[u8], lines: usize) -> &[u8] {
    // A newline at the end belongs to the last line.
    let body = text.strip_suffix(b"\n").unwrap_or(text);
    let mut ends = (0..body.len()).rev().filter(|index| body[*index] == b'\n');
    match lines.checked_sub(1) {
        Some(before) => &text[ends.nth(before).map_or(0, |index| index + 1)..],
        None => &[],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_lines_are_cut_from_the_end() {
        let text = b"a\nb\n\nc\n";
        for (lines, expected) in [(0, ""), (1, "c\n"), (2, "\nc\n"), (3, "b\n\nc\n"), (9, "a\nb\n\nc\n")] {
            assert_eq!(last_lines(text, lines), expected.as_bytes(), "{lines}");
        }
        assert_eq!(last_lines(b"a\nb", 1), b"b");
        assert_eq!(last_lines(b"", 3), b"");
    }

    #[test]
    fn a_source_is_a_schedule_or_a_firing() {
        let id = format!("frg_{}", "0".repeat(32));
        assert_eq!(source(&id), Ok(Source::Firing(id.clone())));
        assert_eq!(source("backup"), args::name("default/backup").map(Source::Schedule));
        assert!(source("a/b/c").is_err());
    }
}
