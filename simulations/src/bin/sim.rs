//! `sim`: runs the simulations at their full size.
//!
//! It stores nothing, since a seed determines a run. Exits with 1 if anything failed.

use std::error::Error;
use std::io::{self, Write};
use std::process::ExitCode;

use clap::{Args, Parser, Subcommand};
use simulations::fleet::genesis::Safeguards;
use simulations::fleet::scenarios::{self, Size};
use simulations::placement::{Estate, EstateSize};
use simulations::schedules::{self, Counts, ScheduleRun};
use simulations::swarm::Swarm;

/// Runs seeded simulations of the protocol, and checks their results.
#[derive(Parser)]
#[command(version)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run schedules of cuts, holds, restores, wrong clocks, thefts and revocations, and print what was counted.
    Schedules(Schedules),
    /// Push and delete at one site for three years, and print what it keeps after each.
    Years {
        /// The pushes of a day.
        #[arg(long, default_value_t = 50)]
        pushes: u64,
    },
    /// Run fleets of sites and print what was counted, as a table.
    Fleet {
        /// One scenario; all without it.
        name: Option<String>,
        /// The large size.
        #[arg(long)]
        long: bool,
        /// The seed.
        #[arg(long, default_value_t = 1)]
        seed: u64,
    },
    /// Place 10,000 images at 1,000 sites by 100 policies, with churn, and print what was counted.
    Placement {
        /// The seed.
        #[arg(long, default_value_t = 1)]
        seed: u64,
    },
    /// Send 1 GiB to 1,000 sites on mixed links while a tenth of them die, and print the times.
    Swarm {
        /// The seed.
        #[arg(long, default_value_t = 1)]
        seed: u64,
    },
}

#[derive(Args)]
struct Schedules {
    /// The number of seeds.
    #[arg(long, default_value_t = 10_000)]
    seeds: u64,
    /// The first of them.
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// Print every event.
    #[arg(long)]
    log: bool,
}

impl Schedules {
    fn run(&self, out: &mut impl Write) -> Result<bool, Box<dyn Error>> {
        let (mut total, mut failed) = (Counts::new(), 0);
        for seed in self.from..self.from.saturating_add(self.seeds) {
            let run = ScheduleRun::of(seed, None);
            run.add_to(&mut total);
            if self.log {
                writeln!(out, "{}", run.log.join("\n"))?;
            }
            if let Some(fault) = run.fault {
                failed += 1;
                writeln!(out, "{fault} (cargo sim schedules --from {seed} --seeds 1 --log)")?;
            }
        }
        total.iter().try_for_each(|(event, count)| writeln!(out, "{count:9} {event}"))?;
        writeln!(out, "{failed} of {} schedules failed", self.seeds)?;
        Ok(failed == 0)
    }
}

fn main() -> ExitCode {
    let mut out = io::stdout().lock();
    match perform(Arguments::parse().command, &mut out) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            // There is nowhere left to report a failure of this write.
            let _ = writeln!(io::stderr(), "sim: {}", chain(error.as_ref()));
            ExitCode::from(2)
        }
    }
}

fn perform(command: Command, out: &mut impl Write) -> Result<bool, Box<dyn Error>> {
    match command {
        Command::Schedules(schedules) => schedules.run(out),
        Command::Years { pushes } => {
            let years = schedules::years(pushes)?;
            years.iter().try_for_each(|year| writeln!(out, "{year:?}"))?;
            Ok(years.is_sorted_by(|earlier, later| later.held <= earlier.held))
        }
        Command::Fleet { name, long, seed } => {
            let size = if long { Size::Long } else { Size::Small };
            let mut good = true;
            let chosen: Vec<_> =
                scenarios::ALL.iter().filter(|(known, ..)| name.as_ref().is_none_or(|name| name == known)).collect();
            if chosen.is_empty() {
                let known: Vec<&str> = scenarios::ALL.iter().map(|(name, ..)| *name).collect();
                return Err(format!("no such fleet: there are {}", known.join(", ")).into());
            }
            for (name, about, scenario) in chosen {
                writeln!(out, "\n{name}: {about} (seed {seed})")?;
                for finding in scenario(size, Safeguards::default(), seed) {
                    good &= finding.is_met();
                    writeln!(out, "{finding}")?;
                }
                out.flush()?;
            }
            Ok(good)
        }
        Command::Placement { seed } => {
            let mut estate = Estate::new(EstateSize::FULL, seed)?;
            let slowest = (0..EstateSize::FULL.sites).step_by(10).map(|site| {
                #[expect(clippy::disallowed_methods, reason = "the real time of planning is the measured figure")]
                let start = std::time::Instant::now();
                std::hint::black_box(estate.plan_of(site));
                start.elapsed()
            });
            writeln!(out, "slowest plan of 100 sites: {:.1?} (bar 50 ms)", slowest.max().unwrap_or_default())?;
            let churn = estate.churn(40, EstateSize::FULL.sites);
            writeln!(out, "{churn}")?;
            Ok(churn.is_good())
        }
        Command::Swarm { seed } => {
            let mut good = true;
            for (name, swarm) in [("mixed links", Swarm::fleet()), ("shops only", Swarm::fleet_of_shops())] {
                let report = swarm.run(seed);
                writeln!(out, "{name}: {report}")?;
                good &= report.last <= 1.5;
            }
            Ok(good)
        }
    }
}

fn chain(error: &dyn Error) -> String {
    match error.source() {
        Some(source) => format!("{error}: {}", chain(source)),
        None => error.to_string(),
    }
}
