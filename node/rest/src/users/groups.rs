//! Groups.

use api_types::mesh::GroupMembers;
use api_types::users::{UserGroup, UserGroupReq, UserGroupSearchItem};
use model::{GroupEntry, LDAP_GROUP};
use protocol::record::governed::Entity;
use server::Response;

use super::{has_piece, id, piece};
use crate::error;
use crate::error::Error;
use crate::request::ApiRequest;

pub(crate) fn get_user_group(req: &ApiRequest<'_>) -> Result<Response, Error> {
    ApiRequest::json(&shown(req, &found(req)?))
}

pub(crate) async fn update_user_group(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked: UserGroupReq = req.read().await?;
    let (permit, name) = (req.system()?, asked.group_name.unwrap_or_default());
    req.call.services().accounts.rename_group(permit, group(req)?, &name, &req.call.id).await?;
    Ok(ApiRequest::done())
}

pub(crate) async fn delete_user_group(req: &ApiRequest<'_>) -> Result<Response, Error> {
    req.call.services().accounts.delete_group(req.system()?, group(req)?, &req.call.id).await?;
    Ok(ApiRequest::done())
}

pub(crate) fn get_group_members(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let group = found(req)?;
    let permit = req.system()?;
    let names = req.visible(|model| model.member_names(permit, &group));
    let from_source = req.visible(|model| model.external_member_names(permit, &group));
    ApiRequest::json(&GroupMembers { usernames: names, from_source })
}

pub(crate) async fn set_group_members(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked: GroupMembers = req.read().await?;
    let permit = req.system()?;
    req.call.services().accounts.set_group_members(permit, group(req)?, &asked.usernames, &req.call.id).await?;
    Ok(ApiRequest::done())
}

fn group(req: &ApiRequest<'_>) -> Result<u32, Error> {
    id(req, "group_id")
}

fn found(req: &ApiRequest<'_>) -> Result<GroupEntry, Error> {
    let (permit, id) = (req.system()?, group(req)?);
    let group = req.visible(|model| model.group(permit, id).cloned());
    group.ok_or_else(|| error::not_found("group"))
}

fn shown(req: &ApiRequest<'_>, group: &GroupEntry) -> UserGroup {
    let source = group.is.outside.map(|external| req.visible(|directory| directory.source_label(external.source)));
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
        fleet_viewer: req.visible(|model| model.is_fleet_viewer(Entity::Group(group.is.id))),
    }
}

pub(crate) fn list(req: &ApiRequest<'_>) -> Result<Response, Error> {
    req.system()?;
    let (asked, query) = (req.list()?, req.call.query()?);
    let (name, dn) = (query.one("group_name")?.unwrap_or_default(), query.one("ldap_group_dn")?.unwrap_or_default());
    let page = req.visible(|model| {
        let is_dn = |group: &GroupEntry| dn.is_empty() || group.is.dn.eq_ignore_ascii_case(dn);
        asked.page.of(model.groups().filter(|group| has_piece(&group.name, name) && is_dn(group)).cloned())
    });
    page.map(|group| shown(req, &group)).respond(&req.call.head.uri)
}

pub(crate) fn search(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (piece, asked) = piece(req, "groupname")?;
    let page =
        req.visible(|model| asked.page.of(model.groups().filter(|group| has_piece(&group.name, &piece)).cloned()));
    let shown = page.map(|group| UserGroupSearchItem {
        id: group.is.id.into(),
        group_name: group.name.to_string(),
        group_type: group.is.origin.into(),
    });
    shown.respond(&req.call.head.uri)
}

pub(crate) async fn create(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked: UserGroupReq = req.read().await?;
    let (services, auth) = (req.call.services(), req.call.authenticator());
    let id = services.accounts.create_any_group(req.system()?, auth, &asked, &req.call.id).await?;
    Ok(req.created(&format!("/api/v2.0/usergroups/{id}")))
}
