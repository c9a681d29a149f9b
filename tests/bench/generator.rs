//! Load by `wrk` and `h2load`, which leave the server more CPU than a thread for each connection does. A failed request,
//! or fewer bytes than the bodies have, fails the measurement.

use std::process::Command;
use std::time::Duration;
use std::{fs, io};

use crate::data::MANIFEST;
use crate::load::{Sample, Totals, weigh};
use crate::server::Server;

/// The only cipher on offer, so that all servers do the same work.
const CIPHER: &str = "TLS_AES_128_GCM_SHA256";

/// GET requests for a fixed time.
pub(crate) struct Load<'a> {
    /// Requested in turn.
    pub(crate) paths: &'a [String],
    pub(crate) connections: usize,
    /// Rounded up to whole seconds.
    pub(crate) time: Duration,
    /// The least length of a response body.
    pub(crate) body: usize,
}

impl Load<'_> {
    fn arguments(&self, duration_flag: &str) -> [String; 2] {
        [format!("-c{}", self.connections), format!("{duration_flag}{}", self.time.as_millis().div_ceil(1000))]
    }
}

/// Runs the load over HTTP/1.1, with TLS if the server has it.
pub(crate) fn wrk(server: &Server, load: &Load<'_>) -> io::Result<Sample> {
    let dir = tempfile::tempdir()?;
    let openssl = format!("openssl_conf=a\n[a]\nssl_conf=b\n[b]\nsystem_default=c\n[c]\nCiphersuites={CIPHER}\n");
    fs::write(dir.path().join("openssl.cnf"), openssl)?;
    fs::write(dir.path().join("wrk.lua"), include_str!("wrk.lua"))?;
    fs::write(dir.path().join("paths"), load.paths.join("\n"))?;
    weigh(server, || {
        let mut command = generator("wrk", server)?;
        command.current_dir(dir.path()).env("OPENSSL_CONF", "openssl.cnf").args(load.arguments("-d"));
        command.args(["-t1", "--timeout=10", "--script=wrk.lua", &origin(server), "--", "paths"]);
        run(&mut command, load.body, wrk_totals)
    })
}

/// Runs the load over HTTP/2, with one stream at a time on each connection. Each goes through all paths.
pub(crate) fn h2load(server: &Server, load: &Load<'_>) -> io::Result<Sample> {
    let paths = tempfile::NamedTempFile::new()?;
    fs::write(paths.path(), load.paths.join("\n"))?;
    weigh(server, || {
        let mut command = generator("h2load", server)?;
        command.args(["--npn-list", "h2", "--tls13-ciphers", CIPHER, "--base-uri", &origin(server)]);
        command.args(load.arguments("-D")).arg("--input-file").arg(paths.path());
        run(&mut command, load.body, |output| h2load_totals(output, "h2"))
    })
}

/// Fetches `bytes` in at least two equal ranges from the start of `path`, over TLS with the protocol `alpn`. The amount
/// is fixed because h2load overruns a time limit by seconds while bytes keep coming.
pub(crate) fn ranges(server: &Server, alpn: &str, path: &str, connections: usize, bytes: usize) -> io::Result<Sample> {
    let requests = connections.max(2);
    let each = bytes / requests;
    weigh(server, || {
        let mut command = generator("h2load", server)?;
        command.args(["--npn-list", alpn, "--tls13-ciphers", CIPHER, "-H", &format!("range: bytes=0-{}", each - 1)]);
        command.args([format!("-c{connections}"), format!("-n{requests}"), origin(server) + path]);
        run(&mut command, each, |output| h2load_totals(output, alpn))
    })
}

fn origin(server: &Server) -> String {
    format!("{}://{}", if server.trust.is_some() { "https" } else { "http" }, server.addr)
}

fn generator(program: &str, server: &Server) -> io::Result<Command> {
    let missing = || io::Error::other(format!("{program} is missing: run tests/setup"));
    let mut command = Command::new(::tests::tools::locate(program).ok_or_else(missing)?);
    command.args(["-H", &format!("accept: {MANIFEST}")]);
    if let Some(bearer) = &server.bearer {
        command.args(["-H", &format!("authorization: {}", bearer.header()?)]);
    }
    Ok(command)
}

fn run(command: &mut Command, body: usize, parse: impl Fn(&str) -> Option<Totals>) -> io::Result<Totals> {
    let output = command.output()?;
    let (printed, errors) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    parse(&printed)
        .filter(|totals| totals.requests > 0 && totals.bytes >= totals.requests * body as u64)
        .ok_or_else(|| io::Error::other(format!("not all requests succeeded: {printed}{errors}")))
}

/// Reads the line that `wrk.lua` prints.
fn wrk_totals(output: &str) -> Option<Totals> {
    let [errors, requests, bytes, times @ ..]: [u64; 6] = serde_json::from_str(output.lines().last()?).ok()?;
    let [time, p50, p99] = times.map(|micros| Some(Duration::from_micros(micros)));
    (errors == 0).then_some(Totals { bytes, requests, p50, p99, time, ..Totals::default() })
}

fn h2load_totals(output: &str, alpn: &str) -> Option<Totals> {
    let before = |word: &str| output.split_once(word)?.0.rsplit([' ', '(']).next()?.parse::<u64>().ok();
    let is_good = output.contains(&format!("Application protocol: {alpn}"))
        && [" failed,", " errored,", " 3xx", " 4xx", " 5xx"].into_iter().all(|word| before(word) == Some(0));
    is_good.then_some(Totals { bytes: before(") data")?, requests: before(" succeeded")?, ..Totals::default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_load_with_a_failed_request_has_no_totals() {
        let totals = wrk_totals("Requests/sec: 5\n[0, 10, 900, 2000000, 50, 70]\n").unwrap();
        assert_eq!((totals.requests, totals.bytes, totals.time), (10, 900, Some(Duration::from_secs(2))));
        assert!(wrk_totals("[1, 10, 900, 2000000, 50, 70]").is_none() && wrk_totals("unable to connect").is_none());

        let good = "Application protocol: h2\nrequests: 4 done, 4 succeeded, 0 failed, 0 errored, 0 timeout\n\
                    status codes: 4 2xx, 0 3xx, 0 4xx, 0 5xx\ntraffic: 1KB (1074) total, 1KB (1000) data";
        assert_eq!(h2load_totals(good, "h2").map(|totals| (totals.requests, totals.bytes)), Some((4, 1000)));
        for (right, wrong) in [("h2", "http/1.1"), ("0 failed", "10 failed"), ("0 3xx", "4 3xx"), (" data", "")] {
            assert!(h2load_totals(&good.replace(right, wrong), "h2").is_none(), "{wrong}");
        }
    }
}
