//! Creates, sequences and signs this node's records, the same way for every engine.
//!
//! An engine stores the [`AuthorState`] with its rows, in the same transaction as the records it wrote. A sequence number or
//! time is thus durable exactly when its record is, and none is issued twice after a crash. A node writes under the
//! grant in its membership; the proof of that grant is stored before any record is written under it.

use std::sync::Arc;
use std::time::Duration;

use base::cost::RwLock;
use protocol::deletion::DeletionMark;
use protocol::identity::{NodeKey, NodeSecret};
use protocol::io::Entropy;
use protocol::record::FormatLevel;
use protocol::record::value::{
    self, BlobClaim, MAX_CHILDREN, ManifestValue, ProjectLife, ProjectSettings, TagMode, TagValue,
};
use protocol::record::{
    HybridClock, HybridTime, Incarnation, MAX_ACTOR, MAX_PREV, MAX_VALUE, MalformedRecord, MeshId, Position,
    RaiseBound, Record, RecordDraft, RecordId, RecordKey, RecordKind, RecordLookup, ScopeId, StoredRecord,
    ValueLayout as _,
};
use protocol::tag_line::TagLine;
use protocol::trust::{IdBlock, MeshTrust};
use protocol::view::{Topic, View, ViewStore};
use protocol::{Digest, Timestamp};
use serde::{Deserialize, Serialize};

use super::{AuditContext, MetaError, PublishManifest, StoredProject};

/// Bytes of a blob's claim: two hashes of up to 64 and 32 bytes, lengths and the like.
const CLAIM: usize = 64 + 32 + 16;

/// The author of this node's records: its key, membership and entropy source. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Author {
    secret: NodeSecret,
    /// Shared by all clones, so that older clones also write under a renewed grant.
    membership: Arc<RwLock<Arc<MeshMembership>>>,
    /// The site's name, which a renewed grant does not change. `None` for the root itself.
    site: Option<Arc<str>>,
    entropy: Arc<dyn Entropy>,
    /// The highest level that it states and writes. Shared by all clones.
    pub(super) level_limit: Arc<RwLock<FormatLevel>>,
}

/// A node's mesh and the grants that admit it.
#[derive(Clone, Debug)]
pub struct MeshMembership {
    /// The root of trust.
    pub root: NodeKey,
    /// The grant it writes under; [`RecordId::NONE`] for the root itself.
    pub grant: RecordId,
    /// The records of its [`MeshTrust::proof`], the grant itself last.
    pub chain: Vec<StoredRecord>,
}

impl MeshMembership {
    /// Creates a membership from a chain of grants. Returns `None` if the chain is empty.
    #[must_use]
    pub fn by(root: NodeKey, chain: Vec<StoredRecord>) -> Option<Self> {
        let grant = chain.last()?.record.id();
        Some(Self { root, grant, chain })
    }

    /// Whether this node founded the mesh. The founder creates the mesh's initial items, and alone has the first block
    /// of ids.
    #[must_use]
    pub fn is_founder(&self) -> bool {
        self.ids().contains(1)
    }

    /// The site's name.
    #[must_use]
    pub fn site(&self) -> Option<String> {
        MeshTrust::from_records(self.root, &self.chain).grant(&self.grant).map(|grant| grant.site.clone())
    }

    /// The numeric ids that this node may allocate.
    #[must_use]
    pub fn ids(&self) -> IdBlock {
        if self.grant == RecordId::NONE {
            return IdBlock::LONE;
        }
        MeshTrust::from_records(self.root, &self.chain).ids(&self.grant).own()
    }
}

/// The most that the last issued time may be ahead of a correct clock: the tolerance for peers' records, plus a margin.
pub(super) const AHEAD: Duration = protocol::record::TOLERATED_AHEAD.saturating_add(Duration::from_secs(10));

/// The author's write position: incarnation, sequence number and time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct AuthorState {
    /// The incarnation of the sequence counter.
    pub(super) incarnation: Incarnation,
    /// The last sequence number issued in this incarnation.
    pub(super) seq: u64,
    /// The last time issued in any incarnation.
    pub(super) last: HybridTime,
}

/// A record that the mesh can read, ready to be signed.
pub(super) struct Prepared {
    /// Records about the level of the mesh, to be written first in the same transaction.
    pub(super) before: Vec<(Topic, Vec<u8>)>,
    /// The value, including the fields of earlier versions that this program does not know.
    pub(super) value: Option<Vec<u8>>,
}

impl Author {
    /// Creates the author for a member of a mesh.
    #[must_use]
    pub fn new(secret: NodeSecret, membership: MeshMembership, entropy: Arc<dyn Entropy>) -> Self {
        let site = membership.site().map(Arc::from);
        let level_limit = Arc::new(RwLock::new(FormatLevel::CURRENT));
        Self { secret, membership: Arc::new(RwLock::new(Arc::new(membership))), site, entropy, level_limit }
    }

    /// Creates the author for the holder of a root key.
    #[must_use]
    pub fn root(secret: NodeSecret, entropy: Arc<dyn Entropy>) -> Self {
        let membership = MeshMembership { root: secret.key(), grant: RecordId::NONE, chain: Vec::new() };
        Self::new(secret, membership, entropy)
    }

    /// The key it signs with.
    #[must_use]
    pub const fn secret(&self) -> &NodeSecret {
        &self.secret
    }

    /// Its public key.
    #[must_use]
    pub fn key(&self) -> NodeKey {
        self.secret.key()
    }

    /// Its current membership.
    #[must_use]
    pub fn membership(&self) -> Arc<MeshMembership> {
        Arc::clone(&self.membership.read())
    }

    /// Switches to another of this node's grants. The proof of that grant must already be stored.
    pub fn adopt(&self, membership: MeshMembership) {
        *self.membership.write() = Arc::new(membership);
    }

    /// Returns the era in which this node writes tags of a project in `mode`. Fails with the home site's name if only
    /// that site may write them.
    pub(super) fn era(&self, mode: Option<(TagMode, u32)>) -> Result<Era, String> {
        match mode {
            Some((TagMode::Home(site), epoch)) if self.site.as_deref() == Some(&*site) => Ok(Era { epoch, home: true }),
            Some((TagMode::Home(site), _)) => Err(site),
            Some((TagMode::Converge, epoch)) => Ok(epoch.into()),
            None => Ok(Era::default()),
        }
    }

    /// Its mesh.
    #[must_use]
    pub fn mesh(&self) -> MeshId {
        MeshId::of(&self.membership().root)
    }

    fn random<const N: usize>(&self) -> [u8; N] {
        let mut bytes = [0; N];
        self.entropy.fill(&mut bytes);
        bytes
    }

    /// Starts a new incarnation of the counter. Times continue after `last`.
    pub(super) fn take_up(&self, last: HybridTime) -> AuthorState {
        AuthorState { incarnation: Incarnation(u64::from_le_bytes(self.random())), seq: 0, last }
    }

    /// Starts a new incarnation at `now` if the last issued time is too far ahead of the corrected clock. Returns
    /// whether it did.
    pub(super) fn set_back(&self, author_state: &mut AuthorState, now: Timestamp) -> bool {
        let was_ahead = author_state.last.moment() > now.plus(AHEAD);
        if was_ahead {
            *author_state = self.take_up(HybridTime::at(now));
        }
        was_ahead
    }

    /// Returns the scope and record value for a new project.
    pub(super) fn project(&self, project: &StoredProject) -> (ScopeId, Vec<u8>) {
        let nonce = self.random();
        let settings = ProjectSettings::new(project.created, project.public, project.sparse);
        let value = value::ProjectValue { name: project.name.clone(), nonce, life: ProjectLife::Open(settings) };
        (ScopeId::project(&self.mesh(), &project.name, &nonce), value.to_bytes())
    }

    /// Checks a new version of `topic` against this site's rights and the level of the mesh, and adds the fields it needs.
    pub(super) fn prepare(
        &self,
        view: &View<impl ViewStore>,
        records: &impl RecordLookup,
        trust: &MeshTrust,
        topic: &Topic,
        value: Option<&[u8]>,
    ) -> Result<Prepared, MetaError> {
        let fitted = view.fit(records, trust, self.key(), &self.membership().grant, topic, value)?;
        let value = fitted.as_deref().or(value);
        let levels = trust.levels(self.key()).up_to(*self.level_limit.read());
        let before = levels.check_write(&self.membership().grant, topic.kind, value)?;
        let own = |kind| Topic { scope: ScopeId::trust(trust.mesh()), kind, key: RecordKey::hash(&self.key().0) };
        let before = before.into_iter().map(|(kind, value)| (own(kind), value)).collect();
        let extended = match value {
            Some(edit) => view.keep_unknown_fields(records, topic, edit)?,
            None => None,
        };
        Ok(Prepared { before, value: extended.or_else(|| value.map(<[u8]>::to_vec)) })
    }

    /// Writes a version of `topic` that follows `heads`, and advances `pen`. `value` is `None` to delete.
    ///
    /// # Errors
    /// [`MalformedRecord`] if it exceeds a protocol limit; `pen` is then unchanged.
    pub(super) fn write(
        &self,
        author_state: &mut AuthorState,
        topic: Topic,
        value: Option<&[u8]>,
        heads: &[RecordId],
        act: &AuditContext,
    ) -> Result<Record, MalformedRecord> {
        let time = next_time(author_state.last, act);
        let seq = author_state.seq.saturating_add(1);
        // Further heads are merged in later steps: a head not named here stays a head.
        let prev = heads.iter().take(MAX_PREV).copied().collect();
        let is_content = matches!(topic.kind, RecordKind::TAG | RecordKind::MANIFEST);
        let suffix = act.via.forwarded_by.filter(|_| is_content).map(|site| site.actor_suffix()).unwrap_or_default();
        let actor = format!("{}{suffix}", shortened(&act.actor, MAX_ACTOR - suffix.len()));
        let draft = RecordDraft {
            scope: topic.scope,
            time: if topic.kind == RecordKind::CUT { protocol::cut::CUT_TIME } else { time },
            kind: topic.kind,
            key: topic.key,
            value,
            position: Position { incarnation: author_state.incarnation, seq },
            grant: self.membership().grant,
            actor: &actor,
            prev,
        };
        let record = draft.sign(&self.secret)?;
        (author_state.seq, author_state.last) = (seq, time);
        Ok(record)
    }
}

/// Returns the next time after `last`. It becomes durable with its record, so the clock's bound is the last time
/// itself, raised by each record's own transaction.
fn next_time(last: HybridTime, act: &AuditContext) -> HybridTime {
    let mut clock = HybridClock::resume(last);
    loop {
        match clock.next(act.at) {
            Ok(time) => return time,
            Err(RaiseBound(bound)) => clock.raise(bound),
        }
    }
}

/// Truncates an actor's name to fit a record.
fn shortened(actor: &str, most: usize) -> &str {
    let mut end = actor.len().min(most);
    while !actor.is_char_boundary(end) {
        end -= 1;
    }
    &actor[..end]
}

/// The tag mode of a project under which a tag is written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Era {
    epoch: u32,
    /// Whether this site alone writes them.
    home: bool,
}

impl From<u32> for Era {
    /// An epoch in which every site may write them.
    fn from(epoch: u32) -> Self {
        Self { epoch, home: false }
    }
}

/// Encodes the value of a tag record. `None` deletes the tag.
pub(super) fn tagged(digest: Option<Digest>, era: impl Into<Era>) -> Vec<u8> {
    let Era { epoch, home } = era.into();
    TagValue::new(digest, epoch, home).to_bytes()
}

/// The same for a record that sets a tag, with its line.
pub(super) fn released(digest: Digest, era: Era, line: TagLine) -> Vec<u8> {
    TagValue { line, ..TagValue::new(Some(digest), era.epoch, era.home) }.to_bytes()
}

/// The same for the delete of a tag that goes with an image.
pub(super) fn untagged_with(mark: DeletionMark, era: Era) -> Vec<u8> {
    TagValue { deletion: Some(mark), ..TagValue::new(None, era.epoch, era.home) }.to_bytes()
}

/// The same for the restore of a tag that was pushed at this time.
pub(super) fn restored(digest: Digest, era: Era, line: TagLine, pushed: Timestamp) -> Vec<u8> {
    TagValue { line, restored: Some(pushed), ..TagValue::new(Some(digest), era.epoch, era.home) }.to_bytes()
}

/// Encodes the value of a manifest record that has grown, without the last claims if it would be too large.
pub(super) fn fitted(mut value: ManifestValue) -> Vec<u8> {
    loop {
        let bytes = value.to_bytes();
        if bytes.len() <= MAX_VALUE || value.blobs.pop().is_none() {
            return bytes;
        }
    }
}

/// The context in which a record without a value is signed as a part of a delete.
pub(super) fn marked(act: &AuditContext, mark: DeletionMark) -> AuditContext {
    let suffix = mark.actor_suffix();
    let forwarded = act.via.forwarded_by.map_or(0, |site| site.actor_suffix().len());
    let name = shortened(&act.actor, MAX_ACTOR - suffix.len() - forwarded);
    AuditContext { actor: format!("{name}{suffix}").into(), ..act.clone() }
}

/// Encodes the value of a manifest record, with as many `claims` as fit. Returns `None` if it has too many children.
pub(super) fn pushed(publish: &PublishManifest, claims: impl IntoIterator<Item = BlobClaim>) -> Option<Vec<u8>> {
    if publish.children.len() > MAX_CHILDREN {
        return None;
    }
    let mut pushed = ManifestValue {
        media_type: publish.media_type.clone(),
        size: publish.bytes.len() as u64,
        root: publish.root,
        children: publish.children.clone(),
        subject: publish.subject,
        blobs: Vec::new(),
        withdrawn: false,
        source_pushed: publish.source_pushed,
        restored: None,
    };
    let bare = pushed.to_bytes().len();
    if bare > MAX_VALUE {
        return None;
    }
    // Two bytes for a longer count.
    pushed.blobs = claims.into_iter().take((MAX_VALUE - bare).saturating_sub(2) / CLAIM).collect();
    Some(pushed.to_bytes())
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::meta::tests_author;

    /// An author for tests, the same one each time.
    pub(crate) fn author() -> Author {
        tests_author()
    }

    fn act(ms: u64, actor: &str) -> AuditContext {
        AuditContext { actor: actor.into(), at: Timestamp(ms), request: "r".into(), via: Default::default() }
    }

    #[test]
    fn places_and_times_go_on() {
        let author = author();
        let mut author_state = author.take_up(HybridTime::default());
        let topic = || Topic::project(ScopeId([1; 32]));
        let mut before = HybridTime::default();
        for (seq, now) in [(1, 10), (2, 10), (3, 5), (4, 20)] {
            let record = author.write(&mut author_state, topic(), None, &[], &act(now, "a")).unwrap();
            assert!(record.time() > before, "also when the clock was set back");
            assert_eq!(record.body().unwrap().position, Position { incarnation: author_state.incarnation, seq });
            before = record.time();
        }
        assert_eq!(before.moment(), Timestamp(20));
        assert_ne!(author.take_up(before).incarnation, author_state.incarnation);
        // The clock was an hour ahead, and peers confirm that it is correct now.
        let write = |author_state: &mut AuthorState, now| {
            author.write(author_state, topic(), None, &[], &act(now, "a")).unwrap()
        };
        let place = |record: &Record| record.body().unwrap().position;
        let ahead = write(&mut author_state, 3_600_000);
        assert!(
            write(&mut author_state, 100).time() > ahead.time(),
            "by itself nobody knows which of the two is wrong"
        );
        assert!(
            author.set_back(&mut author_state, Timestamp(100)) && !author.set_back(&mut author_state, Timestamp(100))
        );
        let right = write(&mut author_state, 100);
        assert_eq!((right.time().moment(), place(&right).seq), (Timestamp(100), 1));
        assert_ne!(place(&right).incarnation, place(&ahead).incarnation, "a new life");
    }

    #[test]
    fn what_has_no_room_is_cut_or_refused() {
        let author = author();
        let mut author_state = author.take_up(HybridTime::default());
        let long = format!("{}é", "a".repeat(MAX_ACTOR - 1));
        let heads: Vec<_> = (0..100).map(|n| RecordId([n; 32])).collect();
        let topic = || Topic::project(ScopeId([1; 32]));
        let record = author.write(&mut author_state, topic(), None, &heads, &act(1, &long)).unwrap();
        let body = record.body().unwrap();
        assert_eq!((body.actor.len(), body.prev.len()), (MAX_ACTOR - 1, MAX_PREV));
        let large = vec![0; MAX_VALUE + 1];
        let before = author_state;
        author.write(&mut author_state, topic(), Some(&large), &[], &act(1, "a")).unwrap_err();
        assert_eq!(author_state, before, "no place is lost");
    }

    #[test]
    fn a_manifest_says_as_much_as_fits() {
        let mut publish = crate::meta::contract::manifest("p/a", "m");
        let claim = |n: u64| BlobClaim {
            digest: Digest::of(protocol::Algorithm::Sha512, &n.to_be_bytes()),
            size: u64::MAX,
            root: Some(publish.root),
        };
        let claims: Vec<_> = (0..20_000).map(claim).collect();
        let value = pushed(&publish, claims.clone()).unwrap();
        assert!(value.len() <= MAX_VALUE);
        let (read, _) = ManifestValue::decode(&value).unwrap();
        assert!(read.blobs.len() > 500 && read.blobs[..] == claims[..read.blobs.len()]);
        publish.children = (0..MAX_CHILDREN as u64).map(|n| Digest::sha256(&n.to_be_bytes())).collect();
        assert!(pushed(&publish, claims.clone()).is_some_and(|value| value.len() <= MAX_VALUE));
        publish.children.push(publish.digest);
        assert_eq!(pushed(&publish, Vec::new()), None);
        publish.children = (0..1000_u64).map(|n| Digest::of(protocol::Algorithm::Sha512, &n.to_be_bytes())).collect();
        assert_eq!(pushed(&publish, claims), None, "their names are too long");
    }
}
