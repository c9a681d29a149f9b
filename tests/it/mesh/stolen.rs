//! "A box was stolen" on real nodes. The commands are read from the page and run by a shell. The page says `--since 2h`,
//! so the nodes begin with clocks three hours behind.

use tests::mesh::sites::own_name;
use tests::push::PushedImage;
use tests::web::Web;
use tests::{process, tools};

use super::*;

const PAGE: &str = include_str!("../../../docs/how-to/stolen-box.md");

const HOUR: i64 = 60 * 60;

/// A shell function that plays the operator: it names the node, confirms, and gives the passphrase.
const OPERATOR: &str = r#"portolan() {
    case "$3" in sign | export) set -- "$@" --passphrase-file passphrase ;; esac
    "$PROGRAM" "$@" --data "$DATA" --yes
}"#;

/// The blocks of the page. A further one fails every test here until it is run.
fn blocks() -> [&'static str; 5] {
    let blocks = PAGE.split("```sh\n").skip(1).map(|rest| rest.split_once("```").unwrap().0);
    blocks.collect::<Vec<_>>().try_into().unwrap()
}

/// The operator's working directory.
struct Desk(tempfile::TempDir);

impl Desk {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn with_root_key(first: &TestNode) -> Self {
        let desk = Self::new();
        desk.run(first, "echo correct horse battery > passphrase; portolan mesh root export portolan-root");
        desk
    }

    fn run(&self, node: &TestNode, commands: &str) -> String {
        let paths = [("PROGRAM", tests::node::binary()), ("DATA", node.data())];
        let environment = paths.map(|(name, path)| (name.to_owned(), path.display().to_string()));
        let arguments = ["-ec".to_owned(), format!("{OPERATOR}\n{commands}")];
        let outcome = process::run(&tools::require("sh"), &arguments, &environment, Some(self.0.path()));
        assert!(outcome.succeeded(), "{commands}: {}\n{}", outcome.everything(), node.log());
        outcome.everything()
    }
}

fn start(hours_ago: i64, token: Option<String>) -> TestNode {
    let mut node = TestNode::with(Setup { skew: -hours_ago * HOUR, ..setup(token) });
    node.setup_mut().environment.clear();
    node
}

fn restart<const N: usize>(hours_ago: i64, mut nodes: [&mut TestNode; N]) {
    for node in &mut nodes {
        node.stop();
        node.setup_mut().skew = -hours_ago * HOUR;
    }
    for node in nodes {
        node.restart();
    }
}

/// A client of `site` with a new robot of the project.
fn robot(authority: &TestNode, site: &TestNode, project: &str) -> impl Fn(&TestNode) -> Web + use<> {
    let made = said(authority, &["robot", "create", "ci", "--project", project]);
    let client =
        move |node: &TestNode| node.web().signed_in(made["name"].as_str().unwrap(), made["secret"].as_str().unwrap());
    let may_push =
        ["why", "denied", &format!("{project}/app"), "--as", &format!("robot${project}+ci"), "--action", "push"];
    wait::until("the robot", SOON, || site.cli(&may_push).succeeded().then_some(()));
    client
}

#[track_caller]
fn serves(node: &TestNode, project: &str, image: &PushedImage) {
    let blob = |bytes: &[u8]| format!("blobs/{}", tests::image::digest_of(bytes));
    let paths = ["manifests/1".to_owned(), blob(&image.config), blob(&image.layers[0])];
    let pull = || {
        let [manifest, config, layer] =
            paths.each_ref().map(|path| node.web().get(&format!("/v2/{project}/app/{path}")));
        (manifest.text().as_bytes() == image.manifest && config.status == 200 && layer.status == 200).then_some(())
    };
    assert!(wait::within(SOON, pull).is_some(), "{}", node.log());
    node.await_kept();
}

fn stands(node: &TestNode, name: &str, standing: &str) {
    wait::until(&format!("{name} to be {standing}"), SOON, || {
        (site(node, name)?["standing"] == standing).then_some(())
    });
}

fn until_upgraded(node: &TestNode) {
    wait::until("the level", SOON, || (said(node, &["mesh", "status"])["level"].as_u64()? > 1).then_some(()));
}

#[track_caller]
fn shows(output: &str, heading: &str, item: &str) {
    assert!(
        output.lines().any(|line| line.trim_start().starts_with(heading) && line.ends_with(item)),
        "{heading} {item}:\n{output}"
    );
}

fn tag(image: &PushedImage) -> String {
    format!("tag library/app:1 {}", &image.digest[..19])
}

#[test]
fn a_stolen_box_is_revoked_and_the_time_corrected_as_the_page_says() {
    let ([at_once, two_hours, half_an_hour, ..], desk) = (blocks(), Desk::new());
    let mut first = start(3, None);
    let mut shop = start(3, Some(invite(&first, "shop-7", &[])));
    let ci = robot(&first, &shop, "library");
    let older = push::image(&ci(&shop), "library/app", "1", "three hours ago");
    serves(&first, "library", &older);
    restart(1, [&mut first, &mut shop]);
    let newer = push::image(&ci(&shop), "library/app", "1", "an hour ago");
    serves(&first, "library", &newer);
    drop(shop);
    restart(0, [&mut first]);

    shows(&desk.run(&first, at_once), "stays", &tag(&newer));
    stands(&first, "shop-7", "ended");
    let (dry_run, correction) = two_hours.split_once('\n').unwrap();
    for (command, live) in [(dry_run, &newer), (correction, &older)] {
        let output = desk.run(&first, command);
        shows(&output, "goes", &tag(&newer));
        shows(&output, "goes", &format!("image library/app {}", &newer.digest[..19]));
        shows(&output, "comes back", &tag(&older));
        serves(&first, "library", live);
    }
    shows(&desk.run(&first, at_once), "stays", &tag(&older));
    serves(&first, "library", &older);

    // Wrong times are named, and the page's correction brings everything back.
    assert!(desk.run(&first, "portolan mesh revoke shop-7 --since $(date +%s) --dry-run").contains("read as seconds"));
    for (since, words) in [(1_800_000_000, "looks like seconds"), (1_800_000_000_000_000_u64, "in the future")] {
        let request = serde_json::json!({ "site": "shop-7", "how": "compromised", "since": since });
        assert!(first.admin().post_json("/api/v2.0/mesh/endings", &request).expect(400).text().contains(words));
    }
    assert!(desk.run(&first, "portolan mesh revoke shop-7 --since 2").contains("before shop-7 joined"));
    assert!(tags(&first, "library/app").is_empty());
    shows(&desk.run(&first, half_an_hour), "comes back", &tag(&newer));
    serves(&first, "library", &newer);

    // A late correction does not hit the box that took the name.
    let stolen = site(&first, "shop-7").unwrap()["node"].as_str().unwrap().to_owned();
    let replacement = start(0, Some(invite(&first, "shop-7", &[])));
    assert!(desk.run(&first, &format!("! {correction}")).contains(&format!("Oldest first: {stolen}")));
    desk.run(&first, &correction.replace("shop-7", &stolen));
    serves(&replacement, "library", &older);
}

#[test]
fn a_verdict_reaches_pushes_that_the_authority_had_not_heard_of() {
    let mut first = start(0, None);
    let mut hub = start(0, Some(invite(&first, "hub", &["--authority"])));
    let shop = start(0, Some(invite(&first, "shop-7", &[])));
    until_administered(&hub);
    until_upgraded(&first);
    knows_three(&shop);
    first.stop();
    push::project(&hub.admin(), "fresh", true);
    let good = ["library", "fresh"].map(|project| {
        let good = push::image(&hub.admin(), &format!("{project}/app"), "1", "good");
        serves(&shop, project, &good);
        let thief = robot(&hub, &shop, project)(&shop);
        serves(&hub, project, &push::image(&thief, &format!("{project}/app"), "1", "evil"));
        (project, good)
    });
    drop(shop);
    hub.stop();
    first.restart();
    Desk::new().run(&first, blocks()[0]);
    hub.restart();
    for (project, good) in &good {
        serves(&hub, project, good);
        serves(&first, project, good);
    }
}

#[test]
fn a_home_undoes_the_tags_that_it_signed_for_a_thief() {
    let first = start(0, None);
    let mut home = start(0, Some(invite(&first, "plant", &[])));
    let shop = start(0, Some(invite(&first, "shop-7", &[])));
    until_upgraded(&first);
    until_upgraded(&home);
    knows_three(&shop);
    let desk = Desk::with_root_key(&first);
    desk.run(&first, "portolan project edit library --set tag_home=plant");
    let ci = robot(&first, &shop, "library");
    for node in [&home, &shop] {
        let project = || ci(node).get("/api/v2.0/projects/library").json();
        wait::until("the home", SOON, || (project()["metadata"]["tag_home"] == "plant").then_some(()));
        assert!(!node.web().get("/api/v2.0/projects/library").expect(200).text().contains("plant"), "a stranger");
    }
    let good = push::image(&ci(&first), "library/app", "1", "good");
    let [.., evil] = ["new", "mended", "1"].map(|tag| push::image(&ci(&shop), "library/app", tag, tag));
    let mended = push::image(&ci(&first), "library/app", "mended", "a later honest push");
    serves(&first, "library", &evil);
    drop(shop);
    let manifest = |name: &str| first.web().get(&format!("/v2/library/app/manifests/{name}"));
    let settles = |live: &PushedImage, names: &[&str], evil_status| {
        serves(&first, "library", live);
        wait::until("the tags and the thief's image", SOON, || {
            (tags(&first, "library/app") == names && manifest(&evil.digest).status == evil_status).then_some(())
        });
        assert_eq!(manifest("mended").body, mended.manifest);
    };

    home.stop();
    let output = desk.run(&first, blocks()[1]);
    shows(&output, "goes", &tag(&evil));
    shows(&output, "comes back", &tag(&good));
    home.restart();
    settles(&good, &["1", "mended"], 404);

    shows(&desk.run(&first, "portolan mesh revoke shop-7 --since 0s"), "comes back", &tag(&evil));
    settles(&evil, &["1", "mended", "new"], 200);

    shows(&desk.run(&first, &blocks()[4].replace("FIRST-SITE", "shop-7")), "goes", &tag(&evil));
    settles(&good, &["1", "mended"], 404);
}

#[test]
fn a_stolen_authority_is_suspended_and_its_own_suspension_ends_with_it() {
    let first = start(0, None);
    let hub = start(0, Some(invite(&first, "hub", &["--authority"])));
    let (desk, founder) = (Desk::with_root_key(&first), own_name(&first));
    let sign = "portolan mesh root sign - --key portolan-root | portolan mesh root apply -";
    until_upgraded(&hub);
    desk.run(&hub, &format!("portolan mesh root request authority hub | {sign}"));
    desk.run(&hub, &format!("portolan mesh suspend {founder}"));
    stands(&first, &founder, "suspended");
    let (suspend, revoke) = blocks()[3].split_once('\n').unwrap();
    desk.run(&first, suspend);
    stands(&first, "hub", "suspended");
    let refusal = hub.cli(&["--site", &founder, "mesh", "invite", "evil", "--authority"]).expect_failure();
    assert!(refusal.contains("the forwarding site is suspended"), "{refusal}");
    push::image(&first.admin(), "library/app", "1", "pushes go on");
    shows(&desk.run(&first, "portolan mesh root request revoke hub --dry-run"), "goes", "site hub");
    desk.run(&first, revoke);
    stands(&first, "hub", "ended");
    invite(&first, "shop", &[]);
}

#[test]
fn the_root_undoes_what_a_stolen_first_site_did() {
    let mut first = start(3, None);
    let mut hub = start(3, Some(invite(&first, "hub", &["--authority"])));
    let mut shop = start(3, Some(invite(&first, "shop", &[])));
    let (desk, ci) = (Desk::with_root_key(&first), robot(&first, &shop, "library"));
    let honest = push::image(&ci(&shop), "library/app", "1", "honest");
    serves(&hub, "library", &honest);
    until_upgraded(&hub);
    restart(0, [&mut first, &mut hub, &mut shop]);

    let evil = start(0, Some(invite(&first, "evil", &["--authority"])));
    desk.run(&first, "portolan mesh revoke shop --since 1");
    stands(&hub, "evil", "in");
    wait::until("the thief's verdict", SOON, || tags(&hub, "library/app").is_empty().then_some(()));

    let too_early = format!("! portolan mesh root request revoke {} --since 4h", own_name(&first));
    assert!(desk.run(&hub, &too_early).contains("this site would be removed too"));
    let output = desk.run(&hub, &blocks()[4].replace("FIRST-SITE", &own_name(&first)));
    for (heading, item) in
        [("goes", "site evil"), ("stays", "site hub"), ("comes back", "site shop"), ("comes back", &tag(&honest))]
    {
        shows(&output, heading, item);
    }
    serves(&hub, "library", &honest);
    serves(&shop, "library", &push::image(&ci(&hub), "library/app", "1", "after the verdict"));
    for node in [&hub, &shop] {
        wait::until("the thief's machine to be out", SOON, || site(node, "evil").is_none().then_some(()));
    }
    let mut names = (0..).map(|n| format!("evil-{n}"));
    wait::until("the thief's machine to stop inviting", SOON, || {
        evil.cli(&["mesh", "invite", &names.next()?]).everything().contains("refuses this site").then_some(())
    });
}
