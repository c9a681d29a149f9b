//! One machine of a schedule: a simulated site, and what the schedule and the oracle note about it.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};

use protocol::identity::NodeSecret;
use protocol::ledger::Identity;
use protocol::record::value::{ManifestValue, ProjectSettings, TagMode};
use protocol::record::{Incarnation, RecordId, RecordLookup as _, ScopeId, StoredRecord};
use protocol::trust::{Grant, IdBlock, RightExtent};
use protocol::{ContentRoot, Digest, Timestamp};

use super::holds::Holds;
use super::shadow::Shadow;
use super::{Ids, START, Step};
use crate::site::{Clock, SimSite};

#[derive(Clone)]
pub(super) struct Site {
    /// Its number, which a twin shares.
    pub(super) name: u8,
    pub(super) sim: SimSite,
    pub(super) scopes: Vec<ScopeId>,
    pub(super) running: u64,
    /// A further error of its clock, of months. Holds and ages see it, but it dates no records.
    pub(super) jump: i64,
    /// Sites meet only within one side of a partition.
    pub(super) side: u64,
    pub(super) is_off: bool,
    /// The end of its absence.
    pub(super) back: u64,
    /// The first arrival of each record, by its own clock.
    pub(super) arrived: BTreeMap<RecordId, u64>,
    /// The true time at which it last met each site.
    pub(super) met: BTreeMap<u8, u64>,
    pub(super) shadow: Shadow,
    pub(super) holds: Holds,
}

impl Deref for Site {
    type Target = SimSite;

    fn deref(&self) -> &SimSite {
        &self.sim
    }
}

impl DerefMut for Site {
    fn deref_mut(&mut self) -> &mut SimSite {
        &mut self.sim
    }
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

/// An authority of the simulated mesh, with its grant from the root. Schedules use the numbers below ten.
pub fn authority(name: u8) -> Step<(Identity, StoredRecord)> {
    let held = grant(name, true).by_root(&root(), Incarnation(name.into()), Timestamp(START), Vec::new())?;
    Ok((Identity { secret: secret(name), root: root().key(), grant: held.record.id() }, held))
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
        restored: None,
    })
}

impl Site {
    pub(super) fn new(name: u8, grant: RecordId) -> Self {
        let identity = Identity { secret: secret(name), root: root().key(), grant };
        let sim = SimSite::new(identity, Incarnation(0), Clock::Off(0));
        Self {
            name,
            shadow: Shadow::new(*sim.ledger.mesh()),
            sim,
            holds: Holds::default(),
            scopes: Vec::new(),
            running: 0,
            jump: 0,
            side: 0,
            is_off: false,
            back: 0,
            arrived: BTreeMap::new(),
            met: BTreeMap::new(),
        }
    }

    /// An authority that has its grant from the root.
    pub(super) fn authority(name: u8) -> Step<Self> {
        let (identity, held) = authority(name)?;
        let mut site = Self::new(name, identity.grant);
        site.ledger.take(held.record, held.value, Timestamp(START));
        Ok(site)
    }

    /// Creates one more project called `team`.
    pub(super) fn create_project(&mut self, nonce: u8, mode: TagMode, now: u64) -> Step<ScopeId> {
        let (now, epoch) = (self.time(now), u32::from(mode != TagMode::Converge));
        let settings = ProjectSettings { mode, epoch, ..ProjectSettings::new(now, true, false) };
        Ok(self.ledger.create_project(&"team".parse()?, [nonce; 16], settings, "admin", now)?)
    }

    /// Ingests these records, and those that have waited long enough.
    pub(super) fn receive(&mut self, records: impl IntoIterator<Item = StoredRecord>, now: u64) {
        let now = self.time(now);
        for StoredRecord { record, value } in records {
            self.ledger.take(record, value, now);
        }
        self.ledger.wake(now);
    }

    pub(super) fn has_same_records(&self, other: &Self) -> bool {
        let [ours, theirs] = [self, other].map(|site| site.ledger.set().iter().map(|held| held.record.id()));
        ours.eq(theirs)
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
