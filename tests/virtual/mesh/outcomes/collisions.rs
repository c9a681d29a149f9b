//! Two sites change the same thing while they can't reach each other.

use tests::mesh::accounts::{PILOT, appoint, enrol, until_let_in};
use tests::mesh::outcomes::{agree, apart, pulls, put};
use tests::mesh::{SOON, has_project, said};
use tests::node::TestNode;
use tests::{push, wait};

use super::kit::{conflicts, two_sites, typed};

#[virtual_fleet::test]
fn the_later_of_two_pushes_is_live_until_the_conflict_is_settled() {
    let (mut first, mut shop) = two_sites();
    let names @ [by_command, by_push] = ["library/app:1", "library/app:2"];
    let push_both = |seed| move |node: &TestNode| names.map(|name| put(node, name, seed));
    let ([earlier, _], [later, _]) = apart(&mut first, push_both("earlier"), &mut shop, push_both("later"));
    for node in [&first, &shop] {
        pulls(node, by_command, &later);
        assert_eq!(conflicts(node), names);
        let listed = typed(node, "conflicts list", &[]);
        assert!(listed.contains(&earlier.digest) && listed.contains(&later.digest), "{listed}");
    }
    typed(&shop, "conflicts resolve REPOSITORY:TAG DIGEST", &[by_command, &earlier.digest]);
    let next = put(&first, by_push, "next");
    for node in [&first, &shop] {
        pulls(node, by_command, &earlier);
        pulls(node, by_push, &next);
        assert_eq!(conflicts(node), [""; 0]);
    }
}

#[virtual_fleet::test]
fn the_tags_of_a_new_home_win_over_later_pushes_that_did_not_know_of_it() {
    let (mut first, mut shop) = two_sites();
    let new_home = said(&first, &["mesh", "status"])["site"].as_str().unwrap().to_owned();
    let set_home = |node: &TestNode, project: &str, site: &str| {
        typed(node, "project edit NAME --set tag_home=SITE", &[project, site])
    };
    let (projects, names) = (["moved", "switched"], ["moved/app:1", "switched/app:1"]);
    for project in projects {
        push::project(&first.admin(), project, true);
    }
    set_home(&first, "moved", "shop");
    let at_first = |node: &TestNode| {
        let (web, image) = (node.admin(), push::image_manifest(b"{}", &[]).to_string());
        let config = push::blob(&web, "moved/app", b"{}");
        let refusal = push::manifest(&web, "moved/app", "1", image.as_bytes()).expect(503).text();
        assert!(refusal.contains("shop"), "{refusal}");
        web.get(&format!("/v2/moved/app/blobs/{config}")).expect(200);
        for project in projects {
            set_home(node, project, &new_home);
        }
        names.map(|name| put(node, name, "of the new home"))
    };
    let at_shop = |node: &TestNode| {
        for name in names {
            put(node, name, "of the shop");
        }
        put(node, "switched/app:2", "uncontested")
    };
    let (homed, uncontested) = apart(&mut first, at_first, &mut shop, at_shop);
    for node in [&first, &shop] {
        names.iter().zip(&homed).for_each(|(name, image)| pulls(node, name, image));
        pulls(node, "switched/app:2", &uncontested);
        assert_eq!(conflicts(node), names);
    }
}

#[virtual_fleet::test]
fn a_delete_removes_only_what_its_site_had_seen() {
    let (mut first, mut shop) = two_sites();
    let [_, child, again, _] = ["tag", "child", "again", "gone"].map(|name| {
        let name = format!("library/{name}:1");
        let image = put(&first, &name, &name);
        pulls(&shop, &name, &image);
        image
    });
    let pushes = |node: &TestNode| {
        let index = push::index(&[&child.manifest]).to_string();
        push::manifest(&node.admin(), "library/child", "index", index.as_bytes()).expect(201);
        push::manifest(&node.admin(), "library/again", &again.digest, &again.manifest).expect(201);
        put(node, "library/tag:1", "pushed meanwhile")
    };
    // The deletes are later by the clock.
    let deletes = |node: &TestNode| {
        said(node, &["tag", "delete", "library/tag:1", "--yes"]);
        for name in ["library/child:1", "library/again:1", "library/gone:1"] {
            said(node, &["artifact", "delete", name, "--yes"]);
        }
    };
    let (pushed, ()) = apart(&mut shop, pushes, &mut first, deletes);
    for node in [&first, &shop] {
        pulls(node, "library/tag:1", &pushed);
        let history = typed(node, "tag history REPOSITORY:TAG", &["library/tag:1"]);
        assert!(history.contains("deleted"), "{history}");
        pulls(node, &format!("library/child@{}", child.digest), &child);
        pulls(node, &format!("library/again@{}", again.digest), &again);
        node.admin().get("/v2/library/gone/manifests/1").expect(404);
    }
    said(&shop, &["artifact", "delete", "library/child:index", "--yes"]);
    let path = format!("/v2/library/child/manifests/{}", child.digest);
    for node in [&first, &shop] {
        wait::until("the child to go with its index", SOON, || (node.admin().get(&path).status == 404).then_some(()));
    }
}

#[virtual_fleet::test]
fn a_removed_member_stays_removed_and_its_push_stays() {
    const DEVELOPER: u64 = 2;
    let (mut first, mut shop) = two_sites();
    push::project(&first.admin(), "team", false);
    enrol(&first.admin(), "ann");
    appoint(&first.admin(), "team", "ann", DEVELOPER);
    agree(&first, &shop);
    until_let_in(&shop, "ann", PILOT);
    let removal = |node: &TestNode| said(node, &["member", "remove", "ann", "--project", "team", "--yes"]);
    let promotion = |node: &TestNode| {
        said(node, &["member", "edit", "ann", "--project", "team", "--role", "maintainer"]);
        push::image(&node.web().signed_in("ann", PILOT), "team/app", "1", "of Ann")
    };
    let (_, image) = apart(&mut first, removal, &mut shop, promotion);
    for node in [&first, &shop] {
        pulls(node, "team/app:1", &image);
        let members = said(node, &["member", "list", "--project", "team"]).to_string();
        assert!(!members.contains("\"ann\""), "{members}");
        let answer = node.web().signed_in("ann", PILOT).get("/v2/team/app/manifests/1");
        assert!((401..=404).contains(&answer.status), "{answer:?}");
    }
}

#[virtual_fleet::test]
fn a_deleted_project_returns_with_the_push_that_its_delete_had_not_seen() {
    let (mut first, mut shop) = two_sites();
    let seen = put(&first, "team/app:seen", "seen");
    pulls(&shop, "team/app:seen", &seen);
    let delete = |node: &TestNode| said(node, &["project", "delete", "team", "--full", "--yes"]);
    let (_, unseen) = apart(&mut first, delete, &mut shop, |node| put(node, "team/app:unseen", "unseen"));
    for node in [&first, &shop] {
        wait::until("the delete", SOON, || (!has_project(node, "team")).then_some(()));
        let listed = typed(node, "recycle-bin list", &[]);
        assert!(listed.contains("team/app:unseen"), "{listed}");
        said(node, &["gc", "--now"]);
    }
    typed(&first, "project restore NAME", &["team"]);
    for node in [&shop, &first] {
        pulls(node, "team/app:seen", &seen);
        pulls(node, "team/app:unseen", &unseen);
    }
}
