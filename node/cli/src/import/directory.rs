//! Import of a Harbor's LDAP directory: its settings, and the links of the new accounts and groups to it.

use api_types::identity::UserLinkReq;
use serde_json::{Value, json};

use crate::apply::Taken;
use crate::connection::Connection;
use crate::failure::{Code, Failure};
use crate::identity::link::{link_group, link_user};
use crate::plain::line;
use crate::transport::{API, raw};
use crate::{group, user};

/// The name of the source created from Harbor's settings.
const SOURCE: &str = "ldap/harbor";

/// The import plan for the directory.
#[derive(Debug, Default)]
pub(super) struct DirectoryImport {
    /// Whether the other side logs in by LDAP.
    is_used: bool,
    /// Its settings, unless the directory exists here already.
    settings: Option<Value>,
    /// New groups: name and distinguished name.
    groups: Vec<(String, String)>,
    /// Names of the accounts that were linked.
    linked: Vec<String>,
}

impl DirectoryImport {
    /// Compares both sides before anything is created. Adds anything that cannot be imported to `left`.
    pub(super) fn plan(theirs: &Connection, here: &Connection, left: &mut Vec<String>) -> Result<Self, Failure> {
        let items: Value = theirs.get(&format!("{API}/configurations")).unwrap_or_default();
        if items["auth_mode"]["value"] != "ldap_auth" {
            return Ok(Self::default());
        }
        let sources: Vec<Value> = here.get(&format!("{API}/identity/sources"))?;
        let settings = (!sources.iter().any(|source| source["source"] == SOURCE)).then(|| {
            let own = items.as_object().into_iter().flatten();
            let own = own.filter(|(name, _)| name.starts_with("ldap_") || *name == "auth_mode");
            Value::Object(own.map(|(name, item)| (name.clone(), item["value"].clone())).collect())
        });
        if settings.is_some() && !raw(&items, "/ldap_search_dn/value").is_empty() {
            left.push(
                "the password of the directory's search account, which is not shown (portolan identity directory edit \
                 harbor --bind-password-file FILE)"
                    .into(),
            );
        }
        let (all, known) = (theirs.list(&format!("{API}/usergroups"))?, here.list(&format!("{API}/usergroups"))?);
        let mut groups = Vec::new();
        for one in all.iter().filter(|one| one["group_type"] == 1) {
            let (name, dn) = (raw(one, "/group_name"), raw(one, "/ldap_group_dn"));
            let has_name = |other: &&Value| other["group_name"] == name;
            // Memberships are imported by name, so a shared name would give this group the roles of another.
            let why = match known.iter().find(has_name) {
                Some(other) if other["source"] == SOURCE && raw(other, "/ldap_group_dn").eq_ignore_ascii_case(&dn) => {
                    continue;
                }
                Some(_) => "a group here has the same name",
                None if all.iter().filter(has_name).count() > 1 => "several groups there have the same name",
                None => {
                    groups.push((name, dn));
                    continue;
                }
            };
            left.push(format!("group {name}: it is not mapped to {dn}, because {why} (portolan identity link-group)"));
        }
        Ok(Self { is_used: true, settings, groups, linked: Vec::new() })
    }

    /// Creates the directory, and links what the import created. Accounts that were here before stay as they are.
    pub(super) fn carry_out(&mut self, theirs: &Connection, here: &Connection, taken: &mut Taken) {
        if !self.is_used {
            return;
        }
        if let Some(Err(failure)) = self.settings.as_ref().map(|it| here.put(&format!("{API}/configurations"), it)) {
            taken.failed.push((format!("directory {SOURCE}"), failure));
            return;
        }
        for (name, dn) in &self.groups {
            match group::named(here, name).and_then(|group| link_group(here, group.id, SOURCE, Some(dn.clone()))) {
                // Only groups with a role in an imported project were created.
                Err(failure) if failure.code != Code::NotFound => taken.failed.push((format!("group {name}"), failure)),
                Ok(()) | Err(_) => {}
            }
        }
        // Another Portolan reports which accounts belong to the directory. In Harbor all do, except the first.
        let is_portolan = theirs.get::<Value>(&format!("{API}/identity/sources")).is_ok();
        let all = if is_portolan { theirs.list(&format!("{API}/users")).unwrap_or_default() } else { Vec::new() };
        for name in std::mem::take(&mut taken.accounts) {
            let there = all.iter().find(|user| user["username"] == name);
            if is_portolan && there.is_none_or(|user| user["identity"]["source"] != SOURCE) {
                taken.accounts.push(name);
                continue;
            }
            let login = there.map(|user| raw(user, "/identity/name"));
            let request = UserLinkReq { source: SOURCE.into(), name: login, ..UserLinkReq::default() };
            let is_disabled = there.is_some_and(|user| user["disabled"] == true);
            let link = |id| link_user(here, id, &request).and_then(|()| user::set_disabled(here, id, is_disabled));
            match user::find(here, &name).and_then(link) {
                Ok(()) => self.linked.push(name),
                Err(failure) => {
                    taken.failed.push((format!("link of user {name}"), failure));
                    taken.accounts.push(name);
                }
            }
        }
    }

    /// Formats the plan as text.
    pub(super) fn text(&self) -> String {
        let created =
            self.settings.iter().map(|it| format!("create  directory {SOURCE}: {}\n", line(&raw(it, "/ldap_url"))));
        let linked =
            (!self.linked.is_empty()).then(|| format!("log in through {SOURCE}: {}\n", line(&self.linked.join(", "))));
        created.chain(linked).collect()
    }

    /// Formats the plan as JSON.
    pub(super) fn data(&self) -> Value {
        json!({ "created": self.settings.is_some(), "linked_accounts": self.linked })
    }
}
