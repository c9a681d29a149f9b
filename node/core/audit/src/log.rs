//! Audit log queries, and audit entries for events that do not change the store.

use std::sync::Arc;

use api_types::jobs::JobInfo;
use auth::policy::{
    AdminPermit, Permission, Permit, ProjectPermit, PullRight, Resource, SystemPermit, Verb, Visibility,
};
use auth::{Actor, PrincipalKind};
use protocol::record::ScopeId;
use protocol::{Digest, Reference, RepositoryName, Tag};
use serde_json::{Value, json};
use storage::audit::{
    AuditChainReport, AuditDraft, AuditError, AuditEvent, AuditFilter, AuditOrder, AuditPage, AuditResource, AuditSink,
    EventType, PullKind,
};
use storage::meta::{AuditContext, Credential, Operation};

use crate::AuditTrail;

/// The longest unauthenticated user name that is logged, in characters.
const CLAIMED: usize = 255;

/// A query of the audit log.
#[derive(Clone, Debug, Default)]
pub struct AuditQuery {
    /// The filter. Its project list is replaced by the projects that the caller may see.
    pub filter: AuditFilter,
    /// The sort order.
    pub order: AuditOrder,
    /// The number of entries to skip.
    pub offset: u64,
    /// The most entries to return.
    pub limit: usize,
}

impl AuditTrail {
    /// Returns the entries of all projects, and those without a project.
    pub async fn acts(&self, _permit: &SystemPermit, asked: AuditQuery) -> Result<AuditPage, AuditError> {
        self.acts_of(None, asked).await
    }

    /// Entries of one project.
    pub async fn acts_in(&self, permit: &ProjectPermit, asked: AuditQuery) -> Result<AuditPage, AuditError> {
        self.acts_of(Some(vec![permit.project().scope]), asked).await
    }

    /// Returns the entries of the projects whose log the caller may read. Entries without a project are excluded.
    pub async fn acts_seen(&self, sight: &Visibility, asked: AuditQuery) -> Result<AuditPage, AuditError> {
        const LIST: Permission = Permission::new(Resource::Log, Verb::List);
        let projects = self.model.read(|book| {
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

    /// Flushes the log and returns a page, so that it covers all completed requests.
    async fn acts_of(&self, projects: Option<Vec<ScopeId>>, asked: AuditQuery) -> Result<AuditPage, AuditError> {
        let AuditQuery { filter, order, offset, limit } = asked;
        self.announce_audit(self.log.flush().await).await;
        self.log.page(AuditFilter { projects, ..filter }, order, offset, limit).await
    }

    /// Logs an event. Actions of accounts are written each time; anonymous ones are counted.
    pub fn note(&self, actor: &Actor, request: &Arc<str>, mut told: AuditEvent) {
        // The name of another project's robot names that project, so only the system's log gets the entry.
        let home = || self.model.read(|book| book.robot_called(&actor.name)?.scope);
        if told.scope.is_some_and(|scope| home().is_some_and(|home| home != scope)) {
            (told.project, told.scope) = (None, None);
        }
        let draft = AuditDraft { act: self.act(actor, request), told };
        if actor.via.credential == Credential::None {
            self.sink().note_repeated(draft);
        } else {
            self.sink().note(draft);
        }
    }

    /// Logs a password login, for a token or a browser session.
    pub fn note_login(&self, actor: &Actor, request: &Arc<str>) {
        let told = AuditEvent::done(Operation::Login, AuditResource::User, actor.name.as_ref());
        self.note(actor, request, told);
    }

    /// Logs a wrong password under the claimed name. The name is arbitrary input, and attempts may repeat.
    pub fn note_failed_login(&self, name: &str, actor: &Actor, request: &Arc<str>) {
        let name: Arc<str> = name.chars().take(CLAIMED).collect::<String>().into();
        let told = AuditEvent::done(Operation::Login, AuditResource::User, name.as_ref()).refused("UNAUTHORIZED");
        let act = self.act(&Actor { name, via: actor.via }, request);
        self.sink().note_repeated(AuditDraft { act, told });
    }

    /// Logs the end of a browser session.
    pub fn note_logout(&self, actor: &Actor, request: &Arc<str>) {
        let told = AuditEvent::done(Operation::Logout, AuditResource::User, actor.name.as_ref());
        self.note(actor, request, told);
    }

    /// Returns the pulling actor for the project's log and events. Another project's robot appears by its id, because
    /// its name would reveal that project's name.
    pub fn puller(&self, permit: &Permit<PullRight>) -> Actor {
        let PrincipalKind::Robot(id) = permit.holder() else { return permit.actor().clone() };
        self.model.read(|book| {
            let home = book.robot_by_id(id).map(|robot| robot.scope);
            if home.is_some_and(|home| home.is_none() || home == permit.project()) {
                return permit.actor().clone();
            }
            Actor { name: format!("{}#{id}", book.robot_prefix()).into(), via: permit.actor().via }
        })
    }

    /// Logs a manifest pull, with any objection of a gate.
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
        self.sink().note_pull(kind, self.clock.now(), request);
    }

    /// Logs that a tag resolved to an earlier version. Runtimes use `HEAD`, which is not a pull, so this has its own
    /// entry type. Repeats are counted.
    pub fn audit_fallback(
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
        self.sink().note_repeated(AuditDraft { act: self.act(&self.puller(permit), request), told });
    }

    /// Logs that a user ended the wait of a pending tag.
    pub fn note_dropped_hold(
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

    /// The entry for a pull, in the project of its repository.
    pub fn pull_event(&self, permit: &Permit<PullRight>, reference: &Reference) -> AuditEvent {
        let repository = permit.repository();
        let name = match reference {
            Reference::Tag(tag) => format!("{repository}:{tag}"),
            Reference::Digest(digest) => format!("{repository}:{digest}"),
        };
        self.told_in(repository, AuditEvent::done(Operation::Pull, AuditResource::Artifact, name))
    }

    /// Logs a requested eviction of an image from a proxy cache.
    pub fn note_uncached(
        &self,
        actor: &Actor,
        repository: &RepositoryName,
        image: &Digest,
        freed: u64,
        request: &Arc<str>,
    ) {
        if !self.sink().writes(EventType { operation: Operation::Delete, kind: AuditResource::Artifact }) {
            return;
        }
        let told = AuditEvent::done(Operation::Delete, AuditResource::Artifact, format!("{repository}:{image}"));
        let told = self.told_in(repository, told);
        let told = AuditEvent { before: Some(json!({ "cached": true, "freed_bytes": freed })), ..told };
        self.note(actor, request, told);
    }

    /// Assigns the event to the project that currently has the repository's project name, if there is one.
    fn told_in(&self, repository: &RepositoryName, told: AuditEvent) -> AuditEvent {
        let name = repository.project();
        match self.model.read(|book| book.project(&name).map(|project| project.scope)) {
            Some(scope) => told.within(name, Some(scope)),
            None => told,
        }
    }

    /// Logs a change that was requested at one site and applied at another, and `how` it was forwarded.
    pub fn note_travelled(
        &self,
        (operation, kind): (Operation, AuditResource),
        path: &str,
        (how, status): (Value, u16),
        actor: &Actor,
        request: &Arc<str>,
    ) {
        let told = AuditEvent { after: Some(how), ..AuditEvent::done(operation, kind, path) };
        self.note(actor, request, if status < 400 { told } else { told.refused(&status.to_string()) });
    }

    /// Logs a rejected write request.
    pub fn note_refusal(&self, refusal: RefusedRequest<'_>, actor: &Actor, request: &Arc<str>) {
        let RefusedRequest { operation, kind, path, repository, route, code } = refusal;
        let mut told = AuditEvent::done(operation, kind, path).refused(code);
        told.after = Some(json!({ "route": route }));
        // The admins of an existing project should see this. Names that anyone can make up get no list in the index.
        if let Some(repository) = repository {
            told = self.told_in(repository, told);
        }
        self.note(actor, request, told);
    }

    /// Returns the actor, time and request id that a change is logged with.
    pub fn act(&self, actor: &Actor, request: &Arc<str>) -> AuditContext {
        // No name may pass for the mark of a forwarded change.
        let (name, request) = (actor.name.replace(storage::meta::VIA_MARK, " via ").into(), Arc::clone(request));
        AuditContext { actor: name, at: self.clock.now(), request, via: actor.via }
    }

    /// The sink for audit entries of log-ins, rejections and pulls.
    #[must_use]
    pub fn sink(&self) -> &AuditSink {
        self.log.sink()
    }

    /// Walks the whole audit log.
    ///
    /// # Errors
    /// [`AuditError`]; a broken chain is a finding.
    pub async fn verify_audit(&self, _permit: &AdminPermit) -> Result<AuditChainReport, AuditError> {
        self.log.verify().await
    }

    /// Audits an action for which this site writes no record of its own.
    pub fn note_site(&self, permit: &AdminPermit, name: &str, after: Value, request: &Arc<str>) {
        let told = AuditEvent { after: Some(after), ..AuditEvent::done(Operation::Update, AuditResource::Site, name) };
        self.sink().note(AuditDraft { act: self.act(permit.actor(), request), told });
    }

    /// Logs an order to a job.
    pub fn note_job(&self, actor: &Actor, request: &Arc<str>, job: &JobInfo, details: Value) {
        let event = AuditEvent::done(Operation::Update, AuditResource::Configuration, format!("job/{}", job.id));
        self.note(actor, request, AuditEvent { after: Some(details), ..event });
    }
}

/// A rejected request.
#[derive(Clone, Copy, Debug)]
pub struct RefusedRequest<'a> {
    /// The attempted operation.
    pub operation: Operation,
    /// The kind of resource.
    pub kind: AuditResource,
    /// The request's path.
    pub path: &'a str,
    /// The repository of a registry client's request.
    pub repository: Option<&'a RepositoryName>,
    /// The label of the route.
    pub route: &'a str,
    /// The code of the error.
    pub code: &'a str,
}
