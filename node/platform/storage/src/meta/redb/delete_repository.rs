//! The delete of a repository, in steps. Each image goes as a delete of its own, so it can be restored alone.

use std::collections::BTreeSet;

use protocol::record::ScopeId;
use protocol::selection::{ATTACHMENT_SUFFIXES, attachment_subject};
use protocol::view::Topic;
use protocol::{Digest, RepositoryName, Tag, Timestamp};

use super::deletion::{DeleteCause, PartRules};
use super::failure::Failure;
use super::listing::tag_name;
use super::tables;
use super::tables::StoredRepository;
use super::writing::Writing;
use crate::meta::deletion::Deletion;
use crate::meta::rows::{self, RepositoryRow, TagRow};
use crate::meta::{AuditContext, DeletedRepository, DeletedTo, EventDetail};

impl Writing<'_> {
    /// See [`crate::meta::MetaStore::delete_repository`].
    pub(super) fn delete_repository(
        &mut self,
        name: &RepositoryName,
        (from, most): (&DeletedTo, usize),
        due: Timestamp,
        act: &AuditContext,
    ) -> Result<DeletedRepository, Failure> {
        let Some((scope, at)) = self.tables.named(name)? else { return Ok(DeletedRepository::Absent) };
        let row: Option<RepositoryRow> = self.tables.repositories.get(&at.key())?;
        let Some(RepositoryRow { manifests, tags, .. }) = row else { return Ok(DeletedRepository::Absent) };
        if let Err(site) = self.tagging(scope, tags > 0)? {
            return Ok(DeletedRepository::NotHome(site));
        }
        if *from == DeletedTo::Nothing {
            self.view(|view, set, _| view.check_all_deletable(set, &scope, Some(name)))??;
            self.emit(act, EventDetail::RepositoryDeleted { repository: name.clone(), manifests, tags })?;
        }
        let mut deletions = Vec::new();
        let next = self.plan_step((scope, &at), from, most.max(1), &mut deletions)?;
        self.delete_all((scope, &at), &deletions, DeleteCause::Repository, due, act)?;
        if let Some(next) = next {
            return Ok(DeletedRepository::More(next));
        }
        let row: RepositoryRow = self.tables.repositories.promised(&at.key())?;
        if row.manifests == 0 {
            if self.tables.topics.any(&super::records::manifests_of(&scope, name))? {
                self.save_repository_row(&at, &row)?;
            }
            self.forget_repository(&at, row.id)?;
        }
        Ok(DeletedRepository::Done)
    }

    /// Plans the deletes of one step, and returns the cursor of the next, if there is one.
    fn plan_step(
        &self,
        (scope, at): (ScopeId, &StoredRepository),
        from: &DeletedTo,
        most: usize,
        deletions: &mut Vec<Deletion>,
    ) -> Result<Option<DeletedTo>, Failure> {
        let (mut is_last_pass, mut after) = match from {
            DeletedTo::Image(after) => (false, *after),
            DeletedTo::Manifest(after) => (true, *after),
            DeletedTo::Nothing | DeletedTo::Tag(_) => {
                let after = if let DeletedTo::Tag(tag) = from { Some(tag) } else { None };
                if let Some(last) = self.plan_stray_tags((scope, at), after, most, deletions)? {
                    return Ok(Some(DeletedTo::Tag(last)));
                }
                (false, None)
            }
        };
        let mut planner = self.planner(scope, at)?;
        let rules = PartRules { suffixes: &ATTACHMENT_SUFFIXES, spared: &BTreeSet::new(), takes: &|_| Ok(true) };
        let mut taken = 0;
        loop {
            let cursor = if is_last_pass { DeletedTo::Manifest } else { DeletedTo::Image };
            let page = self.tables.recorded_manifests(scope, &at.name, after.as_ref(), most)?;
            for digest in page.items {
                if taken >= most {
                    return Ok(Some(cursor(after)));
                }
                after = Some(digest);
                let is_live = self.tables.view_of(&Topic::manifest(scope, &at.name, &digest))?.live.is_some();
                let is_tagged = self.tables.tags_of.any(&tables::item(at, &digest))?;
                if planner.has(&digest) || !is_live && !is_tagged {
                    continue;
                }
                if is_last_pass || !planner.is_needed(&digest)? && !self.has_listed_subject(at, &digest)? {
                    let deletion = planner.with_parts(digest, &rules)?;
                    taken += deletion.manifests.len() + deletion.tags.len();
                    deletions.push(deletion);
                }
            }
            if page.more {
                return Ok(Some(cursor(after)));
            }
            if is_last_pass {
                return Ok(None);
            }
            (is_last_pass, after) = (true, None);
        }
    }

    /// Plans the delete of the tags in one page whose manifests have no record. Returns the tag after which the next step
    /// begins, if this one ends here.
    fn plan_stray_tags(
        &self,
        (scope, at): (ScopeId, &StoredRepository),
        after: Option<&Tag>,
        most: usize,
        deletions: &mut Vec<Deletion>,
    ) -> Result<Option<Tag>, Failure> {
        let after = after.map(|tag| tag.as_str().as_bytes());
        let page = self.tables.tags.page(&tables::repository(at), after, most, |tag, row| {
            Ok(Some((tag_name(tag)?, rows::decode::<TagRow>(row)?.digest)))
        })?;
        let last = page.items.last().filter(|_| page.more).map(|(tag, _)| tag.clone());
        let mut stray = Deletion::default();
        for (tag, digest) in page.items {
            if self.tables.topic_number(&Topic::manifest(scope, &at.name, &digest))?.is_none() {
                stray.tags.push((tag, digest));
            }
        }
        // A step ends after stray tags, or its planner would take those that attach something a second time.
        let last = last.or_else(|| stray.tags.last().map(|(tag, _)| tag.clone()));
        deletions.push(stray);
        Ok(last)
    }

    /// Whether a manifest refers to a listed one, or a tag attaches it to one. It then goes with that.
    fn has_listed_subject(&self, at: &StoredRepository, digest: &Digest) -> Result<bool, Failure> {
        let subject = self.tables.listed(at, digest)?.and_then(|row| row.subject);
        let tags = self.tags_of(at, digest)?;
        for subject in subject.into_iter().chain(tags.iter().filter_map(|tag| attachment_subject(tag.as_str()))) {
            if self.tables.listed(at, &subject)?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
