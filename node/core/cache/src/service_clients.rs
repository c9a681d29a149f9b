//! Clients for services beside the node, such as scanners.

use client::{
    AddressBlock, LogConnection, ReceiverUrl, RemoteOrigin, Trust, UpstreamClient, UpstreamConfig, UpstreamError,
    WebhookClient,
};
use protocol::record::governed::Upstream;

use crate::clients::LocalUpstreamSettings;
use crate::{ProxyCache, clients};

impl ProxyCache {
    /// The client of a service that an administrator named. It may be in a private network, and is then reached without
    /// the outbound proxy. Link-local and metadata addresses stay closed.
    ///
    /// # Errors
    /// `UpstreamError::Terms`.
    pub fn service_client(&self, origin: RemoteOrigin, trust: Trust) -> Result<UpstreamClient, UpstreamError> {
        let mut terms = UpstreamConfig::new(origin);
        terms.open.extend(AddressBlock::PRIVATE);
        terms.trust = trust;
        (terms.through, terms.private_is_direct) = (self.0.parts.own.through.clone(), true);
        UpstreamClient::new(terms, self.0.io())
    }

    /// The URL of the HTTP proxy through which this node reaches an upstream.
    pub(crate) async fn proxy_for(&self, upstream: &Upstream) -> Option<String> {
        let parts = &self.0.parts;
        let own = LocalUpstreamSettings { credentials: None, ..parts.own.clone() };
        let terms = clients::terms(upstream, None, &own, None, &*parts.fs).ok()?;
        terms.proxy_for(&terms.origin, &*parts.network, &*parts.clock).await.map(ToString::to_string)
    }

    /// The client of a webhook, for the allowed private networks and the webhook's rule about certificates.
    pub async fn webhook_client(
        &self,
        url: ReceiverUrl,
        terms: (Vec<AddressBlock>, bool),
    ) -> Result<WebhookClient, UpstreamError> {
        WebhookClient::open(url, terms, self.0.parts.own.through.clone(), self.0.io()).await
    }

    /// Whether the rule on private addresses would refuse every delivery to this URL.
    pub async fn is_receiver_closed(&self, url: &ReceiverUrl, allowed: &[AddressBlock]) -> bool {
        url.is_closed(allowed, &self.0.io()).await
    }

    /// A connection to a syslog server, never through the outbound proxy.
    pub async fn log_connection(&self, origin: RemoteOrigin, is_udp: bool) -> Result<LogConnection, UpstreamError> {
        LogConnection::open(origin, is_udp, self.0.io()).await
    }
}
