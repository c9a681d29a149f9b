//! A cold pull of one layer from a distant origin, whose machine is quiet or busy. Each pull has a new network and new
//! servers, so that neither a node nor the kernel remembers the rate of the line.

use std::time::Duration;

use tests::net::{Network, Shape};

use super::{Comparison, ROUND_TRIP, busy};
use crate::links::meter::Meter;
use crate::links::pull::Pull;
use crate::links::sheet::Case;
use crate::links::site::{Sites, Tagged, Transport};
use crate::links::{MIB, Rig, SET_UP};
use crate::plan::Plan;
use crate::proxy::world::{REPOSITORY, Upstream};
use crate::report::Bar;

/// The server at the far end of the line.
#[derive(Clone, Copy)]
enum Origin {
    /// A hub, from which a site beside the client fetches. The nodes choose their transport unless one is given.
    Hub(Option<Transport>),
    /// docker-registry, from which the client pulls itself.
    Central,
}

const TRANSPORTS: [(&str, Origin); 2] =
    [("QUIC", Origin::Hub(Some(Transport::Quic))), ("the mesh's TCP", Origin::Hub(Some(Transport::Tcp)))];
const PRODUCTS: [(&str, Origin); 2] = [("Portolan", Origin::Hub(None)), ("a central docker-registry", Origin::Central)];

#[derive(Clone, Copy)]
struct Setting {
    megabits: u64,
    size: usize,
    is_busy: bool,
    /// The time after which an unfinished pull counts with the bytes that it has.
    limit: Duration,
}

pub(in crate::links) fn run(rig: &Rig<'_>) {
    let seconds = |full| Duration::from_secs(rig.scaled(full, 5));
    let small = Setting { megabits: 500, size: rig.scaled(48, 8) * MIB, is_busy: true, limit: seconds(10) };
    let large = Setting { megabits: 1000, size: rig.scaled(256, 8) * MIB, is_busy: false, limit: seconds(30) };
    for (machines, setting, sides, least) in [
        ("a busy hub", small, TRANSPORTS, 0.8),
        ("quiet servers", large, PRODUCTS, 2.0),
        ("busy servers", Setting { is_busy: true, ..large }, PRODUCTS, 1.0),
    ] {
        let size = Plan::size(setting.size);
        let name = format!("cold pull of {size}, {} Mbit/s, {ROUND_TRIP} ms, {machines}", setting.megabits);
        let Some(case) = rig.case(&name) else { continue };
        let tagged = Tagged::new("app", &[setting.size]);
        let comparison = Comparison { sides, figure: "rate", unit: "Mbit/s", bar: Bar::AtLeast(least) };
        rig.attempt(&name, || comparison.run(rig, &case, |origin| measure(rig, &case, setting, origin, &tagged)));
    }
}

/// The client's rate in Mbit/s, from its first request on.
fn measure(rig: &Rig<'_>, case: &Case<'_>, setting: Setting, origin: Origin, tagged: &Tagged) -> f64 {
    let network = Network::new(1);
    let far = network.backbone_host();
    let near = network.host(Shape::line(setting.megabits, ROUND_TRIP));
    let timed = |server: u32, start: &dyn Fn() -> Pull| {
        let meter = Meter::start([near.link()]);
        let pull = || start().mean_rate(setting.limit).expect("the pull");
        let rate = if setting.is_busy { busy::throttled(server, pull) } else { pull() };
        meter.vouch(case);
        rate * 8.0 / 1e6
    };
    match origin {
        Origin::Hub(transport) => {
            if let Some(transport) = transport {
                transport.enforce(&network, &far);
            }
            let sites = Sites::new(rig, case.name());
            let hub = sites.hub(&far);
            let shop = sites.shop(&hub, "shop", &near, &[]);
            // A first small pull opens the link between the sites, as it is open in a running mesh.
            let probe = Tagged::new("probe", &[1000]);
            hub.publish(&probe, [&shop]);
            Pull::start(&shop, &probe).finish(SET_UP).expect("a first small pull");
            hub.publish(tagged, [&shop]);
            timed(hub.node.id(), &|| Pull::start(&shop, tagged))
        }
        Origin::Central => {
            let central = Upstream::start(rig.ground, far.space(), far.address());
            let tagged = Tagged { repository: REPOSITORY.to_owned(), ..tagged.clone() };
            central.push(&tagged.image, &tagged.tag).expect("the registry takes the image");
            timed(central.pid(), &|| Pull::from_registry(near.space(), central.addr, &tagged, 1))
        }
    }
}
