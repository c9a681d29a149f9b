//! Gossip that overtook the record which permits it, such as a grant. It waits here, since its next copy may take hours.

use std::collections::VecDeque;
use std::time::Duration;

use crate::identity::NodeKey;

/// The longest wait for the roster to change.
pub(crate) const MAX_WAIT: Duration = Duration::from_secs(60);

/// The most messages that wait.
const MAX_MESSAGES: usize = 512;

/// The limit on their total size.
const MAX_BYTES: usize = 1 << 20;

/// An encoded message about one subject.
#[derive(Debug)]
pub(crate) struct EarlyMessage<S> {
    pub(crate) subject: S,
    pub(crate) from: NodeKey,
    pub(crate) at: Duration,
    pub(crate) bytes: Vec<u8>,
}

/// The waiting messages, in order of arrival.
#[derive(Debug)]
pub(crate) struct EarlyQueue<S> {
    messages: VecDeque<EarlyMessage<S>>,
    bytes: usize,
}

impl<S> Default for EarlyQueue<S> {
    fn default() -> Self {
        Self { messages: VecDeque::new(), bytes: 0 }
    }
}

impl<S> EarlyQueue<S> {
    /// Adds a message. A full queue drops its oldest, so that no message outlasts the one that corrects it.
    pub(crate) fn push(&mut self, message: EarlyMessage<S>) {
        self.bytes += message.bytes.len();
        self.messages.push_back(message);
        while (self.messages.len() > MAX_MESSAGES || self.bytes > MAX_BYTES)
            && let Some(oldest) = self.messages.pop_front()
        {
            self.bytes -= oldest.bytes.len();
        }
    }

    /// Drops the messages of a neighbour.
    pub(crate) fn forget(&mut self, peer: &NodeKey) {
        self.messages.retain(|it| it.from != *peer);
        self.bytes = self.messages.iter().map(|it| it.bytes.len()).sum();
    }

    /// Empties the queue, and returns the messages that have not expired.
    pub(crate) fn take(&mut self, now: Duration) -> impl Iterator<Item = EarlyMessage<S>> + use<S> {
        std::mem::take(self).messages.into_iter().filter(move |it| now < it.at + MAX_WAIT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_queue_drops_its_oldest_messages() {
        for (size, room) in [(1, MAX_MESSAGES), (MAX_BYTES / 16, 16)] {
            let (mut queue, from, at) = (EarlyQueue::default(), NodeKey([1; 32]), Duration::ZERO);
            (0..2 * room).for_each(|subject| queue.push(EarlyMessage { subject, from, at, bytes: vec![0; size] }));
            assert!(queue.take(at).map(|it| it.subject).eq(room..2 * room));
        }
    }
}
