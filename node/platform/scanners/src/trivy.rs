//! Trivy as a child process. It reads an image or an SBOM from a private folder, and is told to use no network.

use std::fs;
use std::io::Read as _;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base::cost::Mutex;

use crate::database::METADATA;
use crate::folder::create_private;
use crate::gaps::LoggedFacts;
use crate::layout::LAYOUT;
use crate::sbom::ImageExtras;
use crate::{
    DatabaseKind, ImageLayout, ProcessBounds, ScanReport, ScannerFolder, TrivyDatabase, TrivyError, WorkFolder,
    process, sbom,
};

/// The largest SBOM or report, in bytes.
pub const MAX_DOCUMENT: u64 = 64 << 20;

/// The oldest Trivy that is used. Earlier SBOMs lack Red Hat's content sets, so matching them would lose findings.
const LEAST_VERSION: (u32, u32) = (0, 68);

/// The most lines of one process that go into the log of a scan.
const LOG_LINES: usize = 25;

/// Without these, Trivy downloads databases, asks Maven Central, looks for updates and reports its use.
const OFFLINE: [&str; 5] =
    ["--offline-scan", "--skip-db-update", "--skip-java-db-update", "--skip-version-check", "--disable-telemetry"];

const CACHE: &str = "cache";
const OUTPUT: &str = "output.json";

/// Trivy fails at the first Java archive unless it has an index. With this empty one it still knows the archives that name
/// themselves. It is an SQLite file with pages of 512 bytes and the tables `artifacts(id, group_id, artifact_id)` and
/// `indices(artifact_id, version, sha1, archive_type)`.
const EMPTY_JAVA_INDEX: &[u8] = include_bytes!("empty-java-index.db");

/// An SBOM without packages, to try a database on.
const EMPTY_SBOM: &str = r#"{"bomFormat":"CycloneDX","specVersion":"1.5","version":1,"components":[]}"#;

/// An installed Trivy.
#[derive(Clone, Debug)]
pub struct Trivy {
    /// Its version, as it names it.
    pub version: String,
    program: PathBuf,
    folder: ScannerFolder,
}

/// The bounds of one use of Trivy, and where its messages go.
#[derive(Clone, Copy)]
pub struct TrivyRun<'a> {
    /// The bounds of each process.
    pub bounds: ProcessBounds,
    /// Takes a line.
    pub log: &'a (dyn Fn(&str) + Send + Sync),
}

/// The outcome of a match.
#[derive(Debug)]
pub struct TrivyResult {
    /// The findings and gaps.
    pub report: ScanReport,
    /// Trivy's own report.
    pub original: Vec<u8>,
}

/// Returns true for a release before [`LEAST_VERSION`]. A build from source has no number.
fn is_too_old(version: &str) -> bool {
    let mut numbers = version.trim_start_matches('v').split('.').map(|number| number.parse().ok());
    numbers.next().flatten().zip(numbers.next().flatten()).is_some_and(|release: (u32, u32)| release < LEAST_VERSION)
}

/// The file of a program that is named by a path, or by a name on `PATH`.
fn locate(name: &str) -> Option<PathBuf> {
    if name.contains('/') {
        return std::path::absolute(name).ok().filter(|path| path.is_file());
    }
    let folders = std::env::var_os("PATH")?;
    let mut candidates = std::env::split_paths(&folders).map(|folder| folder.join(name));
    candidates.find(|path| path.is_absolute() && path.is_file())
}

/// Puts a database where Trivy looks for it.
fn offer(work: &Path, kind: DatabaseKind, database: &Path) -> std::io::Result<()> {
    create_private(&work.join(CACHE))?;
    symlink(database, work.join(CACHE).join(kind.folder()))
}

impl Trivy {
    /// Finds the program and asks for its version. `None`: it is not installed.
    ///
    /// # Errors
    /// [`TrivyError`]: it does not work, or is too old.
    pub async fn find(name: &str, folder: &ScannerFolder) -> Result<Option<Self>, TrivyError> {
        let Some(program) = locate(name) else { return Ok(None) };
        // Requests wait for the answer, so it must not starve on a busy machine.
        let bounds = ProcessBounds { time: Duration::from_secs(120), memory: 1 << 30, disk: 1 << 20, niceness: 0 };
        let printed = process::run(&program, &["--version"], &folder.work().await?, bounds, &|_| {}).await?;
        let version = printed.iter().find_map(|line| line.strip_prefix("Version: "));
        let version = version.ok_or_else(|| TrivyError::Failed("`--version` names no version".into()))?;
        let version: String = version.chars().take(64).collect();
        if is_too_old(&version) {
            let (major, minor) = LEAST_VERSION;
            let why = format!("version {version} is too old: install {major}.{minor} or newer");
            return Err(TrivyError::Start(std::io::Error::other(why)));
        }
        Ok(Some(Self { version, program, folder: folder.clone() }))
    }

    /// Runs a command. Returns the document that it wrote, and the facts in its log.
    async fn produce(
        &self,
        command: &[&str],
        work: &WorkFolder,
        run: TrivyRun<'_>,
    ) -> Result<(Vec<u8>, LoggedFacts), TrivyError> {
        // Trivy's own limit is five minutes. This one ends it if the node was killed.
        let time = format!("{}s", run.bounds.time.as_secs().saturating_add(5));
        let usual = ["--cache-dir", CACHE, "--no-progress", "--timeout", &time, "--output", OUTPUT];
        let received = Mutex::new((LoggedFacts::default(), 0));
        let log = |line: &str| {
            let mut received = received.lock();
            received.0.record(line);
            if !line.contains(" DEBUG ") && received.1 < LOG_LINES {
                received.1 += 1;
                (run.log)(line);
            }
        };
        process::run(&self.program, &[command, &OFFLINE, &usual].concat(), work, run.bounds, &log).await?;
        let logged = std::mem::take(&mut received.lock().0);
        let path = work.path.join(OUTPUT);
        let read = move || {
            let mut document = Vec::new();
            fs::File::open(&path)?.take(MAX_DOCUMENT + 1).read_to_end(&mut document)?;
            fs::remove_file(path)?;
            if document.len() as u64 > MAX_DOCUMENT { Err(TrivyError::TooLarge) } else { Ok(document) }
        };
        Ok((self.folder.blocking(read).await?, logged))
    }

    /// Lists the packages of an image in CycloneDX, under the name `image`. With a database it also returns the findings of
    /// `trivy image`; only then is the SBOM fit for [`Self::match_sbom`].
    pub async fn scan_image(
        &self,
        (layout, image): (ImageLayout, String),
        database: Option<&TrivyDatabase>,
        java_index: Option<&TrivyDatabase>,
        run: TrivyRun<'_>,
    ) -> Result<(Vec<u8>, Option<TrivyResult>), TrivyError> {
        let (work, lacks_index) = (layout.0.path.clone(), java_index.is_none());
        let [advisories, java_index] = [database, java_index].map(|it| it.map(|it| it.path.clone()));
        let prepare = move || {
            let (kind, empty) = (DatabaseKind::JavaIndex, work.join("empty-index"));
            create_private(&empty)?;
            fs::write(empty.join(kind.file()), EMPTY_JAVA_INDEX)?;
            fs::write(empty.join(METADATA), r#"{"Version":1}"#)?;
            advisories.map(|path| offer(&work, DatabaseKind::Vulnerabilities, &path)).transpose()?;
            Ok(offer(&work, kind, &java_index.unwrap_or(empty))?)
        };
        self.folder.blocking(prepare).await?;
        // The second command finds the layers analysed in the cache.
        let read = ["image", "--input", LAYOUT, "--parallel", "2", "--cache-backend", "fs"];
        // Only the debug log names the Java archives that were skipped. One that an index does not know is the image's own.
        let debug: &[&str] = if lacks_index { &["--debug"] } else { &[] };
        let list = [&read[..], &["--format", "cyclonedx"], debug].concat();
        let (sbom, LoggedFacts { archives, .. }) = self.produce(&list, &layout.0, run).await?;
        let mut matched = None;
        if let Some(database) = database {
            let find = [&read[..], &["--scanners", "vuln", "--format", "json", "--list-all-pkgs"]].concat();
            matched = Some((self.produce(&find, &layout.0, run).await?, database.made));
        }
        let version = self.version.clone();
        let most = run.bounds.disk;
        let complete = move || {
            let has_os_release = || layout.may_have_os_release(most);
            let Some(((report, logged), made)) = matched else {
                return Ok((sbom::complete(&sbom, &image, &ImageExtras::default(), archives, has_os_release)?.0, None));
            };
            let (extras, original) = sbom::take_extras(&report, &image, &logged)?;
            let (sbom, omitted) = sbom::complete(&sbom, &image, &extras, archives, has_os_release)?;
            let report = ScanReport::from_trivy(&original, (&version, made), &logged, omitted)?;
            Ok((sbom, Some(TrivyResult { report, original })))
        };
        self.folder.blocking(complete).await
    }

    /// Matches an SBOM against a database.
    pub async fn match_sbom(
        &self,
        sbom: Vec<u8>,
        database: &TrivyDatabase,
        run: TrivyRun<'_>,
    ) -> Result<TrivyResult, TrivyError> {
        let work = self.folder.work().await?;
        let (path, advisories) = (work.path.clone(), database.path.clone());
        let prepare = move || {
            let (sbom, omitted) = sbom::for_matching(sbom)?;
            fs::write(path.join("sbom.json"), sbom)?;
            offer(&path, DatabaseKind::Vulnerabilities, &advisories)?;
            Ok(omitted)
        };
        let omitted = self.folder.blocking(prepare).await?;
        let command = ["sbom", "sbom.json", "--scanners", "vuln", "--format", "json", "--list-all-pkgs=false"];
        let (original, logged) = self.produce(&command, &work, run).await?;
        let (version, made) = (self.version.clone(), database.made);
        let read = move || {
            let report = ScanReport::from_trivy(&original, (&version, made), &logged, omitted)?;
            Ok(TrivyResult { report, original })
        };
        self.folder.blocking(read).await
    }

    /// Checks that this Trivy can open a database.
    pub async fn try_database(&self, database: &TrivyDatabase, bounds: ProcessBounds) -> Result<(), TrivyError> {
        self.match_sbom(EMPTY_SBOM.into(), database, TrivyRun { bounds, log: &|_| {} }).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_before_the_least_version_are_refused() {
        for (version, is_old) in
            [("0.67.2", true), ("v0.9.0", true), ("0.68.0", false), ("1.0.0", false), ("dev", false)]
        {
            assert_eq!(is_too_old(version), is_old, "{version}");
        }
    }
}
