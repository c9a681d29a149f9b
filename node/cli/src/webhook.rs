//! `portolan webhook test --project PROJECT` and `log`. The other commands of webhooks come from their kind.

use std::time::Duration;

use api_types::webhooks::WebhookTestResult;
use clap::{Arg, Command};
use serde_json::json;

use crate::Session;
use crate::connection::Connection;
use crate::exit::Exit;
use crate::failure::{Code, Failure};
use crate::governed::Collection;
use crate::transport::{Column, number, raw};

const TEST: &str = "test";
const LOG: &str = "log";

/// The timeout for the node to connect to the receiver and get its response.
const ANSWER: Duration = Duration::from_secs(60);

const COLUMNS: &[Column] = &[
    ("NUMBER", "/id"),
    ("QUEUED", "/start_time"),
    ("EVENT", "/extra_attrs/event_type"),
    ("RESOURCE", "/extra_attrs/resource"),
    ("STATUS", "/status"),
    ("ATTEMPTS", "/extra_attrs/attempts"),
    ("MESSAGE", "/status_message"),
];

/// The subcommands. `name` is the argument that names the webhook.
pub(crate) fn commands(name: &Arg) -> [Command; 2] {
    [
        Command::new(TEST).about("Send a sample push event now, and show how the receiver answers").arg(name),
        Command::new(LOG).about("Show the latest deliveries, and pending ones").arg(name),
    ]
}

/// Runs one of them; `None` for another verb.
pub(crate) fn run(
    session: &mut Session<'_>,
    (node, webhooks): (&Connection, &Collection<'_>),
    verb: &str,
    name: &str,
) -> Result<Option<Exit>, Failure> {
    if ![TEST, LOG].contains(&verb) {
        return Ok(None);
    }
    let webhook = webhooks.find(name)?;
    let path = webhooks.path_of(number(&webhook, "/id")?);
    if verb == LOG {
        let message = raw(&webhook, "/delivery/message");
        if !message.is_empty() {
            session.terminal.warn(&message);
        }
        return session.show_list(COLUMNS, &node.list(&format!("{path}/executions"))?).map(Some);
    }
    let result: WebhookTestResult = node.post(&format!("{path}/test"), ANSWER)?;
    if !result.delivered {
        let cause = format!("the test event was not delivered: {}", result.message);
        return Err(Failure::new(Code::Unreachable, cause).next(webhooks.command(&format!("show {name}"))));
    }
    session.done(&format!("delivered: {}", result.message), &json!(result)).map(Some)
}
