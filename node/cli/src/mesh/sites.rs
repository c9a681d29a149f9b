//! `portolan mesh sites`: the list of sites, with filters.

use std::time::Duration;

use api_types::fleet::{ListedSite, SiteList, SiteReplicationState as Replication};
use api_types::sites::{SiteOverview, SiteState};
use clap::Args;
use resources::word_of;
use site::SiteFilter;

use super::editing::{label_list, project_list};
use super::overview::{lag, last_error, overview};
use crate::Session;
use crate::exit::Exit;
use crate::failure::{Code, Failure};
use crate::format::{count, moment, period};
use crate::transport::{API, segment};
use crate::typed::{Field, listing, or_empty, yes_no};

const SITES: [Field<ListedSite>; 10] = [
    ("SITE", |site| site.overview.site.clone()),
    ("STATE", |site| state(&site.overview)),
    ("VERSION", |site| site.version.clone().unwrap_or_else(|| "unknown".into())),
    ("REPLICATION", replication),
    ("AUTHORITY", |site| yes_no(site.overview.authority)),
    ("PATH", |site| or_empty(site.overview.path.as_ref())),
    ("LAG", |site| or_empty(lag(&site.overview).map(|lag| period(Duration::from_secs(lag))))),
    ("LABELS", |site| label_list(&site.overview.labels)),
    ("PROJECTS", |ListedSite { overview: site, .. }| {
        site.projects.as_ref().map_or_else(|| "unknown".into(), |all| project_list(all, &site.leaving_projects))
    }),
    ("ERROR", errors),
];

#[derive(Debug, Args)]
pub(crate) struct Sites {
    /// Only these sites, such as tier=store or 'shop-*'.
    selector: Option<String>,
    /// Only sites in this state.
    #[arg(long, value_parser = ["online", "offline", "unknown", "expired", "removed"])]
    state: Option<String>,
    /// Only sites of this version, such as '0.3.*'. '!0.4.0' lists all others, unknown ones included.
    #[arg(long = "version", value_name = "PATTERN")]
    runs: Option<String>,
    /// Only sites whose replication is in this state.
    #[arg(long, value_name = "STATE", value_parser = ["complete", "behind", "failing", "unknown", "none"])]
    replication: Option<String>,
    /// Sort by name, state, version, last-contact, missing or disk. A leading - reverses the order.
    #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
    sort: Option<String>,
}

impl Sites {
    /// Whether a selector in `--site` filters the list. A single name there chooses the site that answers.
    pub(crate) const fn filters_by_site(&self) -> bool {
        self.selector.is_none()
    }

    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let (node, selector) = match &session.global.site {
            Some(text) if SiteFilter::is_selector(text) => (session.connection()?.at(None), &session.global.site),
            Some(_) | None => (session.connection()?, &self.selector),
        };
        let Self { state, runs, replication, sort, .. } = self;
        let given =
            [("site", selector), ("state", state), ("version", runs), ("replication", replication), ("sort", sort)];
        let query: Vec<_> =
            given.iter().filter_map(|(key, it)| Some(format!("{key}={}", segment(it.as_ref()?)))).collect();
        let path = format!("{API}/mesh/site-list?{}", query.join("&"));
        match node.read::<SiteList>(path.trim_end_matches('?')) {
            Ok(list) if list.sites.is_empty() => session.print("No site matches.\n", &list.json["sites"]),
            Ok(list) => session.print(&listing(&SITES, &list.sites), &list.json["sites"]),
            // A node before 0.4 has only the overview.
            Err(failure) if failure.code == Code::NotFound && query.is_empty() => {
                let mesh = overview(&node)?;
                let sites: Vec<_> = mesh.sites.iter().cloned().map(ListedSite::from).collect();
                session.print(&listing(&SITES, &sites), &mesh.json["sites"])
            }
            Err(failure) => Err(failure),
        }
    }
}

fn state(site: &SiteOverview) -> String {
    let state = match site.last_contact.filter(|_| site.state() == SiteState::Offline) {
        Some(since) => format!("offline since {}", moment(since)),
        None => word_of(&site.state()),
    };
    if site.standing == "suspended" { format!("{state}, suspended") } else { state }
}

fn replication(site: &ListedSite) -> String {
    match (site.replication.state, site.replication.missing_images.map(|images| count(images, "image", "images"))) {
        (Replication::None, _) => "no policy".into(),
        (Replication::Behind, Some(images)) => format!("{images} missing"),
        (Replication::Failing, Some(images)) => format!("failing, {images} missing"),
        (state, _) => word_of(&state),
    }
}

fn errors(ListedSite { overview: site, report, .. }: &ListedSite) -> String {
    let limit = or_empty(site.record_limit.as_ref().map(|limit| &limit.problem));
    let report =
        report.as_ref().filter(|it| site.hearsay.is_some() || site.path.is_none() && !it.last_error.is_empty());
    [limit, report.map_or_else(|| last_error(site), |it| it.last_error.clone())]
        .into_iter()
        .filter(|text| !text.is_empty())
        .collect::<Vec<_>>()
        .join("; ")
}
