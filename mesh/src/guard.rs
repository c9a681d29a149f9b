//! The safeguards that protect a site's input against hostile peers. Tests disable one at a time to show its purpose.

/// One safeguard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Guard {
    /// A frame is no longer than the reader allows.
    Length,
    /// Frames of unknown format are rejected.
    Format,
    /// A stream that ends inside a frame is an error.
    Ending,
    /// An exchange stays within its reader's byte budget.
    Budget,
    /// Frames are rate-limited per link.
    FramePace,
    /// New streams are rate-limited per link.
    StreamPace,
    /// A peer's concurrent streams are limited.
    Streams,
    /// Data buffered for a peer that does not read is bounded, and the send times out.
    Stall,
    /// Only the hello is read before a peer is admitted.
    Quiet,
    /// The hello has a timeout.
    HelloTime,
    /// The hello's sender and recipient match the keys proven by TLS.
    Identity,
    /// The hello names the same mesh.
    Mesh,
    /// The version is the highest that both sides support.
    Version,
    /// The grant chain is valid, and the admission policy accepts it.
    Grant,
    /// A peer with an expired grant may only renew it.
    Lapse,
    /// Each address has a connection quota and a rate limit.
    Address,
    /// An address that may be spoofed is validated before it uses resources.
    Retry,
    /// Each peer has a link quota.
    Peer,
    /// A record is signed by its author.
    Signature,
    /// A record's value belongs to that record.
    Value,
    /// A record dated in the future is deferred.
    Time,
    /// A peer sends, requests and learns of only what it may hold, and this site accepts only what it may hold itself.
    Rights,
    /// A blob is served only to an authorized peer.
    Right,
    /// A requested range is bounded and starts on a group boundary.
    Range,
    /// A peer's concurrent blob exchanges are limited.
    Exchanges,
    /// Queries for stored blobs are rate-limited per link.
    Questions,
    /// Each piece is verified against its root before it is passed on.
    Piece,
    /// A blob with a different size or root than requested is rejected.
    Claim,
    /// Sending and receiving a piece has a timeout.
    PieceTime,
    /// An observed address of this site counts only if several peers report it.
    Several,
    /// Introductions that a peer requests or delivers are rate-limited.
    Introductions,
    /// A beacon is signed by the site that it announces.
    Beacon,
}

/// The enabled guards: all of them, except in tests.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Guards {
    left_out: &'static [Guard],
}

impl Guards {
    pub(crate) fn has(self, guard: Guard) -> bool {
        !self.left_out.contains(&guard)
    }

    #[cfg(test)]
    pub(crate) const fn without(left_out: &'static [Guard]) -> Self {
        Self { left_out }
    }
}
