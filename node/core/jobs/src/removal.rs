//! The data that each kind of job removes, and the limits for orders over the mesh.
//!
//! An authority acts as the operator of every site, and may be stolen. So its orders remove nothing that is younger
//! than the site's own configuration keeps. Orders are jobs, schedules and intervals that come from another site.

use std::time::Duration;

use api_types::jobs::JobParameters;
use base::config::Config;

use crate::{JobError, JobHandle, Jobs};

/// The data that a kind of job removes.
#[derive(Clone, Copy, Debug)]
pub enum Removes {
    /// Nothing.
    Nothing,
    /// Only data of which an equal or newer copy stays, here or at other sites.
    Copies,
    /// Images that a rule of the mesh selects. Those of this site go to the recycle bin.
    ImagesByRule,
    /// Images, for the parameters that the function accepts. An order ends no hold (see [`JobHandle::is_direct`]), and
    /// can't schedule such runs: they would go on in this site's name after the authority's revocation.
    Images(fn(&JobParameters) -> bool),
    /// Entries above an age. The function gives the age that an order spares: see [`Jobs::spared_age`].
    ByAge(fn(&Config) -> Duration),
    /// The oldest results of its earlier runs. As [`Self::ByAge`], but the site's own runs spare that age too, for as
    /// long after an order. They would otherwise count the ordered results, and remove the earlier ones.
    ByCount(fn(&Config) -> Duration),
}

impl Removes {
    pub(super) fn spared_age(self, own: &Config) -> Option<Duration> {
        match self {
            Self::ByAge(age) | Self::ByCount(age) => Some(age(own)),
            Self::Nothing | Self::Copies | Self::ImagesByRule | Self::Images(_) => None,
        }
    }

    pub(super) fn check_forwarded_schedule(self, parameters: &JobParameters) -> Result<(), JobError> {
        if matches!(self, Self::Images(deletes) if deletes(parameters)) {
            let why = "the deletion of images can't be scheduled through another site: run it on the site's machine";
            return Err(JobError::Denied(why.into()));
        }
        Ok(())
    }
}

impl Jobs {
    /// The age below which a job must remove nothing, because of an order over the mesh.
    #[must_use]
    pub fn spared_age(&self, job: &JobHandle) -> Option<Duration> {
        let mut state = self.state();
        let kind = state.of(job.0.rules.name);
        let age = kind.spared_age?;
        let is_recent_order = |other: &JobHandle| !other.is_direct() && job.created().since(other.created()) < age;
        let counts = matches!(job.0.rules.removes, Removes::ByCount(_));
        (!job.is_direct() || counts && kind.jobs.values().any(is_recent_order)).then_some(age)
    }
}
