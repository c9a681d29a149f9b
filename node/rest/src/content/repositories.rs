//! Repositories: listed, shown, described and deleted.

use std::sync::Arc;

use api_types::content::{Repository, RepositoryReq};
use api_types::number;
use artifacts::{LIST_REPOSITORIES, RepositoryQuery, typed_description};
use auth::policy::{Permission, Resource, Verb, VisibleModel};
use protocol::ProjectName;
use server::Response;
use storage::meta::{CountedPage, RepositoryFilter, RepositoryKey, RepositoryView};

use super::{lists, repository, show};
use crate::error::Error;
use crate::q::{Field, Filter, ListQuery, Pattern};
use crate::request::ApiRequest;
use crate::route::ProjectKey;
use crate::{error, request, sorted};

const SEE_PROJECT: Permission = Permission::new(Resource::Project, Verb::Read);

/// A `q` over names.
#[derive(Debug)]
struct ByName(Filter);

impl RepositoryFilter for ByName {
    fn wants(&self, repository: &str) -> bool {
        self.0.matches(|key| matches!(key, "name" | "Name").then_some(Field::Text(repository)))
    }

    fn only(&self) -> Option<&str> {
        self.0.exact("name")
    }
}

/// Parses a query for repositories. By default the newest come first, as in Harbor.
fn asked(list: &ListQuery) -> Result<RepositoryQuery, Error> {
    let blob = match list.filter.get("blob_digest").or_else(|| list.filter.get("BlobDigest")) {
        None => None,
        Some(Pattern::Exact(digest)) => {
            Some(digest.parse().map_err(|_| error::bad_request("q: blob_digest must be the digest of a blob"))?)
        }
        Some(Pattern::Fuzzy(_) | Pattern::Range(..) | Pattern::Any(_) | Pattern::All(_)) => {
            return Err(error::bad_request("q: blob_digest must be one digest"));
        }
    };
    let name = list.filter.get("name").or_else(|| list.filter.get("Name"));
    let mut contains = String::new();
    let mut wanted: Option<Arc<dyn RepositoryFilter>> = None;
    match name {
        None => {}
        // Names are lowercase.
        Some(Pattern::Fuzzy(piece)) => contains = piece.to_lowercase(),
        Some(Pattern::Exact(_) | Pattern::Range(..) | Pattern::Any(_) | Pattern::All(_)) => {
            wanted = Some(Arc::new(ByName(list.filter.clone())));
        }
    }
    let known = list.sort.iter().find_map(|sort| Some((stored_order(&sort.key)?, sort.descending)));
    let (by, descending) = known.unwrap_or((RepositoryKey::Created, true));
    let size = usize::try_from(list.page.size).unwrap_or(usize::MAX);
    Ok(RepositoryQuery { contains, wanted, blob, by, descending, page: list.page.number, size, counted: true })
}

/// A page of the visible repositories of the project in the path.
pub(crate) async fn list(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let list = req.list()?;
    let key = ProjectKey::Name(req.matched.param("project_name").unwrap_or_default().to_owned());
    // A caller who may see some of its repositories may know of the project.
    let permit = req.permit_project(SEE_PROJECT, &key).or_else(|_| req.permit_project(LIST_REPOSITORIES, &key))?;
    let project = Arc::clone(permit.project());
    if req.visible(|model| model.repositories(LIST_REPOSITORIES, &project.name)).is_nothing() {
        req.permit_project(LIST_REPOSITORIES, &key)?;
    }
    find(req, &list, Some(&project.name)).await
}

/// A page of all visible repositories.
pub(crate) async fn list_all(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let list = req.list()?;
    if !req.principal().is_anonymous() {
        req.logged_in()?;
    }
    // First, so that a wrong query is refused whether or not the project exists.
    asked(&list)?;
    let project = match list.filter.get("project_id").or_else(|| list.filter.get("ProjectID")) {
        None => None,
        Some(Pattern::Exact(id)) => {
            let find = |id: u32| req.visible(|model| model.project_by_id(id).map(|found| found.name.clone()));
            match id.parse().ok().and_then(find) {
                Some(project) => Some(project),
                None => return page(req, &list, CountedPage { items: Vec::new(), total: 0 }),
            }
        }
        Some(Pattern::Fuzzy(_) | Pattern::Range(..) | Pattern::Any(_) | Pattern::All(_)) => {
            return Err(error::bad_request("q: project_id must be one number"));
        }
    };
    find(req, &list, project.as_ref()).await
}

type Property = fn(&RepositoryView) -> Field<'_>;

/// The properties beside the name that `q` and `sort` may use.
fn property(key: &str) -> Option<Property> {
    match key {
        "id" | "repository_id" | "RepositoryID" => Some(|view| Field::Number(view.id.into())),
        "description" | "Description" => Some(|view| Field::Text(&view.description)),
        "pull_count" | "PullCount" => Some(|view| Field::Number(number(view.pulls))),
        "creation_time" | "CreationTime" => Some(|view| Field::at(view.created)),
        "update_time" | "UpdateTime" => Some(|view| Field::at(view.updated)),
        _ => None,
    }
}

fn field<'a>(view: &'a RepositoryView, key: &str) -> Option<Field<'a>> {
    match key {
        "name" | "Name" => Some(Field::Text(view.name.as_str())),
        _ => property(key).map(|of| of(view)),
    }
}

/// The orders that the store knows.
fn stored_order(key: &str) -> Option<RepositoryKey> {
    match key {
        "name" | "Name" => Some(RepositoryKey::Name),
        "creation_time" | "CreationTime" | "id" | "repository_id" => Some(RepositoryKey::Created),
        "update_time" | "UpdateTime" => Some(RepositoryKey::Updated),
        _ => None,
    }
}

/// Responds with the requested page: from the store if it can filter and sort, or else by scanning each repository.
async fn find(req: &ApiRequest<'_>, list: &ListQuery, project: Option<&ProjectName>) -> Result<Response, Error> {
    let (visibility, services) = (req.visibility(), req.call.services());
    let looks_at_each = list.filter.terms().any(|(key, _)| property(key).is_some())
        || list.sort.iter().any(|sort| property(&sort.key).is_some() && stored_order(&sort.key).is_none());
    if !looks_at_each {
        return page(req, list, services.artifacts.repositories(&visibility, project, asked(list)?).await?);
    }
    let is_wanted = |view: &RepositoryView| list.filter.matches(|key| field(view, key));
    let wanted = services.artifacts.survey_repositories(&visibility, project, asked(list)?, is_wanted).await?;
    // The filter has seen the whole descriptions, and must not be applied to the truncated ones.
    let found = sorted::page(&ListQuery { filter: Filter::default(), ..list.clone() }, wanted.into_iter(), field);
    page(req, list, CountedPage { items: services.artifacts.with_whole_descriptions(found.items)?, total: found.total })
}

fn page(req: &ApiRequest<'_>, list: &ListQuery, shown: CountedPage<RepositoryView>) -> Result<Response, Error> {
    let items = req.visible(|model| shown.items.iter().map(|view| to_response(req, model, view)).collect());
    lists::respond(req, list.page, items, shown.total)
}

/// Harbor's clients expect HTML markup in a description to be escaped. The console and the command line opt out.
fn to_response(req: &ApiRequest<'_>, model: VisibleModel<'_>, view: &RepositoryView) -> Repository {
    let mut repository = show::repository(model, view);
    if request::prefers(req.call.headers(), "text=plain") {
        repository.description = typed_description(&view.description);
    }
    repository
}

/// A repository.
pub(crate) fn get(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let view = req.call.services().artifacts.repository(req.project()?, &repository(req)?)?;
    ApiRequest::json(&req.visible(|model| to_response(req, model, &view)))
}

/// Changes a repository's description.
pub(crate) async fn update(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked: RepositoryReq = req.read().await?;
    let (permit, name) = (req.project()?, repository(req)?);
    let description = asked.description.unwrap_or_default();
    req.call.services().artifacts.describe_repository(permit, &name, &description, &req.call.id).await?;
    Ok(ApiRequest::done())
}

/// Deletes a repository with all its content.
pub(crate) async fn delete(req: &ApiRequest<'_>) -> Result<Response, Error> {
    req.call.services().artifacts.delete_repository(req.project()?, &repository(req)?, &req.call.id).await?;
    Ok(ApiRequest::done())
}

#[cfg(test)]
mod tests {

    use server::query::Query;

    use super::*;

    fn read(query: &str) -> RepositoryQuery {
        asked(&ListQuery::read(&Query::parse(Some(query)).unwrap()).unwrap()).unwrap()
    }

    #[test]
    fn the_newest_come_first_when_no_order_is_said() {
        for query in ["", "sort=-creation_time", "sort=unknown"] {
            let asked = read(query);
            assert_eq!((asked.by, asked.descending), (RepositoryKey::Created, true), "{query}");
        }
        let by_name = read("sort=name,-update_time");
        assert_eq!((by_name.by, by_name.descending), (RepositoryKey::Name, false));
    }

    #[test]
    fn names_are_found_by_a_piece_or_as_they_are() {
        assert_eq!(read("q=name%3D~Till").contains, "till");
        let exact = read("q=name%3Dshop%2Ftill").wanted.unwrap();
        assert!(exact.wants("shop/till") && !exact.wants("shop/till2"));
    }
}
