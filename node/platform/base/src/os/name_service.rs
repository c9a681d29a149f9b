//! Looks up a name as this machine's other programs do.
//!
//! The static program has the resolver of musl. That believes the first "no such name" of any server, skips the search
//! domains for a name with a dot, and ignores `nsswitch.conf`. No library reads that file and its modules, but `getent` does.

use std::net::IpAddr;
use std::process::Stdio;
use std::time::Duration;

use tokio::process::Command;
use tokio::sync::Semaphore;

const TIMEOUT: Duration = Duration::from_secs(15);

/// The lookups that run at the same time. While an uplink is down, every name fails.
static RUNNING: Semaphore = Semaphore::const_new(4);

/// The addresses of a name; `None` if it has none, or the machine has no `getent`.
pub(super) async fn lookup(name: &str) -> Option<Vec<IpAddr>> {
    let mut getent = Command::new("getent");
    getent.args(["--", "ahosts", name]).stdin(Stdio::null()).kill_on_drop(true);
    let ask = async {
        let _turn = RUNNING.acquire().await.ok()?;
        getent.output().await.ok()
    };
    let output = tokio::time::timeout(TIMEOUT, ask).await.ok()??;
    let lines = str::from_utf8(&output.stdout).ok()?.lines();
    let mut found = Vec::from_iter(lines.filter_map(|line| line.split_whitespace().next()?.parse::<IpAddr>().ok()));
    // Each address has a line for each kind of socket.
    found.dedup();
    Some(found).filter(|found| !found.is_empty())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_machine_finds_itself_once_for_each_address() {
        let here = lookup("localhost").await.unwrap();
        assert!(here.len() <= 2 && here.iter().all(IpAddr::is_loopback), "{here:?}");
    }
}
