//! `campanile worker` processes, and the journal that their commands write.
//!
//! A command writes one line when it begins and one when it ends, with the machine's time.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use campanile_core::primitives::time::Timestamp;
use campanile_core::recurrence::cron::parse_timestamp;
use rustix::process::Signal;

use crate::cluster::Cluster;
use crate::process::Process;
use crate::receiver::Call;

/// The command: writes that it begins, works for `$3` seconds, writes how it ends. One in `$4` fencing tokens asks for
/// a retry (0: none). The lines are short enough to be appended atomically.
const COMMAND: &str = r#"
note() {
    printf '%s %s %s %s %s %s %s %s %s %s\n' "$1" "$CAMPANILE_FIRING" "$CAMPANILE_SCHEDULE" "$CAMPANILE_SCHEDULED_AT" \
        "$CAMPANILE_ATTEMPT" "$CAMPANILE_FENCING_TOKEN" "$CAMPANILE_KIND" "$worker" "$(date +%s%3N)" "$CAMPANILE_LEASE" \
        >> "$journal"
}
journal=$1 worker=$2
note began
sleep "$3"
if [ "$4" -gt 0 ] && [ $((CAMPANILE_FENCING_TOKEN / 4096 % $4)) -eq 0 ]; then note again; exit 75; fi
note done
"#;

/// Options for the workers of one queue.
#[derive(Debug, Clone)]
pub struct WorkerOptions {
    pub queue: String,
    /// Number of processes.
    pub count: usize,
    /// Parallel commands of each process.
    pub concurrency: usize,
    /// Duration of a lease.
    pub ttl: Duration,
    /// How long a command works.
    pub works: Duration,
    /// About one in this many attempts asks for a retry; 0 for none.
    pub retried: u64,
}

/// Worker processes. They are killed when this is dropped.
#[derive(Debug)]
pub struct Workers {
    plan: WorkerOptions,
    folder: PathBuf,
    processes: Vec<Option<Process>>,
}

/// A command that a worker ran.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommandRun {
    /// Its firing, and when it began.
    pub call: Call,
    pub lease: String,
}

impl Workers {
    /// Starts the workers. The journal and their logs are in `folder`.
    pub fn start_all(cluster: &Cluster, folder: &Path, plan: WorkerOptions) -> Self {
        let processes = (0..plan.count).map(|_| None).collect();
        let mut workers = Self { plan, folder: folder.to_owned(), processes };
        (0..workers.count()).for_each(|index| workers.start(cluster, index));
        workers
    }

    /// Returns how many workers there are. They are numbered from 0.
    pub fn count(&self) -> usize {
        self.processes.len()
    }

    /// Starts a worker that is not running, with its old name.
    pub fn start(&mut self, cluster: &Cluster, index: usize) {
        let (name, seconds) = (self.name(index), |span: Duration| span.as_secs_f64().to_string());
        let mut command =
            cluster.command(&["worker", "--queue", &self.plan.queue, "--name", &name, "--quiet"]);
        command.arg("--concurrency").arg(self.plan.concurrency.to_string());
        command.arg("--ttl").arg(format!("{}s", self.plan.ttl.as_secs()));
        command.args(["--", "sh", "-c", COMMAND, "sh"]).arg(self.journal()).arg(&name);
        command.args([seconds(self.plan.works), self.plan.retried.to_string()]);
        let process = Process::start(command, &self.log(index)).expect("the worker's process starts");
        self.processes[index] = Some(process);
    }

    /// Kills a worker with its supervisors and commands, as the loss of its machine does.
    pub fn kill(&mut self, index: usize) {
        self.processes[index] = None;
    }

    /// Stops a worker with its supervisors and commands, by `SIGSTOP`.
    pub fn pause(&self, index: usize) {
        self.processes[index].iter().for_each(|worker| worker.signal_family(Signal::STOP));
    }

    /// Continues them with `SIGCONT`.
    pub fn resume(&self, index: usize) {
        self.processes[index].iter().for_each(|worker| worker.signal_family(Signal::CONT));
    }

    pub fn name(&self, index: usize) -> String {
        format!("worker-{index}")
    }

    pub fn log(&self, index: usize) -> PathBuf {
        self.folder.join(format!("{}.log", self.name(index)))
    }

    /// Returns the commands in the journal, in the order in which they began. Panics if the journal has an invalid
    /// line.
    pub fn ran(&self) -> Vec<CommandRun> {
        let text = fs::read_to_string(self.journal()).unwrap_or_default();
        let whole = text.rfind('\n').map_or("", |end| &text[..end]);
        read(whole)
    }

    /// Returns the commands as calls: 200 for success, 503 for a retry.
    pub fn calls(&self) -> Vec<Call> {
        self.ran().into_iter().map(|ran| ran.call).collect()
    }

    fn journal(&self) -> PathBuf {
        self.folder.join("journal")
    }
}

fn read(journal: &str) -> Vec<CommandRun> {
    let mut ran: Vec<CommandRun> = Vec::new();
    let mut indexes: BTreeMap<String, usize> = BTreeMap::new();
    for line in journal.lines() {
        let (word, one) = line_of(line).unwrap_or_else(|| panic!("no line of a journal: {line:?}"));
        let answered = match word {
            "began" => {
                indexes.insert(one.lease.clone(), ran.len());
                ran.push(one);
                continue;
            }
            "done" => 200,
            _ => 503,
        };
        if let Some(index) = indexes.get(&one.lease) {
            ran[*index].call.answered = Some(answered);
        }
    }
    ran
}

fn line_of(line: &str) -> Option<(&str, CommandRun)> {
    let words: Vec<&str> = line.split(' ').collect();
    let [word, firing, schedule, scheduled_at, attempt, token, kind, worker, millis, lease] = words[..]
    else {
        return None;
    };
    let call = Call {
        received_at: Timestamp::from_millis(millis.parse().ok()?),
        path: String::new(),
        firing: firing.to_owned(),
        schedule: schedule.to_owned(),
        scheduled_at: Some(parse_timestamp(scheduled_at)?),
        attempt: attempt.parse().ok()?,
        fencing_token: token.parse().ok()?,
        kind: kind.to_owned(),
        node: worker.to_owned(),
        answered: None,
        asked_to_wait: None,
        is_fenced: false,
    };
    Some((word, CommandRun { call, lease: lease.to_owned() }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn journal_lines_become_calls_and_results_match_their_lease() {
        let line = |word: &str, attempt: u32| {
            let at = 1_800_000_000_000_i64 + i64::from(attempt);
            format!(
                "{word} frg_1 ns/a 2027-01-15T08:00:00Z {attempt} 4096{attempt} scheduled w {at} lse_1_{attempt}\n"
            )
        };
        let journal = [line("began", 1), line("began", 2), line("done", 2)].concat();
        let ran = read(&journal);
        assert_eq!(ran.iter().map(|ran| ran.call.answered).collect::<Vec<_>>(), [None, Some(200)]);
        assert_eq!((ran[1].call.fencing_token, ran[1].lease.as_str()), (40_962, "lse_1_2"));
    }
}
