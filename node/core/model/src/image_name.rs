//! Names of images as container runtimes read them.

use crate::namespace_of;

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
        let with_host = name.split_once('/').filter(|(host, _)| host.contains(['.', ':']) || *host == "localhost");
        let (registry, rest) = with_host.map_or(("docker.io", name), |(host, rest)| (namespace_of(host), rest));
        let (tagged, digest) = rest.split_once('@').map_or((rest, None), |(tagged, digest)| (tagged, Some(digest)));
        let (path, tag) = tagged.split_once(':').unwrap_or((tagged, "latest"));
        let owner = if registry == "docker.io" && !path.contains('/') { "library/" } else { "" };
        Self { registry, repository: format!("{owner}{path}"), reference: digest.unwrap_or(tag) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_get_the_defaults_of_runtimes() {
        for (name, registry, repository, reference) in [
            ("nginx", "docker.io", "library/nginx", "latest"),
            ("team/app:1.2", "docker.io", "team/app", "1.2"),
            ("localhost/app", "localhost", "app", "latest"),
            ("[::1]:5000/app:1@sha256:ab", "[::1]:5000", "app", "sha256:ab"),
        ] {
            assert_eq!(ImageName::split(name), ImageName { registry, repository: repository.into(), reference });
        }
    }
}
