//! Tests that no form of a secret stays readable, however the writes are split.

use proptest::prelude::*;
use url::form_urlencoded::byte_serialize;

use super::*;

/// Returns the ways in which programs print a value.
fn printed(value: &str) -> Vec<String> {
    let each = |escape: &dyn Fn(char) -> Option<String>| -> String {
        value.chars().map(|char| escape(char).unwrap_or_else(|| char.to_string())).collect()
    };
    let bytes = |char: char, escape: &dyn Fn(u8) -> String| char.to_string().bytes().map(escape).collect();
    let units = |char: char, escape: &dyn Fn(&u16) -> String| {
        char.encode_utf16(&mut [0; 2]).iter().map(escape).collect()
    };
    let json = serde_json::Value::from(value).to_string();
    let json = &json[1..json.len() - 1];
    vec![
        value.to_owned(),
        value.split_whitespace().collect::<Vec<_>>().join(" "),
        json.to_owned(),
        json.replace('/', "\\/"),
        each(&|char| (!char.is_ascii_alphanumeric()).then(|| units(char, &|unit| format!("\\u{unit:04x}")))),
        each(&|char| (!char.is_ascii()).then(|| units(char, &|unit| format!("\\u{unit:04X}")))),
        each(&|char| (!char.is_ascii()).then(|| bytes(char, &|byte| format!("\\x{byte:02x}")))),
        each(&|char| char.is_ascii_punctuation().then(|| format!("\\{char}"))),
        each(&|char| (!char.is_ascii_alphanumeric()).then(|| bytes(char, &|byte| format!("%{byte:02x}")))),
        each(&|char| Some(bytes(char, &|byte| format!("%{byte:02X}")))),
        byte_serialize(value.as_bytes()).collect(),
    ]
}

/// Returns what a stream shows that is written in pieces of these lengths.
fn in_pieces(mut mask: Mask, mut output: &[u8], lengths: &[usize]) -> Vec<u8> {
    let mut shown = Vec::new();
    for length in lengths.iter().cycle() {
        let Some(piece) = output.split_off(..output.len().min(*length)).filter(|piece| !piece.is_empty())
        else {
            break;
        };
        shown.extend(mask.push(piece));
    }
    [shown, mask.finish()].concat()
}

/// A pattern for one character of a secret: visible ASCII, or a character of two to four bytes in UTF-8.
const WORD: &str = "[!-~üß€😀]";

proptest! {
    #[test]
    fn no_form_of_a_value_is_readable_wherever_the_writes_end(
        lines in prop::collection::vec(
            prop::string::string_regex(&format!("{WORD}{{2,9}}( ?{WORD}){{2,12}}")).expect("a pattern"),
            1..4,
        ),
        line_end in "\r?\n",
        lengths in prop::collection::vec(1..20_usize, 1..5),
    ) {
        let value = lines.join(&line_end);
        let mask = Mask::new([&*value]);
        // A job may print only a part of a secret, so each line and a long suffix must be hidden on their own.
        let pieces = lines.iter().map(String::as_str).chain(value.get(1..).filter(|rest| rest.len() > 12));
        for form in pieces.chain([&*value]).flat_map(printed) {
            let output = format!("é «{form}» é");
            let shown = in_pieces(mask.clone(), output.as_bytes(), &lengths);
            prop_assert_eq!(String::from_utf8_lossy(&shown), format!("é «{}» é", "*".repeat(form.len())), "{}", form);
        }
    }

    #[test]
    fn the_search_visits_each_offset_where_a_part_begins(
        value in r"[ab%\\25]{4,14}",
        before in r"[ab%\\25]{0,20}",
        escaped in 0..14_usize,
        end in 0..60_usize,
    ) {
        let escape = |(at, char): (usize, char)| if at == escaped { format!("%{:02x}", char as u8) } else { char.into() };
        let text = format!("{before}{value}{before}{}", value.chars().enumerate().map(escape).collect::<String>());
        let (parts, text) = (Parts::new([&*value]), &text.as_bytes()[..end.min(text.len())]);
        let mut visited = Vec::new();
        parts.for_each_candidate(text, &mut |start| visited.push(start));
        for start in (0..text.len()).filter(|start| parts.at_start_of(&text[*start..]).length > 0) {
            prop_assert!(visited.contains(&start), "{}", start);
        }
    }

    #[test]
    fn a_stream_shows_the_same_as_the_whole_output(
        value in r"[ab%\\25u ]{4,14}",
        output in r"[ab%\\25u0 \x00]{0,60}",
        at in 0..60_usize,
        lengths in prop::collection::vec(1..9_usize, 1..5),
    ) {
        let (mask, (before, after)) = (Mask::new([&*value]), output.split_at(at.min(output.len())));
        let output = format!("{before}{value}{after}");
        prop_assert_eq!(in_pieces(mask.clone(), output.as_bytes(), &lengths), mask.text(&output).into_bytes());
    }
}

#[test]
fn lines_passwords_and_longer_pieces_are_hidden() {
    let url = "postgres://app:green-meadow-4711@db.example/shop";
    for (value, output, shown) in [
        ("grüne-wiese-4711", r#"{"p": "gr\u00fcne-wiese-4711"}"#, r#"{"p": "*********************"}"#),
        (
            url,
            "postgres://app:green-meadow-4711@db.example/old",
            "********************************************old",
        ),
        (url, "wrong password green-meadow-4711.", "wrong password *****************."),
        ("redis://:hunter2@cache", "AUTH hunter2", "AUTH *******"),
        ("amqp://app:p%40ss@mq", "p@ss or p%40ss", "**** or ******"),
        ("alpha\nbravo two\ncharlie\n", "alpha bravo two charlie", "***********************"),
        ("alpha\r\nbravo two\r\ncharlie", "charlie, alpha, two", "*******, *****, two"),
        (r#"{"key": "first\nnext"}"#, "next\"}\nfirst\nnext", "******\n**********"),
        ("Bearer 12345678", "Bearer x, 12345678", "Bearer x, ********"),
        ("first line\nsecond line", "1\nsecond line\nfirst line\n2", "1\n***********\n**********\n2"),
        ("4711", "pin 4711", "pin ****"),
        ("abcdefgü", "abcdefgö", "abcdefgö"),
    ] {
        assert_eq!(Mask::new([value]).text(output), shown, "{value:?}");
    }
}

#[test]
fn short_values_brackets_and_indentation_are_not_hidden() {
    let output = "copied 10 of 121 files: yes\n{\n            \"a\": 1\n}\n";
    assert_eq!(Mask::new(["1", " yes\n", "{\n            \"password\": true\n}"]).text(output), output);
    assert!(too_short("1").is_some() && too_short(" yes\n").is_some() && too_short("4711").is_none());
}

#[test]
fn the_texts_of_the_worker_stay_as_they_are() {
    let mask =
        Mask::new(["code", "1234", "exec:\n  command: stopped after", "postgres://u:p@h", "left out]"]);
    for own in [
        "exit code 1",
        "stopped after 1234ms, its timeout",
        "the worker was stopped before the command ended; 2 of its processes could not be stopped: end them on the \
         machine of the worker",
    ] {
        assert_eq!(mask.error(own), own);
    }
    assert_eq!(mask.error("exit code 1; pin 1234"), "exit **** 1; pin ****");
    assert_eq!(mask.error("exit code 1 1234"), "exit **** 1 ****");
    let output =
        |job: &str| format!("[1,234 bytes left out]\n{job}\n[whole output: /logs/postgres/1]\n").into_bytes();
    assert_eq!(mask.output(&output("postgres 1234")), output("******** ****"));
    assert_eq!(mask.output(b"[code bytes left out]\n"), b"[**** bytes *********\n");
}

#[test]
fn only_the_start_of_a_value_is_held_back() {
    let mut mask = Mask::new(["secret"]);
    assert_eq!(mask.push(b"one\n"), b"one\n");
    assert_eq!(mask.push(b"two sec"), b"two ");
    assert_eq!(mask.push(b"ret"), b"******");
}
