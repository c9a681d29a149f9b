//! Every stored thing, with every damage, at every kind of site. The node serves all that still exists anywhere, or it
//! refuses with the next step. The things are those that a real node has written, so a new file enters by itself.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Duration;

use tests::engines::{Cluster, ObjectStore};
use tests::mesh::{invite, setup, until_administered};
use tests::node::TestNode;
use tests::push::{self, PushedImage};
use tests::{process, wait};

const APP: &str = "library/app";
const TAGS: [&str; 2] = ["earlier", "later"];
const LIMIT: Duration = Duration::from_secs(60);
/// Parts of the messages that name a next step.
const STEPS: [&str; 3] = ["portolan rebuild-index", "put the file back", "meta.newest"];

/// Files or objects by name.
type Stored = BTreeMap<String, Vec<u8>>;
/// Makes the damaged content from the present and the older one. `None` is none at all.
type Damage = fn(&[u8], Option<&Vec<u8>>) -> Option<Vec<u8>>;

const DAMAGES: [(&str, Damage); 5] = [
    ("missing", |_, _| None),
    ("empty", |_, _| Some(Vec::new())),
    ("cut short", |bytes, _| Some(bytes[..bytes.len() / 2].to_vec())),
    ("a page of zeros", |bytes, _| {
        let page = bytes.windows(5).rposition(|it| it == b"later").unwrap_or(0) / 4096;
        Some(bytes.iter().enumerate().map(|(at, byte)| if at / 4096 == page { 0 } else { *byte }).collect())
    }),
    ("an older copy", |bytes, older| Some(older.map_or(bytes, Vec::as_slice).to_vec())),
];
/// The same for the database. Its older copy is a standby.
const STATEMENTS: [(&str, &str); 5] = [
    ("missing", "drop owned by portolan"),
    ("empty", "truncate portolan_log, portolan_checkpoint"),
    ("cut short", "delete from portolan_log where seq > 3"),
    ("a page of zeros", "update portolan_log set body = decode(repeat('00', 4096), 'hex')"),
    ("an older copy", "select"),
];

fn files(data: &Path) -> Stored {
    let names = process::output("find", &[data.to_str().unwrap(), "-type", "f", "-printf", "%P\n"]);
    names.lines().map(|name| (name.to_owned(), fs::read(data.join(name)).unwrap())).collect()
}

fn set_files(data: &Path, state: &Stored) {
    process::output("find", &[data.to_str().unwrap(), "-type", "f", "-delete"]);
    state.iter().for_each(|(name, bytes)| fs::write(data.join(name), bytes).unwrap());
}

fn objects(store: Option<&ObjectStore>) -> Stored {
    store
        .into_iter()
        .flat_map(|store| store.objects("site").into_iter().map(|name| (name.clone(), store.get(&name))))
        .collect()
}

/// Each state that differs from `now` by one damage, with the name of the damaged thing and that of the damage.
fn damaged<'a>(now: &'a Stored, older: &'a Stored) -> impl Iterator<Item = (&'a str, &'static str, Option<Vec<u8>>)> {
    let all = now.iter().flat_map(move |(name, bytes)| {
        DAMAGES.map(|(how, damage)| (name.as_str(), how, damage(bytes, older.get(name))))
    });
    all.filter(|(name, _, bytes)| bytes.as_ref() != now.get(*name))
}

fn serves(node: &TestNode, images: &[PushedImage]) -> bool {
    let gets = |path: String, bytes: &[u8]| {
        node.web().try_send("GET", &format!("/v2/{APP}/{path}"), &[], &[]).is_some_and(|it| it.body == bytes)
    };
    TAGS.iter().zip(images).all(|(tag, image)| {
        gets(format!("manifests/{tag}"), &image.manifest)
            && image.layers.iter().all(|it| gets(format!("blobs/{}", tests::image::digest_of(it)), it))
    })
}

/// Starts the node, and holds it to the rule. `is_last_copy`: the damage has destroyed content.
fn judge(node: &mut TestNode, images: &[PushedImage], case: &str, (may_refuse, is_last_copy): (bool, bool)) {
    let before = node.log().len();
    if !node.try_launch() {
        let log = node.log().split_off(before);
        let step = STEPS.iter().position(|step| log.lines().rev().take(3).any(|line| line.contains(step)));
        assert!(may_refuse && step.is_some(), "{case}: {log}");
        println!("{case}: refused");
        if step != Some(0) {
            return;
        }
        node.cli(&["rebuild-index", "--yes"]).expect_success();
        node.restart();
    }
    if !serves(node, images) {
        node.cli(&["scrub"]);
        let is_reported = is_last_copy && !node.cli(&["status"]).succeeded();
        assert!(
            is_reported || wait::within(LIMIT, || serves(node, images).then_some(())).is_some(),
            "{case}: {}",
            &node.log()[before..]
        );
    }
    node.kill9();
}

/// Pushes an image before the older copy is taken, and one after it. Then tries each damage to the things that `only` selects.
fn try_all(
    node: &mut TestNode,
    (hub, bucket): (Option<&TestNode>, Option<&ObjectStore>),
    is_lone: bool,
    only: &str,
) -> Vec<PushedImage> {
    let (data, mut images) = (node.data(), Vec::new());
    node.stop();
    let [older, now] = TAGS.map(|tag| {
        node.restart();
        wait::until("a writer", LIMIT, || node.cli(&["snapshot"]).succeeded().then_some(()));
        images.push(push::image(&node.admin(), APP, tag, tag));
        if let Some(hub) = hub {
            wait::until("a copy", LIMIT, || hub.cli(&["prefetch", &format!("{APP}:{tag}")]).succeeded().then_some(()));
        }
        node.cli(&["snapshot"]).expect_success();
        node.stop();
        (files(&data), objects(bucket))
    });
    for (name, how, bytes) in damaged(&now.0, &older.0).filter(|(name, ..)| name.starts_with(only)) {
        set_files(&data, &now.0);
        bytes.map_or_else(|| fs::remove_file(data.join(name)), |bytes| fs::write(data.join(name), bytes)).unwrap();
        judge(
            node,
            &images,
            &format!("{name}, {how}"),
            (is_lone || name == "identity/node.key", is_lone && name.starts_with("blobs")),
        );
    }
    for (name, how, bytes) in damaged(&now.1, &older.1) {
        let bucket = bucket.unwrap();
        set_files(&data, &now.0);
        bytes.map_or_else(|| bucket.delete(name), |bytes| bucket.put(name, &bytes));
        judge(node, &images, &format!("the object {name}, {how}"), (is_lone, false));
        now.1
            .iter()
            .filter(|(it, _)| *it == name || it.contains("owners/"))
            .for_each(|(name, bytes)| bucket.put(name, bytes));
    }
    set_files(&data, &now.0);
    images
}

#[test]
fn metadata_of_a_lone_node() {
    try_all(&mut TestNode::plain(), (None, None), true, "meta.redb");
}

#[test]
#[ignore = "hundreds of starts: tests/long"]
fn lone_node() {
    try_all(&mut TestNode::plain(), (None, None), true, "");
}

#[test]
#[ignore = "hundreds of starts: tests/long"]
fn lone_node_with_a_bucket() {
    let store = ObjectStore::start(&tests::engines::space());
    try_all(&mut TestNode::with(store.setup("site")), (None, Some(&store)), true, "meta.redb");
}

#[test]
#[ignore = "hundreds of starts: tests/long"]
fn site_of_a_mesh() {
    let hub = TestNode::with(setup(None));
    let mut shop = TestNode::with(setup(Some(invite(&hub, "shop", &["--authority"]))));
    shop.setup_mut().environment.clear();
    until_administered(&shop);
    try_all(&mut shop, (Some(&hub), None), false, "");
}

#[test]
#[ignore = "hundreds of starts: tests/long"]
fn several_nodes() {
    let mut site = Cluster::start(2);
    let mut older = site.database.standby();
    older.crash();
    let images = try_all(&mut site.nodes[1], (None, Some(&site.store)), false, "");
    site.nodes[1].restart();
    site.nodes.iter_mut().rev().for_each(TestNode::stop);
    let (data, mut older) = (site.nodes[1].data(), Some(older));
    let sound = files(&data);
    for (how, statement) in STATEMENTS {
        let mut intact = site.database.standby();
        intact.crash();
        site.database.sql(statement);
        older.take_if(|_| how == "an older copy").into_iter().for_each(|older| site.database.fail_over(older));
        judge(&mut site.nodes[1], &images, &format!("the database, {how}"), (true, false));
        site.database.fail_over(intact);
        set_files(&data, &sound);
    }
}
