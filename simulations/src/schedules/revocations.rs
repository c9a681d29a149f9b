//! Revocations: a site writes one, and the oracle notes what it should keep. The oracle reads no endorsement list.

use protocol::Timestamp;
use protocol::identity::NodeKey;
use protocol::record::{Incarnation, RecordId, RecordKey, RecordKind, ValueLayout as _};
use protocol::trust::{RootStatement, VerdictOrder};

use super::schedule::{SAFE, STOLEN, World};
use super::shadow::{Oracle, is_content};
use super::site::{Site, root, secret};
use super::{DAY, Defect, Ids, PATIENCE, START, Step, WINDOW};

pub(super) struct Verdict {
    id: RecordId,
    by: u8,
    target: NodeKey,
    replaces: Vec<RecordId>,
    /// The records that stand, of those that its author had in its set or aside.
    received: Ids,
    /// The records that would stand without cuts.
    in_shadow: Ids,
}

impl Oracle {
    /// The records that should be void at a site. A verdict can't keep what its author has erased, which matters where
    /// `is_held`.
    pub(super) fn void(&self, site: &Site, is_held: impl Fn(&RecordId) -> bool) -> Ids {
        let counts = |verdict: &&Verdict| {
            site.has(&verdict.id) && site.ledger.trust().ruling(self.record(&verdict.id)) != Some(false)
        };
        let valid: Vec<&Verdict> = self.verdicts.iter().filter(counts).collect();
        let mut void = Ids::new();
        for verdict in valid.iter().filter(|verdict| valid.iter().all(|later| !later.replaces.contains(&verdict.id))) {
            let stands = |id: &RecordId| if is_held(id) { &verdict.received } else { &verdict.in_shadow }.contains(id);
            void.extend(self.written_by(verdict.target).filter(|id| !stands(id)));
        }
        void
    }

    fn written_by(&self, author: NodeKey) -> impl Iterator<Item = RecordId> {
        self.all.iter().filter(move |(_, one)| one.held.record.author() == author).map(|(id, _)| *id)
    }
}

impl World {
    pub(super) fn is_revoked(&self, name: u8, at: usize) -> bool {
        self.sites[at].ledger.trust().is_compromised(&secret(name).key())
    }

    /// Mostly revokes a captured site with the right time. Sometimes it is a correction, a wrong time or a false alarm.
    pub(super) fn revoke(&mut self) -> Step {
        let judge =
            self.pick_site(|world, at| world.is_authority(at) && !world.sites[at].is_off && !world.is_captured(at));
        let Some(judge) = judge.filter(|at| !self.sites[*at].shuns(&self.sites[*at])) else { return Ok(()) };
        let (corrects, is_false_alarm) = (self.rng.chance(0.3), self.rng.chance(0.04));
        let target = self.pick_site(|world, at| match is_false_alarm {
            true => at != SAFE && at != judge,
            false => world.is_captured(at) && (corrects || !world.sites[judge].shuns(&world.sites[at])),
        });
        let Some(name) = target.map(|at| self.sites[at].name) else { return Ok(()) };
        let wrong = self.now - DAY * self.pick(&[0, 10, 30, 100]);
        let since = self.captured.get(&name).copied().filter(|_| self.rng.chance(0.7)).unwrap_or(wrong);
        self.sign_revocation(judge, name, since, false)?;
        self.check(judge)
    }

    /// Revokes the stolen site: without a time, with the right one, with one in 1970, or with a guess.
    pub(super) fn revoke_stolen(&mut self, at: usize) -> Step {
        let Some(theft) = self.captured.get(&STOLEN).copied() else { return Ok(()) };
        let guess = START + self.rng.below(self.now - START);
        let since = self.pick(&[None, None, Some(theft), Some(theft), Some(START / 1000), Some(guess)]);
        let order = self.order(at, STOLEN, since);
        let (id, _) = self.write_revocation(at, order, None)?;
        let kind = self.bounds.add(&self.sites[at], order, id)?;
        self.note(at, kind, format_args!("{id:?} since {since:?}"));
        self.run.count("revocations over a week late", (self.now - theft > 7 * DAY).into());
        self.write_due_records(at)
    }

    fn order(&self, at: usize, name: u8, since: Option<u64>) -> VerdictOrder {
        let (site, node) = (&self.sites[at], secret(name).key());
        let grant = (name >= self.authorities).then_some(site.identity.grant);
        VerdictOrder { node, by: site.ledger.key(), grant, since: since.map(Timestamp), now: site.time(self.now) }
    }

    /// Does what `mesh revoke` does, or keeps the `chosen` records. Returns the revocation's id, and those that it replaces.
    fn write_revocation(
        &mut self,
        at: usize,
        mut order: VerdictOrder,
        chosen: Option<&Ids>,
    ) -> Step<(Option<RecordId>, Vec<RecordId>)> {
        let (site, random, now) = (&mut self.sites[at], self.rng.next_u64(), order.now);
        order.since = order.since.or((self.defect == Some(Defect::RepeatsAsOfNow)).then_some(now));
        let arrived = |id: &RecordId| match chosen {
            Some(chosen) => Some(Timestamp(if chosen.contains(id) { 0 } else { u64::MAX })),
            None => site.arrived.get(id).copied().map(Timestamp),
        };
        let ledger = &mut site.sim.ledger;
        let (mut first, mut replaces) = (None, Vec::new());
        for mut revocation in ledger.prepare_verdict(order, random, arrived)? {
            if let Some(terms) = &mut revocation.terms {
                replaces.clone_from(&terms.replaces);
                terms.replaces.retain(|_| self.defect != Some(Defect::CorrectsNothing));
            }
            let id = if order.grant.is_some() {
                ledger.revoke(&revocation, "admin", now)?
            } else {
                let (kind, key, value) =
                    (RecordKind::REVOCATION, RecordKey::named(&random.to_string()), revocation.to_bytes());
                let held =
                    RootStatement { kind, key, value, prev: Vec::new() }.by_root(&root(), Incarnation(random), now)?;
                ledger.take(held.record.clone(), held.value, now);
                held.record.id()
            };
            first = first.or(Some(id));
        }
        self.note_records(at);
        Ok((first, replaces))
    }

    /// Revokes a site. The root signs if that is an authority. A liar keeps any records.
    pub(super) fn sign_revocation(&mut self, at: usize, name: u8, since: u64, is_lying: bool) -> Step {
        let (target, site) = (secret(name).key(), self.sites[at].clone());
        let in_time = |(id, arrived): (&RecordId, &u64)| (*arrived < since).then_some(*id);
        let [mut had, mut in_shadow] =
            [&site.arrived, &site.shadow.arrived].map(|all| all.iter().filter_map(in_time).collect::<Ids>());
        if is_lying {
            had = self.some(had).into_iter().collect();
            in_shadow.clone_from(&had);
        }
        let order = self.order(at, name, Some(since));
        let (id, replaces) = self.write_revocation(at, order, is_lying.then_some(&had))?;
        let id = id.ok_or("no revocation")?;

        let is_here = |id: &RecordId| site.has(id) || site.ledger.set().aside().any(|held| held.record.id() == *id);
        let mut received: Ids = had.iter().copied().filter(is_here).collect();
        let (trust, before) = (site.ledger.trust(), self.oracle.void(&site, |_| false));
        // Only a later time restores a record that no earlier verdict has kept.
        if trust.compromised_since(&target).is_some_and(|earlier| earlier.0 >= since) {
            let counts = |one: &&Verdict| {
                one.target == target && site.has(&one.id) && trust.ruling(self.oracle.record(&one.id)) != Some(false)
            };
            let earlier: Vec<&Verdict> = self.oracle.verdicts.iter().filter(counts).collect();
            received.retain(|id| earlier.iter().any(|one| one.received.contains(id)));
            in_shadow.retain(|id| earlier.iter().any(|one| one.in_shadow.contains(id)));
        }
        let event = if is_lying {
            "forged revocations"
        } else if replaces.is_empty() {
            "revocations"
        } else {
            "corrections"
        };
        let stand: Vec<_> = self.oracle.written_by(target).filter(|id| received.contains(id)).collect();
        self.note(at, event, format_args!("{id:?} of site {name}, which keeps {stand:?}"));
        self.oracle.verdicts.push(Verdict { id, by: site.name, target, replaces, received, in_shadow });
        self.note_late_records(at, &before);
        for cut in self.oracle.written_by(target).filter(|id| self.oracle.cuts.contains_key(id)).collect::<Vec<_>>() {
            let stands = self.sites[at].ledger.trust().ruling(self.oracle.record(&cut)) == Some(true);
            let is_late = had.contains(&cut) || self.oracle.all[&cut].written + WINDOW <= self.now;
            self.oracle.pardoned.extend((stands && is_late && self.oracle.forged.contains(&cut)).then_some(cut));
            self.oracle.rash.extend(self.oracle.cuts[&cut].iter().filter(|_| !stands && site.ledger.is_final(&cut)));
        }
        let restored = site.ledger.set().aside().filter(|held| self.sites[at].has(&held.record.id()));
        self.run.count("records that revocations brought back", restored.count());
        Ok(())
    }

    /// Notes the records that a new verdict voids after they have been valid for a window.
    fn note_late_records(&mut self, at: usize, before: &Ids) {
        let after = self.oracle.void(&self.sites[at], |_| false);
        for (id, one) in self.oracle.all.iter_mut().filter(|(_, one)| is_content(&one.held.record)) {
            match (before.contains(id), after.contains(id)) {
                (false, true) => self.oracle.late.extend((one.valid_since + WINDOW <= self.now).then_some(*id)),
                (true, false) => one.valid_since = self.now,
                (_, _) => {}
            }
        }
    }

    /// A verdict is late for a cut if its author was silent for too long, has forgotten it, or was captured or revoked.
    pub(super) fn note_unheard_verdicts(&mut self, at: usize) {
        let (site, mut late) = (&self.sites[at], Vec::new());
        for Verdict { id, by, target, in_shadow, .. } in
            self.oracle.verdicts.iter().filter(|verdict| !site.has(&verdict.id))
        {
            if site.met.get(by).is_none_or(|met| met + PATIENCE < self.now)
                || self.oracle.rolled_back.get(by) >= Some(&self.oracle.all[id].written)
                || self.captured.contains_key(by)
                || self.is_revoked(*by, at)
            {
                late.extend(self.oracle.written_by(*target).filter(|id| !in_shadow.contains(id)));
            }
        }
        self.oracle.late.extend(late);
    }
}
