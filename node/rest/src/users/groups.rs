//! Groups.

use api_types::mesh::GroupMembers;
use api_types::users::{UserGroup, UserGroupReq, UserGroupSearchItem};
use model::{GroupEntry, LDAP_GROUP};
use server::Response;

use super::{has_piece, id, piece};
use crate::error;
use crate::error::Error;
use crate::request::ApiRequest;

pub(crate) fn get_user_group(ask: &ApiRequest<'_>) -> Result<Response, Error> {
    ApiRequest::json(&shown(ask, &found(ask)?))
}

pub(crate) async fn update_user_group(ask: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked: UserGroupReq = ask.read().await?;
    let (permit, name) = (ask.system()?, asked.group_name.unwrap_or_default());
    ask.call.services().accounts.rename_group(permit, group(ask)?, &name, &ask.call.id).await?;
    Ok(ApiRequest::done())
}

pub(crate) async fn delete_user_group(ask: &ApiRequest<'_>) -> Result<Response, Error> {
    ask.call.services().accounts.delete_group(ask.system()?, group(ask)?, &ask.call.id).await?;
    Ok(ApiRequest::done())
}

pub(crate) fn get_group_members(ask: &ApiRequest<'_>) -> Result<Response, Error> {
    let group = found(ask)?;
    let permit = ask.system()?;
    let names = ask.visible(|directory| directory.member_names(permit, &group));
    let from_source = ask.visible(|directory| directory.outside_member_names(permit, &group));
    ApiRequest::json(&GroupMembers { usernames: names, from_source })
}

pub(crate) async fn set_group_members(ask: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked: GroupMembers = ask.read().await?;
    let permit = ask.system()?;
    ask.call.services().accounts.set_group_members(permit, group(ask)?, &asked.usernames, &ask.call.id).await?;
    Ok(ApiRequest::done())
}

fn group(ask: &ApiRequest<'_>) -> Result<u32, Error> {
    id(ask, "group_id")
}

fn found(ask: &ApiRequest<'_>) -> Result<GroupEntry, Error> {
    let (permit, id) = (ask.system()?, group(ask)?);
    let group = ask.visible(|directory| directory.group(permit, id).cloned());
    group.ok_or_else(|| error::not_found("group"))
}

fn shown(ask: &ApiRequest<'_>, group: &GroupEntry) -> UserGroup {
    let source = group.is.outside.map(|outside| ask.visible(|directory| directory.source_label(outside.source)));
    UserGroup {
        id: group.is.id.into(),
        group_name: group.name.to_string(),
        group_type: group.is.origin.into(),
        ldap_group_dn: if source.is_none() || group.is.origin == LDAP_GROUP {
            group.is.dn.clone()
        } else {
            String::new()
        },
        source_group: source.is_some().then(|| group.is.dn.clone()),
        source,
    }
}

pub(crate) fn list(ask: &ApiRequest<'_>) -> Result<Response, Error> {
    ask.system()?;
    let (asked, query) = (ask.list()?, ask.call.query()?);
    let (name, dn) = (query.one("group_name")?.unwrap_or_default(), query.one("ldap_group_dn")?.unwrap_or_default());
    let page = ask.visible(|directory| {
        let is_dn = |group: &GroupEntry| dn.is_empty() || group.is.dn.eq_ignore_ascii_case(dn);
        asked.page.of(directory.groups().filter(|group| has_piece(&group.name, name) && is_dn(group)).cloned())
    });
    page.map(|group| shown(ask, &group)).respond(&ask.call.head.uri)
}

pub(crate) fn search(ask: &ApiRequest<'_>) -> Result<Response, Error> {
    let (piece, asked) = piece(ask, "groupname")?;
    let page = ask
        .visible(|directory| asked.page.of(directory.groups().filter(|group| has_piece(&group.name, &piece)).cloned()));
    let shown = page.map(|group| UserGroupSearchItem {
        id: group.is.id.into(),
        group_name: group.name.to_string(),
        group_type: group.is.origin.into(),
    });
    shown.respond(&ask.call.head.uri)
}

pub(crate) async fn create(ask: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked: UserGroupReq = ask.read().await?;
    let (services, auth) = (ask.call.services(), ask.call.authenticator());
    let id = Box::pin(services.accounts.create_any_group(ask.system()?, auth, &asked, &ask.call.id)).await?;
    Ok(ask.created(&format!("/api/v2.0/usergroups/{id}")))
}
