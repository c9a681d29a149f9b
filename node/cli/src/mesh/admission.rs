//! Admitting sites: `mesh invite`, `replace`, `enrol`, `pending`, `approve`, `reject` and `withdraw`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use api_types::membership::{
    ApproveBatch, ApproveBatchReq, ApproveReq, DenyReq, EnrolReq, InviteBatch, InviteBatchReq, InviteReq, JoinToken,
    OpenApproval, OpenToken, PendingJoins, PendingMachine,
};
use api_types::request_body;
use api_types::sites::NamedSite;
use base::config::{MAX_PEERS, Period};
use clap::Args;
use protocol::Timestamp;
use serde::Serialize;
use serde_json::json;

use super::csv;
use super::editing::label_list;
use crate::Session;
use crate::connection::SHORT;
use crate::exit::Exit;
use crate::failure::{Code, Failure};
use crate::format::{count, moment, table};
use crate::plain::line;
use crate::transport::API;
use crate::typed::{Field, listing, or_empty};

const MACHINES: [Field<PendingMachine>; 5] = [
    ("FINGERPRINT", |machine| machine.fingerprint.clone()),
    ("ENROLMENT KEY", |machine| machine.key.clone()),
    ("ADDRESS", |machine| or_empty(machine.from)),
    ("MACHINE", |machine| machine.machine.clone().unwrap_or_default()),
    ("TAKEN BY", |machine| machine.taken_by.clone().unwrap_or_default()),
];

const APPROVALS: [Field<OpenApproval>; 4] = [
    ("APPROVED SITE", |approval| approval.site.clone()),
    ("MACHINE", |approval| approval.machine.clone()),
    ("ENROLMENT KEY", |approval| approval.key.clone()),
    ("EXPIRES", |approval| moment(Timestamp(approval.expires))),
];

#[derive(Debug, Args)]
pub(crate) struct Invite {
    /// Name of the new site.
    #[arg(required_unless_present = "from")]
    site: Option<String>,
    /// Invite the sites of a CSV file with the columns site, labels, projects and authority. Other columns become
    /// labels. If one site fails, none is invited.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["site", "labels", "projects", "authority"])]
    from: Option<PathBuf>,
    /// A label for the site, such as region=north, uplink=pier-4 or metered=true. Can be repeated.
    #[arg(long = "label", value_name = "NAME=VALUE")]
    labels: Vec<String>,
    /// DNS name or IP address at which the site serves HTTPS to its clients. Can be repeated.
    #[arg(long, value_name = "HOST", conflicts_with_all = ["from", "count"], value_parser = crate::setup::host)]
    https: Vec<String>,
    /// A project that the site receives: a name, or a prefix followed by *. Can be repeated. Default: all projects.
    #[arg(long = "project", value_name = "PATTERN")]
    projects: Vec<String>,
    /// Make the site an authority, which may admit other sites and administer the whole mesh.
    #[arg(long)]
    authority: bool,
    /// Invite a peer group with one token for mesh.join: the sites SITE-0, SITE-1 and so on, with the label uplink=SITE.
    #[arg(long, value_name = "NUMBER", conflicts_with = "from")]
    #[arg(value_parser = clap::value_parser!(u8).range(2..=MAX_PEERS as i64))]
    count: Option<u8>,
    #[command(flatten)]
    open: Open,
}

#[derive(Debug, Args)]
pub(crate) struct Enrol {
    /// Name of the key.
    name: String,
    /// A label for every site that joins with this key. Can be repeated.
    #[arg(long = "label", value_name = "NAME=VALUE")]
    labels: Vec<String>,
    /// A project that these sites receive: a name, or a prefix followed by *. Can be repeated. Default: all projects.
    #[arg(long = "project", value_name = "PATTERN")]
    projects: Vec<String>,
    #[command(flatten)]
    open: Open,
}

#[derive(Debug, Args)]
pub(crate) struct Approve {
    /// The fingerprint that the machine prints, or a prefix of it.
    #[arg(required_unless_present = "from", conflicts_with_all = ["key", "expires_in"])]
    fingerprint: Option<String>,
    /// Name of the new site. Default: site- and the start of its key.
    #[arg(long = "name", value_name = "NAME")]
    site: Option<String>,
    /// A label for the site, such as region=north. Can be repeated.
    #[arg(long = "label", value_name = "NAME=VALUE")]
    labels: Vec<String>,
    /// Approve machines in advance: a CSV file as for `mesh invite`, with their serial numbers or host names in the
    /// column machine. Each row admits one machine.
    #[arg(long, value_name = "FILE", requires = "key", conflicts_with_all = ["fingerprint", "site", "labels"])]
    from: Option<PathBuf>,
    /// With --from: the name of the enrolment key that the machines have.
    #[arg(long, value_name = "NAME")]
    key: Option<String>,
    /// With --from: lifetime of the approvals; at most 30d. It is rounded up to whole hours.
    #[arg(long, value_name = "DURATION", default_value = "24h")]
    expires_in: Period,
}

#[derive(Debug, Args)]
pub(crate) struct Replace {
    /// Name of the lost site.
    site: String,
    #[command(flatten)]
    token: TokenTerms,
}

/// The options that invitations and enrolment keys share.
#[derive(Debug, Args)]
struct Open {
    /// Let the site delete what other sites pushed, also while offline. Without this, an authority makes such deletes.
    #[arg(long)]
    may_delete: bool,
    #[command(flatten)]
    token: TokenTerms,
}

/// The options of every token.
#[derive(Debug, Args)]
struct TokenTerms {
    /// Lifetime of the token, such as 12h or 3d; at most 30d, or 730d for an enrolment key. It is rounded up to whole hours.
    #[arg(long, value_name = "DURATION", default_value = "24h")]
    expires_in: Period,
    /// An address at which new machines reach this node. Can be repeated. Default: mesh.advertise.
    #[arg(long = "address", value_name = "ADDRESS:PORT")]
    addresses: Vec<SocketAddr>,
}

impl TokenTerms {
    fn hours(&self) -> u64 {
        self.expires_in.0.as_secs().div_ceil(3600)
    }

    fn addresses(&self) -> Vec<String> {
        self.addresses.iter().flat_map(|at| [format!("quic:{at}"), format!("tcp:{at}")]).collect()
    }

    fn apply_to(&self, invite: InviteReq) -> InviteReq {
        InviteReq { hours: Some(self.hours()), addresses: self.addresses(), ..invite }
    }
}

impl Open {
    fn apply_to(&self, invite: InviteReq) -> InviteReq {
        self.token.apply_to(InviteReq { may_delete: self.may_delete, ..invite })
    }
}

impl Replace {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let site = self.site.clone();
        super::last_copies::warn_of_loss(session, &site)?;
        session.sure(&format!(
            "Permanently remove {site} from the mesh, and invite a new machine in its place? Holds and canaries for \
             its name end. If the old machine was stolen, run `portolan mesh revoke` first."
        ))?;
        print_token(
            session,
            "invitations",
            &self.token.apply_to(InviteReq { site, replace: true, ..InviteReq::default() }),
        )
    }
}

pub(super) fn labels(given: &[String]) -> Result<BTreeMap<String, String>, Failure> {
    let parse = |label: &String| match label.split_once('=') {
        Some((name, value)) => Ok((name.to_owned(), value.to_owned())),
        None => Err(Failure::new(Code::Usage, format!("{label:?} is not a label")).next("--label NAME=VALUE")),
    };
    given.iter().map(parse).collect()
}

impl Invite {
    fn request(&self) -> Result<InviteReq, Failure> {
        let mut labels = labels(&self.labels)?;
        for host in &self.https {
            let mut names = std::iter::once("https".to_owned()).chain((2..).map(|number| format!("https.{number}")));
            labels.extend(names.find(|name| !labels.contains_key(name)).map(|name| (name, host.clone())));
        }
        Ok(self.open.apply_to(InviteReq {
            site: self.site.clone().unwrap_or_default(),
            labels,
            projects: self.projects.clone(),
            authority: self.authority,
            ..InviteReq::default()
        }))
    }

    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        super::label_doubts::warn(session, [&self.request()?.labels]);
        crate::setup::open_mesh_port(session, &self.open.token.addresses)?;
        match (&self.from, self.count) {
            (Some(file), _) => self.run_batch(session, file),
            (None, Some(count)) => self.run_group(session, count),
            (None, None) => print_token(session, "invitations", &self.request()?),
        }
    }

    fn run_group(&self, session: &mut Session<'_>, count: u8) -> Result<Exit, Failure> {
        let mut group = self.request()?;
        group.labels.entry("uplink".into()).or_insert_with(|| group.site.clone());
        let sites = (0..count).map(|at| InviteReq { site: format!("{}-{at}", group.site), ..group.clone() }).collect();
        let path = format!("{API}/mesh/invitations/batch");
        let batch = session.connection()?.call::<InviteBatch>(&path, &InviteBatchReq { sites }, SHORT)?;
        let token = Vec::from_iter(batch.invitations.iter().map(|one| one.token.as_str())).join(",");
        session.done(&line(&token), &json!({ "token": token }))
    }

    fn run_batch(&self, session: &mut Session<'_>, file: &Path) -> Result<Exit, Failure> {
        let table = read_table(session, file)?;
        if table.is_doubtful() {
            session.sure("The file has no column \"projects\". Invite every site for all projects?")?;
        }
        confirm_labels(session, &table)?;
        let unlimited = table.sites.iter().filter(|invite| invite.projects.is_empty());
        let unlimited: Vec<String> = unlimited.map(|invite| invite.site.clone()).collect();
        let sites = table.sites.into_iter().map(|invite| self.open.apply_to(invite)).collect();
        let path = format!("{API}/mesh/invitations/batch");
        let batch = session.connection()?.call::<InviteBatch>(&path, &InviteBatchReq { sites }, SHORT)?;
        if !unlimited.is_empty() {
            session.terminal.progress(&format!("invited for all projects: {}", line(&unlimited.join(" "))));
        }
        // Site names and tokens never need quoting in CSV.
        let mut text = "site,token\n".to_owned();
        text.extend(batch.invitations.iter().map(|one| format!("{},{}\n", line(&one.site), line(&one.token))));
        session.print(&text, &batch)
    }
}

fn read_table(session: &mut Session<'_>, file: &Path) -> Result<csv::Table, Failure> {
    let table = csv::sites(file)?;
    super::label_doubts::warn(session, table.sites.iter().map(|site| &site.labels));
    if !table.ignored.is_empty() {
        let ignored = table.ignored.join(", ");
        session.terminal.warn(&format!("ignored columns: {ignored}. A label may have only letters, digits and -_.:/"));
    }
    Ok(table)
}

fn confirm_labels(session: &mut Session<'_>, table: &csv::Table) -> Result<(), Failure> {
    if table.unusual_labels.is_empty() {
        return Ok(());
    }
    let columns = table.unusual_labels.join(", ");
    session.sure(&format!("Take these columns as labels, which every site can read: {columns}?"))
}

impl Enrol {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let request = EnrolReq {
            name: self.name.clone(),
            labels: labels(&self.labels)?,
            projects: self.projects.clone(),
            may_delete: self.open.may_delete,
            hours: Some(self.open.token.hours()),
            addresses: self.open.token.addresses(),
        };
        crate::setup::open_mesh_port(session, &self.open.token.addresses)?;
        print_token(session, "enrolments", &request)
    }
}

fn print_token(session: &mut Session<'_>, route: &str, request: &impl Serialize) -> Result<Exit, Failure> {
    let answer = session.connection()?.call::<JoinToken>(&format!("{API}/mesh/{route}"), request, SHORT)?;
    if crate::screen::is_brief() {
        session.terminal.progress("On the new machine, as root, run portolan join with this token:");
    }
    session.done(&line(&answer.token), &answer.json)
}

pub(super) fn pending(session: &mut Session<'_>) -> Result<Exit, Failure> {
    let pending = session.connection()?.read::<PendingJoins>(&format!("{API}/mesh/pending"))?;
    let row = |kind: &str, token: &OpenToken| {
        let projects = if token.projects.is_empty() { "all".into() } else { token.projects.join(" ") };
        vec![token.name.clone(), kind.into(), moment(Timestamp(token.expires)), projects, label_list(&token.labels)]
    };
    let invitations = pending.invitations.iter().map(|token| row("invitation", token));
    let tokens: Vec<_> = invitations.chain(pending.keys.iter().map(|token| row("enrolment key", token))).collect();
    let machines = (!pending.machines.is_empty()).then(|| listing(&MACHINES, &pending.machines));
    let tokens = (!tokens.is_empty()).then(|| table(&["NAME", "TYPE", "EXPIRES", "PROJECTS", "LABELS"], &tokens));
    let approvals = (!pending.approvals.is_empty()).then(|| listing(&APPROVALS, &pending.approvals));
    let text = machines.into_iter().chain(tokens).chain(approvals).collect::<Vec<_>>().join("\n");
    session.print(if text.is_empty() { "No machine is waiting, and no invitation is open.\n" } else { &text }, &pending)
}

impl Approve {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        if let Some((file, key)) = self.from.as_ref().zip(self.key.clone()) {
            return self.run_batch(session, file, key);
        }
        let machine = self.fingerprint.clone().unwrap_or_default();
        let request = ApproveReq { machine, site: self.site.clone(), labels: labels(&self.labels)? };
        let answer = session.connection()?.call::<NamedSite>(&format!("{API}/mesh/approvals"), &request, SHORT)?;
        let text = format!("{} is approved and joins at its next attempt, within five minutes", line(&answer.site));
        session.done(&text, &answer.json)
    }

    fn run_batch(&self, session: &mut Session<'_>, file: &Path, key: String) -> Result<Exit, Failure> {
        let table = read_table(session, file)?;
        let invalid = |cause| Failure::new(Code::Usage, format!("{}: {cause}", file.display()));
        let machines = table.approvals().map_err(invalid)?;
        confirm_labels(session, &table)?;
        let unnamed = count((table.sites.len() - machines.len()) as u64, "row", "rows");
        let mut notes =
            Vec::from_iter((machines.len() < table.sites.len()).then(|| format!("{unnamed} without a machine")));
        let request = ApproveBatchReq { key, machines, hours: Some(self.expires_in.0.as_secs().div_ceil(3600)) };
        let batch =
            session.connection()?.call::<ApproveBatch>(&format!("{API}/mesh/approvals/batch"), &request, SHORT)?;
        if !batch.skipped.is_empty() {
            let sites = site::some(batch.skipped.iter().map(String::as_str));
            notes.push(format!("{}, where the site exists or the machine has joined", line(&sites)));
        }
        notes.iter().for_each(|note| session.terminal.warn(&format!("skipped {note}")));
        session.done(
            &format!("{} approved", count(batch.approved.len() as u64, "machine is", "machines are")),
            &batch.json,
        )
    }
}

pub(super) fn reject(session: &mut Session<'_>, fingerprint: &str) -> Result<Exit, Failure> {
    let request = DenyReq { machine: Some(fingerprint.into()), invitation: None };
    session.connection()?.send(&format!("{API}/mesh/denials"), &request_body(&request))?;
    session.done(&format!("{fingerprint} is rejected"), &json!({ "denied": fingerprint }))
}

pub(super) fn withdraw(session: &mut Session<'_>, name: &str) -> Result<Exit, Failure> {
    let request = DenyReq { machine: None, invitation: Some(name.into()) };
    session.connection()?.send(&format!("{API}/mesh/denials"), &request_body(&request))?;
    session.done(&format!("{name} is withdrawn"), &json!({ "withdrawn": name }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn invite() -> Invite {
        Invite {
            site: Some("shop-1".into()),
            from: None,
            count: None,
            labels: vec!["region=north".into()],
            https: vec!["a.test".into(), "10.0.0.2".into()],
            projects: vec!["shop*".into()],
            authority: false,
            open: Open {
                may_delete: false,
                token: TokenTerms {
                    expires_in: "2h".parse().unwrap(),
                    addresses: vec!["10.0.0.1:7420".parse().unwrap()],
                },
            },
        }
    }

    #[test]
    fn an_invitation_says_what_was_asked_for() {
        let document = request_body(&invite().request().unwrap());
        assert_eq!((&document["labels"]["region"], &document["hours"]), (&json!("north"), &json!(2)));
        assert_eq!(document["labels"], json!({ "region": "north", "https": "a.test", "https.2": "10.0.0.2" }));
        assert_eq!(document["addresses"], json!(["quic:10.0.0.1:7420", "tcp:10.0.0.1:7420"]));
        let wrong = Invite { labels: vec!["region".into()], ..invite() };
        assert_eq!(wrong.request().unwrap_err().code, Code::Usage);
    }
}
