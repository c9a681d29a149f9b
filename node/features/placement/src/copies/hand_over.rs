//! The job `hand-over`: other sites read their copies of a departing site's images, and fetch those that only it has. No
//! state: a repeated run finds what is left.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use api_types::copies::HandOverReport;
use content::ArtifactError;
use jobs::words::{counted, if_any, sentences};
use jobs::{JobField, JobHandle, JobInput, JobKind, JobRules, Removes};
use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::roster::Roster as _;
use protocol::{Digest, RepositoryName};
use serde::{Deserialize, Serialize};
use site::MeshError;
use site::hand_over::{HandOverOutcome, HandOverRequest};
use storage::meta::MetaError;

use super::departure::EndangeredImage;
use super::survey::CopySurvey;
use crate::Placement;
use crate::walk::{ImageBatch, ImageWalk, ListedImage, RepositoryWalk};

/// Most rounds, if one check lists all images. Each is followed by a check, which also finds what was pushed meanwhile.
const ROUNDS: u64 = 3;

/// Most sites that may refuse an image before it is given up.
const MAX_REFUSALS: usize = 4;

/// The time after a run in which a departure relies on its reading.
const READING_LASTS: Duration = Duration::from_secs(600);
/// The interval between progress updates.
const UPDATE: Duration = Duration::from_millis(500);

/// The parameters of a run.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct HandOverJob {
    /// The departing site; `None` is this one.
    site: Option<String>,
}

impl JobKind for HandOverJob {
    type Service = Placement;
    type Output = HandOverReport;
    type Error = MeshError;

    const RULES: JobRules = JobRules {
        queue: 8,
        keep: 10,
        attempts: 1,
        cancel_safe: true,
        ..JobRules::new("hand-over", "Copy the images that only one site has to other sites", Removes::Nothing)
    };

    async fn run(&self, placement: &Placement, job: &JobHandle) -> Result<HandOverReport, MeshError> {
        let source = placement.departing_node(self.site.as_deref())?;
        let mut run = HandOver::new(placement, Some(job), source);
        let mut problems = BTreeMap::new();
        let short = run.secure_copies().await.map_err(|error| MetaError::Engine(error.to_string()))?;
        let unread = run.refusal();
        run.silent.clear();
        let mut check = placement.check_departure(source, Some(job)).await?;
        for _ in 0..ROUNDS + check.extra_rounds() {
            let open = Vec::from_iter(check.images.iter().filter(|it| !problems.contains_key(&it.shown.image)));
            if open.is_empty() || !check.is_reachable() {
                break;
            }
            for (done, image) in open.iter().enumerate() {
                let name = &image.shown.image;
                match run.image(image, (done as u64, open.len() as u64)).await {
                    Ok(receiver) => {
                        job.log(format!("{name} is whole at {receiver}"));
                        run.receivers.insert(receiver);
                        run.handed_over += 1;
                    }
                    Err(problem) => {
                        job.log(format!("{name} was not handed over: {problem}"));
                        problems.insert(name.clone(), problem);
                    }
                }
            }
            job.progress(open.len() as u64, Some(open.len() as u64), "images");
            check = placement.check_departure(source, Some(job)).await?;
        }
        let mut remaining = check.report();
        remaining.dependents.extend(
            (short > 0).then(|| format!("images of which too few other sites confirmed a whole copy: {short}")),
        );
        remaining.refusal = remaining.refusal.or(unread);
        *placement.copies.last_reading.lock() =
            remaining.refusal.is_none().then(|| (source, placement.clock.monotonic()));
        for image in &mut remaining.images {
            image.problem = image.problem.take().or_else(|| problems.remove(&image.image));
        }
        Ok(HandOverReport { handed_over: run.handed_over, receivers: run.receivers.into_iter().collect(), remaining })
    }

    fn fields() -> Vec<JobField> {
        vec![JobField::new(
            "site",
            JobInput::Text,
            "Departing site",
            "Without a name, it is the site that runs the job.",
        )]
    }

    fn describe_result(&self, report: &HandOverReport) -> String {
        let receivers = if report.receivers.is_empty() { "other sites".into() } else { report.receivers.join(", ") };
        sentences([
            Some(format!("Copied {} to {receivers}.", counted(report.handed_over, "image"))),
            if_any(report.remaining.total, "image", "The mesh would still lose {} with the site."),
            report.remaining.refusal.as_ref().map(|why| format!("The site can't go yet: {why}.")),
        ])
    }

    fn check_names(&self, placement: &Placement) -> Result<(), String> {
        placement.departing_node(self.site.as_deref()).map(drop).map_err(|error| error.to_string())
    }
}

/// One run.
struct HandOver<'a> {
    placement: &'a Placement,
    job: Option<&'a JobHandle>,
    source: NodeKey,
    /// Sites that did not respond, and are not contacted again.
    silent: BTreeSet<NodeKey>,
    /// The number of images whose other copies are only at those sites.
    unread: u64,
    /// The number of images that other sites have fetched, and the names of those sites.
    handed_over: u64,
    receivers: BTreeSet<String>,
}

impl Placement {
    /// Has other sites read their copies of a departing site's images. Returns `false` if they have just done so.
    pub(super) async fn read_other_copies(&self, source: NodeKey) -> Result<bool, MeshError> {
        let last = self.copies.last_reading.lock().take();
        if last.is_some_and(|(site, at)| site == source && self.clock.monotonic() < at + READING_LASTS) {
            return Ok(false);
        }
        let mut run = HandOver::new(self, None, source);
        run.secure_copies().await.map_err(|error| MetaError::Engine(error.to_string()))?;
        run.refusal().map_or(Ok(true), |cause| {
            Err(MeshError::LastCopies(format!("{cause}. Try again, or accept the risk with force")))
        })
    }
}

impl<'a> HandOver<'a> {
    const fn new(placement: &'a Placement, job: Option<&'a JobHandle>, source: NodeKey) -> Self {
        Self { placement, job, source, silent: BTreeSet::new(), unread: 0, handed_over: 0, receivers: BTreeSet::new() }
    }

    fn progress(&self, done: u64, total: Option<u64>, unit: &str) {
        self.job.inspect(|job| job.progress(done, total, unit));
    }

    fn refusal(&self) -> Option<String> {
        let names = Vec::from_iter(self.silent.iter().map(|it| self.placement.site.name_of(it)));
        let (sites, count) = (site::some(names.iter().map(String::as_str)), self.unread);
        (count > 0).then(|| format!("images whose other copies were not read: {count} ({sites}: offline)"))
    }

    /// Has the remaining sites read their copies, so that the check finds the damaged ones missing, and adds copies up to
    /// each project's `push_copies`. Returns the number of images that stay below that.
    async fn secure_copies(&mut self) -> Result<u64, ArtifactError> {
        let (placement, me) = (self.placement, self.placement.store.meta().author());
        let (mut survey, mut repositories) =
            (CopySurvey::new(placement, Some(self.source)).await, RepositoryWalk::new(placement));
        let (mut done, mut short) = (0, 0);
        while let Some((project, name)) = repositories.next().await?.filter(|_| !survey.offline.contains(&self.source))
        {
            if !survey.roster.may_hold(&self.source, &project.scope) {
                continue;
            }
            let (mut images, needed) =
                (ImageWalk::open(placement, project.scope, &name).await?, projects::push_copies(&project.settings));
            while let Some(batch) = images.next(placement).await? {
                let blobs = || batch.parts().filter(|part| !part.is_manifest);
                let here: BTreeSet<_> = blobs().filter(|part| part.is_here).map(|part| part.digest).collect();
                let (leaving, staying) = if self.source == me {
                    (here, BTreeSet::new())
                } else {
                    let held =
                        survey.ask(batch.scope, vec![(self.source, blobs().map(|part| part.digest).collect())]).await;
                    (held.into_iter().flat_map(|(_, held)| held).collect(), here)
                };
                let mut copies = leaving.iter().map(|blob| (*blob, usize::from(staying.contains(blob)))).collect();
                let others = survey.add_copies(&batch, &mut copies, needed).await;
                let keepers: Vec<_> = [(me, staying)].into_iter().chain(others).collect();
                for image in
                    batch.images.iter().filter(|image| image.parts.iter().any(|part| leaving.contains(&part.digest)))
                {
                    self.progress(done, None, "images read at other sites");
                    let is_secured = self.secure_image(&batch, image, &keepers, (needed, done)).await;
                    (done, short) = (done + 1, short + u64::from(!is_secured));
                }
            }
        }
        Ok(short)
    }

    /// Returns whether so many sites have confirmed a whole and sound copy.
    async fn secure_image(
        &mut self,
        batch: &ImageBatch,
        image: &ListedImage,
        keepers: &[(NodeKey, BTreeSet<Digest>)],
        (needed, done): (usize, u64),
    ) -> bool {
        let keepers = keepers.iter().filter(|(_, blobs)| image.parts.iter().any(|part| blobs.contains(&part.digest)));
        let mut offers: Vec<_> = keepers.map(|(site, _)| (*site, None)).collect();
        if needed == 1 && offers.is_empty() {
            // The check finds it as a last copy.
            return true;
        }

        let unmetered = self
            .receivers(batch.scope, &batch.repository)
            .await
            .into_iter()
            .filter(|site| !self.placement.site.is_metered(site));
        offers.extend(unmetered.take(needed + MAX_REFUSALS).map(|site| (site, Some(self.source))));
        let (mut whole, mut is_fetched) = (BTreeSet::new(), false);
        for &(site, source) in &offers {
            if whole.len() < needed && !whole.contains(&site) && !self.silent.contains(&site) {
                let request = HandOverRequest {
                    scope: batch.scope,
                    repository: batch.repository.clone(),
                    image: image.digest,
                    source,
                    records: Vec::new(),
                };
                match self.offer(site, &request, batch.repository.as_str(), (done, None)).await {
                    Some(Ok(())) => {
                        whole.insert(site);
                        is_fetched |= source.is_some();
                        self.receivers.extend(source.map(|_| self.placement.site.name_of(&site)));
                    }
                    Some(Err(_)) => {}
                    None => self.silent.extend([site]),
                }
            }
        }
        let has_silent_keeper = offers.iter().any(|(site, source)| source.is_none() && self.silent.contains(site));
        self.unread += u64::from(whole.is_empty() && has_silent_keeper);
        self.handed_over += u64::from(is_fetched);
        whole.len() >= needed
    }

    /// Offers an image to one site after another. Returns the name of the site that has all of it, or the reason none
    /// does.
    async fn image(&mut self, image: &EndangeredImage, (done, total): (u64, u64)) -> Result<String, String> {
        let (placement, repository) = (self.placement, image.repository.clone());
        let request = HandOverRequest {
            scope: image.scope,
            repository,
            image: image.shown.digest,
            source: Some(self.source),
            records: Vec::new(),
        };
        let (mut refusals, mut silent) = (Vec::new(), Vec::new());
        for peer in self.receivers(image.scope, &image.repository).await {
            let site = placement.site.name_of(&peer);
            if !self.silent.contains(&peer) {
                match self.offer(peer, &request, &image.shown.image, (done, Some(total))).await {
                    Some(Ok(())) => return Ok(site),
                    Some(Err(reason)) => refusals.push(format!("{site}: {reason}")),
                    None => self.silent.extend([peer]),
                }
            }
            silent.extend(self.silent.contains(&peer).then_some(site));
            if refusals.len() == MAX_REFUSALS {
                break;
            }
        }
        if !silent.is_empty() {
            let sites = site::some(silent.iter().map(String::as_str));
            refusals.push(format!("{sites}: offline"));
        }
        Err(if refusals.is_empty() { "no other site may hold it".into() } else { refusals.join("; ") })
    }

    /// The sites whose rights and region allow an image. Metered ones come last; before that authorities come first, and
    /// then the departing site's region.
    async fn receivers(&self, scope: ScopeId, repository: &RepositoryName) -> Vec<NodeKey> {
        let (placement, roster) = (self.placement, self.placement.site.records().present());
        let mut sites = vec![roster.me()];
        sites.extend(placement.site.neighbours(|_| true).await);
        sites.retain(|site| {
            *site != self.source
                && roster.may_hold(site, &scope)
                && placement.projects.check_region_of(site, repository).is_ok()
        });
        let region = placement.site.region_of(&self.source);
        sites.sort_by_cached_key(|site| {
            let is_metered = roster.place(site).is_some_and(|place| place.is_metered);
            (is_metered, !roster.administers(site), placement.site.region_of(site) != region)
        });
        sites
    }

    /// Has a site read or fetch an image, and shows the progress of a fetch. `None` if it does not answer.
    async fn offer(
        &self,
        site: NodeKey,
        request: &HandOverRequest,
        image: &str,
        (done, total): (u64, Option<u64>),
    ) -> Option<HandOverOutcome> {
        let (placement, received) = (self.placement, Arc::new(AtomicU64::new(0)));
        let mut offer = Box::pin(async {
            if site == placement.store.meta().author() {
                Some(placement.receive_image(request.clone(), Arc::clone(&received)).await)
            } else {
                placement.site.ask_to_take(site, request, &received).await
            }
        });
        loop {
            if request.source.is_some() {
                let (site, mib) = (placement.site.name_of(&site), received.load(Ordering::Relaxed) >> 20);
                self.progress(done, total, &format!("{image} to {site}, {mib} MiB so far; images"));
            }
            if let Some(outcome) = placement.clock.within(UPDATE, &mut offer).await {
                return outcome;
            }
        }
    }
}
