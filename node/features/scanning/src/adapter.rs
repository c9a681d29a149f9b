//! The engine that scans an image through an adapter. State: this node's URLs, and the latest metadata of each adapter.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use api_types::scanners::ScannerAdapterMetadata;
use artifacts::SBOM_TYPES;
use auth::ScannerPasses;
use base::backoff::Backoff;
use base::cost::Mutex;
use bytes::Bytes;
use protocol::record::governed::ScannerAdapter;
use protocol::{Digest, Reference, RepositoryName, Timestamp};
use scanners::{HARBOR_REPORT_MEDIA_TYPE, ScanReport, ScannerName};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::Scanning;
use crate::adapter_client::{AdapterAbilities, AdapterClient, AdapterError, ReportState, unusable};
use crate::engine::{SbomDocument, ScanFailure, ScanLog, ScanOutput, ScanWants};

/// The media types of Harbor's vulnerability report, the newer first.
pub const REPORT_TYPES: [&str; 2] =
    [HARBOR_REPORT_MEDIA_TYPE, "application/vnd.scanner.adapter.vuln.report.harbor+json; version=1.0"];

const SBOM_REPORT_TYPE: &str = "application/vnd.security.sbom.report+json; version=1.0";

/// The properties with an adapter's authorization scheme for the pass, and with the time of its database.
const AUTHORIZATION_TYPE: &str = "harbor.scanner-adapter/registry-authorization-type";
pub(super) const DATABASE_TIME: &str = "harbor.scanner-adapter/vulnerability-database-updated-at";

/// The first and the longest pause between two requests for a report, unless the adapter names one.
const POLL: Backoff = Backoff::millis(250, 5000);

/// The URLs and credentials with which adapters reach this node.
#[derive(Clone, Debug)]
pub struct AdapterAccess {
    /// The URL that clients use.
    pub public_url: String,
    /// The URL of the listener.
    pub internal_url: String,
    /// The passes that the node accepts.
    pub passes: ScannerPasses,
}

/// The last request for an adapter's metadata.
#[derive(Clone, Debug)]
pub(super) struct Contact {
    /// The version of the scanner's record that it was made with.
    of: Timestamp,
    /// The time of the request, on the monotonic clock.
    pub(super) at: Duration,
    /// `None`: it failed.
    pub(super) metadata: Option<Arc<ScannerAdapterMetadata>>,
}

#[derive(Debug, Default)]
pub(crate) struct AdapterState {
    access: watch::Sender<Option<AdapterAccess>>,
    contacts: Mutex<HashMap<u32, Contact>>,
}

/// One scan at an adapter.
struct AdapterScan<'a> {
    scanning: &'a Scanning,
    client: AdapterClient,
    abilities: AdapterAbilities,
    /// The request, without its capabilities.
    request: Value,
    log: &'a ScanLog,
}

/// Compares media types, ignoring spaces and letter case.
pub fn is_same_type(one: &str, other: &str) -> bool {
    let plain = |text: &str| text.replace(' ', "").to_ascii_lowercase();
    plain(one) == plain(other)
}

/// The text of a JSON value, and the remaining input.
type TextAndRest<'a> = (&'a [u8], &'a [u8]);

/// The text of one field of a JSON object. A large document would take ten times its size as a tree.
fn raw_field<'a>(object: &'a [u8], name: &str) -> Option<&'a [u8]> {
    fn take<T: DeserializeOwned>(text: &[u8], after: u8) -> Option<(T, TextAndRest<'_>)> {
        let text = text.trim_ascii_start().strip_prefix(&[after])?.trim_ascii_start();
        let mut values = serde_json::Deserializer::from_slice(text).into_iter();
        Some((values.next()?.ok()?, text.split_at_checked(values.byte_offset())?))
    }
    let (mut rest, mut after) = (object, b'{');
    loop {
        let (key, (_, behind_key)) = take::<String>(rest, after)?;
        let (IgnoredAny, (value, behind)) = take(behind_key, b':')?;
        if key == name {
            return Some(value);
        }
        (rest, after) = (behind, b',');
    }
}

impl Scanning {
    /// Sets the access details for adapters, once the node listens.
    pub fn open_to_adapters(&self, access: AdapterAccess) {
        self.adapters.access.send_replace(Some(access));
    }

    /// Scans an image with an adapter. The adapter can pull from the repository until this future ends or is dropped.
    /// An SBOM that is wanted together with a report is left out if the adapter produces none.
    ///
    /// # Errors
    /// `ScanFailure`, which names neither the adapter's address nor a secret.
    pub async fn scan_with_adapter(
        &self,
        scanner: &ScannerAdapter,
        repository: &RepositoryName,
        digest: &Digest,
        wants: ScanWants,
        log: &ScanLog,
    ) -> Result<ScanOutput, ScanFailure> {
        let name = &scanner.name;
        self.run_adapter(scanner, (repository, digest), wants, log).await.map_err(|error| match error {
            AdapterError::Unusable(why) => ScanFailure(format!("the scanner {name} failed: {why}")),
            AdapterError::Unreachable(_) => {
                tracing::warn!(scanner = %name, %error, "a scanner can't be reached");
                ScanFailure(format!(
                    "the scanner {name} can't be reached; `portolan scanner ping` tells administrators why"
                ))
            }
        })
    }

    async fn run_adapter(
        &self,
        scanner: &ScannerAdapter,
        (repository, digest): (&RepositoryName, &Digest),
        wants: ScanWants,
        log: &ScanLog,
    ) -> Result<ScanOutput, AdapterError> {
        let access = self.adapters.access.subscribe().wait_for(Option::is_some).await.ok().and_then(|it| it.clone());
        let access = access.ok_or_else(|| unusable("this node does not listen"))?;
        let project = self.model.read(|snapshot| snapshot.project(&repository.project()).cloned());
        let view = self.artifacts.look_up(repository, &Reference::Digest(*digest)).await.ok();
        let (project, view) = project.zip(view).ok_or_else(|| unusable("the image is gone"))?;
        let (mut client, abilities) = self.contact(scanner).await?;

        let pass = access.passes.issue(&*self.entropy, project.scope, repository);
        // Harbor's default is Basic.
        let authorization = match abilities.metadata.properties.get(AUTHORIZATION_TYPE).map(String::as_str) {
            Some("Bearer") => format!("Bearer {}", pass.token()),
            Some(_) | None => format!("Basic {}", pass.login()),
        };
        client.conceal(pass.login());
        client.conceal(pass.token().to_owned());
        let url = if scanner.use_internal_address { &access.internal_url } else { &access.public_url };
        let request = json!({
            "registry": { "url": url, "authorization": authorization, "insecure": url.starts_with("http://") },
            "artifact": {
                "namespace_id": project.settings.id,
                "repository": repository.as_str(),
                "digest": digest.to_string(),
                "mime_type": view.media_type.as_str(),
                "size": view.total,
            },
        });
        let about = &abilities.metadata.scanner;
        log(&format!("the scanner {} is {} {}", scanner.name, about.name, about.version));
        let scan = AdapterScan { scanning: self, client, abilities, request, log };

        let mut output = ScanOutput::default();
        if wants.report {
            output.report = Some(scan.vulnerabilities().await?);
        }
        if wants.sbom {
            match scan.sbom().await {
                Ok(sbom) => output.sbom = Some(sbom),
                Err(AdapterError::Unusable(why)) if wants.report => log(&format!("there is no SBOM: {why}")),
                Err(error) => return Err(error),
            }
        }
        Ok(output)
    }

    /// Fetches the capabilities of a stored scanner, and caches the outcome.
    pub(super) async fn contact(
        &self,
        scanner: &ScannerAdapter,
    ) -> Result<(AdapterClient, AdapterAbilities), AdapterError> {
        let secret = self.scanner_secret(scanner).map_err(|_| unusable("its secret can't be read"))?;
        let outcome = self.greet_adapter(scanner, secret).await;
        self.record_contact(scanner, outcome.as_ref().ok().map(|(_, abilities)| &abilities.metadata));
        outcome
    }

    pub(super) async fn greet_adapter(
        &self,
        scanner: &ScannerAdapter,
        secret: Option<Vec<u8>>,
    ) -> Result<(AdapterClient, AdapterAbilities), AdapterError> {
        let client = AdapterClient::open(&self.cache, scanner, secret)?;
        let abilities = client.abilities().await?;
        Ok((client, abilities))
    }

    pub(super) fn record_contact(&self, scanner: &ScannerAdapter, metadata: Option<&ScannerAdapterMetadata>) {
        let contact =
            Contact { of: scanner.updated, at: self.clock.monotonic(), metadata: metadata.cloned().map(Arc::new) };
        self.adapters.contacts.lock().insert(scanner.id, contact);
    }

    /// The last contact with the current version of a scanner's record.
    pub(super) fn last_contact(&self, scanner: &ScannerAdapter) -> Option<Contact> {
        let contacts = self.adapters.contacts.lock();
        contacts.get(&scanner.id).filter(|contact| contact.of == scanner.updated).cloned()
    }

    pub(crate) fn forget_contact(&self, id: u32) {
        self.adapters.contacts.lock().remove(&id);
    }
}

impl AdapterScan<'_> {
    async fn vulnerabilities(&self) -> Result<ScanReport, AdapterError> {
        let media_type = self.produced("vulnerability", &REPORT_TYPES)?;
        let capability = json!({ "type": "vulnerability", "produces_mime_types": [media_type] });
        let body = self.result(capability, media_type, "").await?;
        let read = self.scanning.scope.run_blocking("read a report", move || ScanReport::from_harbor(&body)).await;
        let read = read.map_err(|lost| unusable(lost.to_string()))?;
        let mut report = read.map_err(|error| unusable(self.client.quoted(&error.to_string(), 200)))?;
        // An adapter may update its database during the scan. If it does not answer now, the earlier date is the safe one.
        let after = self.client.abilities().await.map(|abilities| abilities.metadata);
        let ScannerAdapterMetadata { scanner, properties, .. } =
            after.unwrap_or_else(|_| self.abilities.metadata.clone());
        // These names are bounded and not empty, as a verdict needs them.
        report.scanner = ScannerName { name: scanner.name, vendor: scanner.vendor, version: scanner.version };
        // A database from the future would outrank every later verdict.
        let database = properties.get(DATABASE_TIME).map(|text| scanners::read_time(text));
        report.database = database.unwrap_or_default().min(self.scanning.clock.now());
        Ok(report)
    }

    async fn sbom(&self) -> Result<SbomDocument, AdapterError> {
        let report_type = self.produced("sbom", &[SBOM_REPORT_TYPE])?;
        // Harbor requests only SPDX, so an adapter that names no format produces that.
        let is_named = |format: &&str| self.abilities.sbom_types.iter().any(|named| is_same_type(named, format));
        let media_type = SBOM_TYPES.into_iter().find(is_named).unwrap_or(SBOM_TYPES[1]);
        let parameters = json!({ "sbom_media_types": [media_type] });
        let capability = json!({ "type": "sbom", "produces_mime_types": [report_type], "parameters": parameters });
        let query = format!("?sbom_media_type={}", media_type.replace('/', "%2F").replace('+', "%2B"));
        let body = self.result(capability, report_type, &query).await?;
        let read = move || raw_field(&body, "sbom").filter(|document| document.starts_with(b"{")).map(<[u8]>::to_vec);
        let bytes = self.scanning.scope.run_blocking("read an SBOM", read).await.ok().flatten();
        Ok(SbomDocument { media_type, bytes: bytes.ok_or_else(|| unusable("its answer holds no SBOM"))? })
    }

    /// The first of these media types that the adapter produces for this image.
    fn produced(&self, kind: &str, wanted: &[&'static str]) -> Result<&'static str, AdapterError> {
        let image = self.request["artifact"]["mime_type"].as_str().unwrap_or_default();
        let has = |types: &[String], one: &str| types.iter().any(|named| is_same_type(named, one));
        let is_made = |media_type: &&str| {
            let mut all = self.abilities.metadata.capabilities.iter().filter(|one| one.kind == kind);
            all.any(|one| has(&one.consumes_mime_types, image) && has(&one.produces_mime_types, media_type))
        };
        wanted.iter().copied().find(is_made).ok_or_else(|| unusable(format!("it makes no {kind} report of {image}")))
    }

    /// Starts a scan and waits for its result. Harbor asks for one capability at a time, and adapters rely on that.
    async fn result(&self, capability: Value, media_type: &str, query: &str) -> Result<Bytes, AdapterError> {
        (self.log)(&format!("asking it for {media_type}"));
        let mut request = self.request.clone();
        request["enabled_capabilities"] = json!([capability]);
        let id = self.client.submit(&request).await?;
        let mut usual = POLL.first;
        loop {
            match self.client.report(&id, media_type, query).await? {
                ReportState::Ready(body) => {
                    (self.log)(&format!("its answer has {} bytes", body.len()));
                    return Ok(body);
                }
                ReportState::Running(asked) => self.scanning.clock.sleep(asked.unwrap_or(usual)).await,
            }
            usual = POLL.after(usual);
        }
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn a_field_is_cut_out_as_it_was_sent() {
        let sent = br#" {"n": 1, "x": {"sbom": 2}, "none": null, "sbom" : {"b": [1], "a": "}"} }"#;
        assert_eq!(raw_field(sent, "sbom"), Some(&br#"{"b": [1], "a": "}"}"#[..]));
        for bad in [&b"{}"[..], b"[]", br#"{"a": 1}"#, br#"{"sbom": {"#, b""] {
            assert_eq!(raw_field(bad, "sbom"), None);
        }
    }
}
