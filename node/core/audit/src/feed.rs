//! The last change time of each kind of resource, and the hints from it that a caller may see. State: the times of the
//! last five minutes.
//!
//! No part of a response depends on data hidden from the caller. So an id is a time and not a count, ids expire by age
//! and not by the number of changes, and each project has its own limit.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use api_types::live::{ChangeHints, ChangeTopic};
use auth::PrincipalKind;
use auth::policy::{LIST_ARTIFACTS, Permission, ProjectPermit, Resource, Verb, Visibility, rights};
use base::cost::Mutex;
use model::{Model, ModelSnapshot};
use protocol::RepositoryName;
use protocol::io::{Clock, Entropy};
use protocol::record::ScopeId;
use storage::audit::{AuditFilter, AuditOrder};

use crate::AuditTrail;

/// The lifetime of an id.
const KEPT: Duration = Duration::from_secs(300);

/// Repositories remembered in one project. Beyond that, members of only a part of it may miss the oldest hints.
const REPOSITORIES: usize = 128;

/// The changes of which fleet viewers learn, in all projects.
const FLEET_TOPICS: [ChangeTopic; 5] =
    [ChangeTopic::All, ChangeTopic::Images, ChangeTopic::Mesh, ChangeTopic::Replication, ChangeTopic::Node];

/// A change, classified by its audience. Administrators see all.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Hint {
    /// For administrators only.
    Administrators(ChangeTopic),
    /// For every account.
    Accounts(ChangeTopic),
    /// For those with this permission in the project; `None`: for administrators.
    Project(ScopeId, Option<Permission>, ChangeTopic),
    /// For those who may list the artifacts of this repository.
    Repository(ScopeId, RepositoryName),
}

/// The response to a poll for changes.
#[derive(Debug)]
pub struct HintsSince {
    /// The hints for the caller.
    pub hints: ChangeHints,
    /// Whether the caller's rights have changed since its last id was issued.
    pub rights_changed: bool,
}

#[derive(Debug)]
pub(super) struct ChangeFeed {
    /// Added to the monotonic time in ids: it hides the uptime, and makes the ids of another process invalid.
    offset: u128,
    times: Mutex<Times>,
    rights: Mutex<RightsCache>,
}

/// A version of the model, and the hash of each listener's rights in it.
type RightsCache = (u64, HashMap<(u8, u32), u64>);

/// A mark that differs from an earlier one if anything may have changed since, including data hidden from the listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChangeMark {
    notes: u64,
    model: u64,
}

#[derive(Debug, Default)]
struct Times {
    /// The time the last id was issued.
    asked: Option<Duration>,
    /// The number of changes recorded.
    notes: u64,
    for_administrators: BTreeMap<ChangeTopic, Duration>,
    for_accounts: BTreeMap<ChangeTopic, Duration>,
    projects: BTreeMap<ScopeId, Arc<ProjectTimes>>,
    pruned: Duration,
}

#[derive(Clone, Debug, Default)]
struct ProjectTimes {
    latest: Duration,
    parts: BTreeMap<(Option<Permission>, ChangeTopic), Duration>,
    repositories: BTreeMap<RepositoryName, Duration>,
}

impl Times {
    fn has_listeners(&self, now: Duration) -> bool {
        self.asked.is_some_and(|asked| now.saturating_sub(asked) <= KEPT)
    }

    fn project(&mut self, scope: ScopeId, now: Duration) -> &mut ProjectTimes {
        let project = Arc::make_mut(self.projects.entry(scope).or_default());
        project.latest = now;
        project
    }

    fn record(&mut self, hint: Hint, now: Duration) {
        self.notes += 1;
        match hint {
            Hint::Administrators(topic) => drop(self.for_administrators.insert(topic, now)),
            Hint::Accounts(topic) => drop(self.for_accounts.insert(topic, now)),
            Hint::Project(scope, permission, topic) => {
                self.project(scope, now).parts.insert((permission, topic), now);
            }
            Hint::Repository(scope, name) => {
                let ProjectTimes { parts, repositories, .. } = self.project(scope, now);
                parts.insert((Some(LIST_ARTIFACTS), ChangeTopic::Images), now);
                repositories.insert(name, now);
                if repositories.len() > REPOSITORIES {
                    let oldest = repositories.iter().min_by_key(|(_, at)| **at).map(|(name, _)| name.clone());
                    oldest.and_then(|oldest| repositories.remove(&oldest));
                }
            }
        }
    }

    /// A copy without the projects that last changed before `after`.
    fn recent(&self, after: Duration) -> Self {
        let projects = self.projects.iter().filter(|(_, times)| times.latest >= after);
        Self {
            for_administrators: self.for_administrators.clone(),
            for_accounts: self.for_accounts.clone(),
            projects: projects.map(|(scope, times)| (*scope, Arc::clone(times))).collect(),
            ..*self
        }
    }

    /// Matches names against the caller's patterns, which can take long. So it is called on a copy, without the lock.
    fn since(
        &self,
        after: Duration,
        snapshot: &ModelSnapshot,
        visibility: &Visibility,
    ) -> (Vec<ChangeTopic>, Vec<String>) {
        let sees_all = visibility.sees_all(snapshot);
        let views_fleet = rights::views_fleet(snapshot, visibility.holder());
        let sees = |topic: &ChangeTopic| sees_all || (views_fleet && FLEET_TOPICS.contains(topic));
        let for_accounts = self.for_accounts.iter().filter(|_| visibility.holder() != PrincipalKind::Anonymous);
        let general = self.for_administrators.iter().filter(|(topic, _)| sees(topic)).chain(for_accounts);
        let mut topics: BTreeSet<_> = general.filter(|(_, at)| **at >= after).map(|(topic, _)| *topic).collect();
        let mut projects = BTreeSet::new();
        for (scope, times) in &self.projects {
            let Some(project) = snapshot.project_of(scope) else {
                // It was deleted, or lost its name. Others who saw it notice that their rights changed.
                topics.extend(views_fleet.then_some(ChangeTopic::All));
                continue;
            };
            let may = |permission| visibility.has(snapshot, permission, &project.name);
            let parts = times.parts.iter().filter(|(_, at)| **at >= after).map(|(part, _)| *part);
            let mut seen: Vec<_> =
                parts.filter(|(needs, topic)| sees(topic) || needs.is_some_and(may)).map(|(_, topic)| topic).collect();
            if !seen.contains(&ChangeTopic::Images) {
                let visible = visibility.repositories(snapshot, LIST_ARTIFACTS, Some(&project.name));
                let has_any = times.repositories.iter().any(|(name, at)| *at >= after && visible.has(name));
                seen.extend(has_any.then_some(ChangeTopic::Images));
            }
            if !seen.is_empty() {
                projects.insert(project.name.to_string());
            }
            topics.extend(seen);
        }
        (topics.into_iter().collect(), projects.into_iter().collect())
    }
}

impl ChangeFeed {
    pub(super) fn new(entropy: &dyn Entropy) -> Self {
        let mut offset = [0; 16];
        entropy.fill(&mut offset);
        Self { offset: u128::from_le_bytes(offset), times: Mutex::default(), rights: Mutex::default() }
    }

    /// The time is read under the lock, so a change is never dated before an id that was given without it.
    fn times(&self, clock: &dyn Clock) -> (MutexGuard<'_, Times>, Duration) {
        let mut times = self.times.lock();
        let now = clock.monotonic();
        if now.saturating_sub(times.pruned) > KEPT {
            times.pruned = now;
            times.projects.retain(|_, project| now.saturating_sub(project.latest) <= KEPT);
        }
        (times, now)
    }

    /// Whether any listener holds an unexpired id.
    pub(super) fn has_listeners(&self, clock: &dyn Clock) -> bool {
        let (times, now) = self.times(clock);
        times.has_listeners(now)
    }

    pub(super) fn mark(&self, snapshot: &ModelSnapshot, clock: &dyn Clock) -> ChangeMark {
        ChangeMark { notes: self.times(clock).0.notes, model: snapshot.last() }
    }

    /// Records changes, if any listener can still poll for them.
    pub(super) fn record(&self, hints: impl IntoIterator<Item = Hint>, clock: &dyn Clock) {
        let (mut times, now) = self.times(clock);
        if times.has_listeners(now) {
            hints.into_iter().for_each(|hint| times.record(hint, now));
        }
    }

    /// Returns the changes since the id `after` that the caller may see; none without an id.
    pub(super) fn since(
        &self,
        after: Option<&str>,
        model: &Model,
        visibility: &Visibility,
        clock: &dyn Clock,
    ) -> HintsSince {
        let (mut times, now) = self.times(clock);
        times.asked = Some(now);
        let known = after.and_then(|id| self.read_id(id, now));
        let recent = known.map(|(after, _)| (after, times.recent(after)));
        drop(times);
        // A model that is older than the hints would lack a new project, which then looks deleted.
        model.read(|snapshot| {
            let rights = self.rights_of(snapshot, visibility);
            let rights_changed = known.is_some_and(|(_, then)| then != rights);
            let (topics, projects) = match (after, recent.filter(|_| !rights_changed)) {
                (None, _) => Default::default(),
                (_, Some((after, recent))) => recent.since(after, snapshot, visibility),
                (Some(_), None) => (vec![ChangeTopic::All], Vec::new()),
            };
            let id = format!("{:032x}-{rights:016x}", self.offset.wrapping_add(now.as_nanos()));
            HintsSince { hints: ChangeHints { id, topics, projects }, rights_changed }
        })
    }

    /// Parses the time and the hash of rights from an unexpired id.
    fn read_id(&self, id: &str, now: Duration) -> Option<(Duration, u64)> {
        let (moment, rights) = id.split_once('-')?;
        let nanos = u128::from_str_radix(moment, 16).ok()?.wrapping_sub(self.offset);
        let moment = Duration::from_nanos(u64::try_from(nanos).ok()?);
        (now.checked_sub(moment)? <= KEPT).then_some((moment, u64::from_str_radix(rights, 16).ok()?))
    }

    fn rights_of(&self, snapshot: &ModelSnapshot, visibility: &Visibility) -> u64 {
        let holder = match visibility.holder() {
            PrincipalKind::Anonymous => (0, 0),
            PrincipalKind::Operator => (1, 0),
            PrincipalKind::User(id) => (2, id),
            PrincipalKind::Robot(id) => (3, id),
        };
        let cache = || {
            let mut cache = self.rights.lock();
            if cache.0 != snapshot.last() {
                *cache = (snapshot.last(), HashMap::new());
            }
            cache
        };
        let known = cache().1.get(&holder).copied();
        known.unwrap_or_else(|| {
            let hash = hash_of_rights(snapshot, visibility);
            cache().1.insert(holder, hash);
            hash
        })
    }
}

/// A hash of the projects that the caller knows of, and of its own rights in them.
fn hash_of_rights(snapshot: &ModelSnapshot, visibility: &Visibility) -> u64 {
    if visibility.sees_all(snapshot) {
        return 0;
    }
    let (mut hasher, holder) = (DefaultHasher::new(), visibility.holder());
    rights::views_fleet(snapshot, holder).hash(&mut hasher);
    if let PrincipalKind::Robot(id) = holder {
        snapshot.robot_by_id(id).map(|robot| &robot.is.is.permissions).hash(&mut hasher);
    }
    for project in snapshot.projects().filter(|project| rights::knows_of(snapshot, holder, project)) {
        (project.scope.0, project.settings.public).hash(&mut hasher);
        let PrincipalKind::User(id) = holder else { continue };
        for (key, member) in snapshot.memberships(&project.scope, id) {
            key.repositories.hash(&mut hasher);
            for role in &member.roles {
                (role, snapshot.role_by_id(*role).map(|custom| &custom.is.permissions)).hash(&mut hasher);
            }
        }
    }
    hasher.finish()
}

/// The newest entries of the audit log whose projects get a hint.
const AUDITED: usize = 256;

impl AuditTrail {
    /// While this stays the same, [`Self::changes_since`] finds nothing new.
    pub fn change_mark(&self) -> ChangeMark {
        self.model.read(|snapshot| self.feed.mark(snapshot, &*self.clock))
    }

    /// Returns the changes detected since the id `after` that the caller may see. It can cost as much as a list.
    pub fn changes_since(&self, visibility: &Visibility, after: Option<&str>) -> HintsSince {
        self.feed.since(after, &self.model, visibility, &*self.clock)
    }

    /// Announces a change that writes no record, to administrators.
    pub fn announce(&self, topic: ChangeTopic) {
        self.hint([Hint::Administrators(topic)]);
    }

    /// Announces a change of a repository that writes no record.
    pub fn announce_repository(&self, permit: &ProjectPermit, repository: RepositoryName) {
        self.hint([Hint::Repository(permit.project().scope, repository)]);
    }

    /// Announces a change of an image's scan.
    pub fn announce_image(&self, scope: ScopeId, repository: RepositoryName) {
        self.hint([Hint::Repository(scope, repository)]);
    }

    /// Announces this many new entries in the audit log.
    pub async fn announce_audit(&self, entries: u64) {
        const READ: Option<Permission> = Some(Permission::new(Resource::Log, Verb::List));
        if entries == 0 || !self.has_listeners() {
            return;
        }
        let limit = usize::try_from(entries).map_or(AUDITED, |entries| entries.min(AUDITED));
        let page = self.log.page(AuditFilter::default(), AuditOrder::NewestFirst, 0, limit).await;
        let scopes = page.unwrap_or_default().entries.into_iter().filter_map(|entry| entry.told.scope);
        let of_projects = scopes.map(|scope| Hint::Project(scope, READ, ChangeTopic::Audit));
        self.hint(of_projects.chain([Hint::Administrators(ChangeTopic::Audit)]));
    }

    /// Adds changes to the feed.
    pub fn hint(&self, hints: impl IntoIterator<Item = Hint>) {
        self.feed.record(hints, &*self.clock);
    }
}

impl AuditTrail {
    /// Whether anybody polls for changes.
    #[must_use]
    pub fn has_listeners(&self) -> bool {
        self.feed.has_listeners(&*self.clock)
    }
}
