//! Three regions, 80 to 150 ms apart, behind a balancer that sends each request to the next one. Real clients build,
//! push, promote and pull, and one region is destroyed during their pushes.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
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
use tests::process::{self, Daemon, Finished, Signal};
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

fn start_balancer(host: &Host, regions: &[Host], folder: &Path) -> Daemon {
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

/// A tar file of 8 MB that no other name has.
fn large_layer(folder: &Path, name: &str) -> PathBuf {
    fs::write(folder.join(name), incompressible(name, 8_000_000)).unwrap();
    let layer = folder.join(format!("{name}.tar"));
    process::output("tar", &["-cf", layer.to_str().unwrap(), "-C", folder.to_str().unwrap(), name]);
    layer
}

/// Whether half of a large layer has arrived at a site.
fn has_large_layer(site: &TestNode) -> bool {
    let folders = ["uploads", "blobs"].map(|name| site.data().join(name).display().to_string());
    !process::output("find", &[&folders[0], &folders[1], "-ignore_readdir_race", "-size", "+4M"]).trim().is_empty()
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
    let office = network.backbone_host();
    let folder = tempfile::tempdir().unwrap();
    let mut balancer = start_balancer(&office, &hosts, folder.path());
    let space = Some(office.space().clone());
    let client = Web::new(&format!("http://127.0.0.1:{PORT}"), None).within(space.as_ref()).signed_in(ADMIN, PASSWORD);
    balancer.await_ready(SOON, || client.try_send("GET", "/v2/", &[], &[]).filter(|answer| answer.status == 200));

    let registry = Registry { host: format!("127.0.0.1:{PORT}"), root: None, cert_dir: None, space };
    let engine = Dockerd::start(&registry, None);
    let docker = engine.docker(&registry);
    let podman = Podman::at(&registry);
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

    docker.import(&large_layer(folder.path(), "docker"), "prod/large:docker");
    podman.import(&large_layer(folder.path(), "podman"), "prod/large:podman");
    let real_pushes: [&(dyn Fn() -> Finished + Sync); 2] =
        [&|| docker.push("prod/large:docker"), &|| podman.try_push("prod/large:podman")];
    let acknowledged = &Mutex::new(Vec::new());
    let is_over = &AtomicBool::new(false);
    let client = &client;
    let were_acknowledged = std::thread::scope(|threads| {
        for pusher in 0..3 {
            threads.spawn(move || {
                let tags = (0..200).map(|number| format!("{pusher}-{number}"));
                for tag in tags.take_while(|_| !is_over.load(Ordering::Relaxed)).filter(|tag| try_push(client, tag)) {
                    acknowledged.lock().unwrap().push(tag);
                }
            });
        }
        until("some pushes", || acknowledged.lock().unwrap().len() >= 9);
        let running = real_pushes.map(|push| threads.spawn(push));
        until("a layer of a real client", || [&eu, &us, &ap].into_iter().any(has_large_layer));
        hosts[0].link().cut();
        let is_in_mid_push = running.iter().any(|push| !push.is_finished());
        eu.kill9();
        until("the balancer to notice", || balancer.log().contains("region-0 is DOWN"));
        is_over.store(true, Ordering::Relaxed);
        assert!(is_in_mid_push);
        running.map(|push| push.join().unwrap().succeeded())
    });

    // A push that the loss has broken is repeated once. One that was acknowledged must be there without that.
    for (push, was_acknowledged) in real_pushes.into_iter().zip(were_acknowledged) {
        if !was_acknowledged {
            push().expect_success();
        }
    }
    release("v2");
    for name in
        ["dev/api:v1", "prod/api:v1", "prod/podman-v1:1", "prod/docker-v1:1", "prod/large:docker", "prod/large:podman"]
    {
        let newcomer = Podman::at(&registry);
        newcomer.login(ADMIN, PASSWORD).expect_success();
        newcomer.pull(name).expect_success();
    }
    for tag in acknowledged.lock().unwrap().iter() {
        let layer = incompressible(tag, 300_000);
        client.get(&format!("/v2/prod/load/manifests/{tag}")).expect(200);
        assert!(client.get(&format!("/v2/prod/load/blobs/{}", digest_of(&layer))).body == layer, "{tag} is lost");
    }
}
