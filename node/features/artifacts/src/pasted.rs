//! Tags and digests as people paste them: a short digest, or a chart's version with its `+`.

use model::ShortDigest;
use protocol::{Digest, Reference, RepositoryName};
use storage::error::InternalError;

use crate::Artifacts;

/// The meaning of a pasted text in one repository.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PastedReference {
    /// A tag or a digest, which need not exist.
    One(Reference),
    /// The start of several digests.
    Several,
    /// No tag or digest, and the start of none.
    Nothing,
}

/// The tag under which Helm pushes a version, since a tag can't hold a `+`.
pub(crate) fn tag_of_version(version: &str) -> String {
    version.replace('+', "_")
}

impl Artifacts {
    /// Reads a tag, a digest or a short digest. A tag wins over a short digest with the same text.
    ///
    /// The result tells which digests the repository has, so callers obtain a permit for it first.
    pub fn pasted_reference(&self, name: &RepositoryName, text: &str) -> Result<PastedReference, InternalError> {
        let typed = tag_of_version(text).parse::<Reference>().ok();
        let short = match (&typed, ShortDigest::parse(text)) {
            (Some(Reference::Digest(_)), _) | (_, None) => None,
            (Some(tag), Some(_)) if self.digest_of(name, tag)?.is_some() => None,
            (_, Some(short)) => Some(short),
        };
        let digests = short.map(|short| self.digests_beginning(name, short)).transpose()?.unwrap_or_default();
        Ok(match digests[..] {
            [] => typed.map_or(PastedReference::Nothing, PastedReference::One),
            [digest] => PastedReference::One(Reference::Digest(digest)),
            [..] => PastedReference::Several,
        })
    }

    fn digest_of(&self, name: &RepositoryName, reference: &Reference) -> Result<Option<Digest>, InternalError> {
        let pushed = self.store.meta().artifact(name, reference)?.map(|view| view.digest);
        Ok(pushed.or_else(|| self.content.cached_image(name, reference).map(|image| image.digest)))
    }

    /// The pushed, deleted and cached manifests that begin so. Of those that have records it returns at most two.
    pub(crate) fn digests_beginning(
        &self,
        name: &RepositoryName,
        short: ShortDigest<'_>,
    ) -> Result<Vec<Digest>, InternalError> {
        let mut digests = self.store.meta().digests_beginning(name, short.hex)?;
        digests.extend(self.images(name).iter().map(|image| image.digest).filter(|digest| short.begins(digest)));
        digests.sort_unstable();
        digests.dedup();
        Ok(digests)
    }
}
