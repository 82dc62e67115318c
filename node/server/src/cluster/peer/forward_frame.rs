//! Wire format for requests that a follower forwards to the leader, and for the responses.
//!
//! ```text
//! [version u8] [length of head, u32 big-endian] [head: JSON] [body: the rest]
//! ```
//! The head is JSON, so that later versions can add fields. Frames with an unknown version are rejected. Only nodes of
//! the cluster can send frames, so the leader trusts the user in the head.

use std::collections::BTreeMap;

use bytes::{BufMut, Bytes, BytesMut};
use campanile_core::machine::command::RequestOrigin;
use campanile_core::model::token::Access;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::FrameType;
use crate::cluster::handle::NotCommitted;

/// Version of the request and the response frame.
pub const VERSION: u8 = FrameType::Forward as u8;
/// Number of bytes before the head.
const PREFIX: usize = 5;

/// A request that is forwarded to the leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForwardedRequest {
    /// Method, path, headers and caller.
    pub head: RequestHead,
    pub body: Bytes,
}

/// The head of a forwarded request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestHead {
    /// `PUT`, `PATCH`, `POST` or `DELETE`.
    pub method: String,
    /// Path and query.
    pub uri: String,
    /// The headers with preconditions.
    pub headers: BTreeMap<String, String>,
    /// The name of the user.
    pub by: String,
    /// The scopes and namespaces of the user.
    pub access: Access,
    /// From where the request came. `None` for calls within the process.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<RequestOrigin>,
    /// The idempotency key.
    pub key: String,
    /// True if the client sent the key.
    pub is_client_key: bool,
    /// How long the forwarding node waits, in milliseconds.
    pub timeout_ms: u64,
}

/// The leader's response to a forwarded request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForwardedResponse {
    /// Status and headers.
    pub head: ResponseHead,
    pub body: Bytes,
}

/// The head of a forwarded response.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResponseHead {
    /// The HTTP status.
    pub status: u16,
    pub headers: BTreeMap<String, String>,
    /// Set if the leader could not commit the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undone: Option<ForwardFailure>,
}

/// A request that was not committed, or whose outcome is unknown.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForwardFailure {
    /// Whether the outcome is known.
    pub kind: FailureKind,
    /// The reason, as shown to users.
    pub why: String,
}

/// Whether the outcome of a failed request is known.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FailureKind {
    /// The request was not committed.
    NotSent,
    /// The request may have been committed.
    Unknown,
}

/// An error while decoding a frame.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The frame has another version.
    #[error("unsupported frame version {0}; this node supports version {VERSION}")]
    Version(u8),
    /// The frame is truncated or damaged.
    #[error("the frame is truncated or damaged")]
    Damaged,
}

impl ForwardFailure {
    /// Creates a failure for a request that was not committed.
    pub fn not_sent(why: &str) -> Self {
        Self { kind: FailureKind::NotSent, why: why.to_owned() }
    }

    /// Creates a failure for a request that may have been committed.
    pub fn unknown(why: &str) -> Self {
        Self { kind: FailureKind::Unknown, why: why.to_owned() }
    }
}

impl From<&NotCommitted> for ForwardFailure {
    fn from(error: &NotCommitted) -> Self {
        match error {
            NotCommitted::Unknown(why) => Self::unknown(why),
            NotCommitted::NotSent(why) | NotCommitted::Stopped(why) | NotCommitted::Closed(why) => {
                Self::not_sent(why)
            }
            NotCommitted::Busy | NotCommitted::TooLarge { .. } | NotCommitted::NeedsUpgrade(_) => {
                Self::not_sent(&error.to_string())
            }
        }
    }
}

impl ForwardedRequest {
    pub fn encode(&self) -> Bytes {
        encode(&self.head, &self.body)
    }

    /// Decodes a frame.
    pub fn decode(frame: &Bytes) -> Result<Self, FrameError> {
        decode(frame).map(|(head, body)| Self { head, body })
    }
}

impl ForwardedResponse {
    pub fn encode(&self) -> Bytes {
        encode(&self.head, &self.body)
    }

    /// Decodes a frame.
    pub fn decode(frame: &Bytes) -> Result<Self, FrameError> {
        decode(frame).map(|(head, body)| Self { head, body })
    }
}

/// Encodes a head and the bytes that follow it.
pub(crate) fn encode(head: &impl Serialize, body: &Bytes) -> Bytes {
    let head = serde_json::to_vec(head).expect("a head has only strings and numbers");
    let length = u32::try_from(head.len()).expect("a head is not larger than the head of an HTTP request");
    let mut frame = BytesMut::with_capacity(PREFIX + head.len() + body.len());
    frame.put_u8(VERSION);
    frame.put_u32(length);
    frame.put_slice(&head);
    frame.put_slice(body);
    frame.freeze()
}

/// Decodes a head, and returns it with the bytes that follow it.
pub(crate) fn decode<T: DeserializeOwned>(frame: &Bytes) -> Result<(T, Bytes), FrameError> {
    let (prefix, _) = frame.split_first_chunk::<PREFIX>().ok_or(FrameError::Damaged)?;
    if prefix[0] != VERSION {
        return Err(FrameError::Version(prefix[0]));
    }
    let length = u32::from_be_bytes([prefix[1], prefix[2], prefix[3], prefix[4]]) as usize;
    let end = PREFIX.checked_add(length).filter(|end| *end <= frame.len()).ok_or(FrameError::Damaged)?;
    let head = serde_json::from_slice(&frame[PREFIX..end]).map_err(|_| FrameError::Damaged)?;
    Ok((head, frame.slice(end..)))
}

#[cfg(test)]
mod tests {
    use campanile_core::model::token::Scope;
    use campanile_core::primitives::id::NodeId;

    use super::*;

    fn request() -> ForwardedRequest {
        ForwardedRequest {
            head: RequestHead {
                method: "PUT".into(),
                uri: "/v1/schedules/a/b".into(),
                headers: BTreeMap::from([("if-match".into(), "\"7\"".into())]),
                by: "ci".into(),
                access: Access {
                    scopes: vec![Scope::Write, Scope::Worker(Some("batch".into()))],
                    namespaces: vec!["a".into()],
                },
                origin: Some(RequestOrigin { address: "10.0.0.7".into(), node: NodeId(2) }),
                key: "k".into(),
                is_client_key: true,
                timeout_ms: 900,
            },
            body: Bytes::from_static(b"{}"),
        }
    }

    #[test]
    fn the_request_encoding_is_stable() {
        let head = r#"{"method":"PUT","uri":"/v1/schedules/a/b","headers":{"if-match":"\"7\""},"by":"ci","access":{"scopes":["Write",{"Worker":"batch"}],"namespaces":["a"]},"origin":{"address":"10.0.0.7","node":2},"key":"k","is_client_key":true,"timeout_ms":900}"#;
        let golden = [b"\x01\x00\x00\x00\xf0", head.as_bytes(), b"{}"].concat();
        assert_eq!(head.len(), 0xf0);
        assert_eq!(request().encode(), golden);
        assert_eq!(ForwardedRequest::decode(&Bytes::from(golden)), Ok(request()));
    }

    #[test]
    fn a_request_without_the_access_of_its_user_is_rejected() {
        let decode_without = |field: &str| {
            let mut head = serde_json::to_value(request().head).expect("a valid head");
            head.as_object_mut().and_then(|fields| fields.remove(field)).expect("the head has the field");
            ForwardedRequest::decode(&encode(&head, &Bytes::new())).map(|request| request.head.origin)
        };
        assert_eq!(decode_without("access"), Err(FrameError::Damaged));
        assert_eq!(decode_without("origin"), Ok(None), "calls within the process have no origin");
    }

    #[test]
    fn the_response_encoding_is_stable() {
        let response = ForwardedResponse {
            head: ResponseHead {
                status: 503,
                headers: BTreeMap::from([("content-type".into(), "application/problem+json".into())]),
                undone: Some(ForwardFailure::not_sent("no")),
            },
            body: Bytes::from_static(b"x"),
        };
        let head = r#"{"status":503,"headers":{"content-type":"application/problem+json"},"undone":{"kind":"not_sent","why":"no"}}"#;
        let golden = [b"\x01\x00\x00\x00\x6c", head.as_bytes(), b"x"].concat();
        assert_eq!(head.len(), 0x6c);
        assert_eq!(response.encode(), golden);
        assert_eq!(ForwardedResponse::decode(&Bytes::from(golden)), Ok(response));
    }

    #[test]
    fn truncated_frames_and_unknown_versions_are_rejected() {
        let frame = request().encode();
        for cut in 0..PREFIX + 0xf0 {
            assert_eq!(ForwardedRequest::decode(&frame.slice(..cut)), Err(FrameError::Damaged), "{cut}");
        }
        let mut newer = frame.to_vec();
        newer[0] = 2;
        assert_eq!(ForwardedRequest::decode(&newer.into()), Err(FrameError::Version(2)));
    }
}
