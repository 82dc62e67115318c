//! Links the schedules of dependent jobs.
//!
//! When a Dkron job succeeds, its dependent jobs run one after the other, in the order of `dependent_jobs`, whether they
//! succeed or not. Each runs its own dependent jobs first:
//!
//! ```text
//! a ── b ── d         a ──success──▶ b ──success──▶ d ──any──▶ c
//!  └── c                             └──failure───────────────▶ c
//! ```

use std::collections::BTreeMap;

use campanile_api::action::Action;

use crate::importers::spanned::SpannedValue;
use crate::importers::{Import, Severity, SourceLocation};

/// A job whose schedule was added to the import.
pub(super) struct ConvertedJob<'a> {
    /// The name in Dkron.
    pub(super) name: &'a str,
    /// The job after which it runs.
    pub(super) parent: Option<(&'a str, SourceLocation)>,
    /// The names of its dependent jobs, as Dkron lists them.
    pub(super) dependents: &'a [SpannedValue],
    /// The index of its schedule in the import.
    pub(super) schedule: usize,
}

/// Sets `on_success` and `on_failure`, and reports jobs that nothing starts.
pub(super) fn link(jobs: &[ConvertedJob<'_>], import: &mut Import) {
    let mut by_name: BTreeMap<&str, usize> = BTreeMap::new();
    for (index, job) in jobs.iter().enumerate() {
        by_name.entry(job.name).or_insert(index);
    }
    let mut children: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    // Jobs to link, each with the job that runs after it and its dependent jobs.
    let mut pending: Vec<(usize, Option<usize>)> = Vec::new();
    for (index, job) in jobs.iter().enumerate() {
        for dependent in job.dependents {
            let name = dependent.text().unwrap_or_default();
            if !by_name.contains_key(name) {
                let detail = format!("the dependent job {name:?} is not carried over");
                import.report(dependent.location, Severity::Warning, detail, "");
            }
        }
        let Some((parent, at)) = job.parent else {
            pending.push((index, None));
            continue;
        };
        if let Some(parent) = by_name.get(parent) {
            children.entry(*parent).or_default().push(index);
        } else {
            let detail = format!("{:?} runs after {parent:?}, which is not carried over", job.name);
            let hint = "set \"on_success\" of another schedule to start it, or trigger it";
            import.report(at, Severity::Warning, detail, hint);
            pending.push((index, None));
        }
    }
    while let Some((index, next)) = pending.pop() {
        let mut chain = children.remove(&index).unwrap_or_default();
        // The export lists jobs by name. Those that their parent does not list come last.
        let listed: BTreeMap<_, _> = jobs[index].dependents.iter().map(SpannedValue::text).zip(0..).collect();
        chain.sort_by_key(|child| listed.get(&Some(jobs[*child].name)).copied().unwrap_or(usize::MAX));
        if chain.len() > 1 || next.is_some() {
            // A paused schedule would end the chain.
            let is_paused = |index: &usize| import.schedules[jobs[*index].schedule].draft.definition.paused;
            let (paused, active) = chain.into_iter().partition(is_paused);
            chain = active;
            leave_out(paused, jobs, import, &mut pending);
        }
        if chain.len() > 1 {
            report_order(&jobs[index], &chain, jobs, import);
        }
        let follow_up = |job: usize| {
            let name = import.schedules[jobs[job].schedule].draft.name.name();
            Action { schedule: Some(name.to_owned()), ..Action::default() }
        };
        let (on_success, on_failure) = (chain.first().copied().or(next).map(follow_up), next.map(follow_up));
        let definition = &mut import.schedules[jobs[index].schedule].draft.definition;
        (definition.on_success, definition.on_failure) = (on_success, on_failure);
        for (n, child) in chain.iter().enumerate() {
            pending.push((*child, chain.get(n + 1).copied().or(next)));
        }
    }
}

/// Reports disabled jobs that are not part of a chain. Their own dependent jobs are still linked.
fn leave_out(
    paused: Vec<usize>,
    jobs: &[ConvertedJob<'_>],
    import: &mut Import,
    pending: &mut Vec<(usize, Option<usize>)>,
) {
    for index in paused {
        let job = &jobs[index];
        if let Some((parent, at)) = job.parent {
            let detail = format!("{:?} is disabled, so it does not follow {parent:?}", job.name);
            let hint = "to use it again, set \"on_success\" of another schedule and resume it";
            import.report(at, Severity::Warning, detail, hint);
        }
        pending.push((index, None));
    }
}

fn report_order(parent: &ConvertedJob<'_>, chain: &[usize], jobs: &[ConvertedJob<'_>], import: &mut Import) {
    let names: Vec<&str> = chain.iter().map(|index| jobs[*index].name).collect();
    let detail = format!(
        "as in Dkron, the dependent jobs of {:?} run one after the other: {}",
        parent.name,
        names.join(", ")
    );
    let location = SourceLocation { line: import.schedules[parent.schedule].line, column: None };
    import.report(location, Severity::Info, detail, "");
}
