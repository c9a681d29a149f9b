//! Tags of projects that have a home. Only that site commits them, so other sites forward their tag requests to it.
//!
//! The image is stored whole where it was pushed, and its record replicates as usual. So the request is small, and the
//! home fetches the bytes like any others.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::{Digest, ProjectName, RepositoryName, Tag};
use serde::{Deserialize, Serialize};

use crate::forward::ForwardError;
use crate::membership::Site;
use crate::rpc::{Callers, Message, PeerProtocol, Route};

/// A request has room for a hundred tags. The home may have to fetch the bytes before it replies.
pub const TAGS: PeerProtocol<HomeTagRequest, HomeReply> = PeerProtocol {
    head: "tags/1",
    callers: Callers::Members,
    request: Message::canonical(32 * 1024),
    reply: Message::canonical(32 * 1024),
    route: Route::Separate,
    timeout: Duration::from_secs(120),
};

/// A request to point tags at a manifest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HomeTagRequest {
    /// The request id that both sites log.
    pub request: String,
    /// The name of the caller.
    pub actor: String,
    /// The repository.
    pub repository: RepositoryName,
    /// The digest of the manifest.
    pub digest: Digest,
    /// The tags.
    pub tags: Vec<Tag>,
    /// Whether none of the tags may exist yet.
    pub are_new: bool,
}

impl HomeTagRequest {
    /// Adds the project's scope, because at the home the name may belong to another project by now. It is appended to
    /// the request id, since the message has no field for it.
    #[must_use]
    pub fn within(mut self, project: &ScopeId) -> Self {
        self.request = format!("{}@{project}", self.request);
        self
    }

    /// Removes the project's scope from the request id and returns it; `None` if the request has only the name.
    fn take_project(&mut self) -> Option<String> {
        let (request, project) = self.request.rsplit_once('@')?;
        let is_scope = project.len() == 64 && project.bytes().all(|byte| byte.is_ascii_hexdigit());
        let taken = is_scope.then(|| (request.to_owned(), project.to_owned()))?;
        self.request = taken.0;
        Some(taken.1)
    }
}

/// The home's reply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HomeReply {
    /// The tags are committed durably.
    Done,
    /// The manifest or its content is not there yet: it is in transit, or will be requested again.
    NotYet,
    /// This tag exists already.
    Exists(Tag),
    /// The request is rejected permanently, for this reason.
    Refused(String),
}

/// The future of a home's reply.
pub type HomeReplyFuture<'a> = Pin<Box<dyn Future<Output = HomeReply> + Send + 'a>>;

/// The handler that commits tags here for other sites.
pub trait Home: fmt::Debug + Send + Sync + 'static {
    /// The scope of the project that has this name now.
    fn scope(&self, project: &ProjectName) -> Option<ScopeId>;

    /// Commits the tags in the project of this scope, or returns the reason for not doing so.
    fn tag(&self, peer: NodeKey, project: ScopeId, tagging: HomeTagRequest) -> HomeReplyFuture<'_>;
}

impl Site {
    /// Asks the home of a project to commit tags. Nothing is sent to a site that does not hold the project.
    pub async fn tag_at(
        &self,
        home: &str,
        project: Option<&ScopeId>,
        tagging: &HomeTagRequest,
    ) -> Result<HomeReply, ForwardError> {
        let away = || ForwardError::Unreachable(format!("the site {home}"));
        let node = self.node_let_in(home).ok_or_else(away)?;
        // Checked at each push, because the home's name can pass to a site with other projects.
        if !self.records().present().would_hold(&node, project, &tagging.repository.project()) {
            return Ok(HomeReply::Refused("it was not invited for this project; change tag_home".into()));
        }
        self.member().ok_or(ForwardError::Alone)?;
        // The request is idempotent, so it does not matter whether it arrived.
        self.call(&TAGS, node, tagging).await.map_err(|error| {
            tracing::info!(home, %error, request = tagging.request, "a project's home site did not answer");
            away()
        })
    }
}

/// Commits tags for a peer. Allowed if the peer's grant may tag in this project; such a peer is trusted to name the
/// user.
pub async fn serve(home: &dyn Home, site: &Site, peer: NodeKey, mut tagging: HomeTagRequest) -> HomeReply {
    let (name, meant) = (tagging.repository.project(), tagging.take_project());
    let may = home
        .scope(&name)
        .filter(|scope| meant.is_none_or(|meant| meant == scope.to_string()))
        .filter(|scope| site.records().present().may_tag(&peer, scope, &name));
    match may {
        Some(project) => home.tag(peer, project, tagging).await,
        None => HomeReply::Refused(
            "the name now belongs to a different project, or the forwarding site may not tag in this project".into(),
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn which_project_is_meant_travels_with_the_request() {
        let digest = Digest::sha256(b"x");
        for request in ["r-1", "", "a@b"] {
            let (repository, tags) = ("shop/app".parse().unwrap(), vec!["v1".parse().unwrap()]);
            let tagging = HomeTagRequest {
                request: request.into(),
                actor: "ann".into(),
                repository,
                digest,
                tags,
                are_new: false,
            };
            let mut sent = tagging.clone().within(&ScopeId([7; 32]));
            assert_eq!(sent.take_project(), Some(ScopeId([7; 32]).to_string()));
            assert_eq!(sent, tagging);
            assert_eq!(sent.take_project(), None);
        }
    }
}
