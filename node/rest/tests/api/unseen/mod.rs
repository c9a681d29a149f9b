//! Private data leaks nowhere: callers who may not see it query every route about it, with every filter and order,
//! while it exists and again after it is deleted. Both responses are identical, to the byte.
//!
//! The administrator's two responses differ, which proves that the route was queried about something.

mod world;

use std::collections::BTreeSet;

use features::GOVERNED_KINDS;
use node_rest::route::{Holds, Listing, PREFIX, Param, Reach, Route};
use node_rest::table;
use node_rest::testing::find;
use resources::KindAccess;
use serde_json::{Value, json};

use self::world::{Asking, By, Outsider, SAID, Told, World};
use super::governed::{example, kind_of};
use super::matrix::REGISTRY;

/// Reads that tell even an administrator nothing of projects and what belongs to them.
const OF_NOTHING_PRIVATE: &[&str] = &[
    "getPing",
    "getHealth",
    "getSystemInfo",
    "getCert",
    "getCurrentUserInfo",
    "getPermissions",
    "getRentenitionMetadata",
    "listRegistryProviderTypes",
    "listRegistryProviderInfos",
    "listAuditLogEventTypes",
    "getPurgeHistory",
    "getPurgeSchedule",
    "getPurgeJob",
    "getPurgeJobLog",
    "getGCHistory",
    "getGCSchedule",
    "getGC",
    "getGCLog",
    "getWorkerPools",
    "listJobQueues",
    "listSchedules",
    "getSchedulePaused",
    "ListProviders",
    "ListInstances",
    "GetInstance",
    "getIcon",
    // Each user has a list of their own: see the tests in `search`.
    "listSavedSearches",
    "getInternalconfig",
    "listConflicts",
    "getMesh",
    "listLinks",
    "listLoginProviders",
    "listPending",
    "showMigration",
    "pingSite",
    "testReachability",
    "searchLdapGroup",
    "searchLdapUser",
    "getOpenapi",
    // It names projects only for a site that is limited to some: see `tests/virtual/mesh/console.rs`.
    "listSiteProjects",
    // They follow enabled policies, and the example is disabled: see `tests/it/mesh/sync/fleet.rs`.
    "listRollouts",
    "listSites",
    "getProblemHistory",
    "getSession",
    "getSeries",
    "getTraffic",
    "getNodeConfiguration",
    "getNodeChecks",
    "getNodeLog",
    "getScanAllSchedule",
    "getLatestScanAllMetrics",
    "getLatestScheduledScanAllMetrics",
    "getSystemCVEAllowlist",
    "getVerdictKey",
    // These report changes, not state: see the tests in `live`.
    "streamEvents",
    "listChanges",
    // An execution outlives its rule, so it can't be taken away: see `executions_of_rules_show_nowhere`.
    "listReplicationExecutions",
    "getReplicationExecution",
    "listReplicationTasks",
    "getReplicationLog",
    // It answers only as a stream: see the tests in `webhooks`.
    "streamRegistryEvents",
];

/// The routes on which any account finds accounts and groups by name, to make them members.
const FINDS_ACCOUNTS: [&str; 2] = ["searchUsers", "searchUserGroups"];

/// The filters to try on lists: a key of `q`, and a private value for it.
fn filters(world: &World) -> Vec<(&'static str, String)> {
    let id = |name| world.id(name).to_string();
    vec![
        ("name", "vault/plan".into()),
        ("name", "~vault".into()),
        ("name", "~hidden".into()),
        ("project_id", id("project")),
        ("project_id", format!("{},blob_digest=x", id("project"))),
        ("digest", world.digest.to_string()),
        ("blob_digest", world.blob.to_string()),
        ("labels", format!("({})", id("label_id"))),
        ("tags", "v1".into()),
        ("description", "~plans".into()),
        ("repository_name", "vault/plan".into()),
        ("username", "~insider".into()),
        ("owner", "admin".into()),
        ("resource", "~vault".into()),
        ("public", "false".into()),
        ("Level", format!("project,ProjectID={}", id("project"))),
    ]
}

/// The sort orders to try on lists.
const ORDERS: [&str; 8] =
    ["name", "-name", "-creation_time", "update_time", "project_id", "id", "-push_time", "repository_name"];

/// The private values for a query parameter.
fn planted(world: &World, param: &Param) -> Vec<String> {
    let project = world.id("project");
    let text = |texts: &[&str]| texts.iter().map(ToString::to_string).collect();
    match (param.name, param.holds) {
        ("project_id" | "reference_id", _) => vec![world.id("project").to_string()],
        ("id" | "deleted_project", _) => text(&["0123456789abcdef"]),
        ("limit" | "offset" | "lines", _) => text(&["1"]),
        (_, Holds::Flag) => text(&["true", "false"]),
        ("from", _) => vec!["vault/plan:v1".into(), format!("vault/plan@{}", world.digest)],
        ("image", _) => text(&["vault/plan:v1", "vault", "hidden-proxy/library/app:v1"]),
        ("digest", _) => vec![world.digest.to_string()],
        ("repository", _) => text(&["vault/plan"]),
        ("project" | "project_name", _) => text(&["vault", "hidden-proxy"]),
        ("principal", _) => text(&["robot$vault%2Brobot-of-the-vault", "insider"]),
        ("action", _) => text(&["pull", "project:read"]),
        ("scope", _) => vec![format!("p&project_id={project}"), "g".into(), format!("/project/{project}")],
        ("q", _) => {
            text(&["vault", "hidden", "crew", "owner", "label:label-of-the-vault", "project:vault", "type:image"])
        }
        ("name" | "groupname" | "group_name" | "entityname", _) => text(&["vault", "hidden", "crew"]),
        ("username", _) => text(&["insider"]),
        ("email", _) => text(&["hidden.example"]),
        ("owner", _) => text(&["admin"]),
        ("tag", _) => text(&["v1"]),
        ("reference", _) => text(&["project"]),
        ("sort", _) => text(&["-used.storage"]),
        ("site" | "ldap_group_dn" | "groupdn", _) => text(&["vault"]),
        ("kind", _) => text(&["import"]),
        ("after", _) => text(&["vault"]),
        ("policy_id", _) => world.examples.iter().map(|(_, id)| id.to_string()).collect(),
        ("policy_name", _) => text(&[SAID[5]]),
        ("policy" | "site_offset", _) => text(&["1"]),
        ("status", _) => text(&["Failed", "Success"]),
        ("trigger", _) => text(&["manual"]),
        ("resource_type", _) => text(&["artifact"]),
        ("since", _) => text(&["start"]),
        ("type", _) => text(&["push"]),
        ("gate", _) => text(&["example-gate"]),
        ("state", _) => text(&["online"]),
        ("version", _) => text(&["0.*"]),
        ("replication", _) => text(&["complete"]),
        ("range", _) => text(&["hour"]),
        ("sites" | "cursor" | "until", _) => text(&["9-"]),
        ("override", _) => vec![world.digest.to_string()],
        ("reads", _) => {
            let members = format!("{PREFIX}/projects/{{name}}/members");
            let reads = json!([
                { "path": format!("{PREFIX}/projects"), "for_each": [members] },
                { "path": format!("{PREFIX}/labels?scope=p&project_id={project}") },
                { "path": format!("{PREFIX}/projects/{project}/members") },
                { "path": format!("{PREFIX}/repositories") },
            ]);
            vec![base::codec::url_encoded(&reads.to_string())]
        }
        ("older_than", _) => text(&["1h"]),
        (other, _) => panic!("nothing private is planted for the parameter {other}"),
    }
}

/// The paths of a route that name private things.
fn paths(route: &Route, world: &World) -> Vec<String> {
    let mut paths = vec![format!("{PREFIX}{}", route.path)];
    for variable in route.variables() {
        let values = match variable {
            "project_name" => vec!["vault".to_owned()],
            "project_name_or_id" => vec!["vault".to_owned(), world.id("project").to_string()],
            "repository_name" => vec!["plan".to_owned()],
            "reference" => vec!["v1".to_owned(), world.digest.to_string()],
            "tag_name" => vec!["v1".to_owned()],
            "layer_digest" => vec![world.blob.to_string()],
            "denied_digest" => vec![protocol::Digest::sha256(b"denied").to_string()],
            "addition" => vec!["build_history".to_owned()],
            "retention_id" => vec![world.id("project").to_string()],
            "eid" | "tid" => vec!["1".to_owned()],
            "immutable_rule_id" => {
                let planted = world.examples.iter().filter(|(spec, _)| spec.routes.id_variable() == variable);
                planted.map(|(_, id)| id.to_string()).collect()
            }
            "job_id" => vec!["import-1".to_owned()],
            "job_type" | "pool_id" => vec!["all".to_owned()],
            "gc_id" | "key_id" => vec!["1".to_owned()],
            "digest" => vec![world.blob.to_string()],
            "search_name" | "set_name" | "preheat_instance_name" => vec!["vault".to_owned()],
            "preheat_policy_name" => vec![SAID[5].to_owned()],
            _ if route.tag == "preheat" => vec!["999999".to_owned()],
            "job" => vec!["import-1".to_owned()],
            "job_kind" => vec!["prefetch".to_owned()],
            "meta_name" => vec!["public".to_owned()],
            "id" if route.path.starts_with("/quotas") => vec![world.id("project").to_string()],
            _ if kind_of(route).is_some() => {
                let planted = world.examples.iter().find(|(spec, _)| route.path.starts_with(spec.routes.path));
                vec![planted.map_or(1, |(_, id)| *id).to_string()]
            }
            "report_id" => vec![scanning::report_id(&world.digest)],
            "execution_id" if route.path.starts_with("/replication") => vec!["1".to_owned()],
            "task_id" => vec!["1".to_owned()],
            "purge_id" => vec!["1".to_owned()],
            other => vec![world.id(other).to_string()],
        };
        let with = |path: &String| {
            values.iter().map(|value| path.replace(&format!("{{{variable}}}"), value)).collect::<Vec<_>>()
        };
        paths = paths.iter().flat_map(with).collect();
    }
    paths
}

/// Bodies that name private things: hand-written ones that pass validation, and for other routes ones derived from the
/// table.
fn body(route: &Route, world: &World) -> Value {
    let project = world.id("project");
    if let Some(spec) = kind_of(route) {
        return example(spec, Some(project));
    }
    let access = json!([{ "resource": "repository", "action": "pull" }]);
    let permissions = json!([{ "kind": "project", "namespace": "vault", "access": access }]);
    match route.operation {
        "createProject" => json!({ "project_name": "vault", "registries": ["hidden-hub"] }),
        "CreateRobot" => json!({ "name": "x", "level": "project", "duration": 1, "permissions": permissions }),
        "UpdateRobot" => json!({ "permissions": permissions }),
        "exportScanData" => json!({ "projects": [project] }),
        "planBundle" | "exportBundle" => json!({ "images": ["vault/plan:v1"] }),
        "createRetention" => json!({ "scope": { "level": "project", "ref": project } }),
        "setTag" => json!({ "digest": world.digest }),
        "moveTag" => json!({ "to": world.digest }),
        "rollBackTag" => json!({}),
        "addLabel" => json!({ "id": world.id("label_id") }),
        "setGroupMembers" => json!({ "usernames": ["stranger"] }),
        "createProjectMember" => json!({ "role_id": 1, "member_user": { "username": "stranger" } }),
        _ => {
            assert!(route.places.iter().all(|place| *place == "repository"), "no body is planted for {}", route.path);
            json!({ "repository": "vault/plan", "tag": "v1" })
        }
    }
}

fn askings_of(route: &'static Route, world: &World) -> Vec<Asking> {
    let needed = |but: &str| {
        let needed = route.params.iter().filter(|param| param.required && param.name != but);
        needed.map(|param| format!("{}={}", param.name, planted(world, param)[0])).collect::<Vec<_>>()
    };
    let mut queries = vec![needed("")];
    for param in route.params.iter().chain(&route.last_param) {
        for value in planted(world, param) {
            queries.push([needed(param.name), vec![format!("{}={value}", param.name)]].concat());
        }
    }
    if route.listing != Listing::No {
        queries.push([needed(""), vec!["page_size=1&page=2".into()]].concat());
    }
    if route.listing == Listing::Queried {
        let encoded = |text: String| text.replace('=', "%3D").replace(',', "%2C").replace('/', "%2F");
        let filters = filters(world).into_iter().map(|(key, value)| format!("q={}", encoded(format!("{key}={value}"))));
        let orders = ORDERS.iter().map(|order| format!("sort={order}"));
        queries.extend(filters.chain(orders).map(|query| [needed(""), vec![query]].concat()));
    }
    let body = if route.body.is_some() { body(route, world).to_string() } else { String::new() };
    let mut askings = Vec::new();
    for (at, path) in paths(route, world).into_iter().enumerate() {
        // By whichever name a thing is called, its filters are the same.
        for query in queries.iter().take(if at == 0 { usize::MAX } else { 1 }) {
            let target = if query.is_empty() { path.clone() } else { format!("{path}?{}", query.join("&")) };
            askings.push(Asking { method: route.method, target, body: body.clone() });
        }
    }
    askings
}

/// The requests of registry clients, by the name of the project and by that of its upstream.
fn askings_of_clients(world: &World) -> Vec<Asking> {
    let plain = |method: &'static str, target: String| Asking { method, target, body: String::new() };
    let mut askings = vec![
        plain("GET", "/v2/_catalog".into()),
        plain("GET", "/v2/_catalog?n=1".into()),
        plain("GET", "/service/token?service=portolan&scope=repository:vault/plan:pull,push".into()),
        plain("POST", format!("/v2/own/app/blobs/uploads/?mount={}", world.blob)),
        plain("POST", format!("/v2/own/app/blobs/uploads/?mount={}&from=vault/plan", world.blob)),
    ];
    for (method, path) in REGISTRY {
        let path = path.replace("{digest}", &world.digest.to_string()).replace("{blob}", &world.blob.to_string());
        askings.push(plain(method, format!("/v2/vault/plan/{path}")));
        if matches!(method, "GET" | "HEAD") {
            askings.push(plain(method, format!("/v2/library/app/{path}?ns={}", world.upstream)));
            // As long as a name may be, but not with a project before it.
            askings.push(plain(method, format!("/v2/{}/{path}?ns={}", "long/".repeat(50) + "name", world.upstream)));
        }
    }
    askings
}

/// An answer without the time at which it was given.
fn timeless(asking: &Asking, mut told: Told) -> Told {
    let field = match asking.target.split('?').next().and_then(|path| path.strip_prefix(PREFIX)) {
        Some("/mesh/session") if told.0 == 200 => "now",
        Some("/mesh/node/series") if told.0 == 200 => "start",
        Some("/jobservice/pools") if told.0 == 200 => {
            told.2.clear();
            return told;
        }
        Some("/mesh/changes") if told.0 == 200 => "id",
        Some("/mesh/event-log") if told.0 == 200 => "cursor",
        Some(_) | None => return told,
    };
    let mut body: Value = serde_json::from_str(&told.2).unwrap();
    if field == "cursor" {
        // Cursors are sealed, each time with other bytes.
        body["cursor"].take();
        body["events"].as_array_mut().unwrap().iter_mut().for_each(|event| drop(event["cursor"].take()));
    }
    // The second half of an id stands for the caller's rights.
    body[field] = body[field].as_str().and_then(|id| id.split_once('-')).map(|(_, rights)| rights).into();
    told.2 = body.to_string();
    told
}

/// The response to each request; `None` for requests that do not apply to this caller.
async fn ask_all(world: &World, outsider: &Outsider, askings: &[Asking]) -> Vec<Option<Told>> {
    let mut told = Vec::with_capacity(askings.len());
    for asking in askings {
        told.push(if is_for(outsider, asking) {
            Some(timeless(asking, world.ask(outsider, asking).await))
        } else {
            None
        });
    }
    told
}

/// Whether a request applies to a caller. An administrator may change data that every site knows through any site.
fn is_for(outsider: &Outsider, asking: &Asking) -> bool {
    let path = asking.target.split('?').next().unwrap_or_default();
    let route = || find(&asking.method.parse().unwrap(), path);
    matches!(outsider.by, By::Headers(_))
        || route().is_some_and(|route| route.reach() != Reach::Everything || asking.method == "GET")
}

/// The responses that differ from those without the private data.
fn differing(outsider: &Outsider, askings: &[Asking], there: &[Option<Told>], gone: &[Option<Told>]) -> Vec<String> {
    let all = askings.iter().zip(there.iter().zip(gone));
    let differ = all.filter(|(asking, (there, gone))| {
        let text = format!("{there:?}");
        let says = SAID.iter().any(|said| !asking.target.contains(said) && text.contains(said));
        there != gone || says
    });
    differ
        .map(|(Asking { method, target, .. }, (there, gone))| {
            format!("{method} {target} by {}:\n    there {there:?}\n    gone  {gone:?}", outsider.who)
        })
        .collect()
}

#[tokio::test]
async fn private_things_show_nowhere() {
    let mut world = World::new().await;
    world.outsiders.retain(|it| it.who == "a stranger" || std::env::var_os("PORTOLAN_WHOLE_MATRIX").is_some());
    let routes = || table::all().iter().filter(|route| !FINDS_ACCOUNTS.contains(&route.operation));
    let askings: Vec<Asking> =
        routes().flat_map(|route| askings_of(route, &world)).chain(askings_of_clients(&world)).collect();
    let reads = || {
        table::all()
            .iter()
            .filter(|route| route.method == "GET")
            .flat_map(|route| askings_of(route, &world).into_iter().map(|asking| (route.operation, asking)))
    };
    let mut known = Vec::new();
    for (_, asking) in reads() {
        known.push(timeless(&asking, world.order(&asking).await));
    }
    let mut there = Vec::new();
    for outsider in &world.outsiders {
        there.push(ask_all(&world, outsider, &askings).await);
    }
    let part = ask_all(&world, &world.partner, &askings).await;
    world.empty_the_vault().await;
    let mut wrong = differing(&world.partner, &askings, &part, &ask_all(&world, &world.partner, &askings).await);
    world.remove_the_vault().await;
    for (outsider, there) in world.outsiders.iter().zip(&there) {
        wrong.extend(differing(outsider, &askings, there, &ask_all(&world, outsider, &askings).await));
    }
    assert!(
        wrong.is_empty(),
        "{} of {} answers tell of what is private:\n{}",
        wrong.len(),
        askings.len(),
        wrong.join("\n")
    );
    let mut asked_in_vain: BTreeSet<&str> = reads().map(|(operation, _)| operation).collect();
    for ((operation, asking), known) in reads().zip(&known) {
        if timeless(&asking, world.order(&asking).await) != *known {
            asked_in_vain.remove(&operation);
        }
    }
    let open = GOVERNED_KINDS.iter().filter(|spec| spec.access == KindAccess::Administrator);
    let open = open.flat_map(|spec| [spec.routes.list.0, spec.routes.get.0]);
    let expected: BTreeSet<&str> = OF_NOTHING_PRIVATE.iter().copied().chain(open).collect();
    assert_eq!(
        asked_in_vain, expected,
        "routes that were asked about nothing private, and those known to tell nothing of it"
    );
}

#[tokio::test]
async fn executions_of_rules_show_nowhere() {
    let world = World::new().await;
    let routes = table::all().iter().filter(|route| route.path.starts_with("/replication/executions"));
    let askings: Vec<Asking> = routes.flat_map(|route| askings_of(route, &world)).collect();
    let (outsiders, mut before) = (|| world.outsiders.iter().chain([&world.partner]), Vec::new());
    for outsider in outsiders() {
        before.push(ask_all(&world, outsider, &askings).await);
    }
    let rule = json!({ "name": "out", "to": "hidden-hub", "repositories": "vault/plan" });
    let rule = super::requests::number(&world.edge.order("POST", "/replication/policies", rule).await);
    let start = json!({ "policy_id": rule, "dry_run": true });
    assert_eq!(world.edge.order("POST", "/replication/executions", start).await.status, 201);
    let planned = async {
        let tasks = || world.edge.order("GET", "/replication/executions/1/tasks", Value::Null);
        while tasks().await.json()[0]["src_resource"] != "vault/plan" {}
    };
    tokio::time::timeout(std::time::Duration::from_secs(60), planned).await.unwrap();
    for (outsider, before) in outsiders().zip(&before) {
        assert_eq!(differing(outsider, &askings, &ask_all(&world, outsider, &askings).await, before), [""; 0]);
    }
}

/// A list that ignored its filter would also take one that is malformed.
#[tokio::test]
async fn every_list_that_offers_a_filter_reads_it() {
    let world = World::new().await;
    let mut ignoring = Vec::new();
    for route in table::all().iter().filter(|route| route.listing == Listing::Queried) {
        let mut asking = askings_of(route, &world).remove(0);
        asking.target += if asking.target.contains('?') { "&q=malformed" } else { "?q=malformed" };
        if world.order(&asking).await.0 == 200 {
            ignoring.push(route.operation);
        }
    }
    assert_eq!(ignoring, [""; 0]);
    let grants = "/mesh/projects/vault/grants?q=entity_name%3Dpartner";
    let grants = world.edge.order("GET", grants, Value::Null).await.json();
    assert_eq!((grants.as_array().unwrap().len(), &grants[0]["repository"]), (1, &json!("seen/**")));
}

#[tokio::test]
async fn every_route_that_offers_a_flag_reads_it() {
    let world = World::new().await;
    let mut ignored = Vec::new();
    for route in table::all() {
        for flag in route.params.iter().chain(&route.last_param).filter(|param| param.holds == Holds::Flag) {
            let mut asking = askings_of(route, &world).remove(0);
            asking.target += &format!("{}{}=banana", if asking.target.contains('?') { '&' } else { '?' }, flag.name);
            if world.order(&asking).await.0 < 400 {
                ignored.push((route.operation, flag.name));
            }
        }
    }
    assert_eq!(ignored, []);
}
