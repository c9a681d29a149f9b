//! Projects that share or shared a name: no query may reveal the content of one through another.

use std::sync::Arc;

use protocol::ledger::Ledger;
use protocol::record::ScopeId;
use protocol::record::value::{ManifestValue, ProjectSettings};
use protocol::{Digest, Reference};

use super::other_sites::{Others, meet};
use super::{PublishManifest, Site, act, all, at, blob, checks, image, manifest, needed, repository, root, tag};
use crate::meta::{
    AdoptManifest, AmendOutcome, Amendment, ArtifactOrder, FindRepositories, GcDecision, LinkBlob, LinkOf,
    ListingRange, MetaStore, MountBlob, PublishOutcome, RepositoryKey, RepositoryOrder, Write,
};

checks! {
    a_project_made_anew_starts_empty
    a_late_mount_does_not_reach_a_project_made_anew
    what_another_site_pushed_to_a_deleted_project_shows_in_none
    of_two_projects_the_one_without_the_name_shows_nothing
    what_is_said_again_in_the_project_with_the_name_is_brought_over_whole
}

const WHOLE: ListingRange = ListingRange { offset: 0, limit: 99 };

/// Runs every query by repository name. Each result is text with a label, which identifies a mismatch.
async fn asked(meta: &Arc<MetaStore>, name: &str, manifest: &Digest, blob: &Digest) -> Vec<(&'static str, String)> {
    let (name, project) = (repository(name), repository(name).project());
    let by_digest = Reference::Digest(*manifest);
    let by_tag = Reference::Tag(tag("t"));
    let find = |by| FindRepositories { by, ..FindRepositories::containing(String::new(), WHOLE) };
    let mount = MountBlob {
        from: name.clone(),
        from_project: None,
        to: repository("elsewhere/x"),
        to_project: None,
        digest: *blob,
        lease: at(900),
        act: act(60),
        quota: None,
    };
    macro_rules! told {
        ($($what:literal: $ask:expr),+ $(,)?) => { vec![$(($what, format!("{:?}", $ask.unwrap()))),+] };
    }
    told![
        "a manifest by digest": meta.manifest(&name, &by_digest),
        "a manifest by tag": meta.manifest(&name, &by_tag),
        "what a manifest pins": meta.pinned_blobs(&name, manifest),
        "what names a manifest": meta.named_by(&name, manifest),
        "what pins a blob": meta.pinned_by(&name, blob),
        "all that pins a blob": meta.pins_of(&name, blob, 9),
        "an absent manifest": meta.absent_manifest(&name, &by_digest),
        "all absent manifests": meta.absent_manifests(None, 99),
        "a blob": meta.blob(&name, blob),
        "a blob that is relied on": meta.hold_blob(&name, blob, at(1), at(2)).await,
        "who has a blob": meta.blob_repositories(blob, 99),
        "a mount": meta.mount_blob(mount).await,
        "tags": meta.tags(&name, all()),
        "tags in pages": meta.shown_tags(&name, WHOLE),
        "tags of a manifest": meta.tags_of(&name, manifest, 99),
        "the history of a tag": meta.tag_history(&name, &tag("t"), 99),
        "a deleted manifest": meta.deleted_manifest(&name, manifest),
        "referrers": meta.referrers(&name, manifest, None, all()),
        "a repository": meta.repository(&name),
        "the newest artifacts": meta.artifacts(&name, ArtifactOrder::Newest, WHOLE),
        "artifacts by digest": meta.artifacts(&name, ArtifactOrder::Digest, WHOLE),
        "an artifact": meta.artifact(&name, &by_digest),
        "all repositories": meta.repositories(all()),
        "repositories by name": meta.shown_repositories(Some(&project), RepositoryOrder::Name, WHOLE),
        "the newest repositories": meta.shown_repositories(Some(&project), RepositoryOrder::Newest, WHOLE),
        "all by name": meta.shown_repositories(None, RepositoryOrder::Name, WHOLE),
        "the newest of all": meta.shown_repositories(None, RepositoryOrder::Newest, WHOLE),
        "found by name": meta.find_repositories(find(RepositoryKey::Name)),
        "found by age": meta.find_repositories(find(RepositoryKey::Created)),
        "found by change": meta.find_repositories(find(RepositoryKey::Updated)),
        "the figures of the project": meta.project_totals(&project),
    ]
}

/// An image with a signature, a tag and a description, in a repository of its own.
async fn fill(site: &Site, name: &str) -> (Digest, Digest) {
    site.link(name, "layer", 50).await;
    site.link(name, "loose", 500).await;
    let mut image = manifest(name, "image");
    (image.tags, image.blobs) = (vec![tag("t")], vec![needed("layer")]);
    let image = site.published(image).await;
    site.published(PublishManifest { subject: Some(image), ..manifest(name, "signature") }).await;
    let told = site.meta.describe_repository(&repository(name), "plans".into(), act(12)).await;
    assert!(told.unwrap());
    (image, blob("layer"))
}

async fn close(site: &Site, project: &str, full: bool) {
    amend(site, Write::Close { project: project.parse().unwrap(), full }).await;
}

async fn amend(site: &Site, write: Write) {
    let last = site.meta.entries(0, 999).unwrap().last().map_or(0, |entry| entry.at);
    let amend = Amendment { at: last, writes: vec![write], local: vec![], emit: vec![], due: at(400), act: act(20) };
    assert_eq!(site.meta.amend(amend).await.unwrap(), AmendOutcome::Done);
}

/// Asserts that the first project is invisible once the second has the name: all results equal those for a repository
/// that never existed.
async fn shows_nothing(site: &Site, name: &str, (manifest, layer): (Digest, Digest)) {
    for digest in [layer, blob("loose")] {
        let never = asked(&site.meta, "app/never", &manifest, &digest).await;
        for ((what, found), (_, expected)) in asked(&site.meta, name, &manifest, &digest).await.iter().zip(never) {
            assert_eq!(*found, expected, "{what}");
        }
    }
    assert_eq!(site.bytes_of("app"), 0);
}

async fn a_late_mount_does_not_reach_a_project_made_anew(site: Site) {
    site.project("vault").await;
    site.project("app").await;
    let old = site.meta.scope(&"app".parse().unwrap()).unwrap();
    close(&site, "app", true).await;
    assert!(site.project("app").await);
    let new = site.meta.scope(&"app".parse().unwrap()).unwrap();
    site.link("vault/plan", "in", 500).await;
    site.link("app/web", "out", 500).await;
    let mount = |from: &str, to: &str, name: &str| MountBlob {
        from: repository(from),
        from_project: None,
        to: repository(to),
        to_project: None,
        digest: blob(name),
        lease: at(500),
        act: act(21),
        quota: None,
    };
    for (app, is_mounted) in [(old, false), (new, true)] {
        site.meta.mount_blob(MountBlob { to_project: app, ..mount("vault/plan", "app/web", "in") }).await.unwrap();
        assert_eq!(site.has_blob("app/web", "in"), is_mounted);
        site.meta.mount_blob(MountBlob { from_project: app, ..mount("app/web", "vault/plan", "out") }).await.unwrap();
        assert_eq!(site.has_blob("vault/plan", "out"), is_mounted);
    }
}

async fn a_project_made_anew_starts_empty(site: Site) {
    site.project("elsewhere").await;
    site.project("app").await;
    let old = fill(&site, "app/web").await;
    let scope = site.meta.scope(&"app".parse().unwrap()).unwrap().unwrap();
    let told = asked(&site.meta, "app/web", &old.0, &old.1).await;
    assert!(
        told.iter().filter(|(_, told)| told.contains("plans")).count() > 5,
        "there is something to be seen: {told:?}"
    );
    close(&site, "app", true).await;
    assert!(site.project("app").await);
    shows_nothing(&site, "app/web", old).await;
    // Operations in flight for the first project when it was deleted have no effect.
    let (digest, root) = (blob("late"), root(b"late"));
    let late = LinkBlob {
        repository: repository("app/web"),
        project: Some(scope),
        digest,
        size: 4,
        root,
        lease: at(500),
        act: act(21),
        quota: None,
    };
    assert!(!site.meta.link_blob(late).await.unwrap() && !site.has_blob("app/web", "late"));
    let late = PublishManifest { project: Some(scope), ..manifest("app/web", "late") };
    assert!(matches!(site.publish(late).await, PublishOutcome::NoProject));
    shows_nothing(&site, "app/web", old).await;
    // Pushing the same image again restores none of the old metadata or pulls.
    site.link("app/web", "layer", 50).await;
    site.published(PublishManifest { blobs: vec![needed("layer")], ..manifest("app/web", "image") }).await;
    let view = site.meta.repository(&repository("app/web")).unwrap().unwrap();
    assert_eq!((&*view.description, view.manifests, view.tags), ("", 1, 0));
    site.sound().await;
    // The first project's content is collected separately, and the second keeps its own.
    let mut freed = 0;
    for candidate in site.due(1000) {
        let is_old = candidate.link.as_ref().is_some_and(|link| link.project == scope);
        let verdict = site.meta.collect(&candidate, at(1000)).await.unwrap();
        freed += u64::from(is_old && matches!(verdict, GcDecision::Unlink | GcDecision::Free { .. }));
    }
    assert_eq!(freed, 2, "the layer's link and the loose one");
    assert!(site.has_blob("app/web", "layer"));
    assert!(site.meta.held(&blob("loose")).unwrap().is_none());
}

fn pushed(manifest: &PublishManifest) -> ManifestValue {
    ManifestValue {
        withdrawn: false,
        source_pushed: None,
        restored: None,
        media_type: manifest.media_type.clone(),
        size: manifest.bytes.len() as u64,
        root: root(&manifest.bytes),
        children: Vec::new(),
        subject: None,
        blobs: Vec::new(),
    }
}

async fn what_another_site_pushed_to_a_deleted_project_shows_in_none(site: Site) {
    let (mut others, scope): (Others, ScopeId) = site.among_others().await;
    let held = |name: &str| (LinkOf { repository: repository("p/a"), project: scope }, blob(name));
    // A disconnected site pushes, while this one deletes the project and creates a public one with the same name.
    let late = manifest("p/a", "late");
    others.sites[0].push(scope, &repository("p/a"), &late.digest, &pushed(&late), "one", at(50)).unwrap();
    close(&site, "p", true).await;
    assert!(site.project("p").await);
    let away: &mut Ledger = others.ledger(1);
    meet(&site.meta, away).await;
    for name in ["m", "n", "late"] {
        let digest = Reference::Digest(blob(name));
        assert!(site.meta.manifest(&repository("p/a"), &digest).unwrap().is_none(), "{name}");
        assert_eq!(site.meta.absent_manifest(&repository("p/a"), &digest).unwrap(), None, "{name}");
    }
    assert_eq!(site.meta.artifacts(&repository("p/a"), ArtifactOrder::Digest, WHOLE).unwrap(), None);
    let (at_old, digest) = held("late");
    assert!(!site.meta.holds_manifest(&at_old, &digest).unwrap(), "it never came");
    site.sound().await;
}

async fn of_two_projects_the_one_without_the_name_shows_nothing(site: Site) {
    site.project("elsewhere").await;
    let (mut others, _) = site.among_others().await;
    // This site created its project later, so after they sync the name resolves to the other site's.
    let (name, mine) = ("app".parse().unwrap(), "app/payroll");
    let settings = ProjectSettings::new(at(0), true, false);
    others.sites[0].create_project(&name, [9; 16], settings, "one", at(30)).unwrap();
    assert!(site.project("app").await);
    let private = fill(&site, mine).await;
    let scope = site.meta.scope(&name).unwrap().unwrap();
    meet(&site.meta, others.ledger(1)).await;
    let meant = site.meta.scope(&name).unwrap().unwrap();
    assert_ne!(meant, scope);
    shows_nothing(&site, mine, private).await;
    let held = LinkOf { repository: repository(mine), project: scope };
    assert!(site.meta.holds_manifest(&held, &private.0).unwrap(), "and it is held on to");
    assert!(site.meta.is_in_project(&private.1, &scope).unwrap());
    assert!(!site.meta.is_in_project(&private.1, &meant).unwrap());
    site.sound().await;
}

async fn what_is_said_again_in_the_project_with_the_name_is_brought_over_whole(site: Site) {
    let (mut others, _) = site.among_others().await;
    let name = "app".parse().unwrap();
    others.sites[0].create_project(&name, [9; 16], ProjectSettings::new(at(0), true, false), "one", at(30)).unwrap();
    assert!(site.project("app").await);
    for blob in ["config", "layer"] {
        site.link("app/web", blob, 50).await;
    }
    let image = image("app/web");
    site.published(image.clone()).await;
    let from = site.meta.scope(&name).unwrap().unwrap();
    meet(&site.meta, others.ledger(1)).await;
    let meant = site.meta.scope(&name).unwrap().unwrap();
    let fetch = |digest| {
        let (repository, due, act) = (repository("app/web"), at(900), act(70));
        site.meta.adopt_manifest(AdoptManifest { repository, digest, from, due, act })
    };
    assert!(!fetch(image.digest).await.unwrap(), "no record of that project keeps it");
    others.sites[0].push(meant, &image.repository, &image.digest, &pushed(&image), "one", at(60)).unwrap();
    meet(&site.meta, others.ledger(1)).await;
    assert!(!site.has_blob("app/web", "layer"));
    assert!(fetch(image.digest).await.unwrap());
    assert!(!fetch(blob("another")).await.unwrap());
    let found = site.meta.manifest(&image.repository, &Reference::Digest(image.digest)).unwrap();
    assert_eq!(found.map(|manifest| manifest.bytes), Some(image.bytes));
    assert!(site.has_blob("app/web", "layer") && site.has_blob("app/web", "config"));
    site.sound().await;
}
