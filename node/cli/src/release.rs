//! `portolan tag move`, `tag rollback` and `tag sites`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::IsTerminal as _;
use std::time::Duration;

use api_types::release::{PROGRAM_REPOSITORY, PROGRAM_TAG, RunningCanary, TagChange, TagSite, TagSiteState, TagSites};
use api_types::{Received, request_body};
use base::config::Period;
use clap::{Args, Subcommand};
use http::{Method, StatusCode};
use protocol::Digest;
use resources::word_of;
use serde_json::{Value, json};

use crate::Session;
use crate::connection::{Connection, decode};
use crate::exit::Exit;
use crate::failure::{Code, Failure};
use crate::format::{count, table};
use crate::plain::line;
use crate::policy_status::{ANSWER, MinSites};
use crate::transport::{image, repository, segment};

/// The shortest and the longest pause between polls; it grows with the wait.
const PAUSES: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(15));

#[derive(Debug, Subcommand)]
pub(super) enum Release {
    /// Move a tag to another version, at all sites or at some.
    Move {
        /// The version, in the same repository.
        #[arg(long, value_name = "TAG|DIGEST")]
        to: String,
        /// Only at these sites, such as shop-1,shop-2 or region=north. Each fetches the version first.
        #[arg(long, value_name = "SELECTOR")]
        at: Option<String>,
        /// Keep these sites at the version until `tag rollback --at`, whatever happens to the tag.
        #[arg(long, requires = "at")]
        hold: bool,
        #[command(flatten)]
        change: Change,
    },
    /// Move a tag back to its previous version that can be pulled, and withdraw the current one.
    ///
    /// During a canary it asks which of the two you mean. A script, or a command with --yes, then needs --at or --to.
    Rollback {
        /// Go back to this version instead.
        #[arg(long, value_name = "TAG|DIGEST", conflicts_with = "at")]
        to: Option<String>,
        /// Instead, end the `tag move --at` that had this selector.
        #[arg(long, value_name = "SELECTOR")]
        at: Option<String>,
        #[command(flatten)]
        change: Change,
    },
    /// Show the version of a tag that each site serves, and the versions in use there.
    Sites {
        /// The tag: `shop/till:prod`.
        #[arg(value_name = "REPOSITORY:TAG")]
        name: String,
    },
}

#[derive(Debug, Args)]
pub(super) struct Change {
    /// The tag: `shop/till:prod`.
    #[arg(value_name = "REPOSITORY:TAG")]
    name: String,
    /// Show the change without making it.
    #[arg(long, conflicts_with = "wait")]
    dry_run: bool,
    /// Wait until the sites serve the version. Exits with 7 on timeout, or if an override prevents it; the change stays.
    #[arg(long)]
    wait: bool,
    /// Succeed once this many sites serve it, such as 37 or 90%.
    #[arg(long, value_name = "N|PERCENT", value_parser = MinSites::parse, default_value = "100%", requires = "wait")]
    min_sites: MinSites,
    /// Longest time to wait. Default: 10m, or 30m for system/portolan:stable, whose trial alone takes ten minutes.
    #[arg(long, value_name = "DURATION", requires = "wait")]
    timeout: Option<Period>,
}

fn path(name: &str, rest: &str) -> Result<String, Failure> {
    let (name, tag) = image(name)?;
    Ok(format!("{}/tags/{}/{rest}", repository(name)?.replacen("/projects/", "/mesh/projects/", 1), segment(tag)))
}

/// A version's tags, or else the start of its digest.
fn version(names: &BTreeMap<String, Vec<String>>, digest: Option<Digest>) -> String {
    let digest = digest.map_or_else(|| "-".into(), |it| it.to_string());
    names.get(&digest).filter(|tags| !tags.is_empty()).map_or_else(|| format!("{digest:.19}"), |tags| tags.join("="))
}

fn listing(all: &TagSites) -> String {
    let row = |site: &TagSite| {
        let in_use: Vec<_> = site.in_use.iter().flatten().map(|it| version(&all.versions, Some(*it))).collect();
        vec![
            site.site.clone(),
            word_of(&site.state),
            version(&all.versions, site.served),
            version(&all.versions, site.expected) + if site.overridden { " (override)" } else { "" },
            site.in_use.as_ref().map_or_else(|| "unknown".into(), |_| in_use.join(", "))
                + if site.in_use_stale { " (stale)" } else { "" },
            site.reason.clone().unwrap_or_default(),
        ]
    };
    table(&["SITE", "STATE", "SERVES", "EXPECTED", "IN USE", "REASON"], &Vec::from_iter(all.sites.iter().map(row)))
}

impl Release {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        match self {
            Self::Move { to, at, hold, change } => {
                // Without the flag, the node decides whether this is a hold.
                let body = json!({ "to": to, "at": at, "hold": hold.then_some(true), "dry_run": change.dry_run });
                change.run(session, "move", &body)
            }
            Self::Rollback { to, at, change } => {
                let mut body = json!({ "at": at, "dry_run": change.dry_run });
                if let Some(to) = to {
                    body["to"] = to.as_str().into();
                }
                if at.is_some() || change.dry_run {
                    return change.run(session, "rollback", &body);
                }
                session.until_confirmed(|session| {
                    let meant = change.meant_rollback(session, &body)?;
                    change.run(session, "rollback", &meant)
                })
            }
            Self::Sites { name } => {
                let all = session.connection()?.read::<TagSites>(&path(name, "sites?metered=true&reported=true")?)?;
                session.print(&listing(&all), &all)
            }
        }
    }
}

impl Change {
    /// During a canary, asks whether a rollback means it, and returns the request for the choice. A script can't be
    /// asked, so it has to name the version for the whole tag.
    fn meant_rollback(&self, session: &mut Session<'_>, body: &Value) -> Result<Value, Failure> {
        let name = &self.name;
        let node = session.connection()?;
        let preview = |mut request: Value| -> Result<(Received<TagChange>, Value), Failure> {
            request["dry_run"] = true.into();
            let plan: Received<TagChange> = node.send_for(&path(name, "rollback")?, &request, ANSWER)?;
            request["dry_run"] = false.into();
            request["fingerprint"] = json!(plan.fingerprint);
            Ok((plan, request_body(&request)))
        };
        let (plan, whole_tag) = preview(body.clone())?;
        let can_ask = !session.global.yes && std::io::stdin().is_terminal();
        if let Some(canary) = plan.canaries.first().filter(|_| !can_ask && body["to"].is_null()) {
            return Err(self.ambiguous_rollback(&plan, canary));
        }
        for RunningCanary { version, sites, .. } in &plan.canaries {
            let warning = format!("a canary serves {version} at {sites}. A rollback of the whole tag does not end it");
            session.terminal.warn(&line(&warning));
        }
        if plan.canaries.is_empty() || !can_ask {
            return Ok(body.clone());
        }
        let [from, to] = [plan.from, plan.to].map(|it| version(&plan.versions, it));
        let mut choices = Vec::new();
        for canary in plan.canaries.iter().filter(|it| it.at.is_some()) {
            let text = format!("End the canary of {} at {}", canary.version, canary.sites);
            match preview(json!({ "at": canary.at })) {
                Ok((_, request)) => choices.push((text, request)),
                Err(failure) => session.terminal.warn(&format!("{}: {}", line(&text), failure.cause)),
            }
        }
        let others = count(plan.sites.len() as u64, "other site", "other sites");
        choices.push((format!("Move {name} from {from} back to {to} at {others}"), whole_tag));
        session.terminal.choose(choices)
    }

    /// The refusal of a rollback that could mean a canary or the whole tag, with the command for each.
    fn ambiguous_rollback(&self, plan: &TagChange, canary: &RunningCanary) -> Failure {
        let cause = format!(
            "a canary serves {} at {}, so the rollback needs --at or --to. Nothing was changed",
            canary.version, canary.sites
        );
        let command = format!("portolan tag rollback {}", self.name);
        let end_canary = canary.at.as_ref().map(|at| format!("`{command} --at '{at}'` to end the canary"));
        let whole_tag = plan.to.map(|to| format!("`{command} --to {to}` to take the other sites back"));
        let choices: Vec<_> = end_canary.into_iter().chain(whole_tag).collect();
        Failure::new(Code::Usage, line(&cause)).next(line(&choices.join(", or ")))
    }

    fn run(&self, session: &mut Session<'_>, verb: &str, body: &Value) -> Result<Exit, Failure> {
        let node = session.connection()?;
        let change: Received<TagChange> = node.send_for(&path(&self.name, verb)?, body, ANSWER)?;
        let [from, to] = [change.from, change.to].map(|it| version(&change.versions, it));
        let sites = count(change.sites.len() as u64, "site", "sites");
        let what =
            if change.from == change.to { format!("stays at {to}") } else { format!("moves from {from} to {to}") };
        let when = if change.pending { ", once it passes the gates (`portolan tag pending`)" } else { "" };
        let mut lines = vec![format!("{} {what} at {sites}{when}.", self.name)];
        lines.extend(change.notes.iter().cloned().chain(self.dry_run.then(|| "Dry run: nothing was changed.".into())));
        session.terminal.answer(&lines.iter().map(|it| line(it).into_owned() + "\n").collect::<String>(), &change)?;
        if self.wait { self.poll(session, &node, &change, body) } else { Ok(Exit::Ok) }
    }

    fn poll(
        &self,
        session: &mut Session<'_>,
        node: &Connection,
        change: &TagChange,
        body: &Value,
    ) -> Result<Exit, Failure> {
        let (clock, at) = (std::sync::Arc::clone(&session.host.clock), body["at"].as_str());
        let path = path(&self.name, &format!("sites?metered=true&site={}", segment(at.unwrap_or_default())))?;
        // After the end of an override, another one may apply.
        let ends = at.is_some() && body["to"].is_null();
        let is_done = |site: &TagSite| {
            site.state == TagSiteState::Serving && (site.served == change.to || ends && site.overridden)
        };
        let is_program = image(&self.name)? == (PROGRAM_REPOSITORY, PROGRAM_TAG);
        let usual = Duration::from_secs(if is_program { 30 * 60 } else { 10 * 60 });
        let timeout = self.timeout.as_ref().map_or(usual, |period| period.0);
        let (begun, mut shown) = (clock.monotonic(), None);
        loop {
            let answer = node.ask(Method::GET, &path, bytes::Bytes::new(), ANSWER);
            let waited = clock.monotonic().saturating_sub(begun);
            // The node that is asked restarts for the upgrade too.
            if is_program && waited < timeout && answer.as_ref().map_or(true, |it| it.status.is_server_error()) {
                node.pause(&*clock, PAUSES.0);
                continue;
            }
            let answer = answer?;
            if answer.status == StatusCode::OK {
                let mut all: TagSites = decode(&answer.body)?;
                let unmanaged = Vec::from_iter(all.sites.extract_if(.., |site| site.state == TagSiteState::Unmanaged));
                let counted =
                    |sites: &[String]| sites.iter().filter(|it| unmanaged.iter().all(|site| site.site != **it)).count();
                let (following, unreached) = (counted(&change.sites), counted(&change.unreached));
                let needed = self.min_sites.of(following + unreached).max(usize::from(is_program));
                all.sites.retain(|site| change.sites.contains(&site.site));
                let done = all.sites.iter().filter(|site| is_done(site)).count();
                if shown.replace(done) != Some(done) {
                    let sites = count((following + unreached) as u64, "site", "sites");
                    let verb = if is_program { "Confirmed" } else { "Served" };
                    session.terminal.progress(&format!("{verb} at {done} of {sites}."));
                }
                // A site that has gone back tries again only the next day.
                let failed = all.sites.iter().filter(|site| is_program && site.state == TagSiteState::Failing).count();
                if done >= needed.min(following) || failed > 0 && done + failed == following || waited >= timeout {
                    for reason in BTreeSet::from_iter(unmanaged.iter().flat_map(|it| &it.reason)) {
                        let sites = unmanaged.iter().filter(|it| it.reason.as_ref() == Some(reason));
                        let names = site::some(sites.map(|it| it.site.as_str()));
                        session.terminal.warn(&line(&format!("not counted ({reason}): {names}")));
                    }
                    for site in all.sites.iter().filter(|site| !is_done(site)) {
                        let why = site.reason.as_deref().unwrap_or("it serves another version");
                        session.terminal.warn(&line(&format!("{}: {why}", site.site)));
                    }
                    for site in &change.unreached {
                        session.terminal.warn(&line(&format!("{site}: an override keeps it at another version")));
                    }
                    if let Some(to) = change.to.filter(|_| done < needed && at.is_none() && body["to"].is_null()) {
                        session.terminal.warn(&format!(
                            "the rollback stays, and another would go further back. To wait again, add --to {to}"
                        ));
                    }
                    return Ok(if done >= needed { Exit::Ok } else { Exit::Degraded });
                }
            } else if answer.status != StatusCode::TOO_MANY_REQUESTS || waited >= timeout {
                return Err(node.refusal(&answer));
            }
            node.pause(&*clock, (waited / 8).clamp(PAUSES.0, PAUSES.1).min(timeout.saturating_sub(waited)));
        }
    }
}
