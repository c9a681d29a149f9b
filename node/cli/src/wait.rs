//! `portolan wait`: until enough sites hold an image whole.

use std::time::Duration;

use clap::Args;
use http::StatusCode;
use protocol::Digest;
use serde::{Deserialize, Serialize};

use super::Session;
use super::connection::SHORT;
use super::exit::Exit;
use super::failure::{Code, Failure};
use super::transport::artifact;
use super::words::count;
use ground::config::Period;

/// Between two questions.
const AGAIN: Duration = Duration::from_secs(1);

/// Wait until enough sites hold an image whole. Ends with 7 when the time is over before.
#[derive(Debug, Args)]
pub(super) struct Wait {
    /// The image: `library/app:1.2`, `library/app@sha256:…`.
    #[arg(value_name = "REPOSITORY:TAG|REPOSITORY@DIGEST")]
    image: String,
    /// How many sites, the one asked among them.
    #[arg(long, value_name = "N")]
    sites: usize,
    /// For how long at most.
    #[arg(long, value_name = "TIME", default_value = "10m")]
    timeout: Period,
}

/// How long an image, or a site that has just joined, may be on its way to the node that is asked: that takes seconds.
const ARRIVES: Duration = Duration::from_secs(10);

/// Who holds it, as the node says.
#[derive(Debug, Default, Deserialize, Serialize)]
struct Held {
    digest: Option<Digest>,
    complete: Vec<String>,
    incomplete: Vec<String>,
    silent: Vec<String>,
    #[serde(default)]
    sites: Vec<serde_json::Value>,
}

impl Wait {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let path = artifact(&self.image)?.replacen("/projects/", "/mesh/projects/", 1) + "/sites";
        let (node, clock) = (session.connection()?, std::sync::Arc::clone(&session.host.clock));
        let begun = clock.monotonic();
        let until = begun + self.timeout.0;
        let mut shown = None;
        loop {
            let answer = node.ask(http::Method::GET, &path, bytes::Bytes::new(), SHORT)?;
            let held: Held = match answer.status {
                StatusCode::OK => serde_json::from_slice(&answer.body)
                    .map_err(|error| Failure::new(Code::Unexpected, format!("who holds it can't be read: {error}")))?,
                // It may still be on its way to the node that is asked.
                StatusCode::NOT_FOUND if clock.monotonic() < begun + ARRIVES => Held::default(),
                _ => return Err(node.refusal(&answer)),
            };
            let may = held.complete.len() + held.incomplete.len() + held.silent.len();
            if held.digest.is_some() && may < self.sites && clock.monotonic() >= begun + ARRIVES {
                let may = count(may as u64, "site is", "sites are");
                let cause = format!("{may} for the project of {}, not {}", self.image, self.sites);
                return Err(Failure::new(Code::Usage, cause).next("portolan mesh sites"));
            }
            let enough = held.complete.len() >= self.sites;
            if enough || clock.monotonic() >= until {
                let names = held.complete.join(", ");
                let mut text =
                    format!("{} of {} sites hold {}: {names}\n", held.complete.len(), self.sites, self.image);
                if !enough {
                    text.push_str(&super::mesh::holders(&serde_json::json!({ "sites": held.sites })));
                }
                session.terminal.answer(&text, &held)?;
                return Ok(if enough { Exit::Ok } else { Exit::Degraded });
            }
            if shown != Some(held.complete.len()) {
                shown = Some(held.complete.len());
                session.terminal.progress(&format!("{} of {} sites hold it", held.complete.len(), self.sites));
            }
            node.pause(&*clock, AGAIN);
        }
    }
}
