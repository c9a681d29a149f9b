//! The effects and limits of a rule: override, labels, denials, quotas, rights, speed and schedules.

use super::*;
use crate::harbor::kit::{api, robot};

#[test]
fn a_rule_keeps_to_its_options_and_to_the_guards_of_the_registry() {
    let (node, there) = (TestNode::plain(), TestNode::plain());
    let (admin, far) = (node.admin(), there.admin());
    add_portolan(&node, "there", &there.registry().address());
    for web in [&admin, &far] {
        push::project(web, "shop", false);
    }
    let ours = ["v1", "v2", "denied"].map(|tag| push::image(&admin, "shop/app", tag, tag));
    let theirs = push::image(&far, "shop/app", "v1", "theirs");
    api(&admin, "PUT", &format!("/mesh/denials/{}", ours[2].digest), &json!({"reason": "withdrawn"}));

    // The body of Harbor's Terraform provider, where `override` is off unless it is named.
    let upstream = read(&admin, "/registries")[0]["id"].clone();
    let filters = json!([{"type": "name", "value": "shop/**"}, {"type": "resource", "value": "artifact"}]);
    let body = json!({"name": "out", "id": 0, "src_registry": {}, "dest_registry": {"id": upstream}, "enabled": true,
        "dest_namespace_replace_count": -1, "trigger": {"type": "manual", "trigger_settings": {}}, "speed": -1, "filters": filters});
    let rule = create(&admin, "/replication/policies", &body);
    let shown = read(&admin, &rule);
    assert_eq!((&shown["filters"], &shown["speed"], &shown["src_registry"]["id"]), (&filters, &json!(-1), &json!(0)));
    let (execution, log) = run(&node, "out", "Failed");
    assert!(log.contains("override is off") && execution["status_text"].to_string().contains("denied"), "{log}");
    let tags = ["v1", "v2", "denied"].map(|tag| named(&far, "shop/app", tag));
    assert_eq!(tags, [Some(theirs.digest.clone()), Some(ours[1].digest.clone()), None]);
    assert_eq!(far.get(&format!("/v2/shop/app/blobs/{}", digest_of(&ours[2].layers[0]))).status, 404);
    api(&admin, "DELETE", &format!("/registries/{upstream}"), &Value::Null).expect(412);

    // Labels, on a schedule; and pulled by the labels of the other side.
    let label_at = |web: &Web, tag: &str| {
        let label = read(web, &create(web, "/labels", &json!({"name": "good", "scope": "g"})));
        api(
            web,
            "POST",
            &format!("/projects/shop/repositories/app/artifacts/{tag}/labels"),
            &json!({"id": label["id"]}),
        )
    };
    label_at(&admin, "v1").expect(200);
    label_at(&far, "v2").expect(200);
    said(&node, &["replication", "rule", "edit", "out", "--override", "--label", "good", "--schedule", "* * * * * *"]);
    wait::until("the schedule", SOON, || (named(&far, "shop/app", "v1")? == ours[0].digest).then_some(()));
    replication(&node, "disable out");
    assert!(node.cli(&["replication", "rule", "run", "out"]).expect_failure().contains("is disabled"));
    replication(&node, "create in --from there --namespace back --label good");
    run(&node, "in", "Succeed");
    assert_eq!(admin.get("/v2/back/app/tags/list").json()["tags"], json!(["v2"]));

    // A speed of 1 KiB a second keeps an execution running, so that a second one is rejected and this one can be
    // stopped.
    Release::push(&far, "shop/large", "v1", &layer("large", 1 << 20));
    replication(
        &node,
        "create slow --from there --repository shop/large --namespace back --rate 1KiB/s --one-at-a-time",
    );
    let id = replication(&node, "run slow")["id"].clone();
    assert!(node.cli(&["replication", "rule", "run", "slow"]).expect_failure().contains("one execution at a time"));
    replication(&node, &format!("stop {id}"));
    ends(&node, &id, "Stopped");
    replication(&node, "edit slow --rate 0");
    let quota = read(&admin, "/projects/back")["project_id"].clone();
    api(&admin, "PUT", &format!("/quotas/{quota}"), &json!({"hard": {"storage": 100_000}})).expect(200);
    assert!(run(&node, "slow", "Failed").1.contains("quota"));

    // Residency keeps a repository from every outside registry.
    let kept = push::image(&admin, "shop/kept", "v1", "kept");
    said(
        &node,
        &[
            "replication",
            "policy",
            "create",
            "home",
            "--project",
            "shop",
            "--repository",
            "kept",
            "--tag",
            "none",
            "--allowed-region",
            "eu",
        ],
    );
    replication(&node, "create abroad --to there --repository shop/kept");
    assert!(run(&node, "abroad", "Failed").1.contains("allowed regions"));
    replication(&node, "edit abroad --repository shop/kep*");
    run(&node, "abroad", "Succeed");
    assert_eq!(far.get(&format!("/v2/shop/kept/blobs/{}", digest_of(&kept.layers[0]))).status, 404);

    // A robot that may manage rules but not pull from every project learns no name and copies nothing.
    let rights = "replication-policy:list replication-policy:create replication:list replication:create";
    let (blind, seeing) =
        (robot(&admin, "blind", &[("/", rights)]), robot(&admin, "seeing", &[("/", rights), ("*", "repository:pull")]));
    for path in ["/replication/policies", "/replication/executions", "/replication/executions/1/tasks"] {
        assert_eq!([&blind, &seeing].map(|web| api(web, "GET", path, &Value::Null).status), [403, 200], "{path}");
    }
    api(&seeing, "POST", "/replication/policies", &json!({"name": "theirs", "from": "there"})).expect(403);
    api(&blind, "POST", "/replication/executions", &json!({"policy_id": shown["id"]})).expect(403);

    // Nor can a robot that may edit upstreams redirect a rule to another host.
    let (editor, place) = (robot(&admin, "editor", &[("/", "registry:update")]), format!("/registries/{upstream}"));
    api(&editor, "PUT", &place, &json!({"url": "https://registry.example"})).expect(403);
    api(&admin, "PUT", &place, &json!({"description": "ours"})).expect(200);

    for (flags, says) in [
        ("--to there --from there", "exactly one upstream"),
        ("--to nowhere", "no upstream"),
        ("--from there --schedule event", "use a schedule"),
        ("--to there --tag {a", "not closed"),
        ("--to there --schedule sometimes", "six cron fields"),
        ("--to there --namespace Shop", "--namespace must be"),
        ("--to there --runs-at moon", "no site"),
    ] {
        let words: Vec<_> = ["replication", "rule", "create", "bad"].into_iter().chain(flags.split(' ')).collect();
        let refusal = node.cli(&words).expect_failure();
        assert!(refusal.contains(says), "{flags}: {refusal}");
    }
}

#[test]
fn whoever_takes_the_name_of_a_project_does_not_get_its_rules() {
    let (node, there) = (TestNode::plain(), TestNode::plain());
    let (admin, far) = (node.admin(), there.admin());
    add_portolan(&node, "there", &there.registry().address());
    push::project(&far, "vendor", false);
    let secret = push::image(&far, "vendor/app", "1", "secret");
    replication(&node, "create in --from there --repository vendor/app --namespace base");
    replication(&node, "create out --to there --repository {shop,team-*}/** --namespace vendor");
    replication(&node, "create made --from there --repository vendor/app --namespace robots");
    create(
        &admin,
        "/users",
        &json!({"username": "eve", "email": "eve@example.org", "realname": "Eve", "password": "Eve-password-1"}),
    );
    let eve = node.web().signed_in("eve", "Eve-password-1");
    for name in ["base", "shop"] {
        push::project(&eve, name, false);
    }
    push::image(&eve, "shop/app", "1", "forged");
    let right = json!({"kind": "system", "namespace": "/", "access": [{"resource": "project", "action": "create"}]});
    let robot = json!({"name": "maker", "level": "system", "duration": -1, "permissions": [right]}).to_string();
    let robot = admin.send("POST", "/api/v2.0/robots", &[("Content-Type", "application/json")], robot.as_bytes());
    let robot = robot.expect(201).json();
    push::project(&node.web().signed_in("robot$maker", robot["secret"].as_str().unwrap()), "robots", true);
    for rule in ["in", "out", "made"] {
        let (execution, log) = run(&node, rule, "Failed");
        assert!(format!("{execution}{log}").contains("save the rule again"), "{execution}{log}");
    }
    assert_eq!((named(&eve, "base/app", "1"), named(&far, "vendor/app", "1")), (None, Some(secret.digest.clone())));
    replication(&node, "edit in --description accepted");
    run(&node, "in", "Succeed");
    assert_eq!(named(&eve, "base/app", "1"), Some(secret.digest));
}

#[test]
fn two_repositories_never_share_a_name_at_the_destination() {
    let (node, there) = (TestNode::plain(), TestNode::plain());
    let (admin, far) = (node.admin(), there.admin());
    add_portolan(&node, "there", &there.registry().address());
    for project in ["a", "b", "c"] {
        push::project(&admin, project, false);
    }
    let [of_c, of_b, of_a] = ["c/web", "b/web", "a/web"].map(|name| push::image(&admin, name, "v1", name).digest);
    push::image(&admin, "a/api", "v1", "api");

    // The older repository gets the name, and the others are still copied.
    replication(&node, "create out --to there --repository {a,b}/** --namespace all");
    let (execution, log) = run(&node, "out", "Failed");
    assert!(log.contains("the rule sends b/web to all/web already"), "{log}");
    assert_eq!((&execution["succeed"], &execution["failed"]), (&json!(2), &json!(1)));
    assert_eq!(named(&far, "all/web", "v1").as_ref(), Some(&of_b));

    // It keeps the name when the rule comes to select a still older one, and loses it when it is left out.
    replication(&node, "edit out --repository {b,c}/**");
    run(&node, "out", "Failed");
    assert_eq!(named(&far, "all/web", "v1").as_ref(), Some(&of_b));
    replication(&node, "edit out --repository a/**");
    run(&node, "out", "Succeed");
    assert_eq!(named(&far, "all/web", "v1"), Some(of_a));

    // An event concerns one repository, and still does not take the name of another.
    replication(&node, "create events --to there --repository {a,c}/** --namespace live --schedule event");
    push::image(&admin, "a/web", "v2", "second");
    let first = wait::until("an execution", SOON, || replication(&node, "executions events").get(0).cloned());
    let (_, log) = ends(&node, &first["id"], "Failed");
    assert!(log.contains("the rule sends c/web to live/web already"), "{log}");
    push::image(&admin, "c/web", "v2", "c/web");
    assert_eq!(wait::until("the holder's image", SOON, || named(&far, "live/web", "v2")), of_c);
}

#[test]
fn a_pull_rule_gives_each_name_to_one_repository() {
    let (node, there) = (TestNode::plain(), TestNode::plain());
    let (admin, far) = (node.admin(), there.admin());
    add_portolan(&node, "there", &there.registry().address());
    let [of_a, of_b] = ["a/web", "b/web"].map(|name| push::image(&far, name, "v1", name).digest);

    replication(&node, "create both --from there --repository {a,b}/web --namespace both");
    let (_, log) = run(&node, "both", "Failed");
    assert!(log.contains("the rule sends a/web to both/web already"), "{log}");
    assert_eq!(named(&admin, "both/web", "v1"), Some(of_a));

    // A repository keeps its name when the rule is widened.
    replication(&node, "create grows --from there --repository b/web --namespace grows");
    run(&node, "grows", "Succeed");
    replication(&node, "edit grows --repository {a,b}/web");
    let (_, log) = run(&node, "grows", "Failed");
    assert!(log.contains("the rule sends b/web to grows/web already"), "{log}");
    assert_eq!(named(&admin, "grows/web", "v1"), Some(of_b));
}

#[test]
fn a_rule_drops_no_signature_silently() {
    let (node, there) = (TestNode::plain(), TestNode::plain());
    let (admin, far) = (node.admin(), there.admin());
    add_portolan(&node, "there", &there.registry().address());
    let image = push::image(&admin, "shop/app", "v1", "app");
    let tag = attaching(&image.digest, "sig");
    // Cosign writes all signatures of an image as the layers of one manifest.
    let sign = |web: &Web, repository: &str, signers: &[&str]| {
        let layers: Vec<&[u8]> = signers.iter().map(|signer| signer.as_bytes()).collect();
        push::blob(web, repository, b"{}");
        for layer in &layers {
            push::blob(web, repository, layer);
        }
        let mut manifest = push::image_manifest(b"{}", &layers);
        for layer in manifest["layers"].as_array_mut().unwrap() {
            layer["mediaType"] = json!("application/vnd.dev.cosign.simplesigning.v1+json");
        }
        let manifest = manifest.to_string().into_bytes();
        push::manifest(web, repository, &tag, &manifest).expect(201);
        digest_of(&manifest)
    };
    sign(&admin, "shop/app", &["build"]);
    replication(&node, "create out --to there --repository shop/app");
    run(&node, "out", "Succeed");
    let with_production = sign(&far, "shop/app", &["build", "production"]);
    run(&node, "out", "Succeed");

    let signed_again = sign(&admin, "shop/app", &["build", "test"]);
    let (_, log) = run(&node, "out", "Failed");
    assert!(log.contains("of its own under this tag"), "{log}");
    assert_eq!(named(&far, "shop/app", &tag), Some(with_production));
    far.send("DELETE", &format!("/v2/shop/app/manifests/{tag}"), &[], b"").expect(202);
    run(&node, "out", "Succeed");
    assert_eq!(named(&far, "shop/app", &tag), Some(signed_again));

    sign(&admin, "shop/signatures", &["build"]);
    for (pattern, status) in [("shop/signatures", "Failed"), ("shop/sig*", "Succeed")] {
        replication(&node, &format!("edit out --repository {pattern}"));
        let (_, log) = run(&node, "out", status);
        assert!(log.contains("has only signatures"), "{log}");
    }
}
