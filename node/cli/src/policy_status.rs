//! `portolan replication policy status` and `run`: the sites' progress on the replication policies.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::time::Duration;

use api_types::Received;
use api_types::fleet::SiteReplicationState as Standing;
use api_types::replication_status::{PolicyAtSite, PolicyStatus, ReplicationState as State, ReplicationStatus};
use base::config::Period;
use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use http::{Method, StatusCode};

use crate::connection::Connection;
use crate::exit::Exit;
use crate::failure::{Code, Failure};
use crate::format::{bytes, count, moment, period, table};
use crate::plain::line;
use crate::transport::{API, segment};
use crate::{Session, screen};

const STATUS: &str = "status";
const RUN: &str = "run";
const NAME: &str = "name";
const WAIT: &str = "wait";
const TIMEOUT: &str = "timeout";
const MIN_SITES: &str = "min-sites";

/// The timeout for the node to query all sites.
pub(crate) const ANSWER: Duration = Duration::from_secs(60);

/// The minimum and maximum pause between polls; it grows with the wait.
const PAUSES: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(15));

/// The time allowed for a policy created at another site to reach the queried node.
const ARRIVES: Duration = Duration::from_secs(5);

/// The number of a policy's sites that a wait requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MinSites {
    Count(usize),
    Percent(usize),
}

impl MinSites {
    pub(crate) fn parse(text: &str) -> Result<Self, &'static str> {
        match text.strip_suffix('%').map_or_else(|| text.parse().map(Self::Count), |it| it.parse().map(Self::Percent)) {
            Ok(least @ (Self::Count(1..) | Self::Percent(1..=100))) => Ok(least),
            _ => Err("give a number of sites from 1, such as 37, or a share from 1% to 100%"),
        }
    }

    pub(crate) const fn of(self, sites: usize) -> usize {
        match self {
            Self::Count(count) => count,
            Self::Percent(percent) => (sites * percent).div_ceil(100),
        }
    }
}

/// The subcommands.
pub(crate) fn commands() -> [Command; 2] {
    let name = || Arg::new(NAME).value_name("NAME");
    let wait = "Wait until every selected site stores all that it should, and refuses no newest image; an \
                offline site does not. Exits with 7 on timeout, and if a policy is disabled or selects no site";
    let waiting = [
        Arg::new(WAIT).long(WAIT).action(ArgAction::SetTrue).help(wait),
        Arg::new(TIMEOUT)
            .long(TIMEOUT)
            .value_name("DURATION")
            .value_parser(value_parser!(Period))
            .default_value("10m")
            .requires(WAIT)
            .help("Longest time to wait"),
        Arg::new(MIN_SITES)
            .long(MIN_SITES)
            .value_name("N|PERCENT")
            .value_parser(MinSites::parse)
            .default_value("100%")
            .requires(WAIT)
            .help("Succeed once this many of each policy's sites are up to date, such as 37 or 90%"),
    ];
    [
        Command::new(STATUS)
            .about("Show for each site what it should store, what it stores, and why it waits")
            .arg(name().help("Only this policy"))
            .args(waiting.clone()),
        Command::new(RUN)
            .about(
                "Start a policy now, ahead of its schedule or its next attempt. Its windows and its budget still apply",
            )
            .arg(name().required(true).help("Name of the policy"))
            .args(waiting),
    ]
}

/// Whether a subcommand is one of them.
pub(crate) fn has(verb: &str) -> bool {
    [STATUS, RUN].contains(&verb)
}

pub(crate) fn run(
    session: &mut Session<'_>,
    node: &Connection,
    (verb, project): (&str, Option<&str>),
    arguments: &ArgMatches,
) -> Result<Exit, Failure> {
    let name = arguments.get_one::<String>(NAME).map(String::as_str);
    let given = [("policy", name), ("project", project)].into_iter();
    let query: Vec<_> = given.filter_map(|(key, value)| Some(format!("{key}={}", segment(value?)))).collect();
    let ask = |method: Method, path: String| {
        let answer = node.ask(method, &format!("{API}/mesh/{path}"), bytes::Bytes::new(), ANSWER)?;
        match (answer.status, name) {
            (StatusCode::OK, _) => serde_json::from_slice::<Received<ReplicationStatus>>(&answer.body)
                .map_err(|error| Failure::new(Code::Unexpected, format!("can't read the node's answer: {error}"))),
            (StatusCode::NOT_FOUND, Some(_)) => Err(node.refusal(&answer).next(match project {
                Some(project) => format!("portolan replication policy list --project {}", line(project)),
                None => "portolan replication policy list; for a project's policy, add --project PROJECT".to_owned(),
            })),
            _ => Err(node.refusal(&answer)),
        }
    };
    let status = || {
        let reach = format!("metered=true&reported={}", !arguments.get_flag(WAIT));
        ask(Method::GET, format!("replication-status?{}", [&query[..], &[reach]].concat().join("&")))
    };
    let started =
        (verb == RUN).then(|| ask(Method::POST, format!("replication-runs?{}", query.join("&")))).transpose()?;
    if arguments.get_flag(WAIT) {
        let timeout = arguments.get_one::<Period>(TIMEOUT).map_or(Duration::ZERO, |it| it.0);
        let least = arguments.get_one::<MinSites>(MIN_SITES).copied().unwrap_or(MinSites::Percent(100));
        return wait(session, node, (timeout, least), &status);
    }
    let status = started.map_or_else(status, Ok)?;
    session.terminal.answer(&text(&status, &|_, site| is_up_to_date(site)), &status)?;
    Ok(Exit::Ok)
}

/// The node's verdict. One of 0.6.0 gives none.
fn is_up_to_date(site: &PolicyAtSite) -> bool {
    site.standing.map_or(site.current && site.state == State::Complete, |it| it == Standing::Complete)
}

/// The reason why no wait for a policy can succeed.
fn obstacle(policy: &PolicyStatus) -> Option<&'static str> {
    let is_disabled = policy.sites.iter().any(|site| site.current && site.state == State::Disabled);
    if policy.sites.is_empty() { Some("selects no site") } else { is_disabled.then_some("is disabled") }
}

/// A site is done once it has been complete at any time since the wait began, so later pushes do not prolong the wait.
fn wait(
    session: &mut Session<'_>,
    node: &Connection,
    (timeout, least): (Duration, MinSites),
    status: &dyn Fn() -> Result<Received<ReplicationStatus>, Failure>,
) -> Result<Exit, Failure> {
    let clock = std::sync::Arc::clone(&session.host.clock);
    let (begun, mut done, mut shown) = (clock.monotonic(), BTreeSet::new(), String::new());
    loop {
        let (answer, waited) = (status(), clock.monotonic().saturating_sub(begun));
        let pause = (waited / 8).clamp(PAUSES.0, PAUSES.1).min(timeout.saturating_sub(waited));
        let status = match answer {
            Err(failure) if failure.code == Code::NotFound && waited < ARRIVES.min(timeout) => {
                node.pause(&*clock, pause);
                continue;
            }
            answer => answer?,
        };
        let id = |policy: &PolicyStatus, site: &PolicyAtSite| (policy.project.clone(), policy.id, site.site.clone());
        for policy in &status.policies {
            // An offline site may have lost images since its report.
            done.extend(
                policy.sites.iter().filter(|site| site.current && is_up_to_date(site)).map(|site| id(policy, site)),
            );
        }
        let is_done = |policy: &PolicyStatus, site: &PolicyAtSite| done.contains(&id(policy, site));
        let (mut open, mut is_reached) = (Vec::new(), true);
        for policy in &status.policies {
            let (sites, behind) = (policy.sites.len(), policy.sites.iter().filter(|site| !is_done(policy, site)));
            if sites - behind.clone().count() < least.of(sites) {
                is_reached = false;
                open.extend(behind);
            }
        }
        let is_futile = status.policies.is_empty() || status.policies.iter().any(|it| obstacle(it).is_some());
        let succeeded = is_reached && !is_futile;
        // An edit or a label from another site may still be on its way.
        if succeeded || waited >= timeout || is_futile && waited >= ARRIVES {
            session.terminal.answer(&text(&status, &is_done), &status)?;
            return Ok(if succeeded { Exit::Ok } else { Exit::Degraded });
        }
        let first = open.iter().take(3).map(|site| format!("{} ({})", line(&site.site), site.state.words()));
        let more = if open.len() > 3 { format!(" and {} more", open.len() - 3) } else { String::new() };
        let news = format!("waiting for {}{more}", first.collect::<Vec<_>>().join(", "));
        if news != shown && !open.is_empty() {
            session.terminal.progress(&news);
            shown = news;
        }
        node.pause(&*clock, pause);
    }
}

fn title(policy: &PolicyStatus) -> String {
    policy.project.as_ref().map_or_else(|| policy.name.clone(), |project| format!("{project}/{}", policy.name))
}

fn has_answered(site: &PolicyAtSite) -> bool {
    !matches!(site.state, State::Away | State::OldVersion | State::NotAsked | State::Silent)
}

fn row(policy: &PolicyStatus, site: &PolicyAtSite) -> Vec<String> {
    let seconds = |seconds| period(Duration::from_secs(seconds));
    let is_retried = matches!(site.state, State::DiskFull | State::NoSource | State::Failing);
    let word = if is_retried { "next attempt at" } else { "until" };
    let until = site.until.map(|until| format!(", {word} {}", moment(until))).unwrap_or_default();
    let mut row = vec![title(policy), site.site.clone(), site.region.clone()];
    if !has_answered(site) && site.as_of.is_none() {
        row.resize(8, String::new());
    } else {
        let budget = policy.monthly_bytes.map(|budget| format!(" of {}", bytes(budget))).unwrap_or_default();
        let if_behind = |text: String| if site.held < site.wanted { text } else { String::new() };
        row.extend([
            format!("{}/{}", site.held, site.wanted),
            if_behind(bytes(site.pending_bytes)),
            if_behind(seconds(site.lag_seconds)),
            site.eta_seconds.map(seconds).unwrap_or_default(),
            format!("{}{budget}{}", bytes(site.month_bytes), super::bundle::saved_by_deltas(site.month_saved_bytes)),
        ]);
    }
    let as_of = site.as_of.map(|at| format!(", last report {}", moment(at))).unwrap_or_default();
    let withdrawn = if site.withdrawn { ", serves a withdrawn version" } else { "" };
    row.push(format!("{}{until}{withdrawn}{as_of}", site.state.words()));
    row
}

fn text(status: &ReplicationStatus, is_done: &dyn Fn(&PolicyStatus, &PolicyAtSite) -> bool) -> String {
    if status.policies.is_empty() {
        return "there are no replication policies: `portolan replication policy create --help` shows how to make one\n".into();
    }
    let all = || status.policies.iter().flat_map(|policy| policy.sites.iter().map(move |site| (policy, site)));
    let (mut listed, is_brief) = (Vec::from_iter(all()), screen::is_brief());
    if is_brief {
        listed.retain(|(policy, site)| !is_done(policy, site));
        listed.sort_by_key(|(_, site)| (!site.state.is_failure(), has_answered(site)));
    }
    let rows = Vec::from_iter(listed.iter().map(|(policy, site)| row(policy, site)));
    let headings = ["POLICY", "SITE", "REGION", "STORED", "MISSING", "LAG", "ETA", "THIS MONTH", "STATE"];
    let mut text = if is_brief && rows.is_empty() { String::new() } else { table(&headings, &rows) };
    for (policy, site) in all().filter(|(_, site)| site.last_error.is_some() || !site.lagging.is_empty()) {
        let missing = match site.wanted.saturating_sub(site.held) {
            0 => "images".to_owned(),
            missing => count(missing, "image", "images"),
        };
        let lacks = if site.state == State::Refused {
            "refuses"
        } else if site.held == site.wanted && (site.withdrawn || site.state == State::Complete) {
            "does not serve"
        } else if has_answered(site) {
            "lacks"
        } else {
            "is not known to have"
        };
        let _ = writeln!(text, "\n{} {lacks} {missing} of {}:", line(&site.site), line(&title(policy)));
        for image in &site.lagging {
            let reference = image.tag.as_ref().map_or_else(|| format!("@{}", image.digest), |tag| format!(":{tag}"));
            let error = image.error.as_ref().map(|error| format!(": {error}")).unwrap_or_default();
            let about = format!("{}{reference}, {}{error}", image.repository, bytes(image.pending_bytes));
            let _ = writeln!(text, "  {}", line(&about));
        }
        if let Some(error) = site.last_error.as_ref().filter(|_| site.lagging.iter().all(|it| it.error.is_none())) {
            let _ = writeln!(text, "  {}", line(error));
        }
    }
    match (is_brief, summary(status, is_done)) {
        (true, summary) if text.is_empty() => summary,
        (true, summary) => format!("{summary}\n{text}"),
        (false, summary) => format!("{text}\n{summary}"),
    }
}

fn summary(status: &ReplicationStatus, is_done: &dyn Fn(&PolicyStatus, &PolicyAtSite) -> bool) -> String {
    let mut text = String::new();
    for policy in &status.policies {
        let (done, all) = (policy.sites.iter().filter(|site| is_done(policy, site)).count(), policy.sites.len());
        let is_idle = policy.sites.iter().all(|site| is_up_to_date(site) && site.wanted == 0);
        let name = title(policy);
        if let Some(remark) = obstacle(policy).or(is_idle.then_some("wants no image at its sites")) {
            let _ = writeln!(text, "the policy {} {remark}", line(&name));
        }
        let _ = writeln!(text, "{}: up to date at {done} of {}", line(&name), count(all as u64, "site", "sites"));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_is_rounded_up_and_is_never_nothing() {
        for (text, needed) in [("37", 37), ("50", 50), ("100%", 40), ("91%", 37), ("1%", 1)] {
            assert_eq!(MinSites::parse(text).map(|least| least.of(40)), Ok(needed), "{text}");
        }
        for text in ["0", "0%", "101%", "0.9", "-1", "%", "all", ""] {
            assert!(MinSites::parse(text).is_err(), "{text}");
        }
    }
}
