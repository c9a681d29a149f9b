//! The node's part in the rules of [`crate::doubt`]: it watches whether the running version reaches another site.

use std::time::Duration;

use base::workers::report;

use crate::doubt::{Contact, NO_SITE, comparison_time, has_round_begun};
use crate::state::State;
use crate::{Obstacle, POLL, Upgrade};

impl Upgrade {
    pub(crate) async fn contact(&self) -> Contact {
        let mesh = self.site.site_states().await;
        if mesh.agreed.is_some() && mesh.sites.iter().any(|site| !site.here && site.path.is_some()) {
            Contact::Linked
        } else if !mesh.has_other_sites() {
            Contact::Unusual
        } else if self.site.check_clock().is_err() {
            // The time since the last link goes by the calendar, so a jump of the clock would pass for a long absence.
            Contact::Recent
        } else {
            Contact::after(Duration::from_secs(mesh.alone.unwrap_or(0)))
        }
    }

    /// Whether this process has agreed with another site on their records.
    pub(crate) async fn has_reached_site(&self) -> bool {
        self.site.watched_states().await.agreed.is_some()
    }

    /// Finds out whether this version does better than the one that has just reached no site.
    pub(crate) async fn compare(&self) {
        if !self.state.lock().is_comparing() {
            return;
        }
        let reason = format!("the newer version {NO_SITE}, so this one tries");
        self.report(self.wanted().map(|it| it.image), Err(Obstacle::waiting(reason)));
        let end = self.clock.monotonic() + comparison_time(self.config.upgrade.trial.0);
        let mut has_reached = false;
        while !has_reached && self.clock.monotonic() < end {
            self.clock.sleep(POLL).await;
            has_reached = self.has_reached_site().await;
        }
        if !has_reached {
            tracing::warn!("neither version reaches another site, so the cause lies outside the program");
        }
        report("the comparison can't be stored", self.change(move |state| state.end_comparison(has_reached)).await);
    }

    /// Has an unproven version give way to its predecessor in each round, until it has reached a site. Never returns.
    pub(crate) async fn watch_unproven(&self) {
        let trial = self.config.upgrade.trial.0;
        // It first gets as long as its predecessor will.
        let earliest = self.clock.monotonic() + comparison_time(trial);
        let mut last_look = self.clock.now();
        while self.state.lock().is_unproven() {
            self.clock.sleep((trial / 30).max(POLL)).await;
            let now = self.clock.now();
            let looks = [std::mem::replace(&mut last_look, now), now];
            if self.has_reached_site().await {
                report("the first contact can't be stored", self.change(State::prove).await);
            } else if self.clock.monotonic() >= earliest && has_round_begun(looks, trial, self.contact().await) {
                let predecessor = self.state.lock().previous.clone();
                match self.check(predecessor.as_ref()).await {
                    Ok(()) => {
                        tracing::warn!("this version {NO_SITE}; restarting to see whether its predecessor does");
                        report(
                            "the restart can't be stored",
                            self.restart_after(move |state| state.give_way(now)).await,
                        );
                    }
                    Err(obstacle) => tracing::warn!(cause = obstacle.reason, "the predecessor can't be tried"),
                }
            }
        }
        std::future::pending().await
    }
}
