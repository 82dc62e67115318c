//! Runs the command of a supervisor: starts it, writes its input, waits for it, and stops it if necessary.
//!
//! As in cron, a command has ended when its first process has ended and no process has its output open any more. So
//! background processes finish, and daemons that have closed their streams survive.

use std::io::{self, PipeReader, PipeWriter};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Command, ExitStatus};
use std::time::Duration;

use campanile_api::credential;
use campanile_api::lease::LeasedFiring;
use campanile_api::mask::Mask;
use campanile_api::policy::RetryOnCodes;
use campanile_api::released_texts::CommandEnd;
use campanile_api::time::Rfc3339;
use campanile_client::worker::parts::Holder;
use campanile_client::worker::{JobOutput, Outcome, StopReason};
use campanile_core::model::definition::RetryOn;
use campanile_core::primitives::time::Span;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::unix::pipe;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::cgroup::Cgroup;
use super::launcher::channel;
use super::limits::{Limit, Limits};
use super::messages::{ALLOW_HUGE_PAGES, Ending, Settings};
use super::printer::Printer;
use super::procfs::ProcessId;
use super::program::Program;
use super::shutdown::StopOrders;
use super::tree::{MARK, Reaper, Tree, still_running, with_unstopped};
use super::users::Account;
use super::{env, launcher, os_limits, platform};
use crate::terminal::io::wall_clock;

/// The exit code of a shell for a command that it cannot start.
const NOT_STARTED: i32 = 127;
/// A command that ended by signal `n` has the code `SIGNALS + n`, as in a shell.
const SIGNALS: i32 = 128;
/// The exit code of a command that has exceeded a limit: that of SIGKILL.
const OVER_LIMIT: i32 = SIGNALS + 9;
/// A machine that shuts down signals all processes within this time, in any order.
const SHUTDOWN_SKEW: Duration = Duration::from_millis(250);
/// Time for reading the rest of the output of a stopped command. It can have passed the pipe to another process.
const LAST_OUTPUT: Duration = Duration::from_secs(2);

const CHUNK: usize = 16 * 1024;
/// Longer lines are printed in pieces.
const MAX_LINE: usize = 64 * 1024;

#[derive(Debug)]
pub(super) struct Runner {
    pub(super) settings: Settings,
    pub(super) id: String,
    pub(super) cluster: env::Cluster,
    /// The supervisor is in it until the command has started.
    pub(super) cgroup: Option<Cgroup>,
    pub(super) restores_huge_pages: bool,
    pub(super) stdout: Printer,
    pub(super) orders: StopOrders,
}

/// A command that has started.
#[derive(Debug)]
pub(super) struct Running {
    pub(super) first: Option<ProcessId>,
    pub(super) started_at: Rfc3339,
    began: Instant,
    tree: Tree,
    input: pipe::Sender,
    output: pipe::Receiver,
    launcher: channel::Receiver,
    /// The CPU time that the cgroup had before.
    cpu_before: Duration,
}

/// Reasons to stop a command before its end.
#[derive(Debug, Clone, Copy)]
enum StopCause {
    /// The firing was cancelled or the lease is lost.
    Job(StopReason),
    /// The worker is shutting down.
    Worker,
    /// The command has run for this long, its time limit.
    Timeout(Span),
    Limit(Limit),
}

impl Runner {
    /// Starts the command of a firing.
    /// Returns what to report if it cannot be started. That is a refusal, because another worker may be able to.
    pub(super) async fn start(&self, leased: &LeasedFiring) -> Result<Running, Ending> {
        let (program, retry_on) = (&self.settings.program, leased.retry_on.as_ref());
        if let Some(why) = program.refusal(leased) {
            return Err(Outcome::failed(why).refused().into());
        }
        let (command, account) =
            program.command(leased).await.map_err(|why| failure(NOT_STARTED, why, retry_on).refused())?;
        let name = command.get_program().to_owned();
        self.spawn(command, account.as_ref()).map_err(|error| {
            let why = format!("{} cannot be started: {}", name.display(), os_limits::explain(&error));
            match (program, error.kind()) {
                // The reason can be temporary, such as a lack of processes.
                (_, io::ErrorKind::WouldBlock | io::ErrorKind::OutOfMemory) => {
                    Outcome::retry(why).refused().into()
                }
                (Program::OfSchedule(_), _) => failure(NOT_STARTED, why, retry_on).refused().into(),
                // This ends the worker, and another one can run the command.
                (Program::Fixed { .. }, _) => {
                    Ending { spawn_error: Some(why.clone()), ..Outcome::retry(why).refused().into() }
                }
            }
        })
    }

    fn spawn(&self, mut command: Command, account: Option<&Account>) -> io::Result<Running> {
        let ((stdin, input), (output, stdout)) = (pipe_for(account)?, pipe_for(account)?);
        let (input, output) =
            (pipe::Sender::from_owned_fd(input.into())?, pipe::Receiver::from_owned_fd(output.into())?);
        // One pipe for both streams keeps the order of the writes. The group keeps `kill 0` away from the supervisor.
        command.stdin(stdin).stderr(stdout.try_clone()?).stdout(stdout).process_group(0).env(MARK, &self.id);
        self.cluster.set_variables(&mut command);
        let mut launcher = channel::Receiver::default();
        if launcher::is_launcher(&command) {
            let (reader, writer) = io::pipe()?;
            command.stderr(writer);
            launcher = channel::Receiver::new(reader)?;
        }
        let (reaper, cpu_before) =
            (Reaper::new()?, self.cgroup.as_ref().and_then(Cgroup::cpu_time).unwrap_or_default());
        if self.restores_huge_pages {
            command.env_remove(ALLOW_HUGE_PAGES);
            platform::allow_huge_pages(true);
        }
        let started_at = Rfc3339(wall_clock());
        let began = Instant::now();
        let child = command.spawn();
        if self.restores_huge_pages {
            platform::allow_huge_pages(false);
        }
        let pid = child?.id().cast_signed();
        let first = platform::process(pid).map(|first| first.id);
        Ok(Running {
            first,
            started_at,
            began,
            tree: Tree::new(pid, reaper),
            input,
            output,
            launcher,
            cpu_before,
        })
    }

    /// Waits until the command has ended, or stops it. Also returns the reason if the holder has stopped it.
    pub(super) async fn finish(
        &self,
        running: Running,
        holder: &Holder,
        archive: Option<mpsc::Sender<Vec<u8>>>,
    ) -> (Ending, Option<StopReason>) {
        let Running { began, mut tree, input, output, launcher, cpu_before, .. } = running;
        let (job, leased) = (holder.job(), holder.job().leased());
        // With the supervisor in it, the cgroup must be neither limited nor killed.
        let cgroup = self.cgroup.as_ref().filter(|cgroup| cgroup.release(0).is_ok());
        let limits = Limits::new(leased.command.as_ref(), cgroup, cpu_before);
        let _feeding = write_stdin(input, self.settings.program.stdin(leased));
        let stdout = self.stdout.clone();
        let print = self.settings.prints.then_some(move |lines: &[u8]| stdout.print(lines));
        let mut reader = AbortOnDropHandle::new(tokio::spawn(forward_output(
            output,
            print,
            (credentials_of(leased), launcher),
            job.output().clone(),
            archive,
        )));
        let ended = tokio::select! {
            biased;
            end = ended(&mut tree, &mut reader) => limits.hit_in_kernel().map(StopCause::Limit).map_or(Ok(end), Err),
            cause = self.wait_for_stop_cause(holder, &limits) => Err(cause),
        };
        let took = began.elapsed();
        if let Ok((status, Some(why))) = ended {
            let outcome = match why.is_empty() {
                true => outcome(status, &[], leased.retry_on.as_ref()),
                false => failure(NOT_STARTED, why, leased.retry_on.as_ref()),
            };
            return (outcome.refused().into(), None);
        }
        let cause = match ended.map(|(status, _)| status) {
            Ok(status) if timeout(shutdown_wait(status, took), self.orders.requested()).await.is_ok() => {
                StopCause::Worker
            }
            Ok(status) => {
                let success_codes = leased.command.as_ref().map_or(&[][..], |command| &command.success_codes);
                let outcome = outcome(status, success_codes, leased.retry_on.as_ref());
                return (Ending { duration: Some(took), ..outcome.into() }, None);
            }
            Err(cause) => cause,
        };
        let left = self.stop(&mut tree, cgroup, holder, cause).await;
        let duration = Some(began.elapsed());
        if !reader.is_finished() {
            let _ = timeout(LAST_OUTPUT, reader).await;
        }
        if left > 0 {
            job.log(format!("campanile: the attempt has ended, but {}", still_running(left)));
        }
        let outcome = stopped(cause, left, leased.retry_on.as_ref());
        let ending =
            Ending { is_interrupted: matches!(cause, StopCause::Worker), duration, ..outcome.into() };
        (ending, if let StopCause::Job(reason) = cause { Some(reason) } else { None })
    }

    async fn wait_for_stop_cause(&self, holder: &Holder, limits: &Limits<'_>) -> StopCause {
        let timed_out = async {
            match holder.job().leased().command.as_ref().and_then(|command| command.timeout) {
                Some(limit) => {
                    sleep(limit.0.into()).await;
                    StopCause::Timeout(limit.0)
                }
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            reason = holder.job().cancelled() => StopCause::Job(reason),
            () = self.orders.requested() => StopCause::Worker,
            cause = timed_out => cause,
            limit = limits.exceeded() => StopCause::Limit(limit),
        }
    }

    /// Sends SIGTERM to all processes. Sends SIGKILL after the grace period, before the end of an exclusive lease, or
    /// on the order of the worker. Returns how many processes are left.
    async fn stop(
        &self,
        tree: &mut Tree,
        cgroup: Option<&Cgroup>,
        holder: &Holder,
        cause: StopCause,
    ) -> usize {
        let firing = &holder.job().leased().firing;
        tracing::debug!(firing, ?cause, "stopping the command");
        // Skip the grace period for a memory limit, because the memory would keep growing during it.
        if !self.orders.kill.is_cancelled() && !matches!(cause, StopCause::Limit(Limit::Memory(_))) {
            tree.terminate();
            tokio::select! {
                biased;
                () = tree.ended() => return 0,
                () = self.orders.kill.cancelled() => {}
                () = holder.last_moment() => {}
                () = sleep(self.settings.grace) => {}
            }
            tracing::warn!(firing, "the command did not stop, killing it");
        }
        tree.kill(cgroup).await
    }
}

/// Returns what to mask in the output of a command: its secrets, and the other credentials in its definition.
fn credentials_of(leased: &LeasedFiring) -> Vec<String> {
    let Some(command) = &leased.command else { return Vec::new() };
    let secrets = command.secret_env.keys().filter_map(|name| command.env.get(name));
    let in_variables = command.env.iter().flat_map(|(name, value)| credential::in_variable(name, value));
    let others = in_variables.chain(credential::in_command_line(&command.run));
    secrets.cloned().chain(others.filter(|value| credential::is_masked(value)).map(str::to_owned)).collect()
}

/// Returns a pipe that the user of the command can open again.
fn pipe_for(account: Option<&Account>) -> io::Result<(PipeReader, PipeWriter)> {
    let (reader, writer) = io::pipe()?;
    if let Some(Err(error)) = account.map(|account| account.give(&reader)) {
        tracing::warn!(%error, "the command cannot open /dev/stdin, /dev/stdout and /dev/stderr");
    }
    Ok((reader, writer))
}

/// Writes the input and closes the stream. Ignores errors: a command does not have to read its input.
fn write_stdin(mut stdin: pipe::Sender, input: Vec<u8>) -> AbortOnDropHandle<()> {
    AbortOnDropHandle::new(tokio::spawn(async move {
        let _ = stdin.write_all(&input).await;
    }))
}

/// Waits for the end of the first process and of the output. Also returns the reason if a launcher has started nothing.
async fn ended(
    tree: &mut Tree,
    reader: &mut AbortOnDropHandle<Option<String>>,
) -> (ExitStatus, Option<String>) {
    let status = tree.status().await;
    // Meanwhile, collect the background processes that end.
    let collect = async {
        tree.collect().await;
        std::future::pending().await
    };
    tokio::select! {
        biased;
        refusal = reader => (status, refusal.ok().flatten()),
        never = collect => never,
    }
}

/// Returns how long a supervisor waits for its own signal after a command has ended, before it believes the exit status.
///
/// A shutdown can reach the command first, and a command that handles SIGTERM can exit with any code, even 0. Waiting in full
/// after every command would limit each slot to four a second. So unless the status shows SIGTERM, the wait is at most a
/// tenth of the command's duration. Its signal mask cannot show that it had no handler, because Python resets it at exit.
fn shutdown_wait(status: ExitStatus, duration: Duration) -> Duration {
    const SIGTERM: i32 = 15;
    let shows_sigterm = status.signal() == Some(SIGTERM) || status.code() == Some(SIGNALS + SIGTERM);
    if shows_sigterm { SHUTDOWN_SKEW } else { (duration / 10).min(SHUTDOWN_SKEW) }
}

fn outcome(status: ExitStatus, success_codes: &[u8], retry_on: Option<&RetryOnCodes>) -> Outcome {
    let (code, why) = match (status.code(), status.signal()) {
        (Some(code), _) => (code, CommandEnd::Exit(code).to_string()),
        (None, Some(signal)) => (SIGNALS + signal, CommandEnd::Signal(signal).to_string()),
        (None, None) => return Outcome::failed(status.to_string()),
    };
    let is_success = code == 0 || success_codes.iter().any(|listed| i32::from(*listed) == code);
    if is_success { Outcome::succeeded() } else { failure(code, why, retry_on) }
}

/// Returns the outcome of a command that was stopped, whatever its exit code is. `left` of its processes still run.
fn stopped(cause: StopCause, left: usize, retry_on: Option<&RetryOnCodes>) -> Outcome {
    let outcome = match cause {
        StopCause::Job(StopReason::Cancelled) => Outcome::cancelled(),
        StopCause::Job(reason) => Outcome::timed_out(reason.as_str()),
        StopCause::Worker => Outcome::retry("the worker was stopped before the command ended"),
        StopCause::Timeout(limit) => Outcome::timed_out(format!("stopped after {limit}, its timeout")),
        StopCause::Limit(limit) => failure(OVER_LIMIT, limit.describe(), retry_on),
    };
    with_unstopped(outcome, left)
}

/// Returns the outcome of a command that failed with an exit code. The rule of the schedule decides about a
/// retry.
fn failure(code: i32, why: String, retry_on: Option<&RetryOnCodes>) -> Outcome {
    let code = u8::try_from(code).unwrap_or(u8::MAX);
    let is_retried = retry_on.map_or(code == RetryOn::TEMPORARY_FAILURE, |codes| codes.includes(code));
    match is_retried {
        // A time marks the retry as the wish of the command, which is granted even if it otherwise runs at most once.
        true if code == RetryOn::TEMPORARY_FAILURE => Outcome::retry(why).retry_after(Duration::ZERO),
        true => Outcome::retry(why),
        false => Outcome::failed(why),
    }
}

/// Reads `from` to its end, adds it to `output` and `archive`, and passes it to `print`. That gets whole lines, so that
/// lines of parallel commands do not mix. None of them gets the `credentials`, or those that the launcher names.
/// Returns the refusal of the launcher.
async fn forward_output(
    mut from: impl AsyncRead + Unpin,
    mut print: Option<impl FnMut(&[u8])>,
    (credentials, mut launcher): (Vec<String>, channel::Receiver),
    output: JobOutput,
    mut archive: Option<mpsc::Sender<Vec<u8>>>,
) -> Option<String> {
    let mut mask = Mask::new(credentials.iter().map(String::as_str));
    let (mut chunk, mut line) = (Vec::new(), Vec::new());
    let mut has_ended = false;
    while !has_ended {
        // A read error ends the stream. The output until then is kept.
        chunk.reserve(CHUNK);
        has_ended = tokio::select! {
            biased;
            read = from.read_buf(&mut chunk) => !read.is_ok_and(|read| read > 0),
            () = launcher.readable() => false,
        };
        if launcher.receive() {
            mask.replace_values(credentials.iter().chain(&launcher.credentials()).map(String::as_str));
        }
        if chunk.is_empty() && !has_ended {
            continue;
        }
        if !mask.is_empty() {
            chunk = if has_ended { mask.finish() } else { mask.push(&chunk) };
        }
        output.write(&chunk);
        if let Some(chunks) = archive.as_ref().filter(|_| !chunk.is_empty())
            && chunks.send(chunk.clone()).await.is_err()
        {
            // The archive accepts no more output: it is full, or has logged an error.
            archive = None;
        }
        if let Some(print) = &mut print {
            line.extend_from_slice(&chunk);
            let last_end = chunk.iter().rposition(|byte| *byte == b'\n');
            let whole = last_end.map(|end| line.len() - chunk.len() + end + 1);
            if let Some(length) = whole.or((line.len() > MAX_LINE).then_some(line.len())) {
                print(&line[..length]);
                line.drain(..length);
            }
        }
        chunk.clear();
        // A command that writes without a pause must not delay the timers.
        tokio::task::yield_now().await;
    }
    if let Some(mut print) = print.filter(|_| !line.is_empty()) {
        line.push(b'\n');
        print(&line);
    }
    launcher.refusal()
}

#[cfg(test)]
mod tests {
    use campanile_api::lease::SettleOutcome;
    use campanile_api::policy::AnyCode;

    use super::*;

    #[test]
    fn exit_codes_and_signals_determine_the_outcome() {
        let ended = |status: i32, retry_on: Option<&RetryOnCodes>| {
            outcome(ExitStatus::from_raw(status), &[9, 24], retry_on)
        };
        let failed = |why: &str, is_retried: bool| match is_retried {
            true if why == "exit code 75" => Outcome::retry(why).retry_after(Duration::ZERO),
            true => Outcome::retry(why),
            false => Outcome::failed(why),
        };
        let (any, listed) = (RetryOnCodes::Any(AnyCode::Any), RetryOnCodes::Codes(vec![1, 137]));
        for (status, why, by_default, if_listed) in [
            (75 << 8, "exit code 75", true, false),
            (1 << 8, "exit code 1", false, true),
            (255 << 8, "exit code 255", false, false),
            (9, "killed by signal 9", false, true),
        ] {
            assert_eq!(ended(status, None), failed(why, by_default));
            assert_eq!(ended(status, Some(&listed)), failed(why, if_listed));
            assert_eq!(ended(status, Some(&any)), failed(why, true));
        }
        assert_eq!(ended(0, Some(&any)), Outcome::succeeded());
        assert_eq!(ended(24 << 8, Some(&any)), Outcome::succeeded());
    }

    #[test]
    fn success_codes_cover_a_signal_whether_or_not_a_shell_reports_it() {
        for status in [15, 143 << 8].map(ExitStatus::from_raw) {
            assert_eq!(outcome(status, &[143], None), Outcome::succeeded());
            assert_ne!(outcome(status, &[15], None), Outcome::succeeded());
        }
    }

    #[test]
    fn the_reason_for_a_stop_determines_the_outcome() {
        let stopped_by = |cut| stopped(cut, 0, None);
        assert_eq!(stopped_by(StopCause::Job(StopReason::Cancelled)), Outcome::cancelled());
        assert_eq!(
            stopped_by(StopCause::Worker),
            Outcome::retry("the worker was stopped before the command ended")
        );
        assert_eq!(
            stopped_by(StopCause::Timeout(Span::from_secs(7200))),
            Outcome::timed_out("stopped after 2h, its timeout")
        );
    }

    #[test]
    fn every_stop_reports_unstopped_processes_and_prevents_a_retry() {
        for (cause, expected) in [
            (StopCause::Job(StopReason::Cancelled), SettleOutcome::Cancelled),
            (StopCause::Job(StopReason::LeaseLost), SettleOutcome::Failed),
            (StopCause::Job(StopReason::Expired), SettleOutcome::Failed),
            (StopCause::Job(StopReason::Deadline), SettleOutcome::Failed),
            (StopCause::Worker, SettleOutcome::Failed),
            (StopCause::Timeout(Span::from_secs(2)), SettleOutcome::Failed),
        ] {
            let outcome = stopped(cause, 2, Some(&RetryOnCodes::Any(AnyCode::Any)));
            assert_eq!(outcome.request().outcome, expected, "{cause:?}");
            assert!(outcome.request().error.ends_with(&still_running(2)), "{outcome:?}");
        }
    }

    #[tokio::test]
    async fn output_is_printed_in_whole_lines() {
        let mut printed = Vec::new();
        let print = |lines: &[u8]| printed.push(String::from_utf8_lossy(lines).into_owned());
        let from = (&b"one\ntw"[..]).chain(&b"o\nthr"[..]);
        forward_output(from, Some(print), Default::default(), JobOutput::default(), None).await;
        assert_eq!(printed, ["one\n", "two\n", "thr\n"]);
    }
}
