//! The deletes of a retention run, within one write transaction.

use std::collections::BTreeSet;

use protocol::record::ScopeId;
use protocol::selection::ATTACHMENT_SUFFIXES;
use protocol::view::ImmutableTags;
use protocol::{Digest, Tag, Timestamp};

use super::deletion::{DeleteCause, Part, PartRules};
use super::failure::Failure;
use super::tables;
use super::tables::StoredRepository;
use super::writing::Writing;
use crate::meta::deletion::{Deletion, PartRole};
use crate::meta::rows::TagRow;
use crate::meta::{ExpireImages, ExpiredImage};

impl Writing<'_> {
    /// See [`crate::meta::MetaStore::expire_images`].
    pub(super) fn expire_images(&mut self, expire: &ExpireImages) -> Result<Vec<Digest>, Failure> {
        let named = self.tables.named(&expire.repository)?.filter(|(scope, _)| *scope == expire.project);
        let Some((scope, at)) = named else { return Ok(Vec::new()) };
        let immutable = self.view(|view, set, _| view.immutable_tags(set, &scope))?;
        // Tags with a home are deleted only there.
        let may_untag = self.tagging(scope, true)?.is_ok();
        let mut chosen = BTreeSet::new();
        for image in expire.images.iter().filter(|image| may_untag || image.tags.is_empty()) {
            if self.has_same_mutable_tags(&at, image, &immutable, expire.began)?
                && self.push_if_unused((scope, &at), &image.digest, expire.began)?.is_some_and(|at| at <= expire.began)
            {
                chosen.insert(image.digest);
            }
        }
        let deletions = self.plan_expiry((scope, &at), &chosen, expire, may_untag)?;
        self.delete_all((scope, &at), &deletions, DeleteCause::Image, expire.due, &expire.act)?;
        Ok(deletions.iter().flat_map(|deletion| &deletion.manifests).map(|manifest| manifest.digest).collect())
    }

    fn plan_expiry(
        &self,
        (scope, at): (ScopeId, &StoredRepository),
        chosen: &BTreeSet<Digest>,
        expire: &ExpireImages,
        may_untag: bool,
    ) -> Result<Vec<Deletion>, Failure> {
        let push_of = |digest| self.push_if_unused((scope, at), &digest, expire.began);
        let takes = |part: &Part<'_>| {
            // A part with its own tag is an image, which the rules evaluate separately.
            if chosen.contains(&part.digest) || !part.tags.is_empty() {
                return Ok(chosen.contains(&part.digest));
            }
            // A child that was pushed after its index may be meant for another index, or for a held tag.
            let latest = match part.role {
                PartRole::Platform => push_of(part.owner)?,
                PartRole::Image | PartRole::Referrer | PartRole::Attachment => {
                    expire.with_attachments.then_some(expire.began)
                }
            };
            Ok(push_of(part.digest)?.is_some_and(|pushed| Some(pushed) <= latest))
        };
        let suffixes: &[&str] = if expire.with_attachments && may_untag { &ATTACHMENT_SUFFIXES } else { &[] };
        let rules = PartRules { suffixes, spared: &BTreeSet::new(), takes: &takes };
        let mut planner = self.planner(scope, at)?;
        let mut deletions = Vec::new();
        // An image that an index names goes with the last such index, or not at all.
        for image in expire.images.iter().filter(|image| chosen.contains(&image.digest)) {
            if !planner.has(&image.digest) && !planner.is_needed(&image.digest)? {
                deletions.push(planner.with_parts(image.digest, &rules)?);
            }
        }
        Ok(deletions)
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

    /// The time of a manifest's last push, unless a losing tag names it or somebody has pulled it since `began`.
    fn push_if_unused(
        &self,
        (scope, at): (ScopeId, &StoredRepository),
        digest: &Digest,
        began: Timestamp,
    ) -> Result<Option<Timestamp>, Failure> {
        let Some(row) = self.tables.listed(at, digest)? else { return Ok(None) };
        if row.pulled > Some(began) || self.tables.losers_of.any(&tables::item(at, digest))? {
            return Ok(None);
        }
        self.tables.last_push(scope, at, digest, &row).map(Some)
    }
}
