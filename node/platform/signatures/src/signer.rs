//! Trust entries, parsed.

use base::pem;
use protocol::record::governed::{TrustEntry, TrustKind};

use crate::key::{KeyError, PublicKey};
use crate::keyless::Keyless;
use crate::notation::TrustStore;
use crate::outcome::printable;

const MAX_MATERIAL: usize = 1 << 20;
const MAX_NAME: usize = 1024;
/// Each key is tried on each envelope.
const MAX_KEYS: usize = 16;

/// The reason why a trust entry cannot be used, with the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SignerError {
    /// The material holds a secret.
    #[error(
        "this is a private key: keep it secret, and give the public key (cosign.pub) or the CA certificate instead"
    )]
    PrivateKey,
    /// A field is longer than its bound.
    #[error("the {0} is longer than {1} bytes")]
    TooLong(&'static str, usize),
    /// A block of the material belongs to another kind of entry.
    #[error("the material holds a PEM block \"{label}\", but {wanted}")]
    OtherMaterial {
        /// The block's label.
        label: String,
        /// The material that this kind of entry takes.
        wanted: &'static str,
    },
    /// A block of the material cannot be read.
    #[error("a PEM block \"{0}\" is damaged or cut off: copy it again, with its BEGIN and END lines")]
    Damaged(String),
    /// The material holds no public key.
    #[error("no public key was found: give the content of cosign.pub, which starts with -----BEGIN PUBLIC KEY-----")]
    NoKey,
    /// The material holds too many keys.
    #[error("a signer has at most {MAX_KEYS} keys: divide them among several signers")]
    TooManyKeys,
    /// A key cannot verify anything here.
    #[error("{0} is not supported: use ECDSA P-256 or P-384, RSA of 2048 to 8192 bits, or with cosign Ed25519")]
    UnsupportedKey(String),
    /// An identity or issuer was given with a key.
    #[error("a public key has no identity or issuer: leave them out, or use the kind sigstore for keyless signatures")]
    IdentityOfKey,
    /// A sigstore entry has no identity.
    #[error("a keyless signer needs an identity: the e-mail address or workflow URL in its certificates")]
    NoIdentity,
    /// A sigstore entry has no issuer.
    #[error("a keyless signer needs an issuer: the URL of its OIDC provider, such as https://accounts.google.com")]
    NoIssuer,
    /// A sigstore identity is a regular expression, or its issuer a pattern.
    #[error("regular expressions are not supported: write the issuer in full, and the identity in full or with *")]
    Expression,
    /// The material is not a usable sigstore root.
    #[error(
        "the sigstore root cannot be used ({0}): give a trusted_root.json as `cosign trusted-root create` writes it, \
         or nothing for the public sigstore"
    )]
    Root(String),
    /// The material holds no certificate.
    #[error("no certificate was found: give the CA certificate as PEM, which starts with -----BEGIN CERTIFICATE-----")]
    NoCertificate,
    /// An x509 entry has no subject.
    #[error(
        "an x509 signer needs the subject of its certificate as identity, such as \"C=US, ST=WA, O=Example\", \
         or * for every certificate under these roots"
    )]
    NoSubject,
    /// An x509 entry's subject cannot be used.
    #[error("the subject {0}: write it like \"C=US, ST=WA, O=Example, CN=release\", or * for every certificate")]
    Subject(String),
    /// An issuer was given with an x509 entry.
    #[error("an x509 signer has no OIDC issuer: leave it out")]
    IssuerOfCertificate,
}

impl SignerError {
    pub(crate) fn damaged(block: &pem::Block<'_>) -> Self {
        Self::Damaged(printable(block.label))
    }

    pub(crate) fn of_key(error: KeyError, block: &pem::Block<'_>) -> Self {
        match error {
            KeyError::Damaged => Self::damaged(block),
            KeyError::Unsupported(key) => Self::UnsupportedKey(key),
        }
    }

    pub(crate) fn other_material(block: &pem::Block<'_>, wanted: &'static str) -> Self {
        Self::OtherMaterial { label: printable(block.label), wanted }
    }
}

#[derive(Debug)]
pub(crate) enum Trusted {
    Keys(Vec<PublicKey>),
    Keyless(Box<Keyless>),
    X509(TrustStore),
}

/// A parsed trust entry, which identifies a trusted signer.
#[derive(Debug)]
pub struct Signer(Trusted);

impl Signer {
    /// Parses the kind, material, identity and issuer of `entry`.
    ///
    /// # Errors
    /// If nothing could be verified with the entry, or it holds a private key.
    pub fn parse(entry: &TrustEntry) -> Result<Self, SignerError> {
        let (material, identity, issuer) = (trimmed(&entry.material), entry.identity.trim(), entry.issuer.trim());
        for (field, text, bound) in
            [("material", material, MAX_MATERIAL), ("identity", identity, MAX_NAME), ("issuer", issuer, MAX_NAME)]
        {
            if text.len() > bound {
                return Err(SignerError::TooLong(field, bound));
            }
        }
        if pem::blocks(material).any(|block| block.is_private_key()) {
            return Err(SignerError::PrivateKey);
        }
        Ok(Self(match entry.kind {
            TrustKind::Key if identity.is_empty() && issuer.is_empty() => Trusted::Keys(keys(material)?),
            TrustKind::Key => return Err(SignerError::IdentityOfKey),
            TrustKind::Sigstore => Trusted::Keyless(Box::new(Keyless::parse(material, identity, issuer)?)),
            TrustKind::X509 if issuer.is_empty() => Trusted::X509(TrustStore::parse(material, identity)?),
            TrustKind::X509 => return Err(SignerError::IssuerOfCertificate),
        }))
    }

    /// Describes the trusted signer in one line.
    #[must_use]
    pub fn summary(&self) -> String {
        printable(&match &self.0 {
            Trusted::Keys(keys) => {
                let each: Vec<_> = keys.iter().map(|key| format!("{} key {}", key.kind, key.fingerprint())).collect();
                if keys.len() == 1 { each.concat() } else { format!("{} keys: {}", keys.len(), each.join(", ")) }
            }
            Trusted::Keyless(keyless) => keyless.summary(),
            Trusted::X509(store) => store.summary(),
        })
    }

    pub(crate) fn trusted(&self) -> &Trusted {
        &self.0
    }
}

/// Guesses the kind of entry from `material`. A private key counts as a key, so that parsing reports the mistake.
#[must_use]
pub fn kind_of_material(material: &str) -> Option<TrustKind> {
    if trimmed(material).starts_with('{') {
        return Some(TrustKind::Sigstore);
    }
    pem::blocks(material).find_map(|block| match block.label {
        "CERTIFICATE" | "X509 CRL" => Some(TrustKind::X509),
        label if label.ends_with("PUBLIC KEY") || block.is_private_key() => Some(TrustKind::Key),
        _ => None,
    })
}

fn trimmed(material: &str) -> &str {
    material.trim_start_matches('\u{feff}').trim()
}

fn keys(material: &str) -> Result<Vec<PublicKey>, SignerError> {
    const WANTED: &str = "an entry of the kind key takes public keys; certificates belong in one of the kind x509";
    let mut keys = Vec::new();
    for block in pem::blocks(material) {
        let parse = match block.label {
            "PUBLIC KEY" => PublicKey::from_spki,
            "RSA PUBLIC KEY" => PublicKey::from_pkcs1,
            "" => return Err(SignerError::NoKey),
            _ => return Err(SignerError::other_material(&block, WANTED)),
        };
        let der = block.der().ok_or_else(|| SignerError::damaged(&block))?;
        keys.push(parse(&der).map_err(|error| SignerError::of_key(error, &block))?);
    }
    match keys.len() {
        0 => Err(SignerError::NoKey),
        1..=MAX_KEYS => Ok(keys),
        _ => Err(SignerError::TooManyKeys),
    }
}
