//! Embeds the dashboard and the manual: compresses the files that `make ui` has built, and writes a table of them.
//!
//! `cargo install` runs no `make ui`, so a release build without these files builds them itself, with npm and mdBook. In
//! other builds, and without those tools, the binary lacks them.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

use flate2::Compression;
use flate2::write::GzEncoder;

/// The folder with the dashboard and the manual. It always exists: Cargo would run this script each time for a missing one.
const BUILT: &str = "../ui/dist";
/// What the build of the dashboard reads.
const SOURCES: [&str; 6] =
    ["src", "index.html", "package.json", "package-lock.json", "tsconfig.json", "vite.config.ts"];

/// Files by the path of their URL.
type Files = BTreeMap<String, PathBuf>;

fn main() -> io::Result<()> {
    println!("cargo:rerun-if-changed={BUILT}");
    let output =
        PathBuf::from(env::var_os("OUT_DIR").ok_or_else(|| io::Error::other("Cargo sets no OUT_DIR"))?);
    let is_release = env::var("PROFILE").as_deref() == Ok("release");
    let mut files = Files::new();
    list(Path::new(BUILT), "", &mut files)?;
    if is_release && !files.contains_key("/index.html") {
        match build_dashboard(&output.join("ui")) {
            Ok(folder) => list(&folder, "", &mut files)?,
            Err(error) => println!(
                "cargo:warning=the binary has no dashboard ({error}); install Node.js 20.19 or newer"
            ),
        }
    }
    if is_release && !files.contains_key("/docs/index.html") {
        let folder = output.join("docs");
        match run(Command::new("../../deploy/build-manual.py").arg(&folder)) {
            Ok(()) => list(&folder, "/docs", &mut files)?,
            Err(error) => {
                println!("cargo:warning=the binary has no manual ({error}); install mdBook and Python")
            }
        }
    }
    let mut rows = Vec::new();
    for (number, (url, source)) in files.iter().enumerate() {
        let compressed = output.join(format!("{number}.gz"));
        let mut encoder = GzEncoder::new(File::create(&compressed)?, Compression::default());
        io::copy(&mut File::open(source)?, &mut encoder)?;
        encoder.finish()?;
        rows.push(format!("({url:?}, include_bytes!(concat!(env!(\"OUT_DIR\"), \"/{number}.gz\")))"));
    }
    fs::write(output.join("static_files.rs"), format!("&[{}]", rows.join(",\n")))
}

/// Adds the file at `path`, or all files below it that are not hidden.
fn list(path: &Path, url: &str, files: &mut Files) -> io::Result<()> {
    if !path.is_dir() {
        files.insert(url.to_owned(), path.to_owned());
        return Ok(());
    }
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if !name.starts_with('.') {
            list(&entry.path(), &format!("{url}/{name}"), files)?;
        }
    }
    Ok(())
}

/// Builds a copy of the sources in `folder`, because a build script must not change them. Returns the folder with the result.
fn build_dashboard(folder: &Path) -> io::Result<PathBuf> {
    fs::create_dir_all(folder)?;
    SOURCES.iter().try_for_each(|name| copy(&Path::new("../ui").join(name), &folder.join(name)))?;
    for arguments in [["ci", "--include=dev", "--no-audit"], ["exec", "vite", "build"]] {
        run(Command::new("npm").args(arguments).current_dir(folder))?;
    }
    Ok(folder.join("dist"))
}

fn run(command: &mut Command) -> io::Result<()> {
    // Cargo would read the standard output as its instructions.
    if command.stdout(io::stderr()).status()?.success() {
        return Ok(());
    }
    Err(io::Error::other(format!("{} failed", command.get_program().display())))
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    if !from.is_dir() {
        return fs::copy(from, to).map(drop);
    }
    fs::create_dir_all(to)?;
    fs::read_dir(from)?
        .try_for_each(|entry| entry.and_then(|entry| copy(&entry.path(), &to.join(entry.file_name()))))
}
