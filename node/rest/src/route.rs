//! The description of a route, and the values that a request gives to its variable segments.
#![expect(missing_docs, reason = "public for the tests; plain fields need no comment")]

use std::collections::BTreeMap;
use std::ops::Deref;

use auth::policy::{Permission, Resource, VIEW_FLEET, Verb};
use http::HeaderMap;
use resources::KindSpec;
use schemars::{Schema, SchemaGenerator};
use server::Response;

use crate::error;
use crate::error::Error;
use crate::q::flag;
use crate::request::ApiRequest;
use crate::rules::{Effect, Rules};

pub(crate) use auth::policy::ProjectKey;

/// The prefix of all paths.
pub const PREFIX: &str = "/api/v2.0";

/// The segments that name a project: by name, and by name or id.
const PROJECT: &str = "project_name";
const PROJECT_KEY: &str = "project_name_or_id";

/// Says whether the project segment is a name although it has only digits.
const X_IS_RESOURCE_NAME: &str = "x-is-resource-name";

/// The authorization that a route requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// Nothing: not even a login.
    Nothing,
    /// Any account.
    LoggedIn,
    /// The system administrator.
    Administrator,
    /// A right over the system.
    System(Permission),
    /// A right over the system, or else that of a fleet viewer.
    SystemOrFleet(Permission),
    /// A right in the project of the path.
    Project(Permission),
    /// One of several; the handler authorizes the request itself.
    Handler,
}

/// The right of fleet viewers. Only for queries that reveal no secret and no content of an image.
pub const FLEET: Need = Need::System(VIEW_FLEET);

/// A right over the system, or else [`FLEET`].
pub(crate) const fn on_system_or_fleet(resource: Resource, action: Verb) -> Need {
    Need::SystemOrFleet(Permission::new(resource, action))
}

/// A right over the system.
pub(crate) const fn on_system(resource: Resource, action: Verb) -> Need {
    Need::System(Permission::new(resource, action))
}

/// A right in the project of the path.
pub(crate) const fn on_project(resource: Resource, action: Verb) -> Need {
    Need::Project(Permission::new(resource, action))
}

/// Makes the schema of a type; [`of`] is one for each.
pub type SchemaOf = fn(&mut SchemaGenerator) -> Schema;

/// The schema of `T`. Only tests read schemas, so their code stays out of the program.
#[cfg(test)]
pub(crate) fn of<T: schemars::JsonSchema>(generator: &mut SchemaGenerator) -> Schema {
    generator.subschema_for::<T>()
}

#[cfg(not(test))]
#[expect(clippy::extra_unused_type_parameters, reason = "as in the tests")]
pub(crate) fn of<T>(_: &mut SchemaGenerator) -> Schema {
    Schema::default()
}

/// An object of strings.
pub(crate) type Words = BTreeMap<String, String>;

/// The type of a query parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holds {
    /// Any text.
    Text,
    /// A whole number.
    Number,
    /// `true` or `false`.
    Flag,
}

/// The kind of project resource that a request input names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Names {
    /// Nothing of any project.
    Nothing,
    /// A project, by its number or its name.
    Project,
    /// A repository, with a tag or a digest or without.
    Image,
    /// An account, which may be a project's robot.
    Account,
}

/// The paths at which a body names projects: keys separated by slashes, with `*` for each element of a list.
pub type Places = &'static [&'static str];

/// A body that names no project.
pub(crate) const NO_PROJECT: Places = &[];

/// The requests to a route that a site without all projects may forward.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// None: the route reveals projects that the request does not name.
    Nothing,
    /// All: every site already knows the route's data.
    Everything,
    /// Those that name only projects which the site holds.
    Named,
}

/// A parameter of the query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Param {
    pub name: &'static str,
    pub holds: Holds,
    pub required: bool,
    pub names: Names,
}

impl Param {
    /// Text that may be absent.
    pub(crate) const fn text(name: &'static str, names: Names) -> Self {
        Self { name, holds: Holds::Text, required: false, names }
    }

    /// Text that must be there.
    pub(crate) const fn needed(name: &'static str, names: Names) -> Self {
        Self { name, holds: Holds::Text, required: true, names }
    }

    /// A number that may be absent.
    pub(crate) const fn number(name: &'static str, names: Names) -> Self {
        Self { name, holds: Holds::Number, required: false, names }
    }

    /// An optional boolean.
    pub(crate) const fn flag(name: &'static str) -> Self {
        Self { name, holds: Holds::Flag, required: false, names: Names::Nothing }
    }
}

/// The list parameters that a route takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listing {
    /// It is not a list.
    No,
    /// By `page` and `page_size`.
    Pages,
    /// Also by `q` and `sort`.
    Queried,
}

/// The body of a successful response.
#[derive(Clone, Copy, Debug)]
pub enum Answer {
    /// No body.
    Empty,
    /// An object.
    Json(SchemaOf),
    /// An array of objects.
    List(SchemaOf),
    /// Server-sent events without an end, each with such an object.
    Events(SchemaOf),
    /// Text.
    Text,
    /// Bytes.
    File,
}

/// Answers a request whose permit has been obtained. The caller pins the future: see [`base::workers::erased`].
pub(crate) type RouteHandler =
    for<'a> fn(&'a mut ApiRequest<'_>) -> Box<dyn Future<Output = Result<Response, Error>> + Send + 'a>;

/// One operation on one resource, with its handler.
#[derive(Clone, Copy, Debug)]
pub struct Route {
    /// Harbor's `operationId`, or ours in the same style.
    pub operation: &'static str,
    pub(crate) handler: RouteHandler,
    spec: RouteSpec,
}

impl Route {
    /// Whether it is one of Portolan's own routes and has all its parameters in the query.
    pub fn reads_only_query(&self) -> bool {
        let has_body = self.body.is_some() || self.rules.has_file;
        self.path.starts_with("/mesh/") && !self.params.is_empty() && !has_body
    }
}

impl Deref for Route {
    type Target = RouteSpec;

    fn deref(&self) -> &RouteSpec {
        &self.spec
    }
}

/// A list of routes. Each entry is `"operationId" => call of the handler, description;`.
macro_rules! routes {
    (|$ask:ident| $($operation:literal => $answer:expr, $spec:expr;)+) => {
        &[$($spec.serves($operation, |#[allow(unused_variables)] $ask| Box::new(async move { $answer })),)+]
    };
}
pub(crate) use routes;

/// The description of a route. [`RouteSpec::serves`] adds the handler, without which it can't enter the table.
#[derive(Clone, Copy, Debug)]
pub struct RouteSpec {
    pub method: &'static str,
    /// Below [`PREFIX`]; `{name}` stands for one segment.
    pub path: &'static str,
    pub tag: &'static str,
    pub need: Need,
    pub(crate) rules: Rules,
    pub summary: &'static str,
    pub params: &'static [Param],
    pub last_param: Option<Param>,
    pub listing: Listing,
    /// Whether the response may need a long scan: see `server::list_queries`.
    pub list_queries: bool,
    pub body: Option<SchemaOf>,
    /// The paths at which the body names projects.
    pub places: Places,
    reach: Option<Reach>,
    /// The governed kind of the route, if each of its items belongs either to a project or to the system.
    pub scoped_kind: Option<&'static KindSpec>,
    pub answer: Answer,
    /// Whether success is 201 with `Location`, not 200.
    pub created: bool,
    /// Whether success is 202, because the work continues.
    pub accepted: bool,
}

macro_rules! methods {
    ($($function:ident($($given:ident)?) = $method:literal, $effect:expr;)+) => {
        $(
            #[doc = concat!("A route for `", $method, "` that answers 200 and nothing else.")]
            pub(crate) const fn $function(
                $($given: Effect,)?
                path: &'static str,
                tag: &'static str,
                need: Need,
                summary: &'static str,
            ) -> RouteSpec {
                RouteSpec {
                    method: $method,
                    path,
                    tag,
                    need,
                    rules: Rules::of($effect),
                    summary,
                    params: &[],
                    last_param: None,
                    listing: Listing::No,
                    list_queries: false,
                    body: None,
                    places: NO_PROJECT,
                    reach: None,
                    scoped_kind: None,
                    answer: Answer::Empty,
                    created: false,
                    accepted: false,
                }
            }
        )+
    };
}

methods! {
    get() = "GET", Effect::Query;
    head() = "HEAD", Effect::Query;
    post(effect) = "POST", effect;
    put(effect) = "PUT", effect;
    patch(effect) = "PATCH", effect;
    delete(effect) = "DELETE", effect;
}

impl RouteSpec {
    /// The route with this description.
    pub(crate) const fn serves(self, operation: &'static str, handler: RouteHandler) -> Route {
        // The unit tests read the table and call no handler, so they need not compile any. `tests/api` calls them.
        let handler: RouteHandler = if cfg!(test) { |_| Box::new(std::future::pending()) } else { handler };
        Route { operation, handler, spec: self }
    }

    /// Has these parameters in its query.
    pub(crate) const fn with(mut self, params: &'static [Param]) -> Self {
        self.params = params;
        self
    }

    /// Adds one more boolean query parameter.
    pub(crate) const fn with_flag(mut self, name: &'static str) -> Self {
        self.last_param = Some(Param::flag(name));
        self
    }

    /// Takes a body, which names projects at these places.
    pub(crate) const fn takes(mut self, body: SchemaOf, places: Places) -> Self {
        self.body = Some(body);
        self.places = places;
        self
    }

    /// Marks a route about data that every site knows: users, groups and roles.
    pub(crate) const fn of_all_sites(mut self) -> Self {
        self.reach = Some(Reach::Everything);
        self
    }

    /// Marks a route about deleted or later projects with the name in its path. A site that holds the present one does
    /// not hold those.
    pub(crate) const fn of_same_name(mut self) -> Self {
        self.reach = Some(Reach::Nothing);
        self
    }

    /// See [`Self::of_same_name`].
    pub(crate) fn is_of_namesakes(&self) -> bool {
        self.reach == Some(Reach::Nothing)
    }

    /// Marks a route that is only about the projects its inputs name, though none is in its path.
    pub(crate) const fn of_named(mut self) -> Self {
        self.reach = Some(Reach::Named);
        self
    }

    /// Marks a route about the project of the item in its path, or else the one that `scope` and `project_id` name.
    pub(crate) const fn of_scoped_kind(mut self, kind: &'static KindSpec) -> Self {
        self.scoped_kind = Some(kind);
        self.of_named()
    }

    /// The requests that a site without all projects may forward. The default is none.
    pub fn reach(&self) -> Reach {
        let has_project = || self.variables().any(|name| matches!(name, PROJECT | PROJECT_KEY));
        match self.reach {
            Some(reach) => reach,
            None if has_project() => Reach::Named,
            None if self.need == Need::Nothing && self.method == "GET" => Reach::Everything,
            None => Reach::Nothing,
        }
    }

    /// Answers an object.
    pub(crate) const fn gives(mut self, answer: SchemaOf) -> Self {
        self.answer = Answer::Json(answer);
        self
    }

    /// Answers a page of a list that can be filtered and sorted.
    pub(crate) const fn lists(mut self, item: SchemaOf) -> Self {
        self.answer = Answer::List(item);
        self.listing = Listing::Queried;
        self.list_queries()
    }

    /// Answers a page of a list.
    pub(crate) const fn pages(mut self, item: SchemaOf) -> Self {
        self.answer = Answer::List(item);
        self.listing = Listing::Pages;
        self.list_queries()
    }

    /// Marks a route that may need a long scan, as every list does.
    pub(crate) const fn list_queries(mut self) -> Self {
        self.list_queries = true;
        self
    }

    /// Answers with server-sent events.
    pub(crate) const fn streams(mut self, event: SchemaOf) -> Self {
        self.answer = Answer::Events(event);
        self
    }

    /// Answers text.
    pub(crate) const fn text(mut self) -> Self {
        self.answer = Answer::Text;
        self
    }

    /// Answers bytes.
    pub(crate) const fn file(mut self) -> Self {
        self.answer = Answer::File;
        self
    }

    /// Answers 202.
    pub(crate) const fn accepts(mut self) -> Self {
        self.accepted = true;
        self
    }

    /// Answers 201 with `Location`.
    pub(crate) const fn creates(mut self) -> Self {
        self.created = true;
        self
    }

    /// The names of the variable segments, in their order.
    pub fn variables(&self) -> impl Iterator<Item = &'static str> {
        self.path.split('/').filter_map(variable)
    }
}

pub(super) fn variable(segment: &'static str) -> Option<&'static str> {
    segment.strip_prefix('{')?.strip_suffix('}')
}

/// A route and the values of its variable segments.
#[derive(Clone, Debug)]
pub(crate) struct Matched {
    pub(crate) route: &'static Route,
    pub(super) params: Vec<(&'static str, String)>,
}

impl Matched {
    /// The decoded value of the segment `{name}`. It is unvalidated text, which a handler parses.
    pub(crate) fn param(&self, name: &str) -> Option<&str> {
        self.params.iter().find(|(n, _)| *n == name).map(|(_, value)| value.as_str())
    }

    /// The number in the segment `{name}`.
    ///
    /// # Errors
    /// 422 unless it is a positive number.
    pub(crate) fn id(&self, name: &str) -> Result<i64, Error> {
        let text = self.param(name).unwrap_or_default();
        digits(text).ok_or_else(|| error::unprocessable(format!("{name} in path must be a positive number")))
    }

    /// The project of the path; `None` when it has none.
    ///
    /// # Errors
    /// 422 for an `X-Is-Resource-Name` that is not a boolean.
    pub(crate) fn project(&self, headers: &HeaderMap) -> Result<Option<ProjectKey>, Error> {
        if let Some(name) = self.param(PROJECT) {
            return Ok(Some(ProjectKey::Name(name.to_owned())));
        }
        let Some(text) = self.param(PROJECT_KEY) else { return Ok(None) };
        let mut said = headers.get_all(X_IS_RESOURCE_NAME).iter().map(|value| value.as_bytes());
        let is_name = match (said.next(), said.next()) {
            (None | Some(b""), None) => Some(false),
            (Some(text), None) => std::str::from_utf8(text).ok().and_then(flag),
            (Some(_) | None, _) => None,
        };
        let is_name = is_name.ok_or_else(|| error::unprocessable("X-Is-Resource-Name must be true or false"))?;
        let id = if is_name { None } else { digits(text) };
        Ok(Some(id.map_or_else(|| ProjectKey::Name(text.to_owned()), ProjectKey::Id)))
    }
}

fn digits(text: &str) -> Option<i64> {
    let plain = !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    // A leading zero would be a second spelling.
    if plain && !text.starts_with('0') { text.parse().ok() } else { None }
}

#[cfg(test)]
#[path = "route_tests.rs"]
mod tests;
