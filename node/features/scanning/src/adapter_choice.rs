//! The choice of a project's scanner, and scanner requests that go beyond their records.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use api_types::content::Scanner;
use api_types::scanners::{ScannerAdapterMetadata, ScannerCapability, ScannerRegistration, ScannerRegistrationReq};
use auth::policy::{ProjectPermit, SystemPermit, recheck_permit};
use model::{
    BUILT_IN_SCANNER, ModelError, ModelSnapshot, ModelTransaction, ProjectChange, ProjectEntry, StoredItem as _,
};
use protocol::record::governed::ScannerAdapter;

use crate::Scanning;
use crate::adapter::{DATABASE_TIME, REPORT_TYPES};
use crate::scanner_kind::ScannerKind;

/// The minimum interval between contacts with an adapter that members' requests cause, and their timeout.
const CONTACT_AGE: Duration = Duration::from_secs(60);
const CONTACT_WAIT: Duration = Duration::from_secs(3);

/// A failure to get a scanner's metadata.
#[derive(Debug, thiserror::Error)]
pub enum ScannerError {
    /// The scanner is disabled, and is not contacted.
    #[error("this scanner is disabled")]
    Disabled,
    /// The scanner gave no valid response.
    #[error("the scanner can't be used: {0}")]
    Unusable(String),
    /// There is no such scanner, or the request is invalid.
    #[error(transparent)]
    Directory(#[from] ModelError),
}

fn chosen(snapshot: &ModelSnapshot, project: &ProjectEntry) -> ScannerAdapter {
    let id = project.settings.metadata.get(projects::SCANNER).and_then(|id| id.parse().ok());
    id.and_then(|id| ScannerAdapter::get(snapshot, None, id)).unwrap_or_else(|| ScannerKind::default_in(snapshot))
}

fn existing(snapshot: &ModelSnapshot, id: u32) -> Result<ScannerAdapter, ModelError> {
    ScannerAdapter::get(snapshot, None, id).ok_or(ModelError::Absent("scanner"))
}

/// As [`existing`], for a scanner that is to be used from now on.
fn usable(snapshot: &ModelSnapshot, id: u32) -> Result<(), ModelError> {
    if existing(snapshot, id)?.disabled { Err(ModelError::Invalid("this scanner is disabled".into())) } else { Ok(()) }
}

impl Scanning {
    /// The adapter with which this site scans a project. `None`: its scanner is the built-in one, is disabled, or is for
    /// other sites.
    #[must_use]
    pub fn adapter_for(&self, project: &ProjectEntry) -> Option<ScannerAdapter> {
        Some(self.model.read(|snapshot| chosen(snapshot, project))).filter(|scanner| self.uses_adapter(scanner))
    }

    /// The name by which the verdicts of a scanner go, if both projects have chosen it and this site knows that name.
    pub(crate) fn common_scanner(&self, one: &ProjectEntry, other: &ProjectEntry) -> Option<String> {
        let [scanner, others] = [one, other].map(|project| self.model.read(|snapshot| chosen(snapshot, project)));
        if scanner.id != others.id || scanner.disabled {
            None
        } else if scanner.id == BUILT_IN_SCANNER {
            Some(model::BUILT_IN_NAME.to_owned())
        } else {
            Some(self.last_contact(&scanner)?.metadata?.scanner.name.clone())
        }
    }

    fn uses_adapter(&self, scanner: &ScannerAdapter) -> bool {
        let is_for_here =
            || if scanner.site.is_empty() { self.site.administers() } else { scanner.site == self.site.name() };
        scanner.id != BUILT_IN_SCANNER && !scanner.disabled && is_for_here()
    }

    /// The scanner of a project; `None` if that is the built-in one and this site has none.
    pub async fn project_scanner(&self, permit: &ProjectPermit) -> Option<ScannerRegistration> {
        let scanner = self.model.read(|snapshot| chosen(snapshot, permit.project()));
        let last = self.last_contact(&scanner);
        let is_recent = last.as_ref().is_some_and(|last| self.clock.monotonic().saturating_sub(last.at) < CONTACT_AGE);
        if self.uses_adapter(&scanner) && !is_recent {
            // Recorded first, so that concurrent requests do not contact it as well.
            self.record_contact(&scanner, last.and_then(|last| last.metadata).as_deref());
            if self.clock.within(CONTACT_WAIT, Box::pin(self.contact(&scanner))).await.is_none() {
                self.record_contact(&scanner, None);
            }
        }
        self.scanner_for_members(&scanner).await
    }

    /// The scanners that a project can choose from.
    pub async fn scanner_candidates(&self, _: &ProjectPermit) -> Vec<ScannerRegistration> {
        let mut shown = Vec::new();
        for scanner in self.model.read(|snapshot| ScannerAdapter::all(snapshot, None)) {
            shown.extend(self.scanner_for_members(&scanner).await);
        }
        shown
    }

    /// A scanner without its address and login; `None` for the built-in one if this site has none.
    pub(crate) async fn scanner_for_members(&self, scanner: &ScannerAdapter) -> Option<ScannerRegistration> {
        let built_in = scanner.id == BUILT_IN_SCANNER;
        let known = if built_in {
            Some(Some(Arc::new(self.built_in_metadata().await?)))
        } else {
            self.last_contact(scanner).map(|contact| contact.metadata)
        };
        let metadata = known.as_ref().and_then(Option::as_deref);
        let supports = |metadata: &ScannerAdapterMetadata| {
            let has = |kind| (format!("support_{kind}"), metadata.capabilities.iter().any(|one| one.kind == kind));
            BTreeMap::from(["vulnerability", "sbom"].map(has))
        };
        let time = |at| if built_in { api_types::Time::NEVER } else { api_types::time(at) };
        Some(ScannerRegistration {
            id: scanner.id.into(),
            uuid: scanner.id.to_string(),
            name: scanner.name.clone(),
            description: scanner.description.clone(),
            disabled: scanner.disabled,
            is_default: self.model.read(ScannerKind::default_in).id == scanner.id,
            built_in,
            create_time: time(scanner.created),
            update_time: time(scanner.updated),
            adapter: metadata.map(|it| it.scanner.name.clone()),
            vendor: metadata.map(|it| it.scanner.vendor.clone()),
            version: metadata.map(|it| it.scanner.version.clone()),
            health: known.as_ref().map(|known| if known.is_some() { "healthy" } else { "unhealthy" }.to_owned()),
            capabilities: metadata.map(supports),
            ..ScannerRegistration::default()
        })
    }

    async fn built_in_metadata(&self) -> Option<ScannerAdapterMetadata> {
        let installed = self.built_in_scanner().await?;
        let images =
            ["application/vnd.oci.image.manifest.v1+json", "application/vnd.docker.distribution.manifest.v2+json"];
        let capability = |(kind, produces): (&str, &str)| ScannerCapability {
            kind: kind.into(),
            consumes_mime_types: images.map(String::from).into(),
            produces_mime_types: vec![produces.into()],
        };
        let scanners::ScannerName { name, vendor, version } = installed.scanner;
        let capabilities = [("vulnerability", REPORT_TYPES[0]), ("sbom", artifacts::SBOM_TYPES[0])];
        Some(ScannerAdapterMetadata {
            scanner: Scanner { name, vendor, version },
            capabilities: capabilities.map(capability).into(),
            properties: installed
                .database
                .map(|at| (DATABASE_TIME.into(), scanners::write_time(at)))
                .into_iter()
                .collect(),
        })
    }

    /// Fetches a scanner's metadata and capabilities.
    pub async fn scanner_metadata(&self, _: &SystemPermit, id: u32) -> Result<ScannerAdapterMetadata, ScannerError> {
        let scanner = self.model.read(|snapshot| existing(snapshot, id))?;
        if id == BUILT_IN_SCANNER {
            return Ok(self.built_in_metadata().await.ok_or(ModelError::Absent("scanner"))?);
        }
        if scanner.disabled {
            return Err(ScannerError::Disabled);
        }
        let (_, abilities) = self.contact(&scanner).await.map_err(|error| ScannerError::Unusable(error.to_string()))?;
        Ok(abilities.metadata)
    }

    /// Checks that a scanner answers this node: a stored one with trial changes, or one that the request describes.
    pub async fn ping_scanner(
        &self,
        permit: &SystemPermit,
        request: ScannerRegistrationReq,
    ) -> Result<(), ScannerError> {
        let id = request.id.map(|id| u32::try_from(id).unwrap_or_default());
        if id == Some(BUILT_IN_SCANNER) {
            return self.scanner_metadata(permit, BUILT_IN_SCANNER).await.map(drop);
        }
        let old = id.map(|id| self.model.read(|snapshot| existing(snapshot, id))).transpose()?;
        let change = request.into();
        let (trial, secret) = ScannerKind::trial(self, old.as_ref(), &change)?;
        let outcome = self.greet_adapter(&trial, secret).await;
        if old.as_ref() == Some(&trial) && change.secret().is_none() {
            self.record_contact(&trial, outcome.as_ref().ok().map(|(_, abilities)| &abilities.metadata));
        }
        outcome.map(drop).map_err(|error| ScannerError::Unusable(error.to_string()))
    }

    /// Makes a scanner the default, or the built-in one in its place.
    pub async fn set_default_scanner(
        &self,
        permit: &SystemPermit,
        (id, is_default): (u32, bool),
        request: &Arc<str>,
    ) -> Result<(), ModelError> {
        let decide = |draft: &mut ModelTransaction<'_>| {
            if is_default { usable(draft.snapshot, id) } else { existing(draft.snapshot, id).map(drop) }?;
            ScannerKind::set_default(draft, id, is_default).map(drop)
        };
        self.model.change(&self.audit.act(permit.actor(), request), decide).await
    }

    /// Gives a project a scanner of its own, or the default one again.
    pub async fn choose_scanner(
        &self,
        permit: &ProjectPermit,
        id: Option<u32>,
        request: &Arc<str>,
    ) -> Result<(), ModelError> {
        let mut change = ProjectChange::default();
        change.metadata.push((projects::SCANNER.to_owned(), id.map(|id| id.to_string())));
        let decide = |draft: &mut ModelTransaction<'_>| {
            recheck_permit(draft.snapshot, permit)?;
            id.map_or(Ok(()), |id| usable(draft.snapshot, id))?;
            draft.change_project(permit.name(), &change)
        };
        self.model.change(&self.audit.act(permit.actor(), request), decide).await
    }
}
