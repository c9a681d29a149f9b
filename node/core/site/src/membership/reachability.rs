//! The test of whether other sites can dial this one, and the state of its port mapping. Owns no state.

use api_types::sites::{PortMappingStatus, ReachabilityState, SiteReachability};
use mesh::endpoint::PeerAddress;
use mesh::member::{PortMapping, Reachability};

use super::{MeshError, Site};

fn texts(addresses: &[PeerAddress]) -> Vec<String> {
    addresses.iter().map(ToString::to_string).collect()
}

impl Site {
    /// Has neighbours dial this site back. Takes a few seconds if it is not reachable.
    pub async fn reachability(&self) -> Result<SiteReachability, MeshError> {
        let member = self.running()?;
        let port_mapping = match member.port_mapping() {
            PortMapping::Off => None,
            PortMapping::Searching => Some(PortMappingStatus::default()),
            PortMapping::Mapped(addresses) => Some(PortMappingStatus { addresses: texts(&addresses), error: None }),
            PortMapping::Failed(cause) => Some(PortMappingStatus { addresses: Vec::new(), error: Some(cause.into()) }),
        };
        let result = member.reachability().await;
        let (state, addresses) = match &result {
            Reachability::Reachable(addresses) => (ReachabilityState::Reachable, texts(addresses)),
            Reachability::Unreachable => (ReachabilityState::Unreachable, Vec::new()),
            Reachability::NoNeighbour => (ReachabilityState::NoNeighbour, Vec::new()),
            Reachability::NoAnswer => (ReachabilityState::NoAnswer, Vec::new()),
        };
        Ok(SiteReachability { state, addresses, private: result.is_private(), port_mapping })
    }
}
