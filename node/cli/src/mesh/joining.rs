//! Joining a mesh with this machine: `mesh join` and `mesh migration`.

use api_types::sites::MigrationStatus;
use bytes::Bytes;
use serde_json::json;

use crate::Session;
use crate::connection::{Connection, SHORT, read_bounded};
use crate::exit::Exit;
use crate::failure::{Code, Failure};
use crate::format::count;
use crate::plain::line;
use crate::transport::API;

/// The configuration keys of the store, and the machine's name.
const JOIN_KEYS: &[&str] = &["storage", "gc", "limits", "proxy", "mesh.machine_file"];

/// Accepts an invitation while the node is stopped. Returns the name of the site.
pub(super) fn accept(session: &mut Session<'_>, token: &str, with_data: bool) -> Result<String, Failure> {
    session.local_only()?;
    let token =
        if token == "-" { read_bounded(std::io::stdin(), std::path::Path::new("-"))? } else { token.to_owned() };
    let config = session.configuration_of(JOIN_KEYS)?.config;
    let data = config.storage.data.clone();
    if session.data_directory().map_or_else(|_| crate::service::is_installed(), |found| found != data) {
        let cause = "this machine runs Portolan as a service, which this command would not change";
        return Err(Failure::new(Code::Conflict, cause).next("portolan join TOKEN, or --data DIR for a second node"));
    }
    let node = Connection::local(&data)?;
    if node.ask(http::Method::GET, "/livez", Bytes::new(), SHORT).is_ok() {
        let cause = format!("a node is running on {}", data.display());
        return Err(
            Failure::new(Code::Conflict, cause).next("portolan join TOKEN; or stop the node, then the same command")
        );
    }
    let (join, terminal) = (&session.host.join, &mut session.terminal);
    let site = join(config, token, with_data, &mut |line| terminal.warn(line));
    site.map_err(|cause| Failure::new(Code::Refused, cause))
}

pub(super) fn join(session: &mut Session<'_>, token: &str, with_data: bool) -> Result<Exit, Failure> {
    let config = session.configuration_of(&["storage.data", "mesh.listen"])?.config;
    let site = accept(session, token, with_data)?;
    let (data, listen) = (config.storage.data, config.mesh.listen);
    let mut text = format!("this machine is now the site {site}\n");
    text.push_str(match &listen {
        Some(_) => "start it with portolan serve and the same --data or --config\n",
        None => "start it with portolan serve and the same --data or --config; it uses port 7420 (UDP and TCP) unless mesh.listen is set\n",
    });
    if with_data {
        text.push_str("the node then migrates its data; to see the progress: portolan mesh migration\n");
    }
    session.terminal.answer(&text, &json!({ "site": site, "data": data.display().to_string() }))?;
    Ok(Exit::Ok)
}

pub(super) fn show_migration(session: &mut Session<'_>) -> Result<Exit, Failure> {
    let status = session.connection()?.read::<MigrationStatus>(&format!("{API}/mesh/migration"))?;
    session.print(&migration(&status), &status)
}

pub(super) fn end_migration(session: &mut Session<'_>) -> Result<Exit, Failure> {
    session.sure("Discard this node's earlier data that has not been migrated into the mesh?")?;
    session.connection()?.delete(&format!("{API}/mesh/migration"))?;
    session.done("the migration is ended, and the remaining data is discarded", &json!({ "pending": false }))
}

fn migration(status: &MigrationStatus) -> String {
    if !status.pending {
        return "all data of this node is in the mesh\n".into();
    }
    let mut text = status.waits.as_ref().map(|waits| format!("waiting: {}\n", line(waits))).unwrap_or_default();
    for project in &status.projects {
        let manifests = count(project.manifests, "manifest", "manifests");
        let state = match (&project.waits, project.done) {
            (Some(waits), _) => format!("waiting: {}", line(waits)),
            (None, true) => format!("migrated, {manifests}"),
            (None, false) => format!("in progress, {manifests} so far"),
        };
        text.push_str(&format!("project {}: {state}\n", line(&project.name)));
    }
    text.extend(status.left.iter().map(|item| format!("left out: {}\n", line(item))));
    if !status.left.is_empty() {
        text.push_str("if you no longer need these items: portolan mesh migration --end\n");
    }
    text
}
