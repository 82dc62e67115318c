//! Reads the items of a list one by one, with one page in memory.

use std::sync::Arc;

use serde_json::value::RawValue;

use super::link::Link;
use crate::lease::read;
use crate::{ApiRequest, Error};
use campanile_api::page::{MAX_LIMIT, Page};

/// The items of a list. It requests a page when it needs one.
#[derive(Debug)]
#[non_exhaustive]
#[must_use]
pub struct Listing<T> {
    link: Arc<Link>,
    /// `None` after the last page.
    call: Option<ApiRequest>,
    token: Option<String>,
    page: std::vec::IntoIter<Box<RawValue>>,
    parse: fn(&str) -> Result<T, Error>,
}

impl<T> Listing<T> {
    /// Returns the listing of `first`, and then of the pages of `call`.
    pub(super) fn new(
        link: Arc<Link>,
        first: Vec<Box<RawValue>>,
        call: Option<ApiRequest>,
        parse: fn(&str) -> Result<T, Error>,
    ) -> Self {
        Self { link, call, token: None, page: first.into_iter(), parse }
    }

    /// Returns the next item, or `None` after the last one.
    ///
    /// # Errors
    /// Fails if a request fails, or an item cannot be read. Another call repeats the request, or skips the item.
    pub async fn next(&mut self) -> Result<Option<T>, Error> {
        loop {
            if let Some(item) = self.page.next() {
                return (self.parse)(item.get()).map(Some);
            }
            let Some(call) = self.call.clone() else { return Ok(None) };
            let call = call.query("limit", &MAX_LIMIT).query_if("page_token", self.token.as_ref());
            let Page { items, next_page_token } = read(&self.link.send(call).await?)?;
            if next_page_token.is_none() {
                self.call = None;
            } else if next_page_token == self.token {
                return Err(Error::InvalidConfig("the node's list repeats a page token".into()));
            }
            (self.page, self.token) = (items.into_iter(), next_page_token);
        }
    }

    /// Returns all remaining items.
    ///
    /// # Errors
    /// See [`Listing::next`].
    pub async fn all(mut self) -> Result<Vec<T>, Error> {
        let mut items = Vec::new();
        while let Some(item) = self.next().await? {
            items.push(item);
        }
        Ok(items)
    }
}
