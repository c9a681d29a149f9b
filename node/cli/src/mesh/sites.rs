//! `portolan mesh sites`: the list of sites, with filters.

use std::time::Duration;

use api_types::fleet::{ListedSite, SiteList, SiteReplicationState as Replication};
use api_types::sites::{SiteOverview, SiteState};
use clap::Args;
use resources::word_of;
use site::SiteFilter;

use super::editing::{label_list, project_list};
use super::overview::last_error;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::format::{count, moment, period};
use crate::transport::{API, segment};
use crate::typed::{Field, listing, or_empty, yes_no};
use crate::{Session, screen};

const SITES: [Field<ListedSite>; 10] = [
    ("SITE", |site| site.overview.site.clone()),
    ("STATE", |site| state(&site.overview)),
    ("VERSION", |site| site.version.clone().unwrap_or_else(|| "unknown".into())),
    ("REPLICATION", replication),
    ("AUTHORITY", |site| yes_no(site.overview.authority)),
    ("PATH", |site| or_empty(site.overview.path.as_ref())),
    ("LAG", |site| or_empty(site.overview.lag.map(|lag| period(Duration::from_secs(lag))))),
    ("LABELS", |site| label_list(&site.overview.labels)),
    ("PROJECTS", |ListedSite { overview: site, .. }| {
        site.projects.as_ref().map_or_else(|| "unknown".into(), |all| project_list(all, &site.leaving_projects))
    }),
    ("ERROR", errors),
];

/// The columns at a terminal.
const BRIEF: [Field<ListedSite>; 7] = [
    SITES[0],
    SITES[1],
    SITES[2],
    SITES[3],
    ("LAG", |site| or_empty(site.overview.lag.filter(|lag| *lag > 0).map(|lag| period(Duration::from_secs(lag))))),
    ("LABELS", |site| {
        let mut labels = site.overview.labels.clone();
        labels.retain(|name, _| name.split('.').next() != Some("https"));
        label_list(&labels)
    }),
    SITES[9],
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
    /// Sort by name, state, version, last-contact, missing or disk. A leading - reverses the order. Default at a
    /// terminal: the worst first.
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
        let list = node.read::<SiteList>(path.trim_end_matches('?'))?;
        let text = if list.sites.is_empty() { "No site matches.\n".to_owned() } else { self.text(&list.sites) };
        session.print(&text, &list.json["sites"])
    }

    fn text(&self, sites: &[ListedSite]) -> String {
        if !screen::is_brief() {
            return listing(&SITES, sites);
        }
        let shows_removed = sites.iter().all(|site| site.state == SiteState::Removed);
        let mut shown = Vec::from_iter(sites.iter().filter(|site| shows_removed || site.state != SiteState::Removed));
        if self.sort.is_none() {
            shown.sort_by_cached_key(|site| {
                let is_online = site.state == SiteState::Online;
                (is_online, site.replication.state.min(Replication::Complete), errors(site).is_empty())
            });
        }
        listing(&BRIEF, shown)
    }
}

fn state(site: &SiteOverview) -> String {
    if let Some(removal) = site.removal.filter(|removal| removal.revoked) {
        let theft = removal.compromised_since.map(|since| format!(", stolen {}", moment(since)));
        return format!("revoked{}", theft.unwrap_or_default());
    }
    let state = match site.last_contact.filter(|_| site.state() == SiteState::Offline) {
        Some(since) => format!("offline since {}", moment(since)),
        None => word_of(&site.state()),
    };
    if site.standing == "suspended" { format!("{state}, suspended") } else { state }
}

fn replication(site: &ListedSite) -> String {
    let missing = site.replication.missing_images.filter(|images| *images > 0);
    let state = match (site.replication.state, missing.map(|images| count(images, "image", "images"))) {
        (Replication::None, _) => "no policy".into(),
        (Replication::Behind, Some(images)) => format!("{images} missing"),
        (Replication::Failing, Some(images)) => format!("failing, {images} missing"),
        (state, _) => word_of(&state),
    };
    if site.replication.withdrawn { format!("{state}, serves a withdrawn version") } else { state }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_terminal_lists_the_worst_first_and_no_removed_site() {
        let site = |(name, state, replication): (&str, _, _)| {
            let labels = [("tier".to_owned(), "long.".repeat(20))].into();
            let mut site = ListedSite::from(SiteOverview { site: name.into(), labels, ..SiteOverview::default() });
            (site.state, site.replication.state) = (state, replication);
            site
        };
        let sites = [
            ("a", SiteState::Online, Replication::Complete),
            ("b", SiteState::Removed, Replication::None),
            ("c", SiteState::Online, Replication::Failing),
            ("d", SiteState::Offline, Replication::Unknown),
        ]
        .map(site);
        let command = Sites { selector: None, state: None, runs: None, replication: None, sort: None };
        for (width, order) in [(Some(120), "Sdca"), (None, "Sabcd")] {
            let text = screen::with_width(width, || command.text(&sites));
            assert_eq!(text.lines().map(|line| &line[..1]).collect::<String>().replace(' ', ""), order, "{text}");
        }
    }
}
