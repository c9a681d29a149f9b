//! Envelopes put together from parts of real ones.

use std::collections::BTreeMap;

use node_signatures::RejectionKind::{Altered, Expired, Malformed, OtherPurpose, OtherSigner, Unsupported};
use node_signatures::{Claim, MAX_ENVELOPE, Signer, format_of};
use protocol::Digest;
use protocol::record::governed::TrustKind;
use serde_json::{Value, json};

use crate::cases::{GITHUB, logged, shop, stamped};
use crate::layers::{IDENTITY, ISSUER, Layer, decode, encode, entry, file, key, keyless};

const LOG: &str = "dev.sigstore.cosign/bundle";

/// A keyless signer under a root that `edit` has changed.
fn under(root: &str, edit: impl FnOnce(&mut Value)) -> Signer {
    let mut root = serde_json::from_str(&file(root)).unwrap();
    edit(&mut root);
    Signer::parse(&entry(TrustKind::Sigstore, &root.to_string(), IDENTITY, ISSUER)).unwrap()
}

#[test]
fn an_attestation_does_not_become_a_signature_in_another_wrapping() {
    let attestation = Layer::named("cosign2-vuln-att");
    let dsse = attestation.json();
    let wrapped = Layer::named("cosign3-p256-bundle").edited(|bundle| bundle["dsseEnvelope"] = dsse.clone());
    assert!(matches!(wrapped.verify(&key("p256.pub")).unwrap().claim, Claim::Attestation { .. }));

    // The bytes that its signature covers, as the payload of a `.sig` manifest.
    let mut simple = Layer::named("cosign2-p256-sig");
    let payload = decode(&dsse["payload"]);
    simple.bytes =
        [format!("DSSEv1 28 application/vnd.in-toto+json {} ", payload.len()).into_bytes(), payload].concat();
    let signature = dsse["signatures"][0]["sig"].as_str().unwrap();
    simple.annotations.values_mut().for_each(|value| signature.clone_into(value));
    assert_eq!(simple.rejected(&key("p256.pub")), Malformed);

    let unwrapped =
        attestation.edited(|dsse| *dsse = Layer::named("cosign3-p256-bundle").json()["dsseEnvelope"].take());
    assert!(matches!(unwrapped.verify(&key("p256.pub")).unwrap().claim, Claim::Attestation { .. }));
}

/// The public sigstore's certificate, SCT and promise verify in the old form; the signed text is then no signature.
#[test]
fn the_public_signature_of_a_file_is_none_of_an_image() {
    let bundle = Layer::named("public/file").json();
    let entry = &bundle["verificationMaterial"]["tlogEntries"][0];
    let number = |field: &str| entry[field].as_str().unwrap().parse::<u64>().unwrap();
    let log = Digest::from_hash(protocol::Algorithm::Sha256, &decode(&entry["logId"]["keyId"])).unwrap().hex();
    let promise = json!({
        "SignedEntryTimestamp": entry["inclusionPromise"]["signedEntryTimestamp"],
        "Payload": {
            "body": entry["canonicalizedBody"],
            "integratedTime": number("integratedTime"),
            "logIndex": number("logIndex"),
            "logID": log,
        },
    });
    let certificate = bundle["verificationMaterial"]["certificate"]["rawBytes"].as_str().unwrap();
    let annotations = [
        ("dev.cosignproject.cosign/signature", encode(decode(&bundle["messageSignature"]["signature"]))),
        (
            "dev.sigstore.cosign/certificate",
            format!("-----BEGIN CERTIFICATE-----\n{certificate}\n-----END CERTIFICATE-----"),
        ),
        (LOG, promise.to_string()),
    ];
    let annotations = BTreeMap::from(annotations.map(|(name, value)| (name.to_owned(), value)));
    let mut layer =
        Layer { annotations, bytes: file("public/file.txt").into_bytes(), ..Layer::named("cosign2-p256-sig") };
    let signer = keyless("", "*", GITHUB);
    let rejection = layer.verify(&signer).unwrap_err();
    assert!(rejection.detail.starts_with("its payload cannot be read"), "{rejection:?}");
    layer.bytes.push(b' ');
    assert_eq!(layer.rejected(&signer), Altered);
}

#[test]
fn a_statement_beside_the_signature_of_a_file_is_not_believed() {
    let statement = Layer::named("cosign3-logged-bundle");
    let subject = Digest::sha256(file("public/file.txt").as_bytes());
    let named = statement.with_payload(|payload| {
        let at = crate::layers::find(payload, statement.subject.hex().as_bytes());
        payload[at..at + 64].copy_from_slice(subject.hex().as_bytes());
    });
    let (dsse, signed) = (&named.json()["dsseEnvelope"], file("public/file.json"));
    let inner = &signed.trim()[1..signed.trim().len() - 1];
    for (text, kind) in [
        (format!(r#"{{{inner},"dsseEnvelope":{dsse}}}"#), OtherPurpose),
        (format!(r#"{{"dsseEnvelope":{dsse},{inner}}}"#), Altered),
    ] {
        assert_eq!(Layer::bundle(text.into_bytes(), subject).rejected(&keyless("", "*", GITHUB)), kind);
    }
}

#[test]
fn a_proof_of_time_cannot_be_changed_or_borrowed() {
    let mut layer = Layer::named("cosign2-logged-sig");
    let mut promise: Value = serde_json::from_str(&layer.annotations[LOG]).unwrap();
    promise["Payload"]["integratedTime"] = (promise["Payload"]["integratedTime"].as_u64().unwrap() - 1).into();
    layer.annotations.insert(LOG.to_owned(), promise.to_string());
    assert_eq!(layer.rejected(&logged()), Altered);

    let borrowed = |name, from, field: &str| {
        let proof = Layer::named(from).json()["verificationMaterial"][field].take();
        Layer::named(name).edited(|bundle| bundle["verificationMaterial"][field] = proof)
    };
    assert_eq!(
        borrowed("cosign3-logged-bundle", "cosign3-logged-vuln-bundle", "tlogEntries").rejected(&logged()),
        Altered
    );
    let stamp = borrowed("cosign3-logged-bundle", "cosign3-stamped-bundle", "timestampVerificationData");
    assert_eq!(stamp.rejected(&stamped()), Altered);
}

#[test]
fn a_log_entry_of_a_retired_type_asks_for_a_new_signature() {
    let layer = Layer::named("cosign3-logged-bundle");
    let layer = layer
        .edited(|bundle| bundle["verificationMaterial"]["tlogEntries"][0]["kindVersion"]["version"] = "0.0.2".into());
    let rejection = layer.verify(&logged()).unwrap_err();
    assert!(rejection.kind == Unsupported && rejection.detail.contains("sign again"), "{rejection:?}");
}

#[test]
fn a_root_says_when_its_authority_ended_and_which_logs_are_needed() {
    let ended =
        under("log.root", |root| root["certificateAuthorities"][0]["validFor"]["end"] = "2021-01-01T00:00:00Z".into());
    let certificate_log = under("log.root", |root| root["ctlogs"] = root["tlogs"].clone());
    for name in ["cosign2-logged-sig", "cosign3-logged-bundle"] {
        assert_eq!(Layer::named(name).rejected(&ended), Expired, "{name}");
        assert_eq!(Layer::named(name).rejected(&certificate_log), OtherSigner, "{name}");
    }
}

#[test]
fn everything_has_a_bound() {
    let repeated = |name, pointer, times| {
        Layer::named(name).edited(|json| {
            let list = json.pointer_mut(pointer).unwrap();
            *list = vec![list[0].take(); times].into();
        })
    };
    assert_eq!(repeated("cosign2-vuln-att", "/signatures", 5).rejected(&key("p256.pub")), Unsupported);
    assert_eq!(repeated("cosign2-vuln-att", "/signatures", 0).rejected(&key("p256.pub")), OtherSigner);
    assert_eq!(repeated("notation-jws-p256", "/header/x5c", 9).rejected(&shop()), Unsupported);
    assert_eq!(repeated("notation-jws-p256", "/header/x5c", 0).rejected(&shop()), Malformed);
    assert_eq!(
        repeated("cosign3-logged-bundle", "/verificationMaterial/tlogEntries", 9).rejected(&logged()),
        Unsupported
    );

    let mut layer = Layer::named("cosign3-p256-bundle");
    layer.bytes.resize(usize::try_from(MAX_ENVELOPE).unwrap(), b' ');
    assert!(layer.verify(&key("p256.pub")).is_ok());
    layer.bytes.push(b' ');
    assert_eq!(layer.rejected(&key("p256.pub")), Unsupported);

    let deep = |name, bytes| Layer { bytes, ..Layer::named(name) };
    assert_eq!(deep("cosign3-logged-bundle", br#"{"a":"#.repeat(100_000)).rejected(&logged()), Malformed);
    assert_eq!(deep("notation-cose-p256", [vec![0xd2], vec![0x81; 100_000]].concat()).rejected(&shop()), Malformed);

    layer.media_type = "\u{1b}[2J\n".repeat(1000);
    assert_eq!(format_of(&layer.media_type), None);
    let detail = layer.verify(&shop()).unwrap_err().detail;
    assert!(detail.chars().count() == 300 && !detail.contains(char::is_control), "{detail}");
}
