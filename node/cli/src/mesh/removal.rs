//! Ending a site's rights: `mesh remove`, `revoke`, `suspend` and `leave`.

use protocol::Timestamp;
use serde_json::json;
use wire::membership::{LeaveReceipt, LeaveReq, RemovalPreview, RemovalReason, RemoveSiteReq, RemovedSite};
use wire::request_body;
use wire::sites::NamedSite;

use crate::Session;
use crate::connection::LONG;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::plain::line;
use crate::transport::API;
use crate::words::count;

pub(super) fn remove(session: &mut Session<'_>, site: &str) -> Result<Exit, Failure> {
    session.sure(&format!(
        "Permanently remove {site} from the mesh? Other sites disconnect from it. Images pushed there stay, except for \
         layers that no other site has. To return, the site needs a new invitation."
    ))?;
    end(session, &RemoveSiteReq { site: site.into(), how: RemovalReason::Retired, since: None, preview: false })
}

pub(super) fn revoke(session: &mut Session<'_>, site: &str, since: Option<u64>) -> Result<Exit, Failure> {
    let (how, since) = (RemovalReason::Compromised, since.map(Timestamp));
    let request = |preview| RemoveSiteReq { site: site.into(), how, since, preview };
    if !session.global.yes {
        // If the preview fails, the removal fails for the same reason and reports it.
        let path = format!("{API}/mesh/endings");
        if let Ok(preview) = session.connection()?.call::<RemovalPreview>(&path, &request(true), LONG) {
            session.terminal.warn(&preview_text(site, &preview));
        }
    }
    session.sure(&format!("Permanently remove {site} from the mesh, and discard its unconfirmed records?"))?;
    end(session, &request(false))
}

pub(super) fn suspend(session: &mut Session<'_>, site: &str) -> Result<Exit, Failure> {
    session.sure(&format!("Stop {site} from admitting and removing sites until the root key reinstates it?"))?;
    session.connection()?.send(&format!("{API}/mesh/suspensions"), &request_body(&NamedSite { site: site.into() }))?;
    let next = format!("portolan mesh root request reinstate {site}");
    session.done(&format!("{site} is suspended; to reinstate it: {next}"), &json!({ "suspended": site }))
}

pub(super) fn leave(session: &mut Session<'_>) -> Result<Exit, Failure> {
    session.sure("Permanently remove this site from its mesh? The node keeps serving its content.")?;
    let answer = session.connection()?.call::<LeaveReceipt>(&format!("{API}/mesh/departure"), &LeaveReq {}, LONG)?;
    session.done(&format!("this site has left its mesh; confirmed by {}", line(&answer.by)), &answer.json)
}

fn end(session: &mut Session<'_>, request: &RemoveSiteReq) -> Result<Exit, Failure> {
    let removed = session.connection()?.call::<RemovedSite>(&format!("{API}/mesh/endings"), request, LONG)?;
    session.print(&removal_text(&removed), &removed)
}

fn preview_text(site: &str, preview: &RemovalPreview) -> String {
    let mut text = format!("All sites will discard the records of {site} that did not reach the authority in time.");
    for records in &preview.written {
        let project = records.project.as_ref().map_or_else(|| "mesh-wide".into(), |name| format!("in {name}"));
        let kept = count(records.stands, "record", "records");
        text.push_str(&format!("\n{}: {kept} kept, {} discarded", line(&project), records.void));
    }
    if !preview.issued.is_empty() {
        text.push_str(&format!(
            "\nsites it admitted that may need a new invitation: {}",
            line(&preview.issued.join(" "))
        ));
    }
    text
}

/// The result of a removal, with the work left for the administrator.
fn removal_text(removed: &RemovedSite) -> String {
    let admitted = |stands: bool| -> Vec<String> {
        removed.issued.iter().filter(|one| one.stands == stands).map(|one| one.site.clone()).collect()
    };
    let mut text = format!("{} is removed from the mesh\n", line(&removed.site));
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
    fn a_revocation_is_previewed() {
        let written =
            json!([{ "project": null, "stands": 2, "void": 0 }, { "project": "shop", "stands": 7, "void": 3 }]);
        let text = preview_text("van", &answer_of(&json!({ "written": written, "issued": ["van-2"] })));
        assert!(
            text.contains("\nin shop: 7 records kept, 3 discarded") && text.ends_with("a new invitation: van-2"),
            "{text}"
        );
    }
}
