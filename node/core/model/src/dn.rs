//! Normalization of distinguished names (RFC 4514), so that they can be compared.

use protocol::record::governed::LdapDirectory;

/// The parts of a name, each as `type=value` in lower case, without optional spaces, and with one way of escaping.
fn parts(dn: &str) -> Option<Vec<String>> {
    let (mut parts, mut pairs) = (Vec::new(), Vec::new());
    let (mut attribute, mut text) = (None, Vec::new());
    // Escaped spaces at the end of a value belong to it.
    let mut kept = 0;
    let mut bytes = dn.bytes().chain([b',']);
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => {
                let digit = |byte: u8| char::from(byte).to_digit(16);
                let next = bytes.next()?;
                text.push(match digit(next) {
                    Some(high) => u8::try_from(high * 16 + digit(bytes.next()?)?).ok()?,
                    None => next,
                });
                kept = text.len();
            }
            b'=' if attribute.is_none() => {
                let name = String::from_utf8(std::mem::take(&mut text)).ok()?.trim().to_ascii_lowercase();
                (attribute, kept) = (Some(Some(name).filter(|name| is_attribute(name))?), 0);
            }
            b',' | b'+' => {
                text.truncate(kept);
                let value = String::from_utf8(std::mem::take(&mut text)).ok()?.to_lowercase();
                let value = value.replace('\\', "\\5c").replace(',', "\\2c").replace('+', "\\2b");
                pairs.push(format!("{}={value}", attribute.take()?));
                kept = 0;
                if byte == b',' {
                    pairs.sort();
                    parts.push(std::mem::take(&mut pairs).join("+"));
                }
            }
            b' ' if text.is_empty() => {}
            b' ' => text.push(byte),
            _ => {
                text.push(byte);
                kept = text.len();
            }
        }
    }
    (attribute.is_none() && text.is_empty()).then_some(parts)
}

/// Whether a text is the name or the numeric id of an attribute.
#[must_use]
pub fn is_attribute(name: &str) -> bool {
    (1..=128).contains(&name.len()) && name.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
}

/// Returns the normal form of a distinguished name; `None` if the text is invalid.
#[must_use]
pub fn normal_dn(dn: &str) -> Option<String> {
    parts(dn).map(|parts| parts.join(","))
}

/// Returns the number of levels that a name lies below a base; `None` if it lies elsewhere.
#[must_use]
pub fn depth_below(dn: &str, base: &str) -> Option<usize> {
    let (dn, base) = (parts(dn)?, parts(base)?);
    dn.ends_with(&base).then(|| dn.len() - base.len())
}

/// Whether a name is the base or lies below it.
pub(super) fn is_below(dn: &str, base: &str) -> bool {
    depth_below(dn, base).is_some()
}

/// Returns the search base for a directory's groups: the configured one, or else the whole domain of its users.
#[must_use]
pub fn group_base(directory: &LdapDirectory) -> String {
    if !directory.group_base_dn.is_empty() {
        return directory.group_base_dn.clone();
    }
    let parts = parts(&directory.base_dn).unwrap_or_default();
    let is_domain = |part: &String| part.starts_with("dc=") || part.starts_with("o=");
    let domain: Vec<_> = parts.into_iter().skip_while(|part| !is_domain(part)).collect();
    if domain.is_empty() { directory.base_dn.clone() } else { domain.join(",") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_of_one_name_are_equal() {
        for (one, other) in [
            ("CN=Devs, OU=Groups ,DC = example", "cn=devs,ou=groups,dc=example"),
            (r"cn=Lee\, Ann,dc=x", r"CN=lee\2C ann,dc=x"),
            (r"cn=\C3\84rzte,dc=x", "cn=ärzte,dc=x"),
            ("cn=a+uid=b,dc=x", "uid=b+cn=a,dc=x"),
        ] {
            assert!(normal_dn(one).is_some());
            assert_eq!(normal_dn(one), normal_dn(other), "{one}");
        }
    }

    #[test]
    fn an_escaped_comma_does_not_make_another_group() {
        assert_ne!(normal_dn(r"cn=admins\,ou=groups,dc=x"), normal_dn("cn=admins,ou=groups,dc=x"));
        assert_ne!(normal_dn(r"cn=admins\ ,dc=x"), normal_dn("cn=admins,dc=x"));
        assert_eq!(depth_below(r"cn=a\,ou=groups,dc=x", "ou=groups,dc=x"), None);
        assert_eq!(depth_below("cn=a,ou=Groups,dc=x", "ou=groups, dc=x"), Some(1));
    }

    #[test]
    fn other_text_is_no_name() {
        for bad in ["", "devs", "cn=a,", "=a", "cn=a\\", r"cn=\ff", r"cn=\2", "ada@ad.test", "c n=a"] {
            assert_eq!(normal_dn(bad), None, "{bad}");
        }
    }
}
