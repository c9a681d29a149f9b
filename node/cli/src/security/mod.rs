//! The commands for signatures, pending tags and blocked images; and the dry run of gates.

pub(crate) mod dry_run;
pub(crate) mod usage;

use api_types::Received;
use api_types::security::{CheckedSignature, DeniedDigest, HeldTagInfo, ImageAdmission, SignatureStatus};
use clap::Args;
use protocol::Digest;
use serde_json::json;

use crate::Session;
use crate::connection::Connection;
use crate::exit::Exit;
use crate::failure::{Code, Failure};
use crate::plain::line;
use crate::transport::{API, artifact, artifact_sites, image, segment};
use crate::typed::{Field, listing, or_empty, when};

const SIGNATURES: [Field<CheckedSignature>; 4] = [
    ("STATUS", |signature| json!(signature.status).as_str().unwrap_or_default().to_owned()),
    ("FORMAT", |signature| signature.format.clone()),
    ("SIGNER", |signature| or_empty(signature.trust_entry.as_ref())),
    ("DETAIL", |signature| signature.detail.clone()),
];

const PENDING: [Field<HeldTagInfo>; 4] = [
    ("TAG", |held| format!("{}:{}", held.repository, held.tag)),
    ("DIGEST", |held| or_empty(held.digest)),
    ("PUSHED", |held| when(held.pushed)),
    ("REASON", |held| held.objections.iter().map(|it| it.message.as_str()).collect::<Vec<_>>().join("; ")),
];

const BLOCKED: [Field<DeniedDigest>; 2] =
    [("DIGEST", |denied| denied.digest.clone()), ("REASON", |denied| denied.reason.clone())];

/// Show the signatures and attestations of an image, as the node has checked them. Exits with 4 if none is valid.
#[derive(Debug, Args)]
pub(crate) struct Signatures {
    /// PROJECT/REPOSITORY:TAG or PROJECT/REPOSITORY@DIGEST.
    image: String,
}

impl Signatures {
    pub(crate) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let path = artifact_sites(&self.image)?;
        let path = format!("{}/admission", path.strip_suffix("/sites").unwrap_or(&path));
        let admission = session.connection()?.read::<ImageAdmission>(&path)?;
        let signatures = &admission.signatures;
        let text = if signatures.is_empty() {
            format!("{} has no signature\n", line(&self.image))
        } else {
            listing(&SIGNATURES, signatures)
        };
        session.terminal.answer(&text, &admission)?;
        Ok(if signatures.iter().any(|signature| signature.status == SignatureStatus::Valid) {
            Exit::Ok
        } else {
            Exit::Denied
        })
    }
}

/// List the pushed tags of a project that wait for its gates.
#[derive(Debug, Args)]
pub(crate) struct Pending {
    /// The project.
    #[arg(long, required_unless_present = "drop")]
    project: Option<String>,
    /// Discard this pending tag.
    #[arg(long, value_name = "PROJECT/REPOSITORY:TAG", conflicts_with = "project")]
    drop: Option<String>,
}

impl Pending {
    pub(crate) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let node = session.connection()?;
        let Some(name) = &self.drop else {
            let path =
                format!("{API}/mesh/projects/{}/held-tags", segment(self.project.as_deref().unwrap_or_default()));
            return session.print_list(&PENDING, &node.read_all(&path)?);
        };
        let (path, (_, tag)) = (artifact_sites(name)?, image(name)?);
        let repository = path.rsplit_once("/artifacts/").map_or(path.as_str(), |(repository, _)| repository);
        node.delete(&format!("{repository}/held-tags/{}", segment(tag)))?;
        session.done(&format!("{} no longer waits", line(name)), &json!({ "dropped": name }))
    }
}

/// Block an image or a layer at all sites, in all projects and caches, for everybody.
#[derive(Debug, Args)]
pub(crate) struct Block {
    /// A digest, or an image whose digest is looked up: PROJECT/REPOSITORY:TAG.
    #[arg(value_name = "DIGEST|IMAGE")]
    what: String,
    /// The reason. Everybody whose pull is refused reads it.
    #[arg(long, value_name = "TEXT")]
    reason: String,
}

fn digest_of(node: &Connection, what: &str) -> Result<Digest, Failure> {
    if let Ok(digest) = what.rsplit('@').next().unwrap_or(what).parse() {
        return Ok(digest);
    }
    if what.starts_with("sha256:") {
        return Err(Failure::new(Code::Usage, "give the whole digest, of 64 digits")
            .next("or name the image: PROJECT/REPOSITORY:TAG"));
    }
    let found: Received<api_types::content::Artifact> = node.read(&artifact(what)?)?;
    found.digest.to_string().parse().map_err(|_| Failure::new(Code::NotFound, format!("{what:?} has no digest")))
}

impl Block {
    pub(crate) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let node = session.connection()?;
        let digest = digest_of(&node, &self.what)?;
        node.put(&format!("{API}/mesh/denials/{digest}"), &json!({ "reason": self.reason }))?;
        let text = format!("{digest} is blocked. Offline sites serve it until they reconnect: portolan mesh sites");
        let (mut lines, mut data) = (vec![text], json!({ "digest": digest, "denied": true }));
        if let Some(mut in_use) = usage::ask(session, &node, None) {
            let sites = in_use.sites.remove(&digest.to_string()).unwrap_or_default();
            if !sites.is_empty() {
                lines
                    .push(format!("It is in use at {}. Machines that have it can still run it.", usage::names(&sites)));
            }
            data["in_use"] =
                json!({ "sites": sites, "unknown_sites": in_use.unknown.len() + in_use.without_reports.len() });
        }
        session.done_in_lines(&lines, &data)
    }
}

pub(crate) fn unblock(session: &mut Session<'_>, what: &str) -> Result<Exit, Failure> {
    let node = session.connection()?;
    let digest = digest_of(&node, what)?;
    node.delete(&format!("{API}/mesh/denials/{digest}"))?;
    session.done(&format!("{digest} is unblocked"), &json!({ "digest": digest, "denied": false }))
}

pub(crate) fn blocked(session: &mut Session<'_>) -> Result<Exit, Failure> {
    let node = session.connection()?;
    let items = node.read_all::<DeniedDigest>(&format!("{API}/mesh/denials"))?;
    let in_use = if items.is_empty() { None } else { usage::ask(session, &node, None) };
    usage::print_list(session, in_use, &BLOCKED, &items, |item| &item.digest)
}
