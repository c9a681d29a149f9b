//! Accounts, groups and robots, on the wire. A password or secret a client sends is [`Hidden`].

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Hidden, Ignored, Time};

/// An account.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct UserResp {
    pub email: String,
    pub realname: String,
    pub comment: String,
    pub user_id: i64,
    pub username: String,
    pub sysadmin_flag: bool,
    pub admin_role_in_auth: bool,
    /// Whether the account is shut out for now: ours, not Harbor's.
    pub disabled: bool,
    /// At which sites the person logs in, by name or label; none: where they have a role. Ours, too.
    pub login_at: BTreeSet<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub oidc_user_meta: Option<OidcUserInfo>,
    pub creation_time: Time,
    pub update_time: Time,
}

/// What ties an account to its identity provider.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct OidcUserInfo {
    pub id: i64,
    pub user_id: i64,
    pub subiss: String,
    pub secret: String,
    pub creation_time: Time,
    pub update_time: Time,
}

/// A request about an account: clients send back all they know of one; these fields of it are obeyed, those named beside
/// them and those of every account are read and not obeyed.
macro_rules! account {
    ($(#[$doc:meta])* $name:ident { $($field:ident: $kind:ty,)+ } beside $($ignored:ident)+) => {
        $(#[$doc])*
        #[derive(Clone, Debug, Default, PartialEq, Deserialize, JsonSchema)]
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
            pub role_id: Option<Ignored>,
            pub role_name: Option<Ignored>,
            pub reset_uuid: Option<Ignored>,
            #[serde(rename = "Salt")]
            pub salt: Option<Ignored>,
        }
    };
}

account! {
    /// An account to make. Who makes it cannot make it an administrator by this (CVE-2019-16097): what clients send
    /// beyond an account of their own is read and not obeyed.
    UserCreationReq {
        email: Option<String>,
        realname: Option<String>,
        comment: Option<String>,
        password: Option<Hidden>,
        username: Option<String>,
    } beside new_password secret sysadmin_flag
}

/// Whether an account is shut out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct UserDisabledFlag {
    pub disabled: bool,
}

/// At which sites a person logs in: names of sites, and labels they have, `NAME=VALUE`. None: where they have a role.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct UserLoginAt {
    pub login_at: BTreeSet<String>,
}

account! {
    /// What people say about themselves.
    UserProfile {
        email: Option<String>,
        realname: Option<String>,
        comment: Option<String>,
    } beside new_password secret sysadmin_flag username password disabled login_at
}

account! {
    /// Whether an account is an administrator.
    UserSysAdminFlag {
        sysadmin_flag: Option<bool>,
    } beside new_password secret username password email realname comment disabled login_at
}

account! {
    /// A new password, and the old one.
    PasswordReq {
        old_password: Option<Hidden>,
        new_password: Option<Hidden>,
    } beside secret sysadmin_flag username password email realname comment disabled login_at
}

/// A new secret for clients that cannot open a browser.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct CliSecretReq {
    pub secret: Option<Hidden>,
}

/// An account, as everyone who logged in may find it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct UserSearchRespItem {
    pub user_id: i64,
    pub username: String,
}

/// A group of accounts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct UserGroup {
    pub id: i64,
    pub group_name: String,
    pub group_type: i64,
    pub ldap_group_dn: String,
}

/// A group to make or to rename.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct UserGroupReq {
    pub id: Option<Ignored>,
    pub group_name: Option<String>,
    pub group_type: Option<i64>,
    pub ldap_group_dn: Option<String>,
}

/// A group, as everyone who logged in may find it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct UserGroupSearchItem {
    pub id: i64,
    pub group_name: String,
    pub group_type: i64,
}

/// An account for a program. Its secret is not in it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct Robot {
    pub id: i64,
    pub name: String,
    pub description: String,
    pub level: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub duration: Option<i64>,
    pub editable: bool,
    pub disable: bool,
    pub expires_at: i64,
    pub permissions: Vec<RobotPermission>,
    pub creator_type: String,
    pub creator_ref: i64,
    pub creation_time: Time,
    pub update_time: Time,
}

/// An account for a program, to make.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct RobotCreate {
    pub name: Option<String>,
    pub description: Option<String>,
    pub secret: Option<Hidden>,
    pub level: Option<String>,
    pub disable: Option<bool>,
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

/// What to change about an account for a program.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, JsonSchema)]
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
    pub expires_at: Option<Ignored>,
    pub permissions: Option<Vec<RobotPermission>>,
    pub creator_type: Option<Ignored>,
    pub creator_ref: Option<Ignored>,
    pub creation_time: Option<Ignored>,
    pub update_time: Option<Ignored>,
}

/// A new account for a program, with the secret that is shown once.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct RobotCreated {
    pub id: i64,
    pub name: String,
    pub secret: String,
    pub creation_time: Time,
    pub expires_at: i64,
}

/// A secret a robot shall have; absent: one is made.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct RobotSecReq {
    pub secret: Option<Hidden>,
}

/// The secret a robot has now; empty when the client chose it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct RobotSec {
    pub secret: String,
}

/// What goes on working when an account is gone: ours, Harbor answers nothing.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct RobotsLeft {
    /// Robots it made, and those that these made, as far as whoever asks may see them.
    pub robots: Vec<String>,
}

/// What a robot may do in one place.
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

/// One thing a robot may do.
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

/// What robots can be given.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct Permissions {
    pub system: Vec<PermissionPair>,
    pub project: Vec<PermissionPair>,
}

/// One thing that can be done.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct PermissionPair {
    pub resource: String,
    pub action: String,
}
