//! Splits a text into units and their settings (systemd.syntax(7)).

use std::collections::BTreeMap;

use crate::importers::{Import, Severity, SourceLocation};

/// The place of diagnostics, which name their file and line themselves.
pub(super) const NOWHERE: SourceLocation = SourceLocation { line: 0, column: None };

/// The settings of a unit and of its drop-ins that were not read yet.
#[derive(Debug, Clone, Default)]
pub(super) struct Unit {
    pub(super) name: String,
    settings: Vec<Setting>,
}

#[derive(Debug, Clone)]
pub(super) struct Setting {
    /// The file and the line.
    place: String,
    section: String,
    key: String,
    pub(super) value: String,
}

/// Returns the units of a text by their names. Text above the first name of a file is a timer.
pub(super) fn parse(text: &str) -> BTreeMap<String, Unit> {
    let mut units: BTreeMap<String, Unit> = BTreeMap::new();
    let (mut name, mut file, mut first_line, mut section) = ("unnamed.timer", "unnamed.timer", 0, "");
    let mut lines = text.lines().map(str::trim).enumerate().map(|(place, line)| (place + 1, line));
    while let Some((number, line)) = lines.next() {
        if let Some(found) = line.strip_prefix("# /").and_then(unit_of_path) {
            ((name, file), first_line, section) = (found, number, "");
        } else if let Some(title) = line.strip_prefix('[').and_then(|line| line.strip_suffix(']')) {
            section = title;
        } else if let Some((key, value)) = line.split_once('=').filter(|_| !line.starts_with(['#', ';'])) {
            let mut value = value.trim().to_owned();
            while value.ends_with('\\') {
                value.pop();
                value.push(' ');
                value += lines.find(|(_, line)| !line.starts_with(['#', ';'])).map_or("", |(_, line)| line);
            }
            let place = format!("{file}:{}", number - first_line);
            let unit = units
                .entry(name.to_owned())
                .or_insert_with(|| Unit { name: name.to_owned(), ..Unit::default() });
            unit.settings.push(Setting {
                place,
                section: section.to_owned(),
                key: key.trim().to_owned(),
                value,
            });
        }
    }
    units
}

/// Returns the unit and the file of a path that ends with `a.timer` or `a.timer.d/more.conf`.
fn unit_of_path(path: &str) -> Option<(&str, &str)> {
    let unit = path.rsplit_once(".d/").filter(|_| path.ends_with(".conf")).map_or(path, |(unit, _)| unit);
    let start = unit.rfind('/').map_or(0, |slash| slash + 1);
    let is_unit = (unit.ends_with(".timer") || unit.ends_with(".service")) && !unit[start..].contains(' ');
    is_unit.then(|| (&unit[start..], &path[start..]))
}

impl Unit {
    /// Removes and returns the values of a key. An empty value discards those before it.
    pub(super) fn all(&mut self, section: &str, key: &str) -> Vec<Setting> {
        let mut found: Vec<Setting> =
            self.settings.extract_if(.., |one| one.section == section && one.key == key).collect();
        found.split_off(found.iter().rposition(|one| one.value.is_empty()).map_or(0, |empty| empty + 1))
    }

    /// Like [`Unit::all`], for a key whose last value counts.
    pub(super) fn last(&mut self, section: &str, key: &str) -> Option<Setting> {
        self.all(section, key).pop()
    }

    /// Reports the settings that were not read, except those that only order or describe units.
    pub(super) fn warn_unread(&self, import: &mut Import) {
        let is_plain = |one: &&Setting| {
            one.section == "Install"
                || matches!(one.key.as_str(), "Documentation" | "After" | "Before" | "Wants")
        };
        let mut by_file: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for one in self.settings.iter().filter(|one| !is_plain(one)) {
            let keys = by_file.entry(one.place.rsplit_once(':').map_or("", |(file, _)| file)).or_default();
            if keys.last() != Some(&one.key.as_str()) {
                keys.push(&one.key);
            }
        }
        for (file, keys) in by_file {
            import.report(
                NOWHERE,
                Severity::Warning,
                format!("{file}: not carried over: {}", keys.join(", ")),
                "",
            );
        }
    }
}

impl Setting {
    pub(super) fn is_true(&self) -> bool {
        matches!(self.value.to_ascii_lowercase().as_str(), "1" | "yes" | "true" | "on")
    }

    /// Returns why a timer with this setting is not carried over.
    pub(super) fn error(&self, why: &str) -> String {
        format!("{}: {}={}: {why}", self.place, self.key, self.value)
    }

    pub(super) fn report(&self, severity: Severity, detail: &str, hint: &str, import: &mut Import) {
        import.report(NOWHERE, severity, format!("{}: {} {detail}", self.place, self.key), hint);
    }
}
