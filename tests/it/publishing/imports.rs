//! A repeated import, and pushes to names without a project.

use tests::mesh::prune::run;
use tests::node::TestNode;
use tests::push;

fn digest(node: &TestNode, tag: &str) -> String {
    node.admin().get(&format!("/v2/team/app/manifests/{tag}")).header("Docker-Content-Digest").to_owned()
}

#[test]
fn a_second_import_moves_its_own_tags_and_leaves_those_that_were_pushed() {
    let old = TestNode::plain();
    push::project(&old.admin(), "team", true);
    for tag in ["prod", "copied", "nightly"] {
        push::image(&old.admin(), "team/app", tag, "first");
    }
    let new = TestNode::plain();
    let url = old.registry().address();
    let import = |flags: &[&str]| new.cli(&[&["import", "registry", &url, "--repository", "team/app"], flags].concat());
    import(&[]).expect_success();

    let pushed = push::image(&new.admin(), "team/app", "prod", "pushed").digest;
    let copied = push::image(&new.admin(), "staging/app", "copied", "copied").digest;
    run(&new, "artifact copy staging/app:copied team/app");
    let nightly = push::image(&old.admin(), "team/app", "nightly", "second").digest;
    for flags in [&["--dry-run"][..], &[]] {
        let outcome = import(flags);
        assert!(
            outcome.code() == Some(7) && outcome.stdout().contains("team/app:prod: the tag was pushed"),
            "{outcome:?}"
        );
    }
    assert_eq!(["prod", "copied", "nightly"].map(|tag| digest(&new, tag)), [pushed, copied, nightly]);

    import(&["--override"]).expect_success();
    assert_eq!(digest(&new, "prod"), digest(&old, "prod"));
}

#[test]
fn a_name_without_a_project_adds_to_a_repository_and_creates_none() {
    let node = TestNode::plain();
    let admin = node.admin();
    push::image(&admin, "library/tool", "v1", "named");
    let image = push::image(&admin, "tool", "v2", "short");
    node.web().get("/v2/tool/manifests/v2").expect(200);

    // Blobs may have arrived under the full name.
    for blob in image.layers.iter().chain([&image.config]) {
        push::blob(&admin, "library/payroll", blob);
    }
    let refusal = push::manifest(&admin, "payroll", "v1", &image.manifest).expect(403).text();
    let host = node.registry().host;
    for command in [format!("docker push {host}/PROJECT/payroll:v1"), format!("docker push {host}/library/payroll:v1")]
    {
        assert!(refusal.contains(&command), "{refusal}");
    }
    admin.send("POST", "/v2/library/blobs/uploads/", &[], b"").expect(403);
}
