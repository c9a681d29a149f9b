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

use super::bases::{Base, BaseTag};
use super::choice::{is_worth_asking, is_worth_making};
use super::recipes::{Recipe, Stage, Target};
use super::wire::{ANSWER_LASTS, MAX_DATA, RECIPE, Reply, Request};
use crate::{TrafficDirection, Transfers};

/// The pause before a receiver is told to wait, which paces its requests.
const PENDING_PAUSE: Duration = Duration::from_millis(200);

async fn reply(to: &mut Responder<Vec<u8>>, reply: Reply, data: &[u8]) -> io::Result<()> {
    to.send(&[&canonical::encode(&reply)[..], data].concat()).await
}

impl Transfers {
    /// Adds the handler of requests for recipes.
    pub fn register(&self, protocols: &mut PeerProtocols) {
        protocols.add_streaming(&RECIPE, &Arc::new(self.clone()), Self::serve_recipe);
    }

    async fn serve_recipe(
        self: Arc<Self>,
        peer: NodeKey,
        request: Request,
        mut send: Responder<Vec<u8>>,
    ) -> io::Result<()> {
        match Box::pin(self.recipe_for(&peer, &request)).await? {
            Ok((base, recipe)) => {
                reply(&mut send, Reply::Offer(base, recipe.root), &[]).await?;
                self.send_range(&peer, &request, &recipe, &mut send).await?;
            }
            Err(answer) => reply(&mut send, answer, &[]).await?,
        }
        send.finish(Vec::new()).await
    }

    /// The recipe for a request, or else the reply. The peer must be entitled to the repository, and both layers must be
    /// in it.
    async fn recipe_for(&self, peer: &NodeKey, request: &Request) -> io::Result<Result<(BaseTag, Arc<Recipe>), Reply>> {
        let Request { scope, ref repository, layer: digest, size, class, .. } = *request;
        // A policy that came with the image may be stored and not yet in the model.
        self.0.parts.model.refresh().await.map_err(io::Error::other)?;
        let is_allowed = self.may_serve(peer, &scope, repository) && is_worth_asking(size, 0);
        let Some(project) = self.scope_of(repository).filter(|_| is_allowed) else { return Ok(Err(Reply::Refused)) };
        let target = Target { project, repository: repository.clone(), digest, size };
        let terms = SwarmTerms { class, ..SwarmTerms::default() };
        let all = PeerBlobRequest { scope, digest, size: Some(size), root: None, offset: 0, length: size, terms };
        // A download on the peer's order must go on, although the peer asks for none of its bytes.
        let follow = || drop(self.download_for(peer, &all, !self.is_metered_here()));
        let is_arriving = self.download_for(peer, &all, false).is_some();
        let row = self.0.parts.store.meta().blob(repository, &digest).await.map_err(io::Error::other)?;
        let row = row.filter(|row| row.quarantined.is_none() && row.size == size);

        let mut useless = Vec::new();
        for (tag, recipe) in request.bases.iter().filter_map(|tag| Some((*tag, self.recipe(&target, *tag)?))) {
            if recipe.stage() == Stage::Useless {
                useless.push(tag);
            } else if is_arriving || recipe.stage() != Stage::Receiving && row.is_some() {
                follow();
                return Ok(Ok((tag, recipe)));
            }
        }
        let named = request.bases.clone();
        let mut bases = self.likely_bases(repository, (digest, size), move |it| named.contains(&it.tag)).await?;
        bases.sort_by_key(|base| request.bases.iter().position(|tag| *tag == base.tag));
        let root = match row {
            _ if bases.is_empty() => return Ok(Err(Reply::Refused)),
            Some(row) => row.root,
            None if is_arriving => {
                follow();
                self.0.parts.clock.sleep(PENDING_PAUSE).await;
                return Ok(Err(Reply::Pending));
            }
            None => return Ok(Err(Reply::LacksLayer)),
        };
        let pays = |base: &Base| {
            let is_begun = self.recipe(&target, base.tag).is_some();
            !useless.contains(&base.tag)
                && (is_begun || is_worth_making(size, request.rate, self.0.deltas.recipes.backlog()))
        };
        let Some(base) = self.best_base(digest, bases).await.filter(pays) else { return Ok(Err(Reply::Refused)) };
        let recipe = self.open_recipe(&target, base, root, Stage::Making).await;
        Ok(recipe.map(|recipe| (base.tag, recipe)).map_err(|_| Reply::Refused))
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
