//! `portolan mesh`.

mod csv;
mod root;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::Session;
use super::connection::{Connection, LONG, SHORT};
use super::exit::Exit;
use super::failure::{Code, Failure};
use super::plain;
use super::transport::{API, Column, artifact, rows, segment, word};
use super::words::{self, day_of, period};

const COLUMNS: [Column; 8] = [
    ("SITE", "/site"),
    ("STANDING", "/standing"),
    ("AUTHORITY", "/authority"),
    ("SEEN", "/seen"),
    ("PATH", "/path"),
    ("RECORDS", "/status/records"),
    ("LAG", "/lag"),
    ("ERROR", "/status/last_error"),
];

const HOLDERS: [Column; 4] = [("SITE", "/site"), ("HAS IT", "/state"), ("SEEN", "/seen"), ("WHY", "/reason")];

const MACHINES: [Column; 3] = [("FINGERPRINT", "/fingerprint"), ("BY KEY", "/key"), ("FROM", "/from")];

#[derive(Debug, Subcommand)]
pub(super) enum Mesh {
    /// Invite a site; the token is for its machine: portolan mesh join TOKEN. It is shown once and good once.
    Invite(Invite),
    /// Make a key by which any number of machines may ask to be let in: portolan mesh join KEY. Each waits for approve.
    Enrol(Enrol),
    /// Machines that ask to be let in, open invitations, and enrolment keys.
    Pending,
    /// Let a machine in that asks.
    Approve {
        /// What it shows, or the beginning of it.
        fingerprint: String,
        /// What its site is to be called. Without it: site- and the beginning of its key.
        #[arg(long = "name", value_name = "NAME")]
        site: Option<String>,
        /// A fact about it: region=north. May be given again.
        #[arg(long = "label", value_name = "NAME=VALUE")]
        labels: Vec<String>,
    },
    /// Turn a machine away that asks.
    Deny {
        /// What it shows, or the beginning of it.
        fingerprint: String,
    },
    /// Take back an invitation nobody has used, or an enrolment key.
    Withdraw {
        /// The site's name, or the key's.
        name: String,
    },
    /// Take up an invitation or an enrolment key: while no node runs.
    Join {
        /// What `portolan mesh invite` or `portolan mesh enrol` printed, or - for stdin.
        token: String,
        /// Bring along what this node has. Without it, its data directory must be empty.
        #[arg(long)]
        with_data: bool,
    },
    /// What this node had before it joined and is not in the mesh yet, and what it waits for.
    Migration {
        /// Let go of what is left.
        #[arg(long)]
        end: bool,
    },
    /// All sites, and how each is doing as far as this one knows.
    Sites,
    /// The mesh at a glance: who is there, who is behind, what to look at.
    Status,
    /// Which sites have an image, which lack it, and why.
    Image {
        /// The image: `library/app:1.2`, `library/app@sha256:…`.
        #[arg(value_name = "REPOSITORY:TAG|REPOSITORY@DIGEST")]
        image: String,
    },
    /// Print the certificate of the mesh's own CA: clients that trust it trust the HTTPS of all its sites.
    Ca,
    /// How far away a site is, and by which way.
    Ping {
        /// What it is called.
        site: String,
    },
    /// Take a site out of the mesh for good: what was pushed there stays. For one that was stolen see revoke.
    #[command(visible_alias = "retire")]
    Remove {
        /// What it is called.
        site: String,
    },
    /// Take a site out that fell into other hands: nothing of it stands but what was received here before. Shows first what falls,
    /// and asks; not with --yes.
    Revoke {
        /// What it is called.
        site: String,
        /// From when on it is not believed, in milliseconds since 1970. Without it: from now on.
        #[arg(long, value_name = "MILLISECONDS")]
        since: Option<u64>,
    },
    /// Set facts about a site, as with invite --label: region=north. An empty value takes one away.
    Label {
        /// What it is called.
        site: String,
        /// A fact.
        #[arg(required = true, value_name = "NAME=VALUE")]
        labels: Vec<String>,
    },
    /// Stop another authority until the root speaks: it takes nobody in and out meanwhile.
    Suspend {
        /// What it is called.
        site: String,
    },
    /// Take this site out of the mesh, once an authority has all it wrote. The node goes on with what it has.
    Leave,
    /// The root key: take it off this machine, and have it say what only the root may say.
    #[command(subcommand)]
    Root(root::Root),
}

#[derive(Debug, Args)]
pub(super) struct Invite {
    /// What it is to be called.
    #[arg(required_unless_present = "from")]
    site: Option<String>,
    /// Invite all sites of a file: CSV with the columns site, labels, projects and authority. None is when one can't be.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["site", "labels", "projects", "authority"])]
    from: Option<PathBuf>,
    /// A fact about it: region=north, uplink=pier-4, metered=true. May be given again.
    #[arg(long = "label", value_name = "NAME=VALUE")]
    labels: Vec<String>,
    /// What it is for: the name of a project, or the beginning of names and *. May be given again. Without it: all.
    #[arg(long = "project", value_name = "PATTERN")]
    projects: Vec<String>,
    /// It may take others in, and change what concerns the whole mesh.
    #[arg(long)]
    authority: bool,
    #[command(flatten)]
    open: Open,
}

#[derive(Debug, Args)]
pub(super) struct Enrol {
    /// What the key is called.
    name: String,
    /// A fact about all sites that come by it. May be given again.
    #[arg(long = "label", value_name = "NAME=VALUE")]
    labels: Vec<String>,
    /// What they are for: the name of a project, or the beginning of names and *. May be given again. Without it: all.
    #[arg(long = "project", value_name = "PATTERN")]
    projects: Vec<String>,
    #[command(flatten)]
    open: Open,
}

/// How long something lets others come, and where to.
#[derive(Debug, Args)]
struct Open {
    /// How many hours it is good.
    #[arg(long, value_name = "HOURS", default_value_t = 24)]
    hours: u64,
    /// Where machines find this node, when not at mesh.advertise. May be given again.
    #[arg(long = "address", value_name = "ADDRESS:PORT")]
    addresses: Vec<SocketAddr>,
}

impl Open {
    /// The same for the node, with what else is asked.
    fn document(&self, mut more: Value) -> Value {
        let addresses = self.addresses.iter().flat_map(|at| [format!("quic:{at}"), format!("tcp:{at}")]);
        more["hours"] = json!(self.hours);
        more["addresses"] = json!(addresses.collect::<Vec<_>>());
        more
    }
}

fn labels(given: &[String]) -> Result<BTreeMap<&str, &str>, Failure> {
    let wrong = |label: &str| Failure::new(Code::Usage, format!("{label:?} is no label")).next("--label NAME=VALUE");
    given.iter().map(|label| label.split_once('=').ok_or_else(|| wrong(label))).collect()
}

impl Invite {
    fn document(&self) -> Result<Value, Failure> {
        let (labels, projects) = (labels(&self.labels)?, &self.projects);
        Ok(self.open.document(
            json!({ "site": self.site, "labels": labels, "projects": projects, "authority": self.authority }),
        ))
    }

    fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let Some(file) = &self.from else {
            let (node, path) = (session.connection()?, format!("{API}/mesh/invitations"));
            let answer: Value = node.send_for(&path, &self.document()?, SHORT)?;
            return token(session, &answer);
        };
        let table = csv::sites(file)?;
        if !table.ignored.is_empty() {
            let ignored = table.ignored.join(", ");
            session
                .terminal
                .warn(&format!("ignored columns: {ignored}. Only site, labels, projects and authority are read"));
        }
        if table.is_doubtful() {
            session.sure("The file has no column \"projects\". Invite every site for all projects?")?;
        }
        let unlimited = table.sites.iter().filter(|site| site["projects"] == json!([]));
        let unlimited: Vec<String> = unlimited.map(|site| word(site, "/site")).collect();
        let sites: Vec<Value> = table.sites.into_iter().map(|site| self.open.document(site)).collect();
        let (node, path) = (session.connection()?, format!("{API}/mesh/invitations/batch"));
        let answer: Value = node.send_for(&path, &json!({ "sites": sites }), SHORT)?;
        let invited = answer["invitations"].as_array().map(Vec::as_slice).unwrap_or_default();
        if !unlimited.is_empty() {
            session.terminal.progress(&format!("invited for all projects: {}", unlimited.join(" ")));
        }
        // CSV again: neither a site's name nor a token has anything that would have to be quoted.
        let line = |one: &Value| format!("{},{}\n", word(one, "/site"), word(one, "/token"));
        let text: String = std::iter::once("site,token\n".to_owned()).chain(invited.iter().map(line)).collect();
        session.terminal.answer(&text, &answer)?;
        Ok(Exit::Ok)
    }
}

/// Prints the one line of an answer that is to be carried elsewhere.
fn token(session: &mut Session<'_>, answer: &Value) -> Result<Exit, Failure> {
    session.terminal.answer(&format!("{}\n", word(answer, "/token")), answer)?;
    Ok(Exit::Ok)
}

impl Mesh {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        match self {
            Self::Invite(invite) => invite.run(session),
            Self::Enrol(enrol) => {
                let (labels, projects) = (labels(&enrol.labels)?, &enrol.projects);
                let document =
                    enrol.open.document(json!({ "name": enrol.name, "labels": labels, "projects": projects }));
                let answer: Value =
                    session.connection()?.send_for(&format!("{API}/mesh/enrolments"), &document, SHORT)?;
                token(session, &answer)
            }
            Self::Pending => pending(session),
            Self::Approve { fingerprint, site, labels: given } => {
                let document = json!({ "machine": fingerprint, "site": site, "labels": labels(given)? });
                let answer: Value =
                    session.connection()?.send_for(&format!("{API}/mesh/approvals"), &document, SHORT)?;
                session.done(&format!("{} is let in when it asks next", word(&answer, "/site")), &answer)
            }
            Self::Deny { fingerprint } => {
                session.connection()?.send(&format!("{API}/mesh/denials"), &json!({ "machine": fingerprint }))?;
                session.done(&format!("{fingerprint} is turned away"), &json!({ "denied": fingerprint }))
            }
            Self::Withdraw { name } => {
                session.connection()?.send(&format!("{API}/mesh/denials"), &json!({ "invitation": name }))?;
                session.done(&format!("{name} is taken back"), &json!({ "withdrawn": name }))
            }
            Self::Join { token, with_data } => join(session, token, *with_data),
            Self::Migration { end: false } => {
                let shown: Value = session.connection()?.get(&format!("{API}/mesh/migration"))?;
                session.terminal.answer(&migration(&shown), &shown)?;
                Ok(Exit::Ok)
            }
            Self::Migration { end: true } => {
                session.sure("Let go of what this node had before it joined and is not in the mesh?")?;
                session.connection()?.delete(&format!("{API}/mesh/migration"))?;
                session.done("what was left of before is let go", &json!({ "pending": false }))
            }
            Self::Sites => {
                let mesh: Value = session.connection()?.get(&format!("{API}/mesh/sites"))?;
                let sites = mesh["sites"].as_array().cloned().unwrap_or_default();
                let shown: Vec<Value> = sites.iter().map(in_words).collect();
                session.terminal.answer(&rows(&COLUMNS, &shown), &mesh["sites"])?;
                Ok(Exit::Ok)
            }
            Self::Image { image } => {
                let path = artifact(image)?.replacen("/projects/", "/mesh/projects/", 1) + "/sites";
                let held: Value = session.connection()?.get(&path)?;
                session.terminal.answer(&holders(&held), &held)?;
                Ok(Exit::Ok)
            }
            Self::Status => {
                let mesh: Value = session.connection()?.get(&format!("{API}/mesh/sites"))?;
                session.terminal.answer(&glance(&mesh), &mesh)?;
                Ok(Exit::Ok)
            }
            Self::Ca => {
                let mesh: Value = session.connection()?.get(&format!("{API}/mesh/sites"))?;
                let Some(ca) = mesh["ca"].as_str() else {
                    let cause = "this site has not heard of an authority yet, which would give it that";
                    return Err(Failure::new(Code::NotFound, cause).next("portolan mesh status"));
                };
                session.terminal.hand_out(ca, &json!({ "ca": ca }))?;
                Ok(Exit::Ok)
            }
            Self::Ping { site } => {
                let path = format!("{API}/mesh/ping?site={}", segment(site));
                let answer: Value = session.connection()?.get(&path)?;
                session.terminal.answer(&pinged(&answer), &answer)?;
                Ok(Exit::Ok)
            }
            Self::Remove { site } => {
                session.sure(&format!(
                    "Take {site} out of the mesh for good? Other sites end their links with it. What was pushed there stays, but for \
                     layers that are nowhere else; it comes back by a new invitation only."
                ))?;
                end(session, &json!({ "site": site, "how": "retired" }))
            }
            Self::Revoke { site, since } => {
                let document = json!({ "site": site, "how": "compromised", "since": since });
                if !session.global.yes {
                    let mut asked = document.clone();
                    asked["preview"] = json!(true);
                    // What is wrong with the question is wrong with the act, and told then.
                    let path = format!("{API}/mesh/endings");
                    let outlook: Result<Value, Failure> = session.connection()?.send_for(&path, &asked, LONG);
                    if let Ok(outlook) = outlook {
                        session.terminal.warn(&falls(site, &outlook));
                    }
                }
                session.sure(&format!("Take {site} out of the mesh for good, and void what it wrote unseen?"))?;
                end(session, &document)
            }
            Self::Label { site, labels: given } => {
                let document = json!({ "site": site, "labels": labels(given)? });
                let answer: Value = session.connection()?.send_for(&format!("{API}/mesh/labels"), &document, SHORT)?;
                let facts = answer["labels"].as_object().into_iter().flatten();
                let facts: Vec<String> =
                    facts.map(|(name, value)| format!("{name}={}", value.as_str().unwrap_or_default())).collect();
                session.done(&format!("{site}: {}", facts.join(" ")), &answer)
            }
            Self::Suspend { site } => {
                session.sure(&format!("Stop {site} from taking sites in and out, until the root speaks?"))?;
                session.connection()?.send(&format!("{API}/mesh/suspensions"), &json!({ "site": site }))?;
                let next = format!("portolan mesh root request reinstate {site}");
                session.done(&format!("{site} is suspended; to lift that: {next}"), &json!({ "suspended": site }))
            }
            Self::Leave => {
                session.sure("Take this site out of its mesh for good? It goes on with what it has.")?;
                let path = format!("{API}/mesh/departure");
                let answer: Value = session.connection()?.send_for(&path, &json!({}), LONG)?;
                session.done(&format!("this site has left its mesh; {} took note", word(&answer, "/by")), &answer)
            }
            Self::Root(root) => root.run(session),
        }
    }
}

fn end(session: &mut Session<'_>, document: &Value) -> Result<Exit, Failure> {
    let answer: Value = session.connection()?.send_for(&format!("{API}/mesh/endings"), document, LONG)?;
    session.terminal.answer(&ended(&answer), &answer)?;
    Ok(Exit::Ok)
}

/// What falls with a site that was in other hands.
fn falls(site: &str, outlook: &Value) -> String {
    let mut text = format!("What {site} wrote and did not reach the authority is void everywhere.");
    for written in outlook["written"].as_array().into_iter().flatten() {
        let project = written["project"].as_str().map_or_else(|| "about the mesh".into(), |name| format!("in {name}"));
        let (stands, void) = (&written["stands"], &written["void"]);
        text.push_str(&format!("\n{}: {stands} records stand, {void} fall", plain::line(&project)));
    }
    let issued: Vec<&str> = outlook["issued"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    if !issued.is_empty() {
        text.push_str(&format!("\nlet in by it, and perhaps to be invited anew: {}", plain::line(&issued.join(" "))));
    }
    text
}

/// A length of time that a node gave in seconds.
fn time_of(seconds: &Value) -> Option<String> {
    seconds.as_u64().map(|seconds| period(Duration::from_secs(seconds)))
}

/// A site with its times as people read them.
fn in_words(site: &Value) -> Value {
    let mut shown = site.clone();
    let is_there = site["here"] == true || site["path"].is_string();
    let ago = time_of(&site["last_seen"]).map(|time| format!("{time} ago"));
    let away = if site["standing"] == "in" && site["fresh"] == false { ", away" } else { "" };
    shown["seen"] = json!(if is_there { Some("now".into()) } else { ago.map(|ago| ago + away) });
    shown["lag"] = json!(time_of(&site["status"]["lag"]));
    shown
}

/// Which sites have an image, a line each.
pub(super) fn holders(held: &Value) -> String {
    let state = |word: &str| match word {
        "whole" => "yes",
        "partly" => "partly",
        "away" => "not known",
        _ => "no",
    };
    let shown = |site: &Value| {
        let seen = time_of(&site["seen"]).map(|time| format!("{time} ago"));
        json!({
            "site": site["site"], "state": state(site["state"].as_str().unwrap_or_default()), "seen": seen,
            "reason": site["reason"],
        })
    };
    let sites: Vec<Value> = held["sites"].as_array().into_iter().flatten().map(shown).collect();
    rows(&HOLDERS, &sites)
}

/// What is left to do once a site is out.
fn ended(answer: &Value) -> String {
    let mut text = format!("{} is out\n", word(answer, "/site"));
    let issued = answer["issued"].as_array().map(Vec::as_slice).unwrap_or_default();
    let (stands, fell): (Vec<&Value>, Vec<&Value>) = issued.iter().partition(|site| site["stands"] == true);
    for (sites, what) in [(stands, "let in by it, and still in"), (fell, "let in by it, and out with it: invite anew")]
    {
        if !sites.is_empty() {
            let names: Vec<String> = sites.into_iter().map(|site| word(site, "/site")).collect();
            text.push_str(&format!("{what}: {}\n", names.join(" ")));
        }
    }
    for (at, what) in
        [("/rotate/robots", "give these robots new secrets"), ("/rotate/people", "give these people new passwords")]
    {
        let names = word(answer, at);
        if !names.is_empty() {
            text.push_str(&format!("{what}: {names}\n"));
        }
    }
    text
}

fn pinged(answer: &Value) -> String {
    let times = answer["microseconds"].as_array().into_iter().flatten().filter_map(Value::as_u64);
    let times: Vec<String> = times.map(|micros| format!("{}.{:03} ms", micros / 1000, micros % 1000)).collect();
    format!(
        "{} by {} at {}: {}\n",
        word(answer, "/site"),
        word(answer, "/path"),
        word(answer, "/remote"),
        times.join(", ")
    )
}

fn pending(session: &mut Session<'_>) -> Result<Exit, Failure> {
    let answer: Value = session.connection()?.get(&format!("{API}/mesh/pending"))?;
    let list = |at: &str| answer[at].as_array().cloned().unwrap_or_default();
    let mut text = rows(&MACHINES, &list("machines"));
    for (at, what) in [("invitations", "invited"), ("keys", "key")] {
        for open in list(at) {
            let until = open["expires"].as_u64().map(day_of).unwrap_or_default();
            text.push_str(&format!("{what} {}, good until {until}\n", word(&open, "/name")));
        }
    }
    session.terminal.answer(&text, &answer)?;
    Ok(Exit::Ok)
}

fn glance(mesh: &Value) -> String {
    let sites = mesh["sites"].as_array().map(Vec::as_slice).unwrap_or_default();
    let count = |is: &dyn Fn(&Value) -> bool| sites.iter().filter(|site| is(site)).count();
    let is_in = |site: &Value| site["standing"] == "in" || site["standing"] == "suspended";
    let inside = count(&is_in);
    let there = count(&|site| is_in(site) && site["fresh"] == true);
    let linked = count(&|site| site["path"].is_string());
    let out = count(&|site| site["standing"] == "ended");
    let agreed = match mesh["agreed"].as_u64() {
        Some(ago) => format!("{ago} s ago"),
        None => "not yet since the start".into(),
    };
    let mut text = String::new();
    if mesh["takes_part"] != true {
        text.push_str("This node takes part in no mesh: set mesh.listen.\n");
    }
    for note in mesh["notes"].as_array().into_iter().flatten().filter_map(Value::as_str) {
        text.push_str(&format!("{}\n", plain::line(note)));
    }
    text.push_str(&format!(
        "site {}, {}, {there} of them seen lately, {linked} connected, {out} ended\n{}, agreed with \
         another site {agreed}\n",
        word(mesh, "/site"),
        words::count(inside as u64, "site", "sites"),
        words::count(mesh["records"].as_u64().unwrap_or_default(), "record", "records")
    ));
    let older = mesh["level_held_back_by"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let older = older.collect::<Vec<_>>().join(", ");
    if !older.is_empty() {
        let (level, older) = (&mesh["level"], plain::line(&older));
        text.push_str(&format!("mesh level {level}, held back by {older} (older version, or not heard from yet)\n"));
    }
    let lag = |site: &&Value| site.pointer("/status/lag").and_then(Value::as_u64).unwrap_or(0);
    let others = sites.iter().filter(|site| is_in(site) && site["fresh"] == true && site["here"] != true);
    if let Some(worst) = others.filter(|site| lag(site) > 0).max_by_key(lag) {
        text.push_str(&format!("furthest behind: {}, {} s\n", word(worst, "/site"), lag(&worst)));
    }
    for site in sites {
        let (name, error) = (word(site, "/site"), word(site, "/status/last_error"));
        match site["standing"].as_str() {
            Some("lapsed") => text.push_str(&format!("{name}: its grant has lapsed\n")),
            Some("suspended") => text.push_str(&format!("{name}: suspended, until the root speaks\n")),
            Some(_) | None if !error.is_empty() => text.push_str(&format!("{name}: {error}\n")),
            Some(_) | None => {}
        }
    }
    if let Some(ends) = mesh["grant_ends"].as_u64().filter(|ends| *ends > 0) {
        text.push_str(&format!("this site's grant lasts until {}, and is renewed before\n", day_of(ends)));
    }
    match mesh["clock_behind"].as_i64().unwrap_or(0) {
        0 => {}
        behind @ 1.. => {
            text.push_str(&format!("this machine's clock is {behind} s behind: the node goes by the mesh's time\n"))
        }
        ahead => text
            .push_str(&format!("this machine's clock is {} s ahead of other sites': set it\n", ahead.unsigned_abs())),
    }
    if mesh["root_is_here"] == true {
        text.push_str("the root key is on this machine: portolan mesh root export FILE\n");
    }
    text
}

/// What is left of before, a line each.
fn migration(shown: &Value) -> String {
    if shown["pending"] != true {
        return "everything this node has is in the mesh\n".into();
    }
    let mut text = shown["waits"].as_str().map(|waits| format!("waits: {}\n", plain::line(waits))).unwrap_or_default();
    for project in shown["projects"].as_array().into_iter().flatten() {
        let manifests = words::count(project["manifests"].as_u64().unwrap_or_default(), "manifest", "manifests");
        let state = match (project["waits"].as_str(), project["done"] == true) {
            (Some(waits), _) => format!("waits: {}", plain::line(waits)),
            (None, true) => format!("here, {manifests}"),
            (None, false) => format!("on its way, {manifests} so far"),
        };
        text.push_str(&format!("project {}: {state}\n", word(project, "/name")));
    }
    let left: Vec<&str> = shown["left"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    left.iter().for_each(|line| text.push_str(&format!("left out: {}\n", plain::line(line))));
    if !left.is_empty() {
        text.push_str("when nothing of that is needed any more: portolan mesh migration --end\n");
    }
    text
}

fn join(session: &mut Session<'_>, token: &str, with_data: bool) -> Result<Exit, Failure> {
    session.local_only()?;
    let token = if token == "-" {
        super::connection::read_bounded(std::io::stdin(), std::path::Path::new("-"))?
    } else {
        token.to_owned()
    };
    let config = session.configuration(Vec::new())?.config;
    let (data, listen) = (config.storage.data.clone(), config.mesh.listen.clone());
    let node = Connection::local(&data)?;
    if node.ask(http::Method::GET, "/livez", Bytes::new(), SHORT).is_ok() {
        let cause = format!("a node is running on {}", data.display());
        return Err(Failure::new(Code::Conflict, cause).next("stop the node, then the same command"));
    }
    let (join, terminal) = (&session.host.join, &mut session.terminal);
    let site = join(config, token, with_data, &mut |line| terminal.warn(line));
    let site = site.map_err(|cause| Failure::new(Code::Refused, cause))?;
    let mut text = format!("this machine is the site {site} now\n");
    text.push_str(match &listen {
        Some(_) => "portolan serve takes part\n",
        None => "portolan serve takes part, at port 7420 (UDP and TCP) as long as mesh.listen names no other\n",
    });
    if with_data {
        text.push_str("what it had is brought along then: portolan mesh migration\n");
    }
    session.terminal.answer(&text, &json!({ "site": site, "data": data.display().to_string() }))?;
    Ok(Exit::Ok)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn invite() -> Invite {
        Invite {
            site: Some("shop-1".into()),
            from: None,
            labels: vec!["region=north".into()],
            projects: vec!["shop*".into()],
            authority: false,
            open: Open { hours: 2, addresses: vec!["10.0.0.1:7420".parse().unwrap()] },
        }
    }

    #[test]
    fn an_invitation_says_what_was_asked_for() {
        let document = invite().document().unwrap();
        assert_eq!((&document["labels"]["region"], &document["hours"]), (&json!("north"), &json!(2)));
        assert_eq!(document["addresses"], json!(["quic:10.0.0.1:7420", "tcp:10.0.0.1:7420"]));
        let wrong = Invite { labels: vec!["region".into()], ..invite() };
        assert_eq!(wrong.document().unwrap_err().code, Code::Usage);
    }

    #[test]
    fn who_takes_a_site_out_is_told_what_is_left_to_do() {
        let issued = json!([{ "site": "van-1", "stands": true }, { "site": "van-2", "stands": false }]);
        let rotate = json!({ "robots": ["robot$shop+ci"], "people": [] });
        let text = ended(&json!({ "site": "shop", "issued": issued, "rotate": rotate }));
        let expected = "\
shop is out
let in by it, and still in: van-1
let in by it, and out with it: invite anew: van-2
give these robots new secrets: robot$shop+ci
";
        assert_eq!(text, expected);
    }

    #[test]
    fn a_glance_counts_who_is_there() {
        let sites = json!([
            { "site": "a", "standing": "in", "fresh": true, "path": "quic", "status": { "lag": 40, "last_error": "full" } },
            { "site": "b", "standing": "in", "fresh": false, "path": null },
            { "site": "c", "standing": "ended", "fresh": false, "path": null },
            { "site": "d", "standing": "lapsed", "fresh": false, "path": null },
        ]);
        let mut mesh = json!({ "site": "a", "takes_part": true, "records": 7, "agreed": 12, "sites": sites });
        mesh["grant_ends"] = json!(1_795_000_000_000_u64);
        mesh["root_is_here"] = json!(true);
        let text = glance(&mesh);
        for piece in [
            "2 sites, 1 of them seen lately, 1 connected, 1 ended",
            "12 s ago",
            "furthest behind: a, 40 s",
            "a: full",
            "d: its grant has lapsed",
            "until 2026-11-18",
            "portolan mesh root export FILE",
        ] {
            assert!(text.contains(piece), "{piece}: {text}");
        }
        let alone = json!({ "site": "a", "takes_part": false, "records": 0, "sites": [] });
        assert!(glance(&alone).contains("set mesh.listen"));
    }

    #[test]
    fn times_have_units_and_a_site_is_not_behind_itself() {
        let site = json!({ "site": "b", "standing": "in", "here": false, "fresh": false, "last_seen": 250, "status": { "lag": 28 } });
        let shown = in_words(&site);
        assert_eq!((&shown["seen"], &shown["lag"]), (&json!("4m ago, away"), &json!("28s")));
        let here = json!({ "site": "a", "standing": "in", "here": true, "fresh": true, "status": { "lag": 28 } });
        assert_eq!(in_words(&here)["seen"], "now");
        let notes = ["b is away, seen 4 min ago"];
        let mesh = json!({ "site": "a", "takes_part": true, "records": 1, "sites": [here, site], "notes": notes });
        let text = glance(&mesh);
        assert!(!text.contains("furthest") && text.starts_with(notes[0]), "{text}");
    }

    #[test]
    fn it_is_said_who_has_an_image_and_why_others_do_not() {
        let sites = json!([
            { "site": "hub", "state": "whole", "seen": null, "reason": null },
            { "site": "shop", "state": "away", "seen": 300, "reason": "it can't be reached" },
        ]);
        let expected = "\
SITE  HAS IT     SEEN    WHY
hub   yes
shop  not known  5m ago  it can't be reached
";
        assert_eq!(holders(&json!({ "sites": sites })), expected);
    }

    #[test]
    fn who_revokes_a_site_sees_before_what_falls() {
        let written =
            json!([{ "project": null, "stands": 2, "void": 0 }, { "project": "shop", "stands": 7, "void": 3 }]);
        let text = falls("van", &json!({ "written": written, "issued": ["van-2"] }));
        assert!(text.contains("\nin shop: 7 records stand, 3 fall") && text.ends_with("invited anew: van-2"), "{text}");
    }

    #[test]
    fn a_ping_tells_the_way_and_the_time() {
        let answer = json!({ "site": "a", "path": "quic", "remote": "10.0.0.1:7420", "microseconds": [1500, 900] });
        assert_eq!(pinged(&answer), "a by quic at 10.0.0.1:7420: 1.500 ms, 0.900 ms\n");
    }
}
