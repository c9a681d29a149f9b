//! `portolan user`.

use clap::{Args, Subcommand, ValueEnum};
use protocol::seam::Entropy as _;
use serde_json::{Value, json};

use super::Session;
use super::connection::Connection;
use super::exit::Exit;
use super::failure::Failure;
use super::login::Secret;
use super::secret;
use super::transport::{API, Column, meant, number, one, raw, segment};
use ground::world::RealEntropy;

const COLUMNS: [Column; 7] = [
    ("NAME", "/username"),
    ("EMAIL", "/email"),
    ("REAL NAME", "/realname"),
    ("ADMIN", "/sysadmin_flag"),
    ("DISABLED", "/disabled"),
    ("ID", "/user_id"),
    ("CREATED", "/creation_time"),
];

const USER: [Column; 9] = [
    COLUMNS[0],
    COLUMNS[1],
    COLUMNS[2],
    ("COMMENT", "/comment"),
    COLUMNS[3],
    COLUMNS[4],
    ("LOGS IN AT", "/login_at"),
    COLUMNS[5],
    COLUMNS[6],
];

/// On or off.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Switch {
    /// Yes.
    On,
    /// No.
    Off,
}

/// What people are told about an account.
#[derive(Debug, Args)]
pub(super) struct About {
    /// Its address.
    #[arg(long, value_name = "ADDRESS")]
    email: Option<String>,
    /// The name of the person.
    #[arg(long, value_name = "NAME")]
    real_name: Option<String>,
    /// Free text.
    #[arg(long, value_name = "TEXT")]
    comment: Option<String>,
}

#[derive(Debug, Subcommand)]
pub(super) enum User {
    /// The accounts.
    List,
    /// An account.
    Show {
        /// Its name.
        name: String,
    },
    /// Make an account.
    Create {
        /// Its name.
        name: String,
        #[command(flatten)]
        about: About,
        /// The password is the first line of stdin.
        #[arg(long)]
        password_stdin: bool,
        /// Make a password, and show it this once.
        #[arg(long, conflicts_with = "password_stdin")]
        generate: bool,
        /// An administrator.
        #[arg(long)]
        admin: bool,
        /// A site at which the person logs in. May be given again.
        #[arg(long = "login-at", value_name = "SITE")]
        login_at: Vec<String>,
    },
    /// Change what an account says about its owner.
    Edit {
        /// Its name.
        name: String,
        #[command(flatten)]
        about: About,
    },
    /// Change a password.
    Passwd {
        /// Whose; without it, one's own.
        name: Option<String>,
        /// The new password is the first line of stdin.
        #[arg(long)]
        password_stdin: bool,
        /// File with the old password, which one's own account wants.
        #[arg(long, value_name = "FILE")]
        old_password_file: Option<std::path::PathBuf>,
    },
    /// Make an account an administrator, or no longer one.
    Admin {
        /// Its name.
        name: String,
        /// Whether.
        switch: Switch,
    },
    /// Say at which sites a person logs in. Without any: where they have a role.
    ///
    /// How the password is checked is known there, at sites that administer the mesh, and nowhere else.
    LoginAt {
        /// Its name.
        name: String,
        /// A site by its name, or all that have a label: region=north.
        #[arg(value_name = "SITE")]
        sites: Vec<String>,
    },
    /// Keep an account from logging in.
    Disable {
        /// Its name.
        name: String,
    },
    /// Let an account log in again.
    Enable {
        /// Its name.
        name: String,
    },
    /// Delete an account.
    Delete {
        /// Its name.
        name: String,
    },
    /// Who one is.
    Whoami,
}

impl User {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let node = session.connection()?;
        match self {
            Self::List => session.show_list(&COLUMNS, &node.list(&format!("{API}/users"))?),
            Self::Show { name } => {
                let user: Value = node.get(&path(called(&node, name)?))?;
                session.show_as(&USER, &user, &user)
            }
            Self::Create { name, about, password_stdin, generate, admin, login_at } => {
                let password = if *generate { generated() } else { secret::new(*password_stdin, name)? };
                create(&node, name, about, &password)?;
                let rest = || {
                    if !login_at.is_empty() {
                        set_login_at(&node, called(&node, name)?, &json!(login_at))?;
                    }
                    if *admin {
                        set_admin(&node, called(&node, name)?, true)?;
                    }
                    Ok(())
                };
                let rest: Result<(), Failure> = rest();
                let data =
                    if *generate { json!({ "name": name, "password": password }) } else { json!({ "name": name }) };
                let shown = if *generate { password.reveal() } else { name.as_str() };
                // A password that was made is shown whatever else went wrong: nobody can read it again.
                let done = session.done(shown, &data)?;
                rest.map(|()| done).map_err(|mut failure| {
                    failure
                        .details
                        .push(format!("the account {name} is made, with its password; the rest was not done"));
                    failure
                })
            }
            Self::Edit { name, about } => {
                let path = path(called(&node, name)?);
                node.put(&path, &about.over(&node.get(&path)?))?;
                session.done(name, &json!({ "name": name }))
            }
            Self::Passwd { name, password_stdin, old_password_file } => {
                let me: Value;
                let (name, id) = match name {
                    Some(name) => (name.clone(), called(&node, name)?),
                    None => {
                        me = node.get(&format!("{API}/users/current"))?;
                        (raw(&me, "/username"), number(&me, "/user_id")?)
                    }
                };
                let mut document = json!({ "new_password": secret::new(*password_stdin, &name)? });
                if let Some(file) = old_password_file {
                    document["old_password"] = json!(secret::from_file(file)?);
                }
                node.put(&format!("{}/password", path(id)), &document)?;
                session.terminal.progress("the password is changed");
                session.done(&name, &json!({ "name": name }))
            }
            Self::Admin { name, switch } => {
                set_admin(&node, called(&node, name)?, *switch == Switch::On)?;
                session.done(name, &json!({ "name": name, "admin": *switch == Switch::On }))
            }
            Self::LoginAt { name, sites } => {
                set_login_at(&node, called(&node, name)?, &json!(sites))?;
                session.done(name, &json!({ "name": name, "login_at": sites }))
            }
            Self::Disable { name } => {
                set_disabled(&node, called(&node, name)?, true)?;
                session.done(name, &json!({ "name": name, "disabled": true }))
            }
            Self::Enable { name } => {
                set_disabled(&node, called(&node, name)?, false)?;
                session.done(name, &json!({ "name": name, "disabled": false }))
            }
            Self::Delete { name } => {
                // By its exact name: a repeated command must not delete a second account.
                let id = find(&node, name)?;
                session.sure(&format!("Delete the user {name}?"))?;
                let robots = node.delete_maker(&path(id))?;
                let told = format!("{name} is deleted{}", going_on(&robots));
                session.done(&told, &json!({ "deleted": name, "robots": robots }))
            }
            Self::Whoami => {
                let user: Value = node.get(&format!("{API}/users/current"))?;
                session.show_as(&USER, &user, &user)
            }
        }
    }
}

impl About {
    /// The whole profile: the node takes it as one.
    fn over(&self, now: &Value) -> Value {
        let or = |new: &Option<String>, pointer: &str| new.clone().unwrap_or_else(|| raw(now, pointer));
        json!({
            "email": or(&self.email, "/email"),
            "realname": or(&self.real_name, "/realname"),
            "comment": or(&self.comment, "/comment"),
        })
    }
}

fn create(node: &Connection, name: &str, about: &About, password: &Secret) -> Result<(), Failure> {
    // An account has both; whoever has no mail is given an address that leads nowhere.
    let none = json!({ "email": format!("{name}@localhost.invalid"), "realname": name });
    let mut document = about.over(&none);
    document["username"] = json!(name);
    document["password"] = json!(password);
    node.send(&format!("{API}/users"), &document)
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

/// The number of the account that a typed name means, whatever its letter case.
fn called(node: &Connection, name: &str) -> Result<i64, Failure> {
    let users = node.list(&format!("{API}/users?username={}", segment(name)))?;
    number(meant(&users, |user| user["username"].as_str().unwrap_or_default(), name, "user")?, "/user_id")
}

/// The number of an account, by its exact name.
///
/// # Errors
/// [`super::failure::Code::NotFound`].
pub(super) fn find(node: &Connection, name: &str) -> Result<i64, Failure> {
    let found = one(node, &format!("{API}/users?username={}", segment(name)), "/username", name, "user")?;
    number(&found, "/user_id")
}

/// Makes an account an administrator, or no longer one.
///
/// # Errors
/// [`Failure`].
pub(super) fn set_admin(node: &Connection, id: i64, admin: bool) -> Result<(), Failure> {
    node.put(&format!("{}/sysadmin", path(id)), &json!({ "sysadmin_flag": admin }))
}

/// Keeps an account from logging in, or no longer.
///
/// # Errors
/// [`Failure`].
pub(super) fn set_disabled(node: &Connection, id: i64, disabled: bool) -> Result<(), Failure> {
    node.put(&format!("{API}/mesh/users/{id}/disabled"), &json!({ "disabled": disabled }))
}

/// Says at which sites a person logs in.
///
/// # Errors
/// [`Failure`].
pub(super) fn set_login_at(node: &Connection, id: i64, sites: &Value) -> Result<(), Failure> {
    node.put(&format!("{API}/mesh/users/{id}/login_at"), &json!({ "login_at": sites }))
}

/// What is said of robots that outlive who made them.
pub(super) fn going_on(robots: &[String]) -> String {
    if robots.is_empty() {
        return String::new();
    }
    format!("; robots made by that account go on working: {}", robots.join(", "))
}

#[cfg(test)]
mod tests {
    use super::super::connection::tests::canned;
    use super::*;

    #[test]
    fn an_account_is_found_by_its_exact_name() {
        let users = r#"[{"username":"eve2","user_id":4},{"username":"eve","user_id":3}]"#;
        let (node, client) = canned(&[(200, users), (200, ""), (200, users)]);
        let id = find(&node, "eve").unwrap();
        set_disabled(&node, id, true).unwrap();
        assert_eq!(find(&node, "ev").unwrap_err().next.unwrap(), "portolan user list");
        let asked = client.asked.lock().unwrap().clone();
        assert_eq!(asked[0], "GET /api/v2.0/users?username=eve&page=1&page_size=100");
        assert_eq!(asked[1], r#"PUT /api/v2.0/mesh/users/3/disabled {"disabled":true}"#);
    }

    #[test]
    fn a_profile_keeps_what_is_not_named() {
        let about = About { email: Some("e@x.org".into()), real_name: None, comment: None };
        let now = json!({ "email": "old@x.org", "realname": "Eve", "comment": "c", "user_id": 3 });
        assert_eq!(about.over(&now), json!({ "email": "e@x.org", "realname": "Eve", "comment": "c" }));
    }

    #[test]
    fn a_made_password_fulfils_the_rules() {
        let made = generated();
        assert!(services::auth::check_rules(&services::auth::Secret::new(made.reveal())).is_ok());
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
