//! Lists of tags. Whatever an upstream sends (everything at once, another order, looping pages), the result is the next
//! few tags in ASCII order, and memory holds only those and one page.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt;

use http::header::LINK;
use http::{HeaderMap, Method};
use protocol::Tag;
use serde::de::{DeserializeSeed, IgnoredAny, MapAccess, SeqAccess, Visitor};

use crate::UpstreamClient;
use crate::dial::hostile;
use crate::error::{UpstreamError, UpstreamViolation};
use crate::guard::{Guard, Guards};
use crate::name::RemoteName;
use crate::pool::{Answer, Size};
use crate::request::UpstreamRequest;
use crate::target::encode;

/// Largest page, in bytes: some registries send all tags at once, and some repositories have a million.
pub(super) const MAX_PAGE: u64 = 16 * 1024 * 1024;
/// The most pages read for one request: Quay sends a hundred tags at a time.
const MAX_PAGES: usize = 1000;
/// Tags asked for at once: many registries refuse more.
const PAGE: usize = 1000;
/// The most tags returned at once.
const MOST: usize = 10_000;
/// Longest query a link to the next page may have.
const MAX_QUERY: usize = 2048;

/// Some tags of a repository.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// The tags, in ASCII order.
    pub tags: Vec<Tag>,
    /// Whether there are more after them.
    pub more: bool,
}

impl UpstreamClient {
    /// The next `n` tags after `last` (the first ones without it), no more than 10,000. `None`: no such repository.
    pub async fn tags(
        &self,
        repository: &RemoteName,
        last: Option<&Tag>,
        n: usize,
    ) -> Result<Option<Page>, UpstreamError> {
        self.tags_ahead(repository, last, n, 0).await
    }

    /// The same, with the further tags that had to be read anyway, up to `most` in all.
    pub async fn tags_ahead(
        &self,
        repository: &RemoteName,
        last: Option<&Tag>,
        n: usize,
        most: usize,
    ) -> Result<Option<Page>, UpstreamError> {
        let n = n.clamp(1, MOST);
        let found = |all| Found { kept: most.max(n), ..Found::after(last, n, all) };
        if !self.0.terms.own_order {
            let mut query = format!("n={}", (n + 1).min(PAGE));
            if let Some(last) = last {
                query.push_str("&last=");
                encode(&mut query, last.as_str());
            }
            let listed = self.listed(repository, query, found(false)).await?;
            match listed {
                None => return Ok(None),
                // Without `last` everything was read, in whatever order.
                Some(found) if found.in_order || last.is_none() => return Ok(Some(found.page())),
                Some(_) => {}
            }
        }
        // In a custom order, `last` is a position in the list and implies nothing about earlier tags, so read them all.
        let listed = self.listed(repository, format!("n={PAGE}"), found(true)).await?;
        Ok(listed.map(Found::page))
    }

    /// Reads pages until there are enough tags. Stops if the upstream uses a custom order with `last`, because the list
    /// is then wrong.
    async fn listed(
        &self,
        repository: &RemoteName,
        mut query: String,
        mut found: Found,
    ) -> Result<Option<Found>, UpstreamError> {
        let from_start = found.all || found.last.is_none();
        let mut trail = Trail::new(self.0.guards);
        loop {
            let path = format!("tags/list?{query}");
            let headers = HeaderMap::new();
            let ask = UpstreamRequest {
                repository: Some(repository),
                path: &path,
                method: Method::GET,
                headers,
                size: Size::Small,
            };
            let answer = self.0.ask(self.1, &ask).await?;
            match answer.status().as_u16() {
                200 => {}
                404 => return self.0.confirm_absence(answer).await.map(|()| None),
                status => return Err(answer.fault(UpstreamViolation::Status(status))),
            }
            let (next, origin) = (trail.next(&answer)?, answer.origin().clone());
            let page = answer.whole(MAX_PAGE).await?;
            let read = self.0.io.scope.run_blocking("tags of an upstream", move || {
                let read = found.read(&page);
                (found, read)
            });
            let (so_far, read) = read.await.map_err(|lost| UpstreamError::Terms(lost.to_string()))?;
            read.map_err(|_| hostile(&origin, UpstreamViolation::Unreadable("list of tags")))?;
            found = so_far;
            let enough = found.in_order && found.tags.len() > found.n;
            match next {
                Some(next) if !enough && (found.in_order || from_start) => query = next,
                next => return Ok(Some(Found { is_cut: next.is_some(), ..found })),
            }
        }
    }
}

/// The pages of a list that were visited so far.
pub(super) struct Trail {
    seen: BTreeSet<String>,
    most: usize,
    guards: Guards,
}

impl Trail {
    pub(super) const fn new(guards: Guards) -> Self {
        Self::of(MAX_PAGES, guards)
    }

    /// Creates a trail for a list of at most `most` pages.
    pub(super) const fn of(most: usize, guards: Guards) -> Self {
        Self { seen: BTreeSet::new(), most, guards }
    }

    /// Returns the query of the next page. The rest of the link is ignored, so it can't lead elsewhere.
    pub(super) fn next(&mut self, answer: &Answer) -> Result<Option<String>, UpstreamError> {
        let mut found: Option<&str> = None;
        // Links may be spread over several headers; two different next pages are a fault.
        for header in answer.head.headers.get_all(LINK) {
            let header = header.to_str().map_err(|_| answer.fault(UpstreamViolation::Unreadable("link")))?;
            if let Some(next) = next_link(header)
                && *found.get_or_insert(next) != next
                && self.guards.has(Guard::Twice)
            {
                return Err(answer.fault(UpstreamViolation::Twice("link")));
            }
        }
        let Some(next) = found else { return Ok(None) };
        let query = next.split('#').next().and_then(|link| link.split_once('?')).map(|(_, query)| query.to_owned());
        let query = query.filter(|query| query.len() <= MAX_QUERY && query.bytes().all(|byte| byte.is_ascii_graphic()));
        let query = query.ok_or_else(|| answer.fault(UpstreamViolation::Unreadable("link")))?;
        let goes_on = self.seen.len() < self.most && self.seen.insert(query.clone());
        if goes_on || !self.guards.has(Guard::Pages) {
            Ok(Some(query))
        } else {
            Err(answer.fault(UpstreamViolation::Pages))
        }
    }
}

/// The target of `rel="next"` (RFC 8288).
fn next_link(header: &str) -> Option<&str> {
    header.split('<').skip(1).find_map(|entry| {
        let (target, parameters) = entry.split_once('>')?;
        let next = parameters.split([';', ',']).map(str::trim).any(|parameter| {
            let value = parameter.strip_prefix("rel=").map(|value| value.trim_matches('"'));
            value.is_some_and(|value| value.eq_ignore_ascii_case("next"))
        });
        next.then_some(target)
    })
}

/// The smallest tags after `last`, one more than are wanted.
struct Found {
    last: Option<Tag>,
    n: usize,
    /// The most tags to return.
    kept: usize,
    /// Whether a further page was left unread.
    is_cut: bool,
    /// Whether the list is read from its start whatever `last` is.
    all: bool,
    tags: BTreeSet<Tag>,
    in_order: bool,
    before: Option<Tag>,
}

impl Found {
    fn after(last: Option<&Tag>, n: usize, all: bool) -> Self {
        Self {
            last: last.cloned(),
            n,
            kept: n,
            is_cut: false,
            all,
            tags: BTreeSet::new(),
            in_order: true,
            before: None,
        }
    }

    fn read(&mut self, page: &[u8]) -> serde_json::Result<()> {
        let mut json = serde_json::Deserializer::from_slice(page);
        self.deserialize(&mut json)?;
        json.end()
    }

    fn add(&mut self, name: &str) {
        // No client could pull an invalid tag either.
        let Ok(tag) = name.parse::<Tag>() else { return };
        self.in_order &= self.before.as_ref().is_none_or(|before| *before < tag);
        if self.last.as_ref().is_none_or(|last| *last < tag) {
            self.tags.insert(tag.clone());
            if self.tags.len() > self.kept + 1 {
                self.tags.pop_last();
            }
        }
        self.before = Some(tag);
    }

    fn page(self) -> Page {
        let more = self.is_cut || self.tags.len() > self.kept;
        Page { tags: self.tags.into_iter().take(self.kept).collect(), more }
    }
}

impl<'de> DeserializeSeed<'de> for &mut Found {
    type Value = ();

    fn deserialize<D: serde::Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for &mut Found {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of tags")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while let Some(name) = map.next_key::<Cow<'_, str>>()? {
            if name == "tags" {
                map.next_value_seed(Names(self))?;
            } else {
                map.next_value::<IgnoredAny>()?;
            }
        }
        Ok(())
    }
}

/// The array of names; registries say null for an empty one.
struct Names<'a>(&'a mut Found);

impl<'de> DeserializeSeed<'de> for Names<'_> {
    type Value = ();

    fn deserialize<D: serde::Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Names<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array of tags")
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut names: A) -> Result<(), A::Error> {
        while let Some(name) = names.next_element::<Cow<'_, str>>()? {
            self.0.add(&name);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_next_page_is_found_among_links() {
        assert_eq!(next_link(r#"</v2/a/tags/list?last=b&n=2>; rel="next""#), Some("/v2/a/tags/list?last=b&n=2"));
        assert_eq!(next_link(r#"<a>; rel="prev", <b,c>; title="x"; rel=NEXT"#), Some("b,c"));
        for none in ["", "a", "<a", "<a>", r#"<a>; rel="last""#, r#"<a>; title="next""#] {
            assert_eq!(next_link(none), None, "{none}");
        }
    }

    #[test]
    fn lists_are_read_as_registries_write_them() {
        let read = |text: &str| {
            let mut found = Found::after(None, 5, false);
            found.read(text.as_bytes()).map(|()| found.page().tags.len()).ok()
        };
        assert_eq!(read(r#"{"name":"a","tags":["b","a","not a tag",".."]}"#), Some(2));
        assert_eq!(read(r#"{"tags":null}"#), Some(0));
        assert_eq!(read("{}"), Some(0));
        for bad in ["", "[]", r#"{"tags":"a"}"#, r#"{"tags":[1]}"#, r#"{"tags":["a"]"#, "{} {}"] {
            assert_eq!(read(bad), None, "{bad}");
        }
    }

    proptest! {
        #[test]
        fn whatever_the_order_the_next_ones_are_found(
            names in proptest::collection::vec("[a-cA-C]{1,3}", 0..60), last in proptest::option::of("[a-cA-C]{1,2}"), n in 1usize..20
        ) {
            let last: Option<Tag> = last.map(|last| last.parse().unwrap());
            let mut found = Found::after(last.as_ref(), n, true);
            found.read(serde_json::json!({ "tags": names }).to_string().as_bytes()).unwrap();
            let all: BTreeSet<Tag> = names.iter().map(|name| name.parse().unwrap()).collect();
            let after: Vec<Tag> = all.into_iter().filter(|tag| Some(tag) > last.as_ref()).collect();
            let page = Page { more: after.len() > n, tags: after.into_iter().take(n).collect() };
            prop_assert_eq!(found.page(), page);
        }
    }
}
