//! The settings of a unit after all its files are read, with the rules by which later lines replace earlier ones.

use campanile_api::command::service::{Condition, syntax};

use super::name::{Name, Owner};
use crate::importers::{Import, Severity, SourceLocation};

/// The location for diagnostics whose text already names the file and the line.
pub(super) const NOWHERE: SourceLocation = SourceLocation { line: 0, column: None };

/// The settings that say when a timer elapses. An empty value of one clears all.
const TIMES: &str = "OnCalendar OnActiveSec OnBootSec OnStartupSec OnUnitActiveSec OnUnitInactiveSec";
/// The settings that an empty value does not clear. systemd ignores such a line.
const NEVER_CLEARED: &str = "Unit Persistent RandomizedDelaySec Type Restart RemainAfterExit DynamicUser UMask \
    PermissionsStartOnly TimeoutSec TimeoutStartSec TimeoutStopSec RuntimeMaxSec StandardInput StandardOutput \
    StandardError Requires Requisite BindsTo Wants RequiresMountsFor ExitType";

/// The settings of a unit and of its drop-ins that were not read yet.
#[derive(Debug, Clone)]
pub(super) struct Unit {
    pub(super) name: String,
    /// `None` for a unit of the system.
    pub(super) owner: Option<Owner>,
    pub(super) settings: Vec<Setting>,
}

#[derive(Debug, Clone)]
pub(super) struct Setting {
    pub(super) file: String,
    line: usize,
    pub(super) section: String,
    pub(super) key: String,
    pub(super) value: String,
}

/// Returns true if a space-separated list contains `word`.
pub(super) fn list_has(list: &str, word: &str) -> bool {
    list.split(' ').any(|known| known == word)
}

/// Returns the group of keys that an empty value of `key` resets.
fn family(key: &str) -> &str {
    match Condition::split_key(key) {
        Some((_, test)) => &key[..key.len() - test.len()],
        None if list_has(TIMES, key) => TIMES,
        None => key,
    }
}

impl Unit {
    pub(super) fn new(name: &str, owner: Option<Owner>) -> Self {
        Self { name: name.to_owned(), owner, settings: Vec::new() }
    }

    /// Adds the settings of a file.
    pub(super) fn read(&mut self, file: &str, text: &str) -> Result<(), String> {
        let mut section = String::new();
        for (line, text) in syntax::lines(text) {
            if let Some(title) = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')) {
                title.clone_into(&mut section);
                continue;
            }
            if section == "Install" || section.starts_with("X-") || text.starts_with("X-") {
                continue;
            }
            let (key, value) = syntax::setting(&text).filter(|_| !section.is_empty()).ok_or_else(|| {
                format!("{file}:{line}: it is not a setting in a section; correct or remove it")
            })?;
            if !value.is_empty() {
                let [file, section, key, value] = [file, &section, key, value].map(str::to_owned);
                self.settings.push(Setting { file, line, section, key, value });
            } else if !list_has(NEVER_CLEARED, key) {
                self.settings.retain(|one| one.section != section || family(&one.key) != family(key));
            }
        }
        Ok(())
    }

    /// Removes and returns the settings of a section whose keys are selected.
    pub(super) fn take(&mut self, section: &str, selects: impl Fn(&str) -> bool) -> Vec<Setting> {
        self.settings.extract_if(.., |one| one.section == section && selects(&one.key)).collect()
    }

    /// Removes and returns the values of a key.
    pub(super) fn all(&mut self, section: &str, key: &str) -> Vec<Setting> {
        self.take(section, |found| found == key)
    }

    /// Like [`Unit::all`], for a key whose last value counts.
    pub(super) fn last(&mut self, section: &str, key: &str) -> Option<Setting> {
        self.all(section, key).pop()
    }

    /// Like [`Unit::last`], but returns the setting only if it is true.
    pub(super) fn flag(&mut self, section: &str, key: &str) -> Result<Option<Setting>, String> {
        let Some(setting) = self.last(section, key) else { return Ok(None) };
        match setting.value.to_ascii_lowercase().as_str() {
            "1" | "yes" | "y" | "true" | "t" | "on" => Ok(Some(setting)),
            "0" | "no" | "n" | "false" | "f" | "off" => Ok(None),
            _ => Err(setting.error("it must be yes or no")),
        }
    }

    /// Removes a unit from all dependencies, and returns the settings that named it. Other units in them stay.
    pub(super) fn take_dependencies_on(&mut self, unit: &str) -> Vec<Setting> {
        let mut taken = Vec::new();
        for mut setting in std::mem::take(&mut self.settings) {
            if setting.section == "Unit"
                && list_has("Requires Requisite BindsTo Wants PartOf", &setting.key)
                && let Ok(units) = self.resolve(&setting)
                && units.split_whitespace().any(|named| named == unit)
            {
                taken.push(setting.clone());
                setting.value =
                    units.split_whitespace().filter(|named| *named != unit).collect::<Vec<_>>().join(" ");
            }
            if !setting.value.is_empty() {
                self.settings.push(setting);
            }
        }
        taken
    }

    pub(super) fn specifier(&self, letter: char) -> Result<String, String> {
        Name::parse(&self.name).specifier(letter, self.owner.as_ref())
    }

    /// Returns the value of a setting with its specifiers, such as `%i`, expanded.
    pub(super) fn resolve(&self, setting: &Setting) -> Result<String, String> {
        syntax::resolve(&setting.value, &|letter| self.specifier(letter)).map_err(|why| setting.error(&why))
    }
}

impl Setting {
    /// Returns why a timer with this setting is not carried over.
    pub(super) fn error(&self, why: &str) -> String {
        format!("{}{}: {why}", self.place(), self.value)
    }

    /// Returns the text with which its errors begin.
    pub(super) fn place(&self) -> String {
        format!("{}:{}: {}=", self.file, self.line, self.key)
    }

    /// Returns true for the error of a setting, which has a key and `=` after the file and the line.
    pub(super) fn is_error(text: &str) -> bool {
        let key = text.split_once(": ").and_then(|(_, rest)| rest.split_once('='));
        key.is_some_and(|(key, _)| !key.contains(' '))
    }

    pub(super) fn note(&self, detail: &str, hint: &str, import: &mut Import) {
        import.report(
            NOWHERE,
            Severity::Info,
            format!("{}:{}: {} {detail}", self.file, self.line, self.key),
            hint,
        );
    }
}
