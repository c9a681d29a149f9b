//! Binds each of the operator's credential files to a registry. A file that names no registry is bound to the one it
//! was first used with, even if its upstream changes later: the right to edit an upstream gives no access to its
//! password. Every file is also bound to the [`Exposure`] of its first use; the operator widens that in `NAME.allow`
//! beside it.
//!
//! State: [`CredentialBindings`] owns the bindings, and stores each before it takes effect.

use std::collections::BTreeMap;
use std::sync::Arc;

use base::cost::Mutex;
use client::{RemoteOrigin, UpstreamError, read_credentials};
use model::UpstreamEntry;
use protocol::record::governed;
use storage::state_file::StateFile;

use crate::clients::{operators, terms_of};
use crate::exposure::Exposure;
use crate::{Inner, ProxyCache};

/// The name of the state file.
const NAME: &str = "logins";

/// Maps a file's name to its registry, and its [`exposure_key`] to its settings.
#[derive(Debug)]
pub(super) struct CredentialBindings {
    note: StateFile,
    known: Mutex<BTreeMap<String, String>>,
}

/// No file has a slash in its name.
fn exposure_key(name: &str) -> String {
    format!("{name}/exposure")
}

impl CredentialBindings {
    /// Loads the stored bindings. Blocks on the disk.
    pub(super) fn open(beside: &StateFile) -> Self {
        let note = beside.beside(NAME);
        let known = note.read().unwrap_or_else(|error| {
            tracing::warn!(%error, "the list that ties credential files to registries can't be read; rebuilding it");
            None
        });
        let known = known.as_deref().and_then(|text| postcard::from_bytes(text).ok()).unwrap_or_default();
        Self { note, known: Mutex::new(known) }
    }

    fn exposure(&self, name: &str) -> Option<String> {
        self.known.lock().get(&exposure_key(name)).cloned()
    }

    /// Whether a credential file of this name has ever been used.
    pub(super) fn is_bound(&self, name: &str) -> bool {
        self.known.lock().contains_key(name)
    }

    fn of(&self, name: &str) -> Option<RemoteOrigin> {
        self.known.lock().get(name)?.parse().ok()
    }
}

impl ProxyCache {
    /// Binds a credential file before its upstream is changed or deleted.
    pub(crate) async fn settle_login(&self, upstream: &governed::Upstream) {
        self.0.given_for(upstream).await;
    }
}

impl Inner {
    /// Like [`Inner::given_for`], but fails if the upstream's settings would expose the login further than the operator
    /// allowed.
    pub(super) async fn file_login_for(
        &self,
        upstream: &governed::Upstream,
    ) -> Result<Option<RemoteOrigin>, UpstreamError> {
        let (Some(origin), Some(model)) = (self.given_for(upstream).await, &self.parts.own.credentials) else {
            return Ok(None);
        };
        let (now, first) = (Exposure::of(upstream), self.bindings.exposure(&upstream.name).unwrap_or_default());
        if now.beyond(&first).is_empty() {
            return Ok(Some(origin));
        }
        let name = format!("{}.allow", upstream.name);
        let (fs, path) = (Arc::clone(&self.parts.fs), model.join(&name));
        let read = self.parts.scope.run_blocking("read allowed settings", move || read_credentials(&*fs, &path)).await;
        let allowed = read.ok().and_then(Result::ok).unwrap_or_default();
        let missing = now.beyond(&format!("{first}\n{allowed}"));
        if missing.is_empty() {
            return Ok(Some(origin));
        }
        let cause = format!(
            "the upstream's settings changed after its login file was first used: to accept that, write these lines \
             into a readable file {name} beside it: {}",
            missing.join(", ")
        );
        Err(UpstreamError::Credentials { host: origin.host().into(), cause })
    }

    /// Returns the registry that an upstream's file or helper is bound to, and binds it on first use.
    async fn given_for(&self, upstream: &governed::Upstream) -> Option<RemoteOrigin> {
        operators(upstream, &self.parts.own, &*self.parts.fs)?;
        if self.bindings.exposure(&upstream.name).is_some() {
            return self.bindings.of(&upstream.name);
        }
        let origin = terms_of(upstream).ok()?.origin;
        let text = {
            let mut known = self.bindings.known.lock();
            known.entry(upstream.name.clone()).or_insert_with(|| origin.to_string());
            known.entry(exposure_key(&upstream.name)).or_insert_with(|| Exposure::of(upstream).text());
            postcard::to_stdvec(&*known).unwrap_or_default()
        };
        let note = self.bindings.note.clone();
        let written = self.parts.scope.run_blocking("note what a login is for", move || note.write(&text)).await;
        if let Ok(Err(error)) = written {
            tracing::warn!(upstream = upstream.name, %error,
                "the registry that a credential file belongs to can't be saved");
        }
        self.bindings.of(&upstream.name)
    }

    /// Binds the files of all upstreams that have one.
    pub(super) async fn settle_logins(&self) {
        if self.parts.own.credentials.is_none() {
            return;
        }
        let all: Vec<UpstreamEntry> = self.parts.model.read(|snapshot| snapshot.upstreams().all().cloned().collect());
        for upstream in all.iter().filter(|upstream| self.bindings.exposure(&upstream.name).is_none()) {
            self.given_for(upstream).await;
        }
    }
}
