//! The state of a tag's image on this site's disk, for `why pull`.

use std::collections::BTreeSet;

use api_types::images::PullPrediction;
use auth::policy::{Permission, ProjectPermit, Resource, Verb};
use content::{ANY_PLATFORM, ArtifactError, PartRole, Purpose, proven};
use protocol::{Digest, Reference, RepositoryName, Tag};
use site::{period, some};

use super::availability::PullObstacle;
use crate::Registry;

/// The newest version of a tag at this site, for the platforms that pull here.
#[derive(Clone, Debug, Default)]
pub struct LocalImage {
    /// Whether a client that starts empty can pull it without the uplink.
    pub is_whole: bool,
    /// The number of its manifests and blobs that are known, and of those that are not here.
    pub parts: (usize, usize),
    /// The platforms for which it is whole, as a list; empty for an image without an index.
    pub platforms: String,
    /// The version that is served while the newest can't be fetched.
    pub fallback: Option<Digest>,
    /// The block or gate that refuses the newest version.
    pub refusal: Option<String>,
    /// The result of a pull with the uplink.
    pub online: PullPrediction,
    /// The same without it.
    pub offline: PullPrediction,
    /// Sentences about the fallback and about platforms without an image.
    pub notes: Vec<String>,
}

fn to_response(result: &Result<Digest, PullObstacle>) -> PullPrediction {
    let (cause, reason) = result.as_ref().err().map(|why| (why.name().to_owned(), why.to_string())).unzip();
    PullPrediction { digest: result.as_ref().ok().copied(), cause, reason }
}

impl Registry {
    /// Returns a future that compares a tag's versions with the disk. It may take long, so the caller chooses where it
    /// runs.
    pub fn local_image(
        &self,
        permit: &ProjectPermit,
        name: RepositoryName,
        tag: Tag,
    ) -> impl Future<Output = Result<LocalImage, ArtifactError>> + Send + use<> {
        let (this, proof) = (self.clone(), proven(permit, Permission::new(Resource::Repository, Verb::Pull), &name));
        async move {
            proof?;
            let platforms = this.platforms_here(&name).await?;
            let mut pull = this.availability(&name, &Reference::Tag(tag.clone()), &platforms).await?;
            // A pull through a cache never brings the other platforms. A note names the one client that needs them.
            for version in pull.versions.iter_mut().filter(|it| matches!(it.obstacle, Some(PullObstacle::PartlyStored)))
            {
                let mut own = version.parts.clone();
                own.parts.retain(|part| part.role != PartRole::Sibling);
                version.obstacle = this.obstacle(&name, &own, platforms.len()).await?;
            }
            if let (Err(PullObstacle::PartlyStored), Some(served)) = (&pull.offline, pull.versions.last()) {
                pull.offline = served.obstacle.clone().map_or(Ok(served.digest), Err);
            }
            let [online, offline] = [&pull.online(), &pull.offline].map(to_response);
            let Some((newest, image)) = pull.versions.first().map(|it| (it.digest, &it.parts)) else {
                return Ok(LocalImage { online, offline, ..LocalImage::default() });
            };
            let mut listed =
                this.content.pull_parts_by_platform(&name, newest, &BTreeSet::new(), Purpose::Pull).await?;
            listed.retain(|platform, image| platform != ANY_PLATFORM && image.is_whole() && image.unpushed.is_empty());
            let mut notes = Vec::from_iter(image.platform_warning().map(|warning| format!("warning: {warning}")));
            let served =
                pull.versions.last().filter(|version| version.refusal.is_none() && version.parts.unmatched.is_empty());
            notes.extend(served.and_then(|version| version.parts.client_warning()));
            notes.extend(this.override_here(&name, &tag)?.and_then(|it| it.digest).map(|wanted| {
                let when = if wanted == newest { "" } else { " once that can be pulled without the uplink" };
                format!("a tag override makes this site serve {wanted}{when}")
            }));
            let fallback = pull.versions.get(1).map(|fallback| fallback.digest);
            let since = this.outage.stale.lock().get(&(this.canonical_name(&name), tag)).map(|stale| stale.since);
            notes.extend(fallback.map(|digest| match since {
                Some(since) => {
                    let time = period(this.clock.now().since(since).as_secs());
                    format!("the tag is stale: pulls have got the earlier version {digest} for {time}, with a warning")
                }
                None if image.is_whole() => {
                    format!("without the uplink, the earlier version {digest} is served, with a warning")
                }
                None => format!("if that fails, the earlier version {digest} is served, with a warning"),
            }));
            Ok(LocalImage {
                is_whole: image.is_whole(),
                parts: (image.parts.len(), image.missing().count()),
                platforms: some(listed.keys().map(String::as_str)),
                fallback,
                refusal: pull.refusal().map(ToString::to_string),
                online,
                offline,
                notes,
            })
        }
    }
}
