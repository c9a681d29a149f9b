//! Pages of a list, counted from 1, with the total count and links to the previous and next pages.

use std::cmp::Ordering;

use http::header::{CONTENT_TYPE, LINK};
use http::{HeaderName, HeaderValue, Uri};
use registry::ArtifactError;
use serde::Serialize;
use server::Response;
use server::body::Body;
use server::query::{self, Query};

use crate::error;
use crate::error::Error;
use crate::q::{MAX_PAGE_SIZE, PAGE_SIZE};

const X_TOTAL_COUNT: HeaderName = HeaderName::from_static("x-total-count");

/// The most items up to the end of a page that is selected from batches.
const MAX_SELECTED: usize = 50_000;

/// The number and size of a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Page {
    /// The page number, from 1.
    pub(crate) number: u64,
    /// The page size, at most [`MAX_PAGE_SIZE`].
    pub(crate) size: u64,
}

impl Default for Page {
    fn default() -> Self {
        Self { number: 1, size: PAGE_SIZE }
    }
}

impl Page {
    /// Parses `page` and `page_size`. A page below 1 means the first; a size of 0 or -1 means the maximum.
    ///
    /// # Errors
    /// 422 for a value that is not a number, and for a size above the maximum.
    pub(crate) fn read(query: &Query<'_>) -> Result<Self, Error> {
        let number = number(query, "page")?.unwrap_or(1);
        let size = number_of_items(number_or_default(query)?)?;
        Ok(Self { number: u64::try_from(number).unwrap_or(1).max(1), size })
    }

    /// The number and the size, as services take them.
    pub(crate) fn parts(self) -> (u64, usize) {
        (self.number, usize::try_from(self.size).unwrap_or(usize::MAX))
    }

    /// Number of items before this page.
    pub(crate) const fn before(self) -> u64 {
        (self.number - 1).saturating_mul(self.size)
    }

    /// Takes the page from an ordered list. Visits each item once and keeps only the page.
    pub(crate) fn of<T>(self, items: impl IntoIterator<Item = T>) -> Paged<T> {
        let mut paged = Paged { items: Vec::new(), total: 0, page: self };
        for item in items {
            if paged.total >= self.before() && (paged.items.len() as u64) < self.size {
                paged.items.push(item);
            }
            paged.total += 1;
        }
        paged
    }

    /// Takes the page from a list in another order. Sorts no more items than it returns; equal items keep their order.
    pub(crate) fn sorted<T>(
        self,
        items: impl IntoIterator<Item = T>,
        mut compare: impl FnMut(&T, &T) -> Ordering,
    ) -> Paged<T> {
        let all = Vec::from_iter(items);
        let positions = self.positions(all.len(), &mut |a, b| compare(&all[a], &all[b]));
        let (total, mut all) = (all.len() as u64, Vec::from_iter(all.into_iter().map(Some)));
        Paged { items: positions.into_iter().filter_map(|at| all[at].take()).collect(), total, page: self }
    }

    /// The positions of this page's items, in their order. Not generic, so all lists share one sort.
    fn positions(self, count: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<usize> {
        let (mut all, mut by) = (Vec::from_iter(0..count), |a: &usize, b: &usize| compare(*a, *b).then(a.cmp(b)));
        let start = usize::try_from(self.before()).unwrap_or(usize::MAX).min(all.len());
        let size = usize::try_from(self.size).unwrap_or(usize::MAX);
        if start > 0 && start < all.len() {
            all.select_nth_unstable_by(start, &mut by);
        }
        let mut rest = all.split_off(start);
        if size > 0 && size < rest.len() {
            rest.select_nth_unstable_by(size, &mut by);
        }
        rest.truncate(size);
        rest.sort_unstable_by(&mut by);
        rest
    }
}

/// Selects a page from items that arrive in batches. It drops those that are known to come after the page.
pub(crate) struct PageSelection<T, C> {
    page: Page,
    compare: C,
    kept: Vec<T>,
    dropped: u64,
}

impl<T, C: Fn(&T, &T) -> Ordering> PageSelection<T, C> {
    /// Starts a selection. `compare` must find no two items equal.
    pub(crate) const fn new(page: Page, compare: C) -> Self {
        Self { page, compare, kept: Vec::new(), dropped: 0 }
    }

    /// Adds items. Fails if more than [`MAX_SELECTED`] would have to be kept.
    pub(crate) fn add(&mut self, items: impl IntoIterator<Item = T>) -> Result<(), ArtifactError> {
        let end = usize::try_from(self.page.before().saturating_add(self.page.size)).unwrap_or(usize::MAX);
        self.kept.extend(items);
        if self.kept.len().min(end) > MAX_SELECTED {
            return Err(ArtifactError::TooMany { what: "matches up to this page", most: MAX_SELECTED });
        }
        if self.kept.len() > end.saturating_add(end / 4) {
            self.kept.select_nth_unstable_by(end, &self.compare);
            self.dropped += self.kept.drain(end..).len() as u64;
        }
        Ok(())
    }

    /// The page, with the count of all items.
    pub(crate) fn finish(self) -> Paged<T> {
        let page = self.page.sorted(self.kept, self.compare);
        Paged { total: page.total + self.dropped, ..page }
    }
}

fn number(query: &Query<'_>, name: &'static str) -> Result<Option<i64>, Error> {
    let Some(text) = query.one(name)?.filter(|text| !text.is_empty()) else { return Ok(None) };
    let number = text.parse().map_err(|_| error::unprocessable(format!("{name} in query must be of type int64")))?;
    Ok(Some(number))
}

fn number_or_default(query: &Query<'_>) -> Result<i64, Error> {
    Ok(number(query, "page_size")?.unwrap_or_else(|| i64::try_from(PAGE_SIZE).unwrap_or(1)))
}

fn number_of_items(asked: i64) -> Result<u64, Error> {
    match u64::try_from(asked) {
        Ok(0) | Err(_) => Ok(MAX_PAGE_SIZE),
        Ok(size) if size <= MAX_PAGE_SIZE => Ok(size),
        Ok(_) => {
            Err(error::unprocessable(format!("page_size in query should be less than or equal to {MAX_PAGE_SIZE}")))
        }
    }
}

/// A page of a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Paged<T> {
    /// The items of the page.
    pub(crate) items: Vec<T>,
    /// Number of items of the whole list.
    pub(crate) total: u64,
    /// The page's number and size.
    pub(crate) page: Page,
}

impl<T> Paged<T> {
    /// Maps each item of the page.
    pub(crate) fn map<U>(self, show: impl FnMut(T) -> U) -> Paged<U> {
        Paged { items: self.items.into_iter().map(show).collect(), total: self.total, page: self.page }
    }

    /// The `Link` to the pages before and after; `None` when there are none.
    pub(crate) fn link(&self, uri: &Uri) -> Option<String> {
        let before = (self.page.number > 1 && self.page.before() < self.total).then(|| self.page.number - 1);
        let after = (self.page.before().saturating_add(self.page.size) < self.total).then(|| self.page.number + 1);
        let links = [(before, "prev"), (after, "next")].into_iter().filter_map(|(number, relation)| {
            number.map(|number| format!("<{}>; rel=\"{relation}\"", page_url(uri, number, self.page.size)))
        });
        let links: Vec<_> = links.collect();
        (!links.is_empty()).then(|| links.join(" , "))
    }
}

impl<T: Serialize> Paged<T> {
    /// Builds the response to the request for `uri`.
    ///
    /// # Errors
    /// 500 when an item can't be written as JSON.
    pub(crate) fn respond(&self, uri: &Uri) -> Result<Response, Error> {
        let body = serde_json::to_vec(&self.items).map_err(Error::internal)?;
        let mut response = Response::new(Body::full(body));
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json; charset=utf-8"));
        headers.insert(X_TOTAL_COUNT, HeaderValue::from(self.total));
        if let Some(link) = self.link(uri).and_then(|link| HeaderValue::try_from(link).ok()) {
            headers.insert(LINK, link);
        }
        Ok(response)
    }
}

/// The URL of the same query for another page, with its parameters sorted by name.
fn page_url(uri: &Uri, number: u64, size: u64) -> String {
    let asked = Query::parse(uri.query()).unwrap_or_default();
    let mut pairs: Vec<(&str, String)> = asked
        .pairs()
        .filter(|(name, _)| !matches!(*name, "page" | "page_size"))
        .map(|(name, value)| (name, value.to_owned()))
        .collect();
    pairs.push(("page", number.to_string()));
    pairs.push(("page_size", size.to_string()));
    pairs.sort();
    let mut url = uri.path().to_owned();
    for (n, (name, value)) in pairs.iter().enumerate() {
        url.push(if n == 0 { '?' } else { '&' });
        query::encode(&mut url, name);
        url.push('=');
        query::encode(&mut url, value);
    }
    url
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn page(text: &str) -> Result<(u64, u64), u16> {
        let read = Page::read(&Query::parse(Some(text)).unwrap());
        read.map(|page| (page.number, page.size)).map_err(|error| error.status().as_u16())
    }

    #[test]
    fn a_selection_is_limited_by_its_page_and_not_by_its_list() {
        for (number, items, fits) in [(1, 60_000, true), (500, 60_000, true), (501, 60_000, false), (900, 50_000, true)]
        {
            let mut selection = PageSelection::new(Page { number, size: 100 }, u32::cmp);
            assert_eq!(selection.add(0..items).is_ok(), fits, "page {number} of {items}");
        }
    }

    #[test]
    fn pages_have_a_size_whatever_is_asked() {
        assert_eq!(page(""), Ok((1, 10)));
        assert_eq!(page("page=3&page_size=100"), Ok((3, 100)));
        assert_eq!(page("page_size=0"), Ok((1, 100)));
        assert_eq!(page("page_size=-1&page=-2"), Ok((1, 100)));
        for bad in ["page_size=101", "page=x", "page_size=1.5", "page=9223372036854775808"] {
            assert_eq!(page(bad), Err(422), "{bad}");
        }
        assert_eq!(page("page=1&page=2"), Err(400));
    }

    #[test]
    fn a_far_page_of_a_long_list_keeps_one_page() {
        let paged = Page { number: 5000, size: 20 }.of(0..100_000_u32);
        assert_eq!((paged.total, paged.items.first(), paged.items.len()), (100_000, Some(&99_980), 20));
        assert_eq!(paged.items.capacity().min(64), paged.items.capacity(), "no room for the list was made");
        let beyond = Page { number: u64::MAX, size: 100 }.of(0..10);
        assert_eq!((beyond.items.len(), beyond.total), (0, 10));
    }

    #[test]
    fn the_links_lead_to_the_neighbours_with_the_same_question() {
        let uri: Uri = "/api/v2.0/projects?q=name%3D~a%26b&page=2".parse().unwrap();
        let link = |number, total: u64| Page { number, size: 10 }.of(0..total).link(&uri);
        let url = |number| format!("</api/v2.0/projects?page={number}&page_size=10&q=name%3D~a%26b>");
        assert_eq!(link(2, 30), Some(format!("{}; rel=\"prev\" , {}; rel=\"next\"", url(1), url(3))));
        assert_eq!(link(3, 30), Some(format!("{}; rel=\"prev\"", url(2))));
        assert_eq!(link(1, 11), Some(format!("{}; rel=\"next\"", url(2))));
        assert_eq!(link(1, 10), None);
        assert_eq!(link(9, 30), None, "a page behind the end has no neighbours");
    }

    #[test]
    fn the_answer_says_how_many_there_are() {
        let uri: Uri = "/api/v2.0/labels".parse().unwrap();
        let response = Page::default().of(0..25).respond(&uri).unwrap();
        assert_eq!(response.headers()["x-total-count"], "25");
        assert!(response.headers().contains_key(LINK));
    }

    proptest! {
        #[test]
        fn a_sorted_page_is_the_page_of_the_sorted_list(
            items in proptest::collection::vec(0_u8..9, 0..60), number in 1_u64..8, size in 1_u64..12,
        ) {
            let items: Vec<_> = items.into_iter().enumerate().collect();
            let mut whole = items.clone();
            whole.sort_by_key(|(_, key)| *key);
            let page = Page { number, size };
            prop_assert_eq!(page.sorted(items, |a, b| a.1.cmp(&b.1)), page.of(whole));
        }

        #[test]
        fn batches_give_the_page_of_the_whole_list(
            batches in prop::collection::vec(prop::collection::vec(any::<u32>(), 0..20), 0..10),
            number in 1..8_u64,
            size in 1..12_u64,
        ) {
            let page = Page { number, size };
            let mut selection = PageSelection::new(page, u32::cmp);
            for batch in &batches {
                selection.add(batch.iter().copied()).unwrap();
                prop_assert!(selection.kept.len() as u64 <= 2 * number * size);
            }
            prop_assert_eq!(selection.finish(), page.sorted(batches.concat(), u32::cmp));
        }
    }
}
