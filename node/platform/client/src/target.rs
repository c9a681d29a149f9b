//! Request targets: [`RemoteOrigin`] (scheme, host, port), [`RemoteUrl`] (an origin and a path), and the resolution of
//! redirects. Pure: a name's addresses are checked when connecting.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;
use std::sync::Arc;

use http::Uri;
use http::uri::Scheme;

use crate::error::UpstreamViolation;

/// Longest address that is followed. Signed links to object stores have about a thousand characters.
const MAX_LOCATION: usize = 8192;

/// A scheme, a host and a port: the unit to which credentials are bound.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RemoteOrigin {
    secure: bool,
    // In lower case, IPv6 without brackets.
    host: Arc<str>,
    port: u16,
}

/// The text is not a registry address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a registry address must be https://HOST, http://HOST or HOST, with an optional :PORT and no path")]
pub struct RemoteOriginError;

impl RemoteOrigin {
    /// Whether it uses TLS.
    #[must_use]
    pub const fn is_secure(&self) -> bool {
        self.secure
    }

    /// Its host: a name, or an address without brackets.
    #[must_use]
    pub fn host(&self) -> &str {
        &self.host
    }

    /// Its port.
    #[must_use]
    pub const fn port(&self) -> u16 {
        self.port
    }

    /// Its host as an address, when it is written as one.
    pub(super) fn address(&self) -> Option<IpAddr> {
        self.host.parse().ok()
    }

    /// The value of `Host`, with the port only if it is not the scheme's default.
    pub(super) fn authority(&self) -> String {
        let usual = if self.secure { 443 } else { 80 };
        if self.port == usual { bracketed(&self.host) } else { self.with_port() }
    }

    /// Host and port, always both: for `CONNECT`.
    pub(super) fn with_port(&self) -> String {
        format!("{}:{}", bracketed(&self.host), self.port)
    }

    fn of(uri: &Uri) -> Option<Self> {
        let authority = uri.authority()?;
        // `https://registry.test@elsewhere.test/` is there to mislead.
        if authority.as_str().contains('@') {
            return None;
        }
        let secure = match uri.scheme() {
            None => true,
            Some(scheme) if *scheme == Scheme::HTTPS => true,
            Some(scheme) if *scheme == Scheme::HTTP => false,
            Some(_) => return None,
        };
        let host = authority.host().trim_start_matches('[').trim_end_matches(']').trim_end_matches('.');
        let port = match authority.port() {
            Some(port) => port.as_str().parse().ok().filter(|port| *port != 0)?,
            // The host is followed by something that is not a port.
            None if authority.as_str().len() != authority.host().len() => return None,
            None => {
                if secure {
                    443
                } else {
                    80
                }
            }
        };
        (!host.is_empty()).then(|| Self { secure, host: host.to_ascii_lowercase().into(), port })
    }
}

fn bracketed(host: &str) -> String {
    if host.contains(':') { format!("[{host}]") } else { host.to_owned() }
}

impl FromStr for RemoteOrigin {
    type Err = RemoteOriginError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let whole = if text.contains("://") { text.to_owned() } else { format!("https://{text}") };
        let uri: Uri = whole.parse().map_err(|_| RemoteOriginError)?;
        if !matches!(uri.path(), "" | "/") || uri.query().is_some() || text.contains('#') {
            return Err(RemoteOriginError);
        }
        Self::of(&uri).ok_or(RemoteOriginError)
    }
}

impl fmt::Display for RemoteOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", if self.secure { "https" } else { "http" }, self.authority())
    }
}

impl fmt::Debug for RemoteOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The target of one request.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RemoteUrl {
    pub(super) origin: RemoteOrigin,
    /// Path and query, from the first slash on.
    pub(super) path: String,
}

impl RemoteUrl {
    pub(super) const fn new(origin: RemoteOrigin, path: String) -> Self {
        Self { origin, path }
    }

    /// An absolute address, as a challenge names its realm.
    pub(super) fn parse(text: &str) -> Option<Self> {
        if text.len() > MAX_LOCATION || !text.contains("://") {
            return None;
        }
        let uri: Uri = text.parse().ok()?;
        let path = uri.path_and_query().map_or("/", |path| path.as_str());
        let path = if path.starts_with('/') { path.to_owned() } else { format!("/{path}") };
        Some(Self::new(RemoteOrigin::of(&uri)?, path))
    }

    /// Resolves `location` against this URL (RFC 3986 section 5.2, without dot segments, which servers must not send).
    pub(super) fn follow(&self, location: &str) -> Result<Self, UpstreamViolation> {
        let location = location.split('#').next().unwrap_or_default();
        let absolute = if location.starts_with("//") {
            format!("{}:{location}", if self.origin.secure { "https" } else { "http" })
        } else if has_scheme(location) {
            location.to_owned()
        } else {
            let path = self.path.split('?').next().unwrap_or_default();
            let base = match location.chars().next() {
                Some('/') => "",
                Some('?') => path,
                Some(_) => path.rfind('/').map_or("/", |at| &path[..=at]),
                None => return Err(UpstreamViolation::Redirect),
            };
            format!("{}{base}{location}", self.origin)
        };
        Self::parse(&absolute).ok_or(UpstreamViolation::Redirect)
    }

    /// Whether the path traverses upwards, in any encoding.
    pub(super) fn climbs(&self) -> bool {
        let path = self.path.split('?').next().unwrap_or_default().to_ascii_lowercase();
        // Some decode twice.
        let plain =
            path.replace("%25", "%").replace("%2e", ".").replace("%2f", "/").replace("%5c", "/").replace('\\', "/");
        plain.split('/').any(|part| matches!(part, "." | ".."))
    }
}

/// Whether it begins with a scheme, which has to be told from a path with a colon in it.
fn has_scheme(location: &str) -> bool {
    let end = location.find([':', '/', '?']);
    end.is_some_and(|at| at > 0 && location[at..].starts_with(':'))
}

impl fmt::Debug for RemoteUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The query of a signed link is a credential.
        write!(f, "{}{}", self.origin, self.path.split('?').next().unwrap_or_default())
    }
}

/// Appends `value`, percent-encoded as one query value.
pub(super) fn encode(out: &mut String, value: &str) {
    const HEX: &[u8; 16] = b"0123456789ABCDEF";
    for byte in value.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~:/".contains(&byte) {
            out.push(char::from(byte));
        } else {
            out.push('%');
            out.extend([byte >> 4, byte & 15].map(|digit| char::from(HEX[usize::from(digit)])));
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn place(text: &str) -> RemoteUrl {
        RemoteUrl::parse(text).unwrap()
    }

    #[test]
    fn a_registry_is_a_host_and_nothing_more() {
        for (text, shown) in [
            ("registry.test", "https://registry.test"),
            ("Registry.Test:5000", "https://registry.test:5000"),
            ("https://registry.test:443/", "https://registry.test"),
            ("http://10.0.0.1:80", "http://10.0.0.1"),
            ("http://[::1]:5000", "http://[::1]:5000"),
            ("https://registry.test.", "https://registry.test"),
        ] {
            assert_eq!(text.parse::<RemoteOrigin>().unwrap().to_string(), shown);
        }
        for bad in [
            "",
            "https://",
            "ftp://a",
            "https://a/b",
            "a/b",
            "https://a?b",
            "https://u:p@a",
            "a:0",
            "a:99999",
            "a b",
            "a:",
        ] {
            assert_eq!(bad.parse::<RemoteOrigin>(), Err(RemoteOriginError), "{bad}");
        }
    }

    #[test]
    fn a_redirect_leads_where_browsers_would_go() {
        let from = place("https://registry.test/v2/a/blobs/x?y=1");
        for (location, to) in [
            ("https://cdn.test/b?c=d", "https://cdn.test/b?c=d"),
            ("HTTPS://cdn.test", "https://cdn.test/"),
            ("//cdn.test:99/b", "https://cdn.test:99/b"),
            ("/b/c#d", "https://registry.test/b/c"),
            ("b", "https://registry.test/v2/a/blobs/b"),
            ("sha256:00", "refused"),
            ("?z", "https://registry.test/v2/a/blobs/x?z"),
            ("", "refused"),
            ("file:///etc/passwd", "refused"),
            ("https://registry.test@cdn.test/", "refused"),
            ("https:///b", "refused"),
        ] {
            let led = from.follow(location).map_or("refused".into(), |to| format!("{}{}", to.origin, to.path));
            assert_eq!(led, to, "{location}");
        }
    }

    #[test]
    fn climbing_is_seen_however_it_is_written() {
        for path in ["/v2/a/../b", "/v2/a/%2e%2E/b", "/a/..%2fb", "/a/%252e%252e/b", "/a/./b", "/..", "/a\\..\\b"] {
            assert!(RemoteUrl::new("a".parse().unwrap(), path.into()).climbs(), "{path}");
        }
        for path in ["/v2/a..b/c", "/a.b/...", "/a?b=/../c", "/.a/b."] {
            assert!(!RemoteUrl::new("a".parse().unwrap(), path.into()).climbs(), "{path}");
        }
    }

    proptest! {
        #[test]
        fn any_location_is_followed_or_refused(location in ".{0,100}") {
            if let Ok(to) = place("https://registry.test/v2/").follow(&location) {
                prop_assert!(to.path.starts_with('/') && !to.origin.host().is_empty());
            }
        }
    }
}
