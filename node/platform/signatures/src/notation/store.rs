//! Trusted certificates and revocation lists, and the rules for a signer's chain.
//!
//! A TLS library cannot judge these chains: the specification allows a self-signed signer, asks for key usages that
//! TLS ignores, and forbids honouring any extension other than the three that are read here.

use std::collections::BTreeSet;

use api_types::utc;
use base::pem;
use protocol::Timestamp;
use x509_cert::crl::RevokedCert;
use x509_cert::der::oid::AssociatedOid;
use x509_cert::der::oid::db::rfc5280;
use x509_cert::der::{self, AnyRef, Decode, Reader as _, SliceReader, Tag};
use x509_cert::ext::pkix::{BasicConstraints, ExtendedKeyUsage, KeyUsage, KeyUsages};
use x509_cert::name::Name;

use super::subject::Subject;
use crate::certificate::{Certificate, signed_part};
use crate::{Rejection, RejectionKind, SignerError};

#[derive(Debug)]
pub(crate) struct TrustStore {
    certificates: Vec<Certificate>,
    lists: Vec<RevocationList>,
    subject: Subject,
}

/// A CRL. It comes from the trust entry like the roots, so its signature is not checked, and it never goes stale.
#[derive(Debug)]
struct RevocationList {
    issuer: Name,
    serials: BTreeSet<Vec<u8>>,
}

impl RevocationList {
    /// Reads version 2, and version 1, which `openssl ca` writes by default and the library's own type refuses.
    fn parse(der: &[u8]) -> der::Result<Self> {
        let mut fields = SliceReader::new(AnyRef::from_der(signed_part(der)?)?.value())?;
        if fields.peek_tag()? == Tag::Integer {
            fields.tlv_bytes()?;
        }
        let _algorithm = fields.tlv_bytes()?;
        let issuer = fields.decode()?;
        let mut serials = BTreeSet::new();
        while !fields.is_finished() {
            if fields.peek_tag()? == Tag::Sequence {
                let revoked: Vec<RevokedCert> = fields.decode()?;
                serials.extend(revoked.iter().map(|entry| entry.serial_number.as_bytes().to_vec()));
            } else {
                fields.tlv_bytes()?;
            }
        }
        Ok(Self { issuer, serials })
    }

    fn names(&self, certificate: &Certificate) -> bool {
        self.issuer == certificate.fields.issuer && self.serials.contains(certificate.fields.serial_number.as_bytes())
    }
}

impl TrustStore {
    pub(crate) fn parse(material: &str, subject: &str) -> Result<Self, SignerError> {
        const WANTED: &str =
            "an entry of the kind x509 takes certificates and revocation lists; keys belong in one of the kind key";
        let (mut certificates, mut lists) = (Vec::new(), Vec::new());
        for block in pem::blocks(material) {
            let damaged = || SignerError::damaged(&block);
            match block.label {
                "CERTIFICATE" => {
                    let certificate = block.der().and_then(|der| Certificate::parse(&der).ok()).ok_or_else(damaged)?;
                    certificate.key().map_err(|error| SignerError::of_key(error, &block))?;
                    certificates.push(certificate);
                }
                "X509 CRL" => {
                    lists.push(block.der().and_then(|der| RevocationList::parse(&der).ok()).ok_or_else(damaged)?)
                }
                "" => return Err(SignerError::NoCertificate),
                _ => return Err(SignerError::other_material(&block, WANTED)),
            }
        }
        if certificates.is_empty() {
            return Err(SignerError::NoCertificate);
        }
        Ok(Self { certificates, lists, subject: Subject::parse(subject)? })
    }

    pub(crate) fn summary(&self) -> String {
        let roots: Vec<_> = self.certificates.iter().map(Certificate::subject).collect();
        let revoked = match self.lists.iter().map(|list| list.serials.len()).sum() {
            0_usize => String::new(),
            count => format!(" ({count} revoked)"),
        };
        format!("{}{revoked} under {}", self.subject, roots.join(" or "))
    }

    /// The signer's certificate, if `chain` leads from it through a trusted certificate and its subject is trusted.
    pub(super) fn authenticate<'c>(&self, chain: &'c [Certificate]) -> Result<&'c Certificate, Rejection> {
        let (Some(leaf), Some(root)) = (chain.first(), chain.last()) else {
            return Err(RejectionKind::Malformed.because("it holds no certificate"));
        };
        if !chain.iter().any(|certificate| self.certificates.iter().any(|trusted| trusted.der == certificate.der)) {
            let detail = format!("its certificate is from {}, which is not trusted", root.subject());
            return Err(RejectionKind::OtherSigner.because(detail));
        }
        for (certificate, issuer) in chain.iter().zip(chain.iter().skip(1).chain([root])) {
            if !certificate.is_issued_by(issuer)? {
                let detail = format!("its chain of certificates breaks off after {}", certificate.subject());
                return Err(RejectionKind::OtherSigner.because(detail));
            }
        }
        if !self.subject.matches(&leaf.fields.subject) {
            return Err(RejectionKind::OtherIdentity.because(format!("its certificate is for {}", leaf.subject())));
        }
        check_signer(leaf)?;
        chain.iter().skip(1).enumerate().try_for_each(|(below, authority)| check_authority(authority, below))?;
        Ok(leaf)
    }

    /// Checks that no certificate is revoked or outside its validity period, and returns the earliest expiry.
    pub(super) fn check_standing(&self, chain: &[Certificate], now: Timestamp) -> Result<Timestamp, Rejection> {
        if let Some(revoked) = chain.iter().find(|certificate| self.lists.iter().any(|list| list.names(certificate))) {
            return Err(RejectionKind::Revoked.because(format!("the certificate of {} is revoked", revoked.subject())));
        }
        chain.iter().try_fold(Timestamp(u64::MAX), |ends, certificate| {
            let (from, until) = (certificate.not_before(), certificate.not_after());
            let about =
                |what, moment| format!("the certificate of {} {what} {}", certificate.subject(), utc::format(moment));
            if now < from {
                Err(RejectionKind::NotYetValid.because(about("is not valid before", from)))
            } else if now >= until {
                Err(RejectionKind::Expired.because(about("expired at", until)))
            } else {
                Ok(ends.min(until))
            }
        })
    }
}

fn extension<'c, T: Decode<'c> + AssociatedOid>(certificate: &'c Certificate) -> Result<Option<T>, Rejection> {
    let found = certificate.fields.get::<T>().map_err(Rejection::unreadable("an extension of a certificate"))?;
    Ok(found.map(|(_critical, value)| value))
}

fn check_signer(certificate: &Certificate) -> Result<(), Rejection> {
    let refuse = |reason| {
        Err(RejectionKind::OtherPurpose.because(format!("the certificate of {} {reason}", certificate.subject())))
    };
    if extension::<BasicConstraints>(certificate)?.is_some_and(|constraints| constraints.ca) {
        return refuse("is that of an authority, not of a signer");
    }
    let allowed = KeyUsages::DigitalSignature | KeyUsages::NonRepudiation;
    if !extension::<KeyUsage>(certificate)?.is_some_and(|usage| usage.digital_signature() && allowed.contains(usage.0))
    {
        return refuse("must have the key usage digitalSignature and no other");
    }
    let other_uses = [
        rfc5280::ANY_EXTENDED_KEY_USAGE,
        rfc5280::ID_KP_SERVER_AUTH,
        rfc5280::ID_KP_CLIENT_AUTH,
        rfc5280::ID_KP_EMAIL_PROTECTION,
        rfc5280::ID_KP_TIME_STAMPING,
        rfc5280::ID_KP_OCSP_SIGNING,
    ];
    if extension::<ExtendedKeyUsage>(certificate)?.is_some_and(|uses| uses.0.iter().any(|oid| other_uses.contains(oid)))
    {
        return refuse("has an extended key usage for something other than code signing");
    }
    Ok(())
}

/// `below` is the number of authorities between this one and the signer.
fn check_authority(certificate: &Certificate, below: usize) -> Result<(), Rejection> {
    let reaches = |constraints: BasicConstraints| {
        constraints.ca && constraints.path_len_constraint.is_none_or(|length| usize::from(length) >= below)
    };
    if extension(certificate)?.is_some_and(reaches)
        && extension::<KeyUsage>(certificate)?.is_some_and(|usage| usage.key_cert_sign())
    {
        return Ok(());
    }
    let detail = format!("{} may not issue the certificates below it in the chain", certificate.subject());
    Err(RejectionKind::OtherPurpose.because(detail))
}
