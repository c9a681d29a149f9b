//! A hub and its shops under the rules of upgrades, through histories of bad versions, cut lines and wrong clocks.
//!
//! The states and their rules are the real ones. The node and the launcher around them are a model, in steps of five minutes.

use std::time::Duration;

use proptest::prelude::*;
use protocol::Timestamp;

use crate::doubt::{Contact, NO_SITE, comparison_time, has_round_begun};
use crate::state::tests::trial;
use crate::state::{Failure, Order, Program, State, Trial, Verdict};

const STEP: Duration = Duration::from_secs(300);
const TRIAL: Duration = Duration::from_secs(600);
const STEPS_IN_DAY: u32 = 288;
const INSTALLED: &str = "1.0.0";

/// The first site is the hub. The others reach only that one.
const SITES: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flaw {
    None,
    /// It exits at each start.
    Exits,
    /// It passes its trial, and exits at each later start.
    ExitsLater,
    /// It serves, but reaches no other site.
    Mute,
}

#[derive(Clone, Copy, Debug)]
enum Event {
    Release(Flaw),
    /// An order for an earlier version, counted back from the newest.
    Rollback(usize),
    SetCut(usize, bool),
    Reboot(usize),
    /// The site's clock is ahead or behind by so many days.
    SetClock(usize, i64),
    Wait(u32),
}

fn events() -> impl Strategy<Value = Vec<Event>> {
    let flaw = prop::sample::select(vec![Flaw::None, Flaw::Exits, Flaw::ExitsLater, Flaw::Mute, Flaw::Mute]);
    let event = prop_oneof![
        3 => flaw.prop_map(Event::Release),
        1 => (1..3_usize).prop_map(Event::Rollback),
        3 => (0..SITES, any::<bool>()).prop_map(|(site, is_cut)| Event::SetCut(site, is_cut)),
        1 => (0..SITES).prop_map(Event::Reboot),
        1 => (0..SITES, -40..40_i64).prop_map(|(site, days)| Event::SetClock(site, days)),
        4 => (1..8_u32).prop_map(Event::Wait),
        2 => (8..100_u32).prop_map(Event::Wait),
    ];
    prop::collection::vec(event, 1..30)
}

#[derive(Default)]
struct Site {
    state: State,
    /// The number of the last order that has arrived, and the minor version that it names.
    order: (usize, usize),
    is_cut: bool,
    clock_error_days: i64,
    /// The time since its last link.
    alone: Duration,
    /// The time since its process started, and whether that has had a link.
    uptime: Duration,
    has_reached: bool,
    last_look: Timestamp,
}

fn minor_of(program: Option<&Program>) -> usize {
    program.map_or(0, |it| it.version.split('.').nth(1).unwrap().parse().unwrap())
}

impl Site {
    fn running(&self) -> usize {
        minor_of(self.state.programs().next())
    }

    /// Starts programs as the launcher does, until one stays.
    fn restart(&mut self, flaws: &[Flaw], now: Timestamp) {
        let mut running = None;
        for program in Vec::from_iter(self.state.programs().cloned()) {
            let is_on_trial = self.state.trial_of(program.image).is_some();
            let flaw = flaws[minor_of(Some(&program))];
            let exits = flaw == Flaw::Exits || flaw == Flaw::ExitsLater && !is_on_trial;
            if !exits && self.state.count_start(program.image).is_ok() {
                running = Some(program.image);
                break;
            }
            self.fail(&program);
        }
        self.state.adopt(running);
        self.state.date_failures(&self.order.0.to_string(), now);
        self.uptime = Duration::ZERO;
        self.has_reached = false;
        self.last_look = now;
    }

    fn fail(&mut self, program: &Program) {
        let at = Timestamp(self.state.failures.len() as u64);
        self.state.fail(Failure { image: program.image, at, cause: String::new(), last_lines: Vec::new() });
    }

    /// Does what the node does in one step. Returns whether it restarts.
    fn step(&mut self, is_linked: bool, now: Timestamp) -> bool {
        self.uptime += STEP;
        self.has_reached |= is_linked;
        self.alone = if is_linked { Duration::ZERO } else { self.alone + STEP };
        let contact = if is_linked { Contact::Linked } else { Contact::after(self.alone) };
        let wanted = trial(&format!("1.{}.0", self.order.1));
        if let Some(trial) = self.state.trial.clone() {
            return self.step_on_trial(&trial, &wanted.program, contact, now);
        }
        if self.state.is_comparing() {
            assert!(comparison_time(TRIAL) <= STEP);
            self.state.end_comparison(self.has_reached);
        }
        let looks = [std::mem::replace(&mut self.last_look, now), now];
        if self.state.is_unproven() && self.has_reached {
            self.state.prove();
        } else if self.state.is_unproven() && has_round_begun(looks, TRIAL, contact) {
            self.state.give_way(now);
            return true;
        }
        let id = self.order.0.to_string();
        let order = Order { image: wanted.program.image, version: &wanted.program.version, id: &id };
        match self.state.judge(order, INSTALLED, contact, now) {
            Verdict::Start(program) => self.state.start(program, INSTALLED, contact, now),
            Verdict::Try { needs_peer } => self.state.begin(Trial { needs_peer, ..wanted }, now),
            Verdict::Runs | Verdict::Rebuilt | Verdict::TooOld | Verdict::TooOften | Verdict::Failed(..) => {
                return false;
            }
        }
        true
    }

    fn step_on_trial(&mut self, trial: &Trial, wanted: &Program, contact: Contact, now: Timestamp) -> bool {
        if trial.program != *wanted {
            self.state.trial = None;
            self.state.doubt = None;
            return true;
        } else if self.uptime < TRIAL {
            return false;
        } else if self.has_reached || !trial.needs_peer {
            self.state.confirm(INSTALLED, !self.has_reached && contact != Contact::Unusual, now);
            return false;
        }
        self.state.note_obstacle(trial.program.image, NO_SITE.to_owned(), true);
        let is_overdue = self.uptime > TRIAL;
        if is_overdue {
            self.fail(&trial.program);
        }
        is_overdue
    }
}

struct Fleet {
    sites: [Site; SITES],
    /// By minor version.
    flaws: Vec<Flaw>,
    now: Timestamp,
}

impl Fleet {
    fn new() -> Self {
        Self { sites: Default::default(), flaws: vec![Flaw::None], now: Timestamp(1 << 40) }
    }

    fn clock_of(&self, site: usize) -> Timestamp {
        Timestamp(self.now.0.saturating_add_signed(self.sites[site].clock_error_days * 86_400_000))
    }

    fn is_linked(&self, site: usize) -> bool {
        let works = |site: usize| !self.sites[site].is_cut && self.flaws[self.sites[site].running()] != Flaw::Mute;
        works(site) && if site == 0 { (1..SITES).any(works) } else { works(0) }
    }

    fn restart(&mut self, site: usize) {
        let now = self.clock_of(site);
        self.sites[site].restart(&self.flaws, now);
    }

    fn step(&mut self) {
        self.now = self.now.plus(STEP);
        let links: [bool; SITES] = std::array::from_fn(|site| self.is_linked(site));
        for (site, is_linked) in links.into_iter().enumerate() {
            if is_linked {
                self.sites[site].order = self.sites[0].order;
            }
            let now = self.clock_of(site);
            if self.sites[site].step(is_linked, now) {
                self.restart(site);
            }
        }
    }

    fn perform(&mut self, event: Event) {
        let next_order = self.sites[0].order.0 + 1;
        match event {
            Event::Release(flaw) => {
                self.sites[0].order = (next_order, self.flaws.len());
                self.flaws.push(flaw);
            }
            Event::Rollback(back) => self.sites[0].order = (next_order, self.flaws.len().saturating_sub(1 + back)),
            Event::SetCut(site, is_cut) => self.sites[site].is_cut = is_cut,
            Event::Reboot(site) => self.restart(site),
            Event::SetClock(site, days) => self.sites[site].clock_error_days = days,
            Event::Wait(steps) => (0..steps).for_each(|_| self.step()),
        }
    }

    /// Whether a condition holds at all sites within two days.
    fn reaches(&mut self, holds: impl Fn(&Self, usize) -> bool) -> bool {
        (0..2 * STEPS_IN_DAY).any(|_| {
            self.step();
            (0..SITES).all(|site| holds(self, site))
        })
    }
}

proptest! {
    #[test]
    fn once_the_faults_end_every_site_is_connected_and_takes_a_good_version(history in events()) {
        let mut fleet = Fleet::new();
        history.into_iter().for_each(|event| fleet.perform(event));
        for site in &mut fleet.sites {
            site.is_cut = false;
            site.clock_error_days = 0;
        }
        prop_assert!(fleet.reaches(Fleet::is_linked), "a site needs a visit");

        fleet.perform(Event::Release(Flaw::None));
        let good = fleet.flaws.len() - 1;
        let is_done = |fleet: &Fleet, site: usize| {
            fleet.is_linked(site) && minor_of(fleet.sites[site].state.current.as_ref()) == good
        };
        prop_assert!(fleet.reaches(is_done), "a site has not taken the good version");
    }
}

#[test]
fn a_cut_line_uses_up_no_trial_and_a_mute_version_is_left_once_the_line_is_back() {
    for flaw in [Flaw::None, Flaw::Mute] {
        let mut fleet = Fleet::new();
        // The shop has got the order, and has begun its trial.
        for event in [Event::Release(flaw), Event::Wait(1), Event::SetCut(1, true), Event::Wait(8)] {
            fleet.perform(event);
        }
        let shop = &fleet.sites[1].state;
        assert!(shop.version(INSTALLED) == "1.1.0" && shop.is_unproven() && shop.failures.is_empty(), "{shop:?}");

        fleet.perform(Event::SetCut(1, false));
        assert!(fleet.reaches(|fleet, site| fleet.is_linked(site) && !fleet.sites[site].state.is_unproven()));
        assert_eq!(fleet.sites[1].running(), usize::from(flaw == Flaw::None));
    }
}
