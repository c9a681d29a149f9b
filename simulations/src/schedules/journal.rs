//! The writes that were acknowledged, each with what its site had seen, and the check of the final view against them.

use std::collections::{BTreeMap, BTreeSet};

use protocol::record::{RecordId, RecordKind, RecordLookup as _, RecordSet, ScopeId};
use protocol::trust::VoidReason;
use protocol::view::{MemoryViewStore, Topic, View};

use super::site::Site;
use super::{ScheduleRun, Step};

/// A version of a tag or manifest.
pub(super) struct Write {
    pub(super) id: RecordId,
    pub(super) deletes: bool,
    pub(super) author: u8,
    /// Whether its site may delete what others pushed.
    pub(super) may_delete: bool,
    pub(super) past: Past,
}

/// A site's knowledge of a tag or manifest before it writes.
#[derive(Default)]
pub(super) struct Past {
    /// The versions that count there. The write must replace them.
    shown: BTreeSet<RecordId>,
    /// All versions that it has, and those that their sites had. The write may replace no others.
    known: BTreeSet<RecordId>,
}

#[derive(Default)]
pub(super) struct Journal {
    writes: BTreeMap<Topic, Vec<Write>>,
    /// Project deletes that were not undone.
    pub(super) closings: Vec<(ScopeId, RecordId)>,
    /// Topics that only the shadow checks: a thief chose predecessors, or a restored site forgot its own write.
    pub(super) unordered: BTreeSet<Topic>,
    /// Projects whose tags only the shadow checks, because a new epoch began.
    pub(super) new_epochs: BTreeSet<ScopeId>,
}

impl Journal {
    pub(super) fn past(&self, site: &Site, topic: &Topic) -> Past {
        let (mut past, voids) = (Past::default(), site.ledger.view().voids(site.ledger.set(), topic));
        // A cut breaks the chains from the heads to older versions.
        let heads = site.ledger.counting_cuts().next().map(|_| site.ledger.view().heads(topic));
        for write in self.writes.get(topic).into_iter().flatten().filter(|write| site.arrived.contains_key(&write.id)) {
            past.known.extend(write.past.known.iter().chain([&write.id]));
            let is_reached = heads.as_ref().map_or(site.has(&write.id), |heads| heads.contains(&write.id));
            if is_reached && voids.iter().all(|(id, _)| *id != write.id) {
                past.shown.insert(write.id);
            }
        }
        past
    }

    pub(super) fn add(&mut self, topic: Topic, write: Write) {
        let writes = self.writes.entry(topic.clone()).or_default();
        if writes.iter().any(|own| own.author == write.author && !write.past.known.contains(&own.id)) {
            self.unordered.insert(topic);
        }
        writes.push(write);
    }

    pub(super) fn check_project(&self, site: &Site, scope: ScopeId) -> Step {
        let is_deleted = self.closings.iter().any(|(closed, _)| *closed == scope);
        match (is_deleted, site.ledger.view().facts(&scope).is_open()) {
            (true, true) => Err("revived: a deleted project".into()),
            (false, false) => Err("lost: a project".into()),
            _ => Ok(()),
        }
    }

    /// Checks the final view of the whole history. A push is a head exactly if it counts and no write that counts
    /// replaced it. `stands` is whether revocations leave a write valid; `None` if either is right.
    pub(super) fn check(
        &self,
        (set, view): (&RecordSet, &View<MemoryViewStore>),
        stands: impl Fn(&Write, &ScopeId) -> Option<bool>,
        run: &mut ScheduleRun,
    ) -> Step {
        for (topic, writes) in &self.writes {
            if self.unordered.contains(topic)
                || (topic.kind == RecordKind::TAG && self.new_epochs.contains(&topic.scope))
            {
                run.count("versions that only the shadow checks", writes.len());
                continue;
            }
            let stands = |write: &Write| stands(write, &topic.scope);
            // The stolen site may have kept a link of its chain to itself.
            let is_linked = |write: &Write| write.past.shown.iter().all(|id| set.get(id).is_some());
            let follows = |by: &Write, push: &Write| {
                by.past.shown.contains(&push.id) && stands(by) == Some(true) && is_linked(by)
            };
            // A site's delete of its own push leaves another site's push that turns out to lie undeleted beneath it.
            let is_exposed = |push: &Write| {
                let deletes =
                    |by: &Write| by.deletes && (by.may_delete || by.author == push.author) && follows(by, push);
                !push.deletes && stands(push) != Some(false) && !writes.iter().any(deletes)
            };
            let voids = view.voids(set, topic);
            let overreaches = |write: &Write| {
                let is_beneath = |push: &&Write| push.author != write.author && write.past.known.contains(&push.id);
                write.deletes
                    && !write.may_delete
                    && voids.contains(&(write.id, VoidReason::NoRight))
                    && writes.iter().filter(is_beneath).any(is_exposed)
            };
            let is_retracted = |push: &Write| {
                let saw = |by: &&Write| by.author == push.author && by.past.known.contains(&push.id);
                voids.contains(&(push.id, VoidReason::Retracted)) && writes.iter().filter(saw).any(overreaches)
            };
            let is_undone = |write: &Write| overreaches(write) || is_retracted(write);
            let counts = |write: &Write| if is_undone(write) { Some(false) } else { stands(write) };
            run.count(
                "own deletes that uncover another site's push",
                writes.iter().filter(|write| overreaches(write)).count(),
            );
            let heads = view.heads(topic);
            for push in writes.iter().filter(|write| !write.deletes) {
                let may_replace = |by: &Write| by.past.known.contains(&push.id) && counts(by) != Some(false);
                let replaces = |by: &Write| follows(by, push) && (by.author == push.author || !is_undone(by));
                let is_head = heads.contains(&push.id);
                let outcome = if counts(push) == Some(false) || writes.iter().any(replaces) {
                    if is_head {
                        return Err(format!("revived: the write {:?}", push.id).into());
                    }
                    "versions checked to be gone"
                } else if counts(push) == Some(true) && !writes.iter().any(may_replace) {
                    if !is_head {
                        return Err(format!("lost: the write {:?}", push.id).into());
                    }
                    "versions checked to be there"
                } else {
                    "versions that may end either way"
                };
                run.count(outcome, 1);
            }
        }
        Ok(())
    }
}
