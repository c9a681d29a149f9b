//! The messages between sites: a handshake that identifies the peer, then the numbered parts of one exchange.

use std::collections::BTreeMap;

use protocol::canonical;
use protocol::record::{Incarnation, MalformedRecord, Position, Record, ScopeId, StoredRecord, UnverifiedRecord};
use serde::{Deserialize, Serialize};

/// An encoded record with its value.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Sheet {
    pub(super) record: Vec<u8>,
    pub(super) value: Option<Vec<u8>>,
}

/// A site's self-description in the handshake: its incarnation, its projects, and all its grants with their chains,
/// since it can't know which one the peer accepts.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Card {
    pub(super) life: Incarnation,
    pub(super) scopes: Vec<ScopeId>,
    pub(super) chain: Vec<Sheet>,
}

/// A piece of an exchange.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Part {
    /// The highest position held of the receiver's incarnation.
    Yours(Option<Position>),
    /// A message of the reconciliation session.
    Message(Vec<u8>),
    /// Records.
    Records(Vec<Sheet>),
}

/// A message.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Wire {
    /// Opens an exchange.
    Hello { exchange: u64, card: Card },
    /// Accepts the exchange.
    Welcome { exchange: u64, card: Card, yours: Option<Position> },
    /// Rejects the exchange and closes the connection.
    Refused { exchange: u64 },
    /// Continues the exchange in the order of `n`, which each side counts separately.
    Parts { exchange: u64, n: u32, parts: Vec<Part> },
}

impl Wire {
    pub(super) fn encode(&self) -> Vec<u8> {
        canonical::encode(self)
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        canonical::decode(bytes).ok()
    }
}

impl Sheet {
    pub(super) fn of(held: &StoredRecord) -> Self {
        Self { record: held.record.as_bytes().to_vec(), value: held.value.as_deref().map(<[u8]>::to_vec) }
    }
}

/// A cache of records with a verified signature, by the hash of their bytes. All sites of a world verify alike, so once
/// is enough.
#[derive(Debug, Default)]
pub(super) struct Checked(BTreeMap<[u8; 32], Record>);

impl Checked {
    /// Parses and validates an encoded record.
    pub(super) fn open(&mut self, sheet: &Sheet) -> Result<Record, MalformedRecord> {
        let hash = *blake3::hash(&sheet.record).as_bytes();
        let record = match self.0.get(&hash) {
            Some(record) => record.clone(),
            None => UnverifiedRecord::parse(sheet.record.clone())?.open()?,
        };
        record.check_value(sheet.value.as_deref())?;
        self.0.insert(hash, record.clone());
        Ok(record)
    }
}
