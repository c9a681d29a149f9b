//! Rewrites the selectors of overrides when a site is renamed or removed. Sites of 0.6.0 go by their text, and people
//! read it.
//!
//! The authority that changes a site rewrites them at once. A worker catches the rest: a site that leaves, a change by an
//! authority of 0.6.0, and an override that was made meanwhile at another authority.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::time::Duration;

use base::workers::report;
use model::{ModelError, ModelTransaction, StoredItem as _};
use protocol::Timestamp;
use protocol::identity::NodeKey;
use protocol::placement::{bind_names, named_sites, with_names};
use protocol::record::ScopeId;
use protocol::record::governed::TagOverride;
use protocol::trust::MeshTrust;
use site::roster::SiteRoster;

use crate::Placement;

/// The time for which an override must be out of date before the first authority's worker rewrites it. The records
/// of a rename arrive one by one.
const SETTLE: Duration = Duration::from_secs(10);

/// The most authorities that wait for different times. Two that rewrite one override together make a conflict.
const MAX_TURNS: u32 = 6;

/// A change of one override. It ends if `new` selects nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Rewrite {
    scope: ScopeId,
    old: TagOverride,
    new: TagOverride,
}

/// The sites as an authority knows them at one moment.
struct Sites<'a> {
    trust: &'a MeshTrust,
    roster: &'a SiteRoster,
    /// The names of removed sites that no member has, each with its last removal. Most meshes never need them.
    former: OnceCell<BTreeMap<&'a str, (Timestamp, NodeKey)>>,
}

impl<'a> Sites<'a> {
    fn former_names(&self) -> BTreeMap<&'a str, (Timestamp, NodeKey)> {
        let trust = self.trust;
        let mut removed = Vec::from_iter(trust.nodes().filter_map(|node| Some((trust.ended_at(&node)?, node))));
        removed.sort_unstable();
        let mut names = BTreeMap::new();
        for (at, node) in removed {
            let grants = trust.grants_of(&node).filter_map(|id| trust.grant(&id));
            names.extend(grants.map(|grant| (grant.site.as_str(), (at, node))));
        }
        for grant in self.roster.keys().iter().filter_map(|node| self.roster.grant_of(node)) {
            names.remove(grant.site.as_str());
        }
        names
    }

    /// The removed site that a name without a machine stood for. An override that was written after the removal waits
    /// for the next site of that name.
    fn former_holder(&self, name: &str, item: &TagOverride) -> Option<NodeKey> {
        let (at, node) = self.former.get_or_init(|| self.former_names()).get(name)?;
        (*at >= item.updated).then_some(*node)
    }

    /// Whether a machine is gone from the overrides that have its name. One that is out only through the revocation of
    /// its issuer returns when that is corrected, so it keeps them until another member takes the name.
    fn has_lost(&self, node: NodeKey, name: &str) -> bool {
        let is_out = self.trust.is_known(&node) && self.trust.lasting(&node).is_none();
        let has_name = |member| self.roster.grant_of(member).is_some_and(|grant| grant.site == name);
        is_out && (self.trust.ended_at(&node).is_some() || self.roster.keys().iter().any(has_name))
    }

    /// An override with the present names of its machines, and without those that were removed.
    fn up_to_date(&self, item: &TagOverride) -> TagOverride {
        let mut renamed = Vec::new();
        let mut new = item.clone();
        for (name, node) in named_sites(item) {
            let Some(node) = node.or_else(|| self.former_holder(name, item)) else { continue };
            match self.roster.grant_of(&node) {
                Some(grant) if grant.site != name => {
                    // Two sites may have swapped their names, so each gets its key as a name first.
                    new = with_names(&new, name, &[&node.to_string()], node);
                    renamed.push((node, &grant.site));
                }
                None if self.has_lost(node, name) => {
                    new = with_names(&new, name, &[], node);
                }
                Some(_) | None => {}
            }
        }
        renamed.into_iter().fold(new, |new, (node, name)| with_names(&new, &node.to_string(), &[name], node))
    }
}

impl Placement {
    /// Ties all names to their machines before any is renamed. The overrides of `renamed` also get its new name, so that
    /// a site of 0.6.0 is never without them.
    pub async fn prepare_renames(&self, renamed: Option<(NodeKey, &str)>) -> Result<(), ModelError> {
        let view = self.content.placement_view().await;
        let renamed = renamed.and_then(|(node, name)| Some((view.site(&node)?, name)));
        let prepared = self.rewrites(|item| {
            // The overrides of 0.6.0 have only names. One that has a machine keeps it.
            let mut new = item.clone();
            bind_names(&mut new, view.sites());
            new.nodes.extend(item.nodes.clone());
            match renamed.filter(|(site, _)| new.nodes.get(&site.name) == Some(&site.key)) {
                Some((site, name)) => with_names(&new, &site.name, &[&site.name, name], site.key),
                None => new,
            }
        });
        self.write_rewrites(&prepared).await
    }

    /// Gives the overrides the present names of their sites, and ends those of removed sites. The worker repeats a failure.
    pub async fn update_overrides(&self) {
        let outcome = self.write_rewrites(&self.outdated_overrides()).await;
        if let Err(error) = outcome {
            tracing::warn!(%error, "tag overrides do not follow a change of their sites yet; this is tried again");
        }
    }

    /// Keeps the overrides up to date for as long as it is polled.
    pub(crate) async fn follow_site_changes(&self) {
        let mut updates = self.site.records().updates();
        let mut earlier = Vec::new();
        loop {
            updates.mark_unchanged();
            let found = self.outdated_overrides();
            earlier.retain(|it| found.contains(it));
            report("tag overrides can't follow their sites", self.write_rewrites(&earlier).await);
            if found.is_empty() && updates.changed().await.is_err() {
                return;
            }
            let me = self.store.meta().author();
            let trust = self.site.records().trust();
            let turns = trust.revokers().zip(1..MAX_TURNS).find(|(node, _)| *node == me);
            let turns = if found.is_empty() { 1 } else { turns.map_or(MAX_TURNS, |(_, turns)| turns) };
            earlier = found;
            self.clock.sleep(SETTLE * turns).await;
        }
    }

    fn outdated_overrides(&self) -> Vec<Rewrite> {
        let trust = self.site.records().trust();
        // The roster that others see follows a rename or a removal a moment later.
        let roster = self.site.records().refreshed();
        let sites = Sites { trust: &trust, roster: &roster, former: OnceCell::new() };
        self.rewrites(|item| sites.up_to_date(item))
    }

    /// The overrides that a function changes, of those that this site may write.
    fn rewrites(&self, change: impl Fn(&TagOverride) -> TagOverride) -> Vec<Rewrite> {
        if !self.model.may_govern() || model::is_dry_run() {
            return Vec::new();
        }
        self.model.read(|snapshot| {
            let all = snapshot.tag_overrides().all();
            let current = all.filter(|(scope, _)| snapshot.project_of(scope).is_some_and(|it| !snapshot.is_behind(it)));
            let changed = current.filter_map(|(scope, old)| {
                let new = change(old);
                (new != *old).then(|| Rewrite { scope: *scope, old: old.clone(), new })
            });
            changed.collect()
        })
    }

    /// Writes one transaction for each project. An override that somebody has changed meanwhile stays as it is.
    async fn write_rewrites(&self, rewrites: &[Rewrite]) -> Result<(), ModelError> {
        for of_project in rewrites.chunk_by(|one, next| one.scope == next.scope) {
            let decide = |draft: &mut ModelTransaction<'_>| {
                for Rewrite { scope, old, new } in of_project {
                    if TagOverride::get(draft.snapshot, Some(*scope), old.id).as_ref() != Some(old) {
                        continue;
                    }
                    if new.sites.is_empty() {
                        draft.remove_item(Some(*scope), old);
                    } else {
                        // The time stays: a canary that was changed after a rollback of its version would outlast that.
                        let now = std::mem::replace(&mut draft.now, old.updated);
                        draft.save_item(Some(*scope), Some(old), new.clone())?;
                        draft.now = now;
                    }
                }
                Ok::<_, ModelError>(())
            };
            self.model.change(&self.model.own_context("sites"), decide).await?;
        }
        Ok(())
    }
}
