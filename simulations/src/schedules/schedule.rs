//! The sites of a schedule, and the random order of its events.

use std::collections::BTreeMap;
use std::fmt::Arguments;
use std::time::Duration;

use protocol::ledger::Entry;
use protocol::record::value::TagMode;
use protocol::record::{FormatLevel, GrantAction, Incarnation, RecordKind, ScopeId, StoredRecord, ValueLayout as _};
use protocol::trust::LevelStatement;
use protocol::{RepositoryName, Timestamp};

use super::journal::{Journal, Write};
use super::revocation_bounds::RevocationBounds;
use super::shadow::Oracle;
use super::site::{Site, grant};
use super::{CutRule, DAY, Defect, HOUR, MINUTE, PATIENCE, Profile, START, ScheduleRun, Step, WINDOW};
use crate::Rng;
use crate::site::Clock;

/// The greatest error of a clock that dates records.
const MAX_SKEW: u64 = 5 * DAY;

/// The site that is stolen in [`Profile::Corrections`].
pub(super) const STOLEN: u8 = 4;

/// The number and place of the authority that is never captured or lost.
pub(super) const SAFE: usize = 0;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Action {
    Write,
    Meet,
    Cut,
    Administer,
    Export,
    Import,
    Leave,
    Split,
    PowerOff,
    Die,
    Snapshot,
    RollBack,
    Twin,
    ClockJump,
    Idle,
    Capture,
    Abuse,
    Revoke,
    PushImage,
    DeleteImage,
    ClockSkew,
    ClockGlitch,
    Restart,
    Wait,
}

/// The base rate of each action in each [`Profile`].
const RATES: [(Action, [u64; 3]); 24] = [
    (Action::Write, [1300, 600, 0]),
    (Action::Meet, [1000, 1000, 48]),
    (Action::Cut, [300, 300, 0]),
    (Action::Administer, [40, 40, 3]),
    (Action::Export, [40, 40, 0]),
    (Action::Import, [50, 50, 0]),
    (Action::Leave, [50, 50, 0]),
    (Action::Split, [15, 15, 4]),
    (Action::PowerOff, [20, 20, 0]),
    (Action::Die, [8, 8, 0]),
    (Action::Snapshot, [40, 30, 0]),
    (Action::RollBack, [25, 60, 0]),
    (Action::Twin, [5, 5, 0]),
    (Action::ClockJump, [30, 80, 0]),
    (Action::Idle, [60, 60, 4]),
    (Action::Capture, [15, 15, 0]),
    (Action::Abuse, [200, 200, 0]),
    (Action::Revoke, [50, 50, 9]),
    (Action::PushImage, [0, 210, 20]),
    (Action::DeleteImage, [0, 210, 12]),
    (Action::ClockSkew, [0, 30, 3]),
    (Action::ClockGlitch, [0, 20, 1]),
    (Action::Restart, [0, 10, 1]),
    (Action::Wait, [0, 0, 6]),
];

pub(super) struct World {
    pub(super) rng: Rng,
    pub(super) now: u64,
    pub(super) sites: Vec<Site>,
    /// The sites below this number are authorities.
    pub(super) authorities: u8,
    /// The time of each theft.
    pub(super) captured: BTreeMap<u8, u64>,
    /// The share of deletes among the writes.
    pub(super) deleting: f64,
    pub(super) oracle: Oracle,
    pub(super) run: ScheduleRun,
    pub(super) journal: Journal,
    pub(super) bounds: RevocationBounds,
    pub(super) repository: RepositoryName,
    pub(super) defect: Option<Defect>,
    pub(super) profile: Profile,
    /// Admitted machines that replace those that die.
    spares: Vec<Site>,
    snapshots: Vec<Site>,
    bundles: Vec<Site>,
}

impl World {
    pub(super) fn new(seed: u64, defect: Option<Defect>) -> Step<Self> {
        let first = Site::authority(0)?;
        let mut world = Self {
            rng: Rng::from_seed(seed),
            now: START,
            oracle: Oracle::new(first.ledger.trust().clone()),
            sites: vec![first],
            authorities: 0,
            captured: BTreeMap::new(),
            deleting: 0.0,
            run: ScheduleRun::default(),
            journal: Journal::default(),
            bounds: RevocationBounds::default(),
            repository: "team/app".parse()?,
            defect,
            profile: [Profile::Thefts, Profile::Combined, Profile::Corrections][(seed % 3) as usize],
            spares: Vec::new(),
            snapshots: Vec::new(),
            bundles: Vec::new(),
        };
        world.found()?;
        Ok(world)
    }

    fn found(&mut self) -> Step {
        let (sizes, authorities): (&[u8], &[u8]) = match self.profile {
            Profile::Thefts => (&[4, 5, 6], &[2, 3]),
            Profile::Combined => (&[1, 2, 3, 4, 4, 5, 5, 5, 6, 6], &[1, 2, 2, 3]),
            Profile::Corrections => (&[STOLEN + 1], &[2]),
        };
        let (size, has_cuts) = (self.pick(sizes), self.profile != Profile::Corrections);
        self.authorities = size.min(self.pick(authorities));
        self.deleting = self.pick(&[0.15, 0.3, 0.5]);
        let create = |nonce| self.sites[SAFE].create_project(nonce, TagMode::Converge, START);
        let scopes = (0..=has_cuts.into()).map(create).collect::<Step<Vec<_>>>()?;
        for name in 0..size + if has_cuts { 2.min(size - 1) } else { 0 } {
            if name > 0 {
                let (mut grant, may_delete) = (grant(name, false), self.rng.chance(0.6));
                grant.rights.retain(|right| may_delete || right.action != GrantAction::Delete);
                let site = match name < self.authorities {
                    true => Site::authority(name)?,
                    false => Site::new(name, self.sites[SAFE].ledger.grant(&grant, "admin", Timestamp(START))?),
                };
                self.sites.push(site);
            }
        }
        for at in 0..self.sites.len() {
            let held =
                if self.is_authority(at) || !has_cuts { 0..scopes.len() } else { self.pick(&[0..2, 0..1, 1..2]) };
            self.sites[at].scopes = scopes[held].to_vec();
            if let Some(Defect::Without(rule)) = self.defect {
                self.sites[at].ledger.disregard(Some(rule));
            }
            self.note_records(at);
        }
        self.all_meet()?;
        if !has_cuts {
            return self.pass(HOUR);
        }
        for at in 0..self.sites.len() {
            self.state_level(at)?;
        }
        self.oracle.rights = self.sites[SAFE].ledger.trust().clone();
        self.all_meet()?;
        self.spares = self.sites.split_off(size.into());
        Ok(())
    }

    pub(super) fn follows(&self, rule: CutRule) -> bool {
        self.defect != Some(Defect::Without(rule))
    }

    pub(super) fn is_authority(&self, at: usize) -> bool {
        self.sites[at].name < self.authorities
    }

    pub(super) fn is_captured(&self, at: usize) -> bool {
        self.captured.contains_key(&self.sites[at].name)
    }

    pub(super) fn pick<T: Clone>(&mut self, among: &[T]) -> T {
        among[self.rng.index(among.len())].clone()
    }

    pub(super) fn pick_site(&mut self, fits: impl Fn(&Self, usize) -> bool) -> Option<usize> {
        let fitting: Vec<usize> = (0..self.sites.len()).filter(|at| fits(self, *at)).collect();
        (!fitting.is_empty()).then(|| self.pick(&fitting))
    }

    pub(super) fn note(&mut self, at: usize, event: &'static str, details: Arguments<'_>) {
        self.run.count(event, 1);
        self.run.log.push(format!(
            "day {:4} site {}: {event} {details}",
            (self.now - START) / DAY,
            self.sites[at].name
        ));
    }

    /// Flushes what a site has written or received, and updates its shadow and its holds.
    pub(super) fn note_records(&mut self, at: usize) {
        let (erases_at_once, site) = (!self.follows(CutRule::Aside), &mut self.sites[at]);
        let (time, entries) = (site.time(self.now).0, site.sim.flush());
        let has_changed = !entries.is_empty();
        for entry in entries {
            let Entry::Record(record, value) = entry else { continue };
            site.arrived.entry(record.id()).or_insert(time);
            let held = self.oracle.archive(record.clone(), value.clone(), self.now);
            if self.profile != Profile::Corrections {
                site.shadow.learn(held, time);
            }
            if at == SAFE {
                self.run.arrivals.push(StoredRecord { record: record.clone(), value: value.clone() });
            }
        }
        self.oracle.watch_cuts(site, self.now, erases_at_once);
        if has_changed {
            self.update_holds(at);
        }
    }

    /// Writes the records that a node writes automatically: its level, a pin, a receipt.
    pub(super) fn write_due_records(&mut self, at: usize) -> Step {
        if self.profile == Profile::Corrections {
            let (now, site) = (self.sites[at].time(self.now), &mut self.sites[at].sim);
            site.ledger.state_levels(site.ledger.trust().levels(site.ledger.key()).due(&site.identity.grant), now)?;
            site.ledger.confirm_acts(now)?;
            self.note_records(at);
        }
        Ok(())
    }

    fn state_level(&mut self, at: usize) -> Step {
        let statement = LevelStatement { serial: self.now, reads: FormatLevel::CURRENT, wrote: FormatLevel::FIRST };
        let (now, site) = (self.sites[at].time(self.now), &mut self.sites[at]);
        if !site.shuns(site) {
            site.ledger.state_levels(vec![(RecordKind::LEVEL, statement.to_bytes())], now)?;
        }
        self.note_records(at);
        Ok(())
    }

    fn restart(&mut self, at: usize) {
        let (site, life) = (&mut self.sites[at], Incarnation(self.now));
        // Unlike the store, a reopened ledger forgets the ages that cuts need.
        if self.profile == Profile::Corrections {
            site.reopen(life);
        }
        site.ledger.begin(life);
        site.holds.clock = None;
        self.note(at, "restarts", format_args!(""));
    }

    fn pass(&mut self, time: u64) -> Step {
        self.now += time;
        for at in 0..self.sites.len() {
            let (is_running_time, site) = (self.follows(CutRule::Running), &mut self.sites[at]);
            site.running += if site.is_off { 0 } else { time };
            if site.back <= self.now {
                (site.side, site.is_off) = (0, false);
            }
            let now = if is_running_time { site.running } else { (self.now - START).saturating_add_signed(site.jump) };
            site.ledger.run_until(Duration::from_millis(now));
            site.receive([], self.now);
            self.note_records(at);
            if !self.sites[at].is_off {
                self.collect(at, 0, 0)?;
            }
        }
        Ok(())
    }

    pub(super) fn play(&mut self) -> Step {
        let has_cuts = self.profile != Profile::Corrections;
        let mut rates = BTreeMap::from(RATES.map(|(action, rates)| (action, rates[self.profile as usize])));
        for rate in rates.values_mut().filter(|rate| has_cuts && **rate > 0) {
            *rate = *rate * self.pick(if *rate > 200 { &[1, 2, 4] } else { &[0, 2, 2, 6] }) / 2;
        }
        let (steps, pace, theft) = match self.profile {
            Profile::Thefts => {
                rates.extend([(Action::Capture, 40), (Action::Abuse, 500), (Action::Revoke, self.pick(&[100, 300]))]);
                rates.extend([(Action::Cut, 500), (Action::Leave, 20), (Action::Die, 0)]);
                (200, DAY * self.pick(&[1, 2]), None)
            }
            Profile::Combined => (200, DAY * self.pick(&[1, 2, 3, 5]), None),
            Profile::Corrections => (100, 2 * MINUTE, Some(15 + self.rng.below(35))),
        };
        let noticed = theft.map_or(0, |theft| theft + self.rng.below(35));
        for step in 0..steps {
            let (time, drawn, mut sum) = (1000 + self.rng.below(2 * pace), self.rng.below(rates.values().sum()), 0);
            self.pass(time)?;
            if theft == Some(step) {
                self.happen(Action::Capture, STOLEN.into())?;
            }
            let action = rates.iter().find_map(|(action, rate)| {
                sum += rate;
                (drawn < sum).then_some(if *action == Action::Revoke && step < noticed {
                    Action::Meet
                } else {
                    *action
                })
            });
            let at = match action {
                Some(Action::Cut | Action::Administer) => self.pick_site(Self::is_authority),
                // Uniform draws would rarely hit a hold and a cut at once.
                Some(Action::RollBack | Action::ClockJump) if self.profile == Profile::Combined => {
                    self.pick_site(Self::has_hold_and_cut).or_else(|| self.pick_site(|_, _| true))
                }
                _ if has_cuts => self.pick_site(|_, _| true),
                Some(Action::Revoke) => self.pick_site(Self::is_authority),
                // The stolen site is twice as busy as the others.
                _ => Some(self.rng.index(self.sites.len() + 1).min(STOLEN.into())),
            };
            if let Some((action, at)) = action.zip(at).filter(|(_, at)| !self.sites[*at].is_off) {
                self.happen(action, at)?;
            }
        }
        self.sites.retain(|site| !self.captured.contains_key(&site.name));
        self.sites.iter_mut().for_each(|site| (site.back, site.clock) = (0, Clock::Off(0)));
        self.pass(1000 + if rates[&Action::ClockSkew] > 0 { MAX_SKEW } else { 0 })?;
        if has_cuts { self.finish_with_cuts() } else { self.finish_without_cuts() }
    }

    fn happen(&mut self, action: Action, at: usize) -> Step {
        let name = self.sites[at].name;
        match action {
            Action::Write => self.write_any(at, false)?,
            Action::PushImage | Action::DeleteImage => self.write_image(at, action == Action::DeleteImage)?,
            Action::Meet => self.meet_any(at)?,
            Action::Cut => {
                if self.rng.chance(0.7) {
                    (0..self.authorities.into()).try_for_each(|other| self.meet(at, other, false))?;
                }
                self.cut(at, false)?;
            }
            Action::Administer => self.administer(at)?,
            Action::Export => self.bundles.push(self.sites[at].clone()),
            Action::Import if !self.bundles.is_empty() => {
                let bundle = &self.bundles[self.rng.index(self.bundles.len())];
                if !self.sites[at].shuns(bundle) {
                    let offer = self.offer(bundle, at);
                    self.note(at, "bundles", format_args!(""));
                    self.deliver(offer, at, false)?;
                    self.check(at)?;
                }
            }
            Action::Leave => {
                (self.sites[at].side, self.sites[at].back) =
                    (self.now, self.now + DAY * self.pick(&[10, 40, 80, 200, 400]));
                self.note(at, "absences", format_args!(""));
            }
            Action::Split if self.profile == Profile::Corrections => {
                let sides = self.pick(&[1, 1, 2, 3]);
                self.sites.iter_mut().for_each(|site| (site.side, site.back) = (self.rng.below(sides), u64::MAX));
            }
            Action::Split => {
                let back = self.now + DAY * self.pick(&[20, 60, 120, 250]);
                self.sites.iter_mut().for_each(|site| (site.side, site.back) = (self.rng.below(2), back));
            }
            Action::PowerOff => {
                (self.sites[at].is_off, self.sites[at].back) = (true, self.now + DAY * self.pick(&[10, 60, 400]))
            }
            Action::Die if at != SAFE && self.sites[SAFE].ledger.horizon().is_ok() && !self.spares.is_empty() => {
                self.note(at, "deaths", format_args!(""));
                self.sites[at] = self.spares.remove(0);
            }
            Action::Snapshot if self.profile == Profile::Combined => self.snapshots.extend(self.sites.clone()),
            Action::Snapshot => self.snapshots.push(self.sites[at].clone()),
            Action::RollBack => self.roll_back(at)?,
            Action::Twin if !self.is_authority(at) => {
                self.note(at, "twins", format_args!(""));
                self.sites.push(self.sites[at].clone());
            }
            Action::ClockJump => {
                let jump = DAY.cast_signed() * self.pick(&[-400, -40, 0, 40, 400]);
                if std::mem::replace(&mut self.sites[at].jump, jump) != jump {
                    self.note(at, "clock jumps", format_args!("to {jump} ms"));
                    self.run.count("clock jumps with a hold and a cut", self.has_hold_and_cut(at).into());
                }
            }
            Action::ClockSkew => {
                let is_right = self.sites[at].time(self.now).0 == self.now;
                let limit = if is_right { self.pick(&[10 * MINUTE, 12 * HOUR, MAX_SKEW]) } else { 0 };
                let skew = self.rng.below(2 * limit).cast_signed() - limit.cast_signed();
                self.sites[at].clock = Clock::Off(skew);
                self.note(at, "clocks set", format_args!("to {skew} ms"));
            }
            Action::ClockGlitch => {
                self.note(at, "clocks a year ahead for hours", format_args!(""));
                (0..5).try_for_each(|hour| self.collect(at, hour * HOUR, 365 * DAY))?;
                self.pass(5 * HOUR)?;
            }
            Action::Wait => {
                let limit = self.pick(&[HOUR, 3 * DAY, 40 * DAY]);
                let time = self.rng.below(limit);
                self.pass(time)?;
            }
            Action::Restart => self.restart(at),
            Action::Capture if at != SAFE && !self.is_captured(at) => {
                self.note(at, "thefts", format_args!(""));
                self.captured.insert(name, self.now);
            }
            Action::Abuse => self.abuse()?,
            Action::Revoke if self.profile == Profile::Corrections => self.revoke_stolen(at)?,
            Action::Revoke => self.revoke()?,
            Action::Idle | Action::Import | Action::Die | Action::Twin | Action::Capture => {}
        }
        Ok(())
    }

    /// Restores a snapshot that includes the machine's memory, so that it does not notice.
    fn roll_back(&mut self, at: usize) -> Step {
        let Site { name, side, back, .. } = self.sites[at];
        let own: Vec<&Site> = self.snapshots.iter().filter(|snapshot| snapshot.name == name).collect();
        if own.is_empty() {
            return Ok(());
        }
        self.run.count("rollbacks with a hold and a cut", self.has_hold_and_cut(at).into());
        self.sites[at] = Site { side, back, ..own[self.rng.index(own.len())].clone() };
        self.oracle.rolled_back.insert(name, self.now);
        self.note(at, "rollbacks", format_args!(""));
        Ok(())
    }

    fn all_meet(&mut self) -> Step {
        let all = 0..self.sites.len();
        all.clone().chain(all).try_for_each(|at| self.meet(SAFE, at, true))
    }

    /// Lets the honest sites agree, and checks them against the journal.
    fn finish_without_cuts(&mut self) -> Step {
        // A round can cause receipts and pins, which need another.
        for _ in 0..4 {
            self.pass(HOUR)?;
            self.all_meet()?;
            if self.sites.iter().all(|site| site.has_same_records(&self.sites[SAFE])) {
                break;
            }
        }
        (1..self.sites.len()).try_for_each(|at| self.compare_views(SAFE, at))?;
        let safe = &self.sites[SAFE];
        if !self.sites.iter().all(|site| site.has_same_records(safe)) || !safe.ledger.is_view_sound() {
            return Err("the sites never agree, or a new site would compute another view".into());
        }
        safe.scopes.iter().try_for_each(|scope| self.journal.check_project(safe, *scope))?;
        let stands = |write: &Write, _: &ScopeId| match write.author {
            STOLEN if safe.has(&write.id) => self.bounds.expects(&write.id),
            author => Some(author != STOLEN),
        };
        self.journal.check((safe.ledger.set(), safe.ledger.view()), stands, &mut self.run)
    }

    /// Revokes the thieves and lets all others meet. Then a quiet year passes.
    fn finish_with_cuts(&mut self) -> Step {
        self.all_meet()?;
        for (name, time) in self.captured.clone() {
            if name < self.authorities || !self.is_revoked(name, SAFE) {
                self.sign_revocation(SAFE, name, time, false)?;
            }
        }
        self.all_meet()?;
        let safe = self.sites[SAFE].clone();
        self.sites.retain(|site| !safe.shuns(site));
        self.all_meet()?;
        self.check_all()?;
        self.check_shadow()?;
        for time in [PATIENCE + WINDOW, WINDOW, WINDOW, WINDOW] {
            self.pass(time + DAY)?;
            self.all_meet()?;
            self.cut(SAFE, true)?;
            self.all_meet()?;
        }
        let limits = self.check_all()?;
        self.run.count("schedules that end exactly as without cuts", limits.is_empty().into());
        limits.into_iter().for_each(|limit| self.run.count(limit, 1));
        self.check_nothing_is_left()
    }
}
