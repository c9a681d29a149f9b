//! The reference fleet runs all features together, under faults. Each round takes every one of the [`actions::ACTIONS`] in a
//! seeded order, and the `oracle` compares what the sites say with what pulls get.
//!
//! `PORTOLAN_SOAK_SECONDS` adds rounds for that long, and `PORTOLAN_SOAK_SEED` sets the seed.
//! `PORTOLAN_SOAK_ACTIONS` names the only actions to take, with commas, and switches on their [`known_faults`].

mod actions;
mod canary;
mod engines;
mod known_faults;
mod oracle;
mod projects;
mod tenant;

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::net::{TcpListener, TcpStream};
use std::ops::{Deref, DerefMut, Range};
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};

use protocol::rng::SeededRandom;
use tests::fleet::{ALL, AUTHORITIES, Fleet, HQ, HUB, METERED, SHOPS, SMALL, STANDBY, Site};
use tests::mesh::outage::together::{ATTESTATION, SIGNATURE, attach};
use tests::net::Shape;
use tests::replay::{self, Build};
use tests::scanning;
use tests::server::{Request, Server};

use super::*;

const APP: &str = "library/app";
/// The images that the policy places, and that retention keeps.
const PLACED: usize = 2;
const RETAINED: usize = 3;
/// The default of `storage.keep_free`.
const KEEP_FREE_MIB: u64 = 64;
const SILENCE: u16 = 1;

/// An acknowledged push.
#[derive(Clone)]
struct Version {
    tag: String,
    digest: String,
    manifest: Vec<u8>,
    layers: Vec<Vec<u8>>,
    is_signed: bool,
    is_blocked: bool,
}

impl Version {
    const fn passes(&self) -> bool {
        self.is_signed && !self.is_blocked
    }
}

/// The mesh, and what it has acknowledged.
struct Soak {
    /// A further site, which only a long run has.
    depot: Option<engines::Depot>,
    fleet: Fleet,
    /// The sites that the running action must not pick.
    excluded: &'static [usize],
    draw: SeededRandom,
    serial: usize,
    /// Oldest first.
    live: Vec<Version>,
    deleted: Vec<Version>,
    /// The tag that each leaf reports as in use.
    in_use: BTreeMap<usize, String>,
    /// The name and secret of a robot whose pulls keep no image.
    probe: [String; 2],
    /// The status with which the gateway fails, [`SILENCE`], or 0.
    failure: Arc<AtomicU16>,
    _gateway: Server,
}

/// A reverse proxy of the upstream, on the head office's loopback.
fn gateway(fleet: &Fleet, failure: Arc<AtomicU16>) -> Server {
    let (space, upstream) = (fleet.sites[HQ].host.space().clone(), fleet.upstream.registry().host);
    Server::on(space.inside(|| TcpListener::bind("127.0.0.1:5080")).unwrap(), move |mut client| {
        let request = Request::read(&client)?;
        match failure.load(Ordering::SeqCst) {
            0 => {}
            SILENCE => return Request::read(&client).map(drop),
            status => return request.respond(&client, status, "", b"<html>"),
        }
        let mut registry = space.inside(|| TcpStream::connect(&upstream))?;
        write!(registry, "{} {} HTTP/1.1\r\nconnection: close\r\n", request.method, request.target)?;
        for name in ["host", "accept", "authorization", "range"].into_iter().filter(|it| !request.header(it).is_empty())
        {
            write!(registry, "{name}: {}\r\n", request.header(name))?;
        }
        registry.write_all(b"\r\n")?;
        io::copy(&mut registry, &mut client).map(drop)
    })
}

impl Soak {
    fn start(seed: u64) -> Self {
        let mut key = [0; 32];
        key[..8].copy_from_slice(&seed.to_le_bytes());
        let fleet = Fleet::with(|at, setup| {
            // A round can't wait an hour for a lease to end, or five weeks for a cut.
            setup.config += "[gc]\nexists_lease = \"1ms\"\nhistory = \"2s\"\n";
            if at == HQ {
                *setup = scanning::with_trivy(setup.clone());
            }
        });
        let (excluded, serial, live, deleted, in_use, failure) = Default::default();
        let (hq, gateway) = (&fleet.sites[HQ], gateway(&fleet, Arc::clone(&failure)));
        for command in [
            &format!("upstream create walled --url {} --public --private-address", gateway.url()),
            "project create walled --public --upstream walled",
            "project create scanned --public",
            "gate create scanned --project scanned --severity critical --mode enforce --wait 0",
            "replication policy create verdicts --project scanned --tag latest --to tier=shop",
            "project create open --public",
            "project edit cache --set proxy_cache_bytes=600KiB",
            "project edit library --set enable_content_trust_cosign=true --set retention_without_sites=tier=shop",
            &format!(
                "replication policy create shops --project library --newest {PLACED} --to tier=shop --prune-copies"
            ),
            &format!("retention create last --project library --newest {RETAINED}"),
        ] {
            hq.run(command);
        }
        scanning::push(&hq.node, "database", "open/database:2");
        hq.run("settings set scanner_database=open/database:2");
        let robot = hq.run("robot create probe --project library --permission pull --ignore-pulls");
        let (probe, draw) =
            (["name", "secret"].map(|field| robot[field].as_str().unwrap().to_owned()), SeededRandom::new(key));
        Self { depot: None, fleet, excluded, draw, serial, live, deleted, in_use, probe, failure, _gateway: gateway }
    }

    fn name(&mut self, prefix: &str) -> String {
        self.serial += 1;
        format!("{prefix}{}", self.serial)
    }

    fn pick(&mut self, among: Range<usize>) -> usize {
        among.start + self.draw.below(among.len())
    }

    fn pick_site(&mut self, among: Range<usize>) -> usize {
        let sites = Vec::from_iter(among.filter(|at| !self.excluded.contains(at)));
        let at = sites[self.pick(0..sites.len())];
        print!("{}, ", self.sites[at].name);
        at
    }

    fn node(&self, at: usize) -> &TestNode {
        &self.sites[at].node
    }

    fn hq(&self) -> &TestNode {
        self.node(HQ)
    }

    /// Waits until all sites have the same records. The metered shop gets a cut only at its next reconciliation, up to ten
    /// minutes later, so it is restarted for each.
    fn sync(&mut self) {
        let mut offered = Value::Null;
        let agreed = wait::within(SOON, || {
            if self.is_in_sync() {
                return Some(());
            }
            let cut = last_cut(self.node(HUB));
            if cut != offered && cut != last_cut(self.node(METERED)) {
                offered = cut;
                self.sites[METERED].node.stop();
                self.sites[METERED].node.restart();
            }
            None
        });
        agreed.unwrap_or_else(|| self.fleet.sync());
    }

    /// Waits until the shops store what the policy wants. Returns their rows of its status.
    fn settle(&mut self) -> Vec<Value> {
        self.sync();
        let rows = || {
            run(self.hq(), "replication policy status --project library")["policies"][0]["sites"]
                .as_array()
                .unwrap()
                .clone()
        };
        let is_settled =
            |row: &Value| row["current"] == true && (row["state"] == "complete" || row["state"] == "refused");
        wait::within(SOON, || Some(rows()).filter(|rows| rows.iter().all(is_settled))).unwrap_or_else(|| {
            panic!(
                "the policy does not settle: {}",
                Value::from_iter(rows().into_iter().filter(|row| !is_settled(row)))
            )
        })
    }
}

impl Deref for Soak {
    type Target = Fleet;

    fn deref(&self) -> &Fleet {
        &self.fleet
    }
}

impl DerefMut for Soak {
    fn deref_mut(&mut self) -> &mut Fleet {
        &mut self.fleet
    }
}

#[test]
fn all_features_hold_together_under_faults() {
    let setting = |name, default| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let (mut fleet, mut actions) = (Soak::start(setting("PORTOLAN_SOAK_SEED", 1)), actions::ACTIONS.to_vec());
    actions::release(&mut fleet);
    if setting("PORTOLAN_SOAK_SECONDS", 0) > 0 {
        actions.push(("engine_fault", engines::engine_fault));
    }
    let named = std::env::var("PORTOLAN_SOAK_ACTIONS").ok();
    if let Some(names) = &named {
        actions = names.split(',').map(|name| *actions.iter().find(|it| it.0 == name).expect(name)).collect();
    }
    wait::within(Duration::from_secs(setting("PORTOLAN_SOAK_SECONDS", 0)), || {
        let count = if named.is_some() { 0 } else { actions.len() };
        fleet.draw.shuffle(&mut actions, count);
        for (name, action) in &actions {
            print!("{name}: ");
            fleet.excluded = if named.is_some() { &[] } else { known_faults::excluded_sites(name) };
            if fleet.excluded == known_faults::EVERYWHERE {
                println!("switched off");
                continue;
            }
            println!("{:.1?}", wait::timed(|| action(&mut fleet)));
            fleet.check_copies();
        }
        fleet.check_online();
        println!("round: {} images are alive, and {} deleted", fleet.live.len(), fleet.deleted.len());
        None::<()>
    });
}
