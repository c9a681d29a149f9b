//! The checks of whether other sites can dial this one, and of its port mapping.

use api_types::sites::{PortMappingStatus, ReachabilityState, SiteReachability};

use super::checks::Check;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::transport::API;

const NAME: &str = "reachability";

/// Has the node run the test.
pub(super) fn look(node: &Connection) -> Result<SiteReachability, Failure> {
    node.get(&format!("{API}/mesh/reachability"))
}

/// Reachability if the mesh has other sites, and the port mapping if it is switched on.
pub(super) fn checks(test: &Result<SiteReachability, Failure>, has_other_sites: bool) -> Vec<Check> {
    let mapping = test.as_ref().ok().and_then(|test| test.port_mapping.as_ref()).map(port_mapping);
    has_other_sites.then(|| reachability(test)).into_iter().chain(mapping).collect()
}

fn reachability(test: &Result<SiteReachability, Failure>) -> Check {
    let unknown = |why: &str, fix: &str| {
        Check::warn(NAME, format!("unknown: {why}"), "other sites may be unable to dial this one", fix)
    };
    let test = match test {
        Ok(test) => test,
        Err(failure) => {
            return unknown(&failure.cause, "portolan mesh status");
        }
    };
    match test.state {
        ReachabilityState::Reachable => {
            let scope = if test.private { ", within a private network; not tested from the internet" } else { "" };
            Check::ok(NAME, format!("reachable at {}{scope}", test.addresses.join(", ")))
        }
        ReachabilityState::Unreachable => {
            let effect = "it needs a reachable neighbour; layers from other hidden sites may pass through a relay";
            let cause = "not reachable from outside, which is fine for a site that dials out";
            Check { effect: Some(effect.into()), ..Check::ok(NAME, cause) }
        }
        ReachabilityState::NoNeighbour => {
            unknown("no site is connected that could dial back", "portolan mesh sites, then portolan mesh ping SITE")
        }
        ReachabilityState::NoAnswer => unknown("no neighbour ran the test", "try again in a minute"),
    }
}

fn port_mapping(mapping: &PortMappingStatus) -> Check {
    let (name, effect) = ("port mapping", "other sites can't dial this one through the router");
    match (&mapping.error, mapping.addresses.is_empty()) {
        (Some(error), _) => {
            Check::warn(name, error, effect, "switch UPnP on at the router, or forward the port and set mesh.advertise")
        }
        (None, true) => Check::warn(name, "the router has not answered yet", effect, "portolan doctor, in 15 seconds"),
        (None, false) => Check::ok(name, format!("the router forwards {}", mapping.addresses.join(", "))),
    }
}

#[cfg(test)]
mod tests {
    use super::super::checks::State;
    use super::*;
    use crate::failure::Code;

    fn tested(state: ReachabilityState, port_mapping: Option<PortMappingStatus>) -> SiteReachability {
        SiteReachability { state, addresses: Vec::new(), private: false, port_mapping }
    }

    fn states(test: &Result<SiteReachability, Failure>, has_other_sites: bool) -> Vec<State> {
        checks(test, has_other_sites).iter().map(|check| check.state).collect()
    }

    #[test]
    fn an_unknown_reachability_is_a_warning() {
        for (state, expected) in [
            (ReachabilityState::Reachable, State::Ok),
            (ReachabilityState::Unreachable, State::Ok),
            (ReachabilityState::NoNeighbour, State::Warn),
            (ReachabilityState::NoAnswer, State::Warn),
        ] {
            assert_eq!(states(&Ok(tested(state, None)), true), [expected], "{state:?}");
        }
        let failed = Err(Failure::new(Code::Unreachable, "nobody there"));
        assert_eq!(states(&failed, true), [State::Warn]);
        assert!(states(&failed, false).is_empty());
    }

    #[test]
    fn a_port_mapping_is_fine_only_with_an_address() {
        let pending = PortMappingStatus::default();
        let failed = PortMappingStatus { error: Some("no router answers UPnP".into()), ..pending.clone() };
        let mapped = PortMappingStatus { addresses: vec!["quic:203.0.113.7:7420".into()], error: None };
        for (mapping, expected) in [(pending, State::Warn), (failed, State::Warn), (mapped, State::Ok)] {
            assert_eq!(states(&Ok(tested(ReachabilityState::NoNeighbour, Some(mapping))), false), [expected]);
        }
    }
}
