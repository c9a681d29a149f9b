//! Handlers for the sites of the mesh: status, admission, removal and the root key.

use std::time::Duration;

use api_types::copies::LastCopiesReq;
use api_types::membership::{
    ApproveBatchReq, ApproveReq, DenyReq, EnrolReq, InviteBatch, InviteBatchReq, InviteReq, JoinToken, LeaveReceipt,
    LeaveReq, RemovalAnswer, RemovalReason, RemoveSiteReq, RootAction, RootActionReq, RootApplied, RootSignedReq,
    RootSigningRequest, SiteToken,
};
use api_types::sites::{NamedSite, SiteLabels};
use mesh::endpoint::PeerAddress;
use server::Response;
use site::root::{MAX_TEXT, SignedRootStatements};
use site::{NewEnrolmentKey, RootAct, SiteEdit, SiteEndReason, SiteToInvite, VerdictSigner};

use crate::error;
use crate::error::Error;
use crate::request::ApiRequest;

/// The default validity of an invitation, in hours.
const A_DAY: u64 = 24;

/// The longest body with machines to approve, in bytes.
const MAX_APPROVALS_BODY: usize = 2 << 20;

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

pub(super) async fn label_site(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let SiteLabels { site, labels } = req.read().await?;
    let labels = req.call.services().admin.label_site(req.administrator()?, &site, labels, &req.call.id).await?;
    ApiRequest::json(&SiteLabels { site, labels })
}

pub(super) fn show_migration(req: &ApiRequest<'_>) -> Result<Response, Error> {
    ApiRequest::json(&req.call.services().admin.migration(req.administrator()?))
}

pub(super) async fn end_migration(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (call, permit) = (req.call, req.administrator()?);
    call.services().admin.end_migration(permit, &call.id).await?;
    Ok(ApiRequest::done())
}

pub(super) fn list_pending(req: &ApiRequest<'_>) -> Result<Response, Error> {
    ApiRequest::json(&req.call.services().admin.pending(req.administrator()?)?)
}

pub(super) async fn ping_site(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let query = req.call.query()?;
    let site = query.one("site")?.ok_or_else(|| error::bad_request("site is missing"))?;
    ApiRequest::json(&req.call.services().admin.ping_site(req.administrator()?, site).await?)
}

pub(super) async fn test_reachability(req: &ApiRequest<'_>) -> Result<Response, Error> {
    ApiRequest::json(&req.call.services().admin.reachability(req.administrator()?).await?)
}

pub(super) async fn get_mesh(req: &ApiRequest<'_>) -> Result<Response, Error> {
    ApiRequest::json(&req.call.services().admin.mesh(req.fleet()?).await)
}

pub(super) async fn invite_site(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked: InviteReq = req.read().await?;
    let (services, permit, replaces) = (req.call.services(), req.administrator()?, asked.replace);
    let invite = invite_of(asked)?;
    let token = if replaces {
        services.admin.replace_site(permit, invite, &req.call.id).await?
    } else {
        services.admin.invite(permit, invite, &req.call.id).await?
    };
    ApiRequest::json(&JoinToken { token })
}

pub(super) async fn invite_sites(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked = req.read::<InviteBatchReq>().await?.sites.into_iter();
    if asked.as_slice().iter().any(|one| one.replace) {
        return Err(error::bad_request("a batch can't replace sites: send one invitation for each"));
    }
    let invites = asked.map(invite_of).collect::<Result<_, _>>()?;
    let tokens = req.call.services().admin.invite_all(req.administrator()?, invites, &req.call.id).await?;
    let invitations = tokens.into_iter().map(|(site, token)| SiteToken { site, token }).collect();
    ApiRequest::json(&InviteBatch { invitations })
}

pub(super) async fn enrol_sites(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked = req.read::<EnrolReq>().await?;
    let enrol = NewEnrolmentKey {
        addresses: addresses(&asked.addresses)?,
        good_for: hours(asked.hours),
        name: asked.name,
        labels: asked.labels,
        projects: asked.projects,
        may_delete: asked.may_delete,
    };
    let token = req.call.services().admin.enrol(req.administrator()?, enrol, &req.call.id).await?;
    ApiRequest::json(&JoinToken { token })
}

pub(super) async fn approve_site(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let ApproveReq { machine, site, labels } = req.read().await?;
    let (call, permit) = (req.call, req.administrator()?);
    let site = call.services().admin.approve(permit, &machine, site, labels, &call.id).await?;
    ApiRequest::json(&NamedSite { site })
}

pub(super) async fn approve_sites(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked: ApproveBatchReq = req.read_within(MAX_APPROVALS_BODY).await?;
    let (admin, permit) = (&req.call.services().admin, req.administrator()?);
    ApiRequest::json(&admin.approve_all(permit, &asked.key, &asked.machines, hours(asked.hours), &req.call.id).await?)
}

pub(super) async fn deny_site(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked = req.read::<DenyReq>().await?;
    let (services, permit) = (req.call.services(), req.administrator()?);
    match asked {
        DenyReq { machine: Some(machine), invitation: None } => {
            services.admin.deny(permit, &machine, &req.call.id).await?
        }
        DenyReq { machine: None, invitation: Some(name) } => {
            services.admin.withdraw(permit, &name, &req.call.id).await?
        }
        DenyReq { .. } => {
            return Err(error::bad_request("set either machine or invitation"));
        }
    }
    Ok(ApiRequest::done())
}

pub(super) async fn end_site(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let RemoveSiteReq { site, how, since, preview, force, fingerprint } = req.read::<RemoveSiteReq>().await?;
    let confirmed = fingerprint.as_ref();
    let (call, permit) = (req.call, req.administrator()?);
    if preview {
        return ApiRequest::json(&RemovalAnswer::Preview(
            call.services().admin.revocation_preview(permit, &site, since, VerdictSigner::ThisSite).await?,
        ));
    }
    let removed = match how {
        RemovalReason::Retired if since.is_some() => {
            return Err(error::bad_request("since goes with how = compromised: a retired site's records all stay"));
        }
        RemovalReason::Retired => call.services().admin.retire_site(permit, &site, force, confirmed, &call.id).await?,
        RemovalReason::Compromised => {
            call.services()
                .admin
                .end_site(permit, &site, SiteEndReason::Compromised { since }, confirmed, &call.id)
                .await?
        }
    };
    ApiRequest::json(&RemovalAnswer::Removed(removed))
}

pub(super) async fn find_last_copies(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let LastCopiesReq { site } = req.read().await?;
    let mut found = req.call.services().placement.last_copies(req.fleet()?, site.as_deref()).await?;
    // These name the gates, webhooks and pending tags of projects in which a fleet viewer may have no role.
    if !req.call.authorizer().is_administrator(&req.call.principal) {
        found.dependents.clear();
    }
    ApiRequest::json(&found)
}

pub(super) async fn suspend_site(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let NamedSite { site } = req.read().await?;
    let (call, permit) = (req.call, req.administrator()?);
    call.services().admin.suspend_site(permit, &site, &call.id).await?;
    Ok(ApiRequest::done())
}

pub(super) async fn leave_mesh(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let LeaveReq { force, fingerprint } = req.read().await?;
    let (call, permit) = (req.call, req.administrator()?);
    let by = call.services().placement.leave_mesh(permit, force, fingerprint.as_ref(), &call.id).await?;
    ApiRequest::json(&LeaveReceipt { by })
}

pub(super) async fn ask_root(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let RootActionReq { act, site, since, preview, labels, name, force } = req.read().await?;
    let (call, permit) = (req.call, req.administrator()?);
    let is_edit = labels.is_some() || name.is_some();
    if is_edit && act != RootAction::Renew {
        return Err(error::bad_request("only renew takes labels or a name"));
    }
    if let Some(name) = name.as_ref().filter(|_| force != Some(true)) {
        call.services().admin.check_new_name(permit, &site, name)?;
    }
    if since.is_some() && act != RootAction::Revoke {
        return Err(error::bad_request("only revoke takes since"));
    }
    let mut answer = RootSigningRequest::default();
    if act == RootAction::Revoke {
        answer.effect =
            Some(call.services().admin.revocation_preview(permit, &site, since, VerdictSigner::Root).await?);
    }
    if preview == Some(true) {
        return if answer.effect.is_some() {
            ApiRequest::json(&answer)
        } else {
            Err(error::bad_request("only revoke has a preview"))
        };
    }
    let act = match act {
        RootAction::Renew if is_edit => RootAct::Edit(SiteEdit { name, labels: labels.unwrap_or_default() }),
        RootAction::Renew => RootAct::Renew,
        RootAction::Authority => RootAct::Authority,
        RootAction::Retire => RootAct::Retire,
        RootAction::Revoke => RootAct::Revoke { since },
        RootAction::Reinstate => RootAct::Reinstate,
        RootAction::NewCa => RootAct::NewCa { force: force == Some(true) },
    };
    let request = call.services().admin.ask_root(permit, act, &site, &call.id).await?;
    ApiRequest::json(&RootSigningRequest { request: request.to_string(), asks: request.lines(), ..answer })
}

pub(super) async fn receive_root(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    // A signed revocation lists the records that stay valid, so it can exceed the usual body limit.
    let RootSignedReq { signed } = req.read_within(MAX_TEXT + 1024).await?;
    let signed: SignedRootStatements =
        signed.parse().map_err(|why: site::root::RootTextError| error::bad_request(why.to_string()))?;
    let (call, permit) = (req.call, req.administrator()?);
    let said = call.services().admin.receive_root(permit, signed, &call.id).await?;
    ApiRequest::json(&RootApplied { said })
}
