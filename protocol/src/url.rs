//! The parts of a URL, as it was written.
//!
//! Nothing is validated or normalised. Stored and typed values include what `http::Uri` refuses: passwords of proxies
//! and names of LDAP with spaces, several hosts of PostgreSQL, and a path without a scheme.

/// A URL, or an address without a scheme.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UrlParts<'a> {
    /// The letters and digits before `://`.
    pub scheme: Option<&'a str>,
    /// All that follows the scheme.
    pub rest: &'a str,
    /// Login, host and port.
    pub authority: &'a str,
    /// Path and query; empty, or from its `/` or `?`.
    pub target: &'a str,
}

impl<'a> UrlParts<'a> {
    /// Splits any text.
    #[must_use]
    pub fn of(url: &'a str) -> Self {
        let split = url.split_once("://").filter(|(scheme, _)| scheme.bytes().all(|it| it.is_ascii_alphanumeric()));
        let (scheme, rest) = split.map_or((None, url), |(scheme, rest)| (Some(scheme), rest));
        let (authority, target) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        Self { scheme, rest, authority, target }
    }

    /// Scheme and authority, if there is a scheme.
    #[must_use]
    pub fn origin(&self) -> Option<String> {
        Some(format!("{}://{}", self.scheme?, self.authority))
    }
}

#[test]
fn url_splits_into_scheme_authority_and_target() {
    for (url, expected) in [
        ("https://[::1]:5000/v2?n=1", (Some("https"), "[::1]:5000", "/v2?n=1")),
        ("ldap://dc?ou=A B", (Some("ldap"), "dc", "?ou=A B")),
        ("hub/to?http://other", (None, "hub", "/to?http://other")),
    ] {
        let parts = UrlParts::of(url);
        assert_eq!((parts.scheme, parts.authority, parts.target), expected);
    }
}
