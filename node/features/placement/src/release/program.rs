//! The program's own tag. A site serves a version of it by running that version, not by storing it.

use api_types::release::{PROGRAM_REPOSITORY, PROGRAM_TAG, UpgradeStatus};
use content::ArtifactError;
use protocol::{Digest, RepositoryName, Tag};

use crate::{KeptVersion, Placement};

pub(crate) fn is_program_tag(name: &RepositoryName, tag: &Tag) -> bool {
    name.as_str() == PROGRAM_REPOSITORY && tag.as_str() == PROGRAM_TAG
}

impl Placement {
    /// The program's tag, if this site knows it.
    pub fn program_tag(&self) -> Option<(RepositoryName, Tag)> {
        let (name, tag) = PROGRAM_REPOSITORY.parse().ok().zip(PROGRAM_TAG.parse().ok())?;
        let is_pushed = self.model.read(|snapshot| Some(snapshot.project_of_repository(&name)?.proxied.is_none()))?;
        (is_pushed && self.expected_version(&name, &tag).ok()?.is_some()).then_some((name, tag))
    }

    /// The version of a tag that the records call for at this site. A fallback during an outage is none.
    pub fn expected_version(&self, name: &RepositoryName, tag: &Tag) -> Result<Option<Digest>, ArtifactError> {
        Ok(self
            .registry
            .override_here(name, tag)?
            .and_then(|it| it.digest)
            .or(self.registry.newest_version(name, tag)?))
    }

    /// A text that changes with each move of the tag, and with each override that applies at this site.
    pub fn order_of(&self, name: &RepositoryName, tag: &Tag) -> Result<String, ArtifactError> {
        if let Some(own) = self.registry.override_here(name, tag)? {
            return Ok(format!("{} {}", own.id, own.updated.0));
        }
        let last = self.store.meta().tag_history(name, tag, 1)?.pop();
        Ok(last.map(|version| version.record.to_string()).unwrap_or_default())
    }

    /// Sets the state of this node's upgrade in its status and its report.
    pub fn report_upgrade(&self, status: UpgradeStatus) {
        if self.upgrade.lock().replace(status.clone()) != Some(status) {
            self.reports.signal_change();
        }
    }

    /// `None` at a node that does not upgrade itself.
    pub fn upgrade_status(&self) -> Option<UpgradeStatus> {
        self.upgrade.lock().clone()
    }

    /// The version that this site reports: never one that is on trial.
    pub(crate) fn confirmed_version(&self) -> String {
        self.upgrade_status().map_or_else(|| env!("CARGO_PKG_VERSION").into(), |it| it.version)
    }

    /// The image that runs, which is the base of the next delta, and the one that is to run.
    pub(crate) fn kept_programs(&self) -> Option<Vec<KeptVersion>> {
        let (status, (name, _)) = (self.upgrade_status()?, self.program_tag()?);
        let scope = self.model.read(|snapshot| Some(snapshot.project_of_repository(&name)?.scope))?;
        let kept = |digest| KeptVersion { scope, repository: name.clone(), digest, left: None };
        Some([status.image, status.wanted].into_iter().flatten().map(kept).collect())
    }
}
