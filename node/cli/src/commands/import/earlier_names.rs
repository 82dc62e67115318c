//! Gives the lines of a crontab the names that an earlier import has stored for them. Under a new name, a job would run
//! twice. A derived name does not identify a job, because many commands give the same one, so a new line gets a name that
//! no schedule has.
//!
//! Lines and stored jobs are paired in passes, the most reliable first. A line updates only a job of its own
//! [source](super::source). Where that is not certain, the job is kept, and the import says so.

use std::collections::{BTreeMap, BTreeSet};

use campanile_core::definition::ScheduleName;
use serde_json::Value;

use super::source::{self, ImportSource};
use crate::importers::DerivedName;
use crate::importers::crontab::exit_code::without_adaptations;
use crate::importers::names::UniqueNames;
use crate::input::manifest::ScheduleManifest;

/// What an import must tell its user.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    /// The schedules that the documents would replace although those may be other jobs.
    pub(super) ambiguous: Vec<String>,
    /// The stored jobs that may belong to an edited or removed line.
    pub(super) unmatched: Vec<String>,
}

/// What identifies a line or a stored job.
struct Job<'a> {
    name: &'a str,
    /// The name without its number.
    stem: &'a str,
    /// The command and its input.
    command: Option<(String, &'a str)>,
    /// The queue, user or webhook.
    runner: [Option<&'a str>; 4],
    times: [Option<&'a str>; 2],
    body: &'a Value,
}

impl<'a> Job<'a> {
    fn new(body: &'a Value, command: Option<&str>) -> Self {
        let stdin = text(body, "/target/command/stdin").or_else(|| text(body, "/payload/stdin"));
        let name = text(body, "/name").unwrap_or_default();
        let runner =
            ["/target/command/queue", "/target/command/user", "/target/webhook/url", "/payload/user"];
        Self {
            name,
            stem: without_number(name),
            command: command.map(|run| (without_adaptations(run).to_string(), stdin.unwrap_or_default())),
            runner: runner.map(|field| text(body, field)),
            times: ["/specs/0/cron", "/specs/0/every"].map(|field| text(body, field)),
            body,
        }
    }

    fn stored(body: &'a Value) -> Self {
        Self::new(body, text(body, "/target/command/run").or_else(|| text(body, "/payload/command")))
    }
}

/// The lines, the stored jobs, and which of them are paired so far.
struct Pairs<'a> {
    lines: Vec<(Job<'a>, Option<&'a DerivedName>)>,
    jobs: Vec<Job<'a>>,
    job_of: Vec<Option<usize>>,
    is_taken: Vec<bool>,
}

impl<'a> Pairs<'a> {
    /// Pairs each free line with a free job that has one of its keys and that `accepts` it. Returns the new pairs.
    fn pair<K: Ord>(
        &mut self,
        key: impl Fn(&Job<'a>, &'a str) -> K,
        accepts: impl Fn(&Job<'a>, &DerivedName, &Job<'a>) -> bool,
    ) -> Vec<(usize, usize)> {
        let mut index = BTreeMap::<K, BTreeMap<&str, usize>>::new();
        for (position, job) in self.jobs.iter().enumerate().filter(|(position, _)| !self.is_taken[*position])
        {
            index.entry(key(job, job.stem)).or_default().insert(job.name, position);
        }
        let mut pairs = Vec::new();
        for (position, (line, derived)) in self.lines.iter().enumerate() {
            let Some(derived) = derived.filter(|_| self.job_of[position].is_none()) else { continue };
            // Earlier releases named a schedule only after its program.
            let found = [line.stem, without_number(&derived.program)].into_iter().find_map(|stem| {
                let free = index.get_mut(&key(line, stem))?;
                // If two lines are identical, each keeps the name that it already has.
                let mut candidates = free.get(line.name).into_iter().chain(free.values().rev()).copied();
                let job = candidates.find(|job| accepts(line, derived, &self.jobs[*job]))?;
                free.remove(self.jobs[job].name)
            });
            if let Some(job) = found {
                (self.job_of[position], self.is_taken[job]) = (Some(job), true);
                pairs.push((position, job));
            }
        }
        pairs
    }

    /// Returns how many free lines, and free jobs among those selected, have each name and runner.
    fn count_free(
        &self,
        counts_job: impl Fn(&Job<'a>) -> bool,
    ) -> BTreeMap<(&'a str, [Option<&'a str>; 4]), usize> {
        let lines =
            self.lines.iter().zip(&self.job_of).filter(|(_, job)| job.is_none()).map(|((line, _), _)| line);
        let mut counts = BTreeMap::new();
        for free in lines.chain(self.free_jobs().filter(|job| counts_job(job))) {
            *counts.entry((free.stem, free.runner)).or_default() += 1;
        }
        counts
    }

    fn free_jobs(&self) -> impl Iterator<Item = &Job<'a>> {
        self.jobs.iter().zip(&self.is_taken).filter(|(_, is_taken)| !**is_taken).map(|(job, _)| job)
    }
}

/// Renames the documents whose names were derived from their commands, and labels all with their sources. The lines of a
/// machine have fingerprints instead of a source, and are never ambiguous.
pub(super) fn rename(
    documents: &mut [ScheduleManifest],
    derived: &BTreeMap<ScheduleName, DerivedName>,
    stored: &[Value],
    source: Option<&ImportSource>,
) -> Outcome {
    let (found, outcome) = identify(documents, derived, stored, source);
    let mut taken: BTreeSet<String> = found.iter().filter_map(|(name, _)| name.clone()).collect();
    taken.extend(stored.iter().filter_map(|old| text(old, "/name")).map(str::to_owned));
    // New lines keep their names where they can, before the others get numbers.
    let is_free: Vec<bool> = documents
        .iter()
        .zip(&found)
        .map(|(it, (name, _))| name.is_none() && taken.insert(it.name.name().to_owned()))
        .collect();
    let mut names = UniqueNames::default();
    for ((document, (name, sources)), is_free) in documents.iter_mut().zip(found).zip(is_free) {
        let namespace = document.name.namespace();
        document.name = match name {
            Some(name) => ScheduleName::new(namespace, &name).expect("the name of a schedule is valid"),
            None if is_free => document.name.clone(),
            None => loop {
                let numbered = names.reserve(namespace, document.name.name());
                if !taken.contains(numbered.name()) {
                    break numbered;
                }
            },
        };
        document.body["name"] = document.name.name().into();
        if let Some(sources) = sources {
            document.body["labels"][source::LABEL] = sources.into();
        }
    }
    outcome
}

/// The name that a document has or takes over, and the value of its source label.
type Identity = (Option<String>, Option<String>);

fn identify(
    documents: &[ScheduleManifest],
    derived: &BTreeMap<ScheduleName, DerivedName>,
    stored: &[Value],
    source: Option<&ImportSource>,
) -> (Vec<Identity>, Outcome) {
    let lines = documents.iter().map(|ScheduleManifest { name, body, .. }| {
        let derived = derived.get(name);
        (Job::new(body, derived.map(|it| it.command.as_str())), derived)
    });
    let lines: Vec<_> = lines.collect();
    let given: BTreeMap<&str, usize> = lines
        .iter()
        .enumerate()
        .filter(|(_, (_, it))| it.is_none())
        .map(|(at, (line, _))| (line.name, at))
        .collect();
    let is_visible =
        |job: &Job<'_>| given.contains_key(job.name) || !source.is_some_and(|it| it.excludes(job.body));
    let jobs: Vec<_> = stored.iter().map(Job::stored).filter(is_visible).collect();
    let mut pairs = Pairs { job_of: vec![None; lines.len()], is_taken: vec![false; jobs.len()], lines, jobs };
    for (position, job) in pairs.jobs.iter().enumerate() {
        if let Some(line) = given.get(job.name) {
            (pairs.job_of[*line], pairs.is_taken[position]) = (Some(position), true);
        }
    }

    let mut outcome = Outcome::default();
    let mut labels = vec![None; documents.len()];
    match source {
        Some(source) => {
            labels = pair_lines(&mut pairs, source, documents, &mut outcome).into_iter().map(Some).collect()
        }
        None => {
            pairs.pair(|job, _| job.name, |_, _, _| true);
            let has_fingerprint = |derived: &DerivedName, job: &Job<'_>| {
                derived.fingerprint.as_ref().is_some_and(|it| job.name.contains(&format!("-{it}")))
            };
            pairs.pair(
                |job, _| text(job.body, "/description"),
                |_, derived, job| has_fingerprint(derived, job),
            );
        }
    }
    let names = pairs.lines.iter().zip(&pairs.job_of).map(|((line, derived), job)| match (derived, job) {
        (None, _) => Some(line.name.to_owned()),
        (Some(_), job) => job.map(|job| pairs.jobs[job].name.to_owned()),
    });
    (names.zip(labels).collect(), outcome)
}

/// Pairs the lines of one crontab, and returns the source label of each.
fn pair_lines(
    pairs: &mut Pairs<'_>,
    source: &ImportSource,
    documents: &[ScheduleManifest],
    outcome: &mut Outcome,
) -> Vec<String> {
    let same_line = |job: &Job<'_>| format!("{:?}", (&job.command, job.runner, job.times));
    let same_command = |job: &Job<'_>| format!("{:?}", (&job.command, job.runner));
    let mut unchanged = pairs.pair(|job, _| same_line(job), |_, _, job| source.is_in(job.body));
    unchanged.extend(pairs.pair(|job, _| same_line(job), |_, _, _| true));

    let free_commands: BTreeSet<String> = pairs
        .lines
        .iter()
        .zip(&pairs.job_of)
        .filter(|(_, job)| job.is_none())
        .map(|((line, _), _)| same_command(line))
        .collect();
    let jobs = pairs.jobs.iter().zip(&pairs.is_taken);
    let own = source.resolve(
        jobs.map(|(job, is_taken)| (job.body, *is_taken || free_commands.contains(&same_command(job)))),
        unchanged.iter().map(|(_, job)| pairs.jobs[*job].body),
    );

    let has_program = |derived: &DerivedName, job: &Job<'_>| job.name.starts_with(&derived.program);
    pairs.pair(
        |job, _| same_command(job),
        |_, derived, job| has_program(derived, job) && !own.is_shared(job.body),
    );
    let counts = pairs.count_free(|job| own.may_edit(job.body));
    pairs.pair(
        |job, stem| (stem, job.runner),
        |line, _, job| {
            counts.get(&(job.stem, job.runner)) == Some(&2) && own.may_edit(job.body) && is_edit_of(line, job)
        },
    );

    // Two crontabs had the line of such a job, so the other one still needs it.
    let is_common = |job: &Job<'_>| own.has(job.body) && own.is_shared(job.body);
    let doubtful = [
        (
            pairs.pair(
                |job, _| same_command(job),
                |_, derived, job| has_program(derived, job) && !is_common(job),
            ),
            "other times, and is from another file",
        ),
        (
            pairs.pair(
                |job, stem| (stem, job.command.clone()),
                |line, _, job| line.runner != job.runner && !is_common(job),
            ),
            "another user or target",
        ),
        (
            pairs.pair(|job, stem| (stem, job.runner, job.times), |_, _, job| !is_common(job)),
            "another command",
        ),
    ];
    for (found, difference) in doubtful {
        outcome.ambiguous.extend(found.into_iter().map(|(line, job)| {
            let ScheduleManifest { name, source, .. } = &documents[line];
            format!("{}/{} ({source} has {difference})", name.namespace(), pairs.jobs[job].name)
        }));
    }

    let new_lines = pairs.lines.iter().zip(&pairs.job_of).filter(|(_, job)| job.is_none());
    let new_names: BTreeSet<_> = new_lines.map(|((line, _), _)| (line.stem, line.runner)).collect();
    let unmatched =
        pairs.free_jobs().filter(|job| own.has(job.body) || new_names.contains(&(job.stem, job.runner)));
    outcome.unmatched = unmatched.map(|job| job.name.to_owned()).collect();
    pairs.job_of.iter().map(|job| own.label_for(job.map(|job| pairs.jobs[job].body))).collect()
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
