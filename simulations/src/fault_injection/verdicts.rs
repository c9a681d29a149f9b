//! `mesh revoke` at a site, and the expected combined effect of all verdicts.
//!
//! The expectation follows from the times given and from the records that each authority had received. It reads no
//! list.

use std::collections::BTreeSet;

use protocol::Timestamp;
use protocol::identity::NodeKey;
use protocol::record::{FormatLevel, Record, RecordId, ScopeId};
use protocol::trust::{RevocationVerdict, VerdictDraft, VerdictOrder};

use super::site::Site;
use super::{MishapDefect, MishapViolation, refused};

struct Verdict {
    id: RecordId,
    by: &'static str,
    /// The earliest and the latest time it can mean. They differ for a repeat of several verdicts.
    since: (Timestamp, Timestamp),
    is_level_1: bool,
    /// Whether it narrows the grant, which level 1 can't undo.
    narrows: bool,
    /// The earlier verdicts that its authority had.
    knew: BTreeSet<RecordId>,
    /// The scopes that its authority had.
    scopes: BTreeSet<ScopeId>,
    /// The records that it has to keep.
    must_keep: BTreeSet<RecordId>,
    /// The records that it may keep.
    may_keep: BTreeSet<RecordId>,
    /// Records at its authority that were written after all of those.
    tail: BTreeSet<RecordId>,
}

/// The verdicts on the stolen site, in the order of their writing.
#[derive(Default)]
pub(super) struct Verdicts(Vec<Verdict>);

impl Verdicts {
    /// Revokes `node` at a site, and returns what kind of verdict that was.
    pub(super) fn revoke(
        &mut self,
        site: &mut Site,
        node: NodeKey,
        given: Option<Timestamp>,
        now: u64,
        defect: Option<MishapDefect>,
    ) -> Result<[&'static str; 2], MishapViolation> {
        let known: Vec<&Verdict> = self.0.iter().filter(|verdict| site.has(&verdict.id)).collect();
        let (id, level, narrows) = write(site, node, given, now, defect)?;
        let is_level_1 = level == FormatLevel::FIRST;
        let before = known.iter().map(|verdict| verdict.since).reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)));
        let since = given.map(|time| (time, time)).or(before).unwrap_or((site.clock(now), site.clock(now)));
        let is_later = before.is_none_or(|(_, latest)| latest < since.0);
        let kind = match (before, given) {
            (None, _) if self.0.is_empty() => "verdict, first",
            (None, _) => "verdict, unaware of another",
            (Some(_), None) => "verdict, repeated",
            (Some(_), Some(_)) if is_later => "verdict, corrected to a later time",
            (Some(_), Some(_)) => "verdict, corrected to another time",
        };
        let kinds = [kind, if is_level_1 { "verdict at level 1" } else { "verdict at level 2" }];
        if given.is_none() && known.iter().any(|verdict| !verdict.is_level_1) {
            // It must change nothing.
            return Ok(kinds);
        }

        let records = || site.ledger.set().iter().map(|held| &held.record).filter(|record| record.author() == node);
        let arrived_before = |time: Timestamp| -> BTreeSet<RecordId> {
            records().map(Record::id).filter(|id| site.arrivals.get(id).is_some_and(|at| *at < time)).collect()
        };
        let (mut must_keep, mut may_keep) = (arrived_before(since.0), arrived_before(since.1));
        if !is_later {
            must_keep.retain(|id| known.iter().all(|verdict| verdict.must_keep.contains(id)));
        }
        if given.is_none() && before.is_some() {
            may_keep.extend(self.0.iter().flat_map(|verdict| &verdict.may_keep));
        }
        let last = records().filter(|record| may_keep.contains(&record.id())).map(Record::time).max();
        let verdict = Verdict {
            id: id.ok_or_else(|| refused("no verdict was written"))?,
            by: site.name,
            since,
            is_level_1,
            narrows,
            knew: known.iter().map(|verdict| verdict.id).collect(),
            scopes: site.ledger.set().scopes().collect(),
            must_keep,
            may_keep,
            tail: records().filter(|record| Some(record.time()) > last).map(Record::id).collect(),
        };
        self.0.push(verdict);
        Ok(kinds)
    }

    /// Whether a record of the stolen site must count once all verdicts have spread. `None`: either is right.
    pub(super) fn expects(&self, id: &RecordId, scope: &ScopeId) -> Option<bool> {
        let all = || self.0.iter();
        let successors = |verdict: RecordId| all().filter(move |later| later.knew.contains(&verdict));
        let in_force = || all().filter(|verdict| successors(verdict.id).all(|later| later.is_level_1));
        // The lists of level 1 add up.
        let listed = all().any(|verdict| verdict.is_level_1 && verdict.must_keep.contains(id));
        let keeps =
            |verdict: &Verdict| verdict.must_keep.contains(id) || (verdict.is_level_1 && !verdict.narrows && listed);
        let voids = |verdict: &Verdict| match verdict.is_level_1 {
            true => verdict.scopes.contains(scope) && all().all(|any| !any.may_keep.contains(id)),
            false => !verdict.may_keep.contains(id),
        };
        let is_cut_off = self.0.last().is_some_and(|last| last.tail.contains(id) && all().all(|any| any.by == last.by));
        if is_cut_off || in_force().any(voids) { Some(false) } else { in_force().all(keeps).then_some(true) }
    }
}

/// Writes a verdict as a node does. Returns its id, its level, and whether it narrows the grant.
fn write(
    site: &mut Site,
    node: NodeKey,
    since: Option<Timestamp>,
    now: u64,
    defect: Option<MishapDefect>,
) -> Result<(Option<RecordId>, FormatLevel, bool), MishapViolation> {
    let clock = site.clock(now);
    let Site { ledger, arrivals, identity, .. } = site;
    let since = since.or((defect == Some(MishapDefect::RepeatsAsOfNow)).then_some(clock));
    let order = VerdictOrder { node, by: ledger.key(), grant: Some(identity.grant), since, now: clock };
    let arrived = |id: &RecordId| arrivals.get(id).copied();
    let mut draft = VerdictDraft::new(ledger.trust(), order);
    for held in ledger.set().iter() {
        draft.see(held, arrived(&held.record.id()).map(|at| at < draft.since()));
    }
    let level =
        if defect == Some(MishapDefect::IgnoresLevel) { FormatLevel::CURRENT } else { draft.level_afterwards() };
    let (mut first, mut narrows) = (None, false);
    for mut revocation in ledger.prepare_verdict(order, level, now, arrived).map_err(refused)? {
        if let (Some(terms), Some(MishapDefect::CorrectsNothing)) = (&mut revocation.terms, defect) {
            terms.replaces.clear();
        }
        narrows |= matches!(revocation.verdict, RevocationVerdict::Narrowed { .. });
        first = first.or(Some(ledger.revoke(&revocation, "admin", clock).map_err(refused)?));
    }
    Ok((first, level, narrows))
}
