//! Forwarding of requests that name another site, and of changes that only an authority can make. Also uses the route
//! table to limit the requests that a site without all projects may forward.
//!
//! The caller is authenticated here first. For the identity that another site receives, see docs/internals/why/access.md.

use std::sync::Arc;
use std::time::Duration;

use api_types::uplink::AllowanceState;
use auth::ClientCredentials;
use auth::policy::Verb;
use base::workers::slots::WorkSlot;
use bytes::Bytes;
use http::header::AUTHORIZATION;
use http::{HeaderMap, StatusCode};
use protocol::RepositoryName;
use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::roster::Roster as _;
use resources::KindSpec;
use serde_json::Value;
use server::body::Receiving;
use server::challenge::Challenge;
use server::query::Query;
use server::through::Through;
use server::{Response, list_queries, refusals};
use site::forward::{ForwardError, ForwardedIdentity, ForwardedRequest};
use site::roster::SiteRoster;

use crate::context::ApiContext;
use crate::error;
use crate::error::Error;
use crate::forwarded_api::{PORTOLAN_SITE, TOLD, repeated};
use crate::route::{Answer, Holds, Matched, Names, Param, ProjectKey, Reach};
use crate::rules::Effect;

/// The timeout for a request's wait for a forwarding slot.
const TURN: Duration = Duration::from_secs(20);

/// The timeout for a change at an authority.
pub(super) const CHANGE: Duration = Duration::from_secs(30);

/// The timeout for a request to a named site, which may read all its data.
const NAMED: Duration = Duration::from_secs(280);

/// The longest wait for a forwarded change to replicate here, so that the caller sees it.
const HEARD: Duration = Duration::from_secs(2);

/// The most header lines that are forwarded with a request.
const MAX_HEADER_LINES: usize = 16;

/// An estimate of the bytes that a forwarded request moves besides its target, headers and bodies.
const OVERHEAD: usize = 4096;

/// The fields of requests with a secret that an ordinary site has no use for, and could misuse.
const SECRETS_OF_AUTHORITIES: [&str; 8] = [
    "password",
    "old_password",
    "new_password",
    "secret",
    "token",
    "client_secret",
    "oidc_client_secret",
    "ldap_search_password",
];

/// Refuses a membership decision that a suspended authority forwards: this site would sign it in its place.
pub(super) fn check_suspension(call: &ApiContext, matched: &Matched) -> Result<(), Error> {
    if let Some(through) = call.through()
        && matched.route.rules.effect == Effect::Membership
        && call.services().site.records().trust().is_suspended(&through.caller.node)
    {
        return Err(error::denied("the forwarding site is suspended: connect to this site directly"));
    }
    Ok(())
}

/// From the warning about this site's allowance on, authorities may forward only the requests of administrators.
pub(super) fn check_allowance(call: &ApiContext) -> Result<(), Error> {
    if call.through().is_some_and(|through| through.caller.administers)
        && !call.authorizer().is_administrator(&call.principal)
        && let Some(problem) = call.site().uplink_usage().and_then(|it| it.state).and_then(AllowanceState::problem)
    {
        return Err(only_administrators(&call.site().name(), problem));
    }
    Ok(())
}

fn only_administrators(site: &str, problem: &str) -> Error {
    error::denied(format!("{site} {problem}, so only administrators reach it through another site"))
}

/// Forwards a request that names another site; `None`: it is for this one.
pub(super) async fn by_name(
    call: &ApiContext,
    matched: &Matched,
    body: &mut Receiving,
) -> Result<Option<Response>, Error> {
    let Some(name) = call.deciding_header(PORTOLAN_SITE)? else { return Ok(None) };
    let here = call.site();
    if name == here.name() {
        return Ok(None);
    }
    if call.principal.is_anonymous() || !call.principal.scope_allows_administration() {
        return Err(Error::unauthorized(Challenge::administration(), "log in first: this request needs an account"));
    }
    if matches!(matched.route.answer, Answer::Events(_)) {
        return Err(crate::live::events::not_forwarded());
    }
    let node = here.node_let_in(name).ok_or_else(|| Error::from(ForwardError::NoSite(name.to_owned())))?;
    let collected = call.short_body(body, error::MAX_BODY).await?;
    // A request from a site that could have sent it directly is not forwarded again, which prevents loops.
    if call.through().is_some_and(|through| through.caller.administers || !here.administers()) {
        return Err(Error::from(ForwardError::NoSite(name.to_owned())));
    }
    // Nor is a request from a site with only some projects relayed to another authority, which would answer this site
    // in full. That site contacts it directly.
    if partial(call).is_some() && here.records().present().administers(&node) {
        return Err(Error::from(ForwardError::NoSite(name.to_owned())));
    }
    if here.administers() && !here.records().present().administers(&node) {
        if !call.services().projects.has_rights_at(call.principal.kind(), &node) {
            return Err(error::denied(format!("you have no rights at {name}: ask for a role in one of its projects")));
        }
        may_reach(call, matched, &node, &collected)?;
    }
    let _slot = place(call, Some(node)).await?;
    let answered = if here.administers() || here.records().present().administers(&node) {
        // Counted here, because a refusal by that site costs it bytes too.
        let charge = |bytes| call.authorizer().is_administrator(&call.principal) || here.charge_forwarded(node, bytes);
        let request = asked(call, collected, false)?;
        let headers: usize = request.headers.iter().map(|(_, value)| value.len()).sum();
        if !charge(OVERHEAD + request.target.len() + headers + request.body.len()) {
            return Err(only_administrators(name, "has spent a tenth of its monthly allowance on forwarded requests"));
        }
        here.ask_site(node, &request, NAMED).await.inspect(|answer| _ = charge(answer.body.len()))
    } else {
        // A password is sent only to authorities. One of them relays the request and vouches for the caller.
        here.ask_authority(&asked(call, collected, true)?, NAMED).await
    };
    if matches!(answered, Err(ForwardError::Unreachable(_)))
        && let Some(permit) = call.authorizer().permit_fleet(&call.principal)
        && let Some(site) =
            call.services().admin.mesh(&permit).await.sites.iter().find(|it| it.site == name && it.is_offline())
        && let Some(since) = site.absence.as_ref().and_then(|absence| absence.since).or(site.last_contact)
    {
        let since = api_types::time(since).to_string().replace('T', " ");
        let message = format!("{name} has been offline since {since:.16} UTC, so nothing was done");
        return Err(error::with_hint(Error::unavailable(10, message), "portolan mesh sites"));
    }
    let answered = answered.map_err(Error::from)?;
    refusals::log_forwarded_to(call, name, &answered);
    Ok(Some(repeated(answered)))
}

/// Keeps passwords and the names of other projects from a site that is not an authority. It would refuse these requests too,
/// but only after reading them.
fn may_reach(call: &ApiContext, matched: &Matched, site: &NodeKey, body: &[u8]) -> Result<(), Error> {
    let is_of_account = matches!(matched.route.tag, "user" | "robot") || matched.route.rules.is_of_accounts;
    if crate::request::changes(call.method()) && is_of_account {
        return Err(error::denied("only an authority changes accounts: repeat the request without naming a site"));
    }
    if matched.route.is_of_namesakes() {
        return Err(error::denied(
            "only an authority restores or merges projects: repeat the request without naming a site",
        ));
    }
    check_for_secrets(body)?;
    let mut projects = matched.project(call.headers())?.into_iter().chain(crate::batch::named_projects(call, matched)?);
    projects.try_for_each(|key| may_name(call, site, &key))
}

/// Refuses to tell a site the name of a project that it does not carry.
fn may_name(call: &ApiContext, site: &NodeKey, key: &ProjectKey) -> Result<(), Error> {
    // A name that is hidden from the caller is forwarded like an absent one, or the response time would tell them
    // apart.
    let is_known = call.authorizer().visible(&call.principal, |seen| match key {
        ProjectKey::Name(name) => name.parse().is_ok_and(|name| seen.project(&name).is_some()),
        ProjectKey::Id(id) => u32::try_from(*id).is_ok_and(|id| seen.project_by_id(id).is_some()),
    });
    // A fleet viewer knows names that are hidden from it here. From an administrator none is hidden.
    let is_viewer = call.authorizer().permit_fleet(&call.principal).is_some()
        && call.authorizer().permit_administration(&call.principal).is_err();
    if (is_known || is_viewer) && !call.services().projects.site_covers_project(site, key) {
        Err(error::not_found("project"))
    } else {
        Ok(())
    }
}

/// Refuses a body that has a secret of the authorities, or that can't be searched for one.
fn check_for_secrets(body: &[u8]) -> Result<(), Error> {
    if body.trim_ascii().is_empty() {
        return Ok(());
    }
    let said: Option<serde_json::Map<String, Value>> = error::body(body)?;
    let is_given = |field: &&str| {
        said.iter()
            .flatten()
            .any(|(name, value)| name.trim().eq_ignore_ascii_case(field) && !value.is_null() && value != "")
    };
    SECRETS_OF_AUTHORITIES.into_iter().find(is_given).map_or(Ok(()), |field| {
        Err(error::denied(format!(
            "{field} is not sent to a site that is no authority: leave it out, or repeat the request without naming a site"
        )))
    })
}

/// Forwards a change that this site may not make to an authority.
pub(super) async fn by_authority(call: &ApiContext, body: &mut Receiving) -> Result<Response, Error> {
    let collected = call.short_body(body, error::MAX_BODY).await?;
    let asked = asked(call, collected, false)?;
    let _slot = place(call, None).await?;
    let before = call.services().projects.directory_version();
    let answered = call.services().site.ask_authority(&asked, CHANGE).await.map_err(Error::from)?;
    refusals::log_forwarded_to(call, "an authority", &answered);
    if (200..300).contains(&answered.status) {
        let received = async {
            while call.services().projects.directory_version() == before {
                call.app.clock().sleep(Duration::from_millis(20)).await;
            }
        };
        call.app.clock().within(HEARD, received).await;
    }
    Ok(repeated(answered))
}

/// Waits until the caller may have one more request in flight to another site.
pub(super) async fn place(call: &ApiContext, site: Option<NodeKey>) -> Result<Vec<WorkSlot>, Error> {
    let over_authority = !call.services().site.administers();
    in_time(call.api.forwards.take(list_queries::tenant(call), site, over_authority)).await
}

/// Takes the caller's slot for a request that another site has forwarded; `None` for a direct request.
pub(super) async fn incoming_slot(call: &ApiContext) -> Result<Option<WorkSlot>, Error> {
    let Some(through) = call.through() else { return Ok(None) };
    let places = call.api.forwards.incoming(through.caller.node);
    let slot = places.take(list_queries::tenant(call)).await;
    slot.map(Some).map_err(|_| Error::too_many(5, "too many forwarded requests are still running: try again"))
}

/// Waits until the caller may ask all sites about an image.
pub(super) async fn turn_to_ask_all(call: &ApiContext) -> Result<WorkSlot, Error> {
    in_time(call.api.forwards.all_sites.take(list_queries::tenant(call))).await
}

async fn in_time<T, E>(turn: impl Future<Output = Result<T, E>>) -> Result<T, Error> {
    tokio::time::timeout(TURN, turn)
        .await
        .ok()
        .and_then(Result::ok)
        .ok_or_else(|| Error::too_many(5, "too many requests are waiting for other sites: try again"))
}

/// Builds the request to forward; `further`: it names the site that is to answer.
fn asked(call: &ApiContext, body: Bytes, further: bool) -> Result<ForwardedRequest, Error> {
    let asker = if call.services().site.administers() {
        call.authenticator().named(&call.principal).map(ForwardedIdentity::Said)
    } else {
        password(call)?.map(ForwardedIdentity::Shown)
    };
    let asker = asker.ok_or_else(|| {
        let why = if call.principal.is_anonymous() {
            "only an authority takes this without a log-in: ask an administrator for its address"
        } else {
            "this site is not an authority: add --user NAME, or run this at an authority (see `portolan mesh sites`)"
        };
        Error::new(StatusCode::FORBIDDEN, "FORBIDDEN", why)
    })?;
    request(call, asker, &body, further)
}

/// The caller's name and password as an `Authorization` header: the request's own, or what its session carries.
///
/// # Errors
/// 401 for a session that carries none, because it began while this site needed no authority.
pub(super) fn password(call: &ApiContext) -> Result<Option<String>, Error> {
    if let Ok(ClientCredentials::Session(cookie)) = call.credentials() {
        let carried = call.authenticator().carried(&cookie).filter(|_| !call.principal.is_anonymous());
        let why = "an authority has to check your password for this: log in again";
        return carried.map(Some).ok_or_else(|| Error::unauthorized(Challenge::administration(), why));
    }
    let is_basic = |text: &&str| text.get(..6).is_some_and(|word| word.eq_ignore_ascii_case("basic "));
    Ok(call.header(AUTHORIZATION).filter(is_basic).map(str::to_owned))
}

/// As [`asked`], for a given caller.
///
/// # Errors
/// 400 for too many header lines: without some of them the request could mean something else.
pub(super) fn request(
    call: &ApiContext,
    asker: ForwardedIdentity,
    body: &[u8],
    further: bool,
) -> Result<ForwardedRequest, Error> {
    // Every line of a header is forwarded, so that the other site rejects what this one would.
    let lines = |name: &&'static str| {
        let (name, values) = (*name, call.headers().get_all(*name).iter());
        values.map(move |value| (name.to_owned(), String::from_utf8_lossy(value.as_bytes()).into_owned()))
    };
    let target = call.head.uri.path_and_query().map_or_else(|| call.path(), |target| target.as_str());
    let headers: Vec<_> = further.then_some(&PORTOLAN_SITE).into_iter().chain(&TOLD).flat_map(lines).collect();
    if headers.len() > MAX_HEADER_LINES {
        return Err(error::bad_request(format!(
            "a request for another site may have {MAX_HEADER_LINES} header lines for it"
        )));
    }
    let method = call.method().as_str().to_owned();
    Ok(ForwardedRequest {
        request: call.id.to_string(),
        asker,
        method,
        target: target.to_owned(),
        headers,
        body: body.to_vec(),
    })
}

/// The forwarding site, if it does not hold all projects.
fn partial(call: &ApiContext) -> Option<(NodeKey, Arc<SiteRoster>)> {
    let Through { caller, .. } = call.through()?;
    let roster = call.services().site.records().present();
    (!caller.administers && !roster.holds_all(&caller.node)).then_some((caller.node, roster))
}

/// Returns a filter for the scopes that the forwarding site may learn about, since an account may see more than the
/// site. Data outside any project is only for sites that hold all projects. An ordinary site can't know for whom an
/// authority relays a request, so [`check`], which runs before the relay, decides whether a request is allowed at all.
pub(super) fn tells(call: &ApiContext) -> impl Fn(Option<&ScopeId>) -> bool {
    let partial = partial(call);
    move |scope| match &partial {
        None => true,
        Some((node, roster)) => scope.is_some_and(|scope| roster.may_hold(node, scope)),
    }
}

/// The refusal of a request that is about more than the projects of the site that forwards it.
fn beyond_site() -> Error {
    error::denied("the forwarding site does not hold all projects: use another site")
}

/// Rejects a request from which a forwarding site without all projects would learn that other projects exist.
pub(super) async fn check(call: &ApiContext, matched: &Matched, body: &mut Receiving) -> Result<(), Error> {
    let Some((node, _)) = partial(call) else { return Ok(()) };
    let covers = |key: &ProjectKey| call.services().projects.site_covers_project_for(&call.principal, &node, key);
    let knows_robot = |id: u32| {
        let may = |verb| call.authorizer().permit_robot(&call.principal, verb, id).is_ok();
        [Verb::Read, Verb::Update, Verb::Delete].into_iter().any(may)
    };
    let covers_robot =
        |id: &str| id.parse().is_ok_and(|id| knows_robot(id) && call.services().projects.site_covers_robot(&node, id));
    let covers_item = |kind: &KindSpec, id: u32| {
        let project = call.services().resources.project_of_item(kind, id).flatten();
        project.is_some_and(|project| tells(call)(Some(&project.scope)))
    };
    let prefix = call.authorizer().visible(&call.principal, |model| model.robot_prefix());
    let said = if matched.route.places.is_empty() {
        Value::Null
    } else {
        // An unreadable body may name anything, so it counts as naming none of the site's projects.
        serde_json::from_slice(&call.short_body(body, error::MAX_BODY).await?).unwrap_or_default()
    };
    let site = Partial { covers: &covers, covers_robot: &covers_robot, covers_item: &covers_item, prefix };
    site.check(matched, (call.headers(), &call.query()?, &said))
}

/// The check of requests forwarded by a site with only some projects. The route table says which inputs name projects.
struct Partial<'s> {
    covers: &'s dyn Fn(&ProjectKey) -> bool,
    covers_robot: &'s dyn Fn(&str) -> bool,
    covers_item: &'s dyn Fn(&KindSpec, u32) -> bool,
    prefix: String,
}

impl Partial<'_> {
    fn check(&self, matched: &Matched, (headers, query, body): (&HeaderMap, &Query<'_>, &Value)) -> Result<(), Error> {
        match matched.route.reach() {
            Reach::Nothing => return Err(beyond_site()),
            Reach::Everything => return Ok(()),
            Reach::Named => {}
        }
        if let Some(kind) = matched.route.scoped_kind {
            if let Some(id) = matched.param(kind.routes.id_variable()) {
                let is_covered = id.parse().is_ok_and(|id| (self.covers_item)(kind, id));
                return if is_covered { Ok(()) } else { Err(error::not_found(kind.noun)) };
            }
            let scope = if matched.route.body.is_some() { body["scope"].as_str() } else { query.one("scope")? };
            if scope != Some("p") {
                return Err(beyond_site());
            }
        }
        // A project in the URL that the site does not hold is reported as absent.
        let mut named: Vec<ProjectKey> = matched.project(headers)?.into_iter().collect();
        // The id of a retention policy is that of its project.
        named.extend(matched.param("retention_id").map(|id| ProjectKey::Id(id.parse().unwrap_or_default())));
        for param in matched.route.params {
            named.extend(query.one(param.name)?.and_then(|text| self.named(param, text)));
        }
        if !named.iter().all(self.covers) {
            return Err(error::not_found("project"));
        }
        let robot = matched.param("robot_id");
        let is_covered = |place: &&str| {
            let named = at(body, place);
            // A body that names no project may still change one of the site's robots, but not create one.
            (robot.is_some() || !named.is_empty())
                && named.into_iter().all(|value| key(value).is_some_and(|key| (self.covers)(&key)))
        };
        let places = matched.route.places;
        let is_of_site = robot.is_none_or(self.covers_robot) && (places.is_empty() || body.is_object());
        // A request that names nothing has been compared with nothing.
        let names_any = !named.is_empty() || robot.is_some() || !places.is_empty();
        if names_any && is_of_site && places.iter().all(is_covered) { Ok(()) } else { Err(beyond_site()) }
    }

    /// The project that a parameter is about.
    fn named(&self, param: &Param, text: &str) -> Option<ProjectKey> {
        match param.names {
            _ if text.is_empty() => None,
            Names::Nothing => None,
            // A value that is not a number matches no project.
            Names::Project if param.holds == Holds::Number => Some(ProjectKey::Id(text.parse().unwrap_or_default())),
            Names::Project => Some(ProjectKey::Name(text.to_owned())),
            Names::Image => Some(ProjectKey::Name(project_of(text))),
            Names::Account => {
                let (project, _) = text.strip_prefix(&self.prefix)?.split_once('+')?;
                Some(ProjectKey::Name(project.to_owned()))
            }
        }
    }
}

/// The project of an image, by the usual parsing of repository names, in which a single-part name has a project too.
/// For an invalid image, returns a name that no project of the site can have.
fn project_of(image: &str) -> String {
    let name = model::TypedImage::parse(image).name;
    name.parse::<RepositoryName>().map(|name| name.project_str().to_owned()).unwrap_or_default()
}

/// Parses a project key from a body value; `None` if it can't be one.
fn key(value: &Value) -> Option<ProjectKey> {
    value.as_i64().map(ProjectKey::Id).or_else(|| value.as_str().map(|name| ProjectKey::Name(name.to_owned())))
}

/// Returns the values at a path in a body. A missing value matches none of the site's projects.
fn at<'v>(value: &'v Value, place: &str) -> Vec<&'v Value> {
    let mut found = vec![value];
    for part in place.split('/') {
        found = match part {
            "*" => found.into_iter().filter_map(Value::as_array).flatten().collect(),
            key => found.into_iter().map(|value| &value[key]).collect(),
        };
    }
    found
}

impl From<ForwardError> for Error {
    fn from(error: ForwardError) -> Self {
        let message = error.to_string();
        match error {
            ForwardError::NoSite(_) => Self::absent("NOT_FOUND", message),
            ForwardError::Unreachable(_) => error::with_hint(Self::unavailable(10, message), "portolan mesh sites"),
            ForwardError::Alone => Self::unavailable(10, message),
            ForwardError::Lost(_) => Self::new(StatusCode::GATEWAY_TIMEOUT, "UNAVAILABLE", message),
            ForwardError::TooLong => Self::new(StatusCode::PAYLOAD_TOO_LARGE, "SIZE_INVALID", message),
        }
    }
}

#[cfg(test)]
#[path = "forwarding_tests.rs"]
mod tests;
