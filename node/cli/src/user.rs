//! `portolan user`.

use api_types::identity::UserIdentity;
use api_types::users::{PasswordReq, UserCreationReq, UserDisabledFlag, UserProfile, UserResp, UserSysAdminFlag};
use api_types::{Received, request_body};
use base::os::RealEntropy;
use clap::{Args, Subcommand, ValueEnum};
use model::LOCAL_SOURCE;
use protocol::io::Entropy as _;
use serde_json::{Value, json};

use super::changes::Changes;
use super::connection::Connection;
use super::exit::Exit;
use super::failure::Failure;
use super::login::Secret;
use super::transport::{API, absent, meant, segment};
use super::typed::{Field, when, yes_no};
use super::{Session, secret};

const COLUMNS: [Field<UserResp>; 8] = [
    ("NAME", |user| user.username.clone()),
    ("EMAIL", |user| user.email.clone()),
    ("REAL NAME", |user| user.realname.clone()),
    ("ADMIN", |user| yes_no(user.sysadmin_flag || user.admin_role_in_auth)),
    ("DISABLED", |user| yes_no(user.disabled)),
    ("ID", |user| user.user_id.to_string()),
    ("CREATED", |user| when(user.creation_time)),
    ("SOURCE", source),
];

const USER: [Field<UserResp>; 17] = [
    COLUMNS[0],
    COLUMNS[1],
    COLUMNS[2],
    ("COMMENT", |user| user.comment.clone()),
    COLUMNS[3],
    ("FLEET VIEWER", |user| yes_no(user.fleet_viewer)),
    COLUMNS[4],
    ("PULLS IGNORED", |user| yes_no(user.ignore_pulls)),
    ("LOGS IN AT", |user| user.login_at.iter().cloned().collect::<Vec<_>>().join(" ")),
    COLUMNS[5],
    COLUMNS[6],
    COLUMNS[7],
    ("EXTERNAL NAME", |user| of_identity(user, |it| it.name.clone())),
    ("EXTERNAL ID", |user| of_identity(user, |it| it.id.clone())),
    ("EXTERNAL GROUPS", |user| of_identity(user, |it| it.groups.iter().cloned().collect::<Vec<_>>().join(", "))),
    ("CONFIRMED", |user| of_identity(user, |it| it.confirmation_time.map(when).unwrap_or_default())),
    ("PASSWORD CACHED UNTIL", |user| of_identity(user, |it| it.password_kept_until.map(when).unwrap_or_default())),
];

fn of_identity(user: &UserResp, text: fn(&UserIdentity) -> String) -> String {
    user.identity.as_ref().map(text).unwrap_or_default()
}

fn source(user: &UserResp) -> String {
    match &user.identity {
        Some(identity) if identity.refused.is_empty() => identity.source.clone(),
        Some(identity) => format!("{} ({})", identity.source, identity.refused.replace('_', " ")),
        None => LOCAL_SOURCE.into(),
    }
}

/// On or off.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Switch {
    /// Yes.
    On,
    /// No.
    Off,
}

/// The descriptive fields of an account.
#[derive(Debug, Args)]
pub(super) struct About {
    /// Email address.
    #[arg(long, value_name = "ADDRESS")]
    pub(super) email: Option<String>,
    /// Full name.
    #[arg(long, value_name = "NAME")]
    pub(super) real_name: Option<String>,
    /// A comment on the user.
    #[arg(long, value_name = "TEXT")]
    pub(super) comment: Option<String>,
}

#[derive(Debug, Subcommand)]
pub(super) enum User {
    /// List users.
    List,
    /// Show a user.
    Show {
        /// User name.
        name: String,
    },
    /// Create a user.
    Create {
        /// User name.
        name: String,
        #[command(flatten)]
        about: About,
        /// Read the password from the first line of stdin.
        #[arg(long)]
        password_stdin: bool,
        /// Generate a password and print it once.
        #[arg(long, conflicts_with = "password_stdin")]
        generate: bool,
        /// Make the user an administrator.
        #[arg(long)]
        admin: bool,
        /// A site where the user may log in. Can be repeated.
        #[arg(long = "login-at", value_name = "SITE")]
        login_at: Vec<String>,
        /// Do not count the user's pulls as a use of the image, as for a scanner or a tool that looks for updates.
        #[arg(long)]
        ignore_pulls: bool,
    },
    /// Change a user's email address, full name or comment, or whether their pulls count.
    Edit {
        /// User name.
        name: String,
        #[command(flatten)]
        about: About,
        /// Do not count the user's pulls as a use of the image, as for a scanner or a tool that looks for updates.
        #[arg(long, value_name = "true|false", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        ignore_pulls: Option<bool>,
    },
    /// Change a password.
    Passwd {
        /// User name. Default: your own account.
        name: Option<String>,
        /// Read the new password from the first line of stdin.
        #[arg(long)]
        password_stdin: bool,
        /// File with the current password. Required to change your own password.
        #[arg(long, value_name = "FILE")]
        old_password_file: Option<std::path::PathBuf>,
    },
    /// Grant or revoke administrator rights.
    Admin {
        /// User name.
        name: String,
        /// Whether the user is an administrator.
        switch: Switch,
    },
    /// Let a user see sites, problems, rollouts and findings, without any right to change or pull.
    FleetViewer {
        /// User name.
        name: String,
        /// Whether the user is a fleet viewer.
        switch: Switch,
    },
    /// Set the sites where a user may log in. With no sites: the sites where the user has a role.
    ///
    /// Only these sites and the sites that administer the mesh receive the user's password hash.
    LoginAt {
        /// User name.
        name: String,
        /// A site name, or a label that selects sites, such as region=north.
        #[arg(value_name = "SITE")]
        sites: Vec<String>,
    },
    /// Prevent a user from logging in.
    Disable {
        /// User name.
        name: String,
    },
    /// Allow a disabled user to log in again.
    Enable {
        /// User name.
        name: String,
    },
    /// Delete a user.
    Delete {
        /// User name.
        name: String,
    },
    /// Show the account that you are logged in with.
    Whoami,
}

impl User {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let node = session.connection()?;
        match self {
            Self::List => session.print_list(&COLUMNS, &node.read_all(&format!("{API}/users"))?),
            Self::Show { name } => session.print_item(&USER, &node.read(&path(called(&node, name)?))?),
            Self::Create { name, about, password_stdin, generate, admin, login_at, ignore_pulls } => {
                let password = if *generate { generated() } else { secret::new(*password_stdin, name)? };
                create(&node, name, about, &password)?;
                let rest = || {
                    if !login_at.is_empty() {
                        set_login_at(&node, called(&node, name)?, &json!(login_at))?;
                    }
                    if *ignore_pulls {
                        set_ignore_pulls(&node, called(&node, name)?, true)?;
                    }
                    if *admin {
                        set_admin(&node, called(&node, name)?, true)?;
                    }
                    Ok(())
                };
                let rest: Result<(), Failure> = rest();
                let data =
                    if *generate { json!({ "name": name, "password": password }) } else { json!({ "name": name }) };
                let sentence = format!("created user {name}");
                // Show a generated password even after a failure, because it cannot be read again.
                let done = if *generate {
                    session.done(password.reveal(), &data)?
                } else {
                    session.changed(&sentence, name, &data)?
                };
                rest.map(|()| done).map_err(|mut failure| {
                    failure.details.push(format!(
                        "the account {name} was created with its password, but not all options were applied"
                    ));
                    failure
                })
            }
            Self::Edit { name, about, ignore_pulls } => {
                let id = called(&node, name)?;
                let user = edit(&node, id, about, *ignore_pulls)?;
                let changes = Changes::between(&USER, &user, &node.read::<UserResp>(&path(id))?.typed);
                session.changed(&changes.edited(&format!("user {name}")), name, &json!({ "name": name }))
            }
            Self::Passwd { name, password_stdin, old_password_file } => {
                let (name, id) = match name {
                    Some(name) => (name.clone(), called(&node, name)?),
                    None => {
                        let me: UserResp = node.read(&format!("{API}/users/current"))?.typed;
                        (me.username, me.user_id)
                    }
                };
                let new_password = Some(secret::new(*password_stdin, &name)?.reveal().into());
                let mut request = PasswordReq { new_password, ..PasswordReq::default() };
                if let Some(file) = old_password_file {
                    request.old_password = Some(secret::from_file(file)?.reveal().into());
                }
                node.put(&format!("{}/password", path(id)), &request_body(&request))?;
                session.terminal.progress("the password is changed; the user's sessions and access keys have ended");
                session.done(&name, &json!({ "name": name }))
            }
            Self::Admin { name, switch } => {
                set_admin(&node, called(&node, name)?, *switch == Switch::On)?;
                let sentence =
                    format!("{name} is {} administrator", if *switch == Switch::On { "an" } else { "not an" });
                session.changed(&sentence, name, &json!({ "name": name, "admin": *switch == Switch::On }))
            }
            Self::FleetViewer { name, switch } => {
                set_fleet_viewer(&node, "users", called(&node, name)?, *switch == Switch::On)?;
                fleet_viewer_changed(session, name, *switch == Switch::On)
            }
            Self::LoginAt { name, sites } => {
                set_login_at(&node, called(&node, name)?, &json!(sites))?;
                let mut changes = Changes::default();
                changes.set("login-at", &sites.join(" "));
                session.changed(
                    &changes.edited(&format!("user {name}")),
                    name,
                    &json!({ "name": name, "login_at": sites }),
                )
            }
            Self::Disable { name } => {
                set_disabled(&node, called(&node, name)?, true)?;
                session.changed(&format!("disabled user {name}"), name, &json!({ "name": name, "disabled": true }))
            }
            Self::Enable { name } => {
                set_disabled(&node, called(&node, name)?, false)?;
                session.changed(&format!("enabled user {name}"), name, &json!({ "name": name, "disabled": false }))
            }
            Self::Delete { name } => {
                // By its exact name: a repeated command must not delete a second account.
                let id = find(&node, name)?;
                session.sure(&format!("Delete the user {name}?"))?;
                let robots = node.delete_maker(&path(id))?;
                let told = format!("{name} is deleted{}", going_on(&robots));
                session.done(&told, &json!({ "deleted": name, "robots": robots }))
            }
            Self::Whoami => session.print_item(&USER, &node.read(&format!("{API}/users/current"))?),
        }
    }
}

impl About {
    /// Merges the changes into the current profile, because the node replaces it as a whole.
    fn over(&self, now: &UserResp) -> UserProfile {
        let or = |new: &Option<String>, old: &str| Some(new.as_deref().unwrap_or(old).to_owned());
        UserProfile {
            email: or(&self.email, &now.email),
            realname: or(&self.real_name, &now.realname),
            comment: or(&self.comment, &now.comment),
            ..UserProfile::default()
        }
    }
}

/// Changes a profile, and returns the earlier one.
pub(super) fn edit(node: &Connection, id: i64, about: &About, ignore_pulls: Option<bool>) -> Result<UserResp, Failure> {
    let user = node.read::<UserResp>(&path(id))?.typed;
    node.put(&path(id), &request_body(&UserProfile { ignore_pulls, ..about.over(&user) }))?;
    Ok(user)
}

pub(super) fn create(node: &Connection, name: &str, about: &About, password: &Secret) -> Result<(), Failure> {
    // The node requires an email address and a real name.
    let defaults =
        UserResp { email: format!("{name}@localhost.invalid"), realname: name.into(), ..UserResp::default() };
    let UserProfile { email, realname, comment, .. } = about.over(&defaults);
    let (username, password) = (Some(name.into()), Some(password.reveal().into()));
    let request = UserCreationReq { email, realname, comment, username, password, ..UserCreationReq::default() };
    node.send(&format!("{API}/users"), &request_body(&request))
}

/// A password that fulfils every rule: upper, lower, digit, 24 characters from 16 random bytes.
pub(super) fn generated() -> Secret {
    use base64::Engine;
    let mut bytes = [0_u8; 16];
    RealEntropy.fill(&mut bytes);
    Secret::from(format!("Aa1{}", base64::engine::general_purpose::URL_SAFE_NO_PAD.encode(bytes)))
}

/// The path of an account.
pub(super) fn path(id: i64) -> String {
    format!("{API}/users/{id}")
}

/// Looks up an account's ID by name, ignoring case.
pub(super) fn called(node: &Connection, name: &str) -> Result<i64, Failure> {
    Ok(meant(&search(node, name)?, |user| &user.username, name, "user")?.user_id)
}

fn search(node: &Connection, name: &str) -> Result<Vec<Received<UserResp>>, Failure> {
    node.read_all(&format!("{API}/users?username={}", segment(name)))
}

/// Looks up an account's ID by its exact name.
///
/// # Errors
/// [`super::failure::Code::NotFound`].
pub(super) fn find(node: &Connection, name: &str) -> Result<i64, Failure> {
    let found = search(node, name)?.into_iter().find(|user| user.username == name);
    found.map(|user| user.user_id).ok_or_else(|| absent("user", name))
}

/// Grants or revokes an account's administrator flag.
pub(super) fn set_admin(node: &Connection, id: i64, admin: bool) -> Result<(), Failure> {
    let request = UserSysAdminFlag { sysadmin_flag: Some(admin), ..UserSysAdminFlag::default() };
    node.put(&format!("{}/sysadmin", path(id)), &request_body(&request))
}

/// Sets whether one of the `users` or `usergroups` is a fleet viewer.
pub(super) fn set_fleet_viewer(node: &Connection, list: &str, id: i64, is_viewer: bool) -> Result<(), Failure> {
    node.put(&format!("{API}/mesh/{list}/{id}/fleet_viewer"), &json!({ "fleet_viewer": is_viewer }))
}

/// Reports that a user or group has gained or lost that role.
pub(super) fn fleet_viewer_changed(session: &mut Session<'_>, name: &str, is_viewer: bool) -> Result<Exit, Failure> {
    let sentence = format!("{name} is {} fleet viewer", if is_viewer { "a" } else { "not a" });
    session.changed(&sentence, name, &json!({ "name": name, "fleet_viewer": is_viewer }))
}

/// Disables or enables an account.
pub(super) fn set_disabled(node: &Connection, id: i64, disabled: bool) -> Result<(), Failure> {
    node.put(&format!("{API}/mesh/users/{id}/disabled"), &request_body(&UserDisabledFlag { disabled }))
}

/// Sets whether a user's pulls do not count as a use of the image.
pub(super) fn set_ignore_pulls(node: &Connection, id: i64, ignore_pulls: bool) -> Result<(), Failure> {
    node.put(&path(id), &request_body(&UserProfile { ignore_pulls: Some(ignore_pulls), ..UserProfile::default() }))
}

/// Sets the sites at which a user may log in.
pub(super) fn set_login_at(node: &Connection, id: i64, sites: &Value) -> Result<(), Failure> {
    node.put(&format!("{API}/mesh/users/{id}/login_at"), &json!({ "login_at": sites }))
}

/// Returns the notice about robots that outlive their creator.
pub(super) fn going_on(robots: &[String]) -> String {
    if robots.is_empty() {
        return String::new();
    }
    format!("; robots created by that account still work: {}", robots.join(", "))
}

#[cfg(test)]
mod tests {
    use super::super::connection::tests::canned;
    use super::*;
    use crate::typed::answer_of;

    #[test]
    fn an_account_is_found_by_its_exact_name() {
        let users = r#"[{"username":"eve2","user_id":4},{"username":"eve","user_id":3}]"#;
        let (node, client) = canned(&[(200, users), (200, ""), (200, users)]);
        let id = find(&node, "eve").unwrap();
        set_disabled(&node, id, true).unwrap();
        assert_eq!(find(&node, "ev").unwrap_err().next.unwrap(), "portolan user list");
        let asked = client.asked.lock().clone();
        assert_eq!(asked[0], "GET /api/v2.0/users?username=eve&page=1&page_size=100");
        assert_eq!(asked[1], r#"PUT /api/v2.0/mesh/users/3/disabled {"disabled":true}"#);
    }

    #[test]
    fn a_profile_keeps_what_is_not_named() {
        let about = About { email: Some("e@x.org".into()), real_name: None, comment: None };
        let now = json!({ "email": "old@x.org", "realname": "Eve", "comment": "c", "user_id": 3 });
        assert_eq!(
            request_body(&about.over(&answer_of(&now))),
            json!({ "email": "e@x.org", "realname": "Eve", "comment": "c" })
        );
    }

    #[test]
    fn a_made_password_fulfils_the_rules() {
        let made = generated();
        assert!(auth::check_rules(&auth::ClientSecret::new(made.reveal())).is_ok());
        assert_ne!(made, generated());
    }

    #[test]
    fn letter_case_matters_only_between_two_accounts() {
        let users =
            r#"[{"username":"Dora","user_id":3},{"username":"Eve","user_id":4},{"username":"eve","user_id":5}]"#;
        for (name, id) in [("dora", Some(3)), ("eve", Some(5)), ("EVE", None)] {
            assert_eq!(called(&canned(&[(200, users)]).0, name).ok(), id, "{name}");
        }
    }
}
