//! A source that is damaged, and a site that has not caught up, give 503 and never 404.

use std::os::unix::fs::FileExt as _;

use tests::process::{self, Daemon, Signal};

use super::*;

pub(super) fn flip_a_byte(node: &TestNode, bytes: &[u8], at: usize) {
    let file = std::fs::OpenOptions::new().write(true).open(blob_file(node, bytes)).unwrap();
    file.write_all_at(&[bytes[at] ^ 1], at as u64).unwrap();
}

#[virtual_fleet::test]
fn a_bad_piece_counts_against_one_copy_and_its_source_checks_it() {
    let hub = TestNode::with(setup(None));
    let [shop, other] = ["shop", "other"].map(|name| TestNode::with(setup(Some(invite(&hub, name, &[])))));
    let [early, late, only] =
        ["early", "late", "only"].map(|name| image(&hub, &format!("library/{name}"), "latest", &[name]));
    for name in ["library/early", "library/late"] {
        wait::until("the second copy", SOON, || pull(&other, name).ok());
    }
    other.await_kept();
    in_step(&hub, &shop);
    wait::until("the other site", SOON, || site(&shop, "other").filter(|site| site["fresh"] == true));
    for node in [&hub, &other] {
        // Whichever site is asked first for these two, one of them begins with a bad copy.
        let (image, at) = if std::ptr::eq(node, &hub) { (&early, 0) } else { (&late, LAYER - 1) };
        flip_a_byte(node, &image.layers[0], at);
    }
    flip_a_byte(&hub, &only.layers[0], 0);
    assert_eq!(pull(&shop, "library/early"), Ok(early.digest));
    assert_eq!(pull(&shop, "library/late"), Ok(late.digest));

    pull(&shop, "library/only").unwrap_err();
    wait::until("the hub's own check", SOON, || (!stores(&hub, &only.layers[0])).then_some(()));
    let path = format!("/v2/library/only/blobs/{}", digest_of(&only.layers[0]));
    for node in [&hub, &shop] {
        node.web().get(&path).expect(503);
    }
    let sound = image(&hub, "library/sound", "latest", &["sound"]);
    in_step(&hub, &shop);
    assert_eq!(pull(&shop, "library/sound"), Ok(sound.digest));

    // A pusher is told to upload the blob again, and the suspected copy is asked for once more.
    hub.admin().send("HEAD", &path, &[], &[]).expect(404);
    push::blob(&hub.admin(), "library/only", &only.layers[0]);
    assert_eq!(pull(&shop, "library/only"), Ok(only.digest));
}

#[virtual_fleet::test]
fn a_site_that_has_joined_is_not_ready_before_it_has_the_records() {
    let (mut hub, folder) = (TestNode::with(setup(None)), tempfile::tempdir().unwrap());
    let pushed = image(&hub, "library/app", "latest", &["app"]);
    let (data, listen) = (folder.path().join("data").display().to_string(), format!("127.0.0.1:{}", port::free()));
    let environment = [("PORTOLAN__MESH__LISTEN".to_owned(), format!("127.0.0.1:{}", port::free()))];
    let (program, token) = (tests::node::binary(), invite(&hub, "shop", &[]));
    process::run(&program, &["mesh", "join", &token, "--data", &data].map(String::from), &environment, None)
        .expect_success();
    hub.stop();
    let web = Web::new(&format!("http://{listen}"), None);
    let start = || {
        let arguments = ["serve", "--data", &data, "--listen", &listen].map(String::from);
        let mut node =
            Daemon::start("node", &program, &arguments, &environment, &folder.path().join("log"), Signal::Kill);
        node.await_ready(SOON, || web.try_send("GET", "/livez", &[], &[]).filter(|answer| answer.status == 200));
        node
    };
    let stop = |mut node: Daemon| {
        node.signal(Signal::Kill);
        node.await_end(SOON);
    };
    stop(start());
    let node = start();
    for path in ["/readyz", "/v2/library/app/manifests/latest", "/v2/library/app/tags/list", "/service/token"] {
        web.get(path).expect(503);
    }

    hub.restart();
    wait::until("the catch-up", SOON, || (web.get("/readyz").status == 200).then_some(()));
    assert_eq!(web.get("/v2/library/app/manifests/latest").expect(200).body, pushed.manifest);
    hub.stop();
    stop(node);
    let _node = start();
    wait::until("the start without an uplink", SOON, || (web.get("/readyz").status == 200).then_some(()));
}

#[virtual_fleet::test]
fn a_shop_learns_of_a_project_from_a_shop_that_was_invited_for_its_name() {
    let mut hub = TestNode::with(setup(None));
    let [first, mut second] =
        ["first", "second"].map(|name| TestNode::with(setup(Some(invite(&hub, name, &["--project", "till"])))));
    wait::until("a link between the shops", SOON, || site(&second, "first").filter(|site| site["path"].is_string()));
    second.stop();
    push::project(&hub.admin(), "till", true);
    let pushed = image(&hub, "till/app", "latest", &["app"]);
    wait::until("the copy at the first shop", SOON, || pull(&first, "till/app").ok());
    until_stored(&first, &pushed);
    hub.stop();
    second.restart();
    assert_eq!(wait::until("the project at the second shop", SOON, || pull(&second, "till/app").ok()), pushed.digest);
}
