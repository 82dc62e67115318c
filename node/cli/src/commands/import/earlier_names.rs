//! Gives the lines of a crontab the names that an earlier import has stored for them. Under a new name, a job would run
//! twice. A derived name does not identify a job, because many commands give the same one.
//!
//! The rules are those of "Import a crontab again" in `docs/reference/importers.md`.

use std::collections::{BTreeMap, BTreeSet};

use campanile_core::model::definition::ScheduleName;
use serde_json::{Value, json};

use super::source::{ImportSource, sources_of};
use crate::importers::crontab::exit_code::without_adaptations;
use crate::importers::names::UniqueNames;
use crate::importers::{DerivedName, SOURCE_LABEL};
use crate::input::manifest::ScheduleManifest;

/// What an import must tell its user.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    /// The schedules that the documents would replace although those may be other jobs.
    pub(super) ambiguous: Vec<String>,
    /// The stored jobs that may belong to an edited or removed line.
    pub(super) unmatched: Vec<String>,
}

/// A line or a stored job.
struct Job<'a> {
    name: &'a str,
    /// `None` for a stored job, and for a line with `# name:`.
    derived: Option<&'a DerivedName>,
    /// The command and its input.
    command: Option<(String, &'a str)>,
    /// The queue, user or webhook.
    runner: [Option<&'a str>; 4],
    times: [Option<&'a str>; 2],
    body: &'a Value,
}

impl<'a> Job<'a> {
    fn new(body: &'a Value, derived: Option<&'a DerivedName>) -> Self {
        let field = |name| text(body, &format!("/target/command/{name}"));
        let run = derived.map(|it| &*it.command).or(field("run")).or(text(body, "/payload/command"));
        let stdin = field("stdin").or(text(body, "/payload/stdin")).unwrap_or_default();
        Self {
            name: text(body, "/name").unwrap_or_default(),
            derived,
            command: run.map(|run| (without_adaptations(run).to_string(), stdin)),
            runner: [
                field("queue"),
                field("user"),
                text(body, "/target/webhook/url"),
                text(body, "/payload/user"),
            ],
            times: ["/specs/0/cron", "/specs/0/every"].map(|field| text(body, field)),
            body,
        }
    }

    fn line_key(&self) -> String {
        format!("{:?}", (&self.command, self.runner, self.times))
    }

    fn command_key(&self) -> String {
        format!("{:?}", (&self.command, self.runner))
    }

    fn name_key(&self) -> (&'a str, [Option<&'a str>; 4]) {
        (without_number(self.name), self.runner)
    }
}

/// The lines, the stored jobs that have no line yet, and the job of each line.
struct Pairs<'a> {
    lines: &'a [Job<'a>],
    free: BTreeMap<&'a str, &'a Job<'a>>,
    job_of: Vec<Option<&'a Job<'a>>>,
}

impl<'a> Pairs<'a> {
    /// Pairs each free line with a free job that has its key and that `accepts` it. The key gets a name without its number.
    /// Returns the positions of those lines.
    fn pair<K: Ord>(
        &mut self,
        key: impl Fn(&Job<'a>, &'a str) -> K,
        accepts: impl Fn(&Job<'a>, &Job<'a>) -> bool,
    ) -> Vec<usize> {
        let mut index = BTreeMap::<K, BTreeMap<&str, &Job<'_>>>::new();
        for (name, job) in &self.free {
            index.entry(key(job, without_number(name))).or_default().insert(name, job);
        }
        let mut paired = Vec::new();
        for (position, line) in self.lines.iter().enumerate() {
            // Earlier releases named a schedule only after its program.
            let names = [line.name].into_iter().chain(line.derived.map(|it| &*it.program));
            let found = names.filter(|_| self.job_of[position].is_none()).find_map(|name| {
                let free = index.get_mut(&key(line, without_number(name)))?;
                // If two lines are identical, each keeps the name that it already has.
                let job = *free
                    .get(line.name)
                    .into_iter()
                    .chain(free.values().rev())
                    .find(|job| accepts(line, job))?;
                free.remove(job.name)
            });
            if let Some(job) = found {
                self.job_of[position] = self.free.remove(job.name);
                paired.push(position);
            }
        }
        paired
    }

    fn free_lines(&self) -> impl Iterator<Item = &'a Job<'a>> {
        self.lines.iter().zip(&self.job_of).filter(|(_, job)| job.is_none()).map(|(line, _)| line)
    }
}

/// Returns true if two schedules have the same times, command and runner.
pub(super) fn is_same_job(one: &Value, other: &Value) -> bool {
    Job::new(one, None).line_key() == Job::new(other, None).line_key()
}

/// Gives each document the name of its stored job, or else a free name, and labels it with its sources. One with `# name:` renames
/// its job instead. The lines of a machine have fingerprints in place of a source, and are never ambiguous.
pub(super) fn rename(
    documents: &mut [ScheduleManifest],
    derived: &BTreeMap<ScheduleName, DerivedName>,
    stored: &[Value],
    source: Option<&ImportSource>,
) -> Outcome {
    let given = documents.to_vec();
    let lines: Vec<_> = given.iter().map(|it| Job::new(&it.body, derived.get(&it.name))).collect();
    let jobs: Vec<_> = stored.iter().map(|body| Job::new(body, None)).collect();
    let free = jobs.iter().map(|job| (job.name, job)).collect();
    let mut pairs = Pairs { lines: &lines, free, job_of: vec![None; lines.len()] };
    // A `# name:` takes no job whose command has moved to another line. The cluster then refuses to reuse that name.
    let mut spare_lines = BTreeMap::<String, i64>::new();
    for (all, sign) in [(&lines, 1), (&jobs, -1)] {
        all.iter().for_each(|it| *spare_lines.entry(it.command_key()).or_default() += sign);
    }
    let has_moved =
        |line: &Job<'_>, job: &Job<'_>| line.command != job.command && spare_lines[&job.command_key()] >= 0;
    pairs.pair(
        |job, _| job.name,
        |line, job| if line.derived.is_none() { !has_moved(line, job) } else { source.is_none() },
    );
    let stated: BTreeSet<&str> =
        lines.iter().filter(|line| line.derived.is_none()).map(|line| line.name).collect();
    let outcome = source.map(|source| pair_lines(&mut pairs, source, documents)).unwrap_or_else(|| {
        let fingerprint =
            |line: &Job<'_>| line.derived.and_then(|it| Some(format!("-{}", it.fingerprint.as_ref()?)));
        pairs.pair(
            |job, _| text(job.body, "/description"),
            |line, job| fingerprint(line).is_some_and(|it| job.name.contains(&it)),
        );
        pairs.pair(
            |job, _| job.line_key(),
            |line, job| line.derived.is_none() && line.body["labels"] == job.body["labels"],
        );
        Outcome::default()
    });

    // New lines keep their names where they can, before the others get numbers.
    let mut taken: BTreeSet<&str> =
        jobs.iter().chain(lines.iter().filter(|it| it.derived.is_none())).map(|it| it.name).collect();
    let clashing: BTreeSet<&str> = pairs
        .free_lines()
        .filter(|it| it.derived.is_some() && !taken.insert(it.name))
        .map(|it| it.name)
        .collect();
    let mut numbered = UniqueNames::default();
    for ((document, line), job) in documents.iter_mut().zip(&lines).zip(pairs.job_of) {
        let namespace = document.name.namespace().to_owned();
        match job.filter(|job| job.name != line.name) {
            Some(job) if line.derived.is_none() || stated.contains(job.name) => {
                document.body["formerly"] = json!([job.name])
            }
            Some(job) => {
                document.name = ScheduleName::new(&namespace, job.name).expect("a stored name is valid")
            }
            None => {
                while clashing.contains(line.name) && taken.contains(document.name.name()) {
                    document.name = numbered.reserve(&namespace, line.name);
                }
            }
        }
        document.body["name"] = document.name.name().into();
    }
    outcome
}

/// Pairs the lines of one crontab, and labels their documents.
fn pair_lines(pairs: &mut Pairs<'_>, source: &ImportSource, documents: &mut [ScheduleManifest]) -> Outcome {
    pairs.free.retain(|_, job| !source.excludes(job.body));
    let mut lines_with = BTreeMap::<String, usize>::new();
    pairs.free_lines().for_each(|line| *lines_with.entry(line.command_key()).or_default() += 1);
    // A line stands for one job of each source, however many of them have its command.
    let mut jobs_with = BTreeMap::<(&str, String), usize>::new();
    let named = pairs.job_of.iter().flatten().map(|job| (job.body, true));
    let jobs = pairs.free.values().map(|job| {
        let (command, mut has_line) = (job.command_key(), true);
        for source in sources_of(job.body) {
            let count = jobs_with.entry((source, command.clone())).or_default();
            *count += 1;
            has_line &= lines_with.get(&command).is_some_and(|lines| *count <= *lines);
        }
        (job.body, has_line)
    });
    let own = source.resolve(&jobs.chain(named).collect::<Vec<_>>(), pairs.lines.len());
    let is_own = |job: &Job<'_>| own.has(job.body) && !own.is_shared(job.body);

    // An unchanged line. `# name:` renames no job of another crontab.
    let mut unchanged = pairs.pair(
        |job, _| job.line_key(),
        |line, job| is_own(job) || line.derived.is_some() && own.has(job.body),
    );
    unchanged.extend(pairs.pair(|job, _| job.line_key(), |line, _| line.derived.is_some()));
    let unchanged: Vec<&Value> =
        unchanged.iter().filter_map(|line| Some(pairs.job_of[*line]?.body)).collect();

    // Other times.
    let has_program =
        |line: &Job<'_>, job: &Job<'_>| line.derived.is_some_and(|it| job.name.starts_with(&it.program));
    pairs.pair(
        |job, _| job.command_key(),
        |line, job| is_own(job) || has_program(line, job) && !own.is_shared(job.body),
    );

    // Another command. Before 0.3.0 there were no sources, but the jobs of one import have the same time of creation.
    let import_of = |job: &Value| sources_of(job).next().is_none().then(|| job["created_at"].to_string());
    let imports: BTreeSet<_> = unchanged.iter().filter_map(|job| import_of(job)).collect();
    let is_known = |job: &Job<'_>| import_of(job.body).is_some_and(|it| imports.contains(&it));
    let is_in_place = source.is_stated() || unchanged.iter().any(|job| source.is_in(job));
    let may_edit = |job: &Job<'_>| {
        is_known(job) && !source.is_piped
            || is_in_place && is_own(job) && (source.is_stated() || source.is_in(job.body))
    };
    let mut counts = BTreeMap::new();
    for job in pairs.free_lines().chain(pairs.free.values().copied().filter(|job| may_edit(job))) {
        *counts.entry(job.name_key()).or_insert(0) += 1;
    }
    let is_edit = |line: &Job<'_>, job: &Job<'_>| line.derived.is_some() && is_edit_of(line, job);
    pairs.pair(
        |job, name| (name, job.runner),
        |line, job| may_edit(job) && counts[&job.name_key()] == 2 && is_edit(line, job),
    );

    // In doubt. If this crontab has shared a job with another, that one still needs it.
    let may_be = |line: &Job<'_>, job: &Job<'_>| {
        line.derived.is_some() && (!own.has(job.body) || own.may_have(job.body))
    };
    let has_moved = |job: &Job<'_>| own.may_have(job.body) && !source.is_in(job.body);
    let doubts = [
        (
            pairs.pair(|job, _| job.command_key(), |line, job| may_be(line, job) && has_program(line, job)),
            "other times, and may be from another file",
        ),
        (
            pairs.pair(
                |job, name| (name, job.command.clone()),
                |line, job| may_be(line, job) && line.runner != job.runner,
            ),
            "another user or target",
        ),
        (
            pairs.pair(
                |job, name| (name, job.runner),
                |line, job| {
                    may_be(line, job) && (line.times == job.times || has_moved(job) && is_edit(line, job))
                },
            ),
            "another command",
        ),
    ];
    let ambiguous =
        doubts.iter().flat_map(|(lines, difference)| lines.iter().map(move |line| (*line, difference)));
    let ambiguous = ambiguous.filter_map(|(line, difference)| {
        let ScheduleManifest { name, source, .. } = &documents[line];
        Some(format!("{}/{} ({source} has {difference})", name.namespace(), pairs.job_of[line]?.name))
    });
    let ambiguous = ambiguous.collect();
    for (document, job) in documents.iter_mut().zip(&pairs.job_of) {
        document.body["labels"][SOURCE_LABEL] = own.label_for(job.map(|job| job.body)).into();
    }
    let new_names: BTreeSet<_> = pairs.free_lines().map(Job::name_key).collect();
    let unmatched = pairs.free.values().filter(|job| {
        own.has(job.body) || own.may_have(job.body) || is_known(job) || new_names.contains(&job.name_key())
    });
    Outcome { ambiguous, unmatched: unmatched.map(|job| job.name.to_owned()).collect() }
}

/// Returns true if two commands differ only in digits, or in words that were only added or only removed. So
/// `docker exec db …` is no edit of `docker exec web …`.
fn is_edit_of(line: &Job<'_>, job: &Job<'_>) -> bool {
    let words = |job: &Job<'_>| -> Vec<String> {
        let run = job
            .command
            .iter()
            .flat_map(|(run, stdin)| run.split_whitespace().chain(stdin.split_whitespace()));
        run.map(|word| word.replace(|letter: char| letter.is_ascii_digit(), "")).collect()
    };
    let contains = |long: &[String], short: &[String]| {
        let mut rest = long.iter();
        !short.is_empty() && short.iter().all(|word| rest.any(|other| other == word))
    };
    let (new, old) = (words(line), words(job));
    contains(&new, &old) || contains(&old, &new)
}

fn without_number(name: &str) -> &str {
    match name.rsplit_once('-') {
        Some((stem, number)) if number.parse::<u32>().is_ok() => without_number(stem),
        _ => name,
    }
}

fn text<'a>(schedule: &'a Value, pointer: &str) -> Option<&'a str> {
    schedule.pointer(pointer)?.as_str()
}

#[cfg(test)]
mod tests;
