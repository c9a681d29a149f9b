//! Today's buildx, Docker and containerd: a release on the reference fleet, and the pushes that mend an image.

use tests::containerd::Containerd;
use tests::dockerd::Dockerd;
use tests::fleet::{Fleet, HQ, SHOP, STRAY, Site};
use tests::mesh::SOON;
use tests::mesh::prune::run;
use tests::node::{ADMIN, PASSWORD, TestNode};
use tests::{replay, wait};

/// A machine at a shop, with empty engines. It logs in only for the private project.
struct Till<'a> {
    shop: &'a Site,
    dockerd: Dockerd,
    containerd: Containerd,
}

impl<'a> Till<'a> {
    fn start(shop: &'a Site) -> Self {
        Self { shop, dockerd: Dockerd::start(&shop.registry(), None), containerd: Containerd::at(&shop.registry()) }
    }

    /// Docker and the CRI pull side by side, with one attempt each, and run an image that must print `text`.
    fn run(&self, name: &str, text: &str) {
        let (registry, login) = (self.shop.registry(), name.starts_with("private/").then_some((ADMIN, PASSWORD)));
        let (docker, containerd) = (self.dockerd.docker(&registry), &self.containerd);
        std::thread::scope(|threads| {
            threads.spawn(|| {
                containerd.pull_for_pods(&registry.reference(name), login).unwrap();
                assert_eq!(containerd.run_pod(&registry.reference(name)), text);
            });
            if let Some((user, password)) = login {
                docker.pull(name).expect_failure();
                docker.login(user, password).expect_success();
            }
            docker.pull(name).expect_success();
            assert_eq!(docker.run(name), text);
        });
    }
}

#[test]
fn release_runs_at_a_shop_at_once_and_after_a_restart_offline() {
    let mut fleet = Fleet::start();
    let (hq, upstream) = (fleet.sites[HQ].registry(), fleet.upstream.registry());
    let (builder, till) = (Dockerd::start(&hq, None), Till::start(&fleet.sites[SHOP]));
    let buildx = builder.docker(&hq);
    buildx.login(ADMIN, PASSWORD).expect_success();
    let mut images = Vec::new();
    for repository in ["library/app", "private/till"] {
        let name = format!("{repository}:1");
        let digest = buildx.build(&name, repository);
        till.run(&name, repository);
        images.push((repository, digest));
    }
    let cached = "cache/tools/base";
    images.push((cached, Dockerd::start(&upstream, None).docker(&upstream).build("tools/base:1", cached)));
    till.run(&format!("{cached}:1"), cached);
    drop(till);
    wait::until("all sites to be online, without lag", SOON, || {
        let is_well =
            |site: &serde_json::Value| site["state"] == "online" && site["lag"].as_u64().is_none_or(|lag| lag == 0);
        fleet.sites[HQ].run("mesh sites").as_array()?.iter().all(is_well).then_some(())
    });
    assert_eq!(replay::pull(&fleet.sites[STRAY].node.web(), cached, "1", "amd64").as_ref(), Ok(&images[2].1));

    let shop = &mut fleet.sites[SHOP];
    wait::until("pulled images to be whole", SOON, || {
        shop.node.web().get("/metrics").text().contains("\nportolan_incomplete_images 0\n").then_some(())
    });
    shop.node.await_kept();
    shop.host.link().cut();
    shop.crash();
    let till = Till::start(shop);
    for (repository, digest) in images {
        let name = format!("{repository}:1");
        till.run(&name, repository);
        // ctr also requests the other platform's manifest, which a cache fetches only for kept and placed images.
        if repository != cached {
            till.containerd.ctr(&shop.registry()).pull(&name, Some(&super::admin())).expect_success();
        }
        assert_eq!(replay::pull(&shop.node.admin(), repository, "1", "amd64"), Ok(digest));
    }
}

#[test]
fn real_client_over_a_blocked_tag_and_a_damaged_layer() {
    let node = TestNode::tls();
    let (engine, web) = (Dockerd::start(&node.registry(), None), node.admin());
    let docker = engine.docker(&node.registry());
    docker.login(ADMIN, PASSWORD).expect_success();
    for repository in ["library/app", "private/till"] {
        let (name, pull) = (format!("{repository}:1"), || replay::pull(&web, repository, "1", "amd64"));
        docker.build(&name, &format!("broken {repository}"));
        run(&node, &format!("artifact block {name} --reason crashes"));
        pull().unwrap_err();
        let fix = Ok(docker.build(&name, repository));
        assert_eq!(pull(), fix);

        let manifest = |reference: &str| web.get(&format!("/v2/{repository}/manifests/{reference}")).json();
        let platform = manifest(manifest("1")["manifests"][0]["digest"].as_str().unwrap());
        let layer = platform["layers"][0]["digest"].as_str().unwrap();
        let file = node.data().join("blobs/sha256").join(&layer[7..9]).join(&layer[7..]);
        std::fs::write(&file, vec![0; std::fs::read(&file).unwrap().len()]).unwrap();
        node.cli(&["scrub"]);
        pull().unwrap_err();
        docker.push(&name).expect_success();
        assert_eq!(pull(), fix);
    }
    let robot = run(&node, "robot create till --project private --permission pull");
    docker.login(robot["name"].as_str().unwrap(), robot["secret"].as_str().unwrap()).expect_success();
    docker.tag("private/till:1", "private/other:1");
    let refusal = docker.push("private/other:1").expect_failure();
    assert!(refusal.contains("unauthorized to access repository"), "{refusal}");
}
