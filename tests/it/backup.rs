//! `portolan backup` and `restore` with real nodes: under pushes and garbage collection, through a pipe, and in a mesh.

mod engines;
mod incremental;

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use tests::image::digest_of;
use tests::mesh::{SOON, invite, said, setup, tags, until_administered};
use tests::node::{Setup, TestNode, binary};
use tests::process::{self, Finished};
use tests::{push, wait};

/// Backs one data directory up and restores it into another, through a pipe.
pub(crate) fn move_by_pipe(from: &Path, to: &Path) -> Finished {
    let script = r#"set -o pipefail; "$0" backup - --data "$1" | "$0" restore - --data "$2""#;
    let paths = [binary().as_path(), from, to].map(|path| path.display().to_string());
    process::run(Path::new("bash"), &[&["-c".to_owned(), script.to_owned()][..], &paths].concat(), &[], None)
}

#[test]
fn a_back_up_taken_under_pushes_holds_all_that_was_acknowledged_before() {
    let mut node = TestNode::plain();
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("node.backup").display().to_string();
    let (pushed, stop, web) = (Mutex::new(Vec::new()), AtomicBool::new(false), node.admin());
    let large = vec![7; 3 << 20];
    push::blob(&web, "shop/app", &large);
    let (before, taken) = std::thread::scope(|threads| {
        threads.spawn(|| {
            for n in (0..900).take_while(|_| !stop.load(Ordering::SeqCst)) {
                let image = push::image(&web, "shop/app", &format!("v{n}"), &format!("kept {n}"));
                pushed.lock().unwrap().push(image);
                let gone = push::image(&web, "shop/scratch", "latest", &format!("gone {n}"));
                web.send("DELETE", &format!("/v2/shop/scratch/manifests/{}", gone.digest), &[], &[]).expect(202);
                web.send("POST", "/api/v2.0/mesh/node/gc?now=true", &[], &[]).expect(200);
            }
        });
        let before = wait::until("pushes", SOON, || Some(pushed.lock().unwrap().len()).filter(|count| *count >= 5));
        let taken = node.cli(&["backup", &file]);
        stop.store(true, Ordering::SeqCst);
        (before, taken)
    });
    assert!(taken.expect_success().stdout().contains("and later can restore it"));
    assert_eq!(std::fs::metadata(&file).unwrap().mode() & 0o777, 0o600);
    assert_eq!(said(&node, &["restore", "--check", &file])["has_node_key"], true);
    assert!(node.cli(&["backup", &file]).expect_failure().contains("--yes"));
    assert!(node.cli(&["restore", &file]).expect_failure().contains("overwrites nothing"));

    node.stop();
    node.setup_mut().data = Some(folder.path().join("elsewhere"));
    node.cli(&["restore", &file]).expect_success();
    node.restart();
    let restored = web.get("/v2/shop/app/tags/list").json()["tags"].as_array().unwrap().len();
    assert!(restored >= before, "{restored} of {before}");
    let blob = |bytes: &[u8]| web.get(&format!("/v2/shop/app/blobs/{}", digest_of(bytes))).expect(200).body;
    for (n, image) in pushed.lock().unwrap().iter().take(restored).enumerate() {
        assert_eq!(web.get(&format!("/v2/shop/app/manifests/v{n}")).expect(200).body, image.manifest);
        assert!(blob(&image.config) == image.config && blob(&image.layers[0]) == image.layers[0]);
    }
    assert!(blob(&large) == large);
    node.web().get("/v2/shop/app/manifests/v0").expect(401);
    push::image(&web, "shop/app", "after", "after");
    node.cli(&["scrub"]).expect_success();
    node.cli(&["audit", "verify"]).expect_success();
}

#[test]
fn a_restored_site_keeps_what_it_wrote_after_the_back_up_and_what_it_writes_now() {
    let mut first = TestNode::with(setup(None));
    let mut second = TestNode::with(setup(Some(invite(&first, "shop", &["--authority"]))));
    until_administered(&second);
    wait::until("the project", SOON, || tests::mesh::has_project(&second, "library").then_some(()));
    push::image(&second.admin(), "library/app", "1-before", "before");
    let folder = tempfile::tempdir().unwrap();
    second.kill9();
    move_by_pipe(&second.data(), folder.path()).expect_success();
    second.restart();
    push::image(&second.admin(), "library/app", "2-between", "between");
    wait::until("both tags", SOON, || (tags(&first, "library/app").len() == 2).then_some(()));

    // The restored site writes before it can receive its own records from after the backup.
    first.stop();
    second.stop();
    *second.setup_mut() = Setup { data: Some(folder.path().to_owned()), ..second.setup_mut().clone() };
    second.restart();
    push::image(&second.admin(), "library/app", "3-after", "after");
    first.restart();
    for node in [&first, &second] {
        let has_all = || tags(node, "library/app") == ["1-before", "2-between", "3-after"];
        wait::until("all three tags", SOON, || has_all().then_some(()));
    }
}

/// The image's configuration lacks the TLS that its address needs, because the operator adds that for `serve` alone.
#[test]
fn the_printed_restores_work_with_the_configuration_of_the_image() {
    let read =
        |path: &str| std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)).unwrap();
    let between = |text: &str, start: &str, end: &str| {
        text.split_once(start).and_then(|(_, rest)| rest.split_once(end)).unwrap().0.to_owned()
    };
    let (node, folder) = (TestNode::plain(), tempfile::tempdir().unwrap());
    let image = push::image(&node.admin(), "library/app", "1", "app");
    let path = |name: &str| folder.path().join(name).display().to_string();
    node.cli(&["backup", &path("node.backup")]).expect_success();
    let config = between(&read("deploy/build"), r#""etc/portolan/node.toml": Entry(b'"#, "')");
    std::fs::write(path("node.toml"), config.replace("\\n", "\n")).unwrap();

    let in_docker = between(&read("deploy/README.md"), "NEW-VOLUME:/var/lib/portolan portolan ", " <node.backup");
    let in_pod = between(&read("docs/how-to/kubernetes.md"), "      args: [", "]").replace([',', '"'], "");
    for (volume, arguments, data) in [("docker", in_docker, "docker"), ("pod", in_pod, "pod/data")] {
        std::fs::create_dir(path(volume)).unwrap();
        let environment = [("PORTOLAN_CONFIG", path("node.toml")), ("PORTOLAN__STORAGE__DATA", path(volume))];
        let environment = environment.map(|(name, value)| (name.to_owned(), value));
        let in_image = |arguments: &str| {
            let script = format!("\"$0\" {} <node.backup", arguments.replace("/var/lib/portolan", &path(volume)));
            let arguments = ["-c".to_owned(), script, binary().display().to_string()];
            process::run(Path::new("bash"), &arguments, &environment, Some(folder.path()))
        };
        assert!(in_image("serve").expect_failure().contains("needs TLS"));
        in_image(&arguments).expect_success();
        let mut restored = TestNode::with(Setup { data: Some(path(data).into()), ..Setup::default() });
        assert_eq!(restored.admin().get("/v2/library/app/manifests/1").expect(200).body, image.manifest);
        restored.stop();
        for command in ["backup - >/dev/null", "rebuild-index --yes"] {
            in_image(&format!("--data {} {command}", path(data))).expect_success();
        }
    }
}
