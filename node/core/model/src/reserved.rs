//! The projects that the program itself trusts or fills, and the rules that keep them from ordinary accounts.

use protocol::ProjectName;
use protocol::record::governed::Entity;

use crate::{ACCEPTED, ModelSnapshot, ProjectEntry, UserEntry};

/// The project of the program's own releases.
const SYSTEM: &str = "system";
/// The project for the images that a rebuild finds. Its substitutes have a number after a dash.
const LOST_FOUND: &str = "lost-found";

/// Whether a project of this name holds recovered images.
pub(crate) fn is_for_recovery(name: &ProjectName) -> bool {
    let Some(rest) = name.as_str().strip_prefix(LOST_FOUND) else { return false };
    rest.is_empty() || rest.strip_prefix('-').is_some_and(|number| number.parse::<u32>().is_ok())
}

/// Whether only a system administrator may create a project of this name.
pub(crate) fn is_reserved(name: &ProjectName) -> bool {
    name.as_str() == SYSTEM || is_for_recovery(name)
}

impl ModelSnapshot {
    /// The ordinary account that created a project, while anybody but system administrators has a role in it.
    #[must_use]
    pub fn foreign_owner(&self, project: &ProjectEntry) -> Option<&UserEntry> {
        self.owner_of(project).filter(|owner| !owner.is.administrator && self.has_ordinary_holders(project))
    }

    /// The ordinary account that created a project which others can read, unless a system administrator has accepted it.
    #[must_use]
    pub fn unaccepted_owner(&self, project: &ProjectEntry) -> Option<&UserEntry> {
        if project.settings.metadata.contains_key(ACCEPTED) {
            return None;
        }
        let owner = self.owner_of(project).filter(|owner| !owner.is.administrator)?;
        (project.settings.public || self.has_ordinary_holders(project)).then_some(owner)
    }

    /// The project for recovered images: the first of its names that is free, or that only administrators can read.
    #[must_use]
    pub fn project_for_recovery(&self) -> Option<ProjectName> {
        let substitutes = (2..=self.projects().len() + 1).map(|number| format!("{LOST_FOUND}-{number}"));
        let names = std::iter::once(LOST_FOUND.to_owned()).chain(substitutes);
        let mut names = names.filter_map(|name| name.parse::<ProjectName>().ok());
        names.find(|name| self.project(name).is_none_or(|project| self.is_only_for_administrators(project)))
    }

    fn is_only_for_administrators(&self, project: &ProjectEntry) -> bool {
        // A rebuild creates its project without an owner. Any other creator may have left a webhook or a policy there.
        let is_theirs =
            project.settings.owner.is_empty() || self.owner_of(project).is_some_and(|owner| owner.is.administrator);
        is_theirs && !project.settings.public && !self.has_ordinary_holders(project)
    }

    /// Whether a project has a robot, a group, or a member who is no system administrator.
    fn has_ordinary_holders(&self, project: &ProjectEntry) -> bool {
        let is_ordinary = |entity| match entity {
            Entity::User(id) => self.user_by_id(id).is_none_or(|user| !user.is.administrator),
            Entity::Group(_) => true,
        };
        self.members(&project.scope).any(|(key, _)| is_ordinary(key.entity))
            || self.robots().any(|robot| robot.scope == Some(project.scope))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_names_that_the_program_uses_are_reserved() {
        for (name, expected) in [
            ("system", true),
            ("lost-found", true),
            ("lost-found-2", true),
            ("systems", false),
            ("lost-found-dogs", false),
            ("lost-founders", false),
        ] {
            assert_eq!(is_reserved(&name.parse().unwrap()), expected, "{name}");
        }
    }
}
