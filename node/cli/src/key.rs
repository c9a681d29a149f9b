//! `portolan key`: access keys, which replace a user's password.

use api_types::access_keys::{AccessKeyCreated, AccessKeyReq};
use clap::Subcommand;
use serde_json::{Value, json};

use crate::Session;
use crate::connection::{Connection, SHORT};
use crate::exit::Exit;
use crate::failure::{Code, Failure};
use crate::transport::{API, Column, number};

const COLUMNS: &[Column] = &[
    ("NAME", "/name"),
    ("ACCESS", "/access"),
    ("PROJECTS", "/projects"),
    ("EXPIRES", "/expires_at"),
    ("EXPIRED", "/expired"),
];

/// Manage access keys.
#[derive(Debug, Subcommand)]
pub(super) enum KeyCommand {
    /// Create a key for your account. It is printed once, alone on stdout; use it as your password.
    Create {
        /// Name of the key.
        name: String,
        /// The most that the key can do; each level includes those before it. It never has more rights than you.
        #[arg(long, value_name = "LEVEL", default_value = "push", ignore_case = true, value_parser = ["pull", "push", "delete", "api"])]
        access: String,
        /// Limit the key to this project; repeat it for more. Default: all projects.
        #[arg(long = "project", value_name = "PROJECT")]
        projects: Vec<String>,
        /// Lifetime of the key, such as 12h or 30d; at most 366d.
        #[arg(long, value_name = "DURATION", default_value = "90d")]
        expires_in: String,
    },
    /// List keys.
    List {
        /// List the keys of this user; for administrators.
        #[arg(long, value_name = "USER")]
        of: Option<String>,
    },
    /// Delete a key. It stops working at each site that receives the change.
    Delete {
        /// Name of the key.
        name: String,
        /// Delete a key of this user; for administrators.
        #[arg(long, value_name = "USER")]
        of: Option<String>,
    },
}

impl KeyCommand {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let node = session.connection()?;
        match self {
            Self::Create { name, access, projects, expires_in } => {
                let (access, expires_in) = (Some(access.clone()), Some(expires_in.clone()));
                let asked = AccessKeyReq { name: name.clone(), access, projects: projects.clone(), expires_in };
                let created: AccessKeyCreated = node.send_for(&keys_path(&node, None)?, &json!(asked), SHORT)?;
                let note = format!(
                    "the key is shown only now; it is a password of {} until {}",
                    created.username, created.expires_at
                );
                session.terminal.progress(&note);
                session.terminal.answer(&format!("{}\n", crate::plain::line(&created.secret)), &created)?;
                Ok(Exit::Ok)
            }
            Self::List { of } => {
                session.show_list(COLUMNS, &node.get::<Vec<Value>>(&keys_path(&node, of.as_deref())?)?)
            }
            Self::Delete { name, of } => {
                let path = keys_path(&node, of.as_deref())?;
                let mut keys: Vec<Value> = node.get(&path)?;
                keys.retain(|key| key["name"] == *name);
                if keys.is_empty() {
                    return Err(
                        Failure::new(Code::NotFound, format!("there is no key {name:?}")).next("portolan key list")
                    );
                }
                session.sure(&format!("Delete the key {name}?"))?;
                // Two partitioned authorities may each have created a key of this name.
                for key in keys {
                    node.delete(&format!("{path}/{}", number(&key, "/id")?))?;
                }
                session.done(&format!("{name} is deleted"), &json!({ "deleted": name }))
            }
        }
    }
}

/// The path of a user's keys, or of the caller's.
pub(super) fn keys_path(node: &Connection, user: Option<&str>) -> Result<String, Failure> {
    let id = match user {
        Some(name) => crate::user::find(node, name)?,
        None => number(&node.get::<Value>(&format!("{API}/users/current"))?, "/user_id")?,
    };
    Ok(format!("{API}/mesh/users/{id}/keys"))
}
