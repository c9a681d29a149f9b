//! The earlier versions of tags that sites still fall back to. A delete is a record for all sites, so the site that
//! collects untagged images asks the others first.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use content::{ANY_PLATFORM, ArtifactError, ImagePart, PartRole, PlatformParts, Purpose};
use gates::{EvidenceSource, RefusalKind};
use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::{Digest, Reference, RepositoryName, Tag, Timestamp};
use site::before;

use crate::Placement;
use crate::ledger::{HeldParts, PartLedger};

/// Allows for a site that went on running after it was last seen.
const UNSEEN: Duration = Duration::from_secs(60);

/// One version of a tag.
struct Version {
    digest: Digest,
    written: Timestamp,
    parts: PlatformParts,
    refusal: Option<RefusalKind>,
}

/// The earlier versions that are the newest whole one for some platform at a site. `versions` begins with the newest.
fn needed_by(versions: &[Version], has: impl Fn(&Digest) -> bool) -> Vec<Digest> {
    let (mut needed, mut served) = (Vec::new(), BTreeSet::new());
    for (age, version) in versions.iter().enumerate() {
        let whole = version.parts.whole_platforms(Purpose::Run, &has);
        let adds = whole.iter().any(|it| !served.contains(it) && (it != ANY_PLATFORM || served.is_empty()));
        needed.extend((adds && age > 0 && version.refusal <= Some(RefusalKind::Unchecked)).then_some(version.digest));
        if version.refusal.is_some() {
            continue;
        } else if version.parts.all.iter().all(&has) {
            break;
        }
        served.extend(whole);
    }
    needed
}

impl Placement {
    /// The images of a repository that some site may serve in place of a tag's newest version.
    ///
    /// A site that does not respond may have any version written before it was last seen. Such a version stays for the
    /// period of a delete hold after its successor was written.
    pub async fn fallbacks_at_sites(&self, name: &RepositoryName) -> Result<BTreeSet<Digest>, ArtifactError> {
        let project = self.model.read(|snapshot| snapshot.project(&name.project()).cloned());
        let (Some(project), Some(member)) = (project, self.site.member()) else { return Ok(BTreeSet::new()) };
        let (mut ledger, mut histories, mut tags) =
            (PartLedger::default(), Vec::new(), self.store.meta().walk_tags(name));
        while let Some(tag) = &tags.next().await? {
            if self.registry.may_fall_back(name, tag) {
                histories.extend(self.live_versions((project.scope, name), tag, &mut ledger).await?);
            }
        }
        if histories.is_empty() {
            return Ok(BTreeSet::new());
        }
        let sites: Vec<NodeKey> =
            self.content.placement_view().await.sites_for(&project).map(|site| site.key).collect();
        let all: Vec<_> = (0..).take(ledger.len()).collect();
        let mut asked = sites.clone();
        // Sites answer "no" to one outside the repository's regions, so they count as silent.
        asked.retain(|site| *site == self.store.meta().author() || self.projects.check_region(name).is_ok());
        let answers: BTreeMap<NodeKey, HeldParts> = ledger.ask(self, asked, |_| all.clone()).await?;
        let (picture, now) = (member.picture().await, self.clock.now());
        let last_seen = |site: &NodeKey| {
            let seen = picture.as_ref()?.sites.iter().find(|it| it.key == *site)?.seen?;
            Some(before(now, seen.latest()?.0).plus(UNSEEN))
        };
        let silent = sites.iter().filter(|site| !answers.contains_key(site));
        let known_to_silent = silent.map(|site| last_seen(site).unwrap_or(now)).max();
        let mut needed = BTreeSet::new();
        for versions in &histories {
            for held in answers.values() {
                needed.extend(needed_by(versions, |part| ledger.includes(held, project.scope, part)));
            }
            for (successor, version) in versions.iter().zip(versions.iter().skip(1)) {
                // Withdrawn versions come last, so the one before may be older.
                let later = versions.iter().map(|it| it.written).filter(|at| *at > version.written);
                let replaced = if successor.written < version.written { later.min() } else { None };
                let is_recent = now.since(replaced.unwrap_or(successor.written)) < self.store.hold_period();
                needed.extend((is_recent && Some(version.written) <= known_to_silent).then_some(version.digest));
            }
            tokio::task::coop::consume_budget().await;
        }
        Ok(needed)
    }

    /// The versions of a tag whose images are alive, newest first; `None` unless there are several.
    async fn live_versions(
        &self,
        (scope, name): (ScopeId, &RepositoryName),
        tag: &Tag,
        ledger: &mut PartLedger,
    ) -> Result<Option<Vec<Version>>, ArtifactError> {
        let Some(newest) = self.store.meta().artifact(name, &Reference::Tag(tag.clone()))?.map(|view| view.digest)
        else {
            return Ok(None);
        };
        let mut history = self.registry.valid_versions(name, tag)?;
        if history.iter().all(|(digest, _)| *digest == newest) {
            return Ok(None);
        }
        history.sort_by_key(|(digest, _)| *digest != newest);
        let mut versions = Vec::new();
        for (digest, written) in history {
            if self.content.lists(name, &Reference::Digest(digest))? {
                // Only its manifest tells whether a version is a deployment, which a site serves only with its images.
                self.content.fetch_needed_manifests(name, digest).await?;
                let parts = self.content.platform_parts(name, digest, Purpose::Pull).await?;
                for &digest in &parts.all {
                    let part = ImagePart {
                        digest,
                        size: 0,
                        is_manifest: false,
                        is_accessory: false,
                        role: PartRole::Runtime,
                        is_here: false,
                        needed: None,
                    };
                    ledger.number(scope, part);
                }
                let refusal = self.refusal(name, digest, &BTreeSet::new(), EvidenceSource::Local).await?;
                versions.push(Version { digest, written, parts, refusal: refusal.map(|it| it.kind) });
            }
        }
        Ok((versions.len() > 1).then_some(versions))
    }
}
