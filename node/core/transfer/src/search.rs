//! The search for a site that has stored a blob: the likeliest is asked first, the next one soon after, and the first
//! that has it wins. Content counts as absent only when every site that may hold the project has confirmed that.
//!
//! State: [`LinkShares`] owns the slots for each site.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base::cost::Mutex;
use base::workers::slots::{Tenant, WorkLimits, WorkSlot, WorkSlots};
use mesh::exchange::{self, PeerBlobAnswer, PeerBlobRequest, Supply};
use mesh::member::SitePresence;
use protocol::RepositoryName;
use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::roster::Roster as _;
use protocol::transfer::SMALL_BLOB;
use protocol::tree::GROUP;
use site::some;
use tokio::sync::mpsc;

use crate::candidates::ASKED;
use crate::peers::{FirstRange, Found, Peers, Search};
use crate::request::PeerSource;
use crate::{SourceError, SourceReply, Transfers};

/// The time to wait for one site before also asking the next.
pub(super) const HEDGE: Duration = Duration::from_millis(400);

/// The same for a rate-limited download. Two sites that both respond would spend its budget twice.
const PACED_HEDGE: Duration = Duration::from_secs(2);

/// The same before a suspect is asked.
pub(super) const DOUBT: Duration = Duration::from_secs(4);

/// Longest wait for all of them.
const ANSWERS: Duration = Duration::from_secs(20);

/// A site serves a limited number of concurrent requests per link. One slot stays free for small content.
const FROM_SITE: WorkLimits = WorkLimits::for_pulls(exchange::AT_ONCE - 1, exchange::AT_ONCE * 3 / 4);

/// Each project's share of the downloads from one site.
#[derive(Debug, Default)]
pub(super) struct LinkShares(Mutex<BTreeMap<NodeKey, WorkSlots>>);

impl LinkShares {
    /// Acquires a slot. Small content needs none.
    async fn take(&self, peer: NodeKey, project: ScopeId, size: Option<u64>) -> Result<Option<WorkSlot>, SourceError> {
        if size.is_some_and(|size| size <= GROUP as u64) {
            return Ok(None);
        }
        let places = {
            let mut by_site = self.0.lock();
            by_site.entry(peer).or_insert_with(|| WorkSlots::new(FROM_SITE)).clone()
        };
        places.take(Tenant::Project(project)).await.map(Some).map_err(|full| SourceError::Unreachable(full.to_string()))
    }
}

/// The answer of one site.
pub(super) type Answer = (NodeKey, Result<Found, SourceError>);

impl Transfers {
    /// Whether a site that may hold this repository's images is known to be offline.
    pub async fn misses_a_site(&self, repository: &RepositoryName) -> bool {
        let Some(scope) = self.scope_of(repository) else { return false };
        !self.away(&scope).await.is_empty()
    }

    /// The sites that may hold a project and are offline.
    async fn away(&self, scope: &ScopeId) -> Vec<NodeKey> {
        let site = &self.0.parts.site;
        let Some(member) = site.member() else { return Vec::new() };
        let (sites, roster) = (member.picture().await.map(|it| it.sites).unwrap_or_default(), site.records().present());
        let is_away = |seen: &&SitePresence| !seen.fresh && seen.link.is_none() && roster.may_hold(&seen.key, scope);
        sites.iter().filter(is_away).map(|seen| seen.key).collect()
    }

    /// Asks a site for a blob. A site that has it under a different root than claimed sends it under its own: the
    /// digest decides in the end.
    async fn ask_for_offer(&self, source: Arc<PeerSource>, mut request: PeerBlobRequest) -> Result<Found, SourceError> {
        loop {
            let asked = self.0.parts.clock.monotonic();
            let (offer, answer) = match source.ask(&request).await? {
                (link, PeerBlobAnswer::Here(stream)) => (stream.offer(), Ok((link, stream))),
                (_, PeerBlobAnswer::Busy(offer, referral)) => (offer, Err(referral)),
                (_, PeerBlobAnswer::OtherRoot) if request.root.take().is_some() => continue,
                _ => return Err(SourceError::Absent("a site".into())),
            };
            let first = (request.length > 0).then_some(FirstRange { asked, answer });
            return Ok(Found { first, ..Found::new(source, offer) });
        }
    }
}

impl Peers {
    /// Asks one site for a stored blob, for as long as anybody waits. `share` is the project whose share of the site is
    /// used.
    pub(super) fn ask_one(
        &self,
        site: NodeKey,
        share: Option<ScopeId>,
        request: PeerBlobRequest,
        tell: mpsc::Sender<Answer>,
    ) {
        let (fetch, source) = (self.fetch.clone(), self.source(site, Supply::Stored));
        self.fetch.0.parts.scope.spawn("request for a blob", async move {
            let asked = async {
                source.connect().await?;
                let slot = match share {
                    Some(project) => fetch.0.link_shares.take(site, project, request.size).await?,
                    None => None,
                };
                Ok(Found { place: slot, ..Box::pin(fetch.ask_for_offer(source, request)).await? })
            };
            tokio::select! {
                answer = asked => drop(tell.send((site, answer)).await),
                () = tell.closed() => {}
            }
        });
    }

    /// With `may_order`, a site that answers is asked to fetch the blob if one that is online can't be reached.
    pub(super) async fn search(&self, search: &Search<'_>, may_order: bool) -> Result<Found, SourceError> {
        let (Search { wanted, project, request, trail }, pace) = (search, self.throttle.pace());
        let (clock, name) = (&self.fetch.0.parts.clock, |site: &NodeKey| self.fetch.0.parts.site.name_of(site));
        let mut candidates = self.fetch.sites_to_ask(&self.member, wanted, *project, pace.as_deref(), trail).await;
        let was_cut_off = !self.history().cut_off.is_empty();
        let former: Vec<NodeKey> =
            self.history().cut_off.iter().copied().filter(|it| !candidates.contains(it)).collect();
        candidates.extend(former.into_iter().filter(|site| self.may_ask(site, wanted)));
        let (mut next, (tell, mut told)) = (candidates.iter().copied().peekable(), mpsc::channel(ASKED));
        let (mut waiting, mut failure, mut lacking, mut unreached) = (0_usize, None, Vec::new(), Vec::new());
        let mut late = clock.sleep(ANSWERS);
        loop {
            // Ask one more site in each round: after a negative response, or when the response is slow.
            if let Some(site) = next.next() {
                waiting += 1;
                trail.replied(&name(&site), SourceReply::Pending);
                // Rate-limited downloads are mostly idle, and a part must not wait for whole blobs: neither uses a
                // share.
                self.ask_one(site, (pace.is_none() && may_order).then_some(*project), request.clone(), tell.clone());
            } else if waiting == 0 {
                break;
            }
            // A suspect must not win the race against a sound site that is merely further away.
            let hedge = match next.peek() {
                Some(site) if self.fetch.0.suspects.has(*site, wanted.digest, self.now()) => DOUBT,
                Some(_) | None if pace.is_some() => PACED_HEDGE,
                Some(_) | None => HEDGE,
            };
            tokio::select! {
                Some((site, answer)) = told.recv() => {
                    waiting -= 1;
                    trail.replied(&name(&site), SourceReply::of(&answer));
                    self.history().answered(site, !matches!(answer, Err(SourceError::Unreachable(_))));
                    match answer {
                        Ok(found) => {
                            // An intermediate site keeps a copy for the next requester; a relay circuit does not.
                            if may_order && found.offer.size > SMALL_BLOB && found.source.is_relayed()
                                && let Some(between) = self.through_site_between(search, &lacking).await
                            {
                                return Ok(between);
                            }
                            let others = candidates.iter().copied().filter(|it| *it != site && !lacking.contains(it));
                            return Ok(Found { others: others.collect(), ..found });
                        }
                        Err(SourceError::Absent(_)) => lacking.push(site),
                        Err(SourceError::Broken(why)) => failure = Some(why),
                        Err(SourceError::Unreachable(why)) => {
                            unreached.push(site);
                            failure = Some(why);
                        }
                    }
                }
                () = clock.sleep(hedge), if next.len() > 0 => {}
                () = &mut late => {
                    failure = Some("the sites that may have it do not answer".into());
                    break;
                }
            }
        }
        // Sites that are known to be offline are not asked, and may have it.
        let away = self.fetch.away(project).await;
        if may_order
            && unreached.iter().any(|site| !away.contains(site))
            && let Some(found) = self.through_site_between(search, &lacking).await
        {
            return Ok(found);
        }
        if was_cut_off {
            // A site that fetched for this one answers, although its own link is still down.
            self.history().cut_off.extend(unreached.iter().chain(&away).take(ASKED));
        }
        // So may a site beyond the first few, or one that came back during the search.
        let roster = self.fetch.0.parts.site.records().present();
        let is_unasked =
            |it: &&NodeKey| **it != roster.me() && roster.may_hold(it, project) && !candidates.contains(it);
        let unasked =
            roster.keys().iter().find(is_unasked).map(|site| format!("{} was not asked: try again", name(site)));
        let away: Vec<String> = away.iter().map(name).collect();
        Err(match failure.or(unasked) {
            _ if !away.is_empty() => {
                let away = some(away.iter().map(String::as_str));
                SourceError::Unreachable(format!("no reachable site has it, and {away} can't be reached"))
            }
            Some(why) => SourceError::Unreachable(why),
            None => SourceError::Absent(format!("the mesh ({} sites asked)", candidates.len())),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn one_project_leaves_places_at_a_site_to_others() {
        let (shares, site, busy) = (LinkShares::default(), NodeKey([1; 32]), ScopeId([1; 32]));
        let mut running = Vec::new();
        for _ in 0..exchange::AT_ONCE {
            tokio::select! {
                biased;
                place = shares.take(site, busy, None) => running.push(place),
                () = std::future::ready(()) => {}
            }
        }
        assert_eq!(running.len(), FROM_SITE.slots_each);
        assert!(shares.take(site, busy, Some(500)).await.is_ok());
        assert!(shares.take(site, ScopeId([2; 32]), None).await.is_ok());
    }
}
