//! An in-memory engine with all state under one mutex, for tests of higher layers and as the reference for the embedded
//! engine in the contract suite.
//!
//! A crash or a drop loses everything. It is written to be obviously correct and stores nothing that a full scan can
//! compute, so each query derives projects and tags from the records.

use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard, PoisonError};

use ground::cost::Mutex;
use protocol::identity::NodeSecret;
use protocol::record::{HybridTime, RecordId, RecordSet, ScopeId};
use protocol::seam::Entropy;
use protocol::trust::MeshTrust;
use protocol::view::{MemoryViewStore, View};
use protocol::{Digest, RepositoryName, Timestamp};
use tokio::sync::watch;

use super::author::Pen;
use super::{
    Act, Answer, Author, BlobRow, Candidate, Event, EventDetail, LinkOf, Listing, MetaError, Page, Referrer,
    StoredManifest,
};

mod answers;
mod collect;
mod entries;
mod holds;
mod publish;
mod records;
mod remote;
mod shelf;

/// The in-memory engine. Cheap to clone; all clones share their state.
#[derive(Clone, Debug, Default)]
pub struct MemoryMeta(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    author: Author,
    pen: Pen,
    records: RecordSet,
    /// Record ids in arrival order.
    arrived: Vec<RecordId>,
    /// Counts the records that arrived.
    commits: watch::Sender<u64>,
    trust: MeshTrust,
    view: View<MemoryViewStore>,
    settings: BTreeMap<&'static str, Vec<u8>>,
    /// The content of each repository, by project scope, even if the project has lost its name.
    repositories: BTreeMap<LinkOf, Repository>,
    /// Repositories that received a push.
    known: BTreeMap<LinkOf, shelf::Known>,
    /// The last id given to a repository, an artifact or a tag.
    ids: u32,
    remote: remote::RemoteState,
    held: BTreeMap<Digest, Held>,
    holds: holds::Holds,
    candidates: BTreeSet<Candidate>,
    outbox: BTreeMap<u64, Event>,
    next_event: u64,
    entries: entries::Entries,
    local: BTreeMap<String, Vec<u8>>,
    /// Injected errors for the next links and local writes, for tests.
    refusals: Vec<MetaError>,
}

impl Default for State {
    fn default() -> Self {
        let author = nobody();
        let pen = author.take_up(HybridTime::default());
        let trust = MeshTrust::evaluate(author.membership().root, std::iter::empty());
        let view = View::new(author.mesh(), MemoryViewStore::default());
        Self {
            author,
            pen,
            records: RecordSet::default(),
            arrived: Vec::new(),
            commits: watch::Sender::new(0),
            trust,
            view,
            settings: BTreeMap::new(),
            repositories: BTreeMap::new(),
            known: BTreeMap::new(),
            ids: 0,
            remote: remote::RemoteState::default(),
            held: BTreeMap::new(),
            holds: holds::Holds::default(),
            candidates: BTreeSet::new(),
            outbox: BTreeMap::new(),
            next_event: 0,
            entries: entries::Entries::default(),
            local: BTreeMap::new(),
            refusals: Vec::new(),
        }
    }
}

/// A deterministic source of distinct numbers. The in-memory engine has no secrets.
#[derive(Debug, Default)]
struct Counted(AtomicU64);

impl Entropy for Counted {
    fn fill(&self, out: &mut [u8]) {
        let n = self.0.fetch_add(1, Ordering::SeqCst);
        blake3::Hasher::new().update(&n.to_be_bytes()).finalize_xof().fill(out);
    }
}

/// Returns a fixed author whose key is not secret.
pub fn nobody() -> Author {
    Author::root(NodeSecret::from_seed([7; 32]), Arc::new(Counted::default()))
}

#[derive(Debug, Default)]
struct Repository {
    manifests: BTreeMap<Digest, Manifest>,
    /// Linked blobs and the end of their leases.
    links: BTreeMap<Digest, Timestamp>,
}

#[derive(Debug)]
struct Manifest {
    stored: StoredManifest,
    subject: Option<Digest>,
    referrer: Referrer,
    pins: BTreeSet<Digest>,
    id: u32,
    pushed: Timestamp,
    pulled: Option<Timestamp>,
    /// With its blobs and children, in bytes.
    total: u64,
}

#[derive(Debug)]
struct Held {
    row: BlobRow,
    /// The earliest time of removal, set when a manifest that referenced it was deleted.
    keep: Timestamp,
}

impl Repository {
    fn holds(&self, digest: &Digest) -> bool {
        self.links.contains_key(digest) || self.manifests.contains_key(digest)
    }

    fn pinned_by(&self, digest: &Digest) -> Option<Digest> {
        self.manifests.iter().find(|(_, manifest)| manifest.pins.contains(digest)).map(|(by, _)| *by)
    }
}

impl State {
    /// Resolves a repository name in the project that now has the name. The repository need not exist.
    fn named(&self, name: &RepositoryName) -> Option<LinkOf> {
        Some(LinkOf { repository: name.clone(), project: self.scope(&name.project())? })
    }

    fn repository(&self, name: &RepositoryName) -> Option<&Repository> {
        self.repositories.get(&self.named(name)?)
    }

    fn known(&self, name: &RepositoryName) -> Option<&shelf::Known> {
        self.known.get(&self.named(name)?)
    }

    /// Lists the repositories that are reachable by name, in name order.
    fn known_names(&self) -> Vec<RepositoryName> {
        let is_named = |at: &&LinkOf| self.scope(&at.repository.project()) == Some(at.project);
        self.known.keys().filter(is_named).map(|at| at.repository.clone()).collect()
    }

    fn is_held(&self, digest: &Digest) -> bool {
        self.repositories.values().any(|repository| repository.holds(digest)) || self.holds.keeps(digest)
    }

    fn blob(&self, repository: &RepositoryName, digest: &Digest) -> Option<BlobRow> {
        self.repository(repository)?.links.get(digest)?;
        self.held.get(digest).map(|held| held.row.clone())
    }

    fn tell(&mut self, act: &Act, what: EventDetail) {
        let scope = self.scope_told(&what);
        self.tell_in(scope, act, what);
    }

    fn scope_told(&self, what: &EventDetail) -> Option<ScopeId> {
        self.scope(&what.project()?)
    }

    fn tell_in(&mut self, scope: Option<ScopeId>, act: &Act, what: EventDetail) {
        let seq = self.next_event.max(1);
        self.next_event = seq + 1;
        self.outbox.insert(seq, Event { seq, act: act.clone(), what, scope });
    }

    fn nominate(&mut self, due: Timestamp, digest: &Digest, link: Option<&LinkOf>) {
        self.candidates.insert(Candidate { due, digest: *digest, link: link.cloned() });
    }

    fn hold(&mut self, digest: &Digest, fresh: BlobRow) -> BlobRow {
        let held = self.held.entry(*digest).or_insert(Held { row: fresh.clone(), keep: Timestamp(0) });
        if held.row.quarantined.is_some() {
            held.row = fresh;
        }
        held.row.clone()
    }

    /// Retains bytes until `due` if no repository holds them any more.
    fn orphan(&mut self, digest: &Digest, due: Timestamp) {
        if self.is_held(digest) {
            return;
        }
        self.keep_until(digest, due);
        self.nominate(due, digest, None);
    }

    fn keep_until(&mut self, digest: &Digest, due: Timestamp) {
        if let Some(held) = self.held.get_mut(digest) {
            held.keep = held.keep.max(due);
        }
    }

    /// Ends the leases of blobs that a manifest now references.
    fn end_leases(&mut self, at: &LinkOf, blobs: &BTreeSet<Digest>) {
        let Some(repository) = self.repositories.get_mut(at) else { return };
        for digest in blobs {
            let Some(lease) = repository.links.get_mut(digest).filter(|lease| lease.0 > 0) else { continue };
            let due = std::mem::take(lease);
            self.candidates.remove(&Candidate { due, digest: *digest, link: Some(at.clone()) });
        }
    }

    fn lease(&mut self, at: &LinkOf, digest: &Digest, until: Timestamp) {
        let lease = self.repositories.entry(at.clone()).or_default().links.entry(*digest).or_insert(until);
        *lease = until.max(*lease);
        let lease = *lease;
        self.nominate(lease, digest, Some(at));
    }
}

/// Returns one page of a sorted iterator of names and items.
fn page<T>(all: impl Iterator<Item = (String, T)>, page: &Page) -> Listing<T> {
    page_while(all, page, |_| true)
}

/// A page that also ends before the first item that does not fit.
fn page_while<T>(all: impl Iterator<Item = (String, T)>, page: &Page, mut fits: impl FnMut(&T) -> bool) -> Listing<T> {
    let mut listing = Listing { items: Vec::new(), more: false };
    for (_, item) in all.filter(|(name, _)| page.after.as_ref().is_none_or(|after| name > after)) {
        if listing.items.len() == page.limit || !fits(&item) {
            listing.more = true;
            break;
        }
        listing.items.push(item);
    }
    listing
}

impl MemoryMeta {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes the next links and local writes fail, one with each of these errors.
    #[cfg(any(test, feature = "testing"))]
    pub fn refuse(&self, errors: impl IntoIterator<Item = MetaError>) {
        self.state().refusals.extend(errors);
    }

    fn answer<'a, T: Send + 'a>(&self, ask: impl FnOnce(&mut State) -> T) -> Answer<'a, T> {
        self.try_answer(|state| Ok(ask(state)))
    }

    fn try_answer<'a, T: Send + 'a>(&self, ask: impl FnOnce(&mut State) -> Result<T, MetaError>) -> Answer<'a, T> {
        Box::pin(ready(ask(&mut self.state())))
    }
}
