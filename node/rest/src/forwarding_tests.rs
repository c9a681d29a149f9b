//! Tests of the requests that a site with one project may forward: each route, with another project at each place where
//! it can name one.

use http::{HeaderMap, Method};
use serde_json::{Value, json};

use super::*;
use crate::paths::find as route_of;
use crate::route::{PREFIX, Route};
use crate::table;

/// The site's project and its id.
const OURS: (&str, i64) = ("shop", 1);
const OTHER: (&str, i64) = ("vault", 2);

fn covers(key: &ProjectKey) -> bool {
    match key {
        ProjectKey::Name(name) => name == OURS.0,
        ProjectKey::Id(id) => *id == OURS.1,
    }
}

/// Returns the status of a request with these projects in its path, in one parameter and at one place of its body.
fn asked(
    route: &Route,
    path: (&str, i64),
    param: Option<(&str, (&str, i64))>,
    place: Option<(&str, (&str, i64))>,
) -> u16 {
    let of = |name: &str| match param {
        Some((odd, project)) if odd == name => project,
        _ => OURS,
    };
    let mut target = format!("{PREFIX}{}", route.path);
    for variable in route.variables() {
        let value = if variable.starts_with("project_name") { path.0 } else { "1" };
        target = target.replace(&format!("{{{variable}}}"), value);
    }
    let pairs = route.params.iter().map(|param| {
        let (name, id) = of(param.name);
        let value = match (param.names, param.holds) {
            _ if param.name == "scope" => "p".to_owned(),
            (Names::Nothing, _) => "1".to_owned(),
            (Names::Project, Holds::Number) => id.to_string(),
            (Names::Project, _) => name.to_owned(),
            (Names::Image, _) => format!("{name}/app:v1"),
            (Names::Account, _) => format!("robot${name}%2Bci"),
        };
        format!("{}={value}", param.name)
    });
    let text = pairs.collect::<Vec<_>>().join("&");
    let mut body = json!({ "scope": if route.scoped_kind.is_some() { json!("p") } else { json!({}) } });
    for at in route.places {
        let project = place.filter(|(odd, _)| odd == at).map_or(OURS, |(_, project)| project);
        set(&mut body, at, project.0);
    }
    answered(route, &target, &text, &body)
}

/// Returns the status of this request when the site forwards it.
fn answered(route: &Route, target: &str, text: &str, body: &Value) -> u16 {
    let matched = route_of(&route.method.parse::<Method>().unwrap(), target).unwrap();
    assert_eq!(matched.route.operation, route.operation, "{target}");
    let (covers_robot, covers_item) = (&|id: &str| id == "1", &|_: &KindSpec, id| id == 1);
    let site = Partial { covers: &covers, covers_robot, covers_item, prefix: "robot$".into() };
    let query = Query::parse(Some(text)).unwrap();
    site.check(&matched, (&HeaderMap::new(), &query, body)).map_or_else(|error| error.status().as_u16(), |()| 200)
}

fn set(body: &mut Value, place: &str, name: &str) {
    match place.split_once('/') {
        None => body[place] = name.into(),
        Some((list, "*")) => body[list] = json!([OURS.1, name]),
        Some((object, key)) if !key.starts_with("*/") => body[object] = json!({ key: name }),
        Some((list, rest)) => {
            let mut one = json!({});
            set(&mut one, rest.strip_prefix("*/").unwrap(), name);
            body[list] = json!([{ "namespace": OURS.0 }, one]);
        }
    }
}

#[test]
fn a_site_asks_for_its_own_projects_alone_wherever_a_route_can_name_one() {
    let mut named = 0;
    for route in table::all() {
        let title = format!("{} {}", route.method, route.path);
        let has_project = route.variables().any(|variable| variable.starts_with("project_name"));
        match route.reach() {
            Reach::Everything => {
                let names =
                    has_project || !route.places.is_empty() || route.params.iter().any(|p| p.names != Names::Nothing);
                assert!(!names, "{title} names projects, and every site may ask it");
                assert_eq!(asked(route, OTHER, None, None), 200, "{title}");
                continue;
            }
            Reach::Nothing => {
                assert_eq!(asked(route, OURS, None, None), 403, "{title}");
                continue;
            }
            Reach::Named => {}
        }
        assert_eq!(asked(route, OURS, None, None), 200, "{title}");
        if has_project {
            assert_eq!(asked(route, OTHER, None, None), 404, "{title}");
        }
        for param in route.params.iter().filter(|param| param.names != Names::Nothing) {
            assert_eq!(asked(route, OURS, Some((param.name, OTHER)), None), 404, "{title}?{}", param.name);
            named += 1;
        }
        for place in route.places {
            assert_eq!(asked(route, OURS, None, Some((place, OTHER))), 403, "{title} {place}");
            assert_eq!(asked(route, OURS, None, Some((place, ("*", 0)))), 403, "{title} {place}");
            named += 1;
        }
    }
    assert!(named >= 6, "{named}");
}

#[test]
fn a_body_that_names_no_project_is_refused_where_it_should() {
    for route in table::all().iter().filter(|route| route.reach() == Reach::Named && !route.places.is_empty()) {
        let target = format!("{PREFIX}{}", route.path.replace("{robot_id}", "1"));
        for body in [Value::Null, json!([]), json!([{ "permissions": [] }]), json!("shop")] {
            assert_eq!(answered(route, &target, "", &body), 403, "{} {target} {body}", route.method);
        }
        let of_site = route.path.contains("{robot_id}");
        assert_eq!(answered(route, &target, "", &json!({ "permissions": [] })) == 200, of_site, "{target}");
    }
}

#[test]
fn a_site_asks_for_the_retention_of_its_own_projects_alone() {
    for route in table::all().iter().filter(|route| route.path.contains("{retention_id}")) {
        let path = route.path.replace("{eid}", "1").replace("{tid}", "1");
        let of = |id: i64| format!("{PREFIX}{}", path.replace("{retention_id}", &id.to_string()));
        assert_eq!([OURS.1, OTHER.1].map(|id| answered(route, &of(id), "", &json!({}))), [200, 404], "{path}");
    }
}

#[test]
fn an_input_means_the_same_at_every_route() {
    let params = || table::all().iter().flat_map(|route| route.params);
    for param in params() {
        assert!(params().all(|other| other.name != param.name || other.names == param.names), "{}", param.name);
    }
}

#[test]
fn an_image_of_one_part_is_in_the_project_that_such_images_have() {
    for (image, project) in
        [("shop/till:v1", "shop"), ("shop/a/b", "shop"), ("shop:v1", "library"), ("shop", "library")]
    {
        assert_eq!(project_of(image), project, "{image}");
        assert_eq!(project_of(&format!("{image}@sha256:{}", "a".repeat(64))), project);
    }
    for none in ["", "@", ":", "/", "Shop/A:v1"] {
        assert_eq!(project_of(none), "", "{none}");
    }
}

#[test]
fn a_site_may_forward_every_operation_on_what_its_projects_own() {
    let of_projects = features::GOVERNED_KINDS.iter().filter(|spec| spec.access.lives(true));
    for spec in of_projects {
        let is_its = |route: &&Route| route.path == spec.routes.collection() || route.path == spec.routes.path;
        for route in table::all().iter().filter(is_its) {
            assert_eq!(route.reach(), Reach::Named, "{} {}", route.method, route.path);
        }
    }
}

/// The handlers can't decide this: an authority may relay the request to a site that does not know its origin.
#[test]
fn a_site_asks_for_no_item_of_another_project_or_of_the_system() {
    for (route, kind) in table::all().iter().filter_map(|route| Some((route, route.scoped_kind?))) {
        let (variable, path) = (format!("{{{}}}", kind.routes.id_variable()), format!("{PREFIX}{}", route.path));
        if path.contains(&variable) {
            let of = |id| answered(route, &path.replace(&variable, id), "", &json!({}));
            assert_eq!(["1", "2"].map(of), [200, 404], "{} {path}", route.method);
        } else {
            let of = |scope| {
                answered(
                    route,
                    &path,
                    &format!("scope={scope}&project_id=1"),
                    &json!({ "scope": scope, "project_id": 1 }),
                )
            };
            assert_eq!(["p", "g"].map(of), [200, 403], "{} {path}", route.method);
            assert_eq!(answered(route, &path, "scope=p", &json!({ "scope": "p" })), 403, "{} {path}", route.method);
        }
    }
}

#[test]
fn every_secret_in_a_request_is_either_for_authorities_or_kept_by_the_site_that_gets_it() {
    const OF_EACH_SITE: [&str; 7] = [
        "credential",
        "credential_type",
        "access_secret",
        "access_credential",
        "auth_header",
        "signing_secret",
        "bind_password",
    ];
    const NO_SECRETS: [&str; 2] = ["robot_token_duration", "token_expiration"];
    let mut found = 0;
    for (route, body) in table::all().iter().filter_map(|route| Some((route, route.body?))) {
        let mut generator = schemars::SchemaGenerator::default();
        let own = body(&mut generator).to_value();
        let top = own["$ref"].as_str().and_then(|name| generator.definitions().get(name.rsplit('/').next()?));
        for schema in generator.definitions().values().chain([&own]) {
            // `check_for_secrets` reads only the outermost object: nested keys may be user-defined.
            let is_searched = *schema == own || Some(schema) == top;
            let of_authorities = SECRETS_OF_AUTHORITIES.iter().filter(move |_| is_searched);
            for field in schema["properties"].as_object().into_iter().flat_map(|fields| fields.keys()) {
                if ["password", "secret", "token", "credential", "auth_header"].iter().any(|word| field.contains(word))
                {
                    let mut known = of_authorities.clone().chain(&OF_EACH_SITE).chain(&NO_SECRETS);
                    assert!(known.any(|known| known == field), "{field} of {}", route.operation);
                    found += 1;
                }
            }
        }
    }
    assert!(found > 20, "{found}");
}

#[test]
fn a_body_that_may_hide_a_secret_is_not_sent_to_an_ordinary_site() {
    for body in
        ["", " \n", "null", r#"{"username": "x", "password": ""}"#, r#"{"password": null, "bind_password": "s"}"#]
    {
        assert!(check_for_secrets(body.as_bytes()).is_ok(), "{body}");
    }
    for body in [
        r#"{"password": "s"}"#,
        r#"{"password": "s",}"#,
        "\u{feff}{\"password\": \"s\"}",
        r#"{"Password": "s"}"#,
        r#"{"password": 12345678}"#,
        r#"["local", "x", "s"]"#,
    ] {
        assert!(check_for_secrets(body.as_bytes()).is_err(), "{body}");
    }
}

#[test]
fn a_site_does_not_act_on_other_projects_with_the_name_of_its_own() {
    for operation in ["mergeProject", "separateProject", "undeleteProject", "discardProject"] {
        let route = table::all().iter().find(|route| route.operation == operation).unwrap();
        assert_eq!(asked(route, OURS, None, None), 403, "{operation}");
    }
}
