//! The program behind `tests/fleet`: it keeps the reference fleet running, and takes that script's requests on a socket.
//!
//! All its files are in `TMPDIR`, which the script creates and removes.
#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "a tool for a terminal, which fails as the tests do")]

use std::collections::BTreeMap;
use std::net::{Shutdown, TcpStream};
use std::panic::{self, AssertUnwindSafe};
use std::{env, fs, io, thread};

use tests::clients::docker::Docker;
use tests::containerd::Containerd;
use tests::dockerd::Dockerd;
use tests::fleet::{Fleet, HQ, PORT, Site};
use tests::node::{self, ADMIN, PASSWORD};
use tests::server::{Request, Server};
use tests::tools;
use tokio::net::UnixListener;
use tokio::signal::unix::{SignalKind, signal};

/// The container engines on a site's machine.
struct Engines {
    docker: Docker,
    dockerd: Dockerd,
    containerd: Containerd,
}

impl Engines {
    fn start(site: &Site) -> Self {
        // Otherwise each `docker run` warns.
        site.host.space().set("ip_forward", "1");
        let registry = site.registry();
        let dockerd = Dockerd::start(&registry, None);
        Self { docker: dockerd.docker(&registry), dockerd, containerd: Containerd::at(&registry) }
    }

    /// The arguments with which `nsenter` runs a command on the site's machine, one on each line.
    fn nsenter_arguments(&self, site: &Site) -> String {
        let ca = site.registry().root.unwrap();
        [
            format!("--net={}", site.host.space().path()),
            format!("--mount=/proc/{}/ns/mnt", std::process::id()),
            "env".to_owned(),
            format!("PATH={}:{}", env::temp_dir().display(), tools::docker_path().1),
            format!("REGISTRY={}", site.registry().host),
            format!("PORTOLAN__STORAGE__DATA={}", site.node.data().display()),
            format!("DOCKER_HOST=unix://{}", self.dockerd.socket().display()),
            format!("DOCKER_CONFIG={}", self.docker.config().display()),
            format!("CONTAINERD_ADDRESS={}", self.containerd.socket().display()),
            format!("SSL_CERT_FILE={}", ca.display()),
            format!("CURL_CA_BUNDLE={}", ca.display()),
            "no_proxy=*\nNO_PROXY=*".to_owned(),
        ]
        .join("\n")
    }
}

/// Leads a port of this machine's loopback to a site's registry.
fn forward(site: &Site) -> Server {
    let space = site.host.space().clone();
    Server::start(move |client| {
        let node = space.inside(|| TcpStream::connect(("127.0.0.1", PORT)))?;
        let copy =
            |mut from: &TcpStream, mut to: &TcpStream| io::copy(&mut from, &mut to).and(to.shutdown(Shutdown::Write));
        thread::scope(|threads| {
            threads.spawn(|| copy(&client, &node));
            copy(&node, &client)
        })
    })
}

fn build_images(fleet: &Fleet) {
    let engine = Dockerd::start(&fleet.upstream.registry(), None);
    engine.docker(&fleet.upstream.registry()).build("tools/base:1", "base 1");
    let registry = fleet.sites[HQ].registry();
    let engine = Dockerd::start(&registry, None);
    let docker = engine.docker(&registry);
    docker.login(ADMIN, PASSWORD).expect_success();
    docker.build("library/app:1", "app 1");
    docker.build("private/till:1", "till 1");
}

fn overview(fleet: &Fleet, forwards: &[Server]) -> String {
    let mut text = format!("{:14}{:20}REGISTRY AND CONSOLE FROM HERE\n", "SITE", "$REGISTRY THERE");
    for (site, forward) in fleet.sites.iter().zip(forwards) {
        text += &format!("{:14}{:20}https://{}\n", site.name, site.registry().host, forward.address);
    }
    format!(
        "{text}\nlog-in    {ADMIN} {PASSWORD}\nCA        {}\n\
         images    library/app:1 (public), private/till:1, cache/tools/base:1\n\
         upstream  {} from any site; the project cache serves it\n",
        fleet.ca().display(),
        fleet.upstream.url()
    )
}

/// Carries out `/COMMAND/SITE`, and returns its output. `None` if there is no such command or site.
fn execute(fleet: &mut Fleet, engines: &mut BTreeMap<String, Engines>, path: &str) -> Option<String> {
    let (command, name) = path.rsplit_once('/')?;
    let site = fleet.sites.iter_mut().find(|site| site.name == name)?;
    match command {
        "/at" => {
            return Some(
                engines.entry(name.to_owned()).or_insert_with(|| Engines::start(site)).nsenter_arguments(site),
            );
        }
        "/log" => return Some(site.node.log()),
        "/cut" => site.host.link().cut(),
        "/connect" => site.host.link().heal(),
        "/kill" | "/restart" => {
            if !site.node.has_ended() {
                site.node.kill9();
            }
            if command == "/restart" {
                site.node.restart();
            }
        }
        _ => return None,
    }
    Some(String::new())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> io::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let listener = UnixListener::bind(env::temp_dir().join("control"))?;
    std::os::unix::fs::symlink(fs::canonicalize(node::binary())?, env::temp_dir().join("portolan"))?;
    println!("Starting the sites");
    let mut fleet = Fleet::start();
    println!("Building images");
    build_images(&fleet);
    let (forwards, mut engines) = (Vec::from_iter(fleet.sites.iter().map(forward)), BTreeMap::new());
    println!("\n{}\n{}\n\nThe fleet is ready.", overview(&fleet, &forwards), env::args().nth(1).unwrap_or_default());
    loop {
        let stream = tokio::select! {
            accepted = listener.accept() => accepted?.0.into_std()?,
            _ = terminate.recv() => return Ok(()),
        };
        stream.set_nonblocking(false)?;
        let Ok(request) = Request::read(&stream) else { continue };
        let (status, text) = match request.path.as_str() {
            "/down/" => return request.respond(&stream, 200, "", &[]),
            "/sites/" => (200, overview(&fleet, &forwards)),
            path => match panic::catch_unwind(AssertUnwindSafe(|| execute(&mut fleet, &mut engines, path))) {
                Ok(Some(output)) => (200, output),
                Ok(None) => (404, "No such site: `tests/fleet sites` lists them.".to_owned()),
                Err(_) => (500, "That failed: the fleet's terminal has the cause.".to_owned()),
            },
        };
        // The script may have been interrupted.
        drop(request.respond(&stream, status, "", text.as_bytes()));
    }
}
