//! Every view tells the same as the other views, and as real requests.
//!
//! The table of routes marks the views. Each has a row in `readers`, or in `predictions` if only an action can prove it.
//! A reading costs a third of a history, so the oracle has no row in `ORACLES`: only the actions of `actions::views` ask it.

mod facts;
mod marks;
pub(crate) mod predictions;
mod readers;
mod scene;

use std::time::Duration;

pub(crate) use scene::Situation;
use serde_json::Value;
use tests::oracles::views::{Claim, Statements, Subject, contradictions};
use tests::web::Web;
use virtual_fleet::advance;

use self::scene::Scene;
use super::retry;
use crate::names::Site;
use crate::reply::Reply;
use crate::world::World;

/// The time in which the views must agree. It covers a report, a sample of the problems, and a problem's own delay.
const AGREEMENT: Duration = Duration::from_secs(120);

/// The name of the only upstream.
const UPSTREAM: &str = "vendor";

/// A marked route. A reader gets only its own, so it can't leave that unread in favour of another.
#[derive(Clone, Copy)]
struct View(&'static rest::route::Route);

impl View {
    fn all() -> impl Iterator<Item = Self> {
        rest::table::all().iter().filter(|route| route.is_view()).map(Self)
    }

    /// Sends the route's request. `values` are those of its variable segments, in their order.
    fn send(self, client: &Web, values: &[&str], query: &str, body: &Value) -> Reply {
        assert_eq!(self.0.variables().count(), values.len(), "{}", self.0.path);
        let fill = |path: String, (name, value): (&str, &&str)| path.replace(&format!("{{{name}}}"), value);
        let path = self.0.variables().zip(values).fold(self.0.path.to_owned(), fill);
        let target = format!("{}{path}?{query}", rest::route::PREFIX);
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let headers = [("Content-Type", "application/json")];
        Reply::of_response(client.try_send(self.0.method, target.trim_end_matches('?'), &headers, body.as_bytes()))
    }

    /// The response to a request that must succeed.
    fn post(self, client: &Web, values: &[&str], query: &str, body: &Value) -> Result<Value, String> {
        let reply = self.send(client, values, query, body);
        if reply.is_done() { Ok(reply.json()) } else { Err(format!("{values:?} {query} gets {reply}")) }
    }

    fn read(self, client: &Web, values: &[&str], query: &str) -> Result<Value, String> {
        self.post(client, values, query, &Value::Null)
    }
}

/// Reads all views. The fleet may change between two of them, so only a contradiction that lasts is a violation.
pub(crate) fn check_in(world: &World, situation: &Situation) -> Result<(), String> {
    readers::check_departures(world, situation.viewer)?;
    retry(AGREEMENT, || {
        let scene = Scene::of(world, situation)?;
        let mut statements = Statements::default();
        let mut violations = readers::read(&scene, View::all(), &mut statements);
        facts::add(&scene, &mut statements);
        violations.extend(contradictions(&statements));
        join(&violations)
    })
}

/// Reads the views of the upstream, right after a test of it at the first site. None may be ignorant then.
pub(crate) fn check_tested_upstream(world: &World, has_passed: bool) -> Result<(), String> {
    const VIEWS: [&str; 4] = ["listUpstreamUsage", "listRegistries", "getRegistry", "listProblems"];
    // A list of problems is reused for a moment.
    advance(Duration::from_secs(1));
    let situation = Situation::at(Site::Hq);
    let scene = Scene::of(world, &situation)?;
    let mut statements = Statements::default();
    let mut violations =
        readers::read(&scene, View::all().filter(|view| VIEWS.contains(&view.0.operation)), &mut statements);
    let subject = Subject::Reaches(UPSTREAM.to_owned());
    statements.all.retain(|it| it.subject == subject);
    for statement in statements.all.iter_mut().filter(|it| it.claim == Claim::Unknown) {
        statement.claim = Claim::Value("unknown".to_owned());
    }
    if !statements.all.iter().any(|it| it.source == "listProblems") {
        statements.source = "listProblems".to_owned();
        statements.add(Site::Hq.name(), subject.clone(), true);
    }
    statements.source = "a test".to_owned();
    statements.add(Site::Hq.name(), subject, has_passed);
    violations.extend(contradictions(&statements));
    join(&violations)
}

/// Compares the list of accounts at the first site with real log-ins.
pub(crate) fn check_accounts(world: &World) -> Result<(), String> {
    let situation = Situation::at(Site::Hq);
    let views = View::all().filter(|view| view.0.operation == "listUsers");
    join(&readers::read(&Scene::of(world, &situation)?, views, &mut Statements::default()))
}

/// Compares a site's status with its disk, after garbage collections of which the first has taken a blob of this size.
pub(crate) fn check_collection(world: &World, site: Site, digest: &str, size: u64) -> Result<(), String> {
    let status = tests::oracles::read(&world.admin(site), "mesh/node/status")?;
    let mut reports = ["gc", "gc_with_effect"].into_iter().map(|run| &status[run]["outcome"]["Ok"]);
    let Some(report) = reports.find(|report| report["freed_bytes"].as_u64() >= Some(size)) else {
        return Err(format!("getNodeStatus: an idle run hides the last collection: {}", status["gc"]));
    };
    let hex = digest.trim_start_matches("sha256:");
    let files = world.members[&site].machine.disk().files();
    let is_on_disk = files.iter().any(|(path, _)| path.to_string_lossy().contains(hex));
    let is_in_trash = report["coming"]["trash"]["bytes"].as_u64() >= Some(size);
    if is_on_disk == is_in_trash {
        return Ok(());
    }
    Err(format!("getNodeStatus: the disk has the blob: {is_on_disk}, but the collection reports {report}"))
}

pub(crate) fn join(violations: &[String]) -> Result<(), String> {
    if violations.is_empty() { Ok(()) } else { Err(violations.join(" | ")) }
}

/// Fails the history if an action's check of the views has failed.
pub(crate) fn report(outcome: Result<(), String>) {
    super::report(outcome.err().map(|words| format!("views: {words}")));
}
