//! Compromised sites. A [`Captor`] runs them: they follow the overlay protocol to stay neighbours, and misbehave
//! otherwise.

use std::collections::BTreeMap;

use protocol::broadcast::{BroadcastMessage, MAX_IDS, ShortRecordId};
use protocol::identity::NodeKey;
use protocol::reconcile::overview::{self, Roots};
use protocol::reconcile::{Nonce, Root};
use protocol::record::ScopeId;
use protocol::site::{GossipTopic, ReconcileFrame};

use super::archive::Archive;
use super::genesis::Charter;
use super::site::{Out, Site};
use super::world::Wire;

/// The misbehaviour of a captured site.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Harm {
    /// Receives everything and forwards nothing.
    Withhold,
    /// Announces records that do not exist, and pushes the same old ones repeatedly.
    Flood,
    /// Requests records and scopes that it has no right to, by ids learned elsewhere.
    Pry,
    /// Sends garbage bytes.
    Babble,
    /// Claims to hold every image, also when queried. [`super::world::Fleet::hold`] sets the images that it claims.
    Claim,
}

/// The attacker that runs the captured sites.
#[derive(Debug, Default)]
pub struct Captor {
    /// The misbehaviour of each captured site.
    pub harm: BTreeMap<NodeKey, Harm>,
    /// Ids of the private scopes and records that they try to obtain.
    pub coveted: (Vec<ScopeId>, Vec<ShortRecordId>),
    /// The number of messages that captured sites received, excluding overlay messages.
    pub heard: u64,
    sent: u64,
}

impl Captor {
    /// Counts a message to a captured site, and does not forward it.
    pub fn hear(&mut self, _site: NodeKey, _from: NodeKey, _wire: &Wire) {
        self.heard += 1;
    }

    /// Whether a captured site takes part in holdings gossip in order to lie.
    #[must_use]
    pub fn claims(&self, site: &NodeKey) -> bool {
        self.harm.get(site) == Some(&Harm::Claim)
    }

    fn number(&mut self) -> [u8; 32] {
        self.sent += 1;
        *blake3::hash(&self.sent.to_le_bytes()).as_bytes()
    }

    /// Runs one second of a captured site.
    pub fn tick(&mut self, site: &mut Site, charter: &Charter, archive: &Archive) {
        // Drop the effects of its state machines, except those of the overlay.
        site.out.retain(|out| {
            matches!(
                out,
                Out::Attempt(..)
                    | Out::Close(_)
                    | Out::Send(_, Wire::Gossip(GossipTopic::Overlay | GossipTopic::Presence, _))
            )
        });
        let Some(&harm) = self.harm.get(&charter.key(site.number)) else { return };
        let peers: Vec<NodeKey> = site.connected.keys().copied().collect();
        for peer in peers {
            match harm {
                Harm::Withhold | Harm::Claim => {}
                Harm::Flood => {
                    let lies: Vec<ShortRecordId> = (0..MAX_IDS)
                        .map(|_| {
                            let number = self.number();
                            let mut short = [0; 16];
                            short.copy_from_slice(&number[..16]);
                            ShortRecordId(short)
                        })
                        .collect();
                    let news = BroadcastMessage::Announce { pushed: true, records: lies }.encode();
                    site.out.push(Out::Send(peer, Wire::Cast(news)));
                    let sheets: Vec<_> = (0..archive.len().min(64))
                        .filter_map(|n| u32::try_from(n).ok())
                        .map(|n| archive.get(n).sheet())
                        .collect();
                    if !sheets.is_empty() {
                        let push = BroadcastMessage::Push { urgent: false, sheets }.encode();
                        for _ in 0..16 {
                            site.out.push(Out::Send(peer, Wire::Cast(push.clone())));
                        }
                    }
                }
                Harm::Pry => {
                    let (scopes, records) = &self.coveted;
                    for records in records.chunks(MAX_IDS) {
                        site.out.push(Out::Send(peer, Wire::Cast(BroadcastMessage::Want(records.to_vec()).encode())));
                    }
                    if let Some(short) = records.first() {
                        site.out.push(Out::Send(peer, Wire::Cast(BroadcastMessage::Graft(*short).encode())));
                    }
                    let roots: Roots = scopes.iter().map(|scope| (*scope, Root([0; 32]))).collect();
                    let ask = overview::ask(&roots, Nonce([1; 16]));
                    site.out
                        .push(Out::Send(peer, Wire::Meet { began: true, number: 0, frame: ReconcileFrame::Ask(ask) }));
                    for (lane, scope) in (0..).zip(scopes.iter().take(8)) {
                        let open = protocol::reconcile::Open {
                            scope: *scope,
                            root: Root([0; 32]),
                            nonce: Nonce([1; 16]),
                            count: 0,
                            waiting: false,
                        };
                        let bytes = protocol::reconcile::ReconcileMessage::Open(open).encode();
                        let frame = ReconcileFrame::Session(lane, bytes);
                        site.out.push(Out::Send(peer, Wire::Meet { began: true, number: 0, frame }));
                    }
                }
                Harm::Babble => {
                    let noise = self.number().to_vec();
                    site.out.push(Out::Send(peer, Wire::Cast(noise)));
                }
            }
        }
    }
}
