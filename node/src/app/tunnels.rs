//! Tunnels to other sites through the HTTP proxy. State: the last failure, for the log and for a join that fails.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use base::config::Config;
use base::cost::Mutex;
use base::egress::{EgressTarget, OutboundProxy};
use base::os::{RealNetwork, socket_addresses};
use mesh::endpoint::{Endpoint, OpeningTunnel, TuneSocket, TunnelDialer, TunnelStream};
use protocol::io::Clock;

/// The shortest time between two warnings.
const WARN_EVERY: Duration = Duration::from_secs(600);

pub(super) struct ProxyTunnels {
    proxy: OutboundProxy,
    clock: Arc<dyn Clock>,
    /// The last failure, and the earliest time of the next warning.
    failure: Mutex<(Option<String>, Duration)>,
}

impl ProxyTunnels {
    /// Makes the endpoint use the configured proxy, if there is one.
    pub(super) fn install(endpoint: &Endpoint, config: &Config, clock: &Arc<dyn Clock>) -> Option<Arc<Self>> {
        let proxy = config.proxy.outbound().ok()??;
        let tunnels = Arc::new(Self { proxy, clock: Arc::clone(clock), failure: Mutex::default() });
        endpoint.use_tunnels(Arc::<Self>::clone(&tunnels));
        Some(tunnels)
    }

    pub(super) fn last_failure(&self) -> Option<String> {
        self.failure.lock().0.clone()
    }

    fn record(&self, error: &std::io::Error) {
        let now = self.clock.monotonic();
        let mut failure = self.failure.lock();
        failure.0 = Some(error.to_string());
        if now >= failure.1 {
            failure.1 = now + WARN_EVERY;
            tracing::warn!(%error, "an address of another site was not reached through the proxy");
        }
    }
}

impl TunnelDialer for ProxyTunnels {
    fn open(&self, to: SocketAddr, tune: TuneSocket) -> Option<OpeningTunnel<'_>> {
        let host = to.ip().to_canonical().to_string();
        let server = self.proxy.server_for(EgressTarget { secure: true, host: &host, port: to.port() })?;
        Some(Box::pin(async move {
            let opening = async {
                let at = server.address();
                let addresses =
                    socket_addresses(&RealNetwork, at.host, at.port).await.map_err(|why| server.unreachable(why))?;
                let socket = dialler::connect(&*self.clock, addresses, mesh::connect_tcp)
                    .await
                    .map_err(|why| server.unreachable(why))?;
                tune(&socket)?;
                server.enter(socket, EgressTarget { secure: true, host: &host, port: to.port() }).await
            };
            let stream = opening.await.inspect_err(|error| self.record(error))?;
            Ok(Box::new(stream) as Box<dyn TunnelStream>)
        }))
    }
}
