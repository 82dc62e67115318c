//! Reads a list page by page, with one page in memory.

use serde_json::Value;

use super::{ApiRequest, Client, Error};

/// Maximum number of items in one page.
const MAX_PAGE: u64 = 1000;

/// The pages of a list.
#[derive(Debug)]
pub struct Pages<'a> {
    client: &'a Client,
    call: ApiRequest,
    /// Number of items still to read; `None` reads all.
    left: Option<u64>,
    cursor: PageCursor,
}

#[derive(Debug, PartialEq, Eq)]
enum PageCursor {
    First,
    Next(String),
    Done,
}

impl Client {
    /// Returns the pages of the list at `call`, with at most `limit` items in total.
    #[must_use]
    pub fn pages(&self, call: ApiRequest, limit: Option<u64>) -> Pages<'_> {
        let cursor = if limit == Some(0) { PageCursor::Done } else { PageCursor::First };
        Pages { client: self, call, left: limit, cursor }
    }
}

impl Pages<'_> {
    /// Returns the next page, or `None` after the last one.
    ///
    /// # Errors
    /// See [`Client::send`]. Returns [`Error::InvalidConfig`] if the response is not a list or repeats a page token.
    pub async fn next(&mut self) -> Result<Option<Vec<Value>>, Error> {
        let size = self.left.unwrap_or(MAX_PAGE).min(MAX_PAGE);
        let call = match &self.cursor {
            PageCursor::Done => return Ok(None),
            PageCursor::First => self.call.clone().query("limit", &size),
            PageCursor::Next(token) => self.call.clone().query("limit", &size).query("page_token", token),
        };
        let mut body = self.client.send(&call).await?.body;
        let Some(Value::Array(mut items)) = body.get_mut("items").map(Value::take) else {
            return Err(Error::InvalidConfig("the node's response is not a list".into()));
        };
        items.truncate(size as usize);
        self.left = self.left.map(|left| left - items.len() as u64);
        self.cursor = self.after(&body, items.is_empty())?;
        Ok(Some(items))
    }

    fn after(&self, body: &Value, empty: bool) -> Result<PageCursor, Error> {
        match body.get("next_page_token").and_then(Value::as_str) {
            Some(next) if !next.is_empty() && self.left != Some(0) => {
                // A filter can make a page empty, but an empty page with the same token would repeat forever.
                if empty && self.cursor == PageCursor::Next(next.to_owned()) {
                    return Err(Error::InvalidConfig("the node's list repeats a page token".into()));
                }
                Ok(PageCursor::Next(next.to_owned()))
            }
            _ => Ok(PageCursor::Done),
        }
    }
}
