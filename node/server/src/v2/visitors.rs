//! The pulls of callers who are no members of a public cache.
//!
//! They may read only the repositories that the cache has found to be public. So the first request for a repository is
//! refused, the cache asks its upstream, and the request is tried again. Later requests cost nothing extra.

use auth::RepositoryAction;
use auth::policy::PullRight;
use client::ContentSample;
use model::publishing::{Arrival, Audience, WayIn};
use protocol::RepositoryName;

use super::route::Route;
use crate::Response;
use crate::body::Receiving;
use crate::context::RequestContext;
use crate::error::Error;

impl RequestContext {
    /// Has a public cache ask its upstream about a repository that the caller may not pull yet. The permit decides afterwards.
    ///
    /// # Errors
    /// The error that a member's pull would get as well.
    pub async fn check_as_visitor(&self, name: &RepositoryName, sample: ContentSample) -> Result<(), Error> {
        check(self, name, sample, false, "MANIFEST_UNKNOWN").await
    }
}

async fn check(
    call: &RequestContext,
    name: &RepositoryName,
    sample: ContentSample,
    can_log_in: bool,
    absent_code: &'static str,
) -> Result<(), Error> {
    if may_pull(call, name) || !call.authorizer().may_visit(&call.principal, name) {
        return Ok(());
    }
    call.projects().check_region(name)?;
    let tenant = || call.projects().tenant_of(call.principal.kind(), call.principal.actor().via.address);
    // A client that is asked for a password has no anonymous token to come back with, so it waits for the whole answer.
    if can_log_in && call.fetches_tokens_without_ca() {
        drop(Box::pin(call.registry().check_for_visitor(name, sample.clone(), false, tenant())).await);
        if may_pull(call, name) {
            return Ok(());
        }
    }
    let checked = call.registry().check_for_visitor(name, sample, can_log_in, tenant()).await;
    checked.map_err(|error| Error::mirror(error, absent_code))
}

fn may_pull(call: &RequestContext, name: &RepositoryName) -> bool {
    call.authorizer().allows(&call.principal, RepositoryAction::Pull, name)
}

/// Decides again on a pull that was refused, or during which a repository stopped being public.
pub(super) async fn reconsider(
    call: &RequestContext,
    route: &Route,
    body: &mut Receiving,
    answer: Result<Response, Error>,
    can_log_in: bool,
) -> Result<Response, Error> {
    let (name, sample, absent_code) = match route {
        Route::Manifest { name, reference } => (name, reference.clone().into(), "MANIFEST_UNKNOWN"),
        Route::Referrers { name, digest } => (name, ContentSample::Manifest(*digest), "NAME_UNKNOWN"),
        Route::Blob { name, digest } => (name, ContentSample::Blob(*digest), "BLOB_UNKNOWN"),
        Route::Tags { name } => (name, ContentSample::TagList, "NAME_UNKNOWN"),
        Route::Base | Route::Catalog | Route::Uploads { .. } | Route::Upload { .. } => return answer,
    };
    if !call.authorizer().may_visit(&call.principal, name) {
        return answer;
    }
    let mut answer = answer;
    if answer.as_ref().is_err_and(Error::is_without_access) {
        check(call, name, sample, can_log_in, absent_code).await?;
        if may_pull(call, name) {
            answer = super::serve(call, route, body, RepositoryAction::Pull).await;
        }
    }
    // The repository may have closed when the login brought this very image.
    let Err(refusal) = call.permit::<PullRight>(name) else { return answer };
    if may_pull(call, name) {
        return Err(refusal);
    }
    let arrival = Arrival { way: WayIn::Cache, project: name.project(), target: Audience::Public, is_named: false };
    let refusal = match arrival.check(Audience::Private) {
        Err(why) => refusal.remark(why),
        Ok(()) => refusal,
    };
    match call.app.router.get().filter(|router| !router.leads()) {
        // Only the leader asks upstreams.
        Some(follower) => follower.ask_leader_or(call, body, refusal).await,
        None => Err(refusal),
    }
}
