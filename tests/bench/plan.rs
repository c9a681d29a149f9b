//! The benchmark's command line, parsed once into a [`Plan`].

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use crate::client::PushStyle;
use crate::rows::ROWS;
pub(crate) use crate::rows::Row;
use crate::server::{Contestant, Ground};
use crate::{links, machine};

/// The text of `--help`.
pub(crate) const USAGE: &str = "\
Measures Portolan side by side with nginx, docker-registry and zot, in turns, and prints Markdown.

Usage: cargo bench-node [OPTIONS]

  --only ROW[,ROW]   only these rows; may be repeated
  --part PART[,PART] only these parts of the rows links, distant and deltas, which it selects; may be repeated
  --case TEXT        of pulls, engines, memory, links, distant, deltas, leaves, fleet and both scale rows, only the
                     cases whose name contains this; may be repeated
  --record           write each row into docs/reference/benchmark-run.md of the current repository
  --rounds N         rounds of each measurement [5, with --quick 1]
  --seconds N        length of a server's turn in a timed measurement [2, with --quick 1]
  --records N        size of the rows records, history, scale and scale-mesh [1000000, with --quick 20000]
  --quick            small sizes: shows that everything runs, not how fast it is
  --monolithic       push by POST and PUT in place of POST, PATCH and PUT
  --no-warm          don't fill the page cache before pushes
  --logs DIR         keep the nodes' logs of the rows links, distant, deltas, leaves and fleet there
  --dir DIR          where the servers' directories go, and charts without --record: a real disk [target/bench]
  --portolan FILE    the binary to measure [target/release/portolan]
  --against FILE     compare with another build, in place of the peers, in the pull and push rows;
                     in the row links, the build whose CPU time is the bar [PORTOLAN_PREVIOUS]
  --no-build         don't build first

Rows:";

/// The selected rows and their sizes.
pub(crate) struct Plan {
    /// Rounds of each measurement.
    pub(crate) rounds: usize,
    /// Length of each timed measurement.
    pub(crate) seconds: Duration,
    /// The request sequence of measured pushes.
    pub(crate) style: PushStyle,
    /// Length of the large blob that is pulled.
    pub(crate) large: usize,
    /// Length of the small blobs.
    pub(crate) small: usize,
    /// Length of a blob that is read cold.
    pub(crate) cold: usize,
    /// The number of cold blobs.
    pub(crate) cold_blobs: usize,
    /// Different manifests that are pulled.
    pub(crate) manifests: usize,
    /// Length of the large blob that is pushed.
    pub(crate) pushed: usize,
    /// The number of small blobs that a round pushes.
    pub(crate) pushes: usize,
    /// Length of a layer of the image.
    pub(crate) layer: usize,
    /// Length of a blob pushed in the memory row.
    pub(crate) weighed: usize,
    /// Images of the restore row.
    pub(crate) restored: usize,
    /// Tags of the start row.
    pub(crate) tags: usize,
    /// Records of the records row.
    pub(crate) records: usize,
    /// Tags pushed among eight sites.
    pub(crate) announced: usize,
    /// Records that a new site syncs.
    pub(crate) taken: usize,
    /// The idle time of the eight sites.
    pub(crate) quiet: Duration,
    /// Sites of the mesh at rest.
    pub(crate) sites: usize,
    /// Its projects.
    pub(crate) projects: usize,
    /// Its idle time.
    pub(crate) rest: Duration,
    /// Build the node first.
    pub(crate) build: bool,
    /// Whether the results go into the docs.
    pub(crate) record: bool,
    /// The options that affect the figures, as they were given.
    pub(crate) options: String,
    /// The binary to measure, when not the usual one.
    pub(crate) portolan: Option<PathBuf>,
    /// Another build to compare it with.
    pub(crate) against: Option<PathBuf>,
    /// Directory of the run, when not the usual one.
    pub(crate) dir: Option<PathBuf>,
    /// Whether the run uses smaller sizes than those of the bars.
    pub(crate) quick: bool,
    /// The selection within the rows links, distant and deltas.
    pub(crate) links: links::Options,
    /// The selected rows. During a measurement, only the current one.
    pub(crate) rows: Vec<Row>,
    cases: Vec<String>,
    warms: bool,
}

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;

impl Plan {
    /// Reads the command line; `None` when help was asked for.
    pub(crate) fn from_args(mut args: impl Iterator<Item = String>) -> Result<Option<Self>, String> {
        let (mut rounds, mut seconds, mut records, mut rows) = (None, None, None, Vec::new());
        let (mut quick, mut record, mut warms, mut style) = (false, false, true, PushStyle::Streamed);
        let (mut options, mut cases, mut build) = (String::new(), Vec::new(), true);
        let (mut portolan, mut against, mut dir) = (None, None, None);
        let mut links = links::Options::default();
        while let Some(arg) = args.next() {
            let mut shown = format!(" {arg}");
            let mut value = || {
                let value = args.next().ok_or_else(|| format!("{arg} wants a value"))?;
                shown += &if value.contains(' ') { format!(" '{value}'") } else { format!(" {value}") };
                Ok::<_, String>(value)
            };
            match arg.as_str() {
                "--rounds" => rounds = Some(positive(&value()?)?),
                "--seconds" => seconds = Some(positive(&value()?)?),
                "--records" => records = Some(positive(&value()?)?),
                "--only" => {
                    for name in value()?.split(',') {
                        let row = ROWS.iter().find(|entry| entry.name == name).map(|entry| entry.row);
                        rows.push(row.ok_or_else(|| format!("no row is called {name}; see --help"))?);
                    }
                }
                "--part" => {
                    for name in value()?.split(',') {
                        rows.push(links.select(name)?);
                    }
                }
                "--case" => cases.push(value()?),
                "--logs" => links.logs = Some(value()?.into()),
                "--quick" => quick = true,
                "--monolithic" => style = PushStyle::Monolithic,
                "--record" => record = true,
                "--no-warm" => warms = false,
                "--no-build" => build = false,
                "--portolan" => portolan = Some(value()?.into()),
                "--against" => against = Some(value()?.into()),
                "--dir" => dir = Some(value()?.into()),
                "--help" | "-h" => return Ok(None),
                _ => return Err(format!("unknown argument {arg}; see --help")),
            }
            match arg.as_str() {
                "--only" | "--record" | "--no-build" | "--portolan" | "--dir" | "--logs" => {}
                "--against" => options += " --against FILE",
                _ => options += &shown,
            }
        }
        if record && quick {
            return Err("a quick run is too small to record".to_owned());
        }
        let scaled = |full: usize, quick_size: usize| if quick { quick_size } else { full };
        Ok(Some(Self {
            rounds: rounds.unwrap_or(scaled(5, 1)),
            seconds: Duration::from_secs(seconds.unwrap_or(scaled(2, 1)) as u64),
            style,
            large: scaled(512 * MIB, 32 * MIB),
            small: 64 * KIB,
            cold: scaled(4 * MIB, MIB),
            cold_blobs: scaled(256, 32),
            manifests: scaled(10_000, 200),
            pushed: scaled(1024 * MIB, 64 * MIB),
            pushes: scaled(1000, 64),
            layer: scaled(16 * MIB, MIB),
            weighed: scaled(256 * MIB, 4 * MIB),
            restored: scaled(1000, 50),
            tags: scaled(100_000, 1000),
            records: records.unwrap_or(scaled(1_000_000, 20_000)),
            announced: scaled(200, 10),
            taken: scaled(100_000, 2000),
            quiet: Duration::from_secs(scaled(120, 10) as u64),
            sites: scaled(50, 6),
            projects: scaled(20, 2),
            rest: Duration::from_secs(scaled(600, 10) as u64),
            build,
            record,
            options,
            cases,
            warms: warms && !quick,
            portolan,
            against,
            dir,
            quick,
            links,
            rows: if rows.is_empty() { ROWS.iter().map(|entry| entry.row).collect() } else { rows },
        }))
    }

    /// Fills the page cache, unless the run is quick or has `--no-warm`.
    pub(crate) fn warm(&self, ground: &Ground) -> io::Result<()> {
        if self.warms { machine::fill_page_cache(&ground.dir.with_file_name("page-cache")) } else { Ok(()) }
    }

    /// The servers of a stage: the usual ones, or the two builds that are compared.
    pub(crate) fn contestants<'a>(&self, usual: &'a [Contestant]) -> &'a [Contestant] {
        if self.against.is_some() { &[Contestant::Portolan, Contestant::OtherBuild] } else { usual }
    }

    /// Whether a row is to be measured.
    pub(crate) fn wants(&self, row: Row) -> bool {
        self.rows.contains(&row)
    }

    /// Whether `--case` admits the measurement of this name.
    pub(crate) fn wants_case(&self, name: &str) -> bool {
        self.cases.is_empty() || self.cases.iter().any(|text| name.contains(text))
    }

    /// Prints the next row to stderr, since a full run takes a while.
    pub(crate) fn announce(&self, row: Row) {
        eprintln!("{} (rounds: {})", row.name(), self.rounds);
    }

    /// Formats a length in bytes.
    pub(crate) fn size(bytes: usize) -> String {
        match bytes {
            big if big >= 1024 * MIB => format!("{} GiB", big / MIB / 1024),
            middle if middle >= MIB => format!("{} MiB", middle / MIB),
            small => format!("{} KiB", small / KIB),
        }
    }
}

fn positive(text: &str) -> Result<usize, String> {
    text.parse().ok().filter(|n| *n > 0).ok_or_else(|| format!("{text} is no positive number"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(line: &str) -> Result<Option<Plan>, String> {
        Plan::from_args(line.split_whitespace().map(str::to_owned))
    }

    #[test]
    fn rows_are_chosen_by_name_and_a_wrong_one_is_said() {
        let some = plan("--only small,cold --only start --rounds 3").unwrap().unwrap();
        assert!(some.wants(Row::Cold) && some.wants(Row::Start) && !some.wants(Row::Large));
        assert_eq!((some.rounds, some.options.as_str()), (3, " --rounds 3"));
        assert!(plan("--quick --record").is_err());
        assert!(ROWS.iter().all(|entry| plan("--quick").unwrap().unwrap().wants(entry.row)));
        assert!(plan("--only smal").is_err_and(|error| error.contains("smal;")));
        let part = plan("--part swarm,loss").unwrap().unwrap();
        assert!(part.wants(Row::Links) && !part.wants(Row::Mesh) && plan("--part swam").is_err());
        assert!(plan("--rounds 0").is_err() && plan("--rounds").is_err() && plan("-h").unwrap().is_none());
    }
}
