//! Decides whether a tag is revalidated with the upstream, and whether the client waits for that. Pure.

use std::time::Duration;

use model::Freshness;

/// The cached state of a tag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Known {
    /// Whether its last known manifest can be served.
    pub(super) is_here: bool,
    /// The time since the upstream confirmed it.
    pub(super) age: Duration,
    /// Whether the tag is immutable.
    pub(super) is_immutable: bool,
}

/// The action to take on a pull.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Plan {
    /// Serve the cached copy.
    Serve,
    /// Serve the cached copy, and revalidate it for the next pull.
    ServeAndAsk,
    /// Ask the upstream, and serve the cached copy if it does not respond soon.
    Ask,
    /// The tag is not cached, and must not be fetched.
    Nothing,
}

pub(super) fn plan(freshness: Freshness, known: Known) -> Plan {
    let Known { is_here, age, is_immutable } = known;
    match freshness {
        Freshness::Pinned if !is_here => Plan::Nothing,
        _ if !is_here => Plan::Ask,
        _ if is_immutable => Plan::Serve,
        Freshness::UpstreamFirst => Plan::Ask,
        // A tag that is pulled less often than it moves would always be one version behind.
        Freshness::Ttl(ttl) if age > ttl.saturating_mul(2) => Plan::Ask,
        Freshness::Ttl(ttl) if age > ttl => Plan::ServeAndAsk,
        Freshness::Ttl(_) | Freshness::LocalFirst | Freshness::Pinned => Plan::Serve,
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn each_way_asks_when_it_says() {
        let minute = Duration::from_secs(60);
        let ttl = Freshness::Ttl(minute * 10);
        let known = |is_here, minutes, is_immutable| Known { is_here, age: minute * minutes, is_immutable };
        for (freshness, known, expected) in [
            (Freshness::UpstreamFirst, known(true, 0, false), Plan::Ask),
            (Freshness::UpstreamFirst, known(true, 9, true), Plan::Serve),
            (ttl, known(true, 9, false), Plan::Serve),
            (ttl, known(true, 11, false), Plan::ServeAndAsk),
            (ttl, known(false, 0, true), Plan::Ask),
            (Freshness::LocalFirst, known(true, 99, false), Plan::Serve),
            (Freshness::LocalFirst, known(false, 0, false), Plan::Ask),
            (Freshness::Pinned, known(true, 99, false), Plan::Serve),
            (Freshness::Pinned, known(false, 0, false), Plan::Nothing),
        ] {
            assert_eq!(plan(freshness, known), expected, "{freshness} {known:?}");
        }
    }
}
