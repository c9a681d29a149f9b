//! The routes about identity sources that a governed kind does not have by itself, and Harbor's `/ldap`.

use http::StatusCode;
use wire::identity::{
    DirectoryRefreshResp, GroupLinkReq, IdentitySourceResp, IdentityTest, IdentityTestReq, LdapConf, LdapImportUsers,
    LdapPingResult, LdapUser, UserLinkReq,
};
use wire::people::UserGroup;

use super::ask::Ask;
use super::error;
use super::people::{asker, id};
use super::route::Need::Administrator;
use super::route::{NO_PROJECT, Names, Param, Route, get, of, on_system, post, put, routes};
use crate::http::Response;
use crate::http::error::Error;
use crate::policy::Resource as R;
use crate::policy::Verb::{Create, List, Update};
use crate::registry::identity::SourceRequestError;

pub(super) const ROUTES: &[Route] = routes! { |ask|
    "listIdentitySources" => Box::pin(sources(ask)).await,
        get("/identity/sources", "identity", Administrator, "All directories and providers, with what this site knows about reaching them.")
            .gives(of::<Vec<IdentitySourceResp>>);
    "testIdentity" => Box::pin(test(ask)).await,
        post("/identity/test", "identity", Administrator, "Goes through a log-in with a source step by step, and changes nothing.")
            .takes(of::<IdentityTestReq>, NO_PROJECT).gives(of::<IdentityTest>);
    "refreshDirectory" => Box::pin(refresh(ask)).await,
        post("/identity/directories/{directory_id}/refresh", "identity", Administrator, "Reads all known people of a directory now.")
            .gives(of::<DirectoryRefreshResp>);
    "linkUser" => Box::pin(link_user(ask)).await,
        put("/identity/users/{user_id}", "identity", Administrator, "Moves an account to a source, or makes it local. It keeps its roles.")
            .takes(of::<UserLinkReq>, NO_PROJECT).of_all_sites();
    "linkGroup" => Box::pin(link_group(ask)).await,
        put("/identity/groups/{group_id}", "identity", Administrator, "Maps a group to a group of a source, or makes it local. It keeps its roles.")
            .takes(of::<GroupLinkReq>, NO_PROJECT).of_all_sites();
    "pingLdap" => Box::pin(ping(ask)).await,
        post("/ldap/ping", "ldap", on_system(R::Configuration, Update), "Tries the settings of a directory.")
            .takes(of::<LdapConf>, NO_PROJECT).gives(of::<LdapPingResult>);
    "searchLdapUser" => Box::pin(search_people(ask)).await,
        get("/ldap/users/search", "ldap", on_system(R::LdapUser, List), "Finds people in the directories by part of their name.")
            .with(&[Param::text("username", Names::Nothing)]).gives(of::<Vec<LdapUser>>);
    "importLdapUser" => Box::pin(import(ask)).await,
        post("/ldap/users/import", "ldap", on_system(R::LdapUser, Create), "Creates the accounts of people in a directory. 404 lists those who got none.")
            .takes(of::<LdapImportUsers>, NO_PROJECT).of_all_sites();
    "searchLdapGroup" => Box::pin(search_groups(ask)).await,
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

async fn sources(ask: &Ask<'_>) -> Result<Response, Error> {
    Ask::json(&ask.call.registry().identity_sources(ask.administrator()?, ask.call.authenticator()).await)
}

async fn test(ask: &mut Ask<'_>) -> Result<Response, Error> {
    let wanted = ask.read().await?;
    Ask::json(&ask.call.registry().test_identity(ask.administrator()?, ask.call.authenticator(), &wanted).await?)
}

async fn refresh(ask: &Ask<'_>) -> Result<Response, Error> {
    let (permit, id) = (ask.administrator()?, id(ask, "directory_id")?);
    Ask::json(&ask.call.registry().refresh_directory(permit, ask.call.authenticator(), id).await?)
}

async fn link_user(ask: &mut Ask<'_>) -> Result<Response, Error> {
    let wanted = ask.read().await?;
    ask.call.registry().link_user(ask.administrator()?, id(ask, "user_id")?, &wanted, asker(ask)).await?;
    Ok(Ask::done())
}

async fn link_group(ask: &mut Ask<'_>) -> Result<Response, Error> {
    let wanted = ask.read().await?;
    let (permit, id) = (ask.administrator()?, id(ask, "group_id")?);
    ask.call.registry().link_group(permit, ask.call.authenticator(), (id, &wanted), &ask.call.id).await?;
    Ok(Ask::done())
}

async fn ping(ask: &mut Ask<'_>) -> Result<Response, Error> {
    let settings = ask.read().await?;
    Ask::json(&ask.call.registry().ping_directory(ask.system()?, ask.call.authenticator(), &settings).await?)
}

async fn search_people(ask: &Ask<'_>) -> Result<Response, Error> {
    let query = ask.call.query()?;
    let part = query.one("username")?.unwrap_or_default();
    Ask::json(&ask.call.registry().search_directory_people(ask.system()?, ask.call.authenticator(), part).await?)
}

async fn search_groups(ask: &Ask<'_>) -> Result<Response, Error> {
    let query = ask.call.query()?;
    let wanted = (query.one("groupname")?.unwrap_or_default(), query.one("groupdn")?.unwrap_or_default());
    let groups = ask.call.registry().search_directory_groups(ask.system()?, ask.call.authenticator(), wanted).await?;
    if groups.is_empty() { Err(error::not_found("group")) } else { Ask::json(&groups) }
}

async fn import(ask: &mut Ask<'_>) -> Result<Response, Error> {
    let LdapImportUsers { ldap_uid_list } = ask.read().await?;
    let (registry, auth) = (ask.call.registry(), ask.call.authenticator());
    let failed = registry.import_people(ask.system()?, auth, &ldap_uid_list, &ask.call.id).await?;
    if failed.is_empty() {
        return Ok(Ask::done());
    }
    let mut response = Ask::json(&failed)?;
    *response.status_mut() = StatusCode::NOT_FOUND;
    Ok(response)
}
