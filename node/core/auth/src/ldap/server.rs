//! The addresses of directory servers, and those in referrals.

use protocol::url::UrlParts;

use std::fmt;
use std::str::FromStr;

/// One server of a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LdapServer {
    /// Whether TLS begins with the connection (`ldaps://`).
    pub ldaps: bool,
    /// Its name or address, in lower case.
    pub host: String,
    /// Its port.
    pub port: u16,
}

impl FromStr for LdapServer {
    type Err = String;

    /// A host without a scheme means `ldap://`, or `ldaps://` at the ports for it.
    fn from_str(text: &str) -> Result<Self, String> {
        let bad =
            || format!("{text:?} is no address of a directory server: write ldaps://HOST[:PORT] or ldap://HOST[:PORT]");
        let lower = text.trim().trim_end_matches('/').to_ascii_lowercase();
        let UrlParts { scheme, rest, .. } = UrlParts::of(&lower);
        if !matches!(scheme, None | Some("ldap" | "ldaps")) {
            return Err(bad());
        }
        let (host, port) = match rest.rsplit_once(':').filter(|_| !rest.ends_with(']')) {
            Some((host, port)) => (host, Some(port.parse().ok().filter(|port| *port > 0).ok_or_else(bad)?)),
            None => (rest, None),
        };
        let is_name =
            (1..=253).contains(&host.len()) && host.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
        let inner = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
        if !is_name && inner.is_none_or(|address| address.parse::<std::net::Ipv6Addr>().is_err()) {
            return Err(bad());
        }
        let ldaps = scheme.map_or(matches!(port, Some(636 | 3269)), |scheme| scheme == "ldaps");
        Ok(Self { ldaps, host: host.to_owned(), port: port.unwrap_or(if ldaps { 636 } else { 389 }) })
    }
}

impl fmt::Display for LdapServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}:{}", if self.ldaps { "ldaps" } else { "ldap" }, self.host, self.port)
    }
}

/// The server and the base in a referral such as `ldap://dc2.example/ou=north,dc=example??sub`.
pub(super) fn read_referral(url: &str) -> Option<(LdapServer, String)> {
    let url = UrlParts::of(url);
    let path = url.target.strip_prefix('/').unwrap_or_default();
    let (mut base, mut bytes) = (Vec::new(), path.split('?').next()?.bytes());
    while let Some(byte) = bytes.next() {
        base.push(match byte {
            b'%' => u8::from_str_radix(std::str::from_utf8(&[bytes.next()?, bytes.next()?]).ok()?, 16).ok()?,
            other => other,
        });
    }
    Some((url.origin()?.parse().ok()?, String::from_utf8(base).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_as_people_type_them() {
        for (typed, meant) in [
            ("LDAPS://DC1.Example/", "ldaps://dc1.example:636"),
            ("dc1", "ldap://dc1:389"),
            (" dc1:636", "ldaps://dc1:636"),
            ("ldap://[::1]", "ldap://[::1]:389"),
        ] {
            assert_eq!(typed.parse::<LdapServer>().unwrap().to_string(), meant);
        }
        for bad in ["", "ldap://", "ldapi://x", "https://dc1", "dc1:0", "dc1:x", "ldap://a@b", "ldap://a/dc=x", "a b"] {
            assert!(bad.parse::<LdapServer>().is_err(), "{bad}");
        }
    }

    #[test]
    fn a_referral_names_a_server_and_a_base() {
        let (server, base) = read_referral("ldap://dc2.example/ou=far%20north,dc=example??sub").unwrap();
        assert_eq!((server.host.as_str(), base.as_str()), ("dc2.example", "ou=far north,dc=example"));
        assert!(read_referral("ldap://dc2/%f").is_none() && read_referral("ldap:///dc=x").is_none());
    }
}
