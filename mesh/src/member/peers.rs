//! The actor's control links: dialling peers, accepting them, choosing between two links, and closing.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use protocol::identity::NodeKey;
use protocol::liveness::ANSWER_TIMEOUT;
use protocol::overlay::Role;
use protocol::site::SiteInput;
use tokio::sync::mpsc;

use super::actor::Actor;
use super::conn::{Conn, ConnId};
use super::reach::Way;
use super::{Event, Which};
use crate::certificate::ExpectedPeer;
use crate::endpoint::PeerAddress;
use crate::hello::{AdmittedPeer, HelloError, PeerReception};
use crate::link::{CloseCode, Lane, Link, LinkEnd, LinkTransport};
use crate::ports::PeerTerms;

/// The window in which two links count as a simultaneous dial. A peer that dials later has lost the existing link.
const BOTH_DIAL: Duration = Duration::from_secs(10);

/// The reason given for a violation by a peer that seems to run twice.
const ARE_TWO: &str =
    "two machines seem to use its key and keep disconnecting each other: was a copy of its data directory started?";

/// The time a peer whose link broke is redialled before it counts as lost.
const SOUND: Duration = Duration::from_secs(10);

/// The maximum number of peers asked for a site's address.
const ASKED: usize = 3;

/// The way in which a peer is tried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Attempt {
    /// At all its addresses, and by an introduction.
    Dial,
    /// Only if it answers a probe.
    Probe,
}

impl Actor {
    pub(super) fn is_current(&self, id: ConnId, peer: &NodeKey) -> bool {
        self.conns.get(peer).is_some_and(|conn| conn.id == id)
    }

    /// Whether the stream of a reconciliation belongs to the current connection.
    pub(super) fn is_live(&self, which: &Which) -> bool {
        self.is_current(which.conn, &which.id.peer)
    }

    /// The addresses to dial: those that worked, then those that the site announces.
    pub(super) fn addresses(&mut self, peer: &NodeKey) -> Vec<PeerAddress> {
        if let Some(status) = self.site.presence.status(peer) {
            let said: Vec<PeerAddress> = status.fields.addresses.iter().filter_map(|text| text.parse().ok()).collect();
            let now = self.now();
            self.address_book.told(*peer, &said, now);
        }
        self.address_book.of(peer)
    }

    pub(super) fn dial(&mut self, peer: NodeKey, attempt: Attempt) {
        let way = self.way(&peer);
        self.serial += 1;
        let serial = self.serial;
        self.dialling.insert(peer, serial);
        if way.addresses.is_empty() {
            return self.look_for(peer, serial, attempt);
        }
        self.go_to(peer, serial, attempt, way);
    }

    /// The peers to ask for a site's addresses.
    pub(super) fn informants(&mut self, site: &NodeKey) -> Vec<Link> {
        let mut links = self.way(site).through;
        links.retain(|link| self.site.role(&link.peer()) != Some(Role::Leaf));
        // Hubs know the most.
        links.sort_by_key(|link| self.site.role(&link.peer()) != Some(Role::Hub));
        links.truncate(ASKED);
        links
    }

    /// Asks neighbours for the addresses of a site that has none.
    fn look_for(&mut self, peer: NodeKey, serial: u64, attempt: Attempt) {
        let links = self.informants(&peer);
        let (guide, events) = (self.carrier.guide(), self.carrier.events.clone());
        self.carrier.tasks.spawn("search for a peer", async move {
            let found = guide.search(links, peer).await;
            drop(events.send(Event::Found(peer, serial, attempt, found)).await);
        });
    }

    pub(super) fn found(
        &mut self,
        peer: NodeKey,
        serial: u64,
        attempt: Attempt,
        addresses: Vec<PeerAddress>,
        now: Duration,
    ) {
        if self.dialling.get(&peer) != Some(&serial) {
            return;
        }
        if addresses.is_empty() {
            self.dialling.remove(&peer);
            return self.drive(SiteInput::DialFailed(peer), now);
        }
        // Do not store the addresses until they work, so that a wrong report is not reused.
        let through = self.way(&peer).through;
        self.go_to(peer, serial, attempt, Way { addresses, through });
    }

    fn go_to(&mut self, peer: NodeKey, serial: u64, attempt: Attempt, way: Way) {
        // A hub's successor answers no probe for the old key. So after its start, even a metered site dials each once.
        let is_first_search = self.agreed.is_none()
            && self.conns.is_empty()
            && !self.probes.contains_key(&peer)
            && self.roster.place(&self.me).is_some_and(|place| place.is_metered);
        if attempt == Attempt::Probe && !is_first_search {
            return self.probe(peer, serial, way.addresses);
        }
        let (network, events) = (Arc::clone(&self.network), self.carrier.events.clone());
        let guide = self.carrier.guide();
        self.carrier.tasks.spawn("dial of a peer", async move {
            let outcome = guide.reach(&*network, peer, way, Lane::Control).await;
            drop(events.send(Event::Dialled(peer, serial, outcome)).await);
        });
    }

    pub(super) fn dialled(
        &mut self,
        peer: NodeKey,
        serial: u64,
        outcome: Result<AdmittedPeer, HelloError>,
        now: Duration,
    ) {
        let is_wanted = self.dialling.get(&peer) == Some(&serial);
        if is_wanted {
            self.dialling.remove(&peer);
        }
        match outcome {
            // An inbound link may have arrived meanwhile: both sides must keep the same one of the two.
            Ok(met) if is_wanted || self.conns.contains_key(&peer) => {
                self.note_address(&met.link, now);
                self.met(met, true, now);
            }
            Ok(met) => met.link.close(CloseCode::DONE),
            Err(why) => {
                tracing::debug!(?peer, %why, "a peer was not reached");
                self.absences.dial_failed(peer, why, self.address_book.of(&peer), now);
                self.receive_refusal(peer, &why);
                if is_wanted && !self.conns.contains_key(&peer) {
                    self.probes.entry(peer).or_default().false_answers += usize::from(why.is_handshake());
                    if why == HelloError::NotProven {
                        self.seek_successor(peer);
                    }
                    // A busy hub also ends the TLS handshake, so that delays no other address.
                    let is_cheap = why.is_handshake() || matches!(why, HelloError::NotReached | HelloError::Busy);
                    self.drive(if is_cheap { SiteInput::DialFailed(peer) } else { SiteInput::DialRejected(peer) }, now);
                }
            }
        }
    }

    fn note_address(&mut self, link: &Link, now: Duration) {
        let Some(remote) = link.remote() else { return };
        let address = match link.path() {
            LinkTransport::Quic | LinkTransport::Memory => PeerAddress::Quic(remote),
            LinkTransport::Tcp | LinkTransport::Relay => PeerAddress::Tcp(remote),
        };
        self.address_book.worked(link.peer(), address, now);
    }

    /// Dials the other key that answers at a hub's addresses. The machine may have been replaced, and an isolated site
    /// learns that only from the successor's hello.
    fn seek_successor(&mut self, hub: NodeKey) {
        let answers = self.probes.get(&hub).map_or(0, |count| count.false_answers);
        if !self.site.overlay().is_isolated() || !(answers.is_power_of_two() || answers.is_multiple_of(32)) {
            return;
        }
        let (addresses, network, events) =
            (self.addresses(&hub), Arc::clone(&self.network), self.carrier.events.clone());
        self.carrier.tasks.spawn("dial of a hub's successor", async move {
            if let Some(endpoint) = network.endpoint()
                && let Ok(met) = endpoint.dial_member(ExpectedPeer::Anyone, &addresses, Lane::Control).await
            {
                drop(events.send(Event::Successor(met)).await);
            }
        });
    }

    pub(super) fn found_successor(&mut self, met: AdmittedPeer, now: Duration) {
        self.note_address(&met.link, now);
        // Once this site learns of the hub's removal, it has no other way back after a restart.
        self.save_peers(now);
        self.redial(met.link.peer(), now);
        self.met(met, true, now);
    }

    pub(super) fn arrived(&mut self, met: AdmittedPeer, now: Duration) {
        if met.link.lane() == Lane::Blob {
            let terms = if met.grant.is_some() { PeerTerms::Full } else { PeerTerms::RenewOnly };
            return self.carrier.serve_only(met.link, terms);
        }
        if let (LinkTransport::Quic | LinkTransport::Memory, Some(remote)) = (met.link.path(), met.link.remote()) {
            // A dialler's source port is its listening port, unless a NAT changes it.
            self.address_book.told(met.link.peer(), &[PeerAddress::Quic(remote)], now);
        }
        self.met(met, false, now);
    }

    /// Registers a new control link, inbound or outbound.
    pub(super) fn met(&mut self, met: AdmittedPeer, dialled: bool, now: Duration) {
        let AdmittedPeer { link, grant, received, .. } = met;
        let peer = link.peer();
        let must_renew = received == Some(PeerReception::RenewOnly);
        if must_renew || dialled && grant.is_none() {
            self.drive(SiteInput::DialRejected(peer), now);
            return if must_renew { self.lapsed(link) } else { link.close(CloseCode::DONE) };
        }
        if grant.is_none() {
            return self.carrier.serve_only(link, PeerTerms::RenewOnly);
        }
        if let Some(known) = self.conns.get(&peer) {
            // Of two links, both sides keep the one dialled by the lower key; if the same side dialled both, the newer.
            let lower_is_me = self.me < peer;
            let rank = |dialled: bool| dialled == lower_is_me;
            let is_young = now.saturating_sub(known.since) < BOTH_DIAL;
            if is_young && known.link.end().is_none() && rank(known.link.is_dialled()) && !rank(dialled) {
                return link.close(CloseCode::DONE);
            }
            let is_alive = known.link.end().is_none();
            if let (Some(old), Some(new)) = (known.link.remote(), link.remote())
                && known.link.path() == link.path()
                && is_alive
                && !known.link.is_dialled()
                && !dialled
            {
                self.swaps.swapped(peer, old, new, now);
            }
            self.leave(&peer, CloseCode::DONE);
            self.drive(SiteInput::Dropped(peer), now);
        }
        self.dialling.remove(&peer);
        self.refused_by.remove(&peer);
        self.absences.connected(&peer);
        if self.roster.place(&peer).is_none() || self.roster.is_expired(&peer) {
            // The peer presented grants that are newer than the machine's roster.
            self.renew_roster(now);
        }
        self.serial += 1;
        self.probes.remove(&peer);
        if dialled {
            self.nat_timeout.dialled(now);
            self.nat_timeout.ceiling(now).inspect(|ceiling| link.limit_keep_alive(*ceiling));
        }
        self.look_into_mirror(&link);
        let conn = self.carrier.start(self.serial, link, now);
        self.conns.insert(peer, conn);
        self.drive(SiteInput::Connected { peer, dialled }, now);
    }

    /// Closes the connection to a peer, if there is one.
    fn leave(&mut self, peer: &NodeKey, code: CloseCode) {
        if let Some(conn) = self.conns.remove(peer) {
            conn.link.close(code);
        }
        self.mirror.forget(peer);
    }

    pub(super) fn closed(&mut self, id: ConnId, peer: NodeKey, now: Duration) {
        if !self.is_current(id, &peer) {
            return;
        }
        let end = self.conns.get(&peer).and_then(|conn| conn.link.end());
        if let Some(end) = end {
            let received = self.conns.get(&peer).filter(|_| end == LinkEnd::Lost).map(|conn| conn.link.last_received());
            self.absences.link_ended(peer, end, received.unwrap_or(now));
        }
        let role = self.site.role(&peer);
        if let Some(conn) = self.conns.get(&peer).filter(|_| role == Some(Role::Hub) && end == Some(LinkEnd::Lost)) {
            let silent_since = conn.link.last_received();
            // A hub that has restarted ends the link without this timeout.
            let interval = conn.link.keep_alive(silent_since.saturating_sub(conn.since));
            if now >= silent_since + interval + ANSWER_TIMEOUT * 2 / 3 {
                self.nat_timeout.link_lost(interval, now);
            }
        }
        self.leave(&peer, CloseCode::DONE);
        self.drive(SiteInput::Closed(peer), now);
        match end {
            Some(LinkEnd::Theirs(CloseCode::STOPS)) => self.site.presence.lost(&peer, now),
            Some(LinkEnd::Theirs(code)) => self.receive_refusal(peer, &HelloError::RefusedByPeer(code)),
            // A leaf can't be dialled, and the overlay probes a hub.
            Some(LinkEnd::Lost | LinkEnd::Ours(_)) if matches!(role, Some(Role::Leaf | Role::Hub)) => {
                tracing::info!(?peer, "a site is lost: its link broke");
                self.site.presence.lost(&peer, now);
            }
            Some(LinkEnd::Lost) => self.sound(peer),
            Some(LinkEnd::Ours(_)) | None => {}
        }
    }

    /// Redials a peer whose link broke, to find out whether it is lost.
    fn sound(&mut self, peer: NodeKey) {
        let (way, guide) = (self.way(&peer), self.carrier.guide());
        let (network, events) = (Arc::clone(&self.network), self.carrier.events.clone());
        self.carrier.tasks.spawn("dial of a peer whose link broke", async move {
            let dial = guide.reach(&*network, peer, way, Lane::Control);
            let outcome = guide.clock.within(SOUND, dial).await.unwrap_or(Err(HelloError::NotReached));
            drop(events.send(Event::Sounded(peer, outcome)).await);
        });
    }

    pub(super) fn sounded(&mut self, peer: NodeKey, outcome: Result<AdmittedPeer, HelloError>, now: Duration) {
        match outcome {
            Ok(met) => self.met(met, true, now),
            Err(_) if self.conns.contains_key(&peer) => {}
            Err(why) => {
                tracing::info!(?peer, %why, "a site is lost: its link broke, and it can't be reached");
                self.absences.dial_failed(peer, why, self.address_book.of(&peer), now);
                self.receive_refusal(peer, &why);
                self.site.presence.lost(&peer, now);
            }
        }
    }

    /// Handles a peer that drops or no longer admits this site. It gives no reason; usually this site was removed.
    fn receive_refusal(&mut self, peer: NodeKey, why: &HelloError) {
        let is_refused = matches!(why, HelloError::RefusedByPeer(CloseCode::DROPPED | CloseCode::NOT_ADMITTED));
        if is_refused && self.roster.place(&peer).is_some() && self.refused_by.insert(peer) {
            tracing::error!(
                ?peer,
                "another site refuses this site, which has left or was removed or revoked: check at an authority"
            );
        }
    }

    /// Disconnects a peer that the overlay no longer wants.
    pub(super) fn close(&mut self, peer: &NodeKey, code: CloseCode) {
        self.dialling.remove(peer);
        self.leave(peer, code);
    }

    /// Disconnects a peer for a protocol violation, and records it in the log and the snapshot.
    pub(super) fn blame(&mut self, peer: NodeKey, why: &'static str) {
        // Two machines under one key know nothing of each other's exchanges.
        let perhaps = self.swaps.are_two(&peer, self.now()).then_some(ARE_TWO);
        tracing::warn!(?peer, why, perhaps, "a peer violated the protocol and was disconnected");
        let why = perhaps.unwrap_or(why);
        let blamed = self.blamed.entry(peer).or_insert((0, why));
        *blamed = (blamed.0.saturating_add(1), why);
        if let Some(conn) = self.conns.get(&peer) {
            conn.link.close(CloseCode::MALFORMED);
        }
    }

    pub(super) fn welcome(&self, link: Link) {
        let services = Arc::clone(&self.carrier.services);
        self.carrier.tasks.spawn("newcomer", async move {
            if let Err(error) = services.welcome(link).await {
                tracing::debug!(%error, "a newcomer was not served");
            }
        });
    }

    fn lapsed(&self, link: Link) {
        let (services, events, peer) = (Arc::clone(&self.carrier.services), self.carrier.events.clone(), link.peer());
        self.carrier.tasks.spawn("renewal", async move {
            match services.lapsed(link).await {
                Ok(()) => drop(events.send(Event::RenewedBy(peer)).await),
                Err(error) => tracing::debug!(?peer, %error, "a peer did not renew this site's expired grant"),
            }
        });
    }

    /// Ends the back-off from a peer that is known to be reachable.
    pub(super) fn redial(&mut self, peer: NodeKey, now: Duration) {
        self.renew_roster(now);
        self.probes.remove(&peer);
        self.drive(SiteInput::Located { peer, is_nearby: false }, now);
    }

    /// Queues a frame for a stream. Returns whether there was space.
    pub(super) fn queue(&self, peer: &NodeKey, pick: impl Fn(&Conn) -> &mpsc::Sender<Bytes>, frame: Bytes) -> bool {
        self.conns.get(peer).is_some_and(|conn| pick(conn).try_send(frame).is_ok())
    }
}
