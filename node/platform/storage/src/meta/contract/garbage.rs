//! GC candidates, their evaluation and their collection.

use super::{Site, act, at, blob, checks, manifest, needed, repository, tag};
use crate::meta::{Candidate, GcDecision, LinkOf, PublishManifest, Waiting};

checks! {
    a_link_nobody_needs_is_freed_after_its_lease
    a_shared_blob_is_unlinked_only
    a_pinned_blob_is_needed
    a_candidate_waits_for_a_longer_lease
    unpinned_blobs_stay_until_due_whatever_older_candidates_say
    a_second_manifest_keeps_the_pin
    bytes_of_a_deleted_manifest_are_freed_when_its_hold_ends
    what_came_back_is_needed
    judging_and_listing_change_nothing
    candidates_are_paged_in_their_order
    the_lease_of_a_push_ends_with_its_manifest
    a_push_after_the_manifest_has_a_lease_of_its_own
    what_a_delete_left_goes_at_once_unless_it_is_leased
    what_waits_is_told_once_and_without_what_is_needed
    untagged_manifests_go_when_nobody_would_miss_them
}

fn of_bytes(due: u64, name: &str) -> Candidate {
    Candidate { due: at(due), digest: blob(name), link: None }
}

impl Site {
    fn of_link(&self, due: u64, repo: &str, name: &str) -> Candidate {
        let repository = repository(repo);
        let project = self.meta.scope(&repository.project()).unwrap().unwrap();
        Candidate { due: at(due), digest: blob(name), link: Some(LinkOf { repository, project }) }
    }

    async fn collect(&self, candidate: &Candidate, now: u64) -> GcDecision {
        let evaluated = self.meta.evaluate(candidate, at(now)).unwrap();
        let verdict = self.meta.collect(candidate, at(now)).await.unwrap();
        assert_eq!(evaluated, verdict, "what is judged is what is done");
        verdict
    }

    async fn pin(&self, repo: &str, name: &str, blobs: &[&str]) {
        let mut push = manifest(repo, name);
        push.blobs = blobs.iter().map(|blob| needed(blob)).collect();
        self.published(push).await;
    }
}

async fn a_link_nobody_needs_is_freed_after_its_lease(site: Site) {
    site.project("p").await;
    site.link("p/a", "four", 50).await;
    assert_eq!(site.due(49), []);
    let due = site.due(50);
    assert_eq!(due, [site.of_link(50, "p/a", "four")]);
    assert_eq!(site.collect(&due[0], 50).await, GcDecision::Free { size: 4 });
    assert!(site.meta.held(&blob("four")).unwrap().is_none() && !site.has_blob("p/a", "four"));
    assert_eq!((site.bytes_of("p"), site.due(1000)), (0, vec![]));
    assert_eq!(site.collect(&due[0], 51).await, GcDecision::Needed, "gone already");
}

async fn a_shared_blob_is_unlinked_only(site: Site) {
    site.project("p").await;
    site.link("p/a", "x", 50).await;
    site.link("p/b", "x", 60).await;
    assert_eq!(site.collect(&site.of_link(50, "p/a", "x"), 55).await, GcDecision::Unlink);
    assert!(!site.has_blob("p/a", "x") && site.has_blob("p/b", "x"));
    assert_eq!(site.collect(&site.of_link(60, "p/b", "x"), 60).await, GcDecision::Free { size: 1 });
    site.link("p/a", "m", 70).await;
    site.published(manifest("p/a", "m")).await;
    assert_eq!(
        site.collect(&site.of_link(70, "p/a", "m"), 70).await,
        GcDecision::Unlink,
        "a manifest has the same bytes"
    );
    assert!(site.meta.held(&blob("m")).unwrap().is_some());
}

async fn a_pinned_blob_is_needed(site: Site) {
    site.project("p").await;
    site.link("p/a", "x", 50).await;
    site.pin("p/a", "m", &["x"]).await;
    assert_eq!(site.collect(&site.of_link(50, "p/a", "x"), 50).await, GcDecision::Needed);
    assert_eq!(site.due(1000), [], "the candidate is dropped");
    assert!(site.has_blob("p/a", "x"));
}

async fn a_candidate_waits_for_a_longer_lease(site: Site) {
    site.project("p").await;
    site.link("p/a", "x", 50).await;
    site.meta.hold_blob(&repository("p/a"), &blob("x"), at(60), at(80)).await.unwrap();
    assert_eq!(site.collect(&site.of_link(50, "p/a", "x"), 50).await, GcDecision::Leased(at(80)));
    assert_eq!((site.due(79), site.due(80)), (vec![], vec![site.of_link(80, "p/a", "x")]));
    assert_eq!(site.collect(&site.of_link(80, "p/a", "x"), 80).await, GcDecision::Free { size: 1 });
}

async fn unpinned_blobs_stay_until_due_whatever_older_candidates_say(site: Site) {
    site.project("p").await;
    site.link("p/a", "x", 50).await;
    site.pin("p/a", "m", &["x"]).await;
    site.delete_for_good("p/a", "m", 200, 100).await;
    assert!(site.has_blob("p/a", "x"));
    assert_eq!(site.collect(&site.of_link(50, "p/a", "x"), 100).await, GcDecision::Leased(at(200)));
    assert_eq!(site.due(199), []);
    assert!(site.due(200).contains(&site.of_link(200, "p/a", "x")));
    assert_eq!(site.collect(&site.of_link(200, "p/a", "x"), 200).await, GcDecision::Free { size: 1 });
}

async fn a_second_manifest_keeps_the_pin(site: Site) {
    site.project("p").await;
    site.link("p/a", "x", 50).await;
    site.link("p/a", "y", 50).await;
    site.pin("p/a", "m", &["x", "y"]).await;
    site.pin("p/a", "n", &["x"]).await;
    for name in ["x", "y"] {
        assert_eq!(site.collect(&site.of_link(50, "p/a", name), 50).await, GcDecision::Needed);
    }
    site.delete_for_good("p/a", "m", 200, 100).await;
    let due = site.due(1000);
    let links: Vec<_> = due.iter().filter(|candidate| candidate.link.is_some()).collect();
    assert_eq!(links, [&site.of_link(200, "p/a", "y")]);
}

async fn bytes_of_a_deleted_manifest_are_freed_when_its_hold_ends(site: Site) {
    site.project("p").await;
    site.published(manifest("p/a", "four")).await;
    site.meta.delete_manifest(&repository("p/a"), &blob("four"), at(50), act(20)).await.unwrap();
    assert_eq!(site.collect(&of_bytes(50, "four"), 60).await, GcDecision::Needed, "it is in the recycle bin");
    let [(hold, _)] = site.meta.holds(None, 9).unwrap().try_into().unwrap();
    site.meta.release_hold(hold, None).await.unwrap();
    assert_eq!(site.due(90), [of_bytes(0, "four")]);
    assert_eq!(site.collect(&of_bytes(0, "four"), 90).await, GcDecision::Free { size: 4 });
    assert_eq!(site.meta.held(&blob("four")).unwrap(), None);
    assert_eq!(site.meta.counts().unwrap().bytes, 0);
}

async fn what_came_back_is_needed(site: Site) {
    site.project("p").await;
    site.link("p/a", "x", 50).await;
    site.meta.unlink_blob(&repository("p/a"), &blob("x"), at(90), act(20)).await.unwrap();
    site.link_at("p/b", "x", 95, 30).await;
    assert_eq!(site.collect(&of_bytes(90, "x"), 100).await, GcDecision::Needed);
    assert_eq!(site.collect(&site.of_link(50, "p/a", "x"), 100).await, GcDecision::Needed, "that link is gone");
    assert!(site.has_blob("p/b", "x"));
    assert_eq!(site.collect(&site.of_link(95, "p/b", "x"), 100).await, GcDecision::Free { size: 1 });
}

async fn judging_and_listing_change_nothing(site: Site) {
    site.project("p").await;
    site.link("p/a", "x", 50).await;
    let before = site.meta.counts().unwrap();
    for candidate in site.due(50) {
        assert_eq!(site.meta.evaluate(&candidate, at(50)).unwrap(), GcDecision::Free { size: 1 });
    }
    assert_eq!(site.meta.counts().unwrap(), before);
    assert!(site.has_blob("p/a", "x") && site.due(50).len() == 1);
}

async fn candidates_are_paged_in_their_order(site: Site) {
    site.project("p").await;
    for (repo, name, lease) in [("p/a", "x", 50), ("p/b", "x", 50), ("p/a", "y", 40), ("p/a", "z", 50)] {
        site.link(repo, name, lease).await;
    }
    site.link("p/a", "unlinked", 60).await;
    site.meta.unlink_blob(&repository("p/a"), &blob("unlinked"), at(50), act(20)).await.unwrap();
    let whole = site.due(50);
    assert!(whole.len() == 5 && whole.is_sorted(), "{whole:?}");
    let mut paged = Vec::new();
    loop {
        let next = site.meta.candidates(at(50), paged.last().cloned(), 2).unwrap();
        if next.is_empty() {
            break;
        }
        paged.extend(next);
    }
    assert_eq!(paged, whole);
}

async fn the_lease_of_a_push_ends_with_its_manifest(site: Site) {
    site.project("p").await;
    site.link("p/a", "x", 5000).await;
    site.link("p/b", "x", 5000).await;
    site.pin("p/a", "m", &["x"]).await;
    site.delete_for_good("p/a", "m", 200, 100).await;
    assert_eq!(site.collect(&site.of_link(200, "p/a", "x"), 199).await, GcDecision::Leased(at(200)));
    assert_eq!(site.collect(&site.of_link(200, "p/a", "x"), 200).await, GcDecision::Unlink);
    assert!(site.has_blob("p/b", "x"), "no manifest came there: that push has its lease");
    assert_eq!(site.collect(&site.of_link(200, "p/b", "x"), 4999).await, GcDecision::Leased(at(5000)));
}

async fn a_push_after_the_manifest_has_a_lease_of_its_own(site: Site) {
    site.project("p").await;
    site.link("p/a", "x", 50).await;
    site.pin("p/a", "m", &["x"]).await;
    site.link("p/a", "x", 500).await;
    site.delete_for_good("p/a", "m", 200, 100).await;
    assert!(site.due(499).iter().all(|candidate| candidate.link.is_none()));
    assert_eq!(site.collect(&site.of_link(500, "p/a", "x"), 300).await, GcDecision::Leased(at(500)));
    assert!(!site.meta.end_keep(&blob("x"), at(500)).await.unwrap(), "a lease is no matter of deletes");
    site.pin("p/a", "n", &["x"]).await;
    assert_eq!(site.collect(&site.of_link(500, "p/a", "x"), 500).await, GcDecision::Needed);
}

async fn what_a_delete_left_goes_at_once_unless_it_is_leased(site: Site) {
    site.project("p").await;
    for name in ["x", "y"] {
        site.link("p/a", name, 50).await;
    }
    site.pin("p/a", "m", &["x", "y"]).await;
    site.delete_for_good("p/a", "m", 200, 100).await;
    site.meta.hold_blob(&repository("p/a"), &blob("y"), at(190), at(300)).await.unwrap();
    for (name, verdict) in [("x", GcDecision::Free { size: 1 }), ("y", GcDecision::Leased(at(300)))] {
        assert!(!site.meta.end_keep(&blob(name), at(199)).await.unwrap(), "another delete may have come");
        assert!(site.meta.end_keep(&blob(name), at(200)).await.unwrap());
        assert_eq!(site.collect(&site.of_link(200, "p/a", name), 101).await, verdict);
    }
}

async fn what_waits_is_told_once_and_without_what_is_needed(site: Site) {
    site.project("p").await;
    for (repo, name) in [("p/a", "four"), ("p/b", "four"), ("p/a", "xx"), ("p/b", "xx")] {
        site.link(repo, name, 50).await;
    }
    site.pin("p/a", "m", &["xx"]).await;
    let waiting = Waiting { blobs: 1, bytes: 4, until: Some(at(50)), more: false };
    assert_eq!(site.meta.waiting(at(49), 99).unwrap(), waiting);
    assert_eq!(site.meta.waiting(at(50), 99).unwrap(), Waiting::default(), "that goes with the next run");
    site.delete_for_good("p/a", "m", 90, 10).await;
    let waiting = Waiting { blobs: 2, bytes: 6, until: Some(at(90)), more: false };
    assert_eq!(site.meta.waiting(at(49), 99).unwrap(), waiting);
    assert!(site.meta.waiting(at(49), 1).unwrap().more);
}

async fn untagged_manifests_go_when_nobody_would_miss_them(site: Site) {
    site.project("p").await;
    let all = ["tagged", "moved", "part", "index", "signature", "alone", "of-moved"];
    for (name, subject) in all.iter().zip([None, None, None, None, Some("tagged"), None, Some("moved")]) {
        let mut push = manifest("p/a", name);
        push.subject = subject.map(blob);
        push.tags = if ["tagged", "index"].contains(name) { vec![tag(name)] } else { Vec::new() };
        push.children = if *name == "index" { vec![blob("part")] } else { Vec::new() };
        site.published(push).await;
    }
    let (a, meta) = (repository("p/a"), &site.meta);
    let told = meta.untagged(&a, None, 99).unwrap();
    let mut expected = [(blob("moved"), at(10)), (blob("alone"), at(10))];
    expected.sort();
    assert_eq!(told.items, expected, "a signature of what is there stays, and the parts of an index");
    assert!(meta.untagged(&a, None, 1).unwrap().more);
    let again = manifest("p/a", "alone");
    site.published(PublishManifest { act: act(70), ..again }).await;
    for (name, pushed, goes) in [
        ("tagged", 99, false),
        ("part", 99, false),
        ("signature", 99, false),
        ("of-moved", 99, false),
        ("moved", 9, false),
        ("moved", 10, true),
        ("moved", 99, false),
        ("of-moved", 99, true),
        ("alone", 69, false),
        ("alone", 70, true),
    ] {
        let gone = meta.delete_untagged(&a, &blob(name), at(pushed), at(200), act(100)).await.unwrap();
        assert_eq!(gone, goes, "{name} pushed by {pushed}");
    }
    meta.delete_tag(&a, &tag("index"), at(200), act(100)).await.unwrap();
    assert_eq!(meta.untagged(&a, None, 99).unwrap().items, [(blob("index"), at(10))], "its parts follow it");
}
