//! The results of a verification.

use std::fmt;

use protocol::Timestamp;
use serde::{Deserialize, Serialize};

/// The most characters in a text that is taken from an envelope.
const MAX_TEXT: usize = 300;

/// An envelope that the signer made for the image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verified {
    /// The signer's claim.
    pub claim: Claim,
    /// The fingerprint of the key, the keyless identity, or the subject of the certificate.
    pub signed_by: String,
    /// The end of its validity: the expiry of a notation signature or of its certificates.
    pub valid_until: Option<Timestamp>,
}

/// A signer's claim about an image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Claim {
    /// The signer signed the image.
    Signature,
    /// An attestation about the image, which does not count as a signature of it.
    Attestation {
        /// The in-toto predicate type.
        predicate_type: String,
        /// The statement's content.
        predicate: serde_json::Value,
    },
}

/// The class of a rejection. Of several rejections of one envelope, the greatest is the most informative.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RejectionKind {
    /// The signer cannot have made this format.
    OtherFormat,
    /// It was made with another key, or under another root.
    OtherSigner,
    /// The root is trusted, but the identity, issuer or subject differs.
    OtherIdentity,
    /// It cannot be read.
    Malformed,
    /// It uses something that is not implemented, or exceeds a bound.
    Unsupported,
    /// It was changed after signing.
    Altered,
    /// It was made for another image.
    OtherImage,
    /// It or one of its certificates has expired.
    Expired,
    /// It or one of its certificates is not valid yet.
    NotYetValid,
    /// One of its certificates is on a revocation list.
    Revoked,
    /// The certificate or the payload is for something other than signing images.
    OtherPurpose,
}

impl RejectionKind {
    /// Its name in JSON.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::OtherFormat => "other_format",
            Self::OtherSigner => "other_signer",
            Self::OtherIdentity => "other_identity",
            Self::Malformed => "malformed",
            Self::Unsupported => "unsupported",
            Self::Altered => "altered",
            Self::OtherImage => "other_image",
            Self::Expired => "expired",
            Self::NotYetValid => "not_yet_valid",
            Self::Revoked => "revoked",
            Self::OtherPurpose => "other_purpose",
        }
    }

    pub(crate) fn because(self, detail: impl AsRef<str>) -> Rejection {
        Rejection { kind: self, detail: printable(detail.as_ref()) }
    }
}

/// The reason why an envelope is not valid for a signer and an image.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rejection {
    /// The class of the reason.
    pub kind: RejectionKind,
    /// The reason as a clause about the envelope: one line of at most 300 characters.
    pub detail: String,
}

impl Rejection {
    /// For `map_err`: `part` of the envelope cannot be read.
    pub(crate) fn unreadable<E: fmt::Display>(part: &'static str) -> impl Fn(E) -> Self {
        move |error| RejectionKind::Malformed.because(format!("{part} cannot be read: {error}"))
    }
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.detail)
    }
}

impl std::error::Error for Rejection {}

/// Sanitizes untrusted text into one bounded line for a terminal or a log.
pub(crate) fn printable(text: &str) -> String {
    let mut line: Vec<char> = text.chars().take(MAX_TEXT + 1).map(|c| if c.is_control() { ' ' } else { c }).collect();
    if line.len() > MAX_TEXT {
        line.truncate(MAX_TEXT - 1);
        line.push('…');
    }
    line.into_iter().collect()
}
