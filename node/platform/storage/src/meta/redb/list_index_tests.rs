//! Random histories, after each step of which the kept orders and totals must equal those that a scan finds.

use std::cmp::Reverse;

use proptest::prelude::*;
use protocol::selection::{attachment_subject, subject_of};
use protocol::{Reference, RepositoryName};

use super::{MetaStore, tables};
use crate::meta::contract::{Site, act, at, manifest, repository, tag};
use crate::meta::{
    ArtifactOrder, ArtifactView, FindRepositories, ListTotals, ListingRange, RepositoryKey, RepositoryOrder, TagKey,
    delete_in_steps,
};

const WHOLE: ListingRange = ListingRange { offset: 0, limit: 1000 };

impl MetaStore {
    /// Checks one repository. Returns its listed artifacts, and the number of its attaching tags.
    async fn scanned_artifacts(&self, name: &RepositoryName) -> (Vec<ArtifactView>, u64) {
        let list = async |order| self.artifacts(name, order, WHOLE).unwrap().unwrap();
        let mut tags = self.shown_tags(name, WHOLE).unwrap().unwrap().items;
        tags.sort_by_key(|tag| (tag.pushed, tag.id));
        assert_eq!(self.ordered_tags(name, (TagKey::Pushed, false), WHOLE).unwrap().unwrap().items, tags);
        let (all, mut listed) = (list(ArtifactOrder::Digest).await.items, list(ArtifactOrder::Newest).await.items);
        listed.retain(|view| match Vec::from_iter(tags.iter().filter(|tag| tag.digest == view.digest))[..] {
            [only] => !all.iter().any(|other| other != view && Some(other.digest) == subject_of(&only.name)),
            _ => true,
        });
        for view in &all {
            let found = self.listed_artifact(name, &Reference::Digest(view.digest)).unwrap();
            assert_eq!(found.is_some(), listed.contains(view));
        }
        listed.reverse();
        let kept = list(ArtifactOrder::Listed { oldest_first: true }).await;
        assert_eq!((&kept.items, kept.total), (&listed, listed.len() as u64));
        (listed, tags.iter().filter_map(|tag| attachment_subject(tag.name.as_str())).count() as u64)
    }

    /// Panics unless the orders and totals are those that a scan finds.
    pub(crate) async fn assert_list_index(&self) {
        let mut all = self.shown_repositories(None, RepositoryOrder::Name, WHOLE).unwrap().items;
        let mut site = ListTotals::default();
        for views in all.chunk_by(|a, b| a.name.project() == b.name.project()) {
            let (project, mut totals, mut newest) = (views[0].name.project(), ListTotals::default(), Vec::new());
            for view in views {
                let (listed, attaching) = self.scanned_artifacts(&view.name).await;
                for sum in [&mut site, &mut totals] {
                    sum.artifacts += view.artifacts;
                    sum.accessories += view.artifacts - listed.len() as u64;
                    sum.images += view.artifacts.saturating_sub(attaching);
                    sum.pulls += view.pulls;
                }
                newest.extend(listed.into_iter().map(|artifact| (view.name.clone(), artifact)));
            }
            assert_eq!(self.list_totals(Some(&project)).unwrap(), totals);
            newest.sort_by_key(|(_, view)| Reverse((view.pushed, view.id)));
            let page = self.project_artifacts(&project, ListingRange { offset: 1, limit: 2 }).unwrap();
            assert_eq!(page.total, newest.len() as u64);
            assert_eq!(page.items, Vec::from_iter(newest.into_iter().skip(1).take(2)));
        }
        assert_eq!(self.list_totals(None).unwrap(), site);
        all.sort_by_key(|view| (view.updated, view.id));
        let find =
            FindRepositories { by: RepositoryKey::Updated, ..FindRepositories::containing(String::new(), WHOLE) };
        assert_eq!(self.find_repositories(find).unwrap().items, all);
    }
}

/// Gives repositories and shelves the rows of format 8, and upgrades them.
async fn upgrade_again(meta: &MetaStore) {
    let upgraded = meta.write(|writing| {
        let whole = |key: &[u8], row: &[u8]| Ok::<_, String>(Some((key.to_vec(), row.to_vec())));
        for (key, row) in writing.tables.repositories.page(&[], None, usize::MAX, whole)?.items {
            writing.tables.repositories.put_raw(&key, &row[..row.len() - 2])?;
        }
        for (key, row) in writing.tables.shelf.page(&[], None, usize::MAX, whole)?.items {
            writing.tables.shelf.put_raw(&key, &tables::split_digest(&row).unwrap().0.to_key())?;
        }
        writing.rebuild_list_index()
    });
    upgraded.await.unwrap();
}

async fn check(steps: Vec<(u8, usize, u8, u8)>) {
    let site = Site::new();
    site.project("p").await;
    site.project("q").await;
    for (now, (action, place, image, label)) in (10..).zip(steps) {
        let place = ["p/a", "p/a", "p/a", "p/b", "p/c", "q/a"][place];
        let (name, mut push) = (repository(place), manifest(place, &image.to_string()));
        let signed = manifest(place, &label.to_string()).digest;
        let label = if label < 4 { tag(&format!("sha256-{}.sig", signed.hex())) } else { tag("plain") };
        match action {
            0 | 1 => drop(site.meta.delete_manifest(&name, &push.digest, at(900), act(now)).await.unwrap()),
            2 | 3 => drop(site.meta.delete_tag(&name, &label, at(900), act(now)).await.unwrap()),
            4 => drop(delete_in_steps(&site.meta, &name, 2, at(900), &act(now)).await.unwrap()),
            5 => upgrade_again(&site.meta).await,
            _ => {
                (push.tags, push.act) = (vec![label], act(now / 2));
                site.published(push).await;
            }
        }
        site.meta.assert_list_index().await;
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 6, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn orders_and_totals_follow_every_change(steps in prop::collection::vec((0..16_u8, 0..6_usize, 0..4_u8, 0..5_u8), 40)) {
        tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(check(steps));
    }
}
