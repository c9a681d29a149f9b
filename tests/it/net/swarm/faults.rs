//! The table of faults: each role, with each fault, at each moment of a pull. Another holder is there, so the client's one
//! request must get the right bytes. Only a site that has sent wrong bytes may be suspected.
//!
//! `PORTOLAN_FAULT` selects the cases whose names contain it, such as `fetcher-dies`.

use protocol::tree::GROUP;
use serde_json::Value;
use tests::net::{Lan, Network, Shape};
use tests::{push, wait};

use super::kit::*;
use crate::net::Site;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    /// The site from which the blob comes.
    Source,
    /// The site that fetches it for those behind its uplink.
    Fetcher,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Dies,
    Stalls,
    /// A byte of its file is flipped.
    Lies,
    IsRevoked,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Moment {
    Start,
    Middle,
    End,
}

const FAULTS: [Fault; 4] = [Fault::Dies, Fault::Stalls, Fault::Lies, Fault::IsRevoked];
const MOMENTS: [Moment; 3] = [Moment::Start, Moment::Middle, Moment::End];

impl Moment {
    /// Each attempt moves the end forward, in case the rest was in flight already at the fault.
    const fn offset(self, attempt: usize) -> usize {
        match self {
            Self::Start => 0,
            Self::Middle => SIZE / 2,
            Self::End => SIZE - 5 * attempt * GROUP,
        }
    }
}

/// A source on a thin link, two sites behind one uplink, and the hub as the other holder. The hub is in another region, so
/// it is no further source of a pull that goes well.
struct Table {
    hub: Site,
    source: Site,
    fetcher: Site,
    client: Site,
    /// The fault that is undone before the next case.
    last: Option<(Role, Fault)>,
    lan: Lan,
    network: Network,
}

const SHOP: [&str; 4] = ["--label", "region=eu", "--label", "uplink=pier"];

impl Table {
    fn new(seed: u64) -> Self {
        let network = Network::new(seed);
        let (hub, lan) = (Site::first(network.backbone_host()), network.lan(Shape::delayed(1)));
        let source = authority(&hub, "source", network.host(line()), &SHOP[..2]);
        let [fetcher, client] = ["fetcher", "client"].map(|name| Site::joined(&hub, name, lan.host(), &SHOP));
        let table = Self { hub, source, fetcher, client, last: None, lan, network };
        table.connect();
        table
    }

    fn connect(&self) {
        connect(&[&self.hub, &self.source, &self.fetcher, &self.client]);
    }

    const fn site(&mut self, role: Role) -> &mut Site {
        match role {
            Role::Source => &mut self.source,
            Role::Fetcher => &mut self.fetcher,
        }
    }

    /// Returns the log lines after the offsets `since` in which a site suspects another.
    fn suspicions(&self, since: [usize; 2]) -> Vec<String> {
        let is_suspicion = |line: &&str| line.contains("sent invalid data") || line.contains("sent the wrong blob");
        let lines = |(site, from): (&Site, usize)| {
            site.node.log()[from..].lines().filter(is_suspicion).map(String::from).collect::<Vec<_>>()
        };
        [&self.fetcher, &self.client].into_iter().zip(since).flat_map(lines).collect()
    }

    /// Starts a pull from the source, and then gives the hub a copy. Leaves the source's link slowed.
    fn begin<'a>(&self, at: &Site, layer: &'a Layer) -> Pull<'a> {
        self.source.host.link().shape(trickle());
        let pull = Pull::start(at, layer);
        push::blob(&self.hub.node.admin(), &layer.repository, &layer.bytes);
        pull
    }

    /// Lets a pull run up to an offset, and slows it again.
    fn advance(&self, pull: &mut Pull<'_>, offset: usize) {
        // The last stretch is slower, so that little is in flight beyond the offset. At full speed that is over a MiB.
        let fast_end = offset.saturating_sub(MIB / 2).min(MIB);
        for (shape, end) in [(line(), fast_end), (Shape { rate: 4_000_000, ..line() }, offset)] {
            self.source.host.link().shape(shape);
            pull.read_to(end).unwrap();
        }
        self.source.host.link().shape(trickle());
    }

    /// A client's pull that has reached the moment, or for a lie, that will meet the flipped byte there.
    fn pull_until<'a>(&self, layer: &'a Layer, role: Role, fault: Fault, offset: usize) -> Pull<'a> {
        match (fault, role) {
            (Fault::Lies, Role::Source) => {
                // The response must begin before the byte is reached, or the hub would not have its copy yet.
                flip(&layer.file(&self.source), offset.max(2 * GROUP));
                self.begin(&self.client, layer)
            }
            (Fault::Lies, Role::Fetcher) => {
                let mut own = self.begin(&self.fetcher, layer);
                self.advance(&mut own, offset + 1);
                flip(&layer.file(&self.fetcher), offset);
                Pull::start(&self.client, layer)
            }
            (Fault::Dies | Fault::Stalls | Fault::IsRevoked, _) => {
                let mut pull = self.begin(&self.client, layer);
                if offset > 0 {
                    self.advance(&mut pull, offset);
                }
                pull
            }
        }
    }

    fn check(&mut self, role: Role, fault: Fault, moment: Moment) {
        let case = format!("{role:?}-{fault:?}-{moment:?}").to_lowercase();
        if std::env::var("PORTOLAN_FAULT").is_ok_and(|only| !case.contains(&only)) {
            return;
        }
        // On a loaded machine, the transfer may be complete before the fault.
        let has_hit =
            (1..=4).any(|attempt| self.attempt(&format!("{case}-{attempt}"), role, fault, moment.offset(attempt)));
        assert!(has_hit, "{case}: the pull never had to change its source");
    }

    /// Returns whether the fault has hit the transfer.
    fn attempt(&mut self, case: &str, role: Role, fault: Fault, offset: usize) -> bool {
        if let Some((role, fault)) = self.last.replace((role, fault)) {
            self.restore(role, fault, &format!("after-{case}"));
        }
        let order = match role {
            Role::Source => [&self.client, &self.fetcher],
            Role::Fetcher => [&self.fetcher, &self.client],
        };
        let layer = Layer::ranked(&format!("library/{case}"), &order);
        layer.publish(&self.source, &[&self.hub, &self.fetcher, &self.client]);
        let logged = [&self.fetcher, &self.client].map(|site| site.node.log().len());

        let pull = self.pull_until(&layer, role, fault, offset);
        let guilty = self.site(role).name.clone();
        match fault {
            Fault::Dies => self.site(role).node.kill9(),
            Fault::Stalls => self.site(role).node.pause(),
            Fault::Lies => {}
            Fault::IsRevoked => drop(run(&self.hub.node, &format!("mesh revoke {guilty}"))),
        }
        // A revoked source stays slow: the rest must come from elsewhere.
        if (role, fault) != (Role::Source, Fault::IsRevoked) {
            self.source.host.link().shape(line());
        }
        let mut outcome = Ok(());
        println!("{case}: ended {:?} after the fault", wait::timed(|| outcome = pull.finish()));
        let transfers = layer.transfers(&self.hub, &self.client);
        assert_eq!(outcome, Ok(()), "{case}: {transfers:#}");
        layer.await_at(&self.client);

        let suspicions = self.suspicions(logged);
        let is_just = |line: &String| fault == Fault::Lies && line.contains(&guilty) && line.contains(&layer.digest);
        assert!(suspicions.iter().all(is_just), "{case}: {suspicions:#?}");
        assert!(fault != Fault::Lies || !suspicions.is_empty(), "{case}: the lie went unnoticed: {transfers:#}");

        let has_sent = |tried: &&Value| {
            let outcome = tried["outcome"].as_str().unwrap();
            outcome.starts_with("sent ") || outcome.starts_with("has sent ")
        };
        let senders = transfers[0]["tried"].as_array().unwrap().iter().filter(has_sent);
        let (before, after): (Vec<_>, Vec<_>) = senders.partition(|tried| tried["source"] == guilty);
        !after.is_empty() && (offset == 0 || !before.is_empty())
    }

    fn restore(&mut self, role: Role, fault: Fault, name: &str) {
        match (fault, role) {
            (Fault::Dies, _) => self.site(role).node.restart(),
            (Fault::Stalls, _) => self.site(role).node.resume(),
            (Fault::Lies, _) => return,
            (Fault::IsRevoked, Role::Source) => {
                self.source = authority(&self.hub, name, self.network.host(line()), &SHOP[..2]);
            }
            (Fault::IsRevoked, Role::Fetcher) => self.fetcher = Site::joined(&self.hub, name, self.lan.host(), &SHOP),
        }
        self.connect();
    }
}

fn check_all(seed: u64, cases: impl IntoIterator<Item = (Role, Fault, Moment)>) {
    let mut table = Table::new(seed);
    cases.into_iter().for_each(|(role, fault, moment)| table.check(role, fault, moment));
}

fn cases_of(role: Role) -> impl Iterator<Item = (Role, Fault, Moment)> {
    FAULTS.into_iter().flat_map(move |fault| MOMENTS.map(|moment| (role, fault, moment)))
}

#[test]
fn a_pull_outlasts_a_sample_of_faults() {
    check_all(
        51,
        [
            (Role::Source, Fault::Lies, Moment::End),
            (Role::Fetcher, Fault::Lies, Moment::Middle),
            (Role::Source, Fault::IsRevoked, Moment::Start),
        ],
    );
}

#[test]
#[ignore = "takes minutes: tests/long swarm"]
fn a_pull_outlasts_each_fault_of_its_source() {
    check_all(52, cases_of(Role::Source));
}

#[test]
#[ignore = "takes minutes: tests/long swarm"]
fn a_pull_outlasts_each_fault_of_the_site_that_fetches_for_it() {
    check_all(53, cases_of(Role::Fetcher));
}
