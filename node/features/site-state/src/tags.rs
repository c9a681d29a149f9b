//! The subject "tag": the version of it that each site serves.
//!
//! State: the reported tags in memory, grouped by their values, so that a view of a large mesh reads no row for them.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use content::ArtifactError;
use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::roster::Roster as _;
use protocol::{Digest, RepositoryName, Tag};
use serde::{Deserialize, Serialize};
use site::rpc::{Callers, FanOut, Message, PeerProtocol, PeerProtocols, Route};
use storage::error::InternalError;
use tokio::sync::MutexGuard;

use crate::known::{Fit, Stored};
use crate::reports::{SECTIONS, Section};
use crate::{Known, Reach, Reason, ReportStore, SiteStates, Survey};

const SERVED_TAG: PeerProtocol<(ScopeId, RepositoryName, Tag), ServedTag> = PeerProtocol {
    head: "served-tag/1",
    callers: Callers::Members,
    request: Message::json(2048),
    reply: Message::json(8192),
    route: Route::Routine,
    timeout: Duration::from_secs(5),
};

const ROUND: FanOut = FanOut { concurrency: 32, round: Duration::from_secs(15) };

/// A tag at one site.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct ServedTag {
    /// The version that its records call for.
    pub expected: Option<Digest>,
    /// The version that a pull gets.
    pub served: Option<Digest>,
    /// Whether that needs no uplink.
    pub stored: bool,
    /// The reason why it does not serve `expected` from its disk.
    pub obstacle: Option<String>,
    /// Whether the obstacle remains after a download, or the download has failed and left it without any version.
    pub fails: bool,
    /// The versions of the repository that its machines report.
    pub in_use: Option<Vec<Digest>>,
    /// Whether those reports have stopped.
    pub in_use_stale: bool,
    /// For the program's own tag: whether the site upgrades itself.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub upgrades: bool,
}

/// A tag that is surveyed.
#[derive(Clone, Copy, Debug)]
pub struct TagQuery<'a> {
    /// Its project.
    pub scope: ScopeId,
    /// Its repository.
    pub name: &'a RepositoryName,
    /// Its name.
    pub tag: &'a Tag,
    /// The sites, each with the version that this site's records call for there.
    pub sites: &'a [(NodeKey, Option<Digest>)],
}

/// A tag on which any site has reported, this one included. It tells whether a survey of that tag is worth its cost.
#[derive(Debug)]
pub struct ReportedTag {
    /// Its project.
    pub scope: ScopeId,
    /// Its repository.
    pub name: RepositoryName,
    /// Its name.
    pub tag: Tag,
    /// The versions that any site serves.
    pub served: BTreeSet<Digest>,
    /// Whether it fails at any site.
    pub fails: bool,
}

/// The stored sections on one tag.
#[derive(Debug)]
struct IndexedTag {
    subject: (ScopeId, RepositoryName, Tag),
    sites: BTreeMap<Arc<ServedTag>, BTreeSet<NodeKey>>,
}

/// The stored sections on tags, by their keys.
#[derive(Debug, Default)]
pub(crate) struct TagIndex(BTreeMap<String, IndexedTag>);

impl TagIndex {
    /// Replaces or removes a site's section.
    fn set(&mut self, site: NodeKey, key: String, section: Option<Section>) {
        if let Some(indexed) = self.0.get_mut(&key) {
            indexed.sites.retain(|_, sites| !(sites.remove(&site) && sites.is_empty()));
            if indexed.sites.is_empty() {
                self.0.remove(&key);
            }
        }
        if let Some(section) = section {
            self.insert(site, key, section);
        }
    }

    fn insert(&mut self, site: NodeKey, key: String, section: Section) {
        if let Section::Tag(scope, name, tag, served) = section {
            let new = || IndexedTag { subject: (scope, name, tag), sites: BTreeMap::new() };
            self.0.entry(key).or_insert_with(new).sites.entry(Arc::new(served)).or_default().insert(site);
        }
    }
}

impl ReportStore {
    /// The first call reads the rows. The index is never `None` afterwards.
    async fn tag_index(&self) -> Result<MutexGuard<'_, Option<TagIndex>>, InternalError> {
        let mut index = self.state.tags.lock().await;
        if index.is_none() {
            let store = Arc::clone(&self.store);
            let read = move || {
                let mut index = TagIndex::default();
                for (key, section) in SECTIONS.list(store.meta(), Section::TAG)? {
                    if let Some(site) = Section::site_of(&key) {
                        index.insert(site, section.key(), section);
                    }
                }
                Ok::<_, InternalError>(index)
            };
            *index = Some(self.scope.run_blocking("read the reported tags", read).await??);
        }
        Ok(index)
    }

    /// Follows the changes of a site's sections, once they are stored.
    pub(crate) async fn index_tags(&self, site: NodeKey, changes: Vec<(String, Option<Section>)>) {
        if let Some(index) = self.state.tags.lock().await.as_mut() {
            changes.into_iter().for_each(|(key, section)| index.set(site, key, section));
        }
    }
}

impl SiteStates {
    /// The tags of some repositories on which any site has reported. No site is asked.
    pub async fn reported_tags(
        &self,
        includes: &(dyn Fn(&RepositoryName) -> bool + Sync),
    ) -> Result<Vec<ReportedTag>, InternalError> {
        let own = self.own_tags().await;
        let mut all = BTreeMap::new();
        let mut add = |scope: ScopeId, name: &RepositoryName, tag: &Tag, served: &ServedTag| {
            if includes(name) {
                let new =
                    || ReportedTag { scope, name: name.clone(), tag: tag.clone(), served: [].into(), fails: false };
                let reported = all.entry((scope, name.clone(), tag.clone())).or_insert_with(new);
                reported.served.extend(served.served);
                reported.fails |= served.fails;
            }
        };
        own.tags.iter().for_each(|(scope, name, tag, served)| add(*scope, name, tag, served));
        if self.collects_reports() {
            let index = self.tag_index().await?;
            for IndexedTag { subject: (scope, name, tag), sites } in index.iter().flat_map(|it| it.0.values()) {
                sites.keys().for_each(|served| add(*scope, name, tag, served));
            }
        }
        Ok(all.into_values().collect())
    }

    pub(crate) fn register_served_tags(self: &Arc<Self>, protocols: &mut PeerProtocols) {
        protocols.add(&SERVED_TAG, self, async |this, peer, (scope, name, tag)| {
            let own = this.model.read(|snapshot| snapshot.project_of_repository(&name).map(|it| it.scope));
            if own != Some(scope)
                || !this.site.records().present().may_hold(&peer, &scope)
                || this.projects.check_region_of(&peer, &name).is_err()
            {
                return Err(io::ErrorKind::PermissionDenied.into());
            }
            this.local.served_tag(&name, &tag).await.map_err(io::Error::other)
        });
    }
}

impl Survey<'_> {
    /// The tag at each site of the query, in its order.
    #[base::boxed]
    pub async fn tag<'a>(
        &self,
        query: TagQuery<'a>,
        reach: Reach,
    ) -> Result<Vec<Known<Arc<ServedTag>>>, ArtifactError> {
        let TagQuery { scope, name, tag, sites } = query;
        let states = &self.states;
        let mut reported = BTreeMap::new();
        if !self.received.is_empty() {
            let index = states.tag_index().await?;
            let indexed = index.as_ref().and_then(|it| it.0.get(&Section::tag_key(scope, name, tag)));
            for (served, sites) in indexed.into_iter().flat_map(|it| &it.sites) {
                reported.extend(sites.iter().map(|site| (*site, Arc::clone(served))));
            }
        }
        let is_withheld = states.projects.check_region(name).is_err();
        let mut all = Vec::with_capacity(sites.len());
        let mut asked = Vec::new();
        for (site, expected) in sites {
            let stored = reported.remove(site).zip(self.received.get(site)).map(|(value, report)| {
                let is_at_rest = value.fails || value.served == *expected && value.stored;
                let fit = match value.expected == *expected && is_at_rest {
                    _ if !report.is_complete => Fit::Partial,
                    true => Fit::Settled,
                    false => Fit::Open,
                };
                Stored { value, at: report.at, fit }
            });
            let (mut known, is_asked) = self.recall(site, reach, stored);
            if site == self.view.me() {
                known = Known::Live(Arc::new(states.local.served_tag(name, tag).await?));
            } else if is_withheld {
                known.cast_doubt(Reason::Withheld);
            } else if is_asked {
                asked.push(*site);
            }
            all.push(known);
        }
        states.requests.inc_by(asked.len() as u64);
        let request = (scope, name.clone(), tag.clone());
        let mut responses =
            ROUND.call_many(&*states.clock, asked, |site| states.site.call(&SERVED_TAG, site, &request)).await;
        for ((site, _), known) in sites.iter().zip(&mut all) {
            if let Some(response) = responses.remove(site) {
                known.answer(response.ok().map(Arc::new));
            }
        }
        Ok(all)
    }
}
