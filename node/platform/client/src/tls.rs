//! TLS to upstreams: trusted roots and client certificates. State: the system's roots, as last read.

use std::sync::Arc;
use std::time::Duration;

use base::cost::Mutex;
use base::os::connector::TrustedServers;
use base::pem;
use protocol::Timestamp;
use protocol::io::Clock;
use rustls::time_provider::TimeProvider;
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::UnixTime;

use crate::config::Trust;

/// Builds the TLS configuration for these settings, or returns an error message for the user.
pub(super) fn config(trust: &Trust, clock: Arc<dyn Clock>) -> Result<ClientConfig, String> {
    let servers = if trust.insecure {
        TrustedServers::Any
    } else if trust.authorities.is_empty() {
        TrustedServers::SignedBy(known(clock.now()))
    } else {
        let given = pem::certificates(&trust.authorities).map_err(|error| format!("the CA can't be used: {error}"))?;
        TrustedServers::Configured(RootCertStore::clone(&known(clock.now())), given)
    };
    let builder = servers.tls_builder(Arc::new(Time(clock)))?;
    let mut config = match &trust.client {
        None => builder.with_no_client_auth(),
        Some(client) => {
            let chain = pem::certificates(&client.chain)
                .map_err(|error| format!("the client certificate can't be used: {error}"))?;
            let key = pem::private_key(client.key.reveal().as_bytes())
                .map_err(|error| format!("the key of the client certificate can't be used: {error}"))?;
            let own = builder.with_client_auth_cert(chain, key);
            own.map_err(|error| format!("the client certificate can't be used: {error}"))?
        }
    };
    // One congestion window for each download: see docs/internals/why/proxy.md.
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(config)
}

/// The same for a protocol other than HTTP.
pub fn bare_tls(trust: &Trust, clock: Arc<dyn Clock>) -> Result<ClientConfig, String> {
    let mut config = config(trust, clock)?;
    config.alpn_protocols.clear();
    Ok(config)
}

/// Returns the operating system's roots. They are read at most once a minute, since every webhook needs them.
fn known(now: Timestamp) -> Arc<RootCertStore> {
    static LAST: Mutex<Option<(Timestamp, Arc<RootCertStore>)>> = Mutex::new(None);
    let mut last = LAST.lock();
    if let Some((_, roots)) = last.as_ref().filter(|(read, _)| read.0.abs_diff(now.0) < 60_000) {
        return Arc::clone(roots);
    }
    let roots = base::os::trusted_certificates::system_roots();
    Arc::clone(&last.insert((now, Arc::new(roots))).1)
}

/// Validates certificates against the node's clock.
#[derive(Debug)]
struct Time(Arc<dyn Clock>);

impl TimeProvider for Time {
    fn current_time(&self) -> Option<UnixTime> {
        Some(UnixTime::since_unix_epoch(Duration::from_millis(self.0.now().0)))
    }
}
