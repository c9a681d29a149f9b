//! Clients for services beside the node, such as scanners. No state.

use super::Mirror;
use crate::proxy::{
    AddressBlock, LogConnection, ReceiverUrl, RemoteOrigin, Trust, UpstreamClient, UpstreamError, UpstreamTerms,
    WebhookClient,
};

impl Mirror {
    /// The client of a service that an administrator named. It may be in a private network, and is then reached without
    /// the outbound proxy. Link-local and metadata addresses stay closed.
    ///
    /// # Errors
    /// [`UpstreamError::Terms`].
    pub(in crate::registry) async fn service_client(
        &self,
        origin: RemoteOrigin,
        insecure: bool,
    ) -> Result<UpstreamClient, UpstreamError> {
        self.service_client_trusting(origin, Trust { insecure, ..Trust::default() }).await
    }

    /// The same, with further trusted certificates.
    pub(in crate::registry) async fn service_client_trusting(
        &self,
        origin: RemoteOrigin,
        trust: Trust,
    ) -> Result<UpstreamClient, UpstreamError> {
        let mut terms = UpstreamTerms::new(origin);
        terms.open.extend(AddressBlock::PRIVATE);
        terms.trust = trust;
        if let Some(proxy) = &self.0.parts.own.through {
            let is_private = match terms.origin.host().parse() {
                Ok(address) => AddressBlock::PRIVATE.iter().any(|block| block.contains(address)),
                Err(_) => self.is_private_name(terms.origin.host()).await,
            };
            terms.through = (!is_private).then(|| proxy.clone());
        }
        UpstreamClient::new(terms, self.0.seams())
    }

    /// The client of a webhook, for the allowed private networks and the webhook's rule about certificates.
    pub(in crate::registry) async fn webhook_client(
        &self,
        url: ReceiverUrl,
        terms: (Vec<AddressBlock>, bool),
    ) -> Result<WebhookClient, UpstreamError> {
        Box::pin(WebhookClient::open(url, terms, self.0.parts.own.through.clone(), self.0.seams())).await
    }

    /// A connection to a syslog server, never through the outbound proxy.
    pub(in crate::registry) async fn log_connection(
        &self,
        origin: RemoteOrigin,
        is_udp: bool,
    ) -> Result<LogConnection, UpstreamError> {
        Box::pin(LogConnection::open(origin, is_udp, self.0.seams())).await
    }
}
