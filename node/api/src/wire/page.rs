//! Pages of a list, and the opaque token for the next page.
//!
//! A token contains the key of the last item, not an offset. Items that are added or removed between two requests
//! therefore never cause a repeated or missing item.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::problem::Problem;

/// The default number of items per page.
pub const DEFAULT_LIMIT: usize = 100;
/// The maximum number of items per page.
pub const MAX_LIMIT: usize = 1000;

/// A page of a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Page<T> {
    /// The items. A page with a filter can have fewer items than `limit` and still have a next page.
    pub items: Vec<T>,
    /// The token for the next page. Left out on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_page_token: Option<String>,
}

impl<T> Page<T> {
    /// Returns a page of at most `limit` items. The iterator is ordered by name.
    pub fn by_name(limit: usize, mut behind: impl Iterator<Item = T>, name: impl Fn(&T) -> &str) -> Self {
        let items: Vec<T> = behind.by_ref().take(limit).collect();
        let last = items.last().filter(|_| behind.next().is_some());
        let next_page_token = last.map(|last| encode_page_token(&[name(last)]));
        Self { items, next_page_token }
    }
}

/// Returns the name after which a page of [`Page::by_name`] starts.
///
/// # Errors
/// The same as [`decode_page_token`].
pub fn decode_name_token(page_token: Option<&str>) -> Result<Option<String>, Problem> {
    Ok(page_token.map(decode_page_token::<1>).transpose()?.map(|[name]| name))
}

/// Encodes the parts of a key as a token.
#[must_use]
pub fn encode_page_token(parts: &[&str]) -> String {
    URL_SAFE_NO_PAD.encode(parts.join("\n"))
}

/// Decodes the `N` parts of a key.
///
/// # Errors
/// `bad_request` if the text is not a token of this list.
pub fn decode_page_token<const N: usize>(token: &str) -> Result<[String; N], Problem> {
    let wrong = || Problem::bad_request("page_token is not valid for this list");
    let bytes = URL_SAFE_NO_PAD.decode(token).map_err(|_| wrong())?;
    let text = String::from_utf8(bytes).map_err(|_| wrong())?;
    let parts: Vec<String> = text.split('\n').map(str::to_owned).collect();
    parts.try_into().map_err(|_| wrong())
}

/// Returns the entity tag of a version. A response has it in `ETag`, and an item that only a page shows in `etag`.
#[must_use]
pub fn etag(version: u64) -> String {
    format!("\"{version}\"")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_tokens_are_decoded_and_invalid_ones_are_rejected() {
        assert_eq!(
            decode_page_token::<2>(&encode_page_token(&["a/b", "7"])),
            Ok(["a/b".to_owned(), "7".to_owned()])
        );
        for invalid in ["", "!!", &encode_page_token(&["one"]), &encode_page_token(&["1", "2", "3"])] {
            assert!(decode_page_token::<2>(invalid).is_err(), "{invalid}");
        }
    }
}
