//! The commands that move a machine from cron to its schedules, and back. Each indented line can be pasted into a shell.

use std::path::Path;

use super::Machine;
use crate::args::Connect;
use crate::create::quote;
use crate::import::worker_options::WorkerOptions;

const LOST_LINES: &str = " Lines that are not carried over then no longer run: move them first.";

/// What the commands depend on.
pub(super) struct Steps<'a> {
    pub(super) machine: &'a Machine,
    pub(super) worker: WorkerOptions<'a>,
    /// The worker reaches the cluster as the import does.
    pub(super) connection: &'a Connect,
    /// The name of the service of cron.
    pub(super) cron: &'static str,
    /// True if a line has no schedule.
    pub(super) has_lost_lines: bool,
}

impl Steps<'_> {
    /// Returns the step after the schedules were printed.
    pub(super) fn before_apply(&self) -> String {
        let all = self.all("campanile schedule apply -f FILE");
        format!(
            "save this output as FILE, or import again with --apply to create paused schedules. Then:\n{all}"
        )
    }

    /// Returns the steps while cron still runs the commands.
    pub(super) fn while_paused(&self) -> String {
        let all = self.all(&self.for_each_schedule("resume"));
        format!("the schedules are paused, because cron still runs their commands. To switch:\n{all}")
    }

    /// Returns the step after an update of schedules that run. New lines can need other options of the worker.
    pub(super) fn after_update(&self) -> String {
        let Machine { queue, .. } = self.machine;
        format!(
            "if /etc/campanile/cron-{queue}.env lacks a part of this line, correct it and run \
             `sudo systemctl restart campanile-cron@{queue}`:\n  {}",
            self.worker_options()
        )
    }

    /// Returns all steps. The command `activate` makes the schedules run.
    fn all(&self, activate: &str) -> String {
        let Machine { name, namespace, queue, .. } = self.machine;
        let (cron, service) = (self.cron, self.service_files());
        let pause = self.for_each_schedule("pause --waiting cancel");
        let left = if self.has_lost_lines { LOST_LINES } else { "" };
        format!(
            "\
1. Create the queue and the token of the worker. This needs the scope admin:
  campanile queue put {queue} --namespace {namespace}
  (umask 077; campanile token create cron-{queue} --scope worker:{queue} --namespace {namespace} > cron-{queue}.token)
2. Start the worker on {name}, and check that it is listed:
  test -s cron-{queue}.token && sudo install -m 0600 cron-{queue}.token /etc/campanile/ && rm cron-{queue}.token
{service}
  sudo systemctl enable --now campanile-cron@{queue}
  sleep 5; campanile worker ls --queue {queue}
3. Switch cron off and the schedules on, early in a minute. Keep the crontabs.{left}
  sudo systemctl disable --now {cron}
  {activate}
The way back:
  {pause}
  sudo systemctl enable --now {cron}
  sudo systemctl disable --now campanile-cron@{queue}
When the worker is listed as away, after about a minute:
  campanile worker forget {name} --queue {queue}"
        )
    }

    /// Returns the commands that write the settings of the service.
    fn service_files(&self) -> String {
        let Connect { endpoints, ca_file, cert_file, key_file, .. } = self.connection;
        let stem = format!("/etc/campanile/cron-{}", self.machine.queue);
        let mut commands = Vec::new();
        let mut settings = vec![format!("CAMPANILE_ENDPOINT={}", endpoints.join(","))];
        for (file, variable, end, mode) in [
            (ca_file, "CAMPANILE_CA_FILE", "ca.pem", "0644"),
            (cert_file, "CAMPANILE_CERT_FILE", "cert.pem", "0644"),
            (key_file, "CAMPANILE_KEY_FILE", "key.pem", "0600"),
        ] {
            let Some(file) = file.as_deref().map(Path::to_string_lossy) else { continue };
            commands.push(format!("  sudo install -m {mode} {} {stem}.{end}", quote(&file)));
            settings.push(format!("{variable}={stem}.{end}"));
        }
        settings.push(self.worker_options());
        let settings: Vec<String> = settings.iter().map(|setting| quote(setting)).collect();
        commands.push(format!("  printf '%s\\n' {} | sudo tee {stem}.env", settings.join(" ")));
        commands.join("\n")
    }

    fn worker_options(&self) -> String {
        format!("WORKER_OPTIONS=--name {} {}", self.machine.name, self.worker.flags())
    }

    fn for_each_schedule(&self, command: &str) -> String {
        let label = self.machine.selector();
        format!("campanile schedule ls --label {label} -o name | xargs -n 1 campanile schedule {command}")
    }
}
