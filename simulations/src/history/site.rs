//! One machine of a schedule: the product's ledger, and what the schedule and the oracle note about it.

use std::collections::BTreeMap;

use protocol::identity::NodeSecret;
use protocol::ledger::{Identity, Ledger};
use protocol::record::value::{ManifestValue, ProjectSettings};
use protocol::record::{Incarnation, RecordId, RecordLookup as _, ScopeId};
use protocol::trust::{Grant, IdBlock, RightExtent};
use protocol::{ContentRoot, Digest, Timestamp};

use super::oracle::Shadow;
use super::{Ids, START, Step};

#[derive(Clone)]
pub(super) struct Site {
    /// Its number, which a twin shares.
    pub(super) name: u8,
    pub(super) ledger: Ledger,
    pub(super) grant: RecordId,
    pub(super) scopes: Vec<ScopeId>,
    /// Whether its version reads cuts. Otherwise it has them without their values.
    pub(super) is_upgraded: bool,
    pub(super) running: u64,
    /// The error of its wall clock, which matters only without [`super::CutRule::Running`].
    pub(super) skew: i64,
    /// Sites meet only within one side of a partition.
    pub(super) side: u64,
    pub(super) is_off: bool,
    /// The end of its absence.
    pub(super) back: u64,
    /// The true times at which records first arrived, and at which it last met each site.
    pub(super) arrived: BTreeMap<RecordId, u64>,
    pub(super) met: BTreeMap<u8, u64>,
    pub(super) shadow: Shadow,
}

pub(super) fn secret(name: u8) -> NodeSecret {
    NodeSecret::from_seed([name; 32])
}

pub(super) fn root() -> NodeSecret {
    secret(u8::MAX)
}

pub(super) fn grant(name: u8, is_authority: bool) -> Grant {
    let (key, over) = (secret(name).key(), [RightExtent::Everything]);
    Grant::of_invited(key, name.to_string(), [].into(), &over, is_authority, IdBlock::default(), Timestamp(START))
}

pub(super) fn manifest(children: Vec<Digest>) -> Step<ManifestValue> {
    let (media_type, root) = ("application/vnd.oci.image.index.v1+json".parse()?, ContentRoot([0; 32]));
    Ok(ManifestValue {
        media_type,
        size: 1,
        root,
        children,
        subject: None,
        blobs: Vec::new(),
        withdrawn: false,
        source_pushed: None,
    })
}

impl Site {
    pub(super) fn new(name: u8, grant: RecordId) -> Self {
        let ledger = Ledger::open(Identity { secret: secret(name), root: root().key(), grant }, [], Incarnation(0));
        Self {
            name,
            shadow: Shadow::new(*ledger.mesh()),
            ledger,
            grant,
            scopes: Vec::new(),
            is_upgraded: true,
            running: 0,
            skew: 0,
            side: 0,
            is_off: false,
            back: 0,
            arrived: BTreeMap::new(),
            met: BTreeMap::new(),
        }
    }

    /// An authority that has its grant from the root.
    pub(super) fn authority(name: u8) -> Step<Self> {
        let held = grant(name, true).by_root(&root(), Incarnation(name.into()), Timestamp(START), Vec::new())?;
        let mut site = Self::new(name, held.record.id());
        site.ledger.take(held.record, held.value, Timestamp(START));
        Ok(site)
    }

    /// Creates one more project called `team`.
    pub(super) fn create_project(&mut self, nonce: u8) -> Step<ScopeId> {
        let settings = ProjectSettings::new(Timestamp(START), true, false);
        Ok(self.ledger.create_project(&"team".parse()?, [nonce; 16], settings, "admin", Timestamp(START))?)
    }

    pub(super) fn has(&self, id: &RecordId) -> bool {
        self.ledger.set().get(id).is_some()
    }

    /// Whether it knows that a site is revoked.
    pub(super) fn shuns(&self, other: &Self) -> bool {
        self.ledger.trust().is_compromised(&other.ledger.key())
    }

    pub(super) fn ids(&self, scope: &ScopeId) -> Ids {
        self.ledger.set().in_scope(scope).map(|(_, id)| id).collect()
    }
}
