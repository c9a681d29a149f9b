//! The problems of this node, and the wording of those that other sites can have too. Pure.

use api_types::https::CertificateStatus;
use api_types::node::{NodeFault, NodeStatus};
use api_types::overview::ProblemSeverity::{Error, Warning};
use api_types::overview::storage_rules::{self, StorageFinding};
use api_types::overview::{ProblemKind as Kind, rules};
use api_types::release::{UpgradeState, UpgradeStatus};
use api_types::sites::MeshOverview;
use api_types::uplink::AllowanceState;
use protocol::Timestamp;
use site::period;

use super::problem::{Problem, sentence};

pub(super) fn problems(status: &NodeStatus, mesh: &MeshOverview, now: Timestamp) -> Vec<Problem> {
    let site = &mesh.site;
    let used = rules::percent_used(status.disk.available, status.disk.total);
    let mut found: Vec<Problem> = status.faults().into_iter().filter_map(|one| fault(one, site)).collect();
    found.extend(disk(site, used, status.disk.refusing_uploads.as_deref()));
    found.extend(storage_rules::findings(status, mesh.has_other_sites()).into_iter().map(storage_problem));
    if status.outage.stale_tags > 0 {
        let summary = format!("{site} serves earlier versions of tags, because it can't fetch the newest.");
        let advice = "Check the uplink. The site fetches the newest versions when it is back.";
        let tags = [format!("stale tags: {}", site::some(status.outage.stale.iter().map(|tag| tag.image.as_str())))];
        found.push(Problem::new(Kind::StaleTags, Warning, summary, advice).because(tags).command("portolan status"));
    }
    found.extend(status.uplink.as_ref().and_then(|uplink| allowance(site, uplink.state?)));
    found.extend(status.upgrade.as_ref().and_then(|upgrade| failed_upgrade(site, upgrade)));
    found.extend(status.upgrade.as_ref().and_then(|upgrade| blocked_program(site, upgrade)));
    found.extend(clock(site, mesh.clock_behind));
    found.extend(mesh.https.as_ref().and_then(|https| certificate(https, now)));
    found.extend(rules::root_key(mesh).map(|finding| {
        let summary = format!("The root key of the mesh is still on the machine of {site}.");
        Problem::found(Kind::RootKey, &finding, summary, "Export it, and keep it offline").command(&finding.fix)
    }));
    found.into_iter().map(|problem| problem.at(site)).collect()
}

fn fault(fault: NodeFault<'_>, site: &str) -> Option<Problem> {
    let failed = |job: &str, ended: Timestamp, error: &str| {
        let (summary, advice) = (format!("The last {job} at {site} failed."), "Read its log, then run it again.");
        Problem::new(Kind::JobFailed, Warning, summary, advice).keyed(job).since(ended).because([error])
    };
    Some(match fault {
        NodeFault::ReadOnly(cause) => read_only(site, cause),
        // Reported by `disk` and `storage_problem`.
        NodeFault::RefusesUploads(_)
        | NodeFault::NoDatabase
        | NodeFault::NoLeader
        | NodeFault::CutOff
        | NodeFault::NoBucket => {
            return None;
        }
        NodeFault::OutOfMesh(cause) => {
            let advice =
                "It serves its stored images, but exchanges nothing with other sites. Check it on its machine.";
            Problem::new(Kind::OutOfMesh, Error, format!("{site} is not taking part in its mesh."), advice)
                .because([cause])
                .command("portolan doctor")
        }
        NodeFault::CatchingUp => {
            let advice = "It answers registry clients with 503 until it has reached another site. Check its uplink.";
            Problem::new(Kind::OutOfMesh, Error, format!("{site} has not synchronised with its mesh yet."), advice)
                .command("portolan mesh status")
        }
        NodeFault::Recovering => {
            let advice =
                "It may serve deleted or blocked images, and collects no garbage. Reconnect or remove offline sites.";
            Problem::new(Kind::OutOfMesh, Warning, format!("{site} {fault}."), advice)
                .keyed("recovery")
                .command("portolan mesh sites")
        }
        NodeFault::ClockJump(days) => {
            let advice = "It signs no grant and deletes nothing by age. Set the clock, or confirm that it is right.";
            Problem::new(Kind::Clock, Warning, format!("The clock of {site} has jumped {days} days."), advice)
                .keyed("jump")
                .command("portolan job run confirm-clock")
        }
        NodeFault::DuplicateId(ids) => {
            let advice = "The site that owns the range of this ID resolves it. Check that this site is running.";
            Problem::new(Kind::DuplicateId, Warning, format!("Several items share an ID: {ids}."), advice).keyed(ids)
        }
        NodeFault::MadeTwice(why) => {
            let summary = "A project was created at two sites while they were disconnected.";
            let advice = "Decide whether the images of both belong together, and if so merge the projects.";
            Problem::new(Kind::Twins, Warning, summary, advice).keyed(why).because([why])
        }
        NodeFault::Damage(_) => {
            let advice = "Check the disk. Push the affected images again, unless another site stores them.";
            Problem::new(Kind::Damage, Error, format!("{site} has damaged or missing blobs."), advice)
                .because([format!("{site} {fault}")])
                .command("portolan job list scrub")
        }
        NodeFault::Worker(worker) => {
            let summary = format!("The worker \"{}\" at {site} keeps failing.", worker.name);
            let advice =
                "The node keeps retrying it. Remove the cause; report a panic as a bug, with a support bundle.";
            Problem::new(Kind::Worker, Error, summary, advice)
                .keyed(&worker.name)
                .because(&worker.last_error)
                .command("portolan status")
        }
        NodeFault::ScrubFailed(ended, error) => failed("scrub", ended, error).command("portolan job list scrub"),
        NodeFault::GcFailed(ended, error) => failed("garbage collection", ended, error).command("portolan job list gc"),
        NodeFault::Replication(trouble) => {
            let advice = "The site keeps trying. Its status names the images and what they wait for.";
            Problem::new(Kind::Replication, Warning, format!("{site} {fault}."), advice)
                .about(&trouble.policy)
                .keyed(format!("{}/{}", trouble.project.as_deref().unwrap_or_default(), trouble.policy))
                .since(trouble.since)
                .because(&trouble.last_error)
                .command_for("portolan replication policy status", &trouble.policy)
        }
    })
}

fn failed_upgrade(site: &str, upgrade: &UpgradeStatus) -> Option<Problem> {
    let reason =
        upgrade.reason.as_ref().filter(|_| matches!(upgrade.state, UpgradeState::Failed | UpgradeState::Refused))?;
    let advice = "It serves as before. Mend the cause, or move the tag system/portolan:stable to another version.";
    let problem = Problem::new(Kind::Upgrade, Warning, format!("{site} stays at {}.", upgrade.version), advice);
    Some(problem.because([reason]).command("portolan status"))
}

fn blocked_program(site: &str, upgrade: &UpgradeStatus) -> Option<Problem> {
    let summary = format!("{site} runs {}, whose image is blocked.", upgrade.version);
    let advice = "A block stops no running program. Roll the tag system/portolan:stable back, or move it on.";
    let problem = Problem::new(Kind::Upgrade, Warning, summary, advice).keyed("blocked").command("portolan status");
    upgrade.is_blocked.then_some(problem)
}

pub(super) fn behind(site: &str, project: &str) -> Problem {
    let advice = "It serves the project once it has reached a site that carries it. Reconnect or remove offline sites.";
    Problem::new(Kind::OutOfMesh, Warning, format!("{site} has not caught up on the project {project}."), advice)
        .about(project)
        .keyed(format!("project/{project}"))
        .command("portolan mesh sites")
}

pub(super) fn lost_pushes(site: &str, healing: registry::healing::Healing) -> Vec<Problem> {
    let is_swept = healing.rebuilt_alone.is_some();
    let named = healing.lost.into_iter().map(|(image, lost)| {
        let summary = format!("{site} lost its metadata, and could not put back the push of {image}.");
        Problem::new(Kind::Damage, Error, summary, "Push it again, or acknowledge this problem.")
            .about(&image)
            .because([lost.cause])
    });
    let unnamed = (healing.unnamed > 0).then(|| {
        let summary = format!("{site} lost its metadata, and the names of {} of its manifests.", healing.unnamed);
        let place = if is_swept {
            "or copy them from the repository that `portolan rebuild-index` has named"
        } else {
            "or stop the node and run `portolan rebuild-index`"
        };
        let advice = format!(
            "They are deleted or cached images, or pushes that the audit log lacks. Repeat the last pushes, {place}."
        );
        Problem::new(Kind::Damage, Warning, summary, advice).keyed("unnamed")
    });
    named.chain(unnamed).collect()
}

fn storage_problem(found: StorageFinding) -> Problem {
    let advice = format!("{} {}", sentence(&found.effect), sentence(&found.fix));
    Problem::new(found.kind, found.severity, sentence(&found.summary), advice)
        .keyed(found.summary)
        .because(found.detail)
}

pub(super) fn read_only(site: &str, cause: &str) -> Problem {
    let finding = rules::read_only();
    Problem::found(Kind::ReadOnly, &finding, format!("{site} is read-only."), &finding.fix).because([cause])
}

/// A disk counts as nearly full by the default limit: sites do not report the limit that they have configured.
pub(super) fn disk(site: &str, used: u64, refusing_uploads: Option<&str>) -> Option<Problem> {
    let refuse_at = base::config::Storage::default().refuse_uploads_at;
    let finding = rules::disk(used, refuse_at, refusing_uploads.is_some())?;
    let summary = match refusing_uploads {
        Some(_) => format!("{site} has too little disk space and refuses uploads."),
        None => format!("The disk of {site} is {used} % full."),
    };
    let advice = "Delete images and collect garbage, or enlarge the disk";
    Some(
        Problem::found(Kind::Disk, &finding, summary, advice)
            .because(refusing_uploads)
            .command_for("portolan gc --site", site),
    )
}

pub(super) fn allowance(site: &str, state: AllowanceState) -> Option<Problem> {
    let (severity, cause) = match state {
        AllowanceState::Enough => return None,
        AllowanceState::Low => (Warning, "Four fifths are used, or half at a rate that will exceed it"),
        AllowanceState::UsedUp => (Error, "Background transfers have stopped until the next month"),
        AllowanceState::Unknown => (Warning, "This month's count was lost, or the label monthly-bytes is not a size"),
    };
    let advice = "Records and pulls go on beyond the allowance. See what uses the bytes, then replicate less to the \
                  site or raise its label monthly-bytes.";
    let problem = Problem::new(Kind::Allowance, severity, format!("{site} {}.", state.problem()?), advice);
    Some(problem.because([cause]).command_for("portolan status --site", site))
}

pub(super) fn clock(site: &str, behind: i64) -> Option<Problem> {
    let finding = rules::clock(behind)?;
    let direction = if behind > 0 { "behind" } else { "ahead" };
    // The figure is a lower bound, so three days would be shown as two.
    let seconds = behind.unsigned_abs();
    let summary = format!("The clock of {site} is {} {direction}.", period(seconds + seconds / 100));
    let restart = if finding.severity == Error { ", then restart the node" } else { "" };
    let advice = format!("Switch on time synchronisation on that machine{restart}");
    Some(Problem::found(Kind::Clock, &finding, summary, &advice).command("timedatectl set-ntp true"))
}

fn certificate(status: &CertificateStatus, now: Timestamp) -> Option<Problem> {
    let finding = rules::certificate(status, now)?;
    let ends = status.validity.map(|dates| dates.not_after);
    let summary = match ends {
        None => "There is no HTTPS certificate yet.".into(),
        Some(ends) if ends < now => "The HTTPS certificate has expired.".into(),
        Some(_) if status.validity.is_some_and(|dates| dates.is_ahead_of(now)) => {
            "The HTTPS certificate is not valid yet.".into()
        }
        Some(_) if status.refused => "Clients refuse the HTTPS certificate.".into(),
        Some(ends) => {
            format!("The HTTPS certificate expires in {} and was not renewed.", period(ends.since(now).as_secs()))
        }
    };
    let problem = Problem::found(Kind::Certificate, &finding, summary, &finding.fix);
    Some(problem.since(ends.filter(|ends| *ends < now)).because(status.problem.iter().map(|problem| &problem.cause)))
}
