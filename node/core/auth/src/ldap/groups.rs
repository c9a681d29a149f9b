//! Resolves a user's groups by climbing from member to group, with one search per level. This works on both Active
//! Directory and `OpenLDAP`, with or without `memberOf`, and uses only indexed attributes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ldap3::ldap_escape;
use model::dn::{depth_below, group_base, normal_dn};
use protocol::record::governed::{LdapDirectory, LdapScope};

use super::entry::{LdapEntry, escaped_bytes};
use super::session::LdapSearch;
use super::{LdapFailure, LdapPerson, LdapSession, enclosed};

/// The maximum nesting depth of groups.
const MAX_DEPTH: usize = 16;
/// The maximum number of groups per user.
const MAX_GROUPS: i32 = 5000;
/// The maximum number of members in one filter.
const IN_ONE_FILTER: usize = 100;
/// The maximum number of search results that a refresh caches.
const MAX_REMEMBERED: usize = 10_000;

/// A group in a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LdapGroup {
    /// Its distinguished name.
    pub dn: String,
    /// Its short name.
    pub name: String,
    /// 0 if the person is in it directly, otherwise the number of groups between them.
    pub depth: usize,
}

/// A group that a search found, and whether it passes the directory's group filter.
type FoundGroups = Vec<(LdapGroup, bool)>;

/// A cache of parent groups, keyed by the hash of the filter that found them. Users share parents, so a refresh queries
/// each once.
#[derive(Debug, Default)]
pub struct GroupParents(BTreeMap<[u8; 32], FoundGroups>);

impl LdapSession {
    pub(super) fn membership_attribute(&self) -> &str {
        Some(self.model().membership_attribute.as_str()).filter(|name| !name.is_empty()).unwrap_or("memberOf")
    }

    fn group_name_attribute(&self) -> String {
        Some(self.model().group_name_attribute.as_str()).filter(|name| !name.is_empty()).unwrap_or("cn").to_owned()
    }

    /// All groups of a person that count.
    pub async fn groups_of(
        &mut self,
        user: &LdapPerson,
        parents: &mut GroupParents,
    ) -> Result<Vec<LdapGroup>, LdapFailure> {
        let mut level = self.direct_groups(user).await?;
        let (mut seen, mut groups) = (BTreeSet::new(), Vec::new());
        for depth in 0.. {
            level.retain(|(group, _)| seen.insert(normal_dn(&group.dn)));
            let counted = level.iter().filter(|(_, counts)| *counts);
            groups.extend(counted.map(|(group, _)| LdapGroup { depth, ..group.clone() }));
            if level.is_empty() || self.model().direct_groups_only {
                break;
            }
            if depth + 1 == MAX_DEPTH || seen.len() >= MAX_GROUPS.unsigned_abs() as usize {
                self.record(format!(
                    "groups beyond {MAX_DEPTH} levels, or beyond the first {MAX_GROUPS}, are left out"
                ));
                break;
            }
            let mut members: Vec<String> = level.drain(..).map(|(group, _)| self.has_member(&group.dn)).collect();
            members.sort();
            for some in members.chunks(IN_ONE_FILTER) {
                let condition = format!("(|{})", some.concat());
                let key = *blake3::hash(condition.as_bytes()).as_bytes();
                let found = match parents.0.get(&key) {
                    Some(found) => found.clone(),
                    None => self.groups_where(&condition).await?,
                };
                if parents.0.len() < MAX_REMEMBERED {
                    parents.0.insert(key, found.clone());
                }
                level.extend(found);
            }
        }
        Ok(groups)
    }

    async fn direct_groups(&mut self, user: &LdapPerson) -> Result<FoundGroups, LdapFailure> {
        let entry = &user.entry;
        let other = if self.is_active_directory() {
            primary_group(entry).map(|sid| format!("(objectSid={})", escaped_bytes(&sid)))
        } else {
            let names: Vec<String> =
                entry.texts("uid").take(IN_ONE_FILTER).map(|uid| ldap_escape(uid).into_owned()).collect();
            let any = names.join(")(memberUid=");
            (!names.is_empty()).then(|| format!("(&(objectClass=posixGroup)(|(memberUid={any})))"))
        };
        let condition = format!("(|{}{})", self.has_member(&entry.dn), other.unwrap_or_default());
        let mut groups = self.groups_where(&condition).await?;
        // The person's own list also has dynamic groups, and those whose members the search account may not read.
        let known: BTreeSet<_> = groups.iter().map(|(group, _)| normal_dn(&group.dn)).collect();
        let attribute = self.membership_attribute().to_owned();
        let listed: Vec<&str> = entry.texts(&attribute).filter(|dn| !known.contains(&normal_dn(dn))).collect();
        for dn in listed {
            if is_in_reach(self.model(), dn) {
                let counts = self.model().group_filter.is_empty() || self.group_at(dn).await?.is_some();
                groups.push((LdapGroup { dn: dn.to_owned(), name: first_value(dn), depth: 0 }, counts));
            }
        }
        Ok(groups)
    }

    fn has_member(&self, dn: &str) -> String {
        let dn = ldap_escape(dn);
        let unique = format!("(&(objectClass=groupOfUniqueNames)(uniqueMember={dn}))");
        format!("(member={dn}){}", if self.is_active_directory() { "" } else { &unique })
    }

    /// Groups that fail the group filter are found too, because they may be members of groups that pass it.
    async fn groups_where(&mut self, condition: &str) -> Result<FoundGroups, LdapFailure> {
        let all = self.search_groups(None, condition, MAX_GROUPS).await?;
        let filter = enclosed(&self.model().group_filter);
        if filter.is_empty() || all.is_empty() {
            return Ok(all.into_iter().map(|group| (group, true)).collect());
        }
        let passing = self.search_groups(None, &format!("(&{condition}{filter})"), MAX_GROUPS).await?;
        let passing: BTreeSet<String> = passing.into_iter().map(|group| group.dn).collect();
        Ok(all.into_iter().map(|group| (group.clone(), passing.contains(&group.dn))).collect())
    }

    /// The group with this distinguished name, if it counts.
    pub async fn group_at(&mut self, dn: &str) -> Result<Option<LdapGroup>, LdapFailure> {
        if !is_in_reach(self.model(), dn) {
            return Ok(None);
        }
        let filter = format!("(&(objectClass=*){})", enclosed(&self.model().group_filter));
        let Some(group) = self.search_groups(Some(dn), &filter, 1).await?.pop() else { return Ok(None) };
        // A server accepts more spellings of a DN than mappings do, and a mapping with such a spelling has no members.
        if normal_dn(&group.dn) != normal_dn(dn) {
            self.record(format!("write {dn} as the directory does: {}", group.dn));
            return Ok(None);
        }
        Ok(Some(group))
    }

    /// Returns at most `most` groups whose short names contain or equal a text.
    pub async fn groups_called(&mut self, name: &str, whole: bool, most: i32) -> Result<Vec<LdapGroup>, LdapFailure> {
        let classes = ["group", "groupOfNames", "groupOfUniqueNames", "posixGroup", "groupOfURLs"];
        let filter = Some(enclosed(&self.model().group_filter)).filter(|filter| !filter.is_empty());
        let kind = filter.unwrap_or_else(|| format!("(|(objectClass={}))", classes.join(")(objectClass=")));
        let name = ldap_escape(name);
        let pattern = if whole { name.into_owned() } else { format!("*{name}*").replace("**", "*") };
        self.search_groups(None, &format!("(&({}={pattern}){kind})", self.group_name_attribute()), most).await
    }

    /// Searches the group base, or reads the single entry `at`.
    async fn search_groups(
        &mut self,
        at: Option<&str>,
        filter: &str,
        most: i32,
    ) -> Result<Vec<LdapGroup>, LdapFailure> {
        let (access, attribute) = (Arc::clone(&self.access), self.group_name_attribute());
        let all = group_base(&access.model);
        let (base, scope) = at.map_or((all.as_str(), access.model.group_scope), |dn| (dn, LdapScope::Base));
        let found = self.search(LdapSearch { base, scope, filter, attributes: &[&attribute], most }).await?;
        let group = |entry: LdapEntry| {
            let name = entry.text(&attribute).map_or_else(|| first_value(&entry.dn), str::to_owned);
            LdapGroup { dn: entry.dn, name, depth: 0 }
        };
        Ok(found.into_iter().map(group).collect())
    }
}

/// Whether a group is within the group search base and scope. Without a group base, it may be anywhere.
fn is_in_reach(directory: &LdapDirectory, dn: &str) -> bool {
    if directory.group_base_dn.is_empty() {
        return normal_dn(dn).is_some();
    }
    depth_below(dn, &directory.group_base_dn).is_some_and(|depth| match directory.group_scope {
        LdapScope::Subtree => true,
        LdapScope::One => depth == 1,
        LdapScope::Base => depth == 0,
    })
}

/// `devs` of `cn=devs,ou=groups`.
fn first_value(dn: &str) -> String {
    dn.split(',').next().and_then(|part| part.split_once('=')).map_or(dn, |(_, value)| value).trim().to_owned()
}

/// The security id of a person's primary group, which lists no members: the person's own, with another last part.
fn primary_group(entry: &LdapEntry) -> Option<Vec<u8>> {
    let (domain, _) = entry.bytes("objectSid")?.split_last_chunk::<4>()?;
    Some([domain, &u32::try_from(entry.number("primaryGroupID")?).ok()?.to_le_bytes()].concat())
}
