//! The search for a site that has stored a blob: the likeliest is asked first, the next one soon after, and the first
//! that has it wins. Content counts as absent only when every site that may hold the project has confirmed that.

use std::sync::Arc;
use std::time::Duration;

use mesh::exchange::{PeerBlobAnswer, PeerBlobRequest, Supply};
use protocol::RepositoryName;
use protocol::identity::NodeKey;
use protocol::overlay::Role;
use protocol::presence::Liveness;
use protocol::record::ScopeId;
use protocol::roster::Roster as _;
use protocol::transfer::SMALL_BLOB;
use site::some;
use tokio::sync::mpsc;

use crate::candidates::{ASKED, Candidates};
use crate::peers::{FirstRange, Found, Peers, Search};
use crate::request::PeerSource;
use crate::{SourceError, SourceReply, Transfers};

/// The time to wait for one site before also asking the next.
pub(super) const HEDGE: Duration = Duration::from_millis(400);

/// The same for a rate-limited download. Two sites that both respond would spend its budget twice.
const PACED_HEDGE: Duration = Duration::from_secs(2);

/// The same before a suspect or a leaf is asked, and before a leaf asks beyond its hubs.
pub(super) const DOUBT: Duration = Duration::from_secs(4);

/// Longest wait for all of them.
const ANSWERS: Duration = Duration::from_secs(20);

/// The answer of one site.
pub(super) type Answer = (NodeKey, Result<Found, SourceError>);

/// The sites that may hold a project, and have neither a link nor a recent status here.
#[derive(Default)]
pub(super) struct Unseen {
    offline: Vec<NodeKey>,
    /// Those that others report as online, or may yet.
    pub(super) distant: Vec<NodeKey>,
    /// The offline ones without a report of their loss. Their statuses may be on their way.
    uncertain: Vec<NodeKey>,
}

impl Transfers {
    /// Whether a site that may hold this repository's images is known to be offline.
    pub async fn misses_a_site(&self, repository: &RepositoryName) -> bool {
        let Some(scope) = self.scope_of(repository) else { return false };
        !self.unseen(&scope).await.offline.is_empty()
    }

    pub(super) async fn unseen(&self, scope: &ScopeId) -> Unseen {
        let (site, mut unseen) = (&self.0.parts.site, Unseen::default());
        let Some(member) = site.member() else { return unseen };
        let Some(picture) = member.picture().await else { return unseen };
        let roster = site.records().present();
        for seen in picture.sites.iter().filter(|it| it.liveness != Liveness::Online && roster.may_hold(&it.key, scope))
        {
            let is_offline = seen.liveness == Liveness::Offline;
            unseen.uncertain.extend((is_offline && !seen.is_lost).then_some(seen.key));
            if is_offline { &mut unseen.offline } else { &mut unseen.distant }.push(seen.key);
        }
        unseen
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
    /// used. A download that has to wait for its turn asks without a range, so the search never waits for the queue.
    pub(super) fn ask_one(
        &self,
        site: NodeKey,
        share: Option<ScopeId>,
        mut request: PeerBlobRequest,
        tell: mpsc::Sender<Answer>,
    ) {
        let (fetch, source) = (self.fetch.clone(), self.source(site, Supply::Stored));
        self.fetch.0.parts.scope.spawn("request for a blob", async move {
            let asked = async {
                source.connect().await?;
                let mut turns = share.map(|project| fetch.0.queues.join(site, project));
                if turns.as_mut().is_some_and(|turns| !turns.is_due(fetch.0.parts.clock.monotonic())) {
                    request.length = 0;
                }
                Ok(Found { turns, ..fetch.ask_for_offer(source, request).await? })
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
        let Candidates { ranked: mut candidates, further } =
            self.fetch.sites_to_ask(&self.member, wanted, *project, pace.as_deref(), trail).await;
        let was_cut_off = !self.history().cut_off.is_empty();
        let former: Vec<NodeKey> =
            self.history().cut_off.iter().copied().filter(|it| !candidates.contains(it)).collect();
        candidates.extend(former.into_iter().filter(|site| self.may_ask(site, wanted)));
        let (mut next, (tell, mut told)) = (candidates.iter().copied().peekable(), mpsc::channel(ASKED));
        let (mut waiting, mut failure, mut lacking, mut unreached) = (0_usize, None, Vec::<NodeKey>::new(), Vec::new());
        let neighbours = self.member.neighbours().await;
        let has_role = |site: &NodeKey, role| neighbours.get(site).is_some_and(|(_, known)| *known == role);
        let is_leaf = candidates.iter().any(|site| has_role(site, Role::Hub));
        // Rate-limited downloads are mostly idle, and a part must not wait for whole blobs: neither uses a share.
        let share = (pace.is_none() && may_order && !wanted.is_small()).then_some(*project);
        // The first sites of `lacking` have had their order.
        let (mut late, mut ordered) = (clock.sleep(ANSWERS), 0);
        loop {
            // A hub knows more holders than its leaf, and keeps a copy for its other leaves.
            if may_order
                && ordered == 0
                && let Some(hub) = lacking.iter().position(|site| has_role(site, Role::Hub))
                && let Some(beyond) = next.peek().copied().filter(|site| !neighbours.contains_key(site))
                && !self.fetch.unseen(project).await.offline.contains(&beyond)
            {
                lacking.swap(0, hub);
                if let Some(found) = self.through_site_between(search, &lacking[..1]).await {
                    return Ok(found);
                }
                (late, ordered) = (clock.sleep(ANSWERS), 1);
            }
            // Ask one more site in each round: after a negative response, or when the response is slow.
            if let Some(site) = next.next() {
                waiting += 1;
                trail.replied(&name(&site), SourceReply::Pending);
                self.ask_one(site, share, request.clone(), tell.clone());
            } else if waiting == 0 {
                break;
            }
            // A suspect must not win the race against a sound site that is merely further away.
            let hedge = match next.peek() {
                Some(site) if self.fetch.0.suspects.has(*site, wanted.digest, self.now()) => DOUBT,
                Some(site) if has_role(site, Role::Leaf) || is_leaf && !neighbours.contains_key(site) => DOUBT,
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
                                && let Some(between) = self.through_site_between(search, &lacking[ordered..]).await
                            {
                                return Ok(between);
                            }
                            let others = candidates.iter().copied().filter(|it| *it != site && !lacking.contains(it));
                            return Ok(Found { others: others.filter(|it| further.contains(it)).collect(), ..found });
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
        let Unseen { offline: away, distant, uncertain } = self.fetch.unseen(project).await;
        // Another site may know a holder among the distant ones.
        let may_be_distant = (share.is_some() || is_leaf) && distant.iter().any(|site| !candidates.contains(site));
        // On an order, only the site that pushed the image is worth further orders.
        let pushers = wanted.image.and_then(|image| self.fetch.pushers_of(&wanted.repository, &image).ok());
        let may_have_it = |site| self.passed.is_empty() || pushers.iter().flatten().any(|pusher| pusher == site);
        // Its first status may have come during the search.
        let is_new = |site: &NodeKey| !candidates.contains(site) && !away.contains(site);
        if may_order
            && (may_be_distant
                || pushers.iter().flatten().any(|site| is_new(site) && self.may_ask(site, wanted))
                || uncertain.iter().any(may_have_it)
                || unreached.iter().any(|site| !away.contains(site)))
            && let Some(found) = self.through_site_between(search, &lacking[ordered..]).await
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
