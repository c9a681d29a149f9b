//! Detects changes and records them in the journal. State: the last observed position in records, jobs and the mesh.
//!
//! There is no task for this. Listeners poll, a few times a second in total, so nothing runs without listeners.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use api_types::live::ChangeTopic;
use api_types::membership::PendingJoins;
use audit::Hint;
use auth::PrincipalKind;
use auth::policy::{Permission, Resource, Verb, Visibility};
use mesh::member::MeshSnapshot;
use model::ModelSnapshot;
use protocol::record::governed::LabelAssignmentKey;
use protocol::record::{Record, RecordKind, ScopeId};
use protocol::view::Topic;
use storage::error::InternalError;
use storage::meta::MetaError;
use tokio::sync::Mutex;

use crate::Admin;
use crate::overview::acknowledgements;

/// The minimum time between two polls.
const PAUSE: Duration = Duration::from_millis(200);

/// The most pages of records in one look.
const PAGES: usize = 16;

#[derive(Debug, Default)]
pub(super) struct Observer {
    records: Mutex<Option<RecordsSeen>>,
    site: Mutex<Option<SiteSeen>>,
}

#[derive(Debug)]
struct RecordsSeen {
    at: Duration,
    /// The last one, in the order of arrival.
    place: u64,
}

#[derive(Debug)]
struct SiteSeen {
    at: Duration,
    jobs: u64,
    mesh: u64,
    /// The store's count of commits, and the pending joins as of that.
    pending: (u64, PendingJoins),
    /// Whether the site has no link, and whether it refuses changes.
    condition: (bool, bool),
}

impl Admin {
    /// Polls for changes, unless another listener just did. It may be cancelled at any point.
    pub async fn poll_changes(&self, visibility: &Visibility) -> Result<(), InternalError> {
        self.look_at_records().await?;
        if visibility.holder() != PrincipalKind::Anonymous {
            self.look_at_site().await;
        }
        Ok(())
    }

    async fn look_at_records(&self) -> Result<(), MetaError> {
        let mut guard = self.live.observer.records.lock().await;
        let (meta, now) = (self.store.meta(), self.clock.monotonic());
        let Some(seen) = guard.as_mut().filter(|_| self.audit.has_listeners()) else {
            *guard = Some(RecordsSeen { at: now, place: self.store.meta().last_cursor()? });
            return Ok(());
        };
        if now.saturating_sub(seen.at) < PAUSE {
            return Ok(());
        }
        seen.at = now;
        let mut feed = meta.feed(seen.place);
        for _ in 0..PAGES {
            let Some(held) = feed.next_page().await? else { break };
            // A listener reloads at once, and must find the change in the model.
            self.model.refresh()?;
            let trust = ScopeId::trust(meta.trust().mesh());
            let mut hints: BTreeSet<_> = self
                .model
                .read(|snapshot| held.iter().filter_map(|(_, held)| hint_of(&held.record, snapshot, trust)).collect());
            for (_, held) in &held {
                if self.touches_conflict(&held.record)? {
                    hints.insert(Hint::Administrators(ChangeTopic::Mesh));
                    break;
                }
            }
            self.audit.hint(hints);
            seen.place = feed.cursor();
        }
        Ok(())
    }

    /// Whether a record may have opened or settled a conflict. This site's own records follow all heads.
    fn touches_conflict(&self, record: &Record) -> Result<bool, MetaError> {
        let (Some(body), Some(topic), meta) = (record.body(), Topic::of(record), self.store.meta()) else {
            return Ok(false);
        };
        if !body.kind.can_conflict() {
            return Ok(false);
        }
        Ok(body.prev.len() > 1 || (record.author() != meta.author() && meta.heads(&topic)?.len() > 1))
    }

    async fn look_at_site(&self) {
        let mut seen = self.live.observer.site.lock().await;
        let at = self.clock.monotonic();
        if seen.as_ref().is_some_and(|seen| at.saturating_sub(seen.at) < PAUSE) {
            return;
        }
        let picture = match self.site.member() {
            Some(member) => member.picture().await,
            None => None,
        };
        let commits = *self.store.meta().commits().borrow();
        let pending = match seen.as_ref().filter(|seen| seen.pending.0 == commits) {
            Some(seen) => seen.pending.1.clone(),
            None => self.site.pending().unwrap_or_default(),
        };
        let now = SiteSeen {
            at,
            jobs: self.jobs.version(),
            mesh: picture.as_ref().map_or(0, hash_of_links),
            pending: (commits, pending),
            condition: (picture.is_some_and(|picture| picture.alone.is_some()), self.refuses_changes()),
        };
        if let Some(before) = seen.as_ref() {
            let changes = [
                (before.jobs != now.jobs, Hint::Administrators(ChangeTopic::Jobs)),
                (before.mesh != now.mesh || before.pending.1 != now.pending.1, Hint::Administrators(ChangeTopic::Mesh)),
                (before.condition != now.condition, Hint::Administrators(ChangeTopic::Node)),
                (before.condition != now.condition, Hint::Accounts(ChangeTopic::Session)),
            ];
            self.audit.hint(changes.into_iter().filter_map(|(has_changed, hint)| has_changed.then_some(hint)));
        }
        *seen = Some(now);
    }
}

/// Classifies a record by its audience. A kind that is not listed here is for administrators only.
fn hint_of(record: &Record, snapshot: &ModelSnapshot, trust: ScopeId) -> Option<Hint> {
    let (body, scope) = (record.body()?, record.scope());
    if matches!(body.kind, RecordKind::REVOCATION | RecordKind::ENDORSEMENT) {
        // Records of any project may have become void or valid.
        return Some(Hint::Administrators(ChangeTopic::All));
    }
    let is_acknowledgement =
        body.kind == RecordKind::CONFIGURATION && body.key.as_bytes().starts_with(acknowledgements::PREFIX.as_bytes());
    if scope == trust || body.kind == RecordKind::SITE || is_acknowledgement {
        return Some(Hint::Administrators(ChangeTopic::Mesh));
    }
    if scope == snapshot.mesh_wide() || scope == snapshot.personal() {
        return Some(Hint::Administrators(ChangeTopic::Access));
    }
    let access = |resource, verb| Hint::Project(scope, Some(Permission::new(resource, verb)), ChangeTopic::Access);
    Some(match body.kind {
        RecordKind::TAG | RecordKind::UPSTREAM_TAG | RecordKind::HELD_TAG => {
            Hint::Repository(scope, body.key.as_tag()?.0)
        }
        RecordKind::TRUST_ENTRY
        | RecordKind::GATE
        | RecordKind::GATE_EXCEPTION
        | RecordKind::TAG_OVERRIDE
        | RecordKind::PLACEMENT => access(Resource::Metadata, Verb::Read),
        RecordKind::MANIFEST | RecordKind::VERDICT => Hint::Repository(scope, body.key.as_manifest()?.0),
        RecordKind::LABELLED => Hint::Repository(scope, LabelAssignmentKey::read(&body.key)?.repository),
        RecordKind::PROJECT => access(Resource::Project, Verb::Read),
        RecordKind::MEMBER => access(Resource::Member, Verb::List),
        RecordKind::ROBOT => access(Resource::Robot, Verb::List),
        RecordKind::QUOTA => access(Resource::Quota, Verb::Read),
        RecordKind::LABEL => access(Resource::Label, Verb::List),
        _ => Hint::Project(scope, None, ChangeTopic::Access),
    })
}

/// Hashes the sites and their links. It excludes the figures that sites report, which change constantly and are
/// announced by the series.
fn hash_of_links(picture: &MeshSnapshot) -> u64 {
    let mut hasher = DefaultHasher::new();
    for site in &picture.sites {
        let status = site.status.as_ref().map(|status| (&status.fields.version, &status.fields.last_error));
        let link = site.link.map(|(transport, remote)| (std::mem::discriminant(&transport), remote));
        (site.key.0, site.fresh, site.liveness.is_online(), link, site.blamed, status).hash(&mut hasher);
    }
    (picture.refused_by.len(), picture.limited.len()).hash(&mut hasher);
    hasher.finish()
}
