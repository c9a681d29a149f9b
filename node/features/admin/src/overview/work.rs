//! The problems of jobs and outside services, and decisions that wait for an administrator. Pure.

use std::collections::BTreeSet;
use std::time::Duration;

use api_types::identity::IdentitySourceResp;
use api_types::jobs::{JobInfo, JobState, JobTrigger};
use api_types::membership::PendingMachine;
use api_types::node::NodeStatus;
use api_types::overview::ProblemKind as Kind;
use api_types::overview::ProblemSeverity::{Notice, Warning};
use client::{UpstreamError, UpstreamHealth};
use jobs::JobKind as _;
use lifecycle::{GcJob, ScrubJob};
use placement::ReplicateJob;
use protocol::Timestamp;
use site::{ConflictSummary, period};
use webhooks::WebhookBacklog;

use super::problem::{Problem, counted};

/// The time that a manually started job's failure is shown, since no later run may replace it.
const MANUAL_FAILURE: Duration = Duration::from_secs(24 * 3600);

/// The age from which a vulnerability database is out of date. New ones appear several times a day.
const OLD_DATABASE: Duration = Duration::from_secs(7 * 24 * 3600);

/// The time that an event may wait for its webhook. It spans several attempts.
const LATE_EVENT: Duration = Duration::from_secs(15 * 60);

pub(super) fn backup(site: &str, (ended, error): (Timestamp, String)) -> Problem {
    let (summary, advice) = (format!("The last back-up of {site} failed."), "Fix the cause, then back up again.");
    Problem::new(Kind::Backup, Warning, summary, advice).since(ended).because([error])
}

pub(super) fn identity_source(site: &str, source: &IdentitySourceResp) -> Option<Problem> {
    let summary = format!("{site} can't use the identity source {}.", source.source);
    let problem =
        Problem::new(Kind::Directory, Warning, summary, "Log-ins may fail. Test the source to find the cause.");
    source.has_problem.then(|| problem.about(&source.source).because([&source.state]).command("portolan identity list"))
}

pub(super) fn scanner_database(site: &str, made: Timestamp, now: Timestamp) -> Option<Problem> {
    let summary = format!("The vulnerability database at {site} is {} old.", period(now.since(made).as_secs()));
    let advice = "Scans miss newer vulnerabilities. Check the source in the setting scanner_database.";
    let problem = Problem::new(Kind::ScannerDatabase, Warning, summary, advice).since(made.plus(OLD_DATABASE));
    (now.since(made) > OLD_DATABASE).then(|| problem.command("portolan job run rematch --wait"))
}

pub(super) fn webhook(backlog: &WebhookBacklog, now: Timestamp) -> Option<Problem> {
    let name = format!("{}/{}", backlog.project, backlog.webhook);
    let events = counted(backlog.pending.try_into().unwrap_or(usize::MAX), "undelivered event", "undelivered events");
    let advice = "Check its receiver. Events are retried for 7 days.";
    let problem = Problem::new(Kind::WebhookBacklog, Warning, format!("The webhook {name} has {events}."), advice);
    (now.since(backlog.since) > LATE_EVENT).then(|| problem.about(&name).since(backlog.since).because(&backlog.error))
}

/// The kinds of job whose last run failed. `jobs` has the newest first.
pub(super) fn failed_jobs(jobs: &[JobInfo], status: &NodeStatus, now: Timestamp) -> Vec<Problem> {
    // The node's status knows these better: it also counts runs that left no job.
    let by_status = [
        (GcJob::RULES.name, status.gc.is_some()),
        (ScrubJob::RULES.name, status.scrub.is_some()),
        (ReplicateJob::RULES.name, true),
    ];
    let mut seen: BTreeSet<&str> =
        by_status.into_iter().filter_map(|(kind, has_run)| has_run.then_some(kind)).collect();
    let last = jobs.iter().filter(|job| job.state.has_ended() && seen.insert(&job.kind));
    let failed = last.filter(|job| job.state == JobState::Failed).filter_map(|job| {
        let (ended, is_manual) = (job.ended.map(Timestamp), job.trigger == JobTrigger::Manual);
        if is_manual && ended.is_some_and(|ended| now.since(ended) > MANUAL_FAILURE) {
            return None;
        }
        let (summary, advice) = (format!("The job {} failed.", job.id), "Read its log, then run it again.");
        let problem = Problem::new(Kind::JobFailed, if is_manual { Notice } else { Warning }, summary, advice);
        Some(
            problem
                .about(&job.id)
                .keyed(&job.kind)
                .since(ended)
                .because(&job.error)
                .command_for("portolan job log", &job.id),
        )
    });
    failed.collect()
}

/// The problem of a public cache that could not find out whether some of its repositories are public.
pub(super) fn unsettled_audiences(project: &str, count: usize) -> Problem {
    let repositories = counted(count, "cached repository", "cached repositories");
    let summary = format!("Only members can pull {repositories} of the public cache {project}.");
    let advice = "This ends when the site reaches the upstream, or an upgraded site that fetches for it. A site without a \
                  connection needs a new bundle with these images.";
    Problem::new(Kind::UpstreamUnhealthy, Warning, summary, advice)
        .keyed(format!("audience/{project}"))
        .because(["this site does not know whether the upstream gives them without a login"])
}

/// With `is_bridged`, another site fetches in place of this one.
pub(super) fn upstream(name: &str, health: &UpstreamHealth, is_bridged: bool) -> Option<Problem> {
    let limited = |summary: String| {
        let advice = "Cached images are still served. Give the upstream credentials with a higher limit, or wait.";
        Problem::new(Kind::UpstreamLimited, Warning, summary, advice).command_for("portolan upstream show", name)
    };
    let low = health.allowance.filter(|allowance| allowance.remaining <= allowance.limit / 10);
    let left = low.map(|low| format!("Its last answer said that {} of {} pulls are left", low.remaining, low.limit));
    let error = health.failure.as_ref();
    let problem = if matches!(error, Some(UpstreamError::Limited { .. })) {
        limited(format!("The upstream {name} is rate-limiting this site.")).because(left)
    } else if matches!(error, Some(UpstreamError::LoginRejected { .. })) {
        let advice = "Cached images are still served, but they are not updated. Enter a valid login at this site.";
        Problem::new(
            Kind::UpstreamUnhealthy,
            Warning,
            format!("The upstream {name} rejects this site's login."),
            advice,
        )
        .command_for("portolan upstream edit --login USER", name)
    } else if let Some(UpstreamError::LayersBlocked { host, cause }) = error {
        let summary = format!("The layers of the upstream {name} can't be fetched.");
        let advice = format!(
            "Cached images are still served. Check that this site's firewall, proxy or web filter allows {host}."
        );
        Problem::new(Kind::UpstreamUnhealthy, Warning, summary, advice)
            .because([format!("It redirects them to {host}, with this result: {cause}")])
            .command_for("portolan upstream show", name)
    } else if !is_bridged && error.is_some() {
        let advice = "Cached images are still served. Check the upstream's address and this site's connection to it.";
        Problem::new(
            Kind::UpstreamUnhealthy,
            Warning,
            format!("The last request to the upstream {name} failed."),
            advice,
        )
        .because(error.map(|error| format!("The error: {error}")))
        .command_for("portolan upstream ping", name)
    } else {
        limited(format!("The rate limit of the upstream {name} is nearly used up.")).because([left?])
    };
    Some(problem.about(name))
}

pub(super) fn deleted_upstream(images: &[String]) -> Option<Problem> {
    let summary = format!(
        "{} served although the upstream has deleted the tag.",
        counted(images.len(), "kept image is", "kept images are")
    );
    let advice = "It can't be fetched again. Move to another version, or save it with `portolan artifact copy`.";
    let names = [format!("kept: {}", site::some(images.iter().map(String::as_str)))];
    (!images.is_empty())
        .then(|| Problem::new(Kind::UpstreamUnhealthy, Warning, summary, advice).keyed("deleted tags").because(names))
}

pub(super) fn pending_joins(machines: &[PendingMachine]) -> Option<Problem> {
    let since = machines.iter().map(|machine| Timestamp(machine.since)).min()?;
    let summary = format!("{} for approval.", counted(machines.len(), "machine waits", "machines wait"));
    let advice = "Compare each fingerprint with the one that the machine prints, then approve or reject it.";
    let taken = machines.iter().filter_map(|it| it.machine.as_ref().zip(it.taken_by.as_ref()));
    let taken =
        Vec::from_iter(taken.map(|(name, site)| format!("The approval of {name:?} was already used by {site}")));
    let problem = Problem::new(Kind::PendingJoins, if taken.is_empty() { Notice } else { Warning }, summary, advice);
    Some(problem.since(since).because(taken).command("portolan mesh pending"))
}

pub(super) fn conflicts(conflicts: &ConflictSummary) -> Problem {
    let at_least = if conflicts.more { "At least " } else { "" };
    let summary = format!("{at_least}{} for a decision.", counted(conflicts.count, "conflict waits", "conflicts wait"));
    let which = if conflicts.count == 1 { "" } else { ", among others," };
    let advice = "Choose the version to keep. All sites then follow it. In a conflict about access, an authority lists \
                  the version in force first: another one can give back access that was ended.";
    Problem::new(Kind::Conflicts, Warning, summary, advice)
        .since(conflicts.since)
        .because([format!("Several sites changed {}{which} concurrently", conflicts.oldest)])
        .command("portolan conflicts list")
}

pub(super) fn unseen_pushes(project: &str) -> Problem {
    let summary = format!("The project {project} was deleted with pushes that the deleting site had not seen.");
    Problem::new(Kind::UnseenPushes, Warning, summary, "Look at those pushes, then restore the project or discard it.")
        .about(project)
        .command("portolan recycle-bin list")
}
