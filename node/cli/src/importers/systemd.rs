//! Reads systemd timers with their services, in the format of `systemctl cat`.
//!
//! ```text
//! text ── unit ──▶ timer ──── times, delay, catch-up ──┬──▶ schedule
//!             └──▶ service ── exec: a line for `sh` ───┘
//! ```
//!
//! Each setting that is not read is reported, with its unit and line.

mod exec;
mod service;
mod span;
mod unit;

use campanile_api::definition::ScheduleDefinition;
use campanile_api::policy::CatchUpFields;
use campanile_api::spec::Spec;
use campanile_client::draft::NewSchedule;
use campanile_core::cron::{Cron, OnCalendar};
use campanile_core::definition::MAX_JITTER;
use campanile_core::time::Span;

use super::names::{UniqueNames, segment_from};
use super::{CommandTarget, Import, ImportOptions, ImportedSchedule, Severity, Unreadable, rhythm};
use unit::{Setting, Unit};

/// Settings of a timer that have no meaning in a cluster.
const WITHOUT_EFFECT: [&str; 4] = ["AccuracySec", "WakeSystem", "RemainAfterElapse", "FixedRandomDelay"];

/// Converts each timer of a text. A line `# /path/NAME.timer` or `# /path/NAME.service` begins a file.
///
/// # Errors
/// Fails if the input is not text.
pub fn read(text: &[u8], options: &ImportOptions) -> Result<Import, Unreadable> {
    let units = unit::parse(&campanile_core::text::decode(text)?);
    let (mut import, mut names) = (Import::default(), UniqueNames::default());
    let CommandTarget::Queue(queue) = &options.target else { return Ok(import) };
    for (file, timer) in &units {
        let Some(stem) = file.strip_suffix(".timer") else { continue };
        let wanted =
            timer.clone().last("Timer", "Unit").map_or_else(|| format!("{stem}.service"), |unit| unit.value);
        let template = wanted.split_once('@').map(|(prefix, _)| format!("{prefix}@.service"));
        let converted = match units.get(&wanted).or_else(|| units.get(&template?)) {
            _ if stem.ends_with('@') => {
                Err(format!("{file} is a template; import a copy that is named for an instance"))
            }
            None => Err(format!("{file}: its unit {wanted} is not in the input; add it to `systemctl cat`")),
            Some(service) => convert(timer.clone(), (&wanted, service.clone()), queue, options, &mut import),
        };
        match converted {
            Ok(definition) => {
                let wanted = segment_from(stem).unwrap_or_else(|| "timer".to_owned());
                let name = names.reserve(options.namespace.as_deref().unwrap_or("default"), &wanted);
                import.add_schedule(ImportedSchedule {
                    line: 0,
                    source: file.clone(),
                    draft: NewSchedule { name, definition },
                });
            }
            Err(detail) => import.report(unit::NOWHERE, Severity::Error, detail, ""),
        }
    }
    Ok(import)
}

fn convert(
    mut timer: Unit,
    (name, mut service): (&str, Unit),
    queue: &str,
    options: &ImportOptions,
    import: &mut Import,
) -> Result<ScheduleDefinition, String> {
    let specs = specs(&mut timer, options, import)?;
    let target = service::convert(name, &mut service, queue, import)?.into();
    let descriptions = [&mut timer, &mut service].map(|unit| unit.last("Unit", "Description"));
    let jitter = timer.last("Timer", "RandomizedDelaySec").map(|delay| span::parse(&delay)).transpose()?;
    let catch_up = match timer.last("Timer", "Persistent").is_some_and(|setting| setting.is_true()) {
        true => {
            Some(CatchUpFields { mode: "latest".to_owned(), window: "unlimited".to_owned(), in_queue: true })
        }
        false => specs.first().map(rhythm::catch_up_of_command),
    };
    WITHOUT_EFFECT.into_iter().chain(["Unit"]).for_each(|key| drop(timer.all("Timer", key)));
    timer.warn_unread(import);
    service.warn_unread(import);
    Ok(ScheduleDefinition {
        description: descriptions
            .into_iter()
            .flatten()
            .next()
            .map(|setting| setting.value)
            .unwrap_or_default(),
        labels: options.labels.clone(),
        specs,
        target,
        jitter: jitter.filter(|delay| *delay > Span::ZERO).map(|delay| delay.min(MAX_JITTER).to_string()),
        catch_up,
        // systemd starts a service that is still active again when it has ended, and never repeats a start.
        overlap: Some("queue_one".to_owned()),
        delivery: Some("at_most_once".to_owned()),
        ..ScheduleDefinition::default()
    })
}

fn specs(timer: &mut Unit, options: &ImportOptions, import: &mut Import) -> Result<Vec<Spec>, String> {
    let events = timer.all("Timer", "OnCalendar");
    let mut specs =
        events.iter().map(|event| calendar(event, options, import)).collect::<Result<Vec<_>, _>>()?;
    for interval in
        ["OnUnitActiveSec", "OnUnitInactiveSec"].into_iter().flat_map(|key| timer.all("Timer", key))
    {
        specs.push(Spec::every(Span::from_secs((span::parse(&interval)?.as_millis() / 1000).max(1))));
        interval.report(
            Severity::Info,
            "is counted from the Unix epoch, and not from the last run",
            "",
            import,
        );
    }
    if specs.is_empty() {
        return Err(format!("{}: it has no OnCalendar and no interval; leave it to systemd", timer.name));
    }
    Ok(specs)
}

fn calendar(event: &Setting, options: &ImportOptions, import: &mut Import) -> Result<Spec, String> {
    let OnCalendar { pattern, time_zone } =
        OnCalendar::parse(&event.value).map_err(|why| event.error(why))?;
    let zone = time_zone.or_else(|| options.time_zone.clone()).unwrap_or_else(|| {
        let hint = "use --tz if the machine has another time zone";
        event.report(Severity::Info, "has no time zone: using UTC", hint, import);
        "UTC".to_owned()
    });
    Cron::parse(&rhythm::cron_spec(&pattern, &zone)).map_err(|error| event.error(&error.detail))?;
    Ok(Spec::cron(&pattern, &zone))
}
