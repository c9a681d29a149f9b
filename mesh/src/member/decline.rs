//! Statements of the records that a site declines, so that reconciliation does not keep resending them.
//!
//! Nothing is sent until a site declines something. The peer answers with its own statement.
//! Statements only save traffic: record ingestion enforces the limits.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use protocol::cut::CUT_TIME;
use protocol::identity::NodeKey;
use protocol::reconcile::{ExchangeInitiator, Item};
use protocol::record::{HybridTime, ScopeId, TOLERATED_AHEAD};
use protocol::record_rate::LIMIT_LABEL;
use protocol::site::{AuthorAccount, OmittedRecords, ReconcileId};
use protocol::{Timestamp, canonical};
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, watch};

use super::actor::Actor;
use super::conn::ConnId;
use super::cuts::holds_cuts_back;
use super::usage::{Limited, RecordLimitState, weight};
use super::{Event, wire};
use crate::link::{Exchange, Link};

/// The maximum number of accounts in a statement.
const MAX_ACCOUNTS: usize = 1024;

/// The maximum size of a statement in bytes.
const MAX_STATEMENT: usize = 36 * 1024;

/// The horizon is rounded up to this many milliseconds, and credit down to this weight, so statements seldom change.
const HORIZON_STEP: u64 = 60_000;
const CREDIT_STEP: u64 = 16 * 1024;

/// A statement of the records that a site declines. It replaces the previous one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Declined {
    horizon: Option<Horizon>,
    /// Accounts of which it accepts endorsed records only.
    full: BTreeSet<AuthorAccount>,
    /// The weight of the peer's own records that it accepts now.
    credit: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Horizon {
    /// The site accepts no later record.
    accepts: HybridTime,
    /// It neither accepts nor holds a later one. The two differ if its own clock is or was wrong.
    holds: HybridTime,
}

impl Declined {
    /// Whether it accepts more than `before` did, other than by the passing of time.
    fn is_wider_than(&self, before: &Self) -> bool {
        let until = |declined: &Self| declined.horizon.map_or(u64::MAX, |horizon| horizon.accepts.moment().0);
        !before.full.is_subset(&self.full)
            || (before.credit.is_some() && self.credit.is_none())
            || until(self).saturating_sub(until(before)) > 2 * HORIZON_STEP
    }
}

/// The statements of both ends of a connection.
#[derive(Debug, Default)]
pub(super) struct Declines {
    said: Option<watch::Sender<Declined>>,
    heard: Option<Declined>,
    /// The latest date of a record from the peer that was too far ahead.
    pub(super) ahead: Option<HybridTime>,
}

impl Declines {
    /// The records that a reconciliation over this connection leaves out.
    ///
    /// The initiator chooses the accounts: those that are full there. So a flood can't crowd out other records, and a
    /// peer that still has space gets the flood's share when it initiates.
    pub(super) fn omitted(&self, initiator: ExchangeInitiator, limited: &Limited) -> OmittedRecords {
        let Some(received) = &self.heard else { return OmittedRecords::default() };
        OmittedRecords {
            after: received.horizon.map(|horizon| horizon.holds),
            accounts: if initiator == ExchangeInitiator::Here { full_accounts(limited) } else { BTreeSet::new() },
        }
    }
}

fn full_accounts(limited: &Limited) -> BTreeSet<AuthorAccount> {
    limited.full.iter().take(MAX_ACCOUNTS).copied().collect()
}

impl Actor {
    /// Finds the authors at a limit, logs changes, and notifies the peers.
    pub(super) fn tick_limits(&mut self, now: Duration) {
        let mut limited = self.usage.limited(&*self.roster, now);
        if self.conns.values().filter_map(|conn| conn.declines.heard.as_ref()).any(|received| received.credit.is_some())
            && self.roster.allowance(&self.me).is_some()
        {
            let own = limited.states.entry(self.me).or_insert(RecordLimitState::Slowed);
            *own = RecordLimitState::Slowed.max(*own);
        }
        for (author, state) in &limited.states {
            if self.limited.states.get(author) != Some(state)
                && let Some(site) = self.roster.site_name(author)
            {
                tracing::warn!(
                    site,
                    ?state,
                    "a site is at or near its record limit: raise its label {LIMIT_LABEL}, or revoke it if it was stolen"
                );
            }
        }
        self.limited = limited;
        let due = self.carrier.clock.now().plus(TOLERATED_AHEAD).0;
        let accepts = HybridTime::at(Timestamp((due / HORIZON_STEP + 1).saturating_mul(HORIZON_STEP)));
        let horizon = Horizon { accepts, holds: accepts.max(self.index.newest()) };
        let full = full_accounts(&self.limited);
        let misses_cuts = full.iter().any(|account| holds_cuts_back(account, &*self.roster))
            || self.conns.values().any(|conn| conn.declines.ahead > Some(accepts));
        self.misses_cuts.store(misses_cuts, Ordering::Relaxed);
        for (peer, conn) in &mut self.conns {
            let declined = Declined {
                horizon: conn.declines.ahead.map(|_| horizon),
                full: full.clone(),
                credit: self.limited.credits.get(peer).map(|credit| credit - credit % CREDIT_STEP),
            };
            if let Some(said) = &conn.declines.said {
                if *said.borrow() != declined {
                    said.send_replace(declined);
                }
            } else if declined != Declined::default() || conn.declines.heard.is_some() {
                let (said, statements) = watch::channel(declined);
                conn.declines.said = Some(said);
                self.carrier.tasks.spawn("records declined here", write(conn.link.clone(), statements));
            }
        }
    }

    /// A line for this site's status. Only neighbours see an author's rate, and the operator may look elsewhere.
    pub(super) fn slowed_neighbour(&self) -> Option<String> {
        let site = self.limited.credits.keys().find_map(|author| self.roster.site_name(author))?;
        let mut line = format!("slows down {site}: raise its label {LIMIT_LABEL}, or revoke it");
        while line.len() > protocol::presence::MAX_ERROR {
            line.pop();
        }
        Some(line)
    }

    pub(super) fn receive_declined(&mut self, peer: NodeKey, declined: Declined, now: Duration) {
        let Some(conn) = self.conns.get_mut(&peer) else { return };
        if conn.declines.heard.as_ref().is_some_and(|before| declined.is_wider_than(before)) {
            self.site.reconcile_soon(peer, now);
        }
        conn.declines.heard = Some(declined);
    }

    /// Removes the items that the peer would decline, and the cuts that may rely on them.
    pub(super) fn drop_declined(&mut self, stream: ReconcileId, scope: ScopeId, items: &mut Vec<Item>) {
        let Some(received) = self.conns.get_mut(&stream.peer).and_then(|conn| conn.declines.heard.as_mut()) else {
            return;
        };
        items.retain(|(time, id)| {
            let Some((account, bytes)) = self.index.account_of(id) else { return false };
            if received.full.contains(&account) && !self.roster.is_endorsed(&account.author, &scope, id) {
                self.incomplete.extend(holds_cuts_back(&account, &*self.roster).then_some((stream, scope)));
                return false;
            }
            let mut is_accepted = received.horizon.is_none_or(|horizon| *time <= horizon.accepts);
            if let Some(credit) = &mut received.credit
                && is_accepted
                && account == (AuthorAccount { author: self.me, bears_on_trust: false })
            {
                is_accepted = *credit > 0;
                *credit = credit.saturating_sub(weight(bytes));
            }
            self.incomplete.extend((!is_accepted).then_some((stream, scope)));
            is_accepted && (*time != CUT_TIME || !self.incomplete.contains(&(stream, scope)))
        });
    }
}

/// Sends the current statement, and then each new one. A peer that drops the stream keeps its link.
async fn write(link: Link, mut statements: watch::Receiver<Declined>) {
    let Ok((mut send, _keep)) = link.open(wire::DECLINE).await else { return };
    loop {
        let frame = canonical::encode(&*statements.borrow_and_update());
        if send.send(frame.into()).await.is_err() || statements.changed().await.is_err() {
            return;
        }
    }
}

/// Forwards a peer's statements to the actor.
pub(super) async fn read(id: ConnId, peer: NodeKey, exchange: Exchange, events: mpsc::Sender<Event>) {
    let Exchange { mut recv, send: _keep, .. } = exchange;
    while let Ok(Some(frame)) = recv.next_within(MAX_STATEMENT).await {
        let event = match canonical::decode(&frame) {
            Ok(declined) => Event::Declined(id, peer, declined),
            Err(_) => Event::Wrong(id, peer, "an unreadable list of declined records"),
        };
        if events.send(event).await.is_err() {
            return;
        }
    }
}
