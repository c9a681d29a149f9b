//! The settings of an upstream that let others than its own host learn its login: token hosts, and trust in
//! certificates. A login is used only under the settings it was given for.

use std::collections::BTreeSet;

use client::RegistryVendor;
use model::origin;
use protocol::Digest;
use protocol::record::governed::Upstream;

const INSECURE: &str = "insecure";
const CA: &str = "ca ";

/// One line for each such setting: `realm HOST`, `insecure`, `ca DIGEST`. The lines are stored, and operators write them.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Exposure(BTreeSet<String>);

impl Exposure {
    pub(crate) fn of(upstream: &Upstream) -> Self {
        let Upstream { kind, url, mut realms, insecure, certificates, .. } = upstream.clone();
        if let Ok(terms) = kind.parse::<RegistryVendor>().and_then(|preset| preset.terms(None)) {
            realms.extend(terms.realms);
        }
        let mut lines: BTreeSet<String> =
            realms.iter().map(|realm| format!("realm {}", realm.to_ascii_lowercase())).collect();
        // Over plain HTTP no certificate protects the login.
        let is_plain = origin(&url).is_ok_and(|url| url.starts_with("http://"));
        if !is_plain && insecure {
            lines.insert(INSECURE.to_owned());
        }
        if !is_plain && !certificates.trim().is_empty() {
            lines.insert(format!("{CA}{}", Digest::sha256(certificates.trim().as_bytes())));
        }
        Self(lines)
    }

    pub(crate) fn text(&self) -> String {
        self.0.iter().map(String::as_str).collect::<Vec<_>>().join("\n")
    }

    /// The settings that the lines of `allowed` do not cover.
    pub(crate) fn beyond(&self, allowed: &str) -> Vec<String> {
        let has = |line: &str| allowed.lines().any(|known| known.trim().eq_ignore_ascii_case(line));
        let covers = |line: &str| has(line) || (line.starts_with(CA) && has(INSECURE));
        self.0.iter().filter(|line| !covers(line.as_str())).cloned().collect()
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn wider_settings_are_told_from_narrower_ones() {
        let usual = || Upstream { url: "https://registry.test".into(), ..Upstream::default() };
        let realm = |host: &str| Upstream { realms: [host.to_owned()].into(), ..usual() };
        let ca = |pem: &str| Upstream { certificates: pem.into(), ..usual() };
        let insecure = || Upstream { insecure: true, ..usual() };
        for (old, new, is_wider) in [
            (usual(), realm("a.test"), true),
            (realm("a.test:1"), realm("a.test"), true),
            (usual(), insecure(), true),
            (ca("one"), ca("two"), true),
            (usual(), Upstream { kind: "gitlab".into(), ..usual() }, true),
            (realm("a.test"), realm("A.test"), false),
            (realm("a.test"), usual(), false),
            (ca("one"), ca("one\n"), false),
            (insecure(), ca("one"), false),
        ] {
            let (old, new) = (Exposure::of(&old), Exposure::of(&new));
            assert_eq!(!new.beyond(&old.text()).is_empty(), is_wider, "{old:?} to {new:?}");
        }
    }
}
