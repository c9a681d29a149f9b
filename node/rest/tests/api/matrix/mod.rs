//! The permission matrix: every route, for every actor and authentication scheme, on own, foreign, public and absent
//! objects. The responses are in `matrix.txt`; a route that is not in it fails, and so does a response that the role
//! tables do not allow (`model.rs`). `PORTOLAN_REWRITE_DOCS=1` rewrites the file.

mod audited;
mod batched;
mod model;
mod world;

use std::fmt::Write as _;

use node_rest::route::{Holds, Listing, Need, PREFIX, Route};
use node_rest::table;
use resources::KindAccess;

use self::model::{Object, expected};
use self::world::{REPOSITORY, Scheme, VIEWER, World};
use super::governed::kind_of;

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/api/matrix/matrix.txt");

/// One row: a request, sent by everyone.
struct Row {
    method: &'static str,
    /// The row's title.
    title: String,
    object: Object,
    need: Option<Need>,
    in_repository: bool,
    /// Builds the path, since ids may have changed meanwhile.
    target: Box<dyn Fn(&World) -> String>,
}

/// Requests of the registry's own interface: method, path, whether it changes something.
pub(super) const REGISTRY: [(&str, &str); 15] = [
    ("GET", "tags/list"),
    ("HEAD", "manifests/v1"),
    ("GET", "manifests/v1"),
    ("GET", "manifests/{digest}"),
    ("PUT", "manifests/v2"),
    ("GET", "referrers/{digest}"),
    ("HEAD", "blobs/{blob}"),
    ("GET", "blobs/{blob}"),
    ("POST", "blobs/uploads/"),
    ("POST", "blobs/uploads/?mount={blob}&from=foreign/app"),
    ("GET", "blobs/uploads/00000000000000000000000000000000"),
    ("PATCH", "blobs/uploads/00000000000000000000000000000000"),
    ("DELETE", "blobs/{blob}"),
    ("DELETE", "manifests/v1"),
    ("DELETE", "manifests/{digest}"),
];

fn rows() -> Vec<Row> {
    let mut rows: Vec<Row> = table::all().iter().flat_map(rows_of).collect();
    for object in [Object::Own, Object::Foreign, Object::Open, Object::Absent] {
        for (method, path) in REGISTRY {
            let target = move |world: &World| {
                let path = path.replace("{digest}", &world.digest.to_string());
                let path = path.replace("{blob}", &protocol::Digest::sha256(b"{}").to_string());
                format!("/v2/{}/{REPOSITORY}/{path}", object.project())
            };
            let title = format!("/v2/NAME/{path}");
            rows.push(Row { method, title, object, need: None, in_repository: true, target: Box::new(target) });
        }
    }
    for (method, path) in [("GET", "/v2/"), ("GET", "/v2/_catalog")] {
        let target = Box::new(move |_: &World| path.to_owned());
        let (title, object) = (path.to_owned(), Object::None);
        rows.push(Row { method, title, object, need: None, in_repository: false, target });
    }
    rows
}

fn chooses_scope(route: &Route) -> bool {
    kind_of(route).is_some_and(|spec| matches!(spec.access, KindAccess::SystemOrProject(_)))
}

/// The objects that a route is tested on.
fn objects(route: &Route) -> Vec<Object> {
    let has = |name: &str| route.path.contains(name);
    let mut objects = vec![];
    if has("{project_name") {
        objects.extend([Object::Own, Object::Foreign, Object::Open, Object::Absent]);
        if has("{mid}") || has("{grant_id}") || kind_of(route).is_some_and(|spec| has(spec.routes.path)) {
            objects.push(Object::Swapped);
        }
    } else if has("{retention_id}") {
        objects.extend([Object::Own, Object::Foreign, Object::Absent]);
    } else if has("{robot_id}") || route.operation == "ListRobot" || (chooses_scope(route) && route.method != "POST") {
        objects.extend([Object::None, Object::Own, Object::Foreign, Object::Absent]);
    } else if has('{'.to_string().as_str()) {
        objects.extend([Object::None, Object::Absent]);
    } else {
        objects.push(Object::None);
    }
    objects
}

fn rows_of(route: &'static Route) -> Vec<Row> {
    let row = |object: Object| {
        let in_repository = route.path.contains("{repository_name}");
        let target = move |world: &World| format!("{PREFIX}{}", path(route, object, world));
        let need = Some(route.need);
        Row { method: route.method, title: route.path.into(), object, need, in_repository, target: Box::new(target) }
    };
    objects(route).into_iter().map(row).collect()
}

/// A path with a thing of the object for each of its variables.
fn path(route: &Route, object: Object, world: &World) -> String {
    let mut path = route.path.to_owned();
    for variable in route.variables() {
        let value = value_of(route, variable, object, world);
        path = path.replace(&format!("{{{variable}}}"), &value);
    }
    let needed = route.params.iter().filter(|param| param.required);
    let mut pairs: Vec<String> = needed
        .map(|param| {
            let value = match (param.name, param.holds) {
                ("q", _) => "app",
                ("from", _) => "absent/app:v1",
                ("project_name", _) => "own",
                ("image" | "repository", _) => "own/app",
                ("action", _) => "pull",
                (_, Holds::Number) => "1",
                (_, Holds::Flag) => "true",
                (_, Holds::Text) => "v1",
            };
            format!("{}={value}", param.name)
        })
        .collect();
    let project = |key: &str| world.things.ids.get(&format!("{key} quota")).map_or(999_999, |id| *id);
    let listed = object != Object::None;
    if route.operation == "ListRobot" && listed {
        pairs.push(format!("q=Level%3Dproject,ProjectID%3D{}", project(object.project())));
    } else if chooses_scope(route) && route.listing != Listing::No {
        let scope = if listed { format!("scope=p&project_id={}", project(object.project())) } else { "scope=g".into() };
        pairs.push(scope);
    }
    if pairs.is_empty() { path } else { format!("{path}?{}", pairs.join("&")) }
}

fn value_of(route: &Route, variable: &str, object: Object, world: &World) -> String {
    let number = |key: String| world.things.ids.get(&key).map_or_else(|| "999999".to_owned(), ToString::to_string);
    let of_project = |thing: &str| match object {
        Object::Absent => "999999".to_owned(),
        Object::Swapped => number(format!("foreign {thing}")),
        Object::None => number(thing.to_owned()),
        Object::Own | Object::Foreign | Object::Open => number(format!("{} {thing}", object.project())),
    };
    let of_all = |thing: &str| if object == Object::Absent { "999999".to_owned() } else { number(thing.to_owned()) };
    if let Some(spec) =
        kind_of(route).filter(|spec| spec.routes.create.is_some() && spec.routes.id_variable() == variable)
    {
        return of_project(spec.noun);
    }
    match variable {
        "project_name" | "project_name_or_id" => object.project().to_owned(),
        "repository_name" => REPOSITORY.to_owned(),
        "reference" => "v1".to_owned(),
        "tag_name" => "v1".to_owned(),
        "layer_digest" => world.digest.to_string(),
        "denied_digest" => protocol::Digest::sha256(b"denied").to_string(),
        "addition" => "build_history".to_owned(),
        "meta_name" => "public".to_owned(),
        "retention_id" => of_project("quota"),
        "immutable_rule_id" => of_project("immutability rule"),
        "eid" | "tid" => "999999".to_owned(),
        "mid" => of_project("member"),
        "grant_id" => of_project("grant"),
        "label_id" => of_project("label"),
        "robot_id" => of_project("robot"),
        "user_id" => of_all("user"),
        "group_id" => of_all("group"),
        "id" if object == Object::Absent => "999999".into(),
        "id" => number("own quota".into()),
        "job_id" => "scrub-999999".to_owned(),
        "job_type" | "pool_id" => if object == Object::Absent { "absent" } else { "all" }.to_owned(),
        "gc_id" | "key_id" => "999999".to_owned(),
        "digest" => world.digest.to_string(),
        "search_name" | "set_name" => "mine".to_owned(),
        "preheat_instance_name" => "absent".to_owned(),
        "preheat_policy_name" => "example-policy".to_owned(),
        "job" => "scrub-999999".to_owned(),
        "job_kind" => if object == Object::Absent { "absent" } else { "scrub" }.to_owned(),
        "purge_id" | "report_id" => "999999".to_owned(),
        "execution_id" | "task_id" => "999999".to_owned(),
        _ if route.tag == "preheat" => "999999".to_owned(),
        other => panic!("no value for {other}"),
    }
}

/// An invalid body that changes nothing, and is rejected only after authorization has passed. No route knows
/// this field, and none ignores it.
const NO_BODY: &[u8] = br#"{"dry-run":1}"#;

#[tokio::test]
async fn who_may_do_what_in_every_way_on_everything() {
    let mut world = World::new().await;
    let titles: Vec<String> = world.actors.iter().map(world::Actor::title).collect();
    let mut table = String::new();
    for (at, title) in titles.iter().enumerate() {
        let _ = writeln!(table, "# {:>2} {title}", at + 1);
    }
    let (mut cases, mut wrong) = (0, Vec::new());
    // `tests/run` asks for all rows. The step is prime, so that the sample has every kind of object.
    let is_whole = ["PORTOLAN_WHOLE_MATRIX", "PORTOLAN_REWRITE_DOCS"].iter().any(|it| std::env::var_os(it).is_some());
    for row in rows().into_iter().step_by(if is_whole { 1 } else { 7 }) {
        world.renew_logins().await;
        let changes = !matches!(row.method, "GET" | "HEAD");
        let is_of_row = |route: &&Route| (route.method, route.path) == (row.method, &*row.title);
        let reads_only_query = table::all().iter().find(is_of_row).is_some_and(|route| route.reads_only_query());
        let mut statuses = Vec::new();
        for at in 0..world.actors.len() {
            let actor = world.actors[at].clone();
            let (target, headers) = ((row.target)(&world), actor.headers(changes));
            // Otherwise repeated failures would be rate limited, whatever the request.
            world.edge.app.parts.authenticator.forget_failures();
            let body: &[u8] = if changes && row.method != "DELETE" && !reads_only_query { NO_BODY } else { b"" };
            let answer = world.edge.send(row.method, &target, &headers, body).await;
            let status = answer.status;
            if let (202, Some(session)) = (status, answer.header("location")) {
                // Upload sessions are limited, and this one is no longer used.
                world.edge.send("DELETE", session, &actor.headers(true), b"").await;
            }
            let says = row.need.and_then(|need| expected(&actor, need, row.object, row.in_repository));
            // A project's own roles may read its tag overrides, but not end them.
            let ends_override = row.method == "DELETE" && row.title.contains("/tag-overrides/");
            // A developer has the permissions for retention, but not the right to delete that a change needs too.
            let ends_retention_rule = row.method == "DELETE" && row.title.contains("/retention-rules/");
            let says = match says {
                Some(model::Says::Allowed) if ends_retention_rule && actor.who == "developer" => {
                    Some(model::Says::Forbidden)
                }
                Some(model::Says::Allowed) if ends_override && actor.who != "administrator" => {
                    Some(model::Says::Forbidden)
                }
                says => says,
            };
            // A route that needs no right treats them as anonymous, or rejects their credentials.
            let as_anonymous = statuses.first() == Some(&status.to_string());
            let is_refused = match actor.scheme {
                Scheme::Ended => as_anonymous,
                Scheme::Bad => status == 401 || (row.need == Some(Need::Nothing) && as_anonymous),
                Scheme::Nothing | Scheme::Basic | Scheme::Session | Scheme::Token => true,
            };
            if !is_refused {
                wrong.push(format!("{} {target} by {}: {status}", row.method, actor.title()));
            }
            if says.is_some_and(|says| !says.is(status)) || (status >= 500 && status != model::NOT_MADE) {
                let object = row.object.title();
                wrong.push(format!("{} {target} [{object}] by {}: {status}, not {says:?}", row.method, actor.title()));
            }
            statuses.push(status.to_string());
            cases += 1;
            if changes && (200..300).contains(&status) {
                world.restore().await;
            }
        }
        // This covers the registry too, and the handlers that authorize requests themselves.
        let status_of = |who: &str| &statuses[titles.iter().position(|title| title == who).unwrap()];
        if !row.need.is_some_and(model::is_for_viewers) && status_of(VIEWER) != status_of("stranger") {
            wrong.push(format!("{} {}: a fleet viewer is not answered like a stranger", row.method, row.title));
        }
        let _ = writeln!(table, "{} {} [{}]: {}", row.method, row.title, row.object.title(), statuses.join(" "));
    }
    assert!(wrong.is_empty(), "{} answers that the roles do not allow:\n{}", wrong.len(), wrong.join("\n"));
    assert!(cases >= if is_whole { 25_000 } else { 3_500 }, "only {cases} cases");
    if std::env::var_os("PORTOLAN_REWRITE_DOCS").is_some() {
        std::fs::write(FILE, &table).unwrap();
    }
    let kept = std::fs::read_to_string(FILE).unwrap_or_default();
    let differs = table.lines().filter(|line| !kept.lines().any(|other| other == *line)).collect::<Vec<_>>();
    assert!(
        differs.is_empty() && (!is_whole || kept == table),
        "the matrix changed; lines that are not in matrix.txt: {differs:#?}"
    );
}
