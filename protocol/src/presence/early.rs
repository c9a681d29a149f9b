//! Statuses and reports that overtook the grant of their site.

use std::time::Duration;

use super::{Message, Presence, PresenceEffect};
use crate::early::EarlyMessage;
use crate::identity::NodeKey;
use crate::roster::Roster;

impl Presence {
    /// Takes the parts about sites outside the roster out of a message.
    pub(super) fn set_aside_early(&mut self, from: NodeKey, message: &mut Message, at: Duration, roster: &dyn Roster) {
        let is_early = |site: &NodeKey| !self.known.contains_key(site) && roster.place(site).is_none();
        let statuses = message.statuses.extract_if(.., |it| is_early(&it.said.site));
        let reports = message.summary.extract_if(.., |it| is_early(&it.site));
        let parts =
            statuses.map(|it| (it.said.site, vec![it], vec![])).chain(reports.map(|it| (it.site, vec![], vec![it])));
        for (site, statuses, summary) in parts {
            let bytes = Message { statuses, summary, wants: false }.encode();
            self.early.push(EarlyMessage { subject: site, from, at, bytes });
        }
    }

    /// Handles the early messages about sites that have joined the roster.
    pub fn roster_changed(&mut self, now: Duration, roster: &dyn Roster) -> Vec<PresenceEffect> {
        let mut effects = Vec::new();
        for early in self.early.take(now) {
            if roster.place(&early.subject).is_some() {
                effects.extend(self.receive(early.from, &early.bytes, now, roster));
            } else {
                self.early.push(early);
            }
        }
        effects
    }
}
