//! Tests the conditions, asserts and mounts of a service. A test whose result is unknown is an error, and never a skip.

use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use campanile_api::command::service::{Condition, PathTest, syntax};
use rustix::fs::{StatVfsMountFlags, statvfs};

use super::{Launch, if_present, wildcard};

/// Files that do not count as the content of a directory: by their names, and by their extensions.
const HOUSEKEEPING: [&str; 3] = ["lost+found", "aquota.user", "aquota.group"];
const BACKUPS: &str = "bak new old swp rpmnew rpmorig rpmsave ucf-dist ucf-new ucf-old dpkg-backup dpkg-bak dpkg-dist \
    dpkg-new dpkg-old dpkg-remove dpkg-tmp";

/// Returns what is not met. All conditions without `|` must hold, and one of those with it.
pub(super) fn unmet<'a>(
    launch: &Launch,
    conditions: impl Iterator<Item = &'a Condition>,
) -> Result<Option<String>, String> {
    let (mut alternatives, mut has_alternative) = (Vec::new(), false);
    for condition in conditions {
        let unknown = |error: io::Error| format!("{condition} cannot be tested: {error}");
        let found = match condition.path_test {
            Some(test) => launch.read(|| test_path(test, &condition.argument).map_err(unknown))?,
            None => test_machine(condition).map_err(unknown)?,
        };
        let holds = found != condition.is_negated;
        if condition.is_alternative {
            has_alternative |= holds;
            alternatives.push(condition.to_string());
        } else if !holds {
            return Ok(Some(condition.to_string()));
        }
    }
    Ok((!has_alternative && !alternatives.is_empty()).then(|| alternatives.join(" or ")))
}

fn test_path(test: PathTest, path: &str) -> io::Result<bool> {
    let file = |holds: fn(Metadata) -> bool| -> io::Result<bool> {
        Ok(if_present(fs::metadata(path))?.is_some_and(holds))
    };
    match test {
        PathTest::Exists => file(|_| true),
        PathTest::IsDirectory => file(|file| file.is_dir()),
        PathTest::FileNotEmpty => file(|file| file.is_file() && file.len() > 0),
        PathTest::FileIsExecutable => file(|file| file.is_file() && file.permissions().mode() & 0o111 != 0),
        PathTest::ExistsGlob => Ok(!wildcard::find(path)?.is_empty()),
        PathTest::IsMountPoint => is_mount_point(Path::new(path)),
        PathTest::IsSymbolicLink => Ok(if_present(fs::symlink_metadata(path.trim_end_matches('/')))?
            .is_some_and(|file| file.is_symlink())),
        PathTest::IsReadWrite => {
            let system = if_present(statvfs(path).map_err(io::Error::from))?;
            Ok(system.is_some_and(|system| !system.f_flag.contains(StatVfsMountFlags::RDONLY)))
        }
        PathTest::DirectoryNotEmpty => {
            let mut entries = if_present(fs::read_dir(path))?.into_iter().flatten().flatten();
            Ok(entries.any(|entry| is_content(&entry.file_name().to_string_lossy())))
        }
    }
}

fn is_content(name: &str) -> bool {
    let is_backup =
        name.rsplit_once('.').is_some_and(|(_, end)| BACKUPS.split(' ').any(|known| known == end));
    !(name.starts_with('.') || name.ends_with('~') || is_backup || HOUSEKEEPING.contains(&name))
}

/// Tests a condition on the machine with `systemd-analyze`, because systemd has many rules for each of them.
fn test_machine(condition: &Condition) -> io::Result<bool> {
    let plain = Condition { is_assert: false, is_alternative: false, is_negated: false, ..condition.clone() };
    let mut analyze = Command::new("systemd-analyze");
    analyze.arg("condition").arg(plain.to_string()).env("SYSTEMD_LOG_TARGET", "console").stdin(Stdio::null());
    let output =
        analyze.output().map_err(|error| io::Error::other(format!("it needs systemd-analyze: {error}")))?;
    let text = String::from_utf8_lossy(&output.stderr);
    if output.status.success() || (text.contains("Conditions failed") && !text.contains("Couldn't determine"))
    {
        return Ok(output.status.success());
    }
    Err(io::Error::other(format!("systemd-analyze says: {}", text.lines().next().unwrap_or_default())))
}

/// Fails unless the file systems of these paths are mounted. systemd would mount them.
pub(super) fn check_mounts(paths: &[String]) -> io::Result<()> {
    let mut points = column(Path::new("/etc/fstab"), 1).unwrap_or_default();
    for unit in wildcard::find("/etc/systemd/system/*.mount")? {
        for (_, line) in syntax::lines(&fs::read_to_string(unit).unwrap_or_default()) {
            points.extend(
                syntax::setting(&line).filter(|(key, _)| *key == "Where").map(|(_, path)| path.into()),
            );
        }
    }
    // The root is always there, also in a chroot.
    points.retain(|point| {
        point.parent().is_some() && paths.iter().any(|path| Path::new(path).starts_with(point))
    });
    for point in points {
        if !is_mount_point(&point)? {
            return Err(io::Error::other(format!("{} is not mounted", point.display())));
        }
    }
    Ok(())
}

fn is_mount_point(path: &Path) -> io::Result<bool> {
    let Some(path) = if_present(fs::canonicalize(path))? else { return Ok(false) };
    Ok(path.parent().is_none() || column(Path::new("/proc/self/mountinfo"), 4)?.contains(&path))
}

/// Returns the paths in one column of a table of mounts.
fn column(table: &Path, index: usize) -> io::Result<Vec<PathBuf>> {
    let text = String::from_utf8_lossy(&fs::read(table)?).into_owned();
    let rows = text.lines().filter(|row| !row.trim_start().starts_with('#'));
    let unescape = |path: &str| {
        let plain = path.replace("\\040", " ").replace("\\011", "\t").replace("\\012", "\n");
        PathBuf::from(plain.replace("\\134", "\\"))
    };
    Ok(rows.filter_map(|row| row.split_ascii_whitespace().nth(index)).map(unescape).collect())
}
