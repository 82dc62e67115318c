//! Prints lists of values page by page in each output format, without collecting them in memory.

use std::io;

use comfy_table::presets::NOTHING as NO_LINES;
use comfy_table::{ColumnConstraint, Table, Width};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::error::CliError;
use super::io::Io;
use super::ordered;
use super::print::Format;
use super::wrap::{width, wrap};

/// Maximum number of lines of a cell with prose on a terminal. Pipes get the full text in one line.
const MAX_CELL_LINES: usize = 3;

/// End of the titles of columns with times. The cells are shown as [`Io::relative_time`] does. The first of these
/// titles names the time zone.
const TIME_SUFFIX: &str = " {zone}";
/// End of the titles of columns and rows with a user's text. Times in it are not converted to the local time zone.
const TEXT_SUFFIX: &str = " {text}";

/// Spaces between two columns.
const GAP: usize = 2;
/// Minor columns are hidden until each column of prose has this width.
const READABLE_WIDTH: usize = 24;
/// Prose shrinks to this width if the other columns need the space.
const MIN_WIDTH: usize = 12;

pub(crate) struct Column<T> {
    /// Title, such as `NAME`, `NEXT {zone}` for times, or `KEY {text}` for a user's text.
    title: &'static str,
    format: fn(&T) -> String,
    fit: Fit,
    /// Returns true for a row that makes a minor column worth its space.
    is_notable: fn(&T) -> bool,
}

impl<T> Column<T> {
    /// Returns a column that is always shown whole.
    pub(crate) const fn new(title: &'static str, format: fn(&T) -> String) -> Self {
        Self { title, format, fit: Fit { rank: None, is_prose: false }, is_notable: |_| false }
    }

    /// Lets a narrow terminal leave the column out. The lowest rank goes first.
    pub(crate) const fn minor(mut self, rank: u8) -> Self {
        self.fit.rank = Some(rank);
        self
    }

    /// Keeps a minor column if `is_notable` is true for a row of the first page.
    pub(crate) const fn keep_if(mut self, is_notable: fn(&T) -> bool) -> Self {
        self.is_notable = is_notable;
        self
    }

    /// Lets a narrow terminal wrap and shorten the cells.
    pub(crate) const fn prose(mut self) -> Self {
        self.fit.is_prose = true;
        self
    }

    fn plain_title(&self) -> &'static str {
        self.title.trim_end_matches(TIME_SUFFIX).trim_end_matches(TEXT_SUFFIX)
    }
}

/// How a column adapts to a narrow terminal. By default it does not, so that names stay whole.
#[derive(Debug, Clone, Copy)]
struct Fit {
    /// Set for a column that can be hidden. The lowest rank is hidden first.
    rank: Option<u8>,
    /// True if its cells can be wrapped and shortened.
    is_prose: bool,
}

impl Fit {
    fn needs(self, content: usize) -> usize {
        if self.is_prose { content.min(READABLE_WIDTH) } else { content }
    }
}

/// Describes how to print one kind of value. Only tables and names read it as `T`: the other formats print what the node
/// has sent, including fields that `T` does not know.
pub(crate) struct TableSpec<T: 'static> {
    /// Plural name, for "no … found".
    pub(crate) plural: &'static str,
    pub(crate) columns: &'static [Column<T>],
    /// Returns the text for `-o name`.
    pub(crate) name: fn(&T) -> String,
}

impl<T: DeserializeOwned> TableSpec<T> {
    /// Prints a whole list.
    pub(crate) fn print(
        &'static self,
        io: &mut Io<'_>,
        format: Format,
        items: &[Value],
    ) -> Result<(), CliError> {
        let mut list = TablePrinter::new(self, format);
        list.page(io, items)?;
        Ok(list.end(io)?)
    }

    /// Prints a whole list as a table.
    pub(crate) fn print_table(&'static self, io: &mut Io<'_>, items: &[T]) -> io::Result<()> {
        let mut list = TablePrinter::new(self, Format::Table);
        list.rows(io, items)?;
        list.end(io)
    }
}

/// Prints a list in several pages.
pub(crate) struct TablePrinter<T: 'static> {
    kind: &'static TableSpec<T>,
    format: Format,
    printed: usize,
    /// The indexes of the columns that are hidden because the terminal is too narrow. The first page decides.
    hidden: Vec<usize>,
}

impl<T: DeserializeOwned> TablePrinter<T> {
    pub(crate) fn new(kind: &'static TableSpec<T>, format: Format) -> Self {
        Self { kind, format, printed: 0, hidden: Vec::new() }
    }

    /// Prints one page.
    pub(crate) fn page(&mut self, io: &mut Io<'_>, items: &[Value]) -> Result<(), CliError> {
        if items.is_empty() {
            return Ok(());
        }
        let typed = || {
            items
                .iter()
                .map(T::deserialize)
                .collect::<Result<Vec<T>, _>>()
                .map_err(|error| CliError::unreadable(&error))
        };
        match self.format {
            Format::Table => return Ok(self.rows(io, &typed()?)?),
            Format::Json => self.json(io, items)?,
            Format::Jsonl => items.iter().try_for_each(|item| writeln!(io.out, "{item}"))?,
            Format::Yaml => items.iter().enumerate().try_for_each(|(index, item)| {
                // Separate the documents, so that `schedule apply` can read the output of `schedule ls`.
                let rule = if self.printed + index > 0 { "---\n" } else { "" };
                write!(io.out, "{rule}{}", ordered::yaml(item)?)
            })?,
            Format::Name => {
                typed()?.iter().try_for_each(|item| writeln!(io.out, "{}", (self.kind.name)(item)))?
            }
        }
        self.printed += items.len();
        Ok(io.out.flush()?)
    }

    /// Ends the list. Prints a message if it was empty, or if columns were left out.
    pub(crate) fn end(self, io: &mut Io<'_>) -> io::Result<()> {
        match (self.format, self.printed) {
            (Format::Json, 0) => writeln!(io.out, "[]"),
            (Format::Json, _) => writeln!(io.out, "\n]"),
            (Format::Table, 0) => {
                io.message(&format!("no {} found", self.kind.plural));
                Ok(())
            }
            (Format::Table, _) if !self.hidden.is_empty() => {
                let hidden =
                    self.kind.columns.iter().enumerate().filter(|(index, _)| self.hidden.contains(index));
                let titles: Vec<&str> = hidden.map(|(_, column)| column.plain_title()).collect();
                io.message(&format!("-o wide also shows {}", titles.join(", ")));
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Prints one page as a table.
    pub(crate) fn rows(&mut self, io: &mut Io<'_>, items: &[T]) -> io::Result<()> {
        if items.is_empty() {
            return Ok(());
        }
        let mut table = plain_table();
        if self.printed == 0 {
            table.set_header(self.titles(&io.zone));
        }
        for item in items {
            let cells = self.kind.columns.iter().map(|column| match (column.format)(item) {
                time if column.title.ends_with(TIME_SUFFIX) => io.relative_time(&time),
                text if column.title.ends_with(TEXT_SUFFIX) => text,
                text => io.local_times(&text),
            });
            table.add_row(cells);
        }
        if let Some(available) = io.columns {
            self.fit(&mut table, items, available);
        }
        self.printed += items.len();
        write_table(io, &table)?;
        io.out.flush()
    }

    /// Fits a page into `available` characters by dropping first the time zone in the header, then minor columns.
    fn fit(&mut self, table: &mut Table, items: &[T], available: usize) {
        let columns = self.kind.columns;
        let fit = |column: &Column<T>| match items.iter().any(column.is_notable) {
            true => Fit { rank: None, ..column.fit },
            false => column.fit,
        };
        let measure = |table: &Table| -> Vec<(Fit, usize)> {
            let widths = table.column_max_content_widths().into_iter().map(usize::from);
            columns.iter().map(fit).zip(widths).collect()
        };
        if self.printed == 0 {
            if measure(table).iter().map(|(_, width)| width + GAP).sum::<usize>() > available + GAP {
                table.set_header(columns.iter().map(Column::plain_title));
            }
            self.hidden = hidden_columns(&measure(table), available);
        }
        let prose =
            prose_widths(&measure(table), &self.hidden, available).into_iter().map(|(index, width)| {
                (
                    index,
                    ColumnConstraint::Absolute(Width::Fixed(u16::try_from(width + GAP).unwrap_or(u16::MAX))),
                )
            });
        for (index, constraint) in
            prose.chain(self.hidden.iter().map(|index| (*index, ColumnConstraint::Hidden)))
        {
            if let Some(column) = table.column_mut(index) {
                column.set_constraint(constraint);
            }
        }
        for row in table.row_iter_mut() {
            row.max_height(MAX_CELL_LINES);
        }
    }

    fn titles(&self, zone: &str) -> Vec<String> {
        let mut is_named = false;
        let titles = self.kind.columns.iter().map(|column| match column.title.strip_suffix(TIME_SUFFIX) {
            Some(title) if !std::mem::replace(&mut is_named, true) => format!("{title} ({zone})"),
            _ => column.plain_title().to_owned(),
        });
        titles.collect()
    }

    fn json(&self, io: &mut Io<'_>, items: &[Value]) -> io::Result<()> {
        for (index, item) in items.iter().enumerate() {
            let before = if self.printed + index == 0 { "[\n" } else { ",\n" };
            let text = ordered::json(item)?.replace('\n', "\n  ");
            write!(io.out, "{before}  {text}")?;
        }
        Ok(())
    }
}

/// Prints rows with a title and a text of one or more lines. Times are shown as [`Io::detailed_times`] does.
pub(crate) fn pairs(
    io: &mut Io<'_>,
    pairs: impl IntoIterator<Item = (&'static str, String)>,
) -> io::Result<()> {
    let rows = pairs.into_iter().map(|(title, text)| match title.strip_suffix(TEXT_SUFFIX) {
        Some(title) => (title, text),
        None => (title, io.detailed_times(&text)),
    });
    let rows: Vec<(&str, String)> = rows.collect();
    let start = rows.iter().map(|(title, _)| width(title) + GAP).max().unwrap_or_default();
    let available = io.columns.map(|columns| columns.saturating_sub(start));
    let mut table = plain_table();
    for (title, text) in rows {
        let lines = text
            .split('\n')
            .map(|line| available.map_or_else(|| line.to_owned(), |available| wrap(line, available, 0)));
        table.add_row([title.to_owned(), lines.collect::<Vec<_>>().join("\n")]);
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

/// Returns the indexes of the columns to hide. Each column comes with the width of its content.
fn hidden_columns(columns: &[(Fit, usize)], available: usize) -> Vec<usize> {
    let mut minor: Vec<usize> = (0..columns.len()).filter(|index| columns[*index].0.rank.is_some()).collect();
    minor.sort_by_key(|index| columns[*index].0.rank);
    let enough = (0..minor.len()).find(|count| needed_width(columns, &minor[..*count]) <= available);
    minor.truncate(enough.unwrap_or(minor.len()));
    minor
}

/// Returns the index and the width of each visible column of prose. Spare width goes to the first one first.
fn prose_widths(columns: &[(Fit, usize)], hidden: &[usize], available: usize) -> Vec<(usize, usize)> {
    let needed = needed_width(columns, hidden);
    let (mut spare, mut lacking) = (available.saturating_sub(needed), needed.saturating_sub(available));
    let prose =
        columns.iter().enumerate().filter(|(index, (fit, _))| fit.is_prose && !hidden.contains(index));
    let widths = prose.map(|(index, (fit, content))| {
        let width = fit.needs(*content);
        let (more, less) = (spare.min(content - width), lacking.min(width.saturating_sub(MIN_WIDTH)));
        (spare, lacking) = (spare - more, lacking - less);
        (index, width + more - less)
    });
    widths.collect()
}

fn needed_width(columns: &[(Fit, usize)], hidden: &[usize]) -> usize {
    let shown = columns.iter().enumerate().filter(|(index, _)| !hidden.contains(index));
    shown.map(|(_, (fit, content))| fit.needs(*content) + GAP).sum::<usize>().saturating_sub(GAP)
}
