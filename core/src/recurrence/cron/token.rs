//! A part of a cron pattern or a rule with its position, so that each error has a column.

use super::{CronError, CronErrorKind};

/// A token: a part of the text with the column of its first character, counted from 1. The text is ASCII.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Token<'a> {
    pub(crate) text: &'a str,
    pub(crate) column: u32,
}

impl<'a> Token<'a> {
    /// Returns the rest of this token from character `offset` on.
    pub(crate) fn from(self, offset: usize) -> Self {
        Self { text: &self.text[offset..], column: self.column + offset as u32 }
    }

    /// Returns the parts before and after the first `mark`, if there is one.
    pub(crate) fn split(self, mark: char) -> Option<(Self, Self)> {
        let index = self.text.find(mark)?;
        Some((Self { text: &self.text[..index], ..self }, self.from(index + 1)))
    }

    /// Returns the parts between all marks.
    pub(crate) fn items(self, mark: char) -> impl Iterator<Item = Self> {
        let mut column = self.column;
        self.text.split(mark).map(move |text| {
            let item = Self { text, column };
            column += text.len() as u32 + 1;
            item
        })
    }

    /// Returns the token without its last character if that is `letter`, in upper or lower case.
    pub(crate) fn without_last(self, letter: char) -> Option<Self> {
        let last = self.text.chars().last()?;
        let rest = &self.text[..self.text.len() - 1];
        last.eq_ignore_ascii_case(&letter).then_some(Self { text: rest, ..self })
    }

    pub(crate) fn is_number(self) -> bool {
        !self.text.is_empty() && self.text.bytes().all(|byte| byte.is_ascii_digit())
    }

    /// Returns an error at the first character of this token.
    pub(crate) fn refuse(self, detail: impl Into<String>, hint: impl Into<String>) -> CronError {
        CronError {
            kind: CronErrorKind::Cron,
            column: Some(self.column),
            detail: detail.into(),
            hint: hint.into(),
        }
    }
}
