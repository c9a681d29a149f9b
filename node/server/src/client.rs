//! The client of a request: its address, and whether it speaks HTTPS.
//!
//! Behind a proxy both come from the proxy's headers, and only this module evaluates them: a [`Peer`] exposes its
//! address to no other code, so nothing meant for a client can be accounted to a connection.
//!
//! - A claim that the client uses HTTPS is accepted from anybody, since it only sends passwords over a safer route.
//!   Nothing overrides it.
//! - An address is accepted from the proxies in `http.trusted_proxies`, from the last one backwards: anybody may have
//!   written the entries left of the first untrusted address. `X-Forwarded-For` takes precedence over `Forwarded`,
//!   since most proxies write the former and pass on whatever a client put into the latter.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use http::HeaderMap;
use http::header::FORWARDED;
use ipnet::IpNet;

const X_FORWARDED_FOR: &str = "x-forwarded-for";
const X_FORWARDED_PROTO: &str = "x-forwarded-proto";
const X_REAL_IP: &str = "x-real-ip";

/// The other end of a connection: a client, or the last proxy in front of one.
#[derive(Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Peer(SocketAddr);

impl Peer {
    /// The peer at this address.
    #[must_use]
    pub const fn new(address: SocketAddr) -> Self {
        Self(address)
    }
}

impl fmt::Debug for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// The proxies that are trusted to report a client's address.
#[derive(Clone, Debug, Default)]
pub struct Proxies(Arc<[IpNet]>);

impl Proxies {
    /// Trusts the proxies in these networks.
    #[must_use]
    pub fn new(networks: Vec<IpNet>) -> Self {
        Self(networks.into())
    }

    /// Whether an address is that of a trusted proxy.
    #[must_use]
    pub fn have(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        self.0.iter().any(|network| network.contains(&address))
    }
}

/// The sender of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Client {
    /// Its address; `None` for the operator's socket and for forwarded requests.
    pub address: Option<IpAddr>,
    /// Whether it speaks HTTPS, with this node or with a proxy in front of it.
    pub secure: bool,
    /// The proxy that forwarded the request without reporting the scheme.
    pub(super) silent_proxy: Option<IpAddr>,
}

impl Client {
    /// The client of a request with these headers, which came over a connection of `peer`, with TLS or not.
    pub(super) fn new(peer: Option<Peer>, tls: bool, headers: &HeaderMap, proxies: &Proxies) -> Self {
        let peer = peer.map(|peer| peer.0.ip().to_canonical());
        let of_proxies = [X_FORWARDED_FOR, X_FORWARDED_PROTO, X_REAL_IP, "forwarded", "via"];
        if !headers.keys().any(|name| of_proxies.contains(&name.as_str())) {
            return Self { address: peer, secure: tls, silent_proxy: None };
        }
        let schemes = schemes(headers);
        let is_silent = !tls && schemes.is_empty();
        Self {
            address: peer.map(|peer| if proxies.have(peer) { behind(peer, headers, proxies) } else { peer }),
            secure: tls || schemes.iter().any(|scheme| scheme.eq_ignore_ascii_case("https")),
            silent_proxy: peer.filter(|_| is_silent),
        }
    }
}

/// The first address that is not a trusted proxy's, going back from the one that connected. The search stops at a proxy
/// that names no address (`unknown`, `_hidden` or the like).
fn behind(peer: IpAddr, headers: &HeaderMap, proxies: &Proxies) -> IpAddr {
    let mut said: Vec<String> =
        texts(headers, X_FORWARDED_FOR).flat_map(|text| text.split(',')).map(unquoted).collect();
    if !headers.contains_key(X_FORWARDED_FOR) {
        said = elements(headers).map(|element| parameter(element, "for").unwrap_or_else(|| "unknown".into())).collect();
    }
    let mut client = peer;
    for node in said.iter().rev().filter(|node| !node.is_empty()) {
        match address_of(node) {
            Some(address) if proxies.have(client) => client = address,
            Some(_) | None => break,
        }
    }
    client
}

/// The schemes that proxies report, each for its own connection.
fn schemes(headers: &HeaderMap) -> Vec<String> {
    let plain = texts(headers, X_FORWARDED_PROTO).flat_map(|text| text.split(',')).map(unquoted);
    let said = plain.chain(elements(headers).filter_map(|element| parameter(element, "proto")));
    said.filter(|scheme| !scheme.is_empty()).collect()
}

/// The lines of a header. Of a line that is not UTF-8, only the end is used, which is the part that proxies appended.
fn texts<'h>(headers: &'h HeaderMap, name: &str) -> impl Iterator<Item = &'h str> {
    headers.get_all(name).iter().filter_map(|value| Some(value.as_bytes().utf8_chunks().last()?.valid()))
}

/// The elements of `Forwarded` (RFC 7239), one for each proxy.
fn elements(headers: &HeaderMap) -> impl Iterator<Item = &str> {
    // At every comma: a quote that a client leaves open must not swallow what a proxy adds behind it.
    let elements = texts(headers, FORWARDED.as_str()).flat_map(|text| text.split(','));
    elements.filter(|element| !element.trim().is_empty())
}

/// The value of a parameter in an element of `Forwarded`.
fn parameter(element: &str, name: &str) -> Option<String> {
    let mut pairs = split(element, ';').filter_map(|pair| pair.split_once('='));
    pairs.find(|(key, _)| key.trim().eq_ignore_ascii_case(name)).map(|(_, value)| unquoted(value))
}

/// Splits a text at separators outside quotes.
fn split(text: &str, separator: char) -> impl Iterator<Item = &str> {
    let (mut quoted, mut escaped) = (false, false);
    text.split(move |c| {
        let is_escaped = escaped;
        escaped = quoted && !is_escaped && c == '\\';
        quoted ^= c == '"' && !is_escaped;
        c == separator && !quoted
    })
}

/// The text of a token or of a quoted string.
fn unquoted(text: &str) -> String {
    let text = text.trim();
    match text.strip_prefix('"').and_then(|text| text.strip_suffix('"')) {
        Some(inside) => {
            let mut escaped = false;
            let keep = |c: &char| {
                escaped = *c == '\\' && !escaped;
                !escaped
            };
            inside.chars().filter(keep).collect()
        }
        None => text.to_owned(),
    }
}

/// The address of a node as proxies write it: `192.0.2.1`, `192.0.2.1:80`, `2001:db8::1`, `[2001:db8::1]:80`.
fn address_of(node: &str) -> Option<IpAddr> {
    let host = match node.strip_prefix('[') {
        Some(rest) => {
            let (host, port) = rest.split_once(']')?;
            (port.is_empty() || port.starts_with(':')).then_some(host)?
        }
        None => node.split_once(':').filter(|(_, port)| !port.contains(':')).map_or(node, |(host, _)| host),
    };
    host.parse::<IpAddr>().ok().map(|address| address.to_canonical())
}

#[cfg(test)]
mod tests {
    use http::{HeaderName, HeaderValue};
    use proptest::prelude::*;

    use super::*;

    fn headers(said: &[(&str, &str)]) -> HeaderMap {
        let pair = |(name, value): &(&str, &str)| -> (HeaderName, HeaderValue) {
            (name.parse().unwrap(), HeaderValue::from_str(value).unwrap())
        };
        said.iter().map(pair).collect()
    }

    fn client(peer: &str, said: &[(&str, &str)]) -> Client {
        let proxies = Proxies::new(vec!["10.0.0.0/8".parse().unwrap(), "fd00::/8".parse().unwrap()]);
        Client::new(Some(Peer::new(peer.parse().unwrap())), false, &headers(said), &proxies)
    }

    #[test]
    fn the_client_is_the_last_address_that_is_no_trusted_proxys() {
        const FOR: &str = "X-Forwarded-For";
        for (peer, said, want) in [
            ("192.0.2.9:1", vec![(FOR, "203.0.113.1")], "192.0.2.9"),
            ("10.0.0.1:1", vec![], "10.0.0.1"),
            ("10.0.0.1:1", vec![(FOR, "203.0.113.1")], "203.0.113.1"),
            ("[::ffff:10.0.0.1]:1", vec![(FOR, "::ffff:203.0.113.1")], "203.0.113.1"),
            ("10.0.0.1:1", vec![(FOR, "198.51.100.7, 203.0.113.1, 10.0.0.2")], "203.0.113.1"),
            ("10.0.0.1:1", vec![(FOR, "203.0.113.1"), (FOR, "10.0.0.2, ,")], "203.0.113.1"),
            ("10.0.0.1:1", vec![(FOR, "10.0.0.3,10.0.0.2")], "10.0.0.3"),
            ("10.0.0.1:1", vec![(FOR, "203.0.113.1:4711")], "203.0.113.1"),
            ("10.0.0.1:1", vec![(FOR, "2001:db8::1")], "2001:db8::1"),
            ("[fd00::1]:1", vec![(FOR, "[2001:db8::1]:4711")], "2001:db8::1"),
            ("10.0.0.1:1", vec![(FOR, "203.0.113.1, unknown")], "10.0.0.1"),
            ("10.0.0.1:1", vec![(FOR, "203.0.113.1, <b>, 10.0.0.2")], "10.0.0.2"),
            ("10.0.0.1:1", vec![("Forwarded", "for=203.0.113.1;proto=http")], "203.0.113.1"),
            ("10.0.0.1:1", vec![("forwarded", "For=\"[2001:db8::1]:47\\11\" ; by=x, for=10.0.0.2")], "2001:db8::1"),
            ("10.0.0.1:1", vec![("Forwarded", "for=203.0.113.1, for=\"_a,b;for=1.1.1.1\"")], "10.0.0.1"),
            ("10.0.0.1:1", vec![("Forwarded", "for=198.51.100.7;x=\", for=203.0.113.1")], "203.0.113.1"),
            ("10.0.0.1:1", vec![("Forwarded", "for=198.51.100.7"), (FOR, "é, 203.0.113.1")], "203.0.113.1"),
            ("10.0.0.1:1", vec![("Forwarded", "for=203.0.113.1, proto=https")], "10.0.0.1"),
            ("10.0.0.1:1", vec![("Forwarded", "for=198.51.100.7"), (FOR, "203.0.113.1")], "203.0.113.1"),
        ] {
            assert_eq!(client(peer, &said).address, Some(want.parse().unwrap()), "{peer} {said:?}");
        }
    }

    #[test]
    fn who_is_said_to_come_by_https_does() {
        for (name, value, want) in [
            ("X-Forwarded-Proto", "https", true),
            ("x-forwarded-proto", "HTTPS", true),
            ("X-Forwarded-Proto", "https, http", true),
            ("X-Forwarded-Proto", "http,https", true),
            ("X-Forwarded-Proto", "http", false),
            ("X-Forwarded-Proto", "httpsx", false),
            ("Forwarded", "for=192.0.2.1;proto=https", true),
            ("Forwarded", "for=\"a;proto=https\"", false),
            ("Forwarded", "for=192.0.2.1, for=192.0.2.2; Proto=\"HttpS\"", true),
            ("Forwarded", "proto=http", false),
            ("X-Forwarded-For", "https", false),
        ] {
            assert_eq!(client("192.0.2.9:1", &[(name, value)]).secure, want, "{name}: {value}");
        }
        let over_tls = Client::new(None, true, &headers(&[("X-Forwarded-Proto", "http")]), &Proxies::default());
        assert!(over_tls.secure, "no header makes less of it");
    }

    #[test]
    fn a_proxy_that_says_nothing_of_the_scheme_shows() {
        let silent = |said: &[(&str, &str)]| client("192.0.2.9:1", said).silent_proxy.is_some();
        assert!(silent(&[("X-Forwarded-For", "192.0.2.1")]) && silent(&[("Via", "1.1 proxy")]));
        assert!(!silent(&[]) && !silent(&[("X-Forwarded-For", "192.0.2.1"), ("X-Forwarded-Proto", "http")]));
    }

    proptest! {
        #[test]
        fn whatever_is_said_somebody_sent_it(text in "[ -~]{0,80}") {
            let said = client("10.0.0.1:1", &[("Forwarded", &text), ("X-Forwarded-Proto", &text)]);
            prop_assert!(said.address.is_some());
            prop_assert!(client("10.0.0.1:1", &[("X-Forwarded-For", &text)]).address.is_some());
        }
    }
}
