//! The effects of rollbacks, blocks and deletes on a site's versions and canaries.

use auth::PrincipalKind;
use auth::policy::{AccessTarget, rights};
use content::{ArtifactError, Purpose};
use model::permission::RELEASE;
use protocol::record::governed::TagOverride;
use protocol::{Digest, RepositoryName, Tag};
use storage::meta::MetaError;

use crate::Registry;

/// The versions of a tag that are searched for the last one stored here.
const MAX_SEARCHED: usize = 32;

impl Registry {
    /// Whether a canary is over: its version, or an image that this names, is blocked or deleted, or the version was
    /// withdrawn after the canary was ordered. Each site decides that by itself, also before an authority has
    /// removed the override.
    pub fn has_lapsed(&self, name: &RepositoryName, canary: &TagOverride) -> Result<bool, MetaError> {
        let (Some(digest), Ok(tag), false) = (canary.digest, canary.tag.parse(), canary.hold) else { return Ok(false) };
        Ok(self.gates.is_denied(&digest)
            || self.store.meta().tag_line(name, &tag)?.withdrawn_at(&digest) >= Some(canary.updated)
            || self.store.meta().deleted_manifest(name, &digest)?.is_some()
            || self.names_withdrawn_image(name, digest)?)
    }

    /// Removes the canaries that are over.
    pub(super) fn without_lapsed(
        &self,
        name: &RepositoryName,
        overrides: Vec<TagOverride>,
    ) -> Result<Vec<TagOverride>, MetaError> {
        let in_force = |it| self.has_lapsed(name, &it).map(|has_lapsed| (!has_lapsed).then_some(it)).transpose();
        overrides.into_iter().filter_map(in_force).collect()
    }

    /// Whether the last version of a tag that this site stores is withdrawn.
    pub(super) async fn lacks_replacement(&self, name: &RepositoryName, tag: &Tag) -> Result<bool, ArtifactError> {
        let line = self.store.meta().tag_line(name, tag)?;
        if line.withdrawn.is_empty() {
            return Ok(false);
        }
        let (platforms, mut versions) = (self.platforms_here(name).await?, self.valid_versions(name, tag)?);
        versions.sort_by_key(|(digest, at)| std::cmp::Reverse((line.good.first() == Some(digest), *at)));
        for (digest, _) in versions.into_iter().take(MAX_SEARCHED) {
            if self.content.parts_for(name, digest, &platforms, Purpose::Run).await?.is_whole() {
                return Ok(line.withdrawn_at(&digest).is_some());
            }
        }
        Ok(false)
    }

    /// Refuses the delete of an override's version, or with `None` of its repository, unless the caller may end it.
    pub fn check_delete(
        &self,
        caller: PrincipalKind,
        name: &RepositoryName,
        digest: Option<&Digest>,
    ) -> Result<(), MetaError> {
        let may_end = |it: &TagOverride| {
            self.model.read(|snapshot| {
                rights::is_administrator(snapshot, caller)
                    || !it.hold && rights::allows(snapshot, caller, RELEASE, AccessTarget::Repository(name))
            })
        };
        let mut all = self.overrides_in(name, <[_]>::to_vec);
        all.retain(|it| digest.is_none_or(|digest| it.digest == Some(*digest)) && !may_end(it));
        let Some(it) = self.without_lapsed(name, all)?.into_iter().next() else { return Ok(()) };
        let (kind, who) =
            if it.hold { ("hold", "a system administrator") } else { ("canary", "an account with release:create") };
        let version = it.digest.map(|it| it.to_string()).unwrap_or_default();
        Err(MetaError::Overridden(format!(
            "a {kind} makes some sites serve {version} as {name}:{}; {who} can end it",
            it.tag
        )))
    }
}
