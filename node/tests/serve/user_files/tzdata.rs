//! A node uses newer time zone data from a directory.

use tempfile::TempDir;

use super::Site;

/// Returns a directory in which Berlin is always five hours ahead of UTC.
fn directory(version: &str) -> TempDir {
    // RFC 8536: one local time type, no transitions.
    let counts = [0_u32, 0, 0, 0, 1, 4].map(u32::to_be_bytes).concat();
    let block = [b"TZif2".as_slice(), &[0; 15], &counts, &18_000_i32.to_be_bytes(), b"\0\0+05\0"].concat();
    let dir = TempDir::new().unwrap();
    std::fs::create_dir(dir.path().join("Europe")).unwrap();
    std::fs::write(dir.path().join("Europe/Berlin"), [&block, &block, b"\n<+05>-5\n".as_slice()].concat())
        .unwrap();
    std::fs::write(dir.path().join("tzdata.zi"), format!("# version {version}\nZ Europe/Berlin 5 - +05\n"))
        .unwrap();
    dir
}

#[test]
fn newer_data_replaces_the_zones_that_it_has_and_older_data_is_ignored() {
    for (version, is_used) in [("2099a", true), ("2020a", false)] {
        let dir = directory(version);
        let site = Site::with_keys(&format!("tzdata_dir = {:?}", dir.path()));
        for (zone, utc) in
            [("Europe/Berlin", if is_used { "T07:00" } else { "T11:00" }), ("Asia/Tokyo", "T03:00")]
        {
            let name = zone.replace('/', "-");
            site.done(&["schedule", "create", &name, "--cron", "0 12 15 1 *", "--tz", zone, "--queue", "q"]);
            let next = site.done(&["schedule", "next", &name, "-o", "json"]).out;
            assert!(next.contains(&format!("-01-15{utc}:00Z")), "{version}: {next}");
        }
        assert_eq!(site.done(&["cluster", "status", "-o", "json"]).out.contains(version), is_used);
    }
}
