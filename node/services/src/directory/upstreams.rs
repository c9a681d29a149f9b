//! Upstreams: registries outside the mesh that content is taken from. Decides only; the book owns the [`Upstreams`].
//!
//! By what this node logs in at one stands in no record. It is kept here alone, sealed for the host it was given for, under
//! a name no other upstream ever has; so who may change where an upstream is does not learn its password by that.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use http::Uri;
use protocol::record::governed::{Upstream, UpstreamLimits};
use protocol::record::value::Value;
use protocol::record::{Action, Kind, RecordId};
use protocol::view::Topic;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;

use super::book::Book;
use super::draft::{Draft, IdOf, Told};
use super::presets::KINDS;
use super::proxied::Proxied;
use super::wording::Wording;
use super::{Directory, DirectoryError, TRIES};
use storage::meta::{Act, Amend, Amended, GovernedKind, MetaError, Write};

/// Most upstreams.
const MAX_UPSTREAMS: usize = 1000;
/// Most hosts that may give out tokens for one.
const MAX_REALMS: usize = 16;
/// Most bytes of the certificates of one, so that its record has room for them.
const MAX_CERTIFICATES: usize = 32 * 1024;

/// Hosts that all mean Docker Hub, which answers at none of them but [`DOCKER_HUB`].
const DOCKER_HUBS: [&str; 5] =
    ["hub.docker.com", "docker.io", "index.docker.io", "registry.hub.docker.com", "registry-1.docker.io"];
/// Where Docker Hub speaks the protocol of registries.
const DOCKER_HUB: &str = "https://registry-1.docker.io";

/// An upstream.
pub type UpstreamEntry = Arc<Upstream>;

/// All upstreams, by id.
#[derive(Debug, Default)]
pub struct Upstreams(BTreeMap<u32, UpstreamEntry>);

impl Upstreams {
    /// Takes in what is in force of a key; gives back the id it has.
    pub(super) fn take(&mut self, key: &str, value: Option<Value>) -> Option<u32> {
        let id = key.parse::<u32>().ok().filter(|id| id.to_string() == key)?;
        match value {
            // The key names it: a value that says another id is somebody's trick.
            Some(Value::Upstream(is)) if is.id == id => {
                self.0.insert(id, Arc::new(is));
                Some(id)
            }
            _ => {
                self.0.remove(&id);
                None
            }
        }
    }

    /// One by id.
    #[must_use]
    pub fn get(&self, id: u32) -> Option<&UpstreamEntry> {
        self.0.get(&id)
    }

    /// One by name: the first that was made, should two sites have given out the same name at once.
    #[must_use]
    pub fn named(&self, name: &str) -> Option<&UpstreamEntry> {
        self.all().find(|upstream| upstream.name == name)
    }

    /// The one that runtimes call so in `ns`.
    #[must_use]
    pub fn meant_by(&self, ns: &str) -> Option<&UpstreamEntry> {
        self.all().find(|upstream| namespace_of(&upstream.url) == ns)
    }

    /// All, by id.
    pub fn all(&self) -> impl DoubleEndedIterator<Item = &UpstreamEntry> + ExactSizeIterator {
        self.0.values()
    }
}

/// Scheme, host and port of a registry's URL, in the one spelling they have.
///
/// # Errors
/// [`DirectoryError::Invalid`] for anything more or less.
pub fn origin(url: &str) -> Result<String, DirectoryError> {
    let wrong = || {
        DirectoryError::Invalid(format!(
            "{:?} is no URL of a registry: https://HOST[:PORT], without a path. In Nexus and Artifactory, give the repository a port or a host name of its own",
            url
        ))
    };
    let uri: Uri = url.trim_end_matches('/').parse().map_err(|_| wrong())?;
    let (scheme, authority) = (uri.scheme_str().unwrap_or_default(), uri.authority().ok_or_else(wrong)?.as_str());
    let is_plain = matches!(uri.path(), "" | "/") && uri.query().is_none() && !authority.contains('@');
    if !matches!(scheme, "http" | "https") || !is_plain || uri.host().is_none_or(str::is_empty) {
        return Err(wrong());
    }
    Ok(format!("{scheme}://{}", authority.to_ascii_lowercase()))
}

fn host(url: &str) -> &str {
    url.split_once("://").map_or(url, |(_, host)| host)
}

/// What runtimes call the registry at a URL in `ns`: its host and port, and `docker.io` for Docker Hub.
#[must_use]
pub fn namespace_of(url: &str) -> &str {
    let host = host(url);
    if DOCKER_HUBS.contains(&host) { "docker.io" } else { host }
}

/// Where an upstream answers: for Docker Hub that is not where people find it.
#[must_use]
pub fn answers_at(upstream: &Upstream) -> &str {
    if DOCKER_HUBS.contains(&host(&upstream.url)) { DOCKER_HUB } else { &upstream.url }
}

/// How an upstream shall be.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "each is as in the record")]
pub struct NewUpstream {
    pub name: String,
    pub kind: String,
    pub url: String,
    pub description: String,
    pub insecure: bool,
    pub certificates: String,
    pub realms: BTreeSet<String>,
    pub private: bool,
    pub open: bool,
    pub limits: UpstreamLimits,
}

impl From<&Upstream> for NewUpstream {
    fn from(is: &Upstream) -> Self {
        let Upstream { name, kind, url, description, insecure, certificates, realms, private, open, limits, .. } =
            is.clone();
        Self { name, kind, url, description, insecure, certificates, realms, private, open, limits }
    }
}

impl NewUpstream {
    /// The same in the one spelling it is kept in.
    fn checked(&self) -> Result<Self, DirectoryError> {
        let refuse = |text: &str| Err(DirectoryError::Invalid(text.to_owned()));
        Wording::name("a registry's name", 128).check(&self.name)?;
        Wording::text("a registry's description", 1024).check(&self.description)?;
        if self.name.trim() != self.name {
            return refuse("a registry's name neither begins nor ends with a space");
        }
        if !KINDS.iter().any(|(kind, _)| *kind == self.kind) {
            let known = KINDS.map(|(kind, _)| kind).join(", ");
            return refuse(&format!("a registry's type is one of {known}"));
        }
        let is_host = |text: &String| !text.contains('/') && origin(&format!("https://{text}")).is_ok();
        if self.realms.len() > MAX_REALMS || !self.realms.iter().all(is_host) {
            return refuse("realms are at most 16 hosts that give out tokens, each as HOST or HOST:PORT");
        }
        let certificates = self.certificates.trim();
        let mut pem = CertificateDer::pem_slice_iter(certificates.as_bytes()).peekable();
        let are_none = pem.peek().is_none();
        if certificates.len() > MAX_CERTIFICATES
            || !pem.all(|certificate| certificate.is_ok())
            || (are_none && !certificates.is_empty())
        {
            return refuse("ca_certificate is one or more certificates, PEM, at most 32 KiB");
        }
        let UpstreamLimits { connections, requests, bytes } = self.limits;
        if connections == Some(0) || requests == Some(0) || bytes == Some(0) {
            return refuse("a limit of a registry is a number above 0; leave it out for none");
        }
        Ok(Self {
            url: origin(&self.url)?,
            realms: self.realms.iter().map(|realm| realm.to_ascii_lowercase()).collect(),
            certificates: certificates.to_owned(),
            ..self.clone()
        })
    }

    /// The record of it.
    #[must_use]
    pub fn into_record(self, id: u32, created: protocol::Timestamp, updated: protocol::Timestamp) -> Upstream {
        let Self { name, kind, url, description, insecure, certificates, realms, private, open, limits } = self;
        Upstream {
            id,
            name,
            kind,
            url,
            description,
            insecure,
            certificates,
            realms,
            private,
            open,
            limits,
            created,
            updated,
        }
    }
}

/// What becomes of what this node keeps to log in at an upstream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeptLogin {
    /// It stays, unless the upstream is elsewhere from now on.
    AsItIs,
    /// There is none any more.
    Gone,
    /// This, sealed.
    Sealed(Vec<u8>),
}

/// Under which name this node keeps by what it logs in.
fn login_name(upstream: &Upstream) -> String {
    format!("upstream-login.{}.{}", upstream.created.0, upstream.id)
}

const fn told<'a>(name: &'a str, before: Option<&'a Upstream>, after: Option<&'a Upstream>) -> Told<'a, Upstream> {
    Told { kind: GovernedKind::Upstream, name, project: None, before, after }
}

impl Draft<'_> {
    fn upstream_or(&self, id: u32) -> Result<UpstreamEntry, DirectoryError> {
        self.book.upstreams().get(id).cloned().ok_or(DirectoryError::Absent("registry"))
    }

    /// Makes an upstream; gives back its id.
    ///
    /// # Errors
    /// [`DirectoryError::Invalid`], [`DirectoryError::Exists`].
    pub fn create_upstream(&mut self, new: &NewUpstream, login: KeptLogin) -> Result<u32, DirectoryError> {
        let new = new.checked()?;
        if self.book.upstreams().named(&new.name).is_some() {
            return Err(DirectoryError::Exists(format!("registry {}", new.name)));
        }
        if self.book.upstreams().all().len() >= MAX_UPSTREAMS {
            return Err(DirectoryError::Refused(format!(
                "there are {MAX_UPSTREAMS} registries, the most there may be"
            )));
        }
        let id = self.id(IdOf::Upstream)?;
        let upstream = new.into_record(id, self.now, self.now);
        if let KeptLogin::Sealed(login) = login {
            self.keep(login_name(&upstream), Some(login));
        }
        self.tell(&told(&upstream.name, None, Some(&upstream)));
        self.put(self.mesh_wide(Kind::UPSTREAM, &id.to_string()), &Value::Upstream(upstream));
        Ok(id)
    }

    /// Changes an upstream. By what this node logged in at the old place it does not at the new one.
    ///
    /// # Errors
    /// [`DirectoryError::Invalid`], [`DirectoryError::Exists`], [`DirectoryError::Absent`].
    pub fn change_upstream(&mut self, id: u32, new: &NewUpstream, login: KeptLogin) -> Result<(), DirectoryError> {
        let (old, new) = (self.upstream_or(id)?, new.checked()?);
        if self.book.upstreams().named(&new.name).is_some_and(|other| other.id != id) {
            return Err(DirectoryError::Exists(format!("registry {}", new.name)));
        }
        match login {
            KeptLogin::Sealed(login) => self.keep(login_name(&old), Some(login)),
            KeptLogin::AsItIs if new.url == old.url => {}
            KeptLogin::AsItIs | KeptLogin::Gone => self.keep(login_name(&old), None),
        }
        if new == NewUpstream::from(&*old) {
            return Ok(());
        }
        let upstream = new.into_record(id, old.created, self.now);
        self.tell(&told(&upstream.name, Some(&old), Some(&upstream)));
        self.put(self.mesh_wide(Kind::UPSTREAM, &id.to_string()), &Value::Upstream(upstream));
        Ok(())
    }

    /// Deletes an upstream that no project takes from. The id is not given out again.
    ///
    /// # Errors
    /// [`DirectoryError::Absent`], [`DirectoryError::InUse`].
    pub fn delete_upstream(&mut self, id: u32) -> Result<(), DirectoryError> {
        let old = self.upstream_or(id)?;
        let users =
            self.book.projects().filter(|project| Proxied::upstreams_of(&project.settings).contains(&id)).count();
        // No names: the caller may not be allowed to see these projects.
        if users > 0 {
            let (noun, them) = if users == 1 { ("project", "it") } else { ("projects", "them") };
            return Err(DirectoryError::InUse(format!(
                "{} is used by {users} {noun}: delete {them}, or give {them} another registry first",
                old.name
            )));
        }
        self.keep(login_name(&old), None);
        self.tell(&told(&old.name, Some(&old), None));
        self.delete(self.mesh_wide(Kind::UPSTREAM, &id.to_string()));
        Ok(())
    }
}

impl Directory {
    /// Says what an upstream's tag names, if this site's word on that counts.
    ///
    /// # Errors
    /// [`DirectoryError`].
    pub async fn observe(self: &Arc<Self>, topic: Topic, value: &Value, act: Act) -> Result<(), DirectoryError> {
        let meta = self.store.meta();
        let (trust, own) = (meta.trust(), meta.membership().grant);
        if own != RecordId::NONE && !trust.allows(&own, Action::Observe, &topic.scope, None) {
            return Ok(());
        }
        for _ in 0..TRIES {
            let writes = vec![Write::Put(topic.clone(), value.encode())];
            let (at, due) = (self.read(Book::last), self.store.due());
            let amend = Amend { at, writes, local: Vec::new(), tell: Vec::new(), due, act: act.clone() };
            if self.amend(amend).await? != Amended::Stale {
                return Ok(());
            }
        }
        Err(DirectoryError::Contended)
    }

    /// What this node keeps to log in at an upstream, sealed; `None`: nothing.
    ///
    /// # Errors
    /// [`MetaError`].
    pub async fn kept_login(&self, upstream: &Upstream) -> Result<Option<Vec<u8>>, MetaError> {
        self.store.meta().local(login_name(upstream)).await
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::House;
    use super::super::{ProjectChange, UPSTREAMS};
    use super::*;

    fn hub() -> NewUpstream {
        NewUpstream {
            name: "hub".into(),
            kind: "docker-hub".into(),
            url: "https://Hub.docker.com/".into(),
            ..NewUpstream::default()
        }
    }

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
        let house = House::new().await;
        let id = house.change(|draft| draft.create_upstream(&hub(), KeptLogin::AsItIs)).await.unwrap();
        house.directory.read(|book| {
            let hub = book.upstreams().get(id).unwrap();
            assert_eq!((hub.url.as_str(), answers_at(hub)), ("https://hub.docker.com", DOCKER_HUB));
            assert_eq!(book.upstreams().meant_by("docker.io"), Some(hub));
            assert_eq!(book.upstreams().meant_by("hub.docker.com"), None);
        });
    }

    #[tokio::test]
    async fn a_login_ends_with_the_place_it_was_for() {
        let house = House::new().await;
        let login = || KeptLogin::Sealed(b"sealed".to_vec());
        let id = house.change(|draft| draft.create_upstream(&hub(), login())).await.unwrap();
        let hub_now = || house.directory.read(|book| Arc::clone(book.upstreams().get(id).unwrap()));
        let described = NewUpstream { description: "for all".into(), ..hub() };
        house.change(|draft| draft.change_upstream(id, &described, KeptLogin::AsItIs)).await.unwrap();
        assert_eq!(house.directory.kept_login(&hub_now()).await.unwrap().as_deref(), Some(&b"sealed"[..]));
        let moved = NewUpstream { url: "https://evil.example".into(), ..hub() };
        house.change(|draft| draft.change_upstream(id, &moved, KeptLogin::AsItIs)).await.unwrap();
        assert_eq!(house.directory.kept_login(&hub_now()).await.unwrap(), None);
    }

    #[tokio::test]
    async fn an_upstream_that_a_project_takes_from_stays() {
        let house = House::new().await;
        let id = house.change(|draft| draft.create_upstream(&hub(), KeptLogin::Gone)).await.unwrap();
        let project = house.project("mirror").await;
        let bind = |to: Option<String>| ProjectChange { metadata: vec![(UPSTREAMS.into(), to)], ..Default::default() };
        let unknown = bind(Some("999".into()));
        let refused = house.change(|draft| draft.change_project(&project, &unknown)).await;
        assert!(matches!(refused, Err(DirectoryError::Invalid(_))), "{refused:?}");
        let bound = bind(Some(id.to_string()));
        house.change(|draft| draft.change_project(&project, &bound)).await.unwrap();
        let refused = house.change(|draft| draft.delete_upstream(id)).await;
        let Err(DirectoryError::InUse(why)) = refused else { panic!("{refused:?}") };
        assert!(why.contains("1 project") && !why.contains("mirror"), "{why}");
        let free = bind(None);
        house.change(|draft| draft.change_project(&project, &free)).await.unwrap();
        house.change(|draft| draft.delete_upstream(id)).await.unwrap();
        assert!(house.directory.read(|book| book.upstreams().get(id).is_none()));
    }

    #[tokio::test]
    async fn what_is_no_upstream_is_refused() {
        let house = House::new().await;
        let bad = [
            NewUpstream { name: String::new(), ..hub() },
            NewUpstream { kind: "bananas".into(), ..hub() },
            NewUpstream { url: "hub.docker.com".into(), ..hub() },
            NewUpstream { certificates: "no certificate".into(), ..hub() },
            NewUpstream { realms: ["auth.docker.io/token".to_owned()].into(), ..hub() },
            NewUpstream { limits: UpstreamLimits { bytes: Some(0), ..Default::default() }, ..hub() },
        ];
        for bad in bad {
            let refused = house.change(|draft| draft.create_upstream(&bad, KeptLogin::Gone)).await;
            assert!(matches!(refused, Err(DirectoryError::Invalid(_))), "{bad:?}: {refused:?}");
        }
        house.change(|draft| draft.create_upstream(&hub(), KeptLogin::Gone)).await.unwrap();
        let twice = house.change(|draft| draft.create_upstream(&hub(), KeptLogin::Gone)).await;
        assert!(matches!(twice, Err(DirectoryError::Exists(_))), "{twice:?}");
    }
}
