//! The clients of upstreams, one for each as it is described now. State: [`Clients`] owns them; what they know (connections,
//! tokens, health) goes with them when an upstream is described anew.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::{Arc, PoisonError};

use ground::cost::Mutex;
use ground::egress::OutboundProxy;
use protocol::record::governed;
use protocol::seam::FileSystem;

use super::super::governed::UpstreamLogin;
use crate::directory::{UpstreamEntry, answers_at};
use crate::proxy::{
    AddressBlock, Login, RegistryVendor, RemoteOrigin, UpstreamClient, UpstreamCredentials, UpstreamError,
    UpstreamSeams, UpstreamSecret, UpstreamStatistics, UpstreamTerms,
};

/// What of an upstream is this node's own to know.
#[derive(Clone, Debug, Default)]
pub struct LocalUpstreamSettings {
    /// Where files and programs are that hold or give credentials, by the names of upstreams.
    pub credentials: Option<PathBuf>,
    /// The HTTP proxy on the way to all of them.
    pub through: Option<OutboundProxy>,
}

#[derive(Debug, Default)]
pub(super) struct Clients {
    open: Mutex<BTreeMap<u32, (UpstreamEntry, UpstreamClient)>>,
    /// Bytes and requests of clients that are gone, by upstream.
    past: Mutex<BTreeMap<u32, (u64, u64)>>,
}

impl Clients {
    /// The client that is open for an upstream as it is described now.
    pub(super) fn open(&self, is: &UpstreamEntry) -> Option<UpstreamClient> {
        let open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        open.get(&is.id).filter(|(known, _)| known == is).map(|(_, client)| client.clone())
    }

    /// Makes the client of an upstream, unless another was faster.
    pub(super) fn make(
        &self,
        is: &UpstreamEntry,
        terms: UpstreamTerms,
        seams: UpstreamSeams,
    ) -> Result<UpstreamClient, UpstreamError> {
        let made = UpstreamClient::new(terms, seams)?;
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((known, client)) = open.get(&is.id)
            && known == is
        {
            return Ok(client.clone());
        }
        self.gone(open.insert(is.id, (Arc::clone(is), made.clone())));
        Ok(made)
    }

    /// By what this node logs in has changed: the next question is put by another client.
    pub(super) fn close(&self, id: u32) {
        let gone = self.open.lock().unwrap_or_else(PoisonError::into_inner).remove(&id);
        self.gone(gone);
    }

    fn gone(&self, client: Option<(UpstreamEntry, UpstreamClient)>) {
        if let Some((is, client)) = client {
            let UpstreamStatistics { bytes, requests, .. } = client.standing();
            let mut past = self.past.lock().unwrap_or_else(PoisonError::into_inner);
            let sums = past.entry(is.id).or_default();
            *sums = (sums.0 + bytes, sums.1 + requests);
        }
    }

    /// Bytes and requests of all clients there ever were for the chosen upstreams.
    pub(super) fn totals(&self, is_chosen: impl Fn(u32) -> bool) -> (u64, u64) {
        let open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        let past = self.past.lock().unwrap_or_else(PoisonError::into_inner);
        let now = open.iter().filter(|(id, _)| is_chosen(**id)).map(|(_, (_, client))| client.standing());
        let before = past.iter().filter(|(id, _)| is_chosen(**id)).map(|(_, sums)| *sums);
        now.map(|how| (how.bytes, how.requests)).chain(before).fold((0, 0), |all, one| (all.0 + one.0, all.1 + one.1))
    }

    /// How each that was asked does, by id.
    pub(super) fn standings(&self) -> Vec<(UpstreamEntry, UpstreamStatistics)> {
        let open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        open.values().map(|(is, client)| (Arc::clone(is), client.standing())).collect()
    }
}

/// The terms of an upstream of its kind at its place.
pub(super) fn terms_of(is: &governed::Upstream) -> Result<UpstreamTerms, UpstreamError> {
    let wrong = |error: &dyn std::fmt::Display| UpstreamError::Terms(error.to_string());
    let origin = answers_at(is).parse().map_err(|error| wrong(&error))?;
    // Kinds that Harbor has names for and that differ in nothing.
    let kind = is.kind.parse().unwrap_or(RegistryVendor::Registry);
    kind.terms(Some(origin)).map_err(|error| wrong(&error))
}

/// How an upstream is used, as it is described and as this node knows it. `given_for`: the registry that the operator's
/// credentials are for.
pub(super) fn terms(
    is: &governed::Upstream,
    login: Option<UpstreamLogin>,
    own: &LocalUpstreamSettings,
    given_for: Option<RemoteOrigin>,
    fs: &dyn FileSystem,
) -> Result<UpstreamTerms, UpstreamError> {
    let mut terms = terms_of(is)?;
    login.as_ref().map_or(Ok(()), |login| login.check(is)).map_err(UpstreamError::Terms)?;
    terms.realms.extend(is.realms.iter().filter(|realm| !terms.realms.contains(realm)).cloned().collect::<Vec<_>>());
    if is.private {
        terms.open.extend(AddressBlock::PRIVATE);
    } else if let Ok(typed) = terms.origin.host().parse::<IpAddr>()
        && ground::egress::block::is_private(typed)
    {
        // Whoever wrote it as an address knows where it is. Nothing else there is open by that.
        terms.open.extend(typed.to_string().parse::<AddressBlock>());
    }
    terms.trust.authorities = is.certificates.clone().into_bytes();
    terms.trust.insecure = is.insecure;
    terms.through.clone_from(&own.through);
    if let Some(connections) = is.limits.connections {
        // Two at least: one is kept for what is small.
        terms.limits.connections = (connections as usize).max(2);
    }
    terms.limits.requests_per_minute = is.limits.requests.map_or(0, u64::from);
    terms.limits.bytes_per_second = is.limits.bytes.unwrap_or_default();
    // What an operator put beside the node counts before what was said to it.
    terms.credentials = operators(is, own, fs).unwrap_or_else(|| kept(login));
    terms.given_for = given_for;
    Ok(terms)
}

/// What an operator put beside the node for an upstream.
pub(super) fn operators(
    is: &governed::Upstream,
    own: &LocalUpstreamSettings,
    fs: &dyn FileSystem,
) -> Option<UpstreamCredentials> {
    let is_file = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    let directory = own.credentials.as_ref().filter(|_| is.name.chars().all(is_file) && !is.name.starts_with('.'))?;
    // Such a name would have another upstream's helper read as a password.
    if matches!(is.name.rsplit_once('.'), Some((_, "helper" | "allow" | "aws-role"))) {
        return None;
    }
    // A file system that ignores case would give the login of `hub` to an upstream `HUB`.
    let is_spelt_so = |path: &PathBuf| {
        fs.list(directory).map_or(true, |all| all.iter().any(|entry| path.file_name() == Some(entry.name.as_ref())))
    };
    let there = |path: &PathBuf| fs.file_len(path).is_ok_and(|len| len.is_some()) && is_spelt_so(path);
    let file = |suffix: &str| Some(directory.join(format!("{}{suffix}", is.name))).filter(there);
    file(".helper")
        .map(UpstreamCredentials::Helper)
        .or_else(|| file(".aws-role").map(UpstreamCredentials::AwsRole))
        .or_else(|| file("").map(UpstreamCredentials::File))
}

/// What was said to this node.
fn kept(login: Option<UpstreamLogin>) -> UpstreamCredentials {
    login.map_or(UpstreamCredentials::Anonymous, |login| {
        let secret = UpstreamSecret::new(login.password.reveal());
        // A token that stands for an account has no name beside it.
        if login.user.is_empty() {
            UpstreamCredentials::Fixed(Login::Identity(secret))
        } else {
            UpstreamCredentials::Fixed(Login::Password { name: login.user, secret })
        }
    })
}
