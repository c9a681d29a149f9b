//! A request of a registry client that is decided and not carried out, for `why denied`. It passes the checks of the real
//! request in their order, and fails with the same error.

use auth::policy::{DeleteRight, Permit, PullRight, PushRight, RepositoryRight, Step};
use auth::{Principal, RepositoryAction};
use cache::CacheError;
use http::StatusCode;
use protocol::{Reference, RepositoryName};
use registry::{ArtifactError, ManifestError};

use super::{manifests, push_guards};
use crate::context::RequestContext;
use crate::error::Error;
use crate::read_only;

/// A request, and the steps that it has passed.
#[derive(Debug)]
pub struct Rehearsal<'a> {
    call: RequestContext,
    /// Whether the real caller may learn about the repository's content.
    pub sees_content: bool,
    name: &'a RepositoryName,
    reference: Option<&'a Reference>,
    /// The findings so far.
    pub steps: Vec<Step>,
}

impl<'a> Rehearsal<'a> {
    /// The request of `account`, about which the caller of `call` asks.
    #[must_use]
    pub fn new(
        call: &RequestContext,
        account: Principal,
        name: &'a RepositoryName,
        reference: Option<&'a Reference>,
    ) -> Self {
        let sees_content = account.kind() == call.principal.kind() || call.may::<PullRight>(name).is_some();
        let mut call = call.clone();
        call.principal = account;
        // The header would ask for an administrator's permit to fill a cache.
        call.head.headers.remove("portolan-fill");
        Self { call, sees_content, name, reference, steps: Vec::new() }
    }

    /// Has a public cache find out whether the account may pull, as the first pull of a visitor does.
    pub async fn visit(&self) {
        if let Some(reference) = self.reference {
            // A failure leaves the repository closed, which the rights then show.
            drop(self.call.check_as_visitor(self.name, reference.clone().into()).await);
        }
    }

    /// Fails as the request of an account that has the right would, unless its name merely does not exist.
    /// `is_short_name`: the name was given without a project.
    pub async fn run(&mut self, action: RepositoryAction, is_short_name: bool) -> Result<(), Error> {
        let call = &self.call;
        call.await_first_records().await?;
        if action != RepositoryAction::Pull {
            read_only::refusal_of_change(call, false).map_or(Ok(()), Err)?;
        }
        call.await_records(|| call.authorizer().awaits_records(&call.principal, self.name)).await?;
        match action {
            RepositoryAction::Pull => self.pull().await,
            RepositoryAction::Push => self.push(is_short_name).await,
            RepositoryAction::Delete => self.delete().await,
        }
    }

    fn note(&mut self, rule: &'static str, outcome: impl Into<String>) {
        self.steps.push(Step { rule, outcome: outcome.into() });
    }

    /// The account's permit; `None` if the caller may not learn what it would lead to.
    fn permit<R: RepositoryRight>(&mut self) -> Result<Option<Permit<R>>, Error> {
        let permit = self.call.permit::<R>(self.name).map_err(|error| {
            match self.call.authorizer().closure(R::ACTION, self.name) {
                Some(reason) => Error::new(StatusCode::FORBIDDEN, "DENIED", reason),
                None => error,
            }
        })?;
        if !self.sees_content {
            self.note("image", "not checked, because you may not pull from the repository");
        }
        Ok(self.sees_content.then_some(permit))
    }

    async fn pull(&mut self) -> Result<(), Error> {
        let Some(permit) = self.permit::<PullRight>()? else { return Ok(()) };
        let registry = self.call.registry();
        let is_pending = matches!(self.reference, Some(Reference::Tag(tag)) if registry.is_tag_held(&permit, tag));
        let outcome = registry.rehearse_pull(&permit, self.reference, &mut self.steps).await;
        match outcome {
            Err(ArtifactError::Manifest(ManifestError::Unknown)) if is_pending => Err(manifests::tag_is_pending()),
            Err(ArtifactError::Manifest(ManifestError::Unknown | ManifestError::Upstream(CacheError::Absent(_)))) => {
                self.note("image", "there is no such image");
                Ok(())
            }
            outcome => Ok(outcome?),
        }
    }

    async fn push(&mut self, is_short_name: bool) -> Result<(), Error> {
        let Some(permit) = self.permit::<PushRight>()? else { return Ok(()) };
        let (call, registry) = (&self.call, self.call.registry());
        if is_short_name {
            push_guards::check_name_without_project(call, self.name, self.reference.and_then(push_guards::tag_of))?;
        }
        push_guards::check_owner(call, &permit)?;
        call.check_membership().await?;
        registry.rehearse_push(&permit, self.reference, &call.id, &mut self.steps).await?;
        let copies = registry.rehearse_copies(&permit).await;
        if let Some(copies) = copies.map_err(|error| manifests::too_few_copies(call, &error))? {
            self.note("copies", format!("it is acknowledged once {copies} have it, and so many are online"));
        }
        Ok(())
    }

    async fn delete(&mut self) -> Result<(), Error> {
        let Some(permit) = self.permit::<DeleteRight>()? else { return Ok(()) };
        let (registry, id) = (self.call.registry(), &self.call.id);
        if let Some(Reference::Digest(digest)) = self.reference
            && let Err(error) = registry.check_not_in_index(self.name, digest)
        {
            let outcome = "a registry client's delete is accepted, but the manifest is served for as long as the index";
            self.steps.push(Step { rule: "index", outcome: outcome.into() });
            return Err(error.into());
        }
        let outcome = match self.reference {
            Some(Reference::Tag(tag)) => registry.rehearse_tag_delete(&permit, tag, id).await.map_err(Error::from),
            Some(Reference::Digest(digest)) => {
                registry.rehearse_manifest_delete(&permit, digest, id).await.map_err(Error::from)
            }
            None => registry.rehearse_repository_delete(&permit, id).await.map_err(Error::from),
        };
        let Err(error) = outcome else { return Ok(()) };
        let why = error.message();
        if error.status() == StatusCode::NOT_FOUND {
            self.note("image", "there is no such image");
        } else if !error.is_for_authority() {
            return Err(error);
        } else if registry.is_cut_off().await {
            return Err(Error::no_authority(why));
        } else {
            self.note(
                "authority",
                format!("{why}: the delete is passed on to an authority, which checks the password"),
            );
        }
        Ok(())
    }
}
