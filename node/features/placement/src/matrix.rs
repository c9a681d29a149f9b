//! The matrix of images and sites, showing where each image is wanted and where it is held.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use api_types::placement::{HeldState, MatrixCell, MatrixImage, MatrixSite, PlacementMatrix};
use auth::policy::AdminPermit;
use content::{ArtifactError, PlacementView, platforms_of};
use gates::{EvidenceSource, RefusalKind};
use model::{ModelError, ProjectEntry};
use protocol::identity::NodeKey;
use protocol::placement::{PlacedSite, PlacementRule};
use protocol::{Digest, RepositoryName, Timestamp};
use site::SiteFilter;
use site_state::{ImageDetail, ImageQuery, Reach, SoughtImage};

use crate::ledger::{PartId, PartLedger};
use crate::{Placement, SHOWN_TAGS};

/// Rows of a page: by default, and at most.
const ROWS: usize = 25;
pub(crate) const MAX_ROWS: usize = 100;

/// Columns of a page.
const COLUMNS: usize = 50;

/// The filters and paging of a matrix request.
#[derive(Clone, Copy, Debug, Default)]
pub struct MatrixQuery<'a> {
    /// The name of a project.
    pub project: Option<&'a str>,
    /// A substring of the repository's name.
    pub repository: Option<&'a str>,
    /// The id of a policy that selects the images.
    pub policy: Option<u32>,
    /// A selector of sites.
    pub site: Option<&'a str>,
    /// The number of selected sites to skip.
    pub site_offset: usize,
    /// The `next` of the previous page.
    pub after: Option<&'a str>,
    /// The maximum number of rows.
    pub limit: Option<usize>,
}

/// The sort key of an image within its repository.
type RowOrder = (Reverse<Timestamp>, Digest);

fn read_cursor(text: &str) -> Option<(RepositoryName, RowOrder)> {
    let (name, rest) = text.split_once('@')?;
    let (pushed, digest) = rest.split_once('@')?;
    Some((name.parse().ok()?, (Reverse(Timestamp(pushed.parse().ok()?)), digest.parse().ok()?)))
}

/// The sites that match a selector; all without one.
pub(super) fn selected_sites<'a>(
    view: &'a PlacementView,
    selector: Option<&str>,
) -> Result<Vec<&'a PlacedSite>, ModelError> {
    let filter = selector.map(SiteFilter::parse).transpose().map_err(|error| ModelError::Invalid(error.to_string()))?;
    Ok(view
        .sites()
        .iter()
        .filter(|site| filter.as_ref().is_none_or(|it| it.selects(&site.name, &site.labels)))
        .collect())
}

/// The subject of one cell's survey.
struct CellQuery<'a> {
    parts: Vec<PartId>,
    digests: Vec<Digest>,
    rules: Vec<&'a PlacementRule>,
}

struct MatrixPage<'a> {
    view: &'a PlacementView,
    query: MatrixQuery<'a>,
    sites: Vec<&'a PlacedSite>,
    ledger: PartLedger,
    /// Each row with the query of each cell; none where the site does not carry the project.
    rows: Vec<(MatrixImage, SoughtImage, Vec<Option<CellQuery<'a>>>)>,
    /// The cursor after the last row.
    last: Option<String>,
    /// The result of the one wait for the comparison.
    is_caught_up: Option<bool>,
}

impl<'a> MatrixPage<'a> {
    /// Adds the images of a repository that follow `after`. Returns whether some did not fit.
    async fn add(
        &mut self,
        service: &Placement,
        (project, name): (&ProjectEntry, &RepositoryName),
        after: Option<RowOrder>,
    ) -> Result<bool, ArtifactError> {
        let MatrixQuery { policy, limit, .. } = self.query;
        let (path, now, view) = (name.path(), service.clock.now(), self.view);
        let counts = |rule: &&PlacementRule| {
            !rule.policy().unreadable && rule.covers_repository(path) && policy.is_none_or(|id| id == rule.policy().id)
        };
        let rules: Vec<_> = view.rules().of_project(project).into_iter().filter(counts).collect();
        if rules.is_empty()
            || self.query.project.is_some_and(|only| only != project.name.as_str())
            || self.query.repository.is_some_and(|part| !name.as_str().contains(part))
        {
            return Ok(false);
        }
        // Waiting for the comparison pays only where the newest images fill the page.
        let fills_page = after.is_none() && service.newest_selected(name).is_some_and(|it| it.len() > MAX_ROWS);
        if fills_page && self.is_caught_up.is_none() {
            self.is_caught_up = Some(service.catch_up().await);
        }
        let only = if fills_page && self.is_caught_up == Some(true) { service.newest_selected(name) } else { None };
        let images = service.inventory_for(view.rules(), name, only.as_deref()).await?.images;
        let mut selected = BTreeMap::new();
        for rule in rules {
            for ((at, image), mismatch) in images.iter().enumerate().zip(rule.mismatches(&images, now)) {
                let order = (Reverse(image.pushed), image.digest);
                if mismatch.is_none() && after.is_none_or(|after| order > after) {
                    selected.insert(order, (at, image));
                }
            }
        }
        let room = limit.unwrap_or(ROWS).clamp(1, MAX_ROWS) - self.rows.len();
        let shown: Vec<_> = selected.values().copied().take(room).collect();
        let placement = view.for_project(project);
        let own_rules = view.rules().of_project(project);
        let mut wanting = BTreeMap::<(usize, NodeKey), Vec<&'a PlacementRule>>::new();
        let rows: BTreeSet<_> = shown.iter().map(|(at, _)| *at).collect();
        placement.everywhere(path, &images, now, |one| {
            if rows.contains(&one.image) {
                wanting
                    .entry((one.image, one.site.key))
                    .or_default()
                    .extend(own_rules.iter().find(|it| std::ptr::eq(**it, one.rule)));
            }
        });
        if placement.rules_of(path).any(|rule| !rule.policy().platforms.is_empty()) {
            let digests: Vec<_> = shown.iter().map(|(_, image)| image.digest).collect();
            service.content.fetch_for_page(name, &digests).await?;
        }
        let invited: BTreeSet<_> = view.sites_for(project).map(|site| site.key).collect();
        let residency = placement.residency(path);
        for (at, image) in shown {
            let (mut forms, mut cells, mut parts) = (BTreeMap::new(), Vec::new(), Vec::new());
            let mut refusals = BTreeMap::new();
            for site in &self.sites {
                let rules = wanting.remove(&(at, site.key)).unwrap_or_default();
                let platforms = platforms_of(rules.iter().map(|rule| &rule.policy().platforms));
                if !forms.contains_key(&platforms) {
                    let form = self.ledger.add(service, (project.scope, name), image.digest, &platforms).await?;
                    forms.insert(platforms.clone(), form);
                    let refusal = service.refusal(name, image.digest, &platforms, EvidenceSource::Local).await?;
                    refusals.extend(
                        refusal.filter(|it| it.kind != RefusalKind::Unchecked).map(|it| (platforms.clone(), it.reason)),
                    );
                }
                let form = forms.get(&platforms).filter(|_| invited.contains(&site.key));
                cells.push(MatrixCell {
                    wanted_by: rules.iter().map(|rule| rule.policy().name.clone()).collect(),
                    depends_on_pulls: !rules.is_empty() && rules.iter().all(|rule| rule.depends_on_pulls()),
                    forbidden: !invited.contains(&site.key) || residency.forbidding(site.region()).is_some(),
                    held: HeldState::Lacks,
                    refusal: refusals.get(&platforms).cloned(),
                    last_known: None,
                });
                parts.push(form.map(|it| CellQuery { parts: it.clone(), digests: self.ledger.digests_of(it), rules }));
            }
            let row = MatrixImage {
                repository: name.to_string(),
                digest: image.digest.to_string(),
                tags: image.tags.iter().take(SHOWN_TAGS).cloned().collect(),
                bytes: self.ledger.bytes(self.ledger.union(forms.values())),
                cells,
            };
            self.rows.push((row, SoughtImage::new(project.scope, name, image.digest, image.pushed), parts));
            self.last = Some(format!("{name}@{}@{}", image.pushed.0, image.digest));
        }
        Ok(selected.len() > room)
    }

    /// Fills the page. Returns whether there are more rows.
    async fn fill(&mut self, placement: &Placement) -> Result<bool, ArtifactError> {
        let mut after = None;
        if let Some(cursor) = self.query.after {
            let wrong = || ModelError::Invalid("after must be the next of an earlier page".into());
            let (name, order) = read_cursor(cursor).ok_or_else(wrong)?;
            if let Some(project) = placement.model.read(|snapshot| snapshot.project(&name.project()).cloned())
                && self.add(placement, (&project, &name), Some(order)).await?
            {
                return Ok(true);
            }
            after = Some(name);
        }
        loop {
            let page = placement.covered_repositories(self.view, after.as_ref()).await?;
            for (project, name) in &page.items {
                if self.add(placement, (project, name), None).await? {
                    return Ok(true);
                }
            }
            after = page.next;
            if after.is_none() {
                return Ok(false);
            }
        }
    }
}

impl Placement {
    /// A page of the images that policies select, disabled ones too, with a page of the sites.
    ///
    /// # Errors
    /// `ArtifactError::Directory` for a selector or a cursor that can't be read.
    pub async fn placement_matrix(
        &self,
        _permit: &AdminPermit,
        query: MatrixQuery<'_>,
    ) -> Result<PlacementMatrix, ArtifactError> {
        let view = self.content.placement_view().await;
        let selected = selected_sites(&view, query.site)?;
        let sites: Vec<_> = selected.iter().copied().skip(query.site_offset).take(COLUMNS).collect();
        let mut page = MatrixPage {
            view: &view,
            query,
            sites,
            ledger: PartLedger::default(),
            rows: Vec::new(),
            last: None,
            is_caught_up: None,
        };
        let has_more = page.fill(self).await?;
        let MatrixPage { sites, ledger, rows, last, .. } = page;
        let mut queries = Vec::new();
        for (_, image, cells) in &rows {
            for (site, cell) in sites.iter().zip(cells) {
                if let Some(CellQuery { digests, rules, .. }) = cell {
                    let is_wanted = rules.iter().all(|rule| !rule.depends_on_pulls());
                    queries.push(ImageQuery { site: site.key, image, parts: digests, rules, is_wanted });
                }
            }
        }
        let survey = self.states().survey(&view).await;
        let mut all = survey.images(&queries, ImageDetail::Parts, Reach::Unreported).await?.into_iter();
        let mut images = Vec::new();
        for (mut row, _, queries) in rows {
            let surveyed = row.cells.iter_mut().zip(queries).filter_map(|(cell, query)| Some((cell, query?)));
            for ((cell, query), known) in surveyed.zip(&mut all) {
                cell.held = ledger.state(&query.parts, &known);
                cell.last_known = known.last_known().filter(|_| cell.held == HeldState::Away);
            }
            images.push(row);
        }
        let column = |site: &&PlacedSite| MatrixSite {
            site: site.name.clone(),
            region: site.region().to_owned(),
            labels: (*site.labels).clone(),
        };
        Ok(PlacementMatrix {
            sites: sites.iter().map(column).collect(),
            total_sites: selected.len() as u64,
            images,
            next: last.filter(|_| has_more),
        })
    }
}
