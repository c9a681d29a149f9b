//! A copy of the mesh's CA that is valid only for some names, for programs that take their roots from the machine.
//!
//! It has the CA's name and public key, and is signed by a key that is thrown away. Clients do not check the signature of
//! a root, and do apply its name constraints.

use base::config::HostPattern;
use rcgen::{
    BasicConstraints, CertificateParams, CidrSubnet, DistinguishedName, DnType, GeneralSubtree, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, NameConstraints, PKCS_ECDSA_P256_SHA256, PublicKeyData, SignatureAlgorithm,
};
use x509_cert::Certificate;
use x509_cert::der::Decode as _;

/// Every site's certificate also has these names.
const LOOPBACK: [&str; 3] = ["localhost", "127.0.0.0/8", "::1"];

struct PublicKey<'a>(&'a [u8]);

impl PublicKeyData for PublicKey<'_> {
    fn der_bytes(&self) -> &[u8] {
        self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}

/// Both certificates are in PEM.
pub(super) fn copy(ca: &str, names: &[HostPattern]) -> Result<String, Box<dyn std::error::Error>> {
    let der = base::pem::certificates(ca.as_bytes())?.pop().ok_or("there is no certificate")?;
    let original = Certificate::from_der(&der)?.tbs_certificate;
    let common_name = original.subject.0.first().and_then(|part| part.0.get(0)).ok_or("it has no name")?;
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, str::from_utf8(common_name.value.value())?);
    [params.not_before, params.not_after] = [original.validity.not_before, original.validity.not_after].map(|time| {
        let day = time.to_date_time();
        rcgen::date_time_ymd(day.year().into(), day.month(), day.day())
    });
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let loopback = LOOPBACK.iter().filter_map(|name| name.parse().ok());
    let subtree = |host: HostPattern| match host {
        HostPattern::Name(name) => GeneralSubtree::DnsName(name),
        HostPattern::Address(address, bits) => GeneralSubtree::IpAddress(CidrSubnet::from_addr_prefix(address, bits)),
    };
    let permitted_subtrees = names.iter().cloned().chain(loopback).map(subtree).collect();
    params.name_constraints = Some(NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() });
    let issuer = Issuer::new(params.clone(), KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?);
    let key = PublicKey(original.subject_public_key_info.subject_public_key.raw_bytes());
    Ok(base::pem::encode_certificate(params.signed_by(&key, &issuer)?.der()))
}
