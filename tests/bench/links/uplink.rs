//! Eight sites with one `uplink` label share a LAN. An image that all of them want should cross the uplink once.

use std::thread::sleep;
use std::time::Duration;

use tests::net::{Host, Lan, Network, Shape, Way};
use tests::wait;

use super::meter::{Meter, one_copy};
use super::pull::{Pull, slowest};
use super::site::{Site, Sites, Tagged};
use super::{MIB, Rig, SET_UP};
use crate::plan::Plan;
use crate::proxy::world::{REPOSITORY, Upstream};
use crate::report::Bar;

/// The time in which a second copy would show, after all sites have the image.
const AFTERMATH: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Demand {
    AtOnce,
    InTurn,
    Policy,
    /// At once, and the site that fetches is killed half way. It stays dead, so this case is the last.
    Killed,
}

/// Name, demand, and whether the image comes from an upstream.
const CASES: [(&str, Demand, bool); 6] = [
    ("at once", Demand::AtOnce, false),
    ("in turn", Demand::InTurn, false),
    ("by policy", Demand::Policy, false),
    ("through a cache, at once", Demand::AtOnce, true),
    ("through a cache, in turn", Demand::InTurn, true),
    ("at once, the fetching site killed", Demand::Killed, false),
];

pub(super) fn run(rig: &Rig<'_>) {
    let (shape, size) = (Shape::line(50, 30), rig.scaled(32, 4) * MIB);
    let name = |name| format!("{} to 8 sites behind one uplink, {name}", Plan::size(size));
    let cases = CASES.map(|(case, demand, is_cached)| Some((rig.case(&name(case))?, demand, is_cached)));
    if cases.iter().all(Option::is_none) {
        return;
    }
    let limit = one_copy(shape, size) * 8 + Duration::from_secs(30);
    let network = Network::new(1);
    let (far, external, lan) = (network.backbone_host(), network.private_host(), network.lan(shape));
    let hosts: Vec<Host> = (0..8).map(|_| lan.host()).collect();
    let sites = Sites::new(rig, "uplink");
    let hub = sites.hub(&far);
    let mut shops = sites.shops(&hub, &hosts, &["--label", "uplink=pier"]);
    let mut upstream = None;

    for (number, (case, demand, is_cached)) in cases.into_iter().flatten().enumerate() {
        let repository = format!("app-{number}");
        let mut tagged = Tagged::new(&repository, &[size]);
        if is_cached {
            tagged = at_upstream(upstream.get_or_insert_with(|| cache(rig, &external, &hub, &shops)), tagged);
        } else {
            hub.publish(&tagged, &shops);
        }
        let meter = Meter::start([lan.link()]);
        let start = |shop: &Site| Pull::start(shop, &tagged);
        let failure = match demand {
            Demand::AtOnce => slowest(&shops.iter().map(start).collect::<Vec<_>>(), limit).1,
            Demand::InTurn => shops.iter().find_map(|shop| start(shop).finish(limit).err()),
            Demand::Policy => {
                hub.replicate(&repository);
                let done = wait::within(limit, || shops.iter().all(|shop| shop.replicated() > 0).then_some(()));
                done.is_none().then(|| format!("not finished after {} s", limit.as_secs()))
            }
            Demand::Killed => {
                let before = downloaded(&lan, &hosts);
                let mut pulls: Vec<Pull> = shops.iter().map(start).collect();
                wait::within(limit, || (meter.carried(Way::Down) >= size as f64 / 2.0).then_some(()));
                let after = downloaded(&lan, &hosts);
                let fetcher = (0..hosts.len()).max_by_key(|at| after[*at] - before[*at]).expect("there are hosts");
                shops[fetcher].node.kill9();
                pulls.remove(fetcher);
                slowest(&pulls, limit).1
            }
        };
        let seconds = meter.seconds();
        sleep(AFTERMATH);
        let bar = Bar::AtMost(if demand == Demand::Killed { 1.25 } else { 1.05 });
        case.bar_unless(failure.as_deref(), "copies over the uplink", bar, meter.carried(Way::Down) / size as f64);
        case.figure("time / that of one copy", seconds / one_copy(shape, size).as_secs_f64());
        meter.vouch(&case);
    }
}

fn downloaded(lan: &Lan, hosts: &[Host]) -> Vec<u64> {
    hosts.iter().map(|host| lan.downloaded(host)).collect()
}

/// Starts an upstream with a proxy cache for it, and waits until each shop can pull through that.
fn cache(rig: &Rig<'_>, host: &Host, hub: &Site, shops: &[Site]) -> Upstream {
    let upstream = Upstream::start(rig.ground, host.space(), host.address());
    let url = format!("http://{}", upstream.addr);
    hub.command(&["upstream", "create", "outside", "--url", &url, "--public", "--private-address"]);
    hub.command(&["project", "create", "cache", "--public", "--upstream", "outside"]);
    let probe = at_upstream(&upstream, Tagged::new("probe", &[100]));
    for shop in shops {
        wait::until("a pull through the cache", SET_UP, || Pull::start(shop, &probe).finish(SET_UP).ok());
    }
    upstream
}

/// Pushes an image to the upstream, and returns it under its name in the cache.
fn at_upstream(upstream: &Upstream, tagged: Tagged) -> Tagged {
    let tag = tagged.repository.replace('/', "-");
    upstream.push(&tagged.image, &tag).expect("the upstream takes the image");
    Tagged { repository: format!("cache/{REPOSITORY}"), tag, ..tagged }
}
