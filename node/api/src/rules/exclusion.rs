//! Exclusions as JSON: `{"cron": …}`, `{"dates": […]}`, `{"calendar": …}`.

use std::collections::BTreeSet;

use campanile_core::model::definition::ScheduleName;
use campanile_core::primitives::format::Since;
use campanile_core::recurrence::calendar;
use campanile_core::recurrence::cron::{Cron, DstGap, DstOverlap, known_zone};
use campanile_core::recurrence::spec::{CronSpec, Exclusion as CoreExclusion, IfExcluded, Spec, Window};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::spec::{DAY_MATCHES, name_of};
use crate::wire::object_reader::{FromJson, Json, ObjectReader};

/// Times at which a schedule does not run. Set exactly one of `cron`, `dates` and `calendar`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(untagged)]
pub enum Exclusion {
    /// Excludes times that match a cron expression.
    Cron(ExcludedCron),
    /// Excludes whole local days.
    Dates(ExcludedDates),
    /// Excludes everything in a calendar. Changes of the calendar apply to times that are not decided yet.
    Calendar(ExcludedCalendar),
}

/// Excludes local times that match a cron expression. Five fields cover whole minutes, six fields cover seconds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ExcludedCron {
    /// Five fields, six fields (seconds first), or a nickname such as `@daily`.
    #[schema(examples("* * 25 12 *"))]
    pub cron: String,
    /// An IANA time zone name. The default is the time zone of the specs. Responses always have it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub time_zone: String,
    /// If both day fields are restricted: whether `any` or `all` of them must match.
    #[serde(default = "any")]
    #[schema(default = "any", pattern = "^(any|all)$")]
    pub day_match: String,
}

/// Excludes whole local days.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ExcludedDates {
    /// The dates, such as `2026-12-25`.
    pub dates: Vec<String>,
    /// An IANA time zone name. The default is the time zone of the spec.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
}

/// Excludes everything in a calendar.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ExcludedCalendar {
    /// The name of the calendar.
    pub calendar: String,
    /// The IANA time zone of the dates. The default is the time zone of the calendar, then that of the spec.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
}

fn any() -> String {
    "any".into()
}

impl From<&CoreExclusion> for Exclusion {
    fn from(exclusion: &CoreExclusion) -> Self {
        let zone = |zone: &Option<Box<str>>| zone.as_ref().map(|zone| zone.to_string());
        match exclusion {
            CoreExclusion::Cron(cron) => Self::Cron(ExcludedCron {
                cron: cron.text.to_string(),
                time_zone: cron.time_zone.to_string(),
                day_match: name_of(&DAY_MATCHES, &cron.day_match).into(),
            }),
            CoreExclusion::Dates { dates, time_zone } => Self::Dates(ExcludedDates {
                dates: dates.iter().map(|date| calendar::date_text(*date)).collect(),
                time_zone: zone(time_zone),
            }),
            CoreExclusion::Calendar { name, time_zone } => {
                Self::Calendar(ExcludedCalendar { calendar: name.to_string(), time_zone: zone(time_zone) })
            }
        }
    }
}

const ONE_OF: &str =
    "one of {\"cron\": \"* * 25 12 *\"}, {\"dates\": [\"2026-12-25\"]}, {\"calendar\": \"holidays-de\"}";

/// Reads the field `exclude` of a definition with these specs.
pub(crate) fn read_exclusions(fields: &mut ObjectReader<'_>, specs: &[Spec]) -> Box<[CoreExclusion]> {
    let zones: BTreeSet<&str> = specs.iter().filter_map(Spec::own_zone).collect();
    let all = fields.read::<Vec<GivenExclusion>>("exclude").unwrap_or_default();
    let resolve = |(index, GivenExclusion { mut exclusion, lacks_zone }): (usize, GivenExclusion)| {
        if let (CoreExclusion::Cron(cron), true, Some(zone)) = (&mut exclusion, lacks_zone, zones.first()) {
            cron.time_zone = (*zone).into();
            if zones.len() > 1 {
                let why = format!(
                    "the cron expression at index {index} has no time zone, and the specs have several"
                );
                fields.add_error("exclude", why, "give it a time_zone");
            }
        }
        exclusion
    };
    all.into_iter().enumerate().map(resolve).collect()
}

/// An exclusion before it has taken the time zone of the specs.
struct GivenExclusion {
    exclusion: CoreExclusion,
    lacks_zone: bool,
}

impl FromJson for GivenExclusion {
    fn from_json(json: Json<'_>) -> Option<Self> {
        let lacks_zone = json.value()["time_zone"].is_null();
        let exclusion = match json.one_of(&["cron", "dates", "calendar"], ONE_OF)? {
            "cron" => json.object(read_cron),
            "dates" => json.object(|fields| {
                let dates = fields.read::<Vec<Date>>("dates");
                let time_zone = read_zone(fields);
                let mut dates: Vec<i32> = dates?.into_iter().map(|date| date.0).collect();
                dates.sort_unstable();
                dates.dedup();
                Some(CoreExclusion::Dates { dates: dates.into(), time_zone })
            }),
            _ => json.object(|fields| {
                let name = fields.read_with("calendar", read_calendar_name);
                let time_zone = read_zone(fields);
                Some(CoreExclusion::Calendar { name: name?, time_zone })
            }),
        }?;
        Some(Self { exclusion, lacks_zone })
    }
}

fn read_cron(fields: &mut ObjectReader<'_>) -> Option<CoreExclusion> {
    let text = fields.read("cron");
    let spec = CronSpec {
        time_zone: fields.read("time_zone").unwrap_or_else(|| "UTC".into()),
        day_match: fields.enum_value("day_match", &DAY_MATCHES).unwrap_or_default(),
        dst_gap: DstGap::default(),
        dst_overlap: DstOverlap::default(),
        text: text?,
    };
    let parsed = Cron::parse(&spec).map_err(|wrong| fields.add_pattern_error("cron", wrong));
    parsed.ok().map(|_| CoreExclusion::Cron(Box::new(spec)))
}

fn read_calendar_name(json: Json<'_>) -> Option<Box<str>> {
    let name = json.text()?;
    let checked = ScheduleName::new("calendar", name).map_err(|bad| {
        json.add_error(format!("the name of a calendar {}", bad.why), "such as \"holidays-de\"")
    });
    checked.ok().map(|_| name.into())
}

/// A local date as the number of days since 1970-01-01.
pub(crate) struct Date(pub(crate) i32);

impl FromJson for Date {
    fn from_json(json: Json<'_>) -> Option<Self> {
        let text = json.text()?;
        let date = calendar::parse_date(text);
        if date.is_none() {
            json.add_error(format!("{text:?} is not a date"), "such as \"2026-12-25\", from 1970 to 9999");
        }
        date.map(Self)
    }
}

/// Reads the optional field `time_zone`.
pub fn read_zone(fields: &mut ObjectReader<'_>) -> Option<Box<str>> {
    read_zone_in(fields, "time_zone")
}

/// Reads an optional field with the name of a time zone.
pub(crate) fn read_zone_in(fields: &mut ObjectReader<'_>, field: &'static str) -> Option<Box<str>> {
    let zone = fields.text(field)?;
    if !known_zone(zone) {
        fields.add_error(field, format!("{zone:?} is not a time zone"), "an IANA name such as Europe/Berlin");
    }
    Some(zone.into())
}

const MOVES: [(&str, IfExcluded); 3] = [
    ("drop", IfExcluded::Drop),
    ("next_day", IfExcluded::NextDay),
    ("previous_day", IfExcluded::PreviousDay),
];

/// Returns the value of `if_excluded`. `None` for the default.
pub(crate) fn if_excluded_name(rule: IfExcluded) -> Option<String> {
    (rule != IfExcluded::Drop).then(|| name_of(&MOVES, &rule).to_owned())
}

/// Reads `start_at`, `end_at` and `if_excluded`.
pub(crate) fn read_window(fields: &mut ObjectReader<'_>) -> Window {
    Window {
        start_at: fields.read("start_at"),
        end_at: fields.read("end_at"),
        if_excluded: Since(fields.enum_value("if_excluded", &MOVES).unwrap_or_default()),
    }
}
