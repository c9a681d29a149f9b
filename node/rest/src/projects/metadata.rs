//! Handlers for a project's metadata, one key at a time.

use std::collections::BTreeMap;

use model::ProjectChange;
use projects::metadata::add_change;
use server::Response;

use crate::error;
use crate::error::Error;
use crate::request::ApiRequest;
use crate::route::Words;

fn name<'a>(req: &'a ApiRequest<'_>) -> &'a str {
    req.matched.param("meta_name").unwrap_or_default()
}

fn all(req: &ApiRequest<'_>) -> Result<Words, Error> {
    let (permit, services) = (req.project()?, req.call.services());
    let settings = &permit.project().settings;
    let retention =
        services.lifecycle.has_retention_policy(permit).then(|| ("retention_id".to_owned(), settings.id.to_string()));
    Ok(projects::all(settings).into_iter().chain(retention).collect())
}

pub(crate) fn list(req: &ApiRequest<'_>) -> Result<Response, Error> {
    ApiRequest::json(&all(req)?)
}

pub(crate) fn get(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let mut all = all(req)?;
    let set: BTreeMap<_, _> = all.remove_entry(name(req)).into_iter().collect();
    ApiRequest::json(&set)
}

pub(crate) async fn add(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked: Words = req.read().await?;
    let mut asked = asked.iter();
    let (Some((name, value)), None) = (asked.next(), asked.next()) else {
        return Err(error::bad_request("only allow one key/value pair"));
    };
    req.call.services().projects.add_metadata(req.project()?, name, value, &req.call.id).await?;
    super::project::changed(req)
}

pub(crate) async fn update(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked: Words = req.read().await?;
    let name = name(req);
    let value = asked.get(name).ok_or_else(|| error::bad_request(format!("the body has no value for {name}")))?;
    let mut change = ProjectChange::default();
    add_change(&mut change, name, Some(value))?;
    req.call.services().projects.change_project(req.project()?, change, &req.call.id).await?;
    super::project::changed(req)
}

pub(crate) async fn delete(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let mut change = ProjectChange::default();
    add_change(&mut change, name(req), None)?;
    req.call.services().projects.change_project(req.project()?, change, &req.call.id).await?;
    Ok(ApiRequest::done())
}
