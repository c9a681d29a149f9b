//! `portolan mesh root`: the root key of a mesh.
//!
//! Daily operation does not need it, and its holder controls the mesh, so it is exported, encrypted with a passphrase
//! and kept offline. A statement that only the root may make is prepared at a node, signed on a machine that needs no
//! node, and imported again.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use api_types::membership::{RootAction, RootActionReq, RootApplied, RootSignedReq, RootSigningRequest};
use clap::{Subcommand, ValueEnum};
use protocol::identity::NodeSecret;
use protocol::io::Access;
use serde_json::json;
use site::root::{MAX_TEXT, UnsignedRootStatements};
use storage::identity::{IdentityFiles, sealed};

use super::removal;
use crate::connection::{LONG, SHORT, file_or_stdin, unreadable};
use crate::exit::Exit;
use crate::failure::{Code, Failure};
use crate::plain::line;
use crate::transport::API;
use crate::{Session, secret};

#[derive(Debug, Subcommand)]
pub(crate) enum Root {
    /// Move the root key from this machine into a file protected by a passphrase. The node does not need the key to
    /// run.
    Export {
        /// The file to create. Store it and the passphrase with your other secrets.
        file: PathBuf,
        /// Read the passphrase from this file.
        #[arg(long, value_name = "FILE")]
        passphrase_file: Option<PathBuf>,
    },
    /// Print a request for an action that needs the root key. Sign it with `portolan mesh root sign`, or add --root-key.
    Request {
        /// The action.
        act: Act,
        /// The site that the action applies to; none for new-ca.
        #[arg(required_if_eq_any = ["renew", "authority", "remove", "revoke", "reinstate"].map(|act| ("act", act)))]
        site: Option<String>,
        /// For renew: a label to set, such as region=north. An empty value removes it. Can be repeated.
        #[arg(long = "label", value_name = "NAME=VALUE")]
        labels: Vec<String>,
        /// For renew: a new name for the site.
        #[arg(long)]
        name: Option<String>,
        /// With --name: rename it although rules or settings depend on its name. For new-ca: although clients are refused at once.
        #[arg(long = "force")]
        is_forced: bool,
        /// For revoke: when the site was compromised, as for `portolan mesh revoke`.
        #[arg(long, value_name = "TIME")]
        since: Option<String>,
        /// For revoke: show what would go, stay and come back, and print no request.
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        key: super::editing::RootKey,
    },
    /// Sign a request, on the machine that has the root key. It needs no node.
    Sign {
        /// File with the request, or - for stdin.
        request: PathBuf,
        /// File with the exported root key. Default: the key in the data directory, if it was never exported.
        #[arg(long, value_name = "FILE")]
        key: Option<PathBuf>,
        /// Read the passphrase from this file.
        #[arg(long, value_name = "FILE")]
        passphrase_file: Option<PathBuf>,
    },
    /// Apply a signed request to the mesh.
    Apply {
        /// File with the output of `portolan mesh root sign`, or - for stdin.
        signed: PathBuf,
    },
}

/// An operation that only the root may perform.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Act {
    /// Renew an admission that the root key issued.
    Renew,
    /// Make a site an additional authority.
    Authority,
    /// Remove a site. Its records stay valid.
    Remove,
    /// Remove a compromised site.
    Revoke,
    /// Reinstate a suspended authority.
    Reinstate,
    /// Replace the mesh's CA for HTTPS, if its key was lost or stolen.
    NewCa,
}

impl Act {
    const fn action(self) -> RootAction {
        match self {
            Self::Renew => RootAction::Renew,
            Self::Authority => RootAction::Authority,
            Self::Remove => RootAction::Retire,
            Self::Revoke => RootAction::Revoke,
            Self::Reinstate => RootAction::Reinstate,
            Self::NewCa => RootAction::NewCa,
        }
    }
}

impl Root {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        match self {
            Self::Export { file, passphrase_file } => export(session, file, passphrase_file.as_deref()),
            Self::Request { act, site, labels, name, is_forced, since, dry_run, key } => {
                let site = &site.clone().unwrap_or_default();
                let (since, preview) = (super::since::read(session, since.as_deref())?, dry_run.then_some(true));
                let labels = Some(super::admission::labels(labels)?).filter(|labels| !labels.is_empty());
                let (name, force) = (name.clone(), is_forced.then_some(true));
                let request =
                    RootActionReq { act: act.action(), site: site.clone(), since, preview, labels, name, force };
                let path = format!("{API}/mesh/root/requests");
                let answer = session.connection()?.call::<RootSigningRequest>(&path, &request, LONG)?;
                match &answer.effect {
                    Some(effect) if *dry_run => {
                        return removal::print_preview(session, site, effect, &answer.json["effect"]);
                    }
                    Some(effect) => removal::announce(session, site, effect),
                    None if *act == Act::Remove => {
                        super::last_copies::warn_of_loss(session, site)?;
                        session
                            .terminal
                            .warn(&format!("this removes {} for good, and hands no images over", line(site)));
                    }
                    None => {}
                }
                if let Some(file) = &key.root_key {
                    let (signed, _) = sign(session, &answer.request, Some(file), key.passphrase_file.as_deref())?;
                    return apply(session, signed);
                }
                session.terminal.progress(&format!("request for the root key: {}", line(&answer.asks.join("; "))));
                session.terminal.answer(&format!("{}\n", line(&answer.request)), &answer)?;
                Ok(Exit::Ok)
            }
            Self::Sign { request, key, passphrase_file } => {
                session.local_only()?;
                let (signed, lines) = sign(session, &text(request)?, key.as_deref(), passphrase_file.as_deref())?;
                session.terminal.hand_out(&format!("{signed}\n"), &json!({ "signed": signed, "says": lines }))?;
                Ok(Exit::Ok)
            }
            Self::Apply { signed } => apply(session, text(signed)?.trim().into()),
        }
    }
}

/// Requests, signs and applies an action in one step, on a machine that has the key and reaches a node.
pub(super) fn sign_and_apply(
    session: &mut Session<'_>,
    action: &RootActionReq,
    key: &Path,
    passphrase: Option<&Path>,
) -> Result<Exit, Failure> {
    let answer =
        session.connection()?.call::<RootSigningRequest>(&format!("{API}/mesh/root/requests"), action, SHORT)?;
    let (signed, _) = sign(session, &answer.request, Some(key), passphrase)?;
    apply(session, signed)
}

fn apply(session: &mut Session<'_>, signed: String) -> Result<Exit, Failure> {
    let path = format!("{API}/mesh/root/words");
    let answer = session.connection()?.call::<RootApplied>(&path, &RootSignedReq { signed }, SHORT)?;
    session.done(&format!("applied to the mesh: {}", line(&answer.said.join("; "))), &answer.json)
}

fn text(file: &Path) -> Result<String, Failure> {
    file_or_stdin(file, MAX_TEXT as u64 + 2)
}

fn identity_files(session: &Session<'_>) -> Result<IdentityFiles, Failure> {
    let data = session.data_directory()?;
    Ok(IdentityFiles { fs: Arc::clone(&session.host.file_system), data, entropy: Arc::clone(&session.host.entropy) })
}

/// Reads the root key of the data directory. `next` is the advice if it is missing.
fn own(identity_files: &IdentityFiles, next: &str) -> Result<NodeSecret, Failure> {
    let root = identity_files.root().map_err(|error| Failure::new(Code::Unreadable, error.to_string()))?;
    root.ok_or_else(|| {
        let cause = format!("there is no root key in {}", identity_files.data.display());
        Failure::new(Code::NotFound, cause).next(next)
    })
}

fn export(session: &mut Session<'_>, file: &Path, passphrase: Option<&Path>) -> Result<Exit, Failure> {
    session.local_only()?;
    let identity_files = identity_files(session)?;
    let root =
        own(&identity_files, "--data DIR of the mesh's first site; an exported key exists only in its export file")?;
    let passphrase = match passphrase {
        Some(file) => secret::from_file(file)?,
        None => secret::new(false, "the root key")?,
    };
    let refused = |why: sealed::SealedKeyError| Failure::new(Code::Usage, why.to_string());
    let sealed = sealed::seal(&root, passphrase.reveal(), &*session.host.entropy).map_err(refused)?;
    let broken = |error: std::io::Error| unreadable(file, &error);
    let folder = match file.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        Some(_) | None => Path::new("."),
    };
    let written = identity_files.fs.open(file, Access::CreateNew).map_err(broken)?;
    written.write_all_at(sealed.as_bytes(), 0).and_then(|()| written.sync()).map_err(broken)?;
    identity_files.fs.sync_dir(folder).map_err(broken)?;
    // Remove the local key only after the export was read back and decrypted.
    if sealed::open(&text(file)?, passphrase.reveal()).map_err(refused)?.key() != root.key() {
        return Err(Failure::new(Code::Unreadable, format!("{} does not contain the exported key", file.display())));
    }
    identity_files.remove_root().map_err(|error| Failure::new(Code::Unreadable, error.to_string()))?;
    let shown = file.display();
    let said = format!(
        "the root key is in {shown}, and no longer in the data directory: move the file to a safe place. \
         You need it twice a year, for renewals. Earlier back-ups still contain the key"
    );
    session.done(&said, &json!({ "file": shown.to_string(), "root": root.key().to_string() }))
}

/// Returns the signed statements, and their descriptions.
fn sign(
    session: &mut Session<'_>,
    request: &str,
    key: Option<&Path>,
    passphrase: Option<&Path>,
) -> Result<(String, Vec<String>), Failure> {
    let refused = |why: String| Failure::new(Code::Usage, why);
    let request: UnsignedRootStatements =
        request.parse().map_err(|why: site::root::RootTextError| refused(why.to_string()))?;
    let lines = request.lines();
    lines.iter().for_each(|line| session.terminal.warn(&format!("to be signed: {line}")));
    session.sure("Sign this with the root key?")?;
    let root = match key {
        None => own(&identity_files(session)?, "--key FILE with the exported root key")?,
        Some(file) => {
            let sealed = text(file)?;
            let passphrase = match passphrase {
                Some(file) => secret::from_file(file)?,
                None if sealed::is_sealed(&sealed) => secret::ask("Passphrase of the root key: ")?,
                None => String::new().into(),
            };
            sealed::open(&sealed, passphrase.reveal()).map_err(|why| refused(why.to_string()))?
        }
    };
    let signed = request.sign(&root, &*session.host.entropy).map_err(|why| refused(why.to_string()))?;
    Ok((signed.to_string(), lines))
}
