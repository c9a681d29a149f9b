//! The sender's side of a delta: finds or makes the recipe, and sends it while it grows.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use mesh::exchange::{PeerBlobRequest, SwarmTerms};
use protocol::canonical;
use protocol::identity::NodeKey;
use protocol::transfer::ARRIVAL_WAIT;
use site::blobs::read_part;
use site::rpc::{PeerProtocols, Responder};

use super::bases::{Base, tagged, tags};
use super::choice::{METERED, NoDelta, is_sender_the_limit, is_worth_asking};
use super::recipes::{Recipe, Stage, Target};
use super::wire::{ANSWER_LASTS, MAX_DATA, Reply, Request, Version};
use crate::{TrafficDirection, Transfers};

/// The pause before a receiver is told to wait, which paces its requests.
const PENDING_PAUSE: Duration = Duration::from_millis(200);

/// A recipe below this part of its layer is offered without a search for better bases.
const GOOD_ENOUGH: u64 = 25;

/// The recipes of one layer from which only the sender chooses bases.
const MAX_VARIANTS: usize = 4;

async fn reply(to: &mut Responder<Vec<u8>>, reply: Reply, data: &[u8]) -> io::Result<()> {
    to.send(&[&canonical::encode(&reply)[..], data].concat()).await
}

impl Transfers {
    /// Adds the handlers of requests for recipes.
    pub fn register(&self, protocols: &mut PeerProtocols) {
        let this = Arc::new(self.clone());
        for version in Version::NEWEST_FIRST {
            protocols.add_streaming(version.protocol(), &this, move |this, peer, request, send| {
                this.serve_recipe(version, peer, request, send)
            });
        }
    }

    async fn serve_recipe(
        self: Arc<Self>,
        version: Version,
        peer: NodeKey,
        (request, is_agreed, percent): (Request, bool, u8),
        mut send: Responder<Vec<u8>>,
    ) -> io::Result<()> {
        // A recipe that has begun to arrive is resumed.
        let is_busy = !is_agreed && send.held_back().is_some_and(|held| is_sender_the_limit(request.rate, held));
        let mut search = Box::pin(self.recipe_for(&peer, version, percent, &request, is_agreed, is_busy));
        // A silent link would count as dead.
        let found = loop {
            match self.0.parts.clock.within(ARRIVAL_WAIT / 2, &mut search).await {
                Some(found) => break found?,
                None => reply(&mut send, Reply::Comparing, &[]).await?,
            }
        };
        match found {
            Ok((bases, recipe)) => {
                reply(&mut send, Reply::Offer(tags(&bases), recipe.root), &[]).await?;
                self.send_range(&peer, &request, &recipe, &mut send).await?;
            }
            Err(answer) => reply(&mut send, answer, &[]).await?,
        }
        send.finish(Vec::new()).await
    }

    /// The recipe for a request, or else the reply. The peer must be entitled to the repository of the layer, and to
    /// that of each base. A busy sender offers only the recipes that it has.
    async fn recipe_for(
        &self,
        peer: &NodeKey,
        version: Version,
        percent: u8,
        request: &Request,
        is_agreed: bool,
        is_busy: bool,
    ) -> io::Result<Result<(Vec<Base>, Arc<Recipe>), Reply>> {
        let Request { scope, ref repository, layer: digest, size, class, .. } = *request;
        let format = version.format(percent);
        // A policy that came with the image may be stored and not yet in the model.
        self.0.parts.model.refresh().map_err(io::Error::other)?;
        let is_allowed = self.may_serve(peer, &scope, repository) && is_worth_asking(size, 0);
        let Some(project) = self.scope_of(repository).filter(|_| is_allowed) else { return Ok(Err(Reply::Refused)) };
        let target = Target { project, repository: repository.clone(), digest, size };
        let terms = SwarmTerms { class, ..SwarmTerms::default() };
        let all = PeerBlobRequest { scope, digest, size: Some(size), root: None, offset: 0, length: size, terms };
        // A download on the peer's order must go on, although the peer asks for none of its bytes.
        let follow = || drop(self.download_for(peer, &all, !self.is_metered_here()));
        let is_arriving = self.download_for(peer, &all, false).is_some();
        let row = self.0.parts.store.meta().blob(repository, &digest).map_err(io::Error::other)?;
        let row = row.filter(|row| row.quarantined.is_none() && row.size == size);

        let (this, site, named, layer) = (self.clone(), *peer, request.bases.clone(), target.clone());
        let is_usable = move |base: &Base| named.contains(&base.tag) && this.may_share(&site, &layer, base);
        // A recipe without bases comes first in the table.
        for (bases, recipe) in self.recipes(&target, format).into_iter().rev() {
            let is_good = is_arriving
                || recipe.stage() == Stage::Complete && !bases.is_empty() && recipe.len() < size / GOOD_ENOUGH;
            let fits = bases.iter().all(&is_usable) && if is_agreed { tags(&bases) == request.bases } else { is_good };
            if fits
                && recipe.stage() != Stage::Useless
                && (is_arriving || recipe.stage() != Stage::Receiving && row.is_some())
            {
                follow();
                return Ok(Ok((bases, recipe)));
            }
        }
        let declined = |cause| Ok(Err(Reply::Declined(cause)));
        if is_busy && row.is_some() {
            // Sites of 0.6.0 can't read the newer reason.
            return declined(if version == Version::V3 { NoDelta::TooSlow } else { NoDelta::BusySender });
        }
        let candidates = tagged(&self.candidates(&target, is_usable).await?, &request.bases);
        let is_promising = || {
            request.rate == METERED
                || candidates.iter().any(|base| base.repository == *repository)
                    && !self.0.deltas.given_up.lock().contains(&digest)
        };
        let root = match row {
            Some(row) => row.root,
            None if !is_arriving && !candidates.is_empty() => return Ok(Err(Reply::LacksLayer)),
            None if candidates.is_empty() || !is_promising() => return declined(NoDelta::Arriving),
            None => {
                follow();
                self.0.parts.clock.sleep(PENDING_PAUSE).await;
                return Ok(Err(Reply::Pending));
            }
        };
        // The peer's own choice of bases, which resumes a recipe after a restart, must not fill the queue.
        let chosen = if is_agreed && self.recipes(&target, format).len() >= MAX_VARIANTS {
            Err(NoDelta::NoRoom)
        } else if is_agreed {
            Some(candidates).filter(|bases| tags(bases) == request.bases).zip(Some(None)).ok_or(NoDelta::NoBase)
        } else {
            self.choose_bases(&target, format, candidates, request.rate).await
        };
        match chosen {
            Ok((_, Some(needed))) if percent < needed => Ok(Err(Reply::Needs(needed))),
            Ok((bases, _)) => match self.open_recipe(&target, format, &bases, root, Stage::Making).await {
                Ok(recipe) if recipe.stage() == Stage::Useless => declined(NoDelta::Unrelated),
                Ok(recipe) => Ok(Ok((bases, recipe))),
                Err(_) => declined(NoDelta::NoRoom),
            },
            Err(cause) => declined(cause),
        }
    }

    /// Ends early when the recipe does not grow, so that the peer can tell a slow encoder from a dead link.
    async fn send_range(
        &self,
        peer: &NodeKey,
        request: &Request,
        recipe: &Recipe,
        to: &mut Responder<Vec<u8>>,
    ) -> io::Result<()> {
        let (parts, kind) = (&self.0.parts, (TrafficDirection::Sent, self.link_to(peer), request.class));
        let (mut at, end) = (request.offset, request.offset.saturating_add(request.length));
        let (name, deadline) = (parts.site.name_of(peer), parts.clock.monotonic() + ANSWER_LASTS);
        while at < end && parts.clock.monotonic() < deadline {
            let Some(len) = parts.clock.within(ARRIVAL_WAIT, recipe.beyond(at)).await else { break };
            if len <= at {
                let last = if recipe.stage() == Stage::Complete { Reply::End } else { Reply::Refused };
                return reply(to, last, &[]).await;
            }
            let step = (len.min(end) - at).min(MAX_DATA as u64);
            reply(to, Reply::Data, &read_part(&parts.scope, &recipe.file, at, step as usize).await?).await?;
            self.0.transfers.traffic.add(&name, kind, step);
            at += step;
        }
        Ok(())
    }
}
