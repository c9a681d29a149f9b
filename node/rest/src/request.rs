//! An administration API request as a handler sees it: the path parameters, the permit, the body, and response
//! builders.

use auth::Principal;
use auth::policy::{
    AdminPermit, FleetPermit, Permission, ProjectPermit, SystemPermit, VIEW_FLEET, Visibility, VisibleModel,
};
use http::header::{CONTENT_TYPE, LOCATION, WARNING};
use http::{HeaderValue, Method, StatusCode};
use protocol::RepositoryName;
use serde::Serialize;
use serde::de::DeserializeOwned;
use server::Response;
use server::body::{Body, Receiving};
use server::challenge::Challenge;

use crate::context::ApiContext;
use crate::error;
use crate::error::Error;
use crate::q::ListQuery;
use crate::route::{Matched, Need, ProjectKey};
use crate::unknown_fields::{self, IgnoredFields};

/// The authorization obtained before the handler is called, as the route requires it.
#[derive(Debug)]
pub(crate) enum Access {
    /// The route needs nothing, or the handler authorizes the request itself.
    Open,
    /// An authenticated caller.
    LoggedIn,
    /// An administrator.
    Administrator(AdminPermit),
    /// A permission over the system.
    System(SystemPermit),
    /// A permission in the project of the path.
    Project(ProjectPermit),
}

/// An authenticated and authorized API request.
#[derive(Debug)]
pub(crate) struct ApiRequest<'a> {
    pub(crate) call: &'a ApiContext,
    pub(crate) matched: Matched,
    pub(crate) body: &'a mut Receiving,
    access: Access,
    ignored: IgnoredFields,
}

impl<'a> ApiRequest<'a> {
    /// Authorizes a request for its route.
    ///
    /// # Errors
    /// 401 for an unauthenticated caller, 404 for an absent or hidden resource, 403 for a forbidden operation on a
    /// visible one.
    pub(crate) fn open(call: &'a ApiContext, matched: Matched, body: &'a mut Receiving) -> Result<Self, Error> {
        Ok(Self { call, access: Self::access(call, &matched)?, matched, body, ignored: IgnoredFields::default() })
    }

    /// Runs the route's handler, and names the fields that were ignored. A misspelt one may also explain an error.
    pub(crate) async fn handle(&mut self) -> Result<Response, Error> {
        let outcome = Box::into_pin((self.matched.route.handler)(self)).await;
        let Some(warning) = self.ignored.warning().as_deref().and_then(warning_header) else { return outcome };
        let mut response = outcome.map_err(|Error(error)| Error(error.header(WARNING, warning.clone())))?;
        response.headers_mut().append(WARNING, warning);
        Ok(response)
    }

    /// Obtains the access that the route requires, with the errors of [`ApiRequest::open`].
    pub(super) fn access(call: &ApiContext, matched: &Matched) -> Result<Access, Error> {
        let gate = call.authorizer();
        Ok(match matched.route.need {
            Need::Nothing | Need::Handler => Access::Open,
            Need::LoggedIn if call.principal.is_anonymous() || !call.principal.scope_allows_administration() => {
                return Err(unauthorized(call));
            }
            Need::LoggedIn => Access::LoggedIn,
            Need::Administrator => Access::Administrator(
                gate.permit_administration(&call.principal).map_err(|denied| refused_by_system(call, denied))?,
            ),
            Need::System(permission) => Access::System(
                gate.permit_system(&call.principal, permission).map_err(|denied| refused_by_system(call, denied))?,
            ),
            Need::SystemOrFleet(permission) => Access::System(
                gate.permit_system(&call.principal, VIEW_FLEET)
                    .or_else(|_| gate.permit_system(&call.principal, permission))
                    .map_err(|denied| refused_by_system(call, denied))?,
            ),
            Need::Project(permission) => Access::Project(project(call, matched, permission)?),
        })
    }

    /// The caller.
    pub(crate) fn principal(&self) -> &Principal {
        &self.call.principal
    }

    /// The caller's visibility.
    pub(crate) fn visibility(&self) -> Visibility {
        self.call.authorizer().visibility(&self.call.principal)
    }

    /// Looks something up in the part of the model that the caller may see.
    pub(crate) fn visible<T>(&self, read: impl FnOnce(VisibleModel<'_>) -> T) -> T {
        self.call.authorizer().visible(&self.call.principal, read)
    }

    /// The permit of a route that needs one in its project.
    pub(crate) fn project(&self) -> Result<&ProjectPermit, Error> {
        match &self.access {
            Access::Project(permit) => Ok(permit),
            Access::Open | Access::LoggedIn | Access::Administrator(_) | Access::System(_) => Err(self.misplaced()),
        }
    }

    /// The permit of a route that needs one over the system.
    pub(crate) fn system(&self) -> Result<&SystemPermit, Error> {
        match &self.access {
            Access::System(permit) => Ok(permit),
            Access::Open | Access::LoggedIn | Access::Administrator(_) | Access::Project(_) => Err(self.misplaced()),
        }
    }

    /// The permit of a route for fleet viewers.
    pub(crate) fn fleet(&self) -> Result<&FleetPermit, Error> {
        self.system()?.fleet().ok_or_else(|| self.misplaced())
    }

    /// The permit of a route for administrators.
    pub(crate) fn administrator(&self) -> Result<&AdminPermit, Error> {
        match &self.access {
            Access::Administrator(permit) => Ok(permit),
            Access::Open | Access::LoggedIn | Access::System(_) | Access::Project(_) => Err(self.misplaced()),
        }
    }

    fn misplaced(&self) -> Error {
        let route = self.matched.route;
        Error::internal(format!("{} {} has no such permit in the table of routes", route.method, route.path))
    }

    /// Obtains a permit in a project, for handlers that authorize requests themselves.
    ///
    /// # Errors
    /// As [`ApiRequest::open`].
    pub(crate) fn permit_project(&self, permission: Permission, key: &ProjectKey) -> Result<ProjectPermit, Error> {
        let permit = self.call.authorizer().permit_project(&self.call.principal, permission, key);
        permit.map_err(|denied| lacks(self.call, denied, permission))
    }

    /// Obtains a permit for the resource in the path, for handlers that choose the permission themselves.
    ///
    /// # Errors
    /// As [`ApiRequest::open`].
    pub(crate) fn permit_of_path(&self, permission: Permission) -> Result<ProjectPermit, Error> {
        project(self.call, &self.matched, permission)
    }

    /// A permit for something in a repository the path does not name.
    ///
    /// # Errors
    /// As [`ApiRequest::open`].
    pub(crate) fn permit_repository(
        &self,
        permission: Permission,
        repository: &RepositoryName,
    ) -> Result<ProjectPermit, Error> {
        let permit = self.call.authorizer().permit_in_repository(&self.call.principal, permission, repository);
        permit.map_err(|denied| lacks(self.call, denied, permission))
    }

    /// Obtains a system permit, for handlers that authorize requests themselves.
    ///
    /// # Errors
    /// As [`ApiRequest::open`].
    pub(crate) fn permit_system(&self, permission: Permission) -> Result<SystemPermit, Error> {
        let permit = self.call.authorizer().permit_system(&self.call.principal, permission);
        permit.map_err(|denied| refused_by_system(self.call, denied))
    }

    /// Requires an authenticated caller, for handlers that authorize requests themselves.
    ///
    /// # Errors
    /// 401.
    pub(crate) fn logged_in(&self) -> Result<&Principal, Error> {
        if self.call.principal.is_anonymous() || !self.call.principal.scope_allows_administration() {
            return Err(unauthorized(self.call));
        }
        Ok(&self.call.principal)
    }

    /// Parses the list parameters.
    ///
    /// # Errors
    /// 400, 422.
    pub(crate) fn list(&self) -> Result<ListQuery, Error> {
        ListQuery::read(&self.call.query()?)
    }

    /// Parses the body, then authorizes the request again: a slow sender may have lost its rights meanwhile.
    /// The change itself rechecks a project permit.
    ///
    /// # Errors
    /// 400, 413; as [`ApiRequest::open`].
    pub(crate) async fn read<T: DeserializeOwned>(&mut self) -> Result<T, Error> {
        self.read_within(error::MAX_BODY).await
    }

    /// Parses the body with a custom size limit.
    ///
    /// # Errors
    /// As [`ApiRequest::read`].
    pub(crate) async fn read_within<T: DeserializeOwned>(&mut self, most: usize) -> Result<T, Error> {
        let body = self.read_and_recheck(most).await?;
        self.parse(&body)
    }

    /// Parses a body as strictly as the route requires.
    pub(crate) fn parse<T: DeserializeOwned>(&mut self, body: &[u8]) -> Result<T, Error> {
        if unknown_fields::are_ignored(self.matched.route, self.call.headers()) {
            self.ignored.parse(body)
        } else {
            error::body(body)
        }
    }

    /// Whether a key of a body that is a map is unknown, and to be left out. The response then names it.
    pub(crate) fn ignore(&mut self, key: &str, known: impl Iterator<Item = &'static str>) -> bool {
        unknown_fields::are_ignored(self.matched.route, self.call.headers()) && self.ignored.add(key, known)
    }

    /// The part that is compiled once for all types.
    async fn read_and_recheck(&mut self, most: usize) -> Result<bytes::Bytes, Error> {
        let body = self.call.short_body(self.body, most).await?;
        let (gate, principal) = (self.call.authorizer(), &self.call.principal);
        let again = match &self.access {
            Access::Administrator(_) => gate.permit_administration(principal).map(Access::Administrator),
            Access::System(permit) => gate.permit_system(principal, permit.permission()).map(Access::System),
            Access::Project(_) => {
                // The project may have been deleted, and its name reused.
                if let Need::Project(permission) = self.matched.route.need {
                    self.access = Access::Project(project(self.call, &self.matched, permission)?);
                }
                return Ok(body);
            }
            Access::Open | Access::LoggedIn => return Ok(body),
        };
        self.access = again.map_err(|denied| refused_by_system(self.call, denied))?;
        Ok(body)
    }

    /// 201 with the location of the new resource.
    pub(crate) fn created(&self, location: &str) -> Response {
        let mut response = Self::status(StatusCode::CREATED);
        if let Ok(location) = HeaderValue::try_from(location) {
            response.headers_mut().insert(LOCATION, location);
        }
        response
    }

    /// Warns about fields that were accepted and have no effect. Clients send them routinely, so they can't be
    /// rejected.
    pub(crate) fn ignoring(response: Response, fields: &[(bool, &'static str)]) -> Response {
        let why: Vec<_> = fields.iter().filter(|(is_given, _)| *is_given).map(|(_, why)| *why).collect();
        Self::warning(response, (!why.is_empty()).then(|| why.join("; ")).as_deref())
    }

    /// Adds a `Warning` header to a success, which says what was not done and why.
    pub(crate) fn warning(mut response: Response, text: Option<&str>) -> Response {
        if let Some(header) = text.and_then(warning_header) {
            response.headers_mut().append(WARNING, header);
        }
        response
    }

    /// A response with only a status.
    pub(crate) fn status(status: StatusCode) -> Response {
        let mut response = Response::new(Body::empty());
        *response.status_mut() = status;
        response
    }

    /// 200 without a body.
    pub(crate) fn done() -> Response {
        Self::status(StatusCode::OK)
    }

    /// 200 with an object.
    ///
    /// # Errors
    /// 500 when it can't be written as JSON.
    pub(crate) fn json(value: &impl Serialize) -> Result<Response, Error> {
        let body = serde_json::to_vec(value).map_err(Error::internal)?;
        let mut response = Response::new(Body::full(body));
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json; charset=utf-8"));
        Ok(response)
    }

    /// 200 with text.
    pub(crate) fn text(text: impl Into<bytes::Bytes>) -> Response {
        let mut response = Response::new(Body::full(text));
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
        response
    }
}

/// Whether a request states a preference (RFC 7240).
pub(crate) fn prefers(headers: &http::HeaderMap, preference: &str) -> bool {
    let mut stated = headers.get_all("prefer").iter().flat_map(|it| it.to_str().unwrap_or_default().split(','));
    stated.any(|it| it.trim().eq_ignore_ascii_case(preference))
}

fn warning_header(text: &str) -> Option<HeaderValue> {
    let text = text.replace(|c: char| !matches!(c, ' '..='~') || "\"\\".contains(c), "'");
    HeaderValue::try_from(format!("299 - \"{text}\"")).ok()
}

/// The permit of a route with a project, and perhaps a repository, in its path.
fn project(call: &ApiContext, matched: &Matched, permission: Permission) -> Result<ProjectPermit, Error> {
    let key = matched.project(call.headers())?.ok_or_else(|| Error::internal("a route without a project"))?;
    let in_repository = || {
        let (ProjectKey::Name(project), path) = (&key, matched.param("repository_name")?) else { return None };
        format!("{project}/{path}").parse::<RepositoryName>().ok()
    };
    // In a public cache, a visitor's rights depend on the repository. A route about one image has that in its query.
    let in_public_cache = || {
        let param = matched.route.params.iter().find(|param| param.name == "image" && param.required)?;
        let query = call.query().ok()?;
        let repository: RepositoryName = model::TypedImage::parse(query.one(param.name).ok()??).name.parse().ok()?;
        let is_in_project = matches!(&key, ProjectKey::Name(project) if project == repository.project_str());
        (is_in_project && call.authorizer().may_visit(&call.principal, &repository)).then_some(repository)
    };
    let permit = match in_repository().or_else(in_public_cache) {
        Some(repository) => call.authorizer().permit_in_repository(&call.principal, permission, &repository),
        None => call.authorizer().permit_project(&call.principal, permission, &key),
    };
    permit.map_err(|denied| lacks(call, denied, permission))
}

fn unauthorized(call: &ApiContext) -> Error {
    let why = match call.principal.key_access() {
        Some(_) => "this access key is for registry clients: the API needs a key with the access `api`",
        None => "log in first: this request needs an account",
    };
    Error::unauthorized(Challenge::administration(), why)
}

pub(crate) fn refused(call: &ApiContext, denied: auth::policy::AccessDenial) -> Error {
    use auth::policy::AccessDenial;
    match denied {
        AccessDenial::Challenge => unauthorized(call),
        AccessDenial::Forbidden if call.principal.is_anonymous() => unauthorized(call),
        AccessDenial::Forbidden => error::forbidden(),
        AccessDenial::Absent => error::not_found("project"),
    }
}

/// As [`refused`], with the name of the permission that is missing.
fn lacks(call: &ApiContext, denied: auth::policy::AccessDenial, permission: Permission) -> Error {
    match refused(call, denied) {
        error if error.status() == StatusCode::FORBIDDEN => error::forbidden_without(permission),
        error => error,
    }
}

/// As [`refused`], for operations that are up to system administrators.
pub(crate) fn refused_by_system(call: &ApiContext, denied: auth::policy::AccessDenial) -> Error {
    match refused(call, denied) {
        error if error.status() == StatusCode::FORBIDDEN => error::forbidden_by_system(),
        error => error,
    }
}

/// Whether a request of this method changes something.
pub(crate) fn changes(method: &Method) -> bool {
    !matches!(*method, Method::GET | Method::HEAD)
}
