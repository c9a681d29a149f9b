//! Revocations: a site writes one, and the oracle notes what it should keep. The oracle reads no endorsement list.

use protocol::Timestamp;
use protocol::identity::NodeKey;
use protocol::record::{FormatLevel, Incarnation, RecordId, RecordKey, RecordKind, ValueLayout as _};
use protocol::trust::{RootStatement, VerdictOrder};

use super::oracle::{Oracle, is_content};
use super::schedule::{SAFE, World};
use super::site::{Site, root, secret};
use super::{DAY, Ids, PATIENCE, Step, WINDOW};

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
        self.sign_verdict(judge, name, since, false)?;
        self.check(judge)
    }

    /// Revokes a site. The root signs if that is an authority. A liar keeps any records.
    pub(super) fn sign_verdict(&mut self, at: usize, name: u8, since: u64, is_lying: bool) -> Step {
        let (target, now, site) = (secret(name).key(), Timestamp(self.now), self.sites[at].clone());
        let in_time = |(id, arrived): (&RecordId, &u64)| (*arrived < since).then_some(*id);
        let [mut had, mut in_shadow] =
            [&site.arrived, &site.shadow.arrived].map(|all| all.iter().filter_map(in_time).collect::<Ids>());
        if is_lying {
            had = self.some(had).into_iter().collect();
            in_shadow.clone_from(&had);
        }
        let grant = (name >= self.authorities).then_some(site.grant);
        let order = VerdictOrder { node: target, by: site.ledger.key(), grant, since: Some(Timestamp(since)), now };
        let arrived = |id: &RecordId| Some(Timestamp(if had.contains(id) { 0 } else { since }));
        let (ledger, random) = (&mut self.sites[at].ledger, self.rng.next_u64());
        let revocation =
            ledger.prepare_verdict(order, FormatLevel::CUTS, random, arrived)?.pop().ok_or("no revocation")?;
        let id = if grant.is_some() {
            ledger.revoke(&revocation, "admin", now)?
        } else {
            let (kind, key, value) =
                (RecordKind::REVOCATION, RecordKey::named(&random.to_string()), revocation.to_bytes());
            let held =
                RootStatement { kind, key, value, prev: Vec::new() }.by_root(&root(), Incarnation(random), now)?;
            ledger.take(held.record.clone(), held.value, now);
            held.record.id()
        };
        self.note_records(at);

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
        let replaces = revocation.terms.map(|terms| terms.replaces).unwrap_or_default();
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
