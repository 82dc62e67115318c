//! The conditions and asserts of a service (systemd.unit(5), "Conditions and Asserts").

use std::fmt;

use super::syntax::{SPACE, Specifiers, check_path, check_text, resolve};

/// A test of a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PathTest {
    /// It exists.
    Exists,
    /// It is a pattern that matches a file.
    ExistsGlob,
    /// It is a directory.
    IsDirectory,
    /// It is a symbolic link.
    IsSymbolicLink,
    /// A file system is mounted there.
    IsMountPoint,
    /// Its file system is not read-only.
    IsReadWrite,
    /// It is a directory with an entry that is neither hidden nor a backup.
    DirectoryNotEmpty,
    /// It is a regular file with content.
    FileNotEmpty,
    /// It is a regular file that somebody can execute.
    FileIsExecutable,
}

const PATH_TESTS: [(&str, PathTest); 9] = [
    ("PathExists", PathTest::Exists),
    ("PathExistsGlob", PathTest::ExistsGlob),
    ("PathIsDirectory", PathTest::IsDirectory),
    ("PathIsSymbolicLink", PathTest::IsSymbolicLink),
    ("PathIsMountPoint", PathTest::IsMountPoint),
    ("PathIsReadWrite", PathTest::IsReadWrite),
    ("DirectoryNotEmpty", PathTest::DirectoryNotEmpty),
    ("FileNotEmpty", PathTest::FileNotEmpty),
    ("FileIsExecutable", PathTest::FileIsExecutable),
];

/// The supported tests that are about the machine rather than a path, separated by spaces. They only reveal facts that
/// every user of the machine can read, so the worker does not have to run them as the user of the job.
const MACHINE_TESTS: &str = "ACPower Architecture CPUFeature CPUPressure CPUs Capability ControlGroupController FirstBoot \
    Group Host IOPressure KernelCommandLine KernelVersion Memory MemoryPressure OSRelease Security User Virtualization";

/// A test before the start of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Condition {
    /// True for `Assert…=`, which fails the service if it is not met. An unmet `Condition…=` only skips the service.
    pub is_assert: bool,
    /// The key without the prefix `Assert` or `Condition`, such as `PathExists`.
    pub name: String,
    /// The test of the path in `argument`. `None` for a test of the machine, such as `Architecture`.
    pub path_test: Option<PathTest>,
    /// Prefix `|`: one of the conditions with it is enough.
    pub is_alternative: bool,
    /// Prefix `!`: the test must fail.
    pub is_negated: bool,
    /// The path, or the expected value.
    pub argument: String,
}

impl Condition {
    /// Returns whether a key is that of an assert, and the name of its test. `None` if it is no condition.
    #[must_use]
    pub fn split_key(key: &str) -> Option<(bool, &str)> {
        let assert = key.strip_prefix("Assert").map(|name| (true, name));
        assert.or_else(|| key.strip_prefix("Condition").map(|name| (false, name)))
    }

    pub(super) fn parse(
        (is_assert, name): (bool, &str),
        mut value: &str,
        specifiers: Specifiers<'_>,
    ) -> Result<Self, String> {
        let path_test = PATH_TESTS.iter().find(|(known, _)| *known == name).map(|(_, test)| *test);
        if path_test.is_none() && !MACHINE_TESTS.split(' ').any(|known| known == name) {
            return Err("a worker cannot test it; use ExecCondition= with a program that does".to_owned());
        }
        let [is_alternative, is_negated] = ['|', '!'].map(|prefix| {
            let Some(rest) = value.strip_prefix(prefix) else { return false };
            value = if path_test.is_some() { rest } else { rest.trim_start_matches(SPACE) };
            true
        });
        let argument = resolve(value, specifiers)?;
        match path_test {
            Some(PathTest::ExistsGlob) if argument.contains('{') || argument.contains("[:") => {
                return Err("a pattern can only have `*`, `?` and lists such as `[a-z]`".to_owned());
            }
            Some(_) => check_path(&argument)?,
            None if argument.starts_with(['|', '!']) => return Err("`|` must come before `!`".to_owned()),
            None => check_text(&argument)?,
        }
        Ok(Self { is_assert, name: name.to_owned(), path_test, is_alternative, is_negated, argument })
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = if self.is_assert { "Assert" } else { "Condition" };
        let (alternative, negated) =
            ("|".repeat(self.is_alternative.into()), "!".repeat(self.is_negated.into()));
        write!(out, "{kind}{}={alternative}{negated}{}", self.name, self.argument.replace('%', "%%"))
    }
}
