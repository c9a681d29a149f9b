//! Names of images, as people paste them and as container runtimes read them.

use protocol::Digest;

use crate::namespace_of;

/// The parts of `[SCHEME://][HOST/]REPOSITORY[:TAG][@DIGEST]`, as they were typed. They are not validated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TypedImage<'a> {
    /// The repository, with its host if it has one.
    pub name: &'a str,
    /// The tag.
    pub tag: Option<&'a str>,
    /// The digest.
    pub digest: Option<&'a str>,
}

impl<'a> TypedImage<'a> {
    /// Takes a name apart.
    #[must_use]
    pub fn parse(text: &'a str) -> Self {
        Self::without_scheme(text.trim().split_once("://").map_or(text.trim(), |(_, rest)| rest))
    }

    fn without_scheme(text: &'a str) -> Self {
        let (tagged, digest) = text.split_once('@').map_or((text, None), |(tagged, digest)| (tagged, Some(digest)));
        match tagged.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')) {
            Some((name, tag)) => Self { name, tag: Some(tag), digest },
            None => Self { name: tagged, tag: None, digest },
        }
    }

    /// The host and the rest, if the name begins as a host does. A project's name may have a dot too.
    #[must_use]
    pub fn split_host(self) -> Option<(&'a str, Self)> {
        let (host, name) = self.name.split_once('/')?;
        (host.contains(['.', ':']) || host == "localhost").then_some((host, Self { name, ..self }))
    }

    /// The digest, or else the tag.
    #[must_use]
    pub fn reference(self) -> Option<&'a str> {
        self.digest.or(self.tag)
    }
}

impl std::fmt::Display for TypedImage<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name)?;
        [(':', self.tag), ('@', self.digest)]
            .iter()
            .try_for_each(|(mark, it)| it.map_or(Ok(()), |it| write!(f, "{mark}{it}")))
    }
}

/// The first digits of a digest, as tables show it: `sha256:4f2a9c1`, or at least 12 digits without the algorithm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShortDigest<'a> {
    /// The hexadecimal digits.
    pub hex: &'a str,
}

impl<'a> ShortDigest<'a> {
    /// Reads a whole or shortened digest, also with the dots that mark it as shortened.
    #[must_use]
    pub fn parse(text: &'a str) -> Option<Self> {
        let text = text.trim_end_matches(['…', '.']);
        let named = text.strip_prefix("sha256:").or_else(|| text.strip_prefix("sha512:"));
        let hex = named.unwrap_or(text);
        // Seven bare digits are the usual tag of a commit.
        let fewest = if named.is_some() { 7 } else { 12 };
        let is_hex = hex.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'));
        (is_hex && (fewest..=128).contains(&hex.len())).then_some(Self { hex })
    }

    /// Whether a digest begins with these digits.
    #[must_use]
    pub fn begins(self, digest: &Digest) -> bool {
        digest.to_string().split_once(':').is_some_and(|(_, hex)| hex.starts_with(self.hex))
    }
}

/// The parts of a name, with the runtimes' defaults. They are not validated.
#[derive(Debug, PartialEq, Eq)]
pub struct ImageName<'a> {
    /// The host and port, or `docker.io`.
    pub registry: &'a str,
    /// The path at that registry.
    pub repository: String,
    /// The digest, or else the tag.
    pub reference: &'a str,
}

impl<'a> ImageName<'a> {
    /// Splits a name as a pod or a container has it.
    #[must_use]
    pub fn split(name: &'a str) -> Self {
        let typed = TypedImage::without_scheme(name);
        let (registry, typed) = typed.split_host().map_or(("docker.io", typed), |(host, it)| (namespace_of(host), it));
        let owner = if registry == "docker.io" && !typed.name.contains('/') { "library/" } else { "" };
        Self {
            registry,
            repository: format!("{owner}{}", typed.name),
            reference: typed.reference().unwrap_or("latest"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pasted_name_loses_only_its_scheme_and_spaces() {
        for name in ["a/b", "r.test:5000/a/b", "a/b:1", "[::1]:5000/a/b:1@sha256:ab"] {
            assert_eq!(TypedImage::parse(&format!(" docker://{name}\n")).to_string(), name);
        }
    }

    #[test]
    fn a_short_digest_needs_more_digits_without_its_algorithm() {
        let texts = ["sha256:4f2a9c1", "sha256:4f2a9c1…", "4f2a9c10b3de", "4f2a9c1", "sha256:4f2a", "md5:4f2a9c10b3de"];
        let read = texts.map(|text| ShortDigest::parse(text).map(|short| short.hex));
        assert_eq!(read, [Some("4f2a9c1"), Some("4f2a9c1"), Some("4f2a9c10b3de"), None, None, None]);
    }

    #[test]
    fn names_get_the_defaults_of_runtimes() {
        for (name, registry, repository, reference) in [
            ("nginx", "docker.io", "library/nginx", "latest"),
            ("team/app:1.2", "docker.io", "team/app", "1.2"),
            ("r.test:5000/team/app", "r.test:5000", "team/app", "latest"),
            ("localhost/app", "localhost", "app", "latest"),
            ("[::1]:5000/app:1@sha256:ab", "[::1]:5000", "app", "sha256:ab"),
        ] {
            assert_eq!(ImageName::split(name), ImageName { registry, repository: repository.into(), reference });
        }
    }
}
