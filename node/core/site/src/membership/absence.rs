//! The description of a site without a connection: the reports on it, or the reason why it is offline.

use api_types::sites::{SiteAbsence, SiteHearsay};
use mesh::hello::HelloError;
use mesh::link::{CloseCode, LinkEnd};
use mesh::member::{FailedDial, SitePresence};
use protocol::Timestamp;
use protocol::presence::{Ills, Liveness};

use super::overview::{before, period};

/// Returns other sites' report about a running site, if this site depends on it.
pub(super) fn hearsay(seen: &SitePresence) -> Option<SiteHearsay> {
    let Liveness::Reported(ills) = seen.liveness else { return None };
    Some(SiteHearsay {
        ailing: ills.has(Ills::ERROR),
        disk_nearly_full: ills.has(Ills::DISK),
        lagging: ills.has(Ills::LAG),
    })
}

/// Describes since when a site is offline, and why.
pub(super) fn explained(seen: &SitePresence, now: Timestamp) -> SiteAbsence {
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
        unreported: seen.liveness == Liveness::Unknown,
        cause: (!sentences.is_empty()).then(|| sentences.join(" ")),
    }
}

fn failed_dial(dial: &FailedDial) -> String {
    let addresses: Vec<String> = dial.addresses.iter().map(ToString::to_string).collect();
    let at = if addresses.is_empty() { String::new() } else { format!(" ({})", addresses.join(", ")) };
    let hint = if dial.error.is_version() {
        "; the versions are incompatible, so upgrade the older of the two sites"
    } else if dial.error == HelloError::NotProven {
        "; another machine may have its address now"
    } else {
        ""
    };
    format!("The last attempt to connect, {} ago, failed: {}{at}{hint}.", period(dial.ago.as_secs()), dial.error)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use mesh::member::PeerAbsence;
    use protocol::identity::NodeKey;

    use super::*;

    fn away(is_lost: bool) -> SitePresence {
        SitePresence {
            key: NodeKey([1; 32]),
            seen: None,
            liveness: Liveness::Offline,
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
    fn a_refused_version_asks_for_an_upgrade() {
        let error = HelloError::RefusedByPeer(CloseCode::VERSION);
        let cause = failed_dial(&FailedDial { ago: Duration::ZERO, error, addresses: Vec::new() });
        assert!(cause.ends_with("upgrade the older of the two sites."), "{cause}");
    }

    #[test]
    fn a_broken_link_and_the_last_dial_are_the_cause() {
        let addresses = vec!["quic:127.0.0.1:7420".parse().unwrap()];
        let dial = Some(FailedDial { ago: Duration::from_secs(8), error: HelloError::NotReached, addresses });
        let absence = PeerAbsence { lost: Some(Duration::from_secs(60)), end: Some(LinkEnd::Lost), dial };
        let told = explained(&SitePresence { absence, ..away(true) }, Timestamp(100_000));
        assert_eq!((told.since, told.shut_down), (Some(Timestamp(40_000)), false));
        let cause = told.cause.unwrap();
        assert!(cause.starts_with("The connection broke"), "{cause}");
        assert!(cause.ends_with("8 s ago, failed: nobody answers (quic:127.0.0.1:7420)."), "{cause}");
        assert_eq!(explained(&away(false), Timestamp(0)), SiteAbsence::default());
    }
}
