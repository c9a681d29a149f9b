//! The safeguards against malicious upstreams. Tests disable one at a time to show what it prevents.

/// One safeguard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Guard {
    /// Tokens are requested only from the registry's own host, or from one configured for it.
    Realm,
    /// Connections to non-public addresses are made only where configured.
    Address,
    /// Credentials are not sent when a redirect leads to another host.
    Leak,
    /// Redirects are limited in number, and none is followed twice.
    Hops,
    /// Redirects from HTTPS to HTTP are rejected.
    Downgrade,
    /// The path of a redirect has no dot segments.
    Traversal,
    /// Content requested by digest has that digest.
    Digest,
    /// A manifest matches its declared digest.
    Claim,
    /// A body has its declared length.
    Length,
    /// A body arrives at a minimum speed.
    Drip,
    /// A response begins in time.
    Answer,
    /// The next bytes of a body come in time.
    Stall,
    /// Headers are few and short.
    Headers,
    /// A significant header has only one value.
    Twice,
    /// A manifest is valid and has its declared type.
    Kind,
    /// Small responses have a size limit.
    Size,
    /// Nothing is decompressed, and encoded responses are rejected.
    Encoding,
    /// A range of a blob is the requested one.
    Part,
    /// Repeated 401 responses count as a denial.
    Asking,
    /// A token without an expiry is valid for a minute.
    Expiry,
    /// A token fits into a header.
    Token,
    /// Pagination advances and ends.
    Pages,
    /// The waits that an upstream requests are capped.
    Wait,
}

/// The enabled safeguards: all of them, except in tests.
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
