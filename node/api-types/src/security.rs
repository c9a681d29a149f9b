//! Whether images may be pulled: signatures, objections of gates, dry runs, denied digests and held tags.

use protocol::Digest;
use serde::{Deserialize, Serialize};

use crate::{JsonSchema, Time};

/// The outcome of a pull. Later is worse.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PullOutcome {
    #[default]
    Allowed,
    Warned,
    Refused,
}

/// A rule that an image breaks, or will break.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PullObjection {
    /// The name of the gate or of Harbor's switch. Empty for a denied digest.
    pub gate: String,
    /// Whether the gate is one for the whole mesh.
    pub floor: bool,
    /// `denied`, `unsigned`, `unverified`, `unscanned`, `unjudged`, `outdated`, `vulnerable`, `grace` or `unreadable`.
    pub rule: String,
    pub outcome: PullOutcome,
    /// The objection.
    pub message: String,
    /// The remedy, and who can apply it.
    pub advice: String,
    /// The vulnerability that the message names.
    pub cve: Option<String>,
}

/// The result of checking a signature.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SignatureStatus {
    /// A trusted signer has signed the image.
    Valid,
    /// A trusted signer has stated something about the image. That is no signature.
    Attestation,
    /// It does not count.
    Rejected,
    /// There is no trust entry to check it with, or it is too large.
    #[default]
    Unchecked,
    /// It has not arrived at this site.
    Pending,
}

/// A signature or attestation, as this site has checked it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CheckedSignature {
    /// The manifest that holds it.
    pub manifest: String,
    /// Its subject: the image, or an index that names the image.
    pub subject: String,
    /// `cosign` or `notation`. Empty while it is pending.
    pub format: String,
    pub status: SignatureStatus,
    /// The trust entry that accepts it, or that came closest.
    pub trust_entry: Option<String>,
    /// The signer, the kind of attestation, or the reason for the rejection.
    pub detail: String,
}

/// Whether this site serves an image to an account that may only pull, and why.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImageAdmission {
    pub digest: String,
    pub outcome: PullOutcome,
    /// The names of the gates that apply and are not off.
    pub gates: Vec<String>,
    pub objections: Vec<PullObjection>,
    /// The objections that exceptions lift.
    #[serde(default)]
    pub excepted: Vec<PullObjection>,
    pub signatures: Vec<CheckedSignature>,
}

/// An image that a dry run objects to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DryRunImage {
    pub repository: String,
    pub digest: String,
    /// Up to ten of its tags.
    pub tags: Vec<String>,
    /// `refused`, or `warned` for a finding in its grace or a missing verdict that the gate allows.
    pub outcome: PullOutcome,
    /// Of all its platforms.
    pub objections: Vec<PullObjection>,
    /// The time when it was last pulled at this site.
    pub pulled: Option<Time>,
}

/// The images that one site would refuse in a project if its gates were enforced now.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GateDryRun {
    pub site: String,
    /// The gates that were tried.
    pub gates: Vec<String>,
    /// The number of images that were judged.
    pub checked: u64,
    /// The number of images whose manifests are at sites that can't be reached.
    pub unavailable: u64,
    pub images: Vec<DryRunImage>,
    /// The value of `after` that continues the run. Absent at its end.
    pub next: Option<String>,
}

/// A digest that no site serves.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeniedDigest {
    pub digest: String,
    pub reason: String,
    /// With `with_images`: the first ten repositories in which this site stores it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub images: Option<Vec<DeniedImage>>,
}

/// The names of a denied digest in one repository.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeniedImage {
    pub repository: String,
    /// The first ten tags that name it, or an index that contains it. A layer has none.
    pub tags: Vec<String>,
}

/// Denies a digest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DenialReq {
    /// Shown to everybody whose pull is refused, and known at every site.
    pub reason: String,
}

/// A pushed tag that waits until its image passes the gates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HeldTagInfo {
    pub repository: String,
    pub tag: String,
    /// The image that waits.
    #[schemars(with = "Option<String>")]
    pub digest: Option<Digest>,
    pub pushed: Time,
    /// The objections that it waits on.
    pub objections: Vec<PullObjection>,
}
