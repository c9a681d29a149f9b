//! The work that cuts cause, in steps of one short transaction: restoring first, then setting aside, then erasing.

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol::Timestamp;
use protocol::cut::RecordName;
use protocol::identity::NodeKey;
use protocol::record::{RecordId, RecordKind, ScopeId, StoredRecord};
use protocol::trust::MeshTrust;
use protocol::view::{ProjectFacts, Topic, ViewChanges};
use redb::ReadableTable;
use serde::{Deserialize, Serialize};

use super::removal::AsideRow;
use super::{CutNames, Fate, Mark, QUEUE, Review, SuspectCuts};
use crate::meta::redb::failure::Failure;
use crate::meta::redb::records::read_id;
use crate::meta::redb::tables::{self, Tables, join};
use crate::meta::redb::writing::Writing;
use crate::meta::{AuditContext, MetaError, MetaStore, rows};

/// Records that one step moves. A push waits for the step before it.
pub(super) const STEP: usize = 64;

/// Records that one step looks at, or erases.
const GLANCE: usize = 8 * STEP;

/// The bytes of pages that a step changes: about four for each record.
const WEIGHT: usize = STEP * 4 * 4096;

/// A cut that is not carried out yet.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Queued {
    pub(super) scope: ScopeId,
    pub(super) cut: RecordId,
    /// The names that are done, anchors first.
    pub(super) done: usize,
}

/// Intent: do the next piece of work on the history.
#[derive(Clone, Debug)]
pub struct HistoryStep {
    /// Whether this site has been in touch with an authority for a window. See [`SuspectCuts`].
    pub in_touch: bool,
    /// As in [`crate::meta::PublishManifest`].
    pub due: Timestamp,
    /// The actor and time of the records that the step writes.
    pub act: AuditContext,
}

impl HistoryStep {
    /// The actor of the records that steps write. They change no image, so they cause no event.
    pub const ACTOR: &str = "portolan:history";
}

/// The records that one step takes out of the view.
#[derive(Default)]
struct Batch {
    names: CutNames,
    seen: BTreeSet<RecordId>,
    anchors: Vec<StoredRecord>,
    /// Each with the cut that drops it, predecessors first.
    drops: Vec<(StoredRecord, RecordId)>,
}

impl Batch {
    /// Adds a record after all its predecessors that cuts name. Their times may be in any order.
    fn add<T: ReadableTable<&'static [u8], &'static [u8]>>(
        &mut self,
        tables: &Tables<T>,
        held: StoredRecord,
    ) -> Result<(), Failure> {
        let mut open = vec![(held, None)];
        while let Some((held, dropped_by)) = open.pop() {
            if let Some(by) = dropped_by {
                self.drops.push((held, by));
            } else if self.seen.insert(held.record.id()) {
                match self.names.fate(tables, &held.record)? {
                    Fate::Stays => {}
                    Fate::Anchor => self.anchors.push(held),
                    Fate::Dropped { by, .. } => {
                        let before = tables.predecessors_of(&held.record)?;
                        open.push((held, Some(by)));
                        open.extend(before.into_iter().map(|held| (held, None)));
                    }
                }
            }
        }
        Ok(())
    }
}

impl MetaStore {
    /// Does the next piece of work. Returns the records that may have entered or left the set, or `None` if there is no work.
    pub async fn step_history(&self, step: HistoryStep) -> Result<Option<Vec<RecordId>>, MetaError> {
        let has_work = self.read(|view| {
            let (history, oldest) = (view.history()?, view.aside()?.aside_after(0, 1)?.pop());
            let through = history.state()?.final_through;
            Ok(history.lags_behind_cuts()? || oldest.is_some_and(|(_, row)| row.since <= through))
        });
        if !has_work? {
            return Ok(None);
        }
        self.queue.write(WEIGHT, move |writing| writing.step_history(&step)).await.map(Some)
    }
}

impl<T: ReadableTable<&'static [u8], &'static [u8]>> Tables<T> {
    /// Whether a scope is a deleted project whose content has no rows.
    pub(super) fn is_let_go(&self, scope: &ScopeId) -> Result<bool, Failure> {
        let name = self.facts.get(&scope.0)?.filter(ProjectFacts::is_closed).and_then(|facts| facts.name);
        name.map_or(Ok(false), |name| Ok(!self.held_scopes.has(&tables::named(&name, scope))?))
    }

    /// The records, in the set or followed by one in it, whose ids fit a name.
    fn fitting(&self, name: &RecordName) -> Result<Vec<RecordId>, Failure> {
        Ok(self.numbers.page(&name.id, None, usize::MAX, |rest, _| read_id(&join(&[&name.id, rest])).map(Some))?.items)
    }
}

const fn is_content(kind: RecordKind) -> bool {
    matches!(kind, RecordKind::TAG | RecordKind::MANIFEST)
}

impl Writing<'_> {
    fn step_history(&mut self, step: &HistoryStep) -> Result<Vec<RecordId>, Failure> {
        let state = self.tables.history.state()?;
        match (state.review, self.tables.history.first(QUEUE)?) {
            (Some(Review::Aside(below)), _) => self.review_aside(below, step.due),
            (Some(Review::Anchors(after)), _) => self.review_anchors(after, step.due).map(|()| Vec::new()),
            (None, Some(stamp)) => self.carry_out(&join(&[QUEUE, &stamp]), step),
            (None, None) => self.erase(state.final_through, step).map(|()| Vec::new()),
        }
    }

    fn carry_out(&mut self, key: &[u8], step: &HistoryStep) -> Result<Vec<RecordId>, Failure> {
        let mut queued: Queued = self.tables.history.promised(key)?;
        let (cut, since) = (self.tables.cut(&queued.cut)?, self.tables.cuts.counts_since(&queued.scope, &queued.cut)?);
        let (mut batch, mut bereft) = (Batch::default(), Vec::new());
        for name in cut.anchors.iter().chain(cut.drop.iter()).skip(queued.done).take(GLANCE) {
            for id in self.tables.fitting(name)? {
                if let Some(held) = self.tables.library().get(&id)? {
                    batch.add(&self.tables, held)?;
                } else if since.is_some() && cut.drop.has(name) && !self.tables.is_dropped(&queued.scope, &id)? {
                    for next in self.tables.followers_of(&id)?.iter().filter(|next| next.scope() == queued.scope) {
                        self.change_mark(&id, |mark| mark.dropped_by = Some(queued.cut))?;
                        bereft.push(next.id());
                    }
                }
            }
            queued.done += 1;
            if batch.seen.len() >= STEP {
                break;
            }
        }
        if queued.done < cut.anchors.len() + cut.drop.len() {
            self.tables.history.put(key, &queued)?;
        } else {
            self.tables.history.remove(key)?;
        }
        let author = self.tables.library().promised_id(&queued.cut)?.record.author();
        if !self.tables.is_let_go(&queued.scope)? {
            self.count_live(&batch, author, since.filter(|_| step.in_touch))?;
        }
        if !self.tables.history.any(QUEUE)? && self.tables.history.state()?.took_live {
            self.change_history(|state| state.took_live = false)?;
            self.alert_workers();
        }
        let mut changed = self.take_out(&batch, step)?;
        // The predecessor that these records waited for will never come.
        self.rewrite_hidden(&bereft, &mut changed)?;
        self.follow_history(changed, step.due)?;
        // With the records of a cut that has stopped counting: they were not offered to peers while it did.
        Ok(batch.seen.into_iter().collect())
    }

    /// Notes the live tags and manifests of a batch. They make a cut suspect if its stamp is given.
    fn count_live(&mut self, batch: &Batch, author: NodeKey, since: Option<u64>) -> Result<(), Failure> {
        let all = batch.anchors.iter().chain(batch.drops.iter().map(|(held, _)| held));
        let live = self.view(|view, _, _| {
            let is_live = |held: &&StoredRecord| {
                let topic = Topic::of(&held.record).filter(|topic| is_content(topic.kind));
                topic.is_some_and(|topic| view.topic(&topic).live == Some(held.record.id()))
            };
            all.filter(is_live).count() as u64
        })?;
        if live == 0 {
            return Ok(());
        }
        self.change_history(|state| {
            if !std::mem::replace(&mut state.took_live, true) {
                tracing::warn!(%author, "a cut removes live images: this site missed their deletes, or it is forged");
            }
            let Some(since) = since else { return };
            let earlier = state.suspect.filter(|(_, stamp)| *stamp > state.final_through);
            // The first suspect stays, so that a thief can't replace it by another.
            if earlier.is_none_or(|(cuts, _)| cuts.author == author) {
                let removed = live + earlier.map_or(0, |(cuts, _)| cuts.removed);
                state.suspect = Some((SuspectCuts { author, removed }, since));
            }
        })
    }

    fn take_out(&mut self, batch: &Batch, step: &HistoryStep) -> Result<ViewChanges, Failure> {
        let all = || batch.anchors.iter().chain(batch.drops.iter().map(|(held, _)| held));
        all().try_for_each(|held| self.save_what_is_needed(held, step))?;
        let mut anchors = Vec::new();
        for id in batch.anchors.iter().map(|held| held.record.id()) {
            anchors.extend(self.mark_fate(&id, Fate::Anchor)?.then_some(id));
        }
        let mut changed = self.view(|view, set, trust| view.insert_all(set, trust, &anchors))?;
        let mut removed = Vec::new();
        for (held, by) in &batch.drops {
            self.release_description(&held.record)?;
            removed.push((held.record.clone(), self.set_aside(held, *by)?));
        }
        // The renewal that stays repeats those that leave, unless the cut is forged.
        if removed.iter().any(|(record, _)| self.trust.rests_on(record)) {
            self.trust_again()?;
        }
        let more = self.view(|view, set, trust| view.remove_all(set, trust, &removed))?;
        changed.topics.extend(more.topics.into_iter().chain(all().filter_map(|held| Topic::of(&held.record))));
        changed.projects.extend(more.projects);
        Ok(changed)
    }

    /// Like [`Writing::follow`]. A project that was let go stays so, although a part of its records has another census.
    fn follow_history(&mut self, mut changed: ViewChanges, due: Timestamp) -> Result<(), Failure> {
        for scope in changed.topics.iter().map(|topic| topic.scope).collect::<BTreeSet<_>>() {
            if !changed.projects.contains(&scope) && self.tables.is_let_go(&scope)? {
                let topics = changed.topics.extract_if(.., |topic| topic.scope == scope).collect();
                self.follow_entries(&ViewChanges { topics, ..ViewChanges::default() })?;
            }
        }
        self.follow(&changed, due)
    }

    fn review_aside(&mut self, mut below: u64, due: Timestamp) -> Result<Vec<RecordId>, Failure> {
        let (mut names, mut restored, mut unseen) = (CutNames::default(), Vec::new(), Vec::new());
        let mut review = Review::Aside(below);
        for _ in 0..GLANCE {
            let Some((stamp, row)) = self.tables.aside.aside_below(below)? else {
                review = Review::Anchors(RecordId([0; 32]));
                break;
            };
            (below, review) = (stamp, Review::Aside(stamp));
            match names.fate(&self.tables, &row.held.record)? {
                Fate::Dropped { since, .. } if since <= row.since => {}
                Fate::Dropped { since, .. } => {
                    self.tables.aside.put_raw(&stamp.to_be_bytes(), &AsideRow { since, ..row }.encode())?;
                }
                fate @ (Fate::Stays | Fate::Anchor) => {
                    self.tables.aside.remove(&stamp.to_be_bytes())?;
                    self.restore(&row, fate)?;
                    restored.push(row.held.record.id());
                    if !self.view(|view, set, trust| view.insert_oldest(set, trust, &row.held))? {
                        unseen.push(row.held.record.id());
                    }
                }
            }
            if restored.len() == STEP {
                break;
            }
        }
        self.change_history(|state| state.review = Some(review))?;
        let changed = self.view(|view, set, trust| view.insert_all(set, trust, &unseen))?;
        self.follow_history(changed, due).map(|()| restored)
    }

    fn review_anchors(&mut self, after: RecordId, due: Timestamp) -> Result<(), Failure> {
        let page = self
            .tables
            .cut_marks
            .page(&[], Some(&after.0), STEP, |id, mark| Ok(Some((read_id(id)?, rows::decode::<Mark>(mark)?))))?;
        let (mut names, mut freed) = (CutNames::default(), Vec::new());
        for (id, _) in page.items.iter().filter(|(_, mark)| mark.is_anchor) {
            if names.fate(&self.tables, &self.tables.library().promised_id(id)?.record)? == Fate::Stays {
                self.mark_fate(id, Fate::Stays)?;
                freed.push(*id);
            }
        }
        let changed = self.view(|view, set, trust| view.insert_all(set, trust, &freed))?;
        self.follow_history(changed, due)?;
        let review = page.items.last().filter(|_| page.more).map(|(id, _)| Review::Anchors(*id));
        self.change_history(|state| state.review = review)?;
        if review.is_none() { self.end_review(due) } else { Ok(()) }
    }

    /// Workers see no record leave or return, but they look at everything again when trust is replaced.
    fn alert_workers(&mut self) {
        self.trust = Arc::new(MeshTrust::clone(&self.trust));
    }

    fn end_review(&mut self, due: Timestamp) -> Result<(), Failure> {
        // Renewals may have returned. This also alerts the workers.
        self.trust_again()?;
        // A deleted project may have got back pushes that its delete had not seen.
        let mut changed = ViewChanges::default();
        for scope in self.tables.facts.page(&[], None, usize::MAX, tables::read_named)?.items {
            if self.tables.cuts.any(&scope.0)? && self.tables.is_let_go(&scope)? {
                changed.projects.insert(scope);
            }
        }
        self.follow(&changed, due)
    }

    fn erase(&mut self, through: u64, step: &HistoryStep) -> Result<(), Failure> {
        let mut erased = 0;
        for (stamp, row) in self.tables.aside.aside_after(0, 4 * STEP)? {
            if row.since > through {
                break;
            }
            self.tables.aside.remove(&stamp.to_be_bytes())?;
            if let Some(topic) = Topic::of(&row.held.record) {
                self.clean_up_after(&topic, step)?;
            }
            erased += 1;
        }
        self.change_history(|state| state.erased += erased)
    }
}
