//! Reduces an error line to its template, as log template miners such as Drain do: **a number, or a word that looks
//! generated, is a parameter, unless it says where or how something has failed.** That keeps hosts, the ports of servers,
//! error codes and the classes of exceptions. The number or the date in the name of a file is a parameter. A name with a digit, such as `db1`, stays too, because two pages for one cause do less harm than one
//! page for two.

use std::net::IpAddr;
use std::sync::LazyLock;

use campanile_core::model::definition::ScheduleName;
use regex::{Captures, Regex};

/// Stands for one parameter, or for several in a row.
const BLANK: &str = "#";
/// The words that come before a host, a code, an id, the address of a client, and the name of a job.
const HOST_LABELS: [&str; 6] = ["host", "hostname", "server", "node", "connect to", "connection to"];
const CODE_LABELS: [&str; 13] = [
    "port",
    "status",
    "code",
    "errcode",
    "errorcode",
    "error",
    "errno",
    "winerror",
    "sqlstate",
    "exit",
    "signal",
    "returned",
    "rc",
];
const ID_LABELS: [&str; 8] = ["req", "request", "trace", "ref", "customer", "user", "account", "order"];
const CLIENT_LABELS: [&str; 4] = ["by", "from", "client", "laddr"];
const JOB_LABELS: [&str; 5] = ["job", "task", "schedule", "error", "fatal"];
/// The endings that make a name with a dot a file, and not a host.
const FILE_TYPES: &str = "avro bak bz2 csv dat db docx dump gz html jpeg jpg json jsonl log mp4 parquet pdf png sql tar tgz tmp tsv \
    txt xls xlsx xml xz yaml zip zst";
/// Operating systems give the ports from this one on to clients.
const FIRST_EPHEMERAL_PORT: u16 = 32_768;

static WORD: LazyLock<Regex> =
    LazyLock::new(|| pattern(r"(\W*?)((?:::)?\w+(?:(?:[-.:]|::)\w+)*(?:,\d{3}(?-u:\b))?)(->)?"));
static PART: LazyLock<Regex> = LazyLock::new(|| pattern(r"\d{4}-\d\d-\d\d\w*|[^\W_]+"));
static BLANKS: LazyLock<Regex> = LazyLock::new(|| pattern(r"#(?:[[:^alnum:]]*#)+"));
static CALENDAR: LazyLock<Regex> = LazyLock::new(|| {
    pattern(
        "^(Mon|Tue|Wed|Thu|Fri|Sat|Sun|Jan|Feb|Mar|Apr|May|Jun|Jul|Aug|Sep|Oct|Nov|Dec|[AP]M|[IWEF][0-9]{4})$",
    )
});

fn pattern(text: &str) -> Regex {
    Regex::new(text).expect("a valid pattern")
}

/// Returns the template of an error line of a job.
pub(super) fn of(line: &str, job: &ScheduleName) -> String {
    // The end of the previous word, whether that was a host, and whether the last host was a client.
    let (mut label, mut is_after_host, mut is_client) = (String::new(), false, false);
    let mut is_prefix = true;
    let template = WORD.replace_all(line, |found: &Captures<'_>| {
        let (gap, word) = (&found[1], &found[2]);
        let is_labelled = |labels: &[&str]| labels.contains(&&*label);
        let (name, port) =
            word.rsplit_once(':').filter(|_| word.parse::<IpAddr>().is_err()).unwrap_or((word, ""));
        let is_file =
            name.rsplit_once('.').is_some_and(|(_, last)| FILE_TYPES.split(' ').any(|it| it == last))
                && !gap.ends_with("://");
        let is_host = !is_file && is_host(gap, name) || is_labelled(&HOST_LABELS);
        if is_host {
            is_client = is_labelled(&CLIENT_LABELS) || found.get(3).is_some();
        }
        let is_ephemeral =
            |port: &str| is_client && port.parse().is_ok_and(|it: u16| it >= FIRST_EPHEMERAL_PORT);
        // A number from 400 to 599 is probably an HTTP status, which says how something has failed.
        // A process id can be in brackets, or in a padded column.
        let is_status = gap != "["
            && !gap.contains("  ")
            && word.parse().is_ok_and(|number| (400..600).contains(&number));
        // Python prints the code of an exception as the first element of a tuple.
        let has_code_label = is_labelled(&CODE_LABELS) || label.ends_with("error") && gap.ends_with('(');
        let is_code = has_code_label && word.len() <= 6 || is_after_host && word.parse::<u16>().is_ok();
        let is_own_name =
            [job.namespace(), job.name()].contains(&word.rsplit_once('.').map_or(word, |(stem, _)| stem));
        is_prefix &= !gap.contains(' ') || label == BLANK;
        let shown = match word {
            _ if is_own_name && (is_prefix || is_labelled(&JOB_LABELS) || label == BLANK) => BLANK.to_owned(),
            _ if is_host && is_ephemeral(port) => name.to_owned(),
            // In `cannot fetch user: 404` and `cannot load account (403)`, the clause ends before the number.
            _ if is_labelled(&ID_LABELS) && is_hex(word) && !(is_status && matches!(gap, ": " | " (")) => {
                BLANK.to_owned()
            }
            _ if is_host || is_status || is_code && !is_ephemeral(word) => word.to_owned(),
            _ if label == "id" || CALENDAR.is_match(word) => BLANK.to_owned(),
            _ => without_parameters(word, is_file, label == "tmp" && gap.starts_with('/')),
        };
        is_after_host = is_host;
        label = match (&*label, word) {
            ("connect" | "connection", "to") => format!("{label} to"),
            _ => shown.rsplit(['_', '-', '.', ':', ',']).next().unwrap_or_default().to_lowercase(),
        };
        format!("{gap}{shown}")
    });
    BLANKS.replace_all(&template, BLANK).into_owned()
}

/// Returns true for an IP address, the host of a URL, and a name with a domain.
fn is_host(gap: &str, name: &str) -> bool {
    let has_domain =
        name.rsplit_once('.').is_some_and(|(_, last)| last.chars().all(|it| it.is_ascii_lowercase()));
    let is_in_url = gap.ends_with("://") || gap.ends_with('@');
    name == "localhost" || name.parse::<IpAddr>().is_ok() || is_in_url || has_domain && !gap.ends_with('/')
}

/// Blanks the parts of a word from the first that varies, except for plain words such as the `orders` of `20270104_orders`.
fn without_parameters(word: &str, is_file: bool, is_temporary: bool) -> String {
    let is_short_hex = word.starts_with("0x") && word.len() <= 10;
    let mut varies = word.starts_with(|first: char| first.is_ascii_digit()) && !is_short_hex;
    let blank = |part: &Captures<'_>| {
        let part = &part[0];
        let is_plain = part.chars().all(|it| it.is_ascii_lowercase()) && !is_hex(part);
        let is_random = is_temporary && (part.starts_with("tmp") || part.len() >= 6 && !is_plain);
        varies |= is_file && part.starts_with(|first: char| first.is_ascii_digit());
        varies |= is_random || !is_short_hex && is_generated(part);
        if varies && (is_random || !is_plain) { BLANK } else { part }.to_owned()
    };
    PART.replace_all(word, blank).into_owned()
}

/// Returns true for a long number, a hash, and characters that do not form words.
fn is_generated(part: &str) -> bool {
    let continues = |one: &u8, next: &u8| {
        one.is_ascii_digit() == next.is_ascii_digit()
            && !(one.is_ascii_lowercase() && next.is_ascii_uppercase())
    };
    let syllables: Vec<&[u8]> = part.as_bytes().chunk_by(continues).collect();
    let without_vowel =
        syllables.iter().filter(|it| !it.iter().any(|letter| b"aeiouy".contains(letter))).count();
    // Host names such as `prd01db02` are short, and have one case.
    let is_long = part.len() >= if part == part.to_lowercase() { 14 } else { 8 };
    let is_class = part.ends_with("Error") || part.ends_with("Exception");
    part.bytes().filter(u8::is_ascii_digit).count() >= 7
        || part.len() >= 7 && is_hex(part)
        || is_long && !is_class && syllables.len() >= 4 && without_vowel >= 2
}

fn is_hex(part: &str) -> bool {
    part.bytes().all(|byte| byte.is_ascii_hexdigit())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn of(line: &str) -> String {
        super::of(line, &ScheduleName::parse("shop/export").expect("a name"))
    }

    /// Each pair has one cause, and no two pairs have the same.
    const PAIRS: &[[&str; 2]] = &[
        [
            "2027-01-04 03:00:01.101 UTC [57] FATAL: the database system is shutting down",
            "2027-01-05 13:10:02.9 UTC [41213] FATAL: the database system is shutting down",
        ],
        ["[WinError 5] cannot open 17", "[WinError 5] cannot open 18"],
        ["[WinError 32] cannot open 17", "[WinError 32] cannot open 18"],
        ["cannot load account (403) in 17 ms", "cannot load account (403) in 18 ms"],
        ["cannot load account (502) in 17 ms", "cannot load account (502) in 18 ms"],
        ["2027-01-04T03:00:01Z job[7]: reset", "2027-01-04T13:15:00.005Z job[41213]: reset"],
        ["2027-01-04 03:00:01,503 ERROR no ledger", "2027-01-04 03:00:01,471 ERROR no ledger"],
        ["2027/01/04 03:00:01 no rows", "2027/11/14 23:59:59 no rows"],
        ["time=2027-01-04T03:00:01.5+01:00 level=ERROR", "time=2027-01-04T04:00:01Z level=ERROR"],
        ["Jan  4 03:00:01 report[412]: too many clients", "Jan 14 03:00:09 report[41213]: too many clients"],
        ["E0104 03:00:01.000001     412 main.go:10] lost", "E0105 04:00:01.000002   41213 main.go:10] lost"],
        ["Mon, 04 Jan 2027 03:00:01 GMT expired", "Tue, 05 Jan 2027 04:00:00 GMT expired"],
        ["no file /data/2027-01-04/orders.csv", "no file /data/2027-01-05/orders.csv"],
        [
            "read tcp 192.0.2.5:49152->192.0.2.9:5432: reset",
            "read tcp 192.0.2.5:33001->192.0.2.9:5432: reset",
        ],
        [
            "read tcp 192.0.2.5:49152->192.0.2.9:50051: reset",
            "read tcp 192.0.2.5:33001->192.0.2.9:50051: reset",
        ],
        [
            "read tcp 192.0.2.5:49152->192.0.2.9:50052: reset",
            "read tcp 192.0.2.5:33001->192.0.2.9:50052: reset",
        ],
        ["Connection closed by 192.0.2.5 port 40022", "Connection closed by 192.0.2.5 port 60999"],
        [
            "curl: (7) Failed to connect to db1 port 40001 after 0 ms",
            "curl: (7) Failed to connect to db1 port 40001 after 12 ms",
        ],
        [
            "curl: (7) Failed to connect to db1 port 40002 after 0 ms",
            "curl: (7) Failed to connect to db1 port 40002 after 12 ms",
        ],
        ["gave up after 1m2.5s", "gave up after 812.3\u{b5}s"],
        ["run.sh: line 3:   412 Killed backup", "run.sh: line 3: 41213 Killed backup"],
        ["lock held by process 12 in transaction 900", "lock held by process 4121 in transaction 1001"],
        [
            "request 0b5f2a7e-1c1d-4e0a-9a55-6f1f0c2d9e11 failed",
            "request 7c9e6679-7425-40de-944b-e07fc1f90ae7 failed",
        ],
        ["<Pool object at 0x7f3a2c1d9e50> is closed", "<Pool object at 0x7fb0aa014f10> is closed"],
        ["charge ch_3MtwBwLk2dI7wHu0a declined", "charge ch_9Zq1XcVb5nM8kJh2g declined"],
        ["order 48213377 has trace 4bf92f3577b34da6", "order 148213378 has trace 00f067aa0ba902b7"],
        ["open /srv/export3564369945/in.csv", "open /srv/export210269477/in.csv"],
        [
            "<socket laddr=('192.0.2.5', 50738), raddr=('192.0.2.9', 80)>",
            "<socket laddr=('192.0.2.5', 50776), raddr=('192.0.2.9', 80)>",
        ],
        ["cannot write /tmp/tmpab3_x9kq/out", "cannot write /tmp/tmpzzy01m2c/out"],
        ["sync of customer 17 failed: db1:5432 refused", "sync of customer 90210 failed: db1:5432 refused"],
        ["sort: write failed: /tmp/sortD46tJx", "sort: write failed: /tmp/sortqwgGLB"],
        ["open /tmp/export-8t2Vkg/a.csv", "open /tmp/export-PfxAqb/a.csv"],
        ["declined, see req_NNgiuRfWww3pRg", "declined, see req_x8LqTTa0ZwmmK2"],
        ["throttled (Request ID: abQoxe)", "throttled (Request ID: 7Hhe0a)"],
        ["cannot write invoice_1234567.pdf: disk full", "cannot write invoice_17.pdf: disk full"],
        ["report-20270105.csv is empty", "report-20270106.csv is empty"],
        ["gzip: /backup/db1-2027-01-05.sql.gz: truncated", "gzip: /backup/db1-2027-02-11.sql.gz: truncated"],
        ["Root=1-67891233-abcdef012345678912345678", "Root=1-5759e988-bd862e3fe1be46a994272793"],
    ];

    /// Each line has a cause of its own.
    const DIFFERENT: &[&str] = &[
        "Error writing file (Errcode: 28)",
        "Error writing file (Errcode: 30)",
        "pymysql.err.OperationalError: (1045, 'fail')",
        "pymysql.err.OperationalError: (2003, 'fail')",
        "payment failed with error code 100234",
        "payment failed with error code 200871",
        "nc: connect to pg 5432 failed",
        "nc: connect to pg 5433 failed",
        "failed to fetch user: 404",
        "failed to fetch user: 500",
        "com.shop.HttpDnsLookupError: failed",
        "com.shop.HttpTlsVerifyError: failed",
        "gzip: /backup/db2-2027-01-05.sql.gz: truncated",
        "HTTP status 502",
        "HTTP status 503",
        "got <Response [502]>",
        "got <Response [503]>",
        "SQLSTATE[23000]: rejected",
        "SQLSTATE[42000]: rejected",
        "failed with 0x80070005",
        "failed with 0x80070002",
        "ORA-01017: denied",
        "ORA-12154: denied",
        "cannot reach db1",
        "cannot reach db2",
        "cannot reach 192.0.2.1:5432",
        "cannot reach 192.0.2.2:5432",
        "cannot reach 192.0.2.2:6379",
        "cannot reach [2001:db8:10:20:30::1]:5432",
        "cannot reach [2001:db8:10:20:31::1]:5432",
        "cannot reach api-3f9a8c7d6e5b4a21.example.com",
        "cannot reach api-00f067aa0ba902b7.example.com",
        "Could not resolve host: i-0abc123def4567890",
        "Could not resolve host: i-0fed987cba6543210",
        "localhost:40001 HTTP status 500",
        "localhost:40002 HTTP status 500",
        "cannot reach prd01db02",
        "cannot reach prd01db03",
        "Connect call failed ('::1', 5432)",
        "Connect call failed ('::1', 6379)",
        "HTTP/2 502",
        "HTTP/2 503",
        "no table orders_20270104",
        "no table users_20270104",
        "no file /tmp/orders.csv",
        "no file /tmp/users.csv",
        "ModuleNotFoundError: No module named 'psycopg2'",
        "ModuleNotFoundError: No module named 'oauth2client'",
    ];

    #[test]
    fn two_occurrences_of_an_error_have_one_fingerprint() {
        for [one, other] in PAIRS {
            assert_eq!(of(one), of(other));
        }
    }

    #[test]
    fn no_value_of_a_short_id_makes_another_cause() {
        let hex = (0..0x0100_0000).step_by(8_191).map(|id| format!("ledger refused (req {id:06x})"));
        let decimal = (0..1_000).map(|id| format!("sync of customer {id} failed"));
        let templates: BTreeSet<String> = hex.chain(decimal).map(|line| of(&line)).collect();
        assert_eq!(templates.len(), 2, "{templates:?}");
    }

    #[test]
    fn the_name_of_a_job_is_a_parameter_where_it_says_who_has_failed() {
        let are_alike = |line: &str| {
            let of =
                |name| super::of(&line.replace("NAME", name), &ScheduleName::parse(name).expect("a name"));
            of("orders") == of("users")
        };
        for line in [
            "NAME: no disk",
            "NAME.py: no disk",
            "03:00:01 [default/NAME] no disk",
            "/opt/NAME.sh: no disk",
            "job NAME failed",
        ] {
            assert!(are_alike(line), "{line}");
        }
        for line in
            ["relation \"NAME\" does not exist", "cannot reach NAME: refused", "cp: /data/NAME.csv: gone"]
        {
            assert!(!are_alike(line), "{line}");
        }
    }

    #[test]
    fn hosts_ports_of_servers_and_status_codes_tell_errors_apart() {
        let mut seen = BTreeSet::new();
        for line in PAIRS.iter().map(|[one, _]| one).chain(DIFFERENT) {
            let is_new = seen.insert(of(line));
            assert!(is_new, "{line} becomes {}", of(line));
        }
    }
}
