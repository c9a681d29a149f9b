//! Rules for outbound connections: the addresses that may be connected to, and the hosts that are reached through an HTTP proxy.
//!
//! Every client asks [`OutboundProxy`] for its route, and uses [`ProxyServer`] to talk to the proxy.

pub mod cidr;
mod server;
#[cfg(test)]
mod tests;

use std::fmt;
use std::net::IpAddr;

use cidr::{AddressBlock, is_open};

pub use server::{Duplex, ProxyFailure, ProxyServer, ProxyUrlError, without_login};

/// Exceptions to a proxy that comes from the environment, as in Docker and containerd.
const THIS_MACHINE: &str = "localhost,127.0.0.0/8,::1";

/// The far end of an outbound connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EgressTarget<'a> {
    /// True for TLS, false for plain HTTP.
    pub secure: bool,
    /// A name, or an address without brackets.
    pub host: &'a str,
    /// The port.
    pub port: u16,
}

impl fmt::Display for EgressTarget<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port, .. } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

/// The HTTP proxies of this process, and their exceptions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OutboundProxy {
    /// The proxy for TLS.
    pub https: Option<ProxyServer>,
    /// The proxy for plain HTTP.
    pub http: Option<ProxyServer>,
    /// Hosts that are reached directly, in the syntax of `NO_PROXY`.
    pub direct: Vec<String>,
    /// Variables that are set but unusable, each with the reason. They hold no login.
    pub ignored: Vec<String>,
}

impl OutboundProxy {
    /// Reads `proxy.through` and `proxy.direct`, whose defaults are the environment's variables. `None`: there is no proxy.
    ///
    /// # Errors
    /// [`ProxyUrlError`] for `through`. Other programs share the variables, so an unusable one is only noted.
    pub fn new(
        through: Option<&str>,
        direct: Option<&str>,
        environment: impl Fn(&str) -> Option<String>,
    ) -> Result<Option<Self>, ProxyUrlError> {
        let variable = |name: &str| {
            let set = |name: String| Some((environment(&name).filter(|value| !value.trim().is_empty())?, name));
            set(name.into()).or_else(|| set(name.to_ascii_lowercase()))
        };
        let mut proxy = Self::default();
        match through {
            Some("") => {}
            Some(url) => {
                proxy.https = Some(ProxyServer::parse(url, "https")?);
                proxy.http.clone_from(&proxy.https);
            }
            None => {
                [proxy.https, proxy.http] = ["HTTPS_PROXY", "HTTP_PROXY"].map(|name| {
                    let (url, name) = variable(name)?;
                    ProxyServer::parse(&url, "http").map_err(|why| proxy.ignored.push(format!("{name} {why}"))).ok()
                });
            }
        }
        if proxy == Self::default() {
            return Ok(None);
        }
        let list = direct.map(str::to_owned).or_else(|| Some(variable("NO_PROXY")?.0)).unwrap_or_default();
        let implied = if through.is_none() { THIS_MACHINE } else { "" };
        for entry in format!("{list},{implied}").to_ascii_lowercase().split([',', ' ', '\t', '\n']) {
            if !entry.is_empty() && !proxy.direct.iter().any(|known| known == entry) {
                proxy.direct.push(entry.into());
            }
        }
        Ok(Some(proxy))
    }

    /// The proxies that this process's variables name.
    #[must_use]
    pub fn from_environment() -> Option<Self> {
        Self::new(None, None, |name| std::env::var(name).ok()).unwrap_or_default()
    }

    /// Returns the proxy for a target, based on its host as written. `None`: connect directly.
    #[must_use]
    pub fn server_for(&self, to: EgressTarget<'_>) -> Option<&ProxyServer> {
        let server = if to.secure { &self.https } else { &self.http };
        server.as_ref().filter(|_| !self.direct.iter().any(|entry| covers(entry, to)))
    }

    /// Like `server_for`, but also checks the target's addresses, which `lookup` resolves. The proxy only gets hosts
    /// whose addresses are all public or in `networks`, so that the caller's address check decides about all others. A
    /// name without addresses is left to the proxy.
    pub async fn checked_server_for(
        &self,
        to: EgressTarget<'_>,
        networks: &[AddressBlock],
        lookup: impl Future<Output = Vec<IpAddr>>,
    ) -> Option<&ProxyServer> {
        let server = self.server_for(to)?;
        let addresses = match to.host.parse() {
            Ok(address) => vec![address],
            Err(_) => lookup.await,
        };
        let is_proxied = |address: &IpAddr| {
            is_open(*address, networks) && self.server_for(EgressTarget { host: &address.to_string(), ..to }).is_some()
        };
        addresses.iter().all(is_proxied).then_some(server)
    }
}

/// Matches one entry of `NO_PROXY`: `*`, or a network, an address or a domain, with an optional port.
fn covers(entry: &str, to: EgressTarget<'_>) -> bool {
    let is_bare_ipv6 = entry.matches(':').count() > 1 && !entry.contains("]:");
    let pattern = match entry.rsplit_once(':').filter(|_| !is_bare_ipv6) {
        Some((pattern, port)) if port.parse() == Ok(to.port) => pattern,
        Some(_) => return false,
        None => entry,
    };
    if pattern == "*" {
        return true;
    }
    if let Ok(address) = to.host.parse() {
        return pattern.trim_matches(['[', ']']).parse().is_ok_and(|block: AddressBlock| block.contains(address));
    }
    let (domain, host) = (pattern.trim_start_matches('*').trim_matches('.'), to.host.to_ascii_lowercase());
    let front = host.trim_end_matches('.').strip_suffix(domain);
    !domain.is_empty() && front.is_some_and(|front| front.is_empty() || front.ends_with('.'))
}
