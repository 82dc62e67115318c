//! Embeds the dashboard: copies the files that `make ui` has built into the output directory.
//!
//! `cargo install` runs no `make ui`, so a release build without these files builds them itself, with npm. In other builds,
//! and without npm, the files are empty.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

/// The folder with the dashboard. It always exists: Cargo would run this script each time for a missing one.
const BUILT: &str = "../ui/dist";
/// The files of the dashboard. The build compresses each of them too.
const FILES: [&str; 3] = ["index.html", "app.js", "app.css"];
/// What the build of the dashboard reads.
const SOURCES: [&str; 6] =
    ["src", "index.html", "package.json", "package-lock.json", "tsconfig.json", "vite.config.ts"];

fn main() -> io::Result<()> {
    println!("cargo:rerun-if-changed={BUILT}");
    let output =
        PathBuf::from(env::var_os("OUT_DIR").ok_or_else(|| io::Error::other("Cargo sets no OUT_DIR"))?);
    let mut built = PathBuf::from(BUILT);
    if !built.join(FILES[0]).exists() && env::var("PROFILE").as_deref() == Ok("release") {
        match build(&output.join("ui")) {
            Ok(folder) => built = folder,
            Err(error) => println!(
                "cargo:warning=the program has no dashboard ({error}); install Node.js 20.19 or newer"
            ),
        }
    }
    for name in FILES.into_iter().flat_map(|name| [name.to_owned(), format!("{name}.gz")]) {
        let content = match fs::read(built.join(&name)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            content => content?,
        };
        fs::write(output.join(&name), content)?;
    }
    Ok(())
}

/// Builds a copy of the sources in `folder`, because a build script must not change them. Returns the folder with the result.
fn build(folder: &Path) -> io::Result<PathBuf> {
    fs::create_dir_all(folder)?;
    SOURCES.iter().try_for_each(|name| copy(&Path::new("../ui").join(name), &folder.join(name)))?;
    for arguments in [["ci", "--include=dev", "--no-audit"], ["exec", "vite", "build"]] {
        let status = Command::new("npm").args(arguments).current_dir(folder).stdout(io::stderr()).status()?;
        if !status.success() {
            return Err(io::Error::other(format!("npm {} failed", arguments[0])));
        }
    }
    Ok(folder.join("dist"))
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    if !from.is_dir() {
        return fs::copy(from, to).map(drop);
    }
    fs::create_dir_all(to)?;
    fs::read_dir(from)?
        .try_for_each(|entry| entry.and_then(|entry| copy(&entry.path(), &to.join(entry.file_name()))))
}
