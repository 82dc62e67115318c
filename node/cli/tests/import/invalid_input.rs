//! Tests invalid input: each has one clear error, exit code 2, and nothing on standard output.

use campanile_cli::ExitStatus;

use crate::cli_support::cli_reading;

fn assert_rejected(format: &str, text: &str, word: &str) {
    let ran = cli_reading(&["import", format, "-", "--url", "http://h/"], text);
    let start: String = text.chars().take(40).collect();
    assert_eq!((ran.exit, ran.out.as_str()), (ExitStatus::Usage, ""), "{format} {start:?}: {}", ran.err);
    assert!(ran.err.starts_with("error: -:") && ran.err.contains(word), "{format} {start:?}: {}", ran.err);
    assert_eq!(ran.err.lines().count(), 1, "{}", ran.err);
}

#[test]
#[ignore = "slow"]
fn invalid_yaml_or_json_is_one_error() {
    let deep = |open: &str, close: &str| format!("{}{}", open.repeat(200_000), close.repeat(200_000));
    let bomb = (1..12).fold("a0: &a0 [x, x, x, x, x, x, x, x, x, x]\n".to_owned(), |text, n| {
        let before = format!("*a{}", n - 1);
        format!("{text}a{n}: &a{n} [{}]\n", [before.as_str(); 10].join(", "))
    });
    for text in ["a: [", "kind: CronJob\n\tx: y", "a: 1\na: 2"] {
        assert_rejected("k8s", text, "cannot be read");
    }
    for (text, limit) in [(deep("[", "]"), "nested"), (deep("{a: ", "}"), "nested"), (bomb, "aliases repeat")]
    {
        assert_rejected("k8s", &text, limit);
    }
    for text in ["{", "[1,]", "name: a", "[1] [2]", &deep("[", "]"), &deep("{\"a\":", "}")] {
        assert_rejected("dkron", text, "is not JSON");
    }
}

#[test]
fn a_file_without_jobs_has_nothing_to_import() {
    for format in ["crontab", "k8s"] {
        for text in ["", "\n", "# only words\n"] {
            assert_rejected(format, text, "nothing to import");
        }
    }
    assert_rejected("k8s", "---\n---\n", "nothing to import");
    assert_rejected("dkron", "[]", "nothing to import");
    assert_rejected("dkron", "{\"jobs\": []}", "nothing to import");
    assert_rejected("dkron", "", "is not JSON");
}

#[test]
fn very_large_numbers_and_texts_do_not_break_the_import() {
    let job = |fields: &str| {
        format!("kind: CronJob\nmetadata: {{name: a}}\nspec: {{schedule: '@daily', {fields}}}\n")
    };
    let huge = "9".repeat(400);
    for fields in [
        format!("startingDeadlineSeconds: {huge}"),
        format!("startingDeadlineSeconds: {}", u64::MAX),
        format!("jobTemplate: {{spec: {{backoffLimit: {}, activeDeadlineSeconds: {}}}}}", u64::MAX, u64::MAX),
        "startingDeadlineSeconds: .inf".to_owned(),
    ] {
        let ran = cli_reading(&["import", "k8s", "-", "--url", "http://h/"], &job(&fields));
        assert!(matches!(ran.exit, ExitStatus::Done | ExitStatus::Usage), "{fields}: {}", ran.err);
    }
    let large = format!("args: ['{}']", "x".repeat(100_000));
    let large = job(&format!("jobTemplate: {{spec: {{template: {{spec: {{containers: [{{{large}}}]}}}}}}}}"));
    let ran = cli_reading(&["import", "k8s", "-", "--strict", "--url", "http://h/"], &large);
    assert_eq!((ran.exit, ran.out.as_str()), (ExitStatus::Failed, ""));
    assert!(ran.err.contains("its payload would have"), "{}", ran.err);
}
