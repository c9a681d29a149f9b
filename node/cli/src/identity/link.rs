//! `portolan identity link` and `link-group`.

use api_types::identity::{GroupLinkReq, UserLinkReq};
use api_types::request_body;
use api_types::users::UserResp;
use clap::Args;
use model::LOCAL_SOURCE;
use serde_json::json;

use super::means_source;
use crate::connection::Connection;
use crate::exit::Exit;
use crate::failure::{Code, Failure};
use crate::plain::line;
use crate::transport::API;
use crate::{Session, group, secret, user};

#[derive(Debug, Args)]
pub(crate) struct LinkUsers {
    /// The accounts.
    #[arg(value_name = "USER", required_unless_present = "all_from", conflicts_with = "all_from")]
    users: Vec<String>,
    /// The new source: ldap/NAME, oidc/NAME or local.
    #[arg(long, value_name = "SOURCE")]
    to: String,
    /// Move all accounts of this source, or all local ones but admin.
    #[arg(long, value_name = "SOURCE", conflicts_with_all = ["name", "id"])]
    all_from: Option<String>,
    /// The user's log-in name at the new source. Default: the one they have now.
    #[arg(long = "as", value_name = "NAME")]
    name: Option<String>,
    /// The user's stable id there. Default: the id of the first user who is found or logs in under that name.
    #[arg(long, value_name = "ID")]
    id: Option<String>,
    /// With --to local: read the new password from stdin. Default: generate one and print it once.
    #[arg(long)]
    password_stdin: bool,
}

#[derive(Debug, Args)]
pub(crate) struct LinkGroup {
    /// The group.
    group: String,
    /// The source: ldap/NAME, oidc/NAME or local.
    #[arg(long, value_name = "SOURCE")]
    to: String,
    /// The group's name at the source. Default: its name here.
    #[arg(long, value_name = "NAME|DN")]
    source_group: Option<String>,
}

/// Moves one account.
pub(crate) fn link_user(node: &Connection, id: i64, request: &UserLinkReq) -> Result<(), Failure> {
    node.put(&format!("{API}/identity/users/{id}"), &request_body(request))
}

/// Maps one group.
pub(crate) fn link_group(
    node: &Connection,
    id: i64,
    source: &str,
    source_group: Option<String>,
) -> Result<(), Failure> {
    node.put(
        &format!("{API}/identity/groups/{id}"),
        &request_body(&GroupLinkReq { source: source.into(), source_group }),
    )
}

impl LinkUsers {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let node = session.connection()?;
        let accounts = self.accounts(&node)?;
        if accounts.len() > 1 && (self.name.is_some() || self.id.is_some() || self.password_stdin) {
            return Err(Failure::new(Code::Usage, "--as, --id and --password-stdin are for one account"));
        }
        if self.all_from.is_some() {
            session.sure(&format!("Move {} accounts to {}?", accounts.len(), self.to))?;
        }
        let (mut text, mut data, mut exit) = (String::new(), Vec::new(), Exit::Ok);
        for (id, name) in &accounts {
            let outcome = match self.link(&node, *id, name) {
                Ok(outcome) => outcome,
                Err(failure) if accounts.len() == 1 => return Err(failure),
                Err(failure) => {
                    exit = Exit::Degraded;
                    json!({ "name": name, "outcome": format!("is not moved: {}", failure.cause), "failed": true })
                }
            };
            let password =
                outcome["password"].as_str().map(|it| format!(", with the password {it}")).unwrap_or_default();
            text += &format!("{} {}{password}\n", line(name), line(outcome["outcome"].as_str().unwrap_or_default()));
            data.push(outcome);
        }
        session.print(&text, &data).map(|_| exit)
    }

    fn accounts(&self, node: &Connection) -> Result<Vec<(i64, String)>, Failure> {
        let Some(from) = &self.all_from else {
            return self.users.iter().map(|name| Ok((user::called(node, name)?, name.clone()))).collect();
        };
        let is_meant =
            |user: &UserResp| means_source(from, user.identity.as_ref().map_or(LOCAL_SOURCE, |it| &it.source));
        let users: Vec<UserResp> = node.read_all(&format!("{API}/users"))?.into_iter().map(|user| user.typed).collect();
        let meant = users.into_iter().filter(|user| user.user_id != 1 && is_meant(user));
        let accounts: Vec<_> = meant.map(|user| (user.user_id, user.username)).collect();
        if accounts.is_empty() {
            return Err(
                Failure::new(Code::NotFound, format!("{from} has no accounts to move")).next("portolan identity list")
            );
        }
        Ok(accounts)
    }

    fn link(&self, node: &Connection, id: i64, name: &str) -> Result<serde_json::Value, Failure> {
        let is_local = self.to.eq_ignore_ascii_case(LOCAL_SOURCE);
        let generated = (is_local && !self.password_stdin).then(user::generated);
        let typed = self.password_stdin.then(|| secret::new(true, name)).transpose()?;
        let password = generated.as_ref().or(typed.as_ref()).map(|password| password.reveal().into());
        link_user(
            node,
            id,
            &UserLinkReq { source: self.to.clone(), name: self.name.clone(), id: self.id.clone(), password },
        )?;
        // Moving one's own account logs the caller out.
        let identity = node.read::<UserResp>(&user::path(id)).ok().and_then(|user| user.typed.identity);
        let outcome = match identity.filter(|_| !is_local) {
            Some(it) if it.id.is_empty() => {
                format!("goes to the first user whom {} confirms as {}", it.source, it.name)
            }
            Some(it) => format!("logs in through {} as {}", it.source, it.name),
            None if is_local => "is a local account".to_owned(),
            None => format!("logs in through {}", self.to),
        };
        Ok(json!({ "name": name, "outcome": outcome, "password": generated }))
    }
}

impl LinkGroup {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let node = session.connection()?;
        link_group(&node, group::named(&node, &self.group)?.id, &self.to, self.source_group.clone())?;
        let group = group::named(&node, &self.group)?;
        let text = match group.source.as_ref().zip(group.source_group.as_ref()) {
            Some((source, theirs)) => format!("{} is mapped to {theirs} of {source}", self.group),
            None => format!("{} is a local group", self.group),
        };
        session.done(&line(&text), &group.json)
    }
}
