//! A project's scan settings, and the engine, if any, with which this site can fulfil them.

use std::collections::BTreeSet;
use std::sync::Arc;

use gates::{epoch_topic, needs_verdicts};
use model::{ModelSnapshot, ProjectEntry, StoredItem as _};
use protocol::record::ScopeId;
use protocol::record::governed::{GateMode, PullGate, ScannerAdapter};
use scanners::{DatabaseKind, Trivy};

use crate::Scanning;
use crate::engine::{ScanFailure, ScanWants};

/// The reason why this site does not scan for a project. Members of the project may read it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ScanObstacle {
    /// Neither Trivy nor an adapter.
    #[error("this site has no scanner: install Trivy there, or register a scanner")]
    NoScanner,
    /// The setting is empty.
    #[error("no vulnerability database is set: an administrator sets `scanner_database`")]
    DatabaseNotSet,
    /// It has not been fetched.
    #[error("this site does not have the scanner's databases yet")]
    NoDatabase,
    /// The site's grant lacks the right.
    #[error("this site has no right to record verdicts in the project")]
    NoRight,
    /// A verdict of this site would replace one that counts.
    #[error("the project's gates count only verdicts from {0}: scan there")]
    OtherSites(String),
    /// The records are refused, for instance while an older version is in the mesh.
    #[error("verdicts can't be recorded: {0}")]
    Unrecorded(String),
}

impl From<ScanObstacle> for ScanFailure {
    fn from(obstacle: ScanObstacle) -> Self {
        Self(obstacle.to_string())
    }
}

/// The scan engine at this site.
#[derive(Clone, Debug)]
pub(super) enum Engine {
    Trivy(Arc<Trivy>),
    Adapter(Box<ScannerAdapter>),
}

/// A project's scan settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ScanSettings {
    pub(super) scope: ScopeId,
    /// The results to produce automatically for each image.
    pub(super) wants: ScanWants,
    /// Whether verdicts are also published as signed statements.
    pub(super) publishes: bool,
    /// Whether it is a proxy cache. Such a project takes no referrers.
    pub(super) is_cache: bool,
    /// The only sites whose verdicts its gates count. Empty: all.
    pub(super) sites: BTreeSet<String>,
}

impl ScanSettings {
    pub(super) fn of(snapshot: &ModelSnapshot, project: &ProjectEntry) -> Self {
        let is_on = |switch: &str| project.settings.metadata.get(switch).is_some_and(|value| value == "true");
        let gates = [None, Some(project.scope)].into_iter().flat_map(|scope| PullGate::all(snapshot, scope));
        let gates = gates.filter(|gate| gate.mode != GateMode::Off && gate.severity.is_some());
        let named = gates.map(|gate| gate.scanned_at.clone()).filter(|sites| !sites.is_empty());
        let is_cache = project.proxied.is_some();
        Self {
            scope: project.scope,
            wants: ScanWants {
                report: is_on("auto_scan") || needs_verdicts(snapshot, project),
                sbom: is_on("auto_sbom_generation") && !is_cache,
            },
            publishes: is_on("publish_verdicts") && !is_cache,
            is_cache,
            // An image has one verdict, so it should come from a site that all gates name.
            sites: named.reduce(|a, b| if a.is_disjoint(&b) { &a | &b } else { &a & &b }).unwrap_or_default(),
        }
    }

    /// Whether images are scanned automatically.
    pub(super) const fn is_automatic(&self) -> bool {
        self.wants.report || self.wants.sbom
    }

    /// Whether a site's verdicts count.
    pub(super) fn counts(&self, site: &str) -> bool {
        self.sites.is_empty() || self.sites.contains(site)
    }
}

impl Scanning {
    /// Returns a project's scan settings; `None` if it is gone.
    pub(super) fn scan_settings(&self, scope: &ScopeId) -> Option<ScanSettings> {
        self.model.read(|snapshot| snapshot.project_of(scope).map(|project| ScanSettings::of(snapshot, project)))
    }

    /// The projects that ask for scans, and those in which this site has scanned.
    pub(super) fn scan_duties(&self) -> Vec<ScanSettings> {
        let me = self.store.meta().author().to_string();
        self.model.read(|snapshot| {
            let has_scanned = |scope| snapshot.security().scan_epochs(&scope).any(|(node, _)| *node == me);
            let all = snapshot.projects().map(|project| ScanSettings::of(snapshot, project));
            all.filter(|scan_settings| scan_settings.is_automatic() || has_scanned(scan_settings.scope)).collect()
        })
    }

    /// The engine with which this site scans for a project. Trivy's databases may still have to be fetched.
    pub(super) async fn scan_engine(
        &self,
        scan_settings: &ScanSettings,
        wants: ScanWants,
    ) -> Result<Engine, ScanObstacle> {
        if !self.model.may_state(&epoch_topic(scan_settings.scope, &self.store.meta().author())) {
            return Err(ScanObstacle::NoRight);
        }
        if !scan_settings.counts(&self.site.name()) {
            return Err(ScanObstacle::OtherSites(Vec::from_iter(scan_settings.sites.iter().cloned()).join(" or ")));
        }
        let project = self.model.read(|snapshot| snapshot.project_of(&scan_settings.scope).cloned());
        if let Some(adapter) = project.and_then(|project| self.adapter_for(&project)) {
            return Ok(Engine::Adapter(Box::new(adapter)));
        }
        let trivy = self.trivy().await?;
        if wants.report && self.database_setting(DatabaseKind::Vulnerabilities).is_none() {
            return Err(ScanObstacle::DatabaseNotSet);
        }
        Ok(Engine::Trivy(trivy))
    }
}
