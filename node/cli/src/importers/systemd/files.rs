//! Finds the timers in a set of files, and assembles each unit from its file and its drop-ins (systemd.unit(5)).

use std::collections::{BTreeMap, BTreeSet};

use campanile_api::command::service::syntax;

use super::name::{Name, Owner};
use super::unit::Unit;
use crate::importers::spanned::Unreadable;

/// A file in a directory with units.
#[derive(Debug, Clone)]
pub(crate) struct UnitFile {
    pub(crate) directory: String,
    /// Its path in the directory: `a.timer`, `a.timer.d/more.conf` or `timers.target.wants/a@b.timer`.
    pub(crate) path: String,
    /// Its text, or why it cannot be read.
    pub(crate) text: Result<String, String>,
    /// The name of the file after all symbolic links.
    pub(crate) target: Option<String>,
    /// False if it is in another directory of systemd than the one that the user has named.
    pub(crate) is_given: bool,
}

/// The input of an import.
#[derive(Debug, Clone, Default)]
pub(crate) struct Units {
    pub(crate) files: Vec<UnitFile>,
    /// The only timer to import. By default, all that are given.
    pub(crate) only: Option<String>,
    /// Further instances of each timer that is a template.
    pub(crate) instances: Vec<String>,
    /// `None` for the units of the system.
    pub(crate) owner: Option<Owner>,
}

/// Splits the output of `systemctl cat` into its files. A text without the names of files is a timer.
///
/// A name is a comment at the start or after an empty line, and a section follows it.
pub(crate) fn split(text: &[u8]) -> Result<Vec<UnitFile>, Unreadable> {
    let text = campanile_core::primitives::text::decode(text);
    let lines: Vec<&str> = text.lines().collect();
    let name_at = |index: usize| {
        let is_first = index == 0 || lines[index - 1].trim().is_empty();
        lines[index].trim_end().strip_prefix("# ").filter(|_| is_first).and_then(split_path)
    };
    let mut parts = vec![(("", "unnamed.timer"), String::new())];
    for (index, line) in lines.iter().enumerate() {
        let starts_file = |_: &(&str, &str)| {
            let below = (index + 1..lines.len()).take_while(|next| name_at(*next).is_none());
            let mut content = below.map(|next| lines[next].trim()).filter(|next| !next.is_empty());
            content.find(|next| !next.starts_with(['#', ';'])).is_none_or(|first| first.starts_with('['))
        };
        match (name_at(index).filter(starts_file), parts.last_mut()) {
            (None, Some((_, text))) => text.extend([line, "\n"]),
            (name, _) => parts.extend(name.map(|name| (name, String::new()))),
        }
    }
    let has_unnamed = !syntax::lines(&parts[0].1).is_empty();
    let mut files = BTreeMap::new();
    for (name, text) in parts.iter().skip(usize::from(!has_unnamed)) {
        let known = files.entry(*name).or_insert(Ok(text.trim_end()));
        if *known != Ok(text.trim_end()) {
            *known = Err("the input has two files with this name; import their directory instead");
        }
    }
    let files = files.into_iter().map(|((directory, path), text)| UnitFile {
        directory: directory.to_owned(),
        path: path.to_owned(),
        text: text.map(str::to_owned).map_err(str::to_owned),
        target: None,
        is_given: true,
    });
    Ok(files.collect())
}

/// Splits the path of a unit or a drop-in into the directory of the unit, and the rest.
fn split_path(path: &str) -> Option<(&str, &str)> {
    let unit = path.rsplit_once(".d/").filter(|_| path.ends_with(".conf")).map_or(path, |(unit, _)| unit);
    let (directory, name) = unit.rsplit_once('/').filter(|_| path.starts_with('/'))?;
    let is_unit = Name::parse(name).is_valid() || (unit != path && matches!(name, "timer" | "service"));
    is_unit.then(|| (directory, &path[directory.len() + 1..]))
}

impl UnitFile {
    fn rank(&self) -> usize {
        Location::recognize(&self.directory).map_or(0, |location| location.rank)
    }

    /// Returns its name in messages.
    fn shown(&self) -> String {
        if self.is_given { self.path.clone() } else { format!("{}/{}", self.directory, self.path) }
    }

    /// Returns the unit that this file defines, overrides or enables.
    fn unit(&self) -> &str {
        match self.path.split_once('/') {
            Some((folder, name)) => folder.strip_suffix(".d").unwrap_or(name),
            None => &self.path,
        }
    }

    /// Returns the unit of which this file is an alias.
    fn alias_of(&self) -> Option<&str> {
        let target = self.target.as_deref().filter(|_| !self.path.contains('/'))?;
        let is_own = target == self.path || Name::parse(&self.path).template().as_deref() == Some(target);
        (!is_own && Name::parse(target).is_valid()).then_some(target)
    }
}

impl Units {
    /// Returns the timers to import. A template is one of them only if it has no instance.
    pub(crate) fn timers(&self) -> BTreeSet<String> {
        let is_timer = |name: &str| Name::parse(name).is_valid() && Name::parse(name).kind == "timer";
        let mut timers: BTreeSet<String> = match &self.only {
            Some(only) => [only.clone()].into(),
            None => {
                let given = self.files.iter().filter(|file| file.is_given && is_timer(&file.path));
                given.map(|file| file.path.clone()).collect()
            }
        };
        let templates: Vec<String> =
            timers.iter().filter(|name| Name::parse(name).is_template()).cloned().collect();
        for template in &templates {
            timers
                .extend(self.instances.iter().map(|instance| Name::parse(template).with_instance(instance)));
        }
        for file in self.files.iter().filter(|file| is_timer(file.unit())) {
            let Some(template) = Name::parse(file.unit()).template() else { continue };
            let is_given = file.is_given && self.only.is_none() && self.file_of(&template).is_some();
            if is_given || templates.contains(&template) {
                timers.insert(file.unit().to_owned());
            }
        }
        let with_instances: Vec<String> =
            timers.iter().filter_map(|name| Name::parse(name).template()).collect();
        timers.retain(|name| !with_instances.contains(name));
        timers
    }

    /// Returns whether a timer is enabled or named as an instance. `None` if the input does not show that.
    pub(super) fn is_enabled(&self, timer: &str) -> Option<bool> {
        let mut links =
            self.files.iter().filter(|file| file.path.contains('/') && !file.path.contains(".d/"));
        let is_of_machine =
            |file: &UnitFile| file.target.is_some() && Location::recognize(&file.directory).is_some();
        let is_known = links.clone().next().is_some() || self.files.iter().any(is_of_machine);
        let is_named =
            Name::parse(timer).instance.is_some_and(|own| self.instances.iter().any(|it| it == own));
        (is_known || is_named).then(|| is_named || links.any(|link| link.unit() == timer))
    }

    /// Returns the index of the file with this name that wins.
    fn file_of(&self, name: &str) -> Option<usize> {
        let named = self.files.iter().enumerate().filter(|(_, file)| file.path == name);
        named.min_by_key(|(_, file)| file.rank()).map(|(index, _)| index)
    }

    /// Returns the indexes of the drop-ins of a unit, in the order in which they are read. Of several with one name,
    /// the one in the first directory wins, then the one in the most specific folder. Those for a whole kind come last.
    fn drop_ins(&self, name: Name<'_>) -> Vec<usize> {
        let mut folders = name.drop_in_names();
        folders.push(name.kind.to_owned());
        let mut found: Vec<_> = (self.files.iter().enumerate())
            .filter_map(|(index, file)| {
                let (folder, name) = file.path.split_once(".d/")?;
                let order = folders.iter().position(|known| known == folder)?;
                let counts = name.ends_with(".conf") && !name.starts_with('.');
                counts.then(|| (name, order + 1 == folders.len(), file.rank(), order, index))
            })
            .collect();
        found.sort_unstable();
        found.dedup_by_key(|(name, ..)| *name);
        found.into_iter().map(|(.., index)| index).collect()
    }

    /// Returns the settings of a unit, or `None` if it is masked. Adds the indexes of its files to `used`.
    pub(super) fn assemble(&self, name: &str, used: &mut BTreeSet<usize>) -> Result<Option<Unit>, String> {
        let parts = Name::parse(name);
        if !parts.is_valid() {
            return Err(format!("{name} is not the name of a unit; see systemd-escape(1)"));
        }
        let main = self.file_of(name).or_else(|| self.file_of(&parts.template()?)).ok_or_else(|| {
            format!("{name} is not in the input; put it beside the timer, or add it to `systemctl cat`")
        })?;
        let indexes = [vec![main], self.drop_ins(parts)].concat();
        used.extend(&indexes);
        self.check_aliases(&self.files[main])?;
        if self.files[main].text.as_ref().is_ok_and(String::is_empty) {
            return Ok(None);
        }
        let mut unit = Unit::new(name, self.owner.clone());
        for file in indexes.into_iter().map(|index| &self.files[index]) {
            unit.read(&file.shown(), file.text.as_ref().map_err(|why| format!("{}: {why}", file.shown()))?)?;
        }
        Ok(Some(unit))
    }

    /// Fails if a file is a second name of a unit, or if its unit gets drop-ins through one.
    fn check_aliases(&self, main: &UnitFile) -> Result<(), String> {
        if let Some(real) = main.alias_of() {
            return Err(format!("{} is another name for {real}; use that name", main.shown()));
        }
        for alias in self.files.iter().filter(|file| file.alias_of() == Some(&main.path)) {
            let is_changed = |file: &&UnitFile| {
                file.path.contains(".d/")
                    && Name::parse(file.unit()).prefix == Name::parse(&alias.path).prefix
            };
            if let Some(drop_in) = self.files.iter().find(is_changed) {
                return Err(format!(
                    "{} is for another name of {}; move it there",
                    drop_in.shown(),
                    main.path
                ));
            }
        }
        Ok(())
    }

    /// Returns the files that no timer has used: those that are given, and the others that are named for a used unit.
    pub(super) fn unused(&self, used: &BTreeSet<usize>) -> Vec<String> {
        let prefixes: BTreeSet<_> =
            used.iter().map(|index| Name::parse(self.files[*index].unit()).prefix).collect();
        let files =
            self.files.iter().enumerate().filter(|(index, _)| !used.contains(index)).map(|(_, file)| file);
        let has_settings = |file: &&UnitFile| !file.path.contains('/') || file.path.contains(".d/");
        let matters = |file: &&UnitFile| {
            (file.is_given && self.only.is_none()) || prefixes.contains(Name::parse(file.unit()).prefix)
        };
        files.filter(has_settings).filter(matters).map(UnitFile::shown).collect()
    }
}

/// The directories in which systemd looks for the units of the system. The first one wins.
const SYSTEM: [&str; 13] = [
    "/etc/systemd/system.control",
    "/run/systemd/system.control",
    "/run/systemd/transient",
    "/run/systemd/generator.early",
    "/etc/systemd/system",
    "/etc/systemd/system.attached",
    "/run/systemd/system",
    "/run/systemd/system.attached",
    "/run/systemd/generator",
    "/usr/local/lib/systemd/system",
    "/lib/systemd/system",
    "/usr/lib/systemd/system",
    "/run/systemd/generator.late",
];
/// The directories of `systemctl --user`. Those that start with `/.` are in the home directory.
const USER: [&str; 11] = [
    "/.config/systemd/user.control",
    "/.config/systemd/user",
    "/etc/xdg/systemd/user",
    "/etc/systemd/user",
    "/run/systemd/user",
    "/.local/share/systemd/user",
    "/usr/local/share/systemd/user",
    "/usr/share/systemd/user",
    "/usr/local/lib/systemd/user",
    "/usr/lib/systemd/user",
    "/lib/systemd/user",
];

/// The position of a directory in the search path of systemd.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Location<'a> {
    /// True if it has the units of `systemctl --user`.
    pub(crate) is_user: bool,
    /// The files of a lower rank win.
    pub(crate) rank: usize,
    /// The home directory that it is in.
    pub(crate) home: Option<&'a str>,
    /// The directory that has the files of the machine. It is empty, unless they are a copy or a mounted disk.
    pub(crate) root: &'a str,
}

impl<'a> Location<'a> {
    /// Returns `None` if systemd does not look in this directory.
    pub(crate) fn recognize(directory: &'a str) -> Option<Self> {
        let known = [(false, SYSTEM.as_slice()), (true, USER.as_slice())].into_iter();
        let all =
            known.flat_map(|(is_user, list)| list.iter().enumerate().map(move |found| (is_user, found)));
        let (is_user, (rank, end)) =
            all.filter(|(_, (_, end))| directory.ends_with(**end)).max_by_key(|(_, (_, end))| end.len())?;
        let above = &directory[..directory.len() - end.len()];
        let home = end.starts_with("/.").then_some(above);
        Some(Self { is_user, rank, home, root: if home.is_some() { "" } else { above } })
    }

    /// Returns all directories in which systemd looks together with this one.
    pub(crate) fn search_path(self, home: Option<&str>) -> Vec<String> {
        let list = if self.is_user { USER.as_slice() } else { SYSTEM.as_slice() };
        let above = |end: &str| if end.starts_with("/.") { self.home.or(home) } else { Some(self.root) };
        list.iter().filter_map(|end| Some(format!("{}{end}", above(end)?))).collect()
    }
}
