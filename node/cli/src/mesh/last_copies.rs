//! The steps before `mesh leave` and `mesh remove`: list the last copies of the site, ask, and hand them over.

use api_types::copies::{HandOverReport, LastCopies, LastCopiesReq};
use api_types::fingerprint::{Fingerprint, PreviewChanged};
use api_types::jobs::{JobRequest, JobState};
use clap::Args;
use serde_json::json;

use crate::Session;
use crate::connection::{LONG, SHORT};
use crate::exit::Exit;
use crate::failure::{Code, Failure};
use crate::format::{bytes, columns, count};
use crate::job::{JOBS, until_ended};
use crate::plain::line;
use crate::transport::API;

/// The maximum number of images printed.
const SHOWN: usize = 20;

/// The handling of images that only the departing site has.
#[derive(Debug, Args)]
pub(crate) struct LastCopyFlags {
    /// Go on even if images can't be handed over, or the site can't be asked. Such images are lost to the mesh.
    #[arg(long)]
    force: bool,
    /// With --force: do not even try to hand images over.
    #[arg(long, requires = "force")]
    no_hand_over: bool,
    /// List the images that only the site has, and change nothing. Exits with 7 if there are any, or it can't be asked.
    #[arg(long, conflicts_with = "force")]
    dry_run: bool,
}

impl LastCopyFlags {
    /// Checks a site (`None`: this one), asks `question` and hands its last copies over. Then it calls `depart` with the
    /// request's `force` and fingerprint. The node checks again by itself.
    pub(super) fn before(
        &self,
        session: &mut Session<'_>,
        site: Option<&str>,
        question: &str,
        depart: impl Fn(&mut Session<'_>, bool, Option<Fingerprint>) -> Result<Exit, Failure>,
    ) -> Result<Exit, Failure> {
        session.until_confirmed(|session| self.ask_and_depart(session, site, question, &depart))
    }

    fn ask_and_depart(
        &self,
        session: &mut Session<'_>,
        site: Option<&str>,
        question: &str,
        depart: impl FnOnce(&mut Session<'_>, bool, Option<Fingerprint>) -> Result<Exit, Failure>,
    ) -> Result<Exit, Failure> {
        let request = LastCopiesReq { site: site.map(str::to_owned) };
        let found = match session.connection()?.call::<LastCopies>(&format!("{API}/mesh/last-copies"), &request, LONG) {
            Ok(found) => found,
            Err(failure) if self.force => {
                session.sure(&format!("{question} It could not be checked for last copies."))?;
                let exit = depart(session, true, None)?;
                session.terminal.warn(&format!("the site was not checked for last copies: {}", failure.cause));
                return Ok(exit);
            }
            Err(failure) => return Err(failure),
        };
        if found.obstacle.is_some() && !self.dry_run {
            // The node refuses this with the same reason, before anybody is asked a question.
            return depart(session, false, None);
        }
        found.dependents.iter().chain(&found.obstacle).for_each(|it| session.terminal.warn(&line(it)));
        if self.dry_run {
            session.terminal.answer(&format!("{}nothing was changed\n", text(&found)), &found)?;
            return Ok(if found.refusal.is_some() { Exit::Degraded } else { Exit::Ok });
        }
        text(&found).lines().for_each(|line| session.terminal.progress(line));
        let mut found = found.typed;
        let hands_over = found.reachable && found.total > 0 && !self.no_hand_over;
        if !hands_over {
            self.accept(&found)?;
        }
        let first = if hands_over { " These images are first copied to other sites." } else { "" };
        session.sure(&format!("{question}{first}"))?;
        if hands_over || found.verifies_copies && !self.no_hand_over {
            let shown = std::mem::take(&mut found.dependents);
            let node = std::mem::take(&mut found.node);
            found = hand_over(session, &found.checked_by, site)?;
            // The hand-over changes the outcome, as the question said. It must not change the machine.
            if found.node != node {
                return Err(Failure::new(Code::PreviewChanged, PreviewChanged.to_string()));
            }
            found.dependents.iter().filter(|it| !shown.contains(it)).for_each(|it| session.terminal.warn(&line(it)));
            self.accept(&found)?;
        }
        let fingerprint = session.confirmed(found.fingerprint.as_ref());
        let exit = depart(session, self.force, fingerprint)?;
        found.refusal.iter().chain(&problems(&found)).for_each(|loss| session.terminal.warn(&line(loss)));
        Ok(exit)
    }

    fn accept(&self, found: &LastCopies) -> Result<(), Failure> {
        let Some(refusal) = found.refusal.as_ref().filter(|_| !self.force) else { return Ok(()) };
        let remedy =
            if found.reachable { "pull them at another site, or delete them" } else { "bring the site online" };
        let failure = Failure { details: problems(found), ..Failure::new(Code::Conflict, line(refusal)) };
        Err(failure.next(format!("{remedy}; or the same command with --force, to accept the loss")))
    }
}

/// Names what depends on a site that can't hand its images over. The removal itself reports any error.
pub(super) fn warn_of_loss(session: &mut Session<'_>, site: &str) -> Result<(), Failure> {
    let request = LastCopiesReq { site: Some(site.to_owned()) };
    let found = session.connection()?.call::<LastCopies>(&format!("{API}/mesh/last-copies"), &request, LONG);
    if let Ok(found) = found {
        found.refusal.iter().chain(&found.dependents).for_each(|it| session.terminal.warn(&line(it)));
    }
    Ok(())
}

/// Runs the job at the site that has checked, and returns what is left afterwards.
fn hand_over(session: &mut Session<'_>, at: &str, site: Option<&str>) -> Result<LastCopies, Failure> {
    let node = session.connection()?.at(Some(at));
    let parameters = site.map(|site| ("site".to_owned(), json!(site))).into_iter().collect();
    let request = JobRequest { kind: "hand-over".into(), parameters, external: false };
    let job = until_ended(session, &node, node.send_for(JOBS, &json!(request), SHORT)?)?;
    let result = job.result.filter(|_| job.state == JobState::Succeeded);
    let Some(report) = result.and_then(|result| serde_json::from_value::<HandOverReport>(result).ok()) else {
        let cause = job.error.unwrap_or_else(|| "it was stopped".into());
        let failure = Failure::new(Code::Refused, format!("the job {} did not finish: {}", job.id, line(&cause)));
        return Err(failure.next("the same command again"));
    };
    if report.handed_over > 0 {
        let (images, sites) = (count(report.handed_over, "image", "images"), report.receivers.join(", "));
        session.terminal.progress(&format!("handed over {images}, now whole at {}", line(&sites)));
    }
    Ok(report.remaining)
}

fn problems(found: &LastCopies) -> Vec<String> {
    let lines = found.images.iter().filter_map(|it| Some(format!("{}: {}", it.image, it.problem.as_ref()?)));
    lines.take(SHOWN).map(|text| line(&text).into_owned()).collect()
}

fn text(found: &LastCopies) -> String {
    let site = line(&found.site);
    let images = format!("{} ({})", count(found.total, "image", "images"), bytes(found.bytes));
    let mut text = match (found.reachable, found.total) {
        (true, 0) => format!("{site} has no last copy of any image\n"),
        (true, _) => format!("{site} has the last copy of {images}:\n"),
        (false, 0) => format!("{site} can't be asked, so its last copies are unknown\n"),
        (false, _) => format!("{site} can't be asked; no other site that answers has {images}:\n"),
    };
    let rows =
        Vec::from_iter(found.images.iter().take(SHOWN).map(|it| vec![line(&it.image).into_owned(), bytes(it.bytes)]));
    text.extend(columns(&rows).lines().map(|row| format!("  {row}\n")));
    if found.total > rows.len() as u64 {
        text.push_str(&format!("  and {} more\n", found.total - rows.len() as u64));
    }
    if found.total > 0 && !found.offline.is_empty() {
        text.push_str(&format!("offline, so their copies do not count: {}\n", line(&found.offline.join(", "))));
    }
    text
}
