//! The state machines on the world's network, which receive events and return effects.
//!
//! A machine owns only its state. It is given the time, and the world carries out its sends and timers, so a run
//! depends on the seed alone. The world does not crash machines yet: their state lasts as long as the world.

use std::fmt::Debug;
use std::time::Duration;

use crate::event_log::Event;
use crate::network::NodeId;

/// An action for the world to carry out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Send a message; it may never arrive.
    Send {
        /// The receiver.
        to: NodeId,
        /// The message.
        bytes: Vec<u8>,
    },
    /// Call [`Machine::on_timer`] after this time.
    Wake {
        /// The delay.
        after: Duration,
        /// Passed back unchanged.
        token: u64,
    },
    /// Write to the event log, which the invariants check.
    Log(Event),
}

/// A participant.
pub trait Machine: Debug {
    /// Handles a message.
    fn on_message(&mut self, now: Duration, from: NodeId, bytes: &[u8]) -> Vec<Effect>;

    /// Handles an expired timer. The world calls this once with token 0 at the start.
    fn on_timer(&mut self, now: Duration, token: u64) -> Vec<Effect>;
}
