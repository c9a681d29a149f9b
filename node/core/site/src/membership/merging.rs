//! Merges of concurrent changes, so that access which one authority ended stays ended when it meets another.
//!
//! The rules of the view ([`protocol::record::KindValue`]) compare only the heads of a topic. They can't tell a password
//! that was replaced from one that was just set, and they never change, because every version must compute one view. So
//! an authority compares each side with the versions that it followed, and writes the result as an ordinary record if the
//! view would allow more. Sites of every version follow that record.
//!
//! The result depends only on versions that are no merges. Authorities therefore agree on it, and correct a merge that
//! was written too early, or that includes a version which a revocation has voided since.

mod grants;
mod history;
mod settings;
mod sides;
#[cfg(test)]
mod tests;
mod values;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use base::cost::Mutex;
use base::workers::{report, yield_now};
use protocol::record::value::Value;
use protocol::record::{GrantAction, RecordId, RecordKind, StoredRecord};
use protocol::trust::{Grant, Judge as _, MeshTrust};
use protocol::view::Topic;
use storage::meta::{AuditContext, Conflict, EventDetail, MAX_HEADS, MetaError, called};

use self::grants::SiteTerms;
use self::history::{History, MERGE_ACTOR, Origin, Version};
use super::renewal::check_readable;
use super::{MeshError, Site};

/// The delay after a failure, and between two looks while the site catches up.
const RETRY: Duration = Duration::from_secs(1);

/// The most versions of one topic that are read, the nearest to its heads first.
const MAX_VERSIONS: usize = 4096;

/// The most merges of the same changes. Authorities whose rules differ would otherwise correct each other for ever.
const MAX_MERGES: usize = 32;

/// The entries that are read at once.
const PAGE: usize = 256;

/// An authority's progress in merging.
#[derive(Debug, Default)]
pub(super) struct Merging {
    progress: tokio::sync::Mutex<Progress>,
    /// The topics whose merge no administrator has confirmed or replaced.
    merged: Mutex<BTreeSet<Topic>>,
}

#[derive(Debug, Default)]
struct Progress {
    /// The cursor of the last record that was seen, and the trust state at that time. `None` before the first pass.
    seen: Option<(u64, Arc<MeshTrust>)>,
    /// The topics that remain to be examined.
    due: BTreeSet<Topic>,
}

/// Whether administrators change records of this kind. Cuts remove the history of the excepted kinds.
fn is_merged(kind: RecordKind) -> bool {
    kind == RecordKind::GRANT || kind.action() == Some(GrantAction::Administer) && !kind.ends()
}

impl Site {
    /// Merges concurrent changes as they arrive, for as long as it is polled.
    pub async fn keep_merging(&self) {
        let mut commits = self.store.meta().commits();
        loop {
            let is_early = self.is_catching_up() && self.may_issue();
            let outcome = report("concurrent changes can't be merged", self.merge_concurrent_changes().await);
            if is_early || outcome.is_none() {
                self.clock.sleep(RETRY).await;
            } else if commits.changed().await.is_err() {
                return;
            }
        }
    }

    /// Merges the concurrent changes that have arrived, if this site is an authority.
    pub(crate) async fn merge_concurrent_changes(&self) -> Result<(), MetaError> {
        // A site that catches up would merge old conflicts whose resolutions it has yet to receive.
        if !self.may_issue() || self.is_follower() || self.is_catching_up() {
            return Ok(());
        }
        let trust = self.records.trust();
        if trust.nodes().nth(1).is_none() {
            return Ok(());
        }
        let mut progress = self.merging.progress.lock().await;
        self.find_due(&mut progress, trust).await?;
        while let Some(topic) = progress.due.first().cloned() {
            match Box::pin(self.merge_topic(&topic)).await {
                Ok(()) => {}
                Err(MeshError::Meta(error)) if !matches!(error, MetaError::Level(_)) => return Err(error),
                Err(error) => {
                    let subject = self.conflict_subject(&topic);
                    tracing::warn!(kind = %topic.kind, subject, %error, "this site can't merge concurrent changes");
                }
            }
            progress.due.remove(&topic);
            yield_now().await;
        }
        Ok(())
    }

    /// Notes the topics of new records. All topics are due at first, and when the standing of an authority changes, since
    /// that can void or restore any of its records.
    async fn find_due(&self, progress: &mut Progress, trust: Arc<MeshTrust>) -> Result<(), MetaError> {
        let meta = self.store.meta();
        let has_same_authorities = |known: &Arc<MeshTrust>| {
            Arc::ptr_eq(known, &trust) || !trust.changed_since(known).iter().any(|node| trust.may_admit(node))
        };
        let seen = progress.seen.as_ref().filter(|(_, known)| has_same_authorities(known));
        let cursor = if let Some(&(cursor, _)) = seen {
            let mut note = |_: u64, stored: &StoredRecord| {
                if stored.record.body().is_some_and(|body| is_merged(body.kind)) {
                    progress.due.extend(Topic::of(&stored.record));
                }
            };
            meta.feed(cursor).drain(&mut note).await?
        } else {
            let cursor = meta.last_cursor()?;
            progress.due.extend(trust.nodes().map(|node| self.topic(RecordKind::GRANT, &node)));
            let mut after = 0;
            loop {
                let entries = meta.entries(after, PAGE)?;
                let Some(last) = entries.last() else { break cursor };
                after = last.at;
                progress.due.extend(entries.into_iter().map(|entry| entry.topic).filter(|it| is_merged(it.kind)));
                yield_now().await;
            }
        };
        progress.seen = Some((cursor, trust));
        Ok(())
    }

    async fn merge_topic(&self, topic: &Topic) -> Result<(), MeshError> {
        let Some(history) = self.history(topic)? else {
            self.merging.merged.lock().remove(topic);
            return Ok(());
        };
        let changes = history.last_changes();
        let merges = history.merges_after(&changes);
        let is_contested = changes.len() > 1;
        if is_contested && merges > 0 {
            self.merging.merged.lock().insert(topic.clone());
        } else {
            self.merging.merged.lock().remove(topic);
        }
        if !is_contested && merges == 0 || merges >= MAX_MERGES || changes.is_empty() {
            return Ok(());
        }
        let act = AuditContext { actor: MERGE_ACTOR.into(), ..self.own_context("merge") };
        if topic.kind == RecordKind::GRANT {
            let roster = self.records.refreshed();
            let terms = SiteTerms::merged(&history, &|scope| roster.name_of(scope).cloned());
            return self.write_site_terms(topic, terms, false, act).await;
        }
        let Some(value) = values::correction(topic, &history) else { return Ok(()) };
        let records = Vec::from_iter(changes.iter().map(|version| version.id.to_string())).join("+");
        self.write_settlement(topic, value, records, act).await
    }

    /// Reads the versions of a topic. Returns `None` if its only head is a change that has settled everything, and while
    /// a version is missing: the versions on both sides of the gap would seem concurrent.
    fn history(&self, topic: &Topic) -> Result<Option<History>, MetaError> {
        let meta = self.store.meta();
        let heads = meta.heads(topic)?;
        if heads.is_empty() || matches!(heads.as_slice(), [head] if Origin::of(&head.record) == Origin::Change) {
            return Ok(None);
        }
        let trust = meta.trust();
        let roster = self.records.refreshed();
        let head_ids = Vec::from_iter(heads.iter().map(|head| head.record.id()));
        let mut named = BTreeSet::from_iter(head_ids.iter().copied());
        let mut versions = Vec::new();
        let mut layer = heads;
        while !layer.is_empty() && versions.len() < MAX_VERSIONS {
            let mut wanted: Vec<RecordId> = Vec::new();
            let mut needed = BTreeSet::new();
            for stored in layer.iter().filter(|stored| Topic::of(&stored.record).as_ref() == Some(topic)) {
                let judgement = trust.evaluate(&stored.record, topic.kind.action(), roster.name_of(&topic.scope));
                let version = Version::read(topic.kind, stored, judgement.is_ok());
                wanted.extend(version.prev.iter().filter(|id| named.insert(**id)));
                // A void version may name predecessors that never existed.
                if version.origin != Origin::Void {
                    needed.extend(version.prev.iter().filter(|id| wanted.contains(*id)).copied());
                }
                versions.push(version);
            }
            layer = meta.held_records(wanted)?;
            if !needed.is_subset(&layer.iter().map(|stored| stored.record.id()).collect()) {
                return Ok(None);
            }
        }
        Ok(Some(History::new(head_ids, versions)))
    }

    /// Writes the value that settles a topic, or with `None` its delete.
    async fn write_settlement(
        &self,
        topic: &Topic,
        value: Option<Value>,
        record: String,
        act: AuditContext,
    ) -> Result<(), MeshError> {
        let about = format!("{} {}", topic.kind, self.conflict_subject(topic));
        let event = EventDetail::ConflictSettled { about, record };
        let value = value.as_ref().map(Value::encode);
        self.store.meta().write_trust_record(topic.clone(), value, self.store.due(), act, Some(event)).await?;
        Ok(self.records.model().refresh()?)
    }

    /// The grant in force for the site that a topic is about. An authority has none here: it carries all projects.
    fn current_grant(trust: &MeshTrust, topic: &Topic) -> Option<(RecordId, Grant)> {
        let node = grants::node_of(topic).filter(|node| !trust.may_admit(node))?;
        let id = trust.current(&node)?;
        Some((id, trust.grant(&id)?.clone()))
    }

    /// Issues a site's next grant with these terms. A merge is left out if the site has them, but a choice is written.
    async fn write_site_terms(
        &self,
        topic: &Topic,
        terms: Option<SiteTerms>,
        is_choice: bool,
        act: AuditContext,
    ) -> Result<(), MeshError> {
        let own = self.issues()?;
        let _turn = self.turn.lock().await;
        let trust = self.records.trust();
        let Some(((id, current), terms)) = Self::current_grant(&trust, topic).zip(terms) else { return Ok(()) };
        if !is_choice && terms.are_met_by(&current) {
            return Ok(());
        }
        check_readable(&trust, &id)?;
        let next = terms.applied_to(self.next_grant(&trust, &own, &current, false)?);
        self.write_rights(&trust, &current, next, act).await
    }

    /// Lists the conflicts that wait for a decision, each with the version in force first. At an authority they include
    /// those that were merged.
    pub fn conflicts(&self, limit: usize) -> Result<Vec<Conflict>, MetaError> {
        let meta = self.store.meta();
        let trust = meta.trust();
        let merged = Vec::from_iter(self.merging.merged.lock().iter().take(limit).cloned());
        let mut conflicts = Vec::new();
        for topic in merged {
            let Some(history) = self.history(&topic)? else { continue };
            let changes = history.last_changes();
            let current = Self::current_grant(&trust, &topic).map(|(id, _)| id);
            // The rights of a site that was removed need no decision.
            if changes.len() < 2 || topic.kind == RecordKind::GRANT && current.is_none() {
                continue;
            }
            let in_force = current.or(history.heads().last().map(|head| head.id));
            let sides = changes.iter().rev().map(|version| version.id).filter(|id| Some(*id) != in_force);
            let ids = Vec::from_iter(in_force.into_iter().chain(sides));
            let count = ids.len() as u64;
            let heads = meta.held_records(ids.into_iter().take(MAX_HEADS).collect())?;
            conflicts.push(Conflict { topic, heads, count });
        }
        let listed = BTreeSet::from_iter(conflicts.iter().map(|conflict| conflict.topic.clone()));
        for mut conflict in meta.conflicts(limit)?.into_iter().filter(|conflict| !listed.contains(&conflict.topic)) {
            if let Some((current, _)) = Self::current_grant(&trust, &conflict.topic) {
                conflict.heads.sort_by_key(|head| head.record.id() != current);
            }
            conflicts.push(conflict);
        }
        conflicts.truncate(limit);
        Ok(conflicts)
    }

    /// The name of a conflict's subject. For a grant it is that of its site.
    #[must_use]
    pub fn conflict_subject(&self, topic: &Topic) -> String {
        let roster = self.records.present();
        if let Some(project) = roster.name_of(&topic.scope).filter(|_| topic.kind == RecordKind::PROJECT) {
            return project.to_string();
        }
        grants::node_of(topic).map_or_else(|| called(topic), |node| self.name_of(&node))
    }

    /// Resolves a merged conflict, or one about a site, by one of its versions. Returns `false` for any other record.
    pub async fn choose_version(&self, record: RecordId, act: AuditContext) -> Result<bool, MeshError> {
        let stored = self.store.meta().held_records(vec![record])?.pop();
        let topic = stored.and_then(|stored| Topic::of(&stored.record));
        let Some(topic) = topic.filter(|topic| is_merged(topic.kind)) else { return Ok(false) };
        let Some(history) = self.history(&topic)? else { return Ok(false) };
        let changes = history.last_changes();
        let current = Self::current_grant(&self.records.trust(), &topic).map(|(id, _)| id);
        let is_side = changes.iter().chain(&history.heads()).any(|it| it.id == record) || current == Some(record);
        let is_open = changes.len() > 1 || history.heads().len() > 1;
        let Some(chosen) = history.get(&record).filter(|_| is_side && is_open) else { return Ok(false) };
        if current.is_some() {
            let terms = chosen.grant().map(SiteTerms::of);
            self.write_site_terms(&topic, terms, true, act).await?;
        } else if topic.kind != RecordKind::GRANT && history.merges_after(&changes) > 0 {
            self.issues()?;
            self.write_settlement(&topic, chosen.value.clone(), record.to_string(), act).await?;
        } else {
            return Ok(false);
        }
        Ok(true)
    }
}
