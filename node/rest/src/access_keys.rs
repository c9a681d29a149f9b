//! The routes of users' access keys.

use api_types::access_keys::{AccessKeyCreated, AccessKeyInfo, AccessKeyReq};
use api_types::users::CliSecretReq;
use auth::ClientSecret;
use auth::policy::{AccessDenial, KeyPermit};
use http::header::CACHE_CONTROL;
use http::{HeaderValue, StatusCode};
use server::Response;

use crate::error::Error;
use crate::request::{ApiRequest, refused_by_system};
use crate::route::Need::Handler;
use crate::route::{NO_PROJECT, PREFIX, Route, delete, get, of, post, routes};
use crate::rules::Effect;
use crate::users::{id, user};
use crate::{error, forwarding};

// A key names projects, but the handlers leave out those that a forwarding site does not hold. Keys are read locally.
pub(super) const ROUTES: &[Route] = routes! { |req|
    "listAccessKeys" => list(req),
        get("/mesh/users/{user_id}/keys", "user", Handler, "The access keys of an account: the caller's own, or any for an administrator.")
            .gives(of::<Vec<AccessKeyInfo>>);
    "createAccessKey" => create(req).await,
        post(Effect::Change, "/mesh/users/{user_id}/keys", "user", Handler, "Creates an access key for the caller's own account; its secret is shown this once. A key can't create keys.")
            .takes(of::<AccessKeyReq>, NO_PROJECT).gives(of::<AccessKeyCreated>).creates().of_all_sites();
    "deleteAccessKey" => remove(req).await,
        delete(Effect::Change, "/mesh/users/{user_id}/keys/{key_id}", "user", Handler, "Deletes an access key: the caller's own, or any for an administrator.")
            .of_all_sites();
};

fn permit(req: &ApiRequest<'_>) -> Result<KeyPermit, Error> {
    req.call.authorizer().permit_keys(req.principal(), id(req, "user_id")?).map_err(|denied| match denied {
        AccessDenial::Forbidden => error::denied(
            "people create only their own keys, and not with another key: use the console or `portolan login`, without --site",
        ),
        AccessDenial::Challenge | AccessDenial::Absent => refused_by_system(req.call, denied),
    })
}

fn list(req: &ApiRequest<'_>) -> Result<Response, Error> {
    ApiRequest::json(&req.call.services().accounts.access_keys(&user(req, None)?, &forwarding::tells(req.call))?)
}

async fn create(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let permit = permit(req)?;
    let asked: AccessKeyReq = req.read().await?;
    let may_name = forwarding::tells(req.call);
    let created = req.call.services().accounts.create_access_key(&permit, &asked, &may_name, &req.call.id).await?;
    let location = format!("{PREFIX}/mesh/users/{}/keys/{}", id(req, "user_id")?, created.id);
    let mut response = ApiRequest::json(&created)?;
    *response.status_mut() = StatusCode::CREATED;
    response.headers_mut().extend(req.created(&location).headers().clone());
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(response)
}

async fn remove(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let permit = user(req, None)?;
    req.call.services().accounts.delete_access_key(&permit, id(req, "key_id")?, &req.call.id).await?;
    Ok(ApiRequest::done())
}

pub(super) async fn set_cli_secret(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let account = user(req, None)?;
    let asked: CliSecretReq = req.read().await?;
    if !req.call.services().accounts.has_cli_secret(&account) {
        return Err(error::precondition(
            "only people of an OIDC provider have a CLI secret: use the password, or an access key",
        ));
    }
    let secret = ClientSecret::new(asked.secret.unwrap_or_default().reveal());
    req.call.services().accounts.set_cli_secret(&permit(req)?, secret, &req.call.id).await?;
    Ok(ApiRequest::done())
}
