//! `portolan login` at an `OpenID` Connect provider: the user confirms a code in any browser, and the node returns a
//! key.

use std::time::Duration;

use api_types::access_keys::AccessKeyCreated;
use api_types::oidc::{DeviceLogin, DevicePoll, LoginProvider};
use http::{Method, StatusCode};
use serde_json::json;

use crate::Session;
use crate::connection::{Connection, decode};
use crate::failure::{Code, Failure};
use crate::plain::line;
use crate::transport::API;

/// The timeout for the node to contact an authority and the provider.
const ANSWER: Duration = Duration::from_secs(120);
/// The increase of the polling interval when the provider requests it (RFC 8628, 3.5).
const SLOWER: Duration = Duration::from_secs(5);
/// The number of consecutive polls that may fail to reach the provider.
const RETRIES: u32 = 3;

/// The names of a node's providers.
pub(super) fn providers(node: &Connection) -> Vec<String> {
    let all: Vec<LoginProvider> = node.get(&format!("{API}/identity/login-providers")).unwrap_or_default();
    all.into_iter().map(|provider| provider.name).collect()
}

/// Logs in at a provider, and returns the new key.
pub(super) fn run(session: &mut Session<'_>, node: &Connection, provider: &str) -> Result<AccessKeyCreated, Failure> {
    // Other commands show and take the name with its kind.
    let provider = provider.strip_prefix("oidc/").unwrap_or(provider);
    let known = providers(node);
    if !known.iter().any(|name| name.eq_ignore_ascii_case(provider)) {
        let next = if known.is_empty() {
            "--user NAME".to_owned()
        } else {
            format!("--provider with one of {}", known.join(", "))
        };
        return Err(Failure::new(Code::NotFound, format!("{} has no provider {provider:?}", node.name())).next(next));
    }
    let begun: DeviceLogin = node.send_for("/c/oidc/device", &json!({ "provider": provider }), ANSWER)?;
    // Print even with --quiet: nothing happens until the user has read this.
    session.terminal.instruct(&format!("Open {} and confirm the code {}", line(&begun.url), line(&begun.user_code)));
    let (clock, body) = (&*session.host.clock, json!({ "provider": provider, "ticket": begun.ticket }).to_string());
    let until = clock.monotonic().saturating_add(Duration::from_secs(begun.expires_in));
    let (mut pause, mut failures) = (Duration::from_secs(begun.interval.clamp(1, 60)), 0);
    while clock.monotonic() < until {
        node.pause(clock, pause);
        let answer = node.ask(Method::POST, "/c/oidc/device/poll", body.clone().into(), ANSWER)?;
        failures = if answer.status == StatusCode::SERVICE_UNAVAILABLE { failures + 1 } else { 0 };
        if (1..=RETRIES).contains(&failures) {
            continue;
        }
        if !answer.status.is_success() {
            return Err(Failure { next: None, ..node.refusal(&answer) });
        }
        let poll: DevicePoll = decode(&answer.body)?;
        if let Some(warning) = &poll.warning {
            session.terminal.warn(warning);
        }
        match poll.key {
            Some(key) => return Ok(key),
            None if poll.slow_down => pause += SLOWER,
            None => {}
        }
    }
    Err(Failure::new(Code::Late, "the code was not confirmed in time").next("the same command again"))
}
