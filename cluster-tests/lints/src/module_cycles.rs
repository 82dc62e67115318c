//! Finds modules of a crate that import each other in a cycle.
//!
//! Only sibling modules are compared, such as `log`, `ledger` and `archive`, and the imports of a submodule count as
//! those of its parent. At most two siblings may form a cycle. A parent and its child, such as `log` and `log::sled`,
//! may import each other freely. Tests do not count.

use std::collections::{BTreeMap, BTreeSet};

use crate::tree::Tree;

/// Maximum number of sibling modules in one cycle.
const LIMIT: usize = 2;

/// The path of a module in its crate; empty for the crate itself.
type Module = Vec<String>;

/// Returns every cycle that is too large.
pub(crate) fn findings(tree: &Tree) -> Vec<String> {
    let mut crates: BTreeMap<&str, BTreeMap<Module, Vec<Module>>> = BTreeMap::new();
    for file in &tree.rust {
        let Some((krate, path)) = file.path.split_once("/src/") else { continue };
        let module = module_of(path);
        if path.starts_with("bin/") || module.iter().any(|part| part == "tests") {
            continue;
        }
        crates.entry(krate).or_default().insert(module, file.source().local_paths());
    }
    crates.iter().flat_map(|(krate, modules)| cycles(krate, modules)).collect()
}

fn module_of(path: &str) -> Module {
    let parts = path.trim_end_matches(".rs").split('/').map(str::to_owned);
    parts.filter(|part| !matches!(part.as_str(), "lib" | "main" | "mod")).collect()
}

fn cycles(krate: &str, modules: &BTreeMap<Module, Vec<Module>>) -> Vec<String> {
    // One import graph for each parent module: its children, and the siblings that each child uses.
    let mut levels: BTreeMap<&[String], BTreeMap<&str, BTreeSet<&str>>> = BTreeMap::new();
    let imports = modules.iter().flat_map(|(from, paths)| paths.iter().map(move |path| (from, path)));
    let targets: Vec<(&Module, Module)> =
        imports.filter_map(|(from, path)| Some((from, resolve(from, path, modules)?))).collect();
    for (from, to) in &targets {
        let shared = from.iter().zip(to).take_while(|(a, b)| a == b).count();
        if let (Some(user), Some(used)) = (from.get(shared), to.get(shared)) {
            levels.entry(&from[..shared]).or_default().entry(user).or_default().insert(used);
        }
    }
    let mut findings = Vec::new();
    for (parent, uses) in &levels {
        let mut seen = BTreeSet::new();
        for start in uses.keys() {
            let cycle: Vec<&str> = reachable(start, uses)
                .into_iter()
                .filter(|other| reachable(other, uses).contains(start))
                .collect();
            if cycle.len() > LIMIT && seen.insert(cycle.clone()) {
                let location = if parent.is_empty() {
                    krate.to_owned()
                } else {
                    format!("{krate} {}", parent.join("::"))
                };
                findings.push(format!(
                    "{location}: the modules {} import each other in a cycle; move what they share into a module below them",
                    cycle.join(", ")
                ));
            }
        }
    }
    findings
}

/// Returns the module that a path from `from` leads to. `None` if it is `from` itself.
fn resolve(from: &Module, path: &Module, modules: &BTreeMap<Module, Vec<Module>>) -> Option<Module> {
    let mut target = if path[0] == "crate" { Vec::new() } else { from.clone() };
    for part in path {
        match part.as_str() {
            "crate" | "self" => {}
            "super" => drop(target.pop()),
            name => target.push(name.to_owned()),
        }
    }
    while !modules.contains_key(&target) && target.pop().is_some() {}
    (target != *from).then_some(target)
}

fn reachable<'a>(start: &'a str, uses: &BTreeMap<&'a str, BTreeSet<&'a str>>) -> BTreeSet<&'a str> {
    let (mut found, mut open) = (BTreeSet::new(), vec![start]);
    while let Some(module) = open.pop() {
        for next in uses.get(module).into_iter().flatten() {
            if found.insert(*next) {
                open.push(next);
            }
        }
    }
    found
}
