//! The rules of audiences, against a scripted upstream whose login opens everything.

use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};

use client::ContentSample;
use client::scripted::{Act, Asked, MANIFEST, answer, index};
use client::test_support::{soon, until};
use model::ProjectChange;

use super::*;
use crate::tests::{Hub, described, known, tag};

/// The status that stands for a limit on all anonymous requests, also those for tag lists.
const ALL_LIMITED: u16 = 0;

/// A public cache with a login. Without the login, manifests get the status in the returned cell, and tags are listed.
/// 418 stands for a failure that is not retried, since the clock of the test stands still.
async fn cache_with_login(status: u16) -> (Hub, Arc<AtomicU16>) {
    let anonymous = Arc::new(AtomicU16::new(status));
    let current = Arc::clone(&anonymous);
    let has_challenged = std::sync::atomic::AtomicBool::new(false);
    let play = move |asked: &Asked| {
        let has_login = asked.header("authorization").is_some();
        let needs_challenge = !has_login && !has_challenged.swap(true, Ordering::Relaxed);
        let status = if has_login { 200 } else { current.load(Ordering::Relaxed) };
        match status {
            _ if needs_challenge || status == 401 => answer(401, &[("www-authenticate", "Basic realm=\"r\"")], ""),
            ALL_LIMITED => answer(429, &[("retry-after", "600")], ""),
            _ if asked.is("/tags/list") => answer(200, &[], r#"{"tags":["v1"]}"#),
            200 if asked.is("HEAD ") => vec![Act::Say(described())],
            200 => index(MANIFEST),
            _ => answer(status, &[("docker-distribution-api-version", "registry/2.0"), ("retry-after", "600")], ""),
        }
    };
    let hub = Hub::new("upstream-first", play).await;
    let logins = hub.site.test_disk.dir.path("operators");
    std::fs::create_dir_all(&logins).unwrap();
    std::fs::write(logins.join("there"), "alice:secret").unwrap();
    let change = ProjectChange { public: Some(true), ..ProjectChange::default() };
    let model = &hub.site.model;
    let project = hub.place.repository.project();
    model.change(&model.own_context("test"), |draft| draft.change_project(&project, &change)).await.unwrap();
    (hub, anonymous)
}

async fn visit(hub: &Hub) -> bool {
    soon(hub.mirror.check_for_visitor(&hub.place, ContentSample::from(tag()), false)).await.unwrap();
    hub.mirror.is_found_public(&hub.place)
}

#[tokio::test]
async fn a_pull_with_the_login_opens_a_repository_only_if_the_image_needs_none() {
    // With 429 the login lifts a limit. With 404 the registry hides an image in a repository that it lists.
    for (status, is_public) in [(200, true), (429, true), (401, false), (403, false), (404, false)] {
        let (hub, _) = cache_with_login(status).await;
        hub.pull().await.unwrap();
        assert_eq!(hub.mirror.is_found_public(&hub.place), is_public, "{status}");
        assert_eq!(visit(&hub).await, is_public, "{status}");
    }
}

#[tokio::test]
async fn a_new_repository_is_for_members_while_its_check_fails() {
    let (hub, _) = cache_with_login(418).await;
    hub.pull().await.unwrap();
    assert_eq!(hub.mirror.0.access(&hub.place).unwrap(), Some(Access::Unchecked { witness: known() }));
}

#[tokio::test]
async fn a_public_repository_takes_no_manifest_whose_check_fails() {
    let (hub, _) = cache_with_login(418).await;
    hub.mirror.0.open(&hub.place, None).await.unwrap();
    assert!(matches!(hub.pull().await, Err(CacheError::Upstream(_))));
    assert!(hub.mirror.is_found_public(&hub.place));
    assert!(hub.mirror.0.local(&hub.place, &known()).await.unwrap().is_none());
}

#[tokio::test]
async fn only_a_recent_result_lets_a_new_image_pass_a_limit_on_all_anonymous_requests() {
    for (age, is_public) in [(Duration::ZERO, true), (RECHECK_AFTER, false)] {
        let (hub, _) = cache_with_login(ALL_LIMITED).await;
        hub.mirror.0.open(&hub.place, None).await.unwrap();
        hub.evil.clock.advance(age);
        hub.pull().await.unwrap();
        assert_eq!(hub.mirror.is_found_public(&hub.place), is_public, "{age:?}");
    }
}

#[tokio::test]
async fn the_review_settles_content_that_was_cached_without_a_row() {
    for (status, expected) in [(200, Access::Public), (401, Access::MembersOnly { witness: None })] {
        let (hub, anonymous) = cache_with_login(200).await;
        hub.pull().await.unwrap();
        hub.mirror.0.change_access(&hub.place, |_| None).await.unwrap();
        anonymous.store(status, Ordering::Relaxed);
        assert!(!hub.mirror.is_found_public(&hub.place));
        soon(hub.mirror.0.review_audiences()).await.unwrap();
        assert_eq!(hub.mirror.0.access(&hub.place).unwrap(), Some(expected));
    }
}

#[tokio::test]
async fn a_repository_that_turns_private_closes_at_a_later_revalidation_and_can_open_again() {
    let (hub, anonymous) = cache_with_login(200).await;
    hub.pull().await.unwrap();
    anonymous.store(401, Ordering::Relaxed);
    hub.evil.clock.advance(RECHECK_AFTER);
    hub.pull().await.unwrap();
    let closed = Some(Access::MembersOnly { witness: Some(known()) });
    until(|| hub.mirror.0.access(&hub.place).unwrap() == closed).await;
    assert_eq!(hub.mirror.closings(), 1);
    anonymous.store(200, Ordering::Relaxed);
    hub.evil.clock.advance(crate::ABSENT);
    assert!(visit(&hub).await);
}
