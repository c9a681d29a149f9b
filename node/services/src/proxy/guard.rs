//! What this node does against upstreams in other hands. No state here; a test leaves one out and shows what it is for.

/// One safeguard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Guard {
    /// Tokens are asked for at the registry's own host, or at one that was named for it.
    Realm,
    /// Addresses that are not public are connected to only where that was configured.
    Address,
    /// Credentials stay behind when a redirect leads to another host.
    Leak,
    /// So many redirects are followed, and none twice.
    Hops,
    /// From HTTPS nobody is led to HTTP.
    Downgrade,
    /// The path of a redirect has no dot segments.
    Traversal,
    /// What was asked for by digest has that digest.
    Digest,
    /// The digest that is said of a manifest is its own.
    Claim,
    /// A body has the length that was said.
    Length,
    /// A body comes at some speed.
    Drip,
    /// An answer begins in time.
    Answer,
    /// The next bytes of a body come in time.
    Stall,
    /// Headers are few and short.
    Headers,
    /// A header that counts is said once.
    Twice,
    /// A manifest is one, and of the type that is said.
    Kind,
    /// Small answers are small.
    Size,
    /// Nothing is unpacked, and what is packed is refused.
    Encoding,
    /// A part of a blob is the part that was asked for.
    Part,
    /// Who says 401 again and again is believed.
    Asking,
    /// A token that names no time is good for a minute.
    Expiry,
    /// A token fits into a header.
    Token,
    /// The pages of a list go on, and end.
    Pages,
    /// Nobody makes this node wait as long as they like.
    Wait,
}

/// Those an upstream is met with: all, but in a test.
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
