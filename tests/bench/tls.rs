//! The large blob over TLS 1.3, by HTTP/1.1 and HTTP/2. The client is `h2load`, which has to decrypt what it discards.

use std::io;
use std::process::Command;
use std::sync::Arc;

use tests::tls::Authority;
use tests::tools;

use crate::contest::{Field, ratio};
use crate::data::{Blob, Source};
use crate::load::{Sample, Tally, weigh};
use crate::plan::{Plan, Row};
use crate::pull::plural;
use crate::push::fill;
use crate::report::{Bar, Report, Unit};
use crate::server::Contestant::{NginxBuffered, Portolan};
use crate::server::{Ground, Server, Variant};

/// The size of a measurement, as a multiple of the blob's.
const TIMES: usize = 4;

/// Measures the row if the plan wants it.
pub(crate) fn run(ground: &Ground, plan: &Plan, report: &mut Report) -> io::Result<()> {
    if !plan.wants(Row::Tls) {
        return Ok(());
    }
    if ["h2load", "openssl"].iter().any(|program| tools::locate(program).is_none()) {
        report.note("tls: not available: it needs h2load and openssl".into());
        return Ok(());
    }
    plan.announce(Row::Tls);
    let variant = Variant { tls: Some(Arc::new(Authority::new())), ..Variant::default() };
    let mut field = Field::start_as(ground, "tls", plan.contestants(&[Portolan, NginxBuffered]), &variant);
    let blob = Source::new(11, plan.large).blob();
    field.prepare(|server| {
        fill(server, std::slice::from_ref(&blob))?;
        io::copy(&mut std::fs::File::open(server.blob_file(&blob.digest))?, &mut io::sink()).map(drop)
    });
    for (name, protocol) in [("TLS", "http/1.1"), ("HTTP/2", "h2")] {
        for connections in [1, 16, 64] {
            let size = Plan::size(plan.large);
            let what = format!("GET {size} blob over {name}, {connections} {}", plural(connections));
            let series =
                field.rounds(plan.rounds, |_| true, |_, server| load(server, plan, &blob, protocol, connections));
            let result = ratio(&series, Portolan, NginxBuffered, Sample::mib_per_second);
            report.bar(&what, "rate / nginx", Bar::AtLeast(0.9), " ×", result);
            report.figures(&what, Unit::Bytes, &series);
        }
    }
    field.remove()
}

fn load(server: &Server, plan: &Plan, blob: &Blob, protocol: &str, connections: usize) -> io::Result<Sample> {
    // A fixed amount, in ranges: h2load overruns a time limit by seconds while bytes keep coming.
    let requests = connections.max(TIMES);
    let each = plan.large * TIMES / requests;
    weigh(server, || {
        let mut command = Command::new("h2load");
        command.args(["--npn-list", protocol, "--tls13-ciphers", "TLS_AES_128_GCM_SHA256"]);
        command.args(["--clients", &connections.to_string(), "--requests", &requests.to_string()]);
        command.args(["--header", &format!("range: bytes=0-{}", each - 1)]);
        if let Some(bearer) = &server.bearer {
            command.args(["--header", &format!("authorization: {}", bearer.header()?)]);
        }
        let output = command.arg(format!("https://{}{}", server.addr, server.blob_target(&blob.digest))).output()?;
        let said = String::from_utf8_lossy(&output.stdout);
        let is_good = said.contains(&format!("Application protocol: {protocol}")) && said.contains(" 0 4xx, 0 5xx");
        let bytes = data_bytes(&said)
            .filter(|bytes| is_good && *bytes == (each * requests) as u64)
            .ok_or_else(|| io::Error::other(format!("h2load: {said}")))?;
        Ok(Tally { bytes, latencies: Vec::new() })
    })
}

/// The last figure of `traffic: 1.00GB (1074) total, …, 1.00GB (1073) data`.
fn data_bytes(said: &str) -> Option<u64> {
    let line = said.lines().find(|line| line.starts_with("traffic:"))?;
    line.strip_suffix(") data")?.rsplit_once('(')?.1.parse().ok()
}
