//! A session with one LDAP directory: its first server that responds, and the servers to which it refers.

use std::collections::BTreeSet;
use std::sync::Arc;

use ldap3::SearchResult;
use protocol::record::governed::{LdapDirectory, LdapScope};

use super::connection::{LdapConnection, SUCCESS, in_words};
use super::entry::LdapEntry;
use super::server::read_referral;
use super::{LdapAccess, LdapFailure, LdapServer};

const SIZE_LIMIT_EXCEEDED: u32 = 4;
const REFERRAL: u32 = 10;
const NO_SUCH_OBJECT: u32 = 32;

/// The capability that identifies Active Directory and Samba.
const ACTIVE_DIRECTORY: &str = "1.2.840.113556.1.4.800";

/// The most searches that one search becomes through referrals.
const MAX_SEARCHES: usize = 16;
/// The most notes that a session keeps.
const MAX_NOTES: usize = 16;

/// An open session with an LDAP directory.
pub struct LdapSession {
    pub(super) access: Arc<LdapAccess>,
    /// The first is to one of the directory's own servers.
    connections: Vec<LdapConnection>,
    server: LdapServer,
    is_active_directory: bool,
    notes: BTreeSet<String>,
}

impl std::fmt::Debug for LdapSession {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LdapSession").field("server", &self.server).finish_non_exhaustive()
    }
}

/// One search.
#[derive(Clone, Copy)]
pub(super) struct LdapSearch<'a> {
    pub(super) base: &'a str,
    pub(super) scope: LdapScope,
    pub(super) filter: &'a str,
    pub(super) attributes: &'a [&'a str],
    pub(super) most: i32,
}

impl LdapSession {
    /// Connects, binds as the search account, and detects the kind of server.
    ///
    /// # Errors
    /// [`LdapFailure`] with the reason of each server.
    pub async fn open(access: LdapAccess) -> Result<Self, LdapFailure> {
        let mut servers: Vec<LdapServer> = access.model.servers.iter().filter_map(|url| url.parse().ok()).collect();
        servers.sort_by_key(|server| Some(server) != access.preferred.as_ref());
        let access = Arc::new(access);
        let mut first = access.connect(&servers).await?;
        let attribute = "supportedCapabilities";
        let SearchResult(root, result) =
            first.search(&access, ("", LdapScope::Base), "(objectClass=*)", &[attribute], 1).await?;
        // A server may hide this entry. But a busy Active Directory, mistaken for another kind, would seem to have no
        // users.
        if matches!(result.rc, 3 | 51 | 52 | 80) {
            return Err(LdapFailure(format!("{} can't be searched: {}", first.server, in_words(&result))));
        }
        let mut root = root.into_iter().map(|found| LdapEntry::read(found, 0));
        let is_active_directory = root.any(|root| root.texts(attribute).any(|oid| oid == ACTIVE_DIRECTORY));
        let server = first.server.clone();
        Ok(Self { access, connections: vec![first], server, is_active_directory, notes: BTreeSet::new() })
    }

    /// The settings of the directory.
    #[must_use]
    pub fn model(&self) -> &LdapDirectory {
        &self.access.model
    }

    /// The server that answered.
    #[must_use]
    pub const fn server(&self) -> &LdapServer {
        &self.server
    }

    /// Whether it is Active Directory or Samba.
    #[must_use]
    pub const fn is_active_directory(&self) -> bool {
        self.is_active_directory
    }

    /// Notes for administrators about the searches so far: skipped referrals, and limits.
    #[must_use]
    pub const fn notes(&self) -> &BTreeSet<String> {
        &self.notes
    }

    pub(super) fn record(&mut self, note: String) {
        if self.notes.len() < MAX_NOTES {
            self.notes.insert(note);
        }
    }

    pub(super) fn connection(&mut self, place: usize) -> Result<&mut LdapConnection, LdapFailure> {
        self.connections.get_mut(place).ok_or_else(|| LdapFailure("the connection is closed".into()))
    }

    /// Checks that a base exists and that the search account may read it.
    pub async fn check_base(&mut self, base: &str) -> Result<(), LdapFailure> {
        let search =
            LdapSearch { base, scope: LdapScope::Base, filter: "(objectClass=*)", attributes: &["1.1"], most: 1 };
        if self.search(search).await?.is_empty() {
            return Err(LdapFailure(format!("{base} does not exist, or the search account may not read it")));
        }
        Ok(())
    }

    /// Searches, following the allowed referrals. A missing base is an error, so that a typo never looks as if all
    /// users had left; only a read of one entry may find nothing there.
    pub(super) async fn search(&mut self, search: LdapSearch<'_>) -> Result<Vec<LdapEntry>, LdapFailure> {
        let LdapSearch { scope, filter, attributes, most, .. } = search;
        let access = Arc::clone(&self.access);
        let (mut entries, mut places, mut done) = (Vec::new(), vec![(0, search.base.to_owned(), scope)], 0);
        while let Some((place, base, scope)) = places.get(done).cloned() {
            done += 1;
            let connection = self.connection(place)?;
            let server = connection.server.clone();
            let SearchResult(found, result) =
                connection.search(&access, (&base, scope), filter, attributes, most).await?;
            match result.rc {
                SUCCESS | REFERRAL => {}
                NO_SUCH_OBJECT if scope == LdapScope::Base => {}
                SIZE_LIMIT_EXCEEDED if found.len() >= usize::try_from(most).unwrap_or_default() => {}
                SIZE_LIMIT_EXCEEDED => {
                    self.record(format!("{server} returned only {} entries: raise its size limit", found.len()));
                }
                _ => return Err(LdapFailure(format!("{server} can't search {base}: {}", in_words(&result)))),
            }
            entries.extend(found.into_iter().map(|found| LdapEntry::read(found, place)));
            let (is_base_elsewhere, mut is_followed) = (result.rc == REFERRAL, false);
            for (server, there) in result.refs.iter().filter_map(|url| read_referral(url)) {
                let Some(place) = self.follow(&server).await? else { continue };
                let there = if there.is_empty() { base.clone() } else { there };
                // A reference among the children of a base stands for one child.
                let scope = if scope == LdapScope::One && !is_base_elsewhere { LdapScope::Base } else { scope };
                is_followed = true;
                if !places.contains(&(place, there.clone(), scope)) {
                    places.push((place, there, scope));
                }
            }
            if places.len() > MAX_SEARCHES {
                return Err(LdapFailure(format!(
                    "a search of {} leads to more than {MAX_SEARCHES} referrals",
                    search.base
                )));
            }
            if is_base_elsewhere && !is_followed && scope != LdapScope::Base {
                return Err(LdapFailure(format!(
                    "{server} does not hold {base} and refers to {}: correct the base, or add --referral-server",
                    result.refs.join(", ")
                )));
            }
        }
        Ok(entries)
    }

    /// The connection for a referral. Passwords go only to servers that an administrator listed, and as they were listed.
    async fn follow(&mut self, named: &LdapServer) -> Result<Option<usize>, LdapFailure> {
        let listed = self.access.model.referral_servers.iter().filter_map(|url| url.parse::<LdapServer>().ok());
        let Some(server) = listed.filter(|server| server.host == named.host).max_by_key(|it| it.port == named.port)
        else {
            self.record(format!("referrals to {} are not followed, because it is no --referral-server", named.host));
            return Ok(None);
        };
        if let Some(place) = self.connections.iter().position(|connection| connection.server == server) {
            return Ok(Some(place));
        }
        let connection = self.access.connect(&[server]).await?;
        self.connections.push(connection);
        Ok(Some(self.connections.len() - 1))
    }
}
