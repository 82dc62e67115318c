//! Prints lists of values page by page in each output format, without collecting them in memory.

use std::io;

use comfy_table::Table;
use comfy_table::presets::NOTHING as NO_LINES;
use serde_json::Value;

use super::args::Format;
use super::format::truncate;
use super::{Io, ordered};

/// Maximum width of a table cell on a terminal, in characters. Pipes get the full text.
const WIDEST: usize = 64;

/// End of the titles of columns with times. The cells are shown as [`Io::relative_time`] does. The first of these
/// titles names the time zone.
const TIMES: &str = " {zone}";
/// End of the titles of columns and rows with a user's text. Times in it are not converted to the local time zone.
const TEXT: &str = " {text}";

/// One column of a table.
pub(super) struct Column {
    /// Title, such as `NAME`, `NEXT {zone}` for times, or `KEY {text}` for a user's text.
    pub(super) title: &'static str,
    pub(super) format: fn(&Value) -> String,
}

/// Describes how to print one kind of value.
pub(super) struct TableSpec {
    /// Plural name, for "no … found".
    pub(super) plural: &'static str,
    pub(super) columns: &'static [Column],
    /// Returns the text for `-o name`.
    pub(super) name: fn(&Value) -> String,
}

/// Prints a list in several pages.
pub(super) struct TablePrinter {
    kind: &'static TableSpec,
    format: Format,
    printed: usize,
}

impl TablePrinter {
    pub(super) fn new(kind: &'static TableSpec, format: Format) -> Self {
        Self { kind, format, printed: 0 }
    }

    /// Prints one page.
    pub(super) fn page(&mut self, io: &mut Io<'_>, items: &[Value]) -> io::Result<()> {
        if items.is_empty() {
            return Ok(());
        }
        match self.format {
            Format::Table => self.table(io, items)?,
            Format::Json => self.json(io, items)?,
            Format::Jsonl => items.iter().try_for_each(|item| writeln!(io.out, "{item}"))?,
            Format::Yaml => items.iter().enumerate().try_for_each(|(place, item)| {
                // Separate the documents, so that `schedule put` can read the output of `schedule ls`.
                let rule = if self.printed + place > 0 { "---\n" } else { "" };
                write!(io.out, "{rule}{}", ordered::yaml(item)?)
            })?,
            Format::Name => {
                items.iter().try_for_each(|item| writeln!(io.out, "{}", (self.kind.name)(item)))?
            }
        }
        self.printed += items.len();
        io.out.flush()
    }

    /// Ends the list. Prints a message if it was empty.
    pub(super) fn end(self, io: &mut Io<'_>) -> io::Result<()> {
        match (self.format, self.printed) {
            (Format::Json, 0) => writeln!(io.out, "[]"),
            (Format::Json, _) => writeln!(io.out, "\n]"),
            (Format::Table, 0) => {
                io.message(&format!("no {} found", self.kind.plural));
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn table(&self, io: &mut Io<'_>, items: &[Value]) -> io::Result<()> {
        let longest = if io.terminal { WIDEST } else { usize::MAX };
        let mut table = plain_table();
        if self.printed == 0 {
            table.set_header(self.titles(&io.zone));
        }
        for item in items {
            let cells = self.kind.columns.iter().map(|column| match (column.format)(item) {
                time if column.title.ends_with(TIMES) => io.relative_time(&time),
                text if column.title.ends_with(TEXT) => text,
                text => io.local_times(&text),
            });
            table.add_row(cells.map(|cell| truncate(cell, longest)));
        }
        write_table(io, &table)
    }

    fn titles(&self, zone: &str) -> Vec<String> {
        let mut is_named = false;
        let titles = self.kind.columns.iter().map(|column| match column.title.strip_suffix(TIMES) {
            Some(title) if !std::mem::replace(&mut is_named, true) => format!("{title} ({zone})"),
            Some(title) => title.to_owned(),
            None => column.title.trim_end_matches(TEXT).to_owned(),
        });
        titles.collect()
    }

    fn json(&self, io: &mut Io<'_>, items: &[Value]) -> io::Result<()> {
        for (place, item) in items.iter().enumerate() {
            let before = if self.printed + place == 0 { "[\n" } else { ",\n" };
            let text = ordered::json(item)?.replace('\n', "\n  ");
            write!(io.out, "{before}  {text}")?;
        }
        Ok(())
    }
}

/// Prints rows with a title and a text of one or more lines. Times are shown as [`Io::detailed_times`] does.
pub(super) fn pairs(
    io: &mut Io<'_>,
    pairs: impl IntoIterator<Item = (&'static str, String)>,
) -> io::Result<()> {
    let mut table = plain_table();
    for (title, text) in pairs {
        table.add_row(match title.strip_suffix(TEXT) {
            Some(title) => [title.to_owned(), text],
            None => [title.to_owned(), io.detailed_times(&text)],
        });
    }
    write_table(io, &table)
}

/// Returns a table with columns separated by spaces, without lines or wrapping. This works with `awk` and
/// `grep`.
fn plain_table() -> Table {
    let mut table = Table::new();
    table.load_style(NO_LINES);
    table
}

fn write_table(io: &mut Io<'_>, table: &Table) -> io::Result<()> {
    for line in table.lines() {
        // Remove the padding at the start and end of the line.
        writeln!(io.out, "{}", line.strip_prefix(' ').unwrap_or(&line).trim_end())?;
    }
    Ok(())
}
