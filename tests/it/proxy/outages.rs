//! An upstream outage breaks no pull of cached content.

use tests::push;

use super::{Edge, Upstream, noise};

#[test]
fn what_is_here_is_served_while_the_upstream_is_gone_also_after_a_crash() {
    let mut upstream = Upstream::start(false);
    let image = push::image(&upstream.web(), "library/app", "v1", "one");
    let mut edge = Edge::of(&upstream, &[]);
    assert_eq!(edge.pull("hub/library/app", "v1"), image.digest);
    upstream.go_away();
    for crashed in [false, true] {
        if crashed {
            edge.node.kill9();
            edge.node.restart();
        }
        assert_eq!(edge.pull("hub/library/app", "v1"), image.digest, "after a crash: {crashed}");
        let got = edge.web().get("/v2/hub/library/app/manifests/v1").expect(200);
        assert!(got.header("Warning").contains("last known version"), "{got:?}");
    }
    let absent = edge.web().get("/v2/hub/library/app/manifests/v2");
    assert!(matches!(absent.status, 502..=504), "{absent:?}");
    upstream.come_back();
    let second = push::image(&upstream.web(), "library/app", "v1", "two");
    tests::wait::until("the upstream to be asked again", std::time::Duration::from_secs(60), || {
        (edge.pull("hub/library/app", "v1") == second.digest).then_some(())
    });
}

#[test]
fn who_looks_a_tag_up_and_pulls_by_digest_leaves_the_tag_behind() {
    let mut upstream = Upstream::start(false);
    let image = push::image(&upstream.web(), "library/app", "v1", "one");
    let edge = Edge::of(&upstream, &["proxy_cache_freshness=ttl=10m"]);
    let tag = "/v2/hub/library/app/manifests/v1";
    let head = edge.web().send("HEAD", tag, &[], &[]).expect(200);
    assert_eq!(head.header("Docker-Content-Digest"), image.digest);
    edge.pull("hub/library/app", &image.digest);
    upstream.go_away();
    edge.web().send("HEAD", tag, &[], &[]).expect(200);
    assert_eq!(edge.pull("hub/library/app", "v1"), image.digest);
}

#[test]
fn a_tag_the_upstream_deleted_is_gone_unless_the_project_keeps_it() {
    let upstream = Upstream::start(false);
    let image = push::image(&upstream.web(), "library/app", "v1", "one");
    let edge = Edge::of(&upstream, &[]);
    edge.pull("hub/library/app", "v1");
    upstream.web().send("DELETE", &format!("/v2/library/app/manifests/{}", image.digest), &[], &[]).expect(202);
    edge.web().get("/v2/hub/library/app/manifests/v1").expect(404);
    edge.cli(&["project", "edit", "hub", "--set", "proxy_cache_local_on_not_found=true"]);
    tests::wait::until("what was absent to be asked for again", std::time::Duration::from_secs(60), || {
        let got = edge.web().get("/v2/hub/library/app/manifests/v1");
        (got.status == 200 && got.header("Warning").contains("no such tag")).then_some(())
    });
}

#[test]
fn a_download_that_a_crash_cut_goes_on_where_it_was() {
    let upstream = Upstream::start(false);
    let layer = noise(24 << 20, 3);
    let digest = push::blob(&upstream.web(), "library/big", &layer);
    push::blob(&upstream.web(), "library/big", b"{}");
    let manifest = push::image_manifest(b"{}", &[&layer]).to_string().into_bytes();
    push::manifest(&upstream.web(), "library/big", "v1", &manifest).expect(201);
    // 4 MiB a second, so that there is a middle.
    let mut edge = Edge::of(&upstream, &["proxy_speed_kb=33554"]);
    // The caches' state is saved periodically. Start right after a save.
    push::image(&upstream.web(), "library/small", "v1", "small");
    edge.pull("hub/library/small", "v1");
    let caches = edge.node.data().join("caches");
    tests::wait::until("the first of it to be written down", std::time::Duration::from_secs(60), || {
        caches.exists().then_some(())
    });
    edge.web().get("/v2/hub/library/big/manifests/v1").expect(200);
    let target = format!("/v2/hub/library/big/blobs/{digest}");
    let uploads = edge.node.data().join("uploads");
    std::thread::scope(|scope| {
        let (web, target) = (edge.web(), &target);
        let cut = scope.spawn(move || web.try_send("GET", target, &[], &[]));
        tests::wait::until("some of it to be here", std::time::Duration::from_secs(60), || {
            let files = std::fs::read_dir(&uploads).ok()?;
            let most = files.filter_map(|file| Some(file.ok()?.metadata().ok()?.len())).max();
            (most? > 6 << 20).then_some(())
        });
        edge.node.kill9();
        assert!(cut.join().unwrap().is_none(), "nobody has the whole of it");
    });
    edge.node.restart();
    // Docker asks again for the layer alone.
    assert!(edge.web().get(&target).expect(200).body == layer);
    assert_eq!(edge.pull("hub/library/big", "v1"), tests::image::digest_of(&manifest));
    let path = format!("/v2/library/big/blobs/{digest}");
    tests::wait::until("word of the rest, asked for by range", std::time::Duration::from_secs(60), || {
        upstream.log().contains(&format!("GET {path} HTTP/1.1\" 206 ")).then_some(())
    });
    // The whole layer was not fetched again.
    upstream.has_given(&path, 1);
}
