//! Parser for server-sent events. The input can be split at any byte.
//!
//! Supports what nodes and proxies write: fields, comments and both line endings. Ignores `retry`.

use std::collections::VecDeque;

/// Maximum size of an event: 16 MiB, more than any ledger row.
const MAX_EVENT_BYTES: usize = 16 * 1024 * 1024;

/// A server-sent event.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Message {
    /// Value of the `id` field, if the event has one.
    pub(super) id: Option<String>,
    /// Value of the `event` field. The default is `message`.
    pub(super) kind: String,
    /// Value of the `data` fields, joined by line breaks.
    pub(super) data: String,
}

/// State of the parser between two chunks of input.
#[derive(Debug, Default)]
pub(super) struct Parser {
    line: Vec<u8>,
    id: Option<String>,
    kind: Option<String>,
    data: Option<String>,
}

impl Parser {
    /// Parses the next chunk of input and appends the events that it completes.
    ///
    /// Fails if an event is larger than 16 MiB.
    pub(super) fn feed(
        &mut self,
        chunk: &[u8],
        messages: &mut VecDeque<Message>,
    ) -> Result<(), &'static str> {
        for part in chunk.split_inclusive(|byte| *byte == b'\n') {
            self.line.extend_from_slice(part);
            if self.line.len() + self.data.as_ref().map_or(0, String::len) > MAX_EVENT_BYTES {
                return Err("an event is too long");
            }
            if self.line.ends_with(b"\n") {
                let line = std::mem::take(&mut self.line);
                messages.extend(self.line_ended(&line));
            }
        }
        Ok(())
    }

    fn line_ended(&mut self, line: &[u8]) -> Option<Message> {
        let line = String::from_utf8_lossy(line);
        let line = line.trim_end_matches(['\n', '\r']);
        if line.is_empty() {
            let (id, kind, data) = (self.id.take(), self.kind.take(), self.data.take()?);
            return Some(Message { id, kind: kind.unwrap_or_else(|| "message".into()), data });
        }
        let (field, value) = line.split_once(':').unwrap_or((line, ""));
        let value = value.strip_prefix(' ').unwrap_or(value);
        match field {
            "id" => self.id = Some(value.to_owned()),
            "event" => self.kind = Some(value.to_owned()),
            "data" => match &mut self.data {
                Some(data) => {
                    data.push('\n');
                    data.push_str(value);
                }
                none => *none = Some(value.to_owned()),
            },
            // Comments have an empty field name. Unknown fields are ignored.
            _ => {}
        }
        None
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const TEXT: &str = "retry: 1000\n\n: hello\n\nid: 7.0\nevent: row\ndata: {\"a\":\"ü\"}\n\nevent:behind\r\ndata:1\r\ndata: 2\r\n\r\nid: 8.0\n\n";

    fn read_in_chunks_of(length: usize) -> Vec<Message> {
        let (mut parser, mut messages) = (Parser::default(), VecDeque::new());
        for chunk in TEXT.as_bytes().chunks(length) {
            parser.feed(chunk, &mut messages).unwrap();
        }
        messages.into()
    }

    #[test]
    fn events_do_not_depend_on_how_the_input_is_split() {
        let messages_at_once = read_in_chunks_of(usize::MAX);
        let message = |id: Option<&str>, kind: &str, data: &str| Message {
            id: id.map(str::to_owned),
            kind: kind.to_owned(),
            data: data.to_owned(),
        };
        let expected = [message(Some("7.0"), "row", "{\"a\":\"ü\"}"), message(None, "behind", "1\n2")];
        assert_eq!(messages_at_once, expected);
        for length in 1..TEXT.len() {
            assert_eq!(read_in_chunks_of(length), messages_at_once, "in chunks of {length} bytes");
        }
    }

    #[test]
    fn events_above_the_maximum_size_are_rejected() {
        let (mut parser, mut messages) = (Parser::default(), VecDeque::new());
        let chunk = vec![b'x'; MAX_EVENT_BYTES];
        assert!(parser.feed(&chunk, &mut messages).is_ok());
        assert!(parser.feed(b"x", &mut messages).is_err());
    }
}
