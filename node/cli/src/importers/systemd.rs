//! Converts systemd timers with their services. A timer keeps its meaning, or is not carried over.
//!
//! ```text
//! files ──▶ unit ──▶ timer ──── calendar: times ─────────────┬──▶ schedule
//!               └──▶ service ── a command with `systemd` ────┘
//! ```
//!
//! Each setting that is not read is reported, with its file and line.

mod calendar;
pub(crate) mod files;
pub(crate) mod name;
mod service;
mod times;
mod unit;
mod unread;

use std::collections::BTreeSet;

use campanile_api::command::service::syntax;
use campanile_api::definition::ScheduleDefinition;
use campanile_api::spec::Spec;
use campanile_client::draft::NewSchedule;
use campanile_core::model::definition::MAX_JITTER;
use campanile_core::primitives::time::Span;

use super::names::{UniqueNames, segment_from};
use super::spanned::Unreadable;
use super::{CommandTarget, Import, ImportOptions, ImportedSchedule, Severity, harmful_defaults};
use files::{Units, split};
use name::Name;
use unit::{NOWHERE, Setting, Unit, list_has};

/// Maximum number of settings that the error of a timer names.
const MAX_OBSTACLES: usize = 20;

/// Converts each timer in the output of `systemctl cat`, as a unit of the system.
pub fn read(text: &[u8], options: &ImportOptions) -> Result<Import, Unreadable> {
    Ok(convert(&Units { files: split(text)?, ..Units::default() }, options))
}

/// Converts the timers of a set of files.
pub(crate) fn convert(units: &Units, options: &ImportOptions) -> Import {
    let (mut import, mut names, mut used) = (Import::default(), UniqueNames::default(), BTreeSet::new());
    let CommandTarget::Queue(queue) = &options.target else { return import };
    let mut services = Vec::new();
    let timers = units.timers();
    if timers.is_empty() {
        return import;
    }
    for timer in timers {
        let mut job =
            Job { units, options, queue, used: &mut used, notes: Import::default(), obstacles: Vec::new() };
        match job.convert_or_list_obstacles(&timer) {
            Ok(Some((service, definition))) => {
                import.diagnostics.append(&mut job.notes.diagnostics);
                let wanted = segment_from(Name::parse(&timer).stem).unwrap_or_else(|| "timer".to_owned());
                let name = names.reserve(options.namespace.as_deref().unwrap_or("default"), &wanted);
                let found =
                    ImportedSchedule { line: 0, source: timer, draft: NewSchedule { name, definition } };
                if import.add_schedule(found) {
                    services.push(service);
                }
            }
            Ok(None) => {
                import.report(NOWHERE, Severity::Info, format!("{timer} is masked, and never runs"), "")
            }
            Err(detail) if detail.starts_with(&timer) => import.report(NOWHERE, Severity::Error, detail, ""),
            Err(detail) => import.report(NOWHERE, Severity::Error, format!("{timer}: {detail}"), ""),
        }
    }
    // A service never runs twice at once, also if several timers start it.
    for (found, service) in import.schedules.iter_mut().zip(&services) {
        if services.iter().filter(|other| *other == service).count() > 1 {
            found.draft.definition.concurrency_key = segment_from(&format!("{queue}.{service}"));
        }
    }
    if import.schedules.iter().any(|found| units.is_enabled(&found.source).is_none()) {
        let detail = "the input does not show which timers are enabled, so all become active schedules";
        import.report(
            NOWHERE,
            Severity::Info,
            detail,
            "check with `systemctl is-enabled`, or import /etc/systemd/system",
        );
    }
    let unused = units.unused(&used);
    if !unused.is_empty() {
        import.report(NOWHERE, Severity::Info, format!("no timer uses {}", unused.join(", ")), "");
    }
    import.without_bad_text()
}

/// The conversion of one timer.
struct Job<'a> {
    units: &'a Units,
    options: &'a ImportOptions,
    queue: &'a str,
    /// The indexes of the files that a timer has used.
    used: &'a mut BTreeSet<usize>,
    /// What is reported if the timer is carried over.
    notes: Import,
    /// The errors of the settings that keep it from being carried over.
    obstacles: Vec<String>,
}

impl Job<'_> {
    /// Converts a timer. After an error in a setting, it tries again without that one, so that the error names them all.
    fn convert_or_list_obstacles(
        &mut self,
        name: &str,
    ) -> Result<Option<(String, ScheduleDefinition)>, String> {
        loop {
            match self.convert(name) {
                result @ Ok(_) if self.obstacles.is_empty() => return result,
                Err(why) if self.obstacles.is_empty() => self.obstacles.push(why),
                // An error of a whole unit can be due to a setting that was left out.
                Err(why)
                    if Setting::is_error(&why)
                        && !self.obstacles.contains(&why)
                        && self.obstacles.len() < MAX_OBSTACLES =>
                {
                    self.obstacles.push(why)
                }
                _ => return Err(self.obstacles.join(". Also ")),
            }
        }
    }

    /// Returns a unit without its known obstacles, or `None` if it is masked.
    fn assemble(&mut self, name: &str) -> Result<Option<Unit>, String> {
        let mut unit = self.units.assemble(name, self.used)?;
        let is_obstacle = |one: &Setting| self.obstacles.iter().any(|why| why.starts_with(&one.place()));
        unit.iter_mut().for_each(|unit| unit.settings.retain(|one| !is_obstacle(one)));
        Ok(unit)
    }

    /// Returns the name of the service and the schedule, or `None` if the timer is masked.
    fn convert(&mut self, name: &str) -> Result<Option<(String, ScheduleDefinition)>, String> {
        let Some(mut timer) = self.assemble(name)? else { return Ok(None) };
        let wanted = service_of(&mut timer);
        let service = wanted.and_then(|wanted| {
            self.assemble(&wanted)?.ok_or_else(|| format!("{wanted} is masked, and never runs"))
        });
        if Name::parse(name).is_template() {
            return Err(format!("{name} is a template; name an instance with --instance"));
        }
        let mut service = service?;
        let has =
            |key: &str| timer.settings.iter().any(|setting| setting.section == "Timer" && setting.key == key);
        let (has_calendar, names_persistent) = (has("OnCalendar"), has("Persistent"));
        let specs = self.specs(&mut timer)?;
        let command = service::convert(&mut timer, &mut service, self)?;
        let (run, target) = (command.run.clone(), command.into());
        let is_persistent = timer.flag("Timer", "Persistent")?.is_some();
        let descriptions = [&mut timer, &mut service].map(|unit| {
            let text = unit.last("Unit", "Description")?;
            Some(unit.resolve(&text).unwrap_or(text.value))
        });
        let paused = self.units.is_enabled(name) == Some(false);
        if paused {
            let hint = "if it should run, use `campanile schedule resume`";
            self.notes.report(
                NOWHERE,
                Severity::Info,
                format!("{name} is not enabled, so its schedule is paused"),
                hint,
            );
        }
        let mut definition = ScheduleDefinition {
            paused,
            description: descriptions.into_iter().flatten().next().unwrap_or_default(),
            labels: self.options.labels.clone(),
            specs,
            target,
            jitter: self.jitter(&mut timer)?,
            ..ScheduleDefinition::default()
        };
        // `Persistent` has no effect on intervals. Most timers without it have just never thought of an outage.
        if has_calendar && !is_persistent && names_persistent {
            harmful_defaults::skip_missed_runs(&mut definition);
        } else if has_calendar
            && !is_persistent
            && let Some(note) = harmful_defaults::adapt_shutdown(&run, &mut definition)
        {
            self.notes.report(NOWHERE, Severity::Info, format!("{name}: {note}"), "");
        }
        // A timer and its service become one schedule, so neither depends on another unit through the other.
        for setting in timer.take_dependencies_on(&service.name) {
            if ["Requires", "BindsTo", "Wants"].contains(&setting.key.as_str()) {
                let detail =
                    "also starts the job when the timer starts; the schedule runs it only at its times";
                setting.note(detail, "", &mut self.notes);
            }
        }
        service.take_dependencies_on(&timer.name);
        unread::report(&timer, &mut self.notes)?;
        unread::report(&service, &mut self.notes)?;
        Ok(Some((service.name, definition)))
    }

    fn specs(&mut self, timer: &mut Unit) -> Result<Vec<Spec>, String> {
        let (mut specs, events) = (Vec::new(), timer.all("Timer", "OnCalendar"));
        for setting in &events {
            let event = calendar::Event::parse(&timer.resolve(setting)?).map_err(|why| setting.error(why))?;
            let zone = event.zone.clone().or_else(|| self.options.time_zone.clone()).unwrap_or_else(|| {
                let hint = "use --tz if the machine has another time zone";
                setting.note("has no time zone: using UTC", hint, &mut self.notes);
                "UTC".to_owned()
            });
            if event.has_fraction {
                setting.note("loses the fractions of its seconds", "", &mut self.notes);
            }
            specs.extend(times::specs(&event, &zone, self.options.now).map_err(|why| setting.error(&why))?);
        }
        let [intervals, delays] = ["OnUnitActiveSec", "OnUnitInactiveSec"].map(|key| timer.all("Timer", key));
        // A fixed delay must be the only spec.
        let is_delay = specs.is_empty() && intervals.is_empty() && delays.len() == 1;
        // systemd counts an interval from the last run, so something else must start the first.
        let has_start = !events.is_empty()
            || timer.settings.iter().any(|one| list_has("OnBootSec OnStartupSec OnActiveSec", &one.key));
        let accuracy = timer.last("Timer", "AccuracySec").and_then(|one| syntax::span(&one.value).ok());
        let accuracy = accuracy.unwrap_or(Span::from_secs(60));
        for interval in [intervals, delays].concat() {
            let every = syntax::span(&timer.resolve(&interval)?).map_err(|why| interval.error(&why))?;
            if every < Span::from_secs(1) {
                return Err(interval.error("an interval must be finite, and at least a second"));
            }
            if !has_start {
                let detail = "starts nothing in systemd before the service has run once; the schedule does not wait for that";
                interval.note(detail, "if the job has never run, pause the schedule", &mut self.notes);
            }
            if every < accuracy {
                let detail = format!(
                    "is below AccuracySec, so systemd waits up to {accuracy} longer than the schedule will"
                );
                interval.note(
                    &detail,
                    "if the job must not run more often, raise the value",
                    &mut self.notes,
                );
            }
            if is_delay && every <= Span::from_secs(400 * 86_400) {
                return Ok(vec![Spec::fixed_delay(every)]);
            }
            specs.push(Spec::every(Span::from_secs(every.as_millis() / 1000)));
            interval.note("is counted from the Unix epoch, and not from the last run", "", &mut self.notes);
        }
        match (specs.is_empty(), events.is_empty()) {
            (false, _) => Ok(specs),
            (true, false) => Err("all its times have passed".to_owned()),
            (true, true) => Err("it has no OnCalendar and no interval; leave it to systemd".to_owned()),
        }
    }

    fn jitter(&mut self, timer: &mut Unit) -> Result<Option<String>, String> {
        let Some(setting) = timer.last("Timer", "RandomizedDelaySec") else { return Ok(None) };
        let delay = syntax::span(&setting.value).map_err(|why| setting.error(&why))?;
        if delay > MAX_JITTER {
            setting.note(&format!("is limited to {MAX_JITTER}"), "", &mut self.notes);
        }
        Ok((delay > Span::ZERO).then(|| delay.min(MAX_JITTER).to_string()))
    }
}

/// Returns the name of the service that a timer starts. Only the first `Unit=` counts.
fn service_of(timer: &mut Unit) -> Result<String, String> {
    let Some(setting) = timer.all("Timer", "Unit").into_iter().next() else {
        return Ok(format!("{}.service", Name::parse(&timer.name).stem));
    };
    let (wanted, own) = (timer.resolve(&setting)?, Name::parse(&timer.name));
    match Name::parse(&wanted) {
        name if name.kind != "service" || !name.is_valid() => {
            Err(setting.error("it is not the name of a service"))
        }
        name if name.is_template() => Ok(name.with_instance(own.instance.unwrap_or(own.prefix))),
        _ => Ok(wanted.clone()),
    }
}
