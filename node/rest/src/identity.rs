//! The routes about identity sources that a governed kind does not have by itself, and Harbor's `/ldap`.

use accounts::SourceRequestError;
use api_types::identity::{
    DirectoryRefreshResp, GroupLinkReq, IdentitySourceResp, IdentityTest, IdentityTestReq, LdapConf, LdapImportUsers,
    LdapPingResult, LdapUser, UserLinkReq,
};
use api_types::users::UserGroup;
use auth::policy::Resource as R;
use auth::policy::Verb::{Create, List, Update};
use http::StatusCode;
use server::Response;

use crate::error;
use crate::error::Error;
use crate::request::ApiRequest;
use crate::route::Need::Administrator;
use crate::route::{NO_PROJECT, Names, Param, Route, get, of, on_system, post, put, routes};
use crate::rules::Effect;
use crate::users::{asker, id};

pub(super) const ROUTES: &[Route] = routes! { |req|
    "listIdentitySources" => sources(req),
        get("/identity/sources", "identity", Administrator, "All directories and providers, with what this site knows about reaching them.")
            .gives(of::<Vec<IdentitySourceResp>>);
    "testIdentity" => test(req).await,
        post(Effect::Query, "/identity/test", "identity", Administrator, "Goes through a log-in with a source step by step, and changes nothing.")
            .takes(of::<IdentityTestReq>, NO_PROJECT).gives(of::<IdentityTest>);
    "refreshDirectory" => refresh(req).await,
        post(Effect::Change, "/identity/directories/{directory_id}/refresh", "identity", Administrator, "Reads all known people of a directory now.")
            .gives(of::<DirectoryRefreshResp>).audited();
    "linkUser" => link_user(req).await,
        put(Effect::Change, "/identity/users/{user_id}", "identity", Administrator, "Moves an account to a source, or makes it local. It keeps its roles.")
            .takes(of::<UserLinkReq>, NO_PROJECT).of_all_sites().of_accounts();
    "linkGroup" => link_group(req).await,
        put(Effect::Change, "/identity/groups/{group_id}", "identity", Administrator, "Maps a group to a group of a source, or makes it local. It keeps its roles.")
            .takes(of::<GroupLinkReq>, NO_PROJECT).of_all_sites().dry_run();
    "pingLdap" => ping(req).await,
        post(Effect::Query, "/ldap/ping", "ldap", on_system(R::Configuration, Update), "Tries the settings of a directory.")
            .takes(of::<LdapConf>, NO_PROJECT).gives(of::<LdapPingResult>).lenient();
    "searchLdapUser" => search_users(req).await,
        get("/ldap/users/search", "ldap", on_system(R::LdapUser, List), "Finds people in the directories by part of their name.")
            .with(&[Param::text("username", Names::Nothing)]).gives(of::<Vec<LdapUser>>);
    "importLdapUser" => import(req).await,
        post(Effect::Change, "/ldap/users/import", "ldap", on_system(R::LdapUser, Create), "Creates the accounts of people in a directory. 404 lists those who got none.")
            .takes(of::<LdapImportUsers>, NO_PROJECT).of_all_sites();
    "searchLdapGroup" => search_groups(req).await,
        get("/ldap/groups/search", "ldap", on_system(R::LdapUser, List), "Finds groups in the directories by part of their name, or by their distinguished name.")
            .with(&[Param::text("groupname", Names::Nothing), Param::text("groupdn", Names::Nothing)]).gives(of::<Vec<UserGroup>>);
};

impl From<SourceRequestError> for Error {
    fn from(error: SourceRequestError) -> Self {
        match error {
            SourceRequestError::Unavailable(why) => Self::unavailable(10, why),
            SourceRequestError::Directory(error) => error.into(),
        }
    }
}

fn sources(req: &ApiRequest<'_>) -> Result<Response, Error> {
    ApiRequest::json(&req.call.services().accounts.identity_sources(req.administrator()?))
}

async fn test(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let wanted = req.read().await?;
    ApiRequest::json(
        &req.call.services().accounts.test_identity(req.administrator()?, req.call.authenticator(), &wanted).await?,
    )
}

async fn refresh(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (permit, id) = (req.administrator()?, id(req, "directory_id")?);
    ApiRequest::json(&req.call.services().accounts.refresh_directory(permit, req.call.authenticator(), id).await?)
}

async fn link_user(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let wanted = req.read().await?;
    req.call.services().accounts.link_user(req.administrator()?, id(req, "user_id")?, &wanted, asker(req)).await?;
    Ok(ApiRequest::done())
}

async fn link_group(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let wanted = req.read().await?;
    let (permit, id) = (req.administrator()?, id(req, "group_id")?);
    req.call.services().accounts.link_group(permit, req.call.authenticator(), (id, &wanted), &req.call.id).await?;
    Ok(ApiRequest::done())
}

async fn ping(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let settings = req.read().await?;
    ApiRequest::json(
        &req.call.services().accounts.ping_directory(req.system()?, req.call.authenticator(), &settings).await?,
    )
}

async fn search_users(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let query = req.call.query()?;
    let part = query.one("username")?.unwrap_or_default();
    ApiRequest::json(
        &req.call.services().accounts.search_directory_users(req.system()?, req.call.authenticator(), part).await?,
    )
}

async fn search_groups(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let query = req.call.query()?;
    let wanted = (query.one("groupname")?.unwrap_or_default(), query.one("groupdn")?.unwrap_or_default());
    let groups =
        req.call.services().accounts.search_directory_groups(req.system()?, req.call.authenticator(), wanted).await?;
    if groups.is_empty() { Err(error::not_found("group")) } else { ApiRequest::json(&groups) }
}

async fn import(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let LdapImportUsers { ldap_uid_list } = req.read().await?;
    let (services, auth) = (req.call.services(), req.call.authenticator());
    let failed = services.accounts.import_users(req.system()?, auth, &ldap_uid_list, &req.call.id).await?;
    if failed.is_empty() {
        return Ok(ApiRequest::done());
    }
    let mut response = ApiRequest::json(&failed)?;
    *response.status_mut() = StatusCode::NOT_FOUND;
    Ok(response)
}
