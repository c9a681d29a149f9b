//! Certificates with a wrong name, validity period or issuer, and client certificates.

use std::time::Duration;

use base::os::certificates::{pem, self_signed};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

use super::*;

/// Signed by its own key, until 2030, as are the others.
const AUTHORITY: &str = "-----BEGIN CERTIFICATE-----
MIIBMDCB46ADAgECAgEBMAUGAytlcDAgMR4wHAYDVQQDDBVhbiBhdXRob3JpdHkg
b2YgdGVzdHMwHhcNMjYwMTAxMDAwMDAwWhcNMzAwMTAxMDAwMDAwWjAgMR4wHAYD
VQQDDBVhbiBhdXRob3JpdHkgb2YgdGVzdHMwKjAFBgMrZXADIQCKiOPddAnxlf1S
2y08ul1yymcJvx2UEhvzdIgBtA9vXKNCMEAwDwYDVR0TAQH/BAUwAwEB/zAOBgNV
HQ8BAf8EBAMCAgQwHQYDVR0OBBYEFJrRng8W7vcUy5DG8ZXbzmbpRYD5MAUGAytl
cANBACw0TgK4PR19tTWT/1hw1aALQqIXc2jW7tiiogzuCi69r+/eWcN5eYD/xSel
S760sr9GrvCCsDUJPozsqEUQ3wM=
-----END CERTIFICATE-----
";
/// For registry.test.
const SERVER: &str = "-----BEGIN CERTIFICATE-----
MIIBUTCCAQOgAwIBAgIBAjAFBgMrZXAwIDEeMBwGA1UEAwwVYW4gYXV0aG9yaXR5
IG9mIHRlc3RzMB4XDTI2MDEwMTAwMDAwMFoXDTMwMDEwMTAwMDAwMFowETEPMA0G
A1UEAwwGc2VydmVyMCowBQYDK2VwAyEAgTl3Dqh9F19Wo1Rmw0x+zMuNipG07jei
XfYPW4/Js5SjcTBvMBgGA1UdEQQRMA+CDXJlZ2lzdHJ5LnRlc3QwEwYDVR0lBAww
CgYIKwYBBQUHAwEwHQYDVR0OBBYEFGloTlHaVfFuU1yq3MDFxawXc8OnMB8GA1Ud
IwQYMBaAFJrRng8W7vcUy5DG8ZXbzmbpRYD5MAUGAytlcANBAKa8PS38E+WZz874
wDrGDTFxOxCX7fq4WEIJgbcfdddGLdwwxu/MI2/0ngjY+3uzcRkmY5mFsXtTgh9R
xKCZygI=
-----END CERTIFICATE-----
";
/// For a client.
const CLIENT: &str = "-----BEGIN CERTIFICATE-----
MIIBNjCB6aADAgECAgEDMAUGAytlcDAgMR4wHAYDVQQDDBVhbiBhdXRob3JpdHkg
b2YgdGVzdHMwHhcNMjYwMTAxMDAwMDAwWhcNMzAwMTAxMDAwMDAwWjARMQ8wDQYD
VQQDDAZjbGllbnQwKjAFBgMrZXADIQDtSSjGKNHCxurpAziQWZVhKVknOlxj+TY2
wUYUrIc30aNXMFUwEwYDVR0lBAwwCgYIKwYBBQUHAwIwHQYDVR0OBBYEFD2FND2V
zTYpMIcuGZssMk3kBLVqMB8GA1UdIwQYMBaAFJrRng8W7vcUy5DG8ZXbzmbpRYD5
MAUGAytlcANBACnt2PhriNdDBPdT9q1sH1hR8aoP5+sm0Vze0x8pBVbR6YtG+Jjp
AHT8TdYVBchXZQeBCdvTkHgnpzAc7Xp4ygk=
-----END CERTIFICATE-----
";

/// The ed25519 key made of one byte 32 times, as PKCS#8.
fn key(byte: u8) -> Vec<u8> {
    const PKCS8: [u8; 16] = [0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];
    [&PKCS8[..], &[byte; 32]].concat()
}

fn certificate(pem: &str) -> CertificateDer<'static> {
    CertificateDer::from_pem_slice(pem.as_bytes()).unwrap()
}

/// Accepts clients with and without a certificate.
pub(crate) fn acceptor() -> TlsAcceptor {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let mut roots = RootCertStore::empty();
    roots.add(certificate(AUTHORITY)).unwrap();
    let clients = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider));
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_client_cert_verifier(clients.allow_unauthenticated().build().unwrap())
        .with_single_cert(vec![certificate(SERVER)], PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(key(2))))
        .unwrap();
    TlsAcceptor::from(Arc::new(config))
}

/// A change to the trust settings of these tests.
type Change = fn(&mut Trust);

/// Pulls over TLS from this host, `days` from now.
async fn secured(host: &str, days: u32, change: impl FnOnce(&mut Trust)) -> Result<VerifiedManifest, UpstreamError> {
    let evil = ScriptedUpstream::new(|_| index(MANIFEST)).await;
    evil.clock.advance(Duration::from_secs(86_400) * days);
    let upstream = evil.with(Guards::default(), |terms| {
        terms.origin = host.parse().unwrap();
        terms.trust.authorities = AUTHORITY.into();
        change(&mut terms.trust);
    });
    pulled(&upstream, &latest()).await
}

#[tokio::test]
async fn a_certificate_has_to_be_for_this_name_of_this_time_and_by_somebody_known() {
    assert_eq!(secured("registry.test", 0, |_| {}).await.unwrap().bytes, MANIFEST);
    let cases: [(&str, u32, Change); 3] = [
        ("elsewhere.test", 0, |_| {}),
        ("registry.test", 2000, |_| {}),
        ("registry.test", 0, |trust| trust.authorities.clear()),
    ];
    for (host, days, change) in cases {
        let refused = secured(host, days, change).await.unwrap_err();
        assert!(matches!(refused, UpstreamError::Tls { .. }), "{refused:?}");
        // The certificate is the only obstacle.
        let believed = secured(host, days, |trust| {
            change(trust);
            trust.insecure = true;
        });
        assert_eq!(believed.await.unwrap().bytes, MANIFEST);
    }
}

#[tokio::test]
async fn a_server_that_signed_for_itself_is_believed_where_its_certificate_was_given() {
    let own = rcgen::KeyPair::generate().unwrap();
    let [shown, other] = [1, 2].map(|serial| self_signed(&own, "registry.test", serial));
    let config = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![shown.clone()], PrivatePkcs8KeyDer::from(own.serialize_der()).into());
    let acceptor = TlsAcceptor::from(Arc::new(config.unwrap()));
    for (given, days, is_believed) in [(&shown, 0, true), (&shown, 2000, false), (&other, 0, false)] {
        let clock = ManualClock::new();
        clock.advance(Duration::from_secs(86_400) * days);
        let trust = Trust { authorities: pem(given), ..Trust::default() };
        let config = crate::tls::config(&trust, Arc::new(clock)).unwrap();
        let (ours, theirs) = tokio::io::duplex(64 * 1024);
        let name = "registry.test".try_into().unwrap();
        let connecting = tokio_rustls::TlsConnector::from(Arc::new(config)).connect(name, ours);
        let (connected, _) = soon(async { tokio::join!(connecting, acceptor.accept(theirs)) }).await;
        assert_eq!(connected.is_ok(), is_believed, "after {days} days: {:?}", connected.err());
    }
}

#[tokio::test]
async fn our_own_certificate_is_shown_and_one_that_can_t_be_used_is_told_at_once() {
    let pem = |bytes: &[u8]| {
        use base64::Engine;
        let text = base64::prelude::BASE64_STANDARD.encode(bytes);
        format!("-----BEGIN PRIVATE KEY-----\n{text}\n-----END PRIVATE KEY-----\n")
    };
    let own = ClientCertificate { chain: CLIENT.into(), key: UpstreamSecret::new(pem(&key(3))) };
    let shown = secured("registry.test", 0, |trust| trust.client = Some(own.clone())).await;
    assert_eq!(shown.unwrap().bytes, MANIFEST);
    // The server checks it, and rejects one from an unknown issuer.
    let foreign = ClientCertificate { chain: SERVER.into(), key: UpstreamSecret::new(pem(&key(2))) };
    assert!(secured("registry.test", 0, |trust| trust.client = Some(foreign)).await.is_err());
    let evil = ScriptedUpstream::new(|_| Vec::new()).await;
    for (chain, key) in [("", pem(&key(3))), (CLIENT, "no key".to_owned()), (CLIENT, pem(&key(9)))] {
        let client = Some(ClientCertificate { chain: chain.into(), key: UpstreamSecret::new(key) });
        let mut terms = evil.upstream(Guards::default()).terms().clone();
        terms.trust.client = client;
        let refused = UpstreamClient::new(terms, evil.upstream(Guards::default()).0.io.clone());
        assert!(matches!(refused, Err(UpstreamError::Terms(_))));
    }
}
