//! The effect of wrong clocks and stale views on changes and on the deletion of untagged images.

use std::collections::BTreeMap;

use api_types::jobs::JobRequest;
use protocol::{Digest, Manifest, Reference};
use serde_json::{Value, json};
use storage::meta::PublishManifest;

use super::*;

const INDEX: &str = "application/vnd.oci.image.index.v1+json";

impl Running {
    /// Pushes a manifest without parts to `app/web`.
    async fn push(&self, seed: &str, tag: Option<&str>, subject: Option<Digest>) -> Digest {
        let mut body = json!({ "schemaVersion": 2, "mediaType": INDEX, "manifests": [], "annotations": { "a": seed } });
        if let Some(subject) = subject {
            body["subject"] = json!({ "mediaType": INDEX, "digest": subject, "size": 1 });
        }
        let (bytes, store) = (bytes::Bytes::from(body.to_string()), &self.node.handles.store);
        let (digest, parsed) = (Digest::sha256(&bytes), Manifest::parse(&bytes, None).unwrap());
        let name = "app/web".parse().unwrap();
        let publish = PublishManifest::of(&name, digest, &parsed, bytes, store.due(), act(&self.env));
        let tags = tag.iter().map(|tag| tag.parse().unwrap()).collect();
        store.publish(PublishManifest { tags, ..publish }).await.unwrap();
        assert!(self.lists(&digest.to_string()));
        digest
    }

    fn lists(&self, reference: &str) -> bool {
        let reference: Reference = reference.parse().unwrap();
        self.node.handles.store.meta().artifact(&"app/web".parse().unwrap(), &reference).unwrap().is_some()
    }

    /// Deletes what has been untagged for 30 days, and returns the number of manifests.
    async fn delete_untagged(&self) -> Value {
        let jobs = &self.node.handles.jobs;
        let parameters = [("older_than".to_owned(), json!("30d"))].into_iter().collect();
        let job = JobRequest { kind: "delete-untagged".into(), parameters, external: false };
        let id = jobs.start(job, act(&self.env)).await.unwrap().id;
        eventually("the job's end", async || jobs.get(&id).unwrap().state.has_ended()).await;
        jobs.get(&id).unwrap().result.unwrap()
    }
}

/// The setting with which deletes do not wait for the shop.
fn without_shop() -> BTreeMap<String, String> {
    [("retention_without_sites".to_owned(), "shop".to_owned())].into()
}

async fn two_sites(calendar: &Calendar) -> (Running, Running) {
    let first = Running::start(calendar, None).await;
    let shop = Running::start(calendar, Some(first.invite("shop", false).await)).await;
    first.make_project_with("app", without_shop()).await;
    shop.learns_of("app").await;
    (first, shop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_of_the_only_authority_arrive_once_its_clock_is_right() {
    let right = Calendar::new();
    let (first, shop) = two_sites(&right).await;
    let (dir, config, _) = first.stop().await;
    let ahead = Calendar::new();
    ahead.turn(3);
    let first = Running::open(dir, config, env(&ahead)).await;
    first.make_project("made-while-ahead").await;
    let (dir, config, _) = first.stop().await;
    let first = Running::open(dir, config, env(&right)).await;
    first.make_project("made-afterwards").await;
    shop.learns_of("made-while-ahead").await;
    shop.learns_of("made-afterwards").await;
    shop.stop().await;
    first.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_untagged_image_ages_from_its_arrival_whatever_its_date() {
    let (right, slow) = (Calendar::new(), Calendar::new());
    let first = Running::start(&right, None).await;
    let shop = Running::start(&slow, Some(first.invite("shop", false).await)).await;
    first.make_project_with("app", without_shop()).await;
    shop.learns_of("app").await;
    let (dir, config, env) = first.stop().await;
    right.turn(40);
    let by_digest = shop.push("by digest", None, None).await.to_string();
    shop.push("old", Some("latest"), None).await;
    shop.push("new", Some("latest"), None).await;
    shop.push("last", Some("last"), None).await;
    let first = Running::open(dir, config, env).await;
    let history = async || {
        first.node.handles.store.meta().tag_history(&"app/web".parse().unwrap(), &"latest".parse().unwrap(), 9)
    };
    eventually("the pushes", async || first.lists(&by_digest) && history().await.unwrap().len() == 2).await;
    eventually("all records", async || {
        let picture = first.node.handles.site.member().unwrap().picture().await.unwrap();
        let is_read = first.node.handles.store.meta().kept(picture.place, 1).unwrap().0.is_empty();
        first.lists("last") && picture.agreed.is_some() && is_read
    })
    .await;
    assert_eq!(first.delete_untagged().await, 0);
    first.node.handles.site.mark_arrival(&mut None).await.unwrap();
    right.turn(29);
    assert_eq!(first.delete_untagged().await, 0);
    right.turn(2);
    assert_eq!(first.delete_untagged().await, 2);
    shop.stop().await;
    first.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn signatures_outlast_a_delete_that_another_site_can_still_overrule() {
    let calendar = Calendar::new();
    let (first, shop) = two_sites(&calendar).await;
    let mut images = Vec::new();
    for name in ["wanted", "unwanted"] {
        let image = first.push(name, None, None).await;
        let tag = format!("{}.sig", image.to_string().replace(':', "-"));
        first.push(&format!("signature of {name}"), Some(&tag), None).await;
        let referrer = first.push(&format!("report on {name}"), None, Some(image)).await;
        eventually("the image", async || shop.lists(&image.to_string())).await;
        images.push([image.to_string(), tag, referrer.to_string()]);
    }
    let (dir, config, env) = shop.stop().await;
    calendar.turn(31);
    assert_eq!(first.delete_untagged().await, 2);
    first.node.handles.store.release_holds(None).await.unwrap();
    assert_eq!(first.delete_untagged().await, 0, "the holds of such images may end at once");
    let away = first.stop().await;
    let shop = Running::open(dir, config, env).await;
    shop.push("wanted", Some("stable"), None).await;
    let first = Running::open(away.0, away.1, away.2).await;
    eventually("the tag", async || first.lists("stable")).await;

    calendar.turn(31);
    assert_eq!(first.delete_untagged().await, 2);
    for (names, stays) in images.iter().zip([true, false]) {
        for name in names {
            assert_eq!(first.lists(name), stays, "{name}");
        }
    }
    shop.stop().await;
    first.stop().await;
}
