//! `campanile schedule check`: validates files without a cluster, with the node's own checks.
//!
//! A node stops at the first step that fails. To report every error, this leaves out the documents that have one, and checks
//! the others again.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use campanile_api::offline::{self, Checked, Unchecked};
use campanile_api::preview::UpcomingRun;
use campanile_api::problem::{Code, FieldError, Problem};
use campanile_core::primitives::text::{NotText, Text};
use clap::Args;
use serde::Serialize;

use crate::importers::Positions;
use crate::input::files::read_text_file;
use crate::input::manifest::{self, Document, Documents, Position};
use crate::terminal::error::{CliError, ExitStatus, problem_to_error};
use crate::terminal::format::{escape_control, names, plural, shown};
use crate::terminal::io::Io;
use crate::terminal::print::{Format, print_one};

/// Arguments of `campanile schedule check`.
#[derive(Debug, Args)]
pub(crate) struct CheckArgs {
    /// Files or directories, as for `apply`; `-` reads standard input
    #[arg(value_name = "FILE|DIR", required_unless_present = "flagged")]
    files: Vec<PathBuf>,
    /// The same, in the form that `apply` takes (repeatable)
    #[arg(short = 'f', long = "file", value_name = "FILE|DIR")]
    flagged: Vec<PathBuf>,
    /// Also print this many of the next scheduled times of each schedule
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=100))]
    next: Option<u8>,
}

/// The maximum number of times that a set is checked. Each time finds up to 50 errors, or one cycle.
const MAX_ROUNDS: usize = 20;
/// The maximum number of names in a line about what is left to a cluster. JSON has all.
const MAX_NAMED: usize = 10;

#[derive(Default, Serialize)]
struct Report {
    /// The code of the problem with which a node would refuse the set.
    code: Option<&'static str>,
    errors: Vec<Finding>,
    /// False if the search for errors was given up.
    complete: bool,
    warnings: Vec<Finding>,
    needs_cluster: Unchecked,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    next: BTreeMap<String, Vec<UpcomingRun>>,
}

/// An error or a warning.
#[derive(Default, Serialize)]
struct Finding {
    file: String,
    line: Option<usize>,
    /// The field, as a JSON pointer into its document.
    pointer: String,
    /// Only a warning has its own.
    #[serde(skip_serializing_if = "String::is_empty")]
    code: String,
    message: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    hint: String,
}

struct File {
    name: String,
    text: Text,
    /// Most files have no finding, and are parsed only once.
    positions: OnceCell<Positions>,
}

/// The documents that have no error so far.
#[derive(Default)]
struct Input {
    files: Vec<File>,
    documents: Documents,
    /// The file and the position of each document, by its list in a request.
    origins: BTreeMap<&'static str, Vec<(usize, Position)>>,
}

/// Reads files, and fails if `check` would.
pub(crate) fn read_valid(io: &mut Io<'_>, paths: &[PathBuf]) -> Result<Documents, CliError> {
    let documents = manifest::read_all(io, paths)?;
    if let Err(mut problem) = offline::check(documents.request(None, true).as_bytes(), io.now, 0) {
        problem.errors.iter_mut().for_each(|error| documents.relocate(&mut error.pointer));
        return Err(problem_to_error(problem));
    }
    Ok(documents)
}

pub(super) fn run(args: &CheckArgs, format: Format, io: &mut Io<'_>) -> Result<(), CliError> {
    let (mut input, mut report) = (Input::default(), Report::default());
    for path in manifest::list_files(&[&args.files[..], &args.flagged].concat())? {
        match read_text_file(io, &path) {
            Ok(text) => report.errors.extend(input.add(&path, text)),
            Err(CliError::Input { detail, hint, .. }) => {
                report.errors.push(Finding {
                    file: manifest::file_name(&path),
                    message: detail,
                    hint,
                    ..Finding::default()
                });
            }
            Err(other) => return Err(other),
        }
    }
    let count = input.origins.values().map(Vec::len).sum::<usize>();
    if count == 0 && report.errors.is_empty() {
        return Err(manifest::no_documents());
    }
    report.code = (!report.errors.is_empty()).then_some(Code::InvalidSchedule.as_str());
    for _ in 0..MAX_ROUNDS {
        let body = input.documents.request(None, true);
        match offline::check(body.as_bytes(), io.now, args.next.unwrap_or(0).into()) {
            Ok(checked) => report.finish(&input, checked),
            Err(problem) => {
                report.code.get_or_insert(problem.code.as_str());
                if input.remove_wrong(problem, &mut report.errors) {
                    continue;
                }
            }
        }
        break;
    }
    for findings in [&mut report.errors, &mut report.warnings] {
        findings.sort_by(|one, other| (&one.file, one.line).cmp(&(&other.file, other.line)));
    }
    let json = serde_json::to_value(&report).map_err(std::io::Error::from)?;
    print_one(io, format, &json, report.code.unwrap_or("valid"), |io, _| report.print(count, io))?;
    if report.errors.is_empty() { Ok(()) } else { Err(CliError::AlreadyReported(ExitStatus::Failed)) }
}

impl File {
    fn finding(
        &self,
        (number, document): &Position,
        pointer: &str,
        message: String,
        hint: String,
    ) -> Finding {
        let line = self
            .positions
            .get_or_init(|| Positions::of(&self.text))
            .line(*number, &format!("{document}{pointer}"));
        Finding { file: self.name.clone(), line, pointer: pointer.into(), code: String::new(), message, hint }
    }
}

impl Input {
    /// Adds the documents of a file. Returns the errors of those that cannot be read.
    fn add(&mut self, path: &Path, text: Text) -> Vec<Finding> {
        let file = File { name: manifest::file_name(path), text, positions: OnceCell::new() };
        let at_line =
            |line, message| Finding { file: file.name.clone(), line, message, ..Finding::default() };
        let documents = match manifest::read_documents(&file.name, &file.text) {
            Ok(documents) => documents,
            Err(error) => {
                return vec![at_line(error.location.and_then(|it| it.line().try_into().ok()), error.detail)];
            }
        };
        let mut errors = Vec::new();
        for (position, document) in documents {
            match document.map(|it| (file.text.check(&it.body().to_string()), it)) {
                Err(why) => {
                    errors.push(file.finding(&position, "", format!("the document {why}"), String::new()))
                }
                Ok((Err(NotText { line }), _)) => {
                    errors.push(Finding {
                        hint: NotText::HINT.into(),
                        ..at_line(Some(line), "this is not UTF-8 text".into())
                    });
                }
                Ok((Ok(()), document)) => {
                    let list =
                        if matches!(document, Document::Schedule(_)) { "schedules" } else { "resources" };
                    self.origins.entry(list).or_default().push((self.files.len(), position));
                    self.documents.add(document);
                }
            }
        }
        self.files.push(file);
        errors
    }

    /// Returns a finding at a JSON pointer into the request.
    fn finding(&self, pointer: &str, message: String, hint: String) -> Finding {
        match manifest::split_pointer(pointer) {
            Some((list, index, field)) => {
                let (file, position) = &self.origins[list][index];
                self.files[*file].finding(position, field, message, hint)
            }
            None => Finding { message, hint, ..Finding::default() },
        }
    }

    /// Adds the errors of a problem, and removes their documents. Returns false if it has named none.
    fn remove_wrong(&mut self, problem: Problem, errors: &mut Vec<Finding>) -> bool {
        if problem.errors.is_empty() {
            errors.push(self.finding("", problem.detail, String::new()));
        }
        let parts = problem.errors.iter().filter_map(|error| manifest::split_pointer(&error.pointer));
        let wrong: BTreeSet<_> = parts.map(|(list, index, _)| (list, index)).collect();
        for FieldError { pointer, detail, hint, .. } in &problem.errors {
            errors.push(self.finding(pointer, detail.clone(), hint.clone()));
        }
        for (list, index) in wrong.iter().rev() {
            self.origins.get_mut(*list).expect("the list has a document").remove(*index);
            match *list {
                "schedules" => drop(self.documents.schedules.remove(*index)),
                _ => drop(self.documents.resources.remove(*index)),
            }
        }
        !wrong.is_empty()
    }
}

impl Report {
    fn finish(&mut self, input: &Input, Checked { warnings, unchecked, next }: Checked) {
        let warnings = warnings.into_iter();
        self.warnings = warnings
            .map(|it| Finding { code: it.code, ..input.finding(&it.pointer, it.message, String::new()) })
            .collect();
        self.needs_cluster = unchecked;
        self.next = next.into_iter().map(|(name, runs)| (name.to_string(), runs)).collect();
        self.complete = true;
    }

    fn print(&self, documents: usize, io: &mut Io<'_>) -> Result<(), CliError> {
        for (severity, findings) in [("error", &self.errors), ("warning", &self.warnings)] {
            for Finding { file, line, pointer, message, hint, .. } in findings {
                let place = line.map_or_else(|| file.clone(), |line| format!("{file}:{line}"));
                let parts = [&place, severity, pointer, message].into_iter().filter(|part| !part.is_empty());
                writeln!(io.out, "{}", escape_control(&parts.collect::<Vec<_>>().join(": ")))?;
                if !hint.is_empty() {
                    writeln!(io.out, "  hint: {}", shown(hint))?;
                }
            }
        }
        for (name, runs) in self.next.iter().filter(|(_, runs)| !runs.is_empty()) {
            writeln!(io.out, "{name}")?;
            runs.iter()
                .try_for_each(|run| writeln!(io.out, "  {}  {}", run.scheduled_at, shown(&run.local)))?;
        }
        let [errors, warnings] = [&self.errors, &self.warnings].map(|findings| findings.len() as u64);
        let more = if self.complete { "" } else { "at least " };
        let (errors, warnings) = (plural(errors, "error"), plural(warnings, "warning"));
        io.message(&format!("{more}{errors} and {warnings} in {}", plural(documents as u64, "document")));
        if self.errors.is_empty() {
            self.print_unchecked(io);
        }
        Ok(())
    }

    fn print_unchecked(&self, io: &mut Io<'_>) {
        fn list(all: &BTreeSet<impl ToString>) -> Option<String> {
            let first: Vec<String> = all.iter().take(MAX_NAMED).map(ToString::to_string).collect();
            (!all.is_empty()).then(|| names(&first, all.len() as u64, MAX_NAMED))
        }
        let Unchecked { calendars, secrets, queues, schedules, past_times } = &self.needs_cluster;
        io.message("only a cluster can check these, with `campanile schedule diff`:");
        for (what, names) in [
            ("that these calendars exist, and what they exclude", list(calendars)),
            ("that these secrets exist", list(secrets)),
            ("that these schedules exist, and form no cycle with yours", list(schedules)),
            ("that these queues are open to you, and have workers", list(queues)),
            ("that it already has the past times of", list(past_times)),
        ] {
            if let Some(names) = names {
                io.message(&format!("  {what}: {names}"));
            }
        }
        io.message("  your permissions and quotas, renames, and the hosts that it may call");
    }
}
