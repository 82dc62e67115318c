//! Reads the escapes of URLs (`%C3`), of JSON (`\u00fc`, `\n`), of programming languages (`\xc3`) and of shells (`\$`).

/// The longest escape: a pair of surrogates.
const MAX_LENGTH: usize = 12;

/// An escape and its meaning.
pub(super) struct Escape {
    /// The length of the escape itself.
    pub(super) length: usize,
    bytes: [u8; 4],
    count: usize,
}

/// Why a text does not begin with an escape.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum NoEscape {
    Other,
    /// More bytes could complete one.
    Incomplete,
}

impl Escape {
    /// Reads the escape at the start of a text.
    pub(super) fn read(text: &[u8]) -> Result<Self, NoEscape> {
        let byte = |length, byte| Self { length, bytes: [byte, 0, 0, 0], count: 1 };
        match text {
            [b'%', rest @ ..] => Ok(byte(3, hex(rest, 2)? as u8)),
            [b'\\', b'x', rest @ ..] => Ok(byte(4, hex(rest, 2)? as u8)),
            [b'\\', b'u', rest @ ..] => Self::unicode(rest),
            [b'\\', b'n', ..] => Ok(byte(2, b'\n')),
            [b'\\', b'r', ..] => Ok(byte(2, b'\r')),
            [b'\\', b't', ..] => Ok(byte(2, b'\t')),
            [b'\\', b'b', ..] => Ok(byte(2, 0x08)),
            [b'\\', b'f', ..] => Ok(byte(2, 0x0c)),
            [b'\\', sign, ..] if sign.is_ascii_punctuation() || *sign == b' ' => Ok(byte(2, *sign)),
            [b'\\'] => Err(NoEscape::Incomplete),
            _ => Err(NoEscape::Other),
        }
    }

    /// Returns the bytes that it stands for.
    pub(super) fn meaning(&self) -> &[u8] {
        &self.bytes[..self.count]
    }

    /// Reads what follows `\u`.
    fn unicode(digits: &[u8]) -> Result<Self, NoEscape> {
        let first = hex(digits, 4)?;
        let (length, second) = match &digits[4..] {
            _ if !(0xd800..0xdc00).contains(&first) => (6, 0),
            [b'\\', b'u', rest @ ..] => (MAX_LENGTH, hex(rest, 4)?),
            [] | [b'\\'] => return Err(NoEscape::Incomplete),
            _ => return Err(NoEscape::Other),
        };
        let char = char::decode_utf16([first, second]).next().and_then(Result::ok).ok_or(NoEscape::Other)?;
        let mut bytes = [0; 4];
        let count = char.encode_utf8(&mut bytes).len();
        Ok(Self { length, bytes, count })
    }
}

/// Returns true if an escape can begin with this byte.
pub(super) const fn is_start(byte: u8) -> bool {
    matches!(byte, b'\\' | b'%')
}

/// Returns each offset where an escape can begin.
pub(super) fn starts(text: &[u8]) -> impl Iterator<Item = usize> {
    memchr::memchr2_iter(b'\\', b'%', text)
}

/// Replaces all escapes of a text by their meaning. Returns `None` if the result is no text.
pub(super) fn unescape(text: &str) -> Option<String> {
    let (mut rest, mut plain) = (text.as_bytes(), Vec::new());
    while !rest.is_empty() {
        let escape = Escape::read(rest).ok();
        plain.extend(escape.as_ref().map_or(&rest[..1], Escape::meaning));
        rest = &rest[escape.map_or(1, |escape| escape.length)..];
    }
    String::from_utf8(plain).ok()
}

fn hex(text: &[u8], digits: usize) -> Result<u16, NoEscape> {
    (0..digits).try_fold(0, |number, index| {
        let digit = char::from(*text.get(index).ok_or(NoEscape::Incomplete)?).to_digit(16);
        Ok(number << 4 | digit.ok_or(NoEscape::Other)? as u16)
    })
}
