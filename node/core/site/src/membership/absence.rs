//! Whether a site without a connection is offline, with a description of the reason.

use std::time::Duration;

use api_types::sites::{SiteAbsence, SiteHearsay};
use mesh::hello::HelloError;
use mesh::link::{CloseCode, LinkEnd};
use mesh::member::{FailedDial, SitePresence};
use protocol::Timestamp;
use protocol::presence::Ills;
use protocol::roster::SitePlacement;

use super::overview::{before, period};

/// The maximum age of a report by other sites. Summaries are slow in a large mesh, but news of a loss overtakes them.
const HEARSAY_COUNTS: Duration = Duration::from_secs(3 * 3600);

/// Whether the signed statuses of a site reach this one only while the two are connected. A leaf's `hubs` relay only
/// the statuses of their own region.
pub(super) fn is_out_of_range(there: &SitePlacement, here: &SitePlacement, hubs: &[SitePlacement]) -> bool {
    let has_only_distant_hubs = !hubs.is_empty() && hubs.iter().all(|hub| hub.region != here.region);
    has_only_distant_hubs || there.region != here.region || there.is_metered || here.is_metered
}

/// Returns other sites' report about a running site, if this site depends on such reports.
pub(super) fn hearsay(seen: &SitePresence, is_out_of_range: bool) -> Option<SiteHearsay> {
    let told = seen.seen?.reported.filter(|told| told.ago <= HEARSAY_COUNTS)?;
    (is_out_of_range && !seen.is_lost && !seen.fresh && seen.link.is_none()).then(|| SiteHearsay {
        ailing: told.ills.has(Ills::ERROR),
        disk_nearly_full: told.ills.has(Ills::DISK),
        lagging: told.ills.has(Ills::LAG),
    })
}

/// Describes since when a site is offline, and why.
pub(super) fn explained(seen: &SitePresence, is_out_of_range: bool, now: Timestamp) -> SiteAbsence {
    let absence = &seen.absence;
    let end = match absence.end {
        Some(LinkEnd::Theirs(CloseCode::STOPS)) => Some("Its node was shut down.".to_owned()),
        Some(LinkEnd::Theirs(code)) => Some(format!("It closed the connection: {code:?}.")),
        Some(LinkEnd::Lost) => {
            Some("The connection broke without notice: its node crashed, or it lost power or its network.".to_owned())
        }
        Some(LinkEnd::Ours(_)) | None => seen.is_lost.then(|| "Other sites lost their connection to it.".to_owned()),
    };
    let sentences: Vec<String> = end.into_iter().chain(absence.dial.as_ref().map(failed_dial)).collect();
    SiteAbsence {
        since: absence.lost.map(|ago| before(now, ago)),
        shut_down: absence.end == Some(LinkEnd::Theirs(CloseCode::STOPS)),
        unreported: is_out_of_range
            && !seen.is_lost
            && seen.seen.is_none_or(|it| it.reported.is_none_or(|told| told.ago > HEARSAY_COUNTS)),
        cause: (!sentences.is_empty()).then(|| sentences.join(" ")),
    }
}

fn failed_dial(dial: &FailedDial) -> String {
    let addresses: Vec<String> = dial.addresses.iter().map(ToString::to_string).collect();
    let at = if addresses.is_empty() { String::new() } else { format!(" ({})", addresses.join(", ")) };
    let hint = if dial.error == HelloError::NotProven { "; another machine may have its address now" } else { "" };
    format!("The last attempt to connect, {} ago, failed: {}{at}{hint}.", period(dial.ago.as_secs()), dial.error)
}

#[cfg(test)]
mod tests {

    use mesh::member::PeerAbsence;
    use protocol::identity::NodeKey;
    use protocol::presence::{ReportedStatus, SiteSightings};

    use super::*;

    fn heard_of(ago: Duration, is_lost: bool) -> SitePresence {
        let hearsay = Some(ReportedStatus { ago, by: NodeKey([2; 32]), ills: Ills::DISK });
        SitePresence {
            key: NodeKey([1; 32]),
            seen: Some(SiteSightings { reported: hearsay, ..SiteSightings::default() }),
            status: None,
            fresh: false,
            role: None,
            agreed: None,
            agreed_rights: None,
            link: None,
            blamed: None,
            is_lost,
            absence: PeerAbsence::default(),
        }
    }

    #[test]
    fn hearsay_counts_only_where_no_status_can_arrive() {
        let at = |region: &str| SitePlacement {
            region: region.into(),
            uplink: None,
            is_authority: false,
            is_metered: false,
        };
        let (north, south, recent) = (at("north"), at("south"), Duration::from_secs(1200));
        let full = Some(SiteHearsay { disk_nearly_full: true, ..SiteHearsay::default() });
        assert!(is_out_of_range(&south, &north, &[]) && !is_out_of_range(&north, &north, &[]));
        assert!(is_out_of_range(&north, &north, &[at("south")]));
        assert!(!is_out_of_range(&north, &north, &[at("south"), at("north")]));
        assert!(is_out_of_range(&north, &SitePlacement { is_metered: true, ..at("north") }, &[]));
        assert_eq!(hearsay(&heard_of(recent, false), true), full);
        assert_eq!(hearsay(&heard_of(recent, false), false), None);
        assert_eq!(hearsay(&heard_of(recent, true), true), None);
        assert_eq!(hearsay(&heard_of(2 * HEARSAY_COUNTS, false), true), None);
        let unheard = SitePresence { seen: None, ..heard_of(recent, false) };
        assert_eq!([true, false].map(|far| explained(&unheard, far, Timestamp(0)).unreported), [true, false]);
    }

    #[test]
    fn a_broken_link_and_the_last_dial_are_the_cause() {
        let addresses = vec!["quic:127.0.0.1:7420".parse().unwrap()];
        let dial = Some(FailedDial { ago: Duration::from_secs(8), error: HelloError::NotReached, addresses });
        let absence = PeerAbsence { lost: Some(Duration::from_secs(60)), end: Some(LinkEnd::Lost), dial };
        let told = explained(&SitePresence { absence, ..heard_of(Duration::ZERO, true) }, false, Timestamp(100_000));
        assert_eq!((told.since, told.shut_down), (Some(Timestamp(40_000)), false));
        let cause = told.cause.unwrap();
        assert!(cause.starts_with("The connection broke"), "{cause}");
        assert!(cause.ends_with("8 s ago, failed: nobody answers (quic:127.0.0.1:7420)."), "{cause}");
        assert_eq!(explained(&heard_of(Duration::ZERO, false), true, Timestamp(0)), SiteAbsence::default());
    }
}
