//! Invitations: the token that a user gives to a joining machine, and its stored form.

mod packed_names;

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use mesh::endpoint::PeerAddress;
use mesh::join::InvitationSecret;
use protocol::identity::NodeKey;
use protocol::record::RecordId;
use protocol::trust::RightExtent;
use protocol::{Timestamp, canonical};
use serde::{Deserialize, Serialize};

use crate::HostName;

/// The prefix of a token: its kind and version.
const PREFIX: &str = "portolan-join-1.";

/// Most characters of a token.
const MAX_TOKEN: usize = 4096;

/// Most addresses in a token.
pub const MAX_ADDRESSES: usize = 8;

/// The addresses that names never displace: one for each transport.
const MIN_ADDRESSES: usize = 3;

/// The token for a joining machine: the inviter's addresses, the keys to trust, and the secret to present.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InvitationToken {
    /// The mesh's root key.
    pub root: NodeKey,
    /// The node that invites.
    pub inviter: NodeKey,
    /// The inviter's addresses.
    pub addresses: Vec<PeerAddress>,
    /// The inviter's DNS names. As text, they share the room of the addresses.
    #[serde(skip)]
    pub names: Vec<HostName>,
    /// The secret of the invitation.
    pub secret: InvitationSecret,
    /// The expiry time.
    pub expires: Timestamp,
}

/// The text is not a valid token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "this is not an invitation: expected one line that begins with {PREFIX:?}, as printed by `portolan mesh invite`"
)]
pub struct InvitationTokenError;

impl fmt::Display for InvitationToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = packed_names::pack(&self.names, MAX_ADDRESSES - self.addresses.len().min(MIN_ADDRESSES));
        let addresses = self.addresses.iter().copied().take(MAX_ADDRESSES - names.len()).chain(names).collect();
        write!(f, "{PREFIX}{}", BASE64.encode(canonical::encode(&Self { addresses, ..self.clone() })))
    }
}

impl FromStr for InvitationToken {
    type Err = InvitationTokenError;

    fn from_str(text: &str) -> Result<Self, InvitationTokenError> {
        let text = text.trim();
        let rest = text.strip_prefix(PREFIX).filter(|_| text.len() <= MAX_TOKEN).ok_or(InvitationTokenError)?;
        let mut token: Self = canonical::decode(&BASE64.decode(rest).map_err(|_| InvitationTokenError)?)
            .map_err(|_| InvitationTokenError)?;
        token.names = packed_names::unpack(&mut token.addresses);
        if token.addresses.is_empty() && token.names.is_empty() || token.addresses.len() > MAX_ADDRESSES {
            Err(InvitationTokenError)
        } else {
            Ok(token)
        }
    }
}

/// A stored invitation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Invitation {
    /// The name of the invited site.
    pub site: String,
    /// The site's labels.
    pub labels: BTreeMap<String, String>,
    /// The projects that it is for.
    pub over: Vec<RightExtent>,
    /// Whether it may admit other sites and administer.
    pub authority: bool,
    /// Whether it may delete what other sites pushed. Stored after the list.
    #[serde(skip)]
    pub may_delete: bool,
    /// [`InvitationSecret::hash`] of its secret.
    pub secret: [u8; 32],
    /// The expiry time.
    pub expires: Timestamp,
    /// The node that used it, and the grant it got. The same machine may retry if it lost the response.
    pub used: Option<(NodeKey, RecordId)>,
}

/// A joining machine's credentials, and the time of its request.
#[derive(Clone, Copy, Debug)]
struct Showing {
    secret: [u8; 32],
    by: NodeKey,
    now: Timestamp,
}

/// A condition for accepting an invitation. All must hold.
type Condition = fn(&Invitation, &Showing) -> bool;

/// The presented secret matches.
const IS_KNOWN: Condition = |invitation, shown| invitation.secret == shown.secret;

/// It admits one machine, which may retry.
const IS_FREE: Condition = |invitation, shown| invitation.used.is_none_or(|(node, _)| node == shown.by);

/// It is used before it expires. The machine that used it can retry indefinitely.
const IS_IN_TIME: Condition = |invitation, shown| invitation.used.is_some() || shown.now <= invitation.expires;

/// Returns the index of the invitation that a joining machine presents, if it is valid for that machine now.
#[must_use]
pub fn shown(invitations: &[Invitation], secret: &InvitationSecret, by: &NodeKey, now: Timestamp) -> Option<usize> {
    let showing = Showing { secret: secret.hash(), by: *by, now };
    evaluated(invitations, &showing, &[IS_KNOWN, IS_FREE, IS_IN_TIME])
}

fn evaluated(invitations: &[Invitation], showing: &Showing, conditions: &[Condition]) -> Option<usize> {
    invitations.iter().position(|invitation| conditions.iter().all(|holds| holds(invitation, showing)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token() -> InvitationToken {
        InvitationToken {
            root: NodeKey([1; 32]),
            inviter: NodeKey([2; 32]),
            addresses: vec!["quic:10.0.0.1:7420".parse().unwrap(), "tcp:10.0.0.1:7420".parse().unwrap()],
            names: Vec::new(),
            secret: InvitationSecret([3; 32]),
            expires: Timestamp(5000),
        }
    }

    #[test]
    fn a_token_is_read_as_it_was_printed() {
        let text = token().to_string();
        assert!(text.len() < 300, "{text}");
        assert_eq!(format!(" {text}\n").parse(), Ok(token()));
        let long = format!("{text}{}", "A".repeat(MAX_TOKEN));
        let nowhere = InvitationToken { addresses: Vec::new(), ..token() }.to_string();
        for bad in ["", "portolan-join-1.", &text[1..], &text[..text.len() - 2], &long, &nowhere] {
            assert_eq!(bad.parse::<InvitationToken>(), Err(InvitationTokenError), "{bad}");
        }
    }

    #[test]
    fn names_fit_into_the_layout_that_older_releases_read() {
        type OldToken = (NodeKey, NodeKey, Vec<PeerAddress>, InvitationSecret, Timestamp);
        let (a, b) = ("a".repeat(52), "b".repeat(52));
        let usual = HostName::among(["quic:hub.example.org:7420", "tcp:hub.example.org:443"]);
        let longest = HostName::among([format!("quic:{a}:65535"), format!("tcp:{a}:443"), format!("quic:{b}:1")]);
        for (names, count, kept_names, kept) in
            [(&usual, 3, 2, 3), (&usual, 0, 2, 0), (&usual, 8, 2, 6), (&longest, 8, 2, 4)]
        {
            let addresses: Vec<_> = (0..count).map(|port| PeerAddress::Quic(([10, 0, 0, 1], port).into())).collect();
            let text = InvitationToken { names: names.clone(), addresses: addresses.clone(), ..token() }.to_string();
            let read: InvitationToken = text.parse().unwrap();
            assert_eq!((&read.names[..], &read.addresses[..]), (&names[..kept_names], &addresses[..kept]));
            let old: OldToken = canonical::decode(&BASE64.decode(&text[PREFIX.len()..]).unwrap()).unwrap();
            assert!(old.2.len() <= MAX_ADDRESSES && old.2.starts_with(&read.addresses));
        }
    }

    #[test]
    fn an_invitation_is_good_once_for_one_machine_until_it_expires() {
        let secret = InvitationSecret([3; 32]);
        let invitation = Invitation {
            site: "shop-1".into(),
            labels: BTreeMap::new(),
            over: vec![RightExtent::Everything],
            authority: false,
            may_delete: false,
            secret: secret.hash(),
            expires: Timestamp(5000),
            used: None,
        };
        let (one, two) = (NodeKey([8; 32]), NodeKey([9; 32]));
        let used = Invitation { used: Some((one, RecordId([1; 32]))), ..invitation.clone() };
        let at = |invitation: &Invitation, secret: &InvitationSecret, by: &NodeKey, now| {
            shown(std::slice::from_ref(invitation), secret, by, Timestamp(now)).is_some()
        };
        assert!(at(&invitation, &secret, &one, 4000));
        assert!(at(&used, &secret, &one, 9000), "the same machine did not hear the answer");
        // Each attempt fails one condition, and passes the others.
        let attempts = [
            ("expired", &invitation, secret, one, 5001, [IS_KNOWN, IS_FREE]),
            ("guessed", &invitation, InvitationSecret([4; 32]), one, 4000, [IS_FREE, IS_IN_TIME]),
            ("stolen and used again", &used, secret, two, 4000, [IS_KNOWN, IS_IN_TIME]),
        ];
        for (what, invitation, secret, by, now, others) in attempts {
            assert!(!at(invitation, &secret, &by, now), "{what}");
            let showing = Showing { secret: secret.hash(), by, now: Timestamp(now) };
            assert_eq!(evaluated(std::slice::from_ref(invitation), &showing, &others), Some(0), "{what}");
        }
    }

    #[test]
    fn an_invitation_shown_at_another_site_or_for_another_one_opens_nothing() {
        let invitation = |site: &str, secret: u8| Invitation {
            site: site.into(),
            labels: BTreeMap::new(),
            over: vec![RightExtent::Everything],
            authority: false,
            may_delete: false,
            secret: InvitationSecret([secret; 32]).hash(),
            expires: Timestamp(5000),
            used: None,
        };
        let (here, elsewhere) = ([invitation("shop-1", 1), invitation("shop-2", 2)], [invitation("ship", 3)]);
        let by = NodeKey([8; 32]);
        let at = |invitations: &[Invitation], secret: u8| {
            shown(invitations, &InvitationSecret([secret; 32]), &by, Timestamp(1))
        };
        assert_eq!(at(&here, 2), Some(1), "whoever shows it becomes the site it was written for, and no other");
        assert_eq!((at(&elsewhere, 2), at(&here, 3)), (None, None));
        let showing = Showing { secret: InvitationSecret([2; 32]).hash(), by, now: Timestamp(1) };
        assert_eq!(evaluated(&elsewhere, &showing, &[IS_FREE, IS_IN_TIME]), Some(0), "were secrets not compared");
        // The stored hash is not accepted as the secret either.
        assert_eq!(shown(&here, &InvitationSecret(here[0].secret), &by, Timestamp(1)), None);
    }
}
