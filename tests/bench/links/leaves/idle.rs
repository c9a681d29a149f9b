//! The traffic of an idle mesh, on real nodes and simulated. One more site loses its way to the hubs meanwhile, which
//! also gives the times until its alert and until its return.

use std::slice::from_ref;
use std::thread::sleep;
use std::time::Duration;

use simulations::fleet::idle::{IdleMesh, Role, megabytes_a_month};
use tests::net::{Host, Network, Way};

use super::{METERED, mobile, time_until};
use crate::links::sheet::Case;
use crate::links::site::{Site, Sites, Tagged, Transport};
use crate::links::{Rig, Start};
use crate::load::now;
use crate::report::Bar;

/// The time for which a problem must last before its webhook or its Prometheus alert fires.
const ALERT_DELAY: Duration = Duration::from_secs(20);

/// The interval at which the first hub's metrics are read, as monitoring would.
const SCRAPE: Duration = Duration::from_secs(30);

/// The number of sites and the transport of each mesh.
pub(super) fn meshes(rig: &Rig<'_>) -> [(usize, Transport); 3] {
    [(3, Transport::Quic), (3, Transport::Tcp), (rig.scaled(40, 8), Transport::Quic)]
}

pub(super) fn run(rig: &Rig<'_>, case: &Case<'_>, count: usize, transport: Transport, start: Start) {
    let mut mesh = IdleMesh::of(count);
    mesh.window /= rig.scaled(1, 5);
    let network = Network::new(1);
    let host = |role: &Role| match role {
        Role::Hub => network.host(mobile()),
        Role::Shop => network.host_behind_nat(mobile()),
        Role::Mobile | Role::Metered | Role::Stranded => network.host_behind_symmetric_nat(mobile()),
    };
    let hosts: Vec<Host> = mesh.roles.iter().map(host).collect();
    if transport == Transport::Tcp {
        hosts.iter().for_each(|host| network.drop_udp(host));
    }
    let sites = found(&Sites::new(rig, case.name()), &mesh, &hosts);
    let (hub, stranded) = (&sites[0], count);
    // No wait for the other meshes: this one must be as old as its simulation.
    drop(start);
    sleep(IdleMesh::LINKED);

    let cut = now();
    mesh.sites(Role::Hub).for_each(|at| network.keep_apart(&hosts[at], &hosts[stranded]));
    let away = format!("portolan_problems{{site=\"site-{stranded}\",kind=\"site_away\"");
    let metrics = |site: &Site| site.node.admin().get("/metrics").expect(200).text();
    let figure = "s until a silent site alerts";
    time_until(case, figure, 120, cut - ALERT_DELAY, from_ref(hub), |hub| metrics(hub).contains(&away));
    sleep(IdleMesh::SETTLED.saturating_sub(cut.elapsed()));

    let read = || sites.iter().zip(&hosts).map(|(site, host)| ([own_count(site), on_wire(host)], now())).collect();
    let (before, begin): (Vec<_>, _) = (read(), now());
    let mut fewest = count;
    while let Some(rest) = mesh.window.checked_sub(begin.elapsed()) {
        sleep(rest.min(SCRAPE));
        fewest = fewest.min(sum(&metrics(hub), "portolan_mesh_sites_fresh ") as usize);
    }
    let costs = before.into_iter().zip(read()).map(|((first, from), (last, to))| {
        [0, 1].map(|at| megabytes_a_month(last[at].saturating_sub(first[at]), to - from))
    });
    let (own, wire): (Vec<f64>, Vec<f64>) = costs.map(|[own, wire]| (own, wire)).unzip();
    case.bar("sites online, at least", Bar::AtLeast(count as f64), fewest as f64);
    // The simulation models QUIC alone.
    let simulated = (transport == Transport::Quic).then(|| mesh.simulate(1));
    report(case, &mesh, &wire, &own, simulated.as_deref());

    let news = Tagged::new("news", &[1000]);
    hub.publish(&news, &sites[..stranded]);
    let begin = now();
    network.join();
    time_until(case, "s from the line's return to a new tag", 30, begin, &sites[stranded..], |it| it.has_tag(&news));
}

/// Starts the sites, and waits until a tag has reached all.
fn found(sites: &Sites<'_>, mesh: &IdleMesh, hosts: &[Host]) -> Vec<Site> {
    let (mut started, mut leaves) = (vec![sites.hub(&hosts[0])], Vec::new());
    for (at, (role, host)) in mesh.roles.iter().zip(hosts).enumerate().skip(1) {
        let name = format!("site-{at}");
        match role {
            Role::Hub => started.push(sites.shop(&started[0], &name, host, &["--authority"])),
            Role::Metered | Role::Stranded => leaves.push((name, host, METERED)),
            Role::Shop | Role::Mobile => leaves.push((name, host, &[])),
        }
    }
    started.extend(sites.unconfigured(&started[0], &leaves));
    started[0].publish(&Tagged::new("app", &[1000]), &started);
    started
}

/// Reports the monthly costs of each role.
fn report(case: &Case<'_>, mesh: &IdleMesh, wire: &[f64], own: &[f64], simulated: Option<&[f64]>) {
    for (role, name, bar) in Role::BARS {
        let Some(most) = mesh.sites(role).map(|at| wire[at]).reduce(f64::max) else { continue };
        let figure = format!("{name}: MB a month, at most");
        match bar {
            Some(bar) => case.bar(&figure, Bar::AtMost(bar), most),
            None => case.figure(&figure, most),
        }
        let mean = |costs: &[f64]| mesh.sites(role).map(|at| costs[at]).sum::<f64>() / mesh.sites(role).count() as f64;
        for (source, costs, bar) in [("own count", Some(own), 15.0), ("simulated", simulated, 25.0)] {
            let Some(cost) = costs.map(mean) else { continue };
            let figure = format!("{name}: {source} {cost:.1} for a mean of {:.1}, % off", mean(wire));
            case.bar(&figure, Bar::AtMost(bar), (cost / mean(wire) - 1.0).abs() * 100.0);
        }
    }
}

/// IP bytes both ways, as a carrier bills them: also those that the NAT or a later hop drops.
fn on_wire(host: &Host) -> u64 {
    host.link().counts(Way::Up).offered + host.link().counts(Way::Down).bytes
}

fn own_count(site: &Site) -> u64 {
    sum(&site.node.web().get("/metrics").text(), "portolan_uplink_bytes_total ")
}

/// The sum of the series that begin with `prefix`.
fn sum(metrics: &str, prefix: &str) -> u64 {
    let series = metrics.lines().filter(|line| line.starts_with(prefix));
    series.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).sum()
}
