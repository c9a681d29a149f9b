//! List responses for pages that the store has already sliced.

use serde::Serialize;

use crate::http::Response;
use crate::http::api::ask::Ask;
use crate::http::api::paged::{Page, Paged};
use crate::http::error::Error;

/// Responds with the items of a page and the total count.
pub(super) fn respond<T: Serialize>(ask: &Ask<'_>, page: Page, items: Vec<T>, total: u64) -> Result<Response, Error> {
    Paged { items, total, page }.respond(&ask.call.head.uri)
}
