//! `portolan artifact wait`: waits until enough sites store a complete image.

use std::time::Duration;

use api_types::Received;
use api_types::images::ImageHolders;
use base::config::Period;
use clap::Args;
use http::StatusCode;

use super::Session;
use super::connection::SHORT;
use super::exit::Exit;
use super::failure::{Code, Failure};
use super::format::count;
use super::plain::line;
use super::transport::artifact_sites;

/// The polling interval.
const AGAIN: Duration = Duration::from_secs(1);

/// Wait until enough sites store a complete image. Exits with 7 on timeout.
#[derive(Debug, Args)]
pub(super) struct Wait {
    /// The image: `library/app:1.2`, `library/app@sha256:…`.
    #[arg(value_name = "REPOSITORY:TAG|REPOSITORY@DIGEST")]
    image: String,
    /// Number of sites to wait for, including the site that is asked.
    #[arg(long, value_name = "N")]
    sites: usize,
    /// Longest time to wait.
    #[arg(long, value_name = "DURATION", default_value = "10m")]
    timeout: Period,
}

/// The time allowed for an image or a newly joined site to become known to the queried node, which takes seconds.
const ARRIVES: Duration = Duration::from_secs(10);

impl Wait {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let path = artifact_sites(&self.image)?;
        let (node, clock) = (session.connection()?, std::sync::Arc::clone(&session.host.clock));
        let begun = clock.monotonic();
        let until = begun + self.timeout.0;
        let mut shown = None;
        loop {
            let answer = node.ask(http::Method::GET, &path, bytes::Bytes::new(), SHORT)?;
            let held: Received<ImageHolders> = match answer.status {
                StatusCode::OK => serde_json::from_slice(&answer.body).map_err(|error| {
                    Failure::new(Code::Unexpected, format!("can't read the node's list of sites: {error}"))
                })?,
                // It may still be on its way to the node that is asked.
                StatusCode::NOT_FOUND if clock.monotonic() < begun + ARRIVES => Received::default(),
                StatusCode::TOO_MANY_REQUESTS if clock.monotonic() < until => {
                    node.pause(&*clock, AGAIN);
                    continue;
                }
                _ => return Err(node.refusal(&answer)),
            };
            let may = held.complete.len() + held.incomplete.len() + held.silent.len();
            if held.digest.is_some() && may < self.sites && clock.monotonic() >= begun + ARRIVES {
                let may = count(may as u64, "site receives", "sites receive");
                let cause = format!("only {may} the project of {}, but --sites is {}", self.image, self.sites);
                return Err(Failure::new(Code::Usage, cause).next("portolan mesh sites"));
            }
            let enough = held.complete.len() >= self.sites;
            let progress = if enough {
                count(held.complete.len() as u64, "site stores", "sites store")
            } else {
                format!("{} of {}", held.complete.len(), count(self.sites as u64, "site stores", "sites store"))
            };
            if enough || clock.monotonic() >= until {
                let mut text = format!("{progress} {}: {}\n", self.image, line(&held.complete.join(", ")));
                if !enough {
                    text.push_str(&super::mesh::holders(&held));
                }
                session.terminal.answer(&text, &held)?;
                return Ok(if enough { Exit::Ok } else { Exit::Degraded });
            }
            if shown != Some(held.complete.len()) {
                shown = Some(held.complete.len());
                session.terminal.progress(&format!("{progress} the image"));
            }
            node.pause(&*clock, AGAIN);
        }
    }
}
