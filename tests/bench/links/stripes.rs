//! Three sites on thin links hold an image of one layer. A site on a wide link should get the sum of the three.

use std::thread::sleep;
use std::time::Duration;

use tests::net::{Host, Network, Shape};

use super::meter::{Meter, capacity, one_copy};
use super::pull::Pull;
use super::site::{Sites, Tagged};
use super::{MIB, Rig, SET_UP};
use crate::plan::Plan;
use crate::report::Bar;

/// The time in which the mesh learns of new holders.
const SETTLING: Duration = Duration::from_secs(3);

pub(super) fn run(rig: &Rig<'_>) {
    let (wide, thin, size) = (Shape::line(100, 20), Shape::line(5, 20), rig.scaled(32, 6) * MIB);
    let Some(case) = rig.case(&format!("{} from three holders of 5 Mbit/s", Plan::size(size))) else { return };
    let network = Network::new(1);
    let hosts: Vec<Host> = (0..4).map(|_| network.host(wide)).collect();
    let sites = Sites::new(rig, "stripes");
    let hub = sites.hub(&hosts[0]);
    let shops = sites.shops(&hub, &hosts[1..], &[]);
    let tagged = Tagged::new("app", &[size]);
    hub.publish(&tagged, &shops);
    for holder in &shops[..2] {
        Pull::start(holder, &tagged).finish(SET_UP).expect("a holder pulls the image");
        holder.node.await_kept();
    }
    hosts[..3].iter().for_each(|holder| holder.link().shape(thin));
    sleep(SETTLING);

    let meter = Meter::start(hosts.iter().map(Host::link));
    let pull = Pull::start(&shops[2], &tagged);
    let failure = pull.finish(one_copy(thin, size) * 3 / 2).err();
    let share = pull.received() as f64 / meter.seconds() / (3.0 * capacity(thin));
    case.bar_unless(failure.as_deref(), "share of their sum", Bar::AtLeast(0.85), share);
    meter.vouch(&case);
}
