//! Changing sites: `mesh label`, `mesh edit` and `mesh rename`.

use std::path::PathBuf;

use api_types::fleet::{CarriedProjects, RenameSiteReq, SiteProjectsReq};
use api_types::membership::{RootAction, RootActionReq};
use api_types::sites::{NamedSite, SiteLabels};
use clap::Args;
use site::Labels;

use super::admission::labels;
use super::{overview, root};
use crate::connection::SHORT;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::transport::API;
use crate::{Session, each_site};

#[derive(Debug, Args)]
pub(crate) struct Label {
    /// A site's name, or a selector such as tier=store.
    site: String,
    /// The labels to set.
    #[arg(required = true, value_name = "NAME=VALUE")]
    labels: Vec<String>,
    #[command(flatten)]
    key: RootKey,
}

#[derive(Debug, Args)]
pub(crate) struct Edit {
    /// A site's name, or a selector such as tier=store.
    site: String,
    /// Add a project, or all with a prefix such as 'shop*'. Can be repeated.
    #[arg(long, value_name = "PROJECT", value_delimiter = ',', required_unless_present_any = ["remove_project", "set_projects"])]
    add_project: Option<Vec<String>>,
    /// Remove a project. Can be repeated.
    #[arg(long, value_name = "PROJECT", value_delimiter = ',')]
    remove_project: Option<Vec<String>>,
    /// Carry only these projects, separated by commas; '*' for all.
    #[arg(long, value_name = "PROJECT", value_delimiter = ',')]
    set_projects: Option<Vec<String>>,
}

#[derive(Debug, Args)]
#[command(allow_missing_positional = true)]
pub(crate) struct Rename {
    /// The present name. Default: this site.
    site: Option<String>,
    /// The new name.
    name: String,
    /// Rename it although rules or settings depend on its name.
    #[arg(long = "force")]
    is_forced: bool,
    #[command(flatten)]
    key: RootKey,
}

#[derive(Debug, Args)]
pub(crate) struct RootKey {
    /// Sign with this exported root key, and apply the result.
    #[arg(long, value_name = "FILE")]
    pub(super) root_key: Option<PathBuf>,
    /// Read its passphrase from this file.
    #[arg(long, value_name = "FILE", requires = "root_key")]
    pub(super) passphrase_file: Option<PathBuf>,
}

/// `region=eu tier=store`.
pub(super) fn label_list(labels: &Labels) -> String {
    labels.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(" ")
}

fn renewal(site: String) -> RootActionReq {
    RootActionReq { act: RootAction::Renew, site, since: None, preview: None, labels: None, name: None, force: None }
}

impl Label {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        super::label_doubts::warn(session, [&labels(&self.labels)?]);
        each_site::about(session, &self.site, |session, site| {
            let labels = labels(&self.labels)?;
            if let Some(key) = &self.key.root_key {
                let request = RootActionReq { labels: Some(labels), ..renewal(site.into()) };
                return root::sign_and_apply(session, &request, key, self.key.passphrase_file.as_deref());
            }
            let request = SiteLabels { site: site.into(), labels };
            let answer = session.connection()?.call::<SiteLabels>(&format!("{API}/mesh/labels"), &request, SHORT)?;
            session.done(&format!("{site}: {}", label_list(&answer.labels)), &answer.json)
        })
    }
}

/// `library shop* (leaving: kiosk)`.
pub(super) fn project_list(projects: &[String], leaving: &[String]) -> String {
    let projects = if projects == ["*"] { "all".into() } else { projects.join(" ") };
    let leaving = if leaving == ["*"] { "all others".into() } else { leaving.join(" ") };
    if leaving.is_empty() { projects } else { format!("{projects} (leaving: {leaving})") }
}

impl Edit {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        each_site::about(session, &self.site, |session, site| {
            let (add, remove) = (self.add_project.clone(), self.remove_project.clone());
            let request = SiteProjectsReq { site: site.into(), projects: self.set_projects.clone(), add, remove };
            let answer =
                session.connection()?.call::<CarriedProjects>(&format!("{API}/mesh/site-projects"), &request, SHORT)?;
            let projects = project_list(&answer.projects, &answer.leaving_projects);
            session.done(&format!("Projects of {site}: {projects}"), &answer.json)
        })
    }
}

impl Rename {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let node = session.connection()?;
        let site = self.site.clone().map_or_else(|| overview(&node).map(|mesh| mesh.typed.site), Ok)?;
        let (name, force) = (self.name.clone(), self.is_forced.then_some(true));
        if let Some(key) = &self.key.root_key {
            let request = RootActionReq { name: Some(name), force, ..renewal(site) };
            return root::sign_and_apply(session, &request, key, self.key.passphrase_file.as_deref());
        }
        let request = RenameSiteReq { site, name, force };
        let answer = node.call::<NamedSite>(&format!("{API}/mesh/site-name"), &request, SHORT)?;
        session.done(&format!("Renamed {} to {}.", request.site, answer.site), &answer.json)
    }
}
