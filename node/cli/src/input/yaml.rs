//! Reads YAML with limits that grow with its size, converts it to JSON values, and explains its errors.
//!
//! In a payload, numbers keep their digits, and what YAML leaves ambiguous is refused. The parser returns only its
//! interpretation of a scalar, so a payload is read with positions, and each scalar is looked up in the text.

use std::fmt;

use serde::de::{self, Deserialize, DeserializeOwned, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::{Number, Value};
use serde_saphyr::granit_parser::Parser;
use serde_saphyr::{Error, Location, NonFiniteFloatPolicy, Spanned, alias_limits, budget, options};

/// The maximum depth of lists and maps: that of a payload, inside of a schedule in a list.
const MAX_DEPTH: usize = 72;
/// The maximum number of values that aliases repeat: 30 for each of 100,000 schedules.
const MAX_REPEATED: usize = 3_000_000;

/// The prefix of the tags that YAML defines, such as `!!str`.
const STANDARD_TAGS: &str = "tag:yaml.org,2002:";

/// The error for a word such as `12e4567` or `.inf`.
pub(crate) const INFINITE: &str = "this is too large for a number; if it is a text, put it in quotes";

/// Why a text cannot be read, with the remedy.
#[derive(Debug)]
pub(crate) struct YamlError {
    pub(crate) location: Option<Location>,
    pub(crate) detail: String,
}

impl fmt::Display for YamlError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(location) = self.location {
            write!(out, "line {} column {}: ", location.line(), location.column())?;
        }
        out.write_str(&self.detail)
    }
}

/// Parses all documents of a text. The default limits of the library end at 1,024 documents.
pub(crate) fn parse_all<T: DeserializeOwned>(text: &str) -> Result<Vec<T>, YamlError> {
    // Without aliases, a text cannot have more of anything than it has bytes.
    let repeated = (1_000_000 + text.len()).min(MAX_REPEATED);
    let max_count = 3 * text.len() + repeated;
    let options = options! {
        budget: budget! {
            max_depth: MAX_DEPTH,
            max_documents: max_count,
            max_events: max_count,
            max_nodes: max_count,
            max_aliases: max_count,
            max_anchors: max_count,
            max_merge_keys: max_count,
            max_total_scalar_bytes: text.len() + (64 << 20),
            enforce_alias_anchor_ratio: false,
        },
        non_finite_float_policy: NonFiniteFloatPolicy::PassThrough,
        alias_limits: alias_limits! { max_total_replayed_events: repeated },
    };
    serde_saphyr::from_multiple_with_options(text, options).map_err(|error| match exceeded_limit(&error) {
        Some(detail) => YamlError { location: None, detail },
        None => YamlError { location: error.location(), detail: mistake(&error, text) },
    })
}

/// Returns which limit a text exceeds, in words. `None` for other errors.
fn exceeded_limit(error: &Error) -> Option<String> {
    let text = error.without_snippet().to_string();
    if text.contains("Depth") || text.contains("recursion limit") {
        return Some(format!("lists and maps are nested more than {MAX_DEPTH} deep; flatten them"));
    }
    (text.contains("budget breached") || text.contains("alias replay"))
        .then(|| "aliases repeat too many values; write the values out, or split the file".to_owned())
}

/// Returns what the author has most likely done wrong.
fn mistake(error: &Error, text: &str) -> String {
    if let Error::DuplicateMappingKey { key, .. } = error.without_snippet() {
        return format!("the key {:?} occurs twice; keep one of the two", key.as_deref().unwrap_or_default());
    }
    if error.without_snippet().to_string().contains(INFINITE) {
        return INFINITE.to_owned();
    }
    let number = error.location().and_then(|location| usize::try_from(location.line()).ok()?.checked_sub(1));
    let line = number.and_then(|number| text.lines().nth(number)).unwrap_or_default();
    let mut values = line.split(": ").skip(1).chain([line.trim_start_matches([' ', '-'])]);
    let sign =
        values.find_map(|value| value.trim_start().chars().next().filter(|first| "*@%`".contains(*first)));
    match sign {
        Some(sign) => format!("a text that begins with `{sign}` must be in quotes, as in \"*/5 * * * *\" or \"@daily\""),
        None if line.trim_start_matches(' ').starts_with('\t') => "a tab cannot indent YAML; use spaces".to_owned(),
        None => "this is not valid YAML; check the indentation and the closing quotes and brackets, and put a text with \
                 `: ` in quotes"
            .to_owned(),
    }
}

/// Parses all documents of a text.
pub(crate) fn parse_values(text: &str) -> Result<Vec<Value>, YamlError> {
    let documents = parse_all::<Parsed<false>>(text)?;
    check_tags(text)?;
    documents.into_iter().map(|Parsed(node)| node.into_value(text)).collect()
}

/// Refuses the tags of other tools, such as `!Ref`, and the `!` of a shell. The parser drops them, and keeps what follows.
fn check_tags(text: &str) -> Result<(), YamlError> {
    let events = text.contains('!').then(|| Parser::new_from_str(text).map_while(Result::ok));
    for (event, span) in events.into_iter().flatten() {
        if let Some(tag) = event.tag().map(ToString::to_string).filter(|tag| !tag.starts_with(STANDARD_TAGS))
        {
            let detail = format!(
                "`{tag}` in line {} is a YAML tag, which means nothing here; write the value itself, and put a text that begins \
                 with `!` in quotes",
                span.start.line()
            );
            return Err(YamlError { location: None, detail });
        }
    }
    Ok(())
}

enum Node {
    Scalar(Value),
    /// A scalar of a payload, and where it is written.
    Word(Box<(Value, Location)>),
    List(Vec<Node>),
    Map(Vec<(String, Node)>),
}

impl Node {
    fn into_value(self, text: &str) -> Result<Value, YamlError> {
        match self {
            Self::Scalar(value) => Ok(value),
            Self::Word(word) => exact(word.0, word.1, text),
            Self::List(items) => items.into_iter().map(|item| item.into_value(text)).collect(),
            Self::Map(fields) => {
                fields.into_iter().map(|(key, node)| Ok((key, node.into_value(text)?))).collect()
            }
        }
    }

    fn in_payload(spanned: Spanned<Parsed<true>>) -> Self {
        match spanned.value.0 {
            Self::Scalar(value) => Self::Word(Box::new((value, spanned.defined))),
            node => node,
        }
    }
}

/// Returns the value of a word in a payload.
fn exact(parsed: Value, location: Location, text: &str) -> Result<Value, YamlError> {
    let span = location.span();
    let range = span
        .byte_offset()
        .zip(span.byte_len())
        .map(|(start, length)| start as usize..(start + length) as usize);
    let Some(word) = range.and_then(|range| text.get(range)) else { return Ok(parsed) };
    let ambiguous = |what: &str, plain: &str| YamlError {
        location: Some(location),
        detail: format!(
            "`{word}` in the payload can be a text or {what}; write \"{word}\" in quotes, or {plain}"
        ),
    };
    let digits = word.trim_start_matches(['+', '-']).as_bytes();
    match (&parsed, word.trim_start_matches('+').parse::<Number>()) {
        (Value::Bool(flag), _) if !word.eq_ignore_ascii_case(&flag.to_string()) => {
            Err(ambiguous("a flag", &flag.to_string()))
        }
        (Value::Number(_), Ok(number)) => Ok(number.into()),
        (Value::Number(_), _) if word.contains('_') || matches!(digits, [b'0', b'0'..=b'9', ..]) => {
            Err(ambiguous("a number", "the number without leading zeros and `_`"))
        }
        // A float that is not finite has become null.
        (Value::Null, Ok(number)) => Ok(number.into()),
        (Value::Null, _) if word.contains('.') => Err(ambiguous("infinite", "a number of JSON")),
        _ => Ok(parsed),
    }
}

/// A node that is read inside or outside of a payload. Positions take time, so only payloads have them.
struct Parsed<const IN_PAYLOAD: bool>(Node);

impl<'de, const IN_PAYLOAD: bool> Deserialize<'de> for Parsed<IN_PAYLOAD> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Reader { in_payload: IN_PAYLOAD }).map(Self)
    }
}

struct Reader {
    in_payload: bool,
}

macro_rules! scalars {
    ($($visit:ident($type:ty),)*) => {
        $(fn $visit<E: de::Error>(self, value: $type) -> Result<Node, E> {
            Ok(Node::Scalar(value.into()))
        })*
    };
}

impl<'de> Visitor<'de> for Reader {
    type Value = Node;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a value")
    }

    scalars! {
        visit_bool(bool), visit_u64(u64), visit_i64(i64), visit_u128(u128), visit_i128(i128),
        visit_str(&str), visit_string(String),
    }

    fn visit_f64<E: de::Error>(self, number: f64) -> Result<Node, E> {
        (number.is_finite() || self.in_payload)
            .then(|| Node::Scalar(number.into()))
            .ok_or_else(|| E::custom(INFINITE))
    }

    fn visit_unit<E: de::Error>(self) -> Result<Node, E> {
        Ok(Node::Scalar(Value::Null))
    }

    fn visit_none<E: de::Error>(self) -> Result<Node, E> {
        self.visit_unit()
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Node, A::Error> {
        let mut next = || match self.in_payload {
            true => items.next_element().map(|item| item.map(Node::in_payload)),
            false => items.next_element().map(|item| item.map(|Parsed::<false>(node)| node)),
        };
        std::iter::from_fn(|| next().transpose()).collect::<Result<_, _>>().map(Node::List)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Node, A::Error> {
        let mut entries = Vec::new();
        while let Some(key) = fields.next_key::<String>()? {
            let node = match self.in_payload || key == "payload" {
                true => Node::in_payload(fields.next_value()?),
                false => fields.next_value::<Parsed<false>>()?.0,
            };
            entries.push((key, node));
        }
        Ok(Node::Map(entries))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn json(text: &str) -> String {
        parse_values(text).map_or_else(|error| error.to_string(), |values| values[0].to_string())
    }

    #[test]
    fn a_payload_keeps_its_digits_and_other_fields_keep_the_words_of_yaml() {
        let yaml = "ä: &n 0.10\npaused: yes\npayload: {a: [12345678901234567890123, *n, 0x10, +1, True, '007', \"NO\", ~]}";
        let expected = r#"{"ä":0.1,"paused":true,"payload":{"a":[12345678901234567890123,0.10,16,1,true,"007","NO",null]}}"#;
        assert_eq!(json(yaml), expected);
    }

    #[test]
    fn errors_name_the_place_and_the_remedy() {
        for (text, expected) in [
            (
                "payload:\n  country: NO",
                "line 2 column 12: `NO` in the payload can be a text or a flag; write \"NO\"",
            ),
            ("payload: .inf", "write \".inf\" in quotes"),
            ("labels: {commit: 12e4567}", "too large for a number"),
            ("payload: [01234]", "write \"01234\" in quotes"),
            ("a: &a {b: 1_000}\npayload: {<<: *a}", "write \"1_000\" in quotes"),
            (
                "specs:\n  - cron: */5 * * * *",
                "line 2 column 11: a text that begins with `*` must be in quotes",
            ),
            ("specs: [{cron: * * * * *}]", "begins with `*` must be in quotes"),
            ("cron: @daily", "begins with `@` must be in quotes"),
            ("specs: []\nspecs: []", "line 2 column 1: the key \"specs\" occurs twice"),
            ("a:\n\tb: c", "use spaces"),
            ("a: 1\nrun: ! test -e x", "`!` in line 2 is a YAML tag"),
            ("env: {A: !Ref a}", "`!Ref` in line 1 is a YAML tag"),
            ("a: !!str 1\nb: echo ! '!'", r#"{"a":"1","b":"echo ! '!'"}"#),
        ] {
            assert!(json(text).contains(expected), "{text}: {}", json(text));
        }
    }
}
