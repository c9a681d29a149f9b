//! This node's server certificate, when the mesh's own CA issues it.
//!
//! State: the site's CA certificate and key, stored in `identity/ca`, and the server certificate in use. The first
//! handshake after two months renews it, without the uplink or a restart.

use std::sync::{Arc, MutexGuard};

use base::config::HostPattern;
use base::cost::Mutex;
use base::os::CorrectedClock;
use protocol::io::{Clock, Entropy};
use protocol::record::MeshId;
use protocol::{Timestamp, canonical};
use rustls::crypto::{CryptoProvider, ring};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use storage::identity::{IdentityError, IdentityFiles};
use tls::{CertificateSource, Problem, Status, validity_of};

use crate::ca::{Authority, Certified, NotCertified, Shown};

/// The site's CA and its current server certificate.
#[derive(Debug)]
pub struct Certificates {
    wanted: Vec<HostPattern>,
    identity_files: IdentityFiles,
    clock: Arc<CorrectedClock>,
    entropy: Arc<dyn Entropy>,
    provider: CryptoProvider,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    authority: Option<Arc<Authority>>,
    shown: Option<Shown>,
}

impl Certificates {
    /// Loads the stored CA. `begins` is the mesh that this node founded, whose CA it creates if there is none.
    pub fn open(
        identity_files: IdentityFiles,
        wanted: Vec<HostPattern>,
        begins: Option<MeshId>,
        clock: Arc<CorrectedClock>,
        entropy: Arc<dyn Entropy>,
    ) -> Result<Arc<Self>, IdentityError> {
        let kept = identity_files
            .ca()?
            .map(|bytes| canonical::decode(&bytes).ok().and_then(|kept| Authority::of_kept(kept).ok()));
        let authority = match kept {
            Some(authority) => Some(Arc::new(authority.ok_or_else(|| identity_files.damaged_ca())?)),
            None => None,
        };
        let state = Mutex::new(State { authority, shown: None });
        let provider = ring::default_provider();
        let certificates = Arc::new(Self { wanted, identity_files, clock, entropy, provider, state });
        if let Some(mesh) = begins.filter(|_| certificates.authority().is_none()) {
            let made = Authority::of_mesh(&mesh, certificates.clock.now(), &*certificates.entropy);
            if let Err(error) = made.and_then(|made| certificates.keep(made)) {
                tracing::error!(%error, "the mesh's CA can't be created, so it issues no HTTPS certificates");
            }
        }
        Ok(certificates)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// This site's CA, once it has one.
    #[must_use]
    pub fn authority(&self) -> Option<Arc<Authority>> {
        self.state().authority.clone()
    }

    /// Stores a new CA for this site, and then uses it.
    ///
    /// # Errors
    /// [`NotCertified::Kept`].
    pub fn keep(&self, authority: Authority) -> Result<(), NotCertified> {
        self.identity_files.keep_ca(&canonical::encode(&authority.keep())).map_err(std::io::Error::other)?;
        *self.state() = State { authority: Some(Arc::new(authority)), shown: None };
        Ok(())
    }

    /// Issues a CA certificate for these names to another site; `None` if this site has no CA yet, or issuing fails.
    #[must_use]
    pub fn certify(&self, key: &[u8], subject: &str, names: Vec<String>) -> Option<Certified> {
        let certified = self.authority()?.certify(key, subject, names, self.clock.now(), &*self.entropy);
        certified
            .inspect_err(
                |error| tracing::warn!(%error, subject, "a site's CA certificate for HTTPS could not be issued"),
            )
            .ok()
    }

    /// Returns the server certificate, renewing it if it is due.
    fn shown(&self) -> Option<Arc<CertifiedKey>> {
        // Dated before an unconfirmed jump, it is valid on both sides of it.
        let now = Timestamp(self.clock.now().0.saturating_sub(self.clock.jump().as_secs() * 1000));
        let mut state = self.state();
        let is_due = state.shown.as_ref().is_none_or(|shown| !shown.current.contains(&now));
        if let Some(authority) = state.authority.clone().filter(|_| is_due) {
            match authority.show(&self.wanted, now, &*self.entropy, &self.provider) {
                Ok(shown) => {
                    let left_out: Vec<String> = shown.left_out.iter().map(ToString::to_string).collect();
                    if !left_out.is_empty() {
                        let names = left_out.join(", ");
                        tracing::warn!(names, "an authority must allow these names with the site label https=NAME");
                    }
                    tracing::info!("this site has a new HTTPS certificate from the mesh's own CA");
                    state.shown = Some(shown);
                }
                Err(error) => tracing::error!(%error, "no new HTTPS certificate: the old one stays, if there is one"),
            }
        }
        state.shown.as_ref().map(|shown| Arc::clone(&shown.key))
    }
}

impl CertificateSource for Certificates {
    fn own_root(&self) -> Option<String> {
        self.authority().map(|authority| authority.root())
    }

    fn status(&self) -> Status {
        let validity = self.shown().and_then(|key| validity_of(&key));
        let missing_names: Vec<_> =
            self.state().shown.iter().flat_map(|it| &it.left_out).map(ToString::to_string).collect();
        let problem = missing_names.first().map(|name| Problem {
            cause: format!("it lacks {}, which no label of this site allows", missing_names.join(", ")),
            fix: format!("at an authority: portolan mesh label SITE https={name} (https.2 for a second name)"),
        });
        let overdue = self.authority().filter(|it| it.is_overdue(self.clock.now())).map(|_| Problem {
            cause: "no authority has extended it: none is reachable, or their own certificates end too".into(),
            fix: "connect this site to an authority, and follow `portolan problem list` there".into(),
        });
        Status {
            source: "mesh".into(),
            validity,
            refused: problem.is_some(),
            missing_names,
            problem: problem.or(overdue),
            next_attempt: None,
        }
    }
}

impl ResolvesServerCert for Certificates {
    fn resolve(&self, _hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.shown()
    }
}
