//! The deployments that policies want here. One that counts as present is compared again when one of its images changes,
//! which is in another repository. State: [`WantedDeployments`].

use std::collections::BTreeMap;

use protocol::deployment::NeededImage;
use protocol::{Digest, RepositoryName};

/// The needed images of each wanted deployment, by its repository.
#[derive(Debug, Default)]
pub(super) struct WantedDeployments(BTreeMap<RepositoryName, BTreeMap<Digest, Vec<NeededImage>>>);

impl WantedDeployments {
    /// Notes an image, if it is a deployment.
    pub(super) fn insert(&mut self, name: &RepositoryName, digest: Digest, needed: &[NeededImage]) {
        if !needed.is_empty() {
            self.0.entry(name.clone()).or_default().insert(digest, needed.to_vec());
        }
    }

    /// Forgets the deployments of a repository that are no longer wanted.
    pub(super) fn retain(&mut self, name: &RepositoryName, is_wanted: impl Fn(&Digest) -> bool) {
        let Some(deployments) = self.0.get_mut(name) else { return };
        deployments.retain(|digest, _| is_wanted(digest));
        if deployments.is_empty() {
            self.0.remove(name);
        }
    }

    /// The deployments that need an image of a repository, each with its own repository and that image.
    pub(super) fn needing(&self, repository: &RepositoryName) -> Vec<(RepositoryName, Digest, Digest)> {
        let mut found = Vec::new();
        for (name, deployments) in self.0.iter().filter(|(name, _)| name.project_str() == repository.project_str()) {
            for (digest, needed) in deployments {
                let needed = needed.iter().filter(|image| image.repository == *repository);
                found.extend(needed.map(|image| (name.clone(), *digest, image.digest)));
            }
        }
        found
    }
}
