//! The index of upstreams that pulls read, and their addresses. The snapshot owns the [`Upstreams`].

use std::collections::BTreeMap;
use std::sync::Arc;

use http::Uri;
use protocol::record::RecordId;
use protocol::record::governed::Upstream;
use protocol::record::value::Value;
use protocol::url::UrlParts;
use protocol::view::Topic;
use storage::meta::{AmendOutcome, Amendment, AuditContext, Write};

use crate::snapshot::ModelSnapshot;
use crate::{Model, ModelError, TRIES};

/// The hosts that mean Docker Hub, which serves its API only at [`DOCKER_HUB`].
const DOCKER_HUBS: [&str; 5] =
    ["hub.docker.com", "docker.io", "index.docker.io", "registry.hub.docker.com", "registry-1.docker.io"];
/// The URL of Docker Hub's registry API.
const DOCKER_HUB: &str = "https://registry-1.docker.io";

/// An upstream.
pub type UpstreamEntry = Arc<Upstream>;

/// All upstreams, by id.
#[derive(Clone, Debug, Default)]
pub struct Upstreams(BTreeMap<u32, UpstreamEntry>);

impl Upstreams {
    /// Stores or removes the upstream of a record key.
    pub(super) fn take(&mut self, key: &str, value: Option<Value>) {
        let Some(id) = key.parse::<u32>().ok().filter(|id| id.to_string() == key) else { return };
        match value {
            // A value that claims another id than its key is ignored.
            Some(Value::Upstream(is)) if is.id == id => drop(self.0.insert(id, Arc::new(is))),
            _ => drop(self.0.remove(&id)),
        }
    }

    /// An upstream by id.
    #[must_use]
    pub fn get(&self, id: u32) -> Option<&UpstreamEntry> {
        self.0.get(&id)
    }

    /// An upstream by name: the first created, if two sites used the same name concurrently.
    #[must_use]
    pub fn named(&self, name: &str) -> Option<&UpstreamEntry> {
        self.all().find(|upstream| upstream.name == name)
    }

    /// The upstream that runtimes name by `ns`.
    #[must_use]
    pub fn meant_by(&self, ns: &str) -> Option<&UpstreamEntry> {
        self.all().find(|upstream| namespace_of(&upstream.url) == ns)
    }

    /// All upstreams, by id.
    pub fn all(&self) -> impl DoubleEndedIterator<Item = &UpstreamEntry> + ExactSizeIterator {
        self.0.values()
    }
}

/// Returns the normalized scheme, host and port of a registry's URL.
///
/// # Errors
/// [`ModelError::Invalid`] if it has more or fewer parts.
pub fn origin(url: &str) -> Result<String, ModelError> {
    let wrong = || {
        ModelError::Invalid(format!(
            "url: {url:?} is not a registry URL: write HOST[:PORT], without a path. In Nexus and Artifactory, give \
             the repository a port or a host name of its own"
        ))
    };
    if url.contains('@') {
        // The text is not echoed: it may contain a password.
        return Err(ModelError::Invalid("url must have no user name or password: give them as its login".into()));
    }
    let uri: Uri = url.trim_end_matches('/').parse().map_err(|_| wrong())?;
    let (scheme, authority) = (uri.scheme_str().unwrap_or_default(), uri.authority().ok_or_else(wrong)?.as_str());
    let is_plain = matches!(uri.path(), "" | "/") && uri.query().is_none();
    if !matches!(scheme, "http" | "https") || !is_plain || uri.host().is_none_or(str::is_empty) {
        return Err(wrong());
    }
    Ok(format!("{scheme}://{}", authority.to_ascii_lowercase()))
}

/// The URL of a registry whose address was typed as other tools take it: without a scheme, or with `/v2`.
#[must_use]
pub fn completed_url(typed: &str) -> String {
    let UrlParts { scheme, rest, .. } = UrlParts::of(typed.trim());
    format!("{}://{}", scheme.unwrap_or("https"), rest.trim_end_matches('/').strip_suffix("/v2").unwrap_or(rest))
}

fn host(url: &str) -> &str {
    UrlParts::of(url).rest
}

/// Returns the `ns` that runtimes use for the registry at a URL: its host and port, or `docker.io` for Docker Hub.
#[must_use]
pub fn namespace_of(url: &str) -> &str {
    let host = host(url);
    if DOCKER_HUBS.contains(&host) { "docker.io" } else { host }
}

/// Returns the registry whose images an upstream serves, as runtimes name it: the one that it mirrors, or else itself.
#[must_use]
pub fn registry_of(upstream: &Upstream) -> &str {
    if !upstream.mirror_of.is_empty() {
        &upstream.mirror_of
    } else if upstream.kind == crate::hub_names::DOCKER_HUB {
        "docker.io"
    } else {
        namespace_of(&upstream.url)
    }
}

/// Returns an upstream's API URL, which for Docker Hub differs from its public address.
#[must_use]
pub fn answers_at(upstream: &Upstream) -> &str {
    if DOCKER_HUBS.contains(&host(&upstream.url)) { DOCKER_HUB } else { &upstream.url }
}

impl Model {
    /// Whether this site is authorized to write a topic.
    pub fn may_state(&self, topic: &Topic) -> bool {
        let meta = self.store.meta();
        let (trust, own) = (meta.trust(), meta.membership().grant);
        let project = self.read(|snapshot| snapshot.project_of(&topic.scope).map(|project| project.name.clone()));
        let allows = |action| trust.allows(&own, action, &topic.scope, project.as_ref());
        own == RecordId::NONE || topic.kind.action().is_none_or(allows)
    }

    /// Writes this site's observation, such as an upstream's tag or a verdict; `None` deletes. Returns `false`, and
    /// writes nothing, if the site is not authorized to write the topic.
    pub async fn observe(
        self: &Arc<Self>,
        topic: Topic,
        value: Option<&Value>,
        act: AuditContext,
    ) -> Result<bool, ModelError> {
        if !self.may_state(&topic) {
            return Ok(false);
        }
        let write =
            value.map_or_else(|| Write::Delete(topic.clone()), |value| Write::Put(topic.clone(), value.encode()));
        for _ in 0..TRIES {
            let (at, due) = (self.read(ModelSnapshot::last), self.store.due());
            let amend = Amendment {
                at,
                writes: vec![write.clone()],
                local: Vec::new(),
                emit: Vec::new(),
                due,
                act: act.clone(),
            };
            if self.amend(amend).await? != AmendOutcome::Stale {
                return Ok(true);
            }
        }
        Err(ModelError::Contended)
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::House;
    use super::*;

    #[test]
    fn a_place_has_one_spelling_and_is_no_more_than_a_place() {
        assert_eq!(origin("HTTPS://Reg.Example:5000/").unwrap(), "https://reg.example:5000");
        assert_eq!(origin("http://[::1]:5000").unwrap(), "http://[::1]:5000");
        for bad in
            ["", "reg.example", "ftp://reg.example", "https://eve:pw@reg.example", "https://reg.example/x", "https://"]
        {
            assert!(origin(bad).is_err(), "{bad}");
        }
    }

    #[tokio::test]
    async fn docker_hub_is_asked_where_it_answers_and_called_as_runtimes_call_it() {
        let house = House::new();
        let hub = Upstream { url: origin("https://Hub.docker.com/").unwrap(), ..Upstream::default() };
        let id = house.change(|draft| draft.save_item(None, None, hub.clone())).await.unwrap().id;
        house.model.read(|snapshot| {
            let hub = snapshot.upstreams().get(id).unwrap();
            assert_eq!((hub.url.as_str(), answers_at(hub)), ("https://hub.docker.com", DOCKER_HUB));
            assert_eq!(snapshot.upstreams().meant_by("docker.io"), Some(hub));
            assert_eq!(snapshot.upstreams().meant_by("hub.docker.com"), None);
        });
    }
}
