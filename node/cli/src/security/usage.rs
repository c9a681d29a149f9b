//! The sites at which the images of findings and blocks are in use.

use api_types::Received;
use api_types::in_use::ImageUsage;
use serde_json::json;

use crate::Session;
use crate::connection::Connection;
use crate::exit::Exit;
use crate::failure::{Code, Failure};
use crate::format::table;
use crate::plain::line;
use crate::transport::{API, segment};
use crate::typed::Field;

/// Asks the sites, and warns of those about which nothing is known. `None`: the caller may not know, or no site has sets.
pub(crate) fn ask(session: &mut Session<'_>, node: &Connection, project: Option<&str>) -> Option<ImageUsage> {
    let within = project.map(|name| format!("/projects/{}", segment(name))).unwrap_or_default();
    let usage = match node.read::<ImageUsage>(&format!("{API}/mesh{within}/image-usage")) {
        Ok(usage) => Some(usage.typed).filter(|usage| usage.reporting > 0)?,
        Err(failure) => {
            if !matches!(failure.code, Code::Denied | Code::NotFound) {
                session.terminal.warn("the sites could not be asked for their images in use");
            }
            return None;
        }
    };
    for (sites, why) in [(&usage.unknown, "no answer, or stale reports"), (&usage.without_reports, "no reports")] {
        if !sites.is_empty() {
            session.terminal.warn(&format!("the images in use are unknown at {}: {why}", line(&names(sites))));
        }
    }
    Some(usage)
}

/// The first few names, and the number of the others.
pub(crate) fn names(sites: &[String]) -> String {
    site::some(sites.iter().map(String::as_str))
}

/// Prints a list, with the sites of each item's image if they are known.
pub(crate) fn print_list<T>(
    session: &mut Session<'_>,
    usage: Option<ImageUsage>,
    fields: &[Field<T>],
    items: &[Received<T>],
    digest: fn(&T) -> &String,
) -> Result<Exit, Failure> {
    let Some(usage) = usage else { return session.print_list(fields, items) };
    let (mut rows, mut data) = (Vec::<Vec<String>>::new(), Vec::new());
    let unknown = [usage.unknown, usage.without_reports].concat();
    for item in items {
        let sites = usage.sites.get(digest(&item.typed)).cloned().unwrap_or_default();
        let none = if unknown.is_empty() { "no site" } else { "unknown" };
        let cell = if sites.is_empty() { none.to_owned() } else { names(&sites) };
        rows.push(fields.iter().map(|(_, text)| text(&item.typed)).chain([cell]).collect());
        let mut object = item.json.as_object().cloned().unwrap_or_default();
        object.insert("in_use".into(), json!({ "sites": sites, "unknown_sites": unknown.len() }));
        data.push(object);
    }
    let headings: Vec<_> = fields.iter().map(|(heading, _)| *heading).chain(["IN USE AT"]).collect();
    session.print(&table(&headings, &rows), &data)
}
