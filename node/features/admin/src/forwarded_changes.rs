//! Undoes the changes to tags and manifests that were signed at the request of a stolen site.
//!
//! No revocation voids them, because an honest site signed them. Their actor names the requesting site, and a new
//! record restores the version before them. That record is marked too, so a corrected revocation can undo it in turn.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use api_types::membership::{AffectedItem, RemovalPreview};
use base::workers::report;
use base::workers::yield_now;
use protocol::delete_hold::ForwardingSite;
use protocol::identity::NodeKey;
use protocol::record::value::{TagMode, TagValue, Value};
use protocol::record::{RecordId, RecordKind, StoredRecord, ValueLayout as _};
use protocol::trust::MeshTrust;
use protocol::view::Topic;
use protocol::{Digest, Timestamp};
use storage::meta::{ActorOrigin, AuditContext, MetaError, VIA_MARK, called};

use crate::Admin;

/// The actor of the records that undo a change.
const UNDO_ACTOR: &str = "portolan via:revocation";

/// Most earlier versions of a tag or manifest that are searched for the one before the theft.
const MOST_VERSIONS: usize = 100_000;

/// Most items in a list of a preview.
const PREVIEWED: usize = 100;

/// The least time between two passes.
const PAUSE: Duration = Duration::from_millis(500);

/// The wait after a pass that failed.
const RETRY: Duration = Duration::from_secs(10);

/// The stolen sites, each with the time of its theft.
#[derive(Default, PartialEq, Eq)]
struct CompromisedSites(BTreeMap<NodeKey, Timestamp>);

impl CompromisedSites {
    fn of(trust: &MeshTrust) -> Self {
        Self::among(trust, trust.nodes())
    }

    fn among(trust: &MeshTrust, nodes: impl Iterator<Item = NodeKey>) -> Self {
        Self(nodes.filter_map(|node| Some((node, trust.compromised_since(&node)?))).collect())
    }

    /// The sites that were stolen when the record was written.
    fn at(&self, stored: &StoredRecord) -> impl Iterator<Item = &NodeKey> {
        let written = stored.record.time().moment();
        self.0.iter().filter(move |(_, since)| written >= **since).map(|(node, _)| node)
    }

    fn requested(&self, stored: &StoredRecord) -> bool {
        let marked = stored.record.body().filter(|body| body.actor.contains(VIA_MARK));
        marked.is_some_and(|body| {
            self.at(stored).any(|node| body.actor.ends_with(&ForwardingSite::of(node).actor_suffix()))
        })
    }
}

/// The results of earlier passes, so that the next one reads only new records.
#[derive(Default)]
pub(super) struct UndoProgress {
    trust: Option<Arc<MeshTrust>>,
    compromised: CompromisedSites,
    read_to: u64,
    topics: BTreeSet<Topic>,
}

/// A head that has to be replaced.
struct Reversal {
    head: StoredRecord,
    /// The digest that the replacement names; `None` for a delete.
    digest: Option<Digest>,
    value: Option<Vec<u8>>,
    is_for_this_site: bool,
}

impl Admin {
    /// Undoes forwarded changes as revocations arrive, for as long as it is polled.
    pub async fn follow_compromised_sites(&self) {
        let (mut commits, mut progress) = (self.store.meta().commits(), UndoProgress::default());
        loop {
            if report(
                "changes requested by a stolen site could not be undone; retrying soon",
                self.undo_forwarded(&mut progress).await,
            )
            .is_none()
            {
                progress.trust = None;
                self.clock.sleep(RETRY).await;
                continue;
            }
            if !progress.compromised.0.is_empty() {
                self.clock.sleep(PAUSE).await;
            }
            if commits.changed().await.is_err() {
                return;
            }
        }
    }

    /// Adds the changes that this site and others would undo to a preview.
    pub(super) async fn preview_forwarded(&self, site: &str, preview: &mut RemovalPreview) -> Result<(), MetaError> {
        let Some((node, since)) = self.site.key_of(site).zip(preview.since) else { return Ok(()) };
        let mut compromised = CompromisedSites::of(&self.store.meta().trust());
        compromised.0.insert(node, Timestamp(since));
        for topic in self.marked_topics(&compromised, 0).await?.0 {
            let (kind, name) = match topic.key.as_manifest().filter(|_| topic.kind == RecordKind::MANIFEST) {
                Some((repository, _)) => ("image", repository.to_string()),
                None => ("tag", called(&topic)),
            };
            for Reversal { head, digest, .. } in self.reversals(&topic, &compromised)? {
                for (list, digest) in [(&mut preview.goes, named_digest(&head)), (&mut preview.returns, digest)] {
                    let Some(digest) = digest else { continue };
                    let item = AffectedItem { kind: kind.into(), name: name.clone(), digest: Some(digest.to_string()) };
                    if !list.items.contains(&item) {
                        list.total += 1;
                        list.items.push(item);
                        list.items.truncate(PREVIEWED);
                    }
                }
            }
        }
        Ok(())
    }

    /// Writes the reversals that this site is responsible for. Idempotent.
    pub(super) async fn undo_forwarded(&self, progress: &mut UndoProgress) -> Result<(), MetaError> {
        let meta = self.store.meta();
        let (trust, mut topics) = (meta.trust(), BTreeSet::new());
        if !progress.trust.as_ref().is_some_and(|seen| Arc::ptr_eq(seen, &trust)) {
            let known = progress.compromised.0.keys().copied();
            let compromised = match &progress.trust {
                Some(seen) => CompromisedSites::among(&trust, known.chain(trust.differences(seen))),
                None => CompromisedSites::of(&trust),
            };
            if compromised != progress.compromised {
                (progress.compromised, progress.read_to) = (compromised, 0);
            }
            // A revocation's lists, or the right to delete, may have arrived.
            topics.clone_from(&progress.topics);
            progress.trust = Some(Arc::clone(&trust));
        }
        if (progress.compromised.0.is_empty() && topics.is_empty()) || trust.lasting(&meta.author()).is_none() {
            return Ok(());
        }
        let (fresh, read_to) = self.marked_topics(&progress.compromised, progress.read_to).await?;
        progress.read_to = read_to;
        progress.topics.extend(fresh.iter().cloned());
        topics.extend(fresh);
        let mut topics: Vec<Topic> = topics.into_iter().collect();
        // A tag needs its manifest.
        topics.sort_by_key(|topic| topic.kind == RecordKind::TAG);
        for topic in topics {
            for Reversal { head, value, is_for_this_site, .. } in self.reversals(&topic, &progress.compromised)? {
                if !is_for_this_site {
                    continue;
                }
                let (name, via) = (called(&topic), ActorOrigin::default());
                let act =
                    AuditContext { actor: UNDO_ACTOR.into(), at: self.clock.now(), request: "revocation".into(), via };
                match meta.rewrite_record(topic.clone(), value, vec![head.record.id()], self.store.due(), act).await {
                    Ok(Some(_)) => tracing::info!(name, "a tag or image was put back after a revocation"),
                    Ok(None) => {}
                    Err(MetaError::Content(why)) => {
                        tracing::warn!(name, %why, "a change requested by a stolen site was not undone");
                    }
                    Err(error) => return Err(error),
                }
            }
            yield_now().await;
        }
        Ok(())
    }

    /// Returns the topics of the marked records that arrived after a sequence number, and the last sequence number.
    async fn marked_topics(
        &self,
        compromised: &CompromisedSites,
        from: u64,
    ) -> Result<(BTreeSet<Topic>, u64), MetaError> {
        let mut topics = BTreeSet::new();
        let mut visit = |_, stored: &StoredRecord| {
            // A new reversal must not cause another one.
            if compromised.requested(stored) || (from == 0 && is_undo(stored)) {
                topics.extend(Topic::of(&stored.record));
            }
        };
        let last = self.store.meta().feed(from).drain(&mut visit).await?;
        Ok((topics, last))
    }

    /// The marked heads of a topic that differ from the last honest version.
    fn reversals(&self, topic: &Topic, compromised: &CompromisedSites) -> Result<Vec<Reversal>, MetaError> {
        let (meta, mut found) = (self.store.meta(), Vec::new());
        let name = match topic.kind {
            RecordKind::TAG => topic.key.as_tag().map(|(repository, _)| repository.project()),
            RecordKind::MANIFEST => topic.key.as_manifest().map(|(repository, _)| repository.project()),
            _ => None,
        };
        let mode = self.model.read(|snapshot| {
            let project = snapshot.project(name.as_ref()?).filter(|project| project.scope == topic.scope)?;
            Some((project.settings.mode.clone(), project.settings.epoch))
        });
        let Some((mode, epoch)) = mode else { return Ok(found) };
        let (trust, heads) = (meta.trust(), meta.heads(topic)?);
        let is_skipped = |stored: &StoredRecord| {
            is_undo(stored)
                || compromised.requested(stored)
                || trust.ruling(&stored.record) == Some(false)
                || compromised.at(stored).any(|node| *node == stored.record.author())
        };
        let has_honest_head = heads.iter().any(|head| !is_skipped(head));
        for head in heads {
            let before = match (has_honest_head, compromised.requested(&head), is_undo(&head)) {
                // A delete of this head alone lets the honest one count.
                (true, true, _) => None,
                (false, true, _) | (false, _, true) => {
                    match self.version_before(head.record.id(), &is_skipped)? {
                        // A reversal stands once the version that it restored has been cut.
                        (None, true) if is_undo(&head) => continue,
                        (before, _) => before,
                    }
                }
                _ => continue,
            };
            let digest = before.as_ref().and_then(named_digest);
            if digest == named_digest(&head) {
                continue;
            }
            let is_signer = head.record.author() == meta.author();
            let tag = |home| Some(TagValue::new(digest, epoch, home).to_bytes());
            let (value, is_for_this_site) = match (topic.kind == RecordKind::TAG, &mode) {
                (true, TagMode::Home(site)) => (tag(true), *site == self.site.name()),
                (true, TagMode::Converge) => (tag(false), is_signer),
                (false, _) => (digest.and(before).and_then(|before| Some(before.value?.to_vec())), is_signer),
            };
            found.push(Reversal { head, digest, value, is_for_this_site });
        }
        Ok(found)
    }

    /// The newest version that a record follows, apart from those that `skips` accepts, and whether a cut has removed
    /// one on the way.
    fn version_before(
        &self,
        record: RecordId,
        skips: &(dyn Fn(&StoredRecord) -> bool + Sync),
    ) -> Result<(Option<StoredRecord>, bool), MetaError> {
        let (mut open, mut seen, mut found) = (vec![record], BTreeSet::new(), Vec::new());
        let (mut topic, mut is_cut) = (None, false);
        while !open.is_empty() && seen.len() < MOST_VERSIONS {
            for stored in self.store.meta().held_records(std::mem::take(&mut open))? {
                let about = Topic::of(&stored.record);
                if about != *topic.get_or_insert_with(|| about.clone()) {
                    continue;
                }
                is_cut |= self.store.meta().follows_removed(&stored)?;
                match stored.record.body() {
                    Some(body) if skips(&stored) => open.extend(body.prev.iter().filter(|id| seen.insert(**id))),
                    Some(_) | None => found.push(stored),
                }
            }
        }
        Ok((found.into_iter().max_by_key(|stored| stored.record.time()), is_cut))
    }
}

fn is_undo(stored: &StoredRecord) -> bool {
    stored.record.body().is_some_and(|body| body.actor == UNDO_ACTOR)
}

/// The manifest that a version of a tag or manifest names; `None` for a delete.
fn named_digest(stored: &StoredRecord) -> Option<Digest> {
    let body = stored.record.body()?;
    match Value::read(body.kind, stored.value.as_deref()?) {
        Ok(Value::Tagged(tag)) => tag.digest,
        Ok(Value::Pushed(pushed)) if !pushed.withdrawn => body.key.as_manifest().map(|(_, digest)| digest),
        _ => None,
    }
}
