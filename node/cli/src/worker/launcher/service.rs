//! Runs the lines of a service in the order of systemd, and decides its result (systemd.service(5)).

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};

use campanile_api::command::service::{End, ErrorOutput, Line, Service, Step};
use campanile_core::primitives::time::Span;
use campanile_process::signals::Signals;
use rustix::fs::{Mode, RawMode};
use rustix::process::umask;

use super::{Exit, Launch, NOT_STARTED, conditions, is_for_launcher, log_to_output, own_variables};
use crate::worker::env::SERVICE_PATH;
use crate::worker::platform;
use crate::worker::program::is_program;
use crate::worker::tree::{Reaper, Tree};

/// The exit codes of systemd for a directory that cannot be entered, and a program that cannot be started.
const NO_DIRECTORY: u8 = 200;
const NO_PROGRAM: u8 = 203;
/// The exit code after a time limit, as that of timeout(1).
const TIMED_OUT: u8 = 124;
/// The end of a service that the supervisor has stopped.
const TERMINATED: End = End::Signal(15);

/// Why a service ends early.
#[derive(Debug, Clone, Copy)]
enum Halt {
    /// A line of `ExecCondition=` says that there is nothing to do.
    Skipped,
    Failed(End),
    TimedOut,
    /// The files or the rights for a line are missing.
    NotStarted,
}

struct Run<'a> {
    launch: &'a Launch,
    service: Service,
    signals: Signals,
    /// The processes, with the last line as the first.
    tree: Option<Tree>,
    /// The first reason to end early.
    halt: Option<Halt>,
    /// The end of the last line of `ExecStart=`.
    main: Option<End>,
}

/// Runs a service. After an error, none of its lines has started.
pub(super) fn run(launch: &Launch) -> Result<Exit, String> {
    let service = Service::parse(&launch.command.run)?;
    for is_assert in [false, true] {
        match conditions::unmet(launch, service.conditions.iter().filter(|one| one.is_assert == is_assert))? {
            None => {}
            Some(assert) if is_assert => return Err(format!("{assert} is not met")),
            Some(condition) => {
                log_to_output(&format!("skipped: {condition} is not met"));
                return Ok(Exit { code: 0, is_refusal: false });
            }
        }
    }
    if !service.mounts.is_empty() {
        launch.read(|| {
            conditions::check_mounts(&service.mounts).map_err(|why| format!("RequiresMountsFor: {why}"))
        })?;
    }
    umask(Mode::from_raw_mode(service.umask.unwrap_or(0o022) as RawMode));
    let ended = || -> std::io::Result<Exit> {
        platform::adopt_orphans()?;
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
            let run =
                Run { launch, service, signals: Signals::listen()?, tree: None, halt: None, main: None };
            Ok(run.all_steps().await)
        })
    };
    ended().map_err(|error| format!("the service cannot be started: {error}"))
}

impl Run<'_> {
    async fn all_steps(mut self) -> Exit {
        for step in Step::ALL.into_iter().filter(|step| *step != Step::StopPost) {
            if self.halt.is_none() {
                self.step(step).await;
            }
        }
        self.end_leftovers().await;
        self.step(Step::StopPost).await;
        self.end_leftovers().await;
        let code = match self.halt {
            None | Some(Halt::Skipped) => 0,
            Some(Halt::Failed(End::Code(code))) => code,
            Some(Halt::Failed(End::Signal(signal))) => signal.saturating_add(128),
            Some(Halt::TimedOut) => TIMED_OUT,
            Some(Halt::NotStarted) => NOT_STARTED,
        };
        Exit { code, is_refusal: code != 0 && self.tree.is_none() }
    }

    /// Runs the lines of a step until one of them fails.
    async fn step(&mut self, step: Step) {
        for line in self.service.lines_of(step).cloned().collect::<Vec<_>>() {
            let Err(halt) = self.line(step, &line).await else { continue };
            let (key, program) = (step.key(), &line.program);
            log_to_output(&match halt {
                Halt::Skipped => format!("skipped: {key}={program} is not met"),
                Halt::Failed(End::Code(code)) => format!("{key}={program}: exit code {code}"),
                Halt::Failed(signal) => format!("{key}={program}: killed by signal {signal}"),
                Halt::TimedOut => format!("{key}={program}: stopped at its time limit"),
                Halt::NotStarted => format!("{key}={program}: not started"),
            });
            self.halt.get_or_insert(halt);
            return;
        }
    }

    async fn line(&mut self, step: Step, line: &Line) -> Result<(), Halt> {
        let started =
            self.start(step, line).inspect_err(|why| log_to_output(why)).map_err(|_| Halt::NotStarted)?;
        let (end, has_dumped) = match started {
            Ok(tree) => {
                let status = self.wait(step, tree).await?;
                let number = |number: Option<i32>| u8::try_from(number?).ok();
                let signal = || End::Signal(number(status.signal()).unwrap_or_default());
                (number(status.code()).map_or_else(signal, End::Code), status.core_dumped())
            }
            Err(code) => (End::Code(code), false),
        };
        if step == Step::Start {
            self.main = Some(end);
        }
        match end {
            _ if line.may_fail || (self.service.is_success(step, end) && !has_dumped) => Ok(()),
            End::Code(..=254) if step == Step::Condition => Err(Halt::Skipped),
            _ => Err(Halt::Failed(end)),
        }
    }

    async fn wait(&mut self, step: Step, tree: Tree) -> Result<ExitStatus, Halt> {
        let (limit, tree) = (self.service.limit(step), self.tree.insert(tree));
        let ended = tokio::select! {
            biased;
            _ = self.signals.received() => Err(Halt::Failed(TERMINATED)),
            status = within(limit, tree.status()) => status.ok_or(Halt::TimedOut),
        };
        match ended {
            Ok(_) => return ended,
            Err(Halt::TimedOut) => self.end_processes().await,
            // The supervisor sends the signal to each process, and kills them all after the grace period.
            Err(_) => tree.ended().await,
        }
        if step == Step::Start {
            self.main = Some(TERMINATED);
        }
        ended
    }

    /// Starts a line. The inner error is the exit code of a process that ends before its program begins.
    fn start(&self, step: Step, line: &Line) -> Result<Result<Tree, u8>, String> {
        // An earlier line can have written the files.
        let mut variables: BTreeMap<_, _> =
            own_variables().filter(|(name, _)| !is_for_launcher(name)).collect();
        if matches!(step, Step::Stop | Step::StopPost) {
            variables.extend(self.result().into_iter().map(|(name, value)| (name.to_owned(), value)));
        }
        variables.extend(self.launch.variables()?);
        let reaper = Reaper::new().map_err(|error| error.to_string())?;
        let files = {
            let service = &self.service;
            self.launch.read(|| output_files(service))?
        };
        let spawn = || self.spawn(line, &variables, files);
        let spawned = match self.launch.identity.as_ref().filter(|_| !line.is_privileged) {
            Some(identity) => identity.act(spawn)?,
            None => spawn(),
        };
        Ok(spawned.map(|pid| Tree::new(pid, reaper)))
    }

    fn spawn(
        &self,
        line: &Line,
        variables: &BTreeMap<String, String>,
        files: [Option<File>; 2],
    ) -> Result<i32, u8> {
        let fail = |code: u8, why: String| {
            log_to_output(&why);
            code
        };
        // `join` drops the directory if the program is an absolute path.
        let mut candidates =
            SERVICE_PATH.split(':').map(|directory| Path::new(directory).join(&line.program));
        let missing = || fail(NO_PROGRAM, format!("{} is not an executable file", line.program));
        let mut command = Command::new(candidates.find(|path| is_program(path)).ok_or_else(missing)?);
        if let Some((name, arguments)) = line.expand(variables).split_first() {
            command.arg0(name).args(arguments);
        }
        if let Some((directory, is_optional)) = self.directory() {
            // The trailing `.` checks the permission to enter the directory.
            match std::fs::metadata(format!("{directory}/.")) {
                Ok(_) => command.current_dir(if directory.is_empty() { "/" } else { &directory }),
                Err(_) if is_optional => command.current_dir("/"),
                Err(error) => return Err(fail(NO_DIRECTORY, format!("cannot enter {directory}: {error}"))),
            };
        }
        if self.launch.command.stdin.is_empty() {
            command.stdin(Stdio::null());
        }
        let [output, errors] = files.map(|file| file.map_or_else(Stdio::inherit, Stdio::from));
        command.stdout(output).stderr(errors);
        // A process group of its own keeps `kill 0` in the program away from this process.
        let child = command.env_clear().envs(variables).process_group(0).spawn();
        let child = child
            .map_err(|error| fail(NO_PROGRAM, format!("{} cannot be started: {error}", line.program)))?;
        Ok(child.id().cast_signed())
    }

    /// Returns the working directory, and whether it can be missing. `None` keeps that of the worker.
    fn directory(&self) -> Option<(String, bool)> {
        let Launch { command, account, .. } = self.launch;
        let given = self.service.directory.as_deref().or(command.working_dir.as_deref());
        let given = given.or(account.as_ref().map(|_| "-~"))?;
        let (path, is_optional) = given.strip_prefix('-').map_or((given, false), |path| (path, true));
        Some((
            if path == "~" { std::env::var("HOME").unwrap_or_default() } else { path.to_owned() },
            is_optional,
        ))
    }

    /// Returns the variables that tell the last lines about the result.
    fn result(&self) -> Vec<(&'static str, String)> {
        let result = match self.halt {
            None => "success",
            Some(Halt::Skipped) => "exec-condition",
            Some(Halt::Failed(End::Code(_))) => "exit-code",
            Some(Halt::Failed(End::Signal(_))) => "signal",
            Some(Halt::TimedOut) => "timeout",
            Some(Halt::NotStarted) => "resources",
        };
        let mut variables = vec![("SERVICE_RESULT", result.to_owned())];
        if let Some(end) = self.main {
            let kind = if matches!(end, End::Code(_)) { "exited" } else { "killed" };
            variables.extend([("EXIT_CODE", kind.to_owned()), ("EXIT_STATUS", end.to_string())]);
        }
        variables
    }

    async fn end_leftovers(&mut self) {
        if !self.service.keeps_processes {
            self.end_processes().await;
        }
    }

    /// Sends SIGTERM to the processes that are left, and SIGKILL after the time limit for a stop.
    async fn end_processes(&mut self) {
        let Some(tree) = self.tree.as_mut().filter(|_| Reaper::reap(|_, _| {})) else { return };
        tree.terminate();
        if within(self.service.limit(Step::Stop), tree.ended()).await.is_none() {
            tree.kill(None).await;
        }
    }
}

/// Opens the files for standard output and standard error. `None` is the output of the firing.
fn output_files(service: &Service) -> Result<[Option<File>; 2], String> {
    let errors = match &service.errors {
        ErrorOutput::WithOutput => service.output_file.as_ref(),
        ErrorOutput::Journal => None,
        ErrorOutput::File(path) => Some(path),
    };
    let open = |path: &String| {
        File::options()
            .append(true)
            .create(true)
            .open(path)
            .map_err(|error| format!("cannot append to {path}: {error}"))
    };
    Ok([service.output_file.as_ref().map(open).transpose()?, errors.map(open).transpose()?])
}

async fn within<T>(limit: Option<Span>, work: impl Future<Output = T>) -> Option<T> {
    match limit {
        Some(limit) => tokio::time::timeout(limit.into(), work).await.ok(),
        None => Some(work.await),
    }
}
