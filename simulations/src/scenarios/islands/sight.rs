//! Test fixtures, and queries of a site's view.

use std::collections::{BTreeMap, BTreeSet};

use protocol::ledger::Ledger;
use protocol::record::value::ManifestValue;
use protocol::record::{RecordId, RecordKey, RecordKind, RecordLookup, ScopeId};
use protocol::trust::VoidReason;
use protocol::view::{Topic, TopicView};
use protocol::{ContentRoot, Digest, RepositoryName, Tag};

pub(crate) fn repository() -> RepositoryName {
    "app/web".parse().unwrap()
}

pub(crate) fn image(name: &str) -> Digest {
    Digest::sha256(name.as_bytes())
}

pub(crate) fn tag_topic(scope: ScopeId, tag: &str) -> Topic {
    let tag: Tag = tag.parse().unwrap();
    Topic { scope, kind: RecordKind::TAG, key: RecordKey::tag(&repository(), &tag) }
}

pub(crate) fn manifest_topic(scope: ScopeId, digest: &Digest) -> Topic {
    Topic { scope, kind: RecordKind::MANIFEST, key: RecordKey::manifest(&repository(), digest) }
}

/// Resolves a tag.
pub(crate) fn named(ledger: &Ledger, scope: ScopeId, tag: &str) -> Option<Digest> {
    ledger.tagged(scope, &repository(), &tag.parse().unwrap())
}

pub(crate) fn view_of(ledger: &Ledger, scope: ScopeId, tag: &str) -> TopicView {
    ledger.view().topic(&tag_topic(scope, tag))
}

/// Returns the reason for which a record is void at a site, or `None` if it counts.
pub(crate) fn void(ledger: &Ledger, id: &RecordId) -> Option<VoidReason> {
    let record = ledger.set().get(id).expect("it is in the set").record;
    let topic = Topic::of(&record).expect("it is of a known kind");
    let standing = ledger.view().versions(ledger.set(), &topic).into_iter().find(|version| version.rank.id == *id);
    standing.expect("it is in the view").void
}

/// Every void record of a site.
pub(crate) fn voids(ledger: &Ledger) -> BTreeMap<RecordId, VoidReason> {
    let topics: BTreeSet<Topic> = ledger.set().iter().filter_map(|held| Topic::of(&held.record)).collect();
    topics.iter().flat_map(|topic| ledger.view().voids(ledger.set(), topic)).collect()
}

pub(crate) fn pushed(size: u64, children: &[Digest]) -> ManifestValue {
    ManifestValue {
        withdrawn: false,
        source_pushed: None,
        restored: None,
        media_type: protocol::MediaType::from_header("application/vnd.oci.image.manifest.v1+json").unwrap(),
        size,
        root: ContentRoot([3; 32]),
        children: children.to_vec(),
        subject: None,
        blobs: Vec::new(),
    }
}
