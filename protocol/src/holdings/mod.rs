//! Tracking of the content that each site holds. This is soft state, never records.
//!
//! Each site keeps one versioned set of images per scope and signs the hash of each version ([`Head`]). Changes are
//! sent to the neighbours in its region, which forward each once. A site that missed one requests the whole set in
//! pages. A set is verified against the hash, whoever forwards it. Across regions, and to and from metered sites, a
//! [`Filter`] per scope is sent instead.
//!
//! - **Nothing about a scope is sent to a site that may not hold it**: every message leaves through one function, which
//!   checks each scope it mentions against the roster. Input from or about a site that may not hold the scope
//!   waits briefly for the roster to change (`early`), and is then dropped.
//! - Claims are hints. A query ([`Holdings::ask`]) decides, and false claims lower a site's rank for a while.
//! - All state is bounded. The least recently renewed entry is evicted first, and a per-site quota limits what one site
//!   can displace.
//!
//! All state lives in [`Holdings`].

mod cache;
mod candidates;
mod early;
mod filter;
#[cfg(test)]
mod group;
#[cfg(test)]
mod hostile;
mod message;
mod penalties;
mod receive;
#[cfg(test)]
mod scenario_tests;
mod send;

use std::collections::BTreeMap;
use std::time::Duration;

use crate::Digest;
use crate::early::EarlyQueue;
use crate::identity::{NodeKey, NodeSecret};
use crate::presence::ProcessLife;
use crate::record::ScopeId;
use crate::rng::SeededRandom;
use crate::roster::Roster;
use crate::signed::SignedStatement;
use cache::HoldingsCache;
use penalties::Penalties;

pub use filter::Filter;
pub use message::{Claim, Fault, Have, Head, HoldingState, Images, Message, Version, Whose};

/// Most bytes of a message.
pub const MAX_MESSAGE: usize = 64 * 1024;

/// Most images of a set.
pub const MAX_ITEMS: usize = 4096;

/// The most changes in a delta. With more, the whole set is requested.
pub const MAX_CHANGES: usize = 256;

/// Most images of a page.
pub const MAX_PAGE: usize = 512;

/// Most sets named in a message.
pub const MAX_HAVE: usize = 64;

/// The most digests in a query.
pub const MAX_ASK: usize = 256;

/// The largest filter in bytes: just over 26,000 blobs at ten bits each.
pub const MAX_FILTER: usize = 32 * 1024;

/// The highest percentage of set bits in a valid filter. An honest filter has half of them set.
pub const MAX_FILL_PERCENT: usize = 60;

/// The most sets and filters cached.
pub const MAX_REMEMBERED: usize = 8192;

/// The approximate cache limit in bytes.
pub const MAX_BYTES: usize = 16 << 20;

/// The cache limit in bytes for one site.
pub const MAX_SITE_BYTES: usize = 1 << 20;

/// The most sets being fetched in pages at once.
pub const MAX_FETCHING: usize = 64;
/// The share of [`MAX_FETCHING`] for one neighbour.
pub const MAX_FETCHING_FROM: usize = 16;

/// The most pending queries.
pub const MAX_ASKED: usize = 256;

/// The most candidates returned.
pub const MAX_CANDIDATES: usize = 32;

/// Most neighbours at a time.
pub const MAX_LINKS: usize = crate::overlay::MAX_NEIGHBOURS;

/// Most scopes of this site.
pub const MAX_SCOPES: usize = 4096;

/// The timeout for a page or a query response.
pub const PATIENCE: Duration = Duration::from_secs(30);

/// The interval over which changes are batched.
pub const BATCH: Duration = Duration::from_secs(5);

/// The interval between reminders, which list [`REMINDED`] sets each. Open links lose nothing and a new link starts
/// with all sets, so the cost to an idle site determines this value.
pub const REMIND: Duration = Duration::from_secs(3600);

/// The number of sets in a reminder, once the neighbour has been sent all of them.
pub const REMINDED: usize = 8;

/// The interval between two filters of a scope to one neighbour.
pub const FILTER_AFTER: Duration = Duration::from_secs(600);

/// An action for the caller to perform.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HoldingsEffect {
    /// Send these bytes to the neighbour.
    Send(NodeKey, Vec<u8>),
    /// The neighbour violated the protocol.
    Failed(NodeKey, Fault),
    /// A query from a neighbour. Look up the digests and call [`Holdings::answer`].
    Asked {
        /// The requesting neighbour.
        peer: NodeKey,
        /// The query id, for the response.
        id: u32,
        /// The scope to look in.
        scope: ScopeId,
        /// The digests to look up.
        digests: Vec<Digest>,
    },
    /// A response to a query of this site.
    Answered {
        /// The responding neighbour.
        peer: NodeKey,
        /// The query id.
        id: u32,
        /// The scope of the query.
        scope: ScopeId,
        /// Each queried digest, and whether the neighbour has it.
        had: Vec<(Digest, bool)>,
    },
    /// A query of this site timed out.
    Unanswered {
        /// The queried neighbour.
        peer: NodeKey,
        /// The query id.
        id: u32,
    },
}

/// A set of this site.
#[derive(Debug, Default)]
struct Own {
    /// The images as last signed.
    images: Images,
    head: Option<SignedStatement<Head>>,
    /// The changes not yet signed.
    changes: BTreeMap<Digest, Option<HoldingState>>,
    claim: Option<SignedStatement<Claim>>,
    number: u64,
}

/// A neighbour.
#[derive(Debug)]
struct Link {
    /// Whether the link exchanges sets rather than filters.
    takes_sets: bool,
    /// The position of the reminders, and whether they have covered all sets once.
    cursor: Option<Whose>,
    received_all: bool,
    next_reminder: Duration,
    /// The version and time of each filter sent to the neighbour.
    given: BTreeMap<ScopeId, (Version, Duration)>,
    /// The time at which each filter was accepted from the neighbour.
    taken: BTreeMap<ScopeId, Duration>,
}

/// A set that is being fetched.
#[derive(Debug)]
struct Fetching {
    from: NodeKey,
    head: Option<SignedStatement<Head>>,
    images: Images,
    until: Duration,
}

/// A pending query.
#[derive(Debug)]
struct Question {
    peer: NodeKey,
    scope: ScopeId,
    digests: Vec<Digest>,
    until: Duration,
}

/// The state machine that tracks the content of each site.
#[derive(Debug)]
pub struct Holdings {
    secret: NodeSecret,
    me: NodeKey,
    life: ProcessLife,
    draw: SeededRandom,
    own: BTreeMap<ScopeId, Own>,
    cache: HoldingsCache,
    early: EarlyQueue<early::Subject>,
    links: BTreeMap<NodeKey, Link>,
    fetching: BTreeMap<Whose, Fetching>,
    questions: BTreeMap<u32, Question>,
    asked: u32,
    standing: Penalties,
    next_work: Duration,
    /// Disables the scope check, to show that the tests detect leaks.
    #[cfg(test)]
    pub(crate) says_anything: bool,
}

impl Holdings {
    /// Creates an empty state. `life` must be later than all earlier ones. The seed must be random and used for nothing
    /// else.
    #[must_use]
    pub fn new(secret: NodeSecret, life: ProcessLife, seed: [u8; 32]) -> Self {
        Self {
            me: secret.key(),
            secret,
            life,
            draw: SeededRandom::new(seed),
            own: BTreeMap::new(),
            cache: HoldingsCache::default(),
            early: EarlyQueue::default(),
            links: BTreeMap::new(),
            fetching: BTreeMap::new(),
            questions: BTreeMap::new(),
            asked: 0,
            standing: Penalties::default(),
            next_work: Duration::ZERO,
            #[cfg(test)]
            says_anything: false,
        }
    }

    /// Sets the local state of an image, or removes it with `None`. Peers learn of it after a [`Holdings::tick`].
    /// Returns `false` if the set is full: the image is then not advertised, and only queries find it.
    pub fn hold(&mut self, scope: ScopeId, image: Digest, holding: Option<HoldingState>) -> bool {
        if !self.own.contains_key(&scope) && self.own.len() >= MAX_SCOPES {
            return false;
        }
        let own = self.own.entry(scope).or_default();
        let is_new = !own.images.contains_key(&image) && !own.changes.contains_key(&image);
        if is_new && holding.is_some() && own.images.len() + own.changes.len() >= MAX_ITEMS {
            return false;
        }
        if own.images.get(&image).copied() == holding {
            own.changes.remove(&image);
        } else {
            own.changes.insert(image, holding);
        }
        true
    }

    /// Sets all local blobs of a scope, manifests included, for the filter that is sent beyond the region.
    pub fn blobs(&mut self, scope: ScopeId, blobs: &[Digest]) {
        if !self.own.contains_key(&scope) && self.own.len() >= MAX_SCOPES {
            return;
        }
        let filter = Filter::of(blobs, &scope, &self.me);
        let own = self.own.entry(scope).or_default();
        if own.claim.as_ref().is_none_or(|claim| claim.said.filter != filter) {
            own.number += 1;
            let whose = Whose { scope, site: self.me };
            let claim = Claim { whose, version: Version { life: self.life, number: own.number }, filter };
            own.claim = Some(message::sign_claim(claim, &self.secret));
        }
    }

    /// Adds a connected neighbour.
    pub fn up(&mut self, peer: NodeKey, now: Duration, roster: &dyn Roster) {
        let (Some(here), Some(there)) = (roster.place(&self.me), roster.place(&peer)) else { return };
        if peer == self.me || self.links.len() >= MAX_LINKS {
            return;
        }
        let takes_sets = here.region == there.region && !here.is_metered && !there.is_metered;
        let link = Link {
            takes_sets,
            cursor: None,
            received_all: false,
            next_reminder: now,
            given: BTreeMap::new(),
            taken: BTreeMap::new(),
        };
        self.links.insert(peer, link);
        self.next_work = self.next_work.min(now + self.draw.up_to(BATCH));
    }

    /// Removes a neighbour. Its queries are forgotten, and queries sent to it end at the next [`Holdings::tick`].
    pub fn down(&mut self, peer: &NodeKey) {
        self.links.remove(peer);
        self.early.forget(peer);
        self.fetching.retain(|_, fetching| fetching.from != *peer);
        for question in self.questions.values_mut().filter(|question| question.peer == *peer) {
            question.until = Duration::ZERO;
        }
    }

    /// Returns the number of cached sets and filters of other sites, and their approximate size in bytes.
    #[must_use]
    pub fn remembered(&self) -> (usize, usize) {
        (self.cache.len(), self.cache.bytes())
    }

    /// Returns the images that a site of the region claims in a scope.
    #[must_use]
    pub fn images(&self, scope: ScopeId, site: NodeKey) -> Option<&Images> {
        match self.cache.get(&Whose { scope, site })? {
            cache::Kept::Set { images, .. } => Some(images),
            cache::Kept::Filter(_) => None,
        }
    }
}
