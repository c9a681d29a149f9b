//! Eight sites run seeded schedules of partitions, dead lines, kills, restarts, pauses and wrong clocks, while users
//! keep pushing.
//!
//! `PORTOLAN_SCHEDULES` sets the number of schedules, and `PORTOLAN_SCHEDULE` the first seed. The seed determines the
//! events and the pauses between them. The sites' progress in a pause depends on the machine.

use std::collections::BTreeSet;
use std::env;
use std::time::Duration;

use protocol::rng::SeededRandom;
use tests::mesh::{SOON, tags};
use tests::net::{Host, Network, Shape};
use tests::web::Web;
use tests::{push, wait};

use super::{Site, agree};

const SITES: usize = 8;

/// The number of steps in a schedule.
const STEPS: usize = 24;

/// Longest pause between two steps.
const PAUSE: Duration = Duration::from_millis(800);

/// The largest clock error in seconds, in either direction.
const WRONG: usize = 20;

const REPOSITORY: &str = "library/app";

fn asked(name: &str, usual: u64) -> u64 {
    env::var(name).ok().map_or(usual, |text| text.parse().unwrap())
}

/// A mesh with its clients and the acknowledged pushes.
struct Fleet {
    network: Network,
    sites: Vec<(Site, Web)>,
    down: BTreeSet<usize>,
    paused: BTreeSet<usize>,
    /// Each acknowledged digest, with its site.
    pushed: Vec<(usize, String)>,
    tags: BTreeSet<String>,
}

impl Fleet {
    fn start(seed: u64) -> Self {
        let network = Network::new(seed);
        let host = || network.host(Shape { loss: 5, ..Shape::delayed(5) });
        let first = Site::first(host());
        let more: Vec<Site> = (1..SITES)
            .map(|number| Site::joined(&first, &format!("site-{number}"), host(), &["--authority"]))
            .collect();
        let sites = std::iter::once(first).chain(more).map(|site| (site.captain(), site));
        let sites = sites.map(|(captain, site)| (site, captain)).collect();
        Self {
            network,
            sites,
            down: BTreeSet::new(),
            paused: BTreeSet::new(),
            pushed: Vec::new(),
            tags: BTreeSet::new(),
        }
    }

    fn all(&self) -> Vec<&Site> {
        self.sites.iter().map(|(site, _)| site).collect()
    }

    fn step(&mut self, draw: &mut SeededRandom) {
        let at = draw.below(SITES);
        match draw.below(11) {
            0..=4 => self.push(at, draw),
            5 => self.part(draw),
            6 => self.network.join(),
            7 => self.sites[at].0.host.link().cut(),
            8 => self.sites[at].0.host.link().heal(),
            9 if self.paused.remove(&at) => self.sites[at].0.node.resume(),
            9 if !self.down.contains(&at) => {
                self.sites[at].0.node.pause();
                self.paused.insert(at);
            }
            _ if self.down.contains(&at) => self.rise(at, draw.below(2 * WRONG + 1) as i64 - WRONG as i64),
            _ => {
                self.sites[at].0.node.kill9();
                self.paused.remove(&at);
                self.down.insert(at);
            }
        }
    }

    /// Pushes an image, sometimes under a tag that is also pushed at other sites.
    fn push(&mut self, at: usize, draw: &mut SeededRandom) {
        if self.down.contains(&at) || self.paused.contains(&at) {
            return;
        }
        let tag = format!("v{:02}", draw.below(40));
        let image = push::image(&self.sites[at].1, REPOSITORY, &tag, &draw.bits().to_string());
        self.pushed.push((at, image.digest));
        self.tags.insert(tag);
    }

    fn part(&self, draw: &mut SeededRandom) {
        let mut groups: [Vec<&Host>; 2] = Default::default();
        for site in self.all() {
            groups[draw.below(2)].push(&site.host);
        }
        self.network.part(&[&groups[0], &groups[1]]);
    }

    fn rise(&mut self, at: usize, skew: i64) {
        self.down.remove(&at);
        let node = &mut self.sites[at].0.node;
        node.setup_mut().skew = skew;
        node.restart();
    }

    /// Heals every fault: stopped sites restart, and so do sites with a wrong clock, with a correct one.
    fn mend(&mut self) {
        self.network.join();
        for at in std::mem::take(&mut self.paused) {
            self.sites[at].0.node.resume();
        }
        for at in 0..SITES {
            self.sites[at].0.host.link().heal();
            if !self.down.contains(&at) && self.sites[at].0.node.setup_mut().skew != 0 {
                self.sites[at].0.node.kill9();
                self.down.insert(at);
            }
            if self.down.contains(&at) {
                self.rise(at, 0);
            }
        }
    }

    /// Checks that all sites have the same records and tags, and every acknowledged image.
    fn is_whole(&self) {
        agree(&self.all());
        let wanted: Vec<String> = self.tags.iter().cloned().collect();
        for (site, _) in &self.sites {
            // The records are here; their rows follow at once.
            wait::until("all tags", SOON, || (tags(&site.node, REPOSITORY) == wanted).then_some(()));
        }
        // Pull at the site of the push, and at one that has to fetch it.
        for (at, digest) in &self.pushed {
            self.sites[*at].0.serves(REPOSITORY, digest);
            self.sites[(at + 1) % SITES].0.serves(REPOSITORY, digest);
        }
    }
}

#[test]
fn eight_sites_come_to_hold_the_same_whatever_happened() {
    let first = asked("PORTOLAN_SCHEDULE", 1);
    let mut fleet = Fleet::start(first);
    for seed in first..first + asked("PORTOLAN_SCHEDULES", 2) {
        let mut bytes = [0; 32];
        bytes[..8].copy_from_slice(&seed.to_le_bytes());
        let mut draw = SeededRandom::new(bytes);
        println!("schedule {seed}");
        for _ in 0..STEPS {
            fleet.step(&mut draw);
            // Timing is part of the schedule: it decides what each site notices before the next event.
            let _ = wait::within(draw.up_to(PAUSE), || None::<()>);
        }
        fleet.mend();
        fleet.is_whole();
    }
}
