//! This site's epochs, and the use of other sites' epochs to assign images to sites and to detect silent scanners.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base::workers::yield_now;
use gates::epoch_topic;
use protocol::identity::NodeKey;
use protocol::record::governed::{ScanEpoch, ScanVerdict};
use protocol::record::value::Value;
use protocol::record::{HybridTime, RecordId, RecordKey, RecordKind, ScopeId};
use protocol::view::Topic;
use protocol::{Digest, Timestamp};
use scanners::{DatabaseKind, ScannerName};
use storage::meta::{MetaError, RecordAt};

use crate::engine::ScanFailure;
use crate::settings::{Engine, ScanObstacle, ScanSettings};
use crate::{ScanTarget, Scanning, failure};

/// The most exceptions in an epoch. This many fit into a record even with the longest digests.
const MAX_EXCEPTED: usize = 900;

/// For each project and site that is behind this one: the database of its epoch, and the time when that was first seen.
pub(super) type Laggards = BTreeMap<(ScopeId, NodeKey), (Timestamp, Duration)>;

impl Engine {
    /// The scanner's name in epochs, until a scan reports the real one.
    pub(super) fn name(&self) -> String {
        match self {
            Self::Trivy(_) => ScannerName::trivy("").name,
            Self::Adapter(_) => "adapter".into(),
        }
    }
}

/// Counts the `others` that rank before `me` for a piece of work. All versions in a mesh should rank alike.
fn rank(work: &str, me: &NodeKey, others: impl Iterator<Item = NodeKey>) -> u32 {
    let weight = |node: &NodeKey| blake3::derive_key("portolan scan turn 1", format!("{node} {work}").as_bytes());
    let own = weight(me);
    others.map(|other| u32::from(weight(&other) > own)).sum()
}

impl Scanning {
    pub(super) fn epoch_of(&self, scope: &ScopeId, node: &NodeKey) -> Option<ScanEpoch> {
        let node = node.to_string();
        self.model.read(|snapshot| {
            snapshot.security().scan_epochs(scope).find(|(key, _)| **key == node).map(|(_, it)| it.clone())
        })
    }

    /// The other sites that have announced that they scan for a project, without their lists of exceptions.
    pub(super) fn other_epochs(&self, scan_settings: &ScanSettings) -> Vec<(NodeKey, ScanEpoch)> {
        let me = self.store.meta().author();
        self.model.read(|snapshot| {
            let all = snapshot
                .security()
                .scan_epochs(&scan_settings.scope)
                .filter_map(|(node, epoch)| Some((node.parse().ok()?, epoch)));
            let short = |it: &ScanEpoch| ScanEpoch {
                site: it.site.clone(),
                scanner: it.scanner.clone(),
                except: BTreeSet::new(),
                ..*it
            };
            all.filter(|(node, _)| *node != me).map(|(node, epoch)| (node, short(epoch))).collect()
        })
    }

    /// The other scanning sites that are still in the mesh and whose verdicts count.
    pub(super) fn other_scanners(&self, scan_settings: &ScanSettings) -> BTreeMap<NodeKey, String> {
        let (roster, all) = (self.site.records().present(), self.other_epochs(scan_settings).into_iter());
        all.filter(|(node, it)| roster.keys().contains(node) && scan_settings.counts(&it.site))
            .map(|(node, it)| (node, it.site))
            .collect()
    }

    /// Returns the delay for which this site leaves an image to others: first to the site that received the push, then
    /// to those of higher rank.
    pub(super) fn wait_for_turn(
        &self,
        scan_settings: &ScanSettings,
        image: &ScanTarget,
        pusher: Option<NodeKey>,
    ) -> Duration {
        let (me, mut others) = (self.store.meta().author(), self.other_scanners(scan_settings));
        let Some(setup) = self.scan_setup().ok().filter(|_| pusher != Some(me)) else { return Duration::ZERO };
        let pusher_scans = pusher.and_then(|pusher| others.remove(&pusher)).is_some();
        setup.config.turn.0.saturating_mul(u32::from(pusher_scans) + rank(&image.to_string(), &me, others.into_keys()))
    }

    /// The sites whose verdicts this one should take over: they have not caught up with its database in the time that it
    /// takes to find one, and the sites of higher rank have had their turn.
    pub(super) fn silent_scanners(&self, scan_settings: &ScanSettings, database: Timestamp) -> BTreeSet<NodeKey> {
        let Ok(setup) = self.scan_setup() else { return BTreeSet::new() };
        let (now, me, trivy) = (self.clock.monotonic(), self.store.meta().author(), ScannerName::trivy("").name);
        let all = self.other_epochs(scan_settings).into_iter().filter(|(_, epoch)| epoch.scanner == trivy);
        let (behind, current): (BTreeMap<_, _>, BTreeMap<_, _>) = all.partition(|(_, epoch)| epoch.database < database);
        let mut laggards = self.state.laggards.lock();
        laggards.retain(|(scope, node), (seen, _)| {
            *scope != scan_settings.scope || behind.get(node).is_some_and(|it| it.database == *seen)
        });
        let is_silent = |(node, epoch): &(NodeKey, ScanEpoch)| {
            let since = laggards.entry((scan_settings.scope, *node)).or_insert((epoch.database, now)).1;
            let turns = setup.config.turn.0.saturating_mul(1 + rank(&node.to_string(), &me, current.keys().copied()));
            now.saturating_sub(since) >= setup.config.database_every.0.saturating_add(turns)
        };
        behind.clone().into_iter().filter(is_silent).map(|(node, _)| node).collect()
    }

    /// Writes or deletes a verdict or an epoch.
    pub(super) async fn record_scan(&self, topic: Topic, value: Option<Value>) -> Result<(), ScanObstacle> {
        match self.model.observe(topic, value.as_ref(), self.scan_context()).await {
            Ok(true) => Ok(()),
            Ok(false) => Err(ScanObstacle::NoRight),
            Err(error) => Err(ScanObstacle::Unrecorded(error.to_string())),
        }
    }

    async fn record_epoch(
        &self,
        scope: ScopeId,
        scanner: String,
        database: Timestamp,
        except: BTreeSet<Digest>,
    ) -> Result<(), ScanObstacle> {
        let epoch = ScanEpoch { site: self.site.name(), scanner, database, except, stated: self.clock.now() };
        self.record_scan(epoch_topic(scope, &self.store.meta().author()), Some(Value::ScanEpoch(epoch))).await
    }

    /// Announces, once, that this site scans for a project. The caller holds the lock for writing.
    pub(super) async fn announce_scanner(&self, scope: ScopeId, engine: &Engine) -> Result<(), ScanObstacle> {
        if self.epoch_of(&scope, &self.store.meta().author()).is_some() {
            return Ok(());
        }
        let evaluated =
            self.images_with_verdicts(scope).await.map_err(|error| ScanObstacle::Unrecorded(error.to_string()))?;
        // Where there are verdicts already, they have to be matched again first.
        let database = self
            .database(DatabaseKind::Vulnerabilities)
            .filter(|_| evaluated.is_empty() && matches!(engine, Engine::Trivy(_)));
        self.record_epoch(scope, engine.name(), database.map_or(Timestamp(0), |it| it.made), BTreeSet::new()).await
    }

    /// Keeps this site's epoch from vouching for a verdict of an older database that is about to be written.
    pub(super) async fn except_from_epoch(
        &self,
        image: &ScanTarget,
        verdict: &ScanVerdict,
    ) -> Result<(), ScanObstacle> {
        let epoch = self.epoch_of(&image.scope, &self.store.meta().author());
        let Some(mut epoch) = epoch.filter(|it| it.scanner == verdict.scanner && it.database > verdict.database) else {
            return Ok(());
        };
        if epoch.except.len() >= MAX_EXCEPTED {
            epoch.database = verdict.database;
        } else if !epoch.except.insert(image.digest) {
            return Ok(());
        }
        self.record_epoch(image.scope, epoch.scanner, epoch.database, epoch.except).await
    }

    /// States that this site's verdicts in a project hold for a database. Those that are older and not among `confirmed`
    /// are excepted.
    pub(super) async fn state_epoch(
        &self,
        scope: ScopeId,
        (scanner, database): (String, Timestamp),
        confirmed: &BTreeSet<ScanTarget>,
    ) -> Result<(), ScanFailure> {
        let (_writing, me) = (self.state.writing.lock().await, self.store.meta().author());
        let mut except = BTreeSet::new();
        for image in self.images_with_verdicts(scope).await.map_err(failure)?.difference(confirmed) {
            yield_now().await;
            let verdicts = self.gates.verdicts_of(scope, &image.repository, &image.digest).map_err(failure)?;
            if verdicts.iter().any(|one| one.author == me && one.verdict.scanner == scanner && one.database < database)
            {
                except.insert(image.digest);
            }
        }
        if except.len() > MAX_EXCEPTED {
            return Err(failure(format!(
                "{} verdicts could not be renewed, so the others keep their dates too",
                except.len()
            )));
        }
        if self
            .epoch_of(&scope, &me)
            .is_some_and(|old| (&old.scanner, old.database, &old.except) == (&scanner, database, &except))
        {
            return Ok(());
        }
        Ok(self.record_epoch(scope, scanner, database, except).await?)
    }

    /// The images of a project that have or once had a verdict.
    pub(super) async fn images_with_verdicts(&self, scope: ScopeId) -> Result<BTreeSet<ScanTarget>, MetaError> {
        let (kind, mut images) = (RecordKind::VERDICT, BTreeSet::new());
        let mut topics = self.store.meta().walk_topics(kind, Some(Topic { scope, kind, key: RecordKey::single() }));
        while let Some(topic) = topics.next().await?.filter(|topic| topic.scope == scope) {
            images.extend(topic.key.as_manifest().map(|(repository, digest)| ScanTarget { scope, repository, digest }));
        }
        Ok(images)
    }

    /// The topics of one kind in a project that have a record from this time on.
    pub(super) async fn topics_since(
        &self,
        scope: ScopeId,
        kind: RecordKind,
        since: Timestamp,
    ) -> Result<BTreeSet<Topic>, MetaError> {
        let start = RecordAt { scope, time: HybridTime::at(since), id: RecordId::NONE };
        let (mut records, mut topics) = (self.store.meta().walk_records(Some(start)), BTreeSet::new());
        while let Some(stored) = records.next().await? {
            topics.extend(Topic::of(&stored.record).filter(|topic| topic.kind == kind));
        }
        Ok(topics)
    }
}

#[cfg(test)]
mod tests {

    use protocol::identity::NodeSecret;

    use super::*;

    #[test]
    fn each_site_has_a_turn_of_its_own_and_first_turns_are_shared() {
        let sites: Vec<_> = (0..4).map(|seed| NodeSecret::from_seed([seed; 32]).key()).collect();
        let mut firsts = BTreeSet::new();
        for work in 0..64 {
            let of = |me: &NodeKey| rank(&work.to_string(), me, sites.iter().copied().filter(|other| other != me));
            assert_eq!(sites.iter().map(of).collect::<BTreeSet<_>>(), [0, 1, 2, 3].into());
            firsts.extend(sites.iter().filter(|site| of(site) == 0));
        }
        assert_eq!(firsts, sites.iter().collect::<BTreeSet<&NodeKey>>());
    }
}
