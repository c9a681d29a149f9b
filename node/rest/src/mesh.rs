//! Handlers for the sites of the mesh: status, admission, removal and the root key.

use std::time::Duration;

use api_types::copies::LastCopiesReq;
use api_types::membership::{
    ApproveReq, DenyReq, EnrolReq, InviteBatch, InviteBatchReq, InviteReq, JoinToken, LeaveReceipt, LeaveReq,
    RemovalAnswer, RemovalReason, RemoveSiteReq, RootAction, RootActionReq, RootApplied, RootSignedReq,
    RootSigningRequest, SiteToken,
};
use api_types::sites::{NamedSite, SiteLabels};
use mesh::endpoint::PeerAddress;
use server::Response;
use site::root::{MAX_TEXT, SignedRootStatements};
use site::{NewEnrolmentKey, RootAct, SiteEndReason, SiteToInvite, VerdictSigner};

use crate::error;
use crate::error::Error;
use crate::request::ApiRequest;

/// The default validity of an invitation, in hours.
const A_DAY: u64 = 24;

fn hours(asked: Option<u64>) -> Duration {
    Duration::from_secs(asked.unwrap_or(A_DAY).saturating_mul(3600))
}

fn addresses(texts: &[String]) -> Result<Vec<PeerAddress>, Error> {
    let addresses: Result<_, _> = texts.iter().map(|text| text.parse()).collect();
    addresses.map_err(|why: mesh::endpoint::PeerAddressError| error::bad_request(why.to_string()))
}

fn invite_of(asked: InviteReq) -> Result<SiteToInvite, Error> {
    Ok(SiteToInvite {
        addresses: addresses(&asked.addresses)?,
        good_for: hours(asked.hours),
        site: asked.site,
        labels: asked.labels,
        projects: asked.projects,
        may_delete: asked.may_delete,
        authority: asked.authority,
    })
}

pub(super) async fn label_site(ask: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let SiteLabels { site, labels } = ask.read().await?;
    let labels = ask.call.services().admin.label_site(ask.administrator()?, &site, labels).await?;
    ApiRequest::json(&SiteLabels { site, labels })
}

pub(super) fn show_migration(ask: &ApiRequest<'_>) -> Result<Response, Error> {
    ApiRequest::json(&ask.call.services().admin.migration(ask.administrator()?))
}

pub(super) async fn end_migration(ask: &ApiRequest<'_>) -> Result<Response, Error> {
    let (call, permit) = (ask.call, ask.administrator()?);
    call.services().admin.end_migration(permit, &call.id).await?;
    Ok(ApiRequest::done())
}

pub(super) async fn list_pending(ask: &ApiRequest<'_>) -> Result<Response, Error> {
    ApiRequest::json(&ask.call.services().admin.pending(ask.administrator()?).await?)
}

pub(super) async fn ping_site(ask: &ApiRequest<'_>) -> Result<Response, Error> {
    let query = ask.call.query()?;
    let site = query.one("site")?.ok_or_else(|| error::bad_request("site is missing"))?;
    ApiRequest::json(&ask.call.services().admin.ping_site(ask.administrator()?, site).await?)
}

pub(super) async fn test_reachability(ask: &ApiRequest<'_>) -> Result<Response, Error> {
    ApiRequest::json(&ask.call.services().admin.reachability(ask.administrator()?).await?)
}

pub(super) async fn get_mesh(ask: &ApiRequest<'_>) -> Result<Response, Error> {
    ApiRequest::json(&ask.call.services().admin.mesh(ask.administrator()?).await)
}

pub(super) async fn invite_site(ask: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked: InviteReq = ask.read().await?;
    let (services, permit, replaces) = (ask.call.services(), ask.administrator()?, asked.replace);
    let invite = invite_of(asked)?;
    let token = if replaces {
        Box::pin(services.admin.replace_site(permit, invite, &ask.call.id)).await?
    } else {
        services.admin.invite(permit, invite, &ask.call.id).await?
    };
    ApiRequest::json(&JoinToken { token })
}

pub(super) async fn invite_sites(ask: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked = ask.read::<InviteBatchReq>().await?.sites.into_iter();
    if asked.as_slice().iter().any(|one| one.replace) {
        return Err(error::bad_request("a batch can't replace sites: send one invitation for each"));
    }
    let invites = asked.map(invite_of).collect::<Result<_, _>>()?;
    let tokens = ask.call.services().admin.invite_all(ask.administrator()?, invites, &ask.call.id).await?;
    let invitations = tokens.into_iter().map(|(site, token)| SiteToken { site, token }).collect();
    ApiRequest::json(&InviteBatch { invitations })
}

pub(super) async fn enrol_sites(ask: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked = ask.read::<EnrolReq>().await?;
    let enrol = NewEnrolmentKey {
        addresses: addresses(&asked.addresses)?,
        good_for: hours(asked.hours),
        name: asked.name,
        labels: asked.labels,
        projects: asked.projects,
        may_delete: asked.may_delete,
    };
    let token = ask.call.services().admin.enrol(ask.administrator()?, enrol, &ask.call.id).await?;
    ApiRequest::json(&JoinToken { token })
}

pub(super) async fn approve_site(ask: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let ApproveReq { machine, site, labels } = ask.read().await?;
    let (call, permit) = (ask.call, ask.administrator()?);
    let site = call.services().admin.approve(permit, &machine, site, labels, &call.id).await?;
    ApiRequest::json(&NamedSite { site })
}

pub(super) async fn deny_site(ask: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked = ask.read::<DenyReq>().await?;
    let (services, permit) = (ask.call.services(), ask.administrator()?);
    match asked {
        DenyReq { machine: Some(machine), invitation: None } => {
            services.admin.deny(permit, &machine, &ask.call.id).await?
        }
        DenyReq { machine: None, invitation: Some(name) } => {
            services.admin.withdraw(permit, &name, &ask.call.id).await?
        }
        DenyReq { .. } => {
            return Err(error::bad_request("set either machine or invitation"));
        }
    }
    Ok(ApiRequest::done())
}

pub(super) async fn end_site(ask: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let RemoveSiteReq { site, how, since, preview, force } = ask.read::<RemoveSiteReq>().await?;
    let (call, permit) = (ask.call, ask.administrator()?);
    if preview {
        return ApiRequest::json(&RemovalAnswer::Preview(
            call.services().admin.outlook(permit, &site, since, VerdictSigner::ThisSite).await?,
        ));
    }
    let removed = match how {
        RemovalReason::Retired if since.is_some() => {
            return Err(error::bad_request("since goes with how = compromised: a retired site's records all stay"));
        }
        RemovalReason::Retired => Box::pin(call.services().admin.retire_site(permit, &site, force, &call.id)).await?,
        RemovalReason::Compromised => {
            call.services().admin.end_site(permit, &site, SiteEndReason::Compromised { since }, &call.id).await?
        }
    };
    ApiRequest::json(&RemovalAnswer::Removed(removed))
}

pub(super) async fn find_last_copies(ask: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let LastCopiesReq { site } = ask.read().await?;
    ApiRequest::json(&ask.call.services().placement.last_copies(ask.administrator()?, site.as_deref()).await?)
}

pub(super) async fn suspend_site(ask: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let NamedSite { site } = ask.read().await?;
    let (call, permit) = (ask.call, ask.administrator()?);
    call.services().admin.suspend_site(permit, &site, &call.id).await?;
    Ok(ApiRequest::done())
}

pub(super) async fn leave_mesh(ask: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let LeaveReq { force } = ask.read().await?;
    let (call, permit) = (ask.call, ask.administrator()?);
    let by = call.services().placement.leave_mesh(permit, force, &call.id).await?;
    ApiRequest::json(&LeaveReceipt { by })
}

pub(super) async fn ask_root(ask: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let RootActionReq { act, site, since, preview, labels } = ask.read().await?;
    let (call, permit) = (ask.call, ask.administrator()?);
    if labels.is_some() && act != RootAction::Renew {
        return Err(error::bad_request("only renew takes labels"));
    }
    if since.is_some() && act != RootAction::Revoke {
        return Err(error::bad_request("only revoke takes since"));
    }
    let mut answer = RootSigningRequest::default();
    if act == RootAction::Revoke {
        answer.effect = Some(call.services().admin.outlook(permit, &site, since, VerdictSigner::Root).await?);
    }
    if preview == Some(true) {
        return if answer.effect.is_some() {
            ApiRequest::json(&answer)
        } else {
            Err(error::bad_request("only revoke has a preview"))
        };
    }
    let act = match act {
        RootAction::Renew => labels.map_or(RootAct::Renew, RootAct::Label),
        RootAction::Authority => RootAct::Authority,
        RootAction::Retire => RootAct::Retire,
        RootAction::Revoke => RootAct::Revoke { since },
        RootAction::Reinstate => RootAct::Reinstate,
    };
    let request = call.services().admin.ask_root(permit, act, &site, &call.id).await?;
    ApiRequest::json(&RootSigningRequest { request: request.to_string(), asks: request.lines(), ..answer })
}

pub(super) async fn hear_root(ask: &mut ApiRequest<'_>) -> Result<Response, Error> {
    // A signed revocation lists the records that stay valid, so it can exceed the usual body limit.
    let RootSignedReq { signed } = ask.read_within(MAX_TEXT + 1024).await?;
    let signed: SignedRootStatements =
        signed.parse().map_err(|why: site::root::RootTextError| error::bad_request(why.to_string()))?;
    let (call, permit) = (ask.call, ask.administrator()?);
    let said = call.services().admin.hear_root(permit, signed, &call.id).await?;
    ApiRequest::json(&RootApplied { said })
}
