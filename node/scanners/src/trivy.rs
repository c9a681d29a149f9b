//! Trivy as a child process. It reads an image or an SBOM from a private folder, and is told to use no network.

use std::collections::BTreeSet;
use std::fs;
use std::io::Read as _;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::database::METADATA;
use crate::folder::create_private;
use crate::layout::LAYOUT;
use crate::{
    DatabaseKind, ImageLayout, ProcessBounds, ScanReport, ScannerFolder, TrivyDatabase, TrivyError, WorkFolder,
    process, sbom,
};

/// The largest SBOM or report, in bytes.
pub const MAX_DOCUMENT: u64 = 64 << 20;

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
    /// [`TrivyError`]: it does not work.
    pub async fn find(name: &str, folder: &ScannerFolder) -> Result<Option<Self>, TrivyError> {
        let Some(program) = locate(name) else { return Ok(None) };
        let bounds = ProcessBounds { time: Duration::from_secs(120), memory: 1 << 30, disk: 1 << 20 };
        let printed = process::run(&program, &["--version"], &folder.work().await?, bounds, &|_| {}).await?;
        let version = printed.iter().find_map(|line| line.strip_prefix("Version: "));
        let version = version.ok_or_else(|| TrivyError::Failed("`--version` names no version".into()))?;
        Ok(Some(Self { version: version.chars().take(64).collect(), program, folder: folder.clone() }))
    }

    /// Runs a command and returns the document that it wrote.
    async fn produce(&self, command: &[&str], work: &WorkFolder, run: TrivyRun<'_>) -> Result<Vec<u8>, TrivyError> {
        // Trivy's own limit is five minutes. This one ends it if the node was killed.
        let time = format!("{}s", run.bounds.time.as_secs().saturating_add(5));
        let usual = [
            "--cache-dir",
            CACHE,
            "--cache-backend",
            "memory",
            "--no-progress",
            "--timeout",
            &time,
            "--output",
            OUTPUT,
        ];
        process::run(&self.program, &[command, &OFFLINE, &usual].concat(), work, run.bounds, run.log).await?;
        let path = work.path.join(OUTPUT);
        let read = move || {
            let mut document = Vec::new();
            fs::File::open(&path)?.take(MAX_DOCUMENT + 1).read_to_end(&mut document)?;
            fs::remove_file(path)?;
            if document.len() as u64 > MAX_DOCUMENT { Err(TrivyError::TooLarge) } else { Ok(document) }
        };
        self.folder.blocking(read).await
    }

    /// Lists the packages of an image in CycloneDX, under the name `image`. No vulnerability database is needed.
    ///
    /// # Errors
    /// [`TrivyError`].
    pub async fn extract(
        &self,
        layout: ImageLayout,
        image: String,
        java_index: Option<&TrivyDatabase>,
        run: TrivyRun<'_>,
    ) -> Result<Vec<u8>, TrivyError> {
        let (work, java_index) = (layout.0.path.clone(), java_index.map(|index| index.path.clone()));
        let prepare = move || {
            let (kind, empty) = (DatabaseKind::JavaIndex, work.join("empty-index"));
            create_private(&empty)?;
            fs::write(empty.join(kind.file()), EMPTY_JAVA_INDEX)?;
            fs::write(empty.join(METADATA), r#"{"Version":1}"#)?;
            Ok(offer(&work, kind, &java_index.unwrap_or(empty))?)
        };
        self.folder.blocking(prepare).await?;
        let read = ["image", "--input", LAYOUT, "--parallel", "2"];
        let sbom = self.produce(&[&read[..], &["--format", "cyclonedx"]].concat(), &layout.0, run).await?;
        let mut listing = None;
        if sbom::may_have_third_parties(&sbom) {
            // Only this form says where packages are from, and only this scanner writes it without a database.
            let list = ["--format", "json", "--list-all-pkgs", "--pkg-types", "os", "--scanners", "license", "--quiet"];
            listing = Some(self.produce(&[&read[..], &list].concat(), &layout.0, run).await?);
        }
        let complete = move || {
            let third_parties = listing.map_or_else(|| Ok(BTreeSet::new()), |listing| sbom::third_parties(&listing))?;
            Ok(sbom::complete(&sbom, &image, &third_parties)?)
        };
        self.folder.blocking(complete).await
    }

    /// Matches an SBOM against a database. Returns the findings, and Trivy's own report.
    ///
    /// # Errors
    /// [`TrivyError`].
    pub async fn match_sbom(
        &self,
        sbom: Vec<u8>,
        database: &TrivyDatabase,
        run: TrivyRun<'_>,
    ) -> Result<(ScanReport, Vec<u8>), TrivyError> {
        let work = self.folder.work().await?;
        let (path, advisories) = (work.path.clone(), database.path.clone());
        let prepare = move || {
            fs::write(path.join("sbom.json"), sbom::for_matching(sbom)?)?;
            Ok(offer(&path, DatabaseKind::Vulnerabilities, &advisories)?)
        };
        self.folder.blocking(prepare).await?;
        let command = ["sbom", "sbom.json", "--scanners", "vuln", "--format", "json", "--list-all-pkgs=false"];
        let own = self.produce(&command, &work, run).await?;
        let (version, made) = (self.version.clone(), database.made);
        self.folder.blocking(move || Ok((ScanReport::from_trivy(&own, &version, made)?, own))).await
    }

    /// Checks that this Trivy can open a database.
    ///
    /// # Errors
    /// [`TrivyError`].
    pub async fn try_database(&self, database: &TrivyDatabase, bounds: ProcessBounds) -> Result<(), TrivyError> {
        self.match_sbom(EMPTY_SBOM.into(), database, TrivyRun { bounds, log: &|_| {} }).await.map(drop)
    }
}
