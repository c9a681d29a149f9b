//! Releases: moving a tag and taking it back, at all sites or at some. `sites` asks each site what it serves.

mod confirmation;
mod ended;
pub(crate) mod faults;
mod kind;
pub(crate) mod program;
mod site_changes;
pub(crate) mod sites;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api_types::fingerprint::Fingerprint;
use api_types::release::{RunningCanary, TagChange};
use artifacts::{Artifacts, TagWrite};
use auth::policy::{AdminPermit, Permission, ProjectPermit, Resource, Verb, recheck_admin_permit, recheck_permit};
use base::workers::report;
use content::{ArtifactError, proven};
use gates::{EvidenceSource, RefusalKind};
use model::permission::RELEASE;
use model::{ModelError, ModelTransaction, StoredItem as _};
use protocol::placement::{PlacedSite, bind_names, override_at};
use protocol::record::ScopeId;
use protocol::record::governed::TagOverride;
use protocol::release::ReleaseKind;
use protocol::{Digest, Reference, RepositoryName, Tag};
use registry::PullObstacle;
use resources::invalid;
use storage::error::InternalError;
use storage::meta::AuditContext;

use crate::{Placement, SHOWN_TAGS};
pub use kind::TagOverrideKind;

/// A move or a rollback.
#[derive(Debug)]
pub struct TagCommand {
    /// The repository.
    pub name: RepositoryName,
    /// The tag.
    pub tag: Tag,
    /// The new version. A rollback needs none.
    pub to: Option<Reference>,
    /// Whether the tag goes back, or an override ends.
    pub is_rollback: bool,
    /// Whether the override is a hold. By default it is if an administrator orders the tag's own version.
    pub hold: Option<bool>,
    /// The selector of an override.
    pub at: Option<String>,
    /// Whether nothing is written.
    pub dry_run: bool,
    /// The fingerprint of the dry run that the caller has confirmed.
    pub confirmed: Option<Fingerprint>,
    /// The right to change canaries.
    pub release: Option<ProjectPermit>,
    /// The right to change holds.
    pub admin: Option<AdminPermit>,
}

/// The writes of a command.
struct Plan {
    from: Option<Digest>,
    to: Option<Digest>,
    saved: Option<TagOverride>,
    ended: Vec<TagOverride>,
}

fn conflict(text: String) -> ArtifactError {
    ModelError::InUse(text).into()
}

fn refused(text: &str) -> ArtifactError {
    ModelError::Refused(text.into()).into()
}

/// Refuses what would change a hold or outrank one, for a caller who is no system administrator.
fn check_holds(plan: &Plan, overrides: &[TagOverride], sites: &[PlacedSite]) -> Result<(), ArtifactError> {
    if plan.ended.iter().chain(&plan.saved).any(|it| it.hold) {
        return Err(refused("only a system administrator may start, change or end a hold"));
    }
    let holds = Vec::from_iter(overrides.iter().filter(|it| it.hold).cloned());
    let all = [&holds, plan.saved.as_slice()].concat();
    let is_taken = |site: &&PlacedSite| override_at(&holds, site).is_some_and(|it| override_at(&all, site) != Some(it));
    let taken = Vec::from_iter(sites.iter().filter(is_taken).map(|site| site.name.as_str()));
    if taken.is_empty() {
        return Ok(());
    }
    Err(refused(&format!("a system administrator holds {}: select other sites", site::some(taken.into_iter()))))
}

impl Placement {
    /// Moves a tag or takes it back.
    pub async fn change_tag(
        &self,
        artifacts: &Artifacts,
        permit: &ProjectPermit,
        command: &TagCommand,
        request: &Arc<str>,
    ) -> Result<TagChange, ArtifactError> {
        let (TagCommand { name, tag, at, admin, release, .. }, scope) = (command, permit.project().scope);
        proven(permit, Permission::new(Resource::Repository, Verb::Push), name)?;
        if permit.project().proxied.is_some() {
            return Err(ArtifactError::OfAnother);
        } else if at.is_some() && !release.as_ref().is_some_and(|it| it.covers(RELEASE, name)) {
            return Err(refused("selecting sites needs the permission release:create"));
        } else if at.is_some() && !self.model.may_govern() {
            return Err(ModelError::NotHere.into());
        } else if let Some(rule) = self.projects.immutable_tags(name).rule_for(name, tag.as_str()) {
            return Err(conflict(format!("{name}:{tag} is immutable by the rule {rule}")));
        }
        let (filter, mut sites) =
            (at.as_deref().map(kind::parse_selector).transpose()?, self.serving_sites(permit.project(), name).await);
        sites.retain(|site| filter.as_ref().is_none_or(|it| it.selects(&site.name, &site.labels)));
        if let Some(at) = at.as_ref().filter(|_| sites.is_empty() && command.to.is_some()) {
            return Err(invalid(format!("{at} matches no site that carries {name}")).into());
        }
        let mut overrides = self.registry.overrides_of(name, tag)?;
        let mut plan = self.plan_tag(command, &overrides).await?;
        if let Some(saved) = &mut plan.saved {
            bind_names(saved, self.content.placement_view().await.sites());
        }
        if at.is_some() {
            // The sites may be under overrides with other selectors.
            let mut versions = sites.iter().filter_map(|site| override_at(&overrides, site)?.digest);
            plan.from = versions.find(|it| plan.from == plan.to && Some(*it) != plan.to).or(plan.from);
        }
        if admin.is_none() {
            check_holds(&plan, &overrides, &sites)?;
            plan.saved = plan.saved.map(|saved| TagOverride { yields: true, ..saved });
        }
        // The canaries of a withdrawn version lapse at every site, so a rollback needs no authority.
        let only_lapses = command.is_rollback && at.is_none();
        if !plan.ended.is_empty() && !only_lapses && !self.model.may_govern() {
            return Err(ModelError::NotHere.into());
        }
        let (mut pending, remarks) = (false, self.remarks(command, scope, &plan, &sites).await?);
        let moves_to = plan.to.filter(|_| at.is_none() && plan.to != plan.from);
        if let Some(to) = moves_to {
            pending = self.gates.would_hold(name, &to).await?;
        }
        let fingerprint = plan.fingerprint(command, &overrides, &sites, pending);
        fingerprint.check(command.confirmed.as_ref()).map_err(ModelError::from)?;
        if let Some(to) = moves_to.filter(|_| !command.dry_run) {
            let how = if command.is_rollback { TagWrite::Rollback } else { TagWrite::Move };
            artifacts.set_tag(permit, name, to, (tag.clone(), how), request).await?;
        }
        plan.ended.retain(|_| !pending);
        let writes = !command.dry_run && self.model.may_govern() && (plan.saved.is_some() || !plan.ended.is_empty());
        if let Some(release) = release.as_ref().filter(|_| writes) {
            self.write_overrides((release, admin.as_ref()), scope, (&plan, &overrides), request).await?;
        }
        overrides.retain(|it| plan.ended.iter().chain(&plan.saved).all(|other| other.id != it.id));
        overrides.extend(plan.saved.clone());
        let versions = self.version_names(
            name,
            tag,
            overrides.iter().map(|it| it.digest).chain([plan.from, plan.to]).flatten().collect(),
        )?;
        let mut notes: Vec<_> = plan
            .ended
            .iter()
            .filter(|_| plan.saved.is_none())
            .map(|it| format!("The override for {} ends.", release.as_ref().map_or("its canary", |_| &it.sites)))
            .collect();
        if let Some(saved) = &plan.saved {
            notes.extend(plan.ended.iter().filter(|it| it.hold).map(|it| format!("The hold for {} ends.", it.sites)));
            notes.push(
                if saved.hold { "This is a hold: it stays until it is ended." } else { "This is a canary." }.into(),
            );
        }
        notes.extend(remarks);
        let mut canaries = Vec::new();
        let winners: Vec<_> = sites.iter().map(|site| override_at(&overrides, site)).collect();
        for other in overrides.iter().filter(|it| Some(*it) != plan.saved.as_ref() && winners.contains(&Some(*it))) {
            let digest = other.digest.map(|it| it.to_string()).unwrap_or_default();
            let version = versions.get(&digest).and_then(|tags| tags.first()).unwrap_or(&digest);
            let kept = site::some(
                sites.iter().zip(&winners).filter(|(_, it)| **it == Some(other)).map(|(site, _)| site.name.as_str()),
            );
            let selector = (admin.is_some() || release.is_some() && !other.hold).then(|| other.sites.clone());
            let how = selector.as_ref().map_or_else(
                || "An administrator can end it.".into(),
                |at| format!("To end it: portolan tag rollback {name}:{tag} --at '{at}'"),
            );
            let canary = RunningCanary { version: version.clone(), sites: kept.clone(), at: selector };
            canaries.extend((!other.hold).then_some(canary));
            notes.push(format!("An override keeps {kept} at {version}. {how}"));
        }
        // After the end of an override, its sites may change to the version of another.
        let ends = at.is_some() && command.to.is_none();
        let next = Vec::from_iter(winners.iter().map(|it| it.map_or(plan.to, |it| it.digest)));
        plan.to = next.first().filter(|first| ends && next.iter().all(|it| it == *first)).map_or(plan.to, |it| *it);
        let follows = |winner: Option<&TagOverride>| ends || winner.is_none_or(|it| it.digest == plan.to);
        let (reached, passed): (Vec<_>, Vec<_>) = sites.iter().zip(winners).partition(|(_, it)| follows(*it));
        // A change passes a hold by, and that of the whole tag also a canary.
        let is_unreached = |winner: &TagOverride| reached.is_empty() || !winner.hold && at.is_some();
        let unreached = passed.iter().filter(|(_, it)| it.is_some_and(is_unreached));
        Ok(TagChange {
            repository: name.to_string(),
            tag: tag.to_string(),
            from: plan.from,
            to: plan.to,
            versions,
            sites: reached.iter().map(|(site, _)| site.name.clone()).collect(),
            unreached: unreached.map(|(site, _)| site.name.clone()).collect(),
            pending,
            notes,
            canaries,
            fingerprint: Some(fingerprint),
        })
    }

    /// The effects of a command that its caller may not expect.
    async fn remarks(
        &self,
        command: &TagCommand,
        scope: ScopeId,
        plan: &Plan,
        sites: &[PlacedSite],
    ) -> Result<Vec<String>, ArtifactError> {
        let (TagCommand { name, tag, at, .. }, mut remarks) = (command, Vec::new());
        if command.is_rollback && at.is_none() && plan.from != plan.to {
            remarks.push("The version that the tag leaves is withdrawn.".into());
        }
        let Some(to) = plan.to.filter(|_| command.to.is_some()) else { return Ok(remarks) };
        if self.store.meta().tag_line(name, tag)?.withdrawn_at(&to).is_some() {
            remarks.push("A rollback had withdrawn the new version.".into());
        }
        let found = self.read_inventory(scope, name, Some(&[to][..])).await?;
        if found.images.iter().any(|it| it.digest == to && it.release.kind == ReleaseKind::BuildCache) {
            remarks.push("The new version is a build cache, which no machine can run.".into());
        }
        for part in at.iter().flat_map(|at| at.split(',')) {
            if kind::parse_selector(part.trim())
                .is_ok_and(|it| !sites.iter().any(|site| it.selects(&site.name, &site.labels)))
            {
                remarks.push(format!("{part} matches no site that carries {name}."));
            }
        }
        Ok(remarks)
    }

    async fn plan_tag(&self, command: &TagCommand, overrides: &[TagOverride]) -> Result<Plan, ArtifactError> {
        let TagCommand { name, tag, at, .. } = command;
        let current = self.registry.newest_version(name, tag)?;
        let same: Vec<_> = overrides
            .iter()
            .filter(|it| at.as_ref().is_some_and(|at| kind::is_same_selector(at, &it.sites)))
            .cloned()
            .collect();
        let from = same.first().map_or(current, |it| it.digest);
        let to = match (&command.to, at) {
            _ if current.is_none() && overrides.is_empty() => {
                return Err(conflict(format!("there is no tag {name}:{tag}: `portolan tag add` creates one")));
            }
            (None, Some(at)) if same.is_empty() => {
                let others: String =
                    overrides.iter().take(SHOWN_TAGS).flat_map(|it| ["; there is one for ", &it.sites]).collect();
                return Err(conflict(format!("{name}:{tag} has no override for {at}{others}")));
            }
            (None, Some(_)) => {
                if let Some(own) = current.filter(|_| current != from)
                    && let Some(why) = self.refusal_to_release(name, own, EvidenceSource::Remote).await?
                {
                    return Err(conflict(format!(
                        "the override stays, because the tag's own version is refused: {why}. Move {name}:{tag} first"
                    )));
                }
                return Ok(Plan { from, to: current, saved: None, ended: same });
            }
            (None, None) => self.previous_version(name, tag).await?.ok_or_else(|| {
                let canary = if overrides.iter().any(|it| !it.hold) { ", or end its canary with --at" } else { "" };
                conflict(format!(
                    "{name}:{tag} has no earlier version that can be pulled: choose one with --to{canary}"
                ))
            })?,
            (Some(to), _) => self.store.meta().artifact(name, to)?.ok_or(ArtifactError::UnknownArtifact)?.digest,
        };
        if let Some(why) = self.refusal_to_release(name, to, EvidenceSource::Remote).await? {
            return Err(conflict(format!("{name}:{tag} was not moved: {why}")));
        }
        let Some(at) = at else {
            // A canary has done its work when its version is released, or taken back.
            let mut line = self.store.meta().tag_line(name, tag)?;
            line.withdrawn.clear();
            line.release(to, Some(self.clock.now()));
            let is_settled = |digest| {
                if command.is_rollback {
                    line.withdrawn_at(&digest).is_some()
                } else {
                    command.release.is_some() && digest == to
                }
            };
            let ended = overrides.iter().filter(|it| !it.hold && it.digest.is_some_and(is_settled));
            return Ok(Plan { from, to: Some(to), saved: None, ended: ended.cloned().collect() });
        };
        if Some(to) != current && self.gates.would_hold(name, &to).await? {
            return Err(conflict(format!("{name}:{tag} was not moved: a gate keeps the tags of {to} pending")));
        }
        let hold = command.hold.unwrap_or(Some(to) == current && command.admin.is_some());
        // A hold never takes over a canary's record, which another authority may be removing.
        let (same, ended): (Vec<_>, _) = same.into_iter().partition(|it| it.hold == hold);
        let hash = Digest::sha256(format!("{name}:{tag} {at} {hold} {}", self.clock.now().0).as_bytes()).to_string();
        let saved = same.into_iter().next().unwrap_or_else(|| TagOverride {
            name: format!("{:.40}-{:.8}", tag.as_str(), hash.trim_start_matches("sha256:")),
            repository: name.path().to_owned(),
            tag: tag.to_string(),
            sites: at.clone(),
            hold,
            ..TagOverride::default()
        });
        let priority = overrides.iter().map(|it| it.priority.saturating_add(1)).max().unwrap_or(0);
        Ok(Plan {
            from,
            to: Some(to),
            saved: Some(TagOverride { digest: Some(to), priority, yields: false, ..saved }),
            ended,
        })
    }

    async fn write_overrides(
        &self,
        (release, admin): (&ProjectPermit, Option<&AdminPermit>),
        scope: ScopeId,
        (plan, seen): (&Plan, &[TagOverride]),
        request: &Arc<str>,
    ) -> Result<(), ModelError> {
        let decide = |draft: &mut ModelTransaction<'_>| {
            recheck_permit(draft.snapshot, release)?;
            admin.map_or(Ok(()), |admin| recheck_admin_permit(draft.snapshot, admin))?;
            for ended in &plan.ended {
                match TagOverride::get(draft.snapshot, Some(scope), ended.id) {
                    Some(stored) if stored != *ended => return Err(ModelError::Contended),
                    Some(stored) => draft.remove_item(Some(scope), &stored),
                    None => {}
                }
            }
            if let Some(new) = &plan.saved {
                let old = TagOverride::get(draft.snapshot, Some(scope), new.id);
                let all = draft.snapshot.tag_overrides().of(&scope, &new.repository);
                let has_new_hold = all.iter().any(|it| it.hold && it.tag == new.tag && !seen.contains(it));
                if has_new_hold && admin.is_none() || old.as_ref().is_some_and(|old| old.hold != new.hold) {
                    return Err(ModelError::Contended);
                }
                self.resources.save_in_draft::<TagOverrideKind>(draft, Some(scope), old.as_ref(), new.clone())?;
            }
            Ok(())
        };
        self.model.change(&self.audit.act(release.actor(), request), decide).await
    }

    /// Removes the canaries that are over, so that they don't return with an unblock.
    pub(crate) async fn remove_lapsed_canaries(&self) {
        let canaries: Vec<(_, RepositoryName, _)> = self.model.read(|snapshot| {
            let named = snapshot.tag_overrides().all().filter(|(_, it)| !it.hold).filter_map(|(scope, it)| {
                let project = snapshot.project_of(scope).filter(|it| !snapshot.is_behind(it))?;
                Some((*scope, format!("{}/{}", project.name, it.repository).parse().ok()?, it.clone()))
            });
            named.collect()
        });
        for (scope, name, canary) in canaries {
            report("a canary that is over can't be removed", self.remove_if_lapsed(scope, &name, &canary).await);
        }
    }

    async fn remove_if_lapsed(
        &self,
        scope: ScopeId,
        name: &RepositoryName,
        canary: &TagOverride,
    ) -> Result<(), ArtifactError> {
        let Some(digest) = canary.digest.filter(|_| self.model.may_govern()) else { return Ok(()) };
        // A block may name one of its platforms.
        let pull = self.registry.availability(name, &Reference::Digest(digest), &BTreeSet::new()).await?;
        if self.registry.has_lapsed(name, canary)? || matches!(pull.refusal(), Some(PullObstacle::Blocked)) {
            let decide = |draft: &mut ModelTransaction<'_>| {
                if TagOverride::get(draft.snapshot, Some(scope), canary.id).as_ref() == Some(canary) {
                    draft.remove_item(Some(scope), canary);
                }
                Ok::<_, ModelError>(())
            };
            let act = AuditContext {
                actor: ended::LAPSE_ACTOR.into(),
                at: self.clock.now(),
                request: "canary".into(),
                via: storage::meta::ActorOrigin::default(),
            };
            self.model.change(&act, decide).await?;
        }
        Ok(())
    }

    /// The sites that may serve a repository, by name.
    pub(crate) async fn serving_sites(&self, project: &model::ProjectEntry, name: &RepositoryName) -> Vec<PlacedSite> {
        let view = self.content.placement_view().await;
        let placement = view.for_project(project);
        let residency = placement.residency(name.path());
        let mut sites: Vec<_> =
            view.sites_for(project).filter(|site| residency.forbidding(site.region()).is_none()).cloned().collect();
        sites.sort_by_cached_key(|site| crate::site_list::natural(&site.name));
        sites
    }

    async fn refusal_to_release(
        &self,
        name: &RepositoryName,
        digest: Digest,
        source: EvidenceSource,
    ) -> Result<Option<String>, ArtifactError> {
        let mut pull =
            self.registry.availability_with(name, &Reference::Digest(digest), &BTreeSet::new(), source).await?;
        Ok(pull
            .versions
            .pop()
            .and_then(|it| it.refusal)
            .filter(|it| it.kind != RefusalKind::Unchecked)
            .map(|it| it.reason))
    }

    /// The version to which a rollback goes: the last in the tag's line that exists and is not refused.
    #[base::boxed]
    pub async fn previous_version(&self, name: &RepositoryName, tag: &Tag) -> Result<Option<Digest>, ArtifactError> {
        if protocol::selection::attachment_subject(tag.as_str()).is_some() {
            return Ok(None);
        }
        let current = self.registry.newest_version(name, tag)?;
        for digest in self.store.meta().tag_line(name, tag)?.good.into_iter().filter(|it| Some(*it) != current) {
            if self.content.lists(name, &Reference::Digest(digest))?
                && self.refusal_to_release(name, digest, EvidenceSource::Local).await?.is_none()
            {
                return Ok(Some(digest));
            }
        }
        Ok(None)
    }

    /// The tags of these versions, apart from `tag`.
    pub(crate) fn version_names(
        &self,
        name: &RepositoryName,
        tag: &Tag,
        digests: BTreeSet<Digest>,
    ) -> Result<BTreeMap<String, Vec<String>>, InternalError> {
        let mut names = BTreeMap::new();
        for digest in digests {
            let tags = self.store.meta().tags_of(name, &digest, SHOWN_TAGS)?;
            names.insert(
                digest.to_string(),
                tags.iter().filter(|it| it.name != *tag).map(|it| it.name.to_string()).collect(),
            );
        }
        Ok(names)
    }
}
