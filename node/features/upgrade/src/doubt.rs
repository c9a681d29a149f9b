//! The rules for a version that reaches no other site. Pure.
//!
//! The cause is the version or the line, and only the predecessor can tell which. So such a version fails, and the
//! predecessor tries to reach a site. If it can't either, the failure is struck out, and the version runs *unproven*.
//! An unproven version gives way again at intervals, since no rollback can reach a site that it cuts off.

use std::time::Duration;

use protocol::{Digest, Timestamp};
use serde::{Deserialize, Serialize};

use crate::state::{Failure, Program, State};

/// A site that has been alone for longer works without a line, as one that lives on bundles does.
const USUAL_CONTACT: Duration = Duration::from_secs(30 * 24 * 3600);

/// The length of a round, in trials. It is five hours by default, so rounds begin at all times of the day in turn.
const TRIALS_IN_ROUND: u128 = 30;

/// A site that has long been alone takes part in only one of so many rounds.
const RARE_ROUNDS: u128 = 7;

/// The shortest time that a predecessor gets to reach a site.
const MIN_COMPARISON: Duration = Duration::from_secs(20);

/// The reason for not confirming a version.
pub(crate) const NO_SITE: &str = "has not reached another site";

/// A site's contact with its mesh.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Contact {
    /// It has a link, and has agreed with another site on their records.
    Linked,
    /// It has no link now, but had one lately.
    Recent,
    /// It has no other site, or has long been alone.
    Unusual,
}

impl Contact {
    /// The contact of a site that has had no link for some time.
    pub(crate) fn after(alone: Duration) -> Self {
        if alone < USUAL_CONTACT { Self::Recent } else { Self::Unusual }
    }
}

/// A version whose only fault is that it has reached no other site.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Doubt {
    pub(crate) image: Digest,
    /// Its program, if it had been confirmed.
    pub(crate) program: Option<Program>,
    /// Whether the predecessor has done no better.
    pub(crate) is_outside: bool,
}

/// Whether a round has begun between two readings of the clock. An unproven version gives way then, at all sites together:
/// a hub and its shop that both run one must meet on their predecessors.
pub(crate) fn has_round_begun([before, now]: [Timestamp; 2], trial: Duration, contact: Contact) -> bool {
    let rounds = if contact == Contact::Unusual { RARE_ROUNDS } else { 1 };
    let length = (trial.as_millis() * TRIALS_IN_ROUND * rounds).max(1);
    u128::from(before.0) / length != u128::from(now.0) / length
}

/// The time that a predecessor gets to reach a site.
pub(crate) fn comparison_time(trial: Duration) -> Duration {
    (trial / 2).max(MIN_COMPARISON)
}

impl State {
    /// Notes why the version on trial is not confirmed.
    pub(crate) fn note_obstacle(&mut self, image: Digest, obstacle: String, lacks_only_peer: bool) {
        let Some(trial) = self.trial_of(image) else { return };
        trial.obstacle = Some(obstacle);
        // A later obstacle ends no doubt: the node also fails its own check while the launcher stops it.
        if lacks_only_peer {
            self.doubt = Some(Doubt { image, program: None, is_outside: false });
        }
    }

    /// Whether the current version has yet to reach another site.
    pub(crate) fn is_unproven(&self) -> bool {
        self.trial.is_none() && self.current.as_ref().is_some_and(|it| Some(it.image) == self.unproven)
    }

    /// Makes the predecessor of an unproven version the current one.
    pub(crate) fn give_way(&mut self, now: Timestamp) {
        let is_unproven = self.is_unproven();
        let Some(program) = self.current.take_if(|_| is_unproven) else { return };
        let image = program.image;
        self.current = self.previous.take();
        self.fail(Failure { image, at: now, cause: format!("{} {NO_SITE}", program.version), last_lines: Vec::new() });
        self.doubt = Some(Doubt { image, program: Some(program), is_outside: false });
    }

    /// Whether the current version runs in place of one that has reached no site, and has yet to do better.
    pub(crate) fn is_comparing(&self) -> bool {
        self.trial.is_none() && self.doubt.as_ref().is_some_and(|doubt| !doubt.is_outside)
    }

    /// Ends the comparison. The failure counts only if the predecessor has reached a site.
    pub(crate) fn end_comparison(&mut self, has_reached: bool) {
        self.doubt.take_if(|_| has_reached);
        let Some(doubt) = &mut self.doubt else { return };
        doubt.is_outside = true;
        if let Some(last) = self.failures.iter().rposition(|it| it.image == doubt.image) {
            self.failures.remove(last);
        }
    }
}
