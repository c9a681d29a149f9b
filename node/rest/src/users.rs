//! User accounts.

pub(crate) mod groups;

use accounts::{NewPassword, NewUser, RequestOrigin};
use api_types::users::{
    PasswordReq, PermissionPair, RobotsLeft, UserCreationReq, UserDisabledFlag, UserLoginAt, UserProfile, UserResp,
    UserSearchRespItem, UserSysAdminFlag,
};
use api_types::{Hidden, time};
use auth::policy::roles::{PROJECT_VOCABULARY, PUBLIC_PROJECT, ROLES, role_permissions};
use auth::policy::{Permission, PersonPermit, Resource, Verb};
use auth::{ClientSecret, PrincipalKind};
use model::{Profile, UserEntry};
use server::Response;

use crate::error::Error;
use crate::q::{Field, ListQuery, flag, has_piece};
use crate::request::ApiRequest;
use crate::{error, forwarding, sorted};

const READ: Permission = Permission::new(Resource::User, Verb::Read);
const UPDATE: Permission = Permission::new(Resource::User, Verb::Update);
const DELETE: Permission = Permission::new(Resource::User, Verb::Delete);

pub(super) fn get_user(ask: &ApiRequest<'_>) -> Result<Response, Error> {
    ApiRequest::json(&shown(ask, &found(ask, &person(ask, Some(READ))?)?))
}

pub(super) async fn delete_user(ask: &ApiRequest<'_>) -> Result<Response, Error> {
    let permit = person(ask, Some(DELETE))?;
    ask.call.services().accounts.delete_person(&permit, &ask.call.id).await?;
    let robots = ask.call.services().accounts.robots_made_by(
        &ask.sight(),
        PrincipalKind::User(permit.user()),
        forwarding::tells(ask.call),
    );
    ApiRequest::json(&RobotsLeft { robots })
}

/// The id in the path. One that is out of range matches nothing.
pub(super) fn id(ask: &ApiRequest<'_>, name: &str) -> Result<u32, Error> {
    Ok(u32::try_from(ask.matched.id(name)?).unwrap_or(u32::MAX))
}

pub(super) fn person(ask: &ApiRequest<'_>, permission: Option<Permission>) -> Result<PersonPermit, Error> {
    let permit = ask.call.gate().permit_person(ask.principal(), id(ask, "user_id")?, permission);
    permit.map_err(|denied| crate::request::refused_by_system(ask.call, denied))
}

fn found(ask: &ApiRequest<'_>, permit: &PersonPermit) -> Result<UserEntry, Error> {
    let user = ask.visible(|directory| directory.account(permit).cloned());
    user.ok_or_else(|| error::not_found("user"))
}

pub(super) fn asker<'a>(ask: &'a ApiRequest<'_>) -> RequestOrigin<'a> {
    RequestOrigin { auth: ask.call.authenticator(), party: ask.call.party(), request: &ask.call.id }
}

fn secret(hidden: Option<Hidden>) -> ClientSecret {
    ClientSecret::new(hidden.unwrap_or_default().reveal())
}

/// Whether the account was made an administrator here, and not by a group of its identity source.
fn is_appointed(user: &UserEntry) -> bool {
    user.is.administrator && !user.is.outside.as_ref().is_some_and(|outside| outside.administrator)
}

fn shown(ask: &ApiRequest<'_>, user: &UserEntry) -> UserResp {
    let login_at = ask.visible(|directory| directory.login_at(user).cloned());
    UserResp {
        email: user.is.email.clone(),
        realname: user.is.real_name.clone(),
        comment: user.is.comment.clone(),
        user_id: user.is.id.into(),
        username: user.name.to_string(),
        sysadmin_flag: is_appointed(user),
        admin_role_in_auth: user.is.administrator && !is_appointed(user),
        disabled: user.is.disabled,
        login_at: login_at.unwrap_or_default(),
        ignore_pulls: user.is.ignore_pulls,
        oidc_user_meta: ask.visible(|directory| directory.oidc_user(user)),
        identity: ask.visible(|directory| directory.identity(user)),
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

pub(super) fn list(ask: &ApiRequest<'_>) -> Result<Response, Error> {
    let permit = ask.system()?;
    let (asked, query) = (ask.list()?, ask.call.query()?);
    let (name, email) = (query.one("username")?.unwrap_or_default(), query.one("email")?.unwrap_or_default());
    let page = ask.visible(|directory| {
        let users =
            directory.users(permit).filter(|user| has_piece(&user.name, name) && has_piece(&user.is.email, email));
        sorted::page(&asked, users.cloned(), field)
    });
    page.map(|user| shown(ask, &user)).respond(&ask.call.head.uri)
}

pub(super) async fn create(ask: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let permit = |ask: &ApiRequest<'_>| {
        let permit = ask.call.gate().permit_create_user(ask.principal());
        permit.map_err(|denied| crate::request::refused_by_system(ask.call, denied))
    };
    permit(ask)?;
    let asked: UserCreationReq = ask.read().await?;
    let permit = permit(ask)?;
    let profile = profile(asked.email, asked.realname, asked.comment);
    let new = NewUser { name: asked.username.unwrap_or_default(), profile, password: secret(asked.password) };
    let id = Box::pin(ask.call.services().accounts.create_person(&permit, &new, asker(ask))).await?;
    Ok(ask.created(&format!("/api/v2.0/users/{id}")))
}

fn profile(email: Option<String>, real_name: Option<String>, comment: Option<String>) -> Profile {
    let [email, real_name, comment] = [email, real_name, comment].map(Option::unwrap_or_default);
    Profile { email, real_name, comment }
}

pub(super) fn current(ask: &ApiRequest<'_>) -> Result<Response, Error> {
    let user = ask.visible(|directory| directory.own_account().cloned());
    ApiRequest::json(&shown(ask, &user.ok_or_else(|| error::precondition("a robot is not a user"))?))
}

/// Parses the substring and the page of a search by name.
pub(super) fn piece(ask: &ApiRequest<'_>, name: &'static str) -> Result<(String, ListQuery), Error> {
    let query = ask.call.query()?;
    let piece = query.one(name)?.filter(|piece| !piece.is_empty());
    let piece = piece.ok_or_else(|| error::bad_request(format!("{name} in query is needed")))?;
    Ok((piece.to_owned(), ask.list()?))
}

pub(super) fn search(ask: &ApiRequest<'_>) -> Result<Response, Error> {
    let (piece, asked) = piece(ask, "username")?;
    let page = ask.visible(|directory| {
        let found = directory.user_names().filter(|(_, name)| has_piece(name, &piece));
        asked.page.of(found.map(|(id, name)| (id, std::sync::Arc::clone(name))))
    });
    let shown = page.map(|(id, name)| UserSearchRespItem { user_id: id.into(), username: name.to_string() });
    shown.respond(&ask.call.head.uri)
}

/// Lists the caller's permissions in a project: none if it is absent or hidden.
pub(super) fn permissions(ask: &ApiRequest<'_>) -> Result<Response, Error> {
    let query = ask.call.query()?;
    let is_relative = match query.one("relative")? {
        None | Some("") => false,
        Some(text) => flag(text).ok_or_else(|| error::unprocessable("relative in query must be true or false"))?,
    };
    let Some(scope) = query.one("scope")?.filter(|scope| !scope.is_empty()) else {
        return ApiRequest::json(&Vec::<PermissionPair>::new());
    };
    let project = scope.strip_prefix("/project/").and_then(|rest| rest.split('/').next()?.parse::<u32>().ok());
    let project = project.ok_or_else(|| error::bad_request("scope must be /project/ followed by a project id"))?;
    let held: Vec<_> = ask.visible(|directory| {
        let Some(project) = directory.project_by_id(project) else { return Vec::new() };
        let known =
            ROLES.iter().flat_map(|role| role_permissions(*role)).chain(PROJECT_VOCABULARY).chain(PUBLIC_PROJECT);
        let known: std::collections::BTreeSet<_> = known.copied().collect();
        let may = |permission: &Permission| directory.may(*permission, &project.name);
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

pub(super) async fn describe(ask: &mut ApiRequest<'_>) -> Result<Response, Error> {
    person(ask, Some(UPDATE))?;
    let asked: UserProfile = ask.read().await?;
    let permit = person(ask, Some(UPDATE))?;
    let has_profile = asked.email.is_some() || asked.realname.is_some() || asked.comment.is_some();
    if has_profile || asked.ignore_pulls.is_none() {
        let profile = profile(asked.email, asked.realname, asked.comment);
        ask.call.services().accounts.describe_person(&permit, &profile, &ask.call.id).await?;
    }
    if let Some(ignore_pulls) = asked.ignore_pulls {
        ask.call.services().accounts.set_ignore_pulls(&permit, ignore_pulls, &ask.call.id).await?;
    }
    Ok(ApiRequest::done())
}

pub(super) async fn promote(ask: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked: UserSysAdminFlag = ask.read().await?;
    let flag = asked.sysadmin_flag.unwrap_or_default();
    let user = id(ask, "user_id")?;
    ask.call.services().accounts.set_administrator(ask.administrator()?, user, flag, &ask.call.id).await?;
    Ok(ApiRequest::done())
}

pub(super) async fn place(ask: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked: UserLoginAt = ask.read().await?;
    let user = id(ask, "user_id")?;
    ask.call.services().accounts.set_login_at(ask.administrator()?, user, &asked.login_at, &ask.call.id).await?;
    Ok(ApiRequest::done())
}

pub(super) async fn disable(ask: &mut ApiRequest<'_>) -> Result<Response, Error> {
    person(ask, Some(UPDATE))?;
    let asked: UserDisabledFlag = ask.read().await?;
    let permit = person(ask, Some(UPDATE))?;
    ask.call.services().accounts.set_disabled(&permit, asked.disabled, &ask.call.id).await?;
    Ok(ApiRequest::done())
}

pub(super) async fn password(ask: &mut ApiRequest<'_>) -> Result<Response, Error> {
    person(ask, None)?;
    let asked: PasswordReq = ask.read().await?;
    let permit = person(ask, None)?;
    let old = asked.old_password.map(|old| ClientSecret::new(old.reveal()));
    let password = NewPassword { old, new: secret(asked.new_password) };
    Box::pin(ask.call.services().accounts.set_password(&permit, &password, asker(ask))).await?;
    Ok(ApiRequest::done())
}
