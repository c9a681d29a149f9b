//! An image pushed and pulled by docker and by containerd. Each round has new layers, and an engine holds none of them when it
//! pulls. docker compresses and unpacks; containerd only moves the layers.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use protocol::Digest;
use serde_json::json;
use tests::clients::Client;
use tests::containerd::Containerd;
use tests::dockerd::{Dockerd, PROGRAMS};
use tests::tools;

use crate::contest::{Field, beside};
use crate::data::Source;
use crate::load::{Sample, Tally, now, weigh};
use crate::plan::{Plan, Row};
use crate::push::LAYERS;
use crate::report::{Report, Unit};
use crate::server::Contestant::{Portolan, Registry, ZotUnsynced};
use crate::server::{Ground, PASSWORD, Server};

/// The name of the image in its archive.
const LOADED: &str = "bench.test/loaded:1";

/// A round of one engine at one server: the push and the pull.
type Round<'a> = &'a dyn Fn(&Server, &str) -> io::Result<(Sample, Sample)>;

/// Measures the row if the plan wants it.
pub(crate) fn run(ground: &Ground, plan: &Plan, report: &mut Report) -> io::Result<()> {
    if !plan.wants(Row::Engines) {
        return Ok(());
    }
    if !rustix::process::geteuid().is_root() || PROGRAMS.iter().any(|program| tools::locate(program).is_none()) {
        report.note("engines: not available: it needs root, docker and containerd".into());
        return Ok(());
    }
    plan.announce(Row::Engines);
    let field = Field::start(ground, "engines", plan.contestants(&[Portolan, Registry, ZotUnsynced]));
    let (config, archive) = (ground.dir.join("daemon.json"), ground.dir.join("image.tar"));
    fs::write(&config, "{}")?;
    let (dockerd, containerd) = (Dockerd::configured(&config, None), Containerd::start());
    let plain = tests::node::Registry { host: String::new(), root: None, cert_dir: None, space: None };
    let (docker, ctr) = (dockerd.client(), containerd.client(&plain));
    let (file, bytes) = (archive.display().to_string(), (LAYERS * plan.layer) as u64);
    let timed = |server: &Server, client: &Client, words: &[&str]| {
        server.settle()?;
        weigh(server, || {
            let (start, mut tally) = (now(), Tally::default());
            command(client, words)?;
            tally.finished(start, bytes);
            Ok(tally)
        })
    };
    let by_docker: Round<'_> = &|server, name| {
        if server.bearer.is_some() {
            command(&docker, &["login", "--username", "admin", "--password", PASSWORD, &server.addr.to_string()])?;
        }
        command(&docker, &["load", "--input", &file])?;
        command(&docker, &["tag", LOADED, name])?;
        let pushed = timed(server, &docker, &["push", "--quiet", name])?;
        command(&docker, &["rmi", LOADED, name])?;
        let pulled = timed(server, &docker, &["pull", "--quiet", name])?;
        command(&docker, &["rmi", name]).map(|()| (pushed, pulled))
    };
    let by_containerd: Round<'_> = &|server, name| {
        let user = format!("admin:{PASSWORD}");
        command(&ctr, &["images", "import", "--no-unpack", &file])?;
        let pushed = timed(server, &ctr, &["images", "push", "--plain-http", "--user", &user, name, LOADED])?;
        command(&ctr, &["images", "rm", "--sync", LOADED])?;
        let pulled = timed(server, &ctr, &["content", "fetch", "--plain-http", "--user", &user, name])?;
        command(&ctr, &["images", "rm", "--sync", name]).map(|()| (pushed, pulled))
    };
    let mut seed = 2000;
    for (engine, one_round) in [("docker", by_docker), ("containerd", by_containerd)] {
        let (mut written, mut pulls) = (None, Vec::new());
        let pushes = field.rounds(
            plan.rounds,
            |_| true,
            |round, server| {
                if written.replace(round) != Some(round) {
                    seed += 1;
                    write_archive(&archive, seed, plan.layer)?;
                }
                let (pushed, pulled) = one_round(server, &format!("{}/bench/{engine}:round-{round}", server.addr))?;
                pulls.push((server.who, pulled));
                Ok(pushed)
            },
        );
        for (way, series) in [("push", &pushes), ("pull", &beside(&pushes, pulls))] {
            let what = format!("{way} an image of {LAYERS} layers of {} by {engine}", Plan::size(plan.layer));
            report.ahead_of(&what, series, &[Registry, ZotUnsynced], Sample::mib_per_second);
            report.figures(&what, Unit::Bytes, series);
        }
    }
    field.remove()
}

fn command(client: &Client, words: &[&str]) -> io::Result<()> {
    let finished = client.run(words);
    if finished.succeeded() { Ok(()) } else { Err(io::Error::other(finished.expect_failure())) }
}

/// Writes an image as `docker save` does. Each layer holds one file of random bytes.
fn write_archive(path: &Path, seed: u64, layer: usize) -> io::Result<()> {
    let mut archive = tar::Builder::new(File::create(path)?);
    let (mut names, mut digests) = (Vec::new(), Vec::new());
    for (number, content) in Source::new(seed, layer).blobs(LAYERS).iter().enumerate() {
        let mut layer = tar::Builder::new(Vec::new());
        append(&mut layer, &format!("file-{number}"), &content.parts().concat())?;
        let (name, layer) = (format!("{number}.tar"), layer.into_inner()?);
        append(&mut archive, &name, &layer)?;
        digests.push(Digest::sha256(&layer));
        names.push(name);
    }
    let rootfs = json!({ "type": "layers", "diff_ids": digests });
    let config = json!({ "architecture": "amd64", "os": "linux", "config": {}, "rootfs": rootfs });
    append(&mut archive, "config.json", config.to_string().as_bytes())?;
    let manifest = json!([{ "Config": "config.json", "RepoTags": [LOADED], "Layers": names }]);
    append(&mut archive, "manifest.json", manifest.to_string().as_bytes())?;
    archive.finish()
}

fn append(archive: &mut tar::Builder<impl io::Write>, name: &str, bytes: &[u8]) -> io::Result<()> {
    let mut header = tar::Header::new_ustar();
    header.set_size(bytes.len() as u64);
    header.set_mode(0o644);
    archive.append_data(&mut header, name, bytes)
}
