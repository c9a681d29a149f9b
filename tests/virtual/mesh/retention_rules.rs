//! Retention deletes only what was meant: the age of copies, versions, counts, uses, periods, and the report of guards.

use serde_json::json;
use tests::image::digest_of;
use tests::mesh::outcomes::agree;
use tests::mesh::retention::{ask, hold_tags, run};
use tests::node::{ADMIN, PASSWORD};
use tests::web::{Answer, Web};

use super::outcomes::kit::two_sites;
use super::retention::{reason, retention};
use super::*;

const DAY: i64 = 86_400;

/// Uploads a configuration that states a time of creation, and returns its manifest.
fn configured(web: &Web, repository: &str, seed: &str, created: &str) -> Vec<u8> {
    let config = json!({ "architecture": "amd64", "os": "linux", "created": created, "seed": seed }).to_string();
    push::blob(web, repository, config.as_bytes());
    push::image_manifest(config.as_bytes(), &[]).to_string().into_bytes()
}

/// Pushes an image with such a configuration.
fn built(web: &Web, repository: &str, tag: &str, created: &str) -> Vec<u8> {
    let manifest = configured(web, repository, tag, created);
    push::manifest(web, repository, tag, &manifest).expect(201);
    manifest
}

/// Pushes a manifest as a copy does.
fn push_dated(web: &Web, (repository, tag): (&str, &str), manifest: &[u8], time: &str) -> Answer {
    let headers = [("Content-Type", push::MANIFEST), ("Portolan-Source-Time", time)];
    web.send("PUT", &format!("/v2/{repository}/manifests/{tag}"), &headers, manifest)
}

fn put_json(web: &Web, path: &str, body: &Value) -> Answer {
    web.send("PUT", &format!("/api/v2.0{path}"), &[("Content-Type", "application/json")], body.to_string().as_bytes())
}

/// The dry run for one repository of `library`.
fn dry_run(node: &TestNode, repository: &str) -> Value {
    retention(node, &format!("run --dry-run --repository {repository}"))
}

/// The time from which the dry run counts the age of a tag.
fn age(node: &TestNode, repository: &str, tag: &str) -> String {
    let preview = dry_run(node, repository);
    let found =
        preview["verdicts"].as_array().unwrap().iter().find(|it| it["tags"].as_array().unwrap().contains(&json!(tag)));
    found.unwrap_or_else(|| panic!("{tag}: {preview}"))["pushed"].as_str().unwrap().to_owned()
}

fn move_clock(node: &mut TestNode, days: i64) {
    node.stop();
    node.setup_mut().skew = days * DAY;
    node.restart();
}

fn add_upstream(node: &TestNode, kind: &str, other: &TestNode) {
    let credential = json!({ "access_key": ADMIN, "access_secret": PASSWORD });
    let body = json!({ "name": kind, "type": kind, "url": other.registry().address(), "credential": credential });
    node.admin().post_json("/api/v2.0/registries", &body).expect(201);
}

fn copy_by_rule(node: &TestNode, name: &str, flags: &str) {
    ask(node, &format!("replication rule create {name} {flags}"));
    ask(node, &format!("replication rule run {name} --wait"));
}

#[virtual_fleet::test]
fn the_age_of_an_image_travels_with_it() {
    let (source, mut node) = (TestNode::plain(), TestNode::plain());
    let (there, web) = (source.admin(), node.admin());
    // 1.9.0 is the last in the alphabet, 1.11.0 the highest version, and 1.10.0 the newest image.
    let by_age = ["1.9.0", "1.11.0", "1.8.0", "1.10.0"];
    let pushed_long_ago = |repository: &str| {
        for (day, tag) in (1..5).rev().zip(by_age.into_iter().rev()) {
            let manifest = configured(&there, repository, tag, "2020-01-01T00:00:00Z");
            let time = format!("pushed={}", (1_735_689_600 + day * DAY) * 1000);
            push_dated(&there, (repository, tag), &manifest, &time).expect(201);
        }
    };
    let password = node.data().join("../password");
    std::fs::write(&password, PASSWORD).unwrap();
    let from = format!("{} --login {ADMIN} --secret-file {}", source.registry().address(), password.display());
    pushed_long_ago("library/from-harbor");
    ask(&node, &format!("import harbor {from} --project library --yes"));
    pushed_long_ago("library/harbor");
    pushed_long_ago("library/pushed");
    for (month, tag) in (1..5).rev().zip(by_age.into_iter().rev()) {
        let created = format!("2025-{month:02}-01T00:00:00Z");
        built(&there, "library/plain", tag, &created);
        built(&there, "library/imported", tag, &created);
        built(&there, "library/undated", tag, "1970-01-01T00:00:00Z");
        let child = built(&there, "library/indexes", &format!("child-{tag}"), &created);
        push::manifest(&there, "library/indexes", tag, push::index(&[&child]).to_string().as_bytes()).expect(201);
    }
    add_upstream(&node, "harbor", &source);
    add_upstream(&node, "docker-registry", &source);
    add_upstream(&source, "harbor", &node);
    copy_by_rule(&node, "a", "--from harbor --repository library/harbor");
    copy_by_rule(&node, "b", "--from docker-registry --repository library/{plain,undated,indexes} --tag 1.*");
    copy_by_rule(&source, "c", "--to harbor --repository library/pushed");
    ask(&node, &format!("import registry {from} --repository library/imported"));
    for tag in by_age.into_iter().rev() {
        let path = format!("/api/v2.0/projects/library/repositories/copied/artifacts?from=library/plain:{tag}");
        web.send("POST", &path, &[], b"").expect(201);
    }

    retention(&node, "create last --newest 2");
    let dated = ["harbor", "pushed", "from-harbor", "plain", "imported", "indexes", "copied"];
    for repository in dated {
        let preview = dry_run(&node, repository);
        let reasons = by_age.map(|tag| reason(&preview, tag));
        let copied = "copied here in the last 7 days";
        assert_eq!(reasons, [copied, copied, "rule last", "rule last"], "{repository}");
    }
    let plan = ask(&node, "replication policy create shops --project library --repository plain --newest 2 --dry-run")
        .to_string();
    assert_eq!(by_age.map(|tag| plan.contains(tag)), [false, false, true, true], "{plan}");

    move_clock(&mut node, 8);
    run(&node);
    for repository in dated {
        assert_eq!(tags(&node, &format!("library/{repository}")), ["1.10.0", "1.8.0"], "{repository}");
    }
    assert_eq!(tags(&node, "library/undated"), ["1.10.0", "1.11.0"]);
}

#[virtual_fleet::test]
fn a_stated_time_reaches_all_sites_and_ages_no_other_push() {
    const OLD: (&str, &str) = ("pushed=1735689600000", "2025-01-01T00:00:00.000Z");
    let (first, shop) = two_sites();
    retention(&first, "create all");
    let home = ask(&first, "mesh status")["site"].as_str().unwrap().to_owned();
    ask(&first, &format!("project edit library --set tag_home={home}"));
    agree(&first, &shop);
    let web = first.admin();
    let manifest = |web: &Web, seed: &str| {
        push::blob(web, "library/app", seed.as_bytes());
        push::image_manifest(seed.as_bytes(), &[]).to_string().into_bytes()
    };
    let dated = |web: &Web, tag: &str, time: &str| push_dated(web, ("library/app", tag), &manifest(web, tag), time);
    dated(&web, "old", OLD.0).expect(201);
    dated(&shop.admin(), "forwarded", OLD.0).expect(201);
    dated(&web, "future", "pushed=99999999999999").expect(201);
    dated(&web, "malformed", "yesterday").expect(400);
    for (tag, times) in [("release", [None, Some(OLD.0)]), ("again", [Some(OLD.0), None])] {
        for time in times {
            let plain = || push::manifest(&web, "library/app", tag, &manifest(&web, tag));
            time.map_or_else(plain, |time| dated(&web, tag, time)).expect(201);
        }
    }
    agree(&first, &shop);
    let ages = |node| ["old", "forwarded", "future", "release", "again"].map(|tag| age(node, "app", tag));
    let [old, forwarded, future, release, again] = ages(&first);
    assert_eq!([old.as_str(), forwarded.as_str()], [OLD.1; 2]);
    assert!(old < future && future <= release && release <= again, "{future} {release} {again}");
    assert_eq!(ages(&shop), ages(&first));
}

#[virtual_fleet::test]
fn a_held_tag_keeps_the_age_of_its_copy() {
    let node = TestNode::plain();
    let web = node.admin();
    retention(&node, "create all");
    hold_tags(&node, "app");
    let manifest = push::image(&web, "library/app", "seed", "seed").manifest;
    let mut other: Value = serde_json::from_slice(&manifest).unwrap();
    other["annotations"] = json!({ "copy": "yes" });
    push_dated(&web, ("library/app", "1"), other.to_string().as_bytes(), "pushed=1735689600000").expect(201);
    assert!(tags(&node, "library/app").is_empty());
    ask(&node, "gate delete scanned --project library --yes");
    wait::until("the tag", SOON, || tags(&node, "library/app").contains(&"1".to_owned()).then_some(()));
    assert_eq!(age(&node, "app", "1"), "2025-01-01T00:00:00.000Z");
}

#[virtual_fleet::test]
fn each_rule_keeps_what_was_meant_and_a_second_run_deletes_nothing() {
    let node = TestNode::plain();
    let web = node.admin();
    let image = |repository: &str, tag: &str| push::image(&web, &format!("library/{repository}"), tag, tag).manifest;
    for tag in ["2025.11.1", "2026.01.0", "1.2.3.4", "0.9.0", "1.2.3-alpine"] {
        image("versions", tag);
    }
    for release in ["1", "2", "3"] {
        let [one, other] = ["amd64", "arm64"].map(|platform| image("platforms", &format!("{release}-{platform}")));
        push::manifest(&web, "library/platforms", release, push::index(&[&one, &other]).to_string().as_bytes())
            .expect(201);
    }
    for tag in ["image-1", "image-2"] {
        image("mixed", tag);
    }
    for tag in ["chart-1", "chart-2"] {
        push::blob(&web, "library/mixed", tag.as_bytes());
        let mut chart = push::image_manifest(tag.as_bytes(), &[]);
        chart["config"]["mediaType"] = json!("application/vnd.cncf.helm.config.v1+json");
        push::manifest(&web, "library/mixed", tag, chart.to_string().as_bytes()).expect(201);
    }
    for repository in ["count", "period"] {
        let pulled = image(repository, "pulled");
        image(repository, "new");
        web.get(&format!("/v2/library/{repository}/manifests/{}", digest_of(&pulled))).expect(200);
    }
    let rows = [
        ("versions", "--versions >=1", "1.2.3.4 2025.11.1 2026.01.0"),
        ("platforms", "--newest 2", "2 2-amd64 2-arm64 3 3-amd64 3-arm64"),
        ("mixed", "--newest 1", "chart-2 image-2"),
        ("count", "--last-pulled 1", "new pulled"),
        ("period", "--pulled-within 2w", "new pulled"),
    ];
    for (repository, rule, _) in rows {
        retention(&node, &format!("create {repository} --repository {repository} {rule}"));
    }
    let preview = retention(&node, "run --dry-run");
    let warnings = preview["totals"]["warnings"].to_string();
    assert!(warnings.contains("would be deleted: versions:1.2.3-alpine. To"), "{warnings}");
    assert_eq!(reason(&preview, "1.2.3-alpine"), "no rule keeps it: 1.2.3-alpine does not count as a version");
    for deleted in [&preview["totals"]["deleted_tags"], &json!(0)] {
        let totals = run(&node);
        assert_eq!((&totals["deleted_tags"], &totals["warnings"]), (deleted, &json!([])));
        for (repository, rule, kept) in rows {
            assert_eq!(tags(&node, &format!("library/{repository}")).join(" "), kept, "{rule}");
        }
    }
}

#[virtual_fleet::test]
fn the_pulls_of_a_marked_account_are_no_use_and_a_run_names_its_guards() {
    let node = TestNode::plain();
    let web = node.admin();
    let file = node.data().join("../accounts.yaml").display().to_string();
    let text = "users: [{ name: filed, ignore_pulls: true }]\nprojects:\n  - name: library\n    robots:\n      \
                - { name: filed, permissions: ['repository:pull'], ignore_pulls: true }\n";
    std::fs::write(&file, text).unwrap();
    said(&node, &["apply", "-f", &file, "--yes"]);
    let again = said(&node, &["apply", "-f", &file, "--dry-run"]);
    assert!(again["plan"].as_array().unwrap().iter().all(|step| step["act"] == "leave"), "{again}");
    for account in ["user show filed", "robot show filed --project library"] {
        assert_eq!(ask(&node, account)["ignore_pulls"], true, "{account}");
    }

    let robot = |name: &str, flag: &str| {
        let made = ask(&node, format!("robot create {name} --project library --permission pull {flag}").trim());
        node.web().signed_in(made["name"].as_str().unwrap(), made["secret"].as_str().unwrap())
    };
    let made = ask(&node, "user create ann --generate --ignore-pulls");
    let ann = node.web().signed_in("ann", made["password"].as_str().unwrap());
    let unmarked = robot("unmarked", "--ignore-pulls");
    let readers = [
        ("marked", robot("marked", "--ignore-pulls")),
        ("ann", ann.clone()),
        ("plain", robot("plain", "")),
        ("unmarked", unmarked),
    ];
    ask(&node, "robot edit unmarked --project library --ignore-pulls=false");
    ask(&node, "robot edit marked --project library --description edited");
    ask(&node, "user edit ann --comment edited");
    let own = format!("/users/{}", ask(&node, "user show ann")["user_id"]);
    put_json(&ann, &own, &json!({ "ignore_pulls": false })).expect(403);
    for (tag, reader) in &readers {
        push::image(&web, "library/app", tag, tag);
        reader.get(&format!("/v2/library/app/manifests/{tag}")).expect(200);
    }
    retention(&node, "create none --nothing");
    assert_eq!(run(&node)["warnings"], json!([]));
    assert_eq!(tags(&node, "library/app"), ["plain", "unmarked"]);
    let warnings = run(&node)["warnings"].to_string();
    assert!(
        warnings.contains("nothing is deleted") && warnings.contains("pulled in the last 30 days: 2"),
        "{warnings}"
    );
}

#[virtual_fleet::test]
fn only_a_working_preheat_policy_protects_images() {
    let node = TestNode::plain();
    let web = node.admin();
    let rows = [("disabled", false, "event_based"), ("idle", true, "manual"), ("working", true, "event_based")];
    for (name, enabled, trigger) in rows {
        push::image(&web, "library/app", name, name);
        let filters = json!([{ "type": "repository", "value": "**" }, { "type": "tag", "value": name }]).to_string();
        let trigger = json!({ "type": trigger }).to_string();
        let policy =
            json!({ "name": name, "provider_id": 1, "enabled": enabled, "filters": filters, "trigger": trigger });
        web.post_json("/api/v2.0/projects/library/preheat/policies", &policy).expect(201);
    }
    push::image(&web, "library/app", "paused", "paused");
    ask(&node, "replication policy create paused --project library --tag paused --disabled");
    retention(&node, "create none --nothing");
    run(&node);
    assert_eq!(tags(&node, "library/app"), ["paused", "working"]);
    let warnings = run(&node)["warnings"].to_string();
    assert!(warnings.contains("wanted by the replication policy working: 1"), "{warnings}");
}

#[virtual_fleet::test]
fn an_ambiguous_period_is_refused_and_a_stored_one_can_be_sent_back() {
    let node = TestNode::plain();
    let file = node.data().join("../rules.yaml").display().to_string();
    let write = |period: &str| {
        let text = format!("projects: [{{ name: library, retention: [{{ name: recent, pushed_within: {period} }}] }}]");
        std::fs::write(&file, text).unwrap();
    };
    write("3m");
    let create = ["retention", "create", "recent", "--project", "library", "--pulled-within", "3m"];
    for refused in [node.cli(&create), node.cli(&["apply", "-f", &file, "--yes"])] {
        assert!(!refused.succeeded() && refused.everything().contains("write 3mo for months"), "{refused:?}");
    }
    for (typed, stored, listed) in [("3mo", "90d", "90 days"), ("2w", "14d", "14 days"), ("3min", "3m", "3 minutes")] {
        write(typed);
        said(&node, &["apply", "-f", &file, "--yes"]);
        let again = said(&node, &["apply", "-f", &file, "--dry-run"]);
        assert!(again["plan"].as_array().unwrap().iter().all(|step| step["act"] == "leave"), "{again}");
        let rule = retention(&node, "show recent");
        assert_eq!(
            (&rule["pushed_within"], &rule["keeps"]),
            (&json!(stored), &json!(format!("pushed within {listed}")))
        );
        put_json(&node.admin(), &format!("/projects/library/retention-rules/{}", rule["id"]), &rule).expect(200);
    }
}
