//! The writes that were acknowledged, each with what its site had seen, and the check of the final view against them.

use std::collections::{BTreeMap, BTreeSet};

use protocol::record::{RecordId, ScopeId};
use protocol::trust::VoidReason;
use protocol::view::Topic;

use super::site::Site;
use super::verdicts::Verdicts;
use super::{MishapCounts, MishapViolation};

/// A version of a tag or manifest.
pub(super) struct Write {
    pub(super) id: RecordId,
    /// Its line in the log.
    pub(super) line: usize,
    pub(super) deletes: bool,
    pub(super) author: &'static str,
    /// Whether its site may delete what others pushed.
    pub(super) may_delete: bool,
    /// Whether verdicts apply to its site.
    pub(super) is_suspect: bool,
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
}

impl Journal {
    pub(super) fn past(&self, site: &Site, topic: &Topic) -> Past {
        let (mut past, voids) = (Past::default(), site.ledger.view().voids(site.ledger.set(), topic));
        for write in self.writes.get(topic).into_iter().flatten().filter(|write| site.has(&write.id)) {
            past.known.extend(write.past.known.iter().chain([&write.id]));
            if voids.iter().all(|(id, _)| *id != write.id) {
                past.shown.insert(write.id);
            }
        }
        past
    }

    pub(super) fn add(&mut self, topic: Topic, write: Write) {
        self.writes.entry(topic).or_default().push(write);
    }

    pub(super) fn check_project(&self, site: &Site, scope: ScopeId) -> Result<(), MishapViolation> {
        let is_deleted = self.closings.iter().any(|(closed, _)| *closed == scope);
        match (is_deleted, site.ledger.view().facts(&scope).is_open()) {
            (true, true) => Err(MishapViolation::Revived("a deleted project".into())),
            (false, false) => Err(MishapViolation::Lost("a project".into())),
            _ => Ok(()),
        }
    }

    /// Checks a site that has synced with all others. A push is a head exactly if it counts and no write that counts
    /// replaced it.
    pub(super) fn check(
        &self,
        site: &Site,
        verdicts: &Verdicts,
        total: &mut MishapCounts,
    ) -> Result<(), MishapViolation> {
        for (topic, writes) in &self.writes {
            let stands = |write: &Write| match (write.is_suspect, site.has(&write.id)) {
                (false, _) => Some(true),
                (true, false) => Some(false),
                (true, true) => verdicts.expects(&write.id, &topic.scope),
            };
            // The stolen site may have kept a link of its chain to itself.
            let is_linked = |write: &Write| write.past.shown.iter().all(|id| site.has(id));
            let follows = |by: &Write, push: &Write| {
                by.past.shown.contains(&push.id) && stands(by) == Some(true) && is_linked(by)
            };
            // A site's delete of its own push leaves another site's push that turns out to lie undeleted beneath it.
            let is_exposed = |push: &Write| {
                let deletes =
                    |by: &Write| by.deletes && (by.may_delete || by.author == push.author) && follows(by, push);
                !push.deletes && stands(push) != Some(false) && !writes.iter().any(deletes)
            };
            let voids = site.ledger.view().voids(site.ledger.set(), topic);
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
            *total.entry("own delete that uncovers another site's push").or_default() +=
                writes.iter().filter(|write| overreaches(write)).count() as u64;
            let heads = site.ledger.view().heads(topic);
            for push in writes.iter().filter(|write| !write.deletes) {
                let may_replace = |by: &Write| by.past.known.contains(&push.id) && counts(by) != Some(false);
                let replaces = |by: &Write| follows(by, push) && (by.author == push.author || !is_undone(by));
                let is_head = heads.contains(&push.id);
                let outcome = if counts(push) == Some(false) || writes.iter().any(replaces) {
                    if is_head {
                        return Err(MishapViolation::Revived(format!("the write of line {}", push.line)));
                    }
                    "version checked to be gone"
                } else if counts(push) == Some(true) && !writes.iter().any(may_replace) {
                    if !is_head {
                        return Err(MishapViolation::Lost(format!("the write of line {}", push.line)));
                    }
                    "version checked to be there"
                } else {
                    "version that may end either way"
                };
                *total.entry(outcome).or_default() += 1;
            }
        }
        Ok(())
    }
}
