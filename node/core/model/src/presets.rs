//! Constants for upstream registries: their kinds, and the addresses of the public ones.

/// The kinds of registries, under the names that Harbor's clients know, with descriptions.
pub const KINDS: [(&str, &str); 20] = [
    ("harbor", "Harbor"),
    ("portolan", "Another Portolan"),
    ("kubernetes", "registry.k8s.io"),
    ("microsoft-mcr", "Microsoft's registry"),
    ("aws-ecr-public", "Amazon's public gallery"),
    ("google-gar", "Google's Artifact Registry"),
    ("docker-hub", "Docker Hub"),
    ("docker-registry", "Any registry that speaks the distribution protocol"),
    ("github-ghcr", "GitHub's registry"),
    ("quay", "Quay"),
    ("google-gcr", "Google's registries"),
    ("aws-ecr", "Amazon's registry"),
    ("azure-acr", "Azure's registry"),
    ("gitlab", "GitLab's registry"),
    ("jfrog-artifactory", "Artifactory"),
    ("ali-acr", "Alibaba Cloud's registry"),
    ("tencent-tcr", "Tencent Cloud's registry"),
    ("huawei-SWR", "Huawei Cloud's registry"),
    ("volcengine-cr", "Volcano Engine's registry"),
    ("dtr", "Docker's own registry for enterprises"),
];

/// A preset for a public registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PublicRegistry {
    /// Its default name.
    pub name: &'static str,
    /// Its kind, one of [`KINDS`].
    pub kind: &'static str,
    /// Its URL.
    pub url: &'static str,
    /// Other hosts that issue tokens for it.
    pub realms: &'static [&'static str],
    /// Its description.
    pub about: &'static str,
}

const fn preset(
    name: &'static str,
    kind: &'static str,
    url: &'static str,
    realms: &'static [&'static str],
    about: &'static str,
) -> PublicRegistry {
    PublicRegistry { name, kind, url, realms, about }
}

/// The public registries.
pub const PRESETS: [PublicRegistry; 10] = [
    preset("dockerhub", "docker-hub", "https://hub.docker.com", &["auth.docker.io"], "Docker Hub (docker.io)"),
    preset("ghcr", "github-ghcr", "https://ghcr.io", &[], "GitHub (ghcr.io)"),
    preset("quay", "quay", "https://quay.io", &[], "Quay (quay.io)"),
    preset("gcr", "google-gcr", "https://gcr.io", &[], "Google (gcr.io)"),
    preset("k8s", "kubernetes", "https://registry.k8s.io", &[], "Kubernetes (registry.k8s.io)"),
    preset("mcr", "microsoft-mcr", "https://mcr.microsoft.com", &[], "Microsoft (mcr.microsoft.com)"),
    preset("ecr-public", "aws-ecr-public", "https://public.ecr.aws", &[], "Amazon's public gallery (public.ecr.aws)"),
    preset("gitlab", "gitlab", "https://registry.gitlab.com", &["gitlab.com"], "GitLab (registry.gitlab.com)"),
    preset("elastic", "docker-registry", "https://docker.elastic.co", &["docker-auth.elastic.co"], "Elastic"),
    preset("nvidia", "docker-registry", "https://nvcr.io", &["authn.nvidia.com"], "NVIDIA (nvcr.io)"),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_preset_is_of_a_known_kind_and_no_name_stands_twice() {
        let mut names: Vec<_> = PRESETS.iter().map(|preset| preset.name).collect();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), PRESETS.len());
        for preset in PRESETS {
            assert!(KINDS.iter().any(|(kind, _)| *kind == preset.kind), "{}", preset.name);
            assert_eq!(super::super::origin(preset.url).unwrap(), preset.url);
        }
    }
}
