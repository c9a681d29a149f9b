//! The deletes of a retention run, within one write transaction.

use protocol::record::ScopeId;
use protocol::selection::ATTACHMENT_SUFFIXES;
use protocol::view::{ImmutableTags, Topic};
use protocol::{Digest, Tag, Timestamp};

use super::failure::Failure;
use super::tables;
use super::tables::StoredRepository;
use super::writing::Writing;
use crate::meta::rows::TagRow;
use crate::meta::{DeletedManifest, DeletedTag, ExpireImages, ExpiredImage};

impl Writing<'_> {
    /// See [`crate::meta::MetaStore::expire_images`].
    pub(super) fn expire_images(&mut self, expire: &ExpireImages) -> Result<Vec<Digest>, Failure> {
        let mut deleted = Vec::new();
        let named = self.tables.named(&expire.repository)?.filter(|(scope, _)| *scope == expire.project);
        let Some((scope, at)) = named else { return Ok(deleted) };
        let immutable = self.view(|view, set, _| view.immutable_tags(set, &scope))?;
        for image in &expire.images {
            if self.has_same_mutable_tags(&at, image, &immutable, expire.began)? {
                self.delete_with_parts((scope, &at), image.digest, expire, &mut deleted)?;
            }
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

    fn delete_with_parts(
        &mut self,
        (scope, at): (ScopeId, &StoredRepository),
        image: Digest,
        expire: &ExpireImages,
        deleted: &mut Vec<Digest>,
    ) -> Result<(), Failure> {
        // Each manifest is paired with the time after which a push protects it.
        let mut open = vec![(image, expire.began)];
        while let Some((digest, latest)) = open.pop() {
            let key = tables::item(at, &digest);
            // A child with its own tag is an image, which the rules evaluate separately.
            if (digest != image && self.tables.tags_of.any(&key)?) || !self.is_unused(at, &digest, expire.began)? {
                continue;
            }
            let said = self.view(|view, _, _| view.topic(&Topic::manifest(scope, &at.name, &digest)).said)?;
            let pushed = said.map_or(latest, |said| said.time.moment());
            if pushed > latest {
                continue;
            }
            let children = self.tables.children.digests(&key)?;
            let outcome = self.delete_manifest(&at.name, &digest, expire.due, &expire.act)?;
            if !matches!(outcome, DeletedManifest::Done { .. }) {
                continue;
            }
            deleted.push(digest);
            if expire.with_attachments {
                let by = |key: &[u8], _: &[u8]| Ok(tables::text(key).and_then(|text| text.parse::<Digest>().ok()));
                let mut attached =
                    self.tables.referrers.page(&tables::referrers(at, &digest), None, usize::MAX, by)?.items;
                // Process these first: a list of referrers is an index, which keeps them alive.
                attached.extend(self.detach(at, &digest, expire)?);
                open.extend(attached.into_iter().map(|attachment| (attachment, expire.began)));
            }
            // A child that was pushed after its index may be meant for another index, or for a held tag.
            open.extend(children.into_iter().map(|child| (child, pushed)));
        }
        Ok(())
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
