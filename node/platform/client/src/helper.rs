//! Docker credential helpers: `PROGRAM get`, with the registry on its input and JSON on its output. A helper is bounded
//! in time and output, and is killed together with its children.

use std::io::{self, Read, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use base::cost::Mutex;
use base::workers::TaskScope;
use protocol::io::Clock;
use rustix::process::{Pid, Signal, kill_process_group};

/// The timeout of a helper.
const TIME: Duration = Duration::from_secs(30);
/// The most bytes of its output.
const MAX_OUTPUT: u64 = 64 * 1024;

/// Returns a helper's output for `server`, or an error message for the user.
pub(super) async fn get(program: &Path, server: &str, clock: &dyn Clock, scope: &TaskScope) -> Result<Vec<u8>, String> {
    let leash = Leash::default();
    let (program, server, held) = (program.to_owned(), server.to_owned(), Arc::clone(&leash.0));
    let shown = program.display().to_string();
    let said = scope.run_blocking("credential helper", move || run(&program, &server, &held));
    // Cancelling the caller drops the guard, which kills the helper.
    let late = || format!("{shown} takes longer than {}", base::typed_period::rounded_period(TIME));
    let said = clock.within(TIME, said).await.ok_or_else(late)?;
    let said = said.map_err(|lost| lost.to_string())?;
    let said = said.map_err(|error| format!("{shown}: {error}"))?;
    if said.len() as u64 > MAX_OUTPUT { Err(format!("{shown} printed more than {MAX_OUTPUT} bytes")) } else { Ok(said) }
}

fn run(program: &Path, server: &str, held: &Mutex<Held>) -> io::Result<Vec<u8>> {
    let mut command = Command::new(program);
    // Its own process group, so that its children are killed with it.
    command.arg("get").stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).process_group(0);
    let mut child = command.spawn()?;
    hold(held, Held::Running(Pid::from_child(&child)));
    let said = talk(&mut child, server);
    hold(held, Held::Over);
    child.wait()?;
    said
}

fn talk(child: &mut Child, server: &str) -> io::Result<Vec<u8>> {
    if let Some(mut input) = child.stdin.take() {
        // A helper may respond without reading its input.
        let _ = writeln!(input, "{server}");
    }
    let mut said = Vec::new();
    if let Some(output) = child.stdout.take() {
        output.take(MAX_OUTPUT + 1).read_to_end(&mut said)?;
    }
    Ok(said)
}

/// The state of the process. Its id is valid until it is reaped, and it is not signalled after that.
#[derive(Clone, Copy, Debug, Default)]
enum Held {
    #[default]
    Waiting,
    Running(Pid),
    Over,
}

/// Records the state of the process, and kills it if it should no longer run.
fn hold(held: &Mutex<Held>, now: Held) {
    let mut held = held.lock();
    let end = match (*held, now) {
        // In the first case it was cancelled before it started.
        (Held::Over, Held::Running(child)) | (Held::Running(child), Held::Over) => Some(child),
        (_, _) => None,
    };
    if let Some(child) = end {
        let _ = kill_process_group(child, Signal::KILL);
    }
    *held = if matches!(*held, Held::Over) { Held::Over } else { now };
}

/// A guard that kills the helper on drop.
#[derive(Default)]
struct Leash(Arc<Mutex<Held>>);

impl Drop for Leash {
    fn drop(&mut self) {
        hold(&self.0, Held::Over);
    }
}

#[cfg(test)]
mod tests {

    use std::path::PathBuf;

    use base::os::scratch::Scratch;

    use super::*;
    use crate::test_support::{ManualClock, soon, until};

    /// Written by another process: a program that any process holds open for writing can't be started, and other tests
    /// start processes at this time.
    fn script(dir: &Scratch, text: &str) -> PathBuf {
        let path = dir.path("helper");
        let write = r#"printf '#!/bin/sh\n%s\n' "$1" > "$0" && chmod 700 "$0""#;
        assert!(Command::new("sh").args(["-c", write]).arg(&path).arg(text).status().unwrap().success());
        path
    }

    #[tokio::test]
    async fn a_helper_is_asked_for_one_registry() {
        let (dir, scope) = (Scratch::new(), TaskScope::new());
        let program = script(&dir, "read server; echo \"$1 $server\"");
        assert_eq!(
            soon(get(&program, "registry.test", &ManualClock::new(), &scope)).await.unwrap(),
            b"get registry.test\n"
        );
        let gone = soon(get(&dir.path("none"), "registry.test", &ManualClock::new(), &scope)).await;
        assert!(gone.unwrap_err().contains("none"));
    }

    #[tokio::test]
    async fn a_helper_that_says_too_much_or_nothing_is_ended() {
        let (dir, scope, clock) = (Scratch::new(), TaskScope::new(), ManualClock::new());
        let endless = script(&dir, "while :; do echo yyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyy; done");
        assert!(soon(get(&endless, "registry.test", &clock, &scope)).await.unwrap_err().contains("more than"));
        // Its child holds the output open too.
        let mark = dir.path("started");
        let stuck = script(&dir, &format!("sleep 1000 & echo $! > {0}.new; mv {0}.new {0}; wait", mark.display()));
        let asked = get(&stuck, "registry.test", &clock, &scope);
        let late = async {
            until(|| mark.exists()).await;
            clock.advance(TIME);
        };
        let (answer, ()) = soon(async { tokio::join!(asked, late) }).await;
        assert!(answer.unwrap_err().contains("longer"));
        assert_eq!(scope.stop(Duration::from_secs(20)).await, 0, "nothing waits for it any more");
    }
}
