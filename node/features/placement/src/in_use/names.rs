//! Maps the name that a pod has to the repository that serves it here.

use std::fmt;
use std::time::Duration;

use api_types::in_use::ImageSetReq;
use auth::PrincipalKind;
use auth::policy::{AccessTarget, PULL, rights};
use base::config::Config;
use model::ImageName;
use protocol::record::ScopeId;
use protocol::{Digest, Reference, RepositoryName, Tag};

use crate::Placement;

/// The part of a name that a runtime asks for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Version {
    Tag(Tag),
    Digest(Digest),
}

/// An image's name, completed as runtimes do.
#[derive(Debug)]
pub(super) struct ValidName {
    host: String,
    path: String,
    pub(super) version: Version,
}

impl ValidName {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let ImageName { registry, repository: path, reference } = ImageName::split(text);
        path.parse::<RepositoryName>().ok()?;
        let version = if text.contains('@') {
            Version::Digest(reference.parse().ok()?)
        } else {
            Version::Tag(reference.parse().ok()?)
        };
        Some(Self { host: registry.to_ascii_lowercase(), path, version })
    }
}

impl fmt::Display for ValidName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.version {
            Version::Tag(tag) => write!(f, "{}/{}:{tag}", self.host, self.path),
            Version::Digest(digest) => write!(f, "{}/{}@{digest}", self.host, self.path),
        }
    }
}

/// The hosts that mean this node, as far as its configuration tells.
pub(super) fn own_hosts(config: &Config) -> Vec<String> {
    let http = &config.http;
    let port = http.listen.rsplit(':').next().unwrap_or_default();
    let certified = http.names.iter().chain(http.acme.iter().map(|acme| &acme.names));
    let certified: Vec<&str> = certified.flat_map(|names| names.split(',')).map(str::trim).collect();
    let public = http.public_url.as_deref().and_then(|url| url.split('/').nth(2));
    let with_port = certified.iter().copied().chain(["localhost", "127.0.0.1"]).map(|name| format!("{name}:{port}"));
    let exact = http.alias_hosts().chain(public).chain([http.listen.as_str()]).chain(certified.iter().copied());
    exact.map(str::to_owned).chain(with_port).collect()
}

/// The wait of a review for an upstream's word on whether a repository is public. The request goes on after that.
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);

impl Placement {
    /// Has the public caches that could serve a name find out whether it is public, if the reporter is no member there.
    /// Returns the reason if one can't. `is_patient` turns false once an upstream is slow, so that only one name waits.
    pub(super) async fn check_as_visitor(
        &self,
        ValidName { host, path, version }: &ValidName,
        report: &ImageSetReq,
        reporter: PrincipalKind,
        is_patient: &mut bool,
    ) -> Result<(), String> {
        let names = if self.is_own_host(host, report) {
            vec![path.clone()]
        } else {
            self.registry.proxy_projects_for(host).iter().map(|cache| format!("{}/{path}", cache.project)).collect()
        };
        let may_pull = |name: &RepositoryName| {
            let on = AccessTarget::Repository(name);
            self.model.read(|snapshot| rights::because_of_any_name(snapshot, reporter, PULL, on).is_some())
        };
        let names: Vec<RepositoryName> = names.iter().filter_map(|name| name.parse().ok()).collect();
        if names.iter().any(may_pull) {
            return Ok(());
        }
        let public = names.iter().find(|name| self.model.read(|snapshot| rights::is_in_public_cache(snapshot, name)));
        let Some(proxied) = public.and_then(|name| self.cache.proxied(name)) else { return Ok(()) };
        let reference = match version {
            Version::Tag(tag) => Reference::Tag(tag.clone()),
            Version::Digest(digest) => Reference::Digest(*digest),
        };
        // A kept image is fetched also into a project that serves only prefetched ones.
        let proxied = proxied.prefetching();
        let check = self.cache.check_for_visitor(&proxied, reference.into(), false);
        let checked = if *is_patient { self.clock.within(CHECK_TIMEOUT, check).await } else { None };
        *is_patient = checked.is_some();
        match checked {
            Some(checked) => checked.map_err(|error| error.summary()),
            None => Err("the upstream has not told yet whether this image is public".into()),
        }
    }

    fn is_own_host(&self, host: &str, report: &ImageSetReq) -> bool {
        self.in_use.own_hosts.iter().chain(&report.hosts).any(|own| own.eq_ignore_ascii_case(host))
    }

    /// Finds the repository and the version that serve a name, or else gives the reason. A repository that the reporter may
    /// not pull from looks absent.
    pub(super) fn repository_of(
        &self,
        ValidName { host, path, version }: &ValidName,
        report: &ImageSetReq,
        reporter: PrincipalKind,
    ) -> Result<(ScopeId, RepositoryName, Version), String> {
        let find = |name: &str| {
            let name: RepositoryName = name.parse().ok()?;
            let scope = self.model.read(|snapshot| {
                rights::because_of_any_name(snapshot, reporter, PULL, AccessTarget::Repository(&name))?;
                Some(snapshot.project(&name.project())?.scope)
            })?;
            Some((scope, self.gates.recorded_name(&name)))
        };
        let limit = if reporter == PrincipalKind::Operator { "" } else { " that the reporter may pull from" };
        if self.is_own_host(host, report) {
            let (scope, repository) = find(path).ok_or_else(|| format!("this site has no such project{limit}"))?;
            return Ok((scope, repository, version.clone()));
        }
        let mut caches = self.registry.proxy_projects_for(host);
        // A runtime first asks without credentials.
        caches.sort_by_key(|cache| !cache.open);
        let logs_in = report.private_registries.iter().any(|it| it.eq_ignore_ascii_case(host));
        match caches.iter().find_map(|cache| Some((cache, find(&format!("{}/{path}", cache.project))?))) {
            Some((cache, (scope, repository))) if cache.open || logs_in => {
                let version = match version {
                    Version::Tag(tag) => Version::Tag(cache.tag_for(tag).ok_or("the tag is too long for this cache")?),
                    Version::Digest(_) => version.clone(),
                };
                Ok((scope, repository, version))
            }
            Some(_) => Err(format!("the cache of {host} is private, and the report does not name it with --private")),
            None => Err(format!("{host} is no alias of this site, and has no proxy cache{limit}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_completed_as_runtimes_do() {
        let digest = Digest::sha256(b"").to_string();
        for (name, full) in [
            ("nginx", "docker.io/library/nginx:latest"),
            ("nginx:1.27", "docker.io/library/nginx:1.27"),
            ("index.docker.io/nginx:1", "docker.io/library/nginx:1"),
            ("grafana/loki:3", "docker.io/grafana/loki:3"),
            ("registry.k8s.io/pause:3.10", "registry.k8s.io/pause:3.10"),
            ("localhost/app", "localhost/app:latest"),
            ("Host:5000/a/b", "host:5000/a/b:latest"),
            ("[::1]:5000/a:1", "[::1]:5000/a:1"),
            ("nginx:1@DIGEST", "docker.io/library/nginx@DIGEST"),
            ("nginx@sha256:12", ""),
            ("nginx:", ""),
            ("a.test/../b", ""),
            ("", ""),
        ] {
            let parsed = ValidName::parse(&name.replace("DIGEST", &digest)).map(|name| name.to_string());
            assert_eq!(parsed.unwrap_or_default(), full.replace("DIGEST", &digest), "{name}");
        }
    }
}
