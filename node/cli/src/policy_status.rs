//! `portolan policy status` and `portolan policy run`: how far the sites are with the replication policies.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use ground::config::Period;
use http::{Method, StatusCode};
use wire::Received;
use wire::replication_status::{PolicyAtSite, PolicyStatus, ReplicationState as State, ReplicationStatus};

use crate::Session;
use crate::connection::Connection;
use crate::exit::Exit;
use crate::failure::{Code, Failure};
use crate::plain::line;
use crate::transport::{API, segment};
use crate::words::{bytes, count, moment, period, table};

const STATUS: &str = "status";
const RUN: &str = "run";
const NAME: &str = "name";
const WAIT: &str = "wait";
const TIMEOUT: &str = "timeout";

/// How long the node may take to ask all sites.
const ANSWER: Duration = Duration::from_secs(60);

/// The pause between two questions grows with the wait, from the first of these to the second.
const PAUSES: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(15));

/// How long a policy that was created at another site may be on its way to the node that is asked.
const ARRIVES: Duration = Duration::from_secs(5);

/// The subcommands.
pub(crate) fn commands() -> [Command; 2] {
    let name = || Arg::new(NAME).value_name("NAME");
    let wait = "Wait until every site that is not away holds all that it should. Exits with 7 on timeout";
    let waiting = [
        Arg::new(WAIT).long(WAIT).action(ArgAction::SetTrue).help(wait),
        Arg::new(TIMEOUT)
            .long(TIMEOUT)
            .value_name("TIME")
            .value_parser(value_parser!(Period))
            .default_value("10m")
            .requires(WAIT)
            .help("Longest time to wait"),
    ];
    [
        Command::new(STATUS)
            .about("Show for each site what it should hold, what it holds, and why it waits")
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
                Some(project) => format!("portolan project policy {} list", line(project)),
                None => "portolan policy list; for a project's policy, portolan project policy PROJECT …".to_owned(),
            })),
            _ => Err(node.refusal(&answer)),
        }
    };
    let status = || {
        ask(Method::GET, format!("replication-status?{}", [&query[..], &["metered=true".into()]].concat().join("&")))
    };
    let started =
        (verb == RUN).then(|| ask(Method::POST, format!("replication-runs?{}", query.join("&")))).transpose()?;
    if arguments.get_flag(WAIT) {
        return wait(session, node, arguments.get_one::<Period>(TIMEOUT).map_or(Duration::ZERO, |it| it.0), &status);
    }
    let status = started.map_or_else(status, Ok)?;
    session.terminal.answer(&text(&status), &status)?;
    Ok(Exit::Ok)
}

/// A site is done once it has been complete at any time since the wait began, so later pushes do not prolong the wait.
fn wait(
    session: &mut Session<'_>,
    node: &Connection,
    timeout: Duration,
    status: &dyn Fn() -> Result<Received<ReplicationStatus>, Failure>,
) -> Result<Exit, Failure> {
    let clock = std::sync::Arc::clone(&session.host.clock);
    let (begun, mut done, mut shown) = (clock.monotonic(), BTreeMap::new(), String::new());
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
        let mut open = Vec::new();
        for policy in &status.policies {
            for site in policy.sites.iter().filter(|site| site.state != State::Away) {
                let is_done = done.entry((policy.project.clone(), policy.id, site.site.clone())).or_insert(false);
                *is_done |= site.current && matches!(site.state, State::Complete | State::Disabled);
                open.extend((!*is_done).then_some(site));
            }
        }
        if open.is_empty() || waited >= timeout {
            session.terminal.answer(&text(&status), &status)?;
            return Ok(if open.is_empty() { Exit::Ok } else { Exit::Degraded });
        }
        let first = open.iter().take(3).map(|site| format!("{} ({})", line(&site.site), site.state.words()));
        let more = if open.len() > 3 { format!(" and {} more", open.len() - 3) } else { String::new() };
        let news = format!("waiting for {}{more}", first.collect::<Vec<_>>().join(", "));
        if news != shown {
            session.terminal.progress(&news);
            shown = news;
        }
        node.pause(&*clock, pause);
    }
}

fn title(policy: &PolicyStatus) -> String {
    policy.project.as_ref().map_or_else(|| policy.name.clone(), |project| format!("{project}/{}", policy.name))
}

fn row(policy: &PolicyStatus, site: &PolicyAtSite) -> Vec<String> {
    let seconds = |seconds| period(Duration::from_secs(seconds));
    let until = site.until.map(|until| format!(", until {}", moment(until))).unwrap_or_default();
    let mut row = vec![title(policy), site.site.clone(), site.region.clone()];
    if matches!(site.state, State::Away | State::OldVersion | State::NotAsked | State::Silent) {
        row.resize(8, String::new());
    } else {
        let budget = policy.monthly_bytes.map(|budget| format!(" of {}", bytes(budget))).unwrap_or_default();
        let if_behind = |text: String| if site.held < site.wanted { text } else { String::new() };
        row.extend([
            format!("{}/{}", site.held, site.wanted),
            if_behind(bytes(site.pending_bytes)),
            if_behind(seconds(site.lag_seconds)),
            site.eta_seconds.map(seconds).unwrap_or_default(),
            format!("{}{budget}", bytes(site.month_bytes)),
        ]);
    }
    row.push(format!("{}{until}", site.state.words()));
    row
}

fn text(status: &ReplicationStatus) -> String {
    if status.policies.is_empty() {
        return "there are no replication policies: `portolan policy create --help` shows how to make one\n".into();
    }
    let all = || status.policies.iter().flat_map(|policy| policy.sites.iter().map(move |site| (policy, site)));
    let rows: Vec<_> = all().map(|(policy, site)| row(policy, site)).collect();
    let mut text = table(&["POLICY", "SITE", "REGION", "HELD", "PENDING", "LAG", "ETA", "THIS MONTH", "STATE"], &rows);
    for policy in status.policies.iter().filter(|policy| policy.sites.is_empty()) {
        let _ = writeln!(text, "the policy {} selects no site", line(&title(policy)));
    }
    for (policy, site) in all().filter(|(_, site)| site.last_error.is_some() || !site.lagging.is_empty()) {
        let missing = count(site.wanted.saturating_sub(site.held), "image", "images");
        let _ = writeln!(text, "\n{} lacks {missing} of {}:", line(&site.site), line(&title(policy)));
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
    text
}
