//! Why a recipient has not accepted a message.

/// Why a recipient has not accepted a message, and whether to send it again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SendError {
    pub(crate) why: String,
    /// True if the recipient will never accept this message.
    pub(crate) is_permanent: bool,
    /// The header `Retry-After` of the response.
    pub(crate) retry_after: Option<String>,
}

impl From<String> for SendError {
    /// Returns a temporary error.
    fn from(why: String) -> Self {
        Self { why, is_permanent: false, retry_after: None }
    }
}
