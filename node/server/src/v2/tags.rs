//! `GET …/tags/list`.

use auth::policy::PullRight;
use protocol::RepositoryName;
use serde_json::json;

use super::json as answer;
use crate::context::RequestContext;
use crate::error::Error;
use crate::page::Asked;
use crate::{Response, page};

pub(super) async fn get(call: &RequestContext, name: &RepositoryName) -> Result<Response, Error> {
    let permit = call.permit::<PullRight>(name)?;
    let asked = Asked::read(&call.query()?, call.app.parts.settings.page)?;
    // Query even for an empty page: the response also shows whether the repository exists.
    let listing = call.registry().tags(&permit, asked.last.clone(), asked.n).await?;
    let items = if asked.is_empty() { &[] } else { listing.items.as_slice() };
    let body = json!({ "name": name, "tags": items }).to_string();
    let mut response = answer("application/json", body.into_bytes());
    if let (true, Some(last)) = (listing.more, items.last()) {
        page::link(response.headers_mut(), call.path(), asked.n, last.as_str(), &[]);
    }
    Ok(response)
}
