//! Tests of the dismissals in OpenVEX documents.

use node_signatures::{Claim, is_vex_predicate, vex_dismissals};
use protocol::Digest;
use serde_json::{Value, json};

use crate::layers::{Layer, key, other_digest};

fn subject() -> Digest {
    Digest::sha256(b"image")
}

fn image(digest: &Digest) -> String {
    format!("pkg:oci/app@sha256%3A{}?repository_url=registry.example/shop/app", digest.hex())
}

fn says(status: &str, products: &Value) -> Value {
    json!({ "vulnerability": { "name": "CVE-1" }, "status": status, "products": products })
}

fn parts(purls: &[&str]) -> Value {
    let parts: Vec<_> = purls.iter().map(|purl| json!({ "@id": purl })).collect();
    json!([{ "@id": image(&subject()), "subcomponents": parts }])
}

/// The dismissals as `CVE-1` for the image and `CVE-1(a,b 1)` for packages and their versions.
fn dismissed(statements: &[Value]) -> String {
    let document = json!({ "timestamp": "2026-02-01T00:00:00Z", "statements": statements });
    let each = vex_dismissals(&document, &subject()).into_iter().map(|dismissal| {
        let packages = dismissal.packages.iter().map(|it| format!("{} {}", it.name, it.version).trim_end().to_owned());
        match packages.collect::<Vec<_>>().join(",") {
            none if none.is_empty() => dismissal.vulnerability,
            packages => format!("{}({packages})", dismissal.vulnerability),
        }
    });
    each.collect::<Vec<_>>().join(" ")
}

#[test]
fn a_document_that_cosign_attested_is_read() {
    let layer = Layer::named("cosign2-vex-att");
    let claim = layer.verify(&key("p256.pub")).unwrap().claim;
    let Claim::Attestation { predicate_type, predicate } = claim else { panic!("a signature") };
    assert!(is_vex_predicate(&predicate_type) && is_vex_predicate("https://openvex.dev/ns/v0.2.0"));
    assert!(!is_vex_predicate("https://openvex.dev/nsfw"));
    assert_eq!(vex_dismissals(&predicate, &layer.subject)[0].vulnerability, "CVE-2023-2650");
}

#[test]
fn a_product_never_widens_a_statement() {
    let (this, other) = (image(&subject()), image(&other_digest()));
    let packages = [
        "pkg:deb/debian/libc%2B%2B@1",
        "pkg:npm/%40a/b@1",
        "pkg:npm/@c/d",
        "pkg:maven/org.e/f@1",
        "pkg:golang/g.io/h@v1",
    ];
    for (products, expected) in [
        (Value::Null, "CVE-1"),
        (json!([{ "@id": this }]), "CVE-1"),
        (json!([this]), "CVE-1"),
        (json!([{ "@id": other }, { "identifiers": { "purl": this } }]), "CVE-1"),
        (json!([{ "@id": format!("registry.example/shop/app@{}", subject()) }]), "CVE-1"),
        (json!([{ "hashes": { "sha-256": subject().hex() } }]), "CVE-1"),
        (json!([{ "@id": "pkg:oci/app" }]), "CVE-1"),
        (json!([{ "@id": other }]), ""),
        (json!([{ "@id": "pkg:oci/app", "hashes": { "sha-256": other_digest().hex() } }]), ""),
        (json!([{ "@id": "pkg:oci/app" }, { "@id": "pkg:oci/other" }]), ""),
        (json!([{ "@id": "pkg:docker/app@1.0" }, { "@id": "pkg:docker/app@2.0" }]), ""),
        (json!([{ "@id": "https://shop.example/app" }]), ""),
        (json!([{}]), ""),
        (json!({ "@id": other }), ""),
        (json!([{ "@id": "pkg:apk/alpine/openssl@3" }]), "CVE-1(openssl 3)"),
        (json!([{ "@id": "pkg:golang/app", "subcomponents": [{ "@id": "pkg:golang/lib" }] }]), ""),
        (parts(&packages), "CVE-1(@a/b 1,@c/d,g.io/h v1,libc++ 1,org.e:f 1)"),
        (parts(&["openssl"]), ""),
        (parts(&["pkg:deb/%zz"]), ""),
        (json!([{ "@id": this, "subcomponents": "openssl" }]), ""),
    ] {
        assert_eq!(dismissed(&[says("not_affected", &products)]), expected, "{products}");
    }
    let old =
        json!({ "vulnerability": "CVE-1", "status": "fixed", "products": [this], "subcomponents": ["pkg:apk/a/b"] });
    assert_eq!(dismissed(&[old]), "CVE-1(b)");
}

#[test]
fn later_statements_override_earlier_ones() {
    let (whole, a, b) = (Value::Null, parts(&["pkg:npm/a@1"]), parts(&["pkg:npm/b@1"]));
    let at = |mut statement: Value, time: &str| {
        statement["timestamp"] = time.into();
        statement
    };
    let aliased = json!({ "vulnerability": { "name": "GHSA-1", "aliases": ["CVE-1"] }, "status": "fixed" });
    for (statements, expected) in [
        (vec![says("affected", &whole)], ""),
        (vec![says("under_investigation", &whole), says("fixed", &whole)], "CVE-1"),
        (vec![says("fixed", &whole), says("under_investigation", &whole)], ""),
        (vec![says("affected", &whole), at(says("fixed", &whole), "2026-02-01T00:30:00+01:00")], ""),
        (vec![at(says("fixed", &whole), "2026-03-01T00:00:00Z"), says("affected", &whole)], "CVE-1"),
        (vec![says("fixed", &whole), says("affected", &json!([image(&other_digest())]))], "CVE-1"),
        (vec![says("fixed", &whole), says("affected", &a)], ""),
        (vec![says("fixed", &a), says("fixed", &b), says("affected", &a)], "CVE-1(b 1)"),
        (vec![says("fixed", &a), says("affected", &whole)], ""),
        (vec![says("affected", &a), says("fixed", &parts(&["pkg:npm/a@2"]))], "CVE-1(a 2)"),
        (vec![says("fixed", &parts(&["pkg:npm/a"])), says("affected", &a)], ""),
        (vec![says("fixed", &a), says("affected", &parts(&["pkg:npm/a"]))], ""),
        (
            vec![says("fixed", &a), says("affected", &json!([{ "@id": "pkg:npm/c", "subcomponents": ["pkg:npm/a"] }]))],
            "",
        ),
        (vec![aliased.clone()], "CVE-1 GHSA-1"),
        (vec![aliased, says("affected", &whole)], ""),
        (vec![says("fixed", &whole); 10_001], ""),
        (vec![json!(1), json!({ "status": "fixed" }), json!({ "vulnerability": "", "status": "fixed" })], ""),
    ] {
        assert_eq!(dismissed(&statements), expected, "{:?}", &statements[..statements.len().min(3)]);
    }
}

#[test]
fn aliases_do_not_multiply_a_small_document() {
    let packages: Vec<_> = (0..256).map(|n| format!("pkg:npm/{n:0200}@1")).collect();
    let mut statement = says("fixed", &parts(&packages.iter().map(String::as_str).collect::<Vec<_>>()));
    statement["vulnerability"] =
        json!({ "name": "CVE-1", "aliases": (0..31).map(|n| format!("A-{n}")).collect::<Vec<_>>() });
    assert!((1..=256 << 10).contains(&dismissed(&[statement]).len()));
}

#[test]
fn a_statement_covers_only_the_version_that_it_names() {
    for (purl, name, version, is_covered) in [
        ("pkg:npm/lodash@4.17.21", "lodash", "4.17.21", true),
        ("pkg:npm/lodash@4.17.21", "lodash", "3.10.1", false),
        ("pkg:npm/lodash@4.17.21", "lodash", "", false),
        ("pkg:npm/lodash", "lodash", "3.10.1", true),
        ("pkg:pypi/flask-cors@3", "Flask_Cors", "3", true),
        ("pkg:npm/lodash", "other", "3.10.1", false),
        ("pkg:deb/debian/zlib@1.2%2Bdfsg-1?epoch=1", "zlib", "1:1.2+dfsg-1", true),
        ("pkg:deb/debian/zlib@1%3A1.2-1", "zlib", "1:1.2-1", true),
        ("pkg:deb/debian/zlib@1.2-1?epoch=1", "zlib", "1:1.2-2", false),
    ] {
        let all = vex_dismissals(&json!({ "statements": [says("fixed", &parts(&[purl]))] }), &subject());
        assert_eq!(all[0].covers(name, version), is_covered, "{purl} {name} {version}");
    }
}
