//! The audit log as it is searched, and what is noted in it that is no change of the store.

use std::sync::Arc;

use protocol::record::ScopeId;
use protocol::{Digest, Reference, RepositoryName, Tag};
use serde_json::json;

use super::Registry;
use super::security::PullRefusal;
use crate::auth::{Actor, PrincipalKind};
use crate::policy::{Permission, Permit, ProjectPermit, PullRight, Resource, Sight, SystemPermit, Verb};
use storage::audit::{
    AuditDraft, AuditError, AuditEvent, AuditFilter, AuditOrder, AuditPage, AuditResource, EventType, PullKind,
};
use storage::meta::{Credential, Operation};

/// Longest name of someone who only said who they are, in characters.
const CLAIMED: usize = 255;

/// Which entries, in which order.
#[derive(Clone, Debug, Default)]
pub struct AuditQuery {
    /// The filter. Its project list is replaced by the projects that the caller may see.
    pub filter: AuditFilter,
    /// Which first.
    pub order: AuditOrder,
    /// How many are left out at the beginning.
    pub offset: u64,
    /// Most entries.
    pub limit: usize,
}

impl Registry {
    /// Entries of all projects and of none.
    pub async fn acts(&self, _permit: &SystemPermit, asked: AuditQuery) -> Result<AuditPage, AuditError> {
        self.acts_of(None, asked).await
    }

    /// Entries of one project.
    pub async fn acts_in(&self, permit: &ProjectPermit, asked: AuditQuery) -> Result<AuditPage, AuditError> {
        self.acts_of(Some(vec![permit.project().scope]), asked).await
    }

    /// Entries of the projects whose log may be read: none of no project.
    pub async fn acts_seen(&self, sight: &Sight, asked: AuditQuery) -> Result<AuditPage, AuditError> {
        const LIST: Permission = Permission::new(Resource::Log, Verb::List);
        let projects = self.directory.read(|book| {
            book.projects()
                .filter(|project| sight.has(book, LIST, &project.name))
                .map(|project| project.scope)
                .collect::<Vec<_>>()
        });
        if projects.is_empty() {
            return Ok(AuditPage { complete: true, ..AuditPage::default() });
        }
        self.acts_of(Some(projects), asked).await
    }

    /// A page that includes the entries of all requests that have been answered.
    async fn acts_of(&self, projects: Option<Vec<ScopeId>>, asked: AuditQuery) -> Result<AuditPage, AuditError> {
        let AuditQuery { filter, order, offset, limit } = asked;
        self.announce_audit(self.upkeep.audit().flush().await).await;
        self.upkeep.audit().page(AuditFilter { projects, ..filter }, order, offset, limit).await
    }

    /// What an account does is written each time; what anybody can do without one is counted.
    pub(super) fn note(&self, actor: &Actor, request: &Arc<str>, mut told: AuditEvent) {
        // The name of another project's robot names that project, so only the system's log gets the entry.
        let home = || self.directory.read(|book| book.robot_called(&actor.name)?.scope);
        if told.scope.is_some_and(|scope| home().is_some_and(|home| home != scope)) {
            (told.project, told.scope) = (None, None);
        }
        let draft = AuditDraft { act: self.act(actor, request), told };
        if actor.via.credential == Credential::None {
            self.audit_sink().note_repeated(draft);
        } else {
            self.audit_sink().note(draft);
        }
    }

    /// Notes that someone came in: by a password, for a token or a session of a browser.
    pub fn note_login(&self, actor: &Actor, request: &Arc<str>) {
        let told = AuditEvent::done(Operation::Login, AuditResource::User, actor.name.as_ref());
        self.note(actor, request, told);
    }

    /// Notes that someone showed a wrong password, under the name they said. The name is anything, and it may come again
    /// and again.
    pub fn note_failed_login(&self, name: &str, actor: &Actor, request: &Arc<str>) {
        let name: Arc<str> = name.chars().take(CLAIMED).collect::<String>().into();
        let told = AuditEvent::done(Operation::Login, AuditResource::User, name.as_ref()).refused("UNAUTHORIZED");
        let act = self.act(&Actor { name, via: actor.via }, request);
        self.audit_sink().note_repeated(AuditDraft { act, told });
    }

    /// Notes that someone left: ended a session of a browser.
    pub fn note_logout(&self, actor: &Actor, request: &Arc<str>) {
        let told = AuditEvent::done(Operation::Logout, AuditResource::User, actor.name.as_ref());
        self.note(actor, request, told);
    }

    /// Who pulls, as the project's log and events name them. Another project's robot appears by its id, because its name
    /// would tell the name of that project.
    fn puller(&self, permit: &Permit<PullRight>) -> Actor {
        let PrincipalKind::Robot(id) = permit.holder() else { return permit.actor().clone() };
        self.directory.read(|book| {
            let home = book.robot_by_id(id).map(|robot| robot.scope);
            if home.is_some_and(|home| home.is_none() || home == permit.project()) {
                return permit.actor().clone();
            }
            Actor { name: format!("{}#{id}", book.robot_prefix()).into(), via: permit.actor().via }
        })
    }

    /// Notes that someone got a manifest, and what a gate objects to.
    pub fn note_pull(
        &self,
        permit: &Permit<PullRight>,
        (reference, digest): (&Reference, &Digest),
        objection: Option<&str>,
        request: &Arc<str>,
    ) {
        let Actor { name, via } = self.puller(permit);
        let kind = PullKind {
            actor: name,
            credential: via.credential,
            address: via.address,
            repository: permit.repository().clone(),
            scope: permit.project(),
            tag: if let Reference::Tag(tag) = reference { Some(tag.clone()) } else { None },
            digest: *digest,
            objection: objection.map(Box::from),
        };
        self.audit_sink().note_pull(kind, self.clock.now(), request);
    }

    /// Notes that a gate or a denial refused a pull. Runtimes repeat it, so repeats are counted.
    pub fn note_refused_pull(
        &self,
        permit: &Permit<PullRight>,
        reference: &Reference,
        refusal: &PullRefusal,
        request: &Arc<str>,
    ) {
        let after = Some(json!({ "digest": refusal.digest(), "objection": refusal.reason() }));
        let told = AuditEvent { after, ..self.pull_event(permit, reference).refused("DENIED") };
        self.audit_sink().note_repeated(AuditDraft { act: self.act(&self.puller(permit), request), told });
    }

    /// Records that a tag was answered with an earlier version. Runtimes ask by `HEAD`, which is no pull, so this has its
    /// own type of entry. Repeats are counted.
    pub(super) fn audit_fallback(
        &self,
        permit: &Permit<PullRight>,
        tag: &Tag,
        (served, newest): (Digest, Digest),
        request: &Arc<str>,
    ) {
        let repository = permit.repository();
        let told = AuditEvent::done(Operation::Pull, AuditResource::Tag, format!("{repository}:{tag}"));
        let after = Some(json!({ "fallback": served, "newest": newest }));
        let told = AuditEvent { after, ..self.told_in(repository, told) };
        self.audit_sink().note_repeated(AuditDraft { act: self.act(&self.puller(permit), request), told });
    }

    /// Notes that someone ended the wait of a held tag.
    pub(super) fn note_dropped_hold(
        &self,
        actor: &Actor,
        (repository, tag): (&RepositoryName, &Tag),
        digest: Option<Digest>,
        request: &Arc<str>,
    ) {
        let told = self.told_in(
            repository,
            AuditEvent::done(Operation::Delete, AuditResource::Tag, format!("{repository}:{tag}")),
        );
        self.note(actor, request, AuditEvent { before: Some(json!({ "held": true, "digest": digest })), ..told });
    }

    fn pull_event(&self, permit: &Permit<PullRight>, reference: &Reference) -> AuditEvent {
        let repository = permit.repository();
        let name = match reference {
            Reference::Tag(tag) => format!("{repository}:{tag}"),
            Reference::Digest(digest) => format!("{repository}:{digest}"),
        };
        self.told_in(repository, AuditEvent::done(Operation::Pull, AuditResource::Artifact, name))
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
        if !self.audit_sink().writes(EventType { operation: Operation::Delete, kind: AuditResource::Artifact }) {
            return;
        }
        let told = AuditEvent::done(Operation::Delete, AuditResource::Artifact, format!("{repository}:{image}"));
        let told = self.told_in(repository, told);
        let told = AuditEvent { before: Some(json!({ "cached": true, "freed_bytes": freed })), ..told };
        self.note(actor, request, told);
    }

    /// The same, told of the project that has the name now; of none when there is no such project.
    fn told_in(&self, repository: &RepositoryName, told: AuditEvent) -> AuditEvent {
        let name = repository.project();
        match self.directory.read(|book| book.project(&name).map(|project| project.scope)) {
            Some(scope) => told.within(name, Some(scope)),
            None => told,
        }
    }

    /// Notes a change that was asked for at another site than the one that makes it, and `how` it travelled.
    pub fn note_travelled(
        &self,
        (operation, kind): (Operation, AuditResource),
        path: &str,
        (how, status): (serde_json::Value, u16),
        actor: &Actor,
        request: &Arc<str>,
    ) {
        let told = AuditEvent { after: Some(how), ..AuditEvent::done(operation, kind, path) };
        self.note(actor, request, if status < 400 { told } else { told.refused(&status.to_string()) });
    }

    /// Notes that something that would change something was refused.
    pub fn note_refusal(&self, refusal: RefusedRequest<'_>, actor: &Actor, request: &Arc<str>) {
        let RefusedRequest { operation, kind, path, repository, route, code } = refusal;
        let mut told = AuditEvent::done(operation, kind, path).refused(code);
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
pub struct RefusedRequest<'a> {
    /// What would have been done.
    pub operation: Operation,
    /// With what kind of thing.
    pub kind: AuditResource,
    /// Where.
    pub path: &'a str,
    /// The repository of a registry client's request.
    pub repository: Option<&'a RepositoryName>,
    /// The label of the route.
    pub route: &'a str,
    /// The code of the error.
    pub code: &'a str,
}
