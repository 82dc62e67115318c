//! `campanile import systemd`: reads units from the directories in which systemd would look, finds out whose they are,
//! and prints the next step after the import.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use campanile_api::command::DEFAULT_QUEUE;
use campanile_core::primitives::text;
use clap::Args;

use super::worker_options::WorkerOptions;
use super::{Format, ImportFrom, unreadable};
use crate::importers::systemd::files::{Location, UnitFile, Units, split};
use crate::importers::systemd::name::Owner;
use crate::importers::{Import, systemd};
use crate::input::args::{self, Connect};
use crate::input::files::read_file;
use crate::terminal::error::CliError;
use crate::terminal::io::Io;
use crate::terminal::shell::quote;

pub(super) const HELP: &str = "\
FILE is a timer, a directory with timers, or the output of `systemctl cat backup.timer backup.service`. Services and
drop-ins are read from the directory of their timer. If that is one of systemd, such as /etc/systemd/system, they are
also read from its other directories. A disabled timer becomes a paused schedule.

A worker (`campanile worker`) runs the commands by the rules of systemd, without the sandbox of their services. A timer
is not carried over if a setting that decides whether it runs or succeeds would be lost.";

/// Maximum size of a unit file, in bytes.
const MAX_SIZE: u64 = 1 << 20;
/// Maximum number of symbolic links from a name to its file.
const MAX_LINKS: usize = 8;

/// Arguments of `campanile import systemd`.
#[derive(Debug, Args)]
pub(super) struct ImportSystemdArgs {
    #[command(flatten)]
    from: ImportFrom,
    /// Queue of the workers that run the commands
    #[arg(long, value_name = "QUEUE", default_value = DEFAULT_QUEUE, value_parser = args::segment)]
    queue: String,
    /// Instance name for template timers, in addition to the enabled instances (repeatable)
    #[arg(long, value_name = "NAME")]
    instance: Vec<String>,
    /// Treat the units as user units (`systemctl --user`) of this user [default: derived from their directory]
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
}

pub(super) async fn run(
    connection: &Connect,
    args: &ImportSystemdArgs,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let shared = &args.from.shared;
    super::check(shared)?;
    let mut units = load_units(io, &args.from.file, args.user.as_deref())?;
    units.instances.clone_from(&args.instance);
    let import = systemd::convert(&units, &super::options(shared, &args.queue, None, io));
    let next_step = if units.owner.is_some() { next_step_of_user } else { next_step };
    super::print_or_apply(
        connection,
        &args.from,
        (&Format { item: "timer", defaults: super::UNLIKE_SYSTEMD, next_step }, None),
        import,
        io,
    )
    .await
}

/// Returns how to move the jobs of the system.
fn next_step(import: &Import, is_applied: bool) -> Option<String> {
    Some(steps(
        import,
        "systemctl",
        &WorkerOptions::for_schedules(&import.schedules)?.start(is_applied, "as root"),
    ))
}

/// Returns how to move the jobs of a user. Their worker has no other rights than that user.
fn next_step_of_user(import: &Import, is_applied: bool) -> Option<String> {
    let start = WorkerOptions::for_schedules(&import.schedules)?
        .without_users()
        .start(is_applied, "as the owner of the units");
    Some(steps(import, "systemctl --user", &start))
}

fn steps(import: &Import, systemctl: &str, start: &str) -> String {
    let timers: Vec<String> = import.schedules.iter().map(|found| quote(&found.source)).collect();
    format!(
        "stop the timers, or each job runs twice:\n  {systemctl} disable --now {}\nthen {start}",
        timers.join(" ")
    )
}

/// Reads a directory, a timer with the files around it, or the output of `systemctl cat`.
fn load_units(io: &mut Io<'_>, path: &Path, user: Option<&str>) -> Result<Units, CliError> {
    let is_timer = !path.is_dir() && path.extension().is_some_and(|ending| ending == "timer");
    if !is_timer && !path.is_dir() {
        let files =
            split(&read_file(io, path)?).map_err(|why| unreadable(&path.display().to_string(), &why))?;
        let owner = owner_of_files(&files, user)?;
        return Ok(Units { files, owner, ..Units::default() });
    }
    let cannot_read = |path: &Path, error: io::Error| {
        CliError::usage(format!("cannot read {}: {error}", path.display()), "")
    };
    let whole = std::path::absolute(path).map_err(|error| cannot_read(path, error))?;
    let only = whole.file_name().filter(|_| is_timer).map(|name| name.to_string_lossy().into_owned());
    // An instance needs no file of its own.
    if only.as_ref().is_some_and(|name| !name.contains('@')) {
        fs::symlink_metadata(path).map_err(|error| cannot_read(path, error))?;
    }
    let given: PathBuf = whole.parent().filter(|_| is_timer).unwrap_or(&whole).components().collect();
    let real = fs::canonicalize(&given).map_err(|error| cannot_read(&given, error))?;
    let names = [&given, &real].map(|directory| directory.to_string_lossy().into_owned());
    let location = names.iter().find_map(|directory| Location::recognize(directory));
    let owner = owner(location, user);
    let directories = match location {
        Some(location) => location.search_path(owner.as_ref().and_then(|owner| owner.home.as_deref())),
        None => vec![names[0].clone()],
    };
    let (mut files, mut seen) = (Vec::new(), BTreeSet::new());
    for directory in directories {
        let Some(found) = fs::canonicalize(&directory).ok().filter(|found| seen.insert(found.clone())) else {
            continue;
        };
        for path in paths(&found).map_err(|(path, error)| cannot_read(&path, error))? {
            let file = follow(found.join(&path), location.map_or("", |location| location.root));
            let target = file.file_name().map(|name| name.to_string_lossy().into_owned());
            files.push(UnitFile {
                directory: directory.clone(),
                path,
                text: read(&file),
                target,
                is_given: found == real,
            });
        }
    }
    Ok(Units { files, only, owner, ..Units::default() })
}

/// Returns the files in a directory that concern timers or services, and the links that enable timers.
fn paths(directory: &Path) -> Result<Vec<String>, (PathBuf, io::Error)> {
    let names = |directory: &Path| {
        let entries = fs::read_dir(directory).and_then(Iterator::collect::<io::Result<Vec<_>>>);
        let entries = entries.map_err(|error| (directory.to_owned(), error))?;
        Ok(entries
            .iter()
            .map(|entry| entry.file_name().to_string_lossy().into_owned())
            .collect::<BTreeSet<_>>())
    };
    let mut paths = Vec::new();
    for name in names(directory)? {
        let is_relevant = name.split('.').any(|part| part == "timer" || part == "service");
        let (path, enables) =
            (directory.join(&name), name.ends_with(".wants") || name.ends_with(".requires"));
        if !path.is_dir() {
            paths.extend(is_relevant.then_some(name));
        } else if enables || (is_relevant && name.ends_with(".d")) {
            let inside = names(&path)?.into_iter().filter(|inner| !enables || inner.ends_with(".timer"));
            paths.extend(inside.map(|inner| format!("{name}/{inner}")));
        }
    }
    Ok(paths)
}

/// Follows symbolic links. In a copy of a machine, an absolute one starts at its `root`.
fn follow(mut path: PathBuf, root: &str) -> PathBuf {
    for _ in 0..MAX_LINKS {
        let Ok(target) = fs::read_link(&path) else { break };
        path = match target.is_absolute() && target != Path::new("/dev/null") {
            true => format!("{root}{}", target.display()).into(),
            false => path.with_file_name(target),
        };
    }
    path
}

/// Returns the text of a file. That of a link to `/dev/null` is empty.
fn read(path: &Path) -> Result<String, String> {
    if fs::canonicalize(path).is_ok_and(|real| real == Path::new("/dev/null")) {
        return Ok(String::new());
    }
    let (mut content, failed) = (Vec::new(), |error: io::Error| format!("it cannot be read: {error}"));
    let file = fs::metadata(path).map_err(failed)?;
    if !file.is_file() || file.len() > MAX_SIZE {
        return Err("it is not a regular file of at most 1 MiB".to_owned());
    }
    fs::File::open(path).and_then(|file| file.take(MAX_SIZE).read_to_end(&mut content)).map_err(failed)?;
    Ok(text::decode(&content).to_string())
}

/// Returns the owner of the units in the output of `systemctl cat`.
fn owner_of_files(files: &[UnitFile], user: Option<&str>) -> Result<Option<Owner>, CliError> {
    let locations: Vec<Location<'_>> =
        files.iter().filter_map(|file| Location::recognize(&file.directory)).collect();
    let homes: BTreeSet<&str> = locations.iter().filter_map(|location| location.home).collect();
    if homes.len() > 1 || locations.windows(2).any(|pair| pair[0].is_user != pair[1].is_user) {
        let hint = "import those of the system and those of each user separately";
        return Err(CliError::usage("the units have different owners", hint));
    }
    Ok(owner(locations.into_iter().max_by_key(|location| location.home), user))
}

/// Returns the user that is named, or whose home directory has the units. The units for all users are those of the
/// user of this process.
fn owner(location: Option<Location<'_>>, user: Option<&str>) -> Option<Owner> {
    if user.is_none() && !location?.is_user {
        return None;
    }
    let (home, own) =
        (location.and_then(|location| location.home), rustix::process::geteuid().as_raw().to_string());
    let users = fs::read_to_string("/etc/passwd").unwrap_or_default();
    let known = users.lines().find_map(|line| {
        let [name, _, uid, _, _, directory, _] = line.split(':').collect::<Vec<_>>()[..] else { return None };
        let is_owner =
            user.map(|user| user == name).or(home.map(|home| home == directory)).unwrap_or(uid == own);
        is_owner.then_some((name, uid, directory))
    });
    let by_convention = home.and_then(|home| home.strip_prefix("/home/")).filter(|name| !name.contains('/'));
    Some(Owner {
        name: user.or(known.map(|(name, ..)| name)).or(by_convention).map(str::to_owned),
        uid: known.map(|(_, uid, _)| uid.to_owned()),
        home: known.map(|(.., directory)| directory).or(home).map(str::to_owned),
    })
}
