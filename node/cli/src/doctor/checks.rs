//! The checks, in display order. Each is a pure function of the facts.

use std::time::Duration;

pub use api_types::diagnostics::NodeCheckState as State;
use api_types::overview::ExpiryKind;
use api_types::overview::ProblemSeverity;
use api_types::overview::rules::{self, Finding};
use api_types::sites::MeshOverview;
use base::config::{Sync, is_loopback};
use protocol::Timestamp;
use protocol::url::UrlParts;
use serde::Serialize;

use super::super::certificate;
use super::super::format::{ago, bytes, count, moment, period};
use super::super::status::degraded;
use super::facts::{Directory, Facts};
use super::mounts::Suits;
use super::port::Port;

/// The earliest plausible time for this version: 2026-01-01.
const EARLIEST: Timestamp = Timestamp(1_767_225_600_000);
/// The files that a node has open besides one per connection.
const OTHER_FILES: u64 = 1024;

/// The result of one check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Check {
    /// The check's name.
    pub name: &'static str,
    /// Its outcome.
    pub state: State,
    /// The finding.
    pub cause: String,
    /// The consequence.
    pub effect: Option<String>,
    /// The suggested command or fix.
    pub fix: Option<String>,
}

impl Check {
    /// Creates a passed check.
    #[must_use]
    pub fn ok(name: &'static str, cause: impl Into<String>) -> Self {
        Self { name, state: State::Ok, cause: cause.into(), effect: None, fix: None }
    }

    /// Creates a warning.
    #[must_use]
    pub fn warn(name: &'static str, cause: impl Into<String>, effect: &str, fix: impl Into<String>) -> Self {
        let (effect, fix) = (Some(effect.into()), Some(fix.into()));
        Self { name, state: State::Warn, cause: cause.into(), effect, fix }
    }

    /// Creates a failure.
    #[must_use]
    pub fn fail(name: &'static str, cause: impl Into<String>, effect: &str, fix: impl Into<String>) -> Self {
        Self { state: State::Fail, ..Self::warn(name, cause, effect, fix) }
    }

    /// The outcome of a rule that the node applies too.
    #[must_use]
    pub fn evaluated(name: &'static str, cause: impl Into<String>, finding: Option<Finding>) -> Self {
        let Some(Finding { severity, effect, fix }) = finding else { return Self::ok(name, cause) };
        match severity {
            ProblemSeverity::Error => Self::fail(name, cause, effect, fix),
            ProblemSeverity::Warning | ProblemSeverity::Notice => Self::warn(name, cause, effect, fix),
        }
    }
}

/// Runs all checks.
#[must_use]
pub fn all(facts: &Facts) -> Vec<Check> {
    let checks: [fn(&Facts) -> Check; 22] = [
        config,
        directory,
        owner,
        mode,
        file_system,
        barriers,
        probe,
        sync,
        space,
        ballast,
        node,
        ready,
        health,
        snapshot,
        clock,
        open_files,
        listener,
        proxy,
        other_sites,
        authorities,
        root_key,
        grant,
    ];
    let https = facts.mesh.as_ref().and_then(|mesh| Some(certificate::check(mesh.https.as_ref()?, facts.now)));
    // These two have checks that work without the list too.
    let expiries =
        facts.expiries.iter().filter(|it| !matches!(it.kind, ExpiryKind::Admission | ExpiryKind::HttpsCertificate));
    let limits = facts.mesh.iter().flat_map(|mesh| &mesh.sites).filter_map(super::record_limits::check);
    let limits = expiries.map(|it| super::expiries::check(it, facts.now)).chain(limits);
    let limits = limits.chain(facts.node.iter().flat_map(|status| crate::scan::checks(status, facts.now)));
    let limits = limits.chain(facts.node.iter().flat_map(|status| super::copies::checks(status, facts.now)));
    let in_mesh = shared(facts).is_some();
    let limits = limits.chain(facts.node.iter().flat_map(|status| super::storage::checks(status, in_mesh, facts.now)));
    let outbound = facts.node.iter().filter_map(|status| status.outbound_proxy.as_ref());
    let limits = limits.chain(outbound.map(super::outbound_proxy::check));
    let limits = limits.chain(facts.falling_back.iter().map(super::fallback::check));
    let limits = limits.chain(facts.failing_sources.iter().map(super::sources::check));
    let limits = limits.chain(shared(facts).map(super::links::check));
    let reachability = facts.reachability.iter();
    let limits = limits.chain(reachability.flat_map(|test| super::reachability::checks(test, in_mesh)));
    if let Some(url) = &facts.login {
        // The disk and the ports of this machine say nothing about that node.
        let remote: [fn(&Facts) -> Check; 8] = [config, ballast, node, ready, health, other_sites, authorities, grant];
        let cause = format!("{url} is checked; for a machine's disk and ports, run portolan doctor --data DIR on it");
        let checks = remote.iter().map(|check| check(facts));
        return std::iter::once(Check::ok("log-in", cause)).chain(checks).chain(https).chain(limits).collect();
    }
    checks.iter().map(|check| check(facts)).chain([passwords(facts)]).chain(https).chain(limits).collect()
}

fn config(facts: &Facts) -> Check {
    match facts.config_errors.as_slice() {
        [] => Check::ok("config", "valid"),
        [one] => Check::fail(
            "config",
            one,
            "the node can't start, or fails when it needs that setting",
            "portolan config validate",
        ),
        [one, more @ ..] => {
            let cause = format!("{one}, and {} more", more.len());
            Check::fail(
                "config",
                cause,
                "the node can't start, or fails when it needs that setting",
                "portolan config validate",
            )
        }
    }
}

fn data(facts: &Facts) -> String {
    facts.config.storage.data.display().to_string()
}

fn directory(facts: &Facts) -> Check {
    let name = "data directory";
    match &facts.directory {
        Directory::Present { .. } => Check::ok(name, data(facts)),
        Directory::Missing => {
            let effect = "a node creates it at its first start; a running node must be using another directory";
            Check::warn(
                name,
                format!("{} does not exist", data(facts)),
                effect,
                "--data DIR with the directory of the node",
            )
        }
        Directory::NotDirectory => {
            let cause = format!("{} is not a directory", data(facts));
            Check::fail(name, cause, "the node can't start", "--data DIR with another directory")
        }
        Directory::Unreadable(error) => {
            let cause = format!("{}: {error}", data(facts));
            Check::fail(name, cause, "the node can't start as this user", "portolan doctor, as the node's user")
        }
    }
}

fn owner(facts: &Facts) -> Check {
    let name = "data owner";
    match facts.directory {
        // Root administers a service that runs as the owner.
        Directory::Present { owner, .. } if owner == facts.user || facts.user == 0 && facts.node.is_ok() => {
            Check::ok(name, format!("user {owner}"))
        }
        Directory::Present { owner, .. } => {
            let cause = format!("user {owner}; this command runs as user {}", facts.user);
            let fix = format!("start the node as user {owner}, as before (a service: systemctl start portolan)");
            Check::warn(name, cause, "a node started by this user could not write to the directory", fix)
        }
        Directory::Missing | Directory::NotDirectory | Directory::Unreadable(_) => unknown(name),
    }
}

fn mode(facts: &Facts) -> Check {
    let name = "data mode";
    match facts.directory {
        Directory::Present { mode, .. } if mode & 0o077 == 0 => Check::ok(name, format!("{mode:04o}")),
        Directory::Present { mode, .. } => {
            let effect = "other users of this machine can access the directory";
            Check::fail(name, format!("{mode:04o}"), effect, format!("chmod 0700 {}", data(facts)))
        }
        Directory::Missing | Directory::NotDirectory | Directory::Unreadable(_) => unknown(name),
    }
}

fn unknown(name: &'static str) -> Check {
    Check::ok(name, "no data directory to check")
}

fn file_system(facts: &Facts) -> Check {
    let name = "file system";
    let Some(mount) = &facts.mount else { return Check::ok(name, "not reported by this system") };
    let cause = format!("{} at {}", mount.kind, mount.point.display());
    let fix = "portolan serve --data DIR on ext4 or xfs of this machine's own disk";
    match mount.suits() {
        Suits::Yes => Check::ok(name, cause),
        Suits::Volatile => Check::warn(name, cause, "a restart of the machine loses everything", fix),
        Suits::Doubtful => {
            Check::warn(name, cause, "this file system may not honour syncs and locks: pushes may be lost", fix)
        }
        Suits::Unknown => Check::warn(name, cause, "Portolan is untested on this file system", fix),
    }
}

fn barriers(facts: &Facts) -> Check {
    let name = "write barriers";
    match facts.mount.as_ref().and_then(|mount| Some((mount, mount.no_barriers()?))) {
        None => Check::ok(name, "not switched off"),
        Some((mount, option)) => {
            let effect = "a power cut can damage the metadata and lose acknowledged pushes";
            let fix = format!("mount {} without {option}", mount.point.display());
            Check::fail(name, format!("{} is mounted with {option}", mount.point.display()), effect, fix)
        }
    }
}

fn probe(facts: &Facts) -> Check {
    let name = "sync and rename";
    match &facts.probe {
        None => unknown(name),
        Some(Ok(())) => Check::ok(name, "files and directories can be synced, and renames never overwrite"),
        Some(Err(fault)) => {
            let cause = format!("can't {}: {}", fault.step, fault.error);
            Check::fail(name, cause, "the node can't store data safely", "portolan serve --data DIR on another disk")
        }
    }
}

fn sync(facts: &Facts) -> Check {
    match facts.config.storage.sync {
        Sync::On => Check::ok("durability", "storage.sync is on"),
        Sync::Off => Check::warn(
            "durability",
            "storage.sync is off",
            "a power cut loses acknowledged pushes",
            "remove storage.sync from the configuration and restart",
        ),
    }
}

fn space(facts: &Facts) -> Check {
    let name = "free space";
    let Some(space) = facts.space.filter(|space| space.total > 0) else { return Check::ok(name, "not known") };
    let storage = &facts.config.storage;
    let used = rules::percent_used(space.available, space.total);
    let cause = format!("{} of {} ({used}% used)", bytes(space.available), bytes(space.total));
    let is_refusing = used > storage.refuse_uploads_at.into() || space.available < storage.keep_free.0;
    Check::evaluated(name, cause, rules::disk(used, storage.refuse_uploads_at, is_refusing))
}

fn ballast(facts: &Facts) -> Check {
    let name = "ballast";
    match &facts.node {
        Err(_) => Check::ok(name, "unknown, because no node answers"),
        Ok(status) if status.disk.ballast => Check::ok(name, "in place"),
        Ok(_) => {
            let effect = "on a full disk the next delete may not commit";
            Check::warn(
                name,
                "released",
                effect,
                "portolan gc; the node recreates its disk reserve (ballast) when there is space",
            )
        }
    }
}

fn node(facts: &Facts) -> Check {
    match &facts.node {
        Ok(status) => Check::ok("node", format!("version {} answers", status.version)),
        Err(failure) => {
            let fix = failure.next.clone().unwrap_or_else(|| "see data directory and listener".into());
            Check::fail("node", &failure.cause, "nobody can push or pull here", fix)
        }
    }
}

fn ready(facts: &Facts) -> Check {
    match &facts.ready {
        None => Check::ok("ready", "unknown, because no node answers"),
        Some(Ok(())) => Check::ok("ready", "yes"),
        Some(Err(cause)) => Check::fail("ready", cause, "load balancers send no requests here", "portolan status"),
    }
}

fn health(facts: &Facts) -> Check {
    let name = "store";
    let Ok(status) = &facts.node else { return Check::ok(name, "unknown, because no node answers") };
    if let Some(cause) = &status.read_only {
        return Check::evaluated(name, format!("read-only: {cause}"), Some(rules::read_only()));
    }
    match degraded(status).as_slice() {
        [] => Check::ok(name, "accepts writes"),
        wrong => Check::fail(name, wrong.join("; "), "the node is degraded", "portolan status"),
    }
}

fn snapshot(facts: &Facts) -> Check {
    let name = "snapshot";
    let Ok(status) = &facts.node else { return Check::ok(name, "unknown, because no node answers") };
    let every = facts.config.storage.snapshot_every.0;
    let age = status.snapshot.map_or(Duration::from_secs(status.uptime_seconds), |at| facts.now.since(at));
    let cause = status.snapshot.map_or_else(|| "none yet".into(), |at| ago(facts.now, at));
    // The snapshot of a quiet node is old until its first check after the start.
    if age > every.saturating_mul(2) && status.uptime_seconds > 300 {
        let effect = "a damaged index could only be rebuilt from an old snapshot";
        Check::warn(name, cause, effect, "portolan snapshot")
    } else {
        Check::ok(name, cause)
    }
}

fn clock(facts: &Facts) -> Check {
    if facts.now < EARLIEST {
        let effect = "certificates and tokens are treated as not yet valid; leases end at the wrong time";
        return Check::fail("clock", moment(facts.now), effect, "timedatectl set-ntp true");
    }
    let behind = facts.mesh.as_ref().map_or(0, |mesh| mesh.clock_behind);
    let off = period(Duration::from_secs(behind.unsigned_abs()));
    let cause = match behind {
        0 => moment(facts.now),
        1.. => format!("{off} behind the mesh"),
        _ => format!("{off} ahead of the mesh"),
    };
    Check::evaluated("clock", cause, rules::clock(behind))
}

fn open_files(facts: &Facts) -> Check {
    let name = "open files";
    let wanted = u64::from(facts.config.limits.connections) + OTHER_FILES;
    match facts.open_files {
        Some(limit) if limit < wanted => {
            let cause = format!("a process started from here may open {limit} files; the configuration needs {wanted}");
            let fix = format!("ulimit -n {wanted}, or LimitNOFILE={wanted} in the unit");
            Check::warn(name, cause, "new connections fail when there are many", fix)
        }
        Some(limit) => Check::ok(name, format!("{limit} allowed")),
        None => Check::ok(name, "no limit"),
    }
}

fn listener(facts: &Facts) -> Check {
    let http = &facts.config.http;
    if let Some(Port::Taken(_) | Port::Unusable(_)) = &facts.port {
        return no_port(facts);
    }
    // A running node knows better than this shell's configuration.
    let running = facts.node.as_ref().ok().and_then(|status| Some(UrlParts::of(status.listen.first()?)));
    let running = running.filter(|url| url.scheme.is_some());
    let (is_secure, listen) =
        running.map_or((http.is_secure(), &*http.listen), |it| (it.scheme == Some("https"), it.rest));
    let cause = format!("{listen} {}", if is_secure { "with TLS" } else { "without TLS" });
    if !is_secure && !is_loopback(listen) {
        if let Some(url) = http.public_url.as_ref().filter(|url| url.starts_with("https://")) {
            return Check::ok("listener", format!("{cause}, behind {url}"));
        }
        let effect = "passwords travel in clear text, unless a reverse proxy adds TLS";
        return Check::warn(
            "listener",
            cause,
            effect,
            "set http.acme.names, http.names, or http.tls.cert and http.tls.key; behind a proxy, http.public_url",
        );
    }
    Check::ok("listener", cause)
}

/// Reports that the port cannot be bound, and its holder if known.
fn no_port(facts: &Facts) -> Check {
    let (listen, effect) = (&facts.config.http.listen, "a node can't listen on this address");
    let fail = |cause: String, fix: &str| Check::fail("listener", cause, effect, fix);
    match &facts.port {
        Some(Port::Taken(Some((name, process)))) if name == "portolan" => {
            let cause = format!("{listen} is taken by another node (process {process})");
            Check::fail("listener", cause, "this machine already runs a node", "--data DIR with its directory")
        }
        Some(Port::Taken(Some((name, process)))) => {
            let fix = "stop that program, or give the node another port: portolan serve --listen 127.0.0.1:5001, or http.listen";
            fail(format!("{listen} is taken by {name} (process {process})"), fix)
        }
        Some(Port::Taken(None)) => fail(
            format!("{listen} is taken by a program of another user"),
            "sudo portolan doctor, which names it; it may be the node of this machine",
        ),
        Some(Port::Unusable(error)) => {
            fail(format!("{listen}: {error}"), "set http.listen to an address this user may listen on")
        }
        Some(Port::Free) | None => Check::ok("listener", listen),
    }
}

fn proxy(facts: &Facts) -> Check {
    let name = "proxy";
    let Ok(status) = &facts.node else { return Check::ok(name, "unknown, because no node answers") };
    match status.silent_proxy {
        None => Check::ok(name, "no proxy was seen that omits X-Forwarded-Proto"),
        Some(proxy) => {
            let cause = format!("the proxy at {proxy} does not report whether clients use HTTPS");
            let effect = "if they do, docker login fails, and some clients send passwords in clear text";
            Check::warn(name, cause, effect, "configure the proxy to send X-Forwarded-Proto, or set http.public_url")
        }
    }
}

/// The mesh, when the node is in one with others.
fn shared(facts: &Facts) -> Option<&MeshOverview> {
    facts.mesh.as_ref().filter(|mesh| mesh.has_other_sites())
}

fn other_sites(facts: &Facts) -> Check {
    let name = "other sites";
    let Some(mesh) = shared(facts) else { return Check::ok(name, "this is the only site") };
    if facts.node.iter().flat_map(|status| &status.cluster).any(|cluster| cluster.leader.is_none()) {
        let effect = "only the leader exchanges records with other sites";
        return Check::warn(name, "unknown, because no leader answers", effect, "see cluster and database");
    }
    if mesh.notes.is_empty() {
        return Check::ok(name, "no site is offline");
    }
    let effect = "pushes are not exchanged with those sites, and layers that only they store can't be pulled";
    Check::warn(name, mesh.notes.join("; "), effect, "portolan mesh sites, then portolan mesh ping SITE")
}

fn authorities(facts: &Facts) -> Check {
    let name = "authorities";
    let Some(mesh) = shared(facts) else { return Check::ok(name, "this is the only site") };
    let active = mesh.active_authorities();
    let cause = match active {
        0 => "no active authority".into(),
        1 => "only one authority".into(),
        count => format!("{count} authorities"),
    };
    Check::evaluated(name, cause, rules::authorities(active))
}

fn root_key(facts: &Facts) -> Check {
    let name = "root key";
    let Some(mesh) = shared(facts) else { return Check::ok(name, "this is the only site") };
    Check::evaluated(
        name,
        if mesh.root_is_here { "on this machine" } else { "not on this machine" },
        rules::root_key(mesh),
    )
}

fn grant(facts: &Facts) -> Check {
    let name = "grant";
    let Some(mesh) = shared(facts) else { return Check::ok(name, "this is the only site") };
    if let Some(own) = facts.expiries.iter().find(|it| it.kind == ExpiryKind::Admission) {
        return super::expiries::check(own, facts.now);
    }
    let ends = Timestamp(mesh.grant_ends);
    let finding = rules::grant(ends, facts.now);
    let cause = match finding {
        None => format!("until {}", moment(ends)),
        Some(_) if ends < facts.now => "expired".into(),
        Some(_) => format!("{} left", count(rules::days_left(ends, facts.now), "day", "days")),
    };
    Check::evaluated(name, cause, finding)
}

fn passwords(facts: &Facts) -> Check {
    let Some(first) = facts.password_files.first() else { return Check::ok("passwords", "no password files found") };
    let paths: Vec<_> = facts.password_files.iter().map(|path| path.display().to_string()).collect();
    let effect = "anyone who reads the file can log in as administrator";
    Check::warn("passwords", paths.join(", "), effect, format!("note the password, then rm {}", first.display()))
}

#[cfg(test)]
#[path = "checks_tests.rs"]
mod tests;
