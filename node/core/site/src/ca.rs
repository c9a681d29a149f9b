//! The mesh's own CA for HTTPS: each site's intermediate CA certificate, and the server certificate that it issues with
//! it.
//!
//! The first site creates the mesh's root CA, and hands its key over to the root key (`ca_escrow`).
//! Authorities get intermediates that may certify any name and other sites.
//! Other sites get intermediates constrained to the names in their grant. Each site issues its own server certificate,
//! so it renews that on its own. Keys are ECDSA on P-256, which browsers also accept; *ring* generates them with its
//! own randomness.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use base::config::HostPattern;
use protocol::Timestamp;
use protocol::identity::NodeKey;
use protocol::io::Entropy;
use protocol::record::MeshId;
use rcgen::{
    BasicConstraints, CertificateParams, CidrSubnet, DistinguishedName, DnType, ExtendedKeyUsagePurpose,
    GeneralSubtree, IsCa, Issuer, KeyPair, KeyUsagePurpose, NameConstraints, PKCS_ECDSA_P256_SHA256, PublicKeyData,
    SanType, SerialNumber, SignatureAlgorithm,
};
use rustls::crypto::CryptoProvider;
use rustls::sign::CertifiedKey;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use serde::{Deserialize, Serialize};

/// The lifetime of a mesh's CA in days. It outlives the machines.
const CA_DAYS: u64 = 25 * 365;

/// The days for which a site may certify its names without contacting an authority.
pub const SITE_DAYS: u64 = 400;

/// The remaining days at which a site asks for the next term. An authority that the root key renews in time has 220.
const RENEW_DAYS: u64 = 280;
/// The remaining days below which that has failed.
const OVERDUE_DAYS: u64 = 180;
/// The days for which a server certificate is valid before and after its issue, within its issuer's span. So it also fits
/// a node whose clock is far off. Apple's clients accept 825 days in all.
const SHOWN_DAYS: (u64, u64) = (60, 760);

/// The days by which certificates are backdated, for clients whose clocks are behind.
const EARLY_DAYS: u64 = 2;

const DAY: u64 = 24 * 60 * 60 * 1000;

/// The length of a public key: an uncompressed point.
const POINT: usize = 65;

/// Most certificates between a site and its CA, both counted.
const MAX_CHAIN: usize = 10;

/// The maximum size of one certificate in bytes.
const MAX_CERTIFICATE: usize = 4096;

/// The loopback names.
const OWN: [&str; 3] = ["localhost", "127.0.0.0/8", "::1"];

/// The reason that a certificate is not available.
#[derive(Debug, thiserror::Error)]
pub enum NotCertified {
    /// It can't be generated.
    #[error("the certificate can't be made: {0}")]
    Made(#[from] rcgen::Error),
    /// The time is out of range.
    #[error("the clock is outside the range of dates that a certificate allows")]
    Time,
    /// It can't be used for TLS.
    #[error("the certificate can't be used: {0}")]
    Shown(#[from] rustls::Error),
    /// Another site's response or the stored data is malformed.
    #[error("the certificates are malformed")]
    Malformed,
    /// The disk failed.
    #[error(transparent)]
    Kept(#[from] io::Error),
}

/// The CA certificate issued to a site for its names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Certified {
    /// The subject of its certificate.
    pub subject: String,
    /// The names it may certify, including all below them; any if empty.
    pub names: Vec<String>,
    /// The expiry time.
    pub until: Timestamp,
    /// Its certificate, those above it, that of the mesh's CA last.
    pub chain: Vec<Vec<u8>>,
}

/// The stored form of a site's CA certificate and key.
#[derive(Clone, Serialize, Deserialize)]
pub struct Kept {
    certified: Certified,
    key: Vec<u8>,
}

/// A site's loaded CA certificate and key.
pub struct Authority {
    key: KeyPair,
    certified: Certified,
    names: Vec<HostPattern>,
}

/// The server certificate presented to clients.
#[derive(Debug)]
pub struct Shown {
    /// The certificate with its chain and its key.
    pub key: Arc<CertifiedKey>,
    /// It is renewed when the clock leaves this span.
    pub current: Range<Timestamp>,
    /// The requested names that it omits, because only other sites may certify them.
    pub left_out: Vec<HostPattern>,
}

/// A public key of another site.
struct Point<'a>(&'a [u8]);

impl PublicKeyData for Point<'_> {
    fn der_bytes(&self) -> &[u8] {
        self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}

impl std::fmt::Debug for Kept {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Kept of {:?}", self.certified.subject)
    }
}

impl std::fmt::Debug for Authority {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Authority of {:?}", self.certified.subject)
    }
}

/// A new key for [`Authority::take_up`].
///
/// # Errors
/// [`NotCertified::Made`].
pub fn new_key() -> Result<KeyPair, NotCertified> {
    Ok(KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?)
}

/// Whether a label's value is a name that its site may certify.
pub(crate) fn is_host_label(name: &str) -> bool {
    name == "https" || name.starts_with("https.")
}

/// Returns the names that a site may certify: the values of its labels that begin with `https`, its own name, and
/// loopback. A name includes all below it, and `shop` or `app` are top-level domains, so a name without a dot has to be
/// given by a label.
#[must_use]
pub fn names_of<'a>(site: &str, labels: impl IntoIterator<Item = (&'a String, &'a String)>) -> Vec<String> {
    let labelled = labels.into_iter().filter(|(name, _)| is_host_label(name)).map(|(_, value)| value.as_str());
    let own = Some(site).filter(|site| site.contains('.'));
    let names = OWN.into_iter().chain(own).chain(labelled).filter_map(|text| text.parse::<HostPattern>().ok());
    let mut names: Vec<String> = names.map(|host| host.to_string()).collect();
    names.sort_unstable();
    names.dedup();
    names
}

impl Authority {
    /// The CA of a new mesh.
    pub fn of_mesh(mesh: &MeshId, now: Timestamp, entropy: &dyn Entropy) -> Result<Self, NotCertified> {
        let key = new_key()?;
        let subject =
            format!("Portolan mesh {}", mesh.0.iter().take(4).map(|byte| format!("{byte:02x}")).collect::<String>());
        Self::self_signed(key, subject, now, entropy)
    }

    /// The mesh's CA with its key and name, and new dates. All that it has issued stays valid.
    pub fn redated(&self, now: Timestamp, entropy: &dyn Entropy) -> Result<Self, NotCertified> {
        Self::self_signed(Self::of_kept(self.keep())?.key, self.certified.subject.clone(), now, entropy)
    }

    /// A CA in place of a lost one. If this site can still certify under the former CA, it cross-certifies the new one,
    /// and the former's clients connect until the returned time.
    pub(crate) fn succeeding(
        present: Option<&Self>,
        now: Timestamp,
        entropy: &dyn Entropy,
    ) -> Result<(Self, Option<Timestamp>), NotCertified> {
        let mut ca = Self::self_signed(new_key()?, format!("Portolan mesh {:08x}", now.as_secs()), now, entropy)?;
        let Some(former) = present.filter(|it| it.names.is_empty() && now < it.certified.until) else {
            return Ok((ca, None));
        };
        let mut cross = former.certify(ca.key.der_bytes(), &ca.certified.subject, Vec::new(), now, entropy)?;
        cross.chain.pop();
        ca.certified.chain.splice(..0, cross.chain);
        Ok((ca, Some(cross.until)))
    }

    /// Leaves a CA with only its own certificate.
    pub(crate) fn drop_cross_certificate(&mut self) {
        self.certified.chain.drain(..self.certified.chain.len() - 1);
    }

    /// Issues an intermediate for any name, with a new key.
    pub(crate) fn delegate(&self, to: &NodeKey, now: Timestamp, entropy: &dyn Entropy) -> Result<Self, NotCertified> {
        let (key, subject) = (new_key()?, format!("Portolan authority {:.8} {:08x}", to.to_string(), now.as_secs()));
        let certified = self.certify(key.der_bytes(), &subject, Vec::new(), now, entropy)?;
        Self::take_up(key, certified)
    }

    /// Identifies the CA that it descends from.
    pub(crate) fn ca_id(&self) -> [u8; 32] {
        blake3::hash(self.certified.chain.last().map(Vec::as_slice).unwrap_or_default()).into()
    }

    /// Whether it is the mesh's CA itself.
    #[must_use]
    pub const fn is_root(&self) -> bool {
        self.certified.chain.len() == 1
    }

    /// Whether its certificate has begun.
    pub(crate) fn has_begun(&self, now: Timestamp) -> bool {
        self.certified.until < later(now, EARLY_DAYS + if self.is_root() { CA_DAYS } else { SITE_DAYS })
    }

    /// Whether its renewal has failed.
    #[must_use]
    pub fn is_overdue(&self, now: Timestamp) -> bool {
        self.certified.until < later(now, OVERDUE_DAYS)
    }

    /// Whether its certificate has begun, and is not due for renewal.
    #[must_use]
    pub fn is_current(&self, now: Timestamp) -> bool {
        self.has_begun(now) && later(now, RENEW_DAYS) <= self.certified.until
    }

    fn self_signed(key: KeyPair, subject: String, now: Timestamp, entropy: &dyn Entropy) -> Result<Self, NotCertified> {
        let until = later(now, CA_DAYS);
        let mut params = issuing(&subject, now, until, entropy)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let chain = vec![params.self_signed(&key)?.der().to_vec()];
        Self::take_up(key, Certified { subject, names: Vec::new(), until, chain })
    }

    /// Combines a key with the certificate that an authority issued for it.
    ///
    /// # Errors
    /// [`NotCertified::Malformed`].
    pub fn take_up(key: KeyPair, certified: Certified) -> Result<Self, NotCertified> {
        let names: Result<Vec<HostPattern>, _> = certified.names.iter().map(|name| name.parse()).collect();
        let is_small = |certificate: &Vec<u8>| certificate.len() <= MAX_CERTIFICATE;
        if !(1..=MAX_CHAIN).contains(&certified.chain.len()) || !certified.chain.iter().all(is_small) {
            return Err(NotCertified::Malformed);
        }
        Ok(Self { key, names: names.map_err(|_| NotCertified::Malformed)?, certified })
    }

    /// Loads the stored form.
    ///
    /// # Errors
    /// [`NotCertified::Malformed`].
    pub fn of_kept(kept: Kept) -> Result<Self, NotCertified> {
        let key = KeyPair::from_pkcs8_der_and_sign_algo(&PrivatePkcs8KeyDer::from(kept.key), &PKCS_ECDSA_P256_SHA256);
        Self::take_up(key.map_err(|_| NotCertified::Malformed)?, kept.certified)
    }

    /// Returns the stored form.
    #[must_use]
    pub fn keep(&self) -> Kept {
        Kept { certified: self.certified.clone(), key: self.key.serialized_der().to_vec() }
    }

    /// The CA certificate issued to this site.
    #[must_use]
    pub const fn certified(&self) -> &Certified {
        &self.certified
    }

    /// The certificate of the mesh's CA, for clients to trust.
    #[must_use]
    pub fn root(&self) -> String {
        base::pem::encode_certificate(self.certified.chain.last().map(Vec::as_slice).unwrap_or_default())
    }

    /// Issues a CA certificate to a key for these names. With no names, it may certify any name and other sites too.
    pub fn certify(
        &self,
        key: &[u8],
        subject: &str,
        names: Vec<String>,
        now: Timestamp,
        entropy: &dyn Entropy,
    ) -> Result<Certified, NotCertified> {
        if key.len() != POINT || self.certified.chain.len() >= MAX_CHAIN {
            return Err(NotCertified::Malformed);
        }
        let until = later(now, SITE_DAYS).min(self.certified.until);
        // A shortened term begins earlier, so that a clock that is ahead does not date it in the future.
        let mut params = issuing(subject, Timestamp(until.0.saturating_sub(SITE_DAYS * DAY)), until, entropy)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        if !names.is_empty() {
            params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
            let bounds: Result<Vec<HostPattern>, _> = names.iter().map(|name| name.parse()).collect();
            let bound = |host: HostPattern| match host {
                HostPattern::Name(name) => GeneralSubtree::DnsName(name),
                HostPattern::Address(address, bits) => {
                    GeneralSubtree::IpAddress(CidrSubnet::from_addr_prefix(address, bits))
                }
            };
            let permitted_subtrees = bounds.map_err(|_| NotCertified::Malformed)?.into_iter().map(bound).collect();
            params.name_constraints = Some(NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() });
        }
        let own = params.signed_by(&Point(key), &self.issuer())?.der().to_vec();
        let chain = std::iter::once(own).chain(self.certified.chain.iter().cloned()).collect();
        Ok(Certified { subject: subject.to_owned(), names, until, chain })
    }

    /// Issues a server certificate for loopback and for the names in `wanted` that this site may certify.
    pub fn show(
        &self,
        wanted: &[HostPattern],
        now: Timestamp,
        entropy: &dyn Entropy,
        provider: &CryptoProvider,
    ) -> Result<Shown, NotCertified> {
        let may = |host: &&HostPattern| self.names.is_empty() || self.names.iter().any(|bound| bound.covers(host));
        let (mut names, left_out): (Vec<&HostPattern>, Vec<&HostPattern>) = wanted.iter().partition(may);
        let own = ["localhost", "127.0.0.1", "::1"].map(|text| text.parse::<HostPattern>());
        names.extend(own.iter().flatten().filter(|host| !wanted.contains(host)));
        let until = later(now, SHOWN_DAYS.1).min(self.certified.until);
        let subject = names.first().map(ToString::to_string).unwrap_or_default();
        let mut params =
            dated(&subject, Timestamp(now.min(until).0.saturating_sub(SHOWN_DAYS.0 * DAY)), until, entropy)?;
        for name in names {
            params.subject_alt_names.push(match name {
                HostPattern::Name(name) => SanType::DnsName(name.as_str().try_into()?),
                HostPattern::Address(address, _) => SanType::IpAddress(*address),
            });
        }
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        let key = new_key()?;
        let own = params.signed_by(&key, &self.issuer())?.der().clone();
        // The root is omitted: clients either have it or would not trust it anyway.
        let above = self.certified.chain.iter().rev().skip(1).rev().cloned().map(CertificateDer::from);
        let chain = std::iter::once(own).chain(above).collect();
        let key = PrivateKeyDer::from(PrivatePkcs8KeyDer::from(key.serialized_der().to_vec()));
        let key = Arc::new(CertifiedKey::from_der(chain, key, provider)?);
        let current = Timestamp(now.0.saturating_sub(DAY))..later(now, SHOWN_DAYS.0);
        Ok(Shown { key, current, left_out: left_out.into_iter().cloned().collect() })
    }

    fn issuer(&self) -> Issuer<'static, &KeyPair> {
        let mut params = CertificateParams::default();
        params.distinguished_name = named(&self.certified.subject);
        Issuer::new(params, &self.key)
    }
}

fn later(now: Timestamp, days: u64) -> Timestamp {
    Timestamp(now.0.saturating_add(days * DAY))
}

fn named(subject: &str) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    name.push(DnType::CommonName, subject);
    name
}

/// Returns the parameters common to all certificates. Each has its own serial number: two of one issuer with the same
/// would be taken for one.
fn dated(
    subject: &str,
    now: Timestamp,
    until: Timestamp,
    entropy: &dyn Entropy,
) -> Result<CertificateParams, NotCertified> {
    let day = |at: Timestamp| {
        // The addition would panic after the year 9999.
        api_types::utc::to_civil(at).ok_or(NotCertified::Time)?;
        Ok::<_, NotCertified>(rcgen::date_time_ymd(1970, 1, 1) + std::time::Duration::from_secs(at.as_secs()))
    };
    let mut number = [0; 16];
    entropy.fill(&mut number);
    // Keep the number positive and of constant length.
    number[0] = number[0] & 0x3f | 0x40;
    let mut params = CertificateParams::default();
    params.distinguished_name = named(subject);
    params.not_before = day(Timestamp(now.0.saturating_sub(EARLY_DAYS * DAY)))?;
    params.not_after = day(until)?;
    params.serial_number = Some(SerialNumber::from_slice(&number));
    params.use_authority_key_identifier_extension = true;
    Ok(params)
}

/// Returns the parameters of a CA certificate.
fn issuing(
    subject: &str,
    now: Timestamp,
    until: Timestamp,
    entropy: &dyn Entropy,
) -> Result<CertificateParams, NotCertified> {
    let mut params = dated(subject, now, until, entropy)?;
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    Ok(params)
}

#[cfg(test)]
mod tests {

    use std::time::Duration;

    use base::os::RealEntropy;
    use rustls::RootCertStore;
    use rustls::client::WebPkiServerVerifier;
    use rustls::client::danger::ServerCertVerifier as _;
    use rustls::crypto::ring::default_provider;
    use rustls_pki_types::{ServerName, UnixTime};

    use super::*;

    const NOW: Timestamp = Timestamp(1_795_000_000_000);

    fn mesh() -> Authority {
        Authority::of_mesh(&MeshId([7; 32]), NOW, &RealEntropy).unwrap()
    }

    /// A site certified for these names, which may falsify its own copy of the details.
    fn certified(by: &Authority, subject: &str, names: &[&str], own: impl FnOnce(&mut Certified)) -> Authority {
        let (key, names) = (new_key().unwrap(), names.iter().map(ToString::to_string).collect());
        let mut certified = by.certify(key.der_bytes(), subject, names, NOW, &RealEntropy).unwrap();
        own(&mut certified);
        Authority::take_up(key, certified).unwrap()
    }

    fn shown(by: &Authority, wanted: &str, at: Timestamp) -> Shown {
        by.show(&HostPattern::list(wanted).unwrap(), at, &RealEntropy, &default_provider()).unwrap()
    }

    /// Whether a client that trusts only the mesh accepts this certificate for the host.
    fn believed(mesh: &Authority, shown: &Shown, host: &str, at: Timestamp) -> Result<(), rustls::Error> {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from(mesh.certified.chain[0].clone())).unwrap();
        let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::new(default_provider()));
        let (own, above) = shown.key.cert.split_first().unwrap();
        let at = UnixTime::since_unix_epoch(Duration::from_millis(at.0));
        let host = ServerName::try_from(host.to_owned()).unwrap();
        verifier.build().unwrap().verify_server_cert(own, above, &host, &[], at).map(drop)
    }

    #[test]
    fn a_site_vouches_for_its_own_names_and_renews_without_anybody() {
        let mesh = mesh();
        let shop =
            certified(&mesh, "shop", &["localhost", "127.0.0.0/8", "::1", "shop.example.org", "10.0.2.0/24"], |_| {});
        let first = shown(&shop, "registry.shop.example.org,10.0.2.5,bank.example", NOW);
        assert_eq!(first.left_out, HostPattern::list("bank.example").unwrap());
        for host in ["registry.shop.example.org", "10.0.2.5", "localhost", "127.0.0.1"] {
            believed(&mesh, &first, host, NOW).unwrap();
        }
        believed(&mesh, &first, "bank.example", NOW).unwrap_err();
        // A year later, without contacting another site.
        let later = later(NOW, 365);
        believed(&mesh, &first, "10.0.2.5", Timestamp(NOW.0 + 761 * DAY)).unwrap_err();
        assert!(first.current.end < Timestamp(NOW.0 + 61 * DAY));
        believed(&mesh, &shown(&shop, "10.0.2.5", later), "10.0.2.5", later).unwrap();
    }

    #[test]
    fn a_name_that_is_not_the_sites_is_believed_by_nobody() {
        let mesh = mesh();
        let bound = ["localhost", "127.0.0.0/8", "::1", "shop.example.org"];
        // It omits its name constraints, but the certificate above its own still has them.
        let captured = certified(&mesh, "shop", &bound, |certified| certified.names.clear());
        for host in ["bank.example", "10.0.2.5"] {
            let forged = shown(&captured, host, NOW);
            assert_eq!(forged.left_out, []);
            believed(&mesh, &forged, host, NOW).unwrap_err();
        }
        // Nor can it certify other sites.
        let accomplice = certified(&captured, "accomplice", &bound, |_| {});
        believed(&mesh, &shown(&accomplice, "shop.example.org", NOW), "shop.example.org", NOW).unwrap_err();
        // An authority may do both.
        let hub = certified(&mesh, "hub", &[], |_| {});
        believed(&mesh, &shown(&hub, "any.example", NOW), "any.example", NOW).unwrap();
        let shop = certified(&hub, "shop", &bound, |_| {});
        believed(&mesh, &shown(&shop, "shop.example.org", NOW), "shop.example.org", NOW).unwrap();
    }

    #[test]
    fn what_is_kept_is_the_same_and_what_is_none_is_refused() {
        let mesh = mesh();
        let kept = protocol::canonical::encode(&mesh.keep());
        let again = Authority::of_kept(protocol::canonical::decode(&kept).unwrap()).unwrap();
        believed(&mesh, &shown(&again, "a.example", NOW), "a.example", NOW).unwrap();
        assert!(again.root().starts_with("-----BEGIN CERTIFICATE-----\nMII"));
        assert!(matches!(mesh.certify(&[4; 64], "x", Vec::new(), NOW, &RealEntropy), Err(NotCertified::Malformed)));
        let empty = Certified { chain: Vec::new(), ..mesh.certified().clone() };
        assert!(Authority::take_up(new_key().unwrap(), empty).is_err());
    }

    #[test]
    fn the_grant_says_which_names_are_a_sites() {
        let labels =
            [("https", "shop.example.org"), ("https.ip", "10.0.2.5"), ("region", "north"), ("httpsx", "a.example")];
        let labels: Vec<(String, String)> = labels.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec();
        let names = |site| names_of(site, labels.iter().map(|(name, value)| (name, value)));
        let given = ["10.0.2.5", "127.0.0.0/8", "::1", "localhost", "shop.example.org"];
        assert_eq!(names("shop"), given, "it is not all that ends with .shop");
        assert_eq!(names("shop.2:"), given, "a name no host can have");
        assert_eq!(names("till.example.org").len(), 6);
    }

    #[test]
    fn ca_with_wrong_dates_is_redated_with_its_key() {
        for made in [Timestamp(0), later(NOW, 365)] {
            let wrong = Authority::of_mesh(&MeshId([1; 32]), made, &RealEntropy).unwrap();
            let right = wrong.redated(NOW, &RealEntropy).unwrap();
            assert!(!wrong.is_current(NOW) && right.is_current(NOW));
            assert_eq!(
                (right.key.der_bytes(), &right.certified.subject),
                (wrong.key.der_bytes(), &wrong.certified.subject)
            );
        }
    }
}
