//! The row `leaves`: sites that can only dial out. The idle meshes run in the background, because their byte counts
//! hold on a busy machine. The other cases take turns meanwhile.

use std::sync::Arc;
use std::time::{Duration, Instant};

use simulations::fleet::genesis::Safeguards;
use simulations::fleet::leaves::{many_hubs, one_hub};
use simulations::fleet::scenarios::{Scenario, Size};
use tests::net::Shape;
use tests::wait;

use super::sheet::Case;
use super::site::Site;
use super::{Rig, Start};
use crate::report::Bar;

mod crowd;
mod idle;
mod pulls;

const METERED: &[&str] = &["--label", "metered=true"];

/// How long a measurement goes on after it has missed its bar.
const OVERTIME: Duration = Duration::from_secs(60);

pub(super) fn run(rig: &Rig<'_>) {
    std::thread::scope(|scope| {
        let waiting = Arc::new(());
        for (count, transport) in idle::meshes(rig) {
            let Some(case) = rig.case(&format!("idle: mesh of {count}, {}", transport.name())) else { continue };
            let start = Start(Arc::clone(&waiting));
            scope.spawn(move || rig.attempt(case.name(), || idle::run(rig, &case, count, transport, start)));
        }
        Start(waiting).together();
        pulls::run(rig);
        rig.attempt("crowd", || crowd::run(rig));
        simulated(rig);
    });
}

fn simulated(rig: &Rig<'_>) {
    for (name, scenario) in [("one hub", one_hub as Scenario), ("many hubs", many_hubs)] {
        let Some(case) = rig.case(&format!("simulated: {name}")) else { continue };
        for finding in scenario(rig.scaled(Size::Long, Size::Small), Safeguards::default(), 1) {
            let figure = [finding.what.as_str(), finding.unit].join(if finding.unit.is_empty() { "" } else { ", " });
            match finding.most {
                Some(most) => case.bar(&figure, Bar::AtMost(most), finding.figure),
                None => case.figure(&figure, finding.figure),
            }
        }
    }
}

/// The link of a site on a mobile network.
fn mobile() -> Shape {
    Shape::delayed(20)
}

/// Reports the seconds from `begin` until a condition has held at each of the sites.
fn time_until(case: &Case<'_>, figure: &str, bar: u64, begin: Instant, sites: &[Site], holds: impl Fn(&Site) -> bool) {
    let mut pending: Vec<&Site> = sites.iter().collect();
    wait::within(Duration::from_secs(bar) + OVERTIME, || {
        // Only the first pending site is polled, which leaves the processors to the nodes.
        while pending.pop_if(|site| holds(site)).is_some() {}
        pending.is_empty().then_some(())
    });
    pending.retain(|site| !holds(site));
    let failure = (!pending.is_empty()).then(|| format!("not at {} of {} sites", pending.len(), sites.len()));
    case.bar_unless(failure.as_deref(), figure, Bar::AtMost(bar as f64), begin.elapsed().as_secs_f64());
}
