//! The table of every way in, with public and private targets and sources, named or not.
//!
//! A new [`WayIn`] does not compile until [`try_way`] has its row.

use std::fs;

use model::publishing::{Audience, WayIn};
use serde_json::json;
use tests::image::digest_of;
use tests::mesh::prune::run;
use tests::mesh::publishing::{add_upstream, login_flags, pulls};
use tests::mesh::{SOON, invite, setup, until_administered};
use tests::node::TestNode;
use tests::{push, wait};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Case {
    target: Audience,
    source: Audience,
    is_named: bool,
}

/// The callers who can pull an image afterwards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Readers {
    Nobody,
    Members,
    Everybody,
}

type Results = Vec<(Case, Readers)>;

impl Case {
    fn all() -> impl Iterator<Item = Self> {
        let audiences = [Audience::Public, Audience::Private];
        let pairs = audiences.into_iter().flat_map(move |target| audiences.map(|source| (target, source)));
        pairs.flat_map(|(target, source)| [false, true].map(|is_named| Self { target, source, is_named }))
    }

    fn project(self) -> String {
        format!("{:?}-from-{:?}-{}", self.target, self.source, self.is_named).to_lowercase()
    }

    fn repository(self) -> String {
        format!("{}/app", self.project())
    }

    fn expected(self, way: WayIn) -> Readers {
        match self {
            Self { target: Audience::Private, .. } => Readers::Members,
            Self { source: Audience::Public, .. } | Self { is_named: true, .. } => Readers::Everybody,
            // A cache has members, who may pull what its login opens.
            _ if way == WayIn::Cache => Readers::Members,
            _ => Readers::Nobody,
        }
    }
}

fn readers(node: &TestNode, repository: &str) -> Readers {
    // The member comes first, so that a cache has the image when the visitor asks.
    match (pulls(&node.admin(), repository, "v1"), pulls(&node.web(), repository, "v1")) {
        (_, true) => Readers::Everybody,
        (true, false) => Readers::Members,
        (false, false) => Readers::Nobody,
    }
}

fn observe(node: &TestNode, cases: impl Iterator<Item = Case>) -> Results {
    cases.map(|case| (case, readers(node, &case.repository()))).collect()
}

/// Gives a node the project and the image of each case, as its source.
fn add_sources(node: &TestNode) {
    for case in Case::all() {
        push::project(&node.admin(), &case.project(), case.source == Audience::Public);
        push::image(&node.admin(), &case.repository(), "v1", &case.project());
    }
}

/// Gives a node the empty project of each case, as its target.
fn add_targets(node: &TestNode) {
    for case in Case::all() {
        push::project(&node.admin(), &case.project(), case.target == Audience::Public);
    }
}

fn source_and_target() -> (TestNode, TestNode) {
    let source = TestNode::plain();
    add_sources(&source);
    let target = TestNode::plain();
    add_targets(&target);
    (source, target)
}

/// Runs a command that may fail, and returns all that it printed.
fn attempt(node: &TestNode, line: &str) -> String {
    node.cli(&Vec::from_iter(line.split(' '))).everything()
}

fn publish_flags() -> String {
    let named = Case::all().filter(|case| case.is_named);
    Vec::from_iter(named.map(|case| format!("--publish {}", case.project()))).join(" ")
}

/// A client tells nothing about the source of its image, and only `library` can be left unnamed.
fn by_push() -> Results {
    let node = TestNode::plain();
    let mut results = Vec::new();
    for case in Case::all().filter(|case| case.source == Audience::Private) {
        run(&node, &format!("project edit library --public {}", case.target == Audience::Public));
        let name = format!("{}{}", if case.is_named { "library/" } else { "" }, case.project());
        let begun = node.admin().send("POST", &format!("/v2/{name}/blobs/uploads/"), &[], b"");
        if begun.status == 202 {
            push::image(&node.admin(), &name, "v1", &name);
        } else {
            assert!(begun.text().contains(&format!("/library/{name}:TAG")), "{}", begun.text());
        }
        results.push((case, readers(&node, &name)));
    }
    results
}

/// A copy always names its project.
fn by_copy() -> Results {
    let node = TestNode::plain();
    add_targets(&node);
    push::project(&node.admin(), "public", true);
    for source in ["public", "private"] {
        push::image(&node.admin(), &format!("{source}/app"), "v1", source);
    }
    assert!(attempt(&node, "artifact copy private/app:v1 app").contains("PROJECT/REPOSITORY"));
    let cases = || Case::all().filter(|case| case.is_named);
    for case in cases() {
        run(&node, &format!("artifact copy {:?}/app:v1 {}", case.source, case.repository()).to_lowercase());
    }
    observe(&node, cases())
}

/// A restore can't name a project: it takes the one that has the name now. It is for pushes that a delete had not seen.
fn by_restore() -> Results {
    let (mut office, mut plant) = two_authorities();
    let cases = || Case::all().filter(|case| !case.is_named);
    for case in cases() {
        push::project(&office.admin(), &case.project(), case.source == Audience::Public);
    }
    tests::mesh::prune::in_step(&office, &plant);
    plant.stop();
    for case in cases() {
        run(&office, &format!("project delete {}", case.project()));
        push::project(&office.admin(), &case.project(), case.target == Audience::Public);
    }
    office.stop();
    plant.restart();
    for case in cases() {
        push::image(&plant.admin(), &case.repository(), "v1", &case.project());
    }
    office.restart();
    tests::mesh::prune::in_step(&office, &plant);
    for case in cases() {
        let deleted = run(&plant, &format!("recycle-bin list --project {}", case.project()));
        let id = deleted["projects"][0]["id"].as_str().unwrap();
        attempt(&plant, &format!("recycle-bin restore {}:v1 --from {id}", case.repository()));
    }
    observe(&plant, cases())
}

fn by_import(kind: &str) -> Results {
    let (source, target) = source_and_target();
    let import = format!("import {kind} {} {} {}", source.registry().address(), login_flags(&target), publish_flags());
    let refused = "public-from-private-false/app: left out";
    assert!(attempt(&target, &format!("{import} --dry-run")).contains(refused));
    let outcome = target.cli(&Vec::from_iter(import.split(' ')));
    assert!(outcome.code() == Some(7) && outcome.everything().contains(refused), "{outcome:?}");
    observe(&target, Case::all())
}

/// A file tells nothing about the readers of its images.
fn by_file_import() -> Results {
    let node = TestNode::plain();
    add_targets(&node);
    let cases = || Case::all().filter(|case| case.source == Audience::Private);
    let folder = node.data().join("../layout");
    fs::create_dir_all(folder.join("blobs/sha256")).unwrap();
    let manifest = push::image_manifest(b"{}", &[b"layer"]).to_string().into_bytes();
    for bytes in [&manifest[..], b"{}", b"layer"] {
        fs::write(folder.join("blobs").join(digest_of(bytes).replace(':', "/")), bytes).unwrap();
    }
    let entry = |case: Case| {
        let mut entry = push::descriptor(push::MANIFEST, &manifest);
        entry["annotations"] = json!({ "io.containerd.image.name": format!("r.test/{}:v1", case.repository()) });
        entry
    };
    let index = json!({ "schemaVersion": 2, "manifests": Vec::from_iter(cases().map(entry)) });
    fs::write(folder.join("index.json"), index.to_string()).unwrap();
    attempt(&node, &format!("import oci-layout {} {}", folder.display(), publish_flags()));
    observe(&node, cases())
}

fn by_pull_rule() -> Results {
    let (source, target) = source_and_target();
    add_upstream(&target, "old", &source.registry().address(), &login_flags(&target));
    for case in Case::all() {
        let name = case.project();
        let namespace = if case.is_named { format!(" --namespace {name}") } else { String::new() };
        run(&target, &format!("replication rule create {name} --from old --repository {name}/app{namespace}"));
        attempt(&target, &format!("replication rule run {name} --wait"));
    }
    observe(&target, Case::all())
}

fn by_cache() -> Results {
    let source = TestNode::plain();
    add_sources(&source);
    let node = TestNode::plain();
    let login = login_flags(&node);
    add_upstream(&node, "false", &source.registry().address(), &login);
    add_upstream(&node, "true", &source.registry().address(), &format!("{login} --publish-all"));
    let try_case = |case: Case| {
        let public = if case.target == Audience::Public { " --public" } else { "" };
        run(&node, &format!("project create {}{public} --upstream {}", case.project(), case.is_named));
        (case, readers(&node, &format!("{}/{}", case.project(), case.repository())))
    };
    Case::all().map(try_case).collect()
}

fn two_authorities() -> (TestNode, TestNode) {
    let first = TestNode::with(setup(None));
    let mut second = TestNode::with(setup(Some(invite(&first, "second", &["--authority"]))));
    second.setup_mut().environment.clear();
    until_administered(&second);
    (first, second)
}

/// Approves the named cases once the refused one is reported, and waits for the images of those that may enter.
fn merged(node: &TestNode, way: WayIn, report: impl Fn() -> String) -> Results {
    for name in ["public-from-private-false", "public-from-private-true"] {
        wait::until("the refusal", SOON, || report().contains(&format!("portolan project merge {name}")).then_some(()));
    }
    for case in Case::all().filter(|case| case.is_named) {
        attempt(node, &format!("project merge {}", case.project()));
    }
    for case in Case::all().filter(|case| case.expected(way) != Readers::Nobody) {
        wait::until(&case.repository(), SOON, || pulls(&node.admin(), &case.repository(), "v1").then_some(()));
    }
    observe(node, Case::all())
}

fn by_join() -> Results {
    let office = TestNode::with(setup(None));
    add_targets(&office);
    let mut shop = TestNode::with(setup(None));
    add_sources(&shop);
    shop.stop();
    shop.cli(&["mesh", "join", &invite(&office, "shop", &[]), "--with-data"]).expect_success();
    shop.restart();
    merged(&office, WayIn::Join, || attempt(&shop, "mesh migration"))
}

fn by_merge() -> Results {
    let (mut first, mut second) = two_authorities();
    first.stop();
    add_targets(&second);
    second.stop();
    first.restart();
    add_sources(&first);
    second.restart();
    merged(&second, WayIn::Merge, || attempt(&first, "status"))
}

fn try_way(way: WayIn) -> Results {
    match way {
        WayIn::Push => by_push(),
        WayIn::Copy => by_copy(),
        WayIn::Restore => by_restore(),
        WayIn::RegistryImport => by_import("registry"),
        WayIn::HarborImport => by_import("harbor"),
        WayIn::FileImport => by_file_import(),
        WayIn::PullRule => by_pull_rule(),
        WayIn::Cache => by_cache(),
        WayIn::Join => by_join(),
        WayIn::Merge => by_merge(),
    }
}

#[virtual_fleet::test]
fn content_becomes_public_only_if_its_project_is_named_or_its_source_is_public() {
    let check = |way: WayIn| {
        let results = try_way(way);
        assert!(results.len() >= 4, "{way:?} has too few cases");
        for (case, readers) in results {
            assert_eq!(readers, case.expected(way), "{way:?}: {case:?}");
        }
    };
    std::thread::scope(|threads| {
        for ways in WayIn::ALL.chunks(4) {
            threads.spawn(move || ways.iter().copied().for_each(check));
        }
    });
}
