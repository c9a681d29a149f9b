//! A snapshot of the mesh's sites and the scopes that each may hold, built from trust and the projects known here.
//!
//! A [`SiteRoster`] is immutable; callers fetch it again for the current state. Rights are computed once for each class
//! of sites with the same rights, so the cost of a thousand sites with a thousand projects depends on how much they
//! differ.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::ProjectSet;
use protocol::identity::NodeKey;
use protocol::record::value::Value;
use protocol::record::{GrantAction, RecordId, ScopeId, StoredRecord};
use protocol::record_rate::RecordAllowance;
use protocol::roster::{Audience, Roster, SitePlacement};
use protocol::sharded_map::ShardedMap;
use protocol::trust::{GrantRight, Handshake, MeshTrust, RightExtent};
use protocol::{ProjectName, Timestamp};

/// The most distinct narrow audiences. Scopes of further ones only spread more slowly.
const MAX_AUDIENCES: usize = 256;

/// A placeholder scope, which matches only rights over everything or over a name.
const NO_PROJECT: ScopeId = ScopeId([0; 32]);

/// For each class of sites, whether it has some right.
type Classes = Arc<[bool]>;

/// Whether the value of a label such as `metered` means yes.
#[must_use]
pub fn is_on(value: &str) -> bool {
    !["false", "no", "off", "0", ""].iter().any(|no| value.eq_ignore_ascii_case(no))
}

/// A member of the mesh.
#[derive(Clone, Debug, PartialEq)]
struct Site {
    place: SitePlacement,
    /// The grant that would admit it.
    grant: RecordId,
    /// Its class of rights.
    class: usize,
    is_expired: bool,
    administers: bool,
}

/// The mesh's sites and their rights at one moment.
#[derive(Debug)]
pub struct SiteRoster {
    me: NodeKey,
    trust: Arc<MeshTrust>,
    keys: Vec<NodeKey>,
    /// Those of them that administer the mesh.
    authorities: Vec<NodeKey>,
    sites: ShardedMap<NodeKey, Site>,
    /// The record rate limit of every node that has a grant, ended or not.
    allowances: ShardedMap<NodeKey, Option<RecordAllowance>>,
    /// The number of each class, by its [`MeshTrust::rights_of`].
    class_numbers: Arc<BTreeMap<Vec<Vec<GrantRight>>, usize>>,
    /// A grant of each class that has sites. They all may hold the same scopes.
    classes: Vec<Option<RecordId>>,
    pub(crate) names: BTreeMap<ScopeId, ProjectName>,
    /// The classes that may hold each scope: a project's, or that of user details.
    allowed: BTreeMap<ScopeId, Classes>,
    audiences: Vec<Audience>,
    audience_of: BTreeMap<ScopeId, u64>,
}

impl SiteRoster {
    /// Builds the roster as `me` sees it, from this trust, time and projects.
    #[must_use]
    pub fn new(me: NodeKey, trust: Arc<MeshTrust>, scopes: &[(ProjectName, ScopeId)], now: Timestamp) -> Self {
        Self::empty(me, Arc::new(MeshTrust::from_records(*trust.root(), []))).updated(trust, scopes, now)
    }

    fn empty(me: NodeKey, trust: Arc<MeshTrust>) -> Self {
        let (keys, sites, allowances, class_numbers, classes, names, allowed, audiences, audience_of) =
            Default::default();
        let authorities = Vec::new();
        Self {
            me,
            trust,
            keys,
            authorities,
            sites,
            allowances,
            class_numbers,
            classes,
            names,
            allowed,
            audiences,
            audience_of,
        }
    }

    /// The roster after a change of trust or projects. It judges only the sites that have changed.
    #[must_use]
    pub fn updated(&self, trust: Arc<MeshTrust>, scopes: &[(ProjectName, ScopeId)], now: Timestamp) -> Self {
        let changed = trust.differences(&self.trust);
        let mut roster = Self {
            sites: self.sites.clone(),
            allowances: self.allowances.clone(),
            class_numbers: Arc::clone(&self.class_numbers),
            names: scopes.iter().map(|(name, scope)| (*scope, name.clone())).collect(),
            ..Self::empty(self.me, trust)
        };
        for key in changed {
            roster.allowances.insert(key, RecordAllowance::of(&roster.trust, &key));
            match roster.judged(&key, now) {
                Some(site) => roster.sites.insert(key, site),
                None => roster.sites.remove(&key),
            }
        }
        roster.classes = vec![None; roster.class_numbers.len()];
        for (key, site) in roster.sites.iter() {
            roster.keys.push(*key);
            roster.authorities.extend(site.administers.then_some(*key));
            roster.classes[site.class] = Some(site.grant);
        }
        roster.work_out(scopes, self);
        roster
    }

    fn judged(&mut self, key: &NodeKey, now: Timestamp) -> Option<Site> {
        let (grant, is_expired) = match self.trust.handshake(key, now, false) {
            Handshake::Full(grant) => (grant, false),
            Handshake::RenewOnly => (self.trust.current(key)?, true),
            Handshake::Refused => return None,
        };
        let (said, rights) = (self.trust.grant(&grant)?, self.trust.rights_of(&grant));
        let label = |name: &str| said.labels.get(name).map(|text| Arc::from(text.as_str()));
        let place = SitePlacement {
            region: label("region").unwrap_or_default(),
            uplink: label("uplink"),
            is_authority: said
                .rights
                .iter()
                .any(|right| right.action == GrantAction::Issue && right.over == RightExtent::Everything),
            is_metered: said.labels.get("metered").is_some_and(|text| is_on(text)),
        };
        let (known, next) = (self.class_numbers.get(&rights).copied(), self.class_numbers.len());
        let class = known.unwrap_or_else(|| *Arc::make_mut(&mut self.class_numbers).entry(rights).or_insert(next));
        let administers =
            self.trust.allows(&grant, GrantAction::Administer, &ScopeId::mesh_wide(self.trust.mesh()), None);
        Some(Site { place, grant, class, is_expired, administers })
    }

    /// Whether another roster has the same sites, with the same grants and expiries.
    pub(crate) fn has_sites_of(&self, other: &Self) -> bool {
        let terms = |site: &Site| (site.grant, site.is_expired);
        self.sites.values().map(terms).eq(other.sites.values().map(terms))
    }

    /// The sites whose entries differ in another roster, or whose labels may.
    #[must_use]
    pub fn differences(&self, other: &Self) -> BTreeSet<NodeKey> {
        &self.sites.differences(&other.sites) | &self.trust.differences(&other.trust)
    }

    /// Whether another roster is this one, or differs only by renewals. Trust that was replaced without any change does not count:
    /// the store signals so that cuts have moved records.
    #[must_use]
    pub fn has_rights_of(&self, other: &Self) -> bool {
        let is_renewed =
            || self.trust.changed_since(&other.trust).is_empty() && !self.trust.differences(&other.trust).is_empty();
        std::ptr::eq(self, other) || self.names == other.names && is_renewed()
    }

    fn work_out(&mut self, scopes: &[(ProjectName, ScopeId)], earlier: &Self) {
        let mut known: BTreeMap<Classes, (Classes, u64)> = BTreeMap::new();
        let mine = self.sites.get(&self.me).map(|site| site.class);
        let personal = ScopeId::personal(self.trust.mesh());
        let has_same_classes = self.classes.iter().map(Option::is_some).eq(earlier.classes.iter().map(Option::is_some));
        let projects = scopes.iter().map(|(name, scope)| (Some(name), scope));
        for (name, scope) in projects.chain([(None, &personal)]) {
            // A class without sites makes no audience narrow.
            let may = |grant: &Option<RecordId>| {
                grant.is_none_or(|grant| self.trust.allows(&grant, GrantAction::Hold, scope, name))
            };
            let allowed = earlier.allowed.get(scope).filter(|_| has_same_classes).cloned();
            let allowed: Classes = allowed.unwrap_or_else(|| self.classes.iter().map(may).collect());
            let is_mine = mine.and_then(|class| allowed.get(class)).copied().unwrap_or(false);
            let entry = known.entry(allowed).or_insert_with_key(|it| (Arc::clone(it), self.make_audience(it, is_mine)));
            let (allowed, audience) = entry.clone();
            self.allowed.insert(*scope, allowed);
            if audience != 0 {
                self.audience_of.insert(*scope, audience);
            }
        }
    }

    /// The number of the audience of these classes; 0 when it is everyone, or when this site is not in it.
    fn make_audience(&mut self, allowed: &[bool], is_mine: bool) -> u64 {
        if !is_mine || allowed.iter().all(|may| *may) || self.audiences.len() >= MAX_AUDIENCES {
            return 0;
        }
        let is_in = |site: &Site| allowed.get(site.class).copied().unwrap_or(false);
        let members: Arc<[NodeKey]> = self.sites.iter().filter(|(_, site)| is_in(site)).map(|(key, _)| *key).collect();
        self.audiences.push(Audience { members });
        self.audiences.len() as u64
    }

    /// The name a scope is bound to, when it is a project's that is known here.
    #[must_use]
    pub fn name_of(&self, scope: &ScopeId) -> Option<&ProjectName> {
        self.names.get(scope)
    }

    /// Whether this is still the roster of that trust and those projects.
    #[must_use]
    pub fn is_of(&self, trust: &Arc<MeshTrust>, scopes: usize) -> bool {
        Arc::ptr_eq(&self.trust, trust) && self.names.len() == scopes
    }

    /// The members: all sites that were not removed, also those whose grants have expired.
    #[must_use]
    pub fn keys(&self) -> &[NodeKey] {
        &self.keys
    }

    /// The members that may administer the mesh.
    #[must_use]
    pub fn authorities(&self) -> &[NodeKey] {
        &self.authorities
    }

    /// The value of a site's label.
    #[must_use]
    pub fn label(&self, site: &NodeKey, name: &str) -> Option<&str> {
        self.grant_of(site)?.labels.get(name).map(String::as_str)
    }

    /// The grant by which a site would be admitted.
    #[must_use]
    pub fn grant_of(&self, site: &NodeKey) -> Option<&protocol::trust::Grant> {
        self.trust.grant(&self.sites.get(site)?.grant)
    }

    /// Whether a site has the same label `uplink` as this one, so that traffic between them stays on their LAN.
    #[must_use]
    pub fn shares_uplink(&self, site: &NodeKey) -> bool {
        let [own, other] = [&self.me, site].map(|site| self.sites.get(site).and_then(|it| it.place.uplink.as_ref()));
        own.is_some() && own == other
    }

    /// Whether a site may administer the mesh.
    #[must_use]
    pub fn administers(&self, site: &NodeKey) -> bool {
        self.sites.get(site).is_some_and(|site| site.administers)
    }

    /// Whether a site matches one of these entries: its name, or one of its labels as `NAME=VALUE`.
    #[must_use]
    pub fn is_one_of(&self, site: &NodeKey, sites: &BTreeSet<String>) -> bool {
        let Some(said) = self.sites.get(site).and_then(|site| self.trust.grant(&site.grant)) else { return false };
        sites.iter().any(|one| match one.split_once('=') {
            Some((label, value)) => said.labels.get(label).is_some_and(|is| is == value),
            None => said.site == *one,
        })
    }

    /// Whether a site may write tags of the project that has this scope and this name.
    #[must_use]
    pub fn may_tag(&self, site: &NodeKey, scope: &ScopeId, project: &ProjectName) -> bool {
        self.may(site, GrantAction::Tag, scope, Some(project))
    }

    /// Whether a project is closed to a site that has lost projects. The site may still hold it, to hand it over.
    #[must_use]
    pub fn is_withdrawn(&self, site: &NodeKey, scope: &ScopeId) -> bool {
        self.sites.get(site).is_some_and(|site| self.trust.withdraws(&site.grant, scope, self.name_of(scope)))
    }

    /// The scopes that have or had this name.
    pub(crate) fn scopes_called(&self, name: &str) -> impl Iterator<Item = ScopeId> {
        self.names.iter().filter(move |(_, known)| known.as_str() == name).map(|(scope, _)| *scope)
    }

    /// The names of the projects that were taken from this site, and the scopes of those that it has handed over.
    pub(crate) fn withdrawn_here(&self) -> (BTreeSet<String>, BTreeSet<ScopeId>) {
        let Some(own) = self.trust.current(&self.me) else { return Default::default() };
        let (lost, kept): (Vec<_>, Vec<_>) =
            self.names.iter().partition(|(scope, name)| self.trust.withdraws(&own, scope, Some(name)));
        let mut names: BTreeSet<_> = lost.iter().map(|(_, name)| name.to_string()).collect();
        for (_, name) in kept {
            names.remove(name.as_str());
        }
        let gone = lost.iter().filter(|(scope, name)| !self.trust.allows(&own, GrantAction::Hold, scope, Some(name)));
        (names, gone.map(|(scope, _)| **scope).collect())
    }

    /// The projects that a site serves; `None` if it has no grant.
    pub(crate) fn carried(&self, site: &NodeKey) -> Option<ProjectSet> {
        let grant = self.trust.grant(&self.trust.current(site)?)?;
        Some(ProjectSet(if grant.epoch > 0 { grant.carried() } else { &grant.carried() | &grant.leaving() }))
    }

    /// Those of some projects that both this site and another serve.
    pub(crate) fn shared_with(&self, site: &NodeKey, projects: &ProjectSet) -> ProjectSet {
        let [own, theirs] = [&self.me, site].map(|site| self.carried(site).unwrap_or_default());
        projects.intersection(&theirs, &self.names).intersection(&own, &self.names)
    }

    /// Whether a site may hold every project.
    #[must_use]
    pub fn holds_all(&self, site: &NodeKey) -> bool {
        self.may(site, GrantAction::Hold, &NO_PROJECT, None)
    }

    /// Whether a site may hold a project of this name: the one that has it now, by its scope, or one that is still to come.
    #[must_use]
    pub fn would_hold(&self, site: &NodeKey, scope: Option<&ScopeId>, name: &ProjectName) -> bool {
        self.may(site, GrantAction::Hold, scope.unwrap_or(&NO_PROJECT), Some(name))
    }

    fn may(&self, site: &NodeKey, action: GrantAction, scope: &ScopeId, name: Option<&ProjectName>) -> bool {
        self.sites.get(site).is_some_and(|site| self.trust.allows(&site.grant, action, scope, name))
    }

    /// Sites that may hold a scope.
    #[must_use]
    pub fn holders(&self, scope: &ScopeId) -> BTreeSet<NodeKey> {
        self.keys.iter().filter(|key| self.may_hold(key, scope)).copied().collect()
    }
}

impl Roster for SiteRoster {
    fn me(&self) -> NodeKey {
        self.me
    }

    fn place(&self, site: &NodeKey) -> Option<SitePlacement> {
        self.sites.get(site).map(|site| site.place.clone())
    }

    fn is_expired(&self, site: &NodeKey) -> bool {
        self.sites.get(site).is_some_and(|site| site.is_expired)
    }

    fn count(&self) -> usize {
        self.keys.len()
    }

    fn nth(&self, number: usize) -> Option<NodeKey> {
        self.keys.get(number).copied()
    }

    fn audiences(&self) -> &[Audience] {
        &self.audiences
    }

    fn audience_of(&self, scope: &ScopeId) -> u64 {
        self.audience_of.get(scope).copied().unwrap_or(0)
    }

    fn may_hold(&self, site: &NodeKey, scope: &ScopeId) -> bool {
        let Some(of) = self.sites.get(site) else { return false };
        let mesh = self.trust.mesh();

        match self.allowed.get(scope) {
            Some(allowed) => allowed.get(of.class).copied().unwrap_or(false),
            None if *scope == ScopeId::trust(mesh) || *scope == ScopeId::mesh_wide(mesh) => true,
            // If the project's name is not known (yet), only rights over the scope itself apply. This site may still
            // request it: the sender knows the name, and the received records are checked against that.
            None => *site == self.me || self.may(site, GrantAction::Hold, scope, None),
        }
    }

    fn rights_version(&self, site: &NodeKey) -> (u64, usize) {
        self.grant_of(site).map_or((0, 0), |grant| (grant.epoch, grant.rights.len()))
    }

    fn allowance(&self, author: &NodeKey) -> Option<RecordAllowance> {
        self.allowances.get(author).copied().unwrap_or_else(|| RecordAllowance::of(&self.trust, author))
    }

    fn is_endorsed(&self, author: &NodeKey, scope: &ScopeId, id: &RecordId) -> bool {
        self.trust.is_endorsed(author, scope, id)
    }

    fn site_name(&self, site: &NodeKey) -> Option<&str> {
        Some(&self.trust.grant(&self.sites.get(site)?.grant)?.site)
    }

    fn takes(&self, held: &StoredRecord) -> Option<bool> {
        let (scope, mesh) = (held.record.scope(), self.trust.mesh());
        let is_known =
            scope == ScopeId::trust(mesh) || scope == ScopeId::mesh_wide(mesh) || self.allowed.contains_key(&scope);
        if is_known || self.may(&self.me, GrantAction::Hold, &scope, None) {
            return Some(self.may_hold(&self.me, &scope));
        }
        let kind = held.record.body().map(|body| body.kind)?;
        let Ok(Value::Project(project)) = Value::read(kind, held.value.as_deref()?) else { return None };
        let is_bound = ScopeId::project(mesh, &project.name, &project.nonce) == scope;
        Some(is_bound && self.may(&self.me, GrantAction::Hold, &scope, Some(&project.name)))
    }
}

#[cfg(test)]
mod tests {
    use protocol::canonical;
    use protocol::identity::NodeSecret;
    use protocol::record::value::{ProjectLife, ProjectValue};
    use protocol::record::{HybridTime, Incarnation, MeshId, Position, RecordDraft, RecordKey, RecordKind};
    use protocol::trust::Grant;

    use super::*;

    fn key(n: u8) -> NodeKey {
        NodeSecret::from_seed([n; 32]).key()
    }

    fn trust(grants: &[Grant]) -> Arc<MeshTrust> {
        let root = NodeSecret::from_seed([99; 32]);
        let held: Vec<_> = (1..)
            .zip(grants)
            .map(|(life, grant)| grant.by_root(&root, Incarnation(life), Timestamp(1000), Vec::new()).unwrap())
            .collect();
        Arc::new(MeshTrust::from_records(root.key(), &held))
    }

    fn grant(n: u8, over: &[RightExtent]) -> Grant {
        let mut grant = Grant::of_first_site(key(n), format!("site-{n}"), Timestamp(1000));
        if !over.is_empty() {
            grant.rights =
                over.iter().map(|over| GrantRight { action: GrantAction::Hold, over: over.clone() }).collect();
        }
        grant
    }

    #[test]
    fn each_site_may_hold_what_its_grant_says_and_all_the_words_on_trust() {
        let secret = ScopeId([7; 32]);
        let shop = |pattern: &str| RightExtent::Projects(pattern.into());
        let mut narrow = grant(3, &[shop("shop*")]);
        narrow.labels.insert("region".into(), "north".into());
        narrow.labels.insert("metered".into(), "true".into());
        let mut late = grant(5, &[]);
        late.not_after = Timestamp(1500);
        let grants = [grant(1, &[]), grant(2, &[]), narrow, grant(4, &[RightExtent::Scope(secret)]), late];
        let (with_expired, trust) = (trust(&grants), trust(&grants[..4]));
        let scope = |n: u8| ScopeId([n; 32]);
        let scopes: Vec<(ProjectName, ScopeId)> = vec![
            ("shop-a".parse().unwrap(), scope(1)),
            ("shop-b".parse().unwrap(), scope(2)),
            ("plant".parse().unwrap(), scope(3)),
        ];
        let at = |me: u8| SiteRoster::new(key(me), Arc::clone(&trust), &scopes, Timestamp(2000));
        let larger = at(1).updated(with_expired, &scopes, Timestamp(2000));
        assert!(
            larger.is_expired(&key(5)) && !larger.is_expired(&key(4)) && larger.holders(&scope(3)).contains(&key(5))
        );
        let roster = larger.updated(Arc::clone(&trust), &scopes, Timestamp(2000));
        assert_eq!((larger.count(), roster.count()), (5, 4));
        assert!(roster.place(&key(5)).is_none());
        let place = roster.place(&key(3)).unwrap();
        assert!((&*place.region, place.is_metered, place.is_authority) == ("north", true, false));
        assert!(roster.place(&key(1)).unwrap().is_authority);
        let is_one_of = |n: u8, named: &str| roster.is_one_of(&key(n), &["hq".to_owned(), named.to_owned()].into());
        assert!(is_one_of(3, "site-3") && is_one_of(3, "region=north") && is_one_of(3, "metered=true"));
        assert!(
            !is_one_of(3, "site-1")
                && !is_one_of(3, "region=south")
                && !is_one_of(3, "region")
                && !is_one_of(5, "site-5")
        );
        let holders = |scope| roster.holders(&scope).len();
        assert_eq!((holders(scope(1)), holders(scope(2)), holders(scope(3))), (3, 3, 2));
        assert!(roster.may_hold(&key(4), &secret) && !roster.may_hold(&key(3), &secret));
        let mesh = *trust.mesh();
        assert_eq!((holders(ScopeId::trust(&mesh)), holders(ScopeId::mesh_wide(&mesh))), (4, 4));
        assert_eq!(holders(ScopeId::trust(&MeshId([1; 32]))), 2, "of another mesh: a scope like any");
        let personal = ScopeId::personal(&mesh);
        assert_eq!(
            (holders(personal), at(3).may_hold(&key(3), &personal)),
            (2, false),
            "for everything, or not at all"
        );
        assert_eq!(roster.audience_of(&personal), roster.audience_of(&scope(3)));
        // The two shops have one audience, the plant another.
        assert_eq!(roster.audiences().len(), 2);
        assert_eq!(roster.audience_of(&scope(1)), roster.audience_of(&scope(2)));
        assert_ne!(roster.audience_of(&scope(1)), roster.audience_of(&scope(3)));
        assert_eq!(at(3).audiences().len(), 1, "of scopes this site is not in it knows nobody");
        // A scope whose name is not known yet is accepted from sites that know it, but sent to nobody by pattern.
        assert!(at(3).may_hold(&key(3), &scope(9)) && !at(3).may_hold(&key(4), &scope(9)));
    }

    #[test]
    fn a_site_for_some_projects_takes_no_others_by_whatever_scope_they_come() {
        let trust = trust(&[grant(1, &[]), grant(3, &[RightExtent::Projects("shop*".into())])]);
        let secret = NodeSecret::from_seed([1; 32]);
        let said = |name: &str, nonce: u8, kind: RecordKind| {
            let project = ProjectValue {
                name: name.parse().unwrap(),
                nonce: [nonce; 16],
                life: ProjectLife::Closed { seen: 0, fingerprint: [0; 32] },
            };
            let scope = ScopeId::project(trust.mesh(), &project.name, &[7; 16]);
            let value = canonical::encode(&project);
            let draft = RecordDraft {
                scope,
                time: HybridTime::at(Timestamp(1000)),
                kind,
                key: RecordKey::single(),
                value: Some(&value),
                position: Position { incarnation: Incarnation(1), seq: 1 },
                grant: RecordId::NONE,
                actor: "ann",
                prev: Vec::new(),
            };
            StoredRecord { record: draft.sign(&secret).unwrap(), value: Some(value.clone().into()) }
        };
        let at = |me: u8| SiteRoster::new(key(me), Arc::clone(&trust), &[], Timestamp(2000));
        let (shop, plant) = (said("shop-a", 7, RecordKind::PROJECT), said("plant", 7, RecordKind::PROJECT));
        assert_eq!((at(3).takes(&shop), at(3).takes(&plant)), (Some(true), Some(false)));
        assert_eq!(at(3).takes(&said("shop-a", 8, RecordKind::PROJECT)), Some(false), "another's name borrowed");
        assert_eq!(at(3).takes(&said("shop-a", 7, RecordKind::TAG)), None, "its project has no name here yet");
        assert_eq!(at(1).takes(&said("plant", 7, RecordKind::TAG)), Some(true), "a site for all of them need not know");
    }
}
