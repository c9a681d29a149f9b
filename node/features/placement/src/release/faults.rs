//! Finds the tags that sites do not serve as they are meant to. Policies, rollouts, the list of sites and the problems
//! all take them from here.

use std::collections::BTreeMap;
use std::time::Duration;

use api_types::release::TagSiteState;
use content::ArtifactError;
use protocol::RepositoryName;
use protocol::identity::NodeKey;
use site_state::standing::TagFault;
use site_state::{Reach, ReportedTag, Survey};

use super::program::is_program_tag;
use super::sites::JudgedTag;
use crate::Placement;

/// The time that a tag's new version has for its signature and its scan.
const GRACE: Duration = Duration::from_secs(60);

/// The most tags for which one request asks sites again. A silent site costs a timeout for each.
const MAX_RECHECKED: usize = 4;

/// The faults by site.
pub(crate) type TagFaults = BTreeMap<NodeKey, Vec<TagFault>>;

/// A tag that may have a fault at some site.
struct Suspect {
    reported: ReportedTag,
    /// Whether sites are meant to serve it also without an override.
    is_released: bool,
}

impl Suspect {
    fn is_at_fault(&self, judged: &JudgedTag) -> bool {
        let is_meant = judged.expected.is_some() && (self.is_released || judged.override_id.is_some());
        judged.standing.withdrawn.is_some() || is_meant && judged.standing.state == TagSiteState::Failing
    }
}

/// The reasons why a site does not serve all that it is meant to.
#[derive(Debug, Default)]
pub struct Unserved {
    /// The tags that fail there, or of which it serves a withdrawn version.
    pub tags: Vec<TagFault>,
    /// The names of the policies that select it for a project that it does not carry.
    pub policies: Vec<String>,
}

impl Placement {
    /// The sites that do not serve all that they are meant to. No site is asked.
    #[base::boxed]
    pub async fn unserved(&self) -> Result<BTreeMap<NodeKey, Unserved>, ArtifactError> {
        let view = self.content.placement_view().await;
        let mut all = BTreeMap::<NodeKey, Unserved>::new();
        for (site, policies) in self.left_out_sites(&view) {
            all.entry(site).or_default().policies = policies;
        }
        // This runs every few seconds, and a survey costs a pass over all sites.
        let suspects = self.suspects(&|_| true).await?;
        if !suspects.is_empty() {
            let survey = self.states().survey(&view).await;
            for (site, tags) in self.faults_among(&survey, suspects, Reach::Here).await? {
                all.entry(site).or_default().tags = tags;
            }
        }
        Ok(all)
    }

    /// The faults with the tags of some repositories, by the sites' reports. [`Reach::All`] has the sites confirm them.
    #[base::boxed]
    pub(crate) async fn tag_faults(
        &self,
        survey: &Survey<'_>,
        includes: &(dyn Fn(&RepositoryName) -> bool + Sync),
        reach: Reach,
    ) -> Result<TagFaults, ArtifactError> {
        self.faults_among(survey, self.suspects(includes).await?, reach).await
    }

    async fn suspects(
        &self,
        includes: &(dyn Fn(&RepositoryName) -> bool + Sync),
    ) -> Result<Vec<Suspect>, ArtifactError> {
        let mut suspects = Vec::new();
        for reported in self.states().reported_tags(includes).await? {
            let ReportedTag { name, tag, .. } = &reported;
            let line = self.store.meta().tag_line(name, tag)?;
            let is_withdrawn = reported.served.iter().any(|digest| line.withdrawn_at(digest).is_some());
            let mut is_released = false;
            if reported.fails {
                // An old version that a block or a gate has ended stays under its own tag, and needs nobody.
                let has_moved = line.good.len() + line.withdrawn.len() > 1;
                let set = self.registry.valid_versions(name, tag)?.first().map(|(_, at)| *at);
                let newest = self.last_release(name);
                is_released = is_program_tag(name, tag)
                    || set.is_some_and(|at| self.clock.now().since(at) >= GRACE && (has_moved || Some(at) >= newest));
            }
            if is_withdrawn || is_released || reported.fails && !self.registry.overrides_of(name, tag)?.is_empty() {
                suspects.push(Suspect { reported, is_released });
            }
            tokio::task::coop::consume_budget().await;
        }
        Ok(suspects)
    }

    async fn faults_among(
        &self,
        survey: &Survey<'_>,
        suspects: Vec<Suspect>,
        reach: Reach,
    ) -> Result<TagFaults, ArtifactError> {
        let mut faults = TagFaults::new();
        let mut rechecked = 0;
        for suspect in suspects {
            let ReportedTag { scope, name, tag, .. } = &suspect.reported;
            let project = self.model.read(|snapshot| snapshot.project_of_repository(name).cloned());
            let Some(project) = project.filter(|it| it.scope == *scope) else { continue };
            let current = self.tag_versions(name, tag)?;
            let mut sites = self.serving_sites(&project, name).await;
            let mut judged = self.judge_tag((survey, Reach::Here), *scope, &current, &sites).await?;
            if reach == Reach::All && rechecked < MAX_RECHECKED {
                // A site that has stopped reporting would otherwise keep its fault for as long as somebody waits.
                let mut verdicts = Vec::from_iter(judged.iter().map(|it| suspect.is_at_fault(it))).into_iter();
                sites.retain(|_| verdicts.next() == Some(true));
                rechecked += usize::from(!sites.is_empty());
                judged = self.judge_tag((survey, reach), *scope, &current, &sites).await?;
            }
            for (site, judged) in sites.iter().zip(judged).filter(|(_, it)| suspect.is_at_fault(it)) {
                let fault = TagFault { name: name.clone(), tag: tag.clone(), standing: judged.standing };
                faults.entry(site.key).or_default().push(fault);
            }
            tokio::task::yield_now().await;
        }
        Ok(faults)
    }
}
