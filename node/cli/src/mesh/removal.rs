//! Ending a site's rights: `mesh remove`, `revoke`, `suspend` and `leave`.

use api_types::membership::{LeaveReceipt, LeaveReq, RemovalPreview, RemovalReason, RemoveSiteReq, RemovedSite};
use api_types::request_body;
use api_types::sites::NamedSite;
use protocol::Timestamp;
use serde_json::json;

use super::last_copies::LastCopyFlags;
use crate::Session;
use crate::connection::LONG;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::format::{ago, count, moment};
use crate::plain::line;
use crate::transport::API;

/// The maximum number of items printed per list of a preview.
const SHOWN: usize = 20;

pub(super) fn remove(session: &mut Session<'_>, site: &str, last_copies: &LastCopyFlags) -> Result<Exit, Failure> {
    let question = format!("Permanently remove {site} from the mesh? To return, it needs a new invitation.");
    last_copies.before(session, Some(site), &question, |session, force, fingerprint| {
        let how = RemovalReason::Retired;
        end(session, &RemoveSiteReq { site: site.into(), how, since: None, preview: false, force, fingerprint })
    })
}

pub(super) fn revoke(
    session: &mut Session<'_>,
    site: &str,
    since: Option<&str>,
    dry_run: bool,
) -> Result<Exit, Failure> {
    let since = super::since::read(session, since)?;
    session.until_confirmed(|session| ask_and_revoke(session, site, since, dry_run))
}

fn ask_and_revoke(
    session: &mut Session<'_>,
    site: &str,
    since: Option<Timestamp>,
    dry_run: bool,
) -> Result<Exit, Failure> {
    let how = RemovalReason::Compromised;
    let request = |preview| RemoveSiteReq { site: site.into(), how, since, preview, force: false, fingerprint: None };
    let mut fingerprint = None;
    let mut action = format!("Permanently remove {site} from the mesh");
    match session.connection()?.call::<RemovalPreview>(&format!("{API}/mesh/endings"), &request(true), LONG) {
        // Only here: the check waits for the site, and a revocation must not.
        Ok(preview) if dry_run => {
            super::last_copies::warn_of_loss(session, site)?;
            return print_preview(session, site, &preview, &preview);
        }
        Ok(preview) => {
            announce(session, site, &preview);
            fingerprint = session.confirmed(preview.fingerprint.as_ref());
            if preview.earlier_since.is_some() {
                let verb = if preview.earlier_since == preview.since { "Repeat" } else { "Correct" };
                action = format!("{verb} the revocation of {site}");
            }
        }
        Err(failure) if dry_run => return Err(failure),
        // A box must be revocable even if its preview takes too long.
        Err(failure) => session.terminal.warn(&format!("no preview: {}", failure.cause)),
    }
    let which = if since.is_some() { "had not arrived by that time" } else { "did not arrive in time" };
    session.sure(&format!("{action}, and discard its records that {which}? The time can be corrected later."))?;
    let exit = end(session, &RemoveSiteReq { fingerprint, ..request(false) })?;
    super::last_copies::warn_of_loss(session, site)?;
    Ok(exit)
}

pub(super) fn suspend(session: &mut Session<'_>, site: &str) -> Result<Exit, Failure> {
    session.sure(&format!("Stop {site} from admitting and removing sites until the root key reinstates it?"))?;
    session.connection()?.send(&format!("{API}/mesh/suspensions"), &request_body(&NamedSite { site: site.into() }))?;
    let next = format!("portolan mesh root request reinstate {site}");
    session.done(&format!("{site} is suspended; to reinstate it: {next}"), &json!({ "suspended": site }))
}

pub(super) fn leave(session: &mut Session<'_>, last_copies: &LastCopyFlags) -> Result<Exit, Failure> {
    let question = "Permanently remove this site from its mesh? The node keeps serving its content.";
    last_copies.before(session, None, question, |session, force, fingerprint| {
        let path = format!("{API}/mesh/departure");
        let answer = session.connection()?.call::<LeaveReceipt>(&path, &LeaveReq { force, fingerprint }, LONG)?;
        session.done(&format!("this site has left its mesh; confirmed by {}", line(&answer.by)), &answer.json)
    })
}

fn end(session: &mut Session<'_>, request: &RemoveSiteReq) -> Result<Exit, Failure> {
    let removed = session.connection()?.call::<RemovedSite>(&format!("{API}/mesh/endings"), request, LONG)?;
    let exit = session.print(&removal_text(&removed), &removed);
    if request.how == RemovalReason::Compromised && request.since.is_none() && removed.earlier_since.is_none() {
        session
            .terminal
            .warn("what a thief pushed or deleted until now stays in force: to undo it, repeat this with --since TIME");
    }
    exit
}

/// Prints a preview as the result of a dry run.
pub(super) fn print_preview(
    session: &mut Session<'_>,
    site: &str,
    preview: &RemovalPreview,
    data: &impl serde::Serialize,
) -> Result<Exit, Failure> {
    let text = preview_text(site, preview, session.host.clock.now());
    let exit = session.print(&format!("{text}\nnothing was changed\n"), data);
    preview.warnings.iter().for_each(|warning| session.terminal.warn(warning));
    exit
}

/// Shows a preview before the command acts.
pub(super) fn announce(session: &mut Session<'_>, site: &str, preview: &RemovalPreview) {
    session.terminal.progress(&preview_text(site, preview, session.host.clock.now()));
    preview.warnings.iter().for_each(|warning| session.terminal.warn(warning));
}

fn preview_text(site: &str, preview: &RemovalPreview, now: Timestamp) -> String {
    let since = preview.since.map(Timestamp);
    let by = since.map_or_else(|| "in time".into(), |at| format!("by {} ({})", moment(at), ago(now, at)));
    let mut text = format!("All sites will discard the records of {site} that did not reach the authority {by}.");
    if let Some(again) = repeat_text(site, preview.earlier_since, preview.since) {
        text = format!("{again}.\n{text}");
    }
    for records in &preview.written {
        let project = records.project.as_ref().map_or_else(|| "mesh-wide".into(), |name| format!("in {name}"));
        let kept = count(records.stands, "record", "records");
        text.push_str(&format!("\n{}: {kept} kept, {} discarded", line(&project), records.void));
    }
    for (heading, list) in [
        ("goes", &preview.goes),
        ("comes back", &preview.returns),
        ("stays", &preview.stays),
        ("stays gone", &preview.stays_deleted),
    ] {
        for item in list.items.iter().take(SHOWN) {
            let digest: String = item.digest.iter().flat_map(|digest| digest.chars().take(19)).collect();
            let row = format!("{} {} {digest}", item.kind, item.name);
            text.push_str(&format!("\n{heading:<10}  {}", line(row.trim_end())));
        }
        if list.total > SHOWN as u64 {
            text.push_str(&format!("\n{heading:<10}  and {} more", list.total - SHOWN as u64));
        }
    }
    text
}

/// Describes how a revocation differs from the previous one; `None` for the first.
fn repeat_text(site: &str, earlier: Option<u64>, since: Option<u64>) -> Option<String> {
    let (from, to) = (moment(Timestamp(earlier?)), moment(Timestamp(since?)));
    let change = if earlier == since { format!("remains {to}") } else { format!("changes from {from} to {to}") };
    Some(format!("{} was already revoked; the time of the theft {change}", line(site)))
}

/// The result of a removal, with the work left for the administrator.
fn removal_text(removed: &RemovedSite) -> String {
    let admitted = |stands: bool| -> Vec<String> {
        removed.issued.iter().filter(|one| one.stands == stands).map(|one| one.site.clone()).collect()
    };
    let mut text = repeat_text(&removed.site, removed.earlier_since, removed.since)
        .unwrap_or_else(|| format!("{} is removed from the mesh", line(&removed.site)));
    text.push('\n');
    for (names, heading) in [
        (&admitted(true), "sites it admitted that stay in the mesh"),
        (&admitted(false), "sites it admitted that need a new invitation"),
        (&removed.rotate.robots, "give these robots new secrets"),
        (&removed.rotate.people, "give these people new passwords"),
    ] {
        if !names.is_empty() {
            text.push_str(&format!("{heading}: {}\n", line(&names.join(" "))));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::typed::answer_of;

    #[test]
    fn a_removal_lists_the_remaining_work() {
        let issued = json!([{ "site": "van-1", "stands": true }, { "site": "van-2", "stands": false }]);
        let rotate = json!({ "robots": ["robot$shop+ci"], "people": [] });
        let text = removal_text(&answer_of(&json!({ "site": "shop", "issued": issued, "rotate": rotate })));
        let expected = "\
shop is removed from the mesh
sites it admitted that stay in the mesh: van-1
sites it admitted that need a new invitation: van-2
give these robots new secrets: robot$shop+ci
";
        assert_eq!(text, expected);
    }

    #[test]
    fn a_long_list_of_a_preview_is_cut_and_counted() {
        let tag = json!({ "kind": "tag", "name": "shop/till:1", "digest": format!("sha256:{}", "a".repeat(64)) });
        let preview = json!({ "since": 0, "goes": { "total": 500, "items": vec![tag; 100] } });
        let text = preview_text("van", &answer_of(&preview), Timestamp(7_200_000));
        assert!(text.contains("(2h ago).\ngoes        tag shop/till:1 sha256:aaaaaaaaaaaa\n"), "{text}");
        assert!(text.ends_with("and 480 more") && text.lines().count() == SHOWN + 2, "{text}");
    }

    #[test]
    fn a_revocation_is_previewed() {
        let written =
            json!([{ "project": null, "stands": 2, "void": 0 }, { "project": "shop", "stands": 7, "void": 3 }]);
        let text = preview_text("van", &answer_of(&json!({ "written": written })), Timestamp(0));
        assert!(text.ends_with("\nin shop: 7 records kept, 3 discarded"), "{text}");
    }
}
