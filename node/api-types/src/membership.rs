//! Joining and leaving the mesh: invitations, enrolment, removal, and requests for the root key.

use std::collections::BTreeMap;
use std::net::IpAddr;

use protocol::Timestamp;
use serde::{Deserialize, Serialize};

use crate::JsonSchema;
use crate::fingerprint::Fingerprint;

/// A site to invite.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct InviteReq {
    pub site: String,
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// Projects that the site receives: names, or prefixes followed by `*`. Default: all.
    #[serde(default)]
    pub projects: Vec<String>,
    /// Whether the site may admit other sites and administer the mesh.
    #[serde(default)]
    pub authority: bool,
    /// Whether the site may delete what other sites pushed. Otherwise an authority makes such deletes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_delete: bool,
    /// Whether the new machine replaces the lost site of this name. That site is removed from the mesh, and the
    /// invitation gets its labels, projects and rights, which the request must therefore leave out.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub replace: bool,
    /// Hours of validity. Default: 24.
    pub hours: Option<u64>,
    /// Addresses of this node for the new machine, such as `quic:10.0.0.1:7420`. Default: `mesh.advertise`.
    #[serde(default)]
    pub addresses: Vec<String>,
}

/// The result of the job `rebuild`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SiteRebuildReport {
    /// Images that are now whole at this site.
    pub images: u64,
    /// Their size in bytes, as far as this run had to fetch them.
    pub bytes: u64,
    /// Images that policies bring later: cached ones, and those with schedules, windows, rates or budgets.
    pub left_to_policies: u64,
    /// Images that the lost site pushed and that residency keeps out of this site's region.
    pub forbidden: u64,
    /// Images that no other site has whole.
    pub lost: u64,
    /// Images that could not be fetched while a site that may have them is away.
    pub unreachable: u64,
    /// The first thousand of the lost and the unreachable images, each with the reason.
    pub missing: Vec<String>,
}

/// Several sites to invite: either all are invited, or none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct InviteBatchReq {
    pub sites: Vec<InviteReq>,
}

/// An enrolment key to create. Its labels and projects apply to each site that joins with it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct EnrolReq {
    pub name: String,
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// Projects that the site receives: names, or prefixes followed by `*`. Default: all.
    #[serde(default)]
    pub projects: Vec<String>,
    /// Whether the site may delete what other sites pushed. Otherwise an authority makes such deletes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_delete: bool,
    /// Hours of validity. Default: 24.
    pub hours: Option<u64>,
    /// Addresses of this node for the new machine, such as `quic:10.0.0.1:7420`. Default: `mesh.advertise`.
    #[serde(default)]
    pub addresses: Vec<String>,
}

/// The token for `portolan mesh join`. It is shown only once.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JoinToken {
    pub token: String,
}

/// The tokens of several invitations.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct InviteBatch {
    pub invitations: Vec<SiteToken>,
}

/// An invited site and its token.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SiteToken {
    pub site: String,
    pub token: String,
}

/// Machines that wait for approval, unused invitations, and valid enrolment keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PendingJoins {
    pub machines: Vec<PendingMachine>,
    pub invitations: Vec<OpenToken>,
    pub keys: Vec<OpenToken>,
    /// Approvals in advance that no machine has used yet.
    #[serde(default)]
    pub approvals: Vec<OpenApproval>,
}

/// An approval in advance that can still be used.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OpenApproval {
    /// The machine name, in upper case.
    pub machine: String,
    pub site: String,
    /// The name of the enrolment key.
    pub key: String,
    /// The expiry time, in milliseconds since 1970.
    pub expires: u64,
}

/// A machine that waits for approval.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PendingMachine {
    /// Compare this with the fingerprint that the machine prints.
    pub fingerprint: String,
    /// The name of the enrolment key that it used.
    pub key: String,
    pub from: Option<IpAddr>,
    /// The time when it first asked, in milliseconds since 1970.
    pub since: u64,
    /// The machine name that it claims: the content of its `mesh.machine_file`, or its host name.
    pub machine: Option<String>,
    /// The site whose machine has used the approval for that name.
    pub taken_by: Option<String>,
}

/// An invitation or enrolment key that can still be used.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OpenToken {
    /// The name of the site or key.
    pub name: String,
    /// The expiry time, in milliseconds since 1970.
    pub expires: u64,
    pub labels: BTreeMap<String, String>,
    /// The projects that the site receives; empty for all.
    pub projects: Vec<String>,
}

/// A waiting machine to approve.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ApproveReq {
    /// Its fingerprint, or a prefix of it.
    pub machine: String,
    /// The name of the new site. Default: `site-` and the start of its key.
    pub site: Option<String>,
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
}

/// Machines to approve in advance: either all are approved, or none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ApproveBatchReq {
    /// The name of the enrolment key that they have.
    pub key: String,
    /// At most 5,000. Each replaces the key's unused approval for the same machine or site.
    pub machines: Vec<MachineApproval>,
    /// Hours of validity, at most 720. Default: 24.
    pub hours: Option<u64>,
}

/// A machine to approve in advance.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MachineApproval {
    /// Its machine name, such as its serial number. Case does not matter.
    pub machine: String,
    /// The name of the new site.
    pub site: String,
    /// Labels in addition to those of the key.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// Projects among those of the key. Default: all of the key's.
    #[serde(default)]
    pub projects: Vec<String>,
}

/// The sites of a request to approve machines in advance.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ApproveBatch {
    pub approved: Vec<String>,
    /// Sites that exist already, or whose machines have used an approval of this key.
    pub skipped: Vec<String>,
}

/// A machine to reject, or an invitation to withdraw. Set exactly one field.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DenyReq {
    /// The fingerprint of a waiting machine, or a prefix of it.
    pub machine: Option<String>,
    /// The name of a site that is invited or approved in advance, or of an enrolment key.
    pub invitation: Option<String>,
}

/// A site to remove from the mesh.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RemoveSiteReq {
    pub site: String,
    pub how: RemovalReason,
    /// The time when the site was compromised, in milliseconds since 1970. Default: the time of an earlier revocation,
    /// or else now.
    #[schemars(with = "Option<u64>")]
    pub since: Option<Timestamp>,
    /// Change nothing, and report the effect of removing the site as compromised.
    #[serde(default)]
    pub preview: bool,
    /// Retire the site even if it has the last copy of an image, or can't be asked. Otherwise that is refused with 409.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
    /// That of the list of last copies, or for a compromised site that of the preview.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fingerprint: Option<Fingerprint>,
}

/// The reason why a site is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum RemovalReason {
    /// The site is shut down. Its records stay valid.
    Retired,
    /// The site is no longer trusted. Only records received before the compromise stay valid.
    Compromised,
}

/// The answer to a removal, which depends on `preview`. A client reads the type that it asked for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(untagged)]
pub enum RemovalAnswer {
    Removed(RemovedSite),
    Preview(RemovalPreview),
}

/// A removed site, and the work left for the administrator.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RemovedSite {
    pub site: String,
    /// The public key of its node.
    pub node: String,
    /// Sites that it had admitted.
    pub issued: Vec<AdmittedSite>,
    pub rotate: SecretsToRotate,
    /// The time of the compromise that applies, in milliseconds since 1970; null for a retired site.
    pub since: Option<u64>,
    /// The time of the compromise by the revocation that this one repeats or corrects; null for a first one.
    pub earlier_since: Option<u64>,
}

/// A site that the removed site had admitted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AdmittedSite {
    pub site: String,
    /// Whether its grant is still valid. If not, the site must be invited again.
    pub stands: bool,
}

/// Accounts whose secrets a compromised site may know, at most 1,000 of each kind. Empty for a retired site.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SecretsToRotate {
    /// System robots, and robots of the site's projects.
    pub robots: Vec<String>,
    /// Administrators, and members of the site's projects.
    pub people: Vec<String>,
}

/// The effect of removing a site as compromised.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RemovalPreview {
    /// The records that the site wrote, by project.
    pub written: Vec<AffectedRecords>,
    /// Sites that it admitted. Some may need a new invitation.
    pub issued: Vec<String>,
    /// The time of the compromise that applies, in milliseconds since 1970.
    pub since: Option<u64>,
    /// The time of the compromise by the revocation that this one repeats or corrects; null for a first one.
    pub earlier_since: Option<u64>,
    /// Items that exist now and not afterwards. A tag that moves back is also in `returns`, with its other digest.
    pub goes: AffectedItems,
    /// Items that the site admitted, created or pushed, and that still exist afterwards.
    pub stays: AffectedItems,
    /// Items that the site deleted or had an authority delete before that time, and that stay deleted.
    pub stays_deleted: AffectedItems,
    /// Items that exist afterwards and not now.
    pub returns: AffectedItems,
    /// Warnings to check before going on.
    pub warnings: Vec<String>,
    /// Covers the machine and the times, and not the lists: a thief who goes on writing must not delay a revocation.
    #[serde(default)]
    pub fingerprint: Option<Fingerprint>,
}

/// Sites, projects, tags and images, in that order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AffectedItems {
    pub total: u64,
    /// The first 100.
    pub items: Vec<AffectedItem>,
}

/// Something that a revocation affects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AffectedItem {
    /// `site`, `project`, `tag` or `image`.
    pub kind: String,
    /// For a tag `repository:tag`, for an image its repository.
    pub name: String,
    pub digest: Option<String>,
}

/// The records that a site wrote in one project.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AffectedRecords {
    /// Null for records about the whole mesh.
    pub project: Option<String>,
    /// Records that stay valid.
    pub stands: u64,
    /// Records that become void.
    pub void: u64,
}

/// The request to leave the mesh.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LeaveReq {
    /// Leave even if this site has the last copy of an image. Otherwise that is refused with 409.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
    /// That of the list of last copies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fingerprint: Option<Fingerprint>,
}

/// The confirmation that this site has left the mesh.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LeaveReceipt {
    /// The authority that confirmed it.
    pub by: String,
}

/// An action that needs the signature of the root key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RootActionReq {
    pub act: RootAction,
    pub site: String,
    /// The time when the site was compromised, in milliseconds since 1970. Default: the time of an earlier revocation,
    /// or else now.
    #[schemars(with = "Option<u64>")]
    pub since: Option<Timestamp>,
    /// For `revoke`: change nothing, and answer with `effect` and an empty request.
    pub preview: Option<bool>,
    /// For `renew`: labels to set. An empty value removes one.
    pub labels: Option<BTreeMap<String, String>>,
    /// For `renew`: a new name for the site.
    pub name: Option<String>,
    /// With `name`: rename the site although rules or settings depend on its name.
    pub force: Option<bool>,
}

/// The actions that need the root key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum RootAction {
    Renew,
    Authority,
    Retire,
    Revoke,
    Reinstate,
    #[serde(rename = "new-ca")]
    NewCa,
}

/// A request to sign on the machine that has the root key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RootSigningRequest {
    /// The input for `portolan mesh root sign`.
    pub request: String,
    /// The statements to be signed, in words.
    pub asks: Vec<String>,
    /// For `revoke`: the effect of applying the signed request.
    pub effect: Option<RemovalPreview>,
}

/// Statements signed by the root key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RootSignedReq {
    /// The output of `portolan mesh root sign`.
    pub signed: String,
}

/// Signed statements that the mesh accepted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RootApplied {
    /// The statements, in words.
    pub said: Vec<String>,
}
