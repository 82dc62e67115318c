//! The id of a lease: `lse_`, the 32 characters of the firing's id, `_`, and the number of the attempt.
//!
//! Workers send it back unchanged. The id alone grants nothing: the state machine checks whether the attempt is still
//! active.

use std::fmt;
use std::str::FromStr;

use campanile_core::model::firing::FiringId;
use campanile_core::primitives::id::AttemptNumber;

/// Identifies one attempt of a firing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct LeaseId {
    /// The firing.
    pub firing: FiringId,
    /// The number of the attempt, starting at 1.
    pub attempt: AttemptNumber,
}

/// The text is not a lease id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ParseLeaseIdError;

impl fmt::Display for LeaseId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let firing = self.firing.to_string();
        write!(out, "lse_{}_{}", firing.trim_start_matches("frg_"), self.attempt)
    }
}

impl FromStr for LeaseId {
    type Err = ParseLeaseIdError;

    fn from_str(text: &str) -> Result<Self, ParseLeaseIdError> {
        let rest = text.strip_prefix("lse_").ok_or(ParseLeaseIdError)?;
        let (digits, number) = rest.split_once('_').ok_or(ParseLeaseIdError)?;
        let firing = ["frg_", digits].concat().parse().map_err(|_| ParseLeaseIdError)?;
        // Reject 0, and other spellings of a number, such as `+1` and `01`: each attempt has exactly one id.
        let attempt = number.parse().ok().filter(|_| !number.starts_with(['0', '+']));
        Ok(Self { firing, attempt: AttemptNumber(attempt.ok_or(ParseLeaseIdError)?) })
    }
}

#[cfg(test)]
mod tests {
    use campanile_core::primitives::id::{RerunNumber, ScheduleUid};
    use campanile_core::primitives::time::Timestamp;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_lease_is_read_back_from_its_text(uid: u64, scheduled_at: i64, run: u32, attempt in 1u32..) {
            let firing = FiringId { uid: ScheduleUid(uid), scheduled_at: Timestamp::from_millis(scheduled_at), run: RerunNumber(run) };
            let lease = LeaseId { firing, attempt: AttemptNumber(attempt) };
            prop_assert_eq!(lease.to_string().parse(), Ok(lease));
        }
    }

    #[test]
    fn invalid_lease_ids_are_rejected() {
        let zeros = "0".repeat(32);
        let good = format!("lse_{zeros}_1");
        assert!(good.parse::<LeaseId>().is_ok());
        for bad in [
            String::new(),
            "lse_".into(),
            "lse_1".into(),
            format!("frg_{zeros}_1"),
            format!("lse_{zeros}"),
            format!("lse_{zeros}_"),
            format!("lse_{zeros}_0"),
            format!("lse_{zeros}_01"),
            format!("lse_{zeros}_+1"),
            format!("lse_{zeros}_1_1"),
            format!("lse_{zeros}_4294967296"),
            format!("lse_frg_{zeros}_1"),
            format!("lse_{zeros}0_1"),
            format!("{good} "),
        ] {
            assert_eq!(bad.parse::<LeaseId>(), Err(ParseLeaseIdError), "{bad}");
        }
    }
}
