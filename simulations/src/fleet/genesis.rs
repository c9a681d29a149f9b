//! The sites of a fleet, their locations and their read rights, shared by all sites as the trust scope would be.
//!
//! Each site has its own knowledge of revocations ([`Seen`]). All sites read the rest from the same grants.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::identity::{NodeKey, NodeSecret};
use protocol::record::{MeshId, ScopeId};
use protocol::roster::{Audience, Roster, SitePlacement};

use super::network::Access;

/// The index of a site.
pub type SiteNumber = u32;

/// A scope of a fleet.
#[derive(Clone, Debug)]
pub struct Scope {
    /// Its id.
    pub id: ScopeId,
    /// Its name, which is as secret as its records.
    pub name: String,
    /// The sites that may hold it, in ascending order. `None` means every site.
    pub members: Option<Arc<BTreeSet<SiteNumber>>>,
    audience: u64,
}

/// The sites, scopes and audiences of a fleet.
#[derive(Debug)]
pub struct Charter {
    secrets: Vec<NodeSecret>,
    keys: Vec<NodeKey>,
    places: Vec<SitePlacement>,
    access: Vec<Access>,
    numbers: BTreeMap<NodeKey, SiteNumber>,
    scopes: BTreeMap<ScopeId, Scope>,
    audiences: BTreeMap<u64, (Arc<BTreeSet<SiteNumber>>, Audience)>,
    mesh: MeshId,
}

impl Charter {
    /// Creates a site for each placement.
    #[must_use]
    pub fn new(places: Vec<SitePlacement>) -> Self {
        let secret = |number: usize| {
            NodeSecret::from_seed(blake3::derive_key("portolan simulations fleet site", &number.to_le_bytes()))
        };
        let secrets: Vec<NodeSecret> = (0..places.len()).map(secret).collect();
        let keys: Vec<NodeKey> = secrets.iter().map(NodeSecret::key).collect();
        let numbers = (0..).zip(&keys).map(|(number, key)| (*key, number)).collect();
        let mesh = MeshId::of(&NodeSecret::from_seed([1; 32]).key());
        let access = vec![Access::Open; places.len()];
        let mut charter =
            Self { secrets, keys, places, access, numbers, scopes: BTreeMap::new(), audiences: BTreeMap::new(), mesh };
        charter.open("(trust)", ScopeId::trust(&mesh), None);
        charter.open("(mesh)", ScopeId::mesh_wide(&mesh), None);
        charter
    }

    fn open(&mut self, name: &str, id: ScopeId, members: Option<BTreeSet<SiteNumber>>) {
        let members = members.map(Arc::new);
        let mut number = 0;
        if let Some(members) = &members {
            let mut keys: Vec<NodeKey> = members.iter().map(|&member| self.key(member)).collect();
            keys.sort_unstable();
            let mut hasher = blake3::Hasher::new();
            keys.iter().for_each(|key| {
                hasher.update(&key.0);
            });
            let hash = hasher.finalize();
            let mut word = [0; 8];
            word.copy_from_slice(&hash.as_bytes()[..8]);
            // Audience 0 is everyone.
            number = u64::from_le_bytes(word) | 1;
            self.audiences.insert(number, (Arc::clone(members), Audience { members: keys.into() }));
        }
        self.scopes.insert(id, Scope { id, name: name.to_owned(), members, audience: number });
    }

    /// Adds a project for `members`, or for every site if `None`.
    pub fn project(&mut self, name: &str, members: Option<BTreeSet<SiteNumber>>) -> ScopeId {
        let id = ScopeId(blake3::derive_key("portolan simulations fleet project", name.as_bytes()));
        self.open(name, id, members);
        id
    }

    /// The trust scope.
    #[must_use]
    pub fn trust(&self) -> ScopeId {
        ScopeId::trust(&self.mesh)
    }

    /// The number of sites.
    #[must_use]
    pub fn len(&self) -> usize {
        self.keys.len()
    }

    /// Whether there are no sites.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// The key of a site.
    #[must_use]
    pub fn key(&self, site: SiteNumber) -> NodeKey {
        self.keys[site as usize]
    }

    /// The secret key of a site.
    #[must_use]
    pub fn secret(&self, site: SiteNumber) -> &NodeSecret {
        &self.secrets[site as usize]
    }

    /// The location of a site.
    #[must_use]
    pub fn place(&self, site: SiteNumber) -> &SitePlacement {
        &self.places[site as usize]
    }

    /// The reachability of a site.
    #[must_use]
    pub fn access(&self, site: SiteNumber) -> Access {
        self.access[site as usize]
    }

    /// Sets who can dial each site. By default everybody can.
    pub fn set_access(&mut self, access: impl Fn(SiteNumber) -> Access) {
        self.access = (0..).take(self.len()).map(access).collect();
    }

    /// The site that invited one: the first authority of its region, or else the founder.
    #[must_use]
    pub fn inviter(&self, site: SiteNumber) -> Option<NodeKey> {
        let is_near = |other: &SitePlacement| other.is_authority && other.region == self.place(site).region;
        (site > 0).then(|| self.key((0..site).find(|other| is_near(self.place(*other))).unwrap_or(0)))
    }

    /// Looks up a site by key.
    #[must_use]
    pub fn number(&self, key: &NodeKey) -> Option<SiteNumber> {
        self.numbers.get(key).copied()
    }

    /// Whether a site may hold a scope. Every message is checked against this.
    #[must_use]
    pub fn may(&self, site: SiteNumber, scope: &ScopeId) -> bool {
        let scope = self.scopes.get(scope);
        scope.is_some_and(|scope| scope.members.as_ref().is_none_or(|members| members.contains(&site)))
    }

    /// All scopes.
    pub fn scopes(&self) -> impl Iterator<Item = &Scope> {
        self.scopes.values()
    }

    /// The restricted audiences that a site belongs to.
    #[must_use]
    pub fn audiences_of(&self, site: SiteNumber) -> Vec<Audience> {
        let mine = self.audiences.values().filter(|(members, _)| members.contains(&site));
        mine.map(|(_, audience)| audience.clone()).collect()
    }
}

/// Mechanisms that deliver records quickly and cheaply to all entitled sites and no others. Scenarios show that each is
/// needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Safeguards {
    /// A peer's rights are checked before anything is sent to it.
    pub rights: bool,
    /// Members of a restricted audience are linked to each other.
    pub audiences: bool,
    /// Sites reconcile.
    pub meet: bool,
    /// A site that is asked to retry a reconciliation retries with the same peer.
    pub come_back: bool,
    /// Links that deliver duplicates are pruned.
    pub prune: bool,
    /// Peers that made false claims are ranked lower.
    pub standing: bool,
    /// Urgent messages are sent first.
    pub urgent: bool,
}

impl Default for Safeguards {
    fn default() -> Self {
        Self { rights: true, audiences: true, meet: true, come_back: true, prune: true, standing: true, urgent: true }
    }
}

/// The charter as one site sees it.
#[derive(Debug)]
pub struct Seen<'a> {
    /// The shared charter.
    pub charter: &'a Charter,
    /// The viewing site.
    pub me: SiteNumber,
    /// The revoked sites that this site knows of.
    pub revoked: &'a BTreeSet<NodeKey>,
    /// The restricted audiences that it belongs to.
    pub audiences: &'a [Audience],
    /// The enabled safeguards.
    pub safeguards: Safeguards,
}

impl Roster for Seen<'_> {
    fn me(&self) -> NodeKey {
        self.charter.key(self.me)
    }

    fn place(&self, site: &NodeKey) -> Option<SitePlacement> {
        let number = self.charter.number(site)?;
        (!self.revoked.contains(site)).then(|| self.charter.place(number).clone())
    }

    fn count(&self) -> usize {
        self.charter.len()
    }

    fn nth(&self, number: usize) -> Option<NodeKey> {
        self.charter.keys.get(number).filter(|key| !self.revoked.contains(*key)).copied()
    }

    fn audiences(&self) -> &[Audience] {
        self.audiences
    }

    fn audience_of(&self, scope: &ScopeId) -> u64 {
        self.charter.scopes.get(scope).map_or(0, |scope| scope.audience)
    }

    fn may_hold(&self, site: &NodeKey, scope: &ScopeId) -> bool {
        if self.revoked.contains(site) {
            return false;
        }
        if !self.safeguards.rights && self.charter.number(site) != Some(self.me) {
            return true;
        }
        let scope = self.charter.scopes.get(scope);
        scope.is_some_and(|scope| match &scope.members {
            None => true,
            Some(members) => self.charter.number(site).is_some_and(|number| members.contains(&number)),
        })
    }
}
