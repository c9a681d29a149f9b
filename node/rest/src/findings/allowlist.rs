//! The system's list of ignored vulnerabilities. It is stored in the form of a project's list.

use api_types::project::{CveAllowlist, CveAllowlistItem};
use gates::KeptAllowlist;
use server::Response;

use crate::error::Error;
use crate::projects::project::kept;
use crate::request::ApiRequest;

pub(super) fn get(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let KeptAllowlist { items, expires_at } = req.call.services().admin.system_allowlist();
    ApiRequest::json(&CveAllowlist {
        id: Some(1),
        project_id: Some(0),
        expires_at,
        items: Some(items.into_iter().map(|id| CveAllowlistItem { cve_id: Some(id) }).collect()),
        creation_time: Some(api_types::Time::NEVER),
        update_time: Some(api_types::Time::NEVER),
    })
}

pub(super) async fn set(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let list = kept(&req.read().await?)?;
    req.call.services().admin.set_system_allowlist(req.system()?, list, &req.call.id).await?;
    Ok(ApiRequest::done())
}
