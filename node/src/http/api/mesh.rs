//! The sites of the mesh: who is there, who is invited, whose rights end. No state.

use std::collections::BTreeMap;
use std::time::Duration;

use mesh::endpoint::Address;
use protocol::Timestamp;
use serde::Deserialize;
use serde_json::json;

use super::ask::Ask;
use super::error;
use crate::http::Response;
use crate::http::error::Error;
use crate::mesh::root::{MAX_TEXT, Signed};
use crate::mesh::{Ending, Enrol, Invite, RootAct};

/// How long an invitation is good when nobody says.
const A_DAY: u64 = 24;

/// A site to invite.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct InviteRequest {
    site: String,
    #[serde(default)]
    labels: BTreeMap<String, String>,
    #[serde(default)]
    projects: Vec<String>,
    #[serde(default)]
    authority: bool,
    #[serde(default)]
    hours: Option<u64>,
    #[serde(default)]
    addresses: Vec<String>,
}

/// Several of them.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct InvitesRequest {
    sites: Vec<InviteRequest>,
}

/// An enrolment key.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct EnrolRequest {
    name: String,
    #[serde(default)]
    labels: BTreeMap<String, String>,
    #[serde(default)]
    projects: Vec<String>,
    #[serde(default)]
    hours: Option<u64>,
    #[serde(default)]
    addresses: Vec<String>,
}

/// A machine that asks, and is let in.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct ApproveRequest {
    machine: String,
    #[serde(default)]
    site: Option<String>,
    #[serde(default)]
    labels: BTreeMap<String, String>,
}

/// What is turned away: one of the two.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct DenyRequest {
    #[serde(default)]
    machine: Option<String>,
    #[serde(default)]
    invitation: Option<String>,
}

/// A site whose rights end.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct EndRequest {
    site: String,
    how: How,
    /// From when on a compromised site is not believed, in milliseconds since 1970; without it from now on.
    #[serde(default)]
    since: Option<Timestamp>,
    /// Only say what would come of it, of a compromised site.
    #[serde(default)]
    preview: bool,
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
enum How {
    Retired,
    Compromised,
}

/// Facts about a site that are others now.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct LabelRequest {
    site: String,
    labels: BTreeMap<String, String>,
}

/// A site, and nothing about it.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct SiteRequest {
    site: String,
}

/// Nothing: an empty object.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct NoRequest {}

/// What the root is asked for.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct RootRequest {
    act: Asked,
    site: String,
    #[serde(default)]
    since: Option<Timestamp>,
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Asked {
    Renew,
    Authority,
    Retire,
    Revoke,
    Reinstate,
}

/// What the root has signed.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct SignedRequest {
    signed: String,
}

fn hours(asked: Option<u64>) -> Duration {
    Duration::from_secs(asked.unwrap_or(A_DAY).saturating_mul(3600))
}

fn addresses(texts: &[String]) -> Result<Vec<Address>, Error> {
    let addresses: Result<_, _> = texts.iter().map(|text| text.parse()).collect();
    addresses.map_err(|why: mesh::endpoint::NoAddress| error::bad_request(why.to_string()))
}

impl InviteRequest {
    fn read(self) -> Result<Invite, Error> {
        Ok(Invite {
            addresses: addresses(&self.addresses)?,
            good_for: hours(self.hours),
            site: self.site,
            labels: self.labels,
            projects: self.projects,
            authority: self.authority,
        })
    }
}

pub(super) async fn label_site(ask: &mut Ask<'_>) -> Result<Response, Error> {
    let LabelRequest { site, labels } = ask.read().await?;
    let labels = ask.call.registry().label_site(ask.administrator()?, &site, labels).await?;
    Ask::json(&json!({ "site": site, "labels": labels }))
}

pub(super) fn show_migration(ask: &Ask<'_>) -> Result<Response, Error> {
    Ask::json(&ask.call.registry().migration(ask.administrator()?))
}

pub(super) async fn end_migration(ask: &Ask<'_>) -> Result<Response, Error> {
    let (call, permit) = (ask.call, ask.administrator()?);
    call.registry().end_migration(permit, &call.id).await?;
    Ok(Ask::done())
}

pub(super) async fn list_pending(ask: &Ask<'_>) -> Result<Response, Error> {
    Ask::json(&ask.call.registry().pending(ask.administrator()?).await?)
}

pub(super) async fn ping_site(ask: &Ask<'_>) -> Result<Response, Error> {
    let query = ask.call.query()?;
    let site = query.one("site")?.ok_or_else(|| error::bad_request("site is missing"))?;
    Ask::json(&ask.call.registry().ping_site(ask.administrator()?, site).await?)
}

pub(super) async fn get_mesh(ask: &Ask<'_>) -> Result<Response, Error> {
    Ask::json(&ask.call.registry().mesh(ask.administrator()?).await)
}

pub(super) async fn invite_site(ask: &mut Ask<'_>) -> Result<Response, Error> {
    let invite = ask.read::<InviteRequest>().await?.read()?;
    let token = ask.call.registry().invite(ask.administrator()?, invite).await?;
    Ask::json(&json!({ "token": token }))
}

pub(super) async fn invite_sites(ask: &mut Ask<'_>) -> Result<Response, Error> {
    let asked = ask.read::<InvitesRequest>().await?.sites.into_iter();
    let invites = asked.map(InviteRequest::read).collect::<Result<_, _>>()?;
    let tokens = ask.call.registry().invite_all(ask.administrator()?, invites).await?;
    let shown = |(site, token): &(String, String)| json!({ "site": site, "token": token });
    Ask::json(&json!({ "invitations": tokens.iter().map(shown).collect::<Vec<_>>() }))
}

pub(super) async fn enrol_sites(ask: &mut Ask<'_>) -> Result<Response, Error> {
    let asked = ask.read::<EnrolRequest>().await?;
    let enrol = Enrol {
        addresses: addresses(&asked.addresses)?,
        good_for: hours(asked.hours),
        name: asked.name,
        labels: asked.labels,
        projects: asked.projects,
    };
    let token = ask.call.registry().enrol(ask.administrator()?, enrol).await?;
    Ask::json(&json!({ "token": token }))
}

pub(super) async fn approve_site(ask: &mut Ask<'_>) -> Result<Response, Error> {
    let ApproveRequest { machine, site, labels } = ask.read().await?;
    let (call, permit) = (ask.call, ask.administrator()?);
    let site = call.registry().approve(permit, &machine, site, labels, &call.id).await?;
    Ask::json(&json!({ "site": site }))
}

pub(super) async fn deny_site(ask: &mut Ask<'_>) -> Result<Response, Error> {
    let asked = ask.read::<DenyRequest>().await?;
    let (registry, permit) = (ask.call.registry(), ask.administrator()?);
    match asked {
        DenyRequest { machine: Some(machine), invitation: None } => registry.deny(permit, &machine).await?,
        DenyRequest { machine: None, invitation: Some(name) } => registry.withdraw(permit, &name).await?,
        DenyRequest { .. } => {
            return Err(error::bad_request("either machine or invitation: what to turn away"));
        }
    }
    Ok(Ask::done())
}

pub(super) async fn end_site(ask: &mut Ask<'_>) -> Result<Response, Error> {
    let EndRequest { site, how, since, preview } = ask.read::<EndRequest>().await?;
    let (call, permit) = (ask.call, ask.administrator()?);
    if preview {
        let since = since.unwrap_or_else(|| call.registry().now());
        return Ask::json(&call.registry().outlook(permit, &site, since).await?);
    }
    let ending = match how {
        How::Retired => Ending::Retired,
        How::Compromised => Ending::Compromised { since: since.unwrap_or_else(|| call.registry().now()) },
    };
    Ask::json(&call.registry().end_site(permit, &site, ending, &call.id).await?)
}

pub(super) async fn suspend_site(ask: &mut Ask<'_>) -> Result<Response, Error> {
    let SiteRequest { site } = ask.read().await?;
    let (call, permit) = (ask.call, ask.administrator()?);
    call.registry().suspend_site(permit, &site, &call.id).await?;
    Ok(Ask::done())
}

pub(super) async fn leave_mesh(ask: &mut Ask<'_>) -> Result<Response, Error> {
    let NoRequest {} = ask.read().await?;
    let (call, permit) = (ask.call, ask.administrator()?);
    let by = call.registry().leave_mesh(permit, &call.id).await?;
    Ask::json(&json!({ "by": by }))
}

pub(super) async fn ask_root(ask: &mut Ask<'_>) -> Result<Response, Error> {
    let RootRequest { act, site, since } = ask.read().await?;
    let (call, permit) = (ask.call, ask.administrator()?);
    let act = match act {
        Asked::Renew => RootAct::Renew,
        Asked::Authority => RootAct::Authority,
        Asked::Retire => RootAct::Retire,
        Asked::Revoke => RootAct::Revoke { since: since.unwrap_or_else(|| call.registry().now()) },
        Asked::Reinstate => RootAct::Reinstate,
    };
    let request = call.registry().ask_root(permit, act, &site, &call.id).await?;
    Ask::json(&json!({ "request": request.to_string(), "asks": request.lines() }))
}

pub(super) async fn hear_root(ask: &mut Ask<'_>) -> Result<Response, Error> {
    // A verdict names what stands, which may be much; and it was signed far away from here.
    let SignedRequest { signed } = ask.read_within(MAX_TEXT + 1024).await?;
    let signed: Signed =
        signed.parse().map_err(|why: crate::mesh::root::NoWords| error::bad_request(why.to_string()))?;
    let (call, permit) = (ask.call, ask.administrator()?);
    let said = call.registry().hear_root(permit, signed, &call.id).await?;
    Ask::json(&json!({ "said": said }))
}
