//! The actions of sites and thieves: writing, exchanging and cutting.

use protocol::cut::{Cut, RecordName, is_cut};
use protocol::ledger::Say;
use protocol::record::governed::{PullGate, ScanEpoch};
use protocol::record::value::{TagMode, TagValue};
use protocol::record::{
    GrantAction, HybridTime, Incarnation, Position, Record, RecordDraft, RecordId, RecordKey, RecordKind,
    RecordLookup as _, ScopeId, Timeliness, ValueLayout as _,
};
use protocol::view::{Topic, ViewStore as _};
use protocol::{Digest, Timestamp};

use super::journal::Write;
use super::schedule::{SAFE, World};
use super::shadow::is_content;
use super::site::{Site, manifest, secret};
use super::{CutRule, DAY, Defect, PATIENCE, Profile, START, Step, WINDOW};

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

/// A filter for ascending ids, which passes those that an ascending list lacks.
fn absent_from(ids: impl Iterator<Item = RecordId>) -> impl FnMut(&RecordId) -> bool {
    let mut ids = ids.peekable();
    move |id| {
        while ids.next_if(|other| other < id).is_some() {}
        ids.peek() != Some(id)
    }
}

fn digest(image: u8) -> Digest {
    Digest::sha256(&[image])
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

    /// The value of a tag; `None` if the project is closed or has another home.
    fn tag_value(&self, at: usize, scope: ScopeId, digest: Option<Digest>) -> Option<Vec<u8>> {
        let (site, view) = (&self.sites[at], self.sites[at].ledger.view());
        let (mode, epoch) = view.tag_mode(site.ledger.set(), &scope).filter(|_| view.facts(&scope).is_open())?;
        let is_home = mode == TagMode::Home(site.name.to_string());
        (is_home || mode == TagMode::Converge).then(|| TagValue::new(digest, epoch, is_home).to_bytes())
    }

    /// Writes or deletes one record of any kind. Manifest 0 is an index of 1 and 2.
    pub(super) fn write_any(&mut self, at: usize, is_lying: bool) -> Step {
        let (deletes, scopes) = (self.rng.chance(self.deleting), self.sites[at].scopes.clone());
        let scope = if self.rng.chance(0.5) { scopes[0] } else { self.pick(&scopes) };
        let (image, tag) = (self.pick(&[0, 1, 2]), self.pick(&["latest", "latest", "v1", "v2"]));
        if !self.sites[at].ledger.view().facts(&scope).is_open() {
            return Ok(());
        }
        let single = |kind| Topic { scope, kind, key: RecordKey::single() };
        let (topic, value) = match self.rng.below(9) {
            0 => (single(RecordKind::SCAN_EPOCH), ScanEpoch::default().to_bytes()),
            1 if self.is_authority(at) => (single(RecordKind::GATE), PullGate::default().to_bytes()),
            2 | 3 => {
                let children = if image == 0 { vec![digest(1), digest(2)] } else { Vec::new() };
                (Topic::manifest(scope, &self.repository, &digest(image)), manifest(children)?.to_bytes())
            }
            _ => {
                let Some(value) = self.tag_value(at, scope, (!deletes).then(|| digest(image))) else { return Ok(()) };
                (Topic::tag(scope, &self.repository, &tag.parse()?), value)
            }
        };
        let value = (!deletes || topic.kind == RecordKind::TAG).then_some(value);
        self.write(at, topic, value, deletes, is_lying)
    }

    /// Pushes and tags one of a few images. Or deletes the tags of an image, and mostly the image too.
    pub(super) fn write_image(&mut self, at: usize, deletes: bool) -> Step {
        let (mut scopes, repository) = (self.sites[at].scopes.clone(), self.repository.clone());
        scopes.retain(|scope| self.tag_value(at, *scope, None).is_some());
        let Some(&scope) = scopes.get(self.rng.index(scopes.len())) else { return Ok(()) };
        let (ledger, tags) = (&self.sites[at].ledger, ["latest".parse()?, "v1".parse()?]);
        let images: Vec<Digest> = match deletes {
            true => ledger.view().pinned(ledger.set(), &scope, &repository).into_keys().collect(),
            false => (1..=12).map(digest).collect(),
        };
        let Some(&image) = images.get(self.rng.index(images.len())) else { return Ok(()) };
        let (topic, value) =
            (Topic::manifest(scope, &repository, &image), self.tag_value(at, scope, (!deletes).then_some(image)));
        if !deletes {
            let tag = Topic::tag(scope, &repository, &self.pick(&tags));
            self.write(at, topic, Some(manifest(Vec::new())?.to_bytes()), false, false)?;
            return self.write(at, tag, value, false, false);
        }
        for tag in &tags {
            if self.sites[at].ledger.tagged(scope, &repository, tag) == Some(image) {
                self.write(at, Topic::tag(scope, &repository, tag), value.clone(), true, false)?;
            }
        }
        if self.rng.chance(0.8) { self.write(at, topic, None, true, false) } else { Ok(()) }
    }

    /// Writes a record in the form that a node chooses. A liar names any predecessors, also one that nobody will ever have.
    fn write(&mut self, at: usize, topic: Topic, mut value: Option<Vec<u8>>, deletes: bool, is_lying: bool) -> Step {
        let (site, Topic { scope, kind, key }) = (&self.sites[at], topic.clone());
        let (ledger, author, grant, now) = (&site.ledger, site.name, site.identity.grant, site.time(self.now));
        if !is_lying && (site.shuns(site) || (deletes && ledger.view().topic(&topic).live.is_none())) {
            return Ok(());
        }
        let Ok(fitted) =
            ledger.view().fit(ledger.set(), ledger.trust(), ledger.key(), &grant, &topic, value.as_deref())
        else {
            self.run.count("writes refused", 1);
            return if deletes || self.profile != Profile::Corrections {
                Ok(())
            } else {
                Err("a push was refused".into())
            };
        };
        self.run.count(if deletes { "withdrawals" } else { "guarded tags" }, fitted.is_some().into());
        value = fitted.or(value);
        let (past, may_delete) =
            (self.journal.past(site, &topic), ledger.trust().allows(&grant, GrantAction::Delete, &scope, None));
        if self.profile == Profile::Corrections {
            let due = ledger.trust().levels(ledger.key()).check_write(&grant, kind, value.as_deref())?;
            self.sites[at].ledger.state_levels(due, now)?;
        }
        let forged = if is_lying {
            let mut prev = self.some(self.sites[at].ledger.set().versions(&scope, kind, &key));
            prev.extend(self.rng.chance(0.3).then_some(RecordId::NONE));
            self.journal.unordered.insert(topic.clone());
            Some((HybridTime::at(now), self.sites[at].ledger.next(), prev))
        } else {
            let position = Position { incarnation: Incarnation(self.now), seq: 1 };
            let is_blind = value.is_none() && self.defect == Some(Defect::DeletesBlindly);
            is_blind.then(|| (HybridTime::at(Timestamp(START)), position, Vec::new()))
        };
        let site = &mut self.sites[at];
        let id = if let Some((time, position, prev)) = forged {
            let actor = "thief";
            let draft = RecordDraft { scope, time, kind, key, value: value.as_deref(), position, grant, actor, prev };
            let record = draft.sign(&site.identity.secret)?;
            site.ledger.take(record.clone(), value.map(Into::into), now);
            record.id()
        } else {
            site.ledger.write(Say { scope, kind, key, value, action: None, actor: "ci", name: None }, now)?
        };
        if let Some((_, image)) = topic.key.as_manifest().filter(|_| kind == RecordKind::MANIFEST) {
            site.holds.images.entry(scope).or_default().entry(image).or_default();
        }
        self.note_records(at);
        let held = self.oracle.record(&id).clone();
        let prev = held.body().map(|body| (&body.prev, body.position.seq));
        self.note(at, if deletes { "deletes" } else { "pushes" }, format_args!("{id:?} after {prev:?} in {topic:?}"));
        if matches!(kind, RecordKind::TAG | RecordKind::MANIFEST) {
            self.journal.add(topic, Write { id, deletes, author, may_delete, past });
        }
        Ok(())
    }

    /// Restores, deletes or creates a project, or begins a new epoch of its tags.
    pub(super) fn administer(&mut self, at: usize) -> Step {
        let (scope, now) = (self.pick(&self.sites[at].scopes.clone()), self.sites[at].time(self.now));
        let home = TagMode::Home(self.rng.index(self.sites.len()).to_string());
        let (mode, site) = (self.pick(&[home, TagMode::Converge]), &mut self.sites[at]);
        let done = if site.ledger.view().facts(&scope).is_closed() {
            let done = site.ledger.reopen_project(scope, "admin", now);
            self.journal.closings.retain(|(closed, id)| done.is_err() || *closed != scope || !site.has(id));
            done.map(|()| "projects restored")
        } else if self.rng.chance(if self.profile == Profile::Corrections { 0.5 } else { 0.2 }) {
            let done = site.ledger.close_project(scope, "admin", now);
            self.journal.closings.extend(done.iter().map(|id| (scope, *id)));
            done.map(|_| "projects deleted")
        } else if self.profile == Profile::Corrections {
            let scope = site.create_project(site.scopes.len().try_into()?, mode, self.now)?;
            self.sites.iter_mut().for_each(|site| site.scopes.push(scope));
            Ok("projects created")
        } else if at == SAFE {
            self.journal.new_epochs.insert(scope);
            site.ledger.set_mode(scope, mode, "admin", now).map(|_| "epochs")
        } else {
            return Ok(());
        };
        self.note_records(at);
        done.into_iter().for_each(|event| self.note(at, event, format_args!("{scope:?}")));
        Ok(())
    }

    pub(super) fn offer(&self, from: &Site, to: usize) -> Offer {
        let (to, mut offer) = (&self.sites[to], Offer { from: from.name, ..Offer::default() });
        let ours = from.ledger.set().iter().map(|held| &held.record);
        let mut is_new = absent_from(to.ledger.set().iter().map(|held| held.record.id()));
        for record in ours.filter(|record| is_new(&record.id())) {
            if !is_cut(record) && !is_content(record) {
                offer.trust.push(record.id());
            } else if to.scopes.contains(&record.scope()) {
                if is_cut(record) { &mut offer.cuts } else { &mut offer.content }.push(record.id());
            }
        }
        let unknown = from.shadow.arrived.keys().copied().filter(absent_from(to.shadow.arrived.keys().copied()));
        offer.shadow.extend(unknown.filter(|id| to.scopes.contains(&self.oracle.record(id).scope())));
        offer
    }

    /// Sends trust first, and cuts only after everything else. A thief may claim that he has sent everything.
    /// Returns whether all trust records were sent.
    pub(super) fn deliver(&mut self, mut offer: Offer, to: usize, is_reliable: bool) -> Step<bool> {
        let (breaks, now) = (!is_reliable && self.rng.chance(0.3), self.sites[to].time(self.now));
        let is_due = |id: &RecordId| matches!(Timeliness::of(self.oracle.record(id).time(), now), Timeliness::Due);
        if self.profile == Profile::Corrections {
            offer.content.append(&mut offer.trust);
            self.rng.shuffle(&mut offer.content);
            offer.content.truncate(if breaks { self.rng.index(offer.content.len()) } else { usize::MAX });
        } else if !offer.trust.iter().all(is_due) {
            return Ok(false);
        } else if !offer.content.iter().all(is_due) {
            offer.content.retain(is_due);
            (offer.shadow, offer.cuts) = (offer.content.clone(), Vec::new());
            self.run.count("deliveries that a wrong clock cut short", 1);
        } else if breaks {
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
        site.receive(ids.iter().map(|id| self.oracle.all[id].held.clone()), self.now);
        offer.shadow.iter().for_each(|id| site.shadow.learn(&self.oracle.all[id].held, now.0));
        if site.ledger.must_begin() {
            site.ledger.begin(Incarnation(self.rng.next_u64()));
        }
        self.note_records(to);
        if !ids.is_empty() {
            self.note(to, "deliveries", format_args!("from {}: {ids:?}", offer.from));
            self.write_due_records(to)?;
        }
        Ok(true)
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
            if self.deliver(self.offer(&self.sites[from], to), to, is_reliable)? {
                self.sites[to].ledger.met(key);
                self.sites[to].met.insert(name, self.now);
            }
            self.check(to)?;
        }
        self.compare_views(at, other)
    }

    /// Checks that honest sites with the same records agree.
    pub(super) fn compare_views(&mut self, at: usize, other: usize) -> Step {
        let (a, b) = (&self.sites[at], &self.sites[other]);
        if !self.is_captured(at) && !self.is_captured(other) && a.has_same_records(b) {
            self.run.count("views compared", 1);
            if a.ledger.view().kept() != b.ledger.view().kept() || a.ledger.trust() != b.ledger.trust() {
                return Err(format!("views differ: sites {} and {}", a.name, b.name).into());
            }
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
        let horizon = self.sites[at].ledger.horizon().ok().filter(|_| !is_stuck);
        let Some(mut horizon) = horizon else { return Ok(()) };
        horizon.restarted.retain(|_| self.follows(CutRule::Restart));
        let repository = self.repository.clone();
        for scope in self.sites[at].scopes.clone() {
            let pinned = |site: &Site| {
                let pinned = site.ledger.view().pinned(site.ledger.set(), &scope, &repository).into_iter();
                pinned.map(|(digest, alive)| (digest, alive.own, alive.described.is_some())).collect::<Vec<_>>()
            };
            let (ledger, before) = (&self.sites[at].ledger, pinned(&self.sites[at]));
            let is_let_go = ledger.view().is_let_go(ledger.set(), &scope)
                && ledger.view().facts(&scope).closings().all(|id| self.oracle.all[&id].written + WINDOW <= self.now);
            for mut cut in ledger.plan_cuts(scope, &horizon, self.sites[at].time(self.now)) {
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
        let now = self.sites[at].time(self.now);
        let id = self.sites[at].ledger.write_cut(scope, cut, now)?;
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
            self.write_any(thief, true)?;
        } else if what < 85 {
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
            self.sign_revocation(thief, self.sites[victim].name, self.now, true)?;
        }
        let misled = self.rng.index(self.sites.len());
        self.sites[misled].jump += 40 * DAY.cast_signed();
        self.meet_any(thief)
    }
}
