//! The rows `sizing`, `links`, `distant`, `deltas`, `leaves`, `fleet` and `flash`: real nodes over emulated links
//! ([`tests::net`]), with bytes counted on the wire. The nodes are driven only by their command line and by HTTP. A part
//! consists of cases, each in a network of its own.
#![expect(clippy::expect_used, reason = "the kit fails by panics, and so does a case")]

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tests::wait;

use crate::load::now;
use crate::plan::{Plan, Row};
use crate::report::Report;
use crate::server::Ground;

use self::sheet::{Case, Sheet};

mod bittorrent;
mod cost;
mod deltas;
mod distant;
mod flash;
mod fleet;
mod leaves;
mod loss;
mod meter;
mod pull;
mod regions;
mod sharing;
mod sheet;
mod site;
mod sizing;
mod small;
mod stripes;
mod swarm;
mod trouble;
mod uplink;

const MIB: usize = 1 << 20;

/// The row's peak disk usage in bytes.
pub(crate) const DISK: u64 = 4 << 30;

/// The longest wait for a step of a set-up.
const SET_UP: Duration = Duration::from_secs(120);

type Part = (&'static str, Row, fn(&Rig<'_>));

/// The parts, in the order in which they run.
const PARTS: [Part; 20] = [
    ("sizing", Row::Sizing, sizing::run),
    ("swarm", Row::Links, swarm::run),
    ("uplink", Row::Links, uplink::run),
    ("stripes", Row::Links, stripes::run),
    ("loss", Row::Links, loss::run),
    ("sharing", Row::Links, sharing::run),
    ("small", Row::Links, small::run),
    ("trouble", Row::Links, trouble::run),
    ("regions", Row::Links, regions::run),
    ("cost", Row::Links, cost::run),
    ("distant-pull", Row::Distant, distant::pull::run),
    ("distant-push", Row::Distant, distant::push::run),
    ("distant-commands", Row::Distant, distant::commands::run),
    ("delta-bytes", Row::Deltas, deltas::bytes),
    ("delta-fast", Row::Deltas, deltas::fast),
    ("delta-cost", Row::Deltas, deltas::cost),
    ("delta-memory", Row::Deltas, deltas::memory),
    ("leaves", Row::Leaves, leaves::run),
    ("fleet", Row::Fleet, fleet::run),
    ("flash", Row::Flash, flash::run),
];

/// The names of all parts.
pub(crate) fn names() -> String {
    PARTS.map(|(name, ..)| name).join(", ")
}

/// The row's options on the command line.
#[derive(Default)]
pub(crate) struct Options {
    /// Parts with their rows. A row of which none is named runs whole.
    parts: Vec<(&'static str, Row)>,
    /// The directory for the nodes' logs.
    pub(crate) logs: Option<PathBuf>,
}

impl Options {
    /// Adds a part by its name, and returns its row.
    pub(crate) fn select(&mut self, name: &str) -> Result<Row, String> {
        let part = PARTS.iter().find(|(part, ..)| *part == name);
        let &(name, row, _) = part.ok_or_else(|| format!("no part is called {name}; there are {}", names()))?;
        self.parts.push((name, row));
        Ok(row)
    }
}

/// Measures the parts that the plan wants.
pub(crate) fn run(ground: &Ground, plan: &Plan, report: &mut Report) -> io::Result<()> {
    if !tests::net::is_possible() {
        report.note("links: not available: no network namespaces can be made here".to_owned());
        return Ok(());
    }
    let Options { parts, logs, .. } = &plan.links;
    logs.iter().try_for_each(std::fs::create_dir_all)?;
    let runs_whole = |row: Row| parts.iter().all(|(_, other)| *other != row);
    let is_wanted = |&(name, row, _): &Part| plan.wants(row) && (runs_whole(row) || parts.contains(&(name, row)));
    for (name, _, part) in PARTS.into_iter().filter(is_wanted) {
        eprintln!("links: {name}");
        let (begin, rig) = (now(), Rig { ground, plan, sheet: Sheet::default() });
        rig.attempt(name, || part(&rig));
        rig.sheet.copy_to(report);
        eprintln!("links: {name} took {} s", begin.elapsed().as_secs());
    }
    Ok(())
}

/// The context of a running part.
struct Rig<'a> {
    ground: &'a Ground,
    plan: &'a Plan,
    sheet: Sheet,
}

impl Rig<'_> {
    /// The first value in a full run, the second in a quick one.
    fn scaled<T>(&self, full: T, quick: T) -> T {
        if self.plan.quick { quick } else { full }
    }

    /// The case of this name, unless the command line leaves it out.
    fn case(&self, name: &str) -> Option<Case<'_>> {
        self.plan.wants_case(name).then(|| self.sheet.case(name))
    }

    /// Runs `act` and catches a panic, keeping the figures so far.
    fn attempt(&self, name: &str, act: impl FnOnce()) {
        if catch_unwind(AssertUnwindSafe(act)).is_err() {
            self.sheet.broken.get_or_init(|| name.to_owned());
        }
    }

    /// Runs cases side by side, `width` at a time. Each has a thread, with which the nodes that it starts end.
    fn side_by_side<T: Sync>(&self, width: usize, cases: &[(String, T)], run: impl Fn(&Case<'_>, &T, Start) + Sync) {
        let wanted: Vec<_> = cases.iter().filter_map(|(name, setting)| Some((self.case(name)?, setting))).collect();
        for wave in wanted.chunks(width) {
            std::thread::scope(|scope| {
                let (waiting, run) = (Arc::new(()), &run);
                for (case, setting) in wave {
                    let start = Start(Arc::clone(&waiting));
                    scope.spawn(move || self.attempt(case.name(), || run(case, setting, start)));
                }
            });
        }
    }
}

/// A barrier between set-up and measurement, so that one case's pushes do not disturb another's figures. A case that
/// panics drops its share, and holds nobody up.
struct Start(Arc<()>);

impl Start {
    /// Waits until all cases of the wave are set up.
    fn together(self) {
        let others = Arc::downgrade(&self.0);
        drop(self);
        wait::within(SET_UP, || (others.strong_count() == 0).then_some(()));
    }
}
