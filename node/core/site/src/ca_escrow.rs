//! The escrow of the mesh's CA: its key, encrypted for the root key, in a record that every site stores. Pure.
//!
//! A request to the root key carries it. The signer opens it, and sends each renewed authority an intermediate that is
//! encrypted in the same way. So no machine has to keep the CA's key.

use std::time::Duration;

use protocol::identity::{NodeKey, NodeSecret};
use protocol::io::Entropy;
use protocol::trust::SealedCa;
use protocol::{Timestamp, canonical};
use storage::sealed::Sealer;

use crate::ca::{Authority, SITE_DAYS};

const PURPOSE: &str = "mesh ca";
const TERM: Duration = Duration::from_secs(SITE_DAYS * 86_400);

/// Encrypts a certificate and its key for a recipient.
pub(crate) fn seal(authority: &Authority, recipient: NodeKey, entropy: &dyn Entropy) -> Option<SealedCa> {
    let sealed = Sealer::seal_for(&recipient, entropy, PURPOSE, &canonical::encode(&authority.keep()))?;
    Some(SealedCa { recipient, ca: authority.ca_id(), until: authority.certified().until, former_until: None, sealed })
}

/// Decrypts it.
pub(crate) fn open(sealed: &SealedCa, recipient: &NodeSecret) -> Option<Authority> {
    let kept = canonical::decode(&Sealer::open_as(recipient, PURPOSE, &sealed.sealed)?).ok()?;
    Authority::of_kept(kept).ok().filter(|authority| authority.ca_id() == sealed.ca)
}

/// The request for an authority's intermediate: its terms, and still the ciphertext of the escrow.
pub(crate) fn request(escrow: &SealedCa, recipient: NodeKey, now: Timestamp) -> SealedCa {
    SealedCa { recipient, until: now.plus(TERM), ..escrow.clone() }
}

/// Issues the intermediate of a request.
pub(crate) fn issue(request: &SealedCa, root: &NodeSecret, entropy: &dyn Entropy) -> Option<Authority> {
    let (mut ca, now) = (open(request, root)?, crate::membership::overview::before(request.until, TERM));
    if request.former_until < Some(now) {
        ca.drop_cross_certificate();
    }
    ca.delegate(&request.recipient, now, entropy).ok()
}

#[cfg(test)]
mod tests {
    use base::os::RealEntropy;
    use protocol::record::MeshId;
    use rustls::client::danger::ServerCertVerifier;
    use rustls::pki_types::UnixTime;

    use super::*;

    const fn day(number: u64) -> Timestamp {
        Timestamp(1_795_000_000_000 + number * 86_400_000)
    }

    /// Whether a client that trusts only `ca` accepts this site on a day.
    fn accepts(ca: &Authority, site: &Authority, on: u64) -> bool {
        let (provider, mut roots) = (rustls::crypto::ring::default_provider(), rustls::RootCertStore::empty());
        let shown = site.show(&[], day(on), &RealEntropy, &provider).unwrap().key;
        roots.add(ca.certified().chain.last().unwrap().clone().into()).unwrap();
        let client = rustls::client::WebPkiServerVerifier::builder_with_provider(roots.into(), provider.into());
        let (name, at) = ("localhost".try_into().unwrap(), UnixTime::since_unix_epoch(day(on).since(Timestamp(0))));
        client.build().unwrap().verify_server_cert(&shown.cert[0], &shown.cert[1..], &name, &[], at).is_ok()
    }

    #[test]
    fn only_the_root_key_renews_an_authority_and_each_term_ends() {
        let [root, hub] = [1, 2].map(|seed| NodeSecret::from_seed([seed; 32]));
        let ca = Authority::of_mesh(&MeshId::of(&root.key()), day(0), &RealEntropy).unwrap();
        let asked = request(&seal(&ca, root.key(), &RealEntropy).unwrap(), hub.key(), day(3000));
        assert!(issue(&asked, &hub, &RealEntropy).is_none());
        let sent = seal(&issue(&asked, &root, &RealEntropy).unwrap(), hub.key(), &RealEntropy).unwrap();
        assert!(open(&sent, &root).is_none());
        let renewed = open(&sent, &hub).unwrap();
        assert_eq!([3399, 3401].map(|on| accepts(&ca, &renewed, on)), [true, false]);
    }

    #[test]
    fn clients_of_a_former_ca_connect_until_its_last_intermediate_ends() {
        let [root, hub] = [1, 2].map(|seed| NodeSecret::from_seed([seed; 32]));
        let former = Authority::of_mesh(&MeshId::of(&root.key()), day(0), &RealEntropy).unwrap();
        let last = former.delegate(&hub.key(), day(0), &RealEntropy).unwrap();
        let (new, former_until) = Authority::succeeding(Some(&last), day(300), &RealEntropy).unwrap();
        assert_eq!(former_until, Some(day(400)));
        let escrow = SealedCa { former_until, ..seal(&new, root.key(), &RealEntropy).unwrap() };
        let renewed = |on| issue(&request(&escrow, hub.key(), day(on)), &root, &RealEntropy).unwrap();
        for (on, accepted) in [(399, [true, true]), (401, [false, true])] {
            assert_eq!([&former, &new].map(|ca| accepts(ca, &renewed(300), on)), accepted, "day {on}");
        }
        assert_eq!(renewed(401).certified().chain.len(), 2);
    }
}
