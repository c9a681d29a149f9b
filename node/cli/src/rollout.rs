//! `portolan rollout`: the progress of an image across the sites.

mod several;

use std::path::PathBuf;
use std::time::Duration;

use api_types::Received;
use api_types::fleet::{RecentRollouts, Rollout as Progress, RolloutSite, RolloutState};
use base::config::Period;
use clap::{ArgGroup, Args};
use http::{Method, StatusCode};
use protocol::Timestamp;
use resources::word_of;

use crate::Session;
use crate::connection::{Connection, decode};
use crate::exit::Exit;
use crate::failure::Failure;
use crate::format::{ago, bytes, count, moment, period, table};
use crate::plain::line;
use crate::policy_status::{ANSWER, MinSites};
use crate::transport::{API, segment};
use crate::typed::{Field, listing};

/// The shortest and the longest pause between polls; it grows with the wait.
const PAUSES: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(15));

/// The time allowed for an image or a policy to reach the node that is asked.
const ARRIVES: Duration = Duration::from_secs(10);

const RECENT: [Field<Progress>; 3] = [("IMAGE", image_name), ("PUSHED", |it| moment(it.pushed)), ("STORED AT", counts)];

/// Show how many sites store an image, and why the others do not.
///
/// Counts the sites to which replication policies send the image, or else all sites of its project. With --site, it
/// counts the sites of that selector. With several images or --from, it counts the sites that store them all.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("source").multiple(true))]
pub(super) struct Rollout {
    /// The images: `shop/till:v2`, `shop/till@sha256:…`. Without any, the newest rollouts are listed.
    #[arg(group = "source")]
    image: Vec<String>,
    /// A list of images, a Kubernetes file or a Compose file, or - for stdin.
    #[arg(long, value_name = "FILE", group = "source")]
    from: Option<PathBuf>,
    /// A host under which the file names the sites, or a registry with its proxy cache: docker.io=hub. Repeatable.
    #[arg(long, value_name = "HOST[=PROJECT]", requires = "from")]
    host: Vec<String>,
    /// Ignore the matching images of --from, as the file writes them: 'quay.io/vendor/**'. Repeatable.
    #[arg(long, value_name = "PATTERN", requires = "from")]
    except_image: Vec<String>,
    /// Also list the sites that store the image.
    #[arg(long, requires = "source")]
    all: bool,
    /// Wait until the sites store the image. Exits with 7 on timeout.
    #[arg(long, requires = "source")]
    wait: bool,
    /// Succeed once this many sites store it, such as 37 or 90%. Default: 100%, unless --min-regions is given.
    #[arg(long, value_name = "N|PERCENT", value_parser = MinSites::parse, requires = "wait")]
    min_sites: Option<MinSites>,
    /// Succeed once sites in this many regions store it. Without --min-sites, any site of the project counts.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..), requires = "wait")]
    min_regions: Option<u64>,
    /// Longest time to wait.
    #[arg(long, value_name = "DURATION", default_value = "10m", requires = "wait")]
    timeout: Period,
}

impl Rollout {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let sites = segment(session.global.site.as_deref().unwrap_or_default());
        let node = session.connection()?.at(None);
        if self.from.is_some() || self.image.len() > 1 {
            return self.run_for_several(session, &node, &sites);
        }
        let Some(image) = self.image.first() else {
            let recent = node.read::<RecentRollouts>(&format!("{API}/mesh/rollouts?limit=20&site={sites}"))?;
            let none = recent.rollouts.is_empty().then(|| "No replication policy sends an image to a site.\n".into());
            return session.print(&none.unwrap_or_else(|| listing(&RECENT, &recent.rollouts)), &recent);
        };
        let path = self.path(image, &sites)?;
        let progress = if self.wait { self.poll(session, &node, &path)? } else { node.read(&path)? };
        let text = text(&progress, self.all, session.host.clock.now()) + &self.regions_line(progress.stored_regions);
        session.terminal.answer(&text, &progress)?;
        Ok(if self.wait && !self.is_reached(&progress) { Exit::Degraded } else { Exit::Ok })
    }

    /// Without --wait or --site, the sites' reports stand for their answers.
    fn path(&self, image: &str, sites: &str) -> Result<String, Failure> {
        let reported = !self.wait && sites.is_empty();
        let all_sites = if self.min_regions.is_some() && self.min_sites.is_none() { "&all_sites=true" } else { "" };
        Ok(format!(
            "{}&metered=true&reported={reported}&site={sites}{all_sites}",
            crate::prefetch::path(image, "rollout")?
        ))
    }

    /// The number of sites, out of so many, that must store the images.
    fn needed(&self, total: usize) -> usize {
        let by_default = if self.min_regions.is_some() { 1 } else { total };
        self.min_sites.as_ref().map_or(by_default, |min| min.of(total)).max(1)
    }

    fn has_regions(&self, stored: u64) -> bool {
        self.min_regions.is_none_or(|needed| stored >= needed)
    }

    fn is_reached(&self, progress: &Progress) -> bool {
        progress.stored >= self.needed(progress.sites.len()) as u64 && self.has_regions(progress.stored_regions)
    }

    fn regions_line(&self, stored: u64) -> String {
        let line = |needed| format!("Stored in {}, of {needed} needed.\n", count(stored, "region", "regions"));
        self.min_regions.map(line).unwrap_or_default()
    }

    /// Returns the rollout when enough sites store the image, when too few are counted, or on timeout.
    fn poll(&self, session: &mut Session<'_>, node: &Connection, path: &str) -> Result<Received<Progress>, Failure> {
        let clock = std::sync::Arc::clone(&session.host.clock);
        let (begun, timeout, mut shown) = (clock.monotonic(), self.timeout.0, String::new());
        loop {
            let answer = node.ask(Method::GET, path, ::bytes::Bytes::new(), ANSWER)?;
            let waited = clock.monotonic().saturating_sub(begun);
            match answer.status {
                StatusCode::OK => {
                    let progress: Received<Progress> = decode(&answer.body)?;
                    let needed = self.needed(progress.sites.len()) as u64;
                    if self.is_reached(&progress) || waited >= timeout {
                        return Ok(progress);
                    } else if progress.total < needed && waited >= ARRIVES {
                        session.terminal.warn(&format!("--min-sites is {needed}, more than the sites of this rollout"));
                        return Ok(progress);
                    }
                    let news = progress_line(&progress);
                    if news != shown {
                        session.terminal.progress(&news);
                        shown = news;
                    }
                }
                StatusCode::NOT_FOUND if waited < ARRIVES.min(timeout) => {}
                StatusCode::TOO_MANY_REQUESTS if waited < timeout => {}
                _ => return Err(node.refusal(&answer)),
            }
            node.pause(&*clock, (waited / 8).clamp(PAUSES.0, PAUSES.1).min(timeout.saturating_sub(waited)));
        }
    }
}

fn image_name(Progress { repository, tag, digest, .. }: &Progress) -> String {
    tag.as_ref().map_or_else(|| format!("{repository}@{digest}"), |tag| format!("{repository}:{tag}"))
}

/// `37 of 40 sites, 1 copying, 2 offline`.
fn counts(progress: &Progress) -> String {
    let Progress { stored, total, copying, waiting, failing, offline, unknown, .. } = *progress;
    let others =
        [(copying, "copying"), (waiting, "waiting"), (failing, "failing"), (offline, "offline"), (unknown, "unknown")];
    let others = others.into_iter().filter(|(sites, _)| *sites > 0).map(|(sites, state)| format!(", {sites} {state}"));
    format!("{stored} of {}{}", count(total, "site", "sites"), others.collect::<String>())
}

fn progress_line(progress: &Progress) -> String {
    let missing = progress.sites.iter().filter_map(|site| site.missing_bytes).fold(0, u64::saturating_add);
    let least = if progress.sites.iter().any(|site| site.missing_bytes.is_none()) { "at least " } else { "" };
    match missing {
        _ if !progress.targeted => format!("{}; no replication policy sends this image", counts(progress)),
        0 => counts(progress),
        missing => format!("{}; {least}{} to go", counts(progress), bytes(missing)),
    }
}

fn row(site: &RolloutSite, now: Timestamp) -> Vec<String> {
    let until = site.until.map(|until| format!("until {}", moment(until)));
    let own = site.override_digest.as_ref().map(|digest| format!("a tag override gives it {digest:.19}"));
    let as_of = site.as_of.map(|at| format!("last report {}", ago(now, at)));
    let speed = site.bytes_per_second.map(|rate| {
        let age = site.as_of.map_or(Duration::ZERO, |at| now.since(at));
        let total = site.missing_bytes.and_then(|missing| missing.checked_div(rate)).map(Duration::from_secs);
        let left = total.and_then(|total| total.checked_sub(age)).map(|left| format!(", about {} left", period(left)));
        format!("{}/s{}", bytes(rate), left.unwrap_or_default())
    });
    vec![
        site.site.clone(),
        word_of(&site.state),
        site.missing_bytes.map_or_else(|| "unknown".into(), bytes),
        site.last_contact.map_or_else(|| "unknown".into(), |at| ago(now, at)),
        [own, site.reason.clone(), speed, until, as_of].into_iter().flatten().collect::<Vec<_>>().join(", "),
    ]
}

fn text(progress: &Progress, lists_all: bool, now: Timestamp) -> String {
    let policies = progress.policies.iter().map(|policy| format!("policy {policy}"));
    let facts = [format!("{:.19}", progress.digest)].into_iter().chain(progress.bytes.map(bytes)).chain(policies);
    let title = format!("{} ({})", image_name(progress), facts.collect::<Vec<_>>().join(", "));
    let mut text = format!("{}\nStored at {}.\n", line(&title), counts(progress));
    let differs = |site: &&RolloutSite| site.override_digest.as_ref().is_some_and(|it| *it != progress.digest);
    if let others @ 1.. = progress.sites.iter().filter(differs).count() {
        text += &format!("By tag overrides, another version counts at {}.\n", count(others as u64, "site", "sites"));
    }
    if !progress.targeted {
        text += "No replication policy sends this image, so all sites of its project are counted.\n";
    }
    let listed = progress
        .sites
        .iter()
        .filter(|site| lists_all || site.state != RolloutState::Stored || site.override_digest.is_some());
    let rows: Vec<_> = listed.map(|site| row(site, now)).collect();
    if !rows.is_empty() {
        text += &format!("\n{}", table(&["SITE", "STATE", "MISSING", "LAST CONTACT", "REASON"], &rows));
    }
    text
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn time_left_allows_for_the_age_of_the_report() {
        for (age, rate, expected) in
            [(0, 1000, "/s, about 10m"), (300, 1000, "about 5m"), (900, 1000, "/s, last"), (0, 0, "/s, last")]
        {
            let site = json!({
                "site": "shop", "state": "copying", "site_state": "online", "missing_bytes": 600_000, "bytes_per_second": rate, "as_of": 0,
            });
            let shown = row(&serde_json::from_value(site).unwrap(), Timestamp(age * 1000)).join(" ");
            assert!(shown.contains(expected), "{shown}");
        }
    }
}
