//! The problems of the mesh and its sites: offline and lagging sites, with the causes. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api_types::node::NodeStatus;
use api_types::overview::ProblemSeverity::{Error, Notice, Warning};
use api_types::overview::acknowledgements::ClosedSite;
use api_types::overview::{LinkPath, MeshLink, ProblemKind as Kind, rules};
use api_types::sites::{MeshOverview, SiteOverview, SiteReport, SiteState};
use api_types::uplink::AllowanceState;
use protocol::Timestamp;
use site::{before, period, some};
use site_state::NodeHealth;

use super::here;
use super::problem::{Problem, counted, parse_id};

/// Seconds without a reconciliation after which a site is behind. Sites reconcile about once a minute.
const MAX_LAG: u64 = 600;

/// The same where reconciliation depends on metered sites, which start one about every ten minutes.
const MAX_METERED_LAG: u64 = 1800;

/// Seconds after its start by which a node has had reports on all running sites.
const REPORTS_ARRIVE: u64 = 3 * 3600;

/// A link that is younger than this explains a lag: the site is catching up.
const NEW_LINK: Duration = Duration::from_secs(120);

/// A link is slow from this round trip on, and lossy from this share of lost packets on.
const SLOW_MICROS: u64 = 1_000_000;
const LOSSY: f64 = 0.05;

/// From this many offline sites on, a label that they share hints at the cause.
const SHARED_FAULT: usize = 5;

/// The facts known at this site.
#[derive(Clone, Copy, Debug)]
pub(super) struct SiteFacts<'a> {
    pub(super) mesh: &'a MeshOverview,
    pub(super) status: &'a NodeStatus,
    /// The links of this site.
    pub(super) links: &'a [MeshLink],
    pub(super) closed: &'a [ClosedSite],
    /// By node.
    pub(super) reports: &'a BTreeMap<String, Option<NodeHealth>>,
    pub(super) now: Timestamp,
}

impl SiteFacts<'_> {
    fn is_closed(&self, site: &SiteOverview) -> bool {
        self.closed.iter().any(|closed| closed.site == site.site)
    }
}

fn ago(now: Timestamp, seconds: u64) -> Timestamp {
    before(now, Duration::from_secs(seconds))
}

pub(super) fn problems(facts: &SiteFacts<'_>) -> Vec<Problem> {
    let mesh = facts.mesh;
    // A site that is out of the mesh has no recent data about the others.
    if facts.status.out_of_mesh.is_some() {
        return Vec::new();
    }
    if mesh.sites.iter().any(|site| site.here && site.standing == "ended") {
        let summary = format!("{} has left its mesh, or was removed from it.", mesh.site);
        let advice = "It serves its stored images. An authority can invite it again.";
        return vec![Problem::new(Kind::OutOfMesh, Warning, summary, advice).at(&mesh.site)];
    }
    if !mesh.has_other_sites() {
        return Vec::new();
    }
    if !mesh.takes_part {
        let (summary, advice) =
            (format!("{} connects to no other site.", mesh.site), "Set mesh.listen, and restart the node.");
        return vec![Problem::new(Kind::OutOfMesh, Error, summary, advice).at(&mesh.site)];
    }
    let mut found = absent(facts);
    found.extend(unreported(facts));
    // Without a connection, what is known about the others may be out of date.
    for site in mesh.sites.iter().filter(|site| site.standing != "ended" && (site.here || mesh.alone.is_none())) {
        let mut of_site = by_records(site);
        if site.is_online() {
            of_site.extend(reported(site, facts.reports.get(&site.node).and_then(Option::as_ref)));
            of_site.extend(lagging(site, facts));
        }
        found.extend(of_site.into_iter().map(|problem| problem.at(&site.site)));
    }
    found.extend(rules::authorities(mesh.active_authorities()).map(|finding| {
        let (summary, advice, command) = if finding.severity == Error {
            ("no active authority", "Reinstate or appoint one with the root key", "root request authority SITE")
        } else {
            ("only one authority", "Invite a second site as an authority", "invite NAME --authority")
        };
        Problem::found(Kind::Authorities, &finding, format!("The mesh has {summary}."), advice)
            .command(&format!("portolan mesh {command}"))
    }));
    found.extend(outdated(mesh));
    found.extend(namesakes(mesh));
    found
}

/// The names that several members have. Two authorities can give out one name while they are apart.
fn namesakes(mesh: &MeshOverview) -> Vec<Problem> {
    let mut by_name = BTreeMap::<&str, Vec<&str>>::new();
    for site in mesh.sites.iter().filter(|site| site.is_member()) {
        by_name.entry(&site.site).or_default().push(&site.node);
    }
    let problem = |(name, nodes): (&str, Vec<&str>)| {
        let summary = format!("{} sites are called {name}.", nodes.len());
        let advice =
            "Selectors and commands can't tell them apart. Rename or remove one, with its key in place of the name.";
        let keys = format!("Their keys are {}", some(nodes.into_iter()));
        Problem::new(Kind::Conflicts, Warning, summary, advice).keyed(format!("name/{name}")).because([keys])
    };
    by_name.into_iter().filter(|(_, nodes)| nodes.len() > 1).map(problem).collect()
}

/// The sites whose last stated level is below that of others. Without a link, such a site may be one that is refused.
fn outdated(mesh: &MeshOverview) -> Option<Problem> {
    let names = &mesh.level_held_back_by;
    if names.is_empty() {
        return None;
    }
    let linked = mesh.sites.iter().filter(|site| site.here || site.path.is_some());
    let linked: BTreeSet<&String> = linked.map(|site| &site.site).collect();
    let severity = if names.iter().all(|name| linked.contains(name)) { Notice } else { Warning };
    let summary = format!("{} an older version.", counted(names.len(), "site runs", "sites run"));
    let cause = "Sites before 0.6.0 are refused. A site counts as old until it has connected with a newer version";
    let advice =
        format!("Upgrade and start {}, or remove what is gone for good.", some(names.iter().map(String::as_str)));
    Some(Problem::new(Kind::OldVersion, severity, summary, advice).because([cause]).command("portolan mesh sites"))
}

/// The sites that are offline; or, if this site has lost them all without notice, that it is cut off.
fn absent(facts: &SiteFacts<'_>) -> Vec<Problem> {
    let SiteFacts { mesh, now, .. } = *facts;
    let is_explained =
        |site: &&SiteOverview| facts.is_closed(site) || site.absence.as_ref().is_some_and(|absence| absence.shut_down);
    // An expired admission is a problem of its own, while this site would hear of a renewal.
    let is_away =
        |site: &&SiteOverview| site.is_offline() && (site.state() != SiteState::Expired || mesh.alone.is_some());
    let (mut listed, unexplained): (Vec<_>, Vec<_>) = mesh.sites.iter().filter(is_away).partition(is_explained);
    let mut found = Vec::new();
    if mesh.cut_off().is_some() && unexplained.len() > 1 {
        found.extend(mesh.cut_off().map(|seconds| {
            let summary = format!("{} is cut off: it reaches none of the other sites.", mesh.site);
            let advice = "Check this site's network, firewall and uplink. It keeps serving its images, and catches up \
                          by itself when a connection is back.";
            let causes =
                unexplained.iter().filter_map(|site| Some((&site.site, site.absence.as_ref()?.cause.as_ref()?)));
            // A failed handshake says more than silence.
            let example = causes.min_by_key(|(_, cause)| !cause.contains("TLS"));
            let example = example.map(|(site, cause)| format!("For example {site}: {cause}"));
            let problem = Problem::new(Kind::CutOff, Error, summary, advice).at(&mesh.site).since(ago(now, seconds));
            problem
                .because([format!("{} sites can't be reached", unexplained.len())])
                .because(example)
                .command("portolan doctor")
        }));
    } else {
        listed.extend(unexplained);
    }
    let shared = ["uplink", "region"].into_iter().filter(|_| listed.len() >= SHARED_FAULT).find_map(|label| {
        let value = listed.first()?.labels.get(label)?;
        let is_shared = listed.iter().all(|site| site.labels.get(label) == Some(value));
        is_shared.then(|| format!("All {} offline sites have the label {label}={value}", listed.len()))
    });
    found.extend(listed.into_iter().map(|site| offline(site, facts).because(&shared)));
    found
}

/// The sites on which only others can report, and have not yet.
fn unreported(facts: &SiteFacts<'_>) -> Option<Problem> {
    let sites = facts.mesh.sites.iter().filter(|site| site.state() == SiteState::Unknown && !facts.is_closed(site));
    let names: Vec<&str> = sites.map(|site| site.site.as_str()).collect();
    let severity = if facts.status.uptime_seconds < REPORTS_ARRIVE { Notice } else { Warning };
    let summary = format!("The state of {} is unknown.", counted(names.len(), "site", "sites"));
    let cause = "Reports on sites in other regions, and to and from metered sites, travel slowly";
    let problem = Problem::new(Kind::SiteUnknown, severity, summary, "Wait, or ask such a site directly.");
    let problem = problem.because([cause, &format!("No report yet on {}", some(names.iter().copied()))]);
    Some(problem.command_for("portolan mesh ping", names.first()?))
}

fn offline(site: &SiteOverview, facts: &SiteFacts<'_>) -> Problem {
    let (name, absence) = (&site.site, site.absence.clone().unwrap_or_default());
    let advice = if absence.shut_down {
        "Start its node again; it catches up by itself. If the site is gone for good, remove it."
    } else {
        "Check its power, its network and its node; it catches up by itself. If the site is gone for good, remove it."
    };
    let unseen = site.last_seen.is_none().then_some("It has not been seen since this node started");
    let last_error = site.status.as_ref().map(|status| &status.last_error).filter(|error| !error.is_empty());
    let doubt = facts.mesh.alone.is_some() && !absence.shut_down;
    Problem::new(Kind::SiteAway, Warning, format!("{name} is offline and receives no changes."), advice)
        .at(name)
        .since(site.last_contact)
        .because(unseen)
        .because(absence.cause)
        .because(last_error.map(|error| format!("Its last status said: {error}")))
        .because(doubt.then_some("This site has no other connection either, so the fault may be here"))
        .command_for("portolan mesh ping", name)
}

/// Returns the problems that this site derives from a site's records and behaviour.
fn by_records(site: &SiteOverview) -> Vec<Problem> {
    let (name, mut found) = (&site.site, Vec::new());
    found.extend(rules::record_limit(site).zip(site.record_limit.as_ref()).map(|(finding, limit)| {
        Problem::found(Kind::RecordLimit, &finding, format!("{name} {}.", limit.problem), &finding.fix)
    }));
    found.extend(site.blamed.as_ref().map(|(times, why)| {
        let summary =
            format!("{name} was disconnected {} for breaking the protocol.", counted(*times as usize, "time", "times"));
        let advice = "Check its version and its log. If the machine may be compromised, revoke the site.";
        Problem::new(Kind::Blamed, Warning, summary, advice).because([format!("The last reason: {why}")])
    }));
    if site.standing == "suspended" {
        let advice = "With the root key, reinstate it or revoke it.";
        let problem = Problem::new(Kind::Authorities, Warning, format!("The authority {name} is suspended."), advice);
        found.push(problem.command_for("portolan mesh root request reinstate", name));
    }
    found
}

/// Returns the problems that a running site reports about itself, or that others report about it.
fn reported(site: &SiteOverview, health: Option<&NodeHealth>) -> Vec<Problem> {
    let name = &site.site;
    let texts = |is_meant: &dyn Fn(Option<Kind>) -> bool| {
        let all = health.iter().flat_map(|it| &it.problems);
        Vec::from_iter(all.filter(|(id, _)| is_meant(parse_id(id).map(|(kind, _)| kind))).map(|(_, text)| text))
    };
    let problem = |cause: &str| {
        let summary = match cause.strip_prefix(api_types::node::REPLICATION) {
            Some("failing") => format!("{name} can't fetch the images of a policy: its downloads fail."),
            Some(state) => format!("{name} is behind with a policy: {state}."),
            None => format!("{name}: {}.", cause.trim_end_matches('.')),
        };
        Problem::new(Kind::Ailment, Warning, summary, "Open that site for the details.").because([cause]).command_for(
            if site.hearsay.is_some() { "portolan problem list --site" } else { "portolan status --site" },
            name,
        )
    };
    // The site's report replaces an older status, and hearsay unless that is worse and may be newer.
    let own = health.filter(|it| match (site.hearsay, it.changed_ago) {
        (None, ago) => site.status.as_ref().is_none_or(|status| ago.is_some_and(|ago| ago < status.age)),
        (Some(_), Some(_)) => true,
        (Some(hearsay), None) => {
            let used = rules::percent_used(it.disk_total.saturating_sub(it.disk_used), it.disk_total);
            (!hearsay.ailing || !it.last_error.is_empty())
                && (!hearsay.disk_nearly_full || here::disk(name, used, None).is_some())
        }
    });
    let own = own.map(|NodeHealth { disk_used, disk_total, last_error, .. }| SiteReport {
        disk_used: *disk_used,
        disk_total: *disk_total,
        last_error: last_error.clone(),
        ..site.status.clone().filter(|_| site.hearsay.is_none()).unwrap_or_default()
    });
    if let (Some(hearsay), None) = (site.hearsay, &own) {
        let causes = [(hearsay.ailing, "it has an error"), (hearsay.disk_nearly_full, "its disk is nearly full")];
        let causes: Vec<_> = causes.into_iter().filter_map(|(is, cause)| is.then_some(cause)).collect();
        return Vec::from_iter(
            (!causes.is_empty()).then(|| problem(&format!("Other sites report that {}", causes.join(" and ")))),
        );
    }
    let Some(status) = own.as_ref().or(site.status.as_ref()) else { return Vec::new() };
    let error = Some(status.ailment()).filter(|error| !error.is_empty());
    if site.here {
        // The node's own status is newer, and has everything else.
        return Vec::from_iter(error.filter(|_| !status.repeats_node_status()).map(problem));
    }
    let known = |name| Kind::ALL.iter().copied().find(|kind| kind.name() == name);
    let open = BTreeSet::from_iter(status.open_problems().map(known));
    let ailment = |error| problem(error).because(texts(&|kind| !open.contains(&kind) && kind != Some(Kind::Disk)));
    let used = rules::percent_used(status.disk_total.saturating_sub(status.disk_used), status.disk_total);
    let found = [
        status.read_only().map(|cause| here::read_only(name, cause)),
        here::disk(name, used, status.refusing_uploads()),
        here::clock(name, -i64::try_from(status.clock_ahead).unwrap_or(i64::MAX)),
        error.filter(|_| status.read_only().or(status.refusing_uploads()).is_none()).and_then(|error| {
            AllowanceState::reported(error).map_or_else(|| Some(ailment(error)), |state| here::allowance(name, state))
        }),
    ];
    let open = open.iter().map(|kind| open_problem(name, *kind).because(texts(&|other| other == *kind)));
    found.into_iter().flatten().chain(open).collect()
}

/// A problem of which a site reports only the kind; `None` stands for kinds of a newer version.
fn open_problem(site: &str, kind: Option<Kind>) -> Problem {
    let summary = format!("{site} reports a problem: {}.", kind.map_or("Unknown to this version", Kind::title));
    let action = kind.map_or_else(|| "list".into(), |kind| format!("show {}", kind.name()));
    Problem::new(Kind::Ailment, Warning, summary, "Open that site for the details.")
        .keyed(kind.map_or("unknown", Kind::name))
        .command_for(&format!("portolan problem {action} --site"), site)
}

/// Returns the time another site was last in sync, if that is too long ago by its own status.
pub(super) fn out_of_sync_since(site: &SiteOverview, mesh: &MeshOverview, now: Timestamp) -> Option<Timestamp> {
    let status = site.status.as_ref().filter(|status| site.hearsay.is_none() && status.lag > max_lag(site, mesh))?;
    Some(ago(now, status.lag.saturating_add(status.age)))
}

fn max_lag(site: &SiteOverview, mesh: &MeshOverview) -> u64 {
    let mut others = mesh.sites.iter().filter(|other| other.is_online() && other.node != site.node);
    if site.metered || others.all(|other| other.metered) { MAX_METERED_LAG } else { MAX_LAG }
}

fn lagging(site: &SiteOverview, facts: &SiteFacts<'_>) -> Option<Problem> {
    let SiteFacts { mesh, status, now, .. } = *facts;
    let since = if site.here {
        // Without a connection, the lag follows from what is reported already.
        let lag = mesh.agreed.unwrap_or(status.uptime_seconds);
        Some((mesh.alone.is_none() && lag > max_lag(site, mesh)).then(|| ago(now, lag))?)
    } else if site.hearsay.is_some_and(|hearsay| hearsay.lagging && !site.metered) {
        None
    } else {
        Some(out_of_sync_since(site, mesh, now)?)
    };
    let (name, causes) = (&site.site, lag_causes(site, facts));
    let advice = if causes.is_empty() {
        "No cause is known here. Open that site, and check its problems, its links and its log."
    } else {
        "Remove the cause; the site then catches up by itself."
    };
    let summary = format!("{name} is running, but is not in sync with the other sites.");
    let problem = Problem::new(Kind::SiteLagging, Warning, summary, advice).since(since).because(causes);
    Some(problem.command_for("portolan status --site", name))
}

/// Everything known here that can keep a site from catching up, the likeliest first.
fn lag_causes(site: &SiteOverview, facts: &SiteFacts<'_>) -> Vec<String> {
    let (own, report) = (facts.status, site.status.as_ref());
    let (read_only, refusing, ahead) = if site.here {
        (own.read_only.as_deref(), own.disk.refusing_uploads.as_deref(), facts.mesh.clock_behind.min(0).unsigned_abs())
    } else {
        report.map_or((None, None, 0), |report| (report.read_only(), report.refusing_uploads(), report.clock_ahead))
    };
    let is_far_ahead = ahead > protocol::record::TOLERATED_AHEAD.as_secs();
    let causes = [
        read_only.map(|cause| format!("Its store is read-only and can't keep changes: {cause}")),
        refusing.map(|cause| format!("Its disk is full: {cause}")),
        is_far_ahead.then(|| format!("Its clock is {} ahead, so other sites decline its changes", period(ahead))),
        site.record_limit.as_ref().filter(|limit| limit.state != "near").map(|limit| format!("It {}", limit.problem)),
        site.blamed.as_ref().map(|(_, why)| format!("It was disconnected for breaking the protocol: {why}")),
    ];
    let links = facts.links.iter().filter(|link| site.here || link.to == site.site);
    let metered = site.metered.then(|| "It is metered, and so synchronises only every ten minutes".to_owned());
    causes.into_iter().flatten().chain(links.filter_map(|link| link_cause(link, facts.now))).chain(metered).collect()
}

fn link_cause(link: &MeshLink, now: Timestamp) -> Option<String> {
    let trouble = if let Some(loss) = link.loss.filter(|loss| *loss >= LOSSY) {
        format!("loses {:.0} % of its packets", loss * 100.0)
    } else if let Some(micros) = link.round_trip_micros.filter(|micros| *micros >= SLOW_MICROS) {
        let by = if link.path == LinkPath::Tcp { " over TCP" } else { "" };
        format!("is slow: a round trip takes {} ms{by}", micros / 1000)
    } else {
        let age = link.since.map(|since| now.since(since)).filter(|age| *age < NEW_LINK)?;
        format!("is only {} old, so the site may still be catching up", period(age.as_secs()))
    };
    Some(format!("The link between {} and {} {trouble}", link.from, link.to))
}
