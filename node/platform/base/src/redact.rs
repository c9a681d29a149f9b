//! The masking of secrets in free text that leaves the node: log lines, causes of errors, and URLs.
//!
//! The node puts no password into such text. This is for secrets that arrive inside other values.

/// The text in place of a secret.
pub const MASK: &str = "*****";

/// The beginnings of invitations, access keys, JSON web tokens and `Authorization` values.
const TOKEN_STARTS: [&str; 5] = ["portolan-join-1.", "ptl_key_", "eyJ", "Bearer ", "Basic "];

/// A shorter word after such a beginning is prose, as in "Basic logins".
const MIN_TOKEN: usize = 8;

/// Masks tokens, and all of a URL but its scheme, host and port: the path of a webhook is often its only secret.
#[must_use]
pub fn redact(text: &str) -> String {
    let ends_url = |c: char| c.is_whitespace() || c == '"';
    let ends_token = |c: char| !c.is_ascii_alphanumeric() && !"-._~+/=%".contains(c);
    let token = |word: &str| if word.len() < MIN_TOKEN { word } else { MASK }.to_owned();
    let text = replace_after(text, "://", ends_url, host_only);
    TOKEN_STARTS.iter().fold(text, |text, start| replace_after(&text, start, ends_token, token))
}

/// Replaces the word after each `start`.
fn replace_after(mut text: &str, start: &str, ends: fn(char) -> bool, replace: fn(&str) -> String) -> String {
    let mut out = String::with_capacity(text.len());
    while let Some((before, rest)) = text.split_once(start) {
        let word = rest.split(ends).next().unwrap_or_default().trim_end_matches(['\\', ',', '.', ':', ';', ')', '`']);
        out.extend([before, start, &replace(word)]);
        text = &rest[word.len()..];
    }
    out + text
}

/// Masks a URL that lacks its scheme.
fn host_only(url: &str) -> String {
    let (authority, rest) = url.split_at(url.find(['/', '?', '#']).unwrap_or(url.len()));
    let host = authority.rsplit_once('@').map_or_else(|| authority.to_owned(), |(_, host)| format!("{MASK}@{host}"));
    match rest {
        "" | "/" => host + rest,
        // A password with a slash looks like a path with an `@`.
        _ if rest.contains('@') => MASK.to_owned(),
        _ => format!("{host}/{MASK}"),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn secrets_are_masked_and_prose_is_kept() {
        for (text, shown) in [
            ("at https://hub.example:5000/, with Basic logins", "at https://hub.example:5000/, with Basic logins"),
            ("(http://ann:p@ss@proxy:3128): down", "(http://*****@proxy:3128): down"),
            ("http://ann:pa/ss@proxy", "http://*****"),
            ("https://chat.example/T0/s3cret and ldap://é?x=s3cret", "https://chat.example/***** and ldap://é/*****"),
            (r#"{"cause":"\"https://a/s3cret\" failed"}"#, r#"{"cause":"\"https://a/*****\" failed"}"#),
            ("join=portolan-join-1.AAAA-bbbb_1 ptl_key_0123456789", "join=portolan-join-1.***** ptl_key_*****"),
            ("Basic YW5uOnMzY3JldA==, eyJhbGciOi.e30.c2ln", "Basic *****, eyJ*****"),
        ] {
            assert_eq!(super::redact(text), shown);
            assert_eq!(super::redact(shown), shown);
        }
    }
}
