//! `campanile demo` kills its leader, and no firing is missing. Its worker runs commands, of which one fails.

use std::io::{BufRead, BufReader, Read};
use std::path::Path;
use std::process::Stdio;

use campanile_cluster_tests::binary::{campanile, run_to_end};

#[test]
fn demo_survives_a_leader_kill() {
    let mut command = campanile(["demo", "--kill-leader-after", "10s", "--for", "30s"]);
    let mut demo = command.stdout(Stdio::piped()).spawn().expect("the demo starts");
    let mut stdout = BufReader::new(demo.stdout.take().expect("a pipe"));
    let mut page = String::new();
    while !page.contains("was killed") && stdout.read_line(&mut page).expect("text") > 0 {}
    let word_after = |start: &str| {
        let rest = page.split_once(start).map_or("", |(_, rest)| rest);
        rest.split_whitespace().next().unwrap_or_default().to_owned()
    };
    let (worker, directory) = (word_after("worker    pid"), word_after("Data and logs are in"));
    let mut logs = campanile(["logs", "ops/backup-database"]);
    for node in page.lines().filter(|line| line.starts_with("  node ")) {
        logs.arg("--endpoint").args(node.split_whitespace().find(|word| word.starts_with("http")));
    }
    let failure = run_to_end(logs);

    stdout.read_to_string(&mut page).expect("text");
    assert_eq!(demo.wait().expect("the demo ends").code(), Some(0), "{page}");
    for words in
        ["pid", "was killed", "leader", " 0 missing", " 0 duplicated", "no run is missing or duplicated"]
    {
        assert!(page.to_lowercase().contains(words), "the demo does not say {words:?}: {page}");
    }
    let is_too_wide = |line: &&str| line.chars().count() > 80 && !line.contains(&directory);
    assert_eq!(page.lines().find(is_too_wide), None);
    assert!(page.contains(" s (dashboard: http://"), "the totals do not repeat the address: {page}");
    assert!(failure.stdout.contains("No space left on device"), "{failure}");
    assert!(!Path::new("/proc").join(worker).exists(), "the worker still runs: {page}");
    assert!(directory.starts_with('/') && !Path::new(&directory).exists(), "the data is left: {page}");
}
