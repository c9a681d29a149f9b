//! Measures the time and memory of a table's work at each size.

use std::io;
use std::time::Duration;

use super::Site;
use super::jobs::{RETENTION, Work};
use super::node::{Node, Pace};
use crate::contest::Spread;
use crate::load::now;
use crate::plan::Plan;
use crate::report::{Bar, Report, short};

/// Work is not repeated at one size once it has taken this many seconds.
const ENOUGH: f64 = 4.0;

/// The interval between two samples of the memory.
const POLL: Duration = Duration::from_millis(10);

struct Cost {
    /// The median time. With a pace, the time before the first progress.
    seconds: f64,
    pace: Option<Pace>,
    /// The peak of anonymous memory in nodes and commands.
    mib: f64,
}

pub(super) fn measure(table: &[Work], sites: &mut [Site<'_>], plan: &Plan, report: &mut Report) -> io::Result<()> {
    let sizes = sites.iter().map(|site| Ok(site.node.manifests()? as f64)).collect::<io::Result<Vec<_>>>()?;
    let wanted = table.iter().filter(|work| plan.wants_case(work.name));
    let mut all = Vec::from_iter(wanted.map(|work| (work, Vec::new())));
    // One site after the other, because some work goes on in the background until the next entry ends it.
    for site in &mut *sites {
        for (work, costs) in &mut all {
            let what = format!("{}, {} manifests", work.name, site.manifests);
            let cost = prepare(site, work).and_then(|()| cost(site, work, if work.repeats { plan.rounds } else { 1 }));
            eprintln!("{what}: {}", cost.as_ref().map_or_else(ToString::to_string, shown));
            costs.push(cost.map_err(|error| report.failure(&format!("{what}: {error}"))).ok());
        }
    }
    all.iter().for_each(|(work, costs)| add_rows(report, work.name, sites, &sizes, costs));
    Ok(())
}

fn prepare(site: &mut Site<'_>, work: &Work) -> io::Result<()> {
    if site.restarts {
        site.node.restart(&[])?;
        site.node.wait_until_idle()?;
    } else if let Some(other) = &site.other {
        site.node.wait_until_idle()?;
        other.wait_until_idle()?;
    }
    (work.prepare)(site)
}

/// Memory is that of the first round, because the sizes differ in their numbers of rounds.
fn cost(site: &Site<'_>, work: &Work, rounds: usize) -> io::Result<Cost> {
    let timed = || {
        let (start, pace) = (now(), (work.run)(site)?);
        Ok(((pace.as_ref().map_or_else(now, |pace| pace.began) - start).as_secs_f64(), pace))
    };
    let mut peak = 0;
    let (first, pace) = std::thread::scope(|threads| {
        let first = threads.spawn(timed);
        while peak == 0 || !first.is_finished() {
            peak = (site.node.memory() + site.other.as_ref().map_or(0, Node::memory)).max(peak).max(1);
            std::thread::sleep(POLL);
        }
        first.join().unwrap_or_else(|_| Err(io::Error::other("the work panicked")))
    })?;
    let mut times = vec![first];
    while times.len() < rounds && times.iter().sum::<f64>() < ENOUGH {
        times.push(timed()?.0);
    }
    let seconds = Spread::of(times.into_iter()).map_or(f64::NAN, |spread| spread.median);
    Ok(Cost { seconds, pace, mib: peak as f64 / f64::from(1 << 20) })
}

fn shown(cost: &Cost) -> String {
    let pace =
        cost.pace.as_ref().map(|it| format!(", then {} ms for each of {} items,", short(it.millis_each), it.items));
    format!("{} s{} and {} MiB", short(cost.seconds), pace.unwrap_or_default(), short(cost.mib))
}

/// `sizes` include the pushes of earlier measurements, so ratios of time are scaled to a factor of exactly ten.
fn add_rows(report: &mut Report, name: &str, sites: &[Site<'_>], sizes: &[f64], costs: &[Option<Cost>]) {
    let one = |figure: f64| Spread::of([figure].into_iter());
    for (step, (sites, pair)) in sites.windows(2).zip(costs.windows(2)).enumerate() {
        let what = format!("{name}: {} against {} manifests", sites[1].manifests, sites[0].manifests);
        let [Some(small), Some(large)] = pair else {
            report.bar(&what, "time", Bar::AtMost(12.0), " ×", None);
            continue;
        };
        let (figure, most, ratio) = match small.pace.as_ref().zip(large.pace.as_ref()) {
            Some((small, large)) => ("time for an item", 1.2, large.millis_each / small.millis_each),
            None => ("time", 12.0, large.seconds / small.seconds * 10.0 * sizes[step] / sizes[step + 1]),
        };
        report.bar(&what, figure, Bar::AtMost(most), " ×", one(ratio));
        // The smallest store does not fill the caches.
        if step + 2 == costs.len() {
            report.bar(&what, "memory", Bar::AtMost(1.5), " ×", one(large.mib / small.mib));
            if name == RETENTION {
                let what = format!("retention over {} tags", sites[1].tenths(1));
                report.bar(&what, "seconds", Bar::AtMost(30.0), " s", one(large.seconds));
            }
        }
    }
    let figures =
        sites.iter().zip(costs).filter_map(|(site, it)| Some(format!("{} at {}", shown(it.as_ref()?), site.manifests)));
    report.note(format!("{name}: {}", Vec::from_iter(figures).join("; ")));
}
