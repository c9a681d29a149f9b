//! `portolan bundle`: files that carry records and images to sites without a connection.

use std::fs::File;
use std::io::{self, IsTerminal, Read, Write};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

use api_types::bundle::{BundleCounts, BundleReport};
use bundles::{BundleCheck, BundleRefusal};
use bytes::Bytes;
use clap::{ArgGroup, Args, Subcommand};
use serde_json::json;
use tokio::sync::mpsc;

use super::Session;
use super::backup::replace_file;
use super::connection::{Connection, LONG, decode, unreadable};
use super::exit::Exit;
use super::failure::{Code, Failure};
use super::format::{bytes, count};
use super::plain::line;
use super::transport::API;

/// Bytes that are read from a file at once.
const PIECE: u64 = 512 << 10;

/// Time between two lines of progress.
const PROGRESS_EVERY: Duration = Duration::from_secs(2);

#[derive(Debug, Subcommand)]
pub(super) enum Bundle {
    /// Write a signed bundle. It is not encrypted. Exits with 7 if something was left out.
    Export(Export),
    /// Verify a bundle, then store its records and images. Exits with 7 if something was left out.
    Import {
        /// The bundle, or - for stdin.
        file: PathBuf,
        /// Only verify it, and count what is new to this site.
        #[arg(long)]
        dry_run: bool,
    },
    /// Check a bundle's signature and digests, and show what it holds. Needs no node.
    Show {
        /// The bundle, or - for stdin.
        file: PathBuf,
    },
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("content").required(true).multiple(true)))]
pub(super) struct Export {
    /// The file to write, or - for stdout. An existing file is replaced once the new one is complete.
    #[arg(required_unless_present = "dry_run")]
    file: Option<PathBuf>,
    /// The receiver. It gets the records it lacks and, without --policy or --images, the images that policies want there.
    #[arg(long, visible_alias = "for", value_name = "SITE", group = "content")]
    since: Option<String>,
    /// Take the images that this replication policy selects. Can be repeated.
    #[arg(long, value_name = "NAME", group = "content")]
    policy: Vec<String>,
    /// Take these images: PROJECT/REPOSITORY, with :TAG or @DIGEST or for all its images. * and ** are wildcards.
    #[arg(long, visible_alias = "image", value_name = "IMAGE", num_args = 1.., value_delimiter = ',', group = "content")]
    images: Vec<String>,
    /// Assume that the receiver has nothing, for example after a bundle was lost.
    #[arg(long, requires = "since")]
    full: bool,
    /// Only show what the bundle would hold, and its size.
    #[arg(long)]
    dry_run: bool,
}

impl Bundle {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        if session.global.site.is_some() {
            let failure = Failure::new(Code::Usage, "bundles can't pass through another site: --site can't be used");
            return Err(failure.next("--since SITE to name the receiver, or --server with the address of that site"));
        }
        match self {
            Self::Export(export) => export.run(session),
            Self::Import { file, dry_run } => import(session, file, *dry_run),
            Self::Show { file } => show(session, file),
        }
    }
}

impl Export {
    fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let node = session.connection()?;
        let request = json!({ "site": self.since, "policies": self.policy, "images": self.images, "full": self.full });
        let Some(file) = self.file.as_deref().filter(|_| !self.dry_run) else {
            let report = node.send_for(&format!("{API}/mesh/bundles/plan"), &request, LONG)?;
            return tell(session, &report, "Nothing was written.\n");
        };
        let stream = open_stream(file)?;
        if stream.is_none() && file.exists() {
            session.terminal.confirm(&format!("Replace {}?", file.display()), session.global.yes)?;
        }
        let failed = |error| unwritable(file, &error);
        let mut write = |out: &mut dyn Write| download(session, &node, request.to_string().into(), (out, file));
        let written = match &stream {
            Some(stream) => write(&mut &*stream),
            None => replace_file(&std::fs::canonicalize(file).unwrap_or_else(|_| file.into()), failed, write),
        }?;
        let report = node.send_for(&format!("{API}/mesh/bundles/written"), &json!({ "id": written.id }), LONG)?;
        let last = "It is signed, but not encrypted.\n";
        if stream.is_none() {
            return tell(session, &report, last);
        }
        (summary(&report) + last).lines().for_each(|text| session.terminal.progress(text));
        Ok(warn(session, &report))
    }
}

fn unwritable(file: &Path, error: &io::Error) -> Failure {
    let failure = Failure::new(Code::Output, format!("{}: {error}", file.display()));
    if error.kind() == io::ErrorKind::FileTooLarge {
        return failure.next("a medium with exFAT or ext4 (FAT32 ends at 4 GiB), or - as the file and `| split -b 3G`");
    }
    failure
}

/// Opens stdout, a pipe or a device for writing; `None` for a regular file, which is replaced instead.
fn open_stream(file: &Path) -> Result<Option<File>, Failure> {
    let opened = if file == Path::new("-") || file == Path::new("/dev/stdout") {
        io::stdout().as_fd().try_clone_to_owned().map(File::from)
    } else if std::fs::metadata(file).is_ok_and(|found| !found.is_file()) {
        File::options().write(true).open(file)
    } else {
        return Ok(None);
    };
    let stream = opened.map_err(|error| unwritable(file, &error))?;
    if stream.is_terminal() {
        return Err(Failure::new(Code::Usage, "a bundle is not written to a terminal").next("a file name, or a pipe"));
    }
    Ok(Some(stream))
}

/// Writes the export to `out`, and verifies it on the way.
fn download(
    session: &mut Session<'_>,
    node: &Connection,
    request: Bytes,
    (out, file): (&mut dyn Write, &Path),
) -> Result<BundleReport, Failure> {
    let ((sender, body), (answer, mut pieces)) = (mpsc::channel(1), mpsc::channel::<Bytes>(2));
    drop(sender.try_send(request));
    drop(sender);
    let (mut check, mut progress) = (BundleCheck::default(), Progress::new(session));
    let damaged = |why: BundleRefusal| {
        Failure::new(Code::Refused, format!("the node sent a faulty bundle: {why}")).next("portolan scrub")
    };
    let write = async {
        while let Some(piece) = pieces.recv().await {
            out.write_all(&piece).map_err(|error| unwritable(file, &error))?;
            progress.add(piece.len(), check.length());
            check.feed(piece).map_err(damaged)?;
        }
        out.flush().map_err(|error| unwritable(file, &error))
    };
    let path = format!("{API}/mesh/bundles/export");
    node.run(async { tokio::try_join!(node.stream(&path, "application/json", body, Some(answer)), write) })?;
    check.finish().map_err(damaged)
}

fn import(session: &mut Session<'_>, file: &Path, is_dry_run: bool) -> Result<Exit, Failure> {
    let ((mut input, length), node) = (open_input(file)?, session.connection()?);
    let ((sender, body), mut progress) = (mpsc::channel(2), Progress::new(session));
    let read = async move {
        while let Some(piece) = next_piece(&mut input, file)? {
            progress.add(piece.len(), length);
            if sender.send(piece).await.is_err() {
                break;
            }
        }
        Ok(())
    };
    let path = format!("{API}/mesh/bundles/import?dry_run={is_dry_run}");
    let (answer, ()) =
        node.run(async { tokio::try_join!(node.stream(&path, "application/x-tar", body, None), read) })?;
    let report: BundleReport = decode(&answer)?;
    let new = counts(&report.new.unwrap_or_default());
    let last = if is_dry_run {
        format!("It is valid. New here: {new}. Nothing was imported.\n")
    } else {
        format!("Imported {new}.\n")
    };
    tell(session, &report, &last)
}

fn show(session: &mut Session<'_>, file: &Path) -> Result<Exit, Failure> {
    let ((mut input, length), mut check) = (open_input(file)?, BundleCheck::default());
    let refused = |why: BundleRefusal| Failure::new(Code::Unreadable, format!("{}: {why}", file.display()));
    let mut progress = Progress::new(session);
    while let Some(piece) = next_piece(&mut input, file)? {
        progress.add(piece.len(), length);
        check.feed(piece).map_err(refused)?;
    }
    let last = "It is intact. `portolan bundle import --dry-run` also checks that its exporter belongs to the mesh.\n";
    tell(session, &check.finish().map_err(refused)?, last)
}

/// A file with its length, or stdin.
fn open_input(file: &Path) -> Result<(Box<dyn Read>, Option<u64>), Failure> {
    if file == Path::new("-") {
        return Ok((Box::new(io::stdin()), None));
    }
    let opened = File::open(file).map_err(|error| unreadable(file, &error))?;
    let length = opened.metadata().ok().filter(std::fs::Metadata::is_file).map(|found| found.len());
    Ok((Box::new(opened), length))
}

fn next_piece(input: &mut dyn Read, file: &Path) -> Result<Option<Bytes>, Failure> {
    let mut piece = Vec::with_capacity(PIECE as usize);
    input.take(PIECE).read_to_end(&mut piece).map_err(|error| unreadable(file, &error))?;
    Ok((!piece.is_empty()).then(|| piece.into()))
}

/// Periodically reports the number of bytes transferred.
struct Progress<'a, 'b> {
    session: &'a mut Session<'b>,
    done: u64,
    told: Duration,
}

impl<'a, 'b> Progress<'a, 'b> {
    fn new(session: &'a mut Session<'b>) -> Self {
        Self { told: session.host.clock.monotonic(), session, done: 0 }
    }

    fn add(&mut self, more: usize, length: Option<u64>) {
        self.done += more as u64;
        let now = self.session.host.clock.monotonic();
        if now >= self.told + PROGRESS_EVERY {
            self.told = now;
            let of = length.map_or_else(|| "so far".into(), |length| format!("of {}", bytes(length)));
            self.session.terminal.progress(&format!("{} {of}", bytes(self.done)));
        }
    }
}

fn counts(BundleCounts { records, manifests, blobs }: &BundleCounts) -> String {
    let (records, manifests) = (count(*records, "record", "records"), count(*manifests, "manifest", "manifests"));
    format!("{records}, {manifests} and {}", count(*blobs, "blob", "blobs"))
}

/// The clause that follows a number of bytes, if deltas have made it smaller.
pub(super) fn saved_by_deltas(saved: u64) -> String {
    if saved == 0 { String::new() } else { format!("; deltas saved {}", bytes(saved)) }
}

fn summary(report: &BundleReport) -> String {
    let notes: String = report.notes.iter().map(|note| format!("Note: {}.\n", line(note))).collect();
    format!(
        "Bundle {} from {} for {}: {} in {} ({}){}.\n{notes}",
        report.sequence,
        line(&report.exporter),
        line(report.receiver.as_deref().unwrap_or("any site")),
        count(report.images, "image", "images"),
        bytes(report.bytes),
        counts(&report.contents),
        saved_by_deltas(report.saved_by_deltas),
    )
}

fn tell(session: &mut Session<'_>, report: &BundleReport, last: &str) -> Result<Exit, Failure> {
    session.terminal.answer(&(summary(report) + last), report)?;
    Ok(warn(session, report))
}

fn warn(session: &mut Session<'_>, report: &BundleReport) -> Exit {
    report.problems.iter().for_each(|problem| session.terminal.warn(problem));
    if report.problems.is_empty() { Exit::Ok } else { Exit::Degraded }
}
