//! The startup message of `serve`: the node's address and the next commands to try.
//!
//! This module only builds the text; the caller prints it.

use std::fmt::Write;
use std::net::{IpAddr, SocketAddr};

use base::config::{Config, HostPattern};
use protocol::url::UrlParts;

/// The note of a node that was built without optimisation.
pub const QUICK_BUILD: &str =
    "\nThis quick build is not for production or measurements. For those: cargo install --locked --path node\n";

/// The origin of the administrator's password.
#[derive(Clone, PartialEq, Eq)]
pub enum AdminPassword {
    /// Generated at this start; shown once.
    Made(String),
    /// Taken from the environment; not shown.
    Given,
}

impl std::fmt::Debug for AdminPassword {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Made(_) => "Made(..)",
            Self::Given => "Given",
        })
    }
}

/// The address at which clients reach the node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WelcomeAddress {
    /// Its URL.
    pub url: String,
    /// The registry part of an image name, before the first `/`.
    pub registry: String,
    /// Whether clients will refuse it because it has no TLS.
    pub insecure: bool,
    /// Set if the configuration gives no name, so that this is the machine's name or address.
    pub is_guess: bool,
}

impl WelcomeAddress {
    /// Returns the client-facing address of a node that is bound to `bound`, on a machine named `host_name`.
    #[must_use]
    pub fn of(config: &Config, bound: SocketAddr, host_name: &str) -> Self {
        let tls = config.http.is_secure();
        if let Some(url) = &config.http.public_url {
            let url = url.trim_end_matches('/').to_owned();
            let registry = UrlParts::of(&url).rest.to_owned();
            let insecure = url.starts_with("http://") && !bound.ip().is_loopback();
            return Self { url, registry, insecure, is_guess: false };
        }
        // The certificate's name takes precedence over the machine's.
        // Names come before addresses, and the loopback last.
        let hosts = config.http.hosts().unwrap_or_default().into_iter().map(|host| match host {
            HostPattern::Name(name) => ((name == "localhost", false), name),
            HostPattern::Address(IpAddr::V4(ip), _) => ((ip.is_loopback(), true), ip.to_string()),
            HostPattern::Address(IpAddr::V6(ip), _) => ((ip.is_loopback(), true), format!("[{ip}]")),
        });
        let certified = hosts.min_by_key(|(rank, _)| *rank).map(|(_, host)| host);
        let ordered = || config.http.acme.as_ref()?.dns_names().ok()?.into_iter().next();
        if let Some(name) = certified.or_else(ordered) {
            // Docker treats a name without a dot or a port as part of Docker Hub.
            let registry =
                if bound.port() == 443 && name.contains('.') { name } else { format!("{name}:{}", bound.port()) };
            return Self { url: format!("https://{registry}"), registry, insecure: false, is_guess: false };
        }
        let host = match bound.ip() {
            ip if ip.is_unspecified() && !host_name.is_empty() => host_name.to_owned(),
            ip if ip.is_unspecified() => "127.0.0.1".into(),
            IpAddr::V4(ip) => ip.to_string(),
            IpAddr::V6(ip) => format!("[{ip}]"),
        };
        let registry = format!("{host}:{}", bound.port());
        let url = format!("{}://{registry}", if tls { "https" } else { "http" });
        // Clients accept plain HTTP on loopback addresses by default.
        Self { url, registry, insecure: !tls && !bound.ip().is_loopback(), is_guess: true }
    }
}

/// Returns the message for a start on an empty data directory.
#[must_use]
pub fn first_start(address: &WelcomeAddress, data: &str, password: &AdminPassword) -> String {
    let registry = &address.registry;
    let mut text = format!("Portolan is at {} and keeps its data in {data}.\n\n", address.url);
    text.push_str("  user      admin\n");
    let _ = match password {
        AdminPassword::Made(password) => write!(text, "  password  {password}\n\nIt is shown only once. "),
        AdminPassword::Given => write!(text, "  password  as given in PORTOLAN_ADMIN_PASSWORD\n\n"),
    };
    let _ = write!(
        text,
        "Push an image and pull it:\n\n  \
         docker login {registry} --username admin\n  \
         docker tag IMAGE {registry}/library/hello:1\n  \
         docker push {registry}/library/hello:1\n  \
         docker pull {registry}/library/hello:1\n"
    );
    if address.insecure {
        let _ = write!(text, "\n{}", insecure(address));
    }
    text.push_str("\nThen: portolan status, portolan doctor, portolan project create NAME\n");
    text
}

/// Returns the message for a first start that failed after generating the administrator's password.
#[must_use]
pub fn made_in_vain(password: &str) -> String {
    format!(
        "The account admin was created before this start failed. Its password is shown only once:\n\n  user      admin\n  password  {password}\n"
    )
}

/// Returns the message for any later start.
#[must_use]
pub fn started(address: &WelcomeAddress, data: &str) -> String {
    let mut text = format!("Portolan is at {} and keeps its data in {data}.\n", address.url);
    if address.insecure {
        text.push_str(&insecure(address));
    }
    text.push_str("Look around: portolan status, portolan doctor\n");
    text
}

fn insecure(address: &WelcomeAddress) -> String {
    format!(
        "TLS is off: passwords travel in clear text, and Docker needs\n  \
         \"insecure-registries\": [\"{}\"]\nin its daemon.json. Set http.acme, http.names or http.tls, or use a reverse proxy with TLS.\n",
        address.registry
    )
}

#[cfg(test)]
mod tests {

    use base::config::TlsConfig;

    use super::*;

    fn address(listen: &str, change: impl FnOnce(&mut Config)) -> WelcomeAddress {
        let mut config = Config::default();
        change(&mut config);
        WelcomeAddress::of(&config, listen.parse().unwrap(), "pi")
    }

    #[test]
    fn clients_get_an_address_they_can_use() {
        assert_eq!(address("127.0.0.1:5000", |_| {}).url, "http://127.0.0.1:5000");
        let open = address("0.0.0.0:5000", |_| {});
        assert_eq!((open.registry.as_str(), open.insecure), ("pi:5000", true));
        let tls = |config: &mut Config| config.http.tls = Some(TlsConfig { cert: "c".into(), key: "k".into() });
        let secure = address("[::]:443", tls);
        assert_eq!((secure.url.as_str(), secure.insecure), ("https://pi:443", false));
        let named = |names: &str, port: &str| address(port, |config| config.http.names = Some(names.into())).url;
        assert_eq!(named("10.0.2.5, reg.example.org", "0.0.0.0:443"), "https://reg.example.org");
        assert_eq!(named("localhost,203.0.113.1", "0.0.0.0:443"), "https://203.0.113.1");
        assert_eq!(named("2001:db8::1", "[::]:443"), "https://[2001:db8::1]:443");
        assert_eq!(named("reg", "0.0.0.0:443"), "https://reg:443");
        let proxied = address("10.0.0.1:5000", |config| config.http.public_url = Some("https://r.example.org/".into()));
        assert_eq!((proxied.registry.as_str(), proxied.insecure), ("r.example.org", false));
        assert!(open.is_guess && secure.is_guess && !proxied.is_guess);
        assert_eq!(address("[::1]:5000", |_| {}).registry, "[::1]:5000");
    }

    #[test]
    fn the_first_start_shows_the_password_once_and_what_to_type() {
        let here = address("127.0.0.1:5000", |_| {});
        let text = first_start(&here, "portolan-data", &AdminPassword::Made("pw-123".into()));
        assert_eq!(text.matches("pw-123").count(), 1);
        assert!(text.contains("docker push 127.0.0.1:5000/library/hello:1"), "{text}");
        assert!(!text.contains("insecure"));
        let given = first_start(&here, "portolan-data", &AdminPassword::Given);
        assert!(given.contains("PORTOLAN_ADMIN_PASSWORD"));
        assert!(!format!("{:?}", AdminPassword::Made("pw-123".into())).contains("pw-123"));
    }

    #[test]
    fn later_starts_are_shorter_and_warn_of_clear_text() {
        let text = started(&address("0.0.0.0:5000", |_| {}), "d");
        assert!(text.contains("\"insecure-registries\": [\"pi:5000\"]") && !text.contains("password  "), "{text}");
        assert_eq!(started(&address("127.0.0.1:5000", |_| {}), "d").lines().count(), 2);
    }
}
