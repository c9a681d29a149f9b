//! Tags of projects that have a home: that site alone commits them, so others hand theirs to it. Owns no state.
//!
//! What a tag shall name is kept whole where it was pushed, and its record travels as any; so what is handed on is small, and
//! the home gets the bytes as it gets all others.

use std::fmt;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::time::Duration;

use mesh::link::Exchange;
use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::{Digest, ProjectName, RepositoryName, Tag, canonical};
use serde::{Deserialize, Serialize};

use super::forward::ForwardError;
use super::site::Site;

/// What such an exchange begins with.
pub const HEAD: &[u8] = b"tags/1";

/// Longest of its words: a hundred tags.
const MAX_WORD: usize = 32 * 1024;

/// How long the home may take: it may have to get the bytes first.
const ANSWER: Duration = Duration::from_secs(120);

/// Tags that somebody wants to name a manifest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HomeTagRequest {
    /// The id under which both sites tell of it.
    pub request: String,
    /// Who wants it.
    pub actor: String,
    /// Where.
    pub repository: RepositoryName,
    /// What they shall name.
    pub digest: Digest,
    /// Which.
    pub tags: Vec<Tag>,
    /// Whether none of them may be there.
    pub are_new: bool,
}

impl HomeTagRequest {
    /// Says which project is meant: at its home the name may be another's by now. It stands behind the id of the request, which
    /// homes of an earlier version tell of as it is.
    #[must_use]
    pub fn within(mut self, project: &ScopeId) -> Self {
        self.request = format!("{}@{project}", self.request);
        self
    }

    /// Takes out which project is meant; `None`: an earlier version asks, which says a name alone.
    fn take_project(&mut self) -> Option<String> {
        let (request, project) = self.request.rsplit_once('@')?;
        let is_scope = project.len() == 64 && project.bytes().all(|byte| byte.is_ascii_hexdigit());
        let taken = is_scope.then(|| (request.to_owned(), project.to_owned()))?;
        self.request = taken.0;
        Some(taken.1)
    }
}

/// What the home says.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HomeVerdict {
    /// They name it, durably.
    Done,
    /// The manifest, or what it names, is not there yet: it is on its way, or will be asked for again.
    NotYet,
    /// This one is there already.
    Exists(Tag),
    /// Nothing came of it, and nothing will: why.
    Refused(String),
}

/// An answer on its way.
pub type HomeVerdictFuture<'a> = Pin<Box<dyn Future<Output = HomeVerdict> + Send + 'a>>;

/// What commits tags here that other sites want.
pub trait Home: fmt::Debug + Send + Sync + 'static {
    /// The scope of the project that has this name now.
    fn scope(&self, project: &ProjectName) -> Option<ScopeId>;

    /// Commits them in the project of this scope, or says why not.
    fn tag(&self, peer: NodeKey, project: ScopeId, tagging: HomeTagRequest) -> HomeVerdictFuture<'_>;
}

impl Site {
    /// Has the home of a project commit tags. A site that does not hold the project is told nothing.
    pub async fn tag_at(
        &self,
        home: &str,
        project: Option<&ScopeId>,
        tagging: &HomeTagRequest,
    ) -> Result<HomeVerdict, ForwardError> {
        let away = || ForwardError::Unreachable(format!("the site {home}"));
        let node = self.node_let_in(home).ok_or_else(away)?;
        // Checked at each push, because the home's name can pass to a site with other projects.
        if !self.records().present().would_hold(&node, project, &tagging.repository.project()) {
            return Ok(HomeVerdict::Refused("it was not invited for this project; change tag_home".into()));
        }
        let member = self.member().ok_or(ForwardError::Alone)?;
        let asked = async {
            let (mut send, mut recv) = member.open(node, HEAD).await?;
            recv.allow(2 * MAX_WORD as u64);
            send.send(canonical::encode(tagging).into()).await.map_err(io::Error::other)?;
            send.finish().await.map_err(io::Error::other)?;
            let word = recv.next_within(MAX_WORD).await.map_err(io::Error::other)?;
            canonical::decode(&word.ok_or(io::ErrorKind::UnexpectedEof)?).map_err(io::Error::other)
        };
        let answer: io::Result<HomeVerdict> = tokio::select! {
            answer = asked => answer,
            () = self.clock().sleep(ANSWER) => Err(io::ErrorKind::TimedOut.into()),
        };
        // To say the same again is no harm, so it does not matter whether it was heard.
        answer.map_err(|error| {
            tracing::info!(home, %error, request = tagging.request, "a project's home site did not answer");
            away()
        })
    }
}

/// Commits tags for a peer. Allowed if the peer's grant may tag in this project; such a peer is trusted to name the
/// user.
///
/// # Errors
/// What went wrong with the link.
pub(super) async fn serve(home: &dyn Home, site: &Site, peer: NodeKey, exchange: Exchange) -> io::Result<()> {
    let Exchange { mut send, mut recv, .. } = exchange;
    recv.allow(2 * MAX_WORD as u64);
    let word = recv.next_within(MAX_WORD).await.map_err(io::Error::other)?;
    let mut tagging =
        word.and_then(|word| canonical::decode::<HomeTagRequest>(&word).ok()).ok_or(io::ErrorKind::InvalidData)?;
    let (name, meant) = (tagging.repository.project(), tagging.take_project());
    let may = home
        .scope(&name)
        .filter(|scope| meant.is_none_or(|meant| meant == scope.to_string()))
        .filter(|scope| site.records().present().may_tag(&peer, scope, &name));
    let verdict = match may {
        Some(project) => home.tag(peer, project, tagging).await,
        None => HomeVerdict::Refused(
            "the name now belongs to a different project, or the forwarding site may not tag in this project".into(),
        ),
    };
    send.send(canonical::encode(&verdict).into()).await.map_err(io::Error::other)?;
    send.finish().await.map_err(io::Error::other)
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
            assert_eq!(sent.take_project(), None, "as an earlier version asks");
        }
    }
}
