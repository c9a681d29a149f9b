//! Handlers that create, move, list and delete the tags of an artifact.

use std::cmp::Ordering;

use api_types::content::TagReq;
use api_types::inspect::TagTargetReq;
use http::StatusCode;
use server::Response;
use storage::meta::{TagKey, TagView};

use super::{flag, reference, repository, show};
use crate::error;
use crate::error::Error;
use crate::paged::{PageSelection, Paged};
use crate::q::{Field, ListQuery, SortKey};
use crate::request::ApiRequest;

/// Creates a tag. Harbor sends no `Location`.
pub(crate) async fn create(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked: TagReq = req.read().await?;
    let (name, reference) = (repository(req)?, reference(req)?);
    let tag = asked.name.unwrap_or_default();
    let tag = tag.parse().map_err(|error| error::bad_request(format!("name: {error}")))?;
    req.call.check_not_frozen()?;
    req.call.services().artifacts.create_tag(req.project()?, &name, &reference, tag, &req.call.id).await?;
    req.call.check_not_frozen()?;
    Ok(ApiRequest::status(StatusCode::CREATED))
}

/// Points a tag at a manifest, whether the tag exists or not.
pub(crate) async fn set(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let TagTargetReq { digest } = req.read().await?;
    let tag = req.matched.param("tag_name").unwrap_or_default();
    let tag = tag.parse().map_err(|error| error::bad_request(format!("tag: {error}")))?;
    let tag = (tag, artifacts::TagWrite::Move);
    req.call.check_not_frozen()?;
    req.call.services().artifacts.set_tag(req.project()?, &repository(req)?, digest, tag, &req.call.id).await?;
    req.call.check_not_frozen()?;
    Ok(ApiRequest::done())
}

/// A page of the tags of an artifact.
pub(crate) async fn list(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let list = req.list()?;
    flag(req, "with_immutable_status", false)?;
    let services = req.call.services();
    let (home, artifact, tags) =
        services.artifacts.tags_of(req.project()?, &repository(req)?, &reference(req)?).await?;
    let immutable = services.projects.immutable_tags(&home.name);
    let page = list.page.sorted(matching(&list, tags), |a, b| compare(&list.sort, a, b));
    page.map(|tag| show::tag(&home, &artifact, &tag, &immutable)).respond(&req.call.head.uri)
}

/// The page of a repository's tags that a query asks for: from the store, if it keeps that order.
pub(crate) async fn page_of_repository(req: &ApiRequest<'_>, list: &ListQuery) -> Result<Paged<TagView>, Error> {
    let (artifacts, permit, name) = (&req.call.services().artifacts, req.project()?, repository(req)?);
    let order = match &list.sort[..] {
        [] => Some((TagKey::Pushed, true)),
        [only] if only.key == "push_time" => Some((TagKey::Pushed, only.descending)),
        [first, ..] => (first.key == "name").then_some((TagKey::Name, first.descending)),
    };
    if let Some(order) = order.filter(|_| list.filter.is_empty())
        && let Some(kept) = artifacts.tag_page(permit, &name, order, list.page.parts())?
    {
        return Ok(Paged { items: kept.items, total: kept.total, page: list.page });
    }
    let mut selection = PageSelection::new(list.page, |a: &TagView, b: &TagView| compare(&list.sort, a, b));
    artifacts.survey_tags(permit, &name, &mut |batch| selection.add(matching(list, batch))).await?;
    Ok(selection.finish())
}

/// The tags that the filter of a query accepts.
fn matching(list: &ListQuery, tags: Vec<TagView>) -> impl Iterator<Item = TagView> {
    tags.into_iter().filter(|tag| list.filter.matches(|key| field(tag, key)))
}

fn field<'a>(tag: &'a TagView, key: &str) -> Option<Field<'a>> {
    match key {
        "name" | "Name" => Some(Field::Text(tag.name.as_str())),
        "id" => Some(Field::Number(tag.id.into())),
        "push_time" => Some(Field::at(tag.pushed)),
        "pull_time" => Some(Field::at(tag.pulled.unwrap_or(protocol::Timestamp(0)))),
        _ => None,
    }
}

/// Compares by the requested keys; by default the most recently pushed comes first.
fn compare(sort: &[SortKey], a: &TagView, b: &TagView) -> Ordering {
    let by = |key: &str| match key {
        "name" | "Name" => a.name.cmp(&b.name),
        "id" => a.id.cmp(&b.id),
        "push_time" => a.pushed.cmp(&b.pushed),
        "pull_time" => a.pulled.cmp(&b.pulled),
        _ => Ordering::Equal,
    };
    let asked = sort.iter().map(|key| if key.descending { by(&key.key).reverse() } else { by(&key.key) });
    asked.fold(Ordering::Equal, Ordering::then).then_with(|| (b.pushed, b.id).cmp(&(a.pushed, a.id)))
}

/// Undoes the delete of a tag.
pub(crate) async fn restore(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let tag = req.matched.param("tag_name").unwrap_or_default();
    let tag = tag.parse().map_err(|_| error::not_found("tag"))?;
    req.call.services().artifacts.restore_tag(req.project()?, &repository(req)?, tag, &req.call.id).await?;
    Ok(ApiRequest::done())
}

/// Removes a tag.
pub(crate) async fn delete(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let tag = req.matched.param("tag_name").unwrap_or_default();
    let tag = tag.parse().map_err(|_| error::not_found("tag"))?;
    let (name, reference) = (repository(req)?, reference(req)?);
    req.call.services().artifacts.remove_tag(req.project()?, &name, &reference, &tag, &req.call.id).await?;
    Ok(ApiRequest::done())
}
