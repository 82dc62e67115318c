//! Hides the values of secrets in the output of a job. Each byte becomes `*`, so that offsets stay valid.

/// Shorter words and lines of a value are hidden only as a part of it.
const MIN_PIECE: usize = 8;

/// The texts to hide.
#[derive(Clone, Default)]
pub struct Mask {
    texts: Vec<Vec<u8>>,
    /// The end of a stream that may be the start of a text, and how many of its first bytes are hidden anyway.
    held: (Vec<u8>, usize),
}

impl Mask {
    /// Hides each value: as it is, as JSON writes it, and its long words, such as the token after `Bearer`.
    pub fn new<'a>(values: impl IntoIterator<Item = &'a str>) -> Self {
        let mut texts = Vec::new();
        for value in values.into_iter().map(str::trim).filter(|value| !value.is_empty()) {
            let quoted = serde_json::Value::from(value).to_string();
            let words = value.split_whitespace().filter(|word| word.len() >= MIN_PIECE);
            texts.extend(
                words.chain([value, &quoted[1..quoted.len() - 1]]).map(|text| text.as_bytes().to_vec()),
            );
        }
        texts.sort_unstable();
        texts.dedup();
        Self { texts, held: Default::default() }
    }

    /// Returns true if there is nothing to hide.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.texts.is_empty()
    }

    /// Returns a whole text without the values.
    #[must_use]
    pub fn text(&self, text: &str) -> String {
        String::from_utf8_lossy(&self.bytes(text.as_bytes())).into_owned()
    }

    /// Returns whole bytes without the values.
    #[must_use]
    pub fn bytes(&self, bytes: &[u8]) -> Vec<u8> {
        self.hide(bytes, bytes.len(), 0).0
    }

    /// Returns the next part of a stream without the values. Holds back an end that a value begins with.
    pub fn push(&mut self, chunk: &[u8]) -> Vec<u8> {
        let (mut bytes, hidden) = std::mem::take(&mut self.held);
        bytes.extend_from_slice(chunk);
        let first = bytes.len().saturating_sub(self.texts.iter().map(Vec::len).max().unwrap_or(0));
        let begins_text =
            |rest: &[u8]| self.texts.iter().any(|text| text.len() > rest.len() && text.starts_with(rest));
        let ready = (first..bytes.len()).find(|start| begins_text(&bytes[*start..])).unwrap_or(bytes.len());
        let (shown, hidden) = self.hide(&bytes, ready, hidden);
        self.held = (bytes.split_off(ready), hidden.saturating_sub(ready));
        shown
    }

    /// Returns what is held back, at the end of a stream.
    pub fn finish(&mut self) -> Vec<u8> {
        let (bytes, hidden) = std::mem::take(&mut self.held);
        self.hide(&bytes, bytes.len(), hidden).0
    }

    /// Returns the first `length` bytes without the values, and the end of the last value that begins in them.
    fn hide(&self, bytes: &[u8], length: usize, mut hidden_until: usize) -> (Vec<u8>, usize) {
        let mut shown = bytes[..length].to_vec();
        for (start, byte) in shown.iter_mut().enumerate() {
            let found = self.texts.iter().filter(|text| text[0] == *byte && bytes[start..].starts_with(text));
            hidden_until = found.map(|text| start + text.len()).fold(hidden_until, usize::max);
            if start < hidden_until {
                *byte = b'*';
            }
        }
        (shown, hidden_until)
    }
}

impl std::fmt::Debug for Mask {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "Mask({} texts)", self.texts.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_hidden_wherever_a_stream_is_cut() {
        let (mask, output) = (Mask::new(["abab", "bc", "xyz!"]), b"1 ababab abc xyz xyz! aba");
        assert_eq!(mask.bytes(output), b"1 ****** a** xyz **** aba");
        for first in 0..output.len() {
            for second in first..output.len() {
                let mut mask = mask.clone();
                let parts = [&output[..first], &output[first..second], &output[second..]];
                let shown = [parts.map(|part| mask.push(part)).concat(), mask.finish()].concat();
                assert_eq!(shown, mask.bytes(output), "cut at {first} and {second}");
            }
        }
    }

    #[test]
    fn long_words_and_the_json_form_are_hidden() {
        let mask = Mask::new(["Bearer 12345678", "a\"b"]);
        assert_eq!(mask.text(r#"Bearer x, 12345678, {"p":"a\"b"}"#), r#"Bearer x, ********, {"p":"****"}"#);
    }

    #[test]
    fn only_the_start_of_a_value_is_held_back() {
        let mut mask = Mask::new(["secret"]);
        assert_eq!(mask.push(b"one\n"), b"one\n");
        assert_eq!(mask.push(b"two sec"), b"two ");
    }
}
