//! Text explanations of an image's placement.

use std::collections::{BTreeMap, BTreeSet};

use api_types::placement::{HeldState, PlacementReason, WhyHeld, WhyHeldAt};
use auth::policy::AdminPermit;
use content::{ArtifactError, platforms_of};
use model::ModelError;
use protocol::placement::{CopyRank, ImageMismatch, PlacedSite, PlacementDecision, PlacementRule};
use protocol::record::governed::PlacementMode;
use protocol::{Digest, Reference, RepositoryName};
use resources::show_period;
use site_state::{ImageDetail, ImageQuery, Reach, SoughtImage};
use storage::error::InternalError;

use crate::inventory::attached_to;
use crate::ledger::PartLedger;
use crate::matrix::selected_sites;
use crate::{Placement, SHOWN_TAGS};

/// Most steps from a manifest up to the image that it belongs to.
const MAX_DEPTH: usize = 8;

fn mismatch_in_words(rule: &PlacementRule, mismatch: ImageMismatch) -> String {
    let policy = rule.policy();
    match mismatch {
        ImageMismatch::Untagged => "the image has no tag".to_owned(),
        ImageMismatch::Tags => "no tag of the image is selected".to_owned(),
        ImageMismatch::Labels => "the image lacks a label that the policy requires".to_owned(),
        ImageMismatch::MediaType => "the image is of another type".to_owned(),
        ImageMismatch::TooOld => format!("the image was not pushed within {}", show_period(policy.pushed_within)),
        ImageMismatch::NotNewest => format!("the image is not among the newest {}", policy.newest),
    }
}

fn rank_in_words(rule: &PlacementRule, site: &PlacedSite, rank: CopyRank) -> String {
    let region = if site.region().is_empty() { "without a region".to_owned() } else { format!("in {}", site.region()) };
    let metered = if site.ranks_last { " (metered sites come last)" } else { "" };
    format!("rank {} of {} {region}{metered}, min_copies {}", rank.position, rank.of, rule.policy().min_copies)
}

/// Explains a rule's decision for an image at a site; `None` for a rule of other repositories.
fn reason(rule: &PlacementRule, site: &PlacedSite, decision: PlacementDecision<'_>) -> Option<PlacementReason> {
    let policy = rule.policy();
    let (wanted, rank, reason) = match decision {
        PlacementDecision::OtherRepository => return None,
        PlacementDecision::Wanted(Some(rank)) => {
            let stands_in =
                if rank.position > policy.min_copies as usize { ", in place of an absent site" } else { "" };
            (true, Some(rank), format!("{}{stands_in}", rank_in_words(rule, site, rank)))
        }
        PlacementDecision::Wanted(None) if policy.mode == PlacementMode::OnPull => {
            (true, None, "once the image has been pulled there".to_owned())
        }
        PlacementDecision::Wanted(None) if rule.depends_on_pulls() => {
            (true, None, format!("if the repository was pulled there within {}", show_period(policy.pulled_within)))
        }
        PlacementDecision::Wanted(None) => (true, None, "the image and the site are selected".to_owned()),
        PlacementDecision::RankedOut(rank) => (false, Some(rank), rank_in_words(rule, site, rank)),
        PlacementDecision::Inactive if policy.unreadable => (false, None, "this version can't read it".to_owned()),
        PlacementDecision::Inactive => (false, None, "the policy is disabled".to_owned()),
        PlacementDecision::OtherImage(mismatch) => (false, None, mismatch_in_words(rule, mismatch)),
        PlacementDecision::MayNotHold => (false, None, "the site was not invited for the project".to_owned()),
        PlacementDecision::OtherSite => (false, None, "the site is not selected".to_owned()),
        PlacementDecision::RegionForbidden(by) => {
            let regions = by.policy().allowed_regions.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
            let keeper = if by.policy().name == policy.name { "it" } else { &by.policy().name };
            (false, None, format!("{keeper} keeps the repository in {regions}"))
        }
    };
    Some(PlacementReason { policy: policy.name.clone(), wanted, rank: rank.map(|rank| rank.position as u64), reason })
}

impl Placement {
    /// Explains the policies' decisions for an image at the selected sites, and whether the sites hold it. For a
    /// platform's manifest or a signature, it reports on the parent image.
    ///
    /// # Errors
    /// `ArtifactError::UnknownArtifact`; `ArtifactError::Directory` for an unknown site, or a proxy cache.
    pub async fn why_held(
        &self,
        _permit: &AdminPermit,
        (name, reference): (&RepositoryName, &Reference),
        at: Option<&str>,
    ) -> Result<WhyHeld, ArtifactError> {
        let project = self.model.read(|snapshot| snapshot.project(&name.project()).cloned());
        let project = project.ok_or(ModelError::Absent("project"))?;
        if project.proxied.is_some() {
            let why = "for an image of a proxy cache, see `portolan rollout` and `portolan why pull`";
            return Err(ModelError::Invalid(why.into()).into());
        }
        let view = self.content.placement_view().await;
        let sites = selected_sites(&view, at)?;
        if sites.is_empty() {
            return Err(ModelError::Absent("site").into());
        }
        let lineage = self.lineage(name, reference)?;
        let images = self.inventory_for(view.rules(), name, Some(lineage.as_slice())).await?.images;
        let found = lineage.iter().find_map(|digest| images.iter().enumerate().find(|(_, it)| it.digest == *digest));
        let (index, image) = found.ok_or(ArtifactError::UnknownArtifact)?;
        let (placement, place, now) = (view.for_project(&project), (project.scope, name), self.clock.now());
        let (pushers, mut ledger) = (self.pushed_by(place, &image.digest)?, PartLedger::default());
        if placement.rules_of(name.path()).any(|rule| !rule.policy().platforms.is_empty()) {
            self.content.fetch_for_page(name, &[image.digest]).await?;
        }
        let (mut forms, mut wanted, mut shown) = (BTreeMap::new(), Vec::new(), Vec::new());
        for site in &sites {
            let decisions = placement.explain(&site.key, name.path(), &images, index, now);
            let wanting = decisions.iter().filter(|(_, decision)| matches!(decision, PlacementDecision::Wanted(_)));
            let mut rules = Vec::from_iter(wanting.map(|(rule, _)| *rule));
            let platforms = platforms_of(rules.iter().map(|rule| &rule.policy().platforms));
            // Only the site itself knows whether a rule that depends on pulls wants the image.
            rules.retain(|rule| !rule.depends_on_pulls());
            let mut reasons: Vec<_> = decisions.into_iter().filter_map(|(rule, is)| reason(rule, site, is)).collect();
            reasons.sort_by_key(|reason| !reason.wanted);
            if !forms.contains_key(&platforms) {
                forms.insert(platforms.clone(), ledger.add(self, place, image.digest, &platforms).await?);
            }
            let parts = forms.get(&platforms).cloned().unwrap_or_default();
            if let Some((first, warning)) = reasons.first_mut().zip(ledger.platform_warning(&parts)) {
                first.reason = format!("{}, but {warning}", first.reason);
            }
            let digests = ledger.digests_of(&parts);
            wanted.push((parts, digests, rules));
            shown.push(WhyHeldAt {
                site: site.name.clone(),
                region: site.region().to_owned(),
                wanted: reasons.iter().any(|reason| reason.wanted),
                held: HeldState::Lacks,
                last_known: None,
                pushed_here: pushers.contains(&site.key),
                reasons,
            });
            base::workers::yield_now().await;
        }
        let invited = BTreeSet::from_iter(view.sites_for(&project).map(|site| site.key));
        let sought = SoughtImage::new(project.scope, name, image.digest, image.pushed);
        let mut positions = Vec::from_iter((0..sites.len()).filter(|at| invited.contains(&sites[*at].key)));
        // If not all sites can be asked, those that should hold the image come first.
        positions.sort_by_key(|at| !shown[*at].wanted);
        let mut queries = Vec::new();
        for at in &positions {
            let (_, parts, rules) = &wanted[*at];
            queries.push(ImageQuery { site: sites[*at].key, image: &sought, parts, rules, is_wanted: true });
        }
        let all = self.states().survey(&view).await.images(&queries, ImageDetail::Parts, Reach::All).await?;
        for (at, known) in positions.into_iter().zip(all) {
            shown[at].held = ledger.state(&wanted[at].0, &known);
            shown[at].last_known = known.last_known().filter(|_| shown[at].held == HeldState::Away);
        }
        Ok(WhyHeld {
            repository: name.to_string(),
            digest: image.digest.to_string(),
            tags: image.tags.iter().take(SHOWN_TAGS).cloned().collect(),
            allowed_regions: placement.residency(name.path()).regions(),
            sites: shown,
        })
    }

    /// The manifest that a reference names, and then those that it belongs to. The first image among them stands for it.
    pub(super) fn lineage(&self, name: &RepositoryName, reference: &Reference) -> Result<Vec<Digest>, InternalError> {
        let (meta, mut reference, mut lineage) = (self.store.meta(), reference.clone(), Vec::<Digest>::new());
        for _ in 0..MAX_DEPTH {
            let Some(view) = meta.artifact(name, &reference)?.filter(|it| !lineage.contains(&it.digest)) else {
                break;
            };
            lineage.push(view.digest);
            let attached = meta.tags_of(name, &view.digest, 1)?.first().and_then(|tag| attached_to(&tag.name));
            let Some(above) = view.subject.or(attached).or(meta.named_by(name, &view.digest)?) else { break };
            reference = Reference::Digest(above);
        }
        Ok(lineage)
    }
}
