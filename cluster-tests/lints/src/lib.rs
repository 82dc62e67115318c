//! Checks the source tree: dependencies between crates, where third-party crates may be used, module cycles, file
//! headers and links. `make check` runs it.
//!
//! The checks read `Cargo.toml` and `.rs` files as text, so the code need not compile, only close its brackets. Each check
//! is tested on a small tree with one violation. Style is checked by rustfmt and clippy.
//!
//! Each violation is one line: the location, what is wrong, and what to do.

#![cfg(test)]
#![allow(clippy::unwrap_used)]

mod crate_dependencies;
mod crate_usage;
mod detects_violations;
mod determinism;
mod doc_links;
mod file_rules;
mod module_cycles;
mod tokenizer;
mod tree;

use std::path::Path;

use tree::Tree;

fn this_tree() -> Tree {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    Tree::read(&root)
}

#[track_caller]
fn assert_clean(findings: &[String]) {
    assert!(findings.is_empty(), "{} finding(s):\n  {}", findings.len(), findings.join("\n  "));
}

#[test]
fn crates_depend_only_on_lower_layers() {
    assert_clean(&crate_dependencies::findings(&this_tree()));
}

#[test]
fn third_party_crates_are_used_only_by_the_modules_that_wrap_them() {
    assert_clean(&crate_usage::findings(&this_tree()));
}

#[test]
fn simulated_code_has_no_other_source_of_time_and_randomness() {
    assert_clean(&determinism::findings(&this_tree()));
}

#[test]
fn every_file_has_a_header() {
    assert_clean(&file_rules::headers(&this_tree()));
}

#[test]
fn no_file_has_unfinished_code() {
    assert_clean(&file_rules::unfinished(&this_tree()));
}

#[test]
fn documents_refer_only_to_existing_files_and_tests() {
    assert_clean(&doc_links::findings(&this_tree()));
}

#[test]
fn no_module_has_a_meaningless_name() {
    assert_clean(&file_rules::drawers(&this_tree()));
}

#[test]
fn no_file_contains_a_path_of_one_machine() {
    assert_clean(&file_rules::machine_paths(&this_tree()));
}

#[test]
fn modules_have_no_large_import_cycles() {
    assert_clean(&module_cycles::findings(&this_tree()));
}

/// A manual grows with every feature unless something says when to leave a topic out.
#[test]
fn the_manual_can_be_read_in_an_evening() {
    let tree = this_tree();
    let words = |text: &str| text.split_whitespace().count();
    let (to_read, _) = tree.text("docs/README.md").unwrap().split_once("## Frameworks").unwrap();
    let links = to_read.lines().filter_map(|line| line.strip_suffix(')')?.split_once("]("));
    let pages: Vec<usize> =
        links.map(|(_, page)| words(tree.text(&format!("docs/{page}")).unwrap())).collect();
    assert!(pages.len() == 16 && pages.iter().sum::<usize>() <= 27_000, "cut a topic: {pages:?}");

    let is_of_manual = |path: &str| {
        path.starts_with("docs/") && path.ends_with(".md") && !path.starts_with("docs/development/")
    };
    let all: usize =
        tree.texts.iter().filter(|file| is_of_manual(&file.path)).map(|file| words(&file.text)).sum();
    assert!(all <= 90_000, "cut a topic: the manual has {all} words");
}

/// Otherwise `--version` could not tell a build from an earlier release.
#[test]
fn the_version_is_that_of_the_next_release() {
    let tree = this_tree();
    let start = concat!("| ", env!("CARGO_PKG_VERSION"), " |");
    let lines = tree.text("docs/development/release.md").unwrap().lines();
    // The first table has the releases.
    let releases = lines.skip_while(|line| !line.starts_with('|')).take_while(|line| line.starts_with('|'));
    let rows: Vec<&str> = releases.filter(|row| row.starts_with(start)).collect();
    assert!(
        matches!(rows[..], [row] if row.contains("not released yet")),
        "set the next version; see docs/development/release.md: {rows:?}"
    );
}
