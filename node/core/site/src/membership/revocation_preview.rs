//! The preview of a revocation: the sites, projects, tags and images that go, stay and come back. It compares the view
//! under the current trust with the view after the revocation, and writes nothing.

use std::collections::{BTreeMap, BTreeSet};

use api_types::membership::{AffectedItem, AffectedItems, AffectedRecords, RemovalPreview};
use protocol::ProjectName;
use protocol::delete_hold::ForwardingSite;
use protocol::identity::NodeKey;
use protocol::record::value::Value;
use protocol::record::{MAX_PREV, Record, RecordId, RecordKind, RecordLookup as _, RecordSet, ScopeId};
use protocol::trust::{Judge as _, MeshTrust, VerdictDraft, VoidReason};
use protocol::view::{MemoryViewStore, Topic, View, ViewStore as _};

use super::arrivals::Seen;
use super::revocation::{VerdictSigner, fingerprint, joined, same_name, under};
use super::{MeshError, Site, names};

/// Most items named in each list.
const MAX_NAMED: usize = 100;

/// The most topics compared. It applies separately to those whose records change and those whose records stay.
const MAX_TOPICS: usize = 20_000;

/// Most memory for their versions.
const MAX_BYTES: usize = 128 << 20;

/// The memory of a record and its place in two views, without its value.
const RECORD_BYTES: usize = 1024;

/// The effect of a revocation on this site's records.
#[derive(Default)]
struct Survey {
    /// The topics with a record that becomes void or valid.
    changed: BTreeSet<Topic>,
    /// The topics with a record that stays valid, which the node wrote or asked for.
    kept: BTreeSet<Topic>,
    written: BTreeMap<Option<String>, AffectedRecords>,
    /// Records that should stay, and that another revocation voids.
    overruled: u64,
    /// Whether a cut becomes void.
    voids_cuts: bool,
    /// Whether a bound was reached.
    is_partial: bool,
}

/// The records that the compromised site wrote, and those that others wrote for it before the theft.
struct SiteChanges {
    node: NodeKey,
    suffix: String,
    since: protocol::Timestamp,
}

impl SiteChanges {
    fn of(draft: &VerdictDraft<'_>) -> Self {
        let node = draft.order().node;
        Self { node, suffix: ForwardingSite::of(&node).actor_suffix(), since: draft.since() }
    }

    fn includes(&self, record: &Record) -> bool {
        let is_forwarded = record.body().is_some_and(|body| body.actor.ends_with(&self.suffix));
        record.author() == self.node || (is_forwarded && record.time().moment() < self.since)
    }
}

impl Site {
    /// Previews the effect of declaring a site compromised. Changes nothing.
    ///
    /// # Errors
    /// [`MeshError`], as for the revocation itself.
    pub async fn revocation_preview(
        &self,
        site: &str,
        since: Option<protocol::Timestamp>,
        signer: VerdictSigner,
    ) -> Result<RemovalPreview, MeshError> {
        let before = self.records.trust();
        let draft = self.draft(&before, self.order(&before, site, since, signer)?).await?;
        let node = draft.order().node;
        let after = draft.outcome();
        let projects = self.store.meta().scopes()?.into_iter().map(|(name, scope)| (scope, name)).collect();
        let mut survey = self.survey(&draft, &before, &after, &projects).await?;
        let mut topics: BTreeSet<Topic> = survey.changed.union(&survey.kept).cloned().collect();
        let surveyed = topics.len();
        let records = self.versions(&mut topics).await?;
        survey.is_partial |= topics.len() < surveyed;

        let mut lists = Lists::default();
        let admitted = under(&before, &node);
        lists.add_sites(&before, &after, &admitted);
        lists.add_content(&before, &after, &records, &topics, &SiteChanges::of(&draft));

        let mut warnings = Vec::new();
        if draft.since() < joined(&before, &node) {
            warnings.push(format!("that time is before {site} joined the mesh, so all its records are discarded"));
        }
        if let Some(other) = same_name(&before, &node, site).first() {
            warnings.push(format!("an earlier site had this name; to revoke that one, give its key: {other}"));
        }
        if before.compromised_since(&node).is_none() {
            warnings.extend(self.closed_approvals(node)?);
        }
        if let Some(window) = self.window_of_cuts()?.filter(|window| draft.since().plus(*window) < draft.order().now) {
            warnings.push(format!(
                "that time is more than {} ago (gc.history): what {site} overwrote or deleted before then may not come \
                 back, and such tags are then absent",
                crate::period(window.as_secs())
            ));
        }
        if survey.voids_cuts {
            warnings.push("recent cuts of the history are undone too; the lists leave out what that restores".into());
        }
        if survey.overruled > 0 {
            warnings.push(format!(
                "{} records stay discarded by an earlier revocation; correct it where it was made",
                survey.overruled
            ));
        }
        if survey.is_partial {
            warnings.push("there are too many tags and images to compare, so the lists and totals are partial".into());
        }
        Ok(RemovalPreview {
            written: survey.written.into_values().collect(),
            issued: admitted.into_iter().map(|(_, site)| site).collect(),
            since: Some(draft.since().0),
            earlier_since: before.compromised_since(&node).map(|since| since.0),
            goes: bounded(lists.goes),
            stays: bounded(lists.stays),
            stays_deleted: bounded(lists.stays_deleted),
            returns: bounded(lists.returns),
            warnings,
            fingerprint: Some(fingerprint(&before, &node, since)),
        })
    }

    async fn survey(
        &self,
        draft: &VerdictDraft<'_>,
        before: &MeshTrust,
        after: &MeshTrust,
        projects: &BTreeMap<ScopeId, ProjectName>,
    ) -> Result<Survey, MeshError> {
        let (node, authors) = (draft.order().node, after.changed_since(before));
        let wanted: BTreeSet<RecordId> = draft.kept().collect();
        let site = SiteChanges::of(draft);
        let mut survey = Survey::default();
        self.each_seen(Seen::UNKNOWN, |held, _| {
            let (record, is_own) = (&held.record, held.record.author() == node);
            if !site.includes(record) && !authors.contains(&record.author()) {
                return;
            }
            let evaluated = after.evaluate(record, None, None);
            survey.voids_cuts |= before.is_valid_cut(record) && !after.is_valid_cut(record);
            if is_own {
                let project = projects.get(&record.scope()).map(ToString::to_string);
                let count = survey.written.entry(project.clone()).or_default();
                count.project = project;
                *(if evaluated.is_ok() { &mut count.stands } else { &mut count.void }) += 1;
                let by_verdict = matches!(evaluated, Err(VoidReason::Revoked(_) | VoidReason::NotEndorsed(_)));
                survey.overruled += u64::from(by_verdict && wanted.contains(&record.id()));
            }
            let topics = match (before.evaluate(record, None, None).is_ok(), evaluated.is_ok()) {
                (true, false) | (false, true) => &mut survey.changed,
                (true, true) if site.includes(record) => &mut survey.kept,
                _ => return,
            };
            let is_shown =
                |topic: &Topic| matches!(topic.kind, RecordKind::PROJECT | RecordKind::TAG | RecordKind::MANIFEST);
            if topics.len() < MAX_TOPICS {
                topics.extend(Topic::of(record).filter(is_shown));
            } else {
                survey.is_partial = true;
            }
        })
        .await?;
        Ok(survey)
    }

    /// Loads all versions of the topics and of their projects. Removes the topics that exceed the memory limit.
    async fn versions(&self, topics: &mut BTreeSet<Topic>) -> Result<RecordSet, MeshError> {
        let mut projects: BTreeSet<Topic> = topics.iter().map(|topic| Topic::project(topic.scope)).collect();
        let (mut records, mut bytes) = (RecordSet::default(), 0);
        self.each_seen(Seen::UNKNOWN, |held, _| {
            let topic = Topic::of(&held.record).filter(|topic| topics.contains(topic) || projects.contains(topic));
            let Some(topic) = topic else { return };
            bytes += RECORD_BYTES + held.value.as_deref().map_or(0, <[u8]>::len);
            if bytes > MAX_BYTES || records.insert(held.record.clone(), held.value.clone()).is_err() {
                topics.remove(&topic);
                projects.remove(&topic);
            }
        })
        .await?;
        topics.retain(|topic| projects.contains(&Topic::project(topic.scope)));
        Ok(records)
    }
}

#[derive(Default)]
struct Lists {
    goes: Vec<AffectedItem>,
    stays: Vec<AffectedItem>,
    stays_deleted: Vec<AffectedItem>,
    returns: Vec<AffectedItem>,
}

impl Lists {
    /// An unchanged item is listed only if it comes from the compromised site.
    fn add(&mut self, before: Option<AffectedItem>, after: Option<AffectedItem>, is_from_site: bool) {
        if before != after {
            self.goes.extend(before);
            self.returns.extend(after);
        } else if is_from_site {
            self.stays.extend(after);
        }
    }

    fn add_sites(&mut self, before: &MeshTrust, after: &MeshTrust, admitted: &[(NodeKey, String)]) {
        let mut sites = names(before);
        sites.extend(names(after));
        for (node, name) in sites {
            let site = |trust: &MeshTrust| trust.lasting(&node).map(|_| item("site", name.clone(), None));
            self.add(site(before), site(after), admitted.iter().any(|(other, _)| *other == node));
        }
    }

    fn add_content(
        &mut self,
        before: &MeshTrust,
        after: &MeshTrust,
        records: &RecordSet,
        topics: &BTreeSet<Topic>,
        site: &SiteChanges,
    ) {
        let views = [before, after].map(|trust| View::from_scratch(*trust.mesh(), records, trust));
        for topic in topics {
            let [before, after] = views.each_ref().map(|view| live(view, records, topic).unzip());
            if before.0.is_none() && after.0.is_none() {
                self.stays_deleted.extend(deleted_by(&views[1], records, topic, site));
            }
            self.add(before.0, after.0, after.1 == Some(site.node));
        }
    }
}

fn item(kind: &str, name: String, digest: Option<String>) -> AffectedItem {
    AffectedItem { kind: kind.into(), name, digest }
}

/// The project, tag or image that a view shows for a topic, and who wrote it.
fn live(view: &View<MemoryViewStore>, records: &RecordSet, topic: &Topic) -> Option<(AffectedItem, NodeKey)> {
    let facts = view.facts(&topic.scope);
    let held = records.get(&view.topic(topic).live.filter(|_| facts.is_open())?)?;
    let shown = match topic.kind {
        RecordKind::TAG => {
            let (repository, tag) = topic.key.as_tag()?;
            let Value::Tagged(value) = Value::read(topic.kind, held.value.as_deref()?).ok()? else { return None };
            item("tag", format!("{repository}:{tag}"), Some(value.digest?.to_string()))
        }
        RecordKind::MANIFEST => {
            let (repository, digest) = topic.key.as_manifest()?;
            item("image", repository.to_string(), Some(digest.to_string()))
        }
        _ => item("project", facts.name?.to_string(), None),
    };
    Some((shown, held.record.author()))
}

/// The project, tag or image of a topic, if a delete of the site is in force on it.
fn deleted_by(
    view: &View<MemoryViewStore>,
    records: &RecordSet,
    topic: &Topic,
    site: &SiteChanges,
) -> Option<AffectedItem> {
    let facts = view.facts(&topic.scope);
    let deletes: Vec<RecordId> = if topic.kind == RecordKind::PROJECT {
        facts.closings().collect()
    } else {
        view.kept().heads(topic, true, MAX_PREV).into_iter().map(|rank| rank.id).collect()
    };
    if !deletes.iter().filter_map(|id| records.get(id)).any(|held| site.includes(&held.record)) {
        return None;
    }
    match topic.kind {
        RecordKind::TAG => topic.key.as_tag().map(|(repository, tag)| item("tag", format!("{repository}:{tag}"), None)),
        RecordKind::MANIFEST => {
            let (repository, digest) = topic.key.as_manifest()?;
            Some(item("image", repository.to_string(), Some(digest.to_string())))
        }
        _ => Some(item("project", facts.name?.to_string(), None)),
    }
}

fn bounded(mut items: Vec<AffectedItem>) -> AffectedItems {
    let rank = |item: &AffectedItem| ["site", "project", "tag", "image"].iter().position(|kind| *kind == item.kind);
    items.sort_by(|one, other| (rank(one), &one.name).cmp(&(rank(other), &other.name)));
    let total = items.len() as u64;
    items.truncate(MAX_NAMED);
    AffectedItems { total, items }
}
