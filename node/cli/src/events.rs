//! `portolan events`: project events, from the start or from a cursor.

use std::time::Duration;

use api_types::webhooks::{RegistryEvent, RegistryEventPage, RegistryEventType};
use clap::Args;
use serde_json::Value;

use crate::Session;
use crate::exit::Exit;
use crate::failure::{Code, Failure};
use crate::plain::line;
use crate::terminal::Format;
use crate::transport::{API, project, segment};

/// The pause between polls while following, and after the node could not be reached.
const PAUSES: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(2));

/// The selection of events.
#[derive(Debug, Args)]
pub(crate) struct Events {
    /// Keep printing new events, also after a restart of the node.
    #[arg(long, short)]
    follow: bool,
    /// Begin after this cursor, at `start` or `now`. Default: start, and now with --follow.
    #[arg(long, value_name = "CURSOR")]
    since: Option<String>,
    /// Only events of this project.
    #[arg(long, value_name = "PROJECT")]
    project: Option<String>,
    /// Only events of this type: push, pull, delete, delete-tag, scan-completed, scan-failed, scan-stopped, quota-exceeded,
    /// quota-warning, replication, retention. Repeatable.
    #[arg(long = "type", value_name = "TYPE")]
    types: Vec<String>,
}

impl Events {
    pub(crate) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let types = RegistryEventType::read_all(self.types.iter().map(String::as_str));
        let types = types.map_err(|why| Failure::new(Code::Usage, why))?;
        let node = session.connection()?;
        let mut filters: String = types.iter().map(|one| format!("&type={}", one.name())).collect();
        if let Some(name) = &self.project {
            // A misspelt name must not look like a quiet project.
            node.get::<Value>(&project(name))?;
            filters.push_str(&format!("&project={}", segment(name)));
        }
        let mut since = self.since.clone().unwrap_or_else(|| if self.follow { "now" } else { "start" }.into());
        // `None` until the node has answered once.
        let mut is_reached = None;
        loop {
            let page = match node
                .get::<RegistryEventPage>(&format!("{API}/mesh/event-log?since={}{filters}", segment(&since)))
            {
                Err(failure) if self.follow && is_reached.is_some() && is_passing(&failure) => {
                    if is_reached.replace(false) == Some(true) {
                        session.terminal.warn(&format!("{}; trying again", failure.cause));
                    }
                    node.pause(&*session.host.clock, PAUSES.1);
                    continue;
                }
                page => page?,
            };
            if is_reached.replace(true).is_none() && self.follow {
                session.terminal.progress("following events; stop with Ctrl-C");
            }
            if page.purged {
                session
                    .terminal
                    .warn("a part of the audit log was purged, so pulls and other events of this site may be missing");
            }
            let as_json = matches!(session.global.output, Format::Json);
            let text: String = page.events.iter().map(|event| shown(event, as_json)).collect();
            if !session.terminal.stream(&text)? {
                return Ok(Exit::Ok);
            }
            since = page.cursor;
            if !page.more && !self.follow {
                session.terminal.progress(&format!("to continue: portolan events --since {since}"));
                return Ok(Exit::Ok);
            } else if !page.more {
                node.pause(&*session.host.clock, PAUSES.0);
            }
        }
    }
}

fn is_passing(failure: &Failure) -> bool {
    !matches!(failure.code, Code::Denied | Code::Usage | Code::NotFound | Code::Tls)
}

/// One line for an event.
fn shown(event: &RegistryEvent, as_json: bool) -> String {
    if as_json {
        return format!("{}\n", serde_json::json!(event));
    }
    let site = if event.site.is_empty() { String::new() } else { format!(" at {}", event.site) };
    let message = event.details.get("message").and_then(Value::as_str).map(|text| format!(": {text}"));
    let (time, kind, resource) = (event.time, event.kind.names().1, event.resource());
    let count = event.details.get("count").and_then(Value::as_u64).filter(|count| *count > 1);
    let times = count.map(|count| format!(", {count} times")).unwrap_or_default();
    let text =
        format!("{time}  {kind:14}  {resource}  by {}{site}{times}{}", event.operator, message.unwrap_or_default());
    format!("{}\n", line(&text))
}
