//! The sites of a schedule, and the random order of its events.

use std::collections::BTreeMap;
use std::fmt::Arguments;
use std::time::Duration;

use protocol::Timestamp;
use protocol::ledger::Entry;
use protocol::record::{FormatLevel, GrantAction, RecordKind, ValueLayout as _};
use protocol::trust::LevelStatement;

use super::oracle::Oracle;
use super::site::{Site, grant};
use super::{CutRule, DAY, HistoryRun, PATIENCE, START, Step, WINDOW};
use crate::Rng;

const STEPS: usize = 200;

/// The number and place of the authority that is never captured or lost.
pub(super) const SAFE: usize = 0;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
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
    Clock,
    Upgrade,
    Capture,
    Abuse,
    Revoke,
}

const RATES: [(Event, u64); 18] = [
    (Event::Write, 1300),
    (Event::Meet, 1000),
    (Event::Cut, 300),
    (Event::Administer, 40),
    (Event::Export, 40),
    (Event::Import, 50),
    (Event::Leave, 50),
    (Event::Split, 15),
    (Event::PowerOff, 20),
    (Event::Die, 8),
    (Event::Snapshot, 40),
    (Event::RollBack, 25),
    (Event::Twin, 5),
    (Event::Clock, 30),
    (Event::Upgrade, 60),
    (Event::Capture, 15),
    (Event::Abuse, 200),
    (Event::Revoke, 50),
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
    pub(super) run: HistoryRun,
    without: Option<CutRule>,
    is_about_thefts: bool,
    /// Admitted machines that replace those that die.
    spares: Vec<Site>,
    snapshots: Vec<Site>,
    bundles: Vec<Site>,
}

impl World {
    pub(super) fn new(seed: u64, without: Option<CutRule>) -> Step<Self> {
        let (first, is_about_thefts) = (Site::authority(0)?, seed.is_multiple_of(3));
        let mut world = Self {
            rng: Rng::from_seed(seed),
            now: START,
            oracle: Oracle::new(first.ledger.trust().clone()),
            sites: vec![first],
            authorities: 0,
            captured: BTreeMap::new(),
            deleting: 0.0,
            run: HistoryRun::default(),
            without,
            is_about_thefts,
            spares: Vec::new(),
            snapshots: Vec::new(),
            bundles: Vec::new(),
        };
        world.found()?;
        Ok(world)
    }

    fn found(&mut self) -> Step {
        let size: u8 = self.pick(if self.is_about_thefts { &[4, 5, 6] } else { &[1, 2, 3, 4, 4, 5, 5, 5, 6, 6] });
        self.authorities = size.min(self.pick(if self.is_about_thefts { &[2, 3] } else { &[1, 2, 2, 3] }));
        self.deleting = self.pick(&[0.15, 0.3, 0.5]);
        let has_old_sites = !self.is_about_thefts && self.rng.chance(0.15);
        let scopes = [self.sites[SAFE].create_project(0)?, self.sites[SAFE].create_project(1)?];
        for name in 1..size + 2.min(size - 1) {
            let (mut grant, may_delete) = (grant(name, false), self.rng.chance(0.6));
            grant.rights.retain(|right| may_delete || right.action != GrantAction::Delete);
            let site = match name < self.authorities {
                true => Site::authority(name)?,
                false => Site::new(name, self.sites[SAFE].ledger.grant(&grant, "admin", Timestamp(START))?),
            };
            self.sites.push(site);
        }
        for at in 0..self.sites.len() {
            let held = if self.is_authority(at) { 0..2 } else { self.pick(&[0..2, 0..1, 1..2]) };
            self.sites[at].scopes = scopes[held].to_vec();
            self.sites[at].ledger.disregard(self.without);
            self.note_records(at);
        }
        self.all_meet()?;
        for at in 0..self.sites.len() {
            let is_old = has_old_sites && at < size.into() && self.rng.chance(0.5);
            self.state_level(at, !is_old)?;
        }
        self.oracle.rights = self.sites[SAFE].ledger.trust().clone();
        self.all_meet()?;
        self.spares = self.sites.split_off(size.into());
        Ok(())
    }

    pub(super) fn follows(&self, rule: CutRule) -> bool {
        self.without != Some(rule)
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

    /// Shows the oracle what a site has written or received.
    pub(super) fn note_records(&mut self, at: usize) {
        let site = &mut self.sites[at];
        for entry in site.ledger.entries() {
            let Entry::Record(record, value) = entry else { continue };
            site.arrived.entry(record.id()).or_insert(self.now);
            site.shadow.learn(self.oracle.archive(record, value, self.now), self.now);
        }
        self.oracle.watch_cuts(site, self.now, self.without == Some(CutRule::Aside));
    }

    fn state_level(&mut self, at: usize, is_upgraded: bool) -> Step {
        let reads =
            if is_upgraded || !self.follows(CutRule::Level) { FormatLevel::CUTS } else { FormatLevel::NUMBERED_FIELDS };
        let statement = LevelStatement { serial: self.now, reads, wrote: FormatLevel::FIRST };
        let (site, now) = (&mut self.sites[at], Timestamp(self.now));
        site.is_upgraded = is_upgraded;
        if !site.shuns(site) {
            site.ledger.state_levels(vec![(RecordKind::LEVEL, statement.to_bytes())], now)?;
        }
        for id in self.oracle.cuts.keys().filter(|id| site.arrived.contains_key(id)) {
            let held = self.oracle.all[id].held.clone();
            site.ledger.take(held.record, held.value, now);
        }
        self.note_records(at);
        Ok(())
    }

    fn upgrade(&mut self, at: usize) -> Step {
        if self.sites[at].is_upgraded { Ok(()) } else { self.state_level(at, true) }
    }

    fn pass(&mut self, time: u64) {
        self.now += time;
        for at in 0..self.sites.len() {
            let (is_running_time, site) = (self.follows(CutRule::Running), &mut self.sites[at]);
            site.running += if site.is_off { 0 } else { time };
            if site.back <= self.now {
                (site.side, site.is_off) = (0, false);
            }
            let now = if is_running_time { site.running } else { (self.now - START).saturating_add_signed(site.skew) };
            site.ledger.run_until(Duration::from_millis(now));
            self.note_records(at);
        }
    }

    pub(super) fn play(&mut self) -> Step {
        let vary = |(event, rate)| (event, rate * self.pick(if rate > 200 { &[1, 2, 4] } else { &[0, 2, 2, 6] }) / 2);
        let mut rates = BTreeMap::from(RATES.map(vary));
        if self.is_about_thefts {
            rates.extend([(Event::Capture, 40), (Event::Abuse, 500), (Event::Revoke, self.pick(&[100, 300]))]);
            rates.extend([(Event::Cut, 500), (Event::Leave, 20), (Event::Die, 0)]);
        }
        let pace = DAY * self.pick(if self.is_about_thefts { &[1, 2] } else { &[1, 2, 3, 5] });
        for _ in 0..STEPS {
            let (time, drawn, mut sum) = (1000 + self.rng.below(2 * pace), self.rng.below(rates.values().sum()), 0);
            self.pass(time);
            let event = rates.iter().find_map(|(event, rate)| {
                sum += rate;
                (drawn < sum).then_some(*event)
            });
            let needs_authority = matches!(event, Some(Event::Cut | Event::Administer));
            let at = self.pick_site(|world, at| !needs_authority || world.is_authority(at));
            if let Some((event, at)) = event.zip(at).filter(|(_, at)| !self.sites[*at].is_off) {
                self.happen(event, at)?;
            }
        }
        self.finish()
    }

    fn happen(&mut self, event: Event, at: usize) -> Step {
        let name = self.sites[at].name;
        match event {
            Event::Write => self.write(at, false)?,
            Event::Meet => self.meet_any(at)?,
            Event::Cut => {
                if self.rng.chance(0.7) {
                    (0..self.authorities.into()).try_for_each(|other| self.meet(at, other, false))?;
                }
                self.cut(at, false)?;
            }
            Event::Administer => self.administer(at),
            Event::Export => self.bundles.push(self.sites[at].clone()),
            Event::Import if !self.bundles.is_empty() => {
                let bundle = &self.bundles[self.rng.index(self.bundles.len())];
                if !self.sites[at].shuns(bundle) {
                    let offer = self.offer(bundle, at);
                    self.note(at, "bundles", format_args!(""));
                    self.deliver(offer, at, false);
                    self.check(at)?;
                }
            }
            Event::Leave => {
                (self.sites[at].side, self.sites[at].back) =
                    (self.now, self.now + DAY * self.pick(&[10, 40, 80, 200, 400]));
                self.note(at, "absences", format_args!(""));
            }
            Event::Split => {
                let back = self.now + DAY * self.pick(&[20, 60, 120, 250]);
                self.sites.iter_mut().for_each(|site| (site.side, site.back) = (self.rng.below(2), back));
            }
            Event::PowerOff => {
                (self.sites[at].is_off, self.sites[at].back) = (true, self.now + DAY * self.pick(&[10, 60, 400]))
            }
            // A dead site of an older version would hold the level back until it is removed.
            Event::Die if at != SAFE && self.sites[SAFE].ledger.horizon().is_ok() && !self.spares.is_empty() => {
                self.note(at, "deaths", format_args!(""));
                self.sites[at] = self.spares.remove(0);
            }
            Event::Snapshot => self.snapshots.push(self.sites[at].clone()),
            Event::RollBack => self.roll_back(at)?,
            Event::Twin if !self.is_authority(at) && self.sites[at].is_upgraded => {
                self.note(at, "twins", format_args!(""));
                self.sites.push(self.sites[at].clone());
            }
            Event::Clock => self.sites[at].skew = DAY.cast_signed() * self.pick(&[-400, -40, 0, 40, 400]),
            Event::Upgrade => self.upgrade(at)?,
            Event::Capture if at != SAFE && !self.is_captured(at) => {
                self.note(at, "thefts", format_args!(""));
                self.captured.insert(name, self.now);
            }
            Event::Abuse => self.abuse()?,
            Event::Revoke => self.revoke()?,
            Event::Import | Event::Die | Event::Twin | Event::Capture => {}
        }
        Ok(())
    }

    /// Restores a snapshot that includes the machine's memory, so that it does not notice.
    fn roll_back(&mut self, at: usize) -> Step {
        let Site { name, side, back, is_upgraded, .. } = self.sites[at];
        let own: Vec<&Site> = self.snapshots.iter().filter(|snapshot| snapshot.name == name).collect();
        if own.is_empty() {
            return Ok(());
        }
        self.sites[at] = Site { side, back, ..own[self.rng.index(own.len())].clone() };
        self.oracle.rolled_back.insert(name, self.now);
        self.note(at, "rollbacks", format_args!(""));
        if is_upgraded { self.upgrade(at) } else { Ok(()) }
    }

    fn all_meet(&mut self) -> Step {
        let all = 0..self.sites.len();
        all.clone().chain(all).try_for_each(|at| self.meet(SAFE, at, true))
    }

    /// Revokes the thieves and lets all others meet. Then a quiet year passes.
    fn finish(&mut self) -> Step {
        self.sites.retain(|site| !self.captured.contains_key(&site.name));
        self.sites.iter_mut().for_each(|site| site.back = 0);
        self.pass(1000);
        (0..self.sites.len()).try_for_each(|at| self.upgrade(at))?;
        self.all_meet()?;
        for (name, time) in self.captured.clone() {
            if name < self.authorities || !self.is_revoked(name, SAFE) {
                self.sign_verdict(SAFE, name, time, false)?;
            }
        }
        self.all_meet()?;
        let safe = self.sites[SAFE].clone();
        self.sites.retain(|site| !safe.shuns(site));
        self.all_meet()?;
        self.check_all()?;
        for time in [PATIENCE + WINDOW, WINDOW, WINDOW, WINDOW] {
            self.pass(time + DAY);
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
