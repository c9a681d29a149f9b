//! Finds a user in a directory, reads the account's state, and checks the password.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ldap3::ldap_escape;
use model::{ExternalUser, group_key};
use protocol::Timestamp;
use protocol::record::governed::{LdapDirectory, SourceId, SourceRefusal};

use super::connection::{INVALID_CREDENTIALS, SUCCESS, in_words};
use super::entry::{LdapEntry, escaped_bytes};
use super::session::LdapSearch;
use super::{LdapFailure, LdapGroup, LdapSession, enclosed};
use crate::ClientSecret;

/// The prefix of a stable ID that is binary rather than text.
const BINARY_ID: &str = "base64:";

/// The attributes read for every user, besides the name, the ID and the groups.
const ATTRIBUTES: [&str; 15] = [
    "mail",
    "displayName",
    "cn",
    "uid",
    "objectSid",
    "primaryGroupID",
    "userAccountControl",
    "msDS-User-Account-Control-Computed",
    "accountExpires",
    "pwdLastSet",
    "pwdAccountLockedTime",
    "pwdChangedTime",
    "nsAccountLock",
    "shadowExpire",
    "krbLastPwdChange",
];

/// A user in a directory.
#[derive(Clone, Debug)]
pub struct LdapPerson {
    /// The stable id.
    pub subject: String,
    /// The log-in name, as the directory spells it.
    pub login: String,
    /// The reason, from the account's attributes, to refuse a login.
    pub refused: Option<SourceRefusal>,
    pub(super) entry: LdapEntry,
}

/// A directory's result for a password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PasswordVerdict {
    /// It is right.
    Right,
    /// It is wrong or expired; with the reason for administrators.
    Wrong(String),
    /// The person may not log in with any password.
    Refused(SourceRefusal),
}

impl LdapPerson {
    /// The distinguished name.
    #[must_use]
    pub fn dn(&self) -> &str {
        &self.entry.dn
    }

    /// Returns the data that Portolan stores for this user, who is in these groups.
    #[must_use]
    pub fn described(&self, directory: &LdapDirectory, groups: &[LdapGroup]) -> ExternalUser {
        let first = |names: &[&str]| names.iter().find_map(|name| self.entry.text(name));
        let changed = first(&["pwdLastSet", "pwdChangedTime", "krbLastPwdChange"]);
        let mark = changed.and_then(|time| blake3::hash(time.as_bytes()).as_bytes().first_chunk().copied());
        ExternalUser {
            source: SourceId::Ldap(directory.id),
            subject: self.subject.clone(),
            login: self.login.clone(),
            email: first(&["mail"]).unwrap_or_default().to_owned(),
            real_name: first(&["displayName", "cn"]).unwrap_or_default().to_owned(),
            groups: groups.iter().map(|group| group.dn.clone()).collect(),
            administrator: groups.iter().any(|group| group.makes_administrators(directory)),
            password_mark: mark.map_or(0, u64::from_be_bytes),
        }
    }
}

impl LdapGroup {
    /// Whether its members administer the system.
    #[must_use]
    pub fn makes_administrators(&self, directory: &LdapDirectory) -> bool {
        let key = |dn| group_key(SourceId::Ldap(directory.id), dn);
        directory.admin_groups.iter().any(|dn| key(dn) == key(&self.dn))
    }
}

/// The attribute with the log-in name.
#[must_use]
pub fn name_attribute(session: &LdapSession) -> &str {
    let default = if session.is_active_directory() { "sAMAccountName" } else { "uid" };
    Some(session.model().name_attribute.as_str()).filter(|name| !name.is_empty()).unwrap_or(default)
}

fn id_attribute(session: &LdapSession) -> &str {
    let default = if session.is_active_directory() { "objectGUID" } else { "entryUUID" };
    Some(session.model().id_attribute.as_str()).filter(|name| !name.is_empty()).unwrap_or(default)
}

impl LdapSession {
    /// The person with this log-in name.
    ///
    /// # Errors
    /// [`LdapFailure`], also when several have the name.
    pub async fn user_called(&mut self, login: &str) -> Result<Option<LdapPerson>, LdapFailure> {
        self.answer_to_name(login).await?
    }

    /// As [`Self::user_called`]. The inner error is an answer that nobody can log in with, such as several people.
    ///
    /// # Errors
    /// [`LdapFailure`] when there is no answer.
    pub async fn answer_to_name(
        &mut self,
        login: &str,
    ) -> Result<Result<Option<LdapPerson>, LdapFailure>, LdapFailure> {
        let attribute = name_attribute(self).to_owned();
        let mut found = self.users(&format!("({attribute}={})", ldap_escape(login)), 2).await?;
        // A server also ignores spaces and some accents. Each such spelling would have a limit on guesses of its own.
        found.retain(|entry| entry.texts(&attribute).any(|name| name.to_lowercase() == login.to_lowercase()));
        Ok(self.only(found, login))
    }

    /// The person with this stable id, whose name was `login` so far.
    pub async fn user_with_id(&mut self, subject: &str, login: &str) -> Result<Option<LdapPerson>, LdapFailure> {
        let bytes = subject.strip_prefix(BINARY_ID).and_then(|encoded| STANDARD.decode(encoded).ok());
        let value = bytes.map_or_else(|| ldap_escape(subject).into_owned(), |bytes| escaped_bytes(&bytes));
        let found = self.users(&format!("({}={value})", id_attribute(self)), 2).await?;
        Ok(self.only(found, login)?.filter(|user| user.subject == subject))
    }

    /// Returns at most `most` users whose login names contain a text.
    pub async fn users_like(&mut self, part: &str, most: i32) -> Result<Vec<LdapPerson>, LdapFailure> {
        let pattern = if part.is_empty() { "*".to_owned() } else { format!("*{}*", ldap_escape(part)) };
        let found = self.users(&format!("({}={pattern})", name_attribute(self)), most).await?;
        found.into_iter().map(|entry| self.user(entry, part)).collect()
    }

    async fn users(&mut self, condition: &str, most: i32) -> Result<Vec<LdapEntry>, LdapFailure> {
        let access = Arc::clone(&self.access);
        let directory = &access.model;
        // Groups and computers have a sAMAccountName too.
        let kind = if self.is_active_directory() { "(objectClass=user)(!(objectClass=computer))" } else { "" };
        let filter = format!("(&{condition}{kind}{})", enclosed(&directory.filter));
        let own = [name_attribute(self), id_attribute(self), self.membership_attribute()].map(str::to_owned);
        let attributes: Vec<&str> = own.iter().map(String::as_str).chain(ATTRIBUTES).collect();
        let (base, scope) = (directory.base_dn.as_str(), directory.scope);
        self.search(LdapSearch { base, scope, filter: &filter, attributes: &attributes, most }).await
    }

    fn only(&self, mut found: Vec<LdapEntry>, login: &str) -> Result<Option<LdapPerson>, LdapFailure> {
        if let [one, other, ..] = &found[..] {
            return Err(LdapFailure(format!(
                "{login} means both {} and {}: narrow --base-dn or --filter, or choose another --name-attribute",
                one.dn, other.dn
            )));
        }
        found.pop().map(|entry| self.user(entry, login)).transpose()
    }

    /// Builds a user from an entry. Of several names, `wanted` is preferred.
    fn user(&self, entry: LdapEntry, wanted: &str) -> Result<LdapPerson, LdapFailure> {
        let lacks = |attribute: &str, flag: &str| {
            LdapFailure(format!("{} has no {attribute} that the search account may read: check {flag}", entry.dn))
        };
        let (name, id) = (name_attribute(self), id_attribute(self));
        let login = entry.texts(name).find(|one| one.to_lowercase() == wanted.to_lowercase()).or(entry.text(name));
        let login = login.ok_or_else(|| lacks(name, "--name-attribute"))?.to_owned();
        let bytes = entry.bytes(id).filter(|id| !id.is_empty()).ok_or_else(|| lacks(id, "--id-attribute"))?;
        let text = entry.text(id).filter(|text| !text.contains(char::is_control) && !text.starts_with(BINARY_ID));
        let subject = text.map_or_else(|| format!("{BINARY_ID}{}", STANDARD.encode(bytes)), str::to_owned);
        let refused = refusal(&entry, self.access.transport.clock.now());
        Ok(LdapPerson { subject, login, refused, entry })
    }

    /// Binds as the user, at the server that returned the entry.
    ///
    /// # Errors
    /// [`LdapFailure`] if the server cannot check the password.
    pub async fn check_password(
        &mut self,
        user: &LdapPerson,
        password: &ClientSecret,
    ) -> Result<PasswordVerdict, LdapFailure> {
        // A lock may have run out, which only a bind shows.
        if let Some(why) = user.refused.filter(|why| *why != SourceRefusal::Locked) {
            return Ok(PasswordVerdict::Refused(why));
        }
        // Some servers treat either as an anonymous bind, and report success.
        if password.reveal().is_empty() || user.dn().is_empty() {
            return Ok(PasswordVerdict::Wrong("an empty password is never sent".into()));
        }
        let access = Arc::clone(&self.access);
        let connection = self.connection(user.entry.connection)?;
        let result = connection.bind(&access, user.dn(), password.reveal()).await?;
        // Send no further request: a server that stalls now must not turn a refusal into no answer.
        Ok(match (result.rc, user.refused) {
            (SUCCESS, _) => PasswordVerdict::Right,
            (INVALID_CREDENTIALS, None) => verdict_of(&result.text),
            // A server that is busy, or wants more encryption, says nothing about the password.
            (1 | 2 | 3 | 8 | 13 | 51 | 52 | 80, _) => {
                return Err(LdapFailure(format!("{} can't check passwords: {}", connection.server, in_words(&result))));
            }
            (_, Some(why)) => PasswordVerdict::Refused(why),
            (_, None) => PasswordVerdict::Wrong(in_words(&result)),
        })
    }
}

/// Reads the reason that Active Directory gives for a failed bind.
fn verdict_of(text: &str) -> PasswordVerdict {
    let code = text.split_once("data ").and_then(|(_, rest)| rest.get(..3));
    match code.unwrap_or_default() {
        "533" => PasswordVerdict::Refused(SourceRefusal::Disabled),
        "701" => PasswordVerdict::Refused(SourceRefusal::Expired),
        "775" => PasswordVerdict::Refused(SourceRefusal::Locked),
        "532" | "773" => PasswordVerdict::Wrong("the password has expired, or has to be changed first".into()),
        "530" | "531" => PasswordVerdict::Wrong("the account may not log on at this time or from this machine".into()),
        _ => PasswordVerdict::Wrong("the password is wrong".into()),
    }
}

/// Derives a login refusal from the attributes of Active Directory, `OpenLDAP` and 389 Directory Server.
fn refusal(entry: &LdapEntry, now: Timestamp) -> Option<SourceRefusal> {
    /// Seconds from 1601, where Windows begins to count, to 1970.
    const WINDOWS_EPOCH: i64 = 11_644_473_600;
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    let has_bit = |attribute, bit: i64| entry.number(attribute).is_some_and(|flags| flags & bit != 0);
    let has_passed =
        |attribute, seconds: fn(i64) -> i64| entry.number(attribute).is_some_and(|at| at > 0 && seconds(at) <= now);
    let locked = entry.text("pwdAccountLockedTime");
    if has_bit("userAccountControl", 0x2)
        || entry.text("nsAccountLock").is_some_and(|flag| flag.eq_ignore_ascii_case("true"))
        || locked.is_some_and(|since| since.starts_with("00000101"))
    {
        Some(SourceRefusal::Disabled)
    } else if has_passed("accountExpires", |ticks| ticks / 10_000_000 - WINDOWS_EPOCH)
        || has_passed("shadowExpire", |days| days.saturating_mul(86_400))
    {
        Some(SourceRefusal::Expired)
    } else {
        (locked.is_some() || has_bit("msDS-User-Account-Control-Computed", 0x10)).then_some(SourceRefusal::Locked)
    }
}

#[cfg(test)]
mod tests {
    use SourceRefusal::{Disabled, Expired, Locked};

    use super::*;

    #[test]
    fn the_state_of_an_account_is_read_from_each_kind_of_server() {
        let in_2026 = Timestamp(1_790_000_000_000);
        for (attribute, value, expected) in [
            ("userAccountControl", "512", None),
            ("userAccountControl", "514", Some(Disabled)),
            ("msDS-User-Account-Control-Computed", "16", Some(Locked)),
            ("accountExpires", "0", None),
            ("accountExpires", "9223372036854775807", None),
            ("accountExpires", "132000000000000000", Some(Expired)),
            ("pwdAccountLockedTime", "000001010000Z", Some(Disabled)),
            ("pwdAccountLockedTime", "20260101120000Z", Some(Locked)),
            ("nsAccountLock", "TRUE", Some(Disabled)),
            ("nsAccountLock", "false", None),
            ("shadowExpire", "-1", None),
            ("shadowExpire", "1", Some(Expired)),
            ("shadowExpire", "99999", None),
        ] {
            let entry = LdapEntry::with(&[(attribute, value.as_bytes())]);
            assert_eq!(refusal(&entry, in_2026), expected, "{attribute}: {value}");
        }
    }
}
