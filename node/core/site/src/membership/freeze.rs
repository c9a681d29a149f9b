//! The exchange `freeze/1`: an authority that is about to remove a site has it refuse pushes, which could never leave it.
//!
//! State: the end of the freeze. It is a lease, so a site takes pushes again if the authority fails half-way.

use std::io;
use std::time::Duration;

use protocol::identity::NodeKey;
use protocol::record::Position;

use super::Site;
use super::leaving::has_left;
use super::positions::POSITIONS;
use crate::rpc::{CallError, Callers, Message, PeerProtocol, Route};

/// The request is whether to freeze or to thaw. The reply has the site's last positions after that.
pub(super) const FREEZE: PeerProtocol<bool, Vec<Position>> = PeerProtocol {
    head: "freeze/1",
    callers: Callers::Authorities,
    request: Message::canonical(16),
    reply: Message::canonical(256 * 1024),
    route: Route::Separate,
    timeout: Duration::from_secs(15),
};

/// The duration of a freeze. It leaves a removed site the time to learn of its removal.
const LEASE: Duration = Duration::from_secs(120);

impl Site {
    /// Whether this site refuses pushes because an authority is removing it.
    #[must_use]
    pub fn is_frozen(&self) -> bool {
        let end = *self.frozen_until.lock();
        end.is_some_and(|end| self.clock.monotonic() < end) && !has_left(self.store.meta()).unwrap_or(false)
    }

    /// Begins or renews the freeze of a site. Returns the positions of its last records; `None` if it does not answer.
    /// A site of 0.6.0 goes on taking pushes, and only reports its positions.
    pub async fn freeze(&self, node: NodeKey) -> Option<Vec<Position>> {
        match self.call(&FREEZE, node, &true).await {
            Ok(positions) => Some(positions),
            Err(CallError::Dropped | CallError::Broken(_)) => self.call(&POSITIONS, node, &()).await.ok(),
            Err(CallError::NotAsked | CallError::Unreachable(_) | CallError::TimedOut | CallError::Malformed) => None,
        }
    }

    /// Ends the freeze of a site that stays. If the site does not answer, its lease runs out.
    pub async fn thaw(&self, node: NodeKey) {
        self.call(&FREEZE, node, &false).await.ok();
    }

    /// The positions are read last, so they cover each push that has found the site not frozen after its commit.
    pub(super) fn set_frozen(&self, is_frozen: bool) -> io::Result<Vec<Position>> {
        *self.frozen_until.lock() = is_frozen.then(|| self.clock.monotonic() + LEASE);
        self.places_of(self.store.meta().author()).map_err(io::Error::other)
    }
}
