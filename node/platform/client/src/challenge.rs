//! Parsing of a 401's challenge: `WWW-Authenticate` (RFC 9110 section 11.6.1; Docker's token authentication). Pure.

use http::HeaderMap;
use http::header::WWW_AUTHENTICATE;

/// The maximum length of a parameter's value.
const MAX_VALUE: usize = 2048;

/// The authentication that a registry requires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Challenge {
    /// Name and password with each request.
    Basic,
    /// A token of this service.
    Bearer {
        /// The URL of the token service.
        realm: String,
        /// The service that the token is for.
        service: Option<String>,
        /// The scope of the token.
        scope: Option<String>,
    },
}

impl Challenge {
    /// Returns the best challenge that a response offers; `None` if none is supported.
    pub(super) fn read(headers: &HeaderMap) -> Option<Self> {
        let mut basic = None;
        for text in headers.get_all(WWW_AUTHENTICATE).iter().take(8).filter_map(|value| value.to_str().ok()) {
            for (scheme, parameters) in challenges(text) {
                let value = |name: &str| {
                    let found = parameters.iter().find(|(known, _)| known.eq_ignore_ascii_case(name));
                    found.map(|(_, value)| value.clone()).filter(|value| value.len() <= MAX_VALUE)
                };
                if scheme.eq_ignore_ascii_case("bearer")
                    && let Some(realm) = value("realm")
                {
                    return Some(Self::Bearer { realm, service: value("service"), scope: value("scope") });
                }
                if scheme.eq_ignore_ascii_case("basic") {
                    basic = Some(Self::Basic);
                }
            }
        }
        basic
    }
}

type Parameters = Vec<(String, String)>;

/// The challenges of one header: a scheme, then `name=value` or `name="value"`, with commas between all of them.
fn challenges(text: &str) -> Vec<(String, Parameters)> {
    let mut found: Vec<(String, Parameters)> = Vec::new();
    let mut rest = text;
    loop {
        rest = rest.trim_start_matches([' ', '\t', ',']);
        let end = rest.find([' ', '\t', ',', '=']).unwrap_or(rest.len());
        let (word, after) = rest.split_at(end);
        if word.is_empty() {
            // The end, or a `=` where none belongs.
            return found;
        }
        if let (Some(after), Some((_, parameters))) = (after.trim_start().strip_prefix('='), found.last_mut()) {
            let Some((value, after)) = value(after.trim_start()) else { return found };
            parameters.push((word.to_owned(), value));
            rest = after;
        } else {
            found.push((word.to_owned(), Vec::new()));
            rest = after;
        }
    }
}

/// One value, in quotes or without, and what follows it.
fn value(text: &str) -> Option<(String, &str)> {
    let Some(quoted) = text.strip_prefix('"') else {
        let (value, rest) = text.split_at(text.find([' ', '\t', ',']).unwrap_or(text.len()));
        return Some((value.to_owned(), rest));
    };
    let (mut value, mut letters) = (String::new(), quoted.char_indices());
    while let Some((at, letter)) = letters.next() {
        match letter {
            '"' => return Some((value, &quoted[at + 1..])),
            '\\' => value.push(letters.next()?.1),
            other => value.push(other),
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;
    use proptest::prelude::*;

    use super::*;

    fn read(values: &[&str]) -> Option<Challenge> {
        let mut headers = HeaderMap::new();
        for value in values {
            headers.append(WWW_AUTHENTICATE, HeaderValue::from_str(value).unwrap());
        }
        Challenge::read(&headers)
    }

    #[test]
    fn challenges_as_registries_say_them() {
        let hub = r#"Bearer realm="https://auth.docker.io/token",service="registry.docker.io",scope="repository:a/b:pull,push""#;
        let Some(Challenge::Bearer { realm, service, scope }) = read(&[hub]) else { panic!("a challenge") };
        assert_eq!((realm.as_str(), service.as_deref()), ("https://auth.docker.io/token", Some("registry.docker.io")));
        assert_eq!(scope.as_deref(), Some("repository:a/b:pull,push"));
        assert_eq!(read(&["Basic realm=\"x\""]), Some(Challenge::Basic));
        for both in [&["Basic realm=\"a, b\", Bearer realm=c"][..], &["Basic", "bearer Realm = \"c\""]] {
            assert!(matches!(read(both), Some(Challenge::Bearer { realm, .. }) if realm == "c"), "{both:?}");
        }
        let escaped = r#"Bearer realm="a\"b""#;
        assert!(matches!(read(&[escaped]), Some(Challenge::Bearer { realm, .. }) if realm == "a\"b"));
    }

    #[test]
    fn nonsense_asks_for_nothing() {
        for bad in ["", "Negotiate", "Bearer", "Bearer realm=\"open", "=x", "realm=\"x\"", ",,,"] {
            assert_eq!(read(&[bad]), None, "{bad}");
        }
        assert_eq!(read(&[&format!("Bearer realm={}", "x".repeat(MAX_VALUE + 1))]), None);
    }

    proptest! {
        #[test]
        fn any_text_is_read_to_its_end(text in ".{0,200}") {
            let _ = challenges(&text);
        }
    }
}
