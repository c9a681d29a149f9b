//! The built-in engine: the Trivy that is installed at this site, and its databases.

use std::sync::Arc;
use std::time::Duration;

use base::cost::Mutex;
use model::settings::tagged_artifact;
use protocol::{Manifest, Reference, RepositoryName, Tag};
use scanners::{
    DatabaseKind, ImageLayout, ProcessBounds, ScannerFolder, ScannerName, Trivy, TrivyDatabase, TrivyError, TrivyRun,
};
use storage::meta::StoredManifest;

use crate::engine::{BuiltInScanner, ScanFailure, ScanLog, ScanWants};
use crate::settings::ScanObstacle;
use crate::{ScanSetup, ScanTarget, Scanning, failure};

pub(super) const DATABASES: [DatabaseKind; 2] = [DatabaseKind::Vulnerabilities, DatabaseKind::JavaIndex];

/// The cache lifetimes of the results "Trivy is installed in this version" and "Trivy is missing".
const FOUND_FOR: Duration = Duration::from_secs(3600);
const MISSING_FOR: Duration = Duration::from_secs(30);

/// The largest database, unpacked. Those of 2026 have about 1.5 GB.
const MAX_DATABASE: u64 = 16 << 30;

/// A database dated further ahead would make verdicts look current for that long.
const AHEAD: Duration = Duration::from_secs(24 * 3600);

/// The disk space that scans leave to pushes.
const SPARE: u64 = 256 << 20;

/// Scans yield the processor to pulls and pushes.
const NICENESS: i32 = 10;

/// The state of the built-in engine.
#[derive(Debug, Default)]
pub(super) struct BuiltInState {
    /// The cached result of the search for the program, and its expiry.
    program: tokio::sync::Mutex<Option<(Option<Arc<Trivy>>, Duration)>>,
    databases: Mutex<[Option<Arc<TrivyDatabase>>; 2]>,
    /// Held while databases are fetched.
    fetching: tokio::sync::Mutex<()>,
    /// For administrators: the reason why the program can't be used, and the error of the last database fetch.
    troubles: Mutex<[Option<String>; 2]>,
}

impl BuiltInState {
    pub(super) async fn open(&self, folder: &ScannerFolder) {
        for kind in DATABASES {
            let found = TrivyDatabase::open(folder, kind).await;
            self.replace(kind, found);
        }
    }

    fn held(&self, kind: DatabaseKind) -> Option<Arc<TrivyDatabase>> {
        self.databases.lock()[kind as usize].clone()
    }

    fn replace(&self, kind: DatabaseKind, new: Option<TrivyDatabase>) {
        let old = std::mem::replace(&mut self.databases.lock()[kind as usize], new.map(Arc::new));
        old.inspect(|old| old.retire());
    }

    /// A problem with the program or the databases, for administrators.
    pub(super) fn trouble(&self) -> Option<String> {
        self.troubles.lock().iter().flatten().next().cloned()
    }
}

impl ScanSetup {
    pub(super) fn bounds(&self) -> ProcessBounds {
        let memory = self.config.memory_bound(base::os::memory_limit());
        ProcessBounds { time: self.config.timeout.0, memory, disk: self.config.disk.0, niceness: NICENESS }
    }
}

const fn setting_of(kind: DatabaseKind) -> &'static str {
    match kind {
        DatabaseKind::Vulnerabilities => "scanner_database",
        DatabaseKind::JavaIndex => "scanner_java_database",
    }
}

impl Scanning {
    /// The Trivy that is installed at this site.
    pub async fn built_in_scanner(&self) -> Option<BuiltInScanner> {
        let scanner = ScannerName::trivy(&self.trivy().await.ok()?.version);
        Some(BuiltInScanner { scanner, database: self.database(DatabaseKind::Vulnerabilities).map(|held| held.made) })
    }

    pub(super) async fn trivy(&self) -> Result<Arc<Trivy>, ScanObstacle> {
        let (setup, state) = (self.scan_setup()?, &self.state.built_in);
        let mut program = state.program.lock().await;
        if program.as_ref().is_none_or(|(_, until)| *until <= self.clock.monotonic()) {
            let found = match setup.config.trivy.as_str() {
                "off" => Err("scan.trivy is off".to_owned()),
                name => match Trivy::find(name, &setup.folder).await {
                    Ok(found) => found.ok_or_else(|| format!("the program {name} is not found (scan.trivy)")),
                    Err(error) => Err(error.to_string()),
                },
            };
            state.troubles.lock()[0] = found.as_ref().err().cloned();
            let until = self.clock.monotonic() + if found.is_ok() { FOUND_FOR } else { MISSING_FOR };
            *program = Some((found.ok().map(Arc::new), until));
        }
        program.as_ref().and_then(|(trivy, _)| trivy.clone()).ok_or(ScanObstacle::NoScanner)
    }

    /// The artifact that the mesh's settings name as a database.
    pub(super) fn database_setting(&self, kind: DatabaseKind) -> Option<(RepositoryName, Tag)> {
        tagged_artifact(&self.model.read(|snapshot| snapshot.configured_text(setting_of(kind)))?)
    }

    /// A database that is set and has been fetched.
    pub(super) fn database(&self, kind: DatabaseKind) -> Option<Arc<TrivyDatabase>> {
        self.database_setting(kind).and(self.state.built_in.held(kind))
    }

    /// Whether a database that such a scan needs is set but not here. Without its Java index, a scan would miss packages.
    pub(super) fn lacks_database(&self, wants: ScanWants) -> bool {
        let lacks = |kind| self.database_setting(kind).is_some() && self.database(kind).is_none();
        lacks(DatabaseKind::JavaIndex) || (wants.report && lacks(DatabaseKind::Vulnerabilities))
    }

    fn free_disk(&self) -> u64 {
        let room = self.disk.status().ok().filter(|room| room.refusing_uploads.is_none());
        room.map_or(0, |room| room.available.saturating_sub(SPARE))
    }

    /// Fetches the databases that the settings name, unless they are here. If one is unavailable or unusable, the old
    /// one stays. The error and the log name repositories, so they are for administrators only.
    pub(super) async fn fetch_databases(&self, trivy: &Trivy, log: &(dyn Fn(&str) + Sync)) -> Result<(), ScanFailure> {
        let state = &self.state.built_in;
        let (_fetching, mut trouble) = (state.fetching.lock().await, None);
        for kind in DATABASES {
            let Some((repository, tag)) = self.database_setting(kind) else {
                state.replace(kind, None);
                continue;
            };
            match self.fetch_database(trivy, kind, &repository, &tag).await {
                Ok(None) => {}
                Ok(Some(database)) => {
                    log(&format!("unpacked {repository}:{tag}, made at {}", database.made));
                    state.replace(kind, Some(database));
                }
                Err(cause) => drop(trouble.get_or_insert(format!("{} {repository}:{tag}: {cause}", setting_of(kind)))),
            }
        }
        state.troubles.lock()[1].clone_from(&trouble);
        trouble.map_or(Ok(()), |trouble| Err(ScanFailure(trouble)))
    }

    async fn fetch_database(
        &self,
        trivy: &Trivy,
        kind: DatabaseKind,
        repository: &RepositoryName,
        tag: &Tag,
    ) -> Result<Option<TrivyDatabase>, ScanFailure> {
        let setup = self.scan_setup()?;
        let found = self.manifest_for_scan(repository, &Reference::Tag(tag.clone())).await?;
        let (_, manifest) = found.ok_or_else(|| failure("this site knows no such artifact"))?;
        let layer = manifest.layers().iter().find(|layer| layer.media_type.as_str() == kind.media_type());
        let layer = layer.ok_or_else(|| failure(format!("it has no layer of the type {}", kind.media_type())))?;
        let is_stored = matches!(self.store.stored_size(&layer.digest), Ok(Some(_)));
        // The Java index is published daily, and is too large to download that often.
        let can_wait =
            |held: &TrivyDatabase| kind == DatabaseKind::JavaIndex && !held.is_due(self.clock.now()) && !is_stored;
        if self.state.built_in.held(kind).is_some_and(|held| held.source == layer.digest || can_wait(&held)) {
            return Ok(None);
        }
        let source = (layer.digest, self.blob_for_scan(repository, layer).await?.file);
        let database = TrivyDatabase::unpack(&setup.folder, kind, source, self.free_disk().min(MAX_DATABASE)).await;
        let database = database.map_err(failure)?;
        if kind == DatabaseKind::Vulnerabilities {
            if database.made.since(self.clock.now()) > AHEAD {
                return Err(failure(format!("it is dated {}, which is in the future", database.made)));
            }
            trivy.try_database(&database, setup.bounds()).await.map_err(failure)?;
        }
        database.keep().await.map_err(failure)?;
        Ok(Some(database))
    }

    /// Copies an image into a working folder, fetching any parts that are not at this site.
    pub(super) async fn lay_out(
        &self,
        image: &ScanTarget,
        (stored, manifest): &(StoredManifest, Manifest),
    ) -> Result<ImageLayout, ScanFailure> {
        let setup = self.scan_setup()?;
        let blobs: std::collections::BTreeMap<_, _> = manifest.blobs().map(|blob| (blob.digest, blob)).collect();
        let bytes = blobs.values().fold(0_u64, |sum, blob| sum.saturating_add(blob.size));
        if bytes > setup.config.disk.0 {
            return Err(failure(TrivyError::TooMuchDisk(setup.config.disk.0)));
        }
        let work = setup.folder.work().await.map_err(failure)?;
        let layout = ImageLayout::new(work, image.digest, &stored.media_type, stored.bytes.to_vec()).await;
        let mut layout = layout.map_err(failure)?;
        for (digest, blob) in blobs {
            let open = self.blob_for_scan(&image.repository, blob).await?;
            if open.size > self.free_disk() {
                return Err(failure(TrivyError::NoRoom));
            }
            layout.add(&digest, open.file).await.map_err(failure)?;
        }
        let config = manifest.config().ok_or_else(|| failure("the image has no configuration"))?;
        layout.check(config.digest, manifest.layers()).await.map_err(failure)?;
        Ok(layout)
    }

    /// Returns the parameters for a Trivy run, with a disk limit that leaves space for pushes.
    pub(super) fn trivy_run<'a>(&self, log: &'a ScanLog) -> Result<TrivyRun<'a>, ScanFailure> {
        let bounds = self.scan_setup()?.bounds();
        match self.free_disk() {
            0 => Err(failure(TrivyError::NoRoom)),
            free => Ok(TrivyRun { bounds: ProcessBounds { disk: bounds.disk.min(free), ..bounds }, log: &**log }),
        }
    }
}
