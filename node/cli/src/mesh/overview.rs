//! Inspecting the mesh: `mesh status`, `image`, `ca` and `ping`.

use std::time::Duration;

use api_types::Received;
use api_types::images::{ImageHolder, ImageHolders};
use api_types::sites::{MeshOverview, SiteOverview, SitePing, SiteState};
use serde_json::json;

use crate::Session;
use crate::connection::Connection;
use crate::exit::Exit;
use crate::failure::{Code, Failure};
use crate::format::{count, day_of, period};
use crate::plain::line;
use crate::transport::{API, artifact_sites, segment};
use crate::typed::{Field, listing, or_empty};

const HOLDERS: [Field<ImageHolder>; 4] = [
    ("SITE", |holder| holder.site.clone()),
    ("STORED", has_it),
    ("LAST CONTACT", |holder| or_empty(holder.seen.map(ago))),
    ("REASON", |holder| or_empty(holder.reason.as_ref())),
];

/// The mesh as the node sees it.
pub(crate) fn overview(node: &Connection) -> Result<Received<MeshOverview>, Failure> {
    node.read(&format!("{API}/mesh/sites"))
}

pub(super) fn status(session: &mut Session<'_>) -> Result<Exit, Failure> {
    let mesh = overview(&session.connection()?)?;
    session.print(&glance(&mesh), &mesh)
}

pub(super) fn image(session: &mut Session<'_>, image: &str) -> Result<Exit, Failure> {
    let path = artifact_sites(image)?;
    let held = session.connection()?.read::<ImageHolders>(&path)?;
    session.print(&holders(&held), &held)
}

pub(super) fn ca(session: &mut Session<'_>, only: &[base::config::HostPattern]) -> Result<Exit, Failure> {
    let mesh = overview(&session.connection()?)?;
    let Some(ca) = &mesh.ca else {
        let cause = "this site has not received the CA certificate from an authority yet";
        return Err(Failure::new(Code::NotFound, cause).next("portolan mesh status"));
    };
    let ca = if only.is_empty() { Ok(ca.clone()) } else { super::constrained_ca::copy(ca, only) };
    let ca = ca.map_err(|error| Failure::new(Code::Unexpected, format!("the CA can't be copied: {error}")))?;
    session.terminal.hand_out(&ca, &json!({ "ca": ca }))?;
    Ok(Exit::Ok)
}

pub(super) fn ping(session: &mut Session<'_>, site: &str) -> Result<Exit, Failure> {
    let answer = session.connection()?.read::<SitePing>(&format!("{API}/mesh/ping?site={}", segment(site)))?;
    session.print(&pinged(&answer), &answer)
}

/// The table of the sites that may hold an image.
pub(crate) fn holders(held: &ImageHolders) -> String {
    listing(&HOLDERS, &held.sites)
}

fn has_it(holder: &ImageHolder) -> String {
    match holder.state.as_str() {
        "whole" => "yes",
        "partly" => "partly",
        "away" => "unknown",
        _ => "no",
    }
    .into()
}

fn ago(seconds: u64) -> String {
    format!("{} ago", period(Duration::from_secs(seconds)))
}

pub(super) fn last_error(site: &SiteOverview) -> String {
    or_empty(site.status.as_ref().map(|status| &status.last_error))
}

fn pinged(ping: &SitePing) -> String {
    let times: Vec<String> =
        ping.microseconds.iter().map(|micros| format!("{}.{:03} ms", micros / 1000, micros % 1000)).collect();
    let remote = or_empty(ping.remote);
    let at = if remote.is_empty() { "" } else { " at " };
    format!("{} by {}{at}{remote}: {}\n", line(&ping.site), line(&ping.path), times.join(", "))
}

/// The text of `mesh status`.
fn glance(mesh: &MeshOverview) -> String {
    let mut lines = Vec::new();
    if !mesh.takes_part {
        lines.push("This node does not listen for other sites: set mesh.listen.".to_owned());
    }
    lines.extend(mesh.notes.iter().cloned());
    lines.extend(totals(mesh));
    lines.extend(super::links::by_path(mesh).iter().map(|links| format!("links: {links}")));
    if let Some(problem) = super::links::problem(mesh).filter(|_| mesh.has_other_sites()) {
        lines.push(format!("{problem}: see portolan doctor"));
    }
    if !mesh.level_held_back_by.is_empty() {
        let older = mesh.level_held_back_by.join(", ");
        lines.push(format!("to upgrade: {older} (older version, or not heard from yet)"));
    }
    let others = mesh.sites.iter().filter(|site| site.is_member() && !site.here);
    if let Some((lag @ 1.., site)) = others.filter_map(|site| Some((site.lag?, &site.site))).max() {
        lines.push(format!("furthest behind: {site}, {lag} s"));
    }
    for site in &mesh.sites {
        let problem = match site.standing.as_str() {
            "lapsed" => "its admission has expired".into(),
            "suspended" => "suspended until the root key reinstates it".into(),
            _ => last_error(site),
        };
        if let Some(limit) = &site.record_limit {
            lines.push(format!("{} {}. At an authority: {}", site.site, limit.problem, limit.fix));
        }
        if !problem.is_empty() {
            lines.push(format!("{}: {problem}", site.site));
        }
    }
    if mesh.grant_ends > 0 {
        lines.push(format!(
            "this site's admission is valid until {}, and is renewed before then",
            day_of(mesh.grant_ends)
        ));
    }
    let off = mesh.clock_behind.unsigned_abs();
    match mesh.clock_behind {
        0 => {}
        1.. => lines.push(format!("this machine's clock is {off} s behind: the node uses the mesh's time")),
        _ => lines.push(format!("this machine's clock is {off} s ahead of other sites: correct the clock")),
    }
    if mesh.root_is_here {
        lines.push("the root key is on this machine: portolan mesh root export FILE".into());
    }
    lines.iter().map(|text| line(text).into_owned() + "\n").collect()
}

/// One line that counts sites, and one that counts records.
fn totals(mesh: &MeshOverview) -> [String; 2] {
    let sites = |is: fn(&SiteOverview) -> bool| mesh.sites.iter().filter(|site| is(site)).count() as u64;
    let members = count(sites(|site| site.state() != SiteState::Removed), "site", "sites");
    let online = sites(SiteOverview::is_online);
    let sync = match mesh.agreed {
        Some(seconds) => format!("in sync with another site {seconds} s ago"),
        None => "not in sync with another site since the node started".into(),
    };
    [
        format!("site {}, {online} of {members} online", mesh.site),
        format!("{}, {sync}", count(mesh.records, "record", "records")),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::typed::answer_of;

    #[test]
    fn a_glance_counts_who_is_there() {
        let sites = json!([
            { "site": "a", "standing": "in", "fresh": true, "path": "quic", "lag": 40, "status": { "last_error": "full" } },
            { "site": "b", "standing": "in", "fresh": false, "path": null },
            { "site": "c", "standing": "ended", "fresh": false, "path": null },
            { "site": "d", "standing": "lapsed", "fresh": false, "path": null },
        ]);
        let mut mesh = json!({ "site": "a", "takes_part": true, "records": 7, "agreed": 12, "sites": sites });
        mesh["grant_ends"] = json!(1_795_000_000_000_u64);
        mesh["root_is_here"] = json!(true);
        let text = glance(&answer_of(&mesh));
        for piece in [
            "1 of 3 sites online",
            "12 s ago",
            "links: QUIC (congestion control: unknown) to a",
            "the congestion control of TCP is unknown",
            "furthest behind: a, 40 s",
            "a: full",
            "d: its admission has expired",
            "until 2026-11-18",
            "portolan mesh root export FILE",
        ] {
            assert!(text.contains(piece), "{piece}: {text}");
        }
        let alone = json!({ "site": "a", "takes_part": false, "records": 0, "sites": [] });
        assert!(glance(&answer_of(&alone)).contains("set mesh.listen"));
    }

    #[test]
    fn times_have_units_and_a_site_is_not_behind_itself() {
        let site = json!({ "site": "b", "standing": "in", "here": false, "fresh": false, "last_contact": 1000, "lag": 250, "status": { "lag": 28 } });
        let here = json!({ "site": "a", "standing": "in", "here": true, "fresh": true, "status": { "lag": 28 } });
        let notes = ["b is offline, last contact 4 min ago"];
        let mesh = json!({ "site": "a", "takes_part": true, "records": 1, "sites": [here, site], "notes": notes });
        let text = glance(&answer_of(&mesh));
        assert!(text.contains("furthest behind: b, 250 s") && text.starts_with(notes[0]), "{text}");
    }

    #[test]
    fn it_is_said_who_has_an_image_and_why_others_do_not() {
        let sites = json!([
            { "site": "hub", "state": "whole", "seen": null, "reason": null },
            { "site": "shop", "state": "away", "seen": 300, "reason": "it can't be reached" },
        ]);
        let expected = "\
SITE  STORED   LAST CONTACT  REASON
hub   yes
shop  unknown  5m ago        it can't be reached
";
        assert_eq!(holders(&answer_of(&json!({ "sites": sites }))), expected);
    }

    #[test]
    fn a_ping_tells_the_way_and_the_time() {
        let answer = json!({ "site": "a", "path": "quic", "remote": "10.0.0.1:7420", "microseconds": [1500, 900] });
        assert_eq!(pinged(&answer_of(&answer)), "a by quic at 10.0.0.1:7420: 1.500 ms, 0.900 ms\n");
    }
}
