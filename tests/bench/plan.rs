//! The benchmark's command line, parsed once into a [`Plan`].

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use crate::bucket;
use crate::client::PushStyle;
use crate::footprint::AT_ONCE;
use crate::links;
use crate::machine;
use crate::push::LAYERS;
use crate::server::{Contestant, Ground};

/// The text of `--help`.
pub(crate) const USAGE: &str = "\
Measures Portolan side by side with nginx, docker-registry and zot, in turns, and prints markdown.

Usage: cargo bench-node [OPTIONS]

  --rounds N         rounds of each measurement [5, with --quick 1]
  --seconds N        length of each timed pull measurement [4, with --quick 1]
  --only ROW[,ROW]   only these rows; may be repeated
  --part PART[,PART] only these parts of the rows links and deltas, which it selects; may be repeated
  --case TEXT        only those cases of these rows whose name contains this; may be repeated
  --logs DIR         keep the logs of the nodes of these rows there
  --records N        records of the row of that name [1000000, with --quick 20000]
  --quick            small sizes: shows that everything runs, not how fast it is
  --monolithic       push by POST and PUT in place of POST, PATCH and PUT
  --dir DIR          where the servers' directories go: a real disk, about 40 GiB of it free [target/bench]
  --portolan FILE    the binary to measure [target/release/portolan]
  --against FILE     compare with another build, in place of the peers, in the pull and push rows;
                     in the row links, the build whose CPU time is the bar [PORTOLAN_PREVIOUS]
  --no-build         don't build it first

Rows: ";

/// A row that can be selected by name.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Row {
    /// Large blob, one connection.
    Large1,
    /// Large blob, 16 connections.
    Large16,
    /// Large blob, 64 connections.
    Large64,
    /// The three of them over TLS, by HTTP/1.1 and HTTP/2.
    Tls,
    /// Small blob, 64 connections.
    Small,
    /// The same beside readers of cold blobs.
    Cold,
    /// The same beside a scrub, a garbage collection and a joining site.
    Upkeep,
    /// Manifest by tag.
    Manifest,
    /// One very large blob pushed.
    PushLarge,
    /// Many small blobs pushed.
    PushSmall,
    /// A whole image, both ways.
    Image,
    /// The same by docker and containerd.
    Engines,
    /// Anonymous memory.
    Memory,
    /// Start to ready with many tags, and the binary's size.
    Start,
    /// The metadata engine's cost per record.
    Records,
    /// The cost of authentication.
    Rights,
    /// The cost of a gate for a pull.
    Gate,
    /// Lists of a large installation.
    Listings,
    /// A node with three years of history, and pushes while it is cut.
    History,
    /// Pulls and probes beside anonymous clients that request the costliest lists.
    Surveys,
    /// Eight sites.
    Mesh,
    /// A new site that joins one with many records.
    Newcomer,
    /// An idle site among many.
    Rest,
    /// The disk of a site that pulls nothing, after many pushes.
    Growth,
    /// Pushes into a bucket, and cold pulls from it.
    Bucket,
    /// Memory for large pushes into a bucket.
    BucketMemory,
    /// The delete requests of a large collection.
    BucketGc,
    /// Warm pulls at a follower.
    Follower,
    /// Pushes and pulls after the leader is killed.
    Failover,
    /// Pulls through a cache, compared with direct pulls from the upstream.
    Proxy,
    /// Images over thin, lossy and shared links.
    Links,
    /// Upgrades as deltas.
    Deltas,
}

impl Row {
    /// Every row, in the order in which they are measured.
    pub(crate) const ALL: [Self; 32] = [
        Self::Large1,
        Self::Large16,
        Self::Large64,
        Self::Tls,
        Self::Small,
        Self::Cold,
        Self::Upkeep,
        Self::Manifest,
        Self::PushLarge,
        Self::PushSmall,
        Self::Image,
        Self::Engines,
        Self::Memory,
        Self::Start,
        Self::Records,
        Self::Rights,
        Self::Gate,
        Self::Listings,
        Self::History,
        Self::Surveys,
        Self::Mesh,
        Self::Newcomer,
        Self::Rest,
        Self::Growth,
        Self::Bucket,
        Self::BucketMemory,
        Self::BucketGc,
        Self::Follower,
        Self::Failover,
        Self::Proxy,
        Self::Links,
        Self::Deltas,
    ];

    /// The name on the command line.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Large1 => "large-1",
            Self::Large16 => "large-16",
            Self::Large64 => "large-64",
            Self::Tls => "tls",
            Self::Small => "small",
            Self::Cold => "cold",
            Self::Upkeep => "upkeep",
            Self::Manifest => "manifest",
            Self::PushLarge => "push-large",
            Self::PushSmall => "push-small",
            Self::Image => "image",
            Self::Engines => "engines",
            Self::Memory => "memory",
            Self::Start => "start",
            Self::Records => "records",
            Self::Rights => "rights",
            Self::Gate => "gate",
            Self::Listings => "listings",
            Self::History => "history",
            Self::Surveys => "surveys",
            Self::Mesh => "mesh",
            Self::Newcomer => "newcomer",
            Self::Rest => "rest",
            Self::Growth => "growth",
            Self::Bucket => "bucket",
            Self::BucketMemory => "bucket-memory",
            Self::BucketGc => "bucket-gc",
            Self::Follower => "follower",
            Self::Failover => "failover",
            Self::Proxy => "proxy",
            Self::Links => "links",
            Self::Deltas => "deltas",
        }
    }
}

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
    /// The binary to measure, when not the usual one.
    pub(crate) portolan: Option<PathBuf>,
    /// Another build to compare it with.
    pub(crate) against: Option<PathBuf>,
    /// Directory of the run, when not the usual one.
    pub(crate) dir: Option<PathBuf>,
    /// Whether the run uses smaller sizes than those of the bars.
    pub(crate) quick: bool,
    /// The selection within the rows links and deltas.
    pub(crate) links: links::Options,
    rows: Vec<Row>,
}

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;

impl Plan {
    /// Reads the command line; `None` when help was asked for.
    pub(crate) fn from_args(mut args: impl Iterator<Item = String>) -> Result<Option<Self>, String> {
        let (mut rounds, mut seconds, mut records, mut rows) = (None, None, None, Vec::new());
        let (mut quick, mut build, mut style) = (false, true, PushStyle::Streamed);
        let (mut portolan, mut against, mut dir) = (None, None, None);
        let mut links = links::Options::default();
        while let Some(arg) = args.next() {
            let mut value = || args.next().ok_or_else(|| format!("{arg} wants a value"));
            match arg.as_str() {
                "--rounds" => rounds = Some(positive(&value()?)?),
                "--seconds" => seconds = Some(positive(&value()?)?),
                "--records" => records = Some(positive(&value()?)?),
                "--only" => {
                    for name in value()?.split(',') {
                        let row = Row::ALL.into_iter().find(|row| row.name() == name);
                        rows.push(row.ok_or_else(|| format!("no row is called {name}; there are {}", names()))?);
                    }
                }
                "--part" => {
                    for name in value()?.split(',') {
                        rows.push(links.select(name)?);
                    }
                }
                "--case" => links.cases.push(value()?),
                "--logs" => links.logs = Some(value()?.into()),
                "--quick" => quick = true,
                "--monolithic" => style = PushStyle::Monolithic,
                "--no-build" => build = false,
                "--portolan" => portolan = Some(value()?.into()),
                "--against" => against = Some(value()?.into()),
                "--dir" => dir = Some(value()?.into()),
                "--help" | "-h" => return Ok(None),
                _ => return Err(format!("unknown argument {arg}; see --help")),
            }
        }
        let scaled = |full: usize, quick_size: usize| if quick { quick_size } else { full };
        Ok(Some(Self {
            rounds: rounds.unwrap_or(scaled(5, 1)),
            seconds: Duration::from_secs(seconds.unwrap_or(scaled(4, 1)) as u64),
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
            tags: scaled(100_000, 1000),
            records: records.unwrap_or(scaled(1_000_000, 20_000)),
            announced: scaled(200, 10),
            taken: scaled(100_000, 2000),
            quiet: Duration::from_secs(scaled(120, 10) as u64),
            sites: scaled(50, 6),
            projects: scaled(20, 2),
            rest: Duration::from_secs(scaled(600, 10) as u64),
            build,
            portolan,
            against,
            dir,
            quick,
            links,
            rows: if rows.is_empty() { Row::ALL.to_vec() } else { rows },
        }))
    }

    /// Returns the run's peak disk usage in bytes, plus a tenth. The peak is the four servers of the pull stage, all
    /// rounds of the push stage, one server's pushes of the memory row, or the records.
    pub(crate) fn disk(&self) -> u64 {
        if self.rows.iter().all(|row| matches!(row, Row::Links | Row::Deltas)) {
            return links::DISK * if self.wants(Row::Deltas) { 4 } else { 1 };
        }
        let pull = 4 * (self.large + self.cold * self.cold_blobs);
        let push = self.rounds * 5 * (self.pushed + self.small * self.pushes + 2 * LAYERS * self.layer);
        let in_bucket = if self.wants(Row::BucketMemory) { 2 * bucket::CLIENTS * self.pushed } else { 0 };
        let memory = (AT_ONCE * self.weighed).max(in_bucket);
        // Twice what the bar allows.
        let records = self.records * 2 * 1024;
        let records =
            if self.wants(Row::History) && !self.quick { records.max(crate::history::DISK as usize) } else { records };
        (pull.max(push).max(memory).max(records) / 10 * 11) as u64
    }

    /// Fills the page cache, except in a quick run, which is too short for it to matter.
    pub(crate) fn warm(&self, ground: &Ground) -> io::Result<()> {
        if self.quick {
            return Ok(());
        }
        eprintln!("filling the page cache");
        machine::fill_page_cache(&ground.dir)
    }

    /// The servers of a stage: the usual ones, or the two builds that are compared.
    pub(crate) fn contestants<'a>(&self, usual: &'a [Contestant]) -> &'a [Contestant] {
        if self.against.is_some() { &[Contestant::Portolan, Contestant::OtherBuild] } else { usual }
    }

    /// Whether a row is to be measured.
    pub(crate) fn wants(&self, row: Row) -> bool {
        self.rows.contains(&row)
    }

    /// Whether any of these is.
    pub(crate) fn wants_any(&self, rows: &[Row]) -> bool {
        rows.iter().any(|row| self.wants(*row))
    }

    /// Prints the next row to stderr, since a full run takes a while.
    pub(crate) fn announce(&self, row: Row) {
        eprintln!("{} ({} rounds)", row.name(), self.rounds);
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

/// The names of all rows.
pub(crate) fn names() -> String {
    Row::ALL.map(Row::name).join(", ")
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
        assert!(some.wants(Row::Cold) && some.wants(Row::Start) && !some.wants(Row::Large1));
        assert_eq!(some.rounds, 3);
        assert!(Row::ALL.into_iter().all(|row| plan("--quick").unwrap().unwrap().wants(row)));
        assert!(plan("--only smal").is_err_and(|error| error.contains("smal;")));
        let part = plan("--part swarm,loss").unwrap().unwrap();
        assert!(part.wants(Row::Links) && !part.wants(Row::Mesh) && plan("--part swam").is_err());
        assert!(plan("--rounds 0").is_err() && plan("--rounds").is_err() && plan("-h").unwrap().is_none());
    }
}
