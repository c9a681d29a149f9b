//! The memory and the CPU time of one large transfer between two nodes on the loopback, beside a previous build.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::Duration;

use tests::net::Space;

use super::pull::{LOOK, Pull};
use super::site::{Sites, Tagged};
use super::{MIB, Rig, SET_UP};
use crate::load::now;
use crate::plan::Plan;
use crate::process;
use crate::report::Bar;

/// Most rounds, because each pushes and moves the blob anew for each build.
const ROUNDS: usize = 3;

/// The longest time of a transfer.
const LIMIT: Duration = Duration::from_secs(300);

/// One transfer. Each array has the sender first, then the receiver.
struct Cost {
    /// CPU seconds per GiB.
    cpu: [f64; 2],
    /// Peak growth of anonymous memory, in MiB.
    growth: [f64; 2],
}

impl Cost {
    fn cpu(&self) -> f64 {
        self.cpu.iter().sum()
    }
}

pub(super) fn run(rig: &Rig<'_>) {
    let size = rig.scaled(1024, 128) * MIB;
    let Some(case) = rig.case(&format!("{} on the loopback", Plan::size(size))) else { return };
    let previous = rig.ground.against.clone().or_else(|| std::env::var_os("PORTOLAN_PREVIOUS").map(PathBuf::from));
    let tagged = Tagged::new("app", &[size]);
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for _ in 0..rig.plan.rounds.min(ROUNDS) {
        ours.push(transfer(rig, "cost", &rig.ground.portolan, &tagged));
        theirs.extend(previous.as_ref().map(|program| transfer(rig, "cost previous", program, &tagged)));
    }
    for (at, node) in ["sender", "receiver"].into_iter().enumerate() {
        case.rounds(
            &format!("MiB more memory, {node}"),
            Some(Bar::AtMost(8.0)),
            ours.iter().map(|cost| cost.growth[at]),
        );
        case.rounds(&format!("the same, previous build, {node}"), None, theirs.iter().map(|cost| cost.growth[at]));
        case.rounds(&format!("CPU s per GiB, {node}"), None, ours.iter().map(|cost| cost.cpu[at]));
        case.rounds(&format!("the same, previous build, {node}"), None, theirs.iter().map(|cost| cost.cpu[at]));
    }
    let ratios = ours.iter().zip(&theirs).map(|(ours, theirs)| ours.cpu() / theirs.cpu());
    case.rounds("CPU of both nodes / previous build", Some(Bar::AtMost(1.0)), ratios);
    if previous.is_none() {
        case.note("no previous build: name one with --against or PORTOLAN_PREVIOUS");
    }
}

fn transfer(rig: &Rig<'_>, mesh: &str, program: &Path, tagged: &Tagged) -> Cost {
    let (space, sites) = (Space::new().expect("a namespace"), Sites::new(rig, mesh).running(program));
    let mut hub = sites.start("hub", &space, (Ipv4Addr::LOCALHOST, 7420).into(), None);
    hub.publish(tagged, []);
    let probe = Tagged::new("probe", &[100]);
    hub.publish(&probe, []);
    // A new process, or the transfer would use memory that the push has left behind.
    hub.node.stop();
    hub.node.restart();
    let shop = sites.start("shop", &space, (Ipv4Addr::LOCALHOST, 7430).into(), Some(hub.invite("shop", &[])));
    shop.await_tag(&probe);
    shop.await_tag(tagged);
    Pull::start(&shop, &probe).finish(SET_UP).expect("a first small pull");

    let pids = [&hub, &shop].map(|site| [site.node.id()]);
    let (cpu, idle) = (pids.map(|pid| process::cpu(&pid)), pids.map(|pid| process::anonymous(&pid)));
    let (begin, pull, mut peak) = (now(), Pull::start(&shop, tagged), idle);
    while pull.outcome().is_none() && begin.elapsed() < LIMIT {
        peak = [0, 1].map(|at| peak[at].max(process::anonymous(&pids[at])));
        sleep(LOOK);
    }
    pull.finish(LIMIT).expect("the pull on the loopback");
    shop.node.await_kept();
    let gib = pull.received() as f64 / (1024 * MIB) as f64;
    Cost {
        cpu: [0, 1].map(|at| (process::cpu(&pids[at]) - cpu[at]).as_secs_f64() / gib),
        growth: [0, 1].map(|at| (peak[at] - idle[at]) as f64 / MIB as f64),
    }
}
