//! `portolan recover`: the operator's choice between a node and a database that lacks its writes.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, ValueEnum};
use serde_json::json;
use storage::recovery_requests::{ComparedSide, RecoveryRequest, RecoveryRequests};

use super::Session;
use super::connection::{Connection, SHORT, unreadable};
use super::exit::Exit;
use super::failure::{Code, Failure};
use super::format::{count, moment};
use super::plain::line;

/// The changes printed for each side; `--output json` has more.
const SHOWN: usize = 40;
const PAUSE: Duration = Duration::from_millis(250);
/// The pauses between two lines of progress, and until the command gives up.
const PROGRESS_EVERY: u32 = 40;
const MAX_PAUSES: u32 = 2400;

/// Compare this machine's node with a database that lacks some of its writes, and keep one side. Exits with 7 if a choice is needed.
#[derive(Debug, Args)]
pub(super) struct Recover {
    /// The side that stays. Changes that only the other has are undone.
    #[arg(long, value_name = "SIDE")]
    keep: Option<Side>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Side {
    Node,
    Database,
}

/// A request, which is withdrawn when this is dropped or the command is killed.
struct OpenRequest {
    path: PathBuf,
    _lock: File,
}

impl OpenRequest {
    fn at(data: &Path, path: PathBuf) -> Result<Self, Failure> {
        let lock = || -> io::Result<File> {
            drop(fs::remove_file(&path));
            let file = File::create_new(&path)?;
            // Only root can give it away, and only root needs to.
            drop(fchown(&file, Some(fs::metadata(data.join(storage::layout::LOCK))?.uid()), None));
            file.lock().map(|()| file)
        };
        Ok(Self { _lock: lock().map_err(|error| unreadable(&path, &error))?, path })
    }
}

impl Drop for OpenRequest {
    fn drop(&mut self) {
        drop(fs::remove_file(&self.path));
    }
}

impl Recover {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        session.local_only()?;
        let data = session.configuration_of(crate::DATA_KEYS)?.config.storage.data;
        let (node, requests) = (Connection::local(&data)?, RecoveryRequests::at(&session.host.file_system, &data));
        let ready = node.run(node.exchange(http::Request::get("/readyz"), Default::default(), SHORT))?;
        if !ready.headers().contains_key("portolan-role") {
            let failure = Failure::new(Code::Usage, "this node has no database");
            return Err(failure.next("for lost metadata, stop the node and run portolan rebuild-index"));
        }
        let ask = |session: &mut Session<'_>, request, what| {
            let open = OpenRequest::at(&data, requests.path(request))?;
            wait(session, &node, what, || !open.path.exists())
        };
        ask(session, RecoveryRequest::Compare, "the comparison")?;
        let sides = requests.comparison().map_err(|error| unreadable(&data, &error))?;
        let sides = sides.map_err(|cause| Failure::new(Code::Refused, cause).next("portolan status"))?;
        let text = sides.as_ref().map_or_else(|| "the database has all writes of this node\n".into(), text);
        let bucket_objection = || -> Result<_, Failure> {
            let status = node.get::<serde_json::Value>("/api/v2.0/mesh/node/status")?;
            Ok(status["bucket"]["failure"].as_str().filter(|cause| cause.contains("newer metadata")).map(str::to_owned))
        };
        let Some(keep) = self.keep else {
            if sides.is_none()
                && let Some(cause) = bucket_objection()?
            {
                session.terminal.answer(
                    &format!("{text}{}\n", line(&cause)),
                    &json!({ "node": null, "database": null, "bucket": cause }),
                )?;
                return Ok(Exit::Degraded);
            }
            let [own, database] = [0, 1].map(|side| sides.as_ref().map(|sides| &sides[side]));
            let next =
                if sides.is_some() { "to choose: portolan recover --keep node, or --keep database\n" } else { "" };
            session.terminal.answer(&(text + next), &json!({ "node": own, "database": database }))?;
            return Ok(if sides.is_some() { Exit::Degraded } else { Exit::Ok });
        };
        text.lines().for_each(|it| session.terminal.progress(it));
        let (request, side, what) = match keep {
            Side::Node => {
                (RecoveryRequest::KeepNode, "node", "the refill; if another node leads, stop the other nodes")
            }
            Side::Database => (RecoveryRequest::KeepDatabase, "database", "the node to go back"),
        };
        session.sure(&format!(
            "Undo all changes that the {side} lacks, also those in the bucket's snapshots? Deleted accounts may return."
        ))?;
        let _overruled = OpenRequest::at(&data, requests.path(RecoveryRequest::OverruleBucket))?;
        if sides.is_some() {
            ask(session, request, what)?;
        }
        // A leader compares itself with the bucket within seconds.
        node.pause(&*session.host.clock, 16 * PAUSE);

        wait(session, &node, "the bucket; if another node leads, run this there", || {
            matches!(bucket_objection(), Ok(None))
        })?;
        session.done(
            &format!("kept the state of the {side}; portolan status names other nodes that need a choice"),
            &json!({ "kept": side }),
        )
    }
}

fn wait(session: &mut Session<'_>, node: &Connection, what: &str, is_done: impl Fn() -> bool) -> Result<(), Failure> {
    for pause in 1..=MAX_PAUSES {
        if is_done() {
            return Ok(());
        }
        if pause % PROGRESS_EVERY == 0 {
            session.terminal.progress(&format!("waiting for {what}"));
        }
        node.pause(&*session.host.clock, PAUSE);
    }
    Err(Failure::new(Code::Refused, format!("gave up waiting for {what}")).next("read the node's log"))
}

fn text(sides: &[ComparedSide; 2]) -> String {
    let mut text = String::new();
    for (name, side) in ["this node", "the database"].into_iter().zip(sides) {
        let newest = if side.changes.len() > SHOWN { ", the newest:" } else { "" };
        text +=
            &format!("only {name} (at entry {}) has {}{newest}\n", side.entry, count(side.total, "change", "changes"));
        for it in &side.changes[side.changes.len().saturating_sub(SHOWN)..] {
            text += &format!("  {}  {}  {}\n", moment(it.at), line(&it.actor), line(&it.change));
        }
    }
    text
}
