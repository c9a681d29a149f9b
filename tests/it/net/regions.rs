//! Three regions, 80 to 150 ms apart, behind a balancer that sends each request to the next one. Real clients build,
//! push, promote and pull, and one region is destroyed during their pushes.

use std::fmt::Write as _;
use std::fs;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use tests::clients::podman::Podman;
use tests::dockerd::Dockerd;
use tests::image::{LOADED_NAME, digest_of, images};
use tests::mesh::accounts::until_let_in;
use tests::mesh::prune::{in_step, run};
use tests::mesh::undelete::until;
use tests::mesh::{SOON, incompressible, invite};
use tests::net::{Host, Network, Shape};
use tests::node::{ADMIN, PASSWORD, Registry, Setup, TestNode};
use tests::process::{Daemon, Signal};
use tests::web::Web;
use tests::{push, tools};

const PORT: u16 = 5000;

fn start(host: &Host, invitation: Option<String>) -> TestNode {
    TestNode::with(Setup {
        config: format!("[http]\nplain = true\n[mesh]\nlisten = \"{}:7420\"\n", host.address()),
        environment: invitation.map(|token| ("PORTOLAN__MESH__JOIN".to_owned(), token)).into_iter().collect(),
        space: Some(host.space().clone()),
        public_port: Some(PORT),
        makes_second_copies: true,
        ..Setup::default()
    })
}

fn start_balancer(host: &Host, regions: &[Host], folder: &std::path::Path) -> Daemon {
    let mut config = format!(
        "listen registry\nmode http\nbind 127.0.0.1:{PORT}\nbalance roundrobin\ntimeout connect 2s\n\
         timeout client 5m\ntimeout server 5m\noption httpchk GET /readyz?connected\n\
         default-server check inter 1s on-marked-down shutdown-sessions\n"
    );
    for (number, region) in regions.iter().enumerate() {
        writeln!(config, "server region-{number} {}:{PORT}", region.address()).unwrap();
    }
    let file = folder.join("haproxy.cfg");
    fs::write(&file, config).unwrap();
    let arguments = ["-db", "-n", "500", "-f", file.to_str().unwrap()].map(String::from);
    let log = folder.join("haproxy.log");
    host.space().inside(|| Daemon::start("haproxy", &tools::require("haproxy"), &arguments, &[], &log, Signal::Kill))
}

/// Pushes an image whose layer is made from its tag. Returns whether the push was acknowledged.
fn try_push(client: &Web, tag: &str) -> bool {
    let send = |method, path: String, body: &[u8]| {
        let answer =
            client.try_send(method, &format!("/v2/prod/load/{path}"), &[("Content-Type", push::MANIFEST)], body);
        answer.is_some_and(|answer| answer.status == 201)
    };
    let layer = incompressible(tag, 300_000);
    [b"{}".as_slice(), &layer]
        .iter()
        .all(|blob| send("POST", format!("blobs/uploads/?digest={}", digest_of(blob)), blob))
        && send("PUT", format!("manifests/{tag}"), push::image_manifest(b"{}", &[&layer]).to_string().as_bytes())
}

#[test]
fn real_clients_outlive_the_loss_of_a_region() {
    tools::need(&["haproxy", "docker", "dockerd", "docker-buildx", "podman"]);
    let network = Network::new(112);
    let hosts = [20, 20, 55].map(|delay| network.host(Shape::delayed(delay)));
    let mut eu = start(&hosts[0], None);
    run(&eu, "mesh rename eu");
    run(&eu, "mesh label eu region=eu");
    for project in ["dev", "prod"] {
        run(&eu, &format!("project create {project}"));
        run(&eu, &format!("project edit {project} --set push_regions=2"));
    }
    let [us, ap] = [("us", &hosts[1]), ("ap", &hosts[2])].map(|(name, host)| {
        start(host, Some(invite(&eu, name, &["--authority", "--label", &format!("region={name}")])))
    });
    for region in [&us, &ap] {
        until_let_in(region, ADMIN, PASSWORD);
        in_step(&eu, region);
    }
    let (office, folder) = (network.backbone_host(), tempfile::tempdir().unwrap());
    let mut balancer = start_balancer(&office, &hosts, folder.path());
    let space = Some(office.space().clone());
    let client = Web::new(&format!("http://127.0.0.1:{PORT}"), None).within(space.as_ref()).signed_in(ADMIN, PASSWORD);
    balancer.await_ready(SOON, || client.try_send("GET", "/v2/", &[], &[]).filter(|answer| answer.status == 200));

    let registry = Registry { host: format!("127.0.0.1:{PORT}"), root: None, cert_dir: None, space };
    let engine = Dockerd::start(&registry, None);
    let (docker, podman) = (engine.docker(&registry), Podman::at(&registry));
    docker.login(ADMIN, PASSWORD).expect_success();
    podman.login(ADMIN, PASSWORD).expect_success();
    let loaded = podman.load(&images().archive, LOADED_NAME);
    let release = |version: &str| {
        let digest = docker.build(&format!("dev/api:{version}"), version);
        let promotion =
            format!("/api/v2.0/mesh/projects/prod/repositories/api/tags/{version}/copy?from=dev/api:{version}");
        assert_eq!(client.send("POST", &promotion, &[], &[]).expect(200).json()["digest"], digest);
        podman.pull(&format!("prod/api:{version}")).expect_success();
        podman.push(&loaded, &format!("prod/podman-{version}:1"));
        docker.pull(&format!("prod/podman-{version}:1")).expect_success();
        docker.tag(&format!("prod/podman-{version}:1"), &format!("prod/docker-{version}:1"));
        docker.push(&format!("prod/docker-{version}:1")).expect_success();
    };
    release("v1");

    let (acknowledged, is_over) = (Mutex::new(Vec::new()), AtomicBool::new(false));
    std::thread::scope(|threads| {
        for pusher in 0..3 {
            let (client, acknowledged, is_over) = (&client, &acknowledged, &is_over);
            threads.spawn(move || {
                let tags = (0..200).map(|number| format!("{pusher}-{number}"));
                for tag in tags.take_while(|_| !is_over.load(Ordering::Relaxed)).filter(|tag| try_push(client, tag)) {
                    acknowledged.lock().unwrap().push(tag);
                }
            });
        }
        until("some pushes", || acknowledged.lock().unwrap().len() >= 9);
        hosts[0].link().cut();
        eu.kill9();
        until("the balancer to notice", || balancer.log().contains("region-0 is DOWN"));
        is_over.store(true, Ordering::Relaxed);
    });

    release("v2");
    for name in ["dev/api:v1", "prod/api:v1", "prod/podman-v1:1", "prod/docker-v1:1"] {
        let newcomer = Podman::at(&registry);
        newcomer.login(ADMIN, PASSWORD).expect_success();
        newcomer.pull(name).expect_success();
    }
    for tag in acknowledged.into_inner().unwrap() {
        let layer = incompressible(&tag, 300_000);
        client.get(&format!("/v2/prod/load/manifests/{tag}")).expect(200);
        assert!(client.get(&format!("/v2/prod/load/blobs/{}", digest_of(&layer))).body == layer, "{tag} is lost");
    }
}
