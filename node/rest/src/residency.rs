//! Keeps the content of manifests and blobs out of answers that travel through a site outside its regions.

use artifacts::SearchTerms;
use protocol::RepositoryName;
use protocol::identity::NodeKey;
use transfer::FetchError;

use crate::context::ApiContext;
use crate::error;
use crate::error::Error;
use crate::request::ApiRequest;
use crate::route::{Matched, ProjectKey};
use crate::rules::Quotes;

/// Refuses a read that a site outside the regions has forwarded. Each site on the route checks the one before it.
pub(super) fn check(call: &ApiContext, matched: &Matched) -> Result<(), Error> {
    // A caller without the route's permission learns nothing about policies.
    check_regions(call, matched).map_err(|confined| ApiRequest::access(call, matched).err().unwrap_or(confined))
}

fn check_regions(call: &ApiContext, matched: &Matched) -> Result<(), Error> {
    let Some(through) = call.through() else { return Ok(()) };
    let query = call.query()?;
    let path = match matched.route.quotes() {
        Quotes::Searched => return check_search(call, &through.caller.node),
        // It covers projects that the caller may not see otherwise, so every project counts.
        Quotes::AnyProject if call.services().artifacts.confines_anything(&through.caller.node) => {
            return Err(error::denied(
                "a replication policy keeps some content out of the forwarding site's region: connect to this site directly",
            ));
        }
        Quotes::AnyProject | Quotes::Nothing => return Ok(()),
        Quotes::Project => None,
        Quotes::Repository => matched.param("repository_name"),
        Quotes::NamedImage => {
            // The handler refuses a name without a project.
            let image = model::TypedImage::parse(query.one("image")?.unwrap_or_default());
            let Some((_, path)) = image.name.split_once('/') else { return Ok(()) };
            Some(path)
        }
    };
    // A project hidden from the caller is rejected later, like one that does not exist.
    let key = matched.project(call.headers())?;
    let project = call.authorizer().visible(&call.principal, |seen| match key? {
        ProjectKey::Name(name) => seen.project(&name.parse().ok()?).cloned(),
        ProjectKey::Id(id) => seen.project_by_id(u32::try_from(id).ok()?).cloned(),
    });
    let (Some(project), site) = (project, &through.caller.node) else { return Ok(()) };
    match path.map(|path| format!("{}/{path}", project.name).parse::<RepositoryName>()) {
        Some(Ok(repository)) if call.authorizer().visible(&call.principal, |seen| seen.has_rights_in(&repository)) => {
            Ok(call.services().projects.check_region_of(site, &repository).map_err(FetchError::from)?)
        }
        None if call.services().projects.confines_any(site, &project) => Err(error::denied(
            "a replication policy keeps content of this project out of the forwarding site's region: connect to this \
             site directly",
        )),
        Some(_) | None => Ok(()),
    }
}

/// A search quotes annotations, and the labels in configurations.
fn check_search(call: &ApiContext, site: &NodeKey) -> Result<(), Error> {
    let terms = SearchTerms::parse(call.query()?.one("q")?.unwrap_or_default()).map_err(error::bad_request)?;
    if call.services().artifacts.search_is_confined(&call.authorizer().visibility(&call.principal), &terms, site) {
        return Err(error::denied(
            "a replication policy keeps content of a searched project out of the forwarding site's region: name \
             another project with project:NAME, or connect to this site directly",
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::route::{Answer, Route};
    use crate::table;

    /// Whether the answer of a route has a field that is filled from manifests, configurations or scan reports.
    fn quotes_content(route: &Route) -> bool {
        let schema = match route.answer {
            Answer::Json(schema) | Answer::List(schema) | Answer::Events(schema) => schema,
            Answer::Empty | Answer::Text => return false,
            Answer::File => return true,
        };
        let mut generator = schemars::SchemaGenerator::default();
        let own = schema(&mut generator).to_value();
        let fields = ["annotations", "artifact_type", "platform", "package", "cve", "matches"];
        let mut schemas = generator.definitions().values().chain([&own]);
        schemas.any(|schema| fields.iter().any(|field| schema["properties"].get(field).is_some()))
    }

    #[test]
    fn every_answer_that_quotes_content_is_kept_within_its_regions() {
        // Users wrote the exceptions, and the certificate is the node's.
        const NO_CONTENT: [&str; 3] = ["listExceptions", "getException", "getCert"];
        // A bundle is never forwarded.
        for route in table::all().iter().filter(|route| quotes_content(route) && route.operation != "exportBundle") {
            let is_checked = route.quotes() != Quotes::Nothing || NO_CONTENT.contains(&route.operation);
            assert!(is_checked && route.method == "GET", "{}", route.operation);
        }
    }
}
