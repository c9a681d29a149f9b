//! The copy of an artifact from another repository, with all that makes it safe to deploy: its scan results, and its
//! copies at other sites.

use std::time::Duration;

use artifacts::{Copied, CopySource};
use auth::policy::PULL;
use protocol::{Reference, RepositoryName, Tag};

use super::repository;
use crate::error;
use crate::error::Error;
use crate::request::ApiRequest;

/// The longest wait for the copies at other sites. It ends before a site that has forwarded the request gives up.
const COPIES_WAIT: Duration = Duration::from_secs(240);

/// Copies the artifact of the parameter `from` into the path's repository. Also returns the reference that `from` has.
pub(crate) async fn copy_from_query(req: &ApiRequest<'_>, as_tag: Option<&Tag>) -> Result<(Reference, Copied), Error> {
    let query = req.call.query()?;
    let from = query.one("from")?.ok_or_else(|| error::unprocessable("from in query is required"))?;
    let (from, wanted) = parse(from)
        .ok_or_else(|| error::bad_request("from must be project/repository:tag or project/repository@digest"))?;
    if let Ok(sample) = wanted.parse::<Reference>() {
        req.call.check_as_visitor(&from, sample.into()).await?;
    }
    let permit = req.permit_repository(PULL, &from)?;
    let wanted = super::pasted_reference(req, &from, wanted)?;
    req.call.check_membership().await?;
    let services = req.call.services();
    let to = repository(req)?;
    let source = CopySource { permit: &permit, repository: &from, reference: &wanted, as_tag };
    let copied = services.artifacts.copy_artifact(req.project()?, &to, source, &req.call.id).await?;
    req.call.check_membership().await?;
    let digests = Vec::from_iter(copied.manifests.iter().map(|manifest| manifest.digest));
    Box::pin(services.scanning.follow_copy((&permit, &from), (req.project()?, &to), &digests)).await;
    let end = services.clock.monotonic() + COPIES_WAIT;
    // An index brings its platforms along, so it goes first.
    for manifest in copied.manifests.iter().rev() {
        let left = end.saturating_sub(services.clock.monotonic());
        let stored = services.registry.await_copies(&to, manifest, left).await;
        stored.map_err(|error| server::v2::too_few_copies(req.call, &error))?;
    }
    Ok((wanted, copied))
}

/// Reads `project/repository:tag` or `project/repository@digest`.
fn parse(text: &str) -> Option<(RepositoryName, &str)> {
    let image = model::TypedImage::parse(text);
    let is_digest = |digest| model::ShortDigest::parse(digest).is_some();
    let reference = image.reference().filter(|it| super::is_reference(it) && image.digest.is_none_or(is_digest))?;
    Some((image.name.parse().ok()?, reference))
}
