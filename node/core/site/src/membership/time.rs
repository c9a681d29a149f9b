//! The mesh's time, queried from connected sites for a machine whose clock is behind. The site's clock stores the
//! correction.
//!
//! A site responds with its own machine's clock, or with nothing while that is behind. So corrected times are never
//! passed on, and no site gets an echo of its own.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use base::backoff::Backoff;
use base::workers::report;
use protocol::Timestamp;
use protocol::identity::NodeKey;
use protocol::io::Clock as _;
use protocol::peer_time::{TimeClaim, agreed};
use protocol::record::HybridTime;
use protocol::roster::Roster as _;
use storage::meta::redate::redate;

use super::MeshError;
use super::Site;
use crate::rpc::{Callers, Message, PeerProtocol, Route};

pub(super) const TIME: PeerProtocol<(), Option<Timestamp>> = PeerProtocol {
    head: "time/1",
    callers: Callers::Members,
    request: Message::NONE,
    reply: Message::canonical(16),
    route: Route::Routine,
    timeout: Duration::from_secs(3),
};

/// From this length on, an unconfirmed jump keeps a site from signing grants and certificates.
const LARGE_JUMP: Duration = Duration::from_secs(30 * 86_400);
/// The same for scheduled deletions.
const SMALL_JUMP: Duration = Duration::from_secs(86_400);
/// Most sites asked, authorities first.
const ASKED: usize = 7;

/// A clock that is off by less is right.
pub(super) const SLACK: Duration = Duration::from_secs(5);

/// The interval between checks for a connected site.
const SOON: Duration = Duration::from_secs(2);

/// The polling interval while the clock is off.
const LATER: Duration = Duration::from_secs(60);

/// The same when it is right, and the longest wait while too few answer.
const SELDOM: Duration = Duration::from_secs(30 * 60);
const BACKOFF: Backoff = Backoff { first: SOON, max: SELDOM, factor: 2 };

/// The state of this machine's clock according to its peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OwnClock {
    /// There are no peers.
    Alone,
    /// Too few answer.
    Unknown,
    /// It is off, one way or the other.
    Off,
    /// It is right.
    Right,
}

/// The peers' reports that this clock is ahead. A peer may be behind without knowing it yet, so a report counts only at
/// the next check.
#[derive(Debug, Default)]
pub(super) struct Ahead {
    seconds: AtomicU64,
    suspected: AtomicBool,
}

impl Ahead {
    /// Records a reported lead in seconds, and returns the confirmed lead.
    fn record(&self, seconds: u64) -> u64 {
        let certain = if self.suspected.swap(seconds > 0, Ordering::Relaxed) { seconds } else { 0 };
        self.seconds.store(certain, Ordering::Relaxed);
        certain
    }
}

impl Site {
    /// Compares this machine's clock with others for as long as it is polled.
    pub async fn keep_time(&self) {
        let mut patience = SOON;
        loop {
            let wait = match self.compare_clocks().await {
                OwnClock::Alone => {
                    patience = SOON;
                    SOON
                }
                OwnClock::Unknown => {
                    let wait = patience;
                    patience = BACKOFF.after(patience);
                    wait
                }
                OwnClock::Off if self.is_metered_here() => {
                    patience = BACKOFF.after(patience).max(LATER);
                    patience
                }
                OwnClock::Off => LATER,
                OwnClock::Right => {
                    self.write_again().await;
                    SELDOM
                }
            };
            // A clock that is set is compared at once.
            let (began, system) = (self.clock.monotonic(), self.time.system());
            while let Some(left) = (began + wait).checked_sub(self.clock.monotonic()).filter(|left| !left.is_zero()) {
                self.clock.sleep(left.min(LATER / 4)).await;
                let expected = system.plus(self.clock.monotonic().saturating_sub(began));
                if self.time.system().0.abs_diff(expected.0) / 1000 > LATER.as_secs() {
                    break;
                }
            }
        }
    }

    /// Fails after a large jump of the clock that nobody has confirmed.
    pub fn check_clock(&self) -> Result<(), MeshError> {
        let jump = self.time.jump();
        if jump < LARGE_JUMP { Ok(()) } else { Err(MeshError::ClockJump(jump.as_secs() / 86_400)) }
    }

    /// The same, but asks the connected sites first.
    pub(super) async fn is_clock_confirmed(&self) -> bool {
        if self.check_clock().is_err() && self.compare_clocks().await == OwnClock::Right {
            self.time.is_right();
        }
        self.check_clock().is_ok()
    }

    /// Whether the clock is certain enough to delete content by its age.
    #[must_use]
    pub fn knows_ages(&self) -> bool {
        self.time.jump() < SMALL_JUMP
    }

    /// Takes the machine's clock as right, on an operator's word, and replaces what was dated by a wrong one.
    pub async fn confirm_clock(&self) -> Result<Timestamp, MeshError> {
        if !self.time.is_set() {
            return Err(MeshError::Invalid("the clock of this machine is not set: set it first".into()));
        }
        self.write_again().await;
        self.see_to_grant().await?;
        self.see_to_certified(&mut None).await;
        Ok(self.clock.now())
    }

    /// Queries the connected sites, and corrects this site's clock if it is behind.
    pub async fn compare_clocks(&self) -> OwnClock {
        let said = self.ask_the_time().await;
        let Some(told) = said.as_deref().and_then(agreed) else {
            self.ahead.record(0);
            return match said {
                None => OwnClock::Alone,
                Some(said) if confirm(&said, self.time.system(), self.time.behind()) => OwnClock::Right,
                Some(_) => OwnClock::Unknown,
            };
        };
        let system = self.time.system();
        if told.since(system) > SLACK && self.is_seconded(said.as_deref().unwrap_or_default()) {
            self.ahead.record(0);
            return OwnClock::Unknown;
        }
        let (behind, ahead) = (told.since(system), system.since(told));
        let was_behind = self.time.behind() > SLACK;
        let certain = self.ahead.record(if ahead > SLACK { ahead.as_secs() } else { 0 });
        // Peers can advance the clock only to the end of this site's grant; the next grant has to prove any later time.
        let end = self.records.trust().grant(&self.store.meta().membership().grant).map(|grant| grant.not_after);
        let right = (behind > SLACK).then(|| end.map_or(told, |end| told.min(end)));
        self.time.is_told(right);
        if right.is_some() && !was_behind {
            tracing::warn!(
                seconds = behind.as_secs(),
                "the clock of this machine is behind: using the time of other sites"
            );
        }
        if certain > 0 {
            tracing::warn!(seconds = certain, "the clock of this machine is ahead of other sites: correct it");
        }
        if behind > SLACK || ahead > SLACK { OwnClock::Off } else { OwnClock::Right }
    }

    /// Whether this site is an authority whose clock a peer shares. Its time then counts as much as that of another
    /// authority, and of the two the earlier one holds.
    fn is_seconded(&self, said: &[TimeClaim]) -> bool {
        self.administers() && self.own_time().is_some_and(|own| said.iter().any(|claim| matches(claim, own)))
    }

    /// Whether a site's time would move this clock past the end of that site's own grant. This site would then refuse
    /// it, and never hear that its clock was corrected.
    fn outlasts_its_grant(&self, site: &NodeKey, moment: Timestamp) -> bool {
        let trust = self.records.trust();
        let end = trust.current(site).and_then(|id| trust.grant(&id)).map(|grant| grant.not_after);
        moment.since(self.time.system()) > SLACK && end.is_some_and(|end| moment > end)
    }

    /// Rewrites the records written while this clock was ahead, which other sites reject, now that it is right.
    async fn write_again(&self) {
        if self.check_clock().is_err() {
            self.look.notify_one();
        }
        self.time.is_right();
        let (trust, own, now) = (self.records.trust(), self.store.meta().membership().grant, self.time.now());
        if trust.passed(&own).is_some_and(|written| HybridTime::at(written).due() > now) {
            let _renewing = self.renewing.lock().await;
            report(
                "a grant from a clock that was ahead can't be replaced",
                self.renew_by_root(&trust, &own, now).await,
            );
        }
        if let Err(error) = self.forget_later_arrivals().await {
            tracing::warn!(%error, "arrival times saved while the clock was ahead can't be removed");
        }
        match redate(self.store.meta(), self.time.now(), self.store.due()).await {
            Ok(0) => {}
            Ok(records) => tracing::warn!(records, "records written while the clock was ahead were rewritten"),
            Err(error) => {
                tracing::warn!(%error, "records written while the clock was ahead can't be rewritten yet")
            }
        }
    }

    /// The seconds by which this machine's clock is behind according to peers; negative if it is ahead.
    pub(super) fn seconds_behind(&self) -> i64 {
        let behind = Some(self.time.behind()).filter(|behind| *behind > SLACK).map_or(0, |behind| behind.as_secs());
        let ahead = self.ahead.seconds.load(Ordering::Relaxed);
        i64::try_from(behind).unwrap_or(i64::MAX) - i64::try_from(ahead).unwrap_or(i64::MAX)
    }

    /// Collects the times of the connected sites; `None` if there are none.
    async fn ask_the_time(&self) -> Option<Vec<TimeClaim>> {
        let member = self.member.get()?;
        let roster = self.records.present();
        let is_authority = |key: &NodeKey| roster.place(key).is_some_and(|place| place.is_authority);
        let picture = member.online().await;
        let linked = picture.iter().flat_map(|picture| &picture.sites).filter(|site| site.link.is_some());
        let mut sites: Vec<(bool, NodeKey)> = linked.map(|site| (is_authority(&site.key), site.key)).collect();
        if sites.is_empty() {
            return None;
        }
        sites.sort_unstable_by_key(|(authority, key)| (!authority, *key));
        let mut received = Vec::new();
        for (authority, site) in sites.into_iter().take(ASKED) {
            let Some(link) = member.connected(site).await else { continue };
            let said = self.call(&TIME, &link, &()).await.ok().flatten();
            let said = said.filter(|moment| !self.outlasts_its_grant(&site, *moment));
            received.extend(said.map(|moment| (moment, self.clock.monotonic(), authority)));
        }
        let now = self.clock.monotonic();
        let as_of_now = |(moment, at, authority): (Timestamp, Duration, bool)| TimeClaim {
            moment: moment.plus(now.saturating_sub(at)),
            authority,
        };
        Some(received.into_iter().map(as_of_now).collect())
    }

    /// This machine's time, unless its clock is behind.
    pub(super) fn own_time(&self) -> Option<Timestamp> {
        Some(self.time.system()).filter(|_| self.time.behind().is_zero())
    }
}

/// Whether answers that are too few to move a clock confirm it: all match, and nothing else says that it is `behind`.
fn confirm(said: &[TimeClaim], system: Timestamp, behind: Duration) -> bool {
    !said.is_empty() && said.iter().all(|claim| matches(claim, system)) && behind <= SLACK
}

fn matches(claim: &TimeClaim, system: Timestamp) -> bool {
    claim.moment.since(system).max(system.since(claim.moment)) <= SLACK
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_few_sites_confirm_a_clock_only_together_and_never_against_its_grant() {
        for (moments, behind, confirms) in [
            (&[96_000, 104_000][..], 0, true),
            (&[], 0, false),
            (&[100_000, 106_000], 0, false),
            (&[94_000], 0, false),
            (&[100_000], 60, false),
        ] {
            let said: Vec<_> =
                moments.iter().map(|at| TimeClaim { moment: Timestamp(*at), authority: false }).collect();
            assert_eq!(confirm(&said, Timestamp(100_000), Duration::from_secs(behind)), confirms, "{moments:?}");
        }
    }
}
