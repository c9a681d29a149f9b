//! The expected result of each recorded signature for each signer.

use std::fs;

use node_signatures::RejectionKind::{
    Altered, Expired, NotYetValid, OtherFormat, OtherIdentity, OtherImage, OtherPurpose, OtherSigner, Revoked,
    Unsupported,
};
use node_signatures::{Claim, RejectionKind, SignatureFormat, Signer, VULN_PREDICATE, format_of};
use protocol::Timestamp;

use crate::layers::{DAY, IDENTITY, ISSUER, Layer, SHOP, folder, key, keyless, made, other_digest, x509};

const CONDA: &str = "https://schemas.conda.org/attestations-publish-1.schema.json";
const WORKFLOW: &str = "https://github.com/prefix-dev/sigstore-example/.github/workflows/action.yaml@refs/heads/main";
const ACTIONS: &str = "https://token.actions.githubusercontent.com";
pub(crate) const GITHUB: &str = "https://github.com/login/oauth";

pub(crate) fn logged() -> Signer {
    keyless("log.root", IDENTITY, ISSUER)
}

pub(crate) fn stamped() -> Signer {
    keyless("tsa.root", IDENTITY, ISSUER)
}

pub(crate) fn shop() -> Signer {
    x509("notation-root.pem", SHOP)
}

/// Each valid envelope, its signer, and its predicate type if it is an attestation.
pub(crate) fn valid() -> Vec<(&'static str, Signer, Option<&'static str>)> {
    let vuln = Some(VULN_PREDICATE);
    vec![
        ("cosign2-p256-sig", key("p256.pub"), None),
        ("cosign2-p384-sig", key("p384.pub"), None),
        ("cosign2-rsa-sig", key("rsa-pkcs1.pub"), None),
        ("cosign2-ed25519-sig", key("ed25519.pub"), None),
        ("cosign2-vuln-att", key("p256.pub"), vuln),
        ("cosign2-vex-att", key("p256.pub"), Some("https://openvex.dev/ns")),
        ("cosign3-p256-sig", key("rsa.pub ed25519.pub p256.pub"), None),
        ("cosign3-p256-bundle", key("p256.pub"), None),
        ("cosign3-p384-bundle", key("p384.pub"), None),
        ("cosign3-rsa-bundle", key("rsa.pub"), None),
        ("cosign3-ed25519-bundle", key("ed25519.pub"), None),
        ("cosign3-ed25519-logged-sig", key("ed25519.pub"), None),
        ("cosign3-configured-bundle", key("p256.pub"), None),
        ("cosign3-vuln-bundle", key("p256.pub"), vuln),
        ("statement", key("statement.pub"), vuln),
        ("cosign2-logged-sig", logged(), None),
        ("cosign2-logged-att", logged(), vuln),
        ("cosign2-stamped-sig", stamped(), None),
        ("cosign3-logged-bundle", keyless("log.root", "*@shop.example", ISSUER), None),
        ("cosign3-logged-vuln-bundle", logged(), vuln),
        ("cosign3-stamped-bundle", stamped(), None),
        ("cosign3-tiles-bundle", keyless("tiles.root", IDENTITY, ISSUER), None),
        ("public/rekor1", keyless("", WORKFLOW, ACTIONS), Some(CONDA)),
        ("public/rekor2", keyless("public/staging.root", "*", GITHUB), Some(CONDA)),
        ("notation-jws-p256", shop(), None),
        ("notation-jws-for-a-day", x509("notation-root.pem notation-signer-revoked.crl", "*"), None),
        ("notation-jws-self-signed", x509("notation-root.pem notation-self-signed.pem", SHOP), None),
        ("notation-cose-p256", x509("notation-root.pem notation-version-1.crl", SHOP), None),
        ("notation-cose-for-a-day", shop(), None),
        ("notation-cose-p384", shop(), None),
        ("notation-cose-rsa3072", shop(), None),
        ("notation-cose-rsa4096", shop(), None),
    ]
}

/// Each envelope that is invalid for a signer, the kind of rejection, and a part of its text.
pub(crate) fn invalid() -> Vec<(&'static str, Signer, RejectionKind, &'static str)> {
    let revoking = |list| x509(&format!("notation-root.pem notation-{list}.crl"), SHOP);
    vec![
        ("cosign2-p256-sig", key("p384.pub rsa.pub ed25519.pub"), OtherSigner, "trusted key"),
        ("cosign2-ed25519-sig", key("statement.pub"), OtherSigner, "trusted key"),
        ("cosign2-vuln-att", key("p384.pub"), OtherSigner, "trusted key"),
        ("cosign3-ed25519-bundle", key("statement.pub"), OtherSigner, "trusted key"),
        ("cosign3-logged-bundle", key("p256.pub"), OtherSigner, "trusted key"),
        ("cosign2-p256-sig", logged(), OtherFormat, "made with a key"),
        ("cosign3-p256-bundle", logged(), OtherFormat, "made with a key"),
        ("cosign3-p256-bundle", shop(), OtherFormat, "made with cosign"),
        ("notation-jws-p256", key("p256.pub"), OtherFormat, "made with notation"),
        ("notation-cose-p256", logged(), OtherFormat, "made with notation"),
        ("cosign2-logged-sig", keyless("", IDENTITY, ISSUER), OtherSigner, "not from the trusted sigstore"),
        ("cosign3-logged-bundle", keyless("", IDENTITY, ISSUER), OtherSigner, "not from the trusted sigstore"),
        ("public/rekor1", keyless("log.root", WORKFLOW, ACTIONS), OtherSigner, "not from the trusted sigstore"),
        ("public/rekor2", keyless("", "*", GITHUB), OtherSigner, "not from the trusted sigstore"),
        ("cosign2-logged-sig", keyless("log.root", "release@shop", ISSUER), OtherIdentity, IDENTITY),
        ("cosign3-logged-bundle", keyless("log.root", "*@other.example", ISSUER), OtherIdentity, IDENTITY),
        ("cosign3-logged-bundle", keyless("log.root", "*", ACTIONS), OtherIdentity, ISSUER),
        ("public/rekor1", keyless("", "https://github.com/shop/*", ACTIONS), OtherIdentity, WORKFLOW),
        ("public/file", keyless("", "*", GITHUB), OtherPurpose, "signature of a file"),
        ("cosign2-stamped-sig", logged(), Unsupported, "no entry in a transparency log"),
        ("cosign3-stamped-bundle", logged(), Unsupported, "no entry in a transparency log"),
        ("cosign2-logged-sig", stamped(), Unsupported, "no timestamp"),
        ("cosign3-logged-bundle", stamped(), OtherSigner, "does not vouch"),
        ("cosign2-stamped-att", stamped(), Unsupported, "attest as a bundle"),
        ("notation-cose-foreign", shop(), OtherSigner, "not trusted"),
        ("notation-jws-self-signed", shop(), OtherSigner, "not trusted"),
        ("notation-jws-grafted", shop(), OtherSigner, "breaks off"),
        ("notation-cose-other-subject", shop(), OtherIdentity, "O=Shop Two"),
        ("notation-cose-p521", shop(), Unsupported, "P-521"),
        ("notation-jws-critical-header", shop(), Unsupported, "verificationPlugin"),
        ("notation-cose-critical-header", shop(), Unsupported, "verificationPlugin"),
        ("notation-jws-signing-authority", shop(), Unsupported, "signingAuthority"),
        ("notation-jws-other-payload", shop(), OtherPurpose, "application/json"),
        ("notation-cose-other-payload", shop(), OtherPurpose, "application/json"),
        ("notation-jws-server-certificate", shop(), OtherPurpose, "extended key usage"),
        ("notation-jws-encryption-key", shop(), OtherPurpose, "digitalSignature and no other"),
        ("notation-jws-authority-signs", shop(), OtherPurpose, "that of an authority"),
        ("notation-jws-issued-by-signer", shop(), OtherPurpose, "O=Shop Two,ST=WA,C=US may not issue"),
        ("notation-jws-path-too-long", shop(), OtherPurpose, "CN=Shop Signing may not issue"),
        ("notation-jws-p256", revoking("signer-revoked"), Revoked, "CN=release"),
        ("notation-cose-p256", revoking("intermediate-revoked"), Revoked, "CN=Shop Signing"),
        ("notation-cose-for-a-day", revoking("version-1"), Revoked, "CN=release"),
    ]
}

#[test]
fn every_recorded_envelope_is_in_a_table() {
    let evaluated: Vec<_> = valid().iter().map(|case| case.0).chain(invalid().iter().map(|case| case.0)).collect();
    for entry in fs::read_dir(folder()).unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        assert!(name.strip_suffix(".json").is_none_or(|name| evaluated.contains(&name)), "{name}");
    }
}

#[test]
fn signatures_count_and_attestations_are_no_signatures() {
    for (name, signer, expected) in valid() {
        let layer = Layer::named(name);
        let verified = layer.verify(&signer).unwrap_or_else(|rejection| panic!("{name}: {rejection:?}"));
        let predicate_type = match &verified.claim {
            Claim::Signature => None,
            Claim::Attestation { predicate_type, .. } => Some(predicate_type.as_str()),
        };
        assert_eq!(predicate_type, expected, "{name}");
        let format = if name.starts_with("notation") { SignatureFormat::Notation } else { SignatureFormat::Cosign };
        assert_eq!(format_of(&layer.media_type), Some(format), "{name}");
        assert_eq!(verified.valid_until.is_some(), format == SignatureFormat::Notation, "{name}");
    }
}

#[test]
fn each_rejection_has_its_reason() {
    for (name, signer, kind, words) in invalid() {
        let rejection = Layer::named(name).verify(&signer).expect_err(name);
        assert!(rejection.kind == kind && rejection.detail.contains(words), "{name}: {rejection:?}");
        assert_eq!(serde_json::to_value(kind).unwrap(), kind.as_str());
    }
}

#[test]
fn a_moved_signature_names_the_image_it_was_made_for() {
    for (name, signer, _) in valid() {
        let layer = Layer::named(name);
        let rejection = Layer { subject: other_digest(), ..layer.clone() }.verify(&signer).expect_err(name);
        assert!(
            rejection.kind == OtherImage && rejection.detail.contains(&layer.subject.hex()),
            "{name}: {rejection:?}"
        );
    }
}

#[test]
fn a_rewritten_signature_does_not_count() {
    for (name, signer, _) in valid() {
        let layer = Layer::named(name);
        // Under a tag, nothing says which key made a signature: a changed one looks like that of another key.
        let anonymous = (name.ends_with("-sig") || name.ends_with("-att")) && signer.summary().contains("key");
        let rejection = layer.rewritten().verify(&signer).expect_err(name);
        assert_eq!(rejection.kind, if anonymous { OtherSigner } else { Altered }, "{name}: {rejection:?}");
    }
}

#[test]
fn the_signer_and_the_predicate_are_reported() {
    let signed_by = |name, signer| Layer::named(name).verify(&signer).unwrap().signed_by;
    assert_eq!(signed_by("cosign3-logged-bundle", keyless("log.root", "*", ISSUER)), IDENTITY);
    assert_eq!(signed_by("notation-jws-p256", shop()), "CN=release,O=Shop,ST=WA,C=US");
    let fingerprint = signed_by("cosign2-p256-sig", key("rsa.pub p256.pub"));
    assert_eq!(key("p256.pub").summary(), format!("ECDSA P-256 key {fingerprint}"));

    for name in ["cosign2-vuln-att", "cosign3-vuln-bundle", "statement"] {
        let claim = Layer::named(name).verify(&key("p256.pub statement.pub")).unwrap().claim;
        let Claim::Attestation { predicate_type, predicate } = claim else { panic!("{name}") };
        assert!(node_signatures::is_verdict_predicate(&predicate_type), "{name}");
        assert_eq!(predicate["scanner"]["version"], "0.74.0", "{name}");
    }
}

#[test]
fn a_notation_signature_counts_until_it_or_its_certificate_expires() {
    for (name, days) in [
        ("notation-jws-for-a-day", 1..=1),
        ("notation-cose-for-a-day", 1..=1),
        ("notation-jws-p256", 365..=366),
        ("notation-cose-p256", 365..=366),
    ] {
        let (layer, signer) = (Layer::named(name), shop());
        let until = layer.verify(&signer).unwrap().valid_until.unwrap();
        assert!(days.contains(&(until.0 - made().0).div_ceil(DAY)), "{name}");
        assert!(layer.verify_at(&signer, Timestamp(until.0 - 1)).is_ok(), "{name}");
        assert_eq!(layer.verify_at(&signer, until).unwrap_err().kind, Expired, "{name}");
        assert_eq!(layer.verify_at(&signer, Timestamp(made().0 - DAY)).unwrap_err().kind, NotYetValid, "{name}");
    }
}

#[test]
fn a_keyless_signature_outlives_its_certificate() {
    let later = Timestamp(made().0 + 3650 * DAY);
    assert!(Layer::named("cosign2-logged-sig").verify_at(&logged(), later).is_ok());
}
