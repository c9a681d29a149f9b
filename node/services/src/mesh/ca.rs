//! The mesh's own CA for HTTPS: certificates by which a site vouches for its names, and the one it shows. Holds no state.
//!
//! The CA of the whole mesh is made by its first site. Authorities have certificates of it that may vouch for any name and let
//! others in, sites such that are bound to the names their grant says. Each makes what it shows by itself, so that is renewed
//! without anybody else. The keys are ECDSA ones on P-256, which browsers take, too; *ring* draws them itself.

use std::io;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use protocol::Timestamp;
use protocol::record::MeshId;
use protocol::seam::Entropy;
use rcgen::{
    BasicConstraints, CertificateParams, CidrSubnet, DistinguishedName, DnType, ExtendedKeyUsagePurpose,
    GeneralSubtree, IsCa, Issuer, KeyPair, KeyUsagePurpose, NameConstraints, PKCS_ECDSA_P256_SHA256, PublicKeyData,
    SanType, SerialNumber, SignatureAlgorithm,
};
use rustls::crypto::CryptoProvider;
use rustls::sign::CertifiedKey;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use serde::{Deserialize, Serialize};
use time::OffsetDateTime;

use ground::config::HostPattern;

/// Days the CA of a mesh lasts: nothing follows it, so it outlives the machines.
const CA_DAYS: u64 = 25 * 365;

/// Days a site may vouch for its names without hearing of an authority.
pub const SITE_DAYS: u64 = 400;

/// Days the certificate lasts that clients see; it is made anew when a third is left.
const SHOWN_DAYS: u64 = 90;

/// Clients whose clocks are behind take new certificates all the same.
const EARLY_DAYS: u64 = 2;

const DAY: u64 = 24 * 60 * 60 * 1000;

/// Bytes of a public key: a point that is not compressed.
const POINT: usize = 65;

/// Most certificates between a site and its CA, both counted.
const MAX_CHAIN: usize = 5;

/// Most bytes of one.
const MAX_CERTIFICATE: usize = 4096;

/// Names that mean the machine itself wherever they are said.
const OWN: [&str; 3] = ["localhost", "127.0.0.0/8", "::1"];

/// Why there is no certificate.
#[derive(Debug, thiserror::Error)]
pub enum NotCertified {
    /// It can't be made.
    #[error("the certificate can't be made: {0}")]
    Made(#[from] rcgen::Error),
    /// The time is beyond any calendar.
    #[error("the clock is outside the range of dates that a certificate allows")]
    Time,
    /// It can't be shown.
    #[error("the certificate can't be used: {0}")]
    Shown(#[from] rustls::Error),
    /// What another site answered, or what is kept, is none.
    #[error("the certificates are malformed")]
    Malformed,
    /// The disk.
    #[error(transparent)]
    Kept(#[from] io::Error),
}

/// What a site is given to vouch for its names by.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Certified {
    /// What its certificate calls it.
    pub subject: String,
    /// The names it may vouch for, with all below them; none: any.
    pub names: Vec<String>,
    /// Until when.
    pub until: Timestamp,
    /// Its certificate, those above it, that of the mesh's CA last.
    pub chain: Vec<Vec<u8>>,
}

/// The same with its key, as it is kept.
#[derive(Clone, Serialize, Deserialize)]
pub struct Kept {
    certified: Certified,
    key: Vec<u8>,
}

/// A site's right to vouch for names, in use.
pub struct Authority {
    key: KeyPair,
    certified: Certified,
    names: Vec<HostPattern>,
}

/// What clients are shown.
#[derive(Debug)]
pub struct Shown {
    /// The certificate with those they need, and its key.
    pub key: Arc<CertifiedKey>,
    /// When the next is due.
    pub due: Timestamp,
    /// Names that were wanted and are not in it: others may vouch for these.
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

/// The names a site may vouch for: what its labels that begin with `https` say, its own name, and the machine itself. With a
/// name goes all below it, and `shop` or `app` are domains of the whole world: a name without a dot has to be given by a label.
#[must_use]
pub fn names_of<'a>(site: &str, labels: impl IntoIterator<Item = (&'a String, &'a String)>) -> Vec<String> {
    let labelled = labels
        .into_iter()
        .filter(|(name, _)| *name == "https" || name.starts_with("https."))
        .map(|(_, value)| value.as_str());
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
        let until = later(now, CA_DAYS);
        let mut params = issuing(&subject, now, until, entropy)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let chain = vec![params.self_signed(&key)?.der().to_vec()];
        Self::take_up(key, Certified { subject, names: Vec::new(), until, chain })
    }

    /// By what an authority gave, for this key.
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

    /// As it was kept.
    ///
    /// # Errors
    /// [`NotCertified::Malformed`].
    pub fn of_kept(kept: Kept) -> Result<Self, NotCertified> {
        let key = KeyPair::from_pkcs8_der_and_sign_algo(&PrivatePkcs8KeyDer::from(kept.key), &PKCS_ECDSA_P256_SHA256);
        Self::take_up(key.map_err(|_| NotCertified::Malformed)?, kept.certified)
    }

    /// To be kept.
    #[must_use]
    pub fn keep(&self) -> Kept {
        Kept { certified: self.certified.clone(), key: self.key.serialized_der().to_vec() }
    }

    /// What was given to this site.
    #[must_use]
    pub const fn certified(&self) -> &Certified {
        &self.certified
    }

    /// The certificate of the mesh's CA, for clients to trust.
    #[must_use]
    pub fn root(&self) -> String {
        pem(self.certified.chain.last().map(Vec::as_slice).unwrap_or_default())
    }

    /// Lets the holder of a key vouch for these names; none: any, and let others in as well.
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
        let mut params = issuing(subject, now, until, entropy)?;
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

    /// Makes what clients are shown, for those names among `wanted` that this site may vouch for, and for the machine itself.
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
        let until = later(now, SHOWN_DAYS).min(self.certified.until);
        let subject = names.first().map(ToString::to_string).unwrap_or_default();
        let mut params = dated(&subject, now, until, entropy)?;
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
        // Clients have the last one, or they do not believe it anyway.
        let above = self.certified.chain.iter().rev().skip(1).rev().cloned().map(CertificateDer::from);
        let chain = std::iter::once(own).chain(above).collect();
        let key = PrivateKeyDer::from(PrivatePkcs8KeyDer::from(key.serialized_der().to_vec()));
        let key = Arc::new(CertifiedKey::from_der(chain, key, provider)?);
        let due = Timestamp(now.0 + until.0.saturating_sub(now.0) / 3 * 2);
        Ok(Shown { key, due, left_out: left_out.into_iter().cloned().collect() })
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

/// What all certificates have. Each has a number of its own: two of one issuer with the same would be taken for one.
fn dated(
    subject: &str,
    now: Timestamp,
    until: Timestamp,
    entropy: &dyn Entropy,
) -> Result<CertificateParams, NotCertified> {
    let day = |at: Timestamp| {
        let seconds = i64::try_from(at.as_secs()).map_err(|_| NotCertified::Time)?;
        OffsetDateTime::from_unix_timestamp(seconds).map_err(|_| NotCertified::Time)
    };
    let mut number = [0; 16];
    entropy.fill(&mut number);
    // Positive, and not one byte shorter now and then.
    number[0] = number[0] & 0x3f | 0x40;
    let mut params = CertificateParams::default();
    params.distinguished_name = named(subject);
    params.not_before = day(Timestamp(now.0.saturating_sub(EARLY_DAYS * DAY)))?;
    params.not_after = day(until)?;
    params.serial_number = Some(SerialNumber::from_slice(&number));
    params.use_authority_key_identifier_extension = true;
    Ok(params)
}

/// What those have that vouch for others.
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

/// A certificate as text.
fn pem(der: &[u8]) -> String {
    let text = STANDARD.encode(der);
    let mut out = String::from("-----BEGIN CERTIFICATE-----\n");
    for line in text.as_bytes().chunks(64) {
        out.push_str(&String::from_utf8_lossy(line));
        out.push('\n');
    }
    out.push_str("-----END CERTIFICATE-----\n");
    out
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rustls::RootCertStore;
    use rustls::client::WebPkiServerVerifier;
    use rustls::client::danger::ServerCertVerifier as _;
    use rustls::crypto::ring::default_provider;
    use rustls_pki_types::{ServerName, UnixTime};

    use super::*;
    use ground::world::RealEntropy;

    const NOW: Timestamp = Timestamp(1_795_000_000_000);

    fn mesh() -> Authority {
        Authority::of_mesh(&MeshId([7; 32]), NOW, &RealEntropy).unwrap()
    }

    /// Somebody who was let vouch for these names, and says of itself what it likes.
    fn certified(by: &Authority, subject: &str, names: &[&str], own: impl FnOnce(&mut Certified)) -> Authority {
        let (key, names) = (new_key().unwrap(), names.iter().map(ToString::to_string).collect());
        let mut certified = by.certify(key.der_bytes(), subject, names, NOW, &RealEntropy).unwrap();
        own(&mut certified);
        Authority::take_up(key, certified).unwrap()
    }

    fn shown(by: &Authority, wanted: &str, at: Timestamp) -> Shown {
        by.show(&HostPattern::list(wanted).unwrap(), at, &RealEntropy, &default_provider()).unwrap()
    }

    /// Whether a client that trusts the mesh and nothing else believes this is the host.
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
        // A year later, and nobody was asked.
        let later = later(NOW, 365);
        believed(&mesh, &first, "10.0.2.5", later).unwrap_err();
        assert!(first.due < Timestamp(NOW.0 + 61 * DAY));
        believed(&mesh, &shown(&shop, "10.0.2.5", later), "10.0.2.5", later).unwrap();
    }

    #[test]
    fn a_name_that_is_not_the_sites_is_believed_by_nobody() {
        let mesh = mesh();
        let bound = ["localhost", "127.0.0.0/8", "::1", "shop.example.org"];
        // It leaves out that it is bound: the certificate above its own says so all the same.
        let captured = certified(&mesh, "shop", &bound, |certified| certified.names.clear());
        for host in ["bank.example", "10.0.2.5"] {
            let forged = shown(&captured, host, NOW);
            assert_eq!(forged.left_out, []);
            believed(&mesh, &forged, host, NOW).unwrap_err();
        }
        // Nor does it let others vouch for anything.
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
}
