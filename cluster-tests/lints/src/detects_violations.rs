//! Tests of the checks, with small trees on disk that have one violation or none.

use std::fs;

use tempfile::TempDir;

use crate::tree::Tree;
use crate::{crate_dependencies, crate_usage, doc_links, file_rules, module_cycles};

const CORE: &str = "[package]\nname = \"campanile-core\"\n[dependencies]\nserde.workspace = true\n";

/// Writes these files to disk and reads them as a tree.
fn tree(files: &[(&str, &str)]) -> Tree {
    let root = TempDir::new().unwrap();
    for (path, text) in files {
        let path = root.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    Tree::read(root.path())
}

fn all_findings(tree: &Tree) -> Vec<String> {
    [
        crate_dependencies::findings(tree),
        crate_usage::findings(tree),
        file_rules::headers(tree),
        file_rules::unfinished(tree),
        file_rules::drawers(tree),
        file_rules::machine_paths(tree),
        doc_links::findings(tree),
        module_cycles::findings(tree),
    ]
    .concat()
}

#[test]
fn a_correct_tree_has_no_finding() {
    let tidy = tree(&[
        ("core/Cargo.toml", CORE),
        ("core/src/lib.rs", "//! Core.\n//! It does not say todo!() or name sled::Db.\npub mod cron;\n"),
        ("core/src/recurrence/cron/zone.rs", "//! Zones.\nuse jiff::tz::TimeZone;\n"),
        ("storage/src/codec.rs", "//! Bytes.\nuse bincode::config;\n"),
        ("raft/src/log.rs", "//! The log.\nuse campanile_storage::log::sled::Store;\nuse openraft::LogId;\n"),
        (
            "node/src/ignore.rs",
            "//! #[ignore] in a comment is text.\nconst A: &str = \"unimplemented!()\";\n",
        ),
        ("target/debug/build.rs", "no header, and not ours"),
    ]);
    assert_eq!(all_findings(&tidy), [""; 0]);
}

#[test]
fn forbidden_dependencies_are_found_in_every_section() {
    let injected = [
        ("core", "[dependencies]\ntokio = \"1\"\n"),
        ("core", "[dev-dependencies]\ntokio = \"1\"\n"),
        ("core", "[dependencies]\nregex = \"1\"\n"),
        ("core", "[dependencies]\ncampanile-storage.workspace = true\n"),
        ("storage", "[dependencies]\ncampanile-core.workspace = true\n"),
        ("storage", "[dependencies]\nstate = { package = \"campanile-core\", path = \"../core\" }\n"),
        ("raft", "[target.'cfg(unix)'.dependencies]\nsled = \"0.34\"\n"),
        ("raft", "[dependencies]\ncampanile.workspace = true\n"),
        ("node", "[build-dependencies]\nopenraft = \"0.10\"\n"),
        ("node", "[dev-dependencies]\ncampanile-cluster-tests.workspace = true\n"),
        ("utils", "[dependencies]\n"),
    ];
    for (folder, text) in injected {
        let findings = crate_dependencies::findings(&tree(&[(&format!("{folder}/Cargo.toml"), text)]));
        assert_eq!(findings.len(), 1, "{folder}: {text}{findings:?}");
    }
}

#[test]
fn a_crate_that_is_used_outside_of_its_module_is_found() {
    let injected = [
        ("node/server/src/leader.rs", "use openraft::Raft;"),
        ("storage/src/log.rs", "use bincode::encode;"),
        ("storage/src/ledger.rs", "fn f() { sled::open(p); }"),
        ("core/src/plan.rs", "fn f(at: jiff::Timestamp) {}"),
        ("node/server/src/service.rs", "use {std::fmt, axum::Router};"),
        ("raft/src/consensus.rs", "use axum::Router;"),
        ("node/server/src/leader.rs", "fn f() { std::time::SystemTime::now(); }"),
        ("node/server/src/leader/ticker.rs", "use campanile_cluster_tests::model;"),
    ];
    for (path, code) in injected {
        let findings = crate_usage::findings(&tree(&[(path, &format!("//! Header.\n{code}\n"))]));
        assert_eq!(findings.len(), 1, "{path}: {code}: {findings:?}");
        assert!(findings[0].starts_with(&format!("{path}:2: ")), "{findings:?}");
    }
}

#[test]
fn each_violation_of_the_file_rules_is_found() {
    let path_of_a_machine = format!("data_dir = \"/{}/campanile\"\n", "root");
    let injected = [
        ("core/src/a.rs", "pub struct A;\n"),
        ("core/src/a.rs", "//! A.\n#[test]\n#[ignore]\nfn f() {}\n"),
        ("core/src/a.rs", "//! A.\n// FIXME later\n"),
        ("core/src/a.rs", "//! A.\nmod utils;\n"),
        ("core/src/helpers.rs", "//! A.\n"),
        ("core/src/common/mod.rs", "//! A.\n"),
        ("deploy/node.toml", path_of_a_machine.as_str()),
    ];
    for (path, text) in injected {
        let findings = all_findings(&tree(&[(path, text)]));
        assert_eq!(findings.len(), 1, "{path}: {text}{findings:?}");
    }
}

#[test]
fn a_document_with_a_broken_reference_is_found() {
    let checked = |text: &str| {
        let here = ("core/src/a.rs", "//! A.\nfn kept() {}\n");
        doc_links::findings(&tree(&[
            here,
            ("docs/decisions/page.md", text),
            ("docs/page.md", "## A `part`, or two"),
        ]))
        .len()
    };
    for sound in [
        "`core/src/a.rs`, `core/src/`, `core/src/a.rs::kept`, [up](../page.md), [part](../page.md#a-part-or-two)",
        "# Here\n[here](#here)",
        "[away](https://example.org/x.md), `core/src/a` and `cargo test core/` are no pointers",
        "```sh\ncat `core/src/in_a_block.rs`\n```",
    ] {
        assert_eq!(checked(sound), 0, "{sound}");
    }
    for lost in [
        "`core/src/b.rs`",
        "`core/tests/`",
        "`core/src/a.rs::lost`",
        "[page](page2.md)",
        "[part](../page.md#part)",
        "[here](#here)",
        "[up](../../page.md)",
    ] {
        assert_eq!(checked(lost), 1, "{lost}");
    }
}

#[test]
fn a_link_of_the_product_to_a_missing_section_of_the_manual_is_found() {
    for path in ["node/cli/src/a.rs", "node/ui/src/a.ts"] {
        let checked = |text| doc_links::findings(&tree(&[(path, text), ("docs/page.md", "## A part")])).len();
        assert_eq!(checked("see /docs/page.html#a-part, or /docs/page.html or /docs/"), 0);
        assert_eq!(checked("see /docs/page.html#part, or /docs/other.html"), 2);
    }
}

#[test]
fn an_import_cycle_of_three_modules_is_found_and_one_of_two_is_not() {
    let chain = |last: &str| {
        let last = format!("//! C.\nuse crate::{last};\n#[cfg(test)]\nmod tests {{ use crate::a::A; }}\n");
        module_cycles::findings(&tree(&[
            ("core/src/a.rs", "//! A.\nuse crate::{b::{self, B}, d};\n"),
            ("core/src/b.rs", "//! B.\nfn f() { super::c::g() }\n"),
            ("core/src/c.rs", &last),
            ("core/src/d.rs", "//! D.\n"),
        ]))
    };
    assert_eq!(chain("a::x::A").len(), 1);
    assert_eq!(chain("b::B"), [""; 0]);
}
