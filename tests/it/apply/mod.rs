//! `portolan apply` and `portolan export`, against real nodes.

use std::path::Path;

use serde_json::{Value, json};
use tests::mesh::{cli, invite, said, setup};
use tests::node::TestNode;
use tests::process::{self, Finished};
use tests::push;

const CHECK: &str = "--strict --dry-run --exit-code";
const DRIFT: Option<i32> = Some(9);

fn write(node: &TestNode, name: &str, text: &str) -> String {
    let path = node.data().with_file_name(name);
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    std::fs::write(&path, text).unwrap();
    path.display().to_string()
}

fn apply(node: &TestNode, text: &str, flags: &str) -> Finished {
    cli(node, &format!("apply -f {} {flags}", write(node, "a.yaml", text)))
}

fn export(node: &TestNode) -> String {
    cli(node, "export").expect_success().stdout()
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "no {part:?} in:\n{text}");
    }
}

/// An authority and `shop-1`.
fn mesh() -> (TestNode, TestNode) {
    let hub = TestNode::with(setup(None));
    let shop = TestNode::with(setup(Some(invite(&hub, "shop-1", &[]))));
    (hub, shop)
}

fn everything() -> String {
    let day = process::run(Path::new("date"), &["-d+30days".into(), "+%F".into()], &[], None).stdout();
    include_str!("everything.yaml").split_once('\n').unwrap().1.replace("NEXT-MONTH", day.trim())
}

/// The sections of the schema, which follow from the list of governed kinds, all have an item.
fn assert_complete(schema: &Value, owner: &Value) {
    let properties = schema["properties"].as_object().unwrap().iter();
    let sections: Vec<_> = properties.filter(|(_, it)| it["items"]["type"] == "object").map(|(key, _)| key).collect();
    assert!(sections.len() > 10);
    for section in sections {
        assert!(owner[section][0].is_object(), "add an item of {section} to everything.yaml");
    }
}

#[test]
fn an_export_of_every_kind_builds_the_same_in_an_empty_mesh() {
    let ((first, _shop), (second, _other)) = (mesh(), mesh());
    let made = apply(&first, &everything(), "--strict --yes -o json").expect_success();
    assert!(!made.everything().contains("no site matches"), "the file's own labels count: {made:?}");
    let secret = write(&first, "secret", "Bearer-4711");
    for line in [
        "upstream edit plain --login me --secret-file",
        "webhook edit plain --project shop --auth-header-file",
        "identity provider edit plain --client-secret-file",
    ] {
        cli(&first, &format!("{line} {secret}")).expect_success();
    }
    let exported = export(&first);
    let mut exported_lines = exported.lines();
    for line in everything().lines() {
        assert!(exported_lines.any(|exported| exported == line), "no {line:?} at its place in:\n{exported}");
    }
    assert_eq!(apply(&first, &everything(), CHECK).expect_success().stdout(), "No changes.\n");
    let (schema, document) = (said(&first, &["export", "--schema"]), said(&first, &["export"]));
    assert_complete(&schema, &document);
    assert_complete(&schema["properties"]["projects"]["items"], &document["projects"][2]);

    let empty = export(&second);
    apply(&second, &exported, "--strict --yes").expect_success();
    assert_eq!(export(&second), exported);
    for text in [exported, document.to_string()] {
        assert_eq!(apply(&second, &text, CHECK).expect_success().stdout(), "No changes.\n");
    }
    apply(&second, &format!("{empty}sites: [{{name: shop-1, labels: {{region: ''}}}}]"), "--strict --yes")
        .expect_success();
    assert_eq!(export(&second), empty);
}

#[test]
fn a_check_of_an_export_sees_each_widening_of_access() {
    let (hub, _shop) = mesh();
    apply(&hub, &everything(), "--strict --yes").expect_success();
    let exported = export(&hub);
    let check = || apply(&hub, &exported, "--dry-run --exit-code");
    check().expect_success();
    let widenings = [
        ("settings: {self_registration: true}", "settings"),
        ("users: [{name: plain, admin: true}]", "user plain"),
        ("groups: [{name: outside, fleet_viewer: true}]", "group outside"),
        ("upstreams: [{name: plain, public: true}]", "upstream plain"),
        ("trust: [{name: plain, purposes: [image, vex]}]", "signer plain"),
        ("gates: [{name: plain, bind_pushers: false}]", "gate plain"),
        ("directories: [{name: plain, admin_groups: ['cn=all,dc=example']}]", "directory plain"),
        ("providers: [{name: plain, insecure: true}]", "provider plain"),
        ("projects: [{name: cache, public: true}]", "project cache"),
        ("projects: [{name: library, cve_allowlist: [CVE-2026-9]}]", "project library"),
        ("projects: [{name: shop, gates: [{name: production, repositories: [none]}]}]", "gate production of shop"),
        ("projects: [{name: shop, exceptions: [{name: plain, floor: true}]}]", "exception plain of shop"),
        ("projects: [{name: shop, immutable: [{name: plain, disabled: true}]}]", "rule plain of shop"),
    ];
    apply(&hub, &widenings.map(|(text, _)| text).join("\n---\n"), "--yes").expect_success();
    let drift = check();
    assert_eq!(drift.code(), DRIFT);
    assert_has(&drift.stdout(), &widenings.map(|(_, item)| item));
    assert_has(&drift.stdout(), &[&format!("{} to change", widenings.len())]);
}

#[test]
fn an_earlier_export_restores_no_ended_access_and_changes_no_stored_gate() {
    let node = TestNode::plain();
    let file = "users: [{name: ann}]\ngates: [{name: new, severity: high}, {name: old, severity: high}]";
    apply(&node, file, "--yes").expect_success();
    cli(&node, "gate edit old --bind-pushers false").expect_success();
    let exported = export(&node);
    cli(&node, "user disable ann --yes").expect_success();
    assert_has(&apply(&node, &exported, "--yes").expect_success().stdout(), &["No changes."]);

    // Version 0.6 omitted `bind_pushers` for a gate that exempts pushers.
    let strict = apply(&node, file, "--strict --yes").expect_success().everything();
    assert_has(&strict, &["gate old: bind_pushers is not reset"]);
    let binds = ["new", "old"].map(|name| said(&node, &["gate", "show", name])["bind_pushers"].clone());
    assert_eq!(binds, [true, false]);
}

#[test]
fn a_dry_run_leaves_no_trace() {
    let (hub, shop) = mesh();
    let here = hub.admin().get("/api/v2.0/mesh/sites").json()["site"].clone();
    let more = format!(
        "---\nsettings: {{read_only: true, disabled_audit_log_event_types: create_project}}\n\
         sites: [{{name: {here}, labels: {{tier: hub}}}}]"
    );
    let (empty, all) = (export(&hub), everything() + &more);
    assert_eq!(apply(&hub, &all, CHECK).code(), DRIFT);
    assert_eq!(export(&hub), empty);
    cli(&hub, "project create marker").expect_success();
    let log = tests::wait::until("the audit entry", std::time::Duration::from_secs(30), || {
        Some(hub.admin().get("/api/v2.0/auditlog-exts?page_size=100").text()).filter(|log| log.contains("marker"))
    });
    assert!(!log.contains("plain") && !log.contains("job_schedule"), "{log}");

    let unchecked = apply(&shop, "projects: [{name: new}]", "--dry-run");
    assert!(unchecked.succeeded() && unchecked.everything().contains("not checked"), "{unchecked:?}");

    apply(&hub, &all, "--yes").expect_success();
    let full = export(&hub);
    let deleting = apply(&hub, &empty, CHECK);
    assert_eq!((deleting.code(), export(&hub)), (DRIFT, full), "{deleting:?}");
}

#[test]
fn a_wrong_file_changes_nothing_and_each_error_has_its_line() {
    let (hub, _shop) = mesh();
    let wrong = [
        ("projects: [{name: a, gates: [{name: g, signed: [nobody]}]}]", "nobody"),
        ("projects: [{name: a, policies: [{name: p, windows: ['Mon-Fry 22:00-06:00']}]}]", "Fry"),
        ("projects: [{name: a, members: [{user: eve, role: guest}]}]", "user"),
        ("projects: [{name: a, grants: [{user: admin, repository: x, role: captain}]}]", "captain"),
        ("projects: [{name: b, tag_home: atlantis}]", "atlantis"),
        ("projects: [{name: c, proxy: {upstreams: [absent]}, labels: [{name: skipped}]}]", "absent"),
        ("users: [{name: one, email: a@example.org}, {name: two, email: a@example.org}]", "already exists"),
        ("groups: [{name: g, members: [one, three]}]", "three"),
        ("robots: [{name: r, rights: [{on: absent, permissions: [repository:pull]}]}]", "project"),
        ("settings: {session_timeout: 0}", "session_timeout"),
        ("schedules: [{name: gc, when: 1d, parameters: {speed: 1}}]", "speed"),
        ("schedules: [{name: laundry, when: 1d}]", "laundry"),
        ("sites: [{name: shop-1, labels: {'a b': c}}]", "a b"),
    ];
    let (before, text) = (export(&hub), wrong.map(|(text, _)| text).join("\n---\n"));
    for flags in ["--dry-run", "--yes"] {
        let errors = apply(&hub, &text, flags).expect_failure();
        assert_has(&errors, &[&format!("found {} errors. Nothing was changed", wrong.len())]);
        for (number, (_, cause)) in wrong.iter().enumerate() {
            let place = format!("a.yaml:{}:", 2 * number + 1);
            assert!(errors.lines().any(|line| line.contains(&place) && line.contains(cause)), "{cause}: {errors}");
        }
        assert_eq!(export(&hub), before);
    }
}

#[test]
fn strict_mode_undoes_changes_by_hand_but_keeps_images() {
    let node = TestNode::plain();
    let file = "projects: [{name: shop, policies: [{name: p}], retention: [{name: r, newest: 1}]}]";
    apply(&node, file, "--strict --yes").expect_success();
    let before = export(&node);
    for line in [
        "replication policy edit p --project shop --newest 3 --schedule @daily",
        "replication policy disable p --project shop",
        "project edit shop --set auto_scan=true --set public=true",
        "project edit shop --quota 1GiB",
        "label create stray --project shop",
        "settings set session_timeout=5",
    ] {
        cli(&node, line).expect_success();
    }
    assert_eq!(apply(&node, file, "--dry-run --exit-code").expect_success().stdout(), "No changes.\n");
    assert_has(&apply(&node, file, "--prune --yes").everything(), &["policy p of shop is disabled", "No changes."]);
    let diff = [
        "change  policy p of shop\n  - disabled: true\n  + disabled: false\n",
        "0 to create, 3 to change, 1 to delete",
    ];
    assert_has(&apply(&node, file, CHECK).stdout(), &diff);
    apply(&node, file, "--strict --yes --project shop").expect_success();
    assert_eq!(export(&node), before.replace("session_timeout: 60", "session_timeout: 5"));
    let of_project = cli(&node, "export --project shop").stdout();
    assert!(of_project.starts_with("projects:") && before.ends_with(&of_project), "{of_project}");
    apply(&node, file, "--strict --yes").expect_success();
    assert_eq!(export(&node), before);

    for line in ["retention disable r", "retention create all", "immutable create all"] {
        cli(&node, &format!("{line} --project shop")).expect_success();
    }
    let kept = apply(&node, file, CHECK);
    assert_eq!(
        (kept.code(), kept.stdout().as_str()),
        (DRIFT, "No changes.\nDifferences that stay: 3. See the warnings.\n")
    );
    assert_eq!(kept.everything().matches("could lose images").count(), 3, "{kept:?}");
    push::image(&node.admin(), "shop/till", "v1", "till");
    let before = export(&node);
    assert_has(&apply(&node, "users: [{name: new}]", "--strict --yes").expect_failure(), &["shop is not in the file"]);
    assert_has(&apply(&node, "", "--strict --yes").expect_failure(), &["empty"]);
    assert_eq!(export(&node), before);
}

#[test]
fn a_caller_neither_loses_nor_gains_rights() {
    let node = TestNode::plain();
    let made = apply(&node, "users: [{name: ann, admin: true}, {name: bob}]", "--yes -o json").expect_success();
    let made: Value = serde_json::from_str(&made.stdout()).unwrap();
    let [ann, bob] = [0, 1].map(|at| made["shown_once"][at]["secret"].as_str().unwrap());
    let (before, flags) =
        (export(&node), format!("--strict --yes --user ann --password-file {}", write(&node, "ann", ann)));
    for text in ["users: [{name: ann}]", "users: [{name: bob}]", "users: [{name: ann, admin: true, disabled: true}]"] {
        assert_has(&apply(&node, text, &flags).expect_failure(), &["your own", "Nothing was changed"]);
    }
    cli(&node, "project create team").expect_success();
    apply(&node, "projects: [{name: team, members: [{user: bob, role: projectAdmin}]}]", "--yes").expect_success();
    let as_bob = format!("--yes --user bob --password-file {}", write(&node, "bob", bob));
    for (fields, named) in [
        ("quota: 1GiB", "project team: quota: "),
        ("scanner: other", "project team: scanner: "),
        ("public: true, proxy: {upstreams: [other]}", "project team: proxy.upstreams: "),
    ] {
        assert_has(&apply(&node, &format!("projects: [{{name: team, {fields}}}]"), &as_bob).expect_failure(), &[named]);
    }
    cli(&node, "project delete team --yes").expect_success();
    cli(&node, "project create vault").expect_success();
    let (admin, bob) = (node.admin(), node.web().signed_in("bob", bob));
    admin.post_json("/api/v2.0/mesh/dry-runs", &json!({ "id": 1 })).expect(200);
    bob.post_json("/api/v2.0/mesh/dry-runs", &json!({ "id": 2 })).expect(200);
    for (caller, id, method, path, status) in [
        (&bob, 1, "GET", "/projects/library", 412),
        (&bob, 2, "GET", "/projects/vault", 404),
        (&bob, 2, "DELETE", "/projects/library", 403),
        (&admin, 1, "POST", "/mesh/node/gc", 400),
        (&admin, 1, "DELETE", "/projects/library", 200),
        (&admin, 1, "GET", "/projects/library", 404),
        (&bob, 2, "GET", "/projects/library", 200),
    ] {
        let request = json!({ "id": id, "method": method, "path": format!("/api/v2.0{path}") });
        caller.post_json("/api/v2.0/mesh/dry-runs/requests", &request).expect(status);
    }
    assert!(export(&node).starts_with(&before));
    for id in 2..20 {
        bob.post_json("/api/v2.0/mesh/dry-runs", &json!({ "id": id })).expect(200);
    }
    let status = |id: u32| {
        let request = json!({ "id": id, "method": "GET", "path": "/api/v2.0/projects/library" });
        bob.post_json("/api/v2.0/mesh/dry-runs/requests", &request).status
    };
    assert_eq!((status(2), status(19)), (412, 200), "the oldest makes room");
    cli(&node, "project edit library --set public=false").expect_success();
    assert_eq!(status(19), 412, "the copy shows a project that is private now");
    bob.post_json("/api/v2.0/mesh/dry-runs", &json!({ "id": 19 })).expect(200);
    cli(&node, "project create later").expect_success();
    assert_eq!(status(19), 412, "the copy may have made up that name");
}

#[test]
fn files_and_directories_are_merged_and_doubts_are_reported() {
    let node = TestNode::plain();
    let hook = "{name: chat, url: 'http://127.0.0.1:9/in/token4711', event_types: [push]}";
    write(&node, "all/shop.YML", &format!("\u{feff}projects:\r\n- name: shop\r\n  webhooks: [{hook}]\r\n"));
    write(&node, "all/more/policy.toml", "[[projects]]\nname='shop'\npolicies=[{name='p', sites=['tier=stores']}]");
    write(&node, "all/.github/ci.yaml", "on: push");
    let directory = write(&node, "all/README.md", "Ours").replace("/README.md", "");
    // The node stores this URL without its last slash.
    let (text, flags) = ("scanners: [{name: s, url: 'http://127.0.0.1:9/'}]", format!("-f {directory}"));
    let done = apply(&node, text, &format!("{flags} --yes")).expect_success().everything();
    assert_has(&done, &["4 created", "policy p of shop: no site matches \"tier=stores\""]);
    apply(&node, text, &format!("{flags} --dry-run --exit-code")).expect_success();
    assert_eq!(apply(&node, "sites: [{name: shop-9}]", "--dry-run --exit-code").code(), DRIFT);
    let exported = export(&node);
    assert!(exported.contains("name: chat") && !exported.contains("4711"), "{exported}");
    apply(&node, &exported, CHECK).expect_success();
    let moved = "projects: [{name: shop, webhooks: [{name: chat, url: 'http://127.0.0.1:9/new'}]}]";
    for flags in ["--dry-run", "--dry-run -o json"] {
        assert!(!apply(&node, moved, flags).expect_success().everything().contains("4711"));
    }
}

#[test]
fn an_omission_exposes_nothing() {
    let node = TestNode::plain();
    // The parts between bars are left out of the second file.
    let marked = "settings: {|auth_mode: ldap_auth|}
directories: [{name: harbor, servers: ['ldaps://127.0.0.1:9'], base_dn: dc=a|, filter: (ou=it)|}]
users: [{name: ann|, disabled: true||, login_at: [hq]|}]
upstreams: [{name: out, url: 'http://127.0.0.1:9'}]
replication_rules: [{name: r, to: out|, repositories: open/**||, enabled: false|}]
gates: [{name: g, severity: high|, mode: enforce|}]
projects:
- {name: cache, members: [{user: ann, role: Guest}], proxy: {upstreams: [out]|, allow: [a]||, deny: [b]|}}
- {name: shop, policies: [{name: a|, allowed_regions: [eu]|}|, {name: b, allowed_regions: [eu]}|]}";
    apply(&node, &marked.replace('|', ""), "--strict --yes").expect_success();
    let shorter: String = marked.split('|').step_by(2).collect();
    let kept = format!("No changes.\nDifferences that stay: {}.", marked.matches('|').count() / 2);
    assert_has(&apply(&node, &shorter, "--strict --yes").everything(), &[&kept]);
}
