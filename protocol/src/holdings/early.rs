//! Sets and filters that overtook a grant, or the record that names their project.

use std::time::Duration;

use super::{Holdings, HoldingsEffect, Message, Whose};
use crate::early::EarlyMessage;
use crate::identity::NodeKey;
use crate::roster::Roster;

/// The subject of an early message.
#[derive(Debug)]
pub(super) enum Subject {
    Set(Whose),
    Filter(Whose),
}

impl Holdings {
    /// Queues a copy of the announcements in a message that the roster does not permit.
    pub(super) fn set_aside_early(&mut self, from: NodeKey, message: &Message, at: Duration, roster: &dyn Roster) {
        let mut set_aside = |subject, part: &Message| {
            if self.is_early(&subject, from, roster) {
                self.early.push(EarlyMessage { subject, from, at, bytes: part.encode() });
            }
        };
        match message {
            Message::Delta { head, .. } => set_aside(Subject::Set(head.said.whose), message),
            Message::Have(sets) => sets.iter().for_each(|it| set_aside(Subject::Set(it.0), &Message::Have(vec![*it]))),
            Message::Filter { claim, .. } => set_aside(Subject::Filter(claim.said.whose), message),
            Message::Want { .. } | Message::Page { .. } | Message::Ask { .. } | Message::Answer { .. } => {}
        }
    }

    fn is_early(&self, subject: &Subject, from: NodeKey, roster: &dyn Roster) -> bool {
        match subject {
            Subject::Set(whose) => whose.site != self.me && !self.receives_set(whose, from, roster),
            Subject::Filter(whose) => !self.all_may(whose, from, roster),
        }
    }

    /// Handles the early messages that the roster now permits.
    pub fn roster_changed(&mut self, now: Duration, roster: &dyn Roster) -> Vec<HoldingsEffect> {
        let mut effects = Vec::new();
        for early in self.early.take(now) {
            if self.is_early(&early.subject, early.from, roster) {
                self.early.push(early);
            } else {
                effects.extend(self.receive(early.from, &early.bytes, now, roster));
            }
        }
        effects
    }
}
