//! Sessions with directories, and their reachability from this node. State: one entry for each directory.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use base::cost::Mutex;
use base::workers::slots::{Tenant, WorkLimits, WorkSlots};
use client::Trust;
use protocol::Timestamp;
use protocol::record::governed::LdapDirectory;
use rustls::ClientConfig;
use storage::secrets::SecretSlot;

use crate::ldap::{LdapAccess, LdapFailure, LdapServer, LdapSession, LdapTransport};
use crate::{Authenticator, ClientSecret};

/// The limits on concurrent directory log-ins of users with an account.
const KNOWN_NAMES: WorkLimits = WorkLimits { slots: 32, slots_each: 16, waiting: 1024, waiting_each: 256 };
/// The same for other names. Anybody can invent those without limit, so they have their own queue.
const NEW_NAMES: WorkLimits = WorkLimits { slots: 16, slots_each: 8, waiting: 1024, waiting_each: 256 };
/// The limits on concurrent log-ins that a site sends to authorities, with and without an account. They are low, so
/// that the link stays free for blobs and changes.
const KNOWN_ON_LINK: WorkLimits = WorkLimits { slots: 4, slots_each: 2, ..KNOWN_NAMES };
const NEW_ON_LINK: WorkLimits = WorkLimits { slots: 2, slots_each: 1, ..NEW_NAMES };
/// The number of lock stripes for writing accounts.
const LOCKS: usize = 16;

/// The outcome of this node's last contact with a directory.
#[derive(Clone, Debug, Default)]
pub struct DirectoryContact {
    /// The time of the last connection attempt.
    pub tried: Option<Timestamp>,
    /// The error of that attempt.
    pub failure: Option<String>,
    /// The time at which all users of the directory were last read.
    pub refreshed: Option<Timestamp>,
    /// The error of the last refresh. A log-in that connects does not change it.
    pub refresh_failure: Option<String>,
    server: Option<LdapServer>,
    /// The TLS configuration, with the settings that it was made from.
    tls: Option<((String, bool), Arc<ClientConfig>)>,
}

#[derive(Debug)]
pub(super) struct Contacts {
    directories: Mutex<BTreeMap<u32, DirectoryContact>>,
    pub(super) known_names: WorkSlots,
    pub(super) new_names: WorkSlots,
    pub(super) known_on_link: WorkSlots,
    pub(super) new_on_link: WorkSlots,
    /// Two first log-ins of one user must not each create a verifier: the second would invalidate the first.
    pub(super) writing: [tokio::sync::Mutex<()>; LOCKS],
    /// The monotonic time of the last unanswered log-in, and whether it had to wait, by directory. `None` is for names
    /// without an account.
    unanswered: Mutex<BTreeMap<Option<u32>, (Duration, bool)>>,
}

impl Default for Contacts {
    fn default() -> Self {
        let (directories, writing, unanswered) = Default::default();
        let (known_names, new_names) = (WorkSlots::new(KNOWN_NAMES), WorkSlots::new(NEW_NAMES));
        let (known_on_link, new_on_link) = (WorkSlots::new(KNOWN_ON_LINK), WorkSlots::new(NEW_ON_LINK));
        Self { directories, known_names, new_names, known_on_link, new_on_link, writing, unanswered }
    }
}

/// Returns the tenant whose share of the slots a log-in uses.
pub(super) fn tenant_of(address: Option<std::net::IpAddr>) -> Tenant {
    Tenant::Address(address.unwrap_or(std::net::Ipv6Addr::UNSPECIFIED.into()))
}

impl Contacts {
    pub(super) fn unanswered(&self) -> MutexGuard<'_, BTreeMap<Option<u32>, (Duration, bool)>> {
        self.unanswered.lock()
    }

    pub(super) fn directories(&self) -> MutexGuard<'_, BTreeMap<u32, DirectoryContact>> {
        self.directories.lock()
    }
}

impl Authenticator {
    /// The purpose under which the passwords of search accounts are sealed.
    pub const SEARCH_PASSWORD: &str = "ldap-search-password";

    /// Returns the binding of a search password, which prevents unsealing it for other servers or for weaker
    /// encryption.
    #[must_use]
    pub fn search_password_binding(directory: &LdapDirectory) -> String {
        let LdapDirectory { servers, referral_servers, plain, insecure, bind_dn, .. } = directory;
        serde_json::json!([servers, referral_servers, plain, insecure, bind_dn]).to_string()
    }

    /// Returns the secret slot of a search password. Governed kinds name their secrets in this way.
    #[must_use]
    pub fn search_password_slot(directory: &LdapDirectory) -> SecretSlot {
        let slot = SecretSlot::new(Self::SEARCH_PASSWORD, &format!("{}.{}", directory.created.0, directory.id));
        slot.bound_to(Self::search_password_binding(directory))
    }

    /// Returns the password with which this site searches a directory: empty at an authority if searches are anonymous.
    /// `None`: this site does not query the directory.
    pub fn search_password(&self, directory: &LdapDirectory) -> Option<ClientSecret> {
        if directory.bind_dn.is_empty() {
            return self.parts.model.may_govern().then(|| ClientSecret::new(""));
        }
        let sealed = self.parts.store.secrets().get(&Self::search_password_slot(directory));
        let bytes = sealed.inspect_err(|error| tracing::error!(%error, "a search password can't be read")).ok()??;
        String::from_utf8(bytes).ok().map(ClientSecret::new)
    }

    /// Returns the outcome of this node's last contact with a directory.
    #[must_use]
    pub fn directory_contact(&self, id: u32) -> DirectoryContact {
        self.outside.as_ref().and_then(|reach| reach.contacts.directories().get(&id).cloned()).unwrap_or_default()
    }

    /// Opens a session with a directory, and does `work` in it. Each step may take `patience`.
    ///
    /// The work has a task of its own, because the LDAP library panics on some malformed answers. It ends when the caller
    /// stops waiting.
    pub async fn with_directory<T, F>(
        &self,
        (directory, password): (&LdapDirectory, ClientSecret),
        patience: Duration,
        work: impl FnOnce(LdapSession) -> F + Send + 'static,
    ) -> Result<T, LdapFailure>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, LdapFailure>> + Send + 'static,
    {
        let reach = Arc::clone(self.reach().map_err(|failure| LdapFailure(failure.to_string()))?);
        let (clock, tasks, known) = (&self.parts.clock, &self.parts.tasks, self.directory_contact(directory.id));
        let terms = (directory.certificates.clone(), directory.insecure);
        let tls = match known.tls.filter(|(made_for, _)| *made_for == terms) {
            Some((_, tls)) => tls,
            None => {
                let trust = Trust { authorities: terms.0.clone().into_bytes(), client: None, insecure: terms.1 };
                let clock = Arc::clone(clock);
                let made = tasks.run_blocking("read certificates", move || client::bare_tls(&trust, clock)).await;
                Arc::new(made.map_err(|lost| lost.to_string()).and_then(|made| made).map_err(LdapFailure)?)
            }
        };
        let (id, name, tried) = (directory.id, directory.name.clone(), Some(clock.now()));
        // Settings that are only being tested have the id 0.
        reach.contacts.directories().entry(id).or_default().tls = Some((terms, Arc::clone(&tls)));
        let transport =
            LdapTransport { network: Arc::clone(&reach.network), clock: Arc::clone(clock), tasks: tasks.clone() };
        let access =
            LdapAccess { model: directory.clone(), password, tls, preferred: known.server, patience, transport };
        let session = async move {
            let opened = LdapSession::open(access).await;
            let failure = opened.as_ref().err().map(ToString::to_string);
            if let Some(contact) = reach.contacts.directories().get_mut(&id) {
                if let Some(why) = failure.as_ref().filter(|_| contact.failure != failure && id != 0) {
                    tracing::warn!(directory = name, why, "a directory can't be asked");
                }
                contact.server = opened.as_ref().ok().map(|session| session.server().clone());
                (contact.tried, contact.failure) = (tried, failure);
            }
            work(opened?).await
        };
        let (_waiting, gone) = tokio::sync::oneshot::channel::<()>();
        let guarded = async move {
            tokio::select! {
                outcome = Box::pin(session) => outcome,
                _ = gone => Err(LdapFailure("nobody waits for the answer".into())),
            }
        };
        let outcome = tasks.run("ask a directory", guarded).await;
        outcome.unwrap_or_else(|_| Err(LdapFailure("the server's answer is not valid LDAP".into())))
    }

    /// The default timeout of a directory.
    pub const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5);

    /// The timeout of one step outside a log-in.
    #[must_use]
    pub const fn directory_patience(directory: &LdapDirectory) -> Duration {
        if directory.timeout == 0 { Self::DEFAULT_TIMEOUT } else { Duration::from_secs(directory.timeout) }
    }
}
