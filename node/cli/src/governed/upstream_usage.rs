//! `portolan upstream show`: an upstream's settings, with its health, limit and savings at this site.

use std::time::Duration;

use api_types::inspect::UpstreamUsage;
use serde_json::{Value, json};

use crate::Session;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::format::{bytes, period};
use crate::transport::{API, fields};

pub(super) fn show(session: &mut Session<'_>, mut upstream: Value) -> Result<Exit, Failure> {
    // An account may read one upstream without the right to list all.
    let all: Vec<UpstreamUsage> = session.connection()?.get(&format!("{API}/mesh/upstreams")).unwrap_or_default();
    let Some(usage) = all.into_iter().find(|usage| upstream["id"] == usage.id) else { return session.show(&upstream) };
    let mut shown = upstream.clone();
    for (key, text) in lines(&usage) {
        shown[key] = text.into();
    }
    upstream["usage"] = json!(usage);
    session.terminal.answer(&fields(&shown), &upstream)?;
    Ok(Exit::Ok)
}

fn lines(usage: &UpstreamUsage) -> [(&'static str, String); 3] {
    let time = |seconds| period(Duration::from_secs(seconds));
    let health = match (usage.healthy, &usage.problem) {
        (Some(true), _) => "healthy".to_owned(),
        (Some(false), Some(problem)) => format!("unhealthy: {problem}"),
        (Some(false), None) => "unhealthy".to_owned(),
        (None, _) => "unknown".to_owned(),
    };
    let age = usage.checked_seconds_ago.map(|age| format!(" (last asked {} ago)", time(age)));
    let limit = usage.rate_limit.map(|limit| {
        let window = limit.window_seconds.map(|window| format!(" in {}", time(window)));
        format!("{} of {} pulls left{}", limit.remaining, limit.limit, window.unwrap_or_default())
    });
    let savings = format!(
        "{} of {} served, with {} hits and {} misses since the node started",
        bytes(usage.saved_bytes),
        bytes(usage.served_bytes),
        usage.hits,
        usage.misses
    );
    [
        ("status", health + &age.unwrap_or_default()),
        ("pull_limit", limit.unwrap_or_else(|| "none reported".to_owned())),
        ("saved", savings),
    ]
}
