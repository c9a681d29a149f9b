//! The row `scale`: three nodes side by side, each with ten times the manifests of the one before.

mod fill;
mod jobs;
mod lists;
mod pushes;

use std::io;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use crate::http::Connection;
use crate::load::now;
use crate::plan::Plan;
use crate::process;
use crate::report::Report;
use crate::server::Contestant::Portolan;
use crate::server::{Ground, PASSWORD, Server, Variant};

/// The repository with a tenth of all manifests.
const DEEP: &str = "deep/app";

const API: &str = "/api/v2.0";

/// The longest response body, in bytes.
const MAX_BODY: u64 = 256 << 20;

/// The time that a node gets to finish its background work.
const MAX_BUSY: Duration = Duration::from_secs(180);

/// A node and its size.
struct Site {
    server: Server,
    manifests: usize,
}

/// The administrator's `Authorization` header.
fn authorization() -> String {
    format!("Basic {}", STANDARD.encode(format!("admin:{PASSWORD}")))
}

impl Site {
    /// Sends a request as the administrator, and expects a success. `Null` stands for no body, both ways.
    fn api(&self, method: &str, path: &str, body: &Value) -> io::Result<Value> {
        let (mut connection, login) = (Connection::open(self.server.addr)?, authorization());
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let headers = [("Authorization", login.as_str()), ("Content-Type", "application/json")];
        let head = connection.request(method, &format!("{API}{path}"), &headers, &[body.as_bytes()])?;
        let body = connection.body(&head, MAX_BODY)?;
        if head.status / 100 != 2 {
            let said = String::from_utf8_lossy(&body);
            return Err(io::Error::other(format!("{method} {path}: status {}: {said}", head.status)));
        }
        Ok(if body.is_empty() { Value::Null } else { serde_json::from_slice(&body)? })
    }

    /// Waits until the node uses less than a twentieth of a core.
    fn wait_until_idle(&self) -> io::Result<()> {
        let (start, pids, period) = (now(), self.server.pids(), Duration::from_millis(300));
        while start.elapsed() < MAX_BUSY {
            let before = process::cpu(&pids);
            std::thread::sleep(period);
            if process::cpu(&pids) < before + period / 20 {
                return Ok(());
            }
        }
        Err(io::Error::other(format!("the node with {} manifests stays busy", self.manifests)))
    }
}

/// Measures the row. A part that fails does not keep the others from running.
pub(crate) fn run(ground: &Ground, plan: &Plan, report: &mut Report) -> io::Result<()> {
    // At its default pace, the scrub's time would show only that limit.
    let settings = [("PORTOLAN__SCRUB__RATE", "1GiB"), ("PORTOLAN__AUTH__CREDENTIAL_CACHE", "1h")];
    let environment = settings.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    let variant = Variant { environment, ..Variant::default() };
    let mut sites = Vec::new();
    for manifests in [plan.records / 100, plan.records / 10, plan.records] {
        let (stage, start) = (format!("scale-{manifests}"), now());
        let data = ground.dir.join(format!("{stage}-Portolan/data"));
        fill::write(&data, manifests)?;
        let filled = start.elapsed();
        let site = Site { server: Server::start_as(ground, &stage, Portolan, &variant)?, manifests };
        site.server.settle()?;
        site.wait_until_idle()?;
        eprintln!("{manifests} manifests: filled after {filled:.1?}, idle after {:.1?}", start.elapsed());
        sites.push(site);
    }
    let lists = lists::measure(&sites, plan, report);
    let pushes = pushes::measure(&sites, plan, report);
    let jobs = jobs::measure(ground, &mut sites, plan, report);
    sites.into_iter().try_for_each(|site| site.server.remove())?;
    lists.and(pushes).and(jobs)
}
