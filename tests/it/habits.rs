//! Everyday use of a real node by scripts, engines and anonymous clients.

use tests::mesh::{SOON, said};
use tests::node::{Setup, TestNode};
use tests::{process, push, wait};

#[test]
fn curl_gets_heads_without_bodies_and_header_names_as_they_are_documented() {
    let node = TestNode::tls();
    push::image(&node.admin(), "library/app", "1", "app");
    let registry = node.registry();
    let head = |version, path: &str| {
        let (root, url) = (registry.root.as_ref().unwrap().to_str().unwrap(), registry.address() + path);
        process::output("curl", &["--silent", "--head", "--noproxy", "*", version, "--cacert", root, &url])
    };
    for path in ["/", "/v2/", "/readyz", "/api/v2.0/ping", "/v2/library/app/tags/list", "/v2/library/no/manifests/1"] {
        assert!(head("--http2", path).starts_with("HTTP/2"), "{path}");
    }
    assert!(head("--http1.1", "/v2/library/app/manifests/1").contains("\nDocker-Content-Digest: "));
}

#[test]
fn the_last_bytes_of_a_blob_leave_over_tls_wherever_a_batch_ends() {
    let node = TestNode::tls();
    let registry = node.registry();
    let root = registry.root.as_ref().unwrap().to_str().unwrap();
    for kib in [1, 16, 64, 144, 1500] {
        let text: String = (0..kib * 128).map(|n| format!("{n:08}")).collect();
        let digest = push::blob(&node.admin(), "library/app", text.as_bytes());
        let url = format!("{}/v2/library/app/blobs/{digest}", registry.address());
        for version in ["--http1.1", "--http2"] {
            // After 20 s a ping would flush the connection.
            let arguments = ["--silent", "--max-time", "15", "--noproxy", "*", version, "--cacert", root, &url];
            assert!(process::output("curl", &arguments) == text, "{kib} KiB, {version}");
        }
    }
}

#[test]
fn images_that_a_tag_left_behind_go_by_rule() {
    let node =
        TestNode::with(Setup { config: "[gc]\nevery = \"1s\"\nuntagged_after = \"1s\"\n".into(), ..Setup::default() });
    let versions = ["old", "previous", "new"];
    let [old, previous, new] = versions.map(|seed| push::image(&node.admin(), "library/app", "latest", seed).digest);
    // A `GET` would be a pull, which keeps the image.
    let status =
        |digest: &str| node.web().send("HEAD", &format!("/v2/library/app/manifests/{digest}"), &[], &[]).status;
    wait::until("the untagged image is gone", SOON, || (status(&old) == 404).then_some(()));
    assert_eq!([status(&previous), status(&new)], [200, 200]);
}

#[test]
fn what_anybody_can_repeat_is_counted_in_the_audit_log() {
    let mut node = TestNode::plain();
    push::image(&node.admin(), "library/app", "1", "app");
    let web = node.web();
    let token = format!("Bearer {}", web.get("/service/token?service=portolan").json()["token"].as_str().unwrap());
    for n in 0..100 {
        web.get("/v2/library/app/manifests/1").expect(200);
        web.send("POST", "/c/login", &[("Origin", "http://elsewhere.example")], &[]).expect(403);
        web.send("POST", &format!("/v2/library/{n}/blobs/uploads/"), &[("Authorization", &token)], &[]).expect(401);
    }
    node.stop();
    let log = std::fs::read_to_string(node.data().join("audit/00000000000000000001.jsonl")).unwrap();
    assert!(log.lines().count() < 40 && log.matches("\"count\":").count() >= 3, "{log}");
}

#[test]
fn the_audit_log_has_the_exact_number_of_an_accounts_pulls_after_a_stop() {
    let mut node = TestNode::plain();
    let image = push::image(&node.admin(), "library/app", "1", "app");
    let admin = node.admin();
    (0..200).for_each(|_| drop(admin.get("/v2/library/app/manifests/1").expect(200)));
    node.stop();
    node.restart();
    let entries = node.admin().get("/api/v2.0/auditlog-exts?q=operation%3Dpull").expect(200).json();
    let counts: Vec<u64> =
        entries.as_array().unwrap().iter().map(|entry| entry["count"].as_u64().unwrap_or(1)).collect();
    assert!(counts.len() <= 4 && counts.iter().sum::<u64>() == 200, "{entries}");
    for entry in entries.as_array().unwrap() {
        assert!(entry["digest"] == image.digest && entry["since"].is_string() == entry["count"].is_u64(), "{entry}");
    }
    let listed = node.cli(&["audit", "list"]).expect_success().stdout();
    assert!(listed.contains(&format!("pull artifact, {} times", counts.iter().max().unwrap())), "{listed}");
}

#[test]
fn a_blob_that_was_pulled_and_then_lost_its_bytes_is_found_by_the_scrub_and_by_pulls() {
    let node = TestNode::plain();
    let [cut, removed, pulled] = [1, 2, 3].map(|byte| {
        let digest = push::blob(&node.admin(), "library/app", &vec![byte; 300_000]);
        let (path, hex) = (format!("/v2/library/app/blobs/{digest}"), &digest["sha256:".len()..]);
        node.web().get(&path).expect(200);
        (path, node.data().join("blobs/sha256").join(&hex[..2]).join(hex))
    });
    std::fs::File::options().write(true).open(&cut.1).unwrap().set_len(100_000).unwrap();
    std::fs::remove_file(&removed.1).unwrap();
    node.cli(&["scrub"]).expect_failure();
    for (path, _) in [cut, removed] {
        node.web().send("HEAD", &path, &[], &[]).expect(503);
    }
    std::fs::remove_file(&pulled.1).unwrap();
    wait::until("a pull to notice", SOON, || (node.web().get(&pulled.0).status == 503).then_some(()));
}

#[test]
fn the_signal_of_a_renewal_hook_does_not_end_a_service() {
    let mut node = TestNode::plain();
    process::output("sh", &["-c", &format!("kill -HUP {}", node.id())]);
    node.web().get("/readyz").expect(200);
    node.stop();
}

#[test]
fn an_image_is_untagged_from_the_moment_its_tag_was_deleted() {
    let mut node = TestNode::plain();
    push::image(&node.admin(), "library/app", "old", "old");
    node.stop();
    node.setup_mut().skew = 10 * 86_400;
    node.restart();
    push::image(&node.admin(), "library/app", "new", "new");
    for tag in ["old", "new"] {
        node.admin().send("DELETE", &format!("/v2/library/app/manifests/{tag}"), &[], &[]).expect(202);
    }
    assert_eq!(said(&node, &["gc", "--untagged", "--older-than", "5d", "--yes"])["untagged"], 0);
    assert_eq!(said(&node, &["gc", "--untagged", "--yes"])["untagged"], 2);
}
