//! Webhooks of whole nodes: across a crash, in a mesh, by `apply` and by `import harbor`.

mod syslog;

use std::sync::atomic::Ordering;

use serde_json::{Value, json};
use tests::mesh::accounts::{PILOT, appoint, enrol, until_let_in};
use tests::mesh::{SOON, has_project, invite, said, setup, tags};
use tests::node::{ADMIN, PASSWORD, TestNode};
use tests::webhooks::{Delivery, Receiver};
use tests::{push, wait};

fn pushed_tags(deliveries: &[Delivery]) -> Vec<&str> {
    deliveries.iter().map(|it| it.body["event_data"]["resources"][0]["tag"].as_str().unwrap_or("none")).collect()
}

/// Creates a webhook for pushes.
fn create(node: &TestNode, project: &str, name: &str, more: &[&str]) {
    node.cli(&[&["webhook", "create", name, "--project", project, "--event", "push"], more].concat()).expect_success();
}

fn file(node: &TestNode, name: &str, text: &str) -> String {
    let path = node.data().join("..").join(name);
    std::fs::write(&path, text).unwrap();
    path.display().to_string()
}

#[test]
fn events_wait_for_their_receiver_across_a_crash() {
    let mut node = TestNode::plain();
    let receiver = Receiver::for_node(&node);
    receiver.status.store(503, Ordering::SeqCst);
    create(&node, "library", "ci", &["--url", &receiver.url, "--signing-secret-file", &file(&node, "key", "a key\n")]);
    push::image(&node.admin(), "library/app", "1", "1");
    let refused = receiver.until(503, 1);
    // The node is killed right after the 201, before it has queued this event.
    push::image(&node.admin(), "library/app", "2", "2");
    node.kill9();
    receiver.status.store(200, Ordering::SeqCst);
    node.restart();
    push::image(&node.admin(), "library/app", "3", "3");
    let taken = receiver.until(200, 3);
    assert_eq!(pushed_tags(&taken), ["1", "2", "3"]);
    let id = |it: &Delivery| it.request.header("webhook-id").to_owned();
    assert_eq!(id(&refused[0]), id(&taken[0]));
    assert!(taken[0].request.header("webhook-signature").starts_with("v1,"), "{taken:?}");
    assert_eq!(taken[2].body["event_data"]["resources"][0]["resource_url"], node.registry().reference("library/app:3"));

    let listed =
        node.cli(&["events", "--project", "library", "--type", "push", "-o", "json"]).expect_success().stdout();
    let events: Vec<Value> = listed.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(events[0]["id"], id(&taken[0]));
    let rest = node.cli(&["events", "--since", events[1]["cursor"].as_str().unwrap()]).expect_success().stdout();
    assert!(rest.lines().count() == 1 && rest.contains("library/app:3"), "{rest}");
    let log = node.cli(&["webhook", "log", "ci", "--project", "library"]).expect_success().stdout();
    assert!(log.contains("library/app:2") && log.contains("Success"), "{log}");
}

#[test]
fn a_push_at_a_shop_that_was_cut_off_is_sent_once_by_the_site_with_the_secret() {
    let mut hub = TestNode::with(setup(None));
    enrol(&hub.admin(), "ann");
    appoint(&hub.admin(), "library", "ann", 1);
    push::project(&hub.admin(), "vault", false);
    let (central, each) = (Receiver::for_node(&hub), Receiver::for_node(&hub));
    let shop = TestNode::with(setup(Some(invite(&hub, "shop", &["--project", "library"]))));
    until_let_in(&shop, "ann", PILOT);
    for node in [&hub, &shop] {
        wait::until("level 2", SOON, || (said(node, &["mesh", "status"])["level"] != 1).then_some(()));
    }
    create(&hub, "vault", "private", &["--url", &central.url]);
    create(&hub, "library", "central", &["--url", &central.url, "--auth-header-file", &file(&hub, "h", "Bearer hq")]);
    create(&hub, "library", "each", &["--url", &each.url, "--sent-by", "*"]);
    let foreign = hub.cli(&["webhook", "edit", "private", "--project", "vault", "--sent-by", "shop"]).expect_failure();
    assert!(foreign.contains("holds this project"), "{foreign}");
    let listed = || said(&shop, &["webhook", "list", "--project", "library"]);
    wait::until("the webhooks at the shop", SOON, || (listed().as_array().unwrap().len() == 2).then_some(()));
    assert_eq!([&listed()[0]["delivery"]["state"], &listed()[0]["auth_header"]], [&json!("elsewhere"), &Value::Null]);
    assert!(!has_project(&shop, "vault"));

    hub.stop();
    push::image(&shop.web().signed_in("ann", PILOT), "library/app", "offline", "offline");
    assert_eq!(pushed_tags(&each.until(200, 1)), ["offline"]);
    hub.restart();
    wait::until("the push at the hub", SOON, || (tags(&hub, "library/app") == ["offline"]).then_some(()));
    // Each site sends in order, so a repeat would come before these.
    push::image(&hub.admin(), "library/app", "hub", "hub");
    each.until(200, 2);
    wait::until("the push at the shop", SOON, || (tags(&shop, "library/app").len() == 2).then_some(()));
    push::image(&shop.web().signed_in("ann", PILOT), "library/app", "last", "last");
    assert_eq!(pushed_tags(&each.until(200, 3)), ["offline", "hub", "last"]);
    let sent = central.until(200, 3);
    assert_eq!(pushed_tags(&sent), ["offline", "hub", "last"]);
    assert!(sent.iter().all(|it| it.request.header("authorization") == "Bearer hq"), "{sent:?}");
    assert_eq!(sent[0].body["event_data"]["custom_attributes"]["site"], "shop");
}

#[test]
fn webhooks_come_by_apply_and_by_import_which_sends_no_event() {
    let (far, near) = (TestNode::plain(), TestNode::plain());
    let receiver = Receiver::for_node(&near);
    let webhook = format!("{{ name: chat, url: '{}', format: Slack, event_types: [scan-failed, push] }}", receiver.url);
    let wanted = file(&far, "wanted.yaml", &format!("projects: [{{ name: shop, webhooks: [{webhook}] }}]"));
    far.cli(&["apply", "-f", &wanted, "--yes"]).expect_success();
    let shown = || said(&far, &["webhook", "show", "chat", "--project", "shop"])["update_time"].take();
    let (before, again) = (shown(), far.cli(&["apply", "-f", &wanted, "--yes"]).expect_success().everything());
    assert!(before == shown() && again.contains("No changes."), "{again}");
    push::image(&far.admin(), "shop/app", "old", "old");

    let (url, password) = (far.registry().address(), file(&near, "password", PASSWORD));
    let import = ["import", "harbor", &url, "--login", ADMIN, "--secret-file", &password];
    assert_eq!(said(&near, &import)["governed"]["webhooks"], json!([{ "project": "shop", "name": "chat" }]));
    assert_eq!(said(&near, &import)["governed"]["webhooks"], json!([]));
    push::image(&near.admin(), "shop/app", "new", "new");
    let text = receiver.until(200, 1)[0].body["text"].to_string();
    assert!(text.contains("Pushed: shop/app:new by admin"), "{text}");
}

#[test]
fn events_name_the_public_host_and_without_one_a_new_webhook_warns() {
    let mut node = TestNode::plain();
    let receiver = Receiver::for_node(&node);
    let warns = |node: &TestNode, name: &str| {
        let created =
            node.cli(&["webhook", "create", name, "--project", "library", "--event", "push", "--url", &receiver.url]);
        created.expect_success().everything().contains("http.public_url")
    };
    assert!(warns(&node, "first"));
    node.stop();
    node.setup_mut().environment.push(("PORTOLAN__HTTP__PUBLIC_URL".into(), "http://registry.example.org".into()));
    node.restart();
    assert!(!warns(&node, "second"));
    node.cli(&["webhook", "test", "first", "--project", "library"]).expect_success();
    let event = receiver.until(200, 1).remove(0).body;
    assert_eq!(event["event_data"]["resources"][0]["resource_url"], "registry.example.org/library/webhook-test:test");
}
