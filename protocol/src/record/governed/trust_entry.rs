//! Record values for trusted signers.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::Timestamp;
use crate::record::layout::layout;
use crate::record::{FormatLevel, KindValue};

/// The kind of key material in a trust entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TrustKind {
    /// Public keys of cosign.
    #[default]
    Key,
    /// A sigstore root, with the identity and the issuer of a keyless signer.
    Sigstore,
    /// X.509 roots of notation, with the subject of a signer.
    X509,
}

/// A purpose for which a signer is trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TrustPurpose {
    /// Signatures of images.
    Image,
    /// Attested scan results.
    Verdict,
    /// Attested statements that an image is not affected by a vulnerability.
    Vex,
}

/// A trusted signer. Its id is its key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrustEntry {
    /// Its id.
    pub id: u32,
    /// Its name, by which gates refer to it.
    pub name: String,
    /// Free text.
    pub description: String,
    /// The kind of `material`.
    pub kind: TrustKind,
    /// Public keys or certificates as PEM, or a sigstore root as JSON.
    pub material: String,
    /// The identity of a keyless signer, or the subject of a certificate.
    pub identity: String,
    /// The OIDC issuer of a keyless signer.
    pub issuer: String,
    /// The purposes for which its signatures count.
    pub purposes: BTreeSet<TrustPurpose>,
    /// Whether its signatures no longer count.
    pub revoked: bool,
    /// The creation time.
    pub created: Timestamp,
    /// The time of the last change.
    pub updated: Timestamp,
}

layout!(TrustEntry {
    base: [];
    1 => id, level 2, optional;
    2 => name, level 2, optional;
    3 => description, level 2, optional;
    4 => kind, level 2, critical;
    5 => material, level 2, critical;
    6 => identity, level 2, critical;
    7 => issuer, level 2, critical;
    8 => purposes, level 2, critical;
    9 => revoked, level 2, critical;
    10 => created, level 2, optional;
    11 => updated, level 2, optional;
});

impl KindValue for TrustEntry {
    const SINCE: FormatLevel = FormatLevel::NUMBERED_FIELDS;
    const TRIMMABLE: bool = true;
    const DELETE_WINS: bool = true;
    const EDITED: bool = true;

    fn stricter(earlier: Self, later: Self) -> Self {
        Self { revoked: earlier.revoked || later.revoked, purposes: &earlier.purposes & &later.purposes, ..later }
    }

    fn strictest(self) -> Self {
        Self { revoked: true, ..self }
    }
}
