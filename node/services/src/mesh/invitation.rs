//! Invitations: what a person hands to a machine that is to join, and what is kept of it here. Owns no state.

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

/// What a token begins with: its kind and version.
const PREFIX: &str = "portolan-join-1.";

/// Most characters of a token.
const MAX_TOKEN: usize = 4096;

/// Most addresses in a token.
pub const MAX_ADDRESSES: usize = 8;

/// What the machine that joins is given: where to go, whom to believe, what to show there.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InvitationToken {
    /// The key all trust of the mesh begins at.
    pub root: NodeKey,
    /// The node that invites.
    pub inviter: NodeKey,
    /// Where it is.
    pub addresses: Vec<PeerAddress>,
    /// What shows the invitation.
    pub secret: InvitationSecret,
    /// Until when it is good.
    pub expires: Timestamp,
}

/// Text that is no token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "this is not an invitation: expected one line that begins with {PREFIX:?}, as printed by `portolan mesh invite`"
)]
pub struct InvitationTokenError;

impl fmt::Display for InvitationToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}", BASE64.encode(canonical::encode(self)))
    }
}

impl FromStr for InvitationToken {
    type Err = InvitationTokenError;

    fn from_str(text: &str) -> Result<Self, InvitationTokenError> {
        let text = text.trim();
        let rest = text.strip_prefix(PREFIX).filter(|_| text.len() <= MAX_TOKEN).ok_or(InvitationTokenError)?;
        let token: Self = canonical::decode(&BASE64.decode(rest).map_err(|_| InvitationTokenError)?)
            .map_err(|_| InvitationTokenError)?;
        if token.addresses.is_empty() || token.addresses.len() > MAX_ADDRESSES {
            Err(InvitationTokenError)
        } else {
            Ok(token)
        }
    }
}

/// What is kept of an invitation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Invitation {
    /// What its site is to be called.
    pub site: String,
    /// Facts about the site.
    pub labels: BTreeMap<String, String>,
    /// Which projects it is for.
    pub over: Vec<RightExtent>,
    /// Whether it is to take others in and administer.
    pub authority: bool,
    /// Whether it may delete what other sites pushed. Stored after the list.
    #[serde(skip)]
    pub may_delete: bool,
    /// [`InvitationSecret::hash`] of what shows it.
    pub secret: [u8; 32],
    /// Until when it is good.
    pub expires: Timestamp,
    /// Who used it, and the grant it got: the same machine may ask again when it did not hear the answer.
    pub used: Option<(NodeKey, RecordId)>,
}

/// What a newcomer shows, and when.
#[derive(Clone, Copy, Debug)]
struct Showing {
    secret: [u8; 32],
    by: NodeKey,
    now: Timestamp,
}

/// What an invitation is judged by; all have to hold.
type Condition = fn(&Invitation, &Showing) -> bool;

/// Whoever shows its secret was given it.
const IS_KNOWN: Condition = |invitation, shown| invitation.secret == shown.secret;

/// One machine is let in by it, which may ask again.
const IS_FREE: Condition = |invitation, shown| invitation.used.is_none_or(|(node, _)| node == shown.by);

/// It is used in time. The machine that did so has its answer for ever.
const IS_IN_TIME: Condition = |invitation, shown| invitation.used.is_some() || shown.now <= invitation.expires;

/// Which of the invitations a newcomer shows, if it is good for this machine now.
#[must_use]
pub fn shown(invitations: &[Invitation], secret: &InvitationSecret, by: &NodeKey, now: Timestamp) -> Option<usize> {
    let showing = Showing { secret: secret.hash(), by: *by, now };
    judged(invitations, &showing, &[IS_KNOWN, IS_FREE, IS_IN_TIME])
}

fn judged(invitations: &[Invitation], showing: &Showing, conditions: &[Condition]) -> Option<usize> {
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
        // Each attempt, what it fails for, and that nothing else is in its way.
        let attempts = [
            ("expired", &invitation, secret, one, 5001, [IS_KNOWN, IS_FREE]),
            ("guessed", &invitation, InvitationSecret([4; 32]), one, 4000, [IS_FREE, IS_IN_TIME]),
            ("stolen and used again", &used, secret, two, 4000, [IS_KNOWN, IS_IN_TIME]),
        ];
        for (what, invitation, secret, by, now, others) in attempts {
            assert!(!at(invitation, &secret, &by, now), "{what}");
            let showing = Showing { secret: secret.hash(), by, now: Timestamp(now) };
            assert_eq!(judged(std::slice::from_ref(invitation), &showing, &others), Some(0), "{what}");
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
        assert_eq!(judged(&elsewhere, &showing, &[IS_FREE, IS_IN_TIME]), Some(0), "were secrets not compared");
        // What is kept of it opens nothing either.
        assert_eq!(shown(&here, &InvitationSecret(here[0].secret), &by, Timestamp(1)), None);
    }
}
