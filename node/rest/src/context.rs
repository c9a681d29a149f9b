//! The state of the REST API, and the context that its handlers get.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use auth::Authenticator;
use auth::policy::Authorizer;
use base::workers::slots::Tenant;
use features::Services;
use futures::TryFutureExt as _;
use protocol::{Reference, RepositoryName};
use server::body::Receiving;
use server::context::RequestContext;
use server::{Api, ApiFuture, AppState, HttpParts, Response, list_queries};
use storage::Health;
use wiring::Handles;

use crate::changes::ChangeShares;
use crate::dry_runs::DryRuns;
use crate::error::Error;
use crate::forward_limits::ForwardLimits;
use crate::live::events::StreamSlots;
use crate::{deletes, router};

type Answer = Result<Response, server::error::Error>;

/// The REST API of one node.
#[derive(Debug)]
pub struct RestApi {
    pub(crate) services: Services,
    /// Each tenant's share of the changes in progress.
    pub(crate) changes: ChangeShares,
    /// The open event streams.
    pub(crate) streams: StreamSlots,
    /// Requests that wait for another site.
    pub(crate) forwards: ForwardLimits,
    pub(crate) dry_runs: DryRuns,
}

impl RestApi {
    /// Creates the API over these services.
    #[must_use]
    pub fn new(services: Services) -> Arc<Self> {
        Arc::new(Self {
            services,
            changes: ChangeShares::new(),
            streams: StreamSlots::new(),
            forwards: ForwardLimits::new(),
            dry_runs: DryRuns::new(),
        })
    }

    /// Returns the dependencies of an HTTP server that serves this API.
    #[must_use]
    pub fn http_parts(
        self: &Arc<Self>,
        node: &Handles,
        authenticator: Arc<Authenticator>,
        health: Health,
    ) -> HttpParts {
        HttpParts {
            registry: Arc::clone(&self.services.registry),
            projects: Arc::clone(&self.services.projects),
            audit: Arc::clone(&node.audit),
            site: Arc::clone(&node.site),
            model: Arc::clone(&node.model),
            api: Arc::<Self>::clone(self),
            authorizer: Authorizer::new(Arc::clone(&node.model)),
            authenticator,
            health,
            scope: node.scope.clone(),
            metrics: Arc::clone(&node.metrics),
            clock: Arc::clone(&node.clock),
            entropy: Arc::clone(&node.entropy),
            settings: server::HttpSettings::new(&node.config),
        }
    }
}

impl Api for RestApi {
    fn answer<'a>(
        self: Arc<Self>,
        call: &'a mut RequestContext,
        body: &'a mut Receiving,
    ) -> ApiFuture<'a, (&'static str, Answer)> {
        Box::pin(async move {
            let (label, outcome) = router::answer(self, call, body).await;
            (label, outcome.map_err(|Error(error)| error))
        })
    }

    fn delete<'a>(
        self: Arc<Self>,
        call: &'a RequestContext,
        (name, reference): (&'a RepositoryName, &'a Reference),
        here: ApiFuture<'a, Answer>,
    ) -> ApiFuture<'a, Answer> {
        Box::pin(async move {
            let (call, here) = (ApiContext::new(call.clone(), self), async { Ok(here.await?) });
            deletes::of_client(&call, name, reference, here).await.map_err(|Error(error)| error)
        })
    }
}

/// A request, with the services that its handler may call.
#[derive(Clone, Debug)]
pub(crate) struct ApiContext {
    request: RequestContext,
    pub(crate) api: Arc<RestApi>,
}

impl ApiContext {
    pub(crate) const fn new(request: RequestContext, api: Arc<RestApi>) -> Self {
        Self { request, api }
    }

    pub(crate) fn services(&self) -> &Services {
        &self.api.services
    }
}

impl Deref for ApiContext {
    type Target = RequestContext;

    fn deref(&self) -> &RequestContext {
        &self.request
    }
}

impl DerefMut for ApiContext {
    fn deref_mut(&mut self) -> &mut RequestContext {
        &mut self.request
    }
}

/// Runs a list or a search in the caller's turn: see [`list_queries`].
pub(crate) async fn list_query<T: Send + 'static, F: Future<Output = Result<T, Error>>>(
    call: &ApiContext,
    query: impl FnOnce(ApiContext) -> F + Send + 'static,
) -> Result<T, Error> {
    let own = call.clone();
    list_query_for(&call.app, list_queries::tenant(call), move || query(own)).await
}

/// As [`list_query`], for work that outlives its request.
pub(crate) async fn list_query_for<T: Send + 'static, F: Future<Output = Result<T, Error>>>(
    app: &AppState,
    tenant: Tenant,
    query: impl FnOnce() -> F + Send + 'static,
) -> Result<T, Error> {
    Ok(list_queries::answer_for(app, tenant, move || query().map_err(|Error(error)| error)).await?)
}
