//! The binary format for lease commands between a node and the leader.
//!
//! ```text
//! request:  [0x57] [timeout in milliseconds, u32, big-endian] [frame of kind Work]
//! response: [0x57] [0: committed, 1: not committed, 2: unknown] [frame of kind Worked, or a text]
//! ```
//! The bodies use the format version of the cluster, so that nodes of different releases understand each other.

use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use campanile_core::machine::command::LeaseOps;
use campanile_core::model::reply::LeaseOpsResult;
use campanile_core::primitives::format::FormatVersion;
use campanile_raft::versioned;
use campanile_storage::Kind;

use super::FrameType;
use crate::cluster::handle::NotCommitted;

/// The first byte of a frame.
const FRAME_TYPE: u8 = FrameType::Lease as u8;

/// Encodes commands, with the time that the caller waits for the response.
pub(crate) fn encode_request(format_version: FormatVersion, work: &LeaseOps, within: Duration) -> Bytes {
    let body = versioned::encode(Kind::LeaseRequest, format_version, work).expect("a batch fits a frame");
    let mut frame = BytesMut::with_capacity(body.len() + 5);
    frame.put_u8(FRAME_TYPE);
    frame.put_u32(u32::try_from(within.as_millis()).unwrap_or(u32::MAX));
    frame.put_slice(&body);
    frame.freeze()
}

/// Decodes a request.
pub(crate) fn decode_request(frame: &[u8]) -> Result<(LeaseOps, Duration), String> {
    let Some((&[FRAME_TYPE, a, b, c, d], body)) = frame.split_first_chunk::<5>() else {
        return Err("the frame is incomplete or damaged".into());
    };
    let within = Duration::from_millis(u32::from_be_bytes([a, b, c, d]).into());
    let work = versioned::decode(Kind::LeaseRequest, body).map_err(|error| error.to_string())?;
    Ok((work, within))
}

/// Encodes a response.
pub(crate) fn encode_response(
    format_version: FormatVersion,
    response: &Result<LeaseOpsResult, NotCommitted>,
) -> Bytes {
    let mut frame = BytesMut::new();
    frame.put_u8(FRAME_TYPE);
    match response {
        Ok(result) => {
            let body = versioned::encode(Kind::LeaseResponse, format_version, result)
                .expect("a response fits a frame");
            frame.put_u8(0);
            frame.put_slice(&body);
        }
        Err(NotCommitted::Unknown(why)) => {
            frame.put_u8(2);
            frame.put_slice(why.as_bytes());
        }
        Err(error) => {
            frame.put_u8(1);
            frame.put_slice(error.to_string().as_bytes());
        }
    }
    frame.freeze()
}

/// Decodes a response. If that fails, the commands may have been committed.
pub(crate) fn decode_response(frame: &[u8]) -> Result<LeaseOpsResult, NotCommitted> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    match frame.split_first_chunk::<2>() {
        Some((&[FRAME_TYPE, 0], body)) => versioned::decode(Kind::LeaseResponse, body)
            .map_err(|error| NotCommitted::Unknown(error.to_string())),
        Some((&[FRAME_TYPE, 1], why)) => Err(NotCommitted::NotSent(text(why))),
        Some((&[FRAME_TYPE, _], why)) => Err(NotCommitted::Unknown(text(why))),
        _ => Err(NotCommitted::Unknown("unknown response format; the leader may run another version".into())),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use campanile_core::machine::command::ExtendLease;
    use campanile_core::model::firing::FiringId;
    use campanile_core::model::reply::LeaseError;
    use campanile_core::primitives::id::{AttemptNumber, RerunNumber, ScheduleUid};
    use campanile_core::primitives::time::{Span, Timestamp};

    use super::*;

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    #[test]
    fn the_request_encoding_is_stable_and_responses_are_decoded() {
        let firing =
            FiringId { uid: ScheduleUid(7), scheduled_at: Timestamp::from_millis(1), run: RerunNumber(0) };
        let extend = ExtendLease {
            firing,
            attempt: AttemptNumber(2),
            ttl: Span::from_secs(60),
            checkpoint: Default::default(),
            sequence: Default::default(),
            is_starting: Default::default(),
        };
        let work = LeaseOps { extends: vec![extend], ..LeaseOps::default() };
        let frame = encode_request(FormatVersion::OLDEST, &work, Duration::from_millis(900));
        assert_eq!(decode_request(&frame), Ok((work, Duration::from_millis(900))));
        assert_eq!(
            hex(&frame),
            "5700000384\
             09\
             0400\
             0000000000000000\
             0100000000000000\
             07000000000000000100000000000000000000000200000060ea000000000000\
             0000000000000000\
             0000000000000000"
        );
        let result = LeaseOpsResult { extended: vec![Err(LeaseError::NotLive)], ..LeaseOpsResult::default() };
        let response = encode_response(FormatVersion::OLDEST, &Ok(result.clone()));
        assert_eq!(decode_response(&response), Ok(result));
        assert_eq!(&response[..2], [FRAME_TYPE, 0]);
    }

    #[test]
    fn a_truncated_request_is_rejected_and_a_truncated_response_is_unknown() {
        let frame = encode_request(FormatVersion::OLDEST, &LeaseOps::default(), Duration::from_secs(1));
        for cut in 0..frame.len() {
            assert!(decode_request(&frame[..cut]).is_err(), "{cut}");
        }
        let response = encode_response(FormatVersion::OLDEST, &Ok(LeaseOpsResult::default()));
        for cut in 0..response.len() {
            assert!(matches!(decode_response(&response[..cut]), Err(NotCommitted::Unknown(_))), "{cut}");
        }
        for error in [NotCommitted::NotSent("a".into()), NotCommitted::Unknown("b".into())] {
            let read =
                decode_response(&encode_response(FormatVersion::OLDEST, &Err(error.clone()))).unwrap_err();
            assert_eq!(matches!(read, NotCommitted::Unknown(_)), matches!(error, NotCommitted::Unknown(_)));
        }
    }
}
