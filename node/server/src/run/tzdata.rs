//! Installs the time zone data of `tzdata_dir`, if it is newer than that of the binary.

use std::fs;
use std::path::Path;

use campanile_core::recurrence::cron::{install_tzdb, tzdb_version};

use super::ServeError;

/// The file with the version and the names of all zones. `make install` of the tz database writes it.
const INDEX: &str = "tzdata.zi";

/// Reads the directory. It must be called before any cron expression is parsed.
pub(super) fn install(directory: &Path) -> Result<(), ServeError> {
    let invalid = |why: String| {
        let directory = directory.display();
        ServeError::Usage(format!(
            "tzdata_dir {directory} {why}; install the package tzdata, or leave the key out"
        ))
    };
    let index = campanile_api::text_file::read_lossy(&directory.join(INDEX));
    let index = index.map_err(|error| invalid(format!("has no readable {INDEX} ({error})")))?;
    let version = index.lines().next().and_then(|line| line.strip_prefix("# version "));
    let version = version.map(str::trim).filter(|version| version.starts_with('2'));
    let version = version.ok_or_else(|| invalid(format!("has no version in {INDEX}")))?;
    let built_in = tzdb_version().unwrap_or_default();
    if version <= built_in.as_str() {
        tracing::info!(version, built_in, "tzdata_dir is not used, because it is not newer than the program");
        return Ok(());
    }
    let names = index.lines().filter_map(|line| match line.split(' ').collect::<Vec<_>>()[..] {
        ["Z", name, ..] | ["L", _, name] => Some(name),
        _ => None,
    });
    // Some systems have the files of old names in another package.
    let files = names.filter_map(|name| Some((name.to_owned(), fs::read(directory.join(name)).ok()?)));
    let files: Vec<_> = files.collect();
    if files.is_empty() {
        return Err(invalid("has no zones".to_owned()));
    }
    install_tzdb(version, files).map_err(|zone| invalid(format!("has a damaged file {zone}")))?;
    tracing::info!(version, built_in, "using the time zone data of tzdata_dir");
    Ok(())
}
