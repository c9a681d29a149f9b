//! The referrers of a manifest at an upstream (signatures, SBOMs): by the referrers API, or by the fallback tag at
//! registries without one (distribution-spec, "Unavailable Referrers API").

use std::collections::BTreeMap;

use http::header::{ACCEPT, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue, Method};
use protocol::manifest::{MAX_BYTES, MAX_DESCRIPTORS};
use protocol::media_type::{OCI_EMPTY, OCI_INDEX};
use protocol::{Descriptor, Digest, Manifest, MediaType, Reference};
use serde::de::IgnoredAny;

use crate::UpstreamClient;
use crate::dial::hostile;
use crate::error::{UpstreamError, UpstreamViolation};
use crate::manifests::ManifestAnswer;
use crate::name::RemoteName;
use crate::pool::Size;
use crate::request::UpstreamRequest;
use crate::tags::Trail;
use crate::target::encode;

/// Most bytes of all pages together. Anybody who pushes to the upstream decides their size.
const MAX_LIST: usize = 4 * MAX_BYTES;

/// The most referrers of one subject whose manifests are read for their type.
const MAX_RETYPED: usize = 16;

/// The accepted media types of a referrers list.
const LISTS: [&str; 2] = [OCI_INDEX, "application/json"];

/// Whether an answer is meant as a list of referrers, even a damaged one.
fn is_list(body: &[u8], said: Option<&MediaType>) -> bool {
    match serde_json::from_slice::<BTreeMap<String, Option<IgnoredAny>>>(body) {
        Ok(members) => members.contains_key("manifests"),
        Err(_) => said.is_some_and(|said| said.as_str() == OCI_INDEX),
    }
}

impl UpstreamClient {
    /// The manifests that name `digest` as their subject, of one kind of artifact when one is named.
    pub async fn referrers(
        &self,
        repository: &RemoteName,
        digest: &Digest,
        artifact_type: Option<&MediaType>,
    ) -> Result<Vec<Descriptor>, UpstreamError> {
        let listed = match self.by_api(repository, digest, artifact_type).await {
            Ok(Some(listed)) => listed,
            // Some refuse a path that they don't know.
            Ok(None) | Err(UpstreamError::Denied { .. }) => self.by_tag(repository, digest).await?,
            Err(error) => return Err(error),
        };
        // Upstreams are not required to filter.
        let wanted = |one: &Descriptor| artifact_type.is_none_or(|wanted| one.artifact_type.as_ref() == Some(wanted));
        Ok(listed.into_iter().filter(wanted).collect())
    }

    /// `None`: there is no such API.
    async fn by_api(
        &self,
        repository: &RemoteName,
        digest: &Digest,
        artifact_type: Option<&MediaType>,
    ) -> Result<Option<Vec<Descriptor>>, UpstreamError> {
        let mut query = String::new();
        if let Some(artifact_type) = artifact_type {
            query.push_str("artifactType=");
            encode(&mut query, artifact_type.as_str());
        }
        let mut bytes = 0;
        let (mut listed, mut trail) = (Vec::new(), Trail::new(self.0.guards));
        loop {
            let path = format!("referrers/{digest}?{query}");
            let headers = HeaderMap::from_iter([(ACCEPT, HeaderValue::from_static(OCI_INDEX))]);
            let ask = UpstreamRequest {
                repository: Some(repository),
                path: path.trim_end_matches('?'),
                method: Method::GET,
                headers,
                size: Size::Small,
            };
            let Some(answer) = self.0.ask_if_known(self.1, &ask).await? else { return Ok(None) };
            let said = answer.header(CONTENT_TYPE.as_str())?.and_then(|text| MediaType::from_header(text).ok());
            // A log-in page, or whatever else is served at that path.
            if said.as_ref().is_some_and(|said| !LISTS.contains(&said.as_str())) {
                answer.leave().await;
                return Ok(None);
            }
            let (next, origin) = (trail.next(&answer)?, answer.origin().clone());
            let page = answer.whole(MAX_BYTES as u64).await?;
            bytes += page.len();
            if bytes > MAX_LIST {
                return Err(hostile(&origin, UpstreamViolation::TooLarge(MAX_LIST as u64)));
            }
            let goes_on = !listed.is_empty();
            let parse =
                move || (goes_on || is_list(&page, said.as_ref())).then(|| Manifest::parse(&page, said.as_ref()));
            let index = self.0.io.scope.run_blocking("referrers of an upstream", parse).await;
            let Some(index) = index.map_err(|lost| UpstreamError::Terms(lost.to_string()))? else { return Ok(None) };
            let index = index.map_err(|fault| hostile(&origin, UpstreamViolation::Manifest(fault)))?;
            listed.extend_from_slice(index.children());
            if listed.len() > MAX_DESCRIPTORS {
                return Err(hostile(&origin, UpstreamViolation::Pages));
            }
            match next {
                Some(next) => query = next,
                None => return Ok(Some(listed)),
            }
        }
    }

    async fn by_tag(&self, repository: &RemoteName, digest: &Digest) -> Result<Vec<Descriptor>, UpstreamError> {
        let origin = &self.0.terms.origin;
        let hash: String = digest.hex().chars().take(64).collect();
        let tag = format!("{}-{hash}", digest.algorithm());
        let tag =
            tag.parse().map(Reference::Tag).map_err(|_| hostile(origin, UpstreamViolation::Unreadable("digest")))?;
        let found = match self.parsed(repository, &tag).await {
            // Artifactory can answer so for a missing tag. A login that is refused can't read the subject either.
            Err(denied @ UpstreamError::Denied { status: 403, .. }) => {
                self.head(repository, &Reference::Digest(*digest)).await?.ok_or(denied)?;
                None
            }
            found => found?,
        };
        // Some registries take the tag for another way to write the digest.
        let Some((_, index)) = found.filter(|(found, _)| found != digest) else { return Ok(Vec::new()) };
        let mut listed = index.children().to_vec();
        // Cosign 3.0 enters its bundles with the type of their empty configuration.
        let untyped =
            listed.iter_mut().filter(|one| one.artifact_type.as_ref().is_some_and(|it| it.as_str() == OCI_EMPTY));
        let untyped: Vec<&mut Descriptor> = untyped.take(MAX_RETYPED).collect();
        for one in untyped {
            match self.parsed(repository, &Reference::Digest(one.digest)).await {
                Ok(Some((_, manifest))) => one.artifact_type = manifest.artifact_type().cloned(),
                Err(error) if error.is_passing() => return Err(error),
                Ok(None) | Err(_) => {}
            }
        }
        Ok(listed)
    }

    async fn parsed(
        &self,
        repository: &RemoteName,
        reference: &Reference,
    ) -> Result<Option<(Digest, Manifest)>, UpstreamError> {
        let ManifestAnswer::Here(found) = self.manifest(repository, reference, None).await? else { return Ok(None) };
        let parse = move || Manifest::parse(&found.bytes, Some(&found.media_type)).map(|it| (found.digest, it));
        let parsed = self.0.io.scope.run_blocking("referrers of an upstream", parse).await;
        let parsed = parsed.map_err(|lost| UpstreamError::Terms(lost.to_string()))?;
        parsed.map(Some).map_err(|fault| hostile(&self.0.terms.origin, UpstreamViolation::Manifest(fault)))
    }
}
