//! Names of schedules. A name consists of a namespace and a name in it.

use serde::{Deserialize, Serialize};
use smol_str::{SmolStr, format_smolstr};

use super::MAX_NAME;

/// The name of a schedule, as `namespace/name`. No two existing schedules have the same one.
///
/// Names of up to 23 bytes are stored inline, so that searching and copying the index of names follows no pointers.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ScheduleName(SmolStr);

impl ScheduleName {
    /// Joins a namespace and a name. Each has 1 to 200 characters from `[A-Za-z0-9._-]`.
    pub fn new(namespace: &str, name: &str) -> Result<Self, NameError> {
        check_segment(namespace).map_err(|why| NameError { segment: "namespace", why })?;
        check_segment(name).map_err(|why| NameError { segment: "name", why })?;
        Ok(Self(format_smolstr!("{namespace}/{name}")))
    }

    /// Parses `namespace/name`. A text without a slash is a name in the namespace `default`.
    /// Fails as [`ScheduleName::new`] does, and if there is a second slash.
    pub fn parse(text: &str) -> Result<Self, NameError> {
        let (namespace, name) = text.split_once('/').unwrap_or(("default", text));
        Self::new(namespace, name)
    }

    /// Returns a value that sorts before every name in the namespace. Listings start from it.
    pub fn namespace_start(namespace: &str) -> Option<Self> {
        check_segment(namespace).ok()?;
        Some(Self(format_smolstr!("{namespace}/")))
    }

    /// Returns `namespace/name`.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the part before the slash.
    pub fn namespace(&self) -> &str {
        self.0.split_once('/').map_or("", |(namespace, _)| namespace)
    }

    /// Returns the part after the slash.
    pub fn name(&self) -> &str {
        self.0.split_once('/').map_or("", |(_, name)| name)
    }
}

impl std::fmt::Display for ScheduleName {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(&self.0)
    }
}

impl std::fmt::Debug for ScheduleName {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(&self.0)
    }
}

/// Why a name is not valid.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NameError {
    /// `namespace` or `name`.
    pub segment: &'static str,
    /// The reason, as the end of a sentence.
    pub why: &'static str,
}

/// Checks one part of a name: 1 to 200 characters from `[A-Za-z0-9._-]`, and not only dots.
/// The error is the reason, worded as the end of a sentence.
pub fn check_segment(text: &str) -> Result<(), &'static str> {
    if text.is_empty() {
        return Err("is empty");
    }
    if text.chars().count() > MAX_NAME {
        return Err("is longer than 200 characters");
    }
    if text.bytes().all(|byte| byte == b'.') {
        return Err("consists of dots only");
    }
    if text.contains('/') {
        return Err("has a slash too many: only a schedule has one, as namespace/name");
    }
    if !text.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-')) {
        return Err("can only contain letters, digits, '.', '_' and '-'");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A name is stored unchanged or rejected, and every name that can be created can be used in a path.
    #[test]
    fn names_are_two_plain_segments() {
        assert_eq!(ScheduleName::parse("billing/run").map(|name| name.to_string()), Ok("billing/run".into()));
        assert_eq!(ScheduleName::parse("run").map(|name| name.to_string()), Ok("default/run".into()));
        for bad in ["", "a/", "/b", "a/b/c", "a b", "ä", "..", "./x", &"x".repeat(201)] {
            assert!(ScheduleName::parse(bad).is_err(), "{bad}");
        }
    }
}
