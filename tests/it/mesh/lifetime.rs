//! Years in the life of the reference fleet, under libfaketime. Nodes are stopped while the calendar moves.

use std::collections::BTreeSet;
use std::time::Duration;
use std::{env, fs};

use serde_json::Value;
use tests::fleet::{ALL, AUTHORITIES, Fleet, HQ, HUB, METERED, PORT, SHOP, SMALL, STANDBY, STRAY};
use tests::image::digest_of;
use tests::node::{ADMIN, PASSWORD};
use tests::process::Finished;
use tests::{process, push, tools, wait};

/// The days between an operator's looks at the problems.
const STEP: i64 = 45;
const TIMEOUT: Duration = Duration::from_secs(150);

struct Life {
    fleet: Fleet,
    day: i64,
    /// The sites that are switched off, and those that run without a line.
    off: BTreeSet<usize>,
    at_sea: BTreeSet<usize>,
    /// The last release that each site has served.
    releases: Vec<String>,
    /// The arguments that name the exported root key.
    root_key: String,
}

impl Life {
    /// The root key goes into the safe on the first day.
    fn begin(fleet: Fleet) -> Self {
        let [key, passphrase] =
            ["root-key", "passphrase"].map(|name| fleet.ca().with_file_name(name).display().to_string());
        fs::write(&passphrase, "a passphrase for the safe").unwrap();
        let root_key = format!("{key} --passphrase-file {passphrase}");
        fleet.sites[HQ].run(&format!("mesh root export {root_key}"));
        fleet.sites[HQ].run("replication policy create releases --project library --to tier=shop");
        fleet.sync();
        Self {
            fleet,
            day: 0,
            off: BTreeSet::new(),
            at_sea: BTreeSet::new(),
            releases: vec![String::new(); ALL.end],
            root_key,
        }
    }

    fn of_previous_version() -> Self {
        Self::begin(Fleet::with(|_, setup| setup.program = Some(env::var_os("PORTOLAN_PREVIOUS").unwrap().into())))
    }

    fn running(&self) -> Vec<usize> {
        ALL.filter(|at| !self.off.contains(at)).collect()
    }

    /// Moves the calendar. Each site starts with this version.
    fn advance(&mut self, days: i64) {
        self.day += days;
        let mut nodes = Vec::from_iter(self.fleet.sites.iter_mut().map(|site| &mut site.node));
        nodes.retain_mut(|node| !node.has_ended());
        nodes.iter_mut().for_each(|node| node.signal_term());
        nodes.iter_mut().for_each(|node| node.await_orderly_end());
        for at in self.running() {
            let site = &mut self.fleet.sites[at];
            let setup = site.node.setup_mut();
            (setup.skew, setup.telemetry, setup.program) = (self.day * 86_400, Some(PORT + 1), None);
            site.node.restart();
            site.run("job run confirm-clock");
        }
    }

    /// A request by a client on the site's LAN, which has the day's date and trusts only the fleet's CA file.
    fn curl(&self, at: usize, path: &str, more: &[&str]) -> Finished {
        let (site, ca) = (&self.fleet.sites[at], self.fleet.ca().display().to_string());
        let url = format!("{}/v2/library/till/{path}", site.registry().address());
        let arguments = ["-sS", "--fail-with-body", "-m30", "--noproxy", "*", "--cacert", &ca, &url];
        let arguments = Vec::from_iter(arguments.iter().chain(more).map(ToString::to_string));
        site.host.space().inside(|| process::run("curl".as_ref(), &arguments, &tools::skewed(self.day * 86_400), None))
    }

    fn release(&self, at: usize, name: &str) -> bool {
        let (login, manifest) =
            (format!("-u{ADMIN}:{PASSWORD}"), push::image_manifest(b"{}", &[name.as_bytes()]).to_string());
        let send = |method, path: String, kind: &str, body| {
            let kind = format!("-HContent-Type: application/{kind}");
            self.curl(at, &path, &[&login, method, &kind, "--data-binary", body]).succeeded()
        };
        let upload = |blob| {
            send("-XPOST", format!("blobs/uploads/?digest={}", digest_of(str::as_bytes(blob))), "octet-stream", blob)
        };
        upload("{}")
            && upload(name)
            && send("-XPUT", format!("manifests/{name}"), "vnd.oci.image.manifest.v1+json", &manifest)
    }

    /// Pulls a release, whose layer is its name.
    fn pull(&self, at: usize, name: &str) -> Result<(), String> {
        let manifest = self.curl(at, &format!("manifests/{name}"), &[]);
        let layer = self.curl(at, &format!("blobs/{}", digest_of(name.as_bytes())), &[]);
        if manifest.succeeded() && layer.stdout() == name {
            Ok(())
        } else {
            Err(manifest.everything() + &layer.everything())
        }
    }

    /// Runs the commands with the root key that the authorities' problems name.
    fn follow_warnings(&self) {
        for site in AUTHORITIES.filter(|at| !self.off.contains(at)).map(|at| &self.fleet.sites[at]) {
            let problems = site.run("problem list")["problems"].take();
            for problem in problems.as_array().unwrap().iter().filter(|it| it["site"] == site.name) {
                if let Some(command) =
                    problem["command"].as_str().and_then(|it| it.strip_suffix("FILE")?.strip_prefix("portolan "))
                {
                    println!("day {}: {} {command}", self.day, problem["summary"]);
                    site.run(&format!("{command}{}", self.root_key));
                }
            }
        }
    }

    fn expect(&self, at: usize, check: impl Fn() -> Result<(), String>) {
        if wait::within(TIMEOUT, || check().ok()).is_none() {
            let site = &self.fleet.sites[at];
            let (sites, log) = (site.node.cli(&["mesh", "sites"]).everything(), site.node.log());
            let last = Vec::from_iter(log.lines().rev().take(25)).join("\n");
            panic!("day {}, {}: {:?}\n{sites}\n{last}", self.day, site.name, check());
        }
    }

    /// Every connected site serves a new release, a ship its last one, and all count the same members.
    fn check(&mut self, members: usize) {
        let (name, desk) = (format!("day-{}", self.day), self.running()[0]);
        self.expect(desk, || self.release(desk, &name).then_some(()).ok_or_else(|| "the push fails".into()));
        let same = |found: Value, expected: Value| {
            if found == expected { Ok(()) } else { Err(format!("{found} for {expected}")) }
        };
        for at in self.running() {
            if !self.at_sea.contains(&at) {
                self.releases[at].clone_from(&name);
            }
            self.expect(at, || self.pull(at, &self.releases[at]));
            self.expect(at, || {
                let sites = self.fleet.sites[at].run("mesh sites");
                same(
                    sites.as_array().unwrap().iter().filter(|it| it["state"] != "removed").count().into(),
                    members.into(),
                )
            });
        }
        let away = self.off.union(&self.at_sea).filter(|at| **at >= SHOP).count();
        self.expect(desk, || {
            let said =
                self.fleet.sites[desk].node.cli(&["rollout", &format!("library/till:{name}"), "--output", "json"]);
            let rollout: Value = serde_json::from_str(&said.stdout()).map_err(|_| said.everything())?;
            same(rollout["total"].clone(), 4.into())?;
            let stored = rollout["stored"].as_u64().unwrap() as usize;
            if stored <= 4 - away { Ok(()) } else { Err(format!("absent shops count as stored: {rollout}")) }
        });
        println!("day {}: served", self.day);
    }

    fn lose_authority(&mut self, lost: usize, other: usize) {
        self.fleet.sites[lost].node.kill9();
        // The manual's first step. After the first loss it is left to the warning.
        if lost != HQ {
            let site = &self.fleet.sites[other];
            site.run(&format!("mesh root request authority {} --root-key {}", site.name, self.root_key));
        }
        let request = format!("mesh root request remove {} --root-key {}", self.fleet.sites[lost].name, self.root_key);
        self.fleet.sites[other].run(&request);
    }

    fn live_three_years(mut self) {
        for step in 1..=25 {
            match step {
                // On the shelf for two years, in which every hub that it knows is replaced.
                2 => _ = self.off.insert(SHOP),
                19 => _ = self.off.remove(&SHOP),
                // Closed for a season.
                3 => _ = self.off.insert(STRAY),
                5 => _ = self.off.remove(&STRAY),
                // At sea for seven months.
                6 => {
                    self.at_sea.insert(METERED);
                    self.fleet.sites[METERED].host.link().cut();
                }
                10 => {
                    self.at_sea.clear();
                    self.fleet.sites[METERED].host.link().heal();
                }
                _ => {}
            }
            self.advance(STEP);
            self.follow_warnings();
            let replacements = [(7, HQ), (12, HUB), (15, STANDBY), (17, SMALL), (20, STRAY), (22, METERED), (23, SHOP)];
            if let Some((_, lost)) = replacements.into_iter().find(|(when, _)| *when == step) {
                self.check(ALL.end);
                let by = if lost == HQ { STANDBY } else { HQ };
                if AUTHORITIES.contains(&lost) {
                    self.lose_authority(lost, by);
                }
                self.fleet.replace(lost, by);
                // Only an authority has ids.
                self.fleet.sites[lost.min(STANDBY)].run(&format!("project create after-{step}"));
            }
            self.check(ALL.end);
        }
    }
}

#[test]
#[ignore = "takes ten minutes: tests/long lifetime"]
fn a_fleet_outlives_all_its_machines() {
    Life::begin(Fleet::start()).live_three_years();
}

#[test]
#[ignore = "wants 0.6.0 in PORTOLAN_PREVIOUS: tests/long lifetime"]
fn a_fleet_of_the_previous_version_outlives_all_its_machines() {
    Life::of_previous_version().live_three_years();
}

#[test]
#[ignore = "wants 0.6.0 in PORTOLAN_PREVIOUS: tests/long lifetime"]
fn a_fleet_that_lost_its_first_site_before_the_upgrade_keeps_its_ca() {
    let mut life = Life::of_previous_version();
    life.off.insert(HQ);
    life.advance(STEP);
    life.fleet.sites[STANDBY].run(&format!("mesh root request remove hq --root-key {}", life.root_key));
    // The clients keep their CA file beyond the 400 days of the last certificate that the first site issued.
    for days in [0, 125, 125, 125] {
        life.advance(days);
        life.follow_warnings();
        life.check(ALL.end - 1);
    }
}

#[test]
#[ignore = "takes minutes: tests/long lifetime"]
fn a_fleet_serves_under_a_replaced_ca() {
    let mut life = Life::begin(Fleet::start());
    let former = fs::read_to_string(life.fleet.ca()).unwrap();
    life.fleet.sites[HQ].run(&format!("mesh root request new-ca --root-key {}", life.root_key));
    let new = life.fleet.sites[HQ].node.cli(&["mesh", "ca"]).expect_success().stdout();
    assert_ne!(new, former);
    // Clients with the former CA go on, also after the sites have restarted.
    life.advance(STEP);
    life.check(ALL.end);
    fs::write(life.fleet.ca(), new).unwrap();
    life.check(ALL.end);
    life.advance(STEP);
    life.check(ALL.end);
}
