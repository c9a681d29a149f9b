//! Tests that no view escapes the oracle: by a mark without a reader, or by a missing mark.

use std::collections::BTreeSet;

use serde_json::Value;

use super::View;
use super::predictions::PREDICTORS;
use super::readers::READERS;

/// The schemas of all responses. A test of `rest` keeps the file true.
const OPENAPI: &str = include_str!("../../../../../docs/reference/openapi.json");

/// The types that name sites, and tell nothing of how they stand.
#[rustfmt::skip]
const ONLY_NAMING: &[&str] = &[
    // The site at which something happened.
    "ChangeOrigin", "FleetAuditEntry", "HistoryEntry", "NativeReportSummary", "PolicyVersion", "RegistryEvent", "VerdictSummary",
    // The site that responds.
    "CallerSession", "NodeDiagnostics", "VerdictKey",
    // The sites that a rule or a setting selects.
    "ConfigurationsResponse", "ConfiguredSites", "PolicyInfo", "ProjectMetadata", "ReplicationPolicy", "ScannerRegistration",
    "WebhookPolicy",
    // The site that a request has changed, or that is no member yet.
    "AdmittedSite", "CarriedProjects", "NamedSite", "OpenApproval", "RemovedSite", "SiteLabels", "SiteToken",
    // A site whose entries a list of the audit log lacks.
    "LackingSite",
];

#[test]
fn each_marked_route_has_a_reader_and_each_reader_a_marked_route() {
    let marked = BTreeSet::from_iter(View::all().map(|view| view.0.operation));
    let read = BTreeSet::from_iter(READERS.iter().map(|row| row.0).chain(PREDICTORS.iter().map(|row| row.0)));
    assert!(marked.is_subset(&read), "{:?} need a row in READERS or PREDICTORS", &marked - &read);
    assert!(read.is_subset(&marked), "{:?} need a mark in the table of routes", &read - &marked);
}

/// Adds the names of all types that a schema refers to, directly or not.
fn add_types<'a>(document: &'a Value, schema: &'a Value, types: &mut BTreeSet<&'a str>) {
    if let Some(name) = schema["$ref"].as_str().and_then(|it| it.strip_prefix("#/components/schemas/"))
        && types.insert(name)
    {
        add_types(document, &document["components"]["schemas"][name], types);
    }
    let members = schema.as_object().into_iter().flat_map(|object| object.values());
    members.chain(schema.as_array().into_iter().flatten()).for_each(|inner| add_types(document, inner, types));
}

/// The types of a route's response that have a field with the word `site` or `sites`.
fn types_with_sites<'a>(document: &'a Value, route: &rest::route::Route) -> BTreeSet<&'a str> {
    let mut types = BTreeSet::new();
    add_types(document, &document["paths"][route.path][route.method.to_lowercase()]["responses"], &mut types);
    types.retain(|name| {
        let fields = document["components"]["schemas"][name]["properties"].as_object();
        let mut words = fields.into_iter().flat_map(|fields| fields.keys()).flat_map(|field| field.split('_'));
        words.any(|word| word == "site" || word == "sites")
    });
    types
}

#[test]
fn a_route_whose_response_names_sites_is_marked() {
    let document: Value = serde_json::from_str(OPENAPI).unwrap();
    let mut unmarked = Vec::new();
    let mut unused = BTreeSet::from_iter(ONLY_NAMING.iter().copied());
    for route in rest::table::all().iter().filter(|route| !route.is_view()) {
        let types = types_with_sites(&document, route);
        unused.retain(|name| !types.contains(name));
        unmarked.extend(types.into_iter().filter(|name| !ONLY_NAMING.contains(name)).map(|it| (route.operation, it)));
    }
    assert!(unmarked.is_empty(), "{unmarked:?} need `.shows_state()` or `.predicts()`, or their type in ONLY_NAMING");
    assert!(unused.is_empty(), "no unmarked route responds with {unused:?}");
}
