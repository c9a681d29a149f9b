//! The clients of upstreams, one for each upstream's current settings. State: [`Clients`] owns them. Their connections,
//! tokens and health are dropped when the settings change.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use base::cost::Mutex;
use base::egress::OutboundProxy;
use client::{
    AddressBlock, Login, RegistryVendor, RemoteOrigin, UpstreamClient, UpstreamConfig, UpstreamCredentials,
    UpstreamError, UpstreamIo, UpstreamSecret, UpstreamStatistics,
};
use model::{UpstreamEntry, answers_at};
use protocol::io::FileSystem;
use protocol::record::governed;

use crate::upstream_kind::UpstreamLogin;

/// The upstream settings that are local to this node.
#[derive(Clone, Debug, Default)]
pub struct LocalUpstreamSettings {
    /// The directory of credential files and helper programs, named after the upstreams.
    pub credentials: Option<PathBuf>,
    /// The HTTP proxy for all upstreams.
    pub through: Option<OutboundProxy>,
}

#[derive(Debug, Default)]
pub(super) struct Clients {
    open: Mutex<BTreeMap<u32, (UpstreamEntry, UpstreamClient)>>,
    /// The bytes and requests of closed clients, by upstream.
    past: Mutex<BTreeMap<u32, (u64, u64)>>,
}

impl Clients {
    /// Returns the open client for an upstream's current settings.
    pub(crate) fn open(&self, is: &UpstreamEntry) -> Option<UpstreamClient> {
        let open = self.open.lock();
        open.get(&is.id).filter(|(known, _)| known == is).map(|(_, client)| client.clone())
    }

    /// Creates an upstream's client, unless a concurrent call already did.
    pub(super) fn make(
        &self,
        is: &UpstreamEntry,
        terms: UpstreamConfig,
        io: UpstreamIo,
    ) -> Result<UpstreamClient, UpstreamError> {
        let made = UpstreamClient::new(terms, io)?;
        let mut open = self.open.lock();
        if let Some((known, client)) = open.get(&is.id)
            && known == is
        {
            return Ok(client.clone());
        }
        self.gone(open.insert(is.id, (Arc::clone(is), made.clone())));
        Ok(made)
    }

    /// Drops a client after its login changed, so that the next request uses a new one.
    pub(super) fn close(&self, id: u32) {
        let gone = self.open.lock().remove(&id);
        self.gone(gone);
    }

    fn gone(&self, client: Option<(UpstreamEntry, UpstreamClient)>) {
        if let Some((is, client)) = client {
            let UpstreamStatistics { bytes, requests, .. } = client.standing();
            let mut past = self.past.lock();
            let sums = past.entry(is.id).or_default();
            *sums = (sums.0 + bytes, sums.1 + requests);
        }
    }

    /// Sums the bytes and requests of all past and present clients of the chosen upstreams.
    pub(super) fn totals(&self, is_chosen: impl Fn(u32) -> bool) -> (u64, u64) {
        let open = self.open.lock();
        let past = self.past.lock();
        let now = open.iter().filter(|(id, _)| is_chosen(**id)).map(|(_, (_, client))| client.standing());
        let before = past.iter().filter(|(id, _)| is_chosen(**id)).map(|(_, sums)| *sums);
        now.map(|how| (how.bytes, how.requests)).chain(before).fold((0, 0), |all, one| (all.0 + one.0, all.1 + one.1))
    }

    /// Returns the statistics of each upstream that was used, by id.
    pub(super) fn standings(&self) -> Vec<(UpstreamEntry, UpstreamStatistics)> {
        let open = self.open.lock();
        open.values().map(|(is, client)| (Arc::clone(is), client.standing())).collect()
    }
}

/// Returns the client configuration for an upstream's kind and address.
pub(super) fn terms_of(is: &governed::Upstream) -> Result<UpstreamConfig, UpstreamError> {
    let wrong = |error: &dyn std::fmt::Display| UpstreamError::Terms(error.to_string());
    let origin = answers_at(is).parse().map_err(|error| wrong(&error))?;
    // Harbor's other kinds behave like a plain registry.
    let kind = is.kind.parse().unwrap_or(RegistryVendor::Registry);
    kind.terms(Some(origin)).map_err(|error| wrong(&error))
}

/// Builds an upstream's client configuration from its settings and the node's local ones. `given_for`: the registry
/// that the operator's credentials are for.
pub(super) fn terms(
    is: &governed::Upstream,
    login: Option<UpstreamLogin>,
    own: &LocalUpstreamSettings,
    given_for: Option<RemoteOrigin>,
    fs: &dyn FileSystem,
) -> Result<UpstreamConfig, UpstreamError> {
    let mut terms = terms_of(is)?;
    login.as_ref().map_or(Ok(()), |login| login.check(is)).map_err(UpstreamError::Terms)?;
    terms.realms.extend(is.realms.iter().filter(|realm| !terms.realms.contains(realm)).cloned().collect::<Vec<_>>());
    if is.private {
        terms.open.extend(AddressBlock::PRIVATE);
    } else if let Ok(typed) = terms.origin.host().parse::<IpAddr>()
        && base::egress::cidr::is_private(typed)
    {
        // An address that was entered literally is intended. This allows only that address.
        terms.open.extend(typed.to_string().parse::<AddressBlock>());
    }
    terms.trust.authorities = is.certificates.clone().into_bytes();
    terms.trust.insecure = is.insecure;
    terms.through.clone_from(&own.through);
    if let Some(connections) = is.limits.connections {
        // At least two, since one is reserved for small requests.
        terms.limits.connections = (connections as usize).max(2);
    }
    terms.limits.requests_per_minute = is.limits.requests.map_or(0, u64::from);
    terms.limits.bytes_per_second = is.limits.bytes.unwrap_or_default();
    // The operator's credential files take precedence over the stored login.
    terms.credentials = operators(is, own, fs).unwrap_or_else(|| kept(login));
    terms.checks_refusals = true;
    terms.given_for = given_for;
    Ok(terms)
}

/// Returns the credentials from the operator's files for an upstream.
pub(super) fn operators(
    is: &governed::Upstream,
    own: &LocalUpstreamSettings,
    fs: &dyn FileSystem,
) -> Option<UpstreamCredentials> {
    let is_file = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    let model = own.credentials.as_ref().filter(|_| is.name.chars().all(is_file) && !is.name.starts_with('.'))?;
    // Such a name would have another upstream's helper read as a password.
    if matches!(is.name.rsplit_once('.'), Some((_, "helper" | "allow" | "aws-role"))) {
        return None;
    }
    // A file system that ignores case would give the login of `hub` to an upstream `HUB`.
    let is_spelt_so = |path: &PathBuf| {
        fs.list(model).map_or(true, |all| all.iter().any(|entry| path.file_name() == Some(entry.name.as_ref())))
    };
    let there = |path: &PathBuf| fs.file_len(path).is_ok_and(|len| len.is_some()) && is_spelt_so(path);
    let file = |suffix: &str| Some(model.join(format!("{}{suffix}", is.name))).filter(there);
    file(".helper")
        .map(UpstreamCredentials::Helper)
        .or_else(|| file(".aws-role").map(UpstreamCredentials::AwsRole))
        .or_else(|| file("").map(UpstreamCredentials::File))
}

/// Converts the stored login to credentials.
fn kept(login: Option<UpstreamLogin>) -> UpstreamCredentials {
    login.map_or(UpstreamCredentials::Anonymous, |login| {
        let secret = UpstreamSecret::new(login.password.reveal());
        // An identity token has no user name.
        if login.user.is_empty() {
            UpstreamCredentials::Fixed(Login::Identity(secret))
        } else {
            UpstreamCredentials::Fixed(Login::Password { name: login.user, secret })
        }
    })
}
