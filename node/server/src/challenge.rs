//! `WWW-Authenticate` challenges: the credentials that a rejected client needs, and where to get them.
//!
//! The realm is the token service under the name the client used: the configured public URL, else the `Host` it sent,
//! accepted only when it is a host and a port and nothing else; with the scheme that the client speaks
//! ([`crate::client`]).

use auth::RepositoryAction;
use auth::authenticator::SERVICE;
use http::HeaderValue;
use protocol::RepositoryName;

/// The error code for a valid token with too small a scope (RFC 6750).
const INSUFFICIENT: &str = "insufficient_scope";

/// A challenge, with the scope that a token needs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Challenge {
    scope: String,
    error: Option<&'static str>,
    /// The reason why a client with credentials was rejected. Docker prints it.
    pub(crate) denial: String,
    basic: bool,
}

impl Challenge {
    /// For an action in a repository. A pusher gets the right to pull with it, as clients expect.
    #[must_use]
    pub fn repository(name: &RepositoryName, action: RepositoryAction) -> Self {
        let actions = match action {
            RepositoryAction::Pull => "pull",
            RepositoryAction::Push => "pull,push",
            RepositoryAction::Delete => "delete",
        };
        let does = match action {
            RepositoryAction::Pull => "pull",
            RepositoryAction::Push => "push to",
            RepositoryAction::Delete => "delete in",
        };
        let project = name.project();
        let mut denial = format!(
            "unauthorized to access repository: {name}, action: {}: you may not {does} {name}: log in with an account \
             that has access, or ask an administrator of project {project}",
            action.as_str()
        );
        if action == RepositoryAction::Push {
            // This does not reveal whether the project exists.
            denial += &format!("; to make a new project: portolan project create {project}");
        }
        Self { scope: format!("repository:{name}:{actions}"), denial, ..Self::default() }
    }

    /// For the catalog.
    #[must_use]
    pub fn catalog() -> Self {
        Self { scope: "registry:catalog:*".into(), ..Self::default() }
    }

    /// For administration, where tokens of registry clients don't help.
    #[must_use]
    pub fn administration() -> Self {
        Self { basic: true, ..Self::default() }
    }

    /// Whether it asks for a name and password.
    #[must_use]
    pub const fn is_basic(&self) -> bool {
        self.basic
    }

    /// Adds the right to pull elsewhere (the source of a mount).
    #[must_use]
    pub fn and_pull(mut self, name: &RepositoryName) -> Self {
        self.scope.push_str(" repository:");
        self.scope.push_str(name.as_str());
        self.scope.push_str(":pull");
        self
    }

    /// Replaces the reason, which must have no quotation mark.
    #[must_use]
    pub fn because(self, denial: String) -> Self {
        Self { denial, ..self }
    }

    /// Marks the presented token as valid but insufficient.
    #[must_use]
    pub const fn insufficient(mut self) -> Self {
        self.error = Some(INSUFFICIENT);
        self
    }

    /// Marks the presented credentials as invalid.
    #[must_use]
    pub const fn invalid_token(mut self) -> Self {
        self.error = Some("invalid_token");
        self
    }

    /// The header, for a token service below `base` (`https://host`).
    #[must_use]
    pub fn header(&self, base: &str) -> Option<HeaderValue> {
        if self.basic {
            return Some(HeaderValue::from_static("Basic realm=\"portolan\", charset=\"UTF-8\""));
        }
        let mut text = format!("Bearer realm=\"{base}/service/token\",service=\"{SERVICE}\"");
        let denial = if self.error == Some(INSUFFICIENT) { self.denial.as_str() } else { "" };
        let error = self.error.unwrap_or_default();
        for (key, value) in [("scope", self.scope.as_str()), ("error", error), ("error_description", denial)] {
            if !value.is_empty() {
                text.push_str(&format!(",{key}=\"{value}\""));
            }
        }
        HeaderValue::try_from(text).ok()
    }
}

/// Whether a `Host` header is a host (name, IPv4, bracketed IPv6) with an optional port, and so safe in a realm.
#[must_use]
pub fn is_host(text: &str) -> bool {
    if text.is_empty() || text.len() > 260 {
        return false;
    }
    let (host, port) = match text.strip_prefix('[') {
        Some(rest) => match rest.split_once(']') {
            Some((inside, port)) => {
                let good = inside.parse::<std::net::Ipv6Addr>().is_ok();
                (
                    if good { inside } else { "" },
                    if port.is_empty() { None } else { port.strip_prefix(':').or(Some("")) },
                )
            }
            None => return false,
        },
        None => match text.split_once(':') {
            Some((host, port)) => (host, Some(port)),
            None => (text, None),
        },
    };
    let bracketed = text.starts_with('[');
    let plain = |b: u8| b.is_ascii_alphanumeric() || b == b'-' || b == b'.' || b == b'_';
    let host_good = !host.is_empty() && (bracketed || host.bytes().all(plain));
    host_good && port.is_none_or(|p| !p.is_empty() && p.len() <= 5 && p.bytes().all(|b| b.is_ascii_digit()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_header_reads_as_clients_expect() {
        let name: RepositoryName = "a/b".parse().unwrap();
        let text = |c: Challenge| c.header("https://r.example:5000").unwrap().to_str().unwrap().to_owned();
        assert_eq!(
            text(Challenge::repository(&name, RepositoryAction::Push)),
            r#"Bearer realm="https://r.example:5000/service/token",service="portolan",scope="repository:a/b:pull,push""#
        );
        assert_eq!(
            text(Challenge::repository(&name, RepositoryAction::Pull).insufficient()),
            r#"Bearer realm="https://r.example:5000/service/token",service="portolan",scope="repository:a/b:pull",error="insufficient_scope",error_description="unauthorized to access repository: a/b, action: pull: you may not pull a/b: log in with an account that has access, or ask an administrator of project a""#
        );
        assert_eq!(
            text(Challenge::default()),
            r#"Bearer realm="https://r.example:5000/service/token",service="portolan""#
        );
        let other = "c/d".parse().unwrap();
        assert!(
            text(Challenge::repository(&name, RepositoryAction::Push).and_pull(&other))
                .contains("repository:a/b:pull,push repository:c/d:pull")
        );
        assert!(text(Challenge::catalog()).contains(r#"scope="registry:catalog:*""#));
    }

    #[test]
    fn only_hosts_become_realms() {
        for good in ["a", "a.b:5000", "127.0.0.1:1", "[::1]:5000", "[fe80::1]", "r_1.x"] {
            assert!(is_host(good), "{good}");
        }
        for bad in ["", "a b", "a\"", "a/b", "a:b", "a:", "a:123456", "[::1", "[x]:1", "[::1]x", "a@b", "é", ":80"] {
            assert!(!is_host(bad), "{bad}");
        }
    }
}
