//! The routes and handlers of all governed kinds, built from their descriptions.

use auth::policy::Verb;
use features::{KindVisitor, ListedKind, visit_kinds};
use http::StatusCode;
use model::StoredItem as _;
use protocol::record::RecordKind;
use resources::{GovernedError, GovernedPermit, GovernedResource, ItemProperty, KindAccess, KindSpec, ListFilters};
use scanning::ScannerKind;
use server::Response;

use crate::error::Error;
use crate::paged::{Page, Paged};
use crate::q::{Field, Filter, ListQuery};
use crate::request::{ApiRequest, refused_by_system};
use crate::route::{Listing, NO_PROJECT, Names, Need, PREFIX, Param, Places, ProjectKey, Route, RouteSpec, of};
use crate::rules::Effect;
use crate::{error, q, route, sorted};

/// The kinds whose items tell how a site or an upstream stands.
const SHOWING_STATE: [RecordKind; 2] = [RecordKind::UPSTREAM, RecordKind::TAG_OVERRIDE];

/// The routes of all kinds. Called once, for the table of routes.
pub(super) fn routes() -> Vec<Route> {
    let mut routes = KindTable(Vec::new());
    visit_kinds(&mut routes);
    routes.0
}

struct KindTable(Vec<Route>);

impl KindVisitor for KindTable {
    fn visit<K: ListedKind>(&mut self) {
        let KindSpec { access, routes, .. } = K::SPEC;
        let (collection, item, tag) = (routes.collection(), routes.path, routes.tag);
        let need = |verb| need(*access, verb);
        let read = |route: RouteSpec| if chooses_scope(K::SPEC) { route.of_scoped_kind(K::SPEC) } else { route };
        let write =
            |route: RouteSpec| if *access == KindAccess::Administrator { route.of_all_sites() } else { read(route) };
        let show = |route: RouteSpec| if SHOWING_STATE.contains(&K::SPEC.record) { route.shows_state() } else { route };
        let mut params: Vec<_> = routes.filters.iter().map(|name| Param::text(name, Names::Nothing)).collect();
        let mut places: Places = NO_PROJECT;
        if chooses_scope(K::SPEC) {
            params.extend([Param::text("scope", Names::Nothing), Param::number("project_id", Names::Project)]);
            places = &["project_id"];
        }

        let route = route::get(collection, tag, need(Verb::List), routes.list.1).with(params.leak());
        let route =
            if routes.filters.contains(&"sort") { route.pages(of::<K::Answer>) } else { route.lists(of::<K::Answer>) };
        self.0.push(show(read(route)).dry_run().serves(routes.list.0, |req| Box::new(list::<K>(req))));
        if let Some((id, summary)) = routes.create {
            let route = route::post(Effect::Change, collection, tag, need(Verb::Create), summary)
                .takes(of::<K::Create>, places);
            self.0.push(write(route).creates().dry_run().serves(id, |req| Box::new(create::<K>(req))));
        }
        let route = route::get(item, tag, need(Verb::Read), routes.get.1).gives(of::<K::Answer>);
        self.0.push(show(read(route)).dry_run().serves(routes.get.0, |req| Box::new(get::<K>(req))));
        let route = route::put(Effect::Change, item, tag, need(Verb::Update), routes.update.1)
            .takes(of::<K::Update>, NO_PROJECT);
        self.0.push(write(route).dry_run().serves(routes.update.0, |req| Box::new(update::<K>(req))));
        if let Some((id, summary)) = routes.delete {
            let route = route::delete(Effect::Change, item, tag, need(Verb::Delete), summary);
            let route = if K::ANSWERS_DELETE { route.gives(of::<K::Answer>) } else { route };
            self.0.push(write(route).dry_run().serves(id, |req| Box::new(delete::<K>(req))));
        }
    }
}

/// The authorization that is checked before a handler is called.
const fn need(access: KindAccess, verb: Verb) -> Need {
    match access {
        KindAccess::Administrator if access.is_open_to_accounts(verb) => Need::LoggedIn,
        KindAccess::Administrator => Need::Administrator,
        KindAccess::System(resource) => route::on_system(resource, verb),
        KindAccess::Project(resource) => Need::Project(KindAccess::permission(resource, verb)),
        KindAccess::SystemOrProject(_) => Need::Handler,
    }
}

const fn chooses_scope(spec: &KindSpec) -> bool {
    matches!(spec.access, KindAccess::SystemOrProject(_))
}

/// The permit for an operation in a project, or in the system.
fn permit(
    req: &ApiRequest<'_>,
    spec: &KindSpec,
    verb: Verb,
    project: Option<&ProjectKey>,
) -> Result<GovernedPermit, Error> {
    match (spec.access, project) {
        (access, None) if access.is_open_to_accounts(verb) => Ok(GovernedPermit::Account(req.logged_in()?.actor())),
        (KindAccess::Administrator, None) => {
            let permit = req.call.authorizer().permit_administration(req.principal());
            permit.map(GovernedPermit::Administrator).map_err(|denied| refused_by_system(req.call, denied))
        }
        (KindAccess::System(resource) | KindAccess::SystemOrProject(resource), None) => {
            req.permit_system(KindAccess::permission(resource, verb)).map(GovernedPermit::System)
        }
        (KindAccess::Project(resource) | KindAccess::SystemOrProject(resource), Some(project)) => {
            req.permit_project(KindAccess::permission(resource, verb), project).map(GovernedPermit::Project)
        }
        (_, _) => Err(Error::internal(format!("the path {} does not fit the access of its kind", spec.routes.path))),
    }
}

/// The permit for the place that a request names: by its path, or by `scope` and `project_id`.
fn place_permit(
    req: &ApiRequest<'_>,
    spec: &KindSpec,
    verb: Verb,
    scope: (Option<&str>, Option<i64>),
) -> Result<GovernedPermit, Error> {
    let project = match scope {
        _ if !chooses_scope(spec) => req.matched.project(req.call.headers())?,
        (Some("g"), _) => None,
        (Some("p"), Some(id @ 1..)) => Some(ProjectKey::Id(id)),
        (Some("p"), _) => return Err(error::bad_request("scope p needs a project_id")),
        _ => return Err(error::bad_request("scope must be g for the system or p for a project")),
    };
    permit(req, spec, verb, project.as_ref())
}

/// The id in the path, and the permit for that item. An item that the caller may not see is answered like an absent one.
pub(super) fn item_permit(req: &ApiRequest<'_>, spec: &KindSpec, verb: Verb) -> Result<(u32, GovernedPermit), Error> {
    let absent = || error::not_found(spec.noun);
    let variable = spec.routes.id_variable();
    let id = match req.matched.param(variable).filter(|_| spec == ScannerKind::SPEC) {
        Some(uuid) => crate::scanners::id_of(uuid)?,
        None => u32::try_from(req.matched.id(variable)?).map_err(|_| absent())?,
    };
    if !chooses_scope(spec) {
        return Ok((id, place_permit(req, spec, verb, (None, None))?));
    }
    let Some(project) = req.call.services().resources.project_of_item(spec, id) else {
        return req.logged_in().and_then(|_| Err(absent()));
    };
    let project = project.map(|project| ProjectKey::Id(project.settings.id.into()));
    // A caller may see a project and still not its items.
    let is_hidden = || project.is_some() && permit(req, spec, Verb::Read, project.as_ref()).is_err();
    match permit(req, spec, verb, project.as_ref()) {
        Err(error) if error.status() == StatusCode::NOT_FOUND => Err(absent()),
        Err(error) if error.status() == StatusCode::FORBIDDEN && is_hidden() => Err(absent()),
        permit => Ok((id, permit?)),
    }
}

fn project_id(permit: &GovernedPermit) -> Option<u32> {
    permit.project().map(|project| project.settings.id)
}

fn field<'a, K: ListedKind>(item: &'a K::Item, key: &str) -> Option<Field<'a>> {
    let property = match key {
        "id" => ItemProperty::Number(item.id().into()),
        "name" => ItemProperty::Text(item.name()),
        _ => K::property(item, key)?,
    };
    Some(match property {
        ItemProperty::Text(text) => Field::Text(text),
        ItemProperty::Number(number) => Field::Number(number),
        ItemProperty::Flag(flag) => Field::Flag(flag),
        ItemProperty::Time(at) => Field::at(at),
    })
}

async fn list<K: ListedKind>(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (query, services) = (req.call.query()?, req.call.services());
    let mut filters = ListFilters::new();
    for Param { name, .. } in req.matched.route.params {
        filters.extend(query.one(name)?.filter(|value| !value.is_empty()).map(|value| (*name, value)));
    }
    let asked = if req.matched.route.listing == Listing::Queried {
        req.list()?
    } else {
        let sort = q::sort(query.one("sort")?.unwrap_or_default())?;
        ListQuery { filter: Filter::parse("")?, sort, page: Page::read(&query)? }
    };
    let project = filters.get("project_id").map(|id| id.parse::<i64>()).transpose();
    let project = project.map_err(|_| error::unprocessable("project_id in query must be a number"))?;
    let permit = place_permit(req, K::SPEC, Verb::List, (filters.get("scope").copied(), project))?;
    let items = services.resources.items::<K>(K::service(services), &permit, &filters).await?;
    let Paged { items, total, page } = sorted::page(&asked, items.into_iter(), |item, key| field::<K>(item, key));
    let mut shown = Vec::with_capacity(items.len());
    for item in items {
        shown.push(K::show(K::service(services), &item, project_id(&permit)).await?);
    }
    Paged { items: shown, total, page }.respond(&req.call.head.uri)
}

async fn create<K: ListedKind>(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    req.logged_in()?;
    let change: K::Change = req.read::<K::Create>().await?.into();
    let permit = place_permit(req, K::SPEC, Verb::Create, K::requested_scope(&change))?;
    let is_mixed = matches!(K::requested_scope(&change), (Some("g"), Some(1..)));
    // Harbor's clients send a project with a global label, which restricts nothing.
    if is_mixed && K::SPEC.record != RecordKind::LABEL {
        return Err(error::bad_request("scope g is the whole mesh: leave project_id out, or use the scope p"));
    }
    let id = req
        .call
        .services()
        .resources
        .save_item::<K>(K::service(req.call.services()), &permit, None, change, &req.call.id)
        .await?;
    let collection = K::SPEC.routes.collection_in(&project_id(&permit).unwrap_or_default().to_string());
    let created = warned::<K>(req, &permit, id, req.created(&format!("{PREFIX}{collection}/{id}"))).await;
    Ok(ApiRequest::ignoring(created, &[(is_mixed, "project_id is ignored with the scope g")]))
}

async fn get<K: ListedKind>(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (id, permit) = item_permit(req, K::SPEC, Verb::Read)?;
    let item = req.call.services().resources.item::<K>(&permit, id)?;
    ApiRequest::json(&K::show(K::service(req.call.services()), &item, project_id(&permit)).await?)
}

async fn update<K: ListedKind>(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    // Checked before the body is read, and again after it: rights may change while it is uploaded.
    item_permit(req, K::SPEC, Verb::Update)?;
    let change: K::Change = req.read::<K::Update>().await?.into();
    let (id, permit) = item_permit(req, K::SPEC, Verb::Update)?;
    let ((scope, project), own) = (K::requested_scope(&change), project_id(&permit));
    let moves = scope.is_some_and(|scope| scope == if own.is_some() { "g" } else { "p" })
        || project.is_some_and(|project| project != 0 && Some(project) != own.map(i64::from));
    req.call
        .services()
        .resources
        .save_item::<K>(K::service(req.call.services()), &permit, Some(id), change, &req.call.id)
        .await?;
    let done = warned::<K>(req, &permit, id, ApiRequest::done()).await;
    Ok(ApiRequest::ignoring(done, &[(moves, "scope and project_id are ignored: create a new item there instead")]))
}

/// Adds the kind's warning about an item that was saved.
async fn warned<K: ListedKind>(req: &ApiRequest<'_>, permit: &GovernedPermit, id: u32, response: Response) -> Response {
    let warning = K::warning(K::service(req.call.services()), permit.project().map(|project| project.scope), id).await;
    ApiRequest::warning(response, warning.as_deref())
}

async fn delete<K: ListedKind>(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (id, permit) = item_permit(req, K::SPEC, Verb::Delete)?;
    let item = req
        .call
        .services()
        .resources
        .delete_item::<K>(K::service(req.call.services()), &permit, id, &req.call.id)
        .await?;
    if K::ANSWERS_DELETE {
        return ApiRequest::json(&K::show(K::service(req.call.services()), &item, project_id(&permit)).await?);
    }
    Ok(ApiRequest::done())
}

impl From<GovernedError> for Error {
    fn from(error: GovernedError) -> Self {
        match error {
            GovernedError::BuiltIn(_) => error::denied(error.to_string()),
            GovernedError::Directory(error) => error.into(),
        }
    }
}
