//! Log-ins at `OpenID` Connect providers. State: each provider's discovery data, and the last refresh time of each
//! user.
//!
//! Only an authority with the client secret talks to a provider. Any other site forwards each step to one (`relay`), so
//! a stolen site has no secret and no refresh token, and can't assert a user's identity.

mod check;
pub(crate) mod claims;
mod client;
pub(crate) mod flow;
pub(crate) mod harbor;
pub(crate) mod issuer;
pub(crate) mod refresh;
mod relay;
mod steps;

use std::collections::HashMap;
use std::sync::Arc;

use base::cost::Mutex;
use base::workers::slots::{WorkLimits, WorkSlots};
use model::ModelError;
use serde::{Deserialize, Serialize};

use issuer::IssuerError;

/// Anybody can begin a log-in, and each step may wait for a provider.
const STEPS: WorkLimits = WorkLimits { slots: 32, slots_each: 8, waiting: 1024, waiting_each: 128 };

/// The registry's state for providers.
#[derive(Debug)]
pub(super) struct OidcState {
    /// By the id of the provider.
    described: Mutex<HashMap<u32, Arc<client::Described>>>,
    /// The error of the last request to each provider, if it failed.
    last_failures: Mutex<HashMap<u32, Option<String>>>,
    steps: WorkSlots,
    /// Held while a user's account and refresh token are written.
    renewals: tokio::sync::Mutex<refresh::Renewals>,
}

impl Default for OidcState {
    fn default() -> Self {
        Self {
            described: Mutex::default(),
            last_failures: Mutex::default(),
            steps: WorkSlots::new(STEPS),
            renewals: tokio::sync::Mutex::default(),
        }
    }
}

impl OidcState {
    /// Records the outcome of a request to a provider, and returns it.
    fn noted<T>(&self, provider: u32, outcome: Result<T, IssuerError>) -> Result<T, IssuerError> {
        let failure = outcome.as_ref().err().map(ToString::to_string);
        self.last_failures.lock().insert(provider, failure);
        outcome
    }
}

/// A failed log-in at a provider. The message is for the user.
#[derive(Clone, Debug, thiserror::Error, Serialize, Deserialize)]
pub enum OidcError {
    /// There is no such provider, or it is disabled.
    #[error("there is no provider {0:?}")]
    Absent(String),
    /// Trying again will not help.
    #[error("{0}")]
    Refused(String),
    /// The provider or an authority can't be used now.
    #[error("{0}")]
    Unavailable(String),
    /// This site lacks the client secret; another authority may have it.
    #[error(
        "no authority that can be reached has the client secret of {0}: an administrator sets it with `portolan \
         identity provider edit {0} --client-secret-file FILE`"
    )]
    NoSecret(String),
}

impl From<IssuerError> for OidcError {
    fn from(error: IssuerError) -> Self {
        Self::Unavailable(format!("the provider can't be used now: {error}"))
    }
}

impl From<ModelError> for OidcError {
    fn from(error: ModelError) -> Self {
        match error {
            ModelError::Meta(_) | ModelError::Contended | ModelError::NotHere => {
                tracing::warn!(%error, "a log-in at a provider could not be stored");
                Self::Unavailable("the log-in could not be stored: try again".into())
            }
            ModelError::Absent(_)
            | ModelError::Exists(_)
            | ModelError::Invalid(_)
            | ModelError::Refused(_)
            | ModelError::Full(_)
            | ModelError::IdShareUsed
            | ModelError::PreviewChanged(_)
            | ModelError::InUse(_) => Self::Refused(error.to_string()),
        }
    }
}
