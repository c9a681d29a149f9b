//! The site that forwarded a request.

use std::net::{IpAddr, Ipv6Addr};

use auth::ClientCredentials;
use site::forward::Caller;

/// The site that forwarded a request.
#[derive(Clone, Debug)]
pub struct Through {
    /// The forwarding site.
    pub caller: Caller,
    /// The caller that it vouches for, if it is trusted to. Otherwise the request has credentials, which are checked
    /// here.
    pub credentials: Option<ClientCredentials>,
}

impl Through {
    /// The party that such requests are accounted to: a site has a log-in limit, as an address has.
    #[must_use]
    pub fn tenant(&self) -> IpAddr {
        let [a, b, c, d, e, f, g, ..] = self.caller.node.0;
        IpAddr::V6(Ipv6Addr::from([0xfd, a, b, c, d, e, f, g, 0, 0, 0, 0, 0, 0, 0, 0]))
    }
}
