//! Every view of the console at each size, in Chromium. `node/ui/tests/scale.tool.ts` finds and times them.

use std::io;
use std::path::Path;
use std::process::Command;

use super::Site;
use super::lists::{Timing, Verdicts};
use crate::plan::Plan;
use crate::report::Report;
use crate::server::PASSWORD;

/// A view's address, and for each round and site the milliseconds and the flaw.
type View = (String, Vec<Vec<(f64, Option<String>)>>);

pub(super) fn measure(sites: &[Site<'_>], plan: &Plan, report: &mut Report) -> io::Result<()> {
    let Some(smallest) = sites.first().filter(|_| plan.wants_case("console")) else { return Ok(()) };
    let (urls, file) = (Vec::from_iter(sites.iter().map(|site| site.node.url())), smallest.node.home().join("views"));
    let order = serde_json::json!({ "urls": urls, "password": PASSWORD, "rounds": plan.rounds.min(3), "file": file });
    let mut browser = Command::new(tests::tools::require("node"));
    browser.args(["node_modules/.bin/playwright", "test", "--project=tools", "scale"]).env("SCALE", order.to_string());
    smallest.node.execute(browser.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../node/ui")))?;
    let (views, unreached): (Vec<View>, Vec<String>) = serde_json::from_slice(&std::fs::read(file)?)?;
    let mut verdicts = Verdicts::default();
    for (address, rounds) in views {
        let timings = |round: Vec<_>| round.into_iter().map(|(millis, flaw)| Timing { millis, flaw }).collect();
        let rounds: Vec<Vec<_>> = rounds.into_iter().map(timings).collect();
        verdicts.add(report, &address, rounds.first().map_or(&[], Vec::as_slice), &rounds);
    }
    verdicts.finish(report, "views of the console");
    report.note(format!("Pages that no link reaches: `{}`", unreached.join("`, `")));
    Ok(())
}
