//! The list of an upstream's repositories (`_catalog`). Many public registries have none; then repositories have to be
//! named.

use std::collections::BTreeSet;

use http::{HeaderMap, Method};
use serde::Deserialize;

use crate::UpstreamClient;
use crate::dial::hostile;
use crate::error::{UpstreamError, UpstreamViolation};
use crate::name::RemoteName;
use crate::pool::Size;
use crate::request::UpstreamRequest;
use crate::tags::Trail;

/// Names asked for at once: many registries refuse more.
const PAGE: usize = 1000;
/// Largest page, in bytes.
const MAX_PAGE: u64 = 1024 * 1024;
/// Most pages: some registries send a hundred names at a time, whatever they are asked for.
const MAX_PAGES: usize = 10_000;
/// Most names in all.
const MOST: usize = 1_000_000;
/// The most invalid names that are kept for reporting, and the length kept of each.
const MOST_REFUSED: usize = 100;
const REFUSED_LENGTH: usize = 100;

/// The repositories of a registry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Catalog {
    /// Their names.
    pub repositories: BTreeSet<RemoteName>,
    /// A sample of the listed entries that are not valid repository names. They are never requested.
    pub refused: Vec<String>,
}

impl Catalog {
    fn add(&mut self, name: &str) {
        if let Ok(name) = name.parse() {
            self.repositories.insert(name);
        } else if self.refused.len() < MOST_REFUSED {
            let shown = name.chars().take(REFUSED_LENGTH).flat_map(char::escape_default);
            self.refused.push(shown.collect());
        }
    }
}

#[derive(Deserialize)]
struct Page {
    repositories: Option<Vec<String>>,
}

impl UpstreamClient {
    /// Lists all repositories of the registry; `None` if it has no catalog.
    ///
    /// # Errors
    /// [`UpstreamError`]. Many registries without a catalog return [`UpstreamError::Denied`].
    pub async fn catalog(&self) -> Result<Option<Catalog>, UpstreamError> {
        let mut catalog = Catalog::default();
        let (mut query, mut trail) = (format!("n={PAGE}"), Trail::of(MAX_PAGES, self.0.guards));
        loop {
            let path = format!("_catalog?{query}");
            let ask = UpstreamRequest {
                repository: None,
                path: &path,
                method: Method::GET,
                headers: HeaderMap::new(),
                size: Size::Small,
            };
            let Some(answer) = self.0.ask_if_known(self.1, &ask).await? else { return Ok(None) };
            let (next, origin) = (trail.next(&answer)?, answer.origin().clone());
            let page = answer.whole(MAX_PAGE).await?;
            let page: Page = serde_json::from_slice(&page)
                .map_err(|_| hostile(&origin, UpstreamViolation::Unreadable("list of repositories")))?;
            page.repositories.iter().flatten().for_each(|name| catalog.add(name));
            if catalog.repositories.len() > MOST {
                return Err(hostile(&origin, UpstreamViolation::Pages));
            }
            match next {
                Some(next) => query = next,
                None => return Ok(Some(catalog)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_no_name_is_told_and_never_asked_for() {
        let mut catalog = Catalog::default();
        for name in ["team/app", "pause", "../../etc/passwd", "a/%2e%2e/b", "line\nbreak"] {
            catalog.add(name);
        }
        assert_eq!(catalog.repositories.iter().map(RemoteName::as_str).collect::<Vec<_>>(), ["pause", "team/app"]);
        assert_eq!(catalog.refused, ["../../etc/passwd", "a/%2e%2e/b", "line\\nbreak"]);
    }
}
