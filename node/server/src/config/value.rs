//! Values that are written as text: addresses, durations and sizes. Each error says what to write.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer, Serialize};
use toml::Value;

/// An address to listen on: `host:port`, where the host is an IP address or a name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct ListenAddress {
    host: String,
    port: u16,
}

impl ListenAddress {
    /// Returns the host, without brackets.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// Returns the port. With 0, the system chooses one.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns true if only this machine can connect. Returns false for names other than `localhost`, which can mean
    /// anything.
    pub fn is_loopback(&self) -> bool {
        self.host == "localhost" || self.ip().is_some_and(|ip| ip.is_loopback())
    }

    /// Returns true if it means all addresses of the machine. Other nodes cannot connect to such an address.
    pub fn is_wildcard(&self) -> bool {
        self.ip().is_some_and(|ip| ip.is_unspecified())
    }

    fn ip(&self) -> Option<IpAddr> {
        self.host.parse().ok()
    }
}

impl FromStr for ListenAddress {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        host_port(text).map(|(host, port)| Self { host, port }).ok_or_else(|| {
            format!(
                "{text:?} is not an address; write host:port, such as \"127.0.0.1:7700\" or \"[::1]:7700\""
            )
        })
    }
}

impl TryFrom<String> for ListenAddress {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<ListenAddress> for String {
    fn from(listen: ListenAddress) -> Self {
        listen.to_string()
    }
}

impl fmt::Display for ListenAddress {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(out, "[{}]:{}", self.host, self.port)
        } else {
            write!(out, "{}:{}", self.host, self.port)
        }
    }
}

/// Checks an address that other nodes connect to: `host:port`, with a port other than 0.
pub(super) fn check_address(text: &str) -> Result<(), String> {
    match text.parse::<ListenAddress>()?.port {
        0 => Err(format!("{text:?} has port 0; write the port that other nodes connect to")),
        _ => Ok(()),
    }
}

/// Checks the URL of a node: scheme, host and port only.
pub(super) fn check_url(text: &str) -> Result<(), String> {
    let host = text.strip_prefix("http://").or_else(|| text.strip_prefix("https://")).unwrap_or_default();
    let is_plain = !host.is_empty() && !host.contains(['/', '?', '#', '@', ' ']);
    if is_plain && (host_port(host).is_some() || !host.contains(':')) {
        return Ok(());
    }
    Err(format!("{text:?} is not the URL of a node; write it like \"http://node1.example:7700\""))
}

fn host_port(text: &str) -> Option<(String, u16)> {
    let (host, port) = text.rsplit_once(':')?;
    let bracketed = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    let host = match bracketed {
        Some(v6) => v6.parse::<std::net::Ipv6Addr>().ok()?.to_string(),
        None if host.is_empty() || !host.bytes().all(is_host_byte) => return None,
        None => host.to_owned(),
    };
    Some((host, port.parse().ok()?))
}

fn is_host_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_')
}

/// Reads an empty text as `None`.
pub(super) fn optional<'de, D: Deserializer<'de>, T: DeserializeOwned>(
    from: D,
) -> Result<Option<T>, D::Error> {
    match Value::deserialize(from)? {
        Value::String(text) if text.is_empty() => Ok(None),
        value => T::deserialize(value).map(Some).map_err(|error| Error::custom(error.message())),
    }
}

/// A duration such as `"1m30s"`.
pub(super) mod duration {
    use campanile_core::primitives::time::Span;
    use serde::{Deserialize, Deserializer, Serializer, de::Error};
    use toml::Value;

    pub(in super::super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Span, D::Error> {
        let value = Value::deserialize(from)?;
        value.as_str().and_then(|text| text.parse().ok()).ok_or_else(|| {
            Error::custom(format!("{value} is not a duration; write it like \"50ms\", \"30s\" or \"1m30s\""))
        })
    }

    pub(in super::super) fn serialize<S: Serializer>(span: &Span, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(span)
    }
}

/// A number of bytes, or a text with a unit such as `"64MiB"`.
pub(super) mod size {
    use serde::{Deserialize, Deserializer, Serializer, de::Error};
    use toml::Value;

    const UNITS: [(&str, u64); 4] = [("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10), ("B", 1)];

    pub(in super::super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
        let value = Value::deserialize(from)?;
        let bytes = match &value {
            Value::Integer(bytes) => u64::try_from(*bytes).ok(),
            Value::String(text) => {
                let unit = UNITS.into_iter().find_map(|(name, unit)| Some((text.strip_suffix(name)?, unit)));
                let (digits, unit) = unit.unwrap_or((text, 1));
                digits.trim_end().parse::<u64>().ok().and_then(|number| number.checked_mul(unit))
            }
            _ => None,
        };
        bytes.ok_or_else(|| {
            Error::custom(format!("{value} is not a size; write it like \"64MiB\" (B, KiB, MiB, GiB)"))
        })
    }

    pub(in super::super) fn serialize<S: Serializer>(bytes: &u64, to: S) -> Result<S::Ok, S::Error> {
        let (name, unit) =
            UNITS.into_iter().find(|(_, unit)| bytes.is_multiple_of(*unit)).expect("1 divides all");
        to.collect_str(&format_args!("{}{name}", bytes / unit))
    }
}
