//! The audit log as it is searched, and what is noted in it that is no change of the store. No state.

use std::sync::Arc;

use protocol::record::ScopeId;
use protocol::{Digest, Reference, RepositoryName};
use serde_json::json;

use super::Registry;
use crate::auth::Actor;
use crate::policy::{Permission, Permit, ProjectPermit, Pull, Resource as Of, Sight, SystemPermit, Verb};
use storage::audit::{AuditError, Draft, EventType, Filter, Found, Order, Resource, Told};
use storage::meta::{Credential, Operation};

/// Longest name of someone who only said who they are, in characters.
const CLAIMED: usize = 255;

/// Which entries, in which order.
#[derive(Clone, Debug, Default)]
pub struct Asked {
    /// The filter. Its project list is replaced by the projects that the caller may see.
    pub filter: Filter,
    /// Which first.
    pub order: Order,
    /// How many are left out at the beginning.
    pub offset: u64,
    /// Most entries.
    pub limit: usize,
}

impl Registry {
    /// Entries of all projects and of none.
    ///
    /// # Errors
    /// [`AuditError`].
    pub async fn acts(&self, _permit: &SystemPermit, asked: Asked) -> Result<Found, AuditError> {
        let Asked { filter, order, offset, limit } = asked;
        self.upkeep.audit().page(Filter { projects: None, ..filter }, order, offset, limit).await
    }

    /// Entries of one project.
    ///
    /// # Errors
    /// [`AuditError`].
    pub async fn acts_in(&self, permit: &ProjectPermit, asked: Asked) -> Result<Found, AuditError> {
        self.acts_of(vec![permit.project().scope], asked).await
    }

    /// Entries of the projects whose log may be read: none of no project.
    ///
    /// # Errors
    /// [`AuditError`].
    pub async fn acts_seen(&self, sight: &Sight, asked: Asked) -> Result<Found, AuditError> {
        const LIST: Permission = Permission::new(Of::Log, Verb::List);
        let projects = self.directory.read(|book| {
            book.projects()
                .filter(|project| sight.has(book, LIST, &project.name))
                .map(|project| project.scope)
                .collect::<Vec<_>>()
        });
        if projects.is_empty() {
            return Ok(Found { complete: true, ..Found::default() });
        }
        self.acts_of(projects, asked).await
    }

    async fn acts_of(&self, projects: Vec<ScopeId>, asked: Asked) -> Result<Found, AuditError> {
        let Asked { filter, order, offset, limit } = asked;
        self.upkeep.audit().page(Filter { projects: Some(projects), ..filter }, order, offset, limit).await
    }

    /// What an account does is written each time; what anybody can do without one is counted.
    pub(super) fn note(&self, actor: &Actor, request: &Arc<str>, told: Told) {
        let draft = Draft { act: self.act(actor, request), told };
        if actor.via.credential == Credential::None {
            self.audit_sink().note_repeated(draft);
        } else {
            self.audit_sink().note(draft);
        }
    }

    /// Notes that someone came in: by a password, for a token or a session of a browser.
    pub fn note_login(&self, actor: &Actor, request: &Arc<str>) {
        let told = Told::done(Operation::Login, Resource::User, actor.name.as_ref());
        self.note(actor, request, told);
    }

    /// Notes that someone showed a wrong password, under the name they said. The name is anything, and it may come again
    /// and again.
    pub fn note_failed_login(&self, name: &str, actor: &Actor, request: &Arc<str>) {
        let name: Arc<str> = name.chars().take(CLAIMED).collect::<String>().into();
        let told = Told::done(Operation::Login, Resource::User, name.as_ref()).refused("UNAUTHORIZED");
        let act = self.act(&Actor { name, via: actor.via }, request);
        self.audit_sink().note_repeated(Draft { act, told });
    }

    /// Notes that someone left: ended a session of a browser.
    pub fn note_logout(&self, actor: &Actor, request: &Arc<str>) {
        let told = Told::done(Operation::Logout, Resource::User, actor.name.as_ref());
        self.note(actor, request, told);
    }

    /// Notes that someone got a manifest.
    pub fn note_pull(&self, permit: &Permit<Pull>, reference: &Reference, digest: &Digest, request: &Arc<str>) {
        if !self.audit_sink().writes(EventType { operation: Operation::Pull, kind: Resource::Artifact }) {
            return;
        }
        let repository = permit.repository();
        let name = match reference {
            Reference::Tag(tag) => format!("{repository}:{tag}"),
            Reference::Digest(digest) => format!("{repository}:{digest}"),
        };
        let told = Told::done(Operation::Pull, Resource::Artifact, name);
        let told = self.told_in(repository, told);
        let told = Told { after: Some(json!({ "digest": digest })), ..told };
        self.note(permit.actor(), request, told);
    }

    /// Notes that a cache was told to let go of an image.
    pub(super) fn note_uncached(
        &self,
        actor: &Actor,
        repository: &RepositoryName,
        image: &Digest,
        freed: u64,
        request: &Arc<str>,
    ) {
        if !self.audit_sink().writes(EventType { operation: Operation::Delete, kind: Resource::Artifact }) {
            return;
        }
        let told = Told::done(Operation::Delete, Resource::Artifact, format!("{repository}:{image}"));
        let told = self.told_in(repository, told);
        let told = Told { before: Some(json!({ "cached": true, "freed_bytes": freed })), ..told };
        self.note(actor, request, told);
    }

    /// The same, told of the project that has the name now; of none when there is no such project.
    fn told_in(&self, repository: &RepositoryName, told: Told) -> Told {
        let name = repository.project();
        match self.directory.read(|book| book.project(&name).map(|project| project.scope)) {
            Some(scope) => told.within(name, Some(scope)),
            None => told,
        }
    }

    /// Notes a change that was asked for at another site than the one that makes it, and `how` it travelled.
    pub fn note_travelled(
        &self,
        (operation, kind): (Operation, Resource),
        path: &str,
        (how, status): (serde_json::Value, u16),
        actor: &Actor,
        request: &Arc<str>,
    ) {
        let told = Told { after: Some(how), ..Told::done(operation, kind, path) };
        self.note(actor, request, if status < 400 { told } else { told.refused(&status.to_string()) });
    }

    /// Notes that something that would change something was refused.
    pub fn note_refusal(&self, refusal: Refusal<'_>, actor: &Actor, request: &Arc<str>) {
        let Refusal { operation, kind, path, repository, route, code } = refusal;
        let mut told = Told::done(operation, kind, path).refused(code);
        told.after = Some(json!({ "route": route }));
        // Of a project that is there: its administrators are to know; names anyone may make up are no lists of the index.
        if let Some(repository) = repository {
            told = self.told_in(repository, told);
        }
        self.note(actor, request, told);
    }
}

/// Something that was refused.
#[derive(Clone, Copy, Debug)]
pub struct Refusal<'a> {
    /// What would have been done.
    pub operation: Operation,
    /// With what kind of thing.
    pub kind: Resource,
    /// Where.
    pub path: &'a str,
    /// The repository of a registry client's request.
    pub repository: Option<&'a RepositoryName>,
    /// The label of the route.
    pub route: &'a str,
    /// The code of the error.
    pub code: &'a str,
}
