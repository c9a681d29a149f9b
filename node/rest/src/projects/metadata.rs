//! Handlers for a project's metadata, one key at a time.

use std::collections::BTreeMap;

use model::ProjectChange;
use projects::metadata::add_change;
use server::Response;

use crate::error;
use crate::error::Error;
use crate::request::ApiRequest;
use crate::route::Words;

fn name<'a>(ask: &'a ApiRequest<'_>) -> &'a str {
    ask.matched.param("meta_name").unwrap_or_default()
}

fn all(ask: &ApiRequest<'_>) -> Result<Words, Error> {
    let (permit, services) = (ask.project()?, ask.call.services());
    let settings = &permit.project().settings;
    let retention =
        services.lifecycle.has_retention_policy(permit).then(|| ("retention_id".to_owned(), settings.id.to_string()));
    Ok(projects::all(settings).into_iter().chain(retention).collect())
}

pub(crate) fn list(ask: &ApiRequest<'_>) -> Result<Response, Error> {
    ApiRequest::json(&all(ask)?)
}

pub(crate) fn get(ask: &ApiRequest<'_>) -> Result<Response, Error> {
    let mut all = all(ask)?;
    let set: BTreeMap<_, _> = all.remove_entry(name(ask)).into_iter().collect();
    ApiRequest::json(&set)
}

pub(crate) async fn add(ask: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked: Words = ask.read().await?;
    let mut asked = asked.iter();
    let (Some((name, value)), None) = (asked.next(), asked.next()) else {
        return Err(error::bad_request("only allow one key/value pair"));
    };
    ask.call.services().projects.add_metadata(ask.project()?, name, value, &ask.call.id).await?;
    super::project::changed(ask)
}

pub(crate) async fn update(ask: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked: Words = ask.read().await?;
    let name = name(ask);
    let value = asked.get(name).ok_or_else(|| error::bad_request(format!("the body has no value for {name}")))?;
    let mut change = ProjectChange::default();
    add_change(&mut change, name, Some(value))?;
    ask.call.services().projects.change_project(ask.project()?, change, &ask.call.id).await?;
    super::project::changed(ask)
}

pub(crate) async fn delete(ask: &ApiRequest<'_>) -> Result<Response, Error> {
    let mut change = ProjectChange::default();
    add_change(&mut change, name(ask), None)?;
    ask.call.services().projects.change_project(ask.project()?, change, &ask.call.id).await?;
    Ok(ApiRequest::done())
}
