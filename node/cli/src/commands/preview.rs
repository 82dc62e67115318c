//! Prints upcoming scheduled times for `explain` and `schedule next`: `{text, next: [{scheduled_at, local,
//! note}], warnings}`.

use campanile_api::hold::Hold;
use campanile_api::preview::UpcomingRun;
use campanile_api::schedule::Warning;
use serde::Deserialize;
use serde_json::Value;

use crate::connection::response::{list_in, read_as};
use crate::terminal::error::CliError;
use crate::terminal::format::{escape_control, shown};
use crate::terminal::io::Io;
use crate::terminal::ordered;
use crate::terminal::print::{Format, print_warnings};
use crate::terminal::table::{Column, TableSpec};

/// What a preview has besides its times.
#[derive(Deserialize)]
struct Notes {
    text: String,
    warnings: Vec<Remark>,
}

/// A warning. Unlike [`Warning`], it may lack a pointer, as for a pattern on the command line.
#[derive(Deserialize)]
struct Remark {
    code: String,
    #[serde(default)]
    pointer: String,
    message: String,
}

static TIMES: TableSpec<UpcomingRun> = TableSpec {
    plural: "upcoming times",
    columns: &[
        Column::new("SCHEDULED {zone}", |next: &UpcomingRun| shown(&next.scheduled_at)),
        Column::new("LOCAL", |next: &UpcomingRun| shown(&next.local)),
        Column::new("NOTE", note).prose(),
    ],
    name: |next| shown(&next.scheduled_at),
};

/// Prints a preview. Warnings go to standard error.
pub(super) fn print(io: &mut Io<'_>, format: Format, preview: &Value) -> Result<(), CliError> {
    let Notes { text, warnings } = read_as(preview)?;
    match format {
        Format::Json => writeln!(io.out, "{}", ordered::json(preview)?)?,
        Format::Yaml => write!(io.out, "{}", ordered::yaml(preview)?)?,
        Format::Table | Format::Jsonl | Format::Name => {
            if format == Format::Table {
                let text = io.local_times(&escape_control(&text));
                writeln!(io.out, "{text}\n")?;
            }
            TIMES.print(io, format, &[list_in(preview, "next"), list_in(preview, "items")].concat())?;
        }
    }
    for Remark { code, pointer, message } in warnings {
        print_warnings(io, "", [&Warning { code, pointer, message }]);
    }
    Ok(())
}

/// Describes the delay that the jitter of a schedule adds to its scheduled times, if it has one.
pub(super) fn jitter(schedule: &Value) -> Option<String> {
    match schedule["jitter"].as_str()? {
        "0s" => None,
        "auto" => Some("plus a short random delay (jitter)".to_owned()),
        limit => Some(format!("plus a random delay of up to {} (jitter)", escape_control(limit))),
    }
}

/// Describes the hold of a time, and the effect of daylight saving.
fn note(next: &UpcomingRun) -> String {
    let notes = next.hold.as_ref().map(held).into_iter().chain([shift(next)]);
    notes.filter(|note| !note.is_empty()).collect::<Vec<_>>().join("; ")
}

/// Describes what a hold does to a scheduled time.
pub(super) fn held(hold: &Hold) -> String {
    let effect = if hold.times == "skipped" { "skipped" } else { "held" };
    let name = hold.name.as_ref().map(|name| format!(" {name}")).unwrap_or_default();
    escape_control(&format!(
        "{effect} by the {}{name}",
        hold.kind.replace("queue_pause", "pause of the queue")
    ))
}

fn shift(next: &UpcomingRun) -> String {
    match next.note.as_str() {
        "normal" => String::new(),
        "moved_from_gap" => "moved: this local time does not exist, clocks go forward".to_owned(),
        "first_pass" => "first pass: this local time occurs twice, clocks go back".to_owned(),
        "second_pass" => "second pass: this local time occurs twice, clocks go back".to_owned(),
        other => escape_control(other),
    }
}
