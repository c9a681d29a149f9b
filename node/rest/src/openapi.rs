//! The OpenAPI document of the administration interface, made from the table of routes. A test writes it to
//! `docs/reference/openapi.json`, which the node embeds.

use api_types::errors::ErrorBody;
use http::StatusCode;
use schemars::Schema;
use schemars::generate::{SchemaGenerator, SchemaSettings};
use schemars::transform::RecursiveTransform;
use serde_json::{Map, Value, json};

use crate::route::{Answer, Holds, Listing, Need, PREFIX, Param, Route, of};
use crate::table;

/// An error response that operations share by reference.
struct SharedError {
    status: &'static str,
    name: &'static str,
    description: &'static str,
    applies: fn(&Route) -> bool,
}

const ERRORS: [SharedError; 9] = [
    SharedError {
        status: "400",
        name: "BadRequest",
        description: "The request is invalid.",
        applies: |route| route.body.is_some() || route.listing != Listing::No || !route.params.is_empty(),
    },
    SharedError {
        status: "401",
        name: "Unauthorized",
        description: "Credentials are missing or wrong.",
        applies: |route| route.need != Need::Nothing,
    },
    SharedError {
        status: "403",
        name: "Forbidden",
        description: "The account lacks the permission.",
        applies: |route| route.need != Need::Nothing,
    },
    SharedError {
        status: "404",
        name: "NotFound",
        description: "The object does not exist, or the caller may not see it.",
        applies: |route| route.variables().next().is_some(),
    },
    SharedError {
        status: "409",
        name: "Conflict",
        description: "The object already exists, or was changed meanwhile.",
        applies: |route| matches!(route.method, "POST" | "PUT") && route.body.is_some(),
    },
    SharedError {
        status: "412",
        name: "PreconditionFailed",
        description: "The object can't be deleted in its current state.",
        applies: |route| route.method == "DELETE",
    },
    SharedError {
        status: "422",
        name: "InvalidParameter",
        description: "A parameter is out of range.",
        applies: |route| route.listing != Listing::No || route.variables().next().is_some(),
    },
    SharedError {
        status: "429",
        name: "TooManyRequests",
        description: "Too many lists and searches are running.",
        applies: |route| route.list_queries,
    },
    SharedError { status: "500", name: "InternalError", description: "The node failed.", applies: |_| true },
];

/// The document of a node of this version.
pub(crate) fn document(version: &str) -> Value {
    let settings = SchemaSettings::draft2020_12().with(|settings| {
        settings.definitions_path = "/components/schemas".into();
        settings.meta_schema = None;
    });
    let mut generator = settings.with_transform(RecursiveTransform(omit_null_default)).into_generator();
    let content = json!({ "application/json": { "schema": of::<ErrorBody>(&mut generator) } });
    let errors =
        ERRORS.map(|error| (error.name.to_owned(), json!({ "description": error.description, "content": content })));
    let mut paths = Map::new();
    for route in table::all() {
        let operation = operation(route, &mut generator);
        let path = paths.entry(route.path).or_insert_with(|| json!({}));
        path[route.method.to_ascii_lowercase()] = operation;
    }
    let mut tags: Vec<_> = table::all().iter().map(|route| route.tag).collect();
    tags.sort_unstable();
    tags.dedup();
    let tags: Vec<_> = tags.into_iter().map(|tag| json!({ "name": tag })).collect();
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Portolan", "version": version, "license": { "name": "Apache-2.0", "identifier": "Apache-2.0" } },
        "servers": [{ "url": PREFIX }],
        "tags": tags,
        "paths": paths,
        "components": {
            "schemas": generator.take_definitions(true),
            "responses": Map::from_iter(errors),
            "securitySchemes": {
                "basic": { "type": "http", "scheme": "basic" },
                "bearer": { "type": "http", "scheme": "bearer" },
                "session": { "type": "apiKey", "in": "cookie", "name": "sid" },
            },
        },
    })
}

/// `"default": null` adds nothing to an optional field.
fn omit_null_default(schema: &mut Schema) {
    if schema.get("default").is_some_and(Value::is_null) {
        schema.remove("default");
    }
}

fn operation(route: &Route, generator: &mut SchemaGenerator) -> Value {
    let mut parameters: Vec<_> = route.variables().map(path_parameter).collect();
    if route.path.contains("{project_name_or_id}") {
        parameters.push(json!({
            "name": "X-Is-Resource-Name", "in": "header", "schema": { "type": "boolean", "default": false },
            "description": "Whether a project given in digits is a name rather than an ID.",
        }));
    }
    parameters.extend(route.params.iter().chain(&route.last_param).map(query_parameter));
    parameters.extend(list_parameters(route.listing));
    let mut responses = Map::new();
    responses.insert(status(route).as_str().to_owned(), success(route, generator));
    for SharedError { status, name, .. } in ERRORS.into_iter().filter(|error| (error.applies)(route)) {
        responses.insert(status.to_owned(), json!({ "$ref": format!("#/components/responses/{name}") }));
    }
    let mut operation = json!({
        "operationId": route.operation,
        "tags": [route.tag],
        "summary": route.summary,
        "description": need(route.need),
        "parameters": parameters,
        "responses": responses,
        "security": security(route.need),
    });
    if let Some(body) = route.body {
        let schema = body(generator).to_value();
        operation["requestBody"] = json!({ "required": true, "content": { "application/json": { "schema": schema } } });
    }
    operation
}

/// The status of a successful response.
fn status(route: &Route) -> StatusCode {
    match (route.created, route.accepted) {
        (true, _) => StatusCode::CREATED,
        (false, true) => StatusCode::ACCEPTED,
        (false, false) => StatusCode::OK,
    }
}

fn path_parameter(name: &str) -> Value {
    let description = if name == "repository_name" {
        "The repository without its project; its slashes are encoded twice (%252F)."
    } else {
        "One segment, percent-encoded once."
    };
    json!({ "name": name, "in": "path", "required": true, "schema": { "type": "string" }, "description": description })
}

fn query_parameter(param: &Param) -> Value {
    let holds = match param.holds {
        Holds::Text => "string",
        Holds::Number => "integer",
        Holds::Flag => "boolean",
    };
    json!({ "name": param.name, "in": "query", "required": param.required, "schema": { "type": holds } })
}

fn list_parameters(listing: Listing) -> Vec<Value> {
    let mut parameters = Vec::new();
    if listing == Listing::Queried {
        let text = json!({ "type": "string" });
        let q = "Filters: k=v, k=~v, k=[min~max], k={v1 v2}, k=(v1 v2), separated by commas.";
        parameters.push(json!({ "name": "q", "in": "query", "schema": text, "description": q }));
        let sort = "Sort order: key,-key.";
        parameters.push(json!({ "name": "sort", "in": "query", "schema": text, "description": sort }));
    }
    if listing != Listing::No {
        let page = json!({ "type": "integer", "default": 1 });
        let size = json!({ "type": "integer", "default": crate::q::PAGE_SIZE, "maximum": crate::q::MAX_PAGE_SIZE });
        parameters.push(json!({ "name": "page", "in": "query", "schema": page }));
        parameters.push(json!({ "name": "page_size", "in": "query", "schema": size }));
    }
    parameters
}

fn success(route: &Route, generator: &mut SchemaGenerator) -> Value {
    let mut response = json!({ "description": "Success." });
    let content = match route.answer {
        Answer::Empty => None,
        Answer::Json(schema) => Some(("application/json", schema(generator).to_value())),
        Answer::List(item) => {
            Some(("application/json", json!({ "type": "array", "items": item(generator).to_value() })))
        }
        Answer::Events(event) => Some(("text/event-stream", event(generator).to_value())),
        Answer::Text => Some(("text/plain", json!({ "type": "string" }))),
        Answer::File => Some(("application/octet-stream", json!({}))),
    };
    if let Some((kind, schema)) = content {
        response["content"] = json!({ kind: { "schema": schema } });
    }
    if route.listing != Listing::No {
        response["headers"] = json!({
            "X-Total-Count": { "schema": { "type": "integer" }, "description": "Total number of items." },
            "Link": { "schema": { "type": "string" }, "description": "Links to the previous and next page." },
        });
    }
    if route.created {
        response["headers"] =
            json!({ "Location": { "schema": { "type": "string" }, "description": "The URL of the new object." } });
    }
    response
}

/// Describes the authorization that a route requires.
pub(crate) fn need(need: Need) -> String {
    match need {
        Need::Nothing => "Anyone.".into(),
        Need::LoggedIn => "Any account.".into(),
        Need::Administrator => "The system administrator.".into(),
        Need::System(right) => format!("`{right}` over the system."),
        Need::SystemOrFleet(right) => format!("`{right}` or `fleet:read` over the system."),
        Need::Project(right) => format!("`{right}` in the project."),
        Need::Handler => "Depends on the request.".into(),
    }
}

fn security(need: Need) -> Value {
    match need {
        Need::Nothing => json!([]),
        Need::LoggedIn | Need::Administrator | Need::System(_) | Need::SystemOrFleet(_) | Need::Project(_) => {
            json!([{ "basic": [] }, { "bearer": [] }, { "session": [] }])
        }
        // Some of these also serve anonymous callers.
        Need::Handler => json!([{}, { "basic": [] }, { "bearer": [] }, { "session": [] }]),
    }
}

#[cfg(test)]
mod tests {

    use std::collections::BTreeSet;

    use base::config::reference::assert_written;

    use super::*;

    fn references(value: &Value, into: &mut BTreeSet<String>) {
        match value {
            Value::Object(map) => {
                into.extend(map.get("$ref").and_then(Value::as_str).map(str::to_owned));
                map.values().for_each(|value| references(value, into));
            }
            Value::Array(all) => all.iter().for_each(|value| references(value, into)),
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
        }
    }

    #[test]
    fn the_reference_is_what_the_code_says() {
        let text = serde_json::to_string_pretty(&document(env!("CARGO_PKG_VERSION"))).unwrap();
        assert_written("docs/reference/openapi.json", &format!("{text}\n"));
    }

    #[test]
    fn every_reference_leads_somewhere_and_every_operation_is_there() {
        let document = document("1");
        let mut all = BTreeSet::new();
        references(&document, &mut all);
        assert!(all.len() > 40);
        for reference in all {
            assert!(document.pointer(reference.strip_prefix('#').unwrap()).is_some(), "{reference}");
        }
        for route in table::all() {
            let operation = &document["paths"][route.path][route.method.to_ascii_lowercase()];
            assert_eq!(operation["operationId"], route.operation);
        }
    }

    /// Whether a schema accepts any JSON, or is a list, map or choice of such schemas.
    fn is_untyped(schema: &Value) -> bool {
        let mut choices = ["anyOf", "oneOf"].iter().filter_map(|key| schema[key].as_array()).flatten();
        let is_open_object = schema["type"] == "object" && schema.get("properties").is_none();
        ["$ref", "type", "anyOf", "oneOf"].iter().all(|key| schema.get(key).is_none())
            || choices.any(is_untyped)
            || schema.get("items").is_some_and(is_untyped)
            || (is_open_object && is_untyped(&schema["additionalProperties"]))
    }

    #[test]
    fn every_body_and_answer_has_a_type() {
        let mut generator = SchemaGenerator::default();
        for schema in [of::<Value>, of::<Vec<Value>>, of::<Map<String, Value>>, of::<Option<Value>>] {
            assert!(is_untyped(schema(&mut generator).as_value()));
        }
        let untyped = table::all().iter().filter(|route| {
            let answer = match route.answer {
                Answer::Json(schema) | Answer::List(schema) | Answer::Events(schema) => Some(schema),
                Answer::Empty | Answer::Text | Answer::File => None,
            };
            route.body.into_iter().chain(answer).any(|schema| is_untyped(schema(&mut generator).as_value()))
        });
        // The form of this document is defined by the OpenAPI specification. A dry run relays the answer of another route.
        assert_eq!(
            untyped.map(|route| route.path).collect::<Vec<_>>(),
            ["/mesh/openapi.json", "/mesh/dry-runs/requests"]
        );
    }

    #[test]
    fn secrets_are_only_taken() {
        let schemas = document("1")["components"]["schemas"].clone();
        assert_eq!(schemas["UserCreationReq"]["properties"]["password"]["writeOnly"], true);
        assert!(schemas["Robot"]["properties"].get("secret").is_none());
        assert_eq!(schemas["UserCreationReq"]["additionalProperties"], false);
    }
}
