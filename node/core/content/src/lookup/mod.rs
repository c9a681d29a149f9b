//! Lookups at a hub for a tag or digest that this site does not know, because its records may be on their way.
//!
//! The hub only names the records. They arrive like all others, and the pull waits for them.
//!
//! State: [`Lookups`], in memory.

mod limits;

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use auth::policy::{Permit, PullRight};
use base::cost::Mutex;
use base::telemetry::Counter;
use base::workers::slot_pools::without_slot;
use cache::SingleFlight;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use protocol::identity::NodeKey;
use protocol::overlay::Role;
use protocol::record::{RecordId, ScopeId};
use protocol::roster::Roster as _;
use protocol::view::Topic;
use protocol::{Reference, RepositoryName};
use serde::{Deserialize, Serialize};
use site::rpc::{CallError, Callers, Message, PeerProtocol, Route};
use storage::error::InternalError;
use storage::meta::StoredManifest;
use transfer::FetchError;

use crate::{Content, ManifestError, manifests_unavailable};

/// The reply is the records of the manifest and of the tag. It is empty if the name is unknown, or not for the caller.
pub(crate) const LOOKUP: PeerProtocol<Lookup, Vec<RecordId>> = PeerProtocol {
    head: "lookup/1",
    callers: Callers::Members,
    request: Message::canonical(1024),
    reply: Message::canonical(256),
    route: Route::Routine,
    timeout: Duration::from_secs(2),
};

/// The time that a hub waits for the sites that it asks in turn. It leaves a satellite's round trip to the caller.
const RELAY_TIMEOUT: Duration = Duration::from_secs(1);

/// The time that a pull waits for records that a hub has named.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(4);

/// The most neighbours that one lookup asks.
const MAX_ASKED: usize = 3;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Lookup {
    scope: ScopeId,
    repository: RepositoryName,
    reference: String,
    /// Whether a hub asks for another site. Such a lookup goes no further.
    is_relayed: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Lookups {
    /// Each result has the monotonic time at which its request began.
    in_flight: SingleFlight<Lookup, (Duration, Vec<RecordId>)>,
    limits: Mutex<limits::LookupLimits<Lookup>>,
    /// Neighbours that did not answer, with the bytes received from each. They are skipped until more arrive.
    silent: Mutex<BTreeMap<NodeKey, u64>>,
    sent: Counter,
}

impl Content {
    /// The number of lookups that this site has sent.
    #[must_use]
    pub fn lookups_sent(&self) -> u64 {
        self.lookups.sent.get()
    }

    /// Reads a manifest that was not listed here a moment ago, if its records are on their way.
    #[base::boxed]
    pub(crate) async fn manifest_after_miss(
        &self,
        permit: &Permit<PullRight>,
        reference: &Reference,
    ) -> Result<Option<StoredManifest>, ManifestError> {
        let name = permit.repository();
        let Some(scope) = permit.project().filter(|_| self.site.member().is_some()) else { return Ok(None) };
        let lookup = Lookup { scope, repository: name.clone(), reference: reference.to_string(), is_relayed: false };
        let arrival = async {
            let records = tokio::select! {
                biased;
                arrived = self.await_records(name, reference, &[]) => return Some(arrived),
                records = self.look_up(lookup, None) => records,
            };
            if records.is_empty() {
                return Some(Ok(()));
            }
            self.clock.within(ARRIVAL_TIMEOUT, self.await_records(name, reference, &records)).await
        };
        let late = || FetchError::Unreachable("its records have not arrived from the site that has them".into());
        without_slot(Box::pin(arrival)).await.map_err(|_| manifests_unavailable())?.ok_or_else(late)??;
        // A block or a gate may have come with them.
        self.model.refresh()?;
        self.pushed_manifest(name, reference).await
    }

    /// Waits until a reference is listed, or until these records are here without that effect, as after a delete.
    async fn await_records(
        &self,
        name: &RepositoryName,
        reference: &Reference,
        records: &[RecordId],
    ) -> Result<(), InternalError> {
        let meta = self.store.meta();
        let mut commits = meta.commits();
        while meta.artifact(name, reference)?.is_none()
            && (records.is_empty() || meta.held_records(records.to_vec())?.len() < records.len())
            && commits.changed().await.is_ok()
        {}
        Ok(())
    }

    /// Joins the request for a name, or starts one. An empty reply to an earlier request may predate the push.
    async fn look_up(&self, lookup: Lookup, caller: Option<NodeKey>) -> Vec<RecordId> {
        let arrived = self.clock.monotonic();
        loop {
            let request = || {
                let (this, lookup, began) = (self.clone(), lookup.clone(), self.clock.monotonic());
                async move { (began, this.ask_neighbours(lookup, caller).await) }
            };
            match self.lookups.in_flight.ask(&self.scope, lookup.clone(), request).await {
                Ok((began, records)) if began < arrived && records.is_empty() => {}
                outcome => return outcome.map(|(_, records)| records).unwrap_or_default(),
            }
        }
    }

    /// Asks this site's hubs or, if it has none, its peers. It dials nobody.
    async fn ask_neighbours(&self, lookup: Lookup, caller: Option<NodeKey>) -> Vec<RecordId> {
        let Some(member) = self.site.member() else { return Vec::new() };
        let (mut neighbours, roster) = (member.neighbours().await, self.site.records().present());
        {
            let mut silent = self.lookups.silent.lock();
            silent.retain(|site, bytes| neighbours.get(site).is_some_and(|(link, _)| link.received() == *bytes));
            neighbours.retain(|site, (_, role)| {
                *role != Role::Leaf
                    && Some(*site) != caller
                    && !silent.contains_key(site)
                    && !self.site.is_metered(site)
                    && roster.may_hold(site, &lookup.scope)
            });
        }
        let has_hub = neighbours.values().any(|(_, role)| *role == Role::Hub);
        let mut links = Vec::from_iter(neighbours.values().filter(|it| !has_hub || it.1 == Role::Hub).map(|it| &it.0));
        links.sort_by_key(|link| !roster.administers(&link.peer()));
        let is_metered = self.site.is_metered_here();
        // Verifiers probe for cosign's tags, which mostly do not exist.
        let is_probe = protocol::selection::attachment_subject(&lookup.reference).is_some();
        links.truncate(if is_metered { usize::from(!is_probe) } else { MAX_ASKED });
        if links.is_empty() || !self.lookups.limits.lock().admit(&lookup, is_metered, self.clock.monotonic()) {
            return Vec::new();
        }
        let mut calls = FuturesUnordered::new();
        for link in links {
            let call = self.site.call(&LOOKUP, link, &lookup);
            calls.push(async move { (link, call.await) });
        }
        self.lookups.sent.inc();
        while let Some((link, reply)) = calls.next().await {
            match reply {
                Ok(records) if !records.is_empty() => return records,
                Err(CallError::TimedOut) => _ = self.lookups.silent.lock().insert(link.peer(), link.received()),
                Ok(_) | Err(_) => {}
            }
        }
        Vec::new()
    }

    /// Answers another site. A project that it may not hold gets the same reply as one that does not exist.
    pub(crate) async fn serve_lookup(&self, peer: NodeKey, lookup: Lookup) -> io::Result<Vec<RecordId>> {
        let (meta, Lookup { scope, repository: name, .. }) = (self.store.meta(), &lookup);
        let reference: Reference = lookup.reference.parse().map_err(io::Error::other)?;
        if !self.site.records().present().may_hold(&peer, scope)
            || meta.scope_of_repository(name).map_err(io::Error::other)? != Some(*scope)
        {
            return Ok(Vec::new());
        }
        let mut records = Vec::new();
        if let Some(artifact) = meta.artifact(name, &reference).map_err(io::Error::other)? {
            let tag = if let Reference::Tag(tag) = &reference { Some(Topic::tag(*scope, name, tag)) } else { None };
            for topic in [Topic::manifest(*scope, name, &artifact.digest)].into_iter().chain(tag) {
                records.extend(meta.heads(&topic).map_err(io::Error::other)?.first().map(|it| it.record.id()));
            }
        } else if !lookup.is_relayed {
            let relayed = self.look_up(Lookup { is_relayed: true, ..lookup }, Some(peer));
            records = self.clock.within(RELAY_TIMEOUT, relayed).await.unwrap_or_default();
        }
        Ok(records)
    }
}
