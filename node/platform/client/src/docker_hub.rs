//! Docker Hub's own API, which alone can delete a tag there.

use http::header::AUTHORIZATION;
use http::{HeaderValue, Method, StatusCode};
use protocol::Tag;
use serde_json::{Value, json};

use crate::UpstreamClient;
use crate::config::Login;
use crate::dial::hostile;
use crate::error::{UpstreamError, UpstreamViolation};
use crate::name::RemoteName;
use crate::target::RemoteOrigin;
use crate::vendor_api::{VendorApi, post};
use crate::writing::{UpstreamWriteError, bare};

const REGISTRY: &str = "https://registry-1.docker.io";
const API: &str = "hub.docker.com";

fn refused(status: StatusCode) -> UpstreamWriteError {
    let reason = "deleting a tag needs a user name, and a password or a token with the right to delete".into();
    UpstreamWriteError::Refused { host: API.into(), status: status.as_u16(), reason }
}

impl UpstreamClient {
    /// Whether this is Docker Hub, by its address: only its login may go to its API.
    pub(super) fn is_docker_hub(&self) -> bool {
        self.0.terms.origin.to_string() == REGISTRY
    }

    pub(super) async fn delete_hub_tag(&self, repository: &RemoteName, tag: &Tag) -> Result<(), UpstreamWriteError> {
        let inner = &*self.0;
        let Some(Login::Password { name, secret }) = inner.tokens.keyring.login(&inner.terms.origin, false).await?
        else {
            return Err(refused(StatusCode::UNAUTHORIZED));
        };
        let origin = API.parse::<RemoteOrigin>().map_err(|error| UpstreamError::Terms(error.to_string()))?;
        let api = VendorApi::open(origin.clone(), &inner.terms, &inner.io).await?;
        let login = json!({ "identifier": name, "secret": secret.reveal() }).to_string();
        let (status, body) = api.ask("/v2/auth/token", &post("application/json", login)).await?;
        if !status.is_success() {
            return Err(refused(status));
        }
        let said: Value = serde_json::from_slice(&body).unwrap_or_default();
        let token = said["access_token"].as_str().and_then(|it| HeaderValue::try_from(format!("Bearer {it}")).ok());
        let mut token = token.ok_or_else(|| hostile(&origin, UpstreamViolation::Unreadable("token")))?;
        token.set_sensitive(true);
        let mut question = bare(Method::DELETE);
        question.headers.insert(AUTHORIZATION, token);
        let (status, _) =
            api.ask(&format!("/v2/repositories/{}/tags/{tag}/", inner.remote(repository)), &question).await?;
        if status.is_success() { Ok(()) } else { Err(refused(status)) }
    }
}
