//! Removes from an error line what differs between two occurrences of one error: times, process ids, ephemeral ports and
//! long ids. Where a part can also be a host, the port of a server or a status code, it stays, because two pages for one
//! cause do less harm than one page for two.

use std::sync::LazyLock;

use regex::{Captures, Regex};

/// Stands for a removed part.
const BLANK: &str = "#";

/// Parts that say what has failed, although they can look volatile.
const STABLE: &[&str] = &[
    // A server and its port: in a URL, as the destination of a connection, and at the start of the cause of a webhook.
    r"(?:://|->|\bdial (?:tcp|udp)[46]? )(?:\[[0-9a-f:]+\]|[\w.-]+):\d+",
    r"^(?:\[[0-9a-f:]+\]|[\w.-]+):\d{4,5} ",
    r#"\b(?:to(?: host)?|server at|host=) ?["']?[\w.:-]+["']?(?: \([\w.:]+\))?,? port[ =]\d+"#,
    // A host name, by its context or by its domain.
    r#"(?:://|@|\b(?:host ?name|host|server|node)[:=]? ?["']?)[a-z0-9][\w.-]*"#,
    r#"(?:^|[ "'(=])(?:[a-z0-9-]+\.)+[a-z]{2,}\b"#,
    // An IPv6 address can contain a time of day.
    r"\b(?:[0-9a-f]{1,4}:){3,}[0-9a-f:]*::[0-9a-f:]*|\b[0-9a-f]{1,4}(?::[0-9a-f]{1,4}){7}\b",
    r"\b(?:error|errno|status|code|response|sqlstate) ?\[\d+\]",
];

const MONTH: &str = "(?:jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)";
/// The ports from 32768 on, which operating systems give to clients.
const EPHEMERAL_PORT: &str = r"(?:3276[89]|327[7-9]\d|32[89]\d\d|3[3-9]\d{3}|[45]\d{4}|6[0-5]\d{3})\b";

static PARTS: LazyLock<Regex> = LazyLock::new(|| {
    let date = format!(
        r"(?:\d{{4}}[-/]\d\d[-/]\d\d|\d\d?[-/ ]{MONTH}[-/ ]\d{{4}}|\d\d?[./]\d\d?[./]\d{{4}}|{MONTH} +\d\d?|[iwef]\d{{4}})"
    );
    let clock = r"\d\d?:\d\d:\d\d(?:[.,]\d+)?(?:z\b| ?[-+]\d\d:?\d\d\b| [ap]m\b)?";
    let volatile = [
        // A time stamp, and the process id that logs put behind it.
        &format!(
            r"\b(?:(?:mon|tue|wed|thu|fri|sat|sun),? )?(?:{date}[ t:_]+)?{clock}(?:(?: [a-z]{{3,4}})? \[\d+\]| +\d+ \w+\.\w+:)?"
        ),
        r"\b\d{4}-\d\d-\d\d(?:[ t_]\d\d[-:]\d\d(?:-\d\d)?)?|\b\d{8}t\d{6}z?",
        // A duration.
        r"\b(?:\d+h)?(?:\d+m)?\d+(?:\.\d+)? ?(?:(?:[num]|(?u:\xb5))?s|secs?|(?:milli)?seconds?)\b",
        // A process id: in the style of syslog, with a label, and as a shell reports a signal.
        r"\b\[\d+\]:|^\[\d{4,}\]|\b(?:p?pid|tid|process|goroutine|thread|transaction)[:=]? ?\d+",
        r": +\d+ (?:killed|aborted|terminated|segmentation fault)",
        &format!(r"(?::|\bport[ =]){EPHEMERAL_PORT}"),
        r"\bladdr=\([\w.:, ']*\)",
        r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}|\b0x[0-9a-f]{9,}|/tmp[\w.]{6,}",
    ];
    let (stable, volatile) = (STABLE.join("|"), volatile.join("|"));
    let pattern = format!(r"(?<stable>{stable})|(?<volatile>{volatile})|\b0x[0-9a-f]+|[a-z0-9]{{7,}}");
    Regex::new(&format!("(?i-u){pattern}")).expect("a valid pattern")
});

/// Returns an error line without its volatile parts. The result is its own fingerprint.
pub(super) fn of(line: &str) -> String {
    let replace = |part: &Captures<'_>| {
        let is_volatile = part.name("volatile").is_some() || part.name("stable").is_none() && is_id(&part[0]);
        if is_volatile { BLANK.to_owned() } else { part[0].to_owned() }
    };
    PARTS.replace_all(line, replace).into_owned()
}

/// Returns true for a long number, a hash, and a long mix of letters and digits.
fn is_id(word: &str) -> bool {
    let is_hash = word.len() >= 12 && word.bytes().all(|byte| byte.is_ascii_hexdigit());
    let runs = || word.as_bytes().chunk_by(|one, next| one.is_ascii_digit() == next.is_ascii_digit());
    let has_number = !word.starts_with("0x") && runs().any(|run| run.len() >= 7 && run[0].is_ascii_digit());
    has_number || is_hash || word.len() >= 14 && runs().count() >= 4
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Each pair has one cause, and no two pairs have the same.
    const PAIRS: &[[&str; 2]] = &[
        [
            "2027-01-04 03:00:01.101 UTC [57] FATAL: the database system is shutting down",
            "2027-01-05 13:10:02.9 UTC [41213] FATAL: the database system is shutting down",
        ],
        ["2027-01-04T03:00:01Z job[7]: reset", "2027-01-04T13:15:00.005Z job[41213]: reset"],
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
    ];

    /// Each line has a cause of its own.
    const DIFFERENT: &[&str] = &[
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
        "ModuleNotFoundError: No module named 'psycopg2'",
        "ModuleNotFoundError: No module named 'oauth2client'",
    ];

    #[test]
    fn two_occurrences_of_an_error_have_one_fingerprint() {
        for [one, other] in PAIRS {
            assert_eq!(of(one), of(other));
            assert_eq!(of(&of(one)), of(one), "a stored cause is compared in the same way");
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
