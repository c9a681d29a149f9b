//! Pushes whose connections reach several authorities, behind one host name. The layers stay where they were uploaded,
//! and the authority that gets the manifest fetches them.
//!
//! State: the time until which this site assumes that it shares its name. Only then does the `HEAD` of a missing blob
//! cost a question to the other authorities.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use auth::policy::{Permit, PullRight, PushRight};
use content::{Blob, ManifestError};
use futures::stream::FuturesUnordered;
use futures::{StreamExt as _, TryStreamExt as _};
use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::roster::Roster as _;
use protocol::{Digest, ProjectName, Reference, RepositoryName};
use serde::{Deserialize, Serialize};
use site::rpc::{Callers, Message, PeerProtocol, Route};
use storage::error::InternalError;
use storage::meta::{MetaError, StoredProject};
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

/// The time that an authority leaves to each one before it, to create the project of a first push.
const CREATION_TURN: Duration = Duration::from_secs(1);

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
            let mut answers = self.ask_for_parts(permit.project(), permit.repository(), Vec::new()).await;
            while answers.next().await.is_some() {}
            self.shared_name.tell_again_at.store((now + TELL_AGAIN).as_secs(), Ordering::Relaxed);
        }
    }

    /// Finds a blob at another authority, which then keeps it for the manifest.
    #[base::boxed]
    pub async fn blob_at_other_authority(&self, permit: &Permit<PushRight>, digest: Digest) -> Option<Blob> {
        let size = self.size_at_other_authority(permit.project(), permit.repository(), digest).await?;
        Some(Blob { digest, size })
    }

    /// Waits for the records that list a blob, if another authority has it and may have served its manifest already.
    /// Returns whether they have arrived.
    #[base::boxed]
    pub async fn await_blob_of_other_authority(&self, permit: &Permit<PullRight>, digest: Digest) -> bool {
        let name = permit.repository();
        if self.size_at_other_authority(permit.project(), name, digest).await.is_none() {
            return false;
        }
        let end = self.clock.monotonic() + PUSHED_PARTS.timeout;
        while self.clock.monotonic() < end {
            if matches!(self.transfers.wanted(name, &digest).await, Ok(Some(_))) {
                return true;
            }
            self.clock.sleep(LOOK).await;
        }
        false
    }

    async fn size_at_other_authority(
        &self,
        scope: Option<ScopeId>,
        name: &RepositoryName,
        digest: Digest,
    ) -> Option<u64> {
        if self.clock.monotonic().as_secs() >= self.shared_name.until.load(Ordering::Relaxed) {
            return None;
        }
        self.find_parts(scope, name, vec![digest]).await.get(&digest).copied()
    }

    /// Waits a turn for each authority that goes before this one in creating a project. The first uploads of a push may
    /// reach several at once, and each would create a project of that name.
    #[base::boxed]
    pub(crate) async fn await_project_of_other_authority(
        &self,
        name: &ProjectName,
    ) -> Result<Option<StoredProject>, MetaError> {
        let me = self.store.meta().author();
        let turns =
            self.site.fellow_authorities().await.into_iter().filter(|site| *site < me).take(4).map(|_| CREATION_TURN);
        let end = self.clock.monotonic() + turns.sum::<Duration>();
        loop {
            let project = self.store.meta().project(name)?;
            if project.is_some() || self.clock.monotonic() >= end {
                return Ok(project);
            }
            self.clock.sleep(LOOK).await;
        }
    }

    /// Fetches the parts that a pushed manifest lacks, if other authorities have all of them. Returns whether they had.
    #[base::boxed]
    pub(crate) async fn gather_parts(
        &self,
        permit: &Permit<PushRight>,
        blobs: &[Digest],
        children: &[Digest],
    ) -> Result<bool, ManifestError> {
        let name = permit.repository();
        let parts = [blobs, children].concat();
        let Some(scope) = permit.project() else { return Ok(false) };
        let sizes = self.find_parts(Some(scope), name, parts.clone()).await;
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
            let transfers = self.transfers.clone();
            async move { transfers.from_sites(wanted).await?.whole().await.map(drop) }
        });
        // It outlives the request, so that a client which gives up waiting finds the layers here when it tries again.
        let all = futures::stream::iter(Vec::from_iter(fetches)).buffer_unordered(AT_ONCE).try_collect::<()>();
        self.scope.run("layers of a split push", all).await.map_err(InternalError::from)??;
        let end = self.clock.monotonic() + RECORD_ARRIVES;
        for child in children {
            while !self.content.lists(name, &Reference::Digest(*child))? && self.clock.monotonic() < end {
                self.clock.sleep(LOOK).await;
            }
        }
        Ok(true)
    }

    /// The sizes of those parts that other authorities have.
    async fn find_parts(
        &self,
        scope: Option<ScopeId>,
        name: &RepositoryName,
        mut parts: Vec<Digest>,
    ) -> BTreeMap<Digest, u64> {
        parts.sort_unstable();
        parts.dedup();
        parts.truncate(MAX_PARTS);
        let mut answers = self.ask_for_parts(scope, name, parts.clone()).await;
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
        scope: Option<ScopeId>,
        name: &RepositoryName,
        parts: Vec<Digest>,
    ) -> FuturesUnordered<site::rpc::CallFuture<'static, Vec<Option<u64>>>> {
        let Some(scope) = scope else { return FuturesUnordered::new() };
        let request = SoughtParts { scope, repository: name.clone(), parts };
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
