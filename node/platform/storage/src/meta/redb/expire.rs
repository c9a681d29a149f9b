//! The deletes of a retention run, within one write transaction.

use std::collections::BTreeSet;

use protocol::record::ScopeId;
use protocol::selection::ATTACHMENT_SUFFIXES;
use protocol::view::{ImmutableTags, Topic};
use protocol::{Digest, Tag, Timestamp};

use super::failure::Failure;
use super::tables;
use super::tables::StoredRepository;
use super::writing::Writing;
use crate::meta::rows::TagRow;
use crate::meta::{DeletedTag, EventDetail, ExpireImages, ExpiredImage, author};

/// A manifest to delete.
struct Doomed {
    digest: Digest,
    /// The time after which a push protects it.
    latest: Timestamp,
    /// Whether the rules chose it, with its tags.
    is_image: bool,
}

impl Writing<'_> {
    /// See [`crate::meta::MetaStore::expire_images`].
    pub(super) fn expire_images(&mut self, expire: &ExpireImages) -> Result<Vec<Digest>, Failure> {
        let mut deleted = Vec::new();
        let named = self.tables.named(&expire.repository)?.filter(|(scope, _)| *scope == expire.project);
        let Some((scope, at)) = named else { return Ok(deleted) };
        let immutable = self.view(|view, set, _| view.immutable_tags(set, &scope))?;
        let mut open = Vec::new();
        for image in &expire.images {
            if self.has_same_mutable_tags(&at, image, &immutable, expire.began)? {
                open.push(Doomed { digest: image.digest, latest: expire.began, is_image: true });
            }
        }
        // An index protects its children until the round after its own.
        while !open.is_empty() {
            let more = self.delete_together((scope, &at), &mut open, expire)?;
            if more.is_empty() {
                break;
            }
            deleted.extend(more);
        }
        Ok(deleted)
    }

    fn has_same_mutable_tags(
        &self,
        at: &StoredRepository,
        image: &ExpiredImage,
        immutable: &ImmutableTags,
        began: Timestamp,
    ) -> Result<bool, Failure> {
        let tags = self.tags_of(at, &image.digest)?;
        for tag in &tags {
            let row: TagRow = self.tables.tags.promised(&tables::tag(at, tag))?;
            let is_in_conflict = self.tables.losers.any(&tables::losers(at, tag))?;
            if row.pushed > began || is_in_conflict || immutable.rule_for(&at.name, tag.as_str()).is_some() {
                return Ok(false);
            }
        }
        Ok(tags.iter().map(Tag::as_str).eq(image.tags.iter().map(String::as_str)))
    }

    /// Whether no index and no losing tag names a manifest, and nobody has pulled it since `began`.
    fn is_unused(&self, at: &StoredRepository, digest: &Digest, began: Timestamp) -> Result<bool, Failure> {
        let key = tables::item(at, digest);
        let Some(row) = self.tables.listed(at, digest)? else { return Ok(false) };
        Ok(row.pulled <= Some(began) && !self.tables.parents.any(&key)? && !self.tables.losers_of.any(&key)?)
    }

    /// The time of a manifest's push, if nothing protects it.
    fn check_unprotected(
        &mut self,
        (scope, at): (ScopeId, &StoredRepository),
        it: &Doomed,
        began: Timestamp,
    ) -> Result<Option<Timestamp>, Failure> {
        // A child with its own tag is an image, which the rules evaluate separately.
        let is_tagged = !it.is_image && self.tables.tags_of.any(&tables::item(at, &it.digest))?;
        if is_tagged || !self.is_unused(at, &it.digest, began)? {
            return Ok(None);
        }
        let said = self.view(|view, _, _| view.topic(&Topic::manifest(scope, &at.name, &it.digest)).said)?;
        Ok(Some(said.map_or(it.latest, |said| said.time.moment())).filter(|pushed| *pushed <= it.latest))
    }

    /// Deletes those that nothing protects, all in one change of the view. Leaves the others in `open`, and adds the children and
    /// attachments of the deleted ones.
    fn delete_together(
        &mut self,
        (scope, at): (ScopeId, &StoredRepository),
        open: &mut Vec<Doomed>,
        expire: &ExpireImages,
    ) -> Result<BTreeSet<Digest>, Failure> {
        let ExpireImages { began, due, ref act, .. } = *expire;
        let untagged = self.tagging(scope, true)?.ok().map(|era| author::tagged(None, era));
        let (mut deleted, mut records) = (BTreeSet::new(), Vec::new());
        let part = |latest| move |digest| Doomed { digest, latest, is_image: false };
        for it in std::mem::take(open) {
            let Some(pushed) = self.check_unprotected((scope, at), &it, began)? else {
                open.push(it);
                continue;
            };
            // Tags with a home are deleted only there.
            let (digest, tags) = (it.digest, self.tags_of(at, &it.digest)?);
            if untagged.is_none() && !tags.is_empty() || !deleted.insert(digest) {
                continue;
            }
            for tag in &tags {
                records.push(self.sign_version(Topic::tag(scope, &at.name, tag), untagged.as_deref(), due, act)?);
            }
            records.push(self.sign_version(Topic::manifest(scope, &at.name, &digest), None, due, act)?);
            self.emit_in(Some(scope), act, EventDetail::ManifestDeleted { repository: at.name.clone(), digest, tags })?;
            // A child that was pushed after its index may be meant for another index, or for a held tag.
            open.extend(self.tables.children.digests(&tables::item(at, &digest))?.into_iter().map(part(pushed)));
        }
        self.apply_own(&records, due, act)?;
        for digest in deleted.iter().filter(|_| expire.with_attachments) {
            let by = |key: &[u8], _: &[u8]| Ok(tables::text(key).and_then(|text| text.parse::<Digest>().ok()));
            let referrers = self.tables.referrers.page(&tables::referrers(at, digest), None, usize::MAX, by)?.items;
            open.extend(referrers.into_iter().chain(self.detach(at, digest, expire)?).map(part(began)));
        }
        open.retain(|it| !deleted.contains(&it.digest));
        Ok(deleted)
    }

    /// Deletes the tags that attach something to a manifest, and returns their targets.
    fn detach(
        &mut self,
        at: &StoredRepository,
        subject: &Digest,
        expire: &ExpireImages,
    ) -> Result<Vec<Digest>, Failure> {
        let (stem, mut named) = (subject.to_string().replace(':', "-"), Vec::new());
        let tags = ATTACHMENT_SUFFIXES.iter().filter_map(|suffix| format!("{stem}{suffix}").parse::<Tag>().ok());
        if !self.tables.tags.any(&tables::join(&[&tables::repository(at), stem.as_bytes()]))? {
            return Ok(named);
        }
        for tag in tags {
            if let DeletedTag::Done(digest) = self.delete_tag(&at.name, &tag, expire.due, &expire.act)? {
                named.push(digest);
            }
        }
        Ok(named)
    }
}
