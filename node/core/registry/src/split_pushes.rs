//! Pushes whose connections reach several authorities, behind one host name. The layers stay where they were uploaded,
//! and the authority that gets the manifest fetches them.
//!
//! State: the time until which this site assumes that it shares its name. Only then does the `HEAD` of a missing blob
//! cost a question to the other authorities.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use auth::policy::{Permit, PushRight};
use content::{Blob, ManifestError};
use futures::stream::FuturesUnordered;
use futures::{StreamExt as _, TryStreamExt as _};
use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::roster::Roster as _;
use protocol::{Digest, Reference, RepositoryName};
use serde::{Deserialize, Serialize};
use site::rpc::{Callers, Message, PeerProtocol, Route};
use transfer::{FetchBasis, WantedContent};

use crate::Registry;

/// The reply has the size of each part that the peer has.
pub(crate) const PUSHED_PARTS: PeerProtocol<SoughtParts, Vec<Option<u64>>> = PeerProtocol {
    head: "pushed-parts/1",
    callers: Callers::Authorities,
    request: Message::canonical(128 * 1024).checked(|it| it.parts.len() <= MAX_PARTS),
    reply: Message::canonical(16 * 1024),
    route: Route::Routine,
    timeout: Duration::from_secs(4),
};

/// The most parts in one request.
const MAX_PARTS: usize = 1024;

/// The time for which one sign of a shared name counts.
const SHARED_FOR: Duration = Duration::from_secs(24 * 3600);

/// The time after which the other authorities are told of it again, since they may have restarted.
const TELL_AGAIN: Duration = Duration::from_secs(10);

/// The time in which the record of a manifest that another authority has must arrive, and the interval between checks.
const RECORD_ARRIVES: Duration = Duration::from_secs(10);
const LOOK: Duration = Duration::from_millis(25);

/// The layers of one push that are fetched at the same time.
const AT_ONCE: usize = 4;

/// Blobs and manifests of one repository.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SoughtParts {
    scope: ScopeId,
    repository: RepositoryName,
    parts: Vec<Digest>,
}

/// Monotonic times, in seconds.
#[derive(Debug, Default)]
pub(crate) struct SharedName {
    until: AtomicU64,
    tell_again_at: AtomicU64,
}

impl Registry {
    /// Records a sign that clients reach this site and other authorities under one name.
    pub fn note_shared_name(&self) {
        self.shared_name.until.store((self.clock.monotonic() + SHARED_FOR).as_secs(), Ordering::Relaxed);
    }

    /// Tells the other authorities of that, before a client hears that its upload is done and asks one of them for it.
    pub async fn announce_shared_name(&self, permit: &Permit<PushRight>) {
        let now = self.clock.monotonic();
        if now.as_secs() >= self.shared_name.tell_again_at.load(Ordering::Relaxed) {
            let mut answers = self.ask_for_parts(permit, Vec::new()).await;
            while answers.next().await.is_some() {}
            self.shared_name.tell_again_at.store((now + TELL_AGAIN).as_secs(), Ordering::Relaxed);
        }
    }

    /// Finds a blob at another authority, which then keeps it for the manifest.
    #[base::boxed]
    pub async fn blob_at_other_authority(&self, permit: &Permit<PushRight>, digest: Digest) -> Option<Blob> {
        if self.clock.monotonic().as_secs() >= self.shared_name.until.load(Ordering::Relaxed) {
            return None;
        }
        let size = *self.find_parts(permit, vec![digest]).await.get(&digest)?;
        Some(Blob { digest, size })
    }

    /// Fetches the parts that a pushed manifest lacks, if other authorities have all of them. Returns whether they had.
    #[base::boxed]
    pub(crate) async fn gather_parts(
        &self,
        permit: &Permit<PushRight>,
        blobs: &[Digest],
        children: &[Digest],
    ) -> Result<bool, ManifestError> {
        let (name, parts) = (permit.repository(), [blobs, children].concat());
        let Some(scope) = permit.project() else { return Ok(false) };
        let sizes = self.find_parts(permit, parts.clone()).await;
        if !parts.iter().all(|part| sizes.contains_key(part)) {
            return Ok(false);
        }
        let fetches = blobs.iter().copied().map(|digest| {
            let wanted = WantedContent {
                repository: name.clone(),
                project: Some(scope),
                digest,
                size: sizes.get(&digest).copied(),
                root: None,
                image: None,
                basis: FetchBasis::Repository(scope, name.clone()),
            };
            async move { self.transfers.from_sites(wanted).await?.whole().await.map(drop) }
        });
        futures::stream::iter(Vec::from_iter(fetches)).buffer_unordered(AT_ONCE).try_collect::<()>().await?;
        let end = self.clock.monotonic() + RECORD_ARRIVES;
        for child in children {
            while !self.content.lists(name, &Reference::Digest(*child))? && self.clock.monotonic() < end {
                self.clock.sleep(LOOK).await;
            }
        }
        Ok(true)
    }

    /// The sizes of those parts that other authorities have.
    async fn find_parts(&self, permit: &Permit<PushRight>, mut parts: Vec<Digest>) -> BTreeMap<Digest, u64> {
        parts.sort_unstable();
        parts.dedup();
        parts.truncate(MAX_PARTS);
        let mut answers = self.ask_for_parts(permit, parts.clone()).await;
        let mut sizes = BTreeMap::new();
        while sizes.len() < parts.len()
            && let Some(answer) = answers.next().await
        {
            let answer = parts.iter().zip(answer.unwrap_or_default());
            sizes.extend(answer.filter_map(|(part, size)| Some((*part, size?))));
        }
        sizes
    }

    async fn ask_for_parts(
        &self,
        permit: &Permit<PushRight>,
        parts: Vec<Digest>,
    ) -> FuturesUnordered<site::rpc::CallFuture<'static, Vec<Option<u64>>>> {
        let Some(scope) = permit.project() else { return FuturesUnordered::new() };
        let request = SoughtParts { scope, repository: permit.repository().clone(), parts };
        let mut others = self.site.fellow_authorities().await;
        others.retain(|site| self.may_share(site, &request));
        others.into_iter().map(|site| self.site.call(&PUSHED_PARTS, site, &request)).collect()
    }

    /// Whether both this site and another may hold the bytes of the repository.
    fn may_share(&self, site: &NodeKey, SoughtParts { scope, repository, .. }: &SoughtParts) -> bool {
        self.model.read(|snapshot| snapshot.project_of_repository(repository).is_some_and(|it| it.scope == *scope))
            && self.site.records().present().may_hold(site, scope)
            && self.projects.check_region_of(site, repository).is_ok()
            && self.projects.check_region(repository).is_ok()
    }

    /// Answers another authority.
    pub(crate) async fn serve_pushed_parts(&self, peer: NodeKey, request: SoughtParts) -> io::Result<Vec<Option<u64>>> {
        if !self.site.is_fellow_authority(&peer) || !self.may_share(&peer, &request) {
            return Ok(Vec::new());
        }
        self.note_shared_name();
        let mut sizes = Vec::new();
        for part in &request.parts {
            let manifest = self.store.meta().manifest(&request.repository, &Reference::Digest(*part));
            sizes.push(match manifest.map_err(io::Error::other)? {
                Some(manifest) => Some(manifest.bytes.len() as u64),
                None => {
                    let row = self.store.hold(&request.repository, part).await.map_err(io::Error::other)?;
                    row.filter(|row| row.quarantined.is_none()).map(|row| row.size)
                }
            });
        }
        Ok(sizes)
    }
}
