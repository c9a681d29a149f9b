//! User accounts.

pub(crate) mod groups;

use accounts::{NewPassword, NewUser, RequestOrigin};
use api_types::users::{
    FleetViewerFlag, PasswordReq, PermissionPair, RobotsLeft, UserCreationReq, UserDisabledFlag, UserLoginAt,
    UserProfile, UserResp, UserSearchRespItem, UserSysAdminFlag,
};
use api_types::{Hidden, time};
use auth::policy::roles::{PROJECT_VOCABULARY, PUBLIC_PROJECT, ROLES, role_permissions};
use auth::policy::{Permission, Resource, UserPermit, Verb};
use auth::{ClientSecret, PrincipalKind};
use model::{Profile, UserEntry};
use protocol::record::governed::Entity;
use server::Response;
use webhooks::EndedAccess;

use crate::error::Error;
use crate::q::{Field, ListQuery, flag, has_piece};
use crate::request::ApiRequest;
use crate::{error, forwarding, sorted};

const READ: Permission = Permission::new(Resource::User, Verb::Read);
const UPDATE: Permission = Permission::new(Resource::User, Verb::Update);
const DELETE: Permission = Permission::new(Resource::User, Verb::Delete);

pub(super) fn get_user(req: &ApiRequest<'_>) -> Result<Response, Error> {
    ApiRequest::json(&shown(req, &found(req, &user(req, Some(READ))?)?))
}

pub(super) async fn delete_user(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let permit = user(req, Some(DELETE))?;
    let ended = EndedAccess::Account(PrincipalKind::User(permit.user()));
    let at_risk = req.call.services().webhooks.at_risk(ended, permit.holder(), forwarding::tells(req.call));
    req.call.services().accounts.delete_user(&permit, &req.call.id).await?;
    let robots = req.call.services().accounts.robots_made_by(
        &req.visibility(),
        PrincipalKind::User(permit.user()),
        forwarding::tells(req.call),
    );
    let warning = req.call.services().webhooks.left_behind(&at_risk);
    Ok(ApiRequest::warning(ApiRequest::json(&RobotsLeft { robots })?, warning.as_deref()))
}

/// The id in the path. One that is out of range matches nothing.
pub(super) fn id(req: &ApiRequest<'_>, name: &str) -> Result<u32, Error> {
    Ok(u32::try_from(req.matched.id(name)?).unwrap_or(u32::MAX))
}

pub(super) fn user(req: &ApiRequest<'_>, permission: Option<Permission>) -> Result<UserPermit, Error> {
    let permit = req.call.authorizer().permit_user(req.principal(), id(req, "user_id")?, permission);
    permit.map_err(|denied| crate::request::refused_by_system(req.call, denied))
}

fn found(req: &ApiRequest<'_>, permit: &UserPermit) -> Result<UserEntry, Error> {
    let user = req.visible(|model| model.account(permit).cloned());
    user.ok_or_else(|| error::not_found("user"))
}

pub(super) fn asker<'a>(req: &'a ApiRequest<'_>) -> RequestOrigin<'a> {
    RequestOrigin { auth: req.call.authenticator(), tenant: req.call.tenant(), request: &req.call.id }
}

fn secret(hidden: Option<Hidden>) -> ClientSecret {
    ClientSecret::new(hidden.unwrap_or_default().reveal())
}

/// Whether the account was made an administrator here, and not by a group of its identity source.
fn is_appointed(user: &UserEntry) -> bool {
    user.is.administrator && !user.is.outside.as_ref().is_some_and(|external| external.administrator)
}

fn shown(req: &ApiRequest<'_>, user: &UserEntry) -> UserResp {
    let login_at = req.visible(|model| model.login_at(user).cloned());
    UserResp {
        email: user.is.email.clone(),
        realname: user.is.real_name.clone(),
        comment: user.is.comment.clone(),
        user_id: user.is.id.into(),
        username: user.name.to_string(),
        sysadmin_flag: is_appointed(user),
        admin_role_in_auth: user.is.administrator && !is_appointed(user),
        fleet_viewer: req.visible(|model| model.is_fleet_viewer(Entity::User(user.is.id))),
        disabled: user.is.disabled,
        login_at: login_at.unwrap_or_default(),
        ignore_pulls: user.is.ignore_pulls,
        oidc_user_meta: req.visible(|model| model.oidc_user(user)),
        identity: req.visible(|model| model.identity(user)),
        creation_time: time(user.is.created),
        update_time: time(user.is.updated),
    }
}

fn field<'u>(user: &'u UserEntry, key: &str) -> Option<Field<'u>> {
    Some(match key {
        "username" | "Username" => Field::Text(&user.name),
        "email" | "Email" => Field::Text(&user.is.email),
        "realname" | "Realname" => Field::Text(&user.is.real_name),
        "comment" | "Comment" => Field::Text(&user.is.comment),
        "user_id" | "UserID" => Field::Number(user.is.id.into()),
        "sysadmin_flag" | "SysAdminFlag" => Field::Flag(is_appointed(user)),
        "disabled" => Field::Flag(user.is.disabled),
        "creation_time" | "CreationTime" => Field::at(user.is.created),
        "update_time" | "UpdateTime" => Field::at(user.is.updated),
        _ => return None,
    })
}

pub(super) fn list(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let permit = req.system()?;
    let (asked, query) = (req.list()?, req.call.query()?);
    let (name, email) = (query.one("username")?.unwrap_or_default(), query.one("email")?.unwrap_or_default());
    let page = req.visible(|model| {
        let users = model.users(permit).filter(|user| has_piece(&user.name, name) && has_piece(&user.is.email, email));
        sorted::page(&asked, users.cloned(), field)
    });
    page.map(|user| shown(req, &user)).respond(&req.call.head.uri)
}

pub(super) async fn create(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let permit = |req: &ApiRequest<'_>| {
        let permit = req.call.authorizer().permit_create_user(req.principal());
        permit.map_err(|denied| crate::request::refused_by_system(req.call, denied))
    };
    permit(req)?;
    let asked: UserCreationReq = req.read().await?;
    let permit = permit(req)?;
    let profile = profile(asked.email, asked.realname, asked.comment);
    let new = NewUser { name: asked.username.unwrap_or_default(), profile, password: secret(asked.password) };
    let id = req.call.services().accounts.create_user(&permit, &new, asker(req)).await?;
    Ok(req.created(&format!("/api/v2.0/users/{id}")))
}

fn profile(email: Option<String>, real_name: Option<String>, comment: Option<String>) -> Profile {
    let [email, real_name, comment] = [email, real_name, comment].map(Option::unwrap_or_default);
    Profile { email, real_name, comment }
}

pub(super) fn current(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let user = req.visible(|model| model.own_account().cloned());
    ApiRequest::json(&shown(req, &user.ok_or_else(|| error::precondition("a robot is not a user"))?))
}

/// Parses the substring and the page of a search by name.
pub(super) fn piece(req: &ApiRequest<'_>, name: &'static str) -> Result<(String, ListQuery), Error> {
    let query = req.call.query()?;
    let piece = query.one(name)?.filter(|piece| !piece.is_empty());
    let piece = piece.ok_or_else(|| error::bad_request(format!("{name} in query is needed")))?;
    Ok((piece.to_owned(), req.list()?))
}

pub(super) fn search(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (piece, asked) = piece(req, "username")?;
    let page = req.visible(|model| {
        let found = model.user_names().filter(|(_, name)| has_piece(name, &piece));
        asked.page.of(found.map(|(id, name)| (id, std::sync::Arc::clone(name))))
    });
    let shown = page.map(|(id, name)| UserSearchRespItem { user_id: id.into(), username: name.to_string() });
    shown.respond(&req.call.head.uri)
}

/// Lists the caller's permissions in a project: none if it is absent or hidden.
pub(super) fn permissions(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let query = req.call.query()?;
    let is_relative = match query.one("relative")? {
        None | Some("") => false,
        Some(text) => flag(text).ok_or_else(|| error::unprocessable("relative in query must be true or false"))?,
    };
    let Some(scope) = query.one("scope")?.filter(|scope| !scope.is_empty()) else {
        return ApiRequest::json(&Vec::<PermissionPair>::new());
    };
    let project = scope.strip_prefix("/project/").and_then(|rest| rest.split('/').next()?.parse::<u32>().ok());
    let project = project.ok_or_else(|| error::bad_request("scope must be /project/ followed by a project id"))?;
    let held: Vec<_> = req.visible(|model| {
        let Some(project) = model.project_by_id(project) else { return Vec::new() };
        let known =
            ROLES.iter().flat_map(|role| role_permissions(*role)).chain(PROJECT_VOCABULARY).chain(PUBLIC_PROJECT);
        let known: std::collections::BTreeSet<_> = known.copied().collect();
        let may = |permission: &Permission| model.may(*permission, &project.name);
        known.into_iter().filter(may).collect()
    });
    let pair = |permission: Permission| {
        let mut resource = format!("/project/{project}/{}", permission.resource.as_str());
        if is_relative {
            // As with relative paths, the scope itself is a dot, and resources outside it are left out.
            resource = match resource.strip_prefix(scope.trim_end_matches('/'))? {
                "" => ".".to_owned(),
                below => below.strip_prefix('/')?.to_owned(),
            };
        }
        Some(PermissionPair { resource, action: permission.action.as_str().to_owned() })
    };
    ApiRequest::json(&held.into_iter().filter_map(pair).collect::<Vec<_>>())
}

pub(super) async fn describe(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    user(req, Some(UPDATE))?;
    let asked: UserProfile = req.read().await?;
    let permit = user(req, Some(UPDATE))?;
    let has_profile = asked.email.is_some() || asked.realname.is_some() || asked.comment.is_some();
    if has_profile || asked.ignore_pulls.is_none() {
        let profile = profile(asked.email, asked.realname, asked.comment);
        req.call.services().accounts.describe_user(&permit, &profile, &req.call.id).await?;
    }
    if let Some(ignore_pulls) = asked.ignore_pulls {
        req.call.services().accounts.set_ignore_pulls(&permit, ignore_pulls, &req.call.id).await?;
    }
    Ok(ApiRequest::done())
}

pub(super) async fn promote(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked: UserSysAdminFlag = req.read().await?;
    let flag = asked.sysadmin_flag.unwrap_or_default();
    let user = id(req, "user_id")?;
    req.call.services().accounts.set_administrator(req.administrator()?, user, flag, &req.call.id).await?;
    Ok(ApiRequest::done())
}

pub(super) async fn place(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked: UserLoginAt = req.read().await?;
    let user = id(req, "user_id")?;
    req.call.services().accounts.set_login_at(req.administrator()?, user, &asked.login_at, &req.call.id).await?;
    Ok(ApiRequest::done())
}

pub(super) async fn set_fleet_viewer(
    req: &mut ApiRequest<'_>,
    variable: &str,
    entity: fn(u32) -> Entity,
) -> Result<Response, Error> {
    let FleetViewerFlag { fleet_viewer } = req.read().await?;
    let entity = entity(id(req, variable)?);
    req.call.services().accounts.set_fleet_viewer(req.administrator()?, entity, fleet_viewer, &req.call.id).await?;
    Ok(ApiRequest::done())
}

pub(super) async fn disable(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    user(req, Some(UPDATE))?;
    let asked: UserDisabledFlag = req.read().await?;
    let permit = user(req, Some(UPDATE))?;
    req.call.services().accounts.set_disabled(&permit, asked.disabled, &req.call.id).await?;
    Ok(ApiRequest::done())
}

pub(super) async fn password(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    user(req, None)?;
    let asked: PasswordReq = req.read().await?;
    let permit = user(req, None)?;
    let old = asked.old_password.map(|old| ClientSecret::new(old.reveal()));
    let password = NewPassword { old, new: secret(asked.new_password) };
    req.call.services().accounts.set_password(&permit, &password, asker(req)).await?;
    Ok(ApiRequest::done())
}
