//! `portolan mesh root`: the key all trust of a mesh begins at.
//!
//! Nothing needs it from day to day, and whoever has it owns the mesh: so it is exported, sealed by a passphrase, and kept
//! offline. What only the root may say is asked for at a node, signed on a machine that needs no node, and taken in again.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::{Subcommand, ValueEnum};
use protocol::identity::NodeSecret;
use protocol::seam::Access;
use serde_json::{Value, json};

use crate::Session;
use crate::connection::{LONG, SHORT, file_or_stdin, unreadable};
use crate::exit::Exit;
use crate::failure::{Code, Failure};
use crate::secret;
use crate::transport::{API, word};
use services::mesh::root::{MAX_TEXT, Request};
use storage::identity::Papers;
use storage::identity::sealed;

#[derive(Debug, Subcommand)]
pub(crate) enum Root {
    /// Take the root key off this machine, into a file that a passphrase opens. The node runs on without it.
    Export {
        /// Where to; it must not be there yet. Keep it, and the passphrase, where backups of secrets are.
        file: PathBuf,
        /// Read the passphrase from this file.
        #[arg(long, value_name = "FILE")]
        passphrase_file: Option<PathBuf>,
    },
    /// Ask for something only the root may say: one line for the machine that has the root key.
    Request {
        /// What.
        act: Act,
        /// About which site.
        site: String,
        /// For revoke: from when on it is not believed, in milliseconds since 1970. Without it: from now on.
        #[arg(long, value_name = "MILLISECONDS")]
        since: Option<u64>,
    },
    /// Sign a request, on the machine that has the root key. It needs no node.
    Sign {
        /// File with the request, or - for stdin.
        request: PathBuf,
        /// File with the root key. Without it: the one in the data directory, when it was never exported.
        #[arg(long, value_name = "FILE")]
        key: Option<PathBuf>,
        /// Read the passphrase from this file.
        #[arg(long, value_name = "FILE")]
        passphrase_file: Option<PathBuf>,
    },
    /// Have the mesh hear what the root has signed.
    Apply {
        /// File with what `portolan mesh root sign` printed, or - for stdin.
        signed: PathBuf,
    },
}

/// What only the root may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Act {
    /// Give a site its next grant that has its present one from the root.
    Renew,
    /// Make a site an authority beside the first.
    Authority,
    /// Take a site out: what it wrote stands.
    Retire,
    /// Take a site out that fell into other hands.
    Revoke,
    /// Let an authority go on that another has suspended.
    Reinstate,
}

impl Act {
    const fn word(self) -> &'static str {
        match self {
            Self::Renew => "renew",
            Self::Authority => "authority",
            Self::Retire => "retire",
            Self::Revoke => "revoke",
            Self::Reinstate => "reinstate",
        }
    }
}

impl Root {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        match self {
            Self::Export { file, passphrase_file } => export(session, file, passphrase_file.as_deref()),
            Self::Request { act, site, since } => {
                let document = json!({ "act": act.word(), "site": site, "since": since });
                let path = format!("{API}/mesh/root/requests");
                let answer: Value = session.connection()?.send_for(&path, &document, LONG)?;
                session.terminal.progress(&format!("asks the root that {}", word(&answer, "/asks")));
                session.terminal.answer(&format!("{}\n", word(&answer, "/request")), &answer)?;
                Ok(Exit::Ok)
            }
            Self::Sign { request, key, passphrase_file } => {
                sign(session, request, key.as_deref(), passphrase_file.as_deref())
            }
            Self::Apply { signed } => {
                let document = json!({ "signed": text(signed)?.trim() });
                let path = format!("{API}/mesh/root/words");
                let answer: Value = session.connection()?.send_for(&path, &document, SHORT)?;
                session.done(&format!("the mesh hears that {}", word(&answer, "/said")), &answer)
            }
        }
    }
}

fn text(file: &Path) -> Result<String, Failure> {
    file_or_stdin(file, MAX_TEXT as u64 + 2)
}

fn papers(session: &Session<'_>) -> Result<Papers, Failure> {
    let data = session.data_directory()?;
    Ok(Papers { fs: Arc::clone(&session.host.file_system), data, entropy: Arc::clone(&session.host.entropy) })
}

/// The root key of the data directory; what to do next when it is not there.
fn own(papers: &Papers, next: &str) -> Result<NodeSecret, Failure> {
    let root = papers.root().map_err(|error| Failure::new(Code::Unreadable, error.to_string()))?;
    root.ok_or_else(|| {
        let cause = format!("no root key is in {}", papers.data.display());
        Failure::new(Code::NotFound, cause).next(next)
    })
}

fn export(session: &mut Session<'_>, file: &Path, passphrase: Option<&Path>) -> Result<Exit, Failure> {
    session.local_only()?;
    let papers = papers(session)?;
    let root = own(&papers, "--data DIR of the mesh's first site; once exported it is in that file alone")?;
    let passphrase = match passphrase {
        Some(file) => secret::from_file(file)?,
        None => secret::new(false, "the root key")?,
    };
    let refused = |why: sealed::NotOpened| Failure::new(Code::Usage, why.to_string());
    let sealed = sealed::seal(&root, passphrase.reveal(), &*session.host.entropy).map_err(refused)?;
    let broken = |error: std::io::Error| unreadable(file, &error);
    let folder = match file.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        Some(_) | None => Path::new("."),
    };
    let written = papers.fs.open(file, Access::CreateNew).map_err(broken)?;
    written.write_all_at(sealed.as_bytes(), 0).and_then(|()| written.sync()).map_err(broken)?;
    papers.fs.sync_dir(folder).map_err(broken)?;
    // Only what can be read back, and opened, lets the key here go.
    if sealed::open(&text(file)?, passphrase.reveal()).map_err(refused)?.key() != root.key() {
        return Err(Failure::new(Code::Unreadable, format!("{} does not hold what was written", file.display())));
    }
    papers.remove_root().map_err(|error| Failure::new(Code::Unreadable, error.to_string()))?;
    let shown = file.display();
    let said =
        format!("the root key is in {shown}, and not on this machine any more: move the file to where it is kept");
    session.done(&said, &json!({ "file": shown.to_string(), "root": root.key().to_string() }))
}

fn sign(
    session: &mut Session<'_>,
    request: &Path,
    key: Option<&Path>,
    passphrase: Option<&Path>,
) -> Result<Exit, Failure> {
    session.local_only()?;
    let refused = |why: String| Failure::new(Code::Usage, why);
    let request: Request =
        text(request)?.parse().map_err(|why: services::mesh::root::NoWords| refused(why.to_string()))?;
    let lines = request.lines();
    lines.iter().for_each(|line| session.terminal.warn(&format!("the root will say: {line}")));
    session.sure("Is that what the root is to say?")?;
    let root = match key {
        None => own(&papers(session)?, "--key FILE with the one that was exported")?,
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
    let signed = signed.to_string();
    session.terminal.hand_out(&format!("{signed}\n"), &json!({ "signed": signed, "says": lines }))?;
    Ok(Exit::Ok)
}
