//! The mesh as this site sees it, for users, programs and metrics. See `contacts` for its state.

mod contacts;

use std::collections::BTreeMap;
use std::time::Duration;

use api_types::sites::{MeshOverview, SiteOverview, SiteRemoval, SiteReport, SiteState};
use mesh::link::LinkTransport;
use mesh::member::{RecordLimitState, SitePresence};
use protocol::Timestamp;
use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::roster::Roster as _;
use protocol::trust::{Handshake, MeshTrust, RightExtent};

use super::leaving::has_left;
use super::ping::word;
use super::time::SLACK;
use super::{Site, absence, limits, newest};

pub use contacts::was_removed;

/// The most sites that a note lists by name.
const NOTED: usize = 10;

/// Returns an explanation if other sites no longer admit this one.
#[must_use]
pub fn taken_out(mesh: &MeshOverview) -> Option<String> {
    let is_out = !mesh.refused_by.is_empty() && mesh.alone.is_some();
    is_out.then(|| {
        let by = some(mesh.refused_by.iter().map(String::as_str));
        format!("this site was removed from the mesh and is refused by {by}. An authority can invite it again")
    })
}

fn note(mesh: &mut MeshOverview) {
    let offline: Vec<&SiteOverview> = mesh.sites.iter().filter(|site| site.is_offline()).collect();
    let unknown = mesh.sites.iter().filter(|site| site.state() == SiteState::Unknown);
    let unknown = Some(some(unknown.map(|site| site.site.as_str()))).filter(|names| !names.is_empty());
    mesh.notes = match (taken_out(mesh), cut_off_note(mesh)) {
        (Some(out), _) => vec![out],
        (None, Some(cut_off)) => {
            vec![cut_off, format!("offline as seen from here: {}", some(offline.iter().map(|site| site.site.as_str())))]
        }
        (None, None) if mesh.takes_part => {
            let more = offline.len().saturating_sub(NOTED);
            let line = |site: &&SiteOverview| match site.lag {
                Some(seconds) => format!("{} is offline, last contact {} ago", site.site, period(seconds)),
                None => format!("{} is offline, not seen since this node started", site.site),
            };
            let rest =
                (more > 0).then(|| format!("{more} more {} offline", if more == 1 { "site is" } else { "sites are" }));
            let unknown = unknown.map(|names| format!("no news yet of {names}"));
            offline.iter().take(NOTED).map(line).chain(rest).chain(unknown).collect()
        }
        (None, None) if offline.is_empty() => Vec::new(),
        (None, None) => {
            vec!["this mesh has other sites, but this node connects to none of them: is mesh.listen set?".into()]
        }
    };
}

/// Describes since when this site is cut off, without naming any site.
fn cut_off_note(mesh: &MeshOverview) -> Option<String> {
    let (since, seconds) = (api_types::time(mesh.cut_off_since?).to_string(), mesh.cut_off()?);
    Some(format!("this site has been cut off from all other sites since {since:.19}Z ({})", period(seconds)))
}

/// An online site's lag in seconds. Its first status precedes any reconciliation, and so proves nothing.
fn lag(seen: &SitePresence) -> Option<u64> {
    let stated = seen.status.as_ref().filter(|status| status.seq > 1).map(|status| status.fields.lag);
    stated.or(seen.agreed.map(|_| 0))
}

/// The first of some names, and how many more there are.
pub fn some<'n>(names: impl Iterator<Item = &'n str>) -> String {
    let names: Vec<&str> = names.collect();
    let more = names.len().saturating_sub(NOTED);
    let first = names.iter().take(NOTED).copied().collect::<Vec<_>>().join(", ");
    if more > 0 { format!("{first} and {more} more") } else { first }
}

/// A length of time in words.
#[must_use]
pub fn period(seconds: u64) -> String {
    base::typed_period::rounded_period(Duration::from_secs(seconds))
}

/// The time that lies `ago` before `now`.
#[must_use]
pub fn before(now: Timestamp, ago: Duration) -> Timestamp {
    Timestamp(now.0.saturating_sub(ago.as_millis().try_into().unwrap_or(u64::MAX)))
}

impl Site {
    /// The mesh as this site sees it.
    pub async fn shown(&self) -> MeshOverview {
        let (trust, roster) = (self.records.trust(), self.records.present());
        let (mut mesh, holds_all) = (self.states_by(&trust, |_| true).await, roster.holds_all(&roster.me()));
        let is_unknown = |it: &RightExtent| matches!(it, RightExtent::Scope(it) if roster.name_of(it).is_none() || roster.is_withdrawn(&roster.me(), it));
        for site in &mut mesh.sites {
            let Some(grant) = site.node.parse().ok().and_then(|node| newest(&trust, &node)) else { continue };
            let rights = trust.current(&grant.node).and_then(|id| trust.grant(&id)).unwrap_or(grant);
            let carried = rights.carried();
            site.projects = (holds_all || !carried.iter().any(is_unknown)).then(|| self.project_names(&carried));
            (site.leaving_projects, site.labels) = (self.project_names(&rights.leaving()), grant.labels.clone());
        }
        mesh
    }

    /// The same without the sites' labels and projects.
    pub async fn site_states(&self) -> MeshOverview {
        self.states_by(&self.records.trust(), |_| true).await
    }

    /// The same without the distant sites that neither are nor were offline, for periodic work. At a leaf, those are nearly all.
    pub async fn watched_states(&self) -> MeshOverview {
        let saved = self.saved_contacts();
        let is_distant = |site: &SiteOverview| match site.state() {
            SiteState::Unknown => true,
            SiteState::Online => site.hearsay.is_some(),
            SiteState::Offline | SiteState::Expired | SiteState::Removed => false,
        };
        self.states_by(&self.records.trust(), |site| !is_distant(site) || saved.offline.contains_key(&site.node)).await
    }

    async fn states_by(&self, trust: &MeshTrust, is_listed: impl Fn(&SiteOverview) -> bool) -> MeshOverview {
        let picture = match self.member.get() {
            Some(member) => member.picture().await,
            None => None,
        };
        let now = self.clock.now();
        let all = picture.as_ref().map_or(&[][..], |picture| &picture.sites);
        let seen = |node: &NodeKey| all.get(all.binary_search_by_key(node, |site| site.key).ok()?);
        let limited = |node: &NodeKey| picture.as_ref()?.limited.get(node).copied();
        let mut sites = Vec::from_iter(
            trust
                .nodes()
                .filter_map(|node| self.site_shown(trust, node, now, seen(&node), limited(&node)).filter(&is_listed)),
        );
        sites.sort_unstable_by(|a, b| a.site.cmp(&b.site).then_with(|| a.node.cmp(&b.node)));
        if let Some(member) = self.member.get() {
            // A relayed link carries no records, so only the figures have it, and only while blobs move.
            let figures = member.link_metrics().await;
            for link in figures.iter().filter(|link| link.path == LinkTransport::Relay) {
                let node = link.peer.to_string();
                if let Some(site) = sites.iter_mut().find(|site| site.node == node) {
                    site.path.get_or_insert_with(|| word(link.path).into());
                }
            }
        }
        let records = picture.as_ref().map_or(0, |picture| picture.records);
        let fingerprint = format!("{:016x}", picture.as_ref().map_or(0, |picture| picture.fingerprint));
        let agreed = picture.as_ref().and_then(|picture| Some(picture.agreed?.as_secs()));
        let named = |node: &NodeKey| newest(trust, node).map(|grant| grant.site.clone());
        let levels = trust.levels(self.store.meta().author());
        let mut shown = MeshOverview {
            level: levels.level().0,
            level_held_back_by: levels.held_back_by(),
            alone: picture.as_ref().and_then(|picture| Some(picture.alone?.as_secs())),
            cut_off_since: None,
            refused_by: picture.iter().flat_map(|picture| &picture.refused_by).filter_map(named).collect(),
            notes: Vec::new(),
            root: trust.root().to_string(),
            root_is_here: self
                .identity_files
                .root()
                .is_ok_and(|root| root.is_some_and(|root| root.key() == *trust.root())),
            site: self.name(),
            grant_ends: trust.grant(&self.store.meta().membership().grant).map_or(0, |grant| grant.not_after.0),
            takes_part: self.member.get().is_some(),
            records,
            fingerprint,
            agreed,
            clock_behind: self.seconds_behind(),
            ca: self.certificates.authority().map(|authority| authority.root()),
            https: self.https_status(),
            sites,
            congestion_control: None,
        };
        // This site's own status may be minutes old, and a site without others has missed nothing.
        let own_lag = if shown.has_other_sites() { picture.and_then(|it| Some(it.lag?.as_secs())) } else { Some(0) };
        shown.sites.iter_mut().filter(|site| site.here).for_each(|site| site.lag = own_lag.or(site.lag));
        // A site that left knows that it did.
        let me = self.store.meta().author();
        if trust.handshake(&me, now, false) == Handshake::Refused || has_left(self.store.meta()).unwrap_or(false) {
            (shown.alone, shown.refused_by) = (None, Vec::new());
            shown.notes = vec!["this site is out of its mesh: pushes to it reach no other site".into()];
        } else {
            self.saved_contacts().fill_in(&mut shown, now);
            shown.cut_off_since = shown.cut_off().map(|seconds| before(now, Duration::from_secs(seconds)));
            note(&mut shown);
        }
        shown
    }

    /// The reason why this site may not know a project's latest pushes: it is cut off, or sites of the project are offline.
    pub async fn outage(&self, project: &ScopeId, names_sites: bool) -> Option<String> {
        let (mesh, roster) = (self.shown().await, self.records.present());
        let is_of_project = |site: &&SiteOverview| site.node.parse().is_ok_and(|node| roster.may_hold(&node, project));
        let offline = mesh.sites.iter().filter(|site| site.is_offline()).filter(is_of_project);
        let offline =
            Some(some(offline.map(|site| site.site.as_str()))).filter(|names| names_sites && !names.is_empty());
        let cut_off = cut_off_note(&mesh).map(|note| format!("{note}, and knows of no later push"));
        let parts: Vec<String> = cut_off.into_iter().chain(offline.map(|names| format!("offline: {names}"))).collect();
        (!parts.is_empty()).then(|| parts.join("; "))
    }

    fn site_shown(
        &self,
        trust: &MeshTrust,
        node: NodeKey,
        now: Timestamp,
        seen: Option<&SitePresence>,
        limited: Option<RecordLimitState>,
    ) -> Option<SiteOverview> {
        let grant = newest(trust, &node)?;
        let standing = match trust.handshake(&node, now, false) {
            Handshake::Full(_) if trust.is_suspended(&node) => "suspended",
            Handshake::Full(_) => "in",
            Handshake::RenewOnly => "lapsed",
            Handshake::Refused => "ended",
        };
        let here = node == self.store.meta().author();
        let age = seen.and_then(|seen| seen.seen?.signed).unwrap_or_default();
        let status = seen.and_then(|seen| seen.status.as_ref()).map(|status| SiteReport {
            version: status.fields.version.clone(),
            disk_used: status.fields.disk_used,
            disk_total: status.fields.disk_total,
            records: status.fields.counts.records,
            tags: status.fields.counts.tags,
            lag: status.fields.lag,
            last_error: status.fields.last_error.clone(),
            age: age.as_secs(),
            clock_ahead: Some(status.wall.plus(age).since(now)).filter(|by| *by > SLACK).map_or(0, |by| by.as_secs()),
        });
        let link = seen.and_then(|seen| seen.link);
        let roster = self.records.present();
        let place = roster.place(&node);
        let mut shown = SiteOverview {
            projects: None,
            leaving_projects: Vec::new(),
            site: grant.site.clone(),
            node: node.to_string(),
            here,
            standing: standing.into(),
            authority: place.as_ref().is_some_and(|place| place.is_authority),
            labels: BTreeMap::new(),
            grant_ends: grant.not_after.0,
            last_seen: seen.and_then(|seen| Some(seen.seen?.latest()?.0.as_secs())),
            last_contact: None,
            lag: None,
            fresh: seen.is_some_and(|seen| seen.fresh),
            path: link.map(|(path, _)| word(path).into()),
            remote: link.and_then(|(_, remote)| remote).map(|remote| remote.to_string()),
            status,
            blamed: seen.and_then(|seen| seen.blamed).map(|(times, why)| (times, why.into())),
            record_limit: limited.and_then(|state| limits::warning(trust, &node, &grant.site, state)),
            metered: place.as_ref().is_some_and(|place| place.is_metered),
            hearsay: seen.and_then(absence::hearsay),
            absence: None,
            removal: (standing == "ended").then(|| SiteRemoval {
                at: trust.ended_at(&node),
                revoked: trust.is_compromised(&node),
                compromised_since: trust.compromised_since(&node),
            }),
        };
        if shown.is_offline() {
            shown.absence = Some(seen.map(|seen| absence::explained(seen, now)).unwrap_or_default());
        }
        let last_seen = if here || link.is_some() { Some(0) } else { shown.last_seen };
        let lost = shown.absence.as_ref().and_then(|absence| absence.since);
        shown.last_contact = lost.or(last_seen.map(|seconds| before(now, Duration::from_secs(seconds))));
        self.remember_contact(node, &mut shown);
        shown.lag = match shown.state() {
            SiteState::Online => seen.filter(|_| shown.hearsay.is_none()).and_then(lag),
            SiteState::Offline | SiteState::Expired => shown.last_contact.map(|at| now.since(at).as_secs()),
            SiteState::Unknown | SiteState::Removed => None,
        };
        Some(shown)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn site(name: &str, last_seen: Option<u64>) -> SiteOverview {
        SiteOverview {
            site: name.into(),
            node: name.into(),
            here: name == "here",
            standing: if name == "gone" { "ended" } else { "in" }.into(),
            authority: false,
            labels: BTreeMap::new(),
            projects: None,
            leaving_projects: Vec::new(),
            grant_ends: 0,
            last_seen,
            last_contact: None,
            lag: last_seen,
            fresh: last_seen == Some(0),
            path: None,
            remote: None,
            status: None,
            blamed: None,
            record_limit: None,
            metered: false,
            hearsay: None,
            absence: None,
            removal: None,
        }
    }

    fn notes(alone: Option<u64>, refused_by: &[&str], sites: Vec<SiteOverview>) -> Vec<String> {
        let mut shown = MeshOverview {
            congestion_control: None,
            level: 1,
            level_held_back_by: Vec::new(),
            root: String::new(),
            root_is_here: false,
            site: "here".into(),
            grant_ends: 0,
            takes_part: true,
            records: 0,
            fingerprint: String::new(),
            agreed: None,
            clock_behind: 0,
            ca: None,
            https: None,
            alone,
            cut_off_since: alone.map(|_| Timestamp(0)),
            refused_by: refused_by.iter().map(ToString::to_string).collect(),
            notes: Vec::new(),
            sites,
        };
        note(&mut shown);
        shown.notes
    }

    #[test]
    fn what_an_operator_should_know_is_noted() {
        let sites = || vec![site("gone", None), site("here", Some(0)), site("hub", Some(0)), site("shop", Some(250))];
        assert_eq!(notes(None, &[], sites()), ["shop is offline, last contact 4 min ago"]);
        let cut_off = notes(Some(400), &[], sites());
        assert!(cut_off[0].contains("cut off from all other sites since 1970") && cut_off[0].ends_with("(6 min)"));
        assert_eq!(cut_off[1], "offline as seen from here: shop");
        let absence = Some(api_types::sites::SiteAbsence { unreported: true, ..Default::default() });
        assert_eq!(notes(None, &[], vec![SiteOverview { absence, ..site("far", None) }]), ["no news yet of far"]);
        let out = notes(Some(5), &["hub"], sites());
        assert!(
            out.len() == 1 && out[0].starts_with("this site was removed from the mesh and is refused by hub"),
            "{out:?}"
        );
        // One site refuses it while others admit it: whichever is right, it does not count as removed.
        assert_eq!(notes(None, &["hub"], sites()), ["shop is offline, last contact 4 min ago"]);
        assert_eq!(notes(Some(400), &[], vec![site("here", Some(0)), site("gone", None)]), [""; 0]);
        let many = notes(None, &[], (0..30).map(|n| site(&format!("van-{n}"), None)).collect());
        assert_eq!((many.len(), many[10].as_str()), (11, "20 more sites are offline"));
    }
}
