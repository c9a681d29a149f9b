//! Keeps an import from publishing private images, and from undoing pushes.

use clap::Args;
use model::publishing::{Arrival, Audience, WayIn};
use protocol::{ProjectName, RepositoryName};

use super::copy::Copier;
use super::tally::Trouble;
use crate::connection::Connection;
use crate::failure::{Code, Failure};
use crate::strangers;

/// The flags that lift the safeguards.
#[derive(Clone, Debug, Default, Args)]
pub(super) struct Safeguards {
    /// A project that may get private images, although it is public or another account has created it.
    #[arg(long, value_name = "PROJECT")]
    publish: Vec<ProjectName>,
    /// Also move tags that were pushed here. Default: only those that an import has set.
    #[arg(long = "override")]
    pub(super) overrides: bool,
}

impl Safeguards {
    /// Refuses projects that no flag has chosen, if another account has taken their names here. Returns warnings.
    ///
    /// # Errors
    /// [`Code::Conflict`] for such a project.
    pub(super) fn check_owners<'a>(
        &self,
        node: &Connection,
        unnamed: impl IntoIterator<Item = &'a RepositoryName>,
    ) -> Result<Vec<String>, Failure> {
        let projects = unnamed.into_iter().map(RepositoryName::project).filter(|it| !self.publish.contains(it));
        match strangers::check_names(node, projects.map(|project| project.to_string())) {
            Err(failure) if failure.code == Code::Conflict => {
                Err(failure.next("--publish PROJECT if it is the one you mean, or --to for another"))
            }
            // An access key that is limited to pushes can't list projects, and pushes only where its account may.
            Err(failure) if failure.code == Code::Denied => Ok(Vec::new()),
            checked => checked,
        }
    }

    /// Whether the images of a repository may go to `to`. If not, the repository is recorded as left out.
    ///
    /// `is_named`: a flag has chosen the project. `source` examines the source, and is awaited only if that decides.
    ///
    /// # Errors
    /// [`Failure`] if the import cannot continue.
    pub(super) async fn admit(
        &self,
        copy: &Copier<'_>,
        way: WayIn,
        to: &RepositoryName,
        is_named: bool,
        source: impl Future<Output = Result<Audience, Trouble>>,
    ) -> Result<bool, Failure> {
        let project = to.project();
        let is_named = is_named || self.publish.contains(&project);
        let checked = async {
            let target = copy.audience_of(&project).await?;
            let arrival = Arrival { way, project, target, is_named };
            let source = if arrival.depends_on_source() { source.await? } else { Audience::Private };
            arrival.check(source).map_err(|refusal| Trouble::One(refusal.to_string()))
        };
        match checked.await {
            Ok(()) => Ok(true),
            Err(trouble) => copy.missed(to.to_string(), trouble).map(|()| false),
        }
    }
}
