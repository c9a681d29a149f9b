//! The benchmark: measures Portolan, nginx, docker-registry and zot in turns on this machine. Each row has its own
//! servers and directory. Its Markdown goes to stdout as soon as it ends, and progress to stderr.
#![expect(clippy::print_stdout, clippy::print_stderr, reason = "tables and progress are what this tool is for")]

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;
use std::{fs, io};

use crate::load::now;
use crate::page::Page;
use crate::plan::{Plan, USAGE};
use crate::report::Report;
use crate::rows::{Entry, ROWS};
use crate::server::Ground;

mod bucket;
mod client;
mod cluster;
mod contest;
mod dashboard;
mod data;
mod footprint;
mod gate;
mod generator;
mod history;
mod http;
mod images;
mod links;
mod listings;
mod load;
mod machine;
mod membership;
mod mesh;
mod page;
mod plan;
mod process;
mod proxy;
mod pull;
mod push;
mod records;
mod report;
mod restore;
mod rights;
mod rows;
mod scale;
mod server;
mod surveys;
mod syncs;
mod token;
mod undo;
mod upkeep;

fn main() -> ExitCode {
    if let Some(outcome) = records::child(std::env::args().skip(1)) {
        return outcome;
    }
    let plan = match Plan::from_args(std::env::args().skip(1)) {
        Ok(Some(plan)) => plan,
        Ok(None) => {
            println!("{USAGE}");
            ROWS.iter().for_each(|entry| println!("  {:14} {}", entry.name, entry.method));
            println!("\nParts of links, distant and deltas: {}", links::names());
            return ExitCode::SUCCESS;
        }
        Err(error) => {
            eprintln!("bench: {error}");
            return ExitCode::from(2);
        }
    };
    run(plan).unwrap_or_else(|error| {
        eprintln!("bench: {error}");
        ExitCode::FAILURE
    })
}

/// Measures the selected rows. A row that fails keeps its figures so far, and fails the run at its end.
fn run(mut plan: Plan) -> io::Result<ExitCode> {
    if plan.build && plan.portolan.is_none() {
        let mut cargo = tests::tools::cargo();
        cargo.args(["build", "--release", "-p", "portolan"]).current_dir(env!("CARGO_MANIFEST_DIR"));
        if !cargo.status()?.success() {
            return Err(io::Error::other("the node could not be built"));
        }
    }
    let executable = std::env::current_exe()?;
    let parent = plan.dir.clone().unwrap_or_else(|| executable.with_file_name("../bench"));
    fs::create_dir_all(&parent)?;
    if machine::in_memory(&parent) {
        return Err(io::Error::other(format!("{} is in memory: choose a disk with --dir", parent.display())));
    }
    let dir = tempfile::Builder::new().prefix("run-").tempdir_in(fs::canonicalize(parent)?)?;
    let ground = Ground {
        dir: dir.path().join("row"),
        portolan: std::path::absolute(
            plan.portolan.clone().unwrap_or_else(|| executable.with_file_name("../release/portolan")),
        )?,
        against: plan.against.as_ref().map(fs::canonicalize).transpose()?,
    };
    let setting = machine::describe(&ground)?;
    println!("{setting}");
    let page = plan.record.then(|| Page::open(&setting)).transpose()?;
    let (selected, mut code) = (std::mem::take(&mut plan.rows), ExitCode::SUCCESS);
    for entry in ROWS.iter().filter(|entry| selected.contains(&entry.row)) {
        plan.rows = vec![entry.row];
        let (start, mut report) = (now(), Report::default());
        if let Err(error) = measure(entry, &ground, &plan, &mut report) {
            report.failure(&error.to_string());
        }
        if report.has_failed() {
            code = ExitCode::FAILURE;
        }
        let Entry { name, method, .. } = entry;
        let chart = report.chart.as_ref().map(|svg| match &page {
            Some(page) => page.record_chart(name, svg),
            None => {
                let file = dir.path().with_file_name(format!("{name}.svg"));
                fs::write(&file, svg).map(|()| file.display().to_string())
            }
        });
        let chart =
            chart.transpose()?.map_or_else(String::new, |at| format!("\n![The table's medians as bars]({at})\n"));
        let section = report.markdown(&format!(
            "{name}{}\n\n{method}\n\n`cargo bench-node --only {name}{}` took {} s.\n{chart}",
            if plan.against.is_some() { ", against another build" } else { "" },
            plan.options,
            start.elapsed().as_secs(),
        ));
        println!("## {section}");
        if let Some(page) = &page {
            page.record(&section)?;
        }
        // Last, because millions of files take long to remove.
        fs::remove_dir_all(&ground.dir)?;
    }
    dir.close().map(|()| code)
}

fn measure(entry: &Entry, ground: &Ground, plan: &Plan, report: &mut Report) -> io::Result<()> {
    fs::create_dir_all(&ground.dir)?;
    let free = rustix::fs::statvfs(&ground.dir).map(|disk| disk.f_bavail * disk.f_frsize)? >> 20;
    let needed = ((entry.disk)(plan) as u64 / 10 * 11) >> 20;
    if free < needed {
        return Err(io::Error::other(format!("{free} MiB free, {needed} MiB needed: choose another disk with --dir")));
    }
    // The test kit fails by panicking.
    let outcome = catch_unwind(AssertUnwindSafe(|| (entry.measure)(ground, plan, report)));
    outcome.unwrap_or_else(|_| Err(io::Error::other("see the error output")))
}
