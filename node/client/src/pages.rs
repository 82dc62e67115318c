//! Reads a list page by page, with one page in memory.

use campanile_api::page::MAX_LIMIT;
use serde_json::Value;

use super::{ApiRequest, Client, Error};

/// The pages of a list.
#[derive(Debug)]
pub struct Pages<'a> {
    client: &'a Client,
    /// Number of items still to read.
    left: u64,
    cursor: PageCursor,
}

/// A position in a list.
#[derive(Debug)]
pub(crate) struct PageCursor {
    /// `None` after the last page.
    call: Option<ApiRequest>,
    token: Option<String>,
}

impl PageCursor {
    pub(crate) fn new(call: Option<ApiRequest>) -> Self {
        Self { call, token: None }
    }

    /// Returns the request for the next page, or `None` after the last one.
    pub(crate) fn request(&self, size: usize) -> Option<ApiRequest> {
        Some(self.call.clone()?.query("limit", &size).query_if("page_token", self.token.as_ref()))
    }

    /// Moves to the page of a `next_page_token`. Fails if the list would repeat forever.
    pub(crate) fn advance(&mut self, token: Option<String>) -> Result<(), Error> {
        if token.is_none() {
            self.call = None;
        } else if token == self.token {
            return Err(Error::InvalidConfig("the node's list repeats a page token".into()));
        }
        self.token = token;
        Ok(())
    }
}

impl Client {
    /// Returns the pages of the list at `call`, with at most `limit` items in total.
    #[must_use]
    pub fn pages(&self, call: ApiRequest, limit: Option<u64>) -> Pages<'_> {
        Pages { client: self, left: limit.unwrap_or(u64::MAX), cursor: PageCursor::new(Some(call)) }
    }
}

impl Pages<'_> {
    /// Returns the next page, or `None` after the last one.
    ///
    /// # Errors
    /// See [`Client::send`]. Returns [`Error::InvalidConfig`] if the response is not a list or repeats a page token.
    pub async fn next(&mut self) -> Result<Option<Vec<Value>>, Error> {
        if self.left == 0 {
            return Ok(None);
        }
        let size = self.left.min(MAX_LIMIT as u64) as usize;
        let Some(call) = self.cursor.request(size) else { return Ok(None) };
        let mut body = self.client.send(&call).await?.body;
        let Some(Value::Array(mut items)) = body.get_mut("items").map(Value::take) else {
            return Err(Error::InvalidConfig("the node's response is not a list".into()));
        };
        items.truncate(size);
        self.left -= items.len() as u64;
        self.cursor.advance(body["next_page_token"].as_str().map(str::to_owned))?;
        Ok(Some(items))
    }
}
