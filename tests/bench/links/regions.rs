//! Two authorities in different regions: the time that the second one adds to a push, and the start of the second copy.

use std::time::Duration;

use tests::net::{Network, Shape, Way};
use tests::wait;

use super::meter::{Meter, one_copy};
use super::pull::Pull;
use super::site::{Sites, Tagged};
use super::{MIB, Rig, SET_UP};
use crate::plan::Plan;
use crate::report::Bar;

pub(super) fn run(rig: &Rig<'_>) {
    let shape = Shape::line(100, 100);
    let layers = [rig.scaled(100, 4) * MIB, rig.scaled(40, 2) * MIB, rig.scaled(10, 1) * MIB];
    let size = layers.iter().sum();
    let Some(case) = rig.case(&format!("{} between two regions", Plan::size(size))) else { return };
    let network = Network::new(1);
    let near = network.backbone_host();
    let far = network.host(shape);
    let sites = Sites::new(rig, "regions");
    let eu = sites.hub(&near);
    let name = eu.command(&["mesh", "status"])["site"].take();
    eu.command(&["mesh", "label", name.as_str().expect("a site has a name"), "region=eu"]);
    let us = sites.shop(&eu, "us", &far, &["--authority", "--label", "region=us"]);
    eu.await_sites(2);
    us.await_sites(2);
    let [pulled, copied, demanded] = ["pulled", "copied", "demanded"].map(|name| Tagged::new(name, &layers));

    let alone = wait::timed(|| eu.publish(&pulled, []));
    us.await_tag(&pulled);
    let transfer = Pull::concurrent(&us, &pulled, layers.len()).finish(SET_UP).expect("a pull in the other region");

    eu.publish(&copied, []);
    let meter = Meter::start([far.link()]);
    let has_come = |bytes: usize| wait::within(SET_UP, || (meter.carried(Way::Down) >= bytes as f64).then_some(()));
    let failure = has_come(MIB / 4).is_none().then_some("no copy was made");
    case.bar_unless(failure, "from the 201 until the default copy begins, s", Bar::AtMost(5.0), meter.seconds());
    has_come(size);
    Pull::start(&us, &copied).finish(SET_UP).expect("a pull of the second copy");

    eu.command(&["project", "edit", "library", "--set", "push_regions=2"]);
    let added = wait::timed(|| eu.publish(&demanded, [])).saturating_sub(alone);
    let ratio = |time: Duration| added.as_secs_f64() / time.as_secs_f64();
    case.bar("time that push_regions=2 adds / that of a pull between them", Bar::AtMost(1.3), ratio(transfer));
    case.figure("the same / that of one copy at the link's rate", ratio(one_copy(shape, size)));
    meter.vouch(&case);
}
