//! Rules that select by versions, age and platforms.

use super::*;
use crate::harbor::kit::api;

/// A node, and its upstream `there`. Both have the project `shop`.
fn pair() -> [TestNode; 2] {
    let nodes = [TestNode::plain(), TestNode::plain()];
    add_portolan(&nodes[0], "there", &nodes[1].registry().address());
    nodes.iter().for_each(|node| push::project(&node.admin(), "shop", false));
    nodes
}

#[test]
fn versions_and_newest_select_in_both_directions_and_outlast_harbors_update() {
    let [node, there] = pair();
    add_upstream(&node, "plain", ("docker-registry", &there.registry().address()), (ADMIN, PASSWORD), &[]);
    for web in [node.admin(), there.admin()] {
        for (tag, seed) in
            [("1.10.1", "a"), ("1.10", "a"), ("1.9.0", "b"), ("1.2.0", "c"), ("2.0.0", "d"), ("dev", "e")]
        {
            push::image(&web, "shop/app", tag, seed);
        }
    }
    for (name, way, at, tags) in [
        ("sent", "--to there", &there, json!(["1.2.0", "1.9.0"])),
        ("dated", "--from there", &node, json!(["1.2.0", "1.9.0"])),
        ("undated", "--from plain", &node, json!(["1.10", "1.10.1", "1.9.0"])),
    ] {
        replication(
            &node,
            &format!("create {name} {way} --repository shop/app --versions 1.x --newest 2 --namespace {name}"),
        );
        let rules = read(&node.admin(), "/replication/policies");
        let mut rule = rules.as_array().unwrap().iter().find(|rule| rule["name"] == name).unwrap().clone();
        rule.as_object_mut().unwrap().retain(|key, _| !["versions", "newest", "platforms"].contains(&key.as_str()));
        api(&node.admin(), "PUT", &format!("/replication/policies/{}", rule["id"]), &rule).expect(200);
        run(&node, name, "Succeed");
        assert_eq!(at.admin().get(&format!("/v2/{name}/app/tags/list")).expect(200).json()["tags"], tags, "{name}");
    }
    for (way, flag, value) in
        [("--to", "platform", "linux/arm64"), ("--from", "platform", "arm"), ("--to", "versions", "new")]
    {
        let refusal = node
            .cli(&["replication", "rule", "create", "bad", way, "there", &format!("--{flag}"), value])
            .expect_failure();
        assert!(refusal.contains(flag), "{refusal}");
    }
}

#[test]
fn an_index_keeps_its_digest_and_gains_platforms_with_its_rule() {
    let [node, there] = pair();
    let (here, names) = (node.admin(), ["amd64", "arm64"]);
    let children = names.map(|name| push::image(&there.admin(), "shop/app", name, name));
    let mut index = push::index(&[&children[0].manifest, &children[1].manifest]);
    for (at, name) in names.into_iter().enumerate() {
        index["manifests"][at]["platform"] = json!({"os": "linux", "architecture": name});
    }
    let index = index.to_string().into_bytes();
    push::manifest(&there.admin(), "shop/app", "v1", &index).expect(201);
    replication(&node, "create in --from there --repository shop/app --tag v1");
    for (platform, has) in [("s390x", [false, false]), ("arm64", [false, true]), ("amd64", [true, true])] {
        replication(&node, &format!("edit in --platform linux/{platform}"));
        run(&node, "in", "Succeed");
        assert_eq!(named(&here, "shop/app", "v1"), has[1].then(|| digest_of(&index)));
        assert_eq!(children.each_ref().map(|child| named(&here, "shop/app", &child.digest).is_some()), has);
    }
    push::manifest(&here, "shop/other", "v1", &index).expect(404);
}
