//! A backup is current, or says that it may not be.

use campanile_cluster_tests::binary::run_to_end;
use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::seed::Seed;

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_without_a_quorum_is_written_with_a_warning_unless_it_must_be_current() {
    let mut cluster = Cluster::start(Options::new(Seed::from_environment())).await;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("backup");
    let path = file.to_str().unwrap();
    let current = run_to_end(cluster.command(&["backup", path, "--require-current"]));
    assert!(
        current.code == Some(0) && current.stderr.is_empty() && !current.stdout.contains("stale"),
        "{current}"
    );
    std::fs::remove_file(&file).unwrap();

    cluster.kill(1);
    cluster.kill(2);
    let refused = run_to_end(cluster.command(&["backup", path, "--require-current"]));
    assert!(refused.code == Some(6) && refused.stderr.contains("no quorum"), "{refused}");
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);

    let stale = run_to_end(cluster.command(&["backup", path]));
    assert!(
        stale.code == Some(0) && stale.stderr.contains("MAY BE STALE") && stale.stderr.contains(" ago"),
        "{stale}"
    );
    let checked = run_to_end(campanile_cluster_tests::binary::campanile(["restore", path, "--verify-only"]));
    assert!(checked.code == Some(0) && checked.stdout.contains("May be stale since"), "{checked}");
}
