//! Accounts, groups and robots, on the wire. A password or secret a client sends is [`Hidden`].

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{Hidden, Ignored, Time};
use crate::JsonSchema;

/// An account.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct UserResp {
    pub email: String,
    pub realname: String,
    pub comment: String,
    pub user_id: i64,
    pub username: String,
    /// Whether the account was made an administrator here.
    pub sysadmin_flag: bool,
    /// Whether it is an administrator through a group of its directory or provider instead.
    pub admin_role_in_auth: bool,
    /// Portolan only: whether the account itself, and not only a group of it, is a fleet viewer. Absent if not.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub fleet_viewer: bool,
    /// Portolan only: whether the account is disabled.
    pub disabled: bool,
    /// Portolan only: the sites where the user may log in, by name or label. Empty: the sites where the user has a
    /// role.
    pub login_at: BTreeSet<String>,
    /// Portolan only: whether its pulls do not count as a use of the image. Absent if they count.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ignore_pulls: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub oidc_user_meta: Option<OidcUserInfo>,
    /// Portolan only: the source of an account that is not local.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub identity: Option<super::identity::UserIdentity>,
    pub creation_time: Time,
    pub update_time: Time,
}

/// The link between an account and its identity provider.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct OidcUserInfo {
    pub id: i64,
    pub user_id: i64,
    pub subiss: String,
    pub secret: String,
    pub creation_time: Time,
    pub update_time: Time,
}

/// Declares a request about an account. Clients send the whole account back, so all fields outside the braces are
/// ignored.
macro_rules! account {
    ($(#[$doc:meta])* $name:ident { $($field:ident: $kind:ty,)+ } beside $($ignored:ident)+) => {
        $(#[$doc])*
        #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
        #[serde(deny_unknown_fields, default)]
        pub struct $name {
            $(pub $field: $kind,)+
            $(pub $ignored: Option<Ignored>,)+
            pub location: Option<Ignored>,
            pub user_id: Option<Ignored>,
            pub update_time: Option<Ignored>,
            pub creation_time: Option<Ignored>,
            pub deleted: Option<Ignored>,
            pub admin_role_in_auth: Option<Ignored>,
            pub fleet_viewer: Option<Ignored>,
            pub identity: Option<Ignored>,
            pub role_id: Option<Ignored>,
            pub role_name: Option<Ignored>,
            pub reset_uuid: Option<Ignored>,
            #[serde(rename = "Salt")]
            pub salt: Option<Ignored>,
        }
    };
}

account! {
    /// An account to create. `sysadmin_flag` is ignored, so this request never creates an administrator
    /// (CVE-2019-16097).
    UserCreationReq {
        email: Option<String>,
        realname: Option<String>,
        comment: Option<String>,
        password: Option<Hidden>,
        username: Option<String>,
    } beside new_password secret sysadmin_flag
}

/// Whether an account is disabled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct UserDisabledFlag {
    pub disabled: bool,
}

/// Whether a user or group may read the state of the fleet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FleetViewerFlag {
    pub fleet_viewer: bool,
}

/// The sites where a user may log in: site names, or labels as `NAME=VALUE`. Empty: the sites where the user has a
/// role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct UserLoginAt {
    pub login_at: BTreeSet<String>,
}

account! {
    /// The profile of a user. `ignore_pulls` (Portolan only) says that the user's pulls do not count as a use of the image.
    /// If it is absent it stays; if it comes alone, the rest stays. Only an administrator changes it.
    UserProfile {
        ignore_pulls: Option<bool>,
        email: Option<String>,
        realname: Option<String>,
        comment: Option<String>,
    } beside new_password secret sysadmin_flag username password disabled login_at
}

account! {
    /// Whether an account is an administrator.
    UserSysAdminFlag {
        sysadmin_flag: Option<bool>,
    } beside new_password secret username password email realname comment disabled login_at ignore_pulls
}

account! {
    /// A new password, and the old one.
    PasswordReq {
        old_password: Option<Hidden>,
        new_password: Option<Hidden>,
    } beside secret sysadmin_flag username password email realname comment disabled login_at ignore_pulls
}

/// A new secret for clients that cannot open a browser.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct CliSecretReq {
    pub secret: Option<Hidden>,
}

/// A user in search results, visible to every logged-in account.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct UserSearchRespItem {
    pub user_id: i64,
    pub username: String,
}

/// A group of accounts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct UserGroup {
    pub id: i64,
    pub group_name: String,
    pub group_type: i64,
    pub ldap_group_dn: String,
    /// Portolan only: the source that says who is in it, as `ldap/NAME` or `oidc/NAME`. Absent for a local group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// Portolan only: what that source calls the group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source_group: Option<String>,
    /// Portolan only: whether its members are fleet viewers. Absent if not.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub fleet_viewer: bool,
}

/// A group to create or rename.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct UserGroupReq {
    pub id: Option<Ignored>,
    pub fleet_viewer: Option<Ignored>,
    pub group_name: Option<String>,
    pub group_type: Option<i64>,
    pub ldap_group_dn: Option<String>,
    /// Portolan only, for a new group: the source that says who is in it. Default: the one that `group_type` implies.
    pub source: Option<String>,
    /// Portolan only, for a new group: what the source calls it. Default: `ldap_group_dn`, or else `group_name`.
    pub source_group: Option<String>,
}

/// A group in search results, visible to every logged-in account.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct UserGroupSearchItem {
    pub id: i64,
    pub group_name: String,
    pub group_type: i64,
}

/// A robot account, without its secret.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Robot {
    pub id: i64,
    pub name: String,
    pub description: String,
    pub level: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub duration: Option<i64>,
    pub editable: bool,
    pub disable: bool,
    /// Portolan only: whether its pulls do not count as a use of the image. Absent if they count.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ignore_pulls: bool,
    pub expires_at: i64,
    pub permissions: Vec<RobotPermission>,
    pub creator_type: String,
    pub creator_ref: i64,
    pub creation_time: Time,
    pub update_time: Time,
}

/// A robot account with its project.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct OwnedRobot {
    #[serde(flatten)]
    pub robot: Robot,
    /// The name of the project; null for a robot of the system.
    pub project: Option<String>,
}

/// A robot account to create.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct RobotCreate {
    pub name: Option<String>,
    pub description: Option<String>,
    pub secret: Option<Hidden>,
    pub level: Option<String>,
    pub disable: Option<bool>,
    /// Portolan only: whether its pulls do not count as a use of the image.
    pub ignore_pulls: Option<bool>,
    pub duration: Option<i64>,
    pub permissions: Option<Vec<RobotPermission>>,
    pub id: Option<Ignored>,
    pub editable: Option<Ignored>,
    pub expires_at: Option<Ignored>,
    pub creator_type: Option<Ignored>,
    pub creator_ref: Option<Ignored>,
    pub creation_time: Option<Ignored>,
    pub update_time: Option<Ignored>,
}

/// A change to a robot account.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct RobotReq {
    pub id: Option<Ignored>,
    pub name: Option<String>,
    pub description: Option<String>,
    pub secret: Option<Ignored>,
    pub level: Option<String>,
    pub duration: Option<i64>,
    pub editable: Option<Ignored>,
    pub disable: Option<bool>,
    /// Portolan only: whether its pulls do not count as a use of the image.
    pub ignore_pulls: Option<bool>,
    pub expires_at: Option<Ignored>,
    pub permissions: Option<Vec<RobotPermission>>,
    pub creator_type: Option<Ignored>,
    pub creator_ref: Option<Ignored>,
    pub creation_time: Option<Ignored>,
    pub update_time: Option<Ignored>,
}

/// A new robot account with its secret, which is shown only once.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RobotCreated {
    pub id: i64,
    pub name: String,
    pub secret: String,
    pub creation_time: Time,
    pub expires_at: i64,
}

/// A robot's new secret. If it is absent, the node generates one.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct RobotSecReq {
    pub secret: Option<Hidden>,
}

/// The secret a robot has now; empty when the client chose it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RobotSec {
    pub secret: String,
}

/// Portolan only: the robots that keep working after their creator is removed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RobotsLeft {
    /// Robots created by the account or by its robots, limited to those that the caller may see.
    pub robots: Vec<String>,
}

/// A robot's permissions in one project or in the system.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct RobotPermission {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kind: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub access: Option<Vec<Access>>,
}

/// One permission of a robot.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Access {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resource: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub action: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub effect: Option<String>,
}

/// The permissions that robots can be given.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Permissions {
    pub system: Vec<PermissionPair>,
    pub project: Vec<PermissionPair>,
}

/// A permission: a resource and an action.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PermissionPair {
    pub resource: String,
    pub action: String,
}
