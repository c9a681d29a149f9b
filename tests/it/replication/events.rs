//! Rules that follow pushes and deletes: from any site, across outages and restarts, and in both directions at once.

use tests::mesh::{has_project, invite, setup, until_administered};

use super::line::Line;
use super::*;

#[track_caller]
fn until_named(web: &Web, tag: &str, digest: Option<&str>) {
    wait::until(&format!("{tag} to be {digest:?}"), SOON, || {
        let answer = web.send("HEAD", &format!("/v2/shop/app/manifests/{tag}"), &[], b"");
        ((answer.status == 200).then(|| answer.header("docker-content-digest")) == digest).then_some(())
    });
}

#[test]
fn a_push_at_another_site_goes_out_after_an_outage_and_a_restart() {
    let (mut first, there) = (TestNode::with(setup(None)), TestNode::plain());
    let second = TestNode::with(setup(Some(invite(&first, "plant", &["--authority"]))));
    let line = Line::to(&there.registry().address());
    add_portolan(&first, "there", &line.url());
    push::project(&first.admin(), "shop", false);
    replication(&first, "create out --to there --schedule event");
    until_administered(&second);
    wait::until("the project and the rule", SOON, || {
        (has_project(&second, "shop") && replication(&second, "list")[0]["name"] == "out").then_some(())
    });

    line.cut_after(0);
    let early = push::image(&second.admin(), "shop/app", "v1", "during the outage");
    wait::until("an execution that waits", SOON, || {
        replication(&second, "executions out")[0]["status_text"].as_str()?.starts_with("waiting").then_some(())
    });
    first.kill9();
    let late = push::image(&second.admin(), "shop/app", "v2", "while the site of the rule is down");
    line.mend();
    first.restart();
    for (tag, image) in [("v1", &early), ("v2", &late)] {
        until_named(&there.admin(), tag, Some(&image.digest));
        assert_whole(&there.admin(), "shop/app", tag, &image.manifest);
    }
    let report = about(&second.admin(), "shop/app", &early.manifest, "application/vnd.example.report");
    let took = wait::timed(|| until_named(&there.admin(), &digest_of(&report), Some(&digest_of(&report))));
    eprintln!("from a push at another site to the outside registry: {took:?}");
    assert_eq!(replication(&second, "executions"), json!([]), "one site runs a rule");
}

#[test]
fn two_registries_that_push_to_each_other_come_to_rest_and_undo_nothing() {
    let (a, b) = (TestNode::plain(), TestNode::plain());
    let (to_a, to_b) = (Line::to(&a.registry().address()), Line::to(&b.registry().address()));
    for (node, line) in [(&a, &to_b), (&b, &to_a)] {
        push::project(&node.admin(), "shop", false);
        add_portolan(node, "other", &line.url());
        replication(node, "create both --to other --schedule event --deletes");
    }
    let (at_a, at_b) = (a.admin(), b.admin());
    // B gets v1 and the tag `gone`, and can't send them back before A has moved one and deleted the other.
    to_a.cut_after(0);
    let old = push::image(&at_a, "shop/app", "latest", "old");
    push::manifest(&at_a, "shop/app", "gone", &old.manifest).expect(201);
    until_named(&at_b, "latest", Some(&old.digest));
    until_named(&at_b, "gone", Some(&old.digest));
    to_b.cut_after(0);
    let new = push::image(&at_a, "shop/app", "latest", "new");
    at_a.send("DELETE", "/v2/shop/app/manifests/gone", &[], b"").expect(202);
    let own = push::image(&at_b, "shop/app", "own", "made at B");
    to_a.mend();
    until_named(&at_a, "own", Some(&own.digest));
    let at_rest = |node: &TestNode| {
        wait::until("no execution", SOON, || {
            let all = replication(node, "executions");
            all.as_array()?.iter().all(|one| one["status"] == "Succeed").then_some(())
        });
    };
    at_rest(&b);
    assert_eq!(
        (named(&at_a, "shop/app", "latest"), named(&at_a, "shop/app", "gone")),
        (Some(new.digest.clone()), None)
    );

    to_b.mend();
    until_named(&at_b, "latest", Some(&new.digest));
    until_named(&at_b, "gone", None);
    // A push that has gone each way shows that all before it was read.
    let last = push::image(&at_b, "shop/app", "last", "last");
    until_named(&at_a, "last", Some(&last.digest));
    at_b.send("DELETE", &format!("/v2/shop/app/manifests/{}", own.digest), &[], b"").expect(202);
    until_named(&at_a, &own.digest, None);
    for node in [&a, &b] {
        at_rest(node);
        let versions = read(&node.admin(), "/mesh/node/history?repository=shop/app&tag=latest");
        assert_eq!(versions.as_array().unwrap().len(), 2, "{versions}");
    }
}
