//! Every way to end access, against every way to lose the metadata at once. The access stays ended, or a problem says so.

use std::fs;
use std::sync::Arc;

use base::os::{RealDisk, RealEntropy};
use serde_json::json;
use storage::identity::IdentityFiles;
use tests::mesh::{SOON, invite, setup};
use tests::node::{ADMIN, PASSWORD, TestNode};
use tests::web::Web;
use tests::{push, wait};

const FIRST: &str = "First-password-1";
const SECOND: &str = "Second-password-2";
const GAP: &str = "may have lost changes of access";
/// The ending for which the test uses the API, because the command reads its standard input.
const NEW_PASSWORD: &str = "user passwd";

/// The holder of the access that a command ends.
#[derive(Clone, Copy)]
enum Holder {
    Visitor,
    Member,
    Robot,
    AccessKey,
}

/// The commands that end access to the image `NAME/app:1`. The project, its member and its robot are called `NAME`.
const ENDINGS: [(Holder, &str); 11] = [
    (Holder::Visitor, "project edit NAME --public false"),
    (Holder::Visitor, "artifact block DIGEST --reason miner"),
    (Holder::Visitor, "project edit NAME --set enable_content_trust_cosign=true"),
    (Holder::Robot, "robot delete NAME --project NAME"),
    (Holder::Robot, "robot disable NAME --project NAME"),
    (Holder::Robot, "robot refresh NAME --project NAME"),
    (Holder::Member, "member remove NAME --project NAME"),
    (Holder::Member, "user disable NAME"),
    (Holder::Member, "user delete NAME"),
    (Holder::Member, NEW_PASSWORD),
    (Holder::AccessKey, "key delete NAME --of NAME"),
];

/// Runs a command that must succeed, and returns its output.
pub(crate) fn run(node: &TestNode, line: &str) -> String {
    node.cli(&Vec::from_iter(line.split(' ').chain(["--yes"]))).expect_success().stdout().trim().to_owned()
}

/// Creates an ordinary account, and returns its client.
pub(crate) fn account(node: &TestNode, name: &str) -> Web {
    let user = json!({ "username": name, "password": FIRST, "email": format!("{name}@example.org"), "realname": name });
    node.admin().post_json("/api/v2.0/users", &user).expect(201);
    node.web().signed_in(name, FIRST)
}

/// Changes the caller's own password to [`SECOND`].
fn change_password(web: &Web, old: &str) {
    let id = web.get("/api/v2.0/users/current").json()["user_id"].clone();
    let change = json!({ "old_password": old, "new_password": SECOND }).to_string();
    let headers = [("Content-Type", "application/json")];
    web.send("PUT", &format!("/api/v2.0/users/{id}/password"), &headers, change.as_bytes()).expect(200);
}

/// Access that works, and the command that ends it.
struct Access {
    project: String,
    login: Option<(String, String)>,
    ending: String,
}

impl Access {
    fn give(node: &TestNode, name: &str, holder: Holder, ending: &str) -> Self {
        push::project(&node.admin(), name, matches!(holder, Holder::Visitor));
        let image = push::image(&node.admin(), &format!("{name}/app"), "1", name);
        let member = || {
            let web = account(node, name);
            run(node, &format!("member add {name} --project {name} --role guest"));
            web
        };
        let login = match holder {
            Holder::Visitor => None,
            Holder::Member => {
                member();
                Some((name.to_owned(), FIRST.to_owned()))
            }
            Holder::Robot => {
                let secret = run(node, &format!("robot create {name} --project {name} --permission pull"));
                Some((format!("robot${name}+{name}"), secret))
            }
            Holder::AccessKey => {
                let web = member();
                let id = web.get("/api/v2.0/users/current").json()["user_id"].clone();
                let key = web.post_json(&format!("/api/v2.0/mesh/users/{id}/keys"), &json!({ "name": name }));
                Some((name.to_owned(), key.expect(201).json()["secret"].as_str().unwrap().to_owned()))
            }
        };
        let ending = ending.replace("NAME", name).replace("DIGEST", &image.digest);
        Self { project: name.to_owned(), login, ending }
    }

    fn works(&self, node: &TestNode) -> bool {
        let web = self.login.as_ref().map_or_else(|| node.web(), |(name, secret)| node.web().signed_in(name, secret));
        web.get(&format!("/v2/{}/app/manifests/1", self.project)).status == 200
    }
}

/// Gives each access, takes a snapshot, and ends the access. `isolate` runs before the endings.
fn end_all(node: &TestNode, isolate: impl FnOnce()) -> Vec<Access> {
    let give = |(at, (holder, ending))| Access::give(node, &format!("case{at}"), holder, ending);
    let all = Vec::from_iter(ENDINGS.into_iter().enumerate().map(give));
    run(node, "snapshot");
    isolate();
    for access in &all {
        assert!(access.works(node), "before: {}", access.ending);
        if access.ending == NEW_PASSWORD {
            change_password(&node.web().signed_in(&access.project, FIRST), FIRST);
        } else {
            run(node, &access.ending);
        }
        assert!(!access.works(node), "after: {}", access.ending);
    }
    all
}

fn assert_ended(node: &TestNode, all: &[Access]) {
    for access in all {
        assert!(!access.works(node), "after the recovery: {}", access.ending);
        node.admin().get(&format!("/api/v2.0/projects/{}/repositories/app/artifacts/1", access.project)).expect(200);
    }
    let changed = all.iter().find(|access| access.ending == NEW_PASSWORD).unwrap();
    node.web().signed_in(&changed.project, SECOND).get("/v2/").expect(200);
    assert!(!problems(node).contains(GAP));
}

fn problems(node: &TestNode) -> String {
    node.cli(&["problem", "list", "--output", "json"]).everything()
}

/// Kills a lone node, removes these files, and rebuilds it. Returns the command's output.
pub(crate) fn rebuild_without(node: &mut TestNode, files: &[&str]) -> String {
    node.kill9();
    for file in files {
        fs::remove_file(node.data().join(file)).unwrap();
    }
    let output = run(node, "rebuild-index");
    node.restart();
    output
}

#[test]
fn ended_access_stays_ended_after_each_rebuild() {
    let mut node = TestNode::plain();
    let all = end_all(&node, || ());
    for _ in 0..2 {
        assert!(rebuild_without(&mut node, &["meta.redb"]).contains("differs in 0 places"));
        assert_ended(&node, &all);
    }
}

#[test]
fn ended_access_stays_ended_after_healing_though_no_other_site_knew() {
    let mut hub = TestNode::with(setup(None));
    let mut shop = TestNode::with(setup(Some(invite(&hub, "shop", &["--project", "library"]))));
    let all = end_all(&hub, || shop.stop());
    // Only a site that has noted its peers beside its keys heals by itself.
    let identity = IdentityFiles { fs: Arc::new(RealDisk), data: hub.data(), entropy: Arc::new(RealEntropy) };
    wait::until("the note of a peer", SOON, || identity.had_peers().filter(|had_peers| *had_peers));
    hub.kill9();
    fs::write(hub.data().join("meta.redb"), "").unwrap();
    shop.restart();
    hub.restart();
    assert_ended(&hub, &all);
}

#[test]
fn what_a_rebuild_can_not_keep_is_a_problem() {
    let mut node = TestNode::plain();
    let image = push::image(&node.admin(), "shop/app", "1", "leak");
    run(&node, "snapshot");
    let target = format!("/v2/shop/app/manifests/{}", image.digest);
    node.admin().send("DELETE", &target, &[], &[]).expect(202);
    run(&node, "audit list");
    assert!(rebuild_without(&mut node, &["meta.redb", "meta.journal"]).contains("the journal is incomplete"));
    let listed = || [GAP, &format!("shop/app@{}", image.digest)].map(|text| problems(&node).contains(text));
    assert_eq!(listed(), [true, true]);
    assert!(node.cli(&["status"]).everything().contains("open, 0 acknowledged"));

    node.admin().send("DELETE", &target, &[], &[]).expect(202);
    assert_eq!(listed(), [true, false]);
}

#[test]
fn the_administrators_old_password_returns_by_no_restart_and_no_rebuild() {
    let mut node = TestNode::plain();
    run(&node, "snapshot");
    change_password(&node.admin(), PASSWORD);
    let statuses =
        |node: &TestNode| [PASSWORD, SECOND].map(|password| node.web().signed_in(ADMIN, password).get("/v2/").status);
    node.stop();
    node.restart();
    assert_eq!(statuses(&node), [401, 200]);
    rebuild_without(&mut node, &["meta.redb"]);
    assert_eq!(statuses(&node), [401, 200]);
}
