//! Asks other sites whether blobs could be fetched now, without fetching them.

use std::sync::Arc;

use api_types::inspect::TransferKind;
use mesh::exchange::{MAX_ASKED, have};
use mesh::member::MeshMember;
use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::roster::Roster as _;
use protocol::{Digest, RepositoryName};
use site::blobs::repository_scope;
use tokio::sync::mpsc;

use crate::candidates::ASKED;
use crate::search::{DOUBT, HEDGE};
use crate::{FetchBasis, TransferSubject, Transfers};

impl Transfers {
    /// Whether each of these blobs is at a reachable site. It queries the sites that a download would, in the same
    /// order. The caller bounds the time.
    #[base::boxed]
    pub async fn are_available(&self, repository: &RepositoryName, mut blobs: Vec<Digest>) -> bool {
        blobs.truncate(MAX_ASKED);
        let (Some(member), Some(last)) = (self.0.parts.site.member(), blobs.last()) else { return blobs.is_empty() };
        let Ok(Some(wanted)) = self.wanted(repository, last).await else { return false };
        let Some(scope) = wanted.project else { return false };
        let trail = self.begin_transfer(TransferSubject::of(&wanted, TransferKind::Blob));
        trail.forget();
        let mut sites = self.sites_to_ask(member, &wanted, scope, None, &trail).await.ranked.into_iter();
        // The question names what a download would, or it would tell of blobs in repositories that the asker may not read.
        let is_confined = matches!(wanted.basis, FetchBasis::Repository(..));
        let scope = if is_confined { repository_scope(&scope, repository) } else { scope };
        let ((answers, mut answered), asked) = (mpsc::channel(ASKED), Arc::<[Digest]>::from(blobs.as_slice()));
        let mut waiting = 0_usize;
        while !blobs.is_empty() && (waiting > 0 || sites.len() > 0) {
            if let Some(site) = sites.next() {
                let (this, member, asked, answers) =
                    (self.clone(), Arc::clone(member), Arc::clone(&asked), answers.clone());
                waiting += 1;
                self.0.parts.scope.spawn("question about blobs", async move {
                    tokio::select! {
                        had = this.ask_site_for(&member, site, scope, &asked) => drop(answers.send((site, had)).await),
                        () = answers.closed() => {}
                    }
                });
            }
            tokio::select! {
                Some((site, had)) = answered.recv() => {
                    waiting -= 1;
                    let now = self.0.parts.clock.monotonic();
                    for (blob, _) in asked.iter().zip(had).filter(|(blob, had)| *had && !self.0.suspects.has(site, **blob, now)) {
                        blobs.retain(|missing| missing != blob);
                    }
                }
                () = self.0.parts.clock.sleep(HEDGE), if sites.len() > 0 => {}
            }
        }
        blobs.is_empty()
    }

    /// Whether the source of a pushed manifest has a blob that its record does not claim; `None` if that is unknown now.
    /// The pushers know it, and so may a `holder` of the image. The caller bounds the time.
    #[base::boxed]
    pub async fn source_has(
        &self,
        repository: &RepositoryName,
        manifest: &Digest,
        blob: Digest,
        holder: Option<NodeKey>,
    ) -> Option<bool> {
        let (Some(member), Some(scope)) = (self.0.parts.site.member(), self.scope_of(repository)) else {
            return Some(false);
        };
        let roster = self.0.parts.site.records().present();
        let said = self.said(scope, repository, manifest).ok()?;
        let mut sites = Vec::from_iter(holder.into_iter().chain(said.authors));
        sites.dedup();
        sites.retain(|site| *site != roster.me());
        let (mut is_silent, mut has_left) = (false, said.is_repeated);
        for site in sites {
            if !roster.may_hold(&site, &scope) {
                has_left = true;
                continue;
            }
            // A site that is offline must leave time for the others.
            let asked = [blob];
            let question = self.ask_site_for(member, site, repository_scope(&scope, repository), &asked);
            let had = self.0.parts.clock.within(DOUBT, question).await;
            match had.unwrap_or_default().first() {
                Some(true) => return Some(true),
                Some(false) => {}
                None => is_silent = true,
            }
        }
        if (is_silent || has_left) && self.are_available(repository, vec![blob]).await {
            return Some(true);
        }
        // A site without a link has asked nobody.
        let is_unknown = is_silent || has_left && member.neighbours().await.is_empty();
        (!is_unknown).then_some(false)
    }

    /// For each blob, whether a site has it; empty if the site does not respond. A dead link may still look alive, so a
    /// second one is tried.
    async fn ask_site_for(&self, member: &MeshMember, site: NodeKey, scope: ScopeId, blobs: &[Digest]) -> Vec<bool> {
        for _ in 0..2 {
            let Ok(link) = member.link(site).await else { break };
            tokio::select! {
                Ok(had) = have(&link, &scope, blobs) => return had,
                _ = link.closed() => {}
                () = self.0.parts.clock.sleep(DOUBT) => {}
            }
            member.doubt(&link);
        }
        Vec::new()
    }
}
