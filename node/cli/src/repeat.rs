//! The loop of commands with `--follow`: rounds until a signal, with each message printed once.

use std::time::Duration;

use base::config::Period;
use tokio::signal::unix::{SignalKind, signal};

use crate::Session;
use crate::failure::{Code, Failure};
use crate::plain::line;

/// The longest pause after a failed round.
const RETRY: Duration = Duration::from_secs(2);

/// Parses the value of `--interval`.
pub(crate) fn interval(text: &str) -> Result<Duration, &'static str> {
    let allowed = Duration::from_secs(1)..=Duration::from_secs(24 * 3600);
    let period = text.parse::<Period>().ok().filter(|period| allowed.contains(&period.0));
    period.map(|period| period.0).ok_or("write a duration between 1s and 1d")
}

/// Runs rounds until SIGTERM or SIGINT. A round returns lines about the present state; its failure ends nothing.
pub(crate) fn until_stopped(
    session: &mut Session<'_>,
    interval: Duration,
    mut round: impl FnMut(&Session<'_>) -> Result<Vec<String>, Failure>,
) -> Result<(), Failure> {
    let failed = |error: std::io::Error| Failure::new(Code::Refused, format!("can't wait for signals: {error}"));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(failed)?;
    let listen = |kind| runtime.block_on(async { signal(kind) }).map_err(failed);
    let (mut terminate, mut interrupt) = (listen(SignalKind::terminate())?, listen(SignalKind::interrupt())?);
    let mut last = Ok(Vec::new());
    loop {
        let outcome = round(session);
        if outcome != last {
            match &outcome {
                Ok(lines) => lines.iter().for_each(|text| session.terminal.progress(&line(text))),
                Err(failure) => session.terminal.failure(failure),
            }
        }
        let pause = if outcome.is_ok() { interval } else { interval.min(RETRY) };
        last = outcome;
        let is_stopped = runtime.block_on(async {
            tokio::select! {
                () = session.host.clock.sleep(pause) => false,
                _ = terminate.recv() => true,
                _ = interrupt.recv() => true,
            }
        });
        if is_stopped {
            return Ok(());
        }
    }
}
