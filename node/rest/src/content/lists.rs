//! List responses for pages that the store has already sliced.

use serde::Serialize;
use server::Response;

use crate::error::Error;
use crate::paged::{Page, Paged};
use crate::request::ApiRequest;

/// Responds with the items of a page and the total count.
pub(super) fn respond<T: Serialize>(
    req: &ApiRequest<'_>,
    page: Page,
    items: Vec<T>,
    total: u64,
) -> Result<Response, Error> {
    Paged { items, total, page }.respond(&req.call.head.uri)
}
