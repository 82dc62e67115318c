//! Reads the items of a list one by one, with one page in memory.

use std::sync::Arc;

use serde_json::value::RawValue;

use super::link::Link;
use crate::lease::read;
use crate::pages::PageCursor;
use crate::{ApiRequest, Error};
use campanile_api::page::{MAX_LIMIT, Page};

/// The items of a list. It requests a page when it needs one.
#[derive(Debug)]
#[non_exhaustive]
#[must_use]
pub struct Listing<T> {
    link: Arc<Link>,
    cursor: PageCursor,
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
        Self { link, cursor: PageCursor::new(call), page: first.into_iter(), parse }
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
            let Some(call) = self.cursor.request(MAX_LIMIT) else { return Ok(None) };
            let Page { items, next_page_token } = read(&self.link.send(call).await?)?;
            self.cursor.advance(next_page_token)?;
            self.page = items.into_iter();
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
