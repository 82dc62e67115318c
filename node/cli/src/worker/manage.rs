//! The subcommands of `campanile worker`, which list and steer the workers of a cluster.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use campanile_api::advice;
use campanile_api::worker::{PauseImpact, RunAtRisk, Worker};
use campanile_client::{ApiRequest, Client};
use clap::{Args, Subcommand};
use percent_encoding::percent_encode_byte;
use serde_json::json;

use crate::connection::response::read_as;
use crate::connection::{connect, print_list};
use crate::input::args::{self, Connect, Output};
use crate::terminal::error::{CliError, ExitStatus};
use crate::terminal::format::{escape_control, joined, key_values, optional, shown};
use crate::terminal::io::Io;
use crate::terminal::print::{Format, print_one};
use crate::terminal::table::{Column, TableSpec};

/// Subcommands of `campanile worker`.
#[derive(Debug, Clone, Subcommand)]
pub(crate) enum WorkerCommand {
    /// List the workers that were active in the last 10 minutes, and those that are offline (away) or paused
    #[command(visible_alias = "list")]
    Ls {
        #[command(flatten)]
        output: Output,
        /// Only workers of this queue
        #[arg(short, long, value_name = "QUEUE", value_parser = args::segment)]
        queue: Option<String>,
        /// Maximum number of results [default: all]
        #[arg(long, value_name = "N")]
        limit: Option<u64>,
    },
    /// Take a worker out of service in its queues: its running jobs finish, and it gets no new ones, even after a restart
    Pause(Selection),
    /// Put a paused worker back into service
    Resume(Selection),
    /// Forget an offline worker that will not return
    Forget {
        /// Name of the worker
        #[arg(value_name = "NAME")]
        name: String,
        /// Forget the worker only in this queue [default: all its queues]
        #[arg(short, long, value_name = "QUEUE", value_parser = args::segment)]
        queue: Option<String>,
    },
}

/// The workers that `pause` and `resume` apply to.
#[derive(Debug, Clone, Args)]
pub(crate) struct Selection {
    #[command(flatten)]
    output: Output,
    /// Name of the worker. The name of a host also selects the processes of applications there
    #[arg(value_name = "NAME")]
    name: String,
    /// Only in this queue [default: all its queues]
    #[arg(short, long, value_name = "QUEUE", value_parser = args::segment)]
    queue: Option<String>,
}

static WORKERS: TableSpec<Worker> = TableSpec {
    plural: "workers",
    columns: &[
        Column::new("NAME", |worker: &Worker| shown(&worker.name)),
        Column::new("QUEUE", |worker: &Worker| shown(&worker.queue)),
        Column::new("STATE", |worker: &Worker| shown(&state(worker))),
        Column::new("NAMESPACES", |worker: &Worker| joined(&worker.namespaces, "all")).minor(2),
        Column::new("LABELS", |worker: &Worker| shown(&key_values(&worker.labels))).minor(3).prose(),
        Column::new("RUNNING", |worker: &Worker| shown(&worker.running)),
        Column::new("SEEN {zone}", |worker: &Worker| shown(&worker.last_seen_at)).minor(4),
        Column::new("CLIENT", |worker: &Worker| optional(worker.client.as_ref())).minor(1),
    ],
    name: |worker| shown(&worker.name),
};

fn state(worker: &Worker) -> String {
    let own = Some(worker.state.clone()).filter(|state| state != "paused");
    let paused = worker.paused.as_ref().map(|pause| format!("paused by {}", pause.by));
    let shared = worker.shared_name.then(|| "same name twice".to_owned());
    let failing = worker.failing.as_ref().map(|_| "failing".to_owned());
    own.into_iter().chain(paused).chain(failing).chain(shared).collect::<Vec<_>>().join(", ")
}

pub(crate) async fn run_subcommand(
    connection: &Connect,
    command: WorkerCommand,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let client = connect(connection)?;
    match command {
        WorkerCommand::Ls { output, queue, limit } => {
            print_list(&client, list(queue), limit, &WORKERS, output.format, io).await
        }
        WorkerCommand::Pause(selection) => pause(&client, &selection, io).await,
        WorkerCommand::Resume(selection) => resume(&client, &selection, io).await,
        WorkerCommand::Forget { name, queue } => forget(&client, &name, queue, io).await,
    }
}

async fn pause(client: &Client, selection: &Selection, io: &mut Io<'_>) -> Result<(), CliError> {
    let (workers, mut lines) = (selection.find(client).await?, BTreeMap::new());
    let mut impact = PauseImpact::default();
    for Worker { name, queue, paused, .. } in &workers {
        let name = if *name == selection.name {
            name.clone()
        } else {
            format!("{}/*", selection.name.trim_end_matches("/*"))
        };
        if let Entry::Vacant(line) = lines.entry((queue.clone(), name.clone())) {
            let response =
                client.send(&request(queue, &name, "pause").prefer("return=representation")).await?;
            let of_queue: PauseImpact = read_as(&response.body)?;
            impact.at_risk.extend(of_queue.at_risk);
            impact.more += of_queue.more;
            let earlier = paused.as_ref().map(|pause| format!(" (already paused by {})", pause.by));
            line.insert(format!("paused {name} in queue {queue}{}", earlier.unwrap_or_default()));
        }
    }
    selection.print(&lines, true, io)?;
    if selection.output.format == Format::Table {
        let jobs = match workers.iter().map(|worker| worker.running).sum::<u32>() {
            0 => "It runs no jobs, and gets no new ones".to_owned(),
            1 => "Its running job finishes, and it gets no new ones".to_owned(),
            count => format!("Its {count} running jobs finish, and it gets no new ones"),
        };
        let text =
            format!("{jobs}. Schedules with `deliver: every_worker` leave it out until it is resumed.");
        let text = io.wrapped(&text);
        writeln!(io.out, "{text}")?;
    }
    warn_of_losses(impact, selection, io)?;
    if let Some((host, _)) = selection.name.split_once('/').filter(|(_, process)| *process != "*") {
        io.warn("after a restart, this process has another name; to pause it for longer, run:");
        // Not a message, because those are wrapped.
        writeln!(io.err, "  $ {}", escape_control(&advice::pause_worker(host, selection.queue.as_deref())))?;
    }
    Ok(())
}

fn warn_of_losses(
    PauseImpact { mut at_risk, more }: PauseImpact,
    Selection { name, queue, .. }: &Selection,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    if at_risk.is_empty() {
        return Ok(());
    }
    at_risk.sort_by_key(|run| run.lost_at.0);
    let mut text =
        "no other worker can run these schedules, so they lose a run if it is still paused or stopped:"
            .to_owned();
    for RunAtRisk { schedule, lost_at, cause } in at_risk {
        text += &format!("\n  {} at {lost_at}, because of its `{}`", shown(&schedule), shown(&cause));
    }
    text.extend((more > 0).then(|| format!("\n  and {more} more")));
    io.warn(&format!("{text}\nStart another worker, or resume this one in time:"));
    Ok(writeln!(io.err, "  $ {}", escape_control(&advice::resume_worker(name, queue.as_deref())))?)
}

async fn resume(client: &Client, selection: &Selection, io: &mut Io<'_>) -> Result<(), CliError> {
    let mut lines = BTreeMap::new();
    let of_host = selection.name.split_once('/').map(|(host, _)| format!("{host}/*"));
    let is_pause_of_host =
        |worker: &Worker| of_host.as_ref().is_some_and(|host| worker.name.starts_with(host));
    let host_pauses = async || match of_host {
        Some(_) => listed(client, selection.queue.clone(), is_pause_of_host).await,
        None => Ok(Vec::new()),
    };
    let before = host_pauses().await?;
    for Worker { name, queue, paused, .. } in selection.find(client).await? {
        let line = match paused {
            Some(_) => {
                client.send(&request(&queue, &name, "resume")).await?;
                format!("resumed {name} in queue {queue}")
            }
            None => format!("{name} was not paused in queue {queue}"),
        };
        lines.insert((queue, name), line);
    }
    // Resuming a process ends the pause of its host.
    let after = host_pauses().await?;
    for Worker { name, queue, .. } in before {
        if !after.iter().any(|other| (&other.name, &other.queue) == (&name, &queue)) {
            let line = format!("resumed {name} in queue {queue}, and so the other processes of its host");
            lines.entry((queue, name)).or_insert(line);
        }
    }
    selection.print(&lines, false, io)
}

async fn forget(client: &Client, name: &str, queue: Option<String>, io: &mut Io<'_>) -> Result<(), CliError> {
    // The absence of a paused worker is not reported.
    let is_gone =
        |worker: &Worker| worker.name == name && (worker.state == "away" || worker.paused.is_some());
    let (workers, shown_name) = (listed(client, queue, is_gone).await?, escape_control(name));
    if workers.is_empty() {
        let hint = "`campanile worker ls` lists the workers; one is away a minute after it has stopped";
        return Err(CliError::failed(format!("no worker with the name {shown_name} is away"), hint));
    }
    for Worker { queue, .. } in workers {
        client.send(&request(&queue, name, "forget")).await?;
        writeln!(io.out, "forgot {shown_name} in queue {}", shown(&queue))?;
    }
    Ok(())
}

impl Selection {
    /// Returns the selected workers, one for each queue. Fails if there is none.
    async fn find(&self, client: &Client) -> Result<Vec<Worker>, CliError> {
        let on_host = format!("{}/", self.name.trim_end_matches("/*"));
        let is_selected = |worker: &Worker| worker.name == self.name || worker.name.starts_with(&on_host);
        let workers = listed(client, self.queue.clone(), is_selected).await?;
        if !workers.is_empty() {
            return Ok(workers);
        }
        let place = self.queue.as_ref().map(|queue| format!(" in queue {queue}")).unwrap_or_default();
        Err(CliError::Input {
            exit: ExitStatus::NotFound,
            detail: format!("there is no worker with the name {}{place}", escape_control(&self.name)),
            hint: "`campanile worker ls` lists the workers".into(),
        })
    }

    /// Prints what was done, by queue and name.
    fn print(
        &self,
        lines: &BTreeMap<(String, String), String>,
        is_paused: bool,
        io: &mut Io<'_>,
    ) -> Result<(), CliError> {
        let workers: Vec<_> =
            lines.keys().map(|(queue, name)| json!({"name": name, "queue": queue})).collect();
        print_one(
            io,
            self.output.format,
            &json!({"paused": is_paused, "workers": workers}),
            &self.name,
            |io, _| Ok(lines.values().try_for_each(|line| writeln!(io.out, "{}", escape_control(line)))?),
        )
    }
}

fn list(queue: Option<String>) -> ApiRequest {
    ApiRequest::get("/v1/workers").query_if("queue", queue)
}

async fn listed(
    client: &Client,
    queue: Option<String>,
    is_wanted: impl Fn(&Worker) -> bool,
) -> Result<Vec<Worker>, CliError> {
    let (mut pages, mut found) = (client.pages(list(queue), None), Vec::new());
    while let Some(workers) = pages.next().await? {
        found.extend(read_as::<Vec<Worker>>(&workers.into())?.into_iter().filter(&is_wanted));
    }
    Ok(found)
}

fn request(queue: &str, name: &str, action: &str) -> ApiRequest {
    let [queue, name] = [queue, name].map(|text| text.bytes().map(percent_encode_byte).collect::<String>());
    ApiRequest::post(format!("/v1/queues/{queue}/workers/{name}/{action}"), json!({}))
}
