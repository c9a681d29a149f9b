//! The last contact with each offline or removed site, kept over a restart of this node. State: one local value, which is
//! written only when a site goes offline, comes back or is removed.

use std::collections::BTreeMap;
use std::time::Duration;

use api_types::sites::{MeshOverview, SiteOverview};
use protocol::Timestamp;
use protocol::identity::NodeKey;
use serde::{Deserialize, Serialize};
use storage::local_table;
use storage::meta::MetaStore;

use crate::Site;

local_table!(CONTACTS: Contacts = "mesh.contacts", JSON, Discard);

/// Times are derived from ages, so they jitter. A change below this is not stored.
const TOLERANCE: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Contacts {
    /// By node.
    pub(super) offline: BTreeMap<String, Timestamp>,
    /// By node.
    #[serde(default)]
    removed: BTreeMap<String, Timestamp>,
    cut_off_since: Option<Timestamp>,
    /// Whether the others refuse this site. Its revocation does not reach it.
    #[serde(default)]
    is_removed: bool,
}

impl Contacts {
    /// Completes what is known of the sites that were not seen since this node started.
    pub(super) fn fill_in(&self, mesh: &mut MeshOverview, now: Timestamp) {
        if mesh.sites.iter().all(|site| site.here || site.last_seen.is_none()) {
            mesh.alone = mesh.alone.map(|alone| self.cut_off_since.map_or(0, |at| now.since(at).as_secs()).max(alone));
        }
        for site in mesh.sites.iter_mut().filter(|site| site.last_contact.is_none()) {
            if !site.is_member() {
                site.last_contact = self.removed.get(&site.node).or(self.offline.get(&site.node)).copied();
            } else if let Some((at, absence)) = self.offline.get(&site.node).zip(site.absence.as_mut()) {
                absence.unreported = false;
                (site.last_contact, site.lag) = (Some(*at), Some(now.since(*at).as_secs()));
            }
        }
    }

    fn updated(&self, mesh: &MeshOverview) -> Self {
        let steady = |old: Option<Timestamp>, new: Timestamp| {
            old.filter(|old| old.since(new).max(new.since(*old)) < TOLERANCE).unwrap_or(new)
        };
        let contact = |site: &SiteOverview| {
            Some((site.node.clone(), steady(self.offline.get(&site.node).copied(), site.last_contact?)))
        };
        let removed = mesh.sites.iter().filter(|site| !site.is_member() && !site.here);
        Self {
            removed: removed.filter_map(|site| Some((site.node.clone(), site.last_contact?))).collect(),
            offline: mesh.sites.iter().filter(|site| site.is_offline()).filter_map(contact).collect(),
            cut_off_since: mesh.cut_off_since.map(|since| steady(self.cut_off_since, since)),
            is_removed: super::taken_out(mesh).is_some() || self.is_removed && mesh.alone.is_some(),
        }
    }
}

/// Whether the other sites refused this one when it last ran.
pub fn was_removed(meta: &MetaStore) -> bool {
    CONTACTS.get(meta, "").ok().flatten().is_some_and(|contacts| contacts.is_removed)
}

impl Site {
    pub(super) fn saved_contacts(&self) -> Contacts {
        CONTACTS.get(self.store.meta(), "").ok().flatten().unwrap_or_default()
    }

    /// Notes the last contact with a member, or fills in that with a removed site.
    pub(super) fn remember_contact(&self, node: NodeKey, site: &mut SiteOverview) {
        let mut contacts = self.last_contacts.lock();
        if !site.is_member() && !site.here {
            site.last_contact = contacts.get(&node).copied();
        } else if let Some(at) = site.last_contact {
            contacts.insert(node, at);
        }
    }

    /// Stores and logs which sites went offline or came back since the last call.
    pub async fn save_contacts(&self) {
        let (mesh, before) = (self.watched_states().await, self.saved_contacts());
        let after = before.updated(&mesh);
        if after == before {
            return;
        }
        if let Err(error) = CONTACTS.put(self.store.meta(), "", &after).await {
            return tracing::debug!(%error, "the last contacts with other sites could not be stored");
        }
        if after.is_removed && !before.is_removed {
            tracing::warn!("this site was removed from its mesh");
        }
        for site in &mesh.sites {
            match (before.offline.contains_key(&site.node), after.offline.contains_key(&site.node)) {
                (false, true) => tracing::warn!(site = site.site, "a site is offline"),
                (true, false) if site.is_online() => tracing::info!(site = site.site, "a site is online again"),
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {

    use api_types::sites::SiteAbsence;

    use super::*;

    #[test]
    fn an_outage_keeps_its_start_over_a_restart_until_a_site_is_seen() {
        let saved = Contacts {
            offline: [("hub".into(), Timestamp(5000))].into(),
            cut_off_since: Some(Timestamp(6000)),
            ..Contacts::default()
        };
        for (last_seen, alone, last_contact) in [(None, 94, 5000), (Some(3), 2, 97_000)] {
            let hub = SiteOverview {
                node: "hub".into(),
                standing: "in".into(),
                last_seen,
                last_contact: last_seen.map(|_| Timestamp(97_000)),
                absence: Some(SiteAbsence { unreported: last_seen.is_none(), ..SiteAbsence::default() }),
                ..SiteOverview::default()
            };
            let mut mesh = MeshOverview { alone: Some(2), sites: vec![hub], ..MeshOverview::default() };
            saved.fill_in(&mut mesh, Timestamp(100_000));
            assert_eq!((mesh.alone, mesh.sites[0].last_contact), (Some(alone), Some(Timestamp(last_contact))));
            assert_eq!(saved.updated(&mesh).offline["hub"], Timestamp(last_contact));
        }
    }
}
