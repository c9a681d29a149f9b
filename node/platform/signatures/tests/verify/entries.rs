//! Trust entries as people write them, and the keys of this crate that sign.

use node_signatures::{Signer, StatementKey, VULN_PREDICATE, kind_of_material};
use protocol::record::governed::TrustKind::{Key, Sigstore, X509};
use protocol::{Algorithm, Digest};
use serde_json::json;

use crate::layers::{IDENTITY, ISSUER, Layer, SHOP, entry, file};

#[test]
fn material_is_read_as_people_save_it() {
    let savings: [fn(&str) -> String; 6] = [
        |pem| pem.replace('\n', "\r\n"),
        |pem| format!("\u{feff}{pem}"),
        |pem| format!("Bag Attributes\n    friendlyName: release\n{pem}\nsent from my phone"),
        |pem| pem.replace('\n', "\n    "),
        |pem| pem.replace('\n', " "),
        |pem| pem.replace('\n', "\\n"),
    ];
    for (index, saved) in savings.iter().enumerate() {
        for (kind, name, identity, envelope) in
            [(Key, "p256.pub", "", "cosign3-p256-bundle"), (X509, "notation-root.pem", SHOP, "notation-jws-p256")]
        {
            let material = saved(&file(name));
            assert_eq!(kind_of_material(&material), Some(kind), "{name}, {index}");
            let signer = Signer::parse(&entry(kind, &material, identity, "")).unwrap();
            assert!(Layer::named(envelope).verify(&signer).is_ok(), "{name}, {index}");
        }
    }
    let root = format!("\u{feff}\r\n{}", file("log.root"));
    assert_eq!(kind_of_material(&root), Some(Sigstore));
    assert!(Signer::parse(&entry(Sigstore, &root, IDENTITY, ISSUER)).is_ok());
    assert_eq!(kind_of_material("cosign.pub"), None);
}

#[test]
fn a_useless_entry_is_refused_with_its_cause() {
    let (key, root, sigstore) = (file("p256.pub"), file("notation-root.pem"), file("log.root"));
    let secret = key.replace("PUBLIC KEY", "ENCRYPTED SIGSTORE PRIVATE KEY");
    let without = |field: &str| {
        let mut root: serde_json::Value = serde_json::from_str(&sigstore).unwrap();
        root[field] = json!([]);
        root.to_string()
    };
    for (entry, words) in [
        (entry(Key, &secret, "", ""), "private key"),
        (entry(X509, &format!("{root}{secret}"), "*", ""), "private key"),
        (entry(Sigstore, &secret, IDENTITY, ISSUER), "private key"),
        (entry(Key, "cosign.pub", "", ""), "no public key"),
        (entry(Key, &key[..100], "", ""), "damaged or cut off"),
        (entry(Key, &format!("{}\n{key}", &key[..100]), "", ""), "damaged or cut off"),
        (entry(Key, &root, "", ""), "kind x509"),
        (entry(Key, &key, IDENTITY, ""), "no identity or issuer"),
        (entry(Key, &key.repeat(17), "", ""), "at most 16 keys"),
        (entry(Key, &key.repeat(10_000), "", ""), "material is longer"),
        (entry(Key, &file("p521.pub"), "", ""), "P-521 is not supported"),
        (entry(Key, &file("rsa1024.pub"), "", ""), "1024 bits is not supported"),
        (entry(Sigstore, "", "", ISSUER), "needs an identity"),
        (entry(Sigstore, "", IDENTITY, ""), "needs an issuer"),
        (entry(Sigstore, "", "^https://github.com/shop/", ISSUER), "regular expressions"),
        (entry(Sigstore, "", "https://github.com/shop/.*", ISSUER), "regular expressions"),
        (entry(Sigstore, "", IDENTITY, "*"), "write the issuer in full"),
        (entry(Sigstore, &key, IDENTITY, ISSUER), "trusted_root.json"),
        (entry(Sigstore, &without("certificateAuthorities"), IDENTITY, ISSUER), "no certificate authority"),
        (entry(Sigstore, &without("tlogs"), IDENTITY, ISSUER), "neither a transparency log"),
        (entry(X509, &key, SHOP, ""), "kind key"),
        (entry(X509, &file("notation-version-1.crl"), SHOP, ""), "no certificate"),
        (entry(X509, &root, "", ""), "needs the subject"),
        (entry(X509, &root, "CN=release", ""), "lacks C"),
        (entry(X509, &root, "C=US, ST=WA, O=Shop, Inc.", ""), "without ="),
        (entry(X509, &root, "C=US, ST=WA, O=", ""), "no readable value for O"),
        (entry(X509, &root, "C=US, ST=WA, O=a, O=b", ""), "names O twice"),
        (entry(X509, &root, SHOP, ISSUER), "no OIDC issuer"),
    ] {
        let error = Signer::parse(&entry).expect_err(words).to_string();
        assert!(error.contains(words), "{words}: {error}");
    }
}

/// cosign accepted the recorded statement when it was made.
#[test]
fn a_statement_is_still_written_as_cosign_accepted_it() {
    let (recorded, key) = (Layer::named("statement"), StatementKey::from_seed(&[1; 32]).unwrap());
    let statement = crate::layers::decode(&recorded.json()["dsseEnvelope"]["payload"]);
    let statement: serde_json::Value = serde_json::from_slice(&statement).unwrap();
    let name = statement["subject"][0]["name"].as_str().unwrap();
    let bundle = key.attest(name, &recorded.subject, VULN_PREDICATE, &statement["predicate"]);
    assert_eq!(String::from_utf8(bundle).unwrap().as_bytes(), recorded.bytes);
    assert_eq!(key.public_pem(), file("statement.pub"));
}

#[test]
fn an_image_may_have_a_sha512_digest() {
    let (key, subject) = (StatementKey::from_seed(&[2; 32]).unwrap(), Digest::of(Algorithm::Sha512, b"image"));
    let signer = Signer::parse(&entry(Key, &key.public_pem(), "", "")).unwrap();
    assert!(Layer::bundle(key.attest("app", &subject, VULN_PREDICATE, &json!({})), subject).verify(&signer).is_ok());
}
