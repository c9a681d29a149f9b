//! Bulk history for benchmarks: what a build server leaves in the metadata, without the files of its blobs.

use std::ops::Range;

use bytes::Bytes;
use protocol::cut::{Cut, NameList, RecordName};
use protocol::record::value::BlobClaim;
use protocol::record::{RecordId, ScopeId, StoredRecord, ValueLayout as _};
use protocol::view::Topic;
use protocol::{ContentRoot, Digest, Manifest, RepositoryName, Tag, Timestamp};
use serde_json::json;

use super::removal::AsideRow;
use super::{QUEUE, Review};
use crate::meta::redb::failure::Failure;
use crate::meta::redb::set::next;
use crate::meta::redb::tables::{self, StoredRepository};
use crate::meta::redb::writing::Writing;
use crate::meta::{ActorOrigin, AuditContext, BlobRow, MetaFuture, MetaStore, PublishManifest, author};

/// Records of a push and its delete.
const RECORDS: u64 = 6;

/// The names in one cut.
const NAMES: usize = 6000;

/// The state of an image that was pushed with eleven blobs, under its own tag and as `latest`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HistoryFill {
    /// Stored, with four records.
    Live,
    /// Deleted, with the four records that no cut has taken yet.
    Deleted,
    /// Its records are set aside. Copies of those of one image stand for all.
    Aside,
    /// Cuts name its records.
    Named,
}

fn invalid(why: impl ToString) -> Failure {
    Failure::Damaged(why.to_string())
}

fn image(repository: &RepositoryName, at: Timestamp) -> Result<PublishManifest, Failure> {
    let blob = |kind: &str, seed: u64| {
        let (kind, digest) = (format!("application/vnd.oci.image.{kind}"), Digest::sha256(&seed.to_be_bytes()));
        json!({ "mediaType": kind, "digest": digest, "size": 1000 })
    };
    let layers: Vec<_> = (0..10).map(|seed| blob("layer.v1.tar+gzip", seed)).collect();
    let kind = "application/vnd.oci.image.manifest.v1+json";
    let body =
        json!({ "schemaVersion": 2, "mediaType": kind, "config": blob("config.v1+json", at.0), "layers": layers });
    let bytes = Bytes::from(body.to_string());
    let parsed = Manifest::parse(&bytes, None).map_err(invalid)?;
    let act = AuditContext { actor: "robot$ci".into(), at, request: "fill".into(), via: ActorOrigin::default() };
    let tags = vec![format!("build-{}", at.0).parse::<Tag>().map_err(invalid)?];
    Ok(PublishManifest { tags, ..PublishManifest::of(repository, Digest::sha256(&bytes), &parsed, bytes, at, act) })
}

/// The tag and the manifest of an image, and then their deletes.
fn versions(scope: ScopeId, image: &PublishManifest) -> Vec<(Topic, Option<Vec<u8>>)> {
    let claims =
        image.blobs.iter().map(|blob| BlobClaim { digest: blob.digest, size: blob.size, root: Some(image.root) });
    let manifest = Topic::manifest(scope, &image.repository, &image.digest);
    let mut versions = vec![(manifest.clone(), author::pushed(image, claims))];
    for tag in &image.tags {
        let version = |digest| (Topic::tag(scope, &image.repository, tag), Some(author::tagged(digest, 0_u32)));
        versions.extend([Some(image.digest), None].map(version));
    }
    versions.push((manifest, None));
    versions
}

impl MetaStore {
    /// Adds one image for every `every` milliseconds of a period, in one transaction and without events.
    pub fn fill_history(
        &self,
        name: RepositoryName,
        fill: HistoryFill,
        period: Range<u64>,
        every: usize,
    ) -> MetaFuture<'_, ()> {
        self.write(move |writing| {
            let (scope, at) = writing.tables.named(&name)?.ok_or_else(|| invalid("the project does not exist"))?;
            let (mut times, event) = (period.clone().step_by(every).map(Timestamp), writing.totals.next_event);
            let first = image(&name, Timestamp(period.start))?;
            let clock = std::mem::take(&mut writing.author_state.last);
            match fill {
                HistoryFill::Live => times.try_for_each(|time| writing.fill_live(&at, image(&name, time)?))?,
                HistoryFill::Deleted => {
                    times.try_for_each(|time| writing.fill_deleted(scope, &image(&name, time)?).map(drop))?
                }
                HistoryFill::Aside => writing.fill_aside(scope, &first, times.count())?,
                HistoryFill::Named => writing.fill_names(scope, times, &first.act)?,
            }
            writing.author_state.last = writing.author_state.last.max(clock);
            for seq in event..std::mem::replace(&mut writing.totals.next_event, event) {
                writing.tables.outbox.remove(&tables::position(seq))?;
            }
            Ok(())
        })
    }

    /// Makes all cuts stop counting, as the revocation of their author would.
    pub fn void_filled_cuts(&self) -> MetaFuture<'_, ()> {
        self.write(|writing| {
            writing.tables.cuts.remove_below(&[])?;
            writing.change_history(|state| state.review = Some(Review::Aside(u64::MAX)))
        })
    }
}

impl Writing<'_> {
    fn fill_live(&mut self, at: &StoredRepository, image: PublishManifest) -> Result<(), Failure> {
        for blob in &image.blobs {
            if !self.tables.links.has(&tables::item(at, &blob.digest))? {
                let row =
                    BlobRow { size: blob.size, root: ContentRoot([0; 32]), committed: image.due, quarantined: None };
                self.link(at, &blob.digest, row, image.due, image.due)?;
            }
        }
        self.publish_manifest(&image)?;
        self.publish_manifest(&PublishManifest { tags: vec!["latest".parse::<Tag>().map_err(invalid)?], ..image })
            .map(drop)
    }

    fn fill_deleted(&mut self, scope: ScopeId, image: &PublishManifest) -> Result<Vec<StoredRecord>, Failure> {
        let mut written: Vec<StoredRecord> = Vec::new();
        for (topic, value) in versions(scope, image) {
            let prev = self.view(|view, _, _| view.resolve(&topic))?;
            let record = self
                .author
                .write(&mut self.author_state, topic, value.as_deref(), &prev, &image.act)
                .map_err(invalid)?;
            self.keep(&record, value.as_deref())?;
            self.view(|view, set, trust| view.insert(set, trust, &record.id()))?;
            written.push(StoredRecord { record, value: value.map(Into::into) });
        }
        Ok(written)
    }

    fn fill_aside(&mut self, scope: ScopeId, image: &PublishManifest, images: usize) -> Result<(), Failure> {
        let records = self.fill_deleted(scope, image)?;
        for (_, held) in (0..images).flat_map(|_| (0..RECORDS).zip(records.iter().cycle())) {
            let since = next(&mut self.totals.numbers);
            let row = AsideRow { since, arrival: u64::MAX, held: held.clone() };
            self.tables.aside.put_raw(&since.to_be_bytes(), &row.encode())?;
        }
        Ok(())
    }

    fn fill_names(
        &mut self,
        scope: ScopeId,
        times: impl Iterator<Item = Timestamp>,
        act: &AuditContext,
    ) -> Result<(), Failure> {
        // The records of an image lie seconds apart at least.
        let times = times.flat_map(|time| (0..RECORDS).map(move |nth| time.0 + nth * 2000));
        let names: Vec<_> = times.map(|time| RecordName { time: Timestamp(time), id: time.to_le_bytes() }).collect();
        let mut prev: Vec<RecordId> = self.tables.counting(&self.trust, &scope)?.latest;
        for some in names.chunks(NAMES) {
            let cut = Cut { written: act.at, drop: some.iter().copied().collect(), anchors: NameList::default() };
            prev = vec![self.write_cut(scope, &cut.to_bytes(), &prev, act.at, act)?];
        }
        self.tables.history.remove_below(QUEUE)
    }
}
