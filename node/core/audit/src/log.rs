//! Audit log queries, and audit entries for events that do not change the store.

use std::sync::Arc;

use api_types::jobs::JobInfo;
use auth::policy::{
    AdminPermit, Permission, Permit, ProjectPermit, PullRight, Resource, SystemPermit, Verb, Visibility,
};
use auth::{Actor, PrincipalKind};
use protocol::record::ScopeId;
use protocol::{Digest, ProjectName, Reference, RepositoryName, Tag};
use serde_json::{Value, json};
use storage::audit::{
    AuditChainReport, AuditDraft, AuditError, AuditEvent, AuditFilter, AuditOrder, AuditPage, AuditResource, AuditSink,
    EventType, PullKind, tags_by_entry,
};
use storage::meta::{AuditContext, Credential, Operation};

use crate::AuditTrail;

/// The longest unauthenticated user name that is logged, in characters.
const CLAIMED: usize = 255;

/// The longest reason of a refusal that is logged, in characters.
const MAX_REASON: usize = 400;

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
        self.entries_of(None, asked).await
    }

    /// Entries of one project.
    pub async fn project_entries(&self, permit: &ProjectPermit, asked: AuditQuery) -> Result<AuditPage, AuditError> {
        self.entries_of(Some(vec![permit.project().scope]), asked).await
    }

    /// Returns the entries of the projects whose log the caller may read. Entries without a project are excluded.
    pub async fn visible_entries(&self, visibility: &Visibility, asked: AuditQuery) -> Result<AuditPage, AuditError> {
        let projects = self.readable_projects(visibility);
        if projects.is_empty() {
            return Ok(AuditPage { complete: true, ..AuditPage::default() });
        }
        self.entries_of(Some(projects), asked).await
    }

    /// The projects whose log the caller may read.
    pub fn readable_projects(&self, visibility: &Visibility) -> Vec<ScopeId> {
        const LIST: Permission = Permission::new(Resource::Log, Verb::List);
        self.model.read(|snapshot| {
            let readable = snapshot.projects().filter(|project| visibility.has(snapshot, LIST, &project.name));
            readable.map(|project| project.scope).collect()
        })
    }

    /// Flushes the log and returns a page, so that it covers all completed requests.
    async fn entries_of(&self, projects: Option<Vec<ScopeId>>, asked: AuditQuery) -> Result<AuditPage, AuditError> {
        let AuditQuery { filter, order, offset, limit } = asked;
        self.announce_audit(self.log.flush().await).await;
        self.log.page(AuditFilter { projects, ..filter }, order, offset, limit).await
    }

    /// Logs an event. Actions of accounts are written each time; anonymous ones are counted.
    pub fn record(&self, actor: &Actor, request: &Arc<str>, mut event: AuditEvent) {
        if model::is_dry_run() {
            return;
        }
        // The name of another project's robot names that project, so only the system's log gets the entry.
        let home = || self.model.read(|snapshot| snapshot.robot_called(&actor.name)?.scope);
        if event.scope.is_some_and(|scope| home().is_some_and(|home| home != scope)) {
            (event.project, event.scope) = (None, None);
        }
        let draft = AuditDraft { act: self.act(actor, request), told: event };
        if actor.via.credential == Credential::None {
            self.sink().log_repeated(draft);
        } else {
            self.sink().record(draft);
        }
    }

    /// Logs a password login, for a token or a browser session.
    pub fn log_login(&self, actor: &Actor, request: &Arc<str>) {
        let event = AuditEvent::done(Operation::Login, AuditResource::User, actor.name.as_ref());
        self.record(actor, request, event);
    }

    /// Logs the login of a workload with the subject of its token, such as a namespace and a service account.
    pub fn log_workload_login(&self, actor: &Actor, subject: &str, request: &Arc<str>) {
        let event = AuditEvent::done(Operation::Login, AuditResource::User, actor.name.as_ref());
        self.record(actor, request, AuditEvent { after: Some(json!({ "subject": subject })), ..event });
    }

    /// Logs a wrong password under the claimed name. The name is arbitrary input, and attempts may repeat.
    pub fn log_failed_login(&self, name: &str, actor: &Actor, request: &Arc<str>) {
        let name: Arc<str> = name.chars().take(CLAIMED).collect::<String>().into();
        let event = AuditEvent::done(Operation::Login, AuditResource::User, name.as_ref()).refused("UNAUTHORIZED");
        let act = self.act(&Actor { name, via: actor.via }, request);
        self.sink().log_repeated(AuditDraft { act, told: event });
    }

    /// Logs the end of a browser session.
    pub fn log_logout(&self, actor: &Actor, request: &Arc<str>) {
        let event = AuditEvent::done(Operation::Logout, AuditResource::User, actor.name.as_ref());
        self.record(actor, request, event);
    }

    /// Returns the pulling actor for the project's log and events. Another project's robot appears by its id, because
    /// its name would reveal that project's name.
    pub fn puller(&self, permit: &Permit<PullRight>) -> Actor {
        let PrincipalKind::Robot(id) = permit.holder() else { return permit.actor().clone() };
        self.model.read(|snapshot| {
            let home = snapshot.robot_by_id(id).map(|robot| robot.scope);
            if home.is_some_and(|home| home.is_none() || home == permit.project()) {
                return permit.actor().clone();
            }
            Actor { name: format!("{}#{id}", snapshot.robot_prefix()).into(), via: permit.actor().via }
        })
    }

    /// Logs a manifest pull, with any objection of a gate.
    pub fn log_pull(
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
        self.sink().record_pull(kind, self.clock.now(), request);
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
        let event = AuditEvent::done(Operation::Pull, AuditResource::Tag, format!("{repository}:{tag}"));
        let after = Some(json!({ "fallback": served, "newest": newest }));
        let event = AuditEvent { after, ..self.in_project(repository, event) };
        self.sink().log_repeated(AuditDraft { act: self.act(&self.puller(permit), request), told: event });
    }

    /// Logs that a user ended the wait of a pending tag.
    pub fn log_dropped_hold(
        &self,
        actor: &Actor,
        (repository, tag): (&RepositoryName, &Tag),
        digest: Option<Digest>,
        request: &Arc<str>,
    ) {
        let event = self.in_project(
            repository,
            AuditEvent::done(Operation::Delete, AuditResource::Tag, format!("{repository}:{tag}")),
        );
        self.record(actor, request, AuditEvent { before: Some(json!({ "held": true, "digest": digest })), ..event });
    }

    /// The entry for a pull, in the project of its repository.
    pub fn pull_event(&self, permit: &Permit<PullRight>, reference: &Reference) -> AuditEvent {
        let repository = permit.repository();
        let name = match reference {
            Reference::Tag(tag) => format!("{repository}:{tag}"),
            Reference::Digest(digest) => format!("{repository}:{digest}"),
        };
        self.in_project(repository, AuditEvent::done(Operation::Pull, AuditResource::Artifact, name))
    }

    /// Logs a requested eviction of an image from a proxy cache. The freed bytes are not known for each image of a repository.
    pub fn log_eviction(
        &self,
        actor: &Actor,
        repository: &RepositoryName,
        (image, tags): (&Digest, &[Tag]),
        freed: Option<u64>,
        request: &Arc<str>,
    ) {
        if !self.sink().writes(EventType { operation: Operation::Delete, kind: AuditResource::Artifact }) {
            return;
        }
        let event = AuditEvent::done(Operation::Delete, AuditResource::Artifact, format!("{repository}:{image}"));
        let event = self.in_project(repository, event);
        for tags in tags_by_entry(tags) {
            let before = Some(json!({ "cached": true, "freed_bytes": freed, "tags": tags }));
            self.record(actor, request, AuditEvent { before, ..event.clone() });
        }
    }

    /// Assigns the event to the project that currently has the repository's project name, if there is one.
    fn in_project(&self, repository: &RepositoryName, event: AuditEvent) -> AuditEvent {
        self.file_under(repository.project(), event)
    }

    /// Assigns the event to the project that currently has this name, if there is one.
    fn file_under(&self, name: ProjectName, event: AuditEvent) -> AuditEvent {
        match self.model.read(|snapshot| snapshot.project(&name).map(|project| project.scope)) {
            Some(scope) => event.within(name, Some(scope)),
            None => event,
        }
    }

    /// Logs a change that was requested at one site and applied at another, and `how` it was forwarded.
    pub fn log_forwarded(
        &self,
        (operation, kind): (Operation, AuditResource),
        path: &str,
        (how, status): (Value, u16),
        actor: &Actor,
        request: &Arc<str>,
    ) {
        let event = AuditEvent { after: Some(how), ..AuditEvent::done(operation, kind, path) };
        self.record(actor, request, if status < 400 { event } else { event.refused(&status.to_string()) });
    }

    /// Logs a rejected write request.
    pub fn log_refusal(&self, refusal: RefusedRequest<'_>, actor: &Actor, request: &Arc<str>) {
        let RefusedRequest { attempt, code, reason, mut details } = refusal;
        if let Some(reason) = reason.filter(|_| !attempt.names_other_project) {
            details["reason"] = reason.chars().take(MAX_REASON).collect::<String>().into();
        }
        let mut event = AuditEvent::done(attempt.operation, attempt.kind, attempt.resource).refused(code);
        event.after = Some(details);
        // The admins of an existing project should see this. Names that anyone can make up get no list in the index.
        if let Some(project) = attempt.project {
            event = self.file_under(project, event);
        }
        self.record(actor, request, event);
    }

    /// The project under which a refused request that names it by its id is filed. The caller must not learn it.
    #[must_use]
    pub fn attempted_project(&self, id: u32) -> Option<ProjectName> {
        self.model.read(|snapshot| Some(snapshot.project_by_id(id)?.name.clone()))
    }

    /// Names the roles in an entry about a membership. Earlier releases have logged their ids.
    #[must_use]
    pub fn with_role_names(&self, mut event: AuditEvent) -> AuditEvent {
        if event.kind == AuditResource::Member {
            for member in event.before.iter_mut().chain(&mut event.after) {
                self.model.read(|snapshot| model::roles::name_roles(snapshot, member));
            }
        }
        event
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
    pub fn log_site_change(&self, permit: &AdminPermit, name: &str, after: Value, request: &Arc<str>) {
        let event = AuditEvent { after: Some(after), ..AuditEvent::done(Operation::Update, AuditResource::Site, name) };
        self.sink().record(AuditDraft { act: self.act(permit.actor(), request), told: event });
    }

    /// Logs an order to a job.
    pub fn log_job(&self, actor: &Actor, request: &Arc<str>, job: &JobInfo, details: Value) {
        let event = AuditEvent::done(Operation::Update, AuditResource::Configuration, format!("job/{}", job.id));
        self.record(actor, request, AuditEvent { after: Some(details), ..event });
    }
}

/// The change that a request asks for.
#[derive(Clone, Debug)]
pub struct Attempt {
    /// The operation, as the entry of a success would have it.
    pub operation: Operation,
    /// The kind of resource.
    pub kind: AuditResource,
    /// The name of the image, repository or project, or else the request's path.
    pub resource: String,
    /// The project that the path names. It may not exist.
    pub project: Option<ProjectName>,
    /// Whether the request may name a second project. The reason of its refusal is then not for the log of the first.
    pub names_other_project: bool,
}

impl Attempt {
    /// Creates one without a project.
    #[must_use]
    pub const fn new(operation: Operation, kind: AuditResource, resource: String) -> Self {
        Self { operation, kind, resource, project: None, names_other_project: false }
    }
}

/// A rejected request.
#[derive(Clone, Debug)]
pub struct RefusedRequest<'a> {
    /// What it asked for.
    pub attempt: Attempt,
    /// The code of the error.
    pub code: &'a str,
    /// The message that the client got.
    pub reason: Option<&'a str>,
    /// An object with further values of the entry.
    pub details: Value,
}
