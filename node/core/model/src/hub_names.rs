//! Docker Hub's own images have two names: `nginx` is `library/nginx` there.

use protocol::{ProjectName, RepositoryName};

use crate::ModelSnapshot;

/// The kind of upstream that has two names, and the prefix of the longer one.
pub(super) const DOCKER_HUB: &str = "docker-hub";
const LIBRARY: &str = "library/";

/// The path of a repository without `library/`; `None` if Docker Hub has one name for it.
#[must_use]
pub fn short_hub_path(path: &str) -> Option<&str> {
    Some(path.strip_prefix(LIBRARY).unwrap_or(path)).filter(|short| !short.contains('/'))
}

impl ModelSnapshot {
    /// For each upstream of a project, whether it is Docker Hub; `None` if it is not a proxy project.
    fn hub_upstreams(&self, project: &ProjectName) -> Option<impl Iterator<Item = bool>> {
        let upstreams = self.project(project)?.proxied.as_ref()?.upstreams.iter();
        Some(upstreams.map(|id| self.upstreams().get(*id).is_some_and(|upstream| upstream.kind == DOCKER_HUB)))
    }

    /// Whether a project proxies only Docker Hub, so that both names are one repository.
    #[must_use]
    pub fn is_only_hub(&self, project: &ProjectName) -> bool {
        self.hub_upstreams(project).is_some_and(|mut are_hub| are_hub.all(|is_hub| is_hub))
    }

    /// Returns both names of a repository, the full one first; `None` if it has only one.
    #[must_use]
    pub fn both_names(&self, repository: &RepositoryName) -> Option<[RepositoryName; 2]> {
        self.is_only_hub(&repository.project()).then(|| spellings(repository))?
    }

    /// Returns both names if any upstream may serve the same image under them. With other upstreams they are two
    /// repositories, but a rule that rejects one has to reject the other.
    #[must_use]
    pub fn names_at_hub(&self, repository: &RepositoryName) -> Option<[RepositoryName; 2]> {
        self.hub_upstreams(&repository.project())?.any(|is_hub| is_hub).then(|| spellings(repository))?
    }
}

fn spellings(repository: &RepositoryName) -> Option<[RepositoryName; 2]> {
    let short = short_hub_path(repository.path())?;
    let name = |folder: &str| format!("{}/{folder}{short}", repository.project_str()).parse().ok();
    Some([name(LIBRARY)?, name("")?])
}
