//! Replication of password verifiers, so that users can log in at each of their sites, even offline. A verifier goes
//! only to the sites that need it. The model owns the rows.
//!
//! Whenever accounts, memberships or rights change, a site determines which verifiers it lacks, and requests just those
//! until it has them. A site that was offline catches up the same way, and a mesh in which nothing is missing sends
//! nothing.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use base::backoff::Backoff;
use base::workers::report;
use mesh::ports::RecordStore as _;
use model::{Account, Model, ModelError, ModelSnapshot, SiteSelector, VerifierHolder};
use protocol::identity::NodeKey;
use protocol::io::Clock;
use protocol::record::ScopeId;
use protocol::roster::Roster as _;

use crate::membership::Site;
use crate::roster::SiteRoster;
use crate::rpc::{Callers, Message, PeerProtocol, Route};

/// A request has room for names of 255 bytes, with their times and hashes.
pub const VERIFIERS: PeerProtocol<Vec<Account>, Vec<Option<Vec<u8>>>> = PeerProtocol {
    head: "verifiers/1",
    callers: Callers::Members,
    request: Message::<Vec<_>>::canonical(ASKED * 320).checked(|accounts| accounts.len() <= ASKED),
    reply: Message::canonical(ASKED * 128),
    route: Route::Routine,
    timeout: Duration::from_secs(10),
};

/// The most accounts in one request.
const ASKED: usize = 256;

/// The most sites asked in one round.
const SITES: usize = 8;

/// Once the backoff is at its longest, metered sites are asked only in one of this many rounds.
const METERED_EVERY: usize = 61;

/// The debounce delay: changes come in bursts, and reach the model a moment after the store.
const SETTLE: Duration = Duration::from_millis(100);

/// The first and the longest backoff before requesting verifiers that no site had.
const AGAIN: Backoff = Backoff::millis(500, 60_000);

/// The longest backoff at a metered site.
const AGAIN_METERED: Duration = Duration::from_secs(3600);

/// The interval between checks without a change notification.
const LOOK: Duration = Duration::from_secs(30);

/// A site's entry in the roster.
#[derive(Debug)]
pub struct At<'r>(pub &'r SiteRoster, pub NodeKey);

impl VerifierHolder for At<'_> {
    fn is_in(&self) -> bool {
        self.0.place(&self.1).is_some()
    }

    fn administers(&self) -> bool {
        self.0.administers(&self.1)
    }

    fn holds(&self, scope: &ScopeId) -> bool {
        self.0.may_hold(&self.1, scope)
    }

    fn is_one_of(&self, sites: &SiteSelector) -> bool {
        self.0.is_one_of(&self.1, sites)
    }
}

impl Site {
    /// Whether all users may log in here: at a site that administers the mesh, and at one outside any mesh.
    #[must_use]
    pub fn takes_all_log_ins(&self) -> bool {
        let roster = self.records().present();
        let here = At(&roster, roster.me());
        !here.is_in() || here.administers()
    }

    /// Whether a user's access keys work here. As for passwords, but without the search for a role, which each request
    /// would pay for: without one, a key reaches no private project here.
    #[must_use]
    pub fn takes_keys_of(&self, snapshot: &ModelSnapshot, user: &model::UserEntry) -> bool {
        let is_named = |sites| {
            let roster = self.records().present();
            roster.is_one_of(&roster.me(), sites)
        };
        snapshot.login_at(user).map_or(!user.is.administrator, is_named) || self.takes_all_log_ins()
    }

    /// Whether a user may log in here.
    #[must_use]
    pub fn takes_log_in(&self, snapshot: &ModelSnapshot, user: u32) -> bool {
        let roster = self.records().present();
        snapshot.user_by_id(user).is_some_and(|user| snapshot.may_log_in_at(&At(&roster, roster.me()), user))
    }
}

/// The service that fetches and serves password verifiers.
#[derive(Debug)]
pub struct VerifierExchange {
    site: Arc<Site>,
    model: Arc<Model>,
    clock: Arc<dyn Clock>,
}

impl VerifierExchange {
    /// Creates the service for a site.
    #[must_use]
    pub const fn new(site: Arc<Site>, model: Arc<Model>, clock: Arc<dyn Clock>) -> Self {
        Self { site, model, clock }
    }

    /// Fetches missing verifiers, for as long as it is polled.
    pub async fn follow(&self) {
        let mut changes = self.site.records().changes();
        let (mut looked, mut lacking, mut again, mut round) = (None, 0, AGAIN.first, 0);
        loop {
            let roster = self.site.records().present();
            let last = self.model.read(ModelSnapshot::last);
            let is_same = |(was, then): &(Arc<SiteRoster>, u64)| Arc::ptr_eq(was, &roster) && *then == last;
            let is_old = looked.as_ref().is_some_and(is_same);
            if is_old && lacking > 0 && self.site.waits_for_link().await {
                again = Backoff { max: LOOK, ..AGAIN }.after(again);
            } else if !is_old || lacking > 0 {
                let longest = if self.site.is_metered_here() { AGAIN_METERED } else { AGAIN.max };
                again = if is_old { Backoff { max: longest, ..AGAIN }.after(again) } else { AGAIN.first };
                let left = self.catch_up(&roster, round, again < AGAIN.max || round % METERED_EVERY == 0).await;
                lacking = report("password verifiers could not be stored", left).unwrap_or(1);
                (looked, round) = (Some((roster, last)), round + 1);
            }
            if let Some(Err(_)) = self.clock.within(if lacking > 0 { again } else { LOOK }, changes.changed()).await {
                return;
            }
            self.clock.sleep(SETTLE).await;
        }
    }

    /// Requests missing verifiers from other sites, and returns how many are still missing.
    async fn catch_up(&self, roster: &SiteRoster, round: usize, asks_metered: bool) -> Result<usize, ModelError> {
        let mut lacking = self.model.lacking(&At(roster, roster.me())).await?;
        if lacking.is_empty() || self.site.member().is_none() {
            return Ok(0);
        }
        let mut peers =
            self.site.neighbours(|site| asks_metered || roster.administers(site) || !self.site.is_metered(site)).await;
        let first = (round * SITES) % peers.len().max(1);
        peers.rotate_left(first);
        for peer in peers.into_iter().take(SITES) {
            // A request reveals who has a role in which project, so it goes only to sites that know that already.
            let known = self.model.known_at(&At(roster, peer), &lacking);
            let known: Vec<Account> = known.into_iter().collect();
            for asked in known.chunks(ASKED) {
                let received: Vec<_> = match self.site.call(&VERIFIERS, peer, &asked.to_vec()).await {
                    Ok(reply) => {
                        asked.iter().zip(reply).filter_map(|(account, it)| Some((account.clone(), it?))).collect()
                    }
                    Err(error) => {
                        tracing::debug!(?peer, %error, "a site did not say how passwords are checked");
                        break;
                    }
                };
                // Until a conflict is merged, a user's record may name the old password, whose verifier would replace
                // the only copy of the new one.
                self.site.merge_concurrent_changes().await?;
                let taken = self.model.take_verifiers(&received).await?;
                if taken < received.len() {
                    tracing::warn!(
                        ?peer,
                        refused = received.len() - taken,
                        "a site sent password verifiers that match no record"
                    );
                }
            }
            lacking = self.model.lacking(&At(roster, roster.me())).await?;
            if lacking.is_empty() {
                break;
            }
        }
        Ok(lacking.len())
    }

    /// Returns the verifiers of those users who may log in at a peer.
    pub fn serve(self: Arc<Self>, peer: NodeKey, asked: Vec<Account>) -> io::Result<Vec<Option<Vec<u8>>>> {
        let allowed = self.model.known_at(&At(&self.site.records().present(), peer), &asked);
        let verifiers = self.model.verifiers(&asked).map_err(io::Error::other)?;
        let given = asked.iter().zip(verifiers);
        Ok(given.map(|(account, verifier)| verifier.filter(|_| allowed.contains(account))).collect())
    }
}
