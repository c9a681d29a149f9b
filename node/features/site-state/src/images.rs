//! The subject "images": whether sites store them, by their reports on policies or by their answers for the parts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api_types::placement::LastKnownCopy;
use content::platforms_of;
use protocol::identity::NodeKey;
use protocol::placement::PlacementRule;
use protocol::record::ScopeId;
use protocol::{Digest, Reference, RepositoryName, Timestamp};
use storage::meta::MetaError;

use crate::known::{Fit, Stored};
use crate::progress::{LastReports, is_moving};
use crate::{ImageReport, Known, PartQuery, Reach, Reason, SoughtImage, Survey, policy_key};

/// The most sites that are asked although they have reported every image as stored.
const RECHECKED: usize = 64;

/// The most digests in all requests of one query.
const MAX_DIGESTS: usize = 1_000_000;

/// One image at one site, which must be allowed to hold its project.
#[derive(Clone, Copy, Debug)]
pub struct ImageQuery<'a> {
    /// The site.
    pub site: NodeKey,
    /// The image.
    pub image: &'a SoughtImage,
    /// The parts for which the site is asked.
    pub parts: &'a [Digest],
    /// Rules of the view that cover the repository and select the site.
    pub rules: &'a [&'a PlacementRule],
    /// Whether each of them wants this image there. Otherwise a report counts only if it names the image.
    pub is_wanted: bool,
}

/// The knowledge that a view needs of an image that a site lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ImageDetail {
    /// The reason why it waits, which a report has.
    Progress,
    /// The parts that it has, which only an answer tells.
    Parts,
}

/// An image at a site.
#[derive(Clone, Debug, Default)]
pub struct ImageState {
    /// In a live value: for each part of the query, whether the site has it.
    pub parts: Option<Vec<bool>>,
    pub(crate) report: Option<ImageReport>,
}

impl Known<ImageState> {
    /// For each of so many parts whether the site has it, if that is known to hold now.
    pub fn present_parts(&self, count: usize) -> Option<Vec<bool>> {
        let state = self.present()?;
        let is_stored = state.report.as_ref().is_some_and(|it| it.is_stored == Some(true));
        state.parts.clone().or_else(|| is_stored.then(|| vec![true; count]))
    }

    /// The word of the site's last report, if it has not answered.
    pub fn last_known(&self) -> Option<LastKnownCopy> {
        Some(LastKnownCopy { held: self.last()?.report.as_ref()?.is_stored?, as_of: self.as_of()? })
    }
}

/// The parts of all images that a site is asked for. In this order it reads each page of its tables once.
fn parts_of(queries: &[ImageQuery<'_>], positions: &[usize]) -> BTreeSet<(ScopeId, Digest)> {
    let mut parts = BTreeSet::new();
    for query in positions.iter().map(|at| &queries[*at]) {
        parts.extend(query.parts.iter().map(|part| (query.image.scope, *part)));
    }
    parts
}

impl Survey<'_> {
    /// The state of each image at its site, in the order of the queries. A site gets one request for all its images.
    /// If not all sites can be asked, the earlier ones come first.
    #[base::boxed]
    pub async fn images(
        &self,
        queries: &[ImageQuery<'_>],
        detail: ImageDetail,
        reach: Reach,
    ) -> Result<Vec<Known<ImageState>>, MetaError> {
        let last = self.last_reports().await;
        let mut all = Vec::with_capacity(queries.len());
        let mut is_confined = BTreeMap::new();
        let mut first_pushes = BTreeMap::new();
        let mut asked = BTreeMap::<NodeKey, Vec<usize>>::new();
        let mut doubtful = BTreeSet::from([*self.view.me()]);
        let mut order = Vec::new();
        for (at, query) in queries.iter().enumerate() {
            let report = self.image_report(last, query);
            let is_stored = report.as_ref().is_some_and(|it| it.is_stored == Some(true) && !it.is_refused);
            let stored = report.map(|report| {
                let waits = detail == ImageDetail::Progress && report.activity.is_some_and(|it| !is_moving(it));
                let fit = if is_stored || waits { Fit::Settled } else { Fit::Open };
                Stored { at: report.at, fit, value: ImageState { parts: None, report: Some(report) } }
            });
            let (mut known, is_asked) = self.recall(&query.site, reach, stored);
            let name = &query.image.name;
            // A report names only the images that were wanted then. The site may have kept this one from earlier.
            if let Known::Reported {
                value: ImageState { report: Some(report), .. }, doubt: Some(Reason::Offline), ..
            } = &mut known
                && report.is_stored == Some(false)
                && report.activity.is_none()
                && !report.is_current
                && self.first_push(query.image, &mut first_pushes)?.is_some_and(|pushed| pushed <= report.at)
            {
                report.is_stored = None;
            }
            // A site answers "no" for all parts of a repository to one that is outside its regions.
            let is_withheld = query.site != *self.view.me()
                && *is_confined.entry(name).or_insert_with(|| self.states.projects.check_region(name).is_err());
            if is_withheld && (known.present().is_none() || is_asked && !is_stored) {
                known.cast_doubt(Reason::Withheld);
            } else if is_asked && !is_withheld {
                order.extend((!asked.contains_key(&query.site)).then_some(query.site));
                asked.entry(query.site).or_default().push(at);
                // A rollout counts an old report, while the other views need to know that it still holds.
                let counts = is_stored && (detail == ImageDetail::Progress || known.present().is_some());
                doubtful.extend((!counts).then_some(query.site));
            }
            all.push(known);
        }
        let (mut sites, rechecked): (Vec<_>, Vec<_>) = order.into_iter().partition(|site| doubtful.contains(site));
        sites.extend(rechecked.into_iter().take(RECHECKED));

        let mut room = MAX_DIGESTS;
        let mut request = |site: &NodeKey| {
            let parts = parts_of(queries, asked.get(site)?);
            room = room.checked_sub(if site == self.view.me() { 0 } else { parts.len() })?;
            let mut request = BTreeMap::<_, Vec<_>>::new();
            parts.into_iter().for_each(|(scope, part)| request.entry(scope).or_default().push(part));
            Some::<PartQuery>(Arc::new(request))
        };
        let mut responses = self.states.live_parts(sites.clone(), &mut request).await?;
        for (site, positions) in sites.iter().filter_map(|site| asked.get_key_value(site)) {
            let flags = responses.remove(site);
            let held: Option<BTreeSet<_>> = flags.map(|flags| {
                parts_of(queries, positions).into_iter().zip(flags).filter_map(|(it, has)| has.then_some(it)).collect()
            });
            for at in positions {
                let ImageQuery { image, parts, .. } = queries[*at];
                let report = all[*at].last().and_then(|it| it.report.clone());
                all[*at].answer(held.as_ref().map(|held| {
                    let parts = parts.iter().map(|part| held.contains(&(image.scope, *part))).collect();
                    ImageState { parts: Some(parts), report }
                }));
            }
        }
        Ok(all)
    }

    /// The time at which an image entered its repository. `found` keeps the answers of one survey.
    fn first_push<'a>(
        &self,
        image: &'a SoughtImage,
        found: &mut BTreeMap<(&'a RepositoryName, Digest), Option<Timestamp>>,
    ) -> Result<Option<Timestamp>, MetaError> {
        let key = (&image.name, image.digest);
        if let Some(pushed) = found.get(&key) {
            return Ok(*pushed);
        }
        let view = self.states.store.meta().artifact(&image.name, &Reference::Digest(image.digest))?;
        Ok(*found.entry(key).or_insert(view.map(|view| view.pushed)))
    }

    /// Rules may want different platforms, so an image is stored only if the reports cover those of all rules.
    fn image_report(&self, last: &LastReports, query: &ImageQuery<'_>) -> Option<ImageReport> {
        let ImageQuery { site, image, rules, is_wanted, .. } = *query;
        let progress = |rule: &PlacementRule| {
            last.get(&site, &policy_key(self.view, image.scope, rule), rule).filter(|it| it.is_for_rule)
        };
        let report = |rule: &&PlacementRule| Some(progress(rule)?.image(rule, image));
        if is_wanted {
            let telling = rules.iter().map(report).min_by_key(|report| {
                let is_stored = report.as_ref().and_then(|it| it.is_stored);
                let activity = report.as_ref().and_then(|it| it.activity);
                (is_stored == Some(true), is_stored.is_none(), activity.is_none(), activity)
            });
            return telling.flatten();
        }
        let mut naming = rules.to_vec();
        naming.retain(|rule| progress(rule).is_some_and(|it| it.names_as_stored(image)));
        let platforms = |rules: &[&PlacementRule]| platforms_of(rules.iter().map(|rule| &rule.policy().platforms));
        naming.first().and_then(report).filter(|_| platforms(&naming) == platforms(rules))
    }
}
