//! Lists a manifest's referrers from the row keys alone.

use protocol::{Digest, RepositoryName};

use super::failure::Failure;
use super::tables;
use super::tables::View;
use crate::meta::{Listing, Page};

impl View {
    pub(super) fn referring_page(
        &self,
        repository: &RepositoryName,
        subject: &Digest,
        page: &Page,
    ) -> Result<Listing<Digest>, Failure> {
        let Some(at) = self.named(repository)? else { return Ok(Listing { items: Vec::new(), more: false }) };
        let after = page.after.as_deref().map(str::as_bytes);
        self.referrers()?.page(&tables::referrers(&at, subject), after, page.limit, |by, _| {
            let digest = tables::text(by).and_then(|text| text.parse().ok());
            digest.map(Some).ok_or_else(|| "the digest can't be read".into())
        })
    }
}
