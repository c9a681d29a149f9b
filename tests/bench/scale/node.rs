//! A node under measurement, driven through its API and commands.

use std::io;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::{Value, json};

use super::{API, MAX_BODY, authorization};
use crate::http::Connection;
use crate::load::now;
use crate::process;
use crate::server::Contestant::Portolan;
use crate::server::{Ground, Server, Variant};

/// The longest wait for work to end.
const MAX_WAIT: Duration = Duration::from_secs(3600);

/// The time that a node gets to finish its background work, or to start a job.
const MAX_BUSY: Duration = Duration::from_secs(600);

/// The longest pause between two looks at a job's progress.
const MAX_PAUSE: Duration = Duration::from_millis(100);

/// The speed of a job between its first progress and its end or stop.
pub(super) struct Pace {
    pub(super) began: Instant,
    pub(super) items: u64,
    pub(super) millis_each: f64,
}

/// The result of some work. Without a pace, its whole time counts.
pub(super) type Outcome = io::Result<Option<Pace>>;

/// Fails unless the work has covered at least this many things.
pub(super) fn expect(result: &Value, field: &str, least: usize) -> Outcome {
    let is_whole = result[field].as_u64() >= Some(least as u64);
    if is_whole { Ok(None) } else { Err(io::Error::other(format!("{field} is below {least} in {result}"))) }
}

fn has_ended(job: &Value) -> bool {
    job["state"] != "waiting" && job["state"] != "running"
}

fn path_of(job: &Value) -> String {
    format!("/mesh/jobs/{}", job["id"].as_str().unwrap_or_default())
}

pub(super) struct Node<'a> {
    pub(super) ground: &'a Ground,
    pub(super) server: Server,
    /// The length of a sample.
    pub(super) window: Duration,
    /// The process of the running command, or 0.
    command: AtomicU32,
}

impl<'a> Node<'a> {
    /// `settings` are named like their variables, without the prefix.
    pub(super) fn start(
        ground: &'a Ground,
        stage: &str,
        settings: &[(&str, &str)],
        window: Duration,
    ) -> io::Result<Self> {
        let usual = [
            // At its default pace, the scrub's time would show only that limit.
            ("SCRUB__RATE", "1GiB"),
            ("AUTH__CREDENTIAL_CACHE", "1h"),
            ("BACKUP__TO", &ground.dir.join(format!("{stage}-Portolan/backups")).display().to_string()),
            ("BACKUP__EVERY", "0s"),
            ("BACKUP__KEEP", "1"),
            ("GC__EXISTS_LEASE", "1s"),
            ("MESH__DISCOVER", "off"),
            ("MESH__MANIFESTS", "used"),
        ];
        let variables =
            usual.iter().chain(settings).map(|&(key, value)| (format!("PORTOLAN__{key}"), value.to_owned()));
        let variant = Variant { environment: variables.collect(), ..Variant::default() };
        let server = Server::start_as(ground, stage, Portolan, &variant)?;
        let node = Self { ground, server, window, command: 0.into() };
        // The first snapshot would fall into other work.
        node.command("job schedule snapshot off").map(|_| node)
    }

    pub(super) fn restart(&mut self, more_environment: &[(String, String)]) -> io::Result<()> {
        self.server.restart_with(self.ground, Signal::TERM, more_environment)?;
        // The first request hashes the password, which takes time and memory.
        self.get("/mesh/jobs").map(drop)
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}", self.server.addr)
    }

    /// The folder above the data directory.
    pub(super) fn home(&self) -> &Path {
        self.server.data.parent().unwrap_or(&self.server.data)
    }

    /// The anonymous memory of the node and its running command, in bytes.
    pub(super) fn memory(&self) -> u64 {
        process::anonymous(&self.server.pids()) + process::anonymous(&[self.command.load(Ordering::Relaxed)])
    }

    /// Sends a request as the administrator, and expects a success. `Null` stands for no body, both ways.
    pub(super) fn api(&self, method: &str, path: &str, body: &Value) -> io::Result<Value> {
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

    pub(super) fn get(&self, path: &str) -> io::Result<Value> {
        self.api("GET", path, &Value::Null)
    }

    pub(super) fn is_ready(&self) -> io::Result<bool> {
        Ok(Connection::open(self.server.addr)?.request("GET", "/readyz", &[], &[])?.status == 200)
    }

    pub(super) fn manifests(&self) -> io::Result<u64> {
        let count = self.get("/mesh/node/status")?["counts"]["manifests"].as_u64();
        count.ok_or_else(|| io::Error::other("the status has no counts"))
    }

    /// Waits until the node uses less than a twentieth of a core.
    pub(super) fn wait_until_idle(&self) -> io::Result<()> {
        let (start, pids, period) = (now(), self.server.pids(), Duration::from_millis(300));
        while start.elapsed() < MAX_BUSY {
            let before = process::cpu(&pids);
            std::thread::sleep(period);
            if process::cpu(&pids) < before + period / 20 {
                return Ok(());
            }
        }
        Err(io::Error::other("the node stays busy"))
    }

    /// Waits for a value. The pause grows with the time so far, and so adds at most 2 % to long work.
    pub(super) fn poll<T>(mut look: impl FnMut() -> io::Result<Option<T>>) -> io::Result<T> {
        let start = now();
        while start.elapsed() < MAX_WAIT {
            if let Some(found) = look()? {
                return Ok(found);
            }
            std::thread::sleep((start.elapsed() / 50).clamp(Duration::from_millis(1), MAX_PAUSE));
        }
        Err(io::Error::other("the work does not end"))
    }

    /// Runs `portolan` in [`Self::home`].
    pub(super) fn command(&self, line: &str) -> Outcome {
        let mut command = Command::new(&self.ground.portolan);
        command.env("PORTOLAN__STORAGE__DATA", &self.server.data).args(line.split(' ')).current_dir(self.home());
        self.execute(&mut command).map(|_| None)
    }

    /// Runs a program, and returns its output.
    pub(super) fn execute(&self, command: &mut Command) -> io::Result<String> {
        let child = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        self.command.store(child.id(), Ordering::Relaxed);
        let output = child.wait_with_output()?;
        self.command.store(0, Ordering::Relaxed);
        let [text, errors] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes).into_owned());
        if output.status.success() { Ok(text) } else { Err(io::Error::other(errors + &text)) }
    }

    pub(super) fn plan(&self, projects: &[&str]) -> io::Result<Value> {
        let request = json!({ "policy": { "name": "all", "scope": "g", "projects": projects } });
        let plan = self.api("POST", "/mesh/placement/plan?background=true", &request)?;
        let Some(job) = plan["job"].as_str() else { return Ok(plan) };
        self.result(&format!("/mesh/jobs/{job}"))?;
        self.api("POST", "/mesh/placement/plan", &json!({ "job": job }))
    }

    /// Runs a job to its end, and returns its result.
    pub(super) fn job(&self, kind: &str, parameters: &Value) -> io::Result<Value> {
        self.result(&self.start_job(kind, parameters)?)
    }

    /// Returns the path of the new job.
    pub(super) fn start_job(&self, kind: &str, parameters: &Value) -> io::Result<String> {
        Ok(path_of(&self.api("POST", "/mesh/jobs", &json!({ "kind": kind, "parameters": parameters }))?))
    }

    /// Waits for a job that the node or a command starts, and returns its path: the first unfinished, or the newest.
    pub(super) fn current_job(&self, kind: &str) -> io::Result<String> {
        let start = now();
        Self::poll(|| {
            let jobs: Vec<Value> = serde_json::from_value(self.get(&format!("/mesh/jobs?kind={kind}"))?)?;
            match jobs.iter().rfind(|job| !has_ended(job)).or(jobs.first()) {
                None if start.elapsed() > MAX_BUSY => Err(io::Error::other("no job starts")),
                job => Ok(job.map(path_of)),
            }
        })
    }

    fn ended(&self, path: &str) -> io::Result<Value> {
        Self::poll(|| Ok(Some(self.get(path)?).filter(has_ended)))
    }

    pub(super) fn result(&self, path: &str) -> io::Result<Value> {
        let mut job = self.ended(path)?;
        if job["state"] == "succeeded" { Ok(job["result"].take()) } else { Err(io::Error::other(job.to_string())) }
    }

    /// Follows a job for one window from its first progress, and then stops it. With a `receiver`, progress is the
    /// manifests that arrive there.
    pub(super) fn sample(&self, path: &str, receiver: Option<&Node<'_>>) -> Outcome {
        let before = receiver.map_or(Ok(0), Node::manifests)?;
        let (mut first, mut last) = (None, (now(), before));
        Self::poll(|| {
            let job = self.get(path)?;
            let done = receiver.map_or(Ok(job["progress"]["done"].as_u64().unwrap_or(0)), Node::manifests)?;
            if done > last.1 {
                last = (now(), done);
                first.get_or_insert(last);
            }
            let is_enough = first.is_some_and(|(began, items)| began.elapsed() > self.window && done > items);
            Ok((is_enough || has_ended(&job)).then_some(()))
        })?;
        self.api("POST", &format!("{path}/stop"), &Value::Null)?;
        let job = self.ended(path)?;
        let is_sound = job["state"] != "failed" && job["result"]["failed"].as_u64().unwrap_or(0) == 0;
        let Some((began, from)) = first.filter(|first| is_sound && *first != last) else {
            return Err(io::Error::other(format!("no sample of {job}")));
        };
        let items = last.1 - from;
        Ok(Some(Pace { began, items, millis_each: (last.0 - began).as_secs_f64() * 1e3 / items as f64 }))
    }
}
