//! The acts of sites and thieves: writing, exchanging and cutting.

use protocol::cut::{Cut, RecordName, is_cut};
use protocol::ledger::Say;
use protocol::record::governed::{PullGate, ScanEpoch};
use protocol::record::value::{TagMode, TagValue};
use protocol::record::{
    HybridTime, Incarnation, Record, RecordDraft, RecordId, RecordKey, RecordKind, RecordLookup as _, ScopeId,
    ValueLayout as _,
};
use protocol::view::{Topic, ViewStore as _};
use protocol::{Digest, Timestamp};

use super::oracle::is_content;
use super::schedule::{SAFE, World};
use super::site::{Site, manifest, secret};
use super::{CutRule, DAY, PATIENCE, Step, WINDOW};

/// The records that one site has for another.
#[derive(Default)]
pub(super) struct Offer {
    from: u8,
    trust: Vec<RecordId>,
    content: Vec<RecordId>,
    cuts: Vec<RecordId>,
    /// The content that it would have without cuts.
    shadow: Vec<RecordId>,
}

impl World {
    /// A random part, in the order of writing: the newest, or any.
    pub(super) fn some(&mut self, ids: impl IntoIterator<Item = RecordId>) -> Vec<RecordId> {
        let mut ids = self.oracle.in_order(ids);
        if self.rng.chance(0.5) {
            return ids.split_off(ids.len().saturating_sub(self.pick(&[1, 2, 4, 15])));
        }
        ids.retain(|_| self.rng.chance(0.5));
        ids
    }

    /// A topic with its next value; `None` if the site would refuse the client. Manifest 0 is an index of 1 and 2.
    fn draw_write(&mut self, at: usize, deletes: bool) -> Step<Option<(Topic, Option<Vec<u8>>)>> {
        let (scopes, repository) = (self.sites[at].scopes.clone(), "team/app".parse()?);
        let scope = if self.rng.chance(0.5) { scopes[0] } else { self.pick(&scopes) };
        let (image, tag) = (self.pick(&[0, 1, 2]), self.pick(&["latest", "latest", "v1", "v2"]));
        let (Site { ledger, name, grant, .. }, digest) = (&self.sites[at], |n: u8| Digest::sha256(&[n]));
        let mode = ledger.view().tag_mode(ledger.set(), &scope).filter(|_| ledger.view().facts(&scope).is_open());
        let Some((mode, epoch)) = mode else { return Ok(None) };
        let (single, is_home) =
            (|kind| Topic { scope, kind, key: RecordKey::single() }, mode == TagMode::Home(name.to_string()));
        let (topic, value) = match self.rng.below(9) {
            0 => (single(RecordKind::SCAN_EPOCH), ScanEpoch::default().to_bytes()),
            1 if self.is_authority(at) => (single(RecordKind::GATE), PullGate::default().to_bytes()),
            2 | 3 => {
                let children = if image == 0 { vec![digest(1), digest(2)] } else { Vec::new() };
                (Topic::manifest(scope, &repository, &digest(image)), manifest(children)?.to_bytes())
            }
            _ if is_home || mode == TagMode::Converge => {
                let value = TagValue::new((!deletes).then(|| digest(image)), epoch, is_home);
                (Topic::tag(scope, &repository, &tag.parse()?), value.to_bytes())
            }
            _ => return Ok(None),
        };
        let value = (!deletes || topic.kind == RecordKind::TAG).then_some(value);
        let fitted = ledger.view().fit(ledger.set(), ledger.trust(), ledger.key(), grant, &topic, value.as_deref());
        let Ok(fitted) = fitted else { return Ok(None) };
        self.run.count("guarded tags", (is_home && fitted.is_some()).into());
        self.run.count("withdrawals", (!is_home && deletes && fitted.is_some()).into());
        Ok(Some((topic, fitted.or(value))))
    }

    /// Pushes or deletes. A liar names any predecessors, also one that nobody will ever have.
    pub(super) fn write(&mut self, at: usize, is_lying: bool) -> Step {
        let (deletes, now) = (self.rng.chance(self.deleting), Timestamp(self.now));
        let Some((topic, value)) = self.draw_write(at, deletes)? else { return Ok(()) };
        let Topic { scope, kind, key } = topic.clone();
        let id = if is_lying {
            let mut prev = self.some(self.sites[at].ledger.set().versions(&scope, kind, &key));
            prev.extend(self.rng.chance(0.3).then_some(RecordId::NONE));
            let Site { ledger, name, grant, .. } = &mut self.sites[at];
            let (time, position) = (HybridTime::at(now), ledger.next());
            let draft = RecordDraft {
                scope,
                time,
                kind,
                key,
                value: value.as_deref(),
                position,
                grant: *grant,
                actor: "thief",
                prev,
            };
            let record = draft.sign(&secret(*name))?;
            ledger.take(record.clone(), value.map(Into::into), now);
            record.id()
        } else {
            let site = &mut self.sites[at];
            if site.shuns(site) || (deletes && site.ledger.view().topic(&topic).live.is_none()) {
                return Ok(());
            }
            site.ledger.write(Say { scope, kind, key, value, action: None, actor: "ci", name: None }, now)?
        };
        self.note_records(at);
        let held = self.oracle.all[&id].held.record.clone();
        let prev = held.body().map(|body| (&body.prev, body.position.seq));
        self.note(at, if deletes { "deletes" } else { "pushes" }, format_args!("{id:?} after {prev:?} in {topic:?}"));
        Ok(())
    }

    /// Restores or deletes a project, or begins a new epoch of its tags.
    pub(super) fn administer(&mut self, at: usize) {
        let (scope, now) = (self.sites[at].scopes[self.rng.index(2)], Timestamp(self.now));
        let home = TagMode::Home(self.rng.index(self.sites.len()).to_string());
        let (mode, ledger) = (self.pick(&[home, TagMode::Converge]), &mut self.sites[at].ledger);
        let done = if ledger.view().facts(&scope).is_closed() {
            ledger.reopen_project(scope, "admin", now).map(|()| "projects restored")
        } else if self.rng.chance(0.2) {
            ledger.close_project(scope, "admin", now).map(|_| "projects deleted")
        } else if at == SAFE {
            ledger.set_mode(scope, mode, "admin", now).map(|_| "epochs")
        } else {
            return;
        };
        self.note_records(at);
        done.into_iter().for_each(|event| self.note(at, event, format_args!("{scope:?}")));
    }

    pub(super) fn offer(&self, from: &Site, to: usize) -> Offer {
        let (to, mut offer) = (&self.sites[to], Offer { from: from.name, ..Offer::default() });
        for record in from.ledger.set().iter().map(|held| &held.record).filter(|record| !to.has(&record.id())) {
            if !is_cut(record) && !is_content(record) {
                offer.trust.push(record.id());
            } else if to.scopes.contains(&record.scope()) {
                if is_cut(record) { &mut offer.cuts } else { &mut offer.content }.push(record.id());
            }
        }
        let unknown = from.shadow.arrived.keys().filter(|id| !to.shadow.arrived.contains_key(id));
        offer.shadow.extend(unknown.filter(|id| to.scopes.contains(&self.oracle.record(id).scope())));
        offer
    }

    /// Sends trust first, and cuts only after everything else. A thief may claim that he has sent everything.
    pub(super) fn deliver(&mut self, mut offer: Offer, to: usize, is_reliable: bool) {
        if !is_reliable && self.rng.chance(0.3) {
            offer.content = self.some(offer.content);
            offer.shadow.clone_from(&offer.content);
            if self.captured.contains_key(&offer.from) {
                offer.cuts = self.some(offer.cuts);
                offer.cuts.iter().for_each(|cut| self.oracle.disturb(cut));
            } else if self.follows(CutRule::Last) {
                offer.cuts.clear();
            }
        }
        let is_dropped = |record: &&Record| self.sites[to].ledger.drops(record);
        let again = offer.content.iter().map(|id| self.oracle.record(id)).filter(is_dropped).count();
        self.run.count("dropped records that were offered again", again);
        if !self.follows(CutRule::Names) {
            let place = |record: &Record| (record.author(), record.body().map(|body| body.position));
            let taken: Vec<_> =
                self.oracle.all.values().map(|one| &one.held.record).filter(is_dropped).map(place).collect();
            offer.content.retain(|id| !taken.contains(&place(self.oracle.record(id))));
        }
        let (ids, site) =
            ([self.oracle.in_order(offer.trust), offer.content, offer.cuts].concat(), &mut self.sites[to]);
        for held in ids.iter().map(|id| self.oracle.all[id].held.clone()) {
            let value = held.value.filter(|_| site.is_upgraded || !is_cut(&held.record));
            site.ledger.take(held.record, value, Timestamp(self.now));
        }
        offer.shadow.iter().for_each(|id| site.shadow.learn(&self.oracle.all[id].held, self.now));
        if site.ledger.must_begin() {
            site.ledger.begin(Incarnation(self.rng.next_u64()));
        }
        self.note_records(to);
        if !ids.is_empty() {
            self.note(to, "deliveries", format_args!("from {}: {ids:?}", offer.from));
        }
    }

    pub(super) fn meet_any(&mut self, at: usize) -> Step {
        let other = self.rng.index(self.sites.len());
        self.meet(at, other, false)
    }

    pub(super) fn meet(&mut self, at: usize, other: usize, is_reliable: bool) -> Step {
        let (a, b) = (&self.sites[at], &self.sites[other]);
        if a.name == b.name || a.side != b.side || b.is_off || a.shuns(b) || b.shuns(a) {
            return Ok(());
        }
        for (from, to) in [(at, other), (other, at)] {
            let (name, key) = (self.sites[from].name, self.sites[from].ledger.key());
            self.deliver(self.offer(&self.sites[from], to), to, is_reliable);
            self.sites[to].ledger.met(key);
            self.sites[to].met.insert(name, self.now);
            self.check(to)?;
        }
        Ok(())
    }

    /// Writes the cuts that are due. Unless `is_whole`, the machine may stop after the first record of a long cut.
    pub(super) fn cut(&mut self, at: usize, is_whole: bool) -> Step {
        if !self.follows(CutRule::Authorities) {
            (0..self.authorities).for_each(|name| self.sites[at].ledger.met(secret(name).key()));
        }
        let is_silent = |(name, met): (&u8, &u64)| {
            *name < self.authorities && met + PATIENCE < self.now && !self.is_revoked(*name, at)
        };
        let is_stuck = !self.follows(CutRule::Patience) && self.sites[at].met.iter().any(is_silent);
        let horizon = self.sites[at].ledger.horizon().ok().filter(|_| self.sites[at].is_upgraded && !is_stuck);
        let Some(mut horizon) = horizon else { return Ok(()) };
        horizon.restarted.retain(|_| self.follows(CutRule::Restart));
        let repository = "team/app".parse()?;
        for scope in self.sites[at].scopes.clone() {
            let pinned = |Site { ledger, .. }: &Site| {
                let pinned = ledger.view().pinned(ledger.set(), &scope, &repository).into_iter();
                pinned.map(|(digest, alive)| (digest, alive.own, alive.described.is_some())).collect::<Vec<_>>()
            };
            let (ledger, before) = (&self.sites[at].ledger, pinned(&self.sites[at]));
            let is_let_go = ledger.view().is_let_go(ledger.set(), &scope)
                && ledger.view().facts(&scope).closings().all(|id| self.oracle.all[&id].written + WINDOW <= self.now);
            for mut cut in ledger.plan_cuts(scope, &horizon, Timestamp(self.now)) {
                if !is_whole && !is_let_go && !cut.drop.is_empty() && self.rng.chance(0.2) {
                    let last = self.pick(&cut.drop);
                    cut.drop = cut.drop.iter().copied().filter(|name| *name <= last).collect();
                }
                self.break_rules(at, scope, &mut cut);
                self.note_unheard_verdicts(at);
                self.run.count("anchors", cut.anchors.len());
                self.run.count("records dropped", cut.drop.len());
                self.run.count("cuts of deleted projects", is_let_go.into());
                let id = self.sign_cut(at, scope, &cut, "cuts")?;
                self.oracle.let_go.extend(self.oracle.cuts[&id].iter().filter(|_| is_let_go));
            }
            let after = pinned(&self.sites[at]);
            self.run.count(
                "deleted manifests that a tag or index kept",
                after.iter().filter(|(_, own, is_described)| !own && *is_described).count(),
            );
            if !is_let_go && after != before {
                return Err(format!("a cut changes the images of its author from {before:?} to {after:?}").into());
            }
        }
        self.check(at)
    }

    fn break_rules(&self, at: usize, scope: ScopeId, cut: &mut Cut) {
        let mut drop = cut.drop.to_vec();
        if !self.follows(CutRule::Anchors) {
            drop.extend(std::mem::take(&mut cut.anchors).iter());
        }
        if !self.follows(CutRule::DeleteWins) {
            let topic = Topic { scope, kind: RecordKind::SCAN_EPOCH, key: RecordKey::single() };
            let deletes = self.sites[at].ledger.view().kept().heads(&topic, true, usize::MAX);
            let old = deletes.iter().filter(|rank| self.sites[at].arrived[&rank.id] + WINDOW <= self.now);
            drop.extend(old.map(|rank| RecordName::new(rank.time, &rank.id)));
        }
        cut.drop = drop.into_iter().collect();
    }

    fn sign_cut(&mut self, at: usize, scope: ScopeId, cut: &Cut, event: &'static str) -> Step<RecordId> {
        let id = self.sites[at].ledger.write_cut(scope, cut, Timestamp(self.now))?;
        self.note_records(at);
        let prev = self.oracle.record(&id).body().map(|body| body.prev.clone()).unwrap_or_default();
        self.run.count("cuts that merge concurrent ones", (prev.len() > 1).into());
        let (drop, anchors) = (self.oracle.named(&cut.drop), self.oracle.named(&cut.anchors));
        self.note(at, event, format_args!("{id:?} after {prev:?}: drop {drop:?}, anchors {anchors:?}"));
        Ok(id)
    }

    /// A thief writes, forges a cut or revokes an honest site, and passes that on with a wrong time.
    pub(super) fn abuse(&mut self) -> Step {
        let is_free = |world: &Self, at| world.is_captured(at) && !world.sites[at].shuns(&world.sites[at]);
        let Some(thief) = self.pick_site(is_free) else { return Ok(()) };
        let what = self.rng.below(100);
        if !self.is_authority(thief) || what < 50 {
            self.write(thief, true)?;
        } else if what < 85 && self.sites[thief].is_upgraded {
            let scope = self.sites[thief].scopes[self.rng.index(2)];
            let mut here = self.sites[thief].ids(&scope);
            here.retain(|id| is_content(self.oracle.record(id)));
            let (drop, half) = (self.some(here.clone()), self.some(here));
            let [drop, anchors] = [drop, self.some(half)]
                .map(|ids| ids.iter().map(|id| RecordName::of(self.oracle.record(id))).collect());
            let id =
                self.sign_cut(thief, scope, &Cut { written: Timestamp(self.now), drop, anchors }, "forged cuts")?;
            self.oracle.forged.insert(id);
            self.oracle.disturb(&id);
        } else if let Some(victim) = self.pick_site(|world, at| !world.is_authority(at)) {
            self.sign_verdict(thief, self.sites[victim].name, self.now, true)?;
        }
        let misled = self.rng.index(self.sites.len());
        self.sites[misled].skew += 40 * DAY.cast_signed();
        self.meet_any(thief)
    }
}
