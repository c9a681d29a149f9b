//! Members of projects, and rights over some repositories of one.

use accounts::{MemberSelector, ProjectMembership};
use api_types::mesh::{Grant, GrantReq};
use api_types::project::{ProjectMember, ProjectMemberEntity, RoleRequest};
use api_types::users::{PermissionPair, RobotsLeft};
use auth::PrincipalKind;
use protocol::record::governed::Entity;
use server::Response;
use webhooks::{EndedAccess, WebhooksAtRisk};

use super::{id, time};
use crate::error::Error;
use crate::paged::Page;
use crate::q::Field;
use crate::request::ApiRequest;
use crate::{error, sorted};

const fn kind(entity: Entity) -> (&'static str, u32) {
    match entity {
        Entity::User(id) => ("u", id),
        Entity::Group(id) => ("g", id),
    }
}

fn show(project: u32, member: &ProjectMembership) -> ProjectMemberEntity {
    let (entity_type, entity_id) = kind(member.entity);
    ProjectMemberEntity {
        id: member.id.into(),
        project_id: project.into(),
        entity_name: member.name.to_string(),
        role_name: member.role_name.to_string(),
        role_id: member.role.into(),
        entity_id: entity_id.into(),
        entity_type: entity_type.into(),
    }
}

fn role(asked: Option<i64>) -> Result<u32, Error> {
    let role = asked.and_then(|role| u32::try_from(role).ok()).filter(|role| *role > 0);
    role.ok_or_else(|| error::bad_request("role_id must be the id of a role"))
}

/// Selects the user or group of a request, in Harbor's order of precedence.
fn who(asked: &ProjectMember) -> Result<MemberSelector, Error> {
    let (user, group) = (asked.member_user.clone().unwrap_or_default(), asked.member_group.clone().unwrap_or_default());
    let number = |id: Option<i64>| id.filter(|id| *id > 0);
    let text = |text: Option<String>| text.filter(|text| !text.is_empty());
    // An id that is out of range matches nothing.
    let narrow = |id| u32::try_from(id).unwrap_or(u32::MAX);
    let who = number(user.user_id)
        .map(|id| MemberSelector::User(narrow(id)))
        .or_else(|| number(group.id).map(|id| MemberSelector::Group(narrow(id))))
        .or_else(|| text(user.username).map(MemberSelector::UserNamed))
        .or_else(|| text(group.ldap_group_dn).map(MemberSelector::GroupOf))
        .or_else(|| text(group.group_name).map(MemberSelector::GroupNamed));
    who.ok_or_else(|| error::bad_request("at least one of member_user or member_group must be provided"))
}

pub(crate) fn list(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (permit, query) = (req.project()?, req.call.query()?);
    let page = Page::read(&query)?;
    let named = query.one("entityname")?.filter(|name| !name.is_empty());
    let members = req.call.services().accounts.memberships(permit, false);
    let members = members.into_iter().filter(|member| named.is_none_or(|name| *member.name == *name));
    let project = permit.project().settings.id;
    page.of(members).map(|member| show(project, &member)).respond(&req.call.head.uri)
}

pub(crate) fn get(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let permit = req.project()?;
    let member = req.call.services().accounts.membership(permit, id(req, "mid", "member")?)?;
    ApiRequest::json(&show(permit.project().settings.id, &member))
}

pub(crate) async fn create(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked: ProjectMember = req.read().await?;
    // As in Harbor, an existing member is reported first, whatever the role. 0 means no role.
    let (who, role) = (who(&asked)?, role(asked.role_id).unwrap_or_default());
    let (services, auth) = (req.call.services(), req.call.authenticator());
    let is_of_provider = asked.member_group.is_some_and(|group| group.group_type == Some(model::OIDC_GROUP.into()));
    let who = if let (MemberSelector::GroupNamed(name), true) = (&who, is_of_provider) {
        services.accounts.onboard_provider_group(req.project()?, (name.clone(), role), &req.call.id).await?
    } else {
        services.accounts.onboard_member(req.project()?, auth, (who, role), &req.call.id).await?
    };
    let made = services.accounts.add_member(req.project()?, &who, None, role, &req.call.id).await?;
    let project = req.matched.param("project_name_or_id").unwrap_or_default();
    Ok(req.created(&format!("/api/v2.0/projects/{project}/members/{made}")))
}

pub(crate) async fn update(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked: RoleRequest = req.read().await?;
    let (member, role) = (id(req, "mid", "member")?, role(asked.role_id)?);
    let at_risk = webhooks_at_risk(req, member, Some(role))?;
    req.call.services().accounts.change_member(req.project()?, member, role, &req.call.id).await?;
    let warning = at_risk.and_then(|hooks| req.call.services().webhooks.left_behind(&hooks));
    Ok(ApiRequest::warning(ApiRequest::done(), warning.as_deref()))
}

/// The webhooks that a member can no longer change with the role `new`, or with none.
fn webhooks_at_risk(req: &ApiRequest<'_>, member: u32, new: Option<u32>) -> Result<Option<WebhooksAtRisk>, Error> {
    let permit = req.project()?;
    let services = req.call.services();
    // The change itself refuses an unknown member, or is forwarded to an authority that knows it.
    let Ok(membership) = services.accounts.membership(permit, member) else { return Ok(None) };
    let ended = EndedAccess::Role { project: permit.project().scope, old: membership.role, new };
    Ok(Some(services.webhooks.at_risk(ended, permit.holder(), |_| true)))
}

pub(crate) async fn delete(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (member, permit, services) = (id(req, "mid", "member")?, req.project()?, req.call.services());
    let robots = match services.accounts.membership(permit, member)?.entity {
        Entity::User(user) => services.accounts.robots_made_by(&req.visibility(), PrincipalKind::User(user), |scope| {
            scope == Some(&permit.project().scope)
        }),
        Entity::Group(_) => Vec::new(),
    };
    let at_risk = webhooks_at_risk(req, member, None)?;
    services.accounts.remove_member(permit, member, false, &req.call.id).await?;
    let warning = at_risk.and_then(|hooks| services.webhooks.left_behind(&hooks));
    Ok(ApiRequest::warning(ApiRequest::json(&RobotsLeft { robots })?, warning.as_deref()))
}

fn show_grant(grant: ProjectMembership) -> Grant {
    let (entity_type, entity_id) = kind(grant.entity);
    let pairs = grant.permissions.iter();
    let pairs = pairs.map(|one| PermissionPair { resource: one.resource.to_string(), action: one.action.to_string() });
    Grant {
        id: grant.id.into(),
        permissions: pairs.collect(),
        repository: grant.repositories.unwrap_or_default(),
        entity_type: entity_type.into(),
        entity_id: entity_id.into(),
        entity_name: grant.name.to_string(),
        role_id: grant.role.into(),
        role_name: grant.role_name.to_string(),
        creation_time: time(grant.created),
    }
}

pub(crate) fn list_grants(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let grants = req.call.services().accounts.memberships(req.project()?, true).into_iter().map(show_grant);
    let page = sorted::page(&req.list()?, grants, |grant, key| match key {
        "id" => Some(Field::Number(grant.id)),
        "repository" => Some(Field::Text(&grant.repository)),
        "entity_type" => Some(Field::Text(&grant.entity_type)),
        "entity_id" => Some(Field::Number(grant.entity_id)),
        "entity_name" => Some(Field::Text(&grant.entity_name)),
        "role_id" => Some(Field::Number(grant.role_id)),
        "role_name" => Some(Field::Text(&grant.role_name)),
        _ => None,
    });
    page.respond(&req.call.head.uri)
}

pub(crate) async fn create_grant(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let GrantReq { repository, entity_type, entity_name, role_id } = req.read().await?;
    let who = match entity_type.as_str() {
        "u" => MemberSelector::UserNamed(entity_name),
        "g" => MemberSelector::GroupNamed(entity_name),
        _ => return Err(error::bad_request("entity_type must be u for a user, g for a group")),
    };
    let role = role(Some(role_id))?;
    let made =
        req.call.services().accounts.add_member(req.project()?, &who, Some(repository), role, &req.call.id).await?;
    let project = req.matched.param("project_name_or_id").unwrap_or_default();
    Ok(req.created(&format!("/api/v2.0/mesh/projects/{project}/grants/{made}")))
}

pub(crate) async fn delete_grant(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let grant = id(req, "grant_id", "grant")?;
    req.call.services().accounts.remove_member(req.project()?, grant, true, &req.call.id).await?;
    Ok(ApiRequest::done())
}
