//! The check of the path and the congestion control of this site's links.

use api_types::sites::MeshOverview;

use super::checks::Check;
use crate::mesh::links;

const NAME: &str = "links";
const EFFECT: &str = "a link over TCP that loses packets may reach only a small part of its rate";
const ALLOW_BBR: &str =
    "modprobe tcp_bbr, add bbr to the sysctl net.ipv4.tcp_allowed_congestion_control, and restart the node";

/// Warns even if no link uses TCP at the moment: any link may fall back to it.
pub(super) fn check(mesh: &MeshOverview) -> Check {
    let mut parts = links::by_path(mesh);
    if parts.is_empty() {
        parts.push("no site is connected".into());
    }
    let links = parts.join("; ");
    let Some(problem) = links::problem(mesh) else { return Check::ok(NAME, links) };
    let is_known = mesh.congestion_control.as_ref().is_some_and(|control| control.tcp.is_some());
    let fix = if is_known { ALLOW_BBR } else { "run the node on Linux if its links over TCP lose packets" };
    Check::warn(NAME, format!("{problem}; {links}"), EFFECT, fix)
}

#[cfg(test)]
mod tests {

    use api_types::sites::{CongestionControl, SiteOverview};

    use super::super::checks::State;
    use super::*;

    fn checked(congestion_control: Option<CongestionControl>) -> Check {
        let sites = vec![SiteOverview { site: "hub".into(), path: Some("quic".into()), ..SiteOverview::default() }];
        check(&MeshOverview { congestion_control, sites, ..MeshOverview::default() })
    }

    #[test]
    fn only_bbr_is_fine() {
        let with =
            |tcp: Option<&str>| checked(Some(CongestionControl { quic: "delay".into(), tcp: tcp.map(Into::into) }));
        assert_eq!(with(Some("bbr")), Check::ok(NAME, "QUIC (congestion control: delay) to hub"));
        let refused = with(Some("cubic"));
        assert_eq!((refused.state, refused.fix.as_deref()), (State::Warn, Some(ALLOW_BBR)));
        assert!(refused.cause.starts_with("the kernel refused BBR, so TCP uses cubic; QUIC"), "{refused:?}");
        for unknown in [with(None), checked(None)] {
            assert!(unknown.state == State::Warn && unknown.cause.contains("unknown"), "{unknown:?}");
        }
    }
}
