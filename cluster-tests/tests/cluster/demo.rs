//! `campanile demo` kills its leader, and no firing is missing.

use campanile_cluster_tests::binary::{campanile, run_to_end};

#[test]
fn demo_survives_a_leader_kill() {
    let output = run_to_end(campanile(["demo", "--kill-leader-after", "10s", "--for", "30s"]));
    assert_eq!(output.code, Some(0), "{output}");
    let page = output.stdout.to_lowercase();
    for words in ["pid", "was killed", "leader", " 0 missing", " 0 duplicated"] {
        assert!(page.contains(words), "the demo does not say {words:?}: {output}");
    }
    assert!(page.contains("no run is missing or duplicated"), "{output}");
}
