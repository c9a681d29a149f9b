//! Log-in requests that send evidence to an authority, and its responses.

use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use base::workers::slots::WorkSlot;
use model::UserEntry;
use protocol::canonical;
use protocol::identity::NodeKey;
use protocol::roster::Roster as _;
use serde::{Deserialize, Serialize};
use site::accounts::At;
use site::logins::{LoginTurn, MAX_MESSAGE};
use site::rpc::{Callers, Message, PeerProtocol, PeerProtocols, Route};

use super::contact::tenant_of;
use super::{DIRECTORY_LIMIT, Evidence, LoginFailure};
use crate::Authenticator;
use crate::password::MAX_LEN;

/// The most authorities that one log-in asks.
const AUTHORITIES: usize = 4;
/// The time limit for an authority to write a source's response.
const WRITING: Duration = Duration::from_secs(30);
/// The timeout and polling interval for the record of an account that an authority has confirmed.
const ARRIVAL: (Duration, Duration) = (Duration::from_secs(3), Duration::from_millis(10));

/// The reason given when a log-in was not sent to an authority. It implies nothing about the authority or the
/// directory.
pub(super) const CROWDED: &str = "too many log-ins wait for an authority";

/// An account's state at the authority after a log-in. The requesting site trusts only the signed record, and waits for
/// it.
#[derive(Serialize, Deserialize)]
struct Confirmed {
    name: String,
    stamp: u64,
    /// A hash of the account's data from its source.
    standing: [u8; 32],
}

fn standing(user: &UserEntry) -> [u8; 32] {
    *blake3::hash(&canonical::encode(&user.is.outside)).as_bytes()
}

impl Authenticator {
    /// Submits evidence to an authority, which may be this site. On success the local account is up to date, and the
    /// user may log in at this site. Requests to other authorities time out after `patience`.
    pub(super) async fn present(
        &self,
        evidence: &Evidence,
        tenant: Option<IpAddr>,
        patience: Duration,
    ) -> Result<UserEntry, LoginFailure> {
        let (reach, clock) = (self.reach()?, &self.parts.clock);
        let until = clock.monotonic() + patience;
        let here = if self.parts.model.may_govern() {
            Some(self.check_here(evidence, tenant, patience.min(DIRECTORY_LIMIT)).await)
        } else {
            None
        };
        let user = match here {
            Some(Ok(user)) => user,
            Some(Err(refusal @ LoginFailure::Refused(_))) => return Err(refusal),
            Some(Err(LoginFailure::Unavailable(_))) | None => {
                let failure = here.and_then(Result::err);
                let queued = clock.monotonic();
                let place = Arc::new(self.place_on_link(evidence, tenant, patience).await?);
                let turn = LoginTurn { place, tasks: self.parts.tasks.clone(), patience };
                // Otherwise a flood would make the authorities seem unresponsive.
                let until = until + clock.monotonic().saturating_sub(queued);
                let late = LoginFailure::Unavailable(format!("no authority answered within {} s", patience.as_secs()));
                let confirmed = tokio::select! {
                    biased;
                    () = clock.sleep(until.saturating_sub(clock.monotonic())) => Err(failure.clone().unwrap_or(late)),
                    answer = Box::pin(self.ask_authorities(evidence, failure.clone(), &turn)) => answer,
                };
                self.await_record(confirmed?).await?
            }
        };
        self.check_place(&user, reach.site.records().present().me())?;
        Ok(user)
    }

    /// Acquires a slot for a request to other sites, so that log-ins neither saturate the link nor starve those of
    /// other addresses.
    async fn place_on_link(
        &self,
        evidence: &Evidence,
        tenant: Option<IpAddr>,
        patience: Duration,
    ) -> Result<WorkSlot, LoginFailure> {
        let Evidence::Password { directory: model, login, .. } = evidence;
        let contacts = &self.reach()?.contacts;
        let places = if self.has_account(*model, login) { &contacts.known_on_link } else { &contacts.new_on_link };
        let place = self.parts.clock.within(patience, places.take(tenant_of(tenant))).await.and_then(Result::ok);
        place.ok_or_else(|| LoginFailure::Unavailable(CROWDED.into()))
    }

    /// Checks evidence at this site. The check limits its own wait for the source. Writing the outcome has more time,
    /// so that a slow disk does not turn a refusal into a timeout.
    async fn check_here(
        &self,
        evidence: &Evidence,
        tenant: Option<IpAddr>,
        limit: Duration,
    ) -> Result<UserEntry, LoginFailure> {
        let check = self.parts.clock.within(limit + WRITING, Box::pin(self.check_evidence(evidence, tenant, limit)));
        check.await.unwrap_or_else(|| Err(LoginFailure::Unavailable("the check did not end in time".into())))
    }

    /// Sends evidence to the authorities. `failure` is the reason this site could not check it itself.
    async fn ask_authorities(
        &self,
        evidence: &Evidence,
        mut failure: Option<LoginFailure>,
        turn: &LoginTurn,
    ) -> Result<Confirmed, LoginFailure> {
        let site = &self.reach()?.site;
        for authority in site.other_authorities().await.into_iter().take(AUTHORITIES) {
            match turn.run(&**site.clock(), site.call(&LOG_IN, authority, evidence)).await.ok() {
                Some(Err(away @ LoginFailure::Unavailable(_))) => failure = failure.or(Some(away)),
                Some(outcome) => return outcome,
                None => {}
            }
        }
        Err(failure.unwrap_or_else(|| LoginFailure::Unavailable("no authority can be reached".into())))
    }

    async fn await_record(&self, confirmed: Confirmed) -> Result<UserEntry, LoginFailure> {
        let clock = &self.parts.clock;
        let until = clock.monotonic() + ARRIVAL.0;
        loop {
            let user = self.parts.model.read(|snapshot| snapshot.user(&confirmed.name).cloned());
            let is_late = clock.monotonic() >= until;
            match user.filter(|user| user.stamp() == confirmed.stamp && user.is.outside.is_some()) {
                Some(user) if is_late || standing(&user) == confirmed.standing => {
                    return Ok(user);
                }
                None if is_late => {
                    return Err(LoginFailure::Unavailable("the account has not arrived at this site yet".into()));
                }
                Some(_) | None => clock.sleep(ARRIVAL.1).await,
            }
        }
    }

    /// Rejects a user who is locked out, or who may not log in at `site`.
    pub(super) fn check_place(&self, user: &UserEntry, site: NodeKey) -> Result<(), LoginFailure> {
        let roster = self.reach()?.site.records().present();
        let why = self.parts.model.read(|snapshot| {
            if snapshot.is_shut_out(&user.is) {
                return Some("is disabled");
            }
            let is_welcome = roster.administers(&site) || snapshot.may_log_in_at(&At(&roster, site), user);
            (!is_welcome).then_some("does not log in at this site: see `portolan user login-at`")
        });
        why.map_or(Ok(()), |why| Err(LoginFailure::Refused(format!("{} {why}", user.name))))
    }

    /// Starts a password attempt on an account, and returns its start time. An attempt that comes too early waits once,
    /// so that a guesser's last attempt does not turn the owner away.
    async fn turn_to_guess(&self, name: &str) -> Result<Duration, LoginFailure> {
        let begin = || {
            let now = self.parts.clock.monotonic();
            self.failures().begin(name, None, now).map(|()| now)
        };
        let wait = match begin() {
            Ok(begun) => return Ok(begun),
            Err(wait) => wait,
        };
        self.parts.clock.sleep(wait).await;
        begin().map_err(|_| LoginFailure::Unavailable("too many log-ins with this name failed".into()))
    }

    /// Checks evidence for another site. That site limits each address, so here only the account's total of guesses counts.
    async fn check_for_site(&self, peer: NodeKey, evidence: &Evidence) -> Result<Confirmed, LoginFailure> {
        if !self.parts.model.may_govern() {
            return Err(LoginFailure::Unavailable("the site that was asked is no authority".into()));
        }
        let [a, b, c, d, e, f, g, ..] = peer.0;
        let tenant = Some(IpAddr::V6(Ipv6Addr::from([0xfd, a, b, c, d, e, f, g, 0, 0, 0, 0, 0, 0, 0, 0])));
        let Evidence::Password { login, password, .. } = evidence;
        if login.len().max(password.len()) > MAX_LEN {
            return Err(LoginFailure::Refused("the name or the password is too long".into()));
        }
        let name = login.to_lowercase();
        let begun = self.turn_to_guess(&name).await?;
        let outcome = self.check_here(evidence, tenant, DIRECTORY_LIMIT).await;
        if !matches!(outcome, Err(LoginFailure::Refused(_))) {
            self.failures().take_back(&name, None, begun);
        }
        let user = outcome?;
        self.check_place(&user, peer)?;
        Ok(Confirmed { name: user.name.to_string(), stamp: user.stamp(), standing: standing(&user) })
    }
}

/// A [`LoginTurn`] sets a shorter timeout.
const LOG_IN: PeerProtocol<Evidence, Result<Confirmed, LoginFailure>> = PeerProtocol {
    head: "log-in/1",
    callers: Callers::Members,
    request: Message::canonical(MAX_MESSAGE),
    reply: Message::canonical(MAX_MESSAGE),
    route: Route::Separate,
    timeout: Duration::from_secs(300),
};

impl Authenticator {
    /// Adds the handler that checks log-ins for other sites.
    pub fn register(self: &Arc<Self>, protocols: &mut PeerProtocols) {
        protocols.add(&LOG_IN, self, async |this, peer, evidence| {
            let mut answer = this.check_for_site(peer, &evidence).await;
            if let (
                Evidence::Password { login, .. },
                Err(LoginFailure::Refused(why) | LoginFailure::Unavailable(why)),
            ) = (&evidence, &mut answer)
            {
                // The reason would reveal to a stolen site which names the directory has.
                tracing::info!(?peer, login = ?login, why, "a log-in for another site failed");
                *why = "an authority did not confirm the log-in: its log has the reason".into();
            }
            Ok(answer)
        });
    }
}
