//! A whole image, pushed and pulled by skopeo, docker and containerd. Each round has new layers, and a client holds none
//! of them when it pulls.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use protocol::Digest;
use serde_json::json;
use tests::clients::Client;
use tests::containerd::Containerd;
use tests::dockerd::{Dockerd, PROGRAMS};
use tests::tools;

use crate::contest::Field;
use crate::data::{Image, Source};
use crate::load::{Sample, Totals, weigh};
use crate::plan::{Plan, Row};
use crate::process;
use crate::report::{Bar, Report, Unit};
use crate::server::Contestant::{Portolan, Registry, SyncingZot, Zot};
use crate::server::{Ground, PASSWORD, Server};

/// Layers of the image.
const LAYERS: usize = 12;
/// The name of the image in its archive.
const LOADED: &str = "bench.test/loaded:1";

/// The commands of a client, which run in its home. Words in capitals are placeholders.
struct Script {
    name: &'static str,
    /// The divisor of the plan's layer size, which keeps a slow client's turns short.
    divisor: usize,
    /// Writes the file or directory `image`, from a seed and the length of a layer.
    write: fn(&Path, u64, usize) -> io::Result<()>,
    /// Once in each round, before its pushes.
    load: &'static [&'static str],
    /// Once in each round, after its pushes.
    unload: &'static [&'static str],
    before_push: &'static [&'static str],
    push: &'static str,
    pull: &'static str,
    after_pull: &'static [&'static str],
}

const SKOPEO: Script = Script {
    name: "skopeo",
    divisor: 1,
    write: write_image,
    load: &[],
    unload: &[],
    before_push: &[],
    push: "--dest-tls-verify=false --dest-creds admin:PASSWORD dir:image docker://NAME",
    pull: "--src-tls-verify=false --src-creds admin:PASSWORD docker://NAME dir:pulled",
    after_pull: &[],
};

const DOCKER: Script = Script {
    name: "docker",
    divisor: 4,
    write: write_archive,
    load: &["load --input image"],
    unload: &["image prune --all --force"],
    before_push: &["login --username admin --password PASSWORD HOST", "tag LOADED NAME"],
    push: "push --quiet NAME",
    pull: "pull --quiet NAME",
    after_pull: &["rmi NAME"],
};

/// `--debug` turns off the progress display, which would delay the end to its next tick of 100 ms.
const CONTAINERD: Script = Script {
    name: "containerd",
    divisor: 1,
    write: write_archive,
    load: &["images import --local --no-unpack image"],
    unload: &["images rm --sync LOADED"],
    before_push: &[],
    push: "--debug images push --local --plain-http --user admin:PASSWORD NAME LOADED",
    pull: "--debug content fetch --plain-http --user admin:PASSWORD NAME",
    after_pull: &["images rm --sync NAME"],
};

/// The peak disk usage of either row: all images at four registries.
pub(crate) const fn disk(plan: &Plan) -> usize {
    4 * plan.rounds * LAYERS * plan.layer
}

/// The row `image`.
pub(crate) fn skopeo(ground: &Ground, plan: &Plan, report: &mut Report) -> io::Result<()> {
    plan.announce(Row::Image);
    let client = Client::new("skopeo").leading(&["--insecure-policy", "copy", "--preserve-digests", "--quiet"]);
    measure(ground, plan, report, &SKOPEO, &client, &[])
}

/// The row `engines`.
pub(crate) fn engines(ground: &Ground, plan: &Plan, report: &mut Report) -> io::Result<()> {
    plan.announce(Row::Engines);
    if !rustix::process::geteuid().is_root() || PROGRAMS.iter().any(|program| tools::locate(program).is_none()) {
        return Err(io::Error::other("this row needs root, docker and containerd"));
    }
    if plan.wants_case(DOCKER.name) {
        let config = ground.dir.join("daemon.json");
        fs::write(&config, "{}")?;
        let daemon = Dockerd::configured(&config, None);
        measure(ground, plan, report, &DOCKER, &daemon.client(), &[daemon.id()])?;
    }
    if plan.wants_case(CONTAINERD.name) {
        let plain = tests::node::Registry { host: String::new(), root: None, cert_dir: None, space: None };
        let daemon = Containerd::start();
        measure(ground, plan, report, &CONTAINERD, &daemon.client(&plain), &[daemon.id()])?;
    }
    Ok(())
}

fn measure(
    ground: &Ground,
    plan: &Plan,
    report: &mut Report,
    script: &Script,
    client: &Client,
    daemon: &[u32],
) -> io::Result<()> {
    let layer = plan.layer / script.divisor;
    plan.warm(ground)?;
    let field = Field::start(ground, script.name, plan.contestants(&[Portolan, Registry, Zot, SyncingZot]));
    let timed = |line: &str, server: &Server, round: usize| -> io::Result<Sample> {
        server.settle()?;
        weigh(server, || {
            let before = process::cpu(daemon);
            run(client, &[line], server, round)?;
            let daemon_cpu = process::cpu(daemon).saturating_sub(before);
            Ok(Totals { bytes: (LAYERS * layer) as u64, requests: 1, daemon_cpu, ..Totals::default() })
        })
    };
    let mut loaded = None;
    let push = |round: usize, server: &Server| -> io::Result<Sample> {
        if loaded != Some(round) {
            if loaded.replace(round).is_some() {
                run(client, script.unload, server, round)?;
            }
            (script.write)(&client.file("image"), 1000 + round as u64, layer)?;
            run(client, script.load, server, round)?;
        }
        run(client, script.before_push, server, round)?;
        timed(script.push, server, round)
    };
    let pushes = field.rounds(plan.rounds, |_| true, push);
    let pull = |round: usize, server: &Server| -> io::Result<Sample> {
        if loaded.take().is_some() {
            run(client, script.unload, server, round)?;
        }
        let pulled = client.file("pulled");
        fs::create_dir_all(&pulled)?;
        let sample = timed(script.pull, server, round)?;
        fs::remove_dir_all(pulled)?;
        run(client, script.after_pull, server, round).map(|()| sample)
    };
    let pulls = field.rounds(plan.rounds, |who| who != SyncingZot, pull);
    for (way, series) in [("push", pushes), ("pull", pulls)] {
        let what = format!("{way} {LAYERS} layers of {} by {}", Plan::size(layer), script.name);
        // Pushes have their bar in the row `push-image`, where the client takes little of the time.
        report.comparison(&what, Unit::Bytes, (way == "pull").then_some(Bar::AtLeast(0.98)), &series);
    }
    field.remove()
}

/// Runs lines of a script for the image of one round.
fn run(client: &Client, lines: &[&str], server: &Server, round: usize) -> io::Result<()> {
    for line in lines {
        let line = line.replace("NAME", &format!("HOST/bench/image:round-{round}"));
        let line =
            line.replace("HOST", &server.addr.to_string()).replace("LOADED", LOADED).replace("PASSWORD", PASSWORD);
        let finished = client.run(&line.split(' ').collect::<Vec<_>>());
        if !finished.succeeded() {
            return Err(io::Error::other(finished.everything().lines().last().unwrap_or("no output").to_owned()));
        }
    }
    Ok(())
}

/// Writes an image in skopeo's `dir:` layout. The layers begin as gzip does, so that skopeo passes them on as they are.
fn write_image(dir: &Path, seed: u64, layer: usize) -> io::Result<()> {
    if dir.exists() {
        fs::remove_dir_all(dir)?;
    }
    fs::create_dir_all(dir)?;
    let image = Image::over(Source::starting_with(&[0x1f, 0x8b, 8, 0], seed, layer).blobs(LAYERS));
    for blob in &image.blobs {
        fs::write(dir.join(blob.digest.hex()), blob.parts().concat())?;
    }
    fs::write(dir.join("version"), "Directory Transport Version: 1.1\n")?;
    fs::write(dir.join("manifest.json"), image.manifest)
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
