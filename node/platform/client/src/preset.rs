//! Presets for well-known registries.
//!
//! They differ only in their token services, their reading of short names, and their order of tags.

use std::fmt;
use std::str::FromStr;

use crate::config::UpstreamConfig;
use crate::target::RemoteOrigin;

/// A kind of registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RegistryVendor {
    /// Any registry that follows the specification.
    Registry,
    /// Docker Hub.
    DockerHub,
    /// GitHub's ghcr.io.
    Ghcr,
    /// quay.io, and Quay elsewhere.
    Quay,
    /// Google's gcr.io.
    Gcr,
    /// Google Artifact Registry, `REGION-docker.pkg.dev`.
    Gar,
    /// Kubernetes' registry.k8s.io.
    Kubernetes,
    /// Microsoft's mcr.microsoft.com.
    Microsoft,
    /// Amazon's public gallery, public.ecr.aws.
    EcrPublic,
    /// Amazon ECR, `ACCOUNT.dkr.ecr.REGION.amazonaws.com`: an access key, the machine's role or a credential helper logs in.
    Ecr,
    /// Azure Container Registry, `NAME.azurecr.io`.
    Acr,
    /// GitLab's registry, registry.gitlab.com, and GitLab elsewhere, whose own host then has to be among the realms.
    GitLab,
    /// Harbor.
    Harbor,
    /// Another Portolan.
    Portolan,
}

/// An unknown preset, or one that has no default host and was given none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PresetError {
    /// No such kind of registry.
    #[error("no such kind of registry: see the list of presets")]
    Unknown,
    /// This kind has many hosts, so an address is required.
    #[error("registries of the kind {0} have no default address: specify one")]
    NoAddress(RegistryVendor),
}

impl RegistryVendor {
    /// Every preset.
    pub const ALL: [Self; 14] = [
        Self::Registry,
        Self::DockerHub,
        Self::Ghcr,
        Self::Quay,
        Self::Gcr,
        Self::Gar,
        Self::Kubernetes,
        Self::Microsoft,
        Self::EcrPublic,
        Self::Ecr,
        Self::Acr,
        Self::GitLab,
        Self::Harbor,
        Self::Portolan,
    ];

    /// Its name: Harbor's, for the kinds Harbor knows.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Registry => "docker-registry",
            Self::DockerHub => "docker-hub",
            Self::Ghcr => "github-ghcr",
            Self::Quay => "quay",
            Self::Gcr => "google-gcr",
            Self::Gar => "google-gar",
            Self::Kubernetes => "kubernetes",
            Self::Microsoft => "microsoft-mcr",
            Self::EcrPublic => "aws-ecr-public",
            Self::Ecr => "aws-ecr",
            Self::Acr => "azure-acr",
            Self::GitLab => "gitlab",
            Self::Harbor => "harbor",
            Self::Portolan => "portolan",
        }
    }

    /// Its default host.
    #[must_use]
    pub const fn host(self) -> Option<&'static str> {
        match self {
            Self::DockerHub => Some("registry-1.docker.io"),
            Self::Ghcr => Some("ghcr.io"),
            Self::Quay => Some("quay.io"),
            Self::Gcr => Some("gcr.io"),
            Self::Kubernetes => Some("registry.k8s.io"),
            Self::Microsoft => Some("mcr.microsoft.com"),
            Self::EcrPublic => Some("public.ecr.aws"),
            Self::GitLab => Some("registry.gitlab.com"),
            Self::Registry | Self::Gar | Self::Ecr | Self::Acr | Self::Harbor | Self::Portolan => None,
        }
    }

    /// The host in its image names: the `ns` of a mirror's request. Docker Hub serves its API at another host.
    #[must_use]
    pub const fn namespace(self) -> Option<&'static str> {
        if let Self::DockerHub = self { Some("docker.io") } else { self.host() }
    }

    /// Returns the preset with this namespace.
    #[must_use]
    pub fn of_namespace(namespace: &str) -> Option<Self> {
        if matches!(namespace, "index.docker.io" | "registry-1.docker.io") {
            return Some(Self::DockerHub);
        }
        Self::ALL.into_iter().find(|preset| preset.namespace() == Some(namespace))
    }

    /// Infers the kind of registry from its host, if possible.
    #[must_use]
    pub fn of_host(host: &str) -> Option<Self> {
        if let Some(known) = Self::of_namespace(host) {
            return Some(known);
        }
        let kinds = [(".azurecr.io", Self::Acr), ("-docker.pkg.dev", Self::Gar), (".gcr.io", Self::Gcr)];
        let kind = kinds.into_iter().find(|(end, _)| host.ends_with(end)).map(|(_, kind)| kind);
        kind.or_else(|| (host.contains(".dkr.ecr.") && host.contains(".amazonaws.com")).then_some(Self::Ecr))
    }

    /// Returns its configuration, at `origin` or at its default host.
    ///
    /// # Errors
    /// [`PresetError::NoAddress`] for a kind that is found at many hosts, when none is given.
    pub fn terms(self, origin: Option<RemoteOrigin>) -> Result<UpstreamConfig, PresetError> {
        let usual = || self.host().and_then(|host| host.parse().ok());
        let mut terms = UpstreamConfig::new(origin.or_else(usual).ok_or(PresetError::NoAddress(self))?);
        match self {
            Self::DockerHub => {
                terms.library = true;
                terms.realms.push("auth.docker.io".into());
            }
            Self::GitLab => terms.realms.push("gitlab.com".into()),
            // These list tags by age, or in no guaranteed order.
            Self::Ghcr | Self::Ecr | Self::EcrPublic => terms.own_order = true,
            Self::Registry
            | Self::Quay
            | Self::Gcr
            | Self::Gar
            | Self::Kubernetes
            | Self::Microsoft
            | Self::Acr
            | Self::Harbor
            | Self::Portolan => {}
        }
        Ok(terms)
    }
}

impl FromStr for RegistryVendor {
    type Err = PresetError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::ALL.into_iter().find(|preset| preset.as_str() == text).ok_or(PresetError::Unknown)
    }
}

impl fmt::Display for RegistryVendor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_preset_is_found_by_its_name_and_those_with_a_host_need_nothing_more() {
        for preset in RegistryVendor::ALL {
            assert_eq!(preset.as_str().parse(), Ok(preset));
            let terms = preset.terms(None);
            match preset.host() {
                Some(host) => assert_eq!(terms.unwrap().origin.to_string(), format!("https://{host}")),
                None => assert_eq!(terms, Err(PresetError::NoAddress(preset))),
            }
            let own: RemoteOrigin = "http://registry.test:5000".parse().unwrap();
            assert_eq!(preset.terms(Some(own.clone())).unwrap().origin, own);
        }
        assert_eq!("nexus".parse::<RegistryVendor>(), Err(PresetError::Unknown));
    }

    #[test]
    fn hosts_tell_their_kind() {
        for (host, kind) in [
            ("docker.io", Some(RegistryVendor::DockerHub)),
            ("registry-1.docker.io", Some(RegistryVendor::DockerHub)),
            ("registry.k8s.io", Some(RegistryVendor::Kubernetes)),
            ("123.dkr.ecr.eu-west-1.amazonaws.com", Some(RegistryVendor::Ecr)),
            ("europe-docker.pkg.dev", Some(RegistryVendor::Gar)),
            ("eu.gcr.io", Some(RegistryVendor::Gcr)),
            ("ours.azurecr.io", Some(RegistryVendor::Acr)),
            ("azurecr.io.elsewhere.test", None),
        ] {
            assert_eq!(RegistryVendor::of_host(host), kind, "{host}");
        }
    }
}
