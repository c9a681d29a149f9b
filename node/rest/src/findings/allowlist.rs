//! The system's list of ignored vulnerabilities. It is stored in the form of a project's list.

use wire::project::{CveAllowlist, CveAllowlistItem};

use crate::http::Response;
use crate::http::api::ask::Ask;
use crate::http::api::projects::project::kept;
use crate::http::error::Error;
use crate::registry::security::KeptAllowlist;

pub(super) fn get(ask: &Ask<'_>) -> Result<Response, Error> {
    let KeptAllowlist { items, expires_at } = ask.call.registry().system_allowlist();
    Ask::json(&CveAllowlist {
        id: Some(1),
        project_id: Some(0),
        expires_at,
        items: Some(items.into_iter().map(|id| CveAllowlistItem { cve_id: Some(id) }).collect()),
        creation_time: Some(wire::Time::NEVER),
        update_time: Some(wire::Time::NEVER),
    })
}

pub(super) async fn set(ask: &mut Ask<'_>) -> Result<Response, Error> {
    let list = kept(&ask.read().await?)?;
    ask.call.registry().set_system_allowlist(ask.system()?, list, &ask.call.id).await?;
    Ok(Ask::done())
}
